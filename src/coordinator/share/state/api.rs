//! The requests, responses and step context of a share coordinator shard.

use klamm_config::ShareCoordinatorSettings;
use klamm_metadata::Image;
use klamm_protocol::ErrorCode;
use klamm_types::Offset;
use thiserror::Error;

use crate::Now;
use crate::share::{Progress, ShareKey, Summary};

pub struct StepContext<'a> {
    pub now: Now,
    pub image: &'a Image,
    pub settings: &'a ShareCoordinatorSettings,
    /// The largest batch that the log accepts.
    pub record_bytes_max: usize,
    /// The offset of the step's first record.
    pub log_end: Offset,
}

/// The state of a share partition, or the part of it that a request, response or record carries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// The leader epoch of the data partition.
    pub leader_epoch: i32,
    /// klamm's leaders number their reads and writes, continuing from the number that a read returns. Kafka's do not.
    ///
    /// Under a delay mark the coordinator does not store finished records, so only this number lets it detect a stale
    /// write from a connection that the leader has abandoned.
    pub sequence: Option<i64>,
    pub progress: Progress,
}

impl State {
    /// What [`Operation::Initialize`] carries.
    pub fn initial(state_epoch: i32, start_offset: i64) -> Self {
        Self { progress: Progress { state_epoch, start_offset, ..Progress::default() }, ..Self::default() }
    }

    /// The fields of ReadShareGroupStateSummary.
    pub fn summary(&self) -> Summary {
        let Progress { state_epoch, start_offset, complete_count, .. } = self.progress;
        Summary { state_epoch, leader_epoch: self.leader_epoch, start_offset, complete_count }
    }

    pub(super) fn without_batches(&self) -> Self {
        Self { progress: Progress { batches: Vec::new(), ..self.progress }, ..*self }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// The group coordinator resets the state to a state epoch and a start offset.
    Initialize,
    /// The partition leader loads the state, which fences earlier leaders.
    Read,
    /// The partition leader updates the state.
    Write,
    Delete,
    /// Reads the state without its batches, and fences no leader.
    Summarize,
}

/// A request for one share partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub operation: Operation,
    pub key: ShareKey,
    pub state: State,
}

/// The state for reads; an empty state otherwise.
pub type Response = Result<State, StateError>;

/// A failed request changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum StateError {
    #[error("the {0} must not be negative")]
    Negative(&'static str),
    #[error("a state batch has an invalid offset range or an unknown delivery state")]
    InvalidBatch,
    #[error(
        "the share partition is not initialized; the group coordinator initializes it when a member subscribes"
    )]
    Uninitialized,
    #[error("leader epoch {requested} is fenced: the share partition was read at leader epoch {current}")]
    LeaderEpoch { requested: i32, current: i32 },
    #[error("state epoch {requested} is fenced: the share partition is at state epoch {current}")]
    StateEpoch { requested: i32, current: i32 },
    #[error("stale write: the share partition has changed since; read its state again")]
    StaleWrite,
    #[error("{}", .0.message())]
    Code(ErrorCode),
}

impl StateError {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Negative(_) | Self::InvalidBatch | Self::Uninitialized => ErrorCode::InvalidRequest,
            Self::LeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::StateEpoch { .. } | Self::StaleWrite => ErrorCode::FencedStateEpoch,
            Self::Code(code) => code,
        }
    }
}
