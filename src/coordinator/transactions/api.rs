//! What a shard is asked, what it answers, and what else comes out of a call.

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
use crate::api::{Client, Token};
use crate::step::Now;

/// A partition by its topic's name.
pub type Partition = (Str, i32);

/// What a call may look at.
pub struct Surroundings<'a> {
    /// Time.
    pub now: Now,
    /// What the cluster has agreed on.
    pub image: &'a Arc<Image>,
    /// The broker's settings for transactions.
    pub settings: &'a TransactionSettings,
    /// The leader epoch in which this partition of `__transaction_state` is led.
    pub coordinator_epoch: i32,
    /// Takes the next producer id from the pool; `None` where it is empty.
    pub producer_ids: &'a mut dyn FnMut() -> Option<ProducerId>,
}

/// A request with what belongs to it.
#[derive(Debug, Clone)]
pub struct Asked {
    /// What its answer will be called by.
    pub token: Token,
    /// Who asks.
    pub client: Client,
    /// The version of the API.
    pub version: i16,
    /// What is asked.
    pub request: Request,
}

/// What a shard is asked. Requests for several transactional ids are split by whoever holds the shards.
#[derive(Debug, Clone)]
pub enum Request {
    /// Who has no transactional id may be given one by any shard.
    InitProducerId(InitProducerIdRequest),
    /// One transaction of the request ([`super::split_request`]).
    AddPartitions {
        /// What is to be added, or looked for.
        transaction: AddPartitionsToTxnTransaction,
        /// Topics among them that the client may not write to.
        unauthorized: Vec<Str>,
    },
    /// AddOffsetsToTxn.
    AddOffsets {
        /// What is asked.
        request: AddOffsetsToTxnRequest,
        /// The partition of `__consumer_offsets` that the group lives in.
        partition: i32,
    },
    /// EndTxn.
    EndTxn(EndTxnRequest),
    /// DescribeTransactions, for the ids that live in this shard.
    DescribeTransactions(Vec<Str>),
    /// ListTransactions, answered for this shard alone.
    ListTransactions(ListTransactionsRequest),
}

/// What a shard answers, request by request.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum Answer {
    InitProducerId(InitProducerIdResponse),
    /// To be put together by [`super::join_results`].
    AddPartitions(AddPartitionsToTxnResult),
    AddOffsets(AddOffsetsToTxnResponse),
    EndTxn(EndTxnResponse),
    DescribeTransactions(Vec<TransactionState>),
    ListTransactions(ListTransactionsResponse),
}

/// What comes out of a call.
#[derive(Debug, Default)]
pub struct Effects {
    /// In order; they count together or not at all.
    pub records: Vec<TransactionRecord>,
    /// May be given once the records are committed.
    pub answers: Vec<(Token, Answer)>,
    /// May be sent once the records are committed.
    pub markers: Vec<Marker>,
    /// Requests that need a producer id while the pool is empty. Nothing was done about them.
    pub again: Vec<Asked>,
    /// The pool was empty when an id was needed.
    pub needs_producer_ids: bool,
}

/// Names a marker for as long as the shard lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MarkerId(pub u64);

/// A transaction has ended: its partitions are to be told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Marker {
    /// What its results are called by.
    pub id: MarkerId,
    /// Whose transaction it is.
    pub transactional_id: Str,
    pub producer_id: ProducerId,
    /// The epoch that the marker carries.
    pub producer_epoch: ProducerEpoch,
    pub coordinator_epoch: i32,
    /// Committed, or aborted.
    pub commits: bool,
    /// 0 or 2: which epochs the partition's leader lets through.
    pub transaction_version: i16,
    /// Where it is to be written.
    pub partitions: Vec<Partition>,
}

/// What became of a marker, or of a part of it.
#[derive(Debug, Clone)]
pub struct Marked {
    pub id: MarkerId,
    /// Whose transaction it is.
    pub transactional_id: Str,
    /// What became of it, partition by partition.
    pub results: Vec<(Partition, MarkerResult)>,
}

/// What became of a marker in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MarkerResult {
    /// It is committed there.
    Written,
    /// It may be written there later.
    Retry,
    /// It is no longer wanted there: a later producer or coordinator has been at work.
    Over,
}

impl MarkerResult {
    /// What the partition's leader means by `code`.
    #[must_use]
    pub fn of(code: ErrorCode) -> Self {
        match code {
            ErrorCode::None => Self::Written,
            ErrorCode::InvalidProducerEpoch
            | ErrorCode::TransactionCoordinatorFenced
            | ErrorCode::UnsupportedForMessageFormat
            | ErrorCode::UnsupportedVersion => Self::Over,
            _ => Self::Retry,
        }
    }
}
