//! `-d DIR` for commands that write. Any number of them share a directory: the process that holds its lock runs the broker,
//! and serves the others on a Unix socket. When it exits or is killed, the next command that needs the broker starts it.
//!
//! The client sees a broker whose connections sometimes end. Idempotent producers and group members cope with that as they
//! do with a restart.

mod broker;
mod error;
mod holder;
mod holder_client;
mod preflight;
mod socket;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker::{Broker, StopReason};
pub use error::EmbeddedError;
pub use holder::LockHolder;
use holder_client::LockHolderClient;
use klamm_client::{Bootstrap, Dial, Dialed};
use klamm_log_reader::DirectoryReader;
use klamm_storage::disk::DiskSpace;
use klamm_storage::{Disk as _, RealDisk};
use klamm_types::Boxed;
pub use preflight::unwritable_partition;
use socket::Request;
use tokio::sync::Mutex;

/// The broker of a log directory, in this process or in another.
pub struct EmbeddedBroker {
    connector: Arc<Connector>,
}

struct Connector {
    dir: PathBuf,
    /// The broker in this process, while there is one.
    own: Mutex<Option<Broker>>,
    other: LockHolderClient,
    /// A task that outlives the command must not start a broker that nobody stops.
    is_stopped: AtomicBool,
}

impl EmbeddedBroker {
    /// Connects to the process that holds `dir`, or starts a broker on it; a new directory is formatted. Fails if the
    /// lock holder does not respond for `timeout`.
    pub async fn start(dir: &Path, timeout: Duration) -> Result<Self, EmbeddedError> {
        let embedded = Self::new(dir, timeout, None);
        embedded.connector.connect(Broker::start).await?;
        Ok(embedded)
    }

    /// Starts the broker in this process on a free TCP port, and returns its address too. Fails if another broker
    /// serves the directory.
    pub async fn listening(dir: &Path, timeout: Duration) -> Result<(Self, String), EmbeddedError> {
        let mut broker = Broker::listening(dir, timeout)?;
        let address = broker.address().await?;
        Ok((Self::new(dir, timeout, Some(broker)), address))
    }

    fn new(dir: &Path, timeout: Duration, own: Option<Broker>) -> Self {
        let (other, is_stopped) = (LockHolderClient::new(dir, timeout), AtomicBool::new(false));
        Self {
            connector: Arc::new(Connector { dir: dir.to_owned(), own: Mutex::new(own), other, is_stopped }),
        }
    }

    /// How clients in this process reach it.
    #[must_use]
    pub fn bootstrap(&self) -> Bootstrap {
        Bootstrap::Dial(Arc::<Connector>::clone(&self.connector))
    }

    /// Runs the housekeeping, and stops the broker if it runs in this process. Everything is on disk when this returns.
    pub async fn stop(self) -> Result<(), EmbeddedError> {
        let Connector { dir, own, other, is_stopped } = &*self.connector;
        is_stopped.store(true, Ordering::Relaxed);
        let mut own = own.lock().await;
        loop {
            if let Some(mut broker) = own.take()
                && broker.finish().await? == StopReason::Finished
            {
                return Ok(());
            }
            if other.request(Request::Sync).await?.is_some() {
                return Ok(());
            }
            // A holder that was killed has left acknowledged records in the page cache.
            *own = Some(take_over(dir)?);
        }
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
        start: fn(&Path) -> Result<Broker, EmbeddedError>,
    ) -> Result<Dialed, EmbeddedError> {
        let mut own = self.own.lock().await;
        loop {
            if self.is_stopped.load(Ordering::Relaxed) {
                return Err(EmbeddedError::CommandEnded);
            }
            if let Some(broker) = &mut *own
                && let Some(stream) = broker.connect().await?
            {
                return Ok(stream.into());
            }
            *own = None;
            if let Some(stream) = self.other.request(Request::Connect).await? {
                return Ok(Dialed { stream, unresponsive: self.other.unresponsive() });
            }
            *own = Some(start(&self.dir)?);
        }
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
fn take_over(dir: &Path) -> Result<Broker, EmbeddedError> {
    let reader = DirectoryReader::open(RealDisk::new(), dir)?;
    if reader.meta_properties()?.is_none() && reader.dirs()?.is_empty() {
        return Err(EmbeddedError::NotLogDirectory(dir.to_owned()));
    }
    Broker::start(dir)
}
