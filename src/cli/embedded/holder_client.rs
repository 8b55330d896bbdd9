//! Requests to the process that holds a log directory's lock, whichever that is at the moment.
//!
//! A holder may take as long as its work does, such as a recovery or a sync, while it answers pings. One that is silent for the
//! timeout fails everything that waits for it, and all further requests until it answers again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{anyhow, bail};
use klamm_cli_base::directory::Directory;
use klamm_storage::disk::{LockFile, LockState, Reservation};
use klamm_types::{Boxed, Clock, SystemClock, print_duration, task};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::socket::{Request, Role, SocketDirectory, read_line};

/// The pause between two looks at a directory whose holder is not to be reached.
const STEP: Duration = Duration::from_millis(20);
/// The shortest timeout: a holder that is well needs a moment, too.
const TIMEOUT_MIN: Duration = Duration::from_millis(200);
const PING_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct HolderClient {
    finder: Finder,
    /// Why the last ping has failed.
    failure: watch::Sender<Option<String>>,
    pinging: OnceLock<JoinHandle<()>>,
}

impl HolderClient {
    pub(super) fn new(dir: &Path, timeout: Duration) -> Self {
        let finder =
            Finder { dir: dir.to_owned(), timeout: timeout.max(TIMEOUT_MIN), clock: SystemClock::new() };
        Self { finder, failure: watch::Sender::new(None), pinging: OnceLock::new() }
    }

    /// The connection on which a holder has granted `request`; `None` where there is no holder.
    ///
    /// # Errors
    /// The holder refuses, fails or is silent, or is not one that serves commands.
    pub(super) async fn ask(&self, request: Request) -> anyhow::Result<Option<UnixStream>> {
        loop {
            if let Some(failure) = &*self.failure.borrow() {
                bail!("{failure}");
            }
            let Some(mut stream) = self.finder.find(request).await? else { return Ok(None) };
            self.pinging.get_or_init(|| task::spawn(ping(self.finder.clone(), self.failure.clone())));
            let answer = tokio::select! {
                biased;
                answer = read_line(&mut stream) => answer,
                () = self.unresponsive() => continue,
            };
            match answer.as_deref() {
                Ok("ok") => return Ok(Some(stream)),
                Ok(_) if request == Request::Release => return Err(self.finder.in_use(request, None)),
                Ok(line) => bail!("{}: {}", self.finder.dir.display(), line.trim_start_matches("failed ")),
                Err(_) => self.finder.clock.wait(STEP / 4).await,
            }
        }
    }

    /// Resolves when the holder has been silent for the timeout.
    pub(super) fn unresponsive(&self) -> Boxed<'static, ()> {
        let mut failure = self.failure.subscribe();
        Box::pin(async move { drop(failure.wait_for(Option::is_some).await) })
    }
}

impl Drop for HolderClient {
    fn drop(&mut self) {
        self.pinging.get().inspect(|pinging| pinging.abort());
    }
}

async fn ping(finder: Finder, failure: watch::Sender<Option<String>>) {
    loop {
        finder.clock.wait(PING_INTERVAL).await;
        let found = finder.find(Request::Ping).await;
        failure.send_replace(found.err().map(|error| error.to_string()));
    }
}

/// Finds out who holds a directory.
#[derive(Clone)]
struct Finder {
    dir: PathBuf,
    timeout: Duration,
    clock: Arc<SystemClock>,
}

impl Finder {
    /// A connection on which the holder has taken `request` and given its first answer; `None` where there is no holder.
    async fn find(&self, request: Request) -> anyhow::Result<Option<UnixStream>> {
        let mut pid = None;
        tokio::select! {
            biased;
            found = self.keep_trying(request, &mut pid) => return found,
            () = self.time_out() => {}
        }
        match LockFile::open(&self.dir) {
            Ok(lock) if lock.state() != LockState::Free => {
                Err(self.silent(request, lock.holder_pid().or(pid)))
            }
            // Whoever has reserved the directory has had time enough.
            _ => Ok(None),
        }
    }

    /// In steps, so that the time does not count in which this process was suspended itself.
    async fn time_out(&self) {
        for _ in 0..self.timeout.as_millis().div_ceil(TIMEOUT_MIN.as_millis()) {
            self.clock.wait(TIMEOUT_MIN).await;
        }
    }

    async fn keep_trying(
        &self,
        request: Request,
        pid: &mut Option<i32>,
    ) -> anyhow::Result<Option<UnixStream>> {
        loop {
            // Whoever starts a broker there hears what is wrong with the directory.
            let Ok(lock) = LockFile::open(&self.dir) else { return Ok(None) };
            match lock.state() {
                LockState::Free if request == Request::Release || !Reservation::exists(&self.dir) => {
                    return Ok(None);
                }
                LockState::Free => {}
                LockState::Foreign => return Err(self.in_use(request, None)),
                // No socket, or an end without an answer, is what a holder shows for a moment when it comes or goes.
                LockState::Klamm => {
                    if let Ok(greeted) = self.greet(request, &lock, pid).await {
                        return greeted.map(Some);
                    }
                }
            }
            self.clock.wait(STEP).await;
        }
    }

    async fn greet(
        &self,
        request: Request,
        lock: &LockFile,
        pid: &mut Option<i32>,
    ) -> io::Result<anyhow::Result<UnixStream>> {
        let directory = SocketDirectory::open(&self.dir)?;
        let mut stream = directory.connect().await?;
        let (peer, dir) = (stream.peer_cred()?, self.dir.display());
        *pid = peer.pid().filter(|pid| *pid > 0);
        if !directory.trusts(peer.uid()) {
            let uid = peer.uid();
            return Ok(Err(anyhow!(
                "{dir}: the process at its socket{} is of uid {uid}, who may not write there",
                pid_of(*pid)
            )));
        }
        directory.send(&stream, request, lock).await?;
        Ok(match Role::parse(&read_line(&mut stream).await?) {
            Ok(Role::Command | Role::Serve) => Ok(stream),
            Ok(Role::Cluster(address)) => Err(self.in_use(request, Some(&address))),
            Err(why) => {
                Err(anyhow!("{dir} is in use by another process{}, which refuses: {why}", pid_of(*pid)))
            }
        })
    }

    /// The error for a broker that does not share the directory, and has said where it listens or not.
    fn in_use(&self, request: Request, address: Option<&str>) -> anyhow::Error {
        let pid = pid_of(LockFile::open(&self.dir).ok().and_then(|lock| lock.holder_pid()));
        let remedy = match request {
            Request::Release => "stop that broker first, or serve another directory".to_owned(),
            _ => format!("use -b {}", self.address(address)),
        };
        anyhow!("{} is in use by another broker{pid}: {remedy}", self.dir.display())
    }

    fn silent(&self, request: Request, pid: Option<i32>) -> anyhow::Error {
        let (dir, timeout) = (self.dir.display(), print_duration(self.timeout));
        let other_way = match request {
            Request::Release => String::new(),
            _ => format!(", or use -b {} if it is a broker", self.address(None)),
        };
        anyhow!(
            "{dir} is in use by another process{}, which has not answered for {timeout} (--timeout): it is suspended, an older \
            klamm, or 'verify --repair'. Resume or stop it{other_way}",
            pid_of(pid)
        )
    }

    /// Where the directory's broker has registered, which has the real port; else what it has `said`.
    fn address(&self, said: Option<&str>) -> String {
        let registered = Directory::open(&self.dir).ok().and_then(|directory| {
            let image = directory.image()?;
            // A controller's directory has only others.
            let broker = image.broker(directory.node()?.0).or_else(|| image.brokers().values().next())?;
            let endpoint = broker.endpoints.first()?;
            Some(match (&endpoint.host, endpoint.port) {
                (path, 0) => format!("unix:{path}"),
                (host, port) if host.contains(':') => format!("[{host}]:{port}"),
                (host, port) => format!("{host}:{port}"),
            })
        });
        registered.unwrap_or_else(|| said.filter(|said| !said.is_empty()).unwrap_or("HOST:PORT").to_owned())
    }
}

fn pid_of(pid: Option<i32>) -> String {
    pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
}
