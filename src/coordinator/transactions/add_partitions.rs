//! AddPartitionsToTxn and AddOffsetsToTxn: adds partitions to a transaction before it writes to them, or verifies them
//! for a partition leader.

use std::collections::BTreeSet;

use klamm_metadata::Image;
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTransaction,
};
use klamm_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopicResult,
};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::OFFSETS_TOPIC;

use super::state::{State, Step};
use super::transaction::{Partition, Status, TRANSACTION_V2, Transaction};

/// From this version on the request comes from brokers and may batch several transactions.
const BROKER_REQUESTS_FROM: i16 = 4;

/// The transactions of a request, in any version.
pub fn split_request(request: AddPartitionsToTxnRequest, version: i16) -> Vec<AddPartitionsToTxnTransaction> {
    if version >= BROKER_REQUESTS_FROM {
        return request.transactions;
    }
    vec![AddPartitionsToTxnTransaction {
        transactional_id: request.v3_and_below_transactional_id,
        producer_id: request.v3_and_below_producer_id,
        producer_epoch: request.v3_and_below_producer_epoch,
        verify_only: false,
        topics: request.v3_and_below_topics,
        ..AddPartitionsToTxnTransaction::default()
    }]
}

/// Combines the results of a request's transactions into its response.
pub fn join_results(results: Vec<AddPartitionsToTxnResult>, version: i16) -> AddPartitionsToTxnResponse {
    let mut response = AddPartitionsToTxnResponse::default();
    if version >= BROKER_REQUESTS_FROM {
        response.results_by_transaction = results;
    } else {
        response.results_by_topic_v3_and_below =
            results.into_iter().flat_map(|result| result.topic_results).collect();
    }
    response
}

/// A result for every partition of the request.
pub(super) fn result_of(
    transaction: &AddPartitionsToTxnTransaction,
    code_of: impl Fn(&Str, i32) -> ErrorCode,
) -> AddPartitionsToTxnResult {
    let topics = transaction.topics.iter().map(|topic| {
        let results = topic.partitions.iter().map(|&partition_index| AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: code_of(&topic.name, partition_index).code(),
            ..AddPartitionsToTxnPartitionResult::default()
        });
        AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: results.collect(),
            ..AddPartitionsToTxnTopicResult::default()
        }
    });
    AddPartitionsToTxnResult {
        transactional_id: transaction.transactional_id.clone(),
        topic_results: topics.collect(),
        ..AddPartitionsToTxnResult::default()
    }
}

/// The result if a partition is unknown or not authorized. None is added then, because a transaction that lacks a
/// partition would not be atomic.
pub fn reject_partitions(
    image: &Image,
    request: &AddPartitionsToTxnTransaction,
    unauthorized: &[Str],
) -> Option<AddPartitionsToTxnResult> {
    let rejected = |topic: &Str, partition: i32| {
        if unauthorized.contains(topic) {
            Some(ErrorCode::TopicAuthorizationFailed)
        } else if image.partition(topic, partition).is_none() {
            Some(ErrorCode::UnknownTopicOrPartition)
        } else {
            None
        }
    };
    let mut topics = request.topics.iter();
    let has_any =
        topics.any(|topic| topic.partitions.iter().any(|index| rejected(&topic.name, *index).is_some()));
    let code_of = |topic: &Str, index| rejected(topic, index).unwrap_or(ErrorCode::OperationNotAttempted);
    has_any.then(|| result_of(request, code_of))
}

impl State {
    pub(super) fn add_partitions(
        &mut self,
        step: &mut Step<'_>,
        version: i16,
        request: &AddPartitionsToTxnTransaction,
        unauthorized: &[Str],
    ) -> Result<AddPartitionsToTxnResult, ErrorCode> {
        if let Some(rejection) = reject_partitions(step.context.image, request, unauthorized) {
            return Ok(rejection);
        }
        let mut requested = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (topic.name.clone(), *partition)).collect::<Vec<_>>()
        });
        if request.verify_only {
            let known =
                self.verified(&request.transactional_id, request.producer_id, request.producer_epoch)?;
            return Ok(result_of(request, |topic, partition| {
                let is_there = known.partitions.contains(&(topic.clone(), partition));
                if is_there { ErrorCode::None } else { ErrorCode::TransactionAbortable }
            }));
        }
        let client_version = if version >= BROKER_REQUESTS_FROM { TRANSACTION_V2 } else { 0 };
        let producer = (request.producer_id, request.producer_epoch);
        self.add(step, &request.transactional_id, producer, client_version, &mut requested)?;
        Ok(result_of(request, |_, _| ErrorCode::None))
    }

    pub(super) fn add_offsets(
        &mut self,
        step: &mut Step<'_>,
        request: &AddOffsetsToTxnRequest,
        partition: i32,
    ) -> Result<AddOffsetsToTxnResponse, ErrorCode> {
        let mut requested = std::iter::once((Str::from_static(OFFSETS_TOPIC), partition));
        // Only transactions v1 clients send this; in v2 the group coordinator adds the partition itself.
        let producer = (request.producer_id, request.producer_epoch);
        self.add(step, &request.transactional_id, producer, 0, &mut requested)?;
        Ok(AddOffsetsToTxnResponse::default())
    }

    /// The transaction to verify against, if this producer may write to it.
    fn verified(&self, id: &Str, producer_id: i64, producer_epoch: i16) -> Result<&Transaction, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let known = self.transactions.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        if known.producer_id != producer_id {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else if known.producer_epoch != producer_epoch {
            Err(ErrorCode::ProducerFenced)
        } else if known.status.is_prepared() {
            Err(ErrorCode::ConcurrentTransactions)
        } else {
            Ok(known)
        }
    }

    fn add(
        &mut self,
        step: &mut Step<'_>,
        id: &Str,
        (producer_id, producer_epoch): (i64, i16),
        client_version: i16,
        requested: &mut dyn Iterator<Item = Partition>,
    ) -> Result<(), ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let known = self.transactions.get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        // Checked first: the producer may already use the id that it gets when this transaction completes.
        if known.status.is_prepared() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if known.producer_id != producer_id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if known.producer_epoch != producer_epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        let is_ongoing = known.status == Status::Ongoing;
        let new: BTreeSet<Partition> =
            requested.filter(|partition| !is_ongoing || !known.partitions.contains(partition)).collect();
        if is_ongoing && new.is_empty() {
            return Ok(());
        }
        let now_ms = step.now_ms();
        let mut transaction = Transaction {
            status: Status::Ongoing,
            start_ms: if is_ongoing { known.start_ms } else { now_ms },
            last_update_ms: now_ms,
            previous_producer_id: known.producer_id,
            client_version,
            is_continued: false,
            ..known.clone()
        };
        let detached = new.into_iter().map(|(topic, partition)| (topic.detached(), partition));
        transaction.partitions.extend(detached);
        self.write(step, id, Some(transaction));
        Ok(())
    }
}
