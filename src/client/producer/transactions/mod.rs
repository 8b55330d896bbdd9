//! Transactions of a producer: records to any partitions, and offsets of a consumer group, count together or not at all.
//!
//! ```text
//! begin ─ append … ─ commit_offsets … ─ commit      all of it counts
//!                                     └ abort       nothing does
//! ```
//! The first [`Producer::begin`] takes the transactional id: whoever had it before is shut out, and what it left open is
//! taken back. After an error of [`Producer::commit`], abort and begin again, unless
//! [`TransactionError::is_final`].
//!
//! With `transaction.version` 2 (Kafka 4.0) every transaction has an epoch of its own, and brokers tell the coordinator of
//! partitions; before, the producer does.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_net::outgoing::ConnectionError;
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use klamm_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::end_txn_response::EndTxnResponse;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use klamm_protocol::messages::txn_offset_commit_response::TxnOffsetCommitResponse;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{ProducerEpoch, ProducerId, TopicName, TopicPartition, Uuid};
use thiserror::Error;

use super::Producer;
use super::delivery::DeliveryError;
use super::queue::ProducerIdAndEpoch;
use super::sender::Event;
use crate::cluster::{Cluster, Lane};
use crate::config::ProducerOptions;
use crate::coordinator::Coordinator;
use crate::error::{BrokerError, ClientError};
use crate::membership::{Committed, Group, Identity};
use crate::transaction_versions::{ADD_PARTITIONS_MAX, END_EXPLICIT_MAX, FEATURE, IMPLICIT_FROM};

/// The last TxnOffsetCommit below the level from which on brokers add partitions themselves.
const COMMIT_EXPLICIT_MAX: i16 = 4;
/// The last TxnOffsetCommit that names topics by their names.
const COMMIT_NAMES_MAX: i16 = 5;
/// The first InitProducerId that says who the producer was.
const INIT_KNOWN_FROM: i16 = 3;

/// Why a transaction cannot go on.
#[derive(Debug, Clone, Error)]
pub enum TransactionError {
    /// The transactional id is another producer's by now, or the transaction took longer than it may and the
    /// coordinator has ended it: the two look alike.
    #[error(
        "producer fenced: another producer has taken over the transactional id {id}, or the transaction took longer \
         than transaction.timeout.ms"
    )]
    Fenced { id: String },
    /// A record could not be written.
    #[error("{0}")]
    NotWritten(DeliveryError),
    /// The group does not take offsets from this member any more: its partitions are others'.
    #[error("group {group} rejected the offsets because of a rebalance: {} ({})", .code.message(), .code.name())]
    Rebalanced {
        group: String,
        /// Its words.
        code: ErrorCode,
    },
    /// The broker refuses.
    #[error(transparent)]
    Refused(ClientError),
    /// Nobody says whether the transaction is committed.
    #[error("the outcome of the transaction commit is unknown: {0}")]
    Unknown(ClientError),
}

impl TransactionError {
    /// Whether no transaction of this producer can succeed, however often it is tried.
    #[must_use]
    pub fn is_final(&self) -> bool {
        match self {
            Self::Fenced { .. } | Self::Rebalanced { .. } => false,
            Self::NotWritten(error) => error.code().is_some_and(is_final),
            Self::Refused(error) | Self::Unknown(error) => {
                let is_too_old =
                    matches!(error, ClientError::Connection(ConnectionError::UnsupportedVersion { .. }));
                is_too_old || error.code().is_some_and(is_final)
            }
        }
    }
}

/// Codes after which no transaction of this producer can succeed.
fn is_final(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::InvalidTransactionTimeout
            | ErrorCode::UnsupportedVersion
            | ErrorCode::UnsupportedForMessageFormat
    )
}

/// What a producer keeps of its transactions.
pub(super) struct Transactions {
    id: String,
    timeout: Duration,
    coordinator: Coordinator,
    /// Whether partitions are added by brokers, and each transaction has its epoch.
    is_implicit: bool,
    /// `None` before the first one, and where the id is to be taken anew from whoever has it.
    identity: Option<ProducerIdAndEpoch>,
    /// The identity must be renewed: it is not known what its last sequences were.
    is_stale: bool,
    has_offsets: bool,
}

/// Tells the coordinator which partitions a transaction writes to.
#[derive(Clone)]
pub(super) struct PartitionAdder {
    coordinator: Coordinator,
}

impl Transactions {
    pub(super) fn new(cluster: &Cluster, options: &ProducerOptions) -> Option<Self> {
        let id = options.transactional_id.clone()?;
        Some(Self {
            coordinator: Coordinator::of_transactions(cluster, &id),
            id,
            timeout: options.transaction_timeout(),
            is_implicit: false,
            identity: None,
            is_stale: false,
            has_offsets: false,
        })
    }

    /// Who writes the next transaction.
    async fn identity(&mut self) -> Result<ProducerIdAndEpoch, TransactionError> {
        match self.identity {
            Some(identity) if !self.is_stale => Ok(identity),
            known => {
                let identity = self.init_producer_id(known).await?;
                (self.identity, self.is_stale) = (Some(identity), false);
                Ok(identity)
            }
        }
    }

    /// Takes the transactional id; as who had it before, where that is known, so that nobody else is shut out.
    async fn init_producer_id(
        &mut self,
        known: Option<ProducerIdAndEpoch>,
    ) -> Result<ProducerIdAndEpoch, TransactionError> {
        let request = |version| {
            let known = known.filter(|_| version >= INIT_KNOWN_FROM);
            InitProducerIdRequest {
                transactional_id: Some(self.id.as_str().into()),
                transaction_timeout_ms: i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX),
                producer_id: known.map_or(-1, |known| known.id.0),
                producer_epoch: known.map_or(-1, |known| known.epoch.0),
                ..Default::default()
            }
        };
        let code = |response: &InitProducerIdResponse| response.error_code;
        let response =
            self.coordinator.ask(request, i16::MAX, code).await.map_err(TransactionError::Refused)?;
        self.check(response.error_code)?;
        let connected = || self.coordinator.connection(Lane::Requests);
        let connection = self.coordinator.cluster().retrying(connected).await;
        let connection = connection.map_err(TransactionError::Refused)?;
        let versions = connection.versions();
        self.is_implicit =
            versions.finalized_features().any(|(name, _, level)| name == FEATURE && level >= IMPLICIT_FROM);
        Ok(ProducerIdAndEpoch {
            id: ProducerId(response.producer_id),
            epoch: ProducerEpoch(response.producer_epoch),
        })
    }

    fn check(&self, code: i16) -> Result<(), TransactionError> {
        let about = || self.coordinator.about();
        BrokerError::check(code, about, None).map_err(|error| match error.code {
            ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => self.fenced(),
            _ => TransactionError::Refused(error.into()),
        })
    }

    fn fenced(&self) -> TransactionError {
        TransactionError::Fenced { id: self.id.clone() }
    }

    /// Ends what the coordinator knows.
    async fn end(&mut self, committed: bool) -> Result<(), TransactionError> {
        let Some(identity) = self.identity else { return Ok(()) };
        let request = |_| EndTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: identity.id.0,
            producer_epoch: identity.epoch.0,
            committed,
            ..Default::default()
        };
        let version_max = if self.is_implicit { i16::MAX } else { END_EXPLICIT_MAX };
        let code = |response: &EndTxnResponse| response.error_code;
        let response = match self.coordinator.ask(request, version_max, code).await {
            Ok(response) => response,
            Err(error) => {
                // It may still be carried out: who takes the id next waits for its end.
                self.identity = None;
                return Err(if committed {
                    TransactionError::Unknown(error)
                } else {
                    TransactionError::Refused(error)
                });
            }
        };
        if let Err(error) = self.check(response.error_code) {
            self.is_stale = true;
            // There was nothing to take back.
            let is_over =
                !committed && ErrorCode::from_wire(response.error_code) == ErrorCode::InvalidTxnState;
            return if is_over { Ok(()) } else { Err(error) };
        }
        if self.is_implicit && response.producer_id >= 0 {
            let (id, epoch) = (ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch));
            self.identity = Some(ProducerIdAndEpoch { id, epoch });
        }
        Ok(())
    }

    async fn add_offsets(&self, identity: ProducerIdAndEpoch, group: &str) -> Result<(), TransactionError> {
        let request = |_| AddOffsetsToTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: identity.id.0,
            producer_epoch: identity.epoch.0,
            group_id: group.into(),
            ..Default::default()
        };
        let code = |response: &AddOffsetsToTxnResponse| response.error_code;
        let response =
            self.coordinator.ask(request, i16::MAX, code).await.map_err(TransactionError::Refused)?;
        self.check(response.error_code)
    }

    /// Hands a group's offsets to the group's coordinator, which keeps them until the transaction ends.
    async fn commit_offsets(
        &self,
        group: &Group,
        member: &Identity,
        offsets: &BTreeMap<TopicPartition, Committed>,
        topic_ids: &BTreeMap<TopicName, Uuid>,
    ) -> Result<(), TransactionError> {
        let Some(identity) = self.identity else { return Err(self.fenced()) };
        let has_ids = offsets.keys().all(|one| topic_ids.get(&one.topic).is_some_and(|id| !id.is_zero()));
        let version_max = match self.is_implicit {
            false => {
                self.add_offsets(identity, group.id()).await?;
                COMMIT_EXPLICIT_MAX
            }
            true if has_ids => i16::MAX,
            true => COMMIT_NAMES_MAX,
        };
        let topics = topics_of(offsets, topic_ids);
        let request = |_| TxnOffsetCommitRequest {
            transactional_id: self.id.as_str().into(),
            group_id: group.id().into(),
            producer_id: identity.id.0,
            producer_epoch: identity.epoch.0,
            generation_id_or_member_epoch: member.generation_or_epoch,
            member_id: member.member_id.clone(),
            group_instance_id: member.instance_id.clone(),
            topics: topics.clone(),
            ..Default::default()
        };
        let response =
            group.ask(request, version_max, first_error).await.map_err(TransactionError::Refused)?;
        let group = group.id();
        BrokerError::check(first_error(&response), || format!("group {group}"), None).map_err(|error| {
            match error.code {
                ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => self.fenced(),
                code @ (ErrorCode::IllegalGeneration
                | ErrorCode::UnknownMemberId
                | ErrorCode::FencedInstanceId
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::StaleMemberEpoch
                | ErrorCode::RebalanceInProgress) => {
                    TransactionError::Rebalanced { group: group.to_owned(), code }
                }
                _ => TransactionError::Refused(error.into()),
            }
        })
    }
}

fn topics_of(
    offsets: &BTreeMap<TopicPartition, Committed>,
    topic_ids: &BTreeMap<TopicName, Uuid>,
) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut topics: BTreeMap<&TopicName, Vec<TxnOffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, committed) in offsets {
        topics.entry(&partition.topic).or_default().push(TxnOffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            committed_metadata: Some(committed.metadata.as_str().into()),
            ..Default::default()
        });
    }
    let topic = |(name, partitions): (&TopicName, _)| TxnOffsetCommitRequestTopic {
        name: name.as_str().into(),
        topic_id: topic_ids.get(name).copied().unwrap_or_default(),
        partitions,
        ..Default::default()
    };
    topics.into_iter().map(topic).collect()
}

fn first_error(response: &TxnOffsetCommitResponse) -> i16 {
    let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
    codes.find(|&code| code != 0).unwrap_or(0)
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
        let response =
            self.coordinator.ask(request, ADD_PARTITIONS_MAX, |response| refused(response).1).await?;
        let (about, code) = refused(&response);
        Ok(BrokerError::check(code, || format!("{}: {about}", self.coordinator.about()), None)?)
    }
}

/// The first partition that is to blame, and its code. One that is refused leaves the others unattempted.
fn refused(response: &AddPartitionsToTxnResponse) -> (Str, i16) {
    let all = response.results_by_topic_v3_and_below.iter();
    let mut all = all.flat_map(|topic| {
        topic.results_by_partition.iter().map(|one| (topic.name.clone(), one.partition_error_code))
    });
    let is_to_blame = |(_, code): &(Str, i16)| {
        *code != 0 && ErrorCode::from_wire(*code) != ErrorCode::OperationNotAttempted
    };
    all.find(is_to_blame).unwrap_or_default()
}

/// Only of a producer with a transactional id ([`ProducerOptions::transactional_id`]); of others these do nothing.
impl Producer {
    /// Begins a transaction. Nothing is asked of the cluster but for the first one, and after a failure.
    pub async fn begin(&mut self) -> Result<(), TransactionError> {
        let Some(transactions) = &mut self.transactions else { return Ok(()) };
        let identity = transactions.identity().await?;
        transactions.has_offsets = false;
        let adder = PartitionAdder { coordinator: transactions.coordinator.clone() };
        let adder = (!transactions.is_implicit).then_some(adder);
        self.send_event(Event::Begin { identity, adder });
        Ok(())
    }

    /// Makes offsets of a consumer group part of the transaction, as the member that the group knows. `topic_ids` has the
    /// topics that they count in, where that is known.
    ///
    /// # Errors
    /// [`TransactionError::Rebalanced`] where the group has given the partitions to others; the transaction is then to be
    /// aborted, as after any error.
    pub async fn commit_offsets(
        &mut self,
        group: &Group,
        member: &Identity,
        offsets: &BTreeMap<TopicPartition, Committed>,
        topic_ids: &BTreeMap<TopicName, Uuid>,
    ) -> Result<(), TransactionError> {
        let Some(transactions) = &mut self.transactions else { return Ok(()) };
        transactions.has_offsets = true;
        transactions.commit_offsets(group, member, offsets, topic_ids).await
    }

    /// Waits until every record is written, and makes all of them count.
    ///
    /// # Errors
    /// Why they do not; but for [`TransactionError::Unknown`], certainly none does.
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        self.send_open();
        let flushed = self.flushed().await;
        let Some(transactions) = &mut self.transactions else { return Ok(()) };
        if let Some(failure) = flushed.failure {
            return Err(match failure.code() {
                Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch) => transactions.fenced(),
                _ => TransactionError::NotWritten(failure),
            });
        }
        if flushed.is_known || transactions.has_offsets { transactions.end(true).await } else { Ok(()) }
    }

    /// Takes the transaction back: none of its records counts. What was not sent is not sent.
    ///
    /// # Errors
    /// Where the coordinator does not answer, or has ended it before; it counts for nothing all the same.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        self.send_event(Event::AbortTransaction);
        self.send_open();
        let flushed = self.flushed().await;
        let Some(transactions) = &mut self.transactions else { return Ok(()) };
        if !flushed.is_known && !transactions.has_offsets {
            return Ok(());
        }
        // Without an epoch of its own the next transaction would go on behind sequences that may be missing.
        transactions.is_stale |= !transactions.is_implicit;
        transactions.end(false).await
    }

    /// Forgets who it was: the next transaction takes the transactional id from whoever has it by then.
    pub fn take_over(&mut self) {
        if let Some(transactions) = &mut self.transactions {
            transactions.identity = None;
        }
    }
}

#[cfg(test)]
mod tests;
