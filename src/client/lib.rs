//! The Kafka client behind klamm's commands. It works with any Kafka cluster.
//!
//! - [`Connection`]: one socket, with pipelined requests and bounded response sizes.
//! - [`Cluster`]: bootstrap, metadata, leader lookup and retries.
//! - [`admin`]: one typed function for each administrative request.
//! - [`fetch`]: the raw batches of partitions.
//! - [`Producer`]: ordered, idempotent and transactional writes, with a delivery report for every record.
//! - [`Consumer`]: ordered reads of assigned partitions, up to exact end offsets.
//! - [`Mark`]: evidence of the log that a stored position belongs to.
//! - [`Position`]: consumer lag, in offsets and in time.
//! - [`Membership`]: consumer group membership, with the classic or the consumer (KIP-848) protocol.
//! - [`ShareConsumer`]: share group consumption, with records locked until they are acknowledged.
//! - [`ClientConfig`]: `-X key=value`, with the property names of the Java clients and librdkafka.
//!
//! Every wait has a deadline, a response is never matched to the wrong request, and no size claimed by a broker is
//! trusted before the bytes have arrived.

mod address;
pub mod admin;
mod assignor;
mod cluster;
mod config;
mod connection_check;
mod consumer;
pub mod denial;
mod empty_fetch;
mod error;
#[cfg(test)]
mod fake;
pub mod fetch;
pub mod files;
mod lag;
mod mark;
mod membership;
mod metadata;
pub mod mirror;
mod options;
mod outages;
pub mod overtaking;
mod partitioner;
pub mod planner;
pub mod preview;
mod produce_batch;
mod producer;
mod retry;
mod share;
pub mod shipping;
mod time_lookup;
mod topic_pattern;
pub mod transaction_versions;
mod tunnel_advice;

pub use address::Bootstrap;
pub use admin::{ShareOffset, ShareOffsets};
pub use assignor::Assignor;
pub use cluster::coordinator::{Coordinator, group_coordinator_at};
pub use cluster::identity::check_broker;
pub use cluster::{Channel, Cluster};
pub use config::{
    Acks, ClientConfig, ConfigError, ConsumerOptions, GroupOptions, GroupProtocol, IsolationLevel,
    OffsetReset, ProducerOptions,
};
pub use connection_check::{ConnectionCheck, FailedStep, PassedStep, ReachedBroker, Step};
pub use consumer::{
    Assignment, ConsumeError, Consumer, ConsumerEvent, Fetched, Loss, Prefilter, ReadState, Required,
    TransactionWait, up_convert,
};
pub use empty_fetch::{EmptyFetch, EmptyFetches};
pub use error::{BrokerError, ClientError, optional, retention_advice, retention_advice_after};
pub use klamm_net::http::{HttpError, HttpRequest, HttpResponse, Url};
pub use klamm_net::outgoing::{
    Address, ApiVersions, ConnectTo, Connection, ConnectionError, Dial, Dialed, Entered, Entry, Login,
    Pending,
};
pub use klamm_net::tls::{BlockingTlsStream, TlsClient};
pub use lag::{Position, Unread};
pub use mark::{Comparison, Mark};
pub use membership::{
    Committed, CommittedOffsets, ConsumerGroupMetadata, Group, LastCommit, Membership, MembershipError,
    MembershipEvent, Subscription, read_assignment, read_subscribed_topics,
};
pub use metadata::{BrokerMetadata, ClusterMetadata, PartitionMetadata, TopicMetadata, Topics};
pub use options::ClientOptions;
pub use options::reach::ReachLimit;
pub use options::waits::WaitReports;
pub use partitioner::{Partitioner, murmur2};
pub use produce_batch::ProducedBatch;
pub use producer::{
    AppendError, Delivered, Delivery, DeliveryCause, DeliveryError, DuplicateCause, InputState,
    InvalidRecords, InvalidTimestamp, NewRecord, Producer, ProducerNotice, Tags, TopicHandle,
    TransactionError, WaitCause, WaitPolicy, init_producer_id, is_about_missing_key, is_about_timestamp,
    producer_expiration,
};
pub use retry::Retry;
pub use share::{AcknowledgeType, AcquireMode, Acquired, OffsetRange, ShareConsumer, ShareEvent};
pub use time_lookup::UncheckedOffset;
pub use topic_pattern::TopicPattern;
pub use tunnel_advice::tunnel_advice;
