//! The controller thread as its handles see it: the commands it takes and the state it publishes.

use std::sync::atomic::AtomicI16;
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use arc_swap::ArcSwap;
use klamm_metadata::Image;
use klamm_metadata::snapshot::SnapshotId;
use tokio::sync::{oneshot, watch};

use super::decision::Rejection;
use super::error::ControllerError;
use super::job::Job;
use super::member::{Leader, MemberCommand};
use super::metrics::ControllerMetrics;
use super::snapshots::{SnapshotInfo, SnapshotJob};

/// What the thread shares with the handles.
#[derive(Debug)]
pub(super) struct Shared {
    pub image: ArcSwap<Image>,
    pub changes: watch::Sender<Arc<Image>>,
    /// The newest snapshot; told once what it stands for is deleted.
    pub snapshot: watch::Sender<Option<SnapshotId>>,
    /// Who leads the quorum.
    pub leader: watch::Sender<Leader>,
    /// The quorum's protocol: 0 with configured voters, 1 with those in the log.
    pub kraft_version: AtomicI16,
    pub tally: ControllerMetrics,
    /// Set when the metadata log fails; nothing is decided after that.
    pub failure: OnceLock<Rejection>,
}

impl Shared {
    pub(super) fn new(image: Image, snapshot: Option<SnapshotId>, kraft_version: i16) -> Arc<Self> {
        let image = Arc::new(image);
        Arc::new(Self {
            image: ArcSwap::new(Arc::clone(&image)),
            changes: watch::Sender::new(image),
            snapshot: watch::Sender::new(snapshot),
            leader: watch::Sender::default(),
            kraft_version: AtomicI16::new(kraft_version),
            tally: ControllerMetrics::default(),
            failure: OnceLock::new(),
        })
    }

    pub(super) fn publish(&self, image: &Arc<Image>) {
        // Made here, and not by the first client that has to wait for it.
        let _ = image.acls().index();
        self.image.store(Arc::clone(image));
        self.changes.send_replace(Arc::clone(image));
    }
}

/// What is sent to the thread.
pub(super) enum Command {
    Decide(Box<dyn Job>),
    /// Look whether a snapshot is due, and what need not be kept.
    Maintain,
    /// A snapshot is on disk, or why it is not.
    SnapshotWritten(SnapshotId, Result<SnapshotInfo, ControllerError>),
    /// A message for the quorum.
    Member(MemberCommand),
    /// Close the log and end.
    Shutdown(oneshot::Sender<Result<(), ControllerError>>),
}

/// Writes a snapshot on a thread of its own, which tells the controller's thread what came of it.
pub(super) fn write_snapshot(job: SnapshotJob, commands: Sender<Command>) -> Option<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name("snapshot".to_owned()).spawn(move || {
        // The controller's thread has ended where the node was dropped meanwhile.
        let _ = commands.send(Command::SnapshotWritten(job.head.id, job.write()));
    });
    thread.inspect_err(|error| tracing::error!(%error, "cannot start the metadata snapshot thread")).ok()
}

/// The thread; who drops it waits for its end. Nothing is written behind the back of the next one on the directory.
#[derive(Debug)]
pub(super) struct ControllerThread(Option<JoinHandle<()>>);

impl Drop for ControllerThread {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take().filter(|it| it.thread().id() != std::thread::current().id()) {
            // It has panicked, or it has not: it is gone.
            let _ = thread.join();
        }
    }
}

impl ControllerThread {
    pub(super) fn spawn(run: impl FnOnce() + Send + 'static) -> Result<Self, ControllerError> {
        let thread =
            std::thread::Builder::new().name("controller".to_owned()).spawn(run).map_err(|error| {
                ControllerError::System(format!("cannot start the controller thread: {error}"))
            })?;
        Ok(Self(Some(thread)))
    }
}
