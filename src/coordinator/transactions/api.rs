//! The requests, responses, markers and effects of a transaction coordinator shard.

use std::sync::Arc;

use klamm_config::TransactionSettings;
use klamm_metadata::Image;
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use klamm_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use klamm_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResult;
use klamm_protocol::messages::describe_transactions_response::TransactionState;
use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::end_txn_response::EndTxnResponse;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_protocol::messages::list_transactions_response::ListTransactionsResponse;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{ProducerEpoch, ProducerId};

use super::records::TransactionRecord;
use super::transaction::Partition;
use crate::api::{Client, Token};
use crate::step::Now;

/// The inputs of a call.
pub struct StepContext<'a> {
    pub now: Now,
    pub image: &'a Arc<Image>,
    pub settings: &'a TransactionSettings,
    /// The leader epoch of this partition of `__transaction_state`.
    pub coordinator_epoch: i32,
    /// Takes the next producer id from the pool; `None` if it is empty.
    pub producer_ids: &'a mut dyn FnMut() -> Option<ProducerId>,
}

#[derive(Debug, Clone)]
pub struct ClientRequest {
    pub token: Token,
    pub client: Client,
    pub version: i16,
    pub request: Request,
}

/// The caller splits a request for several transactional ids by shard.
#[derive(Debug, Clone)]
pub enum Request {
    /// Any shard can serve a request without a transactional id.
    InitProducerId(InitProducerIdRequest),
    /// One transaction of the request ([`super::split_request`]).
    AddPartitions {
        /// The partitions to add or verify.
        transaction: AddPartitionsToTxnTransaction,
        /// The topics that the client is not authorized to write to.
        unauthorized: Vec<Str>,
    },
    AddOffsets {
        request: AddOffsetsToTxnRequest,
        /// The group's partition of `__consumer_offsets`.
        partition: i32,
    },
    EndTxn(EndTxnRequest),
    /// For the ids that this shard coordinates.
    DescribeTransactions(Vec<Str>),
    /// For this shard only.
    ListTransactions(ListTransactionsRequest),
}

#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum Response {
    InitProducerId(InitProducerIdResponse),
    /// Combined by [`super::join_results`].
    AddPartitions(AddPartitionsToTxnResult),
    AddOffsets(AddOffsetsToTxnResponse),
    EndTxn(EndTxnResponse),
    DescribeTransactions(Vec<TransactionState>),
    ListTransactions(ListTransactionsResponse),
}

#[derive(Debug, Default)]
pub struct Effects {
    /// Appended in order, atomically.
    pub records: Vec<TransactionRecord>,
    /// May be sent once the records are committed.
    pub responses: Vec<(Token, Response)>,
    /// May be sent once the records are committed.
    pub markers: Vec<Marker>,
    /// Requests that need a producer id while the pool is empty. They have had no effect.
    pub deferred: Vec<ClientRequest>,
    /// The pool was empty when an id was needed.
    pub needs_producer_ids: bool,
}

/// Unique for the lifetime of the shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MarkerId(pub u64);

/// A commit or abort marker to write to a transaction's partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marker {
    pub id: MarkerId,
    pub transactional_id: Str,
    pub producer_id: ProducerId,
    /// The epoch that the marker carries.
    pub producer_epoch: ProducerEpoch,
    pub coordinator_epoch: i32,
    /// Commit or abort.
    pub commits: bool,
    /// 0 or 2: determines which epochs the partition leader accepts.
    pub transaction_version: i16,
    pub partitions: Vec<Partition>,
}

/// The results of writing a marker to some or all of its partitions.
#[derive(Debug, Clone)]
pub struct MarkerResponse {
    pub id: MarkerId,
    pub transactional_id: Str,
    pub results: Vec<(Partition, MarkerResult)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerResult {
    /// The marker is committed in the partition.
    Written,
    /// A retriable error.
    Retry,
    /// It is no longer needed: a newer producer epoch or coordinator has taken over.
    Obsolete,
}

impl MarkerResult {
    /// Classifies an error code of WriteTxnMarkers.
    pub fn of(code: ErrorCode) -> Self {
        match code {
            ErrorCode::None => Self::Written,
            ErrorCode::InvalidProducerEpoch
            | ErrorCode::TransactionCoordinatorFenced
            | ErrorCode::UnsupportedForMessageFormat
            | ErrorCode::UnsupportedVersion => Self::Obsolete,
            _ => Self::Retry,
        }
    }
}
