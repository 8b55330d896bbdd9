//! What a share coordinator is asked, what it answers, and what it may look at meanwhile.

use klamm_config::ShareCoordinatorSettings;
use klamm_metadata::Image;
use klamm_protocol::ErrorCode;
use klamm_types::Offset;
use thiserror::Error;

use crate::Now;
use crate::share::{Progress, ShareKey, Summary};

/// What a step may look at.
pub struct Surroundings<'a> {
    pub now: Now,
    pub image: &'a Image,
    pub settings: &'a ShareCoordinatorSettings,
    /// The largest batch that the log takes.
    pub record_bytes_max: usize,
    /// Where the step's first record will stand.
    pub log_end: Offset,
}

/// The state of a share partition, or as much of it as a request, an answer or a record has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State {
    /// Of the partition that the group reads.
    pub leader_epoch: i32,
    /// klamm's leaders number their reads and writes, going on from the number that a read gives them. Kafka's do not.
    ///
    /// Under a delay mark the coordinator forgets finished records, so that only this number can tell it that a write
    /// has been overtaken, on a connection that the leader gave up.
    pub sequence: Option<i64>,
    pub progress: Progress,
}

impl State {
    /// What [`Operation::Initialize`] carries.
    #[must_use]
    pub fn initial(state_epoch: i32, start_offset: i64) -> Self {
        Self { progress: Progress { state_epoch, start_offset, ..Progress::default() }, ..Self::default() }
    }

    /// What ReadShareGroupStateSummary tells of it.
    #[must_use]
    pub fn summary(&self) -> Summary {
        let Progress { state_epoch, start_offset, complete_count, .. } = self.progress;
        Summary { state_epoch, leader_epoch: self.leader_epoch, start_offset, complete_count }
    }

    pub(super) fn without_batches(&self) -> Self {
        Self { progress: Progress { batches: Vec::new(), ..self.progress }, ..*self }
    }
}

/// What can be done with the state of a share partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// The group's coordinator begins it anew, with a state epoch and a start offset.
    Initialize,
    /// The partition's leader takes it over, and so fences earlier leaders.
    Read,
    /// The partition's leader changes it.
    Write,
    Delete,
    /// Anybody reads it without its batches, and fences nobody.
    Summarize,
}

/// A request for one share partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub operation: Operation,
    pub key: ShareKey,
    pub state: State,
}

/// The state where it was asked for, else an empty one.
pub type Answer = Result<State, Refusal>;

/// Why a request has changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Refusal {
    #[error("the {0} must not be negative")]
    Negative(&'static str),
    #[error("a state batch has an invalid offset range or an unknown delivery state")]
    InvalidBatch,
    #[error(
        "the share partition is not initialized; the group coordinator initializes it when a member subscribes"
    )]
    Uninitialized,
    #[error("leader epoch {asked} is fenced: the share partition was read at leader epoch {current}")]
    LeaderEpoch { asked: i32, current: i32 },
    #[error("state epoch {asked} is fenced: the share partition is at state epoch {current}")]
    StateEpoch { asked: i32, current: i32 },
    #[error("stale write: the share partition has changed since; read its state again")]
    Overtaken,
    #[error("{}", .0.message())]
    Code(ErrorCode),
}

impl Refusal {
    /// Kafka's code for it.
    #[must_use]
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Negative(_) | Self::InvalidBatch | Self::Uninitialized => ErrorCode::InvalidRequest,
            Self::LeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            Self::StateEpoch { .. } | Self::Overtaken => ErrorCode::FencedStateEpoch,
            Self::Code(code) => code,
        }
    }
}
