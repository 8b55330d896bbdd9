//! Feeds the transaction resolver, [`TransactionOutcomes`], from a log that is being read.

use std::collections::HashMap;

use bytes::Bytes;
use klamm_record::{BatchHeader, BatchRef};
use klamm_storage::StorageError;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::outcomes::{TransactionOutcome, TransactionOutcomes};
use klamm_storage::producer_snapshot::{self, SnapshotEntry};
use klamm_storage::scan::{LOOKUP_WINDOW, SCAN_WINDOW, ScannedBatch, Scanner};
use klamm_storage::source::SegmentFile;
use klamm_types::{Offset, Order as _, ProducerId};

use super::{LogCursor, LogReader};

/// Reads ahead of a reader, to the markers of the transactions that it meets. Each batch is read ahead at most once.
#[derive(Debug, Default)]
pub struct ReadAhead {
    outcomes: TransactionOutcomes,
    /// The offset after the batches that were read ahead.
    next: Offset,
}

impl ReadAhead {
    /// The outcome of the producer's batch at `offset`, which must not decrease from call to call. `read` returns the
    /// batches from a given offset on, at least their markers, or `None` at the end of the log.
    pub fn outcome<E>(
        &mut self,
        producer: ProducerId,
        offset: Offset,
        mut read: impl FnMut(Offset) -> Result<Option<Bytes>, E>,
    ) -> Result<TransactionOutcome, E> {
        if self.next <= offset {
            *self = Self { outcomes: TransactionOutcomes::default(), next: offset };
        }
        let mut outcome = self.outcomes.at(producer, offset);
        if outcome == TransactionOutcome::Open {
            self.outcomes.forget_before(offset);
        }
        while outcome == TransactionOutcome::Open
            && let Some(bytes) = read(self.next)?
        {
            for (batch, bytes) in ScannedBatch::all_in(&bytes) {
                batch
                    .header
                    .into_iter()
                    .for_each(|header| self.outcomes.add_batch(&BatchRef { header, bytes }));
                self.next = batch.last_offset.next();
            }
            outcome = self.outcomes.at(producer, offset);
        }
        Ok(outcome)
    }
}

/// Decides the transactions of one log for a reader that goes through it in order.
#[derive(Debug)]
pub struct LogTransactions {
    log: LogReader,
    cursor: LogCursor,
    ahead: ReadAhead,
}

impl LogTransactions {
    /// The outcome of the producer's batch at `offset`, according to the markers before `end`.
    pub fn outcome(
        &mut self,
        producer: ProducerId,
        offset: Offset,
        end: Offset,
    ) -> Result<TransactionOutcome, StorageError> {
        self.outcome_with(&Bytes::new(), producer, offset, end)
    }

    /// Like [`Self::outcome`], for a caller that has read the batches `at_hand`, among them the one at `offset`.
    pub fn outcome_with(
        &mut self,
        at_hand: &Bytes,
        producer: ProducerId,
        offset: Offset,
        end: Offset,
    ) -> Result<TransactionOutcome, StorageError> {
        let Self { log, cursor, ahead } = self;
        let mut at_hand = Some(at_hand);
        let mut read = |from| match at_hand.take().and_then(|batches| rest_of(batches, from)) {
            Some(rest) => Ok(Some(rest)),
            None => read_from(cursor, from, end),
        };
        loop {
            match ahead.outcome(producer, offset, &mut read) {
                // A marker may be among the damaged offsets, even if their loss is not certain. What else tells its outcome
                // takes a scan of all files.
                Err(StorageError::Damaged(damage)) => {
                    let outcomes = log.transaction_outcomes()?;
                    let next = outcomes.end().unwrap_or_default().max(damage.offsets.end).max(offset.next());
                    *ahead = ReadAhead { outcomes, next };
                }
                outcome => return outcome,
            }
        }
    }
}

/// The batches from the one with the offset `from` on, if there are any.
fn rest_of(batches: &Bytes, from: Offset) -> Option<Bytes> {
    let earlier = ScannedBatch::all_in(batches).take_while(|(batch, _)| batch.last_offset < from);
    let skipped: usize = earlier.map(|(_, bytes)| bytes.len()).sum();
    (skipped < batches.len()).then(|| batches.slice(skipped..))
}

fn read_from(cursor: &mut LogCursor, from: Offset, end: Offset) -> Result<Option<Bytes>, StorageError> {
    if cursor.next_offset() != from {
        cursor.seek(from);
    }
    let bytes = cursor.read_markers(end)?;
    if bytes.is_none() {
        // A repair may replace the open file before the next call.
        cursor.seek(from);
    }
    Ok(bytes)
}

impl LogReader {
    pub fn transactions(&self) -> LogTransactions {
        // A marker may have been written since a look.
        let log = self.current();
        LogTransactions { cursor: log.cursor(Offset::ZERO), log, ahead: ReadAhead::default() }
    }

    /// The first offset of the oldest transaction that is open at `end`, or else `end`. As in a broker's startup, it
    /// comes from the newest producer snapshot and the batch headers after it.
    pub fn last_stable_offset(&self, end: Offset) -> Result<Offset, StorageError> {
        let start = self.log_start_offset()?;
        let (next, entries) = self.newest_snapshot(end)?;
        let first_offsets =
            entries.iter().filter_map(|it| Some((it.producer_id, it.transaction_first_offset?)));
        let mut open = OpenTransactions { first_offsets: first_offsets.collect(), next };
        for segment in &self.source.segments_from(open.next, usize::MAX)? {
            if self.add_headers(segment, end, &mut open).is_none() {
                break;
            }
        }
        // A cursor reads whole batches, but copes with damage, gaps and replaced files.
        let mut cursor = self.cursor(open.next);
        while let Some(bytes) = cursor.read_intact(SCAN_WINDOW, end, drop)? {
            ScannedBatch::all_in(&bytes)
                .filter_map(|(batch, _)| batch.header)
                .for_each(|header| open.add(&header));
        }
        // The headers were read without their checksums, and a marker may be among damaged batches.
        let mut transactions = self.transactions();
        transactions.ahead.next = next;
        for (producer, first) in open.into_sorted() {
            let first = first.clamp(start.min(end), end);
            if transactions.outcome(producer, first, end)? == TransactionOutcome::Open {
                return Ok(first);
            }
        }
        Ok(end)
    }

    /// The offset and the entries of the newest readable producer snapshot up to `end`, or else the log start offset.
    pub fn newest_snapshot(&self, end: Offset) -> Result<(Offset, Vec<SnapshotEntry>), StorageError> {
        let start = self.log_start_offset()?;
        let snapshots = self.files(Suffix::Snapshot)?.into_iter().rev();
        let newest = snapshots.filter(|offset| (start..=end).contains(offset)).find_map(|offset| {
            let bytes = self.source.read(&file_name(offset, Suffix::Snapshot)).ok()??;
            Some((offset, producer_snapshot::parse(&bytes).ok()?))
        });
        Ok(newest.unwrap_or((start, Vec::new())))
    }

    /// Adds a segment's batches up to `end` without reading their records. `None` at damage or a gap.
    fn add_headers(&self, segment: &SegmentFile, end: Offset, open: &mut OpenTransactions) -> Option<()> {
        let file = self.source.open(segment.base, Suffix::Log).ok()??;
        let mut scanner = Scanner::reading(&*file, 0, segment.bytes, LOOKUP_WINDOW);
        self.jump_by_index(segment, &mut scanner, open.next).ok()?;
        while open.next < end
            && let Some(batch) = scanner.next().ok()?
        {
            open.add(&batch.header.filter(|header| header.base_offset <= open.next)?);
        }
        Some(())
    }
}

/// The transactions that have no marker among the batches added so far.
#[derive(Debug, Default)]
pub struct OpenTransactions {
    first_offsets: HashMap<ProducerId, Offset>,
    next: Offset,
}

impl OpenTransactions {
    pub fn add(&mut self, header: &BatchHeader) {
        if header.next_offset() <= self.next {
            return;
        }
        self.next = header.next_offset();
        if header.is_control() {
            self.first_offsets.remove(&header.producer_id);
        } else if header.is_transactional() {
            self.first_offsets.entry(header.producer_id).or_insert(header.base_offset);
        }
    }

    /// Their producers and first offsets, oldest first.
    pub fn into_sorted(self) -> Vec<(ProducerId, Offset)> {
        let mut open = Vec::from_iter(self.first_offsets);
        open.order_by_key(|(_, first)| *first);
        open
    }
}
