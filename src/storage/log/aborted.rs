//! Finds the aborted transactions for a read_committed fetch, and verifies the `.txnindex` files against the markers in
//! the log.
//!
//! A segment without aborts has no `.txnindex`, so a lost file would go unnoticed and its aborted records would be
//! served as committed. In logs with transactions, the batch headers written by an earlier process are therefore
//! scanned once, when they are first fetched.

use std::cell::Cell;
use std::collections::HashMap;

use klamm_record::BatchRef;
use klamm_types::{Offset, ProducerId};

use super::Log;
use crate::damage::{Damage, DamageKind};
use crate::error::StorageError;
use crate::log_files::Suffix;
use crate::recovery::visit_batches;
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
        self.indexed_aborts(from, to)
    }

    /// Like [`Log::aborted_transactions`], but trusts the indexes.
    pub(super) fn indexed_aborts(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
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
        if from >= to || !self.has_transactions_at(from)? {
            return Ok(());
        }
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
        self.aborts.confirmed.set((begin, confirmed_to));
        Ok(())
    }

    /// Whether a known producer has written a marker, or the batch at `offset` is transactional.
    fn has_transactions_at(&self, offset: Offset) -> Result<bool, StorageError> {
        let first = self.segments[self.segment_slot(offset)].find(&self.location, offset)?;
        let is_transactional = first.and_then(|first| first.header).is_some_and(|it| it.is_transactional());
        Ok(is_transactional || self.active_producers().any(|producer| producer.coordinator_epoch >= 0))
    }

    /// Scans for the transactions that end at or after `from`, up to the last one with a batch before `to`. Also
    /// returns the offset below which the scan is complete.
    fn transactions_from(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<(Vec<CompletedTransaction>, Offset), StorageError> {
        let (mut open, mut ended) = (HashMap::new(), Vec::new());
        let (mut awaited, mut bytes_ahead, mut next) = (0_usize, 0, from);
        for segment in self.segments[self.segment_slot(from)..].chunks(1) {
            visit_batches(&self.location, segment, from..self.log_end_offset, |scanner, batch| {
                bytes_ahead += if batch.base_offset >= to { batch.size } else { 0 };
                next = batch.last_offset.next();
                // Compaction may leave an empty transactional batch without its marker.
                if let Some(header) = batch.header.filter(|it| it.is_transactional() && it.record_count > 0) {
                    let (producer, offset) = (header.producer_id, header.base_offset);
                    if !header.is_control() {
                        awaited += usize::from(!open.contains_key(&producer) && offset < to);
                        open.entry(producer).or_insert(offset);
                    } else if let Some(first) = open.remove(&producer) {
                        awaited -= usize::from(first < to);
                        let marker = BatchRef { header, bytes: scanner.bytes(batch)? };
                        if marker.check_crc().is_ok() {
                            ended.push(CompletedTransaction {
                                producer,
                                offset: first,
                                marker: offset,
                                is_aborted: marker.is_abort_marker(),
                            });
                        }
                    }
                }
                Ok(next < to || (awaited > 0 && bytes_ahead < SCAN_AHEAD_BYTES))
            })?;
            if next >= to && (awaited == 0 || bytes_ahead >= SCAN_AHEAD_BYTES) {
                break;
            }
        }
        let first_open = open.into_values().min().filter(|_| awaited == 0);
        Ok((ended, first_open.unwrap_or(next).max(to)))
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
        Damage::new(DamageKind::Corrupt, &self.location.dir, offset..offset, why).in_file(file)
    }
}
