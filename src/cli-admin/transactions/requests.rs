//! Queries transaction state: ListTransactions, DescribeTransactions and DescribeProducers.

use std::collections::BTreeMap;

use klamm_client::{BrokerError, ClientError, Cluster, Coordinator};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use klamm_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState};
use klamm_protocol::messages::describe_transactions_request::DescribeTransactionsRequest;
use klamm_protocol::messages::describe_transactions_response::DescribeTransactionsResponse;
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_types::{BrokerId, TopicName, TopicPartition};
use serde::Serialize;

const PARTITIONS_PER_REQUEST: usize = 500;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct TransactionListing {
    pub id: String,
    /// Kafka's name for the state: `Ongoing`, `CompleteCommit`, …
    pub state: String,
    pub producer_id: i64,
    pub coordinator: i32,
}

/// The filters of ListTransactions. Empty lists match everything.
#[derive(Debug, Clone, Default)]
pub struct TransactionFilter {
    pub states: Vec<String>,
    pub producer_ids: Vec<i64>,
    /// Only transactions that have been open for longer than this.
    pub longer_than_ms: Option<i64>,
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
    let (mut listed, mut errors) = (Vec::new(), Vec::new());
    let request = ListTransactionsRequest {
        state_filters: filter.states.iter().map(|state| state.as_str().into()).collect(),
        producer_id_filters: filter.producer_ids.clone(),
        duration_filter: filter.longer_than_ms.unwrap_or(-1),
        ..Default::default()
    };
    for &broker in cluster.latest().brokers.keys() {
        let send = async || {
            let response = cluster.send(broker, &request).await?;
            BrokerError::check(response.error_code, || format!("the transactions of broker {broker}"), None)?;
            Ok(response.transaction_states)
        };
        match cluster.retrying(send).await {
            Err(error) => errors.push(error),
            Ok(states) => listed.extend(states.iter().map(|state| TransactionListing {
                id: state.transactional_id.to_string(),
                state: state.transaction_state.to_string(),
                producer_id: state.producer_id,
                coordinator: broker.0,
            })),
        }
    }
    listed.sort();
    (listed, errors)
}

/// `None` if the coordinator does not know the id.
pub async fn describe(cluster: &Cluster, id: &str) -> Result<Option<TransactionDescription>, ClientError> {
    let coordinator = Coordinator::of_transactions(cluster, id);
    let request =
        |_| DescribeTransactionsRequest { transactional_ids: vec![id.into()], ..Default::default() };
    let code = |response: &DescribeTransactionsResponse| {
        response.transaction_states.first().map_or(0, |state| state.error_code)
    };
    let response = coordinator.call(request, i16::MAX, code).await?;
    if ErrorCode::from_wire(code(&response)) == ErrorCode::TransactionalIdNotFound {
        return Ok(None);
    }
    BrokerError::check(code(&response), || format!("transactional id {id}"), None)?;
    let broker = coordinator.broker().await?;
    Ok(response.transaction_states.first().map(|state| TransactionDescription {
        id: id.to_owned(),
        state: state.transaction_state.to_string(),
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch,
        coordinator: broker.0,
        timeout_ms: state.transaction_timeout_ms,
        started: (state.transaction_start_time_ms >= 0).then_some(state.transaction_start_time_ms),
        partitions: state.topics.iter().map(|one| (one.topic.to_string(), one.partitions.clone())).collect(),
    }))
}

/// The active producers of `partitions`, from their leaders or from `broker`. Errors of individual partitions are
/// returned separately.
pub async fn producers(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    broker: Option<BrokerId>,
) -> Result<(Vec<ActiveProducer>, Vec<ClientError>), ClientError> {
    let mut by_broker: BTreeMap<BrokerId, Vec<&TopicPartition>> = BTreeMap::new();
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    for partition in partitions {
        match broker {
            Some(broker) => by_broker.entry(broker).or_default().push(partition),
            None => match cluster.leader(partition).await {
                Ok((leader, _)) => by_broker.entry(leader).or_default().push(partition),
                Err(error) => errors.push(error),
            },
        }
    }
    for (broker, partitions) in by_broker {
        for some in partitions.chunks(PARTITIONS_PER_REQUEST) {
            let response = cluster.send(broker, &request_for(some)).await?;
            for topic in &response.topics {
                for partition in &topic.partitions {
                    match of_partition(&topic.name, partition) {
                        Ok(active) => found.extend(active),
                        Err(error) => errors.push(error),
                    }
                }
            }
        }
    }
    found.sort_by(|a: &ActiveProducer, b: &ActiveProducer| {
        (&a.topic, a.partition, a.producer_id).cmp(&(&b.topic, b.partition, b.producer_id))
    });
    Ok((found, errors))
}

fn request_for(partitions: &[&TopicPartition]) -> DescribeProducersRequest {
    let mut topics: BTreeMap<&TopicName, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition);
    }
    let topic = |(name, partition_indexes): (&TopicName, Vec<i32>)| TopicRequest {
        name: name.as_str().into(),
        partition_indexes,
        ..Default::default()
    };
    DescribeProducersRequest { topics: topics.into_iter().map(topic).collect(), ..Default::default() }
}

fn of_partition(topic: &str, partition: &PartitionResponse) -> Result<Vec<ActiveProducer>, ClientError> {
    let about = || format!("{topic}-{}", partition.partition_index);
    BrokerError::check(partition.error_code, about, partition.error_message.as_deref())?;
    let active = |state: &ProducerState| ActiveProducer {
        topic: topic.to_owned(),
        partition: partition.partition_index,
        producer_id: state.producer_id,
        producer_epoch: state.producer_epoch,
        coordinator_epoch: state.coordinator_epoch,
        last_sequence: state.last_sequence,
        last_timestamp: state.last_timestamp,
        start_offset: (state.current_txn_start_offset >= 0).then_some(state.current_txn_start_offset),
    };
    Ok(partition.active_producers.iter().map(active).collect())
}
