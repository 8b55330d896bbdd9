//! Lists, describes and aborts transactions, and describes the producers of partitions.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_protocol::messages::describe_producers_request::{DescribeProducersRequest, TopicRequest};
pub use klamm_protocol::messages::describe_producers_response::ProducerState;
use klamm_protocol::messages::describe_transactions_request::DescribeTransactionsRequest;
use klamm_protocol::messages::describe_transactions_response::DescribeTransactionsResponse;
pub use klamm_protocol::messages::describe_transactions_response::TransactionState as DescribedTransaction;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
pub use klamm_protocol::messages::list_transactions_response::TransactionState as ListedTransaction;
use klamm_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use klamm_protocol::{ApiKey, ErrorCode};
use klamm_types::{BrokerId, TopicPartition};

use super::{ByPartition, by_topic, named};
use crate::cluster::Cluster;
use crate::cluster::coordinator::Coordinator;
use crate::error::{BrokerError, ClientError};

const PARTITIONS_PER_REQUEST: usize = 500;

/// The filters of ListTransactions. Empty lists match everything.
#[derive(Debug, Clone, Default)]
pub struct TransactionFilter {
    pub states: Vec<String>,
    pub producer_ids: Vec<i64>,
    /// Only transactions that have been open for longer than this.
    pub longer_than_ms: Option<i64>,
}

#[derive(Debug, Default)]
pub struct ActiveProducers {
    pub by_partition: BTreeMap<TopicPartition, Vec<ProducerState>>,
    /// The errors of the other partitions.
    pub errors: Vec<ClientError>,
}

impl Cluster {
    /// The matching transactional ids that `broker` coordinates.
    pub async fn list_transactions(
        &self,
        broker: BrokerId,
        filter: &TransactionFilter,
    ) -> Result<Vec<ListedTransaction>, ClientError> {
        let request = ListTransactionsRequest {
            state_filters: filter.states.iter().map(Into::into).collect(),
            producer_id_filters: filter.producer_ids.clone(),
            duration_filter: filter.longer_than_ms.unwrap_or(-1),
            ..Default::default()
        };
        let response = self.send(broker, &request).await?;
        BrokerError::check(response.error_code, || format!("the transactions of broker {broker}"), None)?;
        Ok(response.transaction_states)
    }

    /// The state of a transactional id, and its coordinator. `None` if the coordinator does not know the id.
    pub async fn describe_transaction(
        &self,
        id: &str,
    ) -> Result<Option<(DescribedTransaction, BrokerId)>, ClientError> {
        let coordinator = Coordinator::of_transactions(self, id);
        let request =
            |_| DescribeTransactionsRequest { transactional_ids: vec![id.into()], ..Default::default() };
        let code = |response: &DescribeTransactionsResponse| {
            response.transaction_states.first().map_or(0, |state| state.error_code)
        };
        let response = coordinator.call(request, i16::MAX, code).await?;
        if ErrorCode::from_wire(code(&response)) == ErrorCode::TransactionalIdNotFound {
            return Ok(None);
        }
        BrokerError::check(code(&response), || coordinator.about(), None)?;
        let broker = coordinator.broker().await?;
        Ok(response.transaction_states.into_iter().next().map(|state| (state, broker)))
    }

    /// The active producers of `partitions`, from their leaders or from `broker`.
    pub async fn describe_producers(
        &self,
        partitions: &[TopicPartition],
        broker: Option<BrokerId>,
    ) -> Result<ActiveProducers, ClientError> {
        let found = match broker {
            Some(broker) => self.producers_at(broker, partitions).await?,
            None => {
                let send = |cluster: Self, leader, partitions: Vec<TopicPartition>| async move {
                    cluster.producers_at(leader, &partitions).await
                };
                self.at_leaders(partitions.to_vec(), send).await
            }
        };
        let mut active = ActiveProducers::default();
        for (partition, producers) in found {
            match producers {
                Ok(producers) => drop(active.by_partition.insert(partition, producers)),
                Err(error) if error.is_unsupported() => return Err(error),
                Err(error) => active.errors.push(error),
            }
        }
        Ok(active)
    }

    async fn producers_at(
        &self,
        broker: BrokerId,
        partitions: &[TopicPartition],
    ) -> Result<ByPartition<Vec<ProducerState>>, ClientError> {
        let topic = |name, partition_indexes| TopicRequest { name, partition_indexes, ..Default::default() };
        let mut found = ByPartition::new();
        for partitions in partitions.chunks(PARTITIONS_PER_REQUEST) {
            let topics = by_topic(partitions.iter().map(|it| (it, it.partition)), topic);
            let response =
                self.send(broker, &DescribeProducersRequest { topics, ..Default::default() }).await?;
            for topic in response.topics {
                for one in topic.partitions {
                    let Some(partition) = named(&topic.name, one.partition_index) else { continue };
                    let message = one.error_message.as_deref();
                    let checked = BrokerError::check(one.error_code, || partition.to_string(), message);
                    found.insert(partition, checked.map(|()| one.active_producers).map_err(Into::into));
                }
            }
        }
        Ok(found)
    }

    /// Sends InitProducerId as a new producer would, which bumps the epoch. It succeeds once the open transaction is
    /// aborted.
    pub async fn fence_producer(&self, id: &str, transaction_timeout_ms: i32) -> Result<(), ClientError> {
        let coordinator = Coordinator::of_transactions(self, id);
        let request = |_| InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let is_aborting = AtomicBool::new(false);
        let code = |response: &InitProducerIdResponse| {
            is_aborting
                .fetch_or(response.error_code == ErrorCode::ConcurrentTransactions.code(), Ordering::Relaxed);
            response.error_code
        };
        let response = coordinator.call(request, i16::MAX, code).await?;
        if response.error_code != 0 && is_aborting.into_inner() {
            (self.options().warn)(&format!("the transaction of {id} may have been aborted before the error"));
        }
        Ok(BrokerError::check(response.error_code, || coordinator.about(), None)?)
    }

    /// Has the leader write an abort marker. `coordinator_epoch` is that of the producer's last marker, or -1.
    pub async fn abort_transaction(
        &self,
        partition: &TopicPartition,
        producer_id: i64,
        producer_epoch: i16,
        coordinator_epoch: i32,
    ) -> Result<(), ClientError> {
        let topic = WritableTxnMarkerTopic {
            name: partition.topic.as_str().into(),
            partition_indexes: vec![partition.partition],
            ..Default::default()
        };
        let marker = WritableTxnMarker {
            producer_id,
            producer_epoch,
            transaction_result: false,
            topics: vec![topic],
            // If the producer has no marker in this partition yet, any coordinator epoch is accepted.
            coordinator_epoch: coordinator_epoch.max(0),
            ..Default::default()
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let request = &request;
        let attempt = |cluster: Self| async move {
            let (leader, _) = cluster.leader_now(partition).await?;
            // The next attempt looks the leader up again.
            cluster.forget_topic(partition.topic.as_str());
            let response = cluster.send(leader, request).await?;
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            let result = topics.flat_map(|topic| &topic.partitions).next();
            let code = result.map_or(ErrorCode::UnknownServerError.code(), |result| result.error_code);
            Ok(BrokerError::check(code, || partition.to_string(), None)?)
        };
        let outcome = self.retrying(attempt).await;
        if outcome.as_ref().is_err_and(ClientError::is_retriable) {
            self.warn_if_change(ApiKey::WriteTxnMarkers);
        }
        outcome
    }
}
