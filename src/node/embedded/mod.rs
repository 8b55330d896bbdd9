//! `-d DIR` for commands that write. Any number of them share a directory: the process that holds its lock runs the broker,
//! and serves the others on a Unix socket. When it exits or is killed, the next command that needs the broker starts it.
//!
//! The client sees a broker whose connections sometimes end. Idempotent producers and group members cope with that as they
//! do with a restart.

mod broker;
mod clock;
mod error;
mod holder;
mod holder_client;
mod preflight;
mod preview;
mod socket;
mod suspension;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker::{Broker, StopReason};
use clock::PausableClock;
pub use error::EmbeddedError;
pub use holder::LockHolder;
use holder_client::LockHolderClient;
use klamm_client::{Bootstrap, Dial, Dialed};
use klamm_log_reader::DirectoryReader;
use klamm_storage::disk::{DiskSpace, FailureWatch, OpenDirectory};
use klamm_storage::{Disk as _, RealDisk};
use klamm_types::{Boxed, Clock, SystemClock};
pub use preflight::unwritable_partition;
use socket::Request;
pub use suspension::release_directories_on_suspension;
use tokio::sync::Mutex;

/// What a command does with a log directory. That decides when its broker may apply retention, expiry and compaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// On their schedule, and at the end.
    Writing,
    /// At the end.
    Changing,
    /// Only for other commands that write through it.
    Reading,
    /// Never, and nothing else is written either.
    Preview,
}

/// What has become of a command's change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Accepted,
    /// Nothing expires at its end, unless its broker has stored records. The change may have been meant to save them.
    Rejected,
}

/// The broker of a log directory, in this process or in another.
pub struct EmbeddedBroker {
    connector: Arc<Connector>,
}

struct Connector {
    dir: PathBuf,
    purpose: Purpose,
    /// Makes `dir` mean the same directory for the whole command, from the moment that it exists.
    kept: OnceLock<Arc<OpenDirectory>>,
    failures: FailureWatch,
    /// Held by the task that is looking for the broker.
    turn: Mutex<()>,
    /// The broker in this process, while there is one. Not locked during a wait for another process, which would delay
    /// a suspension.
    own: Mutex<Option<Broker>>,
    other: LockHolderClient,
    clock: Arc<PausableClock>,
    /// A task that outlives the command must not start a broker that nobody stops.
    is_stopped: AtomicBool,
}

impl EmbeddedBroker {
    /// Connects to the process that holds `dir`, or starts a broker on it; a new directory is formatted. Fails if the
    /// lock holder does not respond for `timeout`.
    pub async fn start(dir: &Path, timeout: Duration, purpose: Purpose) -> Result<Self, EmbeddedError> {
        let embedded = Self::new(dir, timeout, purpose, None);
        if purpose != Purpose::Preview {
            suspension::register(&embedded.connector);
        }
        embedded.connector.connect(Broker::start).await?;
        Ok(embedded)
    }

    /// Starts the broker in this process on a free TCP port, and returns its address too. Fails if another broker
    /// serves the directory.
    pub async fn listening(dir: &Path, timeout: Duration) -> Result<(Self, String), EmbeddedError> {
        let mut broker = Broker::listening(dir, timeout)?;
        let address = broker.address().await?;
        Ok((Self::new(dir, timeout, Purpose::Writing, Some(broker)), address))
    }

    fn new(dir: &Path, timeout: Duration, purpose: Purpose, own: Option<Broker>) -> Self {
        let kept = OpenDirectory::keep(dir).map_or_else(|_| OnceLock::new(), OnceLock::from);
        let clock = PausableClock::new(SystemClock::new());
        let connector = Connector {
            dir: dir.to_owned(),
            purpose,
            kept,
            failures: FailureWatch::begin(dir),
            turn: Mutex::new(()),
            own: Mutex::new(own),
            other: LockHolderClient::new(dir, timeout),
            clock,
            is_stopped: AtomicBool::new(false),
        };
        Self { connector: Arc::new(connector) }
    }

    /// From now on, the timeout for an unresponsive lock holder only causes a warning, as long as `condition` holds.
    pub fn keep_waiting_while(&self, condition: fn() -> bool) {
        self.connector.other.keep_waiting_while(condition, Arc::clone(&self.connector.clock));
    }

    /// The clock for the timeouts of its clients. It stands still while this process or the lock holder is suspended.
    pub fn clock(&self) -> Arc<dyn Clock> {
        Arc::<PausableClock>::clone(&self.connector.clock)
    }

    /// How clients in this process reach it.
    pub fn bootstrap(&self) -> Bootstrap {
        Bootstrap::Dial(Arc::<Connector>::clone(&self.connector))
    }

    /// Runs the housekeeping, and stops the broker if it runs in this process. Everything is on disk when this returns.
    pub async fn stop(self, outcome: Outcome) -> Result<(), EmbeddedError> {
        self.connector.is_stopped.store(true, Ordering::Relaxed);
        let outcome = match self.connector.purpose {
            Purpose::Preview => return Ok(()),
            Purpose::Reading => Outcome::Rejected,
            // Otherwise a writer would never get the space that retention frees.
            Purpose::Writing if self.connector.lacks_space() => Outcome::Accepted,
            Purpose::Writing | Purpose::Changing => outcome,
        };
        let synced = self.connector.sync(outcome).await;
        // This comes last, because the failure may happen at any time before the sync has returned.
        self.connector.check_failures().and(synced)
    }
}

impl Drop for EmbeddedBroker {
    /// A command that is interrupted still leaves the directory clean.
    fn drop(&mut self) {
        self.connector.is_stopped.store(true, Ordering::Relaxed);
        if let Ok(mut own) = self.connector.own.try_lock() {
            *own = None;
        }
    }
}

impl Connector {
    /// Connects to the broker in whichever process it runs; calls `start` if there is none.
    async fn connect(
        &self,
        start: fn(&Path, Purpose) -> Result<Broker, EmbeddedError>,
    ) -> Result<Dialed, EmbeddedError> {
        let _turn = self.turn.lock().await;
        loop {
            if self.is_stopped.load(Ordering::Relaxed) {
                return Err(EmbeddedError::CommandEnded);
            }
            self.check_failures()?;
            if let Some(dialed) = self.connect_to_running().await? {
                if self.kept.get().is_none() && self.purpose != Purpose::Preview {
                    let created = OpenDirectory::keep(&self.dir)?;
                    self.kept.get_or_init(|| created);
                }
                return Ok(dialed);
            }
            let mut own = self.own.lock().await;
            self.check_failures()?;
            *own = Some(start(&self.dir, self.purpose)?);
        }
    }

    /// `None` if no process runs the broker.
    async fn connect_to_running(&self) -> Result<Option<Dialed>, EmbeddedError> {
        let mut own = self.own.lock().await;
        if let Some(broker) = &mut *own
            && let Some(dialed) = broker.connect().await?
        {
            return Ok(Some(dialed));
        }
        *own = None;
        drop(own);
        // A request opens the lock file for writing.
        if self.purpose == Purpose::Preview && !preview::has_holder(&self.dir) {
            return Ok(None);
        }
        let stream = self.other.request(Request::Connect).await?;
        Ok(stream.map(|stream| Dialed { stream, requests: None, unresponsive: self.other.unresponsive() }))
    }

    /// Has the broker sync everything, in whichever process it runs. One in this process stops.
    async fn sync(&self, outcome: Outcome) -> Result<(), EmbeddedError> {
        let _turn = self.turn.lock().await;
        loop {
            let mut own = self.own.lock().await;
            if let Some(mut broker) = own.take()
                && broker.finish(outcome).await? == StopReason::Finished
            {
                return Ok(());
            }
            drop(own);
            if self.purpose == Purpose::Reading || self.sync_other(outcome).await? {
                return Ok(());
            }
            // A holder that was killed has left acknowledged records in the page cache.
            let mut own = self.own.lock().await;
            self.check_failures()?;
            *own = Some(take_over(&self.dir, self.purpose)?);
        }
    }

    /// Returns false if no other process holds the lock.
    async fn sync_other(&self, outcome: Outcome) -> Result<bool, EmbeddedError> {
        let request = if outcome == Outcome::Rejected { Request::Flush } else { Request::Sync };
        Ok(self.other.request(request).await?.is_some())
    }

    fn lacks_space(&self) -> bool {
        RealDisk::new().space(&self.dir).is_ok_and(|space| space.is_nearly_full(1))
    }

    /// Fails if a write or sync has failed in any process since this command began.
    fn check_failures(&self) -> Result<(), EmbeddedError> {
        self.failures
            .failure()
            .map_or(Ok(()), |why| Err(EmbeddedError::WriteFailed { dir: self.dir.clone(), why }))
    }
}

impl Dial for Connector {
    fn dial(&self) -> Boxed<'_, io::Result<Dialed>> {
        Box::pin(async { self.connect(take_over).await.map_err(io::Error::other) })
    }

    fn has_successors(&self) -> bool {
        true
    }

    fn check_room(&self) -> io::Result<()> {
        if !RealDisk::new().space(&self.dir).is_ok_and(DiskSpace::is_full) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{}: the disk is full, so groups and transactions cannot be stored: delete topics (klamm topics delete), trim \
            records (klamm offsets trim), or add disk space",
            self.dir.display()
        )))
    }
}

/// Starts a broker in place of one that has exited. A directory that was removed meanwhile is not recreated: it would
/// lack the acknowledged records.
fn take_over(dir: &Path, purpose: Purpose) -> Result<Broker, EmbeddedError> {
    let reader = DirectoryReader::open(RealDisk::new(), dir)?;
    if reader.meta_properties()?.is_none() && reader.dirs()?.is_empty() {
        return Err(EmbeddedError::NotLogDirectory(dir.to_owned()));
    }
    Broker::succeed(dir, purpose)
}
