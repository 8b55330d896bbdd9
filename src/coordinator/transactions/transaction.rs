//! The state of a transactional id (Kafka's TransactionMetadata). All of it is in its record, so a reload loses
//! nothing.

use std::collections::BTreeSet;

use klamm_protocol::Str;
use klamm_protocol::messages::transaction_log_value::{PartitionsSchema, TransactionLogValue};

/// No producer id, or none yet.
pub(super) const NO_ID: i64 = -1;
/// The last epoch that a producer is given; the one after it is reserved for fencing.
pub(super) const LAST_EPOCH: i16 = i16::MAX - 1;
/// The transaction version that bumps the epoch after every transaction (KIP-890).
pub(super) const TRANSACTION_V2: i16 = 2;

/// A topic name and a partition.
pub type Partition = (Str, i32);

/// The discriminants are those of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum Status {
    #[default]
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl Status {
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    pub fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|status| *status as i8 == id)
    }

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether markers are in flight.
    pub fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// A transactional id and its last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub producer_id: i64,
    /// For a prepared transaction, the epoch that its markers carry.
    pub producer_epoch: i16,
    /// The producer id before the last change.
    pub previous_producer_id: i64,
    /// The producer id after this transaction, if the epochs are exhausted.
    pub next_producer_id: i64,
    /// `i32::MAX` in a two-phase commit.
    pub timeout_ms: i32,
    pub status: Status,
    pub partitions: BTreeSet<Partition>,
    pub last_update_ms: i64,
    /// When its first partition was added, or -1.
    pub start_ms: i64,
    /// The transaction version that the client used: 0 or 2.
    pub client_version: i16,
    /// The producer bumped its own epoch to reach this one, so its request may be retried.
    ///
    /// Stored as an empty partition list instead of null. Kafka ignores both in the Empty state.
    pub is_continued: bool,
}

impl Transaction {
    /// `None` if the status is invalid.
    pub fn from_value(value: &TransactionLogValue) -> Option<Self> {
        let status = Status::from_id(value.transaction_status)?;
        let listed = value.transaction_partitions.as_deref().unwrap_or_default();
        let partitions = listed.iter().flat_map(|topic| {
            let name = topic.topic.detached();
            topic.partition_ids.iter().map(move |partition| (name.clone(), *partition))
        });
        Some(Self {
            producer_id: value.producer_id,
            producer_epoch: value.producer_epoch,
            previous_producer_id: value.previous_producer_id,
            next_producer_id: value.next_producer_id,
            timeout_ms: value.transaction_timeout_ms,
            status,
            partitions: if status == Status::Empty { BTreeSet::new() } else { partitions.collect() },
            last_update_ms: value.transaction_last_update_timestamp_ms,
            start_ms: value.transaction_start_timestamp_ms,
            client_version: value.client_transaction_version,
            is_continued: status == Status::Empty && value.transaction_partitions.is_some(),
        })
    }

    pub fn to_value(&self) -> TransactionLogValue {
        let mut topics: Vec<PartitionsSchema> = Vec::new();
        for (topic, partition) in &self.partitions {
            match topics.last_mut() {
                Some(last) if last.topic == *topic => last.partition_ids.push(*partition),
                _ => topics.push(PartitionsSchema {
                    topic: topic.clone(),
                    partition_ids: vec![*partition],
                    ..PartitionsSchema::default()
                }),
            }
        }
        TransactionLogValue {
            producer_id: self.producer_id,
            previous_producer_id: self.previous_producer_id,
            next_producer_id: self.next_producer_id,
            producer_epoch: self.producer_epoch,
            transaction_timeout_ms: self.timeout_ms,
            transaction_status: self.status as i8,
            transaction_partitions: (self.status != Status::Empty || self.is_continued).then_some(topics),
            transaction_last_update_timestamp_ms: self.last_update_ms,
            transaction_start_timestamp_ms: self.start_ms,
            client_transaction_version: self.client_version,
            ..TransactionLogValue::default()
        }
    }

    /// The producer id and epoch of the request that led to this state. A request that carries them is a retry.
    pub(super) fn retry_identity(&self) -> Option<(i64, i16)> {
        let is_continued = match self.status {
            Status::Empty => self.is_continued,
            Status::CompleteCommit | Status::CompleteAbort => self.client_version >= TRANSACTION_V2,
            Status::Ongoing | Status::PrepareCommit | Status::PrepareAbort => false,
        };
        match self.producer_epoch {
            _ if !is_continued => None,
            0 if self.previous_producer_id == self.producer_id => None,
            0 => (self.previous_producer_id != NO_ID).then_some((self.previous_producer_id, LAST_EPOCH)),
            epoch => Some((self.producer_id, epoch - 1)),
        }
    }

    /// Whether the producer id must be rotated instead of bumping the epoch.
    pub(super) fn is_exhausted(&self) -> bool {
        self.producer_epoch >= LAST_EPOCH
    }

    /// When the transaction times out, on the wall clock.
    pub(super) fn due_ms(&self) -> Option<i64> {
        (self.status == Status::Ongoing && self.timeout_ms != i32::MAX)
            .then(|| self.start_ms.saturating_add(i64::from(self.timeout_ms)).saturating_add(1))
    }

    /// The CompleteCommit or CompleteAbort state that follows once every partition has its marker.
    pub(super) fn completed(&self, now_ms: i64) -> Self {
        let rotates = self.client_version >= TRANSACTION_V2 && self.next_producer_id != NO_ID;
        Self {
            producer_id: if rotates { self.next_producer_id } else { self.producer_id },
            producer_epoch: if rotates { 0 } else { self.producer_epoch },
            previous_producer_id: self.producer_id,
            next_producer_id: NO_ID,
            status: match self.status {
                Status::PrepareCommit => Status::CompleteCommit,
                _ => Status::CompleteAbort,
            },
            partitions: BTreeSet::new(),
            last_update_ms: now_ms,
            ..self.clone()
        }
    }
}
