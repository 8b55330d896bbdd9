//! What the command line needs to talk to any Kafka cluster: connections, routing, a producer and a consumer.
//!
//! - [`Connection`]: one socket; requests pipeline, answers come in order, frames are bounded.
//! - [`Cluster`]: many brokers; bootstrap, metadata, leaders, retries.
//! - [`Producer`]: records to topics, in order, once, with a report for each.
//! - [`Consumer`]: records from partitions, in order, to an exact end.
//! - [`Position`]: how far a group is behind, in records and in time.
//! - [`Membership`]: which partitions are a group member's now, by either of Kafka's group protocols.
//! - [`ShareConsumer`]: records from a share group, locked until they are accepted, released or rejected.
//! - [`ClientConfig`]: `-X key=value` by Kafka's Java names and librdkafka's synonyms.
//!
//! The client promises: a call ends (every wait has a deadline), an answer is never taken for another
//! request's, and what a broker claims about sizes is not believed before the bytes are there.

mod address;
mod cluster;
mod config;
mod connection_check;
mod consumer;
mod controller;
mod coordinator;
mod error;
#[cfg(test)]
mod fake;
mod lag;
mod membership;
mod metadata;
mod options;
mod partitioner;
mod producer;
mod properties;
mod sasl;
mod security;
mod share;
mod topic_changes;
pub mod transaction_versions;

pub use address::Bootstrap;
pub use cluster::{Cluster, Lane};
pub use config::{
    Acks, ClientConfig, ConfigError, ConsumerOptions, GroupOptions, GroupProtocol, IsolationLevel,
    OffsetReset, ProducerOptions,
};
pub use connection_check::{Approach, Arrival, Obstacle, Step, Taken};
pub use consumer::{Assignment, ConsumeError, Consumer, Fetched, Pulled, Reading, in_batches};
pub use controller::ControllerResponse;
pub use coordinator::Coordinator;
pub use error::{BrokerError, ClientError};
pub use klamm_net::http::{Answered, HttpError, Question, Url};
pub use klamm_net::outgoing::{
    Address, ApiVersions, Connection, ConnectionError, Dial, Dialed, Entered, Entry, Login, Pending,
};
pub use klamm_net::tls::{BlockingTlsStream, TlsClient};
pub use lag::{Position, Unread};
pub use membership::{
    Assignor, Committed, CommittedOffsets, CoordinatedGroup, CoordinatedGroups, Group, Identity, Membership,
    MembershipError, MembershipEvent, Subscription, read_assignment, read_subscribed_topics,
};
pub use metadata::{BrokerMetadata, ClusterMetadata, PartitionMetadata, TopicMetadata, Topics};
pub use options::{Backoff, ClientOptions};
pub use partitioner::{Partitioner, murmur2};
pub use producer::{
    AppendError, Delivered, Delivery, DeliveryCause, DeliveryError, NewRecord, Producer, Tags, TopicHandle,
    TransactionError,
};
pub use share::{
    Acknowledge, AcquireMode, Acquired, OffsetRange, ShareConsumer, ShareEvent, ShareOffset, ShareOffsets,
};
pub use topic_changes::TopicChange;
