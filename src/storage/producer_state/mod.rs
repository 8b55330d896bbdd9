//! The state of the idempotent and transactional producers of a log: epoch, last five batches and open transaction.
//!
//! [`ProducerStateManager::check`] validates an append without changing anything. [`ProducerStateManager::update`]
//! applies a batch that is in the log, on a leader, on a follower and during recovery. A completed transaction stays
//! unstable until its marker is below the high watermark.

mod expiry;
mod rejected;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use klamm_record::{BatchHeader, BatchRef, ControlKey, ControlType, DecompressionLimits, EndMarker, Scratch};
use klamm_record::{NO_SEQUENCE, NO_TIMESTAMP, advance_sequence};
use klamm_types::{Offset, ProducerEpoch, ProducerId};

use self::expiry::Loading;
use self::rejected::RejectedBatches;
use super::error::AppendError;
use super::transaction_index::AbortedTransaction;
use super::verifications::{VerificationGuard, VerificationRequest, Verifications};

/// How many recent batches per producer are retained to detect duplicates.
pub(super) const BATCHES_MAX: usize = 5;
/// How long a producer may still retry a batch: five times the Java client's `delivery.timeout.ms`, and twice librdkafka's.
const RETRY_WINDOW_MS: i64 = 600_000;
const NO_COORDINATOR_EPOCH: i32 = -1;

/// The source of an append, which determines what is validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A producer: sequence numbers and epochs are checked, and duplicates detected.
    Client,
    /// A coordinator on this broker: only epochs are checked.
    Coordinator,
    /// A transaction marker. From transaction version 2 on, its epoch must be higher than the producer's last one
    /// (KIP-890).
    TransactionMarker {
        /// 0, 1 or 2.
        transaction_version: i16,
    },
    /// The KRaft leader, which has no producer id.
    Quorum,
}

/// A commit or abort marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    is_abort: bool,
    coordinator_epoch: i32,
    timestamp_ms: i64,
}

impl Marker {
    /// Returns `None` if the batch has no marker: it was compacted away, or is a KRaft control batch.
    pub fn read(batch: &BatchRef<'_>) -> Option<Self> {
        if !batch.header.is_control() {
            return None;
        }
        let mut scratch = Scratch::new();
        let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).ok()?;
        let record = records.next()?.ok()?;
        let is_abort = match ControlKey::parse(record.key?)?.kind {
            ControlType::Abort => true,
            ControlType::Commit => false,
            _ => return None,
        };
        let EndMarker { coordinator_epoch } = EndMarker::parse(record.value?)?;
        Some(Self { is_abort, coordinator_epoch, timestamp_ms: record.timestamp_ms })
    }

    pub(super) fn is_abort(&self) -> bool {
        self.is_abort
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchMetadata {
    last_sequence: i32,
    last_offset: Offset,
    offset_delta: i32,
    timestamp_ms: i64,
}

impl BatchMetadata {
    pub(super) fn of(header: &BatchHeader) -> Self {
        Self {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp_ms: header.max_timestamp_ms,
        }
    }

    fn base_offset(&self) -> Offset {
        self.last_offset + -i64::from(self.offset_delta)
    }

    fn first_sequence(&self) -> i32 {
        // Sequence numbers wrap from i32::MAX to 0.
        advance_sequence(self.last_sequence, -self.offset_delta)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Producer {
    epoch: ProducerEpoch,
    /// Oldest first; of the current epoch only.
    batches: [Option<BatchMetadata>; BATCHES_MAX],
    last_timestamp_ms: i64,
    coordinator_epoch: i32,
    transaction_first_offset: Option<Offset>,
    /// Loaded from a snapshot, so the log may have recent batches that are not in `batches`.
    is_from_snapshot: bool,
}

impl Producer {
    fn new(epoch: ProducerEpoch) -> Self {
        Self {
            epoch,
            batches: [None; BATCHES_MAX],
            last_timestamp_ms: NO_TIMESTAMP,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            transaction_first_offset: None,
            is_from_snapshot: false,
        }
    }

    fn last_batch(&self) -> Option<&BatchMetadata> {
        self.batches.iter().rev().flatten().next()
    }

    fn set_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches = [None; BATCHES_MAX];
            self.is_from_snapshot = false;
        }
    }

    fn push(&mut self, batch: BatchMetadata) {
        match self.batches.iter().position(Option::is_none) {
            Some(free) => self.batches[free] = Some(batch),
            None => {
                self.batches.rotate_left(1);
                self.batches[BATCHES_MAX - 1] = Some(batch);
            }
        }
    }

    fn is_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        self.transaction_first_offset.is_none()
            && now_ms.saturating_sub(self.last_timestamp_ms) >= expiration_ms
    }
}

/// The original of a duplicate batch, for the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Duplicate {
    pub base_offset: Offset,
    pub last_offset: Offset,
    /// Its max timestamp.
    pub timestamp_ms: i64,
}

/// A producer as DescribeProducers lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: ProducerId,
    pub epoch: ProducerEpoch,
    /// Of its last batch, or -1.
    pub last_sequence: i32,
    /// Of its last batch; `None` if only a marker is known.
    pub last_data_offset: Option<Offset>,
    /// Of its last batch or marker, or -1.
    pub last_timestamp_ms: i64,
    /// Of its last marker, or -1.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction.
    pub transaction_first_offset: Option<Offset>,
}

#[derive(Debug, Default)]
pub(super) struct ProducerStateManager {
    producers: BTreeMap<ProducerId, Box<Producer>>,
    /// Open transactions by first offset.
    ongoing: BTreeMap<Offset, ProducerId>,
    /// Completed transactions above the high watermark: first offset to marker offset.
    unreplicated: BTreeMap<Offset, Offset>,
    verifications: Verifications,
    loading: Option<Loading>,
    /// The end offset at some recent times, oldest first.
    end_times: VecDeque<(i64, Offset)>,
    rejected: RejectedBatches,
    snapshots: BTreeSet<Offset>,
    /// The unsynced snapshots since the last regular one, oldest first. They are only for readers of the files.
    interim_snapshots: Vec<Offset>,
    /// The state covers all batches before this offset.
    end_offset: Offset,
    last_snapshot_offset: Offset,
    /// Where the log stopped being a copy. The producers of the batches before it are forgotten there.
    forget_offset: Option<Offset>,
}

impl ProducerStateManager {
    /// An empty state, with the offsets of the snapshots on disk.
    pub(super) fn new(snapshots: BTreeSet<Offset>) -> Self {
        Self { snapshots, ..Self::default() }
    }

    pub(super) fn end_offset(&self) -> Offset {
        self.end_offset
    }

    pub(super) fn set_end_offset(&mut self, offset: Offset) {
        if self.forget_offset.is_some_and(|at| (self.end_offset..=offset).contains(&at)) {
            self.producers.retain(|_, producer| producer.transaction_first_offset.is_some());
        }
        self.end_offset = offset;
    }

    /// A negative offset sets none.
    pub(super) fn set_forget_offset(&mut self, offset: Offset) {
        self.forget_offset = Some(offset).filter(|offset| offset.0 >= 0);
        self.set_end_offset(self.end_offset);
    }

    /// By first offset.
    pub(super) fn open_transactions(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.ongoing.iter().map(|(first, producer_id)| (*first, *producer_id))
    }

    pub(super) fn snapshots(&self) -> &BTreeSet<Offset> {
        &self.snapshots
    }

    /// Finds `header` among the producer's last five batches.
    pub(super) fn duplicate(&self, header: &BatchHeader) -> Option<Duplicate> {
        let producer = self.producers.get(&header.producer_id)?;
        if producer.epoch != header.producer_epoch {
            return None;
        }
        let repeats = |batch: &&BatchMetadata| {
            batch.first_sequence() == header.base_sequence && batch.last_sequence == header.last_sequence()
        };
        producer.batches.iter().flatten().find(repeats).map(|batch| Duplicate {
            base_offset: batch.base_offset(),
            last_offset: batch.last_offset,
            timestamp_ms: batch.timestamp_ms,
        })
    }

    /// The offset before which the log may have unloaded batches of this producer epoch; `None` if its history is
    /// complete.
    pub(super) fn unloaded_history_end(&self, header: &BatchHeader) -> Option<Offset> {
        let producer = self.producers.get(&header.producer_id)?;
        let is_open = producer.is_from_snapshot && producer.epoch == header.producer_epoch;
        let oldest = producer.batches[0].map_or(self.end_offset, |batch| batch.base_offset());
        is_open.then_some(oldest)
    }

    /// Adds batches that precede the known ones in the log.
    pub(super) fn restore_batches(
        &mut self,
        producer_id: ProducerId,
        earlier: impl IntoIterator<Item = BatchMetadata>,
    ) {
        let Some(producer) = self.producers.get_mut(&producer_id) else { return };
        let known = std::mem::replace(&mut producer.batches, [None; BATCHES_MAX]);
        earlier.into_iter().chain(known.into_iter().flatten()).for_each(|batch| producer.push(batch));
        producer.is_from_snapshot = false;
    }

    /// Whether the batch has a producer that has no state here.
    pub(super) fn is_unknown(&self, header: &BatchHeader) -> bool {
        header.has_producer() && !self.producers.contains_key(&header.producer_id)
    }

    pub(super) fn expect_retry(&mut self, header: &BatchHeader, now_ms: i64) {
        if self.is_unknown(header) {
            self.rejected.add(header, now_ms);
        }
    }

    /// Validates a batch before a leader appends it.
    pub(super) fn check(
        &self,
        header: &BatchHeader,
        marker: Option<&Marker>,
        origin: AppendOrigin,
    ) -> Result<(), AppendError> {
        let known = self.producers.get(&header.producer_id);
        if let Some(producer) = known {
            check_epoch(header, producer, origin)?;
            if let Some(marker) = marker {
                return check_coordinator(header, marker, producer);
            }
        }
        let last = known.and_then(|producer| producer.last_batch());
        if origin == AppendOrigin::Client && self.verifications.is_ahead(header, last.is_some()) {
            return Err(out_of_order(header, last));
        }
        let Some(producer) = known else {
            if origin == AppendOrigin::Client && self.rejected.has_earlier_batch(header) {
                return Err(out_of_order(header, None));
            }
            return Ok(());
        };
        if origin == AppendOrigin::Client {
            check_sequence(header, producer)?;
        }
        match producer.transaction_first_offset {
            Some(since) if !header.is_transactional() && !header.is_control() => {
                Err(AppendError::InvalidTransactionState { producer_id: header.producer_id, since })
            }
            _ => Ok(()),
        }
    }

    /// Applies a batch that is in the log. Returns the transaction that it aborts, for the transaction index.
    pub(super) fn update(
        &mut self,
        header: &BatchHeader,
        marker: Option<&Marker>,
    ) -> Option<AbortedTransaction> {
        // Producers are forgotten before the first batch after the forget offset, and after the last one before it.
        self.set_end_offset(header.last_offset());
        let aborted = self.apply(header, marker);
        self.expire_while_loading();
        self.end_offset = header.next_offset();
        self.set_end_offset(self.end_offset);
        aborted
    }

    fn apply(&mut self, header: &BatchHeader, marker: Option<&Marker>) -> Option<AbortedTransaction> {
        if !header.has_producer() {
            return None;
        }
        self.rejected.remove(header.producer_id);
        self.verifications.update(header);
        match marker {
            Some(marker) => self.append_end_txn_marker(header, marker),
            None => {
                if !header.is_control() {
                    self.append_data_batch(header);
                }
                None
            }
        }
    }

    fn producer(&mut self, header: &BatchHeader) -> &mut Producer {
        let fresh = || Box::new(Producer::new(header.producer_epoch));
        self.producers.entry(header.producer_id).or_insert_with(fresh)
    }

    fn append_data_batch(&mut self, header: &BatchHeader) {
        let producer = self.producer(header);
        producer.set_epoch(header.producer_epoch);
        producer.push(BatchMetadata::of(header));
        producer.last_timestamp_ms = header.max_timestamp_ms;
        if header.is_transactional() && producer.transaction_first_offset.is_none() {
            producer.transaction_first_offset = Some(header.base_offset);
            self.ongoing.insert(header.base_offset, header.producer_id);
        }
    }

    fn append_end_txn_marker(&mut self, header: &BatchHeader, marker: &Marker) -> Option<AbortedTransaction> {
        let producer = self.producer(header);
        producer.set_epoch(header.producer_epoch);
        producer.coordinator_epoch = marker.coordinator_epoch;
        producer.last_timestamp_ms = marker.timestamp_ms;
        // The transaction wrote nothing to this partition.
        let first_offset = producer.transaction_first_offset.take()?;
        let last_offset = header.base_offset;
        self.ongoing.remove(&first_offset);
        self.unreplicated.insert(first_offset, last_offset);
        let next_open = self.ongoing.keys().next().copied();
        marker.is_abort.then(|| AbortedTransaction {
            producer_id: header.producer_id,
            first_offset,
            last_offset,
            last_stable_offset: next_open.unwrap_or(last_offset.next()),
        })
    }

    /// Returns `None` if the transaction already has records here.
    pub(super) fn begin_verification(
        &mut self,
        request: &VerificationRequest,
        now_ms: i64,
    ) -> Result<Option<VerificationGuard>, AppendError> {
        let is_open = self.is_open(request.producer_id, request.epoch)?;
        Ok((!is_open).then(|| self.verifications.begin(request, now_ms)))
    }

    /// Checks that the transaction has records here, or was verified with this guard.
    pub(super) fn check_verified(
        &self,
        (producer_id, epoch): (ProducerId, ProducerEpoch),
        guard: Option<VerificationGuard>,
    ) -> Result<(), AppendError> {
        let is_open = self.is_open(producer_id, epoch)?;
        if is_open || self.verifications.is_guarded_by(producer_id, guard) {
            return Ok(());
        }
        Err(AppendError::Unverified { producer_id })
    }

    fn is_open(&self, producer_id: ProducerId, epoch: ProducerEpoch) -> Result<bool, AppendError> {
        let Some(producer) = self.producers.get(&producer_id) else { return Ok(false) };
        if epoch < producer.epoch {
            return Err(AppendError::InvalidProducerEpoch { producer_id, epoch, current: producer.epoch });
        }
        Ok(producer.transaction_first_offset.is_some() && producer.epoch == epoch)
    }

    /// The first offset of the oldest open transaction, and all producers that have one; `None` if none is open.
    pub(super) fn ongoing(&self) -> Option<(Offset, BTreeSet<ProducerId>)> {
        let (first, _) = self.ongoing.first_key_value()?;
        Some((*first, self.ongoing.values().copied().collect()))
    }

    /// Treats the transactions of these producers as completed.
    pub(super) fn close_transactions(&mut self, producer_ids: &BTreeSet<ProducerId>) {
        self.ongoing.retain(|_, producer_id| !producer_ids.contains(producer_id));
        for producer_id in producer_ids {
            if let Some(producer) = self.producers.get_mut(producer_id) {
                producer.transaction_first_offset = None;
                // As after a marker: a fetch checks for aborts only if some producer has a coordinator epoch.
                producer.coordinator_epoch = producer.coordinator_epoch.max(0);
            }
        }
    }

    /// Each open transaction is its producer's current one, and began before the end.
    #[track_caller]
    pub(super) fn debug_assert_transactions(&self) {
        let is_current = |(first, id): (&Offset, &ProducerId)| {
            let known = self.producers.get(id).and_then(|producer| producer.transaction_first_offset);
            known == Some(*first) && *first < self.end_offset
        };
        debug_assert!(self.ongoing.iter().all(is_current), "stale open transactions: {:?}", self.ongoing);
    }

    /// Also visits every producer.
    #[track_caller]
    pub(super) fn debug_assert_invariants(&self) {
        self.debug_assert_transactions();
        let is_listed = |id: &ProducerId, producer: &Producer| {
            producer.transaction_first_offset.is_none_or(|first| self.ongoing.get(&first) == Some(id))
        };
        debug_assert!(
            self.producers.iter().all(|(id, producer)| is_listed(id, producer)),
            "an open transaction is not in {:?}",
            self.ongoing
        );
        debug_assert!(
            self.unreplicated.iter().all(|(first, marker)| first < marker),
            "{:?}",
            self.unreplicated
        );
    }

    /// The first offset of a transaction that is open, or whose marker is above the high watermark.
    pub(super) fn first_unstable_offset(&self) -> Option<Offset> {
        let open = self.ongoing.keys().next();
        let unreplicated = self.unreplicated.keys().next();
        open.into_iter().chain(unreplicated).min().copied()
    }

    /// Transactions whose marker is below `offset` become stable.
    pub(super) fn high_watermark_advanced(&mut self, offset: Offset) {
        self.unreplicated.retain(|_, marker| *marker >= offset);
    }

    pub(super) fn log_start_advanced(&mut self, offset: Offset) {
        self.unreplicated.retain(|_, marker| *marker >= offset);
        self.end_offset = self.end_offset.max(offset);
        self.last_snapshot_offset = self.snapshots.last().copied().unwrap_or(offset);
    }

    /// Removes the producers that were idle for `expiration_ms`.
    pub(super) fn expire(&mut self, now_ms: i64, expiration_ms: i64) -> usize {
        self.verifications.expire(now_ms, expiration_ms);
        self.rejected.expire(now_ms);
        let before = self.producers.len();
        self.producers.retain(|_, producer| !producer.is_expired(now_ms, expiration_ms));
        before - self.producers.len()
    }

    /// Marks the idempotent producers with these ids as expired, and removes those that were marked before. They stay for
    /// one more snapshot, because readers compare its entries with the batches to recognize a segment of another log.
    pub(super) fn expire_idempotent(&mut self, ids: &Range<i64>) {
        self.producers.retain(|id, producer| {
            if producer.is_transactional() {
                return true;
            }
            if ids.contains(&id.0) {
                producer.last_timestamp_ms = NO_TIMESTAMP;
                return true;
            }
            producer.last_timestamp_ms != NO_TIMESTAMP
        });
    }

    pub(super) fn active(&self) -> impl ExactSizeIterator<Item = ActiveProducer> + '_ {
        self.producers.iter().map(|(producer_id, producer)| ActiveProducer {
            producer_id: *producer_id,
            epoch: producer.epoch,
            last_sequence: producer.last_batch().map_or(NO_SEQUENCE, |batch| batch.last_sequence),
            last_data_offset: producer.last_batch().map(|batch| batch.last_offset),
            last_timestamp_ms: producer.last_timestamp_ms,
            coordinator_epoch: producer.coordinator_epoch,
            transaction_first_offset: producer.transaction_first_offset,
        })
    }

    /// Copies the in-memory state from another log with the same batches.
    pub(super) fn adopt(&mut self, other: &Self) {
        self.producers.clone_from(&other.producers);
        self.ongoing.clone_from(&other.ongoing);
        self.unreplicated.clone_from(&other.unreplicated);
        self.verifications.clone_from(&other.verifications);
        self.rejected.clone_from(&other.rejected);
        self.end_offset = other.end_offset;
    }
}

/// A producer epoch never decreases. From transaction version 2 on, a marker's epoch must be higher than the
/// producer's. An equal epoch is accepted only for a retried marker of a completed transaction (KAFKA-19999), or at the
/// maximum epoch.
fn check_epoch(header: &BatchHeader, producer: &Producer, origin: AppendOrigin) -> Result<(), AppendError> {
    let epoch = header.producer_epoch;
    let current = producer.epoch;
    let is_strict =
        matches!(origin, AppendOrigin::TransactionMarker { transaction_version } if transaction_version >= 2);
    let is_late =
        is_strict && epoch == current && epoch.0 != i16::MAX && producer.transaction_first_offset.is_some();
    if epoch < current || is_late {
        return Err(AppendError::InvalidProducerEpoch { producer_id: header.producer_id, epoch, current });
    }
    Ok(())
}

fn check_coordinator(header: &BatchHeader, marker: &Marker, producer: &Producer) -> Result<(), AppendError> {
    if producer.coordinator_epoch > marker.coordinator_epoch {
        return Err(AppendError::CoordinatorFenced {
            producer_id: header.producer_id,
            epoch: marker.coordinator_epoch,
            current: producer.coordinator_epoch,
        });
    }
    Ok(())
}

/// A new epoch starts at sequence 0. Within an epoch, sequence numbers are consecutive.
fn check_sequence(header: &BatchHeader, producer: &Producer) -> Result<(), AppendError> {
    let sequence = header.base_sequence;
    let last = producer.last_batch().map(|batch| batch.last_sequence);
    let fits = if header.producer_epoch == producer.epoch {
        sequence == advance_sequence(last.unwrap_or(NO_SEQUENCE), 1)
    } else {
        sequence == 0
    };
    if fits { Ok(()) } else { Err(out_of_order(header, producer.last_batch())) }
}

fn out_of_order(header: &BatchHeader, last: Option<&BatchMetadata>) -> AppendError {
    AppendError::OutOfOrderSequence {
        producer_id: header.producer_id,
        sequence: header.base_sequence,
        last_sequence: last.map(|batch| batch.last_sequence),
    }
}
