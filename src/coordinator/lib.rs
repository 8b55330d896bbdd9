//! The group, transaction and share coordinators as pure state machines. A request produces records and a response; the
//! response may be sent once the records are committed; loading a partition applies the same records through the same
//! functions. `klamm_server` supplies the log, the clock and the network.
//!
//! The crate root is the group coordinator: one [`Shard`] per partition of `__consumer_offsets`. Its caller passes in
//! requests ([`Shard::handle`]), time ([`Shard::tick`]) and topic changes ([`Shard::on_topic_changes`]). Each call
//! returns [`Effects`]: records to append in order as one batch, and responses by [`Token`] to hold back until
//! everything appended so far is committed. If an append fails, the shard is ahead of its log: the caller discards it,
//! fails its pending requests and loads it again.
//!
//! | module | contents |
//! |---|---|
//! | `shard` | the groups and offsets of one partition; request dispatch |
//! | `group/classic` | JoinGroup, SyncGroup and the classic rebalance |
//! | `group/consumer` | KIP-848: server-side assignment and reconciliation |
//! | `group/share` | KIP-932: share group membership and assignment |
//! | `group/streams` | KIP-1071: topologies, and the assignment of their tasks |
//! | `assignor` | the uniform, range and simple assignors |
//! | `group/offsets` | offset commit, fetch, deletion and expiration, including transactional offsets |
//! | `records`, `log` | the record format of `__consumer_offsets`; batching and replay |
//! | `partition` | the partition that coordinates a group |
//! | `transactions` | the transaction coordinator: commit, abort, markers |
//! | `share` | share partitions and the share coordinator |

mod api;
mod assignor;
mod group;
mod log;
mod membership;
mod partition;
mod records;
mod shard;
pub mod share;
mod state_task;
mod step;
mod timers;
mod topic_changes;
pub mod transactions;

pub use api::{Client, ClientRequest, Effects, Request, Response, Token, TransactionalCommit};
pub use assignor::{Assignor, AssignorError, GroupSpec, Partitions, Subscriber};
pub use group::offsets::CommittedOffset;
pub use group::{
    ClassicGroup, ClassicMember, ClassicProtocol, ClassicState, ConsumerGroup, Group, GroupType,
    InitialDelay, MISSING_INTERNAL_TOPICS, ShareGroup, StreamsGroup, summarize,
};
pub use log::{LogError, batches_of, replay};
pub use partition::{group_partition, is_group_id};
pub use records::{GroupRecord, RecordError};
pub use shard::{GroupSummary, Shard};
pub use state_task::{StateChange, StateReport, StateTask};
pub use step::{Now, StepContext};
pub use timers::Timers;
pub use topic_changes::TopicChanges;
