//! What share groups know of records (KIP-932). Their members are coordinated beside those of other groups.
//!
//! | file | what it is |
//! |---|---|
//! | `partition` | what a partition's leader hands out, to whom, and when |
//! | `progress` | how far a group has come in a partition: what its leader and the share coordinator tell each other |
//! | `state` | the share coordinator, which keeps that in `__share_group_state` |

mod partition;
mod progress;
pub mod state;

pub use partition::{
    AcknowledgeError, Acknowledgement, Acquired, Acquisition, Cause, DeadLetters, InFlight, LogBatch,
    ShareLog, SharePartition, Terms, Timed, Unfinished, Verdict, Wanted,
};
pub use progress::{DelayMark, DeliveryState, NO_OFFSET, Progress, ShareKey, StateBatch, Summary};
