//! Producer transactions, which commit records and consumer group offsets atomically.
//!
//! ```text
//! begin ─ append … ─ commit_offsets … ─ commit      everything is committed
//!                                     └ abort       nothing is committed
//! ```
//! The first [`Producer::begin`] sends InitProducerId, which fences the previous producer with this transactional id
//! and aborts its open transaction. If [`Producer::commit`] fails, abort and begin again, unless
//! [`TransactionError::is_final`].
//!
//! With `transaction.version` 2 (Kafka 4.0), each transaction has its own epoch and brokers add partitions to it. With
//! earlier levels, the producer sends AddPartitionsToTxn.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::end_txn_response::EndTxnResponse;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use klamm_protocol::messages::txn_offset_commit_response::TxnOffsetCommitResponse;
use klamm_types::{ProducerEpoch, ProducerId, TopicName, TopicPartition, Uuid};
use thiserror::Error;

use super::Producer;
use super::delivery::DeliveryError;
use super::queue::ProducerIdAndEpoch;
use super::sender::Event;
use super::sender::transaction::PartitionAdder;
use crate::cluster::coordinator::{Coordinator, leading_code};
use crate::cluster::{Attempts, Cluster};
use crate::config::ProducerOptions;
use crate::error::{BrokerError, ClientError};
use crate::membership::{Committed, ConsumerGroupMetadata, Group};
use crate::transaction_versions::{END_EXPLICIT_MAX, FEATURE, IMPLICIT_FROM};

/// The last TxnOffsetCommit version to use below transaction.version 2.
const COMMIT_EXPLICIT_MAX: i16 = 4;
/// The last TxnOffsetCommit version that identifies topics by name.
const COMMIT_NAMES_MAX: i16 = 5;
/// The first InitProducerId version that carries the current producer id and epoch.
const INIT_KNOWN_FROM: i16 = 3;
/// After this long without a transaction, the coordinator may have forgotten the transactional id. Clients need not be
/// authorized to read `transactional.id.expiration.ms`, so this is below any practical value of it.
const RENEW_AFTER_MS: u64 = 1_000;
/// How often an idle producer renews its transactional id, and how long that may keep it from its input.
const IDLE_RENEWAL_INTERVAL_MS: u64 = 3_600_000;
const IDLE_RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// A transaction whose abort fails is aborted by its timeout, or by the next producer.
const ABORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a transaction failed.
#[derive(Debug, Clone, Error)]
pub enum TransactionError {
    /// Another producer has taken the transactional id, or the coordinator aborted the transaction after its timeout.
    /// The two cannot be distinguished.
    #[error(
        "producer fenced: another producer has taken over the transactional id {id}, or the transaction took longer \
         than transaction.timeout.ms"
    )]
    Fenced { id: String },
    /// A record could not be written.
    #[error("{0}")]
    NotWritten(DeliveryError),
    /// The group rejected the offsets because the member's generation or epoch is stale.
    #[error("group {group} rejected the offsets because of a rebalance: {} ({})", .code.message(), .code.name())]
    Rebalanced { group: String, code: ErrorCode },
    /// A request failed with another error.
    #[error(transparent)]
    Rejected(ClientError),
    /// An attempt to commit may have been applied, and the coordinator has not confirmed it.
    #[error("the outcome of the transaction commit is unknown: {0}")]
    Unknown(ClientError),
}

impl TransactionError {
    /// Whether retrying with a new transaction cannot succeed.
    pub fn is_final(&self) -> bool {
        match self {
            Self::Fenced { .. } | Self::Rebalanced { .. } => false,
            Self::NotWritten(error) => error.code().is_some_and(is_final),
            Self::Rejected(error) | Self::Unknown(error) => {
                error.is_too_old() || error.code().is_some_and(is_final)
            }
        }
    }
}

/// Codes after which no transaction of this producer can succeed.
fn is_final(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TransactionalIdAuthorizationFailed
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::InvalidTransactionTimeout
            | ErrorCode::UnsupportedVersion
            | ErrorCode::UnsupportedForMessageFormat
    )
}

pub(super) struct Transactions {
    id: String,
    timeout: Duration,
    /// Its calls outlast an outage for as long as a record does.
    coordinator: Coordinator,
    /// Whether the cluster has transaction.version 2.
    is_implicit: bool,
    /// `None` before the first transaction, and when the transactional id must be taken over again.
    identity: Option<ProducerIdAndEpoch>,
    /// The epoch must be bumped, because the last sequence numbers are unknown.
    is_stale: bool,
    offsets: Vec<PendingOffsets>,
    /// When the coordinator last stored the id, by the wall clock, which also runs while the machine is suspended.
    used_ms: i64,
    /// The last attempt of [`Producer::renew_while_idle`].
    idle_renewal_ms: i64,
}

/// Offsets in the current transaction.
struct PendingOffsets {
    group: Group,
    offsets: BTreeMap<TopicPartition, Committed>,
    topic_ids: BTreeMap<TopicName, Uuid>,
}

impl Transactions {
    pub(super) fn new(cluster: &Cluster, options: &ProducerOptions) -> Option<Self> {
        let id = options.transactional_id.clone()?;
        Some(Self {
            coordinator: Coordinator::of_transactions(&cluster.retrying_for(options.delivery_timeout), &id),
            id,
            timeout: options.transaction_timeout(),
            is_implicit: false,
            identity: None,
            is_stale: false,
            offsets: Vec::new(),
            used_ms: 0,
            idle_renewal_ms: 0,
        })
    }

    fn coordinator_within(&self, timeout: Duration) -> Coordinator {
        self.coordinator.through(self.coordinator.cluster().retrying_for(timeout))
    }

    fn now_ms(&self) -> i64 {
        self.coordinator.cluster().clock().now_ms()
    }

    fn needs_renewal(&self) -> bool {
        self.identity.is_some() && self.now_ms().abs_diff(self.used_ms) >= RENEW_AFTER_MS
    }

    /// Fails if InitProducerId would fence a newer producer. Kafka ignores the epoch in that request while a transaction
    /// is ongoing, and before version 2.5 always.
    async fn check_ownership(&mut self, own: ProducerIdAndEpoch) -> Result<(), TransactionError> {
        let described = self.coordinator.cluster().describe_transaction(&self.id).await;
        match described {
            Ok(Some((found, _)))
                if found.transaction_state == "Ongoing"
                    && (found.producer_id, found.producer_epoch) != (own.id.0, own.epoch.0) =>
            {
                Err(self.fenced())
            }
            // Before Kafka 3.0, an abort without a transaction checks the epoch, and changes nothing.
            Err(error) if error.is_unsupported() && !self.is_stale => {
                let ended = self.end(&self.coordinator.clone(), false).await;
                self.identity = Some(own);
                self.is_stale = false;
                match ended {
                    Err(TransactionError::Rejected(error))
                        if error.code() == Some(ErrorCode::InvalidProducerIdMapping) =>
                    {
                        Ok(())
                    }
                    ended => ended,
                }
            }
            Err(error) if error.is_retriable() => Err(TransactionError::Rejected(error)),
            _ => Ok(()),
        }
    }

    /// The producer id and epoch for the next transaction.
    async fn identity(&mut self) -> Result<ProducerIdAndEpoch, TransactionError> {
        if let Some(own) = self.identity
            && self.needs_renewal()
        {
            self.check_ownership(own).await?;
            self.is_stale = true;
        }
        match self.identity {
            Some(identity) if !self.is_stale => Ok(identity),
            known => {
                let identity = self.init_producer_id(known).await?;
                self.identity = Some(identity);
                self.is_stale = false;
                self.used_ms = self.now_ms();
                Ok(identity)
            }
        }
    }

    /// Sends InitProducerId. Passing the `known` id and epoch ensures that a newer producer is not fenced.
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
        let mut coordinator = self.coordinator.clone();
        if known.is_none() {
            // No record waits yet.
            coordinator = self.coordinator_within(coordinator.cluster().options().api_timeout);
        }
        let response = coordinator.call(request, i16::MAX, code).await.map_err(TransactionError::Rejected)?;
        self.check(response.error_code)?;
        let (_, connection) = coordinator.await_connection().await.map_err(TransactionError::Rejected)?;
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
            _ => TransactionError::Rejected(error.into()),
        })
    }

    fn fenced(&self) -> TransactionError {
        TransactionError::Fenced { id: self.id.clone() }
    }

    /// Sends EndTxn.
    async fn end(&mut self, coordinator: &Coordinator, committed: bool) -> Result<(), TransactionError> {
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
        let Attempts { outcome, is_in_doubt } = coordinator.attempts(request, version_max, code).await;
        let checked = outcome.and_then(|response| {
            BrokerError::check(response.error_code, || coordinator.about(), None)?;
            Ok(response)
        });
        let response = match checked {
            Ok(response) => response,
            Err(error) => return self.on_failed_end(error, committed, is_in_doubt),
        };
        self.used_ms = self.now_ms();
        if self.is_implicit && response.producer_id >= 0 {
            let id = ProducerId(response.producer_id);
            let epoch = ProducerEpoch(response.producer_epoch);
            self.identity = Some(ProducerIdAndEpoch { id, epoch });
        }
        Ok(())
    }

    fn on_failed_end(
        &mut self,
        error: ClientError,
        committed: bool,
        is_in_doubt: bool,
    ) -> Result<(), TransactionError> {
        self.is_stale = true;
        if committed && (is_in_doubt || error.code() == Some(ErrorCode::UnknownServerError)) {
            // The commit may still take effect; the next InitProducerId waits for the transaction to complete.
            self.identity = None;
            return Err(TransactionError::Unknown(error));
        }
        match error.code() {
            // There was no transaction to abort.
            Some(ErrorCode::InvalidTxnState) if !committed => Ok(()),
            Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch) => Err(self.fenced()),
            _ => {
                if is_in_doubt {
                    // The abort may have advanced the epoch.
                    self.identity = None;
                }
                Err(TransactionError::Rejected(error))
            }
        }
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
            self.coordinator.call(request, i16::MAX, code).await.map_err(TransactionError::Rejected)?;
        self.check(response.error_code)
    }

    /// Sends TxnOffsetCommit. The group coordinator holds the offsets as pending until the transaction ends.
    async fn commit_offsets(
        &self,
        group: &Group,
        member: &ConsumerGroupMetadata,
        offsets: &BTreeMap<TopicPartition, Committed>,
        topic_ids: &BTreeMap<TopicName, Uuid>,
    ) -> Result<(), TransactionError> {
        let Some(identity) = self.identity else { return Err(self.fenced()) };
        let has_ids = offsets.keys().all(|one| topic_ids.get(&one.topic).is_some_and(|id| !id.is_zero()));
        let version_max = if !self.is_implicit {
            self.add_offsets(identity, group.id()).await?;
            COMMIT_EXPLICIT_MAX
        } else if has_ids {
            i16::MAX
        } else {
            COMMIT_NAMES_MAX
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
        let id_of = |topic| topic_ids.get(topic).copied().unwrap_or_default();
        let named: Vec<_> =
            offsets.keys().map(|it| (it.topic.as_str(), it.partition, id_of(&it.topic))).collect();
        let coordinator = group.coordinator.through(self.coordinator.cluster().clone());
        let response = coordinator.call_about(&named, request, version_max, first_error).await;
        let response = response.map_err(TransactionError::Rejected)?;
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
                // The group has expired, or was deleted, while this member was away.
                code @ ErrorCode::GroupIdNotFound if member.is_member() => {
                    TransactionError::Rebalanced { group: group.to_owned(), code }
                }
                _ => TransactionError::Rejected(error.into()),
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
    leading_code(response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code))
}

/// These methods do nothing unless [`ProducerOptions::transactional_id`] is set.
impl Producer {
    /// Begins a transaction. This sends requests only for the first transaction, after a failure, and to renew the
    /// transactional id after a pause. A renewal fails with [`TransactionError::Fenced`] if another producer has taken
    /// the id. A transaction that is still empty may be begun again.
    pub async fn begin(&mut self) -> Result<(), TransactionError> {
        let Some(transactions) = &mut self.transactions else { return Ok(()) };
        let identity = transactions.identity().await?;
        transactions.offsets.clear();
        let adder = PartitionAdder { coordinator: transactions.coordinator.clone() };
        let adder = (!transactions.is_implicit).then_some(adder);
        self.send_event(Event::Begin { identity, adder });
        Ok(())
    }

    /// Adds a consumer group's offsets to the transaction, like Kafka's `sendOffsetsToTransaction`. `topic_ids` has the
    /// ids of the topics that they belong to, if known.
    ///
    /// Fails with [`TransactionError::Rebalanced`] if the member is stale. After any error, the transaction must be
    /// aborted.
    pub async fn commit_offsets(
        &mut self,
        group: &Group,
        member: &ConsumerGroupMetadata,
        offsets: &BTreeMap<TopicPartition, Committed>,
        topic_ids: &BTreeMap<TopicName, Uuid>,
    ) -> Result<(), TransactionError> {
        let Some(transactions) = &mut self.transactions else { return Ok(()) };
        transactions.offsets.push(PendingOffsets {
            group: group.clone(),
            offsets: offsets.clone(),
            topic_ids: topic_ids.clone(),
        });
        let _turn = group.begin_commit(offsets).await;
        transactions.commit_offsets(group, member, offsets, topic_ids).await
    }

    /// Flushes all records and commits the transaction. After any error other than [`TransactionError::Unknown`],
    /// nothing was committed.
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
        if flushed.is_known || !transactions.offsets.is_empty() {
            transactions.end(&transactions.coordinator.clone(), true).await?;
        }
        for PendingOffsets { group, offsets, topic_ids } in &transactions.offsets {
            for (partition, committed) in offsets {
                group.remember(partition, committed, topic_ids);
            }
        }
        Ok(())
    }

    /// Aborts the transaction and discards unsent records. Even if this fails, nothing is committed.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        self.send_event(Event::AbortTransaction);
        self.send_open();
        let flushed = self.flushed().await;
        let Some(transactions) = &mut self.transactions else { return Ok(()) };
        if !flushed.is_known && transactions.offsets.is_empty() {
            return Ok(());
        }
        // Without a per-transaction epoch, the next transaction would continue after sequence numbers that may be
        // missing.
        transactions.is_stale |= !transactions.is_implicit;
        transactions.end(&transactions.coordinator_within(ABORT_TIMEOUT), false).await
    }

    /// Renews the transactional id if that is due. The transaction must be empty. Once an id has expired, a producer that was
    /// fenced could take it back.
    pub async fn renew_while_idle(&mut self) {
        let Some(transactions) = self.transactions.as_mut().filter(|it| it.identity.is_some()) else {
            return;
        };
        let now_ms = transactions.now_ms();
        if [transactions.used_ms, transactions.idle_renewal_ms]
            .iter()
            .any(|ms| now_ms.abs_diff(*ms) < IDLE_RENEWAL_INTERVAL_MS)
        {
            return;
        }
        transactions.idle_renewal_ms = now_ms;
        let cluster = self.cluster.clone();
        // The renewal before the next record reports an error that lasts.
        tokio::select! {
        _ = self.begin() => {}
        () = cluster.clock().wait(IDLE_RENEWAL_TIMEOUT) => {}
        }
    }

    /// Whether [`Producer::begin`] would renew the transactional id. A coordinator forgets an id that is unused for
    /// `transactional.id.expiration.ms`.
    pub fn needs_renewal(&self) -> bool {
        self.transactions.as_ref().is_some_and(Transactions::needs_renewal)
    }

    /// Forgets the producer id, so that the next transaction fences whichever producer has the transactional id.
    pub fn take_over(&mut self) {
        if let Some(transactions) = &mut self.transactions {
            transactions.identity = None;
        }
    }
}

#[cfg(test)]
mod tests;
