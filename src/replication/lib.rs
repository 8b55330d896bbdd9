//! Partition replication: leader and follower roles, leader epochs, the ISR, the high watermark, replica fetchers,
//! fetch sessions and delayed operations.
//!
//! Every response satisfies `log_start_offset <= last_stable_offset <= high_watermark <= log_end_offset`, because all
//! of its offsets are read under one lock. Consumers never see records at or above the high watermark.

mod absent_logs;
pub mod divergence;
mod error_codes;
pub mod fetch_session;
mod fetcher;
pub mod fetchers;
mod first_use;
pub mod follower;
pub mod follower_session;
pub mod leader;
pub mod manager;
pub mod partition;
mod recoveries;
mod refetch;
mod relocation;
pub mod replicas;
mod settings;
pub mod state_limits;
pub mod throttle;
mod topic;
mod traffic;
pub mod truncation;
pub mod waiters;

pub use divergence::{Relation, Resume};
pub use fetch_session::{FetchItem, Outcome, SessionCache, TopicKey};
pub use fetcher::FetcherContext;
pub use fetchers::Fetchers;
pub use first_use::Opening;
pub use follower::{FetchPosition, FetchedData, FollowerAppend};
pub use leader::{
    AlterPartitionOutcome, BrokerStatus, CommittedIsr, FollowerFetchError, IsrParams, IsrProposal, Leader,
    LogOffsets, ReplicaFetch,
};
pub use manager::Partitions;
pub use partition::context::ReplicaContext;
pub use partition::flushes::FlushQueue;
pub use partition::journal_queue::JournalQueue;
pub use partition::mirror::{MirrorLog, VerbatimBatches};
pub use partition::role::Following;
pub use partition::writer::Writer;
pub use partition::{
    Accepted, Acks, Durability, Isolation, Partition, PartitionError, ReadOutcome, ReadSpec,
};
pub use relocation::{Copied, FutureLog, ReplicaLogDirs};
pub use replicas::ReadableReplica;
pub use throttle::Throttle;
pub use topic::Topic;
pub use traffic::{Counts, IsrChanges, RemovedCounts, Traffic, TrafficMetric};
pub use waiters::Waiter;
