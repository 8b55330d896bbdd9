//! Finds the aborted transactions for a read_committed fetch, and verifies the `.txnindex` files against the markers in
//! the log.
//!
//! A segment without aborts has no `.txnindex`, so a lost file would go unnoticed and its aborted records would be
//! served as committed. In logs with transactions, the batch headers written by an earlier process are therefore
//! scanned once, when they are first fetched.
//!
//! That scan also meets the losses that may have destroyed a marker. The records of such a transaction are served as
//! aborted, unless they are proven to be committed.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::ops::Range;

use klamm_record::BatchRef;
use klamm_types::{Offset, ProducerId};

use super::Log;
use crate::damage::{Damage, DamageKind};
use crate::error::StorageError;
use crate::fillers::MARKER_BYTES;
use crate::log_files::Suffix;
use crate::outcomes::{InterruptedTransaction, TransactionOutcome, TransactionOutcomes};
use crate::recovery::{is_loss, visit_batches};
use crate::scan::{ScannedBatch, Scanner};
use crate::source::PartitionFiles;
use crate::transaction_index::AbortedTransaction;

/// How far past a fetch to scan for the markers of its transactions. The log's lock is held during the scan.
const SCAN_AHEAD_BYTES: u64 = 16 << 20;

/// The offsets for which the transaction indexes have been verified.
#[derive(Debug, Default)]
pub(super) struct AbortChecks {
    /// This process indexed everything from this offset on.
    opened_at: Offset,
    /// A half-open range.
    confirmed: Cell<(Offset, Offset)>,
    /// The base offset of the last segment that was found to reach the next one.
    complete_segment: Cell<Option<Offset>>,
    /// Set once a scan has met a loss.
    interruptions: RefCell<Option<Box<Interruptions>>>,
}

#[derive(Debug, Default)]
struct Interruptions {
    /// The offsets whose losses are known.
    examined: Vec<Range<Offset>>,
    transactions: Vec<InterruptedTransaction>,
}

impl AbortChecks {
    pub(super) fn below(opened_at: Offset) -> Self {
        Self { opened_at, ..Self::default() }
    }
}

struct CompletedTransaction {
    producer: ProducerId,
    /// The offset of its first batch seen by the scan.
    offset: Offset,
    marker: Offset,
    is_aborted: bool,
}

/// A scan for the transactions that have a batch before `to`.
struct TransactionScan<'a> {
    to: Offset,
    /// The scan ignores their batches.
    interrupted: &'a [InterruptedTransaction],
    /// The first offset that was seen of each open transaction.
    open: HashMap<ProducerId, Offset>,
    ended: Vec<CompletedTransaction>,
    /// The number of open transactions that began before `to`.
    awaited: usize,
    bytes_ahead: u64,
    next: Offset,
    /// Where the segment's next batch must start.
    position: Option<u64>,
    /// The last offset at which a marker of an open transaction may be lost.
    loss: Option<Offset>,
}

impl TransactionScan<'_> {
    fn is_done(&self) -> bool {
        self.next >= self.to && (self.awaited == 0 || self.bytes_ahead >= SCAN_AHEAD_BYTES)
    }

    fn note_loss(&mut self) {
        if !self.open.is_empty() {
            self.loss = Some(self.next);
        }
    }

    fn visit(&mut self, scanner: &mut Scanner<'_>, batch: &ScannedBatch) -> io::Result<()> {
        let is_after_invalid_bytes =
            self.position.replace(batch.end()).is_some_and(|at| at != batch.position);
        let may_be_marker =
            batch.size == MARKER_BYTES as u64 || batch.header.is_some_and(|it| it.is_control());
        let is_corrupt =
            may_be_marker && !self.open.is_empty() && batch.check_crc(scanner.bytes(batch)?).is_err();
        if is_after_invalid_bytes || is_corrupt {
            self.note_loss();
        }
        self.bytes_ahead += if batch.base_offset >= self.to { batch.size } else { 0 };
        self.next = batch.last_offset.next();
        // Compaction may leave an empty transactional batch without its marker.
        let header =
            batch.header.filter(|it| it.is_transactional() && it.has_or_had_records() && !is_corrupt);
        let Some(header) = header else { return Ok(()) };
        let producer = header.producer_id;
        let offset = header.base_offset;
        if self.interrupted.iter().any(|it| it.producer_id == producer && it.offsets.contains(&offset)) {
            return Ok(());
        }
        if !header.is_control() {
            self.awaited += usize::from(!self.open.contains_key(&producer) && offset < self.to);
            self.open.entry(producer).or_insert(offset);
        } else if let Some(first) = self.open.remove(&producer) {
            self.awaited -= usize::from(first < self.to);
            let is_aborted = BatchRef { header, bytes: scanner.bytes(batch)? }.is_abort_marker();
            self.ended.push(CompletedTransaction { producer, offset: first, marker: offset, is_aborted });
        }
        Ok(())
    }

    /// The offset below which the scan is complete.
    fn complete_to(&self) -> Offset {
        let first_open = self.open.values().copied().min().filter(|_| self.awaited == 0);
        first_open.unwrap_or(self.next).max(self.to)
    }
}

impl Log {
    /// The aborted transactions that overlap `from..to`.
    ///
    /// # Errors
    /// An I/O error, or a `.txnindex` that is corrupt or contradicts the log.
    pub fn aborted_transactions(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        self.confirm_aborts(from, to.min(self.aborts.opened_at))?;
        self.known_aborts(from, to)
    }

    /// Like [`Log::aborted_transactions`], but scans nothing.
    pub(super) fn known_aborts(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let interruptions = self.aborts.interruptions.borrow();
        if interruptions.is_none() && self.losses.is_none() {
            return self.indexed_aborts(from, to);
        }
        // A consumer skips a producer's records up to its abort marker, so it must not hear of one before a gap.
        let slot = self.segment_slot(from);
        let is_in_gap = self.segments[slot].find(&self.location, from)?.is_none();
        let from = self.segments.get(slot + 1).filter(|_| is_in_gap).map_or(from, |next| next.base);
        let mut found = self.indexed_aborts(from, to)?;
        let interrupted = interruptions.iter().flat_map(|known| &known.transactions);
        let withheld = interrupted.filter(|it| it.outcome != TransactionOutcome::Committed).map(|it| {
            let Range { start, end } = it.offsets;
            let producer_id = it.producer_id;
            AbortedTransaction {
                producer_id,
                first_offset: start,
                last_offset: end.previous(),
                last_stable_offset: start,
            }
        });
        let of_missing_segments = self.losses.iter().flat_map(|losses| &losses.aborted).copied();
        for aborted in of_missing_segments.chain(withheld) {
            let covers = |it: &AbortedTransaction| {
                it.producer_id == aborted.producer_id
                    && it.first_offset <= aborted.first_offset
                    && it.last_offset >= aborted.last_offset
            };
            if aborted.first_offset < to && aborted.last_offset >= from && !found.iter().any(covers) {
                found.push(aborted);
            }
        }
        found.sort_by_key(|aborted| aborted.last_offset);
        Ok(found)
    }

    /// Checks that a read from `from` does not skip a loss that has interrupted a transaction. This log withholds its
    /// records, but in a copy the producer's next marker would decide them.
    ///
    /// # Errors
    /// An I/O error, or such a transaction, if it has a batch in the last [`SCAN_AHEAD_BYTES`] before the loss.
    pub fn check_no_lost_marker(&self, from: Offset) -> Result<(), StorageError> {
        if from < self.local_log_start_offset() || !self.is_before_loss(from)? {
            return Ok(());
        }
        let slot = self.segment_slot(from);
        if self.segments[slot].find(&self.location, from)?.is_some() {
            return Ok(());
        }
        let mut first = slot;
        let mut bytes = self.segments[slot].size;
        while first > 0 && bytes < SCAN_AHEAD_BYTES {
            first -= 1;
            bytes += self.segments[first].size;
        }
        let is_open_at_loss = |it: &InterruptedTransaction| {
            (self.log_start_offset.next()..=from).contains(&it.offsets.end)
                && it.next_batch.is_none_or(|next| next > from)
        };
        if !self.examine_losses(self.segments[first].base, from)?.iter().any(is_open_at_loss) {
            return Ok(());
        }
        let why = "a transaction's marker may be lost, so backups and mirrors stop here";
        let lost = from..self.segments[slot + 1].base;
        Err(self.damage(DamageKind::Missing, lost, why).into())
    }

    /// Called before the log is truncated to `offset`.
    pub(super) fn forget_interruptions_from(&mut self, offset: Offset) {
        self.aborts = AbortChecks::below(self.aborts.opened_at.min(offset));
        if let Some(losses) = &mut self.losses {
            losses.aborted.retain(|aborted| aborted.last_offset.next() < offset);
        }
    }

    fn indexed_aborts(&self, from: Offset, to: Offset) -> Result<Vec<AbortedTransaction>, StorageError> {
        let mut found = Vec::new();
        for segment in &self.segments[self.segment_slot(from)..] {
            let entries = segment.transactions(&self.location)?.entries();
            // Binary search: this runs for every read_committed fetch, and a million entries may precede `from`.
            let begin = entries.partition_point(|aborted| aborted.last_offset < from);
            for aborted in &entries[begin..] {
                if aborted.first_offset < to {
                    found.push(*aborted);
                }
                // When this one was aborted, no transaction that starts before `to` was still open.
                if aborted.stable_below() >= to {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }

    fn confirm_aborts(&self, from: Offset, to: Offset) -> Result<(), StorageError> {
        let (begin, end) = self.aborts.confirmed.get();
        let (begin, from) = if (begin..=end).contains(&from) { (begin, end) } else { (from, from) };
        if from >= to || !(self.has_transactions_at(from)? || self.is_before_loss(from)?) {
            return Ok(());
        }
        let confirmed_to = self.compare_aborts(from, to)?;
        self.aborts.confirmed.set((begin, confirmed_to));
        Ok(())
    }

    /// The offset below which the transaction indexes were written by an earlier process, and may have been lost since.
    pub(super) fn aborts_unconfirmed_to(&self) -> Offset {
        self.aborts.opened_at
    }

    /// Checks the transaction indexes against the markers of the transactions in `from..to`. Returns the offset below
    /// which they agree.
    pub(crate) fn compare_aborts(&self, from: Offset, to: Offset) -> Result<Offset, StorageError> {
        let (ended, confirmed_to) = self.transactions_from(from, to)?;
        let mut indexed: HashMap<ProducerId, Vec<AbortedTransaction>> = HashMap::new();
        let last = ended.iter().map(|one| one.offset.next()).max().unwrap_or(from);
        for aborted in self.indexed_aborts(from, last)? {
            indexed.entry(aborted.producer_id).or_default().push(aborted);
        }
        for transaction in &ended {
            let own = indexed.get(&transaction.producer).map_or(&[][..], Vec::as_slice);
            let entry = own.get(own.partition_point(|entry| entry.last_offset < transaction.offset));
            if entry.is_some_and(|entry| entry.first_offset <= transaction.offset) != transaction.is_aborted {
                return Err(self.contradiction(transaction).into());
            }
        }
        Ok(confirmed_to)
    }

    /// Whether a known producer has written a marker, or the batch at `offset` is transactional.
    fn has_transactions_at(&self, offset: Offset) -> Result<bool, StorageError> {
        let first = self.segments[self.segment_slot(offset)].find(&self.location, offset)?;
        let is_transactional = first.and_then(|first| first.header).is_some_and(|it| it.is_transactional());
        Ok(is_transactional || self.active_producers().any(|producer| producer.coordinator_epoch >= 0))
    }

    /// Whether offsets are lost after the segment of `offset`. The producers of its transactions may have expired.
    fn is_before_loss(&self, offset: Offset) -> Result<bool, StorageError> {
        let slot = self.segment_slot(offset);
        let (segment, Some(next)) = (&self.segments[slot], self.segments.get(slot + 1)) else {
            return Ok(false);
        };
        if self.aborts.complete_segment.get() == Some(segment.base) {
            return Ok(false);
        }
        let end = segment.end_offset(&self.location)?;
        let is_lost = self.is_lost(&(end..next.base));
        self.aborts.complete_segment.set((!is_lost).then_some(segment.base));
        Ok(is_lost)
    }

    /// Scans for the transactions that end at or after `from`, up to the last one with a batch before `to`. Also
    /// returns the offset below which the scan is complete.
    fn transactions_from(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<(Vec<CompletedTransaction>, Offset), StorageError> {
        let interrupted;
        let mut scan = self.scan_transactions(from, to, &[])?;
        if let Some(loss) = scan.loss {
            interrupted = self.examine_losses(from, loss)?;
            scan = self.scan_transactions(from, to, &interrupted)?;
        }
        let complete_to = scan.complete_to();
        Ok((scan.ended, complete_to))
    }

    fn scan_transactions<'a>(
        &self,
        from: Offset,
        to: Offset,
        interrupted: &'a [InterruptedTransaction],
    ) -> Result<TransactionScan<'a>, StorageError> {
        let open = HashMap::new();
        let ended = Vec::new();
        let mut scan = TransactionScan {
            to,
            interrupted,
            open,
            ended,
            awaited: 0,
            bytes_ahead: 0,
            next: from,
            position: None,
            loss: None,
        };
        for slot in self.segment_slot(from)..self.segments.len() {
            visit_batches(
                &self.location,
                &self.segments[slot..=slot],
                from..self.log_end_offset,
                |scanner, batch| scan.visit(scanner, batch).map(|()| !scan.is_done()),
            )?;
            if scan.is_done() {
                break;
            }
            let has_invalid_tail = scan.position.replace(0).is_some_and(|at| at != self.segments[slot].size);
            let gap = self.segments.get(slot + 1).map(|next| scan.next..next.base);
            if has_invalid_tail || gap.is_some_and(|gap| self.is_lost(&gap)) {
                scan.note_loss();
            }
        }
        Ok(scan)
    }

    /// Whether segments are missing in this gap between two others.
    pub(super) fn is_lost(&self, gap: &Range<Offset>) -> bool {
        let mut orphans = self.losses.iter().flat_map(|losses| &losses.orphans);
        is_loss(&self.location, &self.options, self.cleaner_point, gap)
            || orphans.any(|base| gap.contains(base))
    }

    /// The interrupted transactions, including those from `from` up to the loss at `loss`. Reads their segments and the
    /// next one, once.
    fn examine_losses(
        &self,
        from: Offset,
        loss: Offset,
    ) -> Result<Vec<InterruptedTransaction>, StorageError> {
        let mut known = self.aborts.interruptions.borrow_mut();
        let known = known.get_or_insert_default();
        if known.examined.iter().any(|examined| examined.contains(&from) && examined.contains(&loss)) {
            return Ok(known.transactions.clone());
        }
        let base_of = |slot: usize| self.segments.get(slot).map_or(Offset(i64::MAX), |segment| segment.base);
        let start = base_of(self.segment_slot(from));
        let last = self.segment_slot(loss);
        let offsets = start..base_of(last + 2);
        let outcomes = TransactionOutcomes::of_log(
            &PartitionFiles::at(&self.location),
            offsets,
            self.log_end_offset,
            |gap| self.is_lost(gap),
        )?;
        let examined = start..base_of(last + 1);
        for transaction in outcomes.interrupted().iter().filter(|it| it.offsets.end <= examined.end) {
            if known.transactions.contains(transaction) {
                continue;
            }
            if transaction.outcome == TransactionOutcome::Unknown {
                let why = format!("{}, so its records are withheld", transaction.describe_unknown());
                tracing::error!("{}", self.damage(DamageKind::Corrupt, loss..loss, why));
            }
            known.transactions.push(transaction.clone());
        }
        known.examined.push(examined);
        Ok(known.transactions.clone())
    }

    fn contradiction(&self, transaction: &CompletedTransaction) -> Damage {
        let CompletedTransaction { producer, offset, marker, is_aborted } = *transaction;
        let (fate, entry) =
            if is_aborted { ("aborted", "lacks it") } else { ("committed", "has it as aborted") };
        let why = format!(
            "the transaction of producer {producer} at offset {offset} was {fate} at offset {marker}, but the index {entry}"
        );
        let file =
            self.location.file(self.segments[self.segment_slot(marker)].base, Suffix::TransactionIndex);
        self.damage(DamageKind::Corrupt, offset..offset, why).in_file(file)
    }
}
