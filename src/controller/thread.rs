//! The controller thread as its handles see it: the commands it accepts and the state it publishes.

use std::sync::atomic::{AtomicI16, AtomicI64};
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use arc_swap::ArcSwap;
use klamm_metadata::Image;
use klamm_metadata::snapshot::SnapshotId;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::Offset;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::error::ControllerError;
use super::job::Job;
use super::metrics::ControllerMetrics;
use super::quorum::{
    CallFailure, Endpoint, ReplicaProgress, Request, Response, RoleName, Voter, VoterChangeRequest,
    VoterState,
};
use super::snapshots::{SnapshotInfo, SnapshotJob};

/// What the thread shares with the handles.
#[derive(Debug)]
pub(super) struct Shared {
    pub image: ArcSwap<Image>,
    pub changes: watch::Sender<Arc<Image>>,
    /// The newest snapshot, published after retention has been applied.
    pub snapshot: watch::Sender<Option<SnapshotId>>,
    pub leader: watch::Sender<Leader>,
    pub voter_state: watch::Sender<VoterState>,
    pub hears_leader: watch::Sender<bool>,
    /// See [`super::Controller::heard_quorum_at`].
    pub heard_quorum_ms: AtomicI64,
    /// 0 with static voters, 1 with voters stored in the log.
    pub kraft_version: AtomicI16,
    pub voter_ids: Mutex<Vec<i32>>,
    pub tally: ControllerMetrics,
    /// The epoch of this process's broker registration; -1 until it has one.
    pub broker_epoch: AtomicI64,
    /// False while the node is standalone.
    pub is_member: watch::Sender<bool>,
    /// Set when the metadata log fails; nothing is decided after that.
    pub failure: OnceLock<ApiError>,
}

impl Shared {
    pub(super) fn new(image: Image, snapshot: Option<SnapshotId>, kraft_version: i16) -> Arc<Self> {
        let image = Arc::new(image);
        Arc::new(Self {
            image: ArcSwap::new(Arc::clone(&image)),
            changes: watch::Sender::new(image),
            snapshot: watch::Sender::new(snapshot),
            leader: watch::Sender::default(),
            voter_state: watch::Sender::default(),
            hears_leader: watch::Sender::default(),
            heard_quorum_ms: AtomicI64::new(0),
            kraft_version: AtomicI16::new(kraft_version),
            voter_ids: Mutex::default(),
            tally: ControllerMetrics::default(),
            broker_epoch: AtomicI64::new(-1),
            is_member: watch::Sender::default(),
            failure: OnceLock::new(),
        })
    }

    /// Notes that the metadata log has failed, and returns what requests are rejected with.
    pub(super) fn fail(&self, why: &str) -> &ApiError {
        tracing::error!(
            why,
            "the metadata log failed; this node has left the quorum and rejects all metadata changes until it is restarted"
        );
        let message = format!("The metadata log failed: {why}. Restart the node once its disk works.");
        self.failure.get_or_init(|| ApiError::new(ErrorCode::KafkaStorageError, message))
    }

    pub(super) fn publish(&self, image: &Arc<Image>) {
        // Build the ACL index here, so that no client request has to wait for it.
        let _ = image.acls().index();
        self.image.store(Arc::clone(image));
        self.changes.send_replace(Arc::clone(image));
    }
}

pub(super) enum Command {
    Decide(Box<dyn Job>),
    /// Start a snapshot if one is due, and apply retention.
    Maintain,
    /// The result of writing a snapshot.
    SnapshotWritten(SnapshotId, Result<SnapshotInfo, ControllerError>),
    /// A message for the quorum.
    Member(MemberCommand),
    /// Close the log and stop.
    Shutdown(oneshot::Sender<Result<(), ControllerError>>),
}

/// The quorum leader as known to this node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Leader {
    pub id: Option<i32>,
    pub epoch: i32,
    /// Its controller listener.
    pub endpoint: Option<Endpoint>,
    /// Whether this node is the active controller.
    pub is_active: bool,
}

/// Quorum-related commands for the controller thread.
pub(super) enum MemberCommand {
    /// A request from another node, with the name of the listener on which it arrived.
    Request { request: Request, listener: Arc<str>, reply: oneshot::Sender<Response> },
    /// The result of a request to another node.
    Response { call: u64, result: Result<Response, CallFailure> },
    /// A part of the response to a request has arrived.
    Progress { call: u64 },
    /// AddRaftVoter or RemoveRaftVoter.
    ChangeVoters { request: VoterChangeRequest, reply: oneshot::Sender<Response> },
    /// DescribeQuorum.
    Describe(oneshot::Sender<QuorumDescription>),
}

/// One node's view of the quorum.
#[derive(Clone, Debug, Default)]
pub struct QuorumDescription {
    /// Whether this node is the leader. Only the leader knows the progress of other replicas.
    pub leads: bool,
    pub leader_id: Option<i32>,
    pub epoch: i32,
    pub role: Option<RoleName>,
    /// The node that it voted for in this epoch.
    pub voted_for: Option<i32>,
    pub end_offset: Offset,
    pub high_watermark: Offset,
    pub voters: Vec<ReplicaProgress>,
    pub observers: Vec<ReplicaProgress>,
    /// The voters that have endpoints.
    pub nodes: Vec<Voter>,
}

/// Writes a snapshot on a separate thread, which reports the result to the controller thread.
pub(super) fn write_snapshot(job: SnapshotJob, commands: Sender<Command>) -> Option<JoinHandle<()>> {
    let thread = std::thread::Builder::new().name("snapshot".to_owned()).spawn(move || {
        // The controller thread may have stopped.
        let _ = commands.send(Command::SnapshotWritten(job.head.id, job.write()));
    });
    thread.inspect_err(|error| tracing::error!(%error, "cannot start the metadata snapshot thread")).ok()
}

/// Joins the thread on drop, so that it cannot write to the directory after the next owner has opened it.
#[derive(Debug)]
pub(super) struct ControllerThread(Option<JoinHandle<()>>);

impl Drop for ControllerThread {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take().filter(|it| it.thread().id() != std::thread::current().id()) {
            // The thread is gone even if it panicked.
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
