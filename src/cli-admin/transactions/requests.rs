//! Descriptions of transactions and producers, and how they are read from a cluster.

use std::collections::BTreeMap;

use klamm_client::admin::TransactionFilter;
use klamm_client::{ClientError, Cluster};
use klamm_types::{BrokerId, Collect as _, Order as _, TopicPartition};
use serde::Serialize;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct TransactionListing {
    pub id: String,
    /// Kafka's name for the state: `Ongoing`, `CompleteCommit`, …
    pub state: String,
    pub producer_id: i64,
    pub coordinator: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TransactionDescription {
    pub id: String,
    pub state: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator: i32,
    /// An open transaction is aborted after this time.
    pub timeout_ms: i32,
    /// The start time of the open transaction, in milliseconds since the epoch.
    pub started: Option<i64>,
    /// The partitions in the transaction that have no marker yet.
    pub partitions: BTreeMap<String, Vec<i32>>,
}

/// An entry of a partition's producer state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ActiveProducer {
    pub topic: String,
    pub partition: i32,
    pub producer_id: i64,
    pub producer_epoch: i32,
    /// The coordinator epoch of the producer's last marker in this partition; -1 if there is none.
    pub coordinator_epoch: i32,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    /// The start offset of its open transaction.
    pub start_offset: Option<i64>,
}

/// Lists the matching transactional ids of all brokers. Also returns the errors of brokers that could not be queried.
pub async fn list(
    cluster: &Cluster,
    filter: &TransactionFilter,
) -> (Vec<TransactionListing>, Vec<ClientError>) {
    let mut listed = Vec::new();
    let mut errors = Vec::new();
    for &broker in cluster.latest().brokers.keys() {
        match cluster.list_transactions(broker, filter).await {
            Err(error) => errors.push(error),
            Ok(states) => listed.extend(states.iter().map(|state| TransactionListing {
                id: state.transactional_id.to_string(),
                state: state.transaction_state.to_string(),
                producer_id: state.producer_id,
                coordinator: broker.0,
            })),
        }
    }
    listed.order();
    (listed, errors)
}

/// `None` if the coordinator does not know the id.
pub async fn describe(cluster: &Cluster, id: &str) -> Result<Option<TransactionDescription>, ClientError> {
    Ok(cluster.describe_transaction(id).await?.map(|(state, broker)| TransactionDescription {
        id: id.to_owned(),
        state: state.transaction_state.to_string(),
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch,
        coordinator: broker.0,
        timeout_ms: state.transaction_timeout_ms,
        started: (state.transaction_start_time_ms >= 0).then_some(state.transaction_start_time_ms),
        partitions: state
            .topics
            .iter()
            .map(|one| (one.topic.to_string(), one.partitions.clone()))
            .collect_map(),
    }))
}

/// The active producers of `partitions`, from their leaders or from `broker`. Errors of individual partitions are
/// returned separately.
pub async fn producers(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    broker: Option<BrokerId>,
) -> Result<(Vec<ActiveProducer>, Vec<ClientError>), ClientError> {
    let active = cluster.describe_producers(partitions, broker).await?;
    let mut found = Vec::new();
    for (partition, mut states) in active.by_partition {
        states.order_by_key(|state| state.producer_id);
        found.extend(states.iter().map(|state| ActiveProducer {
            topic: partition.topic.to_string(),
            partition: partition.partition,
            producer_id: state.producer_id,
            producer_epoch: state.producer_epoch,
            coordinator_epoch: state.coordinator_epoch,
            last_sequence: state.last_sequence,
            last_timestamp: state.last_timestamp,
            start_offset: (state.current_txn_start_offset >= 0).then_some(state.current_txn_start_offset),
        }));
    }
    Ok((found, active.errors))
}
