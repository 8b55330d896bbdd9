//! Group coordinators, in Kafka's shape and pure: a request becomes records and an answer; the answer may be
//! given once the records are committed; loading a partition of `__consumer_offsets` applies the same records
//! through the same functions.
//!
//! One [`Shard`] for each partition of `__consumer_offsets`. Whoever holds it gives it requests
//! ([`Shard::handle`]), time ([`Shard::tick`]) and changes of the cluster ([`Shard::follow`]); each call returns
//! [`Effects`]: records, which are to be appended in that order as one batch, and answers by [`Token`], which are
//! to be held back until everything appended so far is committed. If an append fails, what the shard knows is
//! ahead of its log: it is thrown away and loaded again, and its waiting requests are refused by the holder.
//!
//! | file | what it is |
//! |---|---|
//! | `shard` | one partition's groups and offsets; requests to functions |
//! | `group` | a group of any type, and what all can be asked |
//! | `group/classic` | JoinGroup and SyncGroup: members vote and their leader assigns |
//! | `group/consumer` | KIP-848: the coordinator assigns and reconciles |
//! | `group/share` | KIP-932: members read partitions together; errands go to share coordinators |
//! | `offsets` | committed offsets, those of open transactions, their expiry |
//! | `records` | what stands in the log |
//! | `log` | records to batches, batches to a shard |
//! | `partition` | which partition a group lives in |
//! | `transactions` | the coordinator of transactions, of the same shape |
//! | `share` | what share groups know of records, and the coordinator that keeps it |

mod admin;
mod api;
mod assignor;
mod group;
mod log;
mod membership;
mod offsets;
mod partition;
mod records;
mod shard;
pub mod share;
mod state;
mod step;
mod timers;
pub mod transactions;

pub use api::{Answer, ApiError, Asked, Client, Effects, Request, Token, TransactionalCommit};
pub use assignor::{Assignor, AssignorError, GroupSpec, Partitions, Subscriber};
pub use group::{
    ClassicGroup, ClassicMember, ClassicProtocol, ClassicState, ConsumerGroup, Group, GroupType,
    InitialDelay, ShareGroup, StateChange, StateErrand, StateReport,
};
pub use log::{LogError, batches_of, replay};
pub use offsets::Committed;
pub use partition::{group_partition, is_group_id};
pub use records::{ForeignKind, GroupRecord, RecordError};
pub use shard::{GroupSurvey, Shard, TopicChanges};
pub use step::{Now, Surroundings};
pub use timers::Timers;
