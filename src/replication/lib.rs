//! Partition replication: leader and follower roles, leader epochs, the ISR, the high watermark, replica fetchers,
//! fetch sessions and delayed operations.
//!
//! Every response satisfies `log_start_offset <= last_stable_offset <= high_watermark <= log_end_offset`, because all
//! of its offsets are read under one lock. Consumers never see records at or above the high watermark.

pub mod context;
pub mod divergence;
pub mod fetch_session;
mod fetcher;
pub mod fetchers;
mod flushes;
pub mod follower;
pub mod follower_session;
pub mod leader;
pub mod manager;
pub mod partition;
mod recoveries;
mod relocation;
pub mod replicas;
mod role;
mod settings;
pub mod throttle;
mod topic;
mod traffic;
pub mod waiters;
mod writer;

pub use context::ReplicaContext;
pub use divergence::{Relation, Resume};
pub use fetch_session::{FetchItem, Outcome, SessionCache, TopicKey};
pub use fetchers::{FetcherContext, Fetchers};
pub use flushes::FlushQueue;
pub use follower::{FetchPosition, FetchedData, FollowerAppend};
pub use leader::{
    AlterPartitionOutcome, BrokerStatus, CommittedIsr, FollowerFetchError, IsrParams, IsrProposal, Leader,
    LogOffsets, ReplicaFetch,
};
pub use manager::Partitions;
pub use partition::mirror::{MirrorLog, VerbatimBatches};
pub use partition::{
    Accepted, Acks, Durability, Isolation, Partition, PartitionError, ReadOutcome, ReadSpec,
};
pub use relocation::{Copied, FutureLog, ReplicaLogDirs};
pub use replicas::ReadableReplica;
pub use role::Following;
pub use throttle::Throttle;
pub use topic::Topic;
pub use traffic::{Counts, IsrChanges, RemovedCounts, Traffic, TrafficMetric};
pub use waiters::Waiter;
pub use writer::Writer;
