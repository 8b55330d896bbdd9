//! The delivery state of share groups' records (KIP-932). Share group membership is in `group/share`.
//!
//! | module | contents |
//! |---|---|
//! | `partition` | the share partition on the leader: acquisition, acknowledgement, delays |
//! | `progress` | the state that the leader and the share coordinator exchange |
//! | `state` | the share coordinator, which stores it in `__share_group_state` |

mod partition;
mod progress;
pub mod state;

pub use partition::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, AcquireRequest, Acquired, Acquisition, Cause,
    DeadLetters, DelayedRecord, InFlight, LogBatch, ShareContext, ShareLog, SharePartition, Unfinished,
};
pub use progress::{DelayMark, DeliveryState, NO_OFFSET, Progress, ShareKey, StateBatch, Summary};
