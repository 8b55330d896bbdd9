//! The client side of the directory socket: sends requests to whichever process holds the directory's lock.
//!
//! The lock holder may take as long as its work needs, such as a recovery or a sync, as long as it responds to pings.
//! If it does not respond for the timeout, all pending requests fail, and so do further ones until it responds again.
//! A command that is already at work may be told to keep waiting instead.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use klamm_controller::{Controller, NodeIdentity};
use klamm_log_reader::DirectoryReader;
use klamm_storage::RealDisk;
use klamm_storage::disk::{LockFile, LockState, Reservation};
use klamm_types::{Boxed, Clock, SystemClock, print_duration, task};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::warn;

use super::clock::{PausableClock, Pause};
use super::error::{EmbeddedError, pid_of};
use super::socket::{Request, Role, SocketDirectory, read_line};
use crate::start::endpoint_address;

/// The poll interval while the lock holder is unreachable.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The shortest timeout: even a healthy lock holder needs some time.
const TIMEOUT_MIN: Duration = Duration::from_millis(200);
const PING_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct LockHolderClient {
    locator: Locator,
    /// Why the last ping failed.
    failure: watch::Sender<Option<Arc<EmbeddedError>>>,
    pinging: OnceLock<JoinHandle<()>>,
}

impl LockHolderClient {
    pub(super) fn new(dir: &Path, timeout: Duration) -> Self {
        let locator = Locator {
            dir: dir.to_owned(),
            timeout: timeout.max(TIMEOUT_MIN),
            clock: SystemClock::new(),
            waiting: Arc::default(),
        };
        Self { locator, failure: watch::Sender::new(None), pinging: OnceLock::new() }
    }

    /// While `condition` holds, a lock holder that does not respond pauses `clock` instead of failing the requests.
    pub(super) fn keep_waiting_while(&self, condition: fn() -> bool, clock: Arc<PausableClock>) {
        self.locator.waiting.get_or_init(|| Waiting { condition, clock });
    }

    /// Returns the connection on which the lock holder granted `request`; `None` if nobody holds the lock.
    pub(super) async fn request(&self, request: Request) -> Result<Option<UnixStream>, EmbeddedError> {
        loop {
            if let Some(failure) = &*self.failure.borrow() {
                return Err(EmbeddedError::Shared(Arc::clone(failure)));
            }
            let Some(mut stream) = self.locator.find(request).await? else { return Ok(None) };
            self.pinging.get_or_init(|| task::spawn(ping(self.locator.clone(), self.failure.clone())));
            let response = tokio::select! {
                biased;
                response = read_line(&mut stream) => response,
                () = self.unresponsive() => continue,
            };
            match response.as_deref() {
                Ok("ok") => return Ok(Some(stream)),
                Ok(_) if request == Request::Release => return Err(self.locator.in_use(request, None)),
                Ok(line) => {
                    let why = line.trim_start_matches("failed ").to_owned();
                    return Err(EmbeddedError::RequestFailed { dir: self.locator.dir.clone(), why });
                }
                Err(_) => self.locator.clock.wait(POLL_INTERVAL / 4).await,
            }
        }
    }

    /// Resolves when the lock holder has not responded for the timeout.
    pub(super) fn unresponsive(&self) -> Boxed<'static, ()> {
        let mut failure = self.failure.subscribe();
        Box::pin(async move { drop(failure.wait_for(Option::is_some).await) })
    }
}

impl Drop for LockHolderClient {
    fn drop(&mut self) {
        self.pinging.get().inspect(|pinging| pinging.abort());
    }
}

async fn ping(locator: Locator, failure: watch::Sender<Option<Arc<EmbeddedError>>>) {
    loop {
        locator.clock.wait(PING_INTERVAL).await;
        let found = locator.find(Request::Ping).await;
        failure.send_replace(found.err().map(Arc::new));
    }
}

/// Finds the process that holds a directory's lock.
#[derive(Clone)]
struct Locator {
    dir: PathBuf,
    timeout: Duration,
    clock: Arc<SystemClock>,
    waiting: Arc<OnceLock<Waiting>>,
}

/// See [`LockHolderClient::keep_waiting_while`].
struct Waiting {
    condition: fn() -> bool,
    clock: Arc<PausableClock>,
}

impl Locator {
    /// Returns a connection on which the lock holder has accepted `request` and sent its first response; `None` if
    /// nobody holds the lock.
    async fn find(&self, request: Request) -> Result<Option<UnixStream>, EmbeddedError> {
        let peer_pid = AtomicI32::new(0);
        let mut trying = pin!(self.keep_trying(request, &peer_pid));
        let mut pause = None;
        loop {
            tokio::select! {
                biased;
                found = &mut trying => return found,
                () = self.time_out() => {}
            }
            let lock = LockFile::open(&self.dir).ok().filter(|lock| lock.state() != LockState::Free);
            // The process that reserved the directory has had enough time.
            let Some(lock) = lock else { return Ok(None) };
            let peer_pid = Some(peer_pid.load(Ordering::Relaxed)).filter(|pid| *pid > 0);
            let Some(waiting) = self.waiting.get().filter(|waiting| (waiting.condition)()) else {
                return Err(self.unresponsive_error(request, lock.holder_pid(), peer_pid));
            };
            pause.get_or_insert_with(|| self.begin_wait(waiting, lock.holder_pid().or(peer_pid)));
        }
    }

    fn begin_wait(&self, waiting: &Waiting, pid: Option<i32>) -> Pause {
        let pause = waiting.clock.pause();
        if pause.is_first() {
            warn!(
                "{} is in use by another process{}, which has not responded for {}: waiting until it is resumed or \
                ends. With --timeout, a command fails instead",
                self.dir.display(),
                pid_of(pid),
                print_duration(self.timeout)
            );
        }
        pause
    }

    /// Waits in steps, so that time in which this process was itself suspended does not count.
    async fn time_out(&self) {
        for _ in 0..self.timeout.as_millis().div_ceil(TIMEOUT_MIN.as_millis()) {
            self.clock.wait(TIMEOUT_MIN).await;
        }
    }

    async fn keep_trying(
        &self,
        request: Request,
        peer_pid: &AtomicI32,
    ) -> Result<Option<UnixStream>, EmbeddedError> {
        loop {
            // Starting a broker there reports what is wrong with the directory.
            let Ok(lock) = LockFile::open(&self.dir) else { return Ok(None) };
            match lock.state() {
                LockState::Free if request == Request::Release || !Reservation::exists(&self.dir) => {
                    return Ok(None);
                }
                LockState::Free => {}
                LockState::Foreign => return Err(self.in_use(request, None)),
                // While a lock holder starts or stops, there is briefly no socket, or no response.
                LockState::Klamm => {
                    if let Ok(handshake_result) = self.handshake(request, &lock, peer_pid).await {
                        return handshake_result.map(Some);
                    }
                }
            }
            self.clock.wait(POLL_INTERVAL).await;
        }
    }

    async fn handshake(
        &self,
        request: Request,
        lock: &LockFile,
        peer_pid: &AtomicI32,
    ) -> io::Result<Result<UnixStream, EmbeddedError>> {
        let directory = SocketDirectory::open(&self.dir)?;
        let mut stream = directory.connect().await?;
        let peer = stream.peer_cred()?;
        let dir = self.dir.clone();
        let pid = peer.pid().filter(|pid| *pid > 0);
        peer_pid.store(pid.unwrap_or_default(), Ordering::Relaxed);
        if !directory.trusts(peer.uid(), lock) {
            return Ok(Err(EmbeddedError::Untrusted { dir, pid, uid: peer.uid() }));
        }
        directory.send(&stream, request, lock).await?;
        Ok(match Role::parse(&read_line(&mut stream).await?) {
            Ok(Role::Command | Role::Serve) => Ok(stream),
            Ok(Role::Cluster(address)) => Err(self.in_use(request, Some(&address))),
            Err(why) => Err(EmbeddedError::Rejected { dir, pid, why: why.to_owned() }),
        })
    }

    /// The error for a broker that does not share the directory. It may have sent the address where it listens.
    fn in_use(&self, request: Request, address: Option<&str>) -> EmbeddedError {
        let pid = LockFile::open(&self.dir).ok().and_then(|lock| lock.holder_pid());
        let remedy = match request {
            Request::Release => "stop that broker first, or serve another directory".to_owned(),
            _ => format!("use -b {}", self.address(address)),
        };
        EmbeddedError::InUse { dir: self.dir.clone(), pid, remedy }
    }

    /// Only a running `serve` that has no socket here could be reached at an address. Commands register one too, but do
    /// not listen on it.
    fn unresponsive_error(
        &self,
        request: Request,
        holder_pid: Option<i32>,
        peer_pid: Option<i32>,
    ) -> EmbeddedError {
        let is_reachable =
            request != Request::Release && peer_pid.is_none() && holder_pid.is_some_and(is_serve);
        let address = is_reachable.then(|| self.address(None));
        EmbeddedError::Unresponsive {
            dir: self.dir.clone(),
            pid: holder_pid.or(peer_pid),
            timeout: self.timeout,
            address,
        }
    }

    /// The registered address of the directory's broker, which has the real port; otherwise the one it has `sent`.
    fn address(&self, sent: Option<&str>) -> String {
        let sent = || sent.filter(|sent| !sent.is_empty()).unwrap_or("HOST:PORT").to_owned();
        registered_address(&self.dir).unwrap_or_else(sent)
    }
}

fn is_serve(pid: i32) -> bool {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split(|byte| *byte == 0).nth(1) == Some(b"serve")
}

/// Reads the address of the directory's broker from its metadata log.
fn registered_address(dir: &Path) -> Option<String> {
    let meta = DirectoryReader::open(RealDisk::new(), dir).ok()?.meta_properties().ok()??;
    let node_id = meta.node_id?;
    let found = Controller::examine(&NodeIdentity {
        disk: RealDisk::new(),
        metadata_dir: dir.to_owned(),
        metadata_dir_id: meta.directory_id.unwrap_or_default(),
        cluster_id: meta.cluster_id.unwrap_or_default(),
        node_id,
        has_several_voters: true,
    })
    .ok()?;
    // The directory of a controller-only node knows only other brokers.
    let broker = found.image().broker(node_id).or_else(|| found.image().brokers().values().next())?;
    broker.endpoints.first().map(endpoint_address)
}
