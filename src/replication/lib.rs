//! Partition replication: leader and follower roles, leader epochs, the ISR, the high watermark, replica fetchers,
//! fetch sessions and delayed operations.
//!
//! Every response satisfies `log_start_offset <= last_stable_offset <= high_watermark <= log_end_offset`, because all
//! of its offsets are read under one lock. Consumers never see records at or above the high watermark.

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
pub mod surroundings;
pub mod throttle;
mod topic;
mod traffic;
pub mod waiters;
mod writer;

pub use divergence::{Relation, Resume};
pub use fetch_session::{FetchItem, Outcome, SessionCache, TopicKey};
pub use fetchers::{Fetchers, Sources};
pub use flushes::FlushQueue;
pub use follower::{Position, Sent, Taken};
pub use leader::{
    After, FollowerFetchError, Granted, Leader, LogOffsets, Proposal, ReplicaFetch, Standing, Terms,
};
pub use manager::Partitions;
pub use partition::{
    Accepted, Acks, Durability, Isolation, Partition, PartitionError, ReadOutcome, ReadSpec,
};
pub use relocation::{Copied, FutureLog, Places};
pub use replicas::ReadableReplica;
pub use role::Following;
pub use surroundings::Surroundings;
pub use throttle::Throttle;
pub use topic::Topic;
pub use traffic::{Counts, IsrChanges, Passed, RemovedCounts, Traffic};
pub use waiters::Waiter;
pub use writer::Writer;
