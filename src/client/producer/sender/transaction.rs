//! The sender's transaction state: the producer id and epoch, the partitions added to the transaction, and the failure
//! that dooms the remaining batches.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use klamm_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;

use super::super::delivery::{DeliveryCause, DeliveryError};
use super::super::queue::ProducerIdAndEpoch;
use super::{Event, Sender};
use crate::cluster::coordinator::Coordinator;
use crate::error::{BrokerError, ClientError};
use crate::transaction_versions::ADD_PARTITIONS_MAX;

pub(super) struct Transaction {
    identity: ProducerIdAndEpoch,
    /// Sends AddPartitionsToTxn. `None` with transaction.version 2, where leaders add partitions.
    adder: Option<PartitionAdder>,
    /// The queues whose partitions have been added.
    added: BTreeSet<usize>,
    is_adding: bool,
    /// Whether the coordinator may have an ongoing transaction to end.
    is_known: bool,
    /// The first delivery failure. After it, the transaction can only be aborted.
    failure: Option<DeliveryError>,
}

/// The state of the transaction after a flush.
#[derive(Debug, Default)]
pub(in super::super) struct FlushResult {
    /// Whether the coordinator may have an ongoing transaction to end.
    pub(in super::super) is_known: bool,
    pub(in super::super) failure: Option<DeliveryError>,
}

impl Sender {
    /// Starts a new transaction. No batch may be queued or in flight.
    pub(super) fn begin(&mut self, identity: ProducerIdAndEpoch, adder: Option<PartitionAdder>) {
        for route in &mut self.routes {
            route.queue.expect_producer_id(identity);
        }
        let added = BTreeSet::new();
        self.transaction =
            Some(Transaction { identity, adder, added, is_adding: false, is_known: false, failure: None });
    }

    /// Marks the transaction as failed, so that waiting batches are discarded.
    pub(super) fn abandon(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            let cause = DeliveryCause::TransactionAborted;
            transaction.failure.get_or_insert(DeliveryError { cause, maybe_written: false });
        }
    }

    pub(super) fn flushed(&self) -> FlushResult {
        self.transaction.as_ref().map_or_else(FlushResult::default, |transaction| FlushResult {
            is_known: transaction.is_known,
            failure: transaction.failure.clone(),
        })
    }

    /// Records the failure of one of the transaction's batches.
    pub(super) fn transaction_failed(&mut self, error: &DeliveryError) {
        if let Some(transaction) = &mut self.transaction {
            transaction.failure.get_or_insert_with(|| error.clone());
        }
    }

    /// Whether the transaction has failed. If so, fails all waiting batches.
    pub(super) fn has_transaction_failed(&mut self) -> bool {
        if self.transaction.as_ref().is_none_or(|transaction| transaction.failure.is_none()) {
            return false;
        }
        self.fail_waiting(|_| true, &DeliveryCause::TransactionAborted);
        true
    }

    /// Gives the transaction's producer id to every queue that needs one. Returns false outside a transaction.
    pub(super) fn use_transaction_producer_id(&mut self) -> bool {
        let Some(transaction) = &self.transaction else { return false };
        for route in self.routes.iter_mut().filter(|route| route.queue.needs_producer_id(&self.rules)) {
            route.queue.set_producer_id(transaction.identity);
        }
        true
    }

    /// Whether the queue's partition has been added to the transaction, or does not need to be.
    pub(super) fn may_write(&self, queue: usize) -> bool {
        let transaction = self.transaction.as_ref();
        transaction.is_none_or(|one| one.adder.is_none() || one.added.contains(&queue))
    }

    /// Whether the producer, rather than the leader, adds partitions to the transaction.
    pub(super) fn adds_partitions(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.adder.is_some())
    }

    pub(super) fn is_adding_partitions(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.is_adding)
    }

    /// Records that a batch was sent, so EndTxn is needed.
    pub(super) fn has_written(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_known = true;
        }
    }

    /// Sends AddPartitionsToTxn for `queues`, with one request in flight at a time.
    pub(super) fn add_partitions(&mut self, queues: Vec<usize>) {
        let Some(transaction) = &mut self.transaction else { return };
        let Some(adder) = transaction.adder.clone().filter(|_| !transaction.is_adding && !queues.is_empty())
        else {
            return;
        };
        transaction.is_adding = true;
        transaction.is_known = true;
        let identity = transaction.identity;
        let name = |queue: &usize| {
            let route = &self.routes[*queue];
            (self.topics[route.topic].name.to_string(), route.partition)
        };
        let partitions: Vec<(String, i32)> = queues.iter().map(name).collect();
        self.spawn_task(
            async move { Event::Added { queues, outcome: adder.add(identity, &partitions).await } },
        );
    }

    pub(super) fn added(&mut self, queues: Vec<usize>, outcome: Result<(), ClientError>) {
        let Some(transaction) = &mut self.transaction else { return };
        transaction.is_adding = false;
        match outcome {
            Ok(()) => transaction.added.extend(queues),
            Err(error) => {
                let cause = DeliveryCause::Client(error);
                self.transaction_failed(&DeliveryError { cause: cause.clone(), maybe_written: false });
                // These batches tell the caller why; the others fail only because of them.
                for queue in queues {
                    self.fail_queue(queue, &cause);
                }
            }
        }
    }
}

/// Sends AddPartitionsToTxn.
#[derive(Clone)]
pub(in crate::producer) struct PartitionAdder {
    pub(in crate::producer) coordinator: Coordinator,
}

impl PartitionAdder {
    pub(super) async fn add(
        &self,
        identity: ProducerIdAndEpoch,
        partitions: &[(String, i32)],
    ) -> Result<(), ClientError> {
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (topic, partition) in partitions {
            topics.entry(topic).or_default().push(*partition);
        }
        let topic = |(name, partitions): (&str, Vec<i32>)| AddPartitionsToTxnTopic {
            name: name.into(),
            partitions,
            ..Default::default()
        };
        let topics: Vec<AddPartitionsToTxnTopic> = topics.into_iter().map(topic).collect();
        let request = |_| AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.coordinator.key().into(),
            v3_and_below_producer_id: identity.id.0,
            v3_and_below_producer_epoch: identity.epoch.0,
            v3_and_below_topics: topics.clone(),
            ..Default::default()
        };
        let named: Vec<_> =
            partitions.iter().map(|(topic, index)| (topic.as_str(), *index, Uuid::ZERO)).collect();
        let code = |response: &AddPartitionsToTxnResponse| rejected(response).1;
        let response = self.coordinator.call_about(&named, request, ADD_PARTITIONS_MAX, code).await?;
        let (about, code) = rejected(&response);
        Ok(BrokerError::check(code, || format!("{}: {about}", self.coordinator.about()), None)?)
    }
}

/// The topic and error code of the first partition that caused a failure. The others have OPERATION_NOT_ATTEMPTED.
fn rejected(response: &AddPartitionsToTxnResponse) -> (Str, i16) {
    let all = response.results_by_topic_v3_and_below.iter();
    let mut all = all.flat_map(|topic| {
        topic.results_by_partition.iter().map(|one| (topic.name.clone(), one.partition_error_code))
    });
    let is_to_blame = |(_, code): &(Str, i16)| {
        *code != 0 && ErrorCode::from_wire(*code) != ErrorCode::OperationNotAttempted
    };
    all.find(is_to_blame).unwrap_or_default()
}
