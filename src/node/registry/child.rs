//! One registry process, from spawn to exit, and the calls that it makes to the broker.

use std::future::pending;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{self, Stdio};
use std::sync::Arc;
use std::time::Duration;

use klamm_config::ListenerTls;
use klamm_registry::supervised::protocol::{
    Call, Command, InlineTls, SUPERVISED_VARIABLE, Settings, read_message, receive_descriptor,
    send_descriptor, write_message,
};
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tracing::{debug, warn};

use super::Supervisor;
use super::gateway::Gateway;

/// The rest of the environment may hold passwords.
const INHERITED_VARIABLES: &[&str] = &[
    "KLAMM_LOG",
    klamm_observe::journal::STREAM_VARIABLE,
    "NO_COLOR",
    "RUST_BACKTRACE",
    "LD_LIBRARY_PATH",
    "TZ",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
];

/// A child that has not stopped after this time is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// The running binary. Linux keeps it reachable after an upgrade has replaced or removed its file, so a restarted child is the
/// same version as its parent.
pub(super) fn program() -> io::Result<PathBuf> {
    let running = Path::new("/proc/self/exe");
    if running.exists() {
        return Ok(running.to_owned());
    }
    std::env::current_exe().or_else(|error| std::env::args_os().next().map(PathBuf::from).ok_or(error))
}

pub(super) enum Event {
    Started(Result<(), String>),
    Exited,
}

pub(super) struct Child {
    process: KillOnDrop,
    control: UnixStream,
    tls: Option<watch::Receiver<ListenerTls>>,
    handler: Arc<CallHandler>,
    calls: JoinSet<()>,
    started: mpsc::UnboundedReceiver<Result<(), String>>,
}

struct KillOnDrop(process::Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // Does nothing once the process has been reaped.
        let _ = self.0.kill();
    }
}

impl Child {
    pub(super) async fn spawn(supervisor: &Arc<Supervisor>) -> io::Result<Self> {
        let (ours, theirs) = StdUnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let mut control = UnixStream::from_std(ours)?;
        let process = process::Command::new(&supervisor.program)
            .arg0("klamm")
            .arg("registry")
            .env_clear()
            .envs(std::env::vars_os().filter(|(name, _)| INHERITED_VARIABLES.iter().any(|kept| name == kept)))
            .env(SUPERVISED_VARIABLE, "1")
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            // Ctrl-C then reaches only the broker, which stops the child in order.
            .process_group(0)
            .spawn()?;
        let process = KillOnDrop(process);
        let mut tls = supervisor.tls.as_ref().map(|tls| tls.watch_settings());
        let settings = Settings {
            host: supervisor.advertised_host.clone(),
            tls: tls.as_mut().map(|tls| InlineTls::new(&tls.borrow_and_update())),
            checks_clients: supervisor.clients.security.checks_clients(),
            member_id: supervisor.member_id.lock().clone(),
        };
        // These fail only if the child has exited already, which the next event reports.
        if send_descriptor(&control, supervisor.listener.as_fd()).await.is_ok() {
            let _ = write_message(&mut control, &settings).await;
        }
        let (report_started, started) = mpsc::unbounded_channel();
        let gateway = Gateway::new(supervisor.upstream.clone());
        let handler = Arc::new(CallHandler { supervisor: Arc::clone(supervisor), gateway, report_started });
        Ok(Self { process, control, tls, handler, calls: JoinSet::new(), started })
    }

    pub(super) fn pid(&self) -> u32 {
        self.process.0.id()
    }

    /// Serves the child's calls, and passes renewed certificates on, until something happens to it.
    pub(super) async fn next_event(&mut self) -> Event {
        loop {
            while self.calls.try_join_next().is_some() {}
            tokio::select! {
                biased;
                Some(result) = self.started.recv() => return Event::Started(result),
                tls = next_renewal(&mut self.tls) => {
                    if write_message(&mut self.control, &Command::RenewTls(tls)).await.is_err() {
                        return Event::Exited;
                    }
                }
                received = receive_descriptor(&self.control) => match received {
                    Ok(Some(socket)) => {
                        let handler = Arc::clone(&self.handler);
                        self.calls.spawn(async move {
                            if let Err(error) = handler.serve(socket).await {
                                debug!("a call from the schema registry ended: {error}");
                            }
                        });
                    }
                    Ok(None) => warn!("cannot accept a connection from the schema registry: too many open files"),
                    Err(_) => return Event::Exited,
                },
            }
        }
    }

    pub(super) async fn stop(mut self) {
        let clock = Arc::clone(&self.handler.supervisor.clock);
        let exited = async {
            if write_message(&mut self.control, &Command::Stop).await.is_ok() {
                while !matches!(self.next_event().await, Event::Exited) {}
            }
        };
        tokio::select! {
            () = exited => {}
            () = clock.wait(STOP_TIMEOUT) => warn!("the schema registry did not stop within {STOP_TIMEOUT:?}; killing it"),
        }
        self.reap().await;
    }

    /// Kills the process if it still runs, and describes how it ended. No request of it is forwarded afterwards.
    pub(super) async fn reap(self) -> String {
        let pid = self.pid();
        let Self { mut process, mut calls, .. } = self;
        calls.shutdown().await;
        let status = spawn_blocking(move || process.0.kill().and_then(|()| process.0.wait())).await;
        match status.map_err(io::Error::from).and_then(|status| status) {
            Ok(status) => format!("process {pid} exited ({status})"),
            Err(error) => format!("process {pid} exited (unknown status: {error})"),
        }
    }
}

async fn next_renewal(tls: &mut Option<watch::Receiver<ListenerTls>>) -> InlineTls {
    let Some(tls) = tls else { return pending().await };
    if tls.changed().await.is_err() {
        return pending().await;
    }
    InlineTls::new(&tls.borrow_and_update())
}

struct CallHandler {
    supervisor: Arc<Supervisor>,
    gateway: Gateway,
    report_started: mpsc::UnboundedSender<Result<(), String>>,
}

impl CallHandler {
    async fn serve(&self, socket: OwnedFd) -> io::Result<()> {
        let socket = StdUnixStream::from(socket);
        socket.set_nonblocking(true)?;
        let mut stream = BufReader::new(UnixStream::from_std(socket)?);
        match read_message(&mut stream).await? {
            Call::Connect => return self.gateway.serve(stream).await,
            Call::Authenticate(credentials) => {
                let result = self.supervisor.clients.check(credentials).await;
                return write_message(&mut stream, &result).await;
            }
            Call::AwaitOffset(offset) => self.supervisor.subjects.wait_until_read(offset).await,
            Call::MemberId(id) => *self.supervisor.member_id.lock() = id,
            Call::Started(result) => drop(self.report_started.send(result)),
        }
        write_message(&mut stream, &()).await
    }
}
