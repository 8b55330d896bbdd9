//! The quorum's requests and responses, independent of the wire format. `wire` converts them to and from Kafka's
//! messages.

use bytes::Bytes;
use klamm_protocol::ErrorCode;
use klamm_types::{LeaderEpoch, Offset};

use super::voters::{Endpoint, ReplicaKey, Voter};

/// Identifies a snapshot, which holds all records before `end_offset`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SnapshotId {
    /// The first offset that it does not contain.
    pub end_offset: Offset,
    /// The epoch of its last record.
    pub epoch: LeaderEpoch,
}

/// An epoch and its end offset in a log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct EpochEnd {
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end_offset: Offset,
}

/// A request between quorum nodes.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Vote (52): a vote or pre-vote.
    Vote(Vote),
    /// BeginQuorumEpoch (53): a new leader announces itself.
    BeginEpoch(BeginEpoch),
    /// EndQuorumEpoch (54): the leader resigns.
    EndEpoch(EndEpoch),
    /// Fetch (1) of the metadata log.
    Fetch(Fetch),
    /// FetchSnapshot (59).
    FetchSnapshot(FetchSnapshot),
    /// UpdateRaftVoter (82): a voter reports its current endpoints and versions.
    UpdateVoter(UpdateVoter),
    /// AddRaftVoter (80): an observer adds itself as a voter (KIP-1186).
    AddVoter(AddVoter),
    /// ApiVersions (18): checks that a new voter supports `kraft.version` 1.
    ApiVersions,
}

/// See [`Request::Vote`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Vote {
    pub candidate: ReplicaKey,
    /// The recipient. Its directory id is unknown with static voters.
    pub voter: ReplicaKey,
    /// The candidate's epoch.
    pub epoch: LeaderEpoch,
    /// The end of the candidate's log.
    pub last: EpochEnd,
    /// Whether this is a pre-vote (KIP-996).
    pub pre_vote: bool,
}

/// See [`Request::BeginEpoch`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BeginEpoch {
    pub leader_id: i32,
    pub epoch: LeaderEpoch,
    pub voter: ReplicaKey,
    pub leader_endpoints: Vec<Endpoint>,
}

/// See [`Request::EndEpoch`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndEpoch {
    pub leader_id: i32,
    pub epoch: LeaderEpoch,
    /// The preferred successors, by descending log end offset.
    pub preferred: Vec<ReplicaKey>,
    pub leader_endpoints: Vec<Endpoint>,
}

/// See [`Request::Fetch`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fetch {
    /// The id is -1 for a client that only reads.
    pub replica: ReplicaKey,
    /// The replica's current epoch; -1 skips the check.
    pub epoch: LeaderEpoch,
    /// The replica's log end offset.
    pub offset: Offset,
    /// The epoch of its last record.
    pub last_fetched_epoch: LeaderEpoch,
    /// The replica's high watermark; `i64::MAX` before version 18, which does not send it.
    pub high_watermark: Offset,
    pub bytes_max: usize,
    pub wait_ms_max: i64,
}

/// See [`Request::FetchSnapshot`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchSnapshot {
    pub replica: ReplicaKey,
    /// The replica's current epoch.
    pub epoch: LeaderEpoch,
    pub snapshot: SnapshotId,
    /// The byte position in the snapshot.
    pub position: u64,
    pub bytes_max: usize,
}

/// See [`Request::UpdateVoter`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UpdateVoter {
    /// The voter's current epoch.
    pub epoch: LeaderEpoch,
    pub voter: Voter,
}

/// See [`Request::AddVoter`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddVoter {
    pub voter: Voter,
    /// How long the leader tries before it fails the request.
    pub timeout_ms: i64,
}

/// The current leader and epoch as known to the responding node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Leadership {
    pub leader_id: Option<i32>,
    pub epoch: LeaderEpoch,
    /// The leader's endpoint, if known.
    pub endpoint: Option<Endpoint>,
}

/// The response to a [`Request`].
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    Vote {
        /// The partition-level or top-level error.
        error: ErrorCode,
        leadership: Leadership,
        granted: bool,
    },
    BeginEpoch {
        /// The partition-level or top-level error.
        error: ErrorCode,
        leadership: Leadership,
    },
    EndEpoch {
        /// The partition-level or top-level error.
        error: ErrorCode,
        leadership: Leadership,
    },
    Fetch(Fetched),
    FetchSnapshot {
        error: ErrorCode,
        leadership: Leadership,
        snapshot: SnapshotId,
        /// The size of the whole snapshot in bytes.
        size: u64,
        /// The position of `bytes` in the snapshot.
        position: u64,
        bytes: Bytes,
    },
    UpdateVoter {
        /// The top-level error.
        error: ErrorCode,
        leadership: Leadership,
    },
    /// For AddRaftVoter (80) and RemoveRaftVoter (81).
    VoterChange {
        /// The top-level error.
        error: ErrorCode,
        message: Option<String>,
    },
    /// The range of `kraft.version` that the node supports.
    ApiVersions {
        error: ErrorCode,
        /// Minimum and maximum.
        kraft_versions: (i16, i16),
    },
}

impl Response {
    pub fn error(&self) -> ErrorCode {
        match self {
            Self::Vote { error, .. }
            | Self::BeginEpoch { error, .. }
            | Self::EndEpoch { error, .. }
            | Self::FetchSnapshot { error, .. }
            | Self::UpdateVoter { error, .. }
            | Self::VoterChange { error, .. }
            | Self::ApiVersions { error, .. } => *error,
            Self::Fetch(fetched) => fetched.error,
        }
    }

    pub(super) fn leadership_mut(&mut self) -> Option<&mut Leadership> {
        match self {
            Self::Vote { leadership, .. }
            | Self::BeginEpoch { leadership, .. }
            | Self::EndEpoch { leadership, .. }
            | Self::FetchSnapshot { leadership, .. }
            | Self::UpdateVoter { leadership, .. }
            | Self::Fetch(Fetched { leadership, .. }) => Some(leadership),
            Self::VoterChange { .. } | Self::ApiVersions { .. } => None,
        }
    }
}

/// See [`Response::Fetch`].
#[derive(Clone, PartialEq, Debug)]
pub struct Fetched {
    pub error: ErrorCode,
    pub leadership: Leadership,
    /// The leader's high watermark; -1 if not yet known.
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
    pub content: Content,
}

/// The payload of a Fetch response.
#[derive(Clone, PartialEq, Debug)]
pub enum Content {
    /// Complete batches from the fetch offset; empty if there is nothing new.
    Records(Bytes),
    /// The logs diverge: the replica must truncate to the end of this epoch and fetch again.
    Diverging(EpochEnd),
    /// The fetch offset is before the log start: the replica must fetch this snapshot first.
    Snapshot(SnapshotId),
}

impl Fetched {
    /// An error response.
    pub(super) fn rejecting(error: ErrorCode, leadership: Leadership) -> Self {
        Self {
            error,
            leadership,
            high_watermark: Offset::UNKNOWN,
            log_start_offset: Offset::UNKNOWN,
            content: Content::Records(Bytes::new()),
        }
    }
}
