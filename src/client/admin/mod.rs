//! The admin client: one typed function for each request, as a method of [`crate::Cluster`] or [`crate::Group`], with a
//! file for each subject.
//!
//! Each function knows where its request goes, and is retried for as long as its handle allows. A change is repeated only because
//! that is harmless, and an error that merely results from the earlier attempt counts as success. Where a response has a result for
//! each item, so has the function.

mod acls;
mod brokers;
mod configs;
mod coordinated;
mod groups;
mod leaders;
mod log_dirs;
mod offsets;
mod permissions;
mod quorum;
mod quota_entity;
mod quotas;
mod reassignments;
mod share_offsets;
mod topic_changes;
mod topics;
mod transactions;
mod users;

use std::collections::BTreeMap;

pub use acls::{ACLS_PER_REQUEST, AclBinding};
pub use brokers::{FeatureUpdate, RegisteredBroker, UpgradeType, api_versions_at, metadata_at};
pub use configs::{ConfigChange, ConfigEntry, ConfigOperation, ConfigResource, Configs};
pub use coordinated::{CoordinatedGroup, CoordinatedGroups};
pub use groups::ListedGroup;
use klamm_protocol::Str;
use klamm_types::{Order as _, TopicName, TopicPartition};
pub use leaders::ByPartition;
pub use log_dirs::{LogDir, ReplicaSize};
pub use offsets::{EARLIEST, EpochEnd, EpochQuery, FoundOffset, LATEST, MAX_TIMESTAMP, Offsets};
pub use permissions::{AuthorizedOperations, AuthorizedTopic, describe_topic_at, group_operations_at};
pub use quorum::{Quorum, QuorumMember, VoterEndpoint};
pub use quota_entity::QuotaEntity;
pub use quotas::Quotas;
pub use reassignments::{Election, ElectionPreview, Reassignment};
pub use share_offsets::{ShareOffset, ShareOffsets};
use tokio::task::JoinSet;
pub use topics::{CreatedTopic, NewTopic, TopicResults};
pub use transactions::{
    ActiveProducers, DescribedTransaction, ListedTransaction, ProducerState, TransactionFilter,
};
pub use users::ScramCredential;

/// How long a broker may work on a request that has a timeout field.
const TIMEOUT_MS: i32 = 30_000;
/// A broker responds in order, but pipelining saves a round trip for each request.
const IN_FLIGHT_MAX: usize = 64;

/// Runs `send` for each item concurrently, and returns the results in the order of the items.
pub async fn concurrently<T, A, F>(items: impl IntoIterator<Item = T>, send: impl Fn(T) -> F) -> Vec<A>
where
    A: Send + 'static,
    F: Future<Output = A> + Send + 'static,
{
    let mut running = JoinSet::new();
    let mut responses = Vec::new();
    for (at, item) in items.into_iter().enumerate() {
        if running.len() >= IN_FLIGHT_MAX {
            responses.extend(running.join_next().await);
        }
        let pending = send(item);
        running.spawn(async move { (at, pending.await) });
    }
    while let Some(response) = running.join_next().await {
        responses.push(response);
    }
    // The tasks are never canceled.
    let mut responses: Vec<(usize, A)> = responses.into_iter().flatten().collect();
    responses.order_by_key(|(at, _)| *at);
    responses.into_iter().map(|(_, response)| response).collect()
}

/// Groups the entries of a request by topic; `topic` makes the entry of one topic.
fn by_topic<'a, P, T>(
    partitions: impl IntoIterator<Item = (&'a TopicPartition, P)>,
    topic: impl Fn(Str, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: BTreeMap<&str, Vec<P>> = BTreeMap::new();
    for (partition, entry) in partitions {
        topics.entry(partition.topic.as_str()).or_default().push(entry);
    }
    topics.into_iter().map(|(name, entries)| topic(name.into(), entries)).collect()
}

/// A partition that a response names; `None` if the name is invalid.
fn named(topic: &str, partition: i32) -> Option<TopicPartition> {
    Some(TopicPartition::new(TopicName::new(topic).ok()?, partition))
}

/// Responses use negative numbers for unknown values.
fn known<T: Default + PartialOrd>(number: T) -> Option<T> {
    (number >= T::default()).then_some(number)
}
