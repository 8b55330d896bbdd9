//! The sender's side of a transaction: under which identity records are sent, who is told of a partition before its
//! first ones, and what becomes of the others once one has failed.

use std::collections::BTreeSet;

use super::super::delivery::{DeliveryCause, DeliveryError};
use super::super::queue::ProducerIdAndEpoch;
use super::super::transactions::PartitionAdder;
use super::{Event, Sender};
use crate::error::ClientError;

/// The transaction that records are sent in.
pub(super) struct Transaction {
    identity: ProducerIdAndEpoch,
    /// Tells the coordinator of partitions, where their leaders do not (before transaction.version 2).
    adder: Option<PartitionAdder>,
    /// The queues whose partitions it knows.
    added: BTreeSet<usize>,
    is_adding: bool,
    /// Whether the coordinator may know of anything to end.
    is_known: bool,
    /// The first record that could not be sent: the transaction can only be taken back.
    failure: Option<DeliveryError>,
}

/// What a transaction has come to when nothing of it is on its way.
#[derive(Debug, Default)]
pub(in super::super) struct FlushResult {
    /// Whether the coordinator may know of anything to end.
    pub(in super::super) is_known: bool,
    pub(in super::super) failure: Option<DeliveryError>,
}

impl Sender {
    /// The records that come next are of a new transaction. Nothing is on its way.
    pub(super) fn begin(&mut self, identity: ProducerIdAndEpoch, adder: Option<PartitionAdder>) {
        for route in &mut self.routes {
            route.queue.expect_producer_id(identity);
        }
        let added = BTreeSet::new();
        self.transaction =
            Some(Transaction { identity, adder, added, is_adding: false, is_known: false, failure: None });
    }

    /// What waits is of no use any more.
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

    /// A batch of the transaction could not be sent.
    pub(super) fn transaction_failed(&mut self, error: &DeliveryError) {
        if let Some(transaction) = &mut self.transaction {
            transaction.failure.get_or_insert_with(|| error.clone());
        }
    }

    /// Whether the transaction has failed. Then everything that waits is given up.
    pub(super) fn has_transaction_failed(&mut self) -> bool {
        if self.transaction.as_ref().is_none_or(|transaction| transaction.failure.is_none()) {
            return false;
        }
        self.fail_waiting(|_| true, &DeliveryCause::TransactionAborted);
        true
    }

    /// Gives the transaction's identity to every queue that has none; false outside of transactions.
    pub(super) fn use_transaction_producer_id(&mut self) -> bool {
        let Some(transaction) = &self.transaction else { return false };
        for route in self.routes.iter_mut().filter(|route| route.queue.needs_producer_id(&self.rules)) {
            route.queue.set_producer_id(transaction.identity);
        }
        true
    }

    /// Whether records may be sent to the queue's partition: the coordinator knows that they are of the transaction.
    pub(super) fn may_write(&self, queue: usize) -> bool {
        let transaction = self.transaction.as_ref();
        transaction.is_none_or(|one| one.adder.is_none() || one.added.contains(&queue))
    }

    /// Whether this producer tells the coordinator of partitions, and not their leaders.
    pub(super) fn adds_partitions(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.adder.is_some())
    }

    pub(super) fn is_adding_partitions(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.is_adding)
    }

    /// Records are on their way: there is something to end.
    pub(super) fn has_written(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.is_known = true;
        }
    }

    /// Tells the coordinator of the partitions of `queues`, one question at a time.
    pub(super) fn add_partitions(&mut self, queues: Vec<usize>) {
        let Some(transaction) = &mut self.transaction else { return };
        let Some(adder) = transaction.adder.clone().filter(|_| !transaction.is_adding && !queues.is_empty())
        else {
            return;
        };
        (transaction.is_adding, transaction.is_known) = (true, true);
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
                self.transaction_failed(&DeliveryError { cause, maybe_written: false });
            }
        }
    }
}
