//! The quorum's interface to the replicated log. The broker implements it on disk, and the simulator in memory, where a
//! crash discards unflushed data.

use bytes::Bytes;
use klamm_types::{LeaderEpoch, Offset};

use super::message::{EpochEnd, SnapshotId};
use super::voters::{Membership, ReplicaKey};

/// The log failed, so the node must leave the quorum.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LogFailure(pub String);

/// Why a follower could not append what it fetched.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AppendRejected {
    /// Corrupt data, which is dropped and fetched again.
    #[error("the leader sent damaged records: {0}")]
    Damaged(String),
    #[error("{0}")]
    Failed(#[from] LogFailure),
}

/// The persistent election state (`quorum-state`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ElectionState {
    /// The highest known epoch.
    pub epoch: LeaderEpoch,
    /// Its leader, if known.
    pub leader_id: Option<i32>,
    /// The candidate that this node voted for in it.
    pub voted: Option<ReplicaKey>,
}

/// A snapshot chunk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotPart {
    /// The size of the whole snapshot in bytes.
    pub size: u64,
    /// The bytes at the requested position.
    pub bytes: Bytes,
}

/// One node's metadata log. All methods are synchronous; `flush`, `store` and `install_snapshot` are also durable.
pub trait QuorumLog {
    /// The log start offset. Everything before it is in a snapshot.
    fn start_offset(&self) -> Offset;

    fn end_offset(&self) -> Offset;

    /// The epoch of the last record, or of the snapshot if the log is empty.
    fn last_epoch(&self) -> LeaderEpoch;

    /// The largest epoch in the log that is at most `epoch`, and its end offset. If there is none, the epoch and end of
    /// the preceding snapshot, or epoch 0 and the log start offset.
    fn epoch_end(&self, epoch: LeaderEpoch) -> EpochEnd;

    /// Appends complete batches, assigning them offsets and `epoch`.
    fn append_as_leader(&mut self, batches: &[u8], epoch: LeaderEpoch) -> Result<(), LogFailure>;

    /// Appends the leader's batches unchanged. They must start at the log end offset; otherwise nothing is appended and
    /// the error is [`AppendRejected::Damaged`].
    fn append_as_follower(&mut self, batches: &[u8]) -> Result<(), AppendRejected>;

    /// Makes all appends durable.
    fn flush(&mut self) -> Result<(), LogFailure>;

    fn truncate(&mut self, end_offset: Offset) -> Result<(), LogFailure>;

    /// Reads about `bytes_max` bytes of complete batches, and at least one batch if there is any.
    fn read(&self, from: Offset, bytes_max: usize) -> Result<Bytes, LogFailure>;

    /// Marks everything before `offset` as committed. Never called with an offset beyond the log end.
    fn advance_high_watermark(&mut self, offset: Offset);

    fn latest_snapshot(&self) -> Option<SnapshotId>;

    /// Reads a chunk; `None` if the snapshot does not exist.
    fn read_snapshot(
        &self,
        snapshot: SnapshotId,
        position: u64,
        bytes_max: usize,
    ) -> Result<Option<SnapshotPart>, LogFailure>;

    /// Whether the `bytes` that are missing of the snapshot being fetched fit on the disk. If not, its chunks are removed.
    fn has_space_for_snapshot(&mut self, _bytes: u64) -> Result<bool, LogFailure> {
        Ok(true)
    }

    /// Writes a chunk of the snapshot being fetched. Position 0 starts a new file.
    fn write_snapshot(&mut self, snapshot: SnapshotId, position: u64, bytes: &[u8])
    -> Result<(), LogFailure>;

    /// Installs the completely fetched snapshot, restarts the log at its end offset, and loads its voters into
    /// `membership`. An invalid snapshot changes nothing and yields [`AppendRejected::Damaged`].
    fn install_snapshot(
        &mut self,
        snapshot: SnapshotId,
        membership: &mut Membership,
    ) -> Result<(), AppendRejected>;

    /// Persists the election state.
    fn store(&mut self, state: &ElectionState, membership: &Membership) -> Result<(), LogFailure>;

    /// Persists that this node may vote.
    fn allow_vote(&mut self) -> Result<(), LogFailure>;
}
