//! A share group's view of a partition's log, for the duration of one acquisition.
//!
//! Only batch headers are read, unless the topic delays records, or the group would pass offsets that no consumer gets.
//! Consecutive batches of a segment are sent as one file range.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

use bytes::Bytes;
use klamm_coordinator::share::{Acquired, DelayedRecord, LogBatch, ShareLog};
use klamm_protocol::{ApiError, ErrorCode};
use klamm_record::{
    BATCH_HEADER_SIZE, BatchError, BatchHeader, BatchRef, DecompressionLimits, RecordRef, Scratch,
};
use klamm_replication::{Isolation, PartitionError};
use klamm_storage::{AbortedTransaction, Log, ReadSlice, ReadStart, Region};
use klamm_types::Offset;
use klamm_workers::wait_for_disk;

use super::ShareSlot;
use crate::share::excerpts::read;

/// How much of a segment is requested from the log at a time.
const STRETCH_BYTES: usize = 4 << 20;
/// After a batch of up to this size, many headers are read at once.
const SMALL_BATCH_BYTES: usize = 2 << 10;
const HEADERS_AT_ONCE: usize = 32;

/// The space left for records in a response.
#[derive(Clone, Copy, Debug)]
pub struct ResponseSpace {
    pub bytes: usize,
    /// The response has no records yet, so it accepts one batch of any size.
    pub is_empty: bool,
}

impl ResponseSpace {
    /// For a reader that builds no response.
    pub(in crate::share) const NONE: Self = Self { bytes: 0, is_empty: false };

    /// The space left after adding `batches`.
    pub fn after(self, batches: &Region) -> Self {
        Self { bytes: self.bytes.saturating_sub(batches.len()), is_empty: false }
    }
}

pub(in crate::share) struct Reader<'a> {
    slot: &'a ShareSlot,
    reads_committed: bool,
    room: ResponseSpace,
    start_offset: i64,
    /// The high watermark or last stable offset.
    end_offset: i64,
    stretch: Option<Stretch>,
    /// The batches found so far, by last offset.
    found: BTreeMap<i64, LocatedBatch>,
    sent: Vec<Region>,
    failure: Option<ApiError>,
    lacks_remote_records: Cell<bool>,
    scratch: Scratch,
}

struct LocatedBatch {
    batch: LogBatch,
    header: BatchHeader,
    region: Region,
}

/// Consecutive batches of one segment.
struct Stretch {
    rest: Region,
    /// The offset after the batch that precedes `rest`, and that batch's size.
    next_offset: i64,
    size_before: usize,
    /// The prefix of `rest` that has been read.
    front: Bytes,
    aborted: Vec<AbortedTransaction>,
}

impl<'a> Reader<'a> {
    pub(in crate::share) fn new(
        slot: &'a ShareSlot,
        reads_committed: bool,
        room: ResponseSpace,
    ) -> Result<Self, ApiError> {
        let (start_offset, end_offset) = slot.with_log(|log| {
            let end = if reads_committed { log.last_stable_offset() } else { log.high_watermark() };
            Ok((log.log_start_offset().0, end.0))
        })?;
        Ok(Self {
            slot,
            reads_committed,
            room,
            start_offset,
            end_offset,
            stretch: None,
            found: BTreeMap::new(),
            sent: Vec::new(),
            failure: None,
            lacks_remote_records: Cell::new(false),
            scratch: Scratch::default(),
        })
    }

    /// The batches to send. An error is returned only if there are none; otherwise the next fetch runs into it again.
    pub fn finish(mut self) -> Result<Region, ApiError> {
        if self.sent.len() > 1 {
            let pieces: io::Result<Vec<Bytes>> = self.sent.iter().map(read).collect();
            return Ok(Region::Bytes(pieces.map_err(|error| unreadable(&error))?.concat().into()));
        }
        match (self.sent.pop(), self.failure) {
            (None, Some(failure)) => Err(failure),
            (sent, _) => Ok(sent.unwrap_or(Region::empty())),
        }
    }

    /// How many bytes there are from `offset` on, up to `bytes_max` and the end of a segment.
    pub fn bytes_from(&self, offset: i64, bytes_max: usize) -> Result<usize, ApiError> {
        match self.remote_stretch(offset)? {
            Some(stretch) => Ok(stretch.rest.len().min(bytes_max)),
            None => self.with_slice(offset, bytes_max, |_, slice| Ok(slice.region.len() + slice.left_out)),
        }
    }

    /// Whether a read has found nothing because its records are on their way from the tier, or the tier has failed.
    pub fn lacks_remote_records(&self) -> bool {
        self.lacks_remote_records.get()
    }

    /// `None` if `offset` is local. The stretch is empty until its records are in memory.
    fn remote_stretch(&self, offset: i64) -> Result<Option<Stretch>, ApiError> {
        let from = Offset(offset.max(self.start_offset));
        if from >= self.slot.partition.peek_log(Log::local_log_start_offset) {
            return Ok(None);
        }
        let isolation = if self.reads_committed { Isolation::Committed } else { Isolation::Uncommitted };
        let records =
            self.slot.core.remote.read(&self.slot.partition, isolation, from, (STRETCH_BYTES, true));
        self.lacks_remote_records.set(!matches!(records, Some(Ok(_))));
        let records = records.transpose()?.unwrap_or_default();
        Ok(Some(Stretch::new(Region::Bytes(records.bytes), offset, records.aborted)))
    }

    /// Calls `look` for the records of a batch that was found earlier, at least for offsets `first` to `last`.
    pub fn read_records(
        &mut self,
        batch: LogBatch,
        first: i64,
        last: i64,
        look: &mut dyn FnMut(&RecordRef<'_>),
    ) -> Result<(), ApiError> {
        let region = self.cut(batch, std::slice::from_ref(&(first..=last))).unwrap_or(Region::empty());
        let bytes = read(&region).map_err(|error| unreadable(&error))?;
        let mut show = || {
            let batch = BatchRef::first(&bytes)?;
            batch.check_crc()?;
            let mut records = batch.records(&DecompressionLimits::default(), &mut self.scratch)?;
            while let Some(record) = records.next() {
                look(&record?);
            }
            Ok(())
        };
        show().map_err(|error| damaged(batch.first, &error))
    }

    fn cut(&self, batch: LogBatch, offsets: &[RangeInclusive<i64>]) -> Option<Region> {
        let LocatedBatch { header, region, .. } = self.found.get(&batch.last)?;
        let excerpt = self.slot.excerpts.cut(&self.slot.partition, header, region, offsets);
        excerpt.or_else(|| Some(region.clone()))
    }

    fn find(&mut self, offset: i64) -> Result<Option<LocatedBatch>, ApiError> {
        if let Some(stretch) = self.stretch.as_mut().filter(|stretch| stretch.next_offset == offset)
            && let Some(found) = stretch.next_batch()?
        {
            return Ok(Some(found));
        }
        let stretch = self.stretch_from(offset)?;
        self.stretch.insert(stretch).next_batch()
    }

    /// Calls `look` with the batches from `offset` on, under the partition's lock. Waits for the disk without that
    /// lock.
    fn with_slice<T>(
        &self,
        offset: i64,
        bytes_max: usize,
        look: impl Fn(&Log, ReadSlice) -> Result<T, PartitionError>,
    ) -> Result<T, ApiError> {
        let end = Offset(self.end_offset);
        let from = |log: &Log| Offset(offset).min(end).max(log.log_start_offset());
        let show = |log: &Log, start: ReadStart| look(log, log.read(start, end, bytes_max, true)?);
        let cached = self.slot.with_log(|log| match log.seek(from(log), end)? {
            Ok(start) => show(log, start).map(Ok),
            Err(cold) => Ok(Err(cold)),
        })?;
        cached.or_else(|cold| {
            wait_for_disk(|| cold.warm());
            self.slot.with_log(|log| show(log, from(log).into()))
        })
    }

    fn stretch_from(&self, offset: i64) -> Result<Stretch, ApiError> {
        if let Some(stretch) = self.remote_stretch(offset)? {
            return Ok(stretch);
        }
        self.with_slice(offset, STRETCH_BYTES, |log, slice| {
            let aborted = if self.reads_committed {
                log.aborted_transactions(Offset(offset), slice.upper_bound)?
            } else {
                Vec::new()
            };
            Ok(Stretch::new(slice.region, offset, aborted))
        })
    }

    fn unless_failed<T>(&mut self, outcome: Result<T, ApiError>) -> Option<T> {
        outcome.map_err(|failure| self.failure = Some(failure)).ok()
    }
}

impl ShareLog for Reader<'_> {
    fn start_offset(&self) -> i64 {
        self.start_offset
    }

    fn batch(&mut self, offset: i64) -> Option<LogBatch> {
        if offset >= self.end_offset {
            return None;
        }
        if let Some((_, known)) =
            self.found.range(offset..).next().filter(|(_, known)| known.batch.first <= offset)
        {
            return Some(known.batch);
        }
        let found = self.find(offset);
        let found = self.unless_failed(found)??;
        Some(self.found.entry(found.batch.last).or_insert(found).batch)
    }

    fn times(&mut self, batch: LogBatch) -> Option<Vec<DelayedRecord>> {
        let mut times = Vec::new();
        // An unparsable header was written before the topic enabled delays.
        let read = self.read_records(batch, batch.first, batch.last, &mut |record| {
            if let Ok(Some(not_before_ms)) = record.not_before_ms() {
                times.push(DelayedRecord { not_before_ms, offset: record.offset.0 });
            }
        });
        match read {
            // Deliver the batch and let its consumer reject it; otherwise it would block the partition forever.
            Err(failure) if failure.code == ErrorCode::CorruptMessage => Some(times),
            read => self.unless_failed(read.map(|()| times)),
        }
    }

    fn send(&mut self, batch: LogBatch, records: &[Acquired]) -> bool {
        let offsets: Vec<_> = records.iter().map(|records| records.first..=records.last).collect();
        let fits = |region: &Region| self.room.is_empty || region.len() <= self.room.bytes;
        let Some(region) = self.cut(batch, &offsets).filter(fits) else { return false };
        self.room = self.room.after(&region);
        if !self.sent.last_mut().is_some_and(|last| last.extend(&region)) {
            self.sent.push(region);
        }
        true
    }
}

impl Stretch {
    fn new(rest: Region, next_offset: i64, aborted: Vec<AbortedTransaction>) -> Self {
        Self { rest, next_offset, size_before: 0, front: Bytes::new(), aborted }
    }

    /// `None` if no complete batch is left, or if the next one does not continue the offsets. The log checks a gap only
    /// at the start of a read.
    fn next_batch(&mut self) -> Result<Option<LocatedBatch>, ApiError> {
        if self.rest.len() < BATCH_HEADER_SIZE {
            return Ok(None);
        }
        if self.front.len() < BATCH_HEADER_SIZE {
            let ahead =
                if self.size_before <= SMALL_BATCH_BYTES { HEADERS_AT_ONCE * self.size_before } else { 0 };
            self.front =
                read(&self.rest.part(0, ahead + BATCH_HEADER_SIZE)).map_err(|error| unreadable(&error))?;
        }
        let header = BatchHeader::parse(&self.front).map_err(|error| damaged(self.next_offset, &error))?;
        let first = header.base_offset.0;
        let last = header.last_offset().0;
        let size = header.size();
        if size > self.rest.len() || (self.size_before > 0 && first != self.next_offset) {
            return Ok(None);
        }
        let region = self.rest.part(0, size);
        let is_skipped = header.is_control() || header.record_count == 0 || self.is_aborted(&header);
        let has_all_offsets = last - first + 1 == i64::from(header.record_count);
        if is_skipped || !has_all_offsets {
            self.check_crc(&region)?;
        }
        if last < self.next_offset.max(first) {
            return Ok(None);
        }
        self.rest = self.rest.part(size, usize::MAX);
        self.front = self.front.slice(size.min(self.front.len())..);
        self.next_offset = last + 1;
        self.size_before = size;
        Ok(Some(LocatedBatch { batch: LogBatch { first, last, size, is_skipped }, header, region }))
    }

    /// Checks the next batch. A corrupt header could make the group pass intact records for good.
    fn check_crc(&self, batch: &Region) -> Result<(), ApiError> {
        let bytes = if batch.len() <= self.front.len() {
            self.front.clone()
        } else {
            read(batch).map_err(|error| unreadable(&error))?
        };
        BatchRef::first(&bytes)
            .and_then(|batch| batch.check_crc())
            .map_err(|error| damaged(self.next_offset, &error))
    }

    fn is_aborted(&self, header: &BatchHeader) -> bool {
        // The list is ordered by marker offset.
        let later =
            &self.aborted[self.aborted.partition_point(|aborted| aborted.last_offset < header.base_offset)..];
        let own = || later.iter().find(|aborted| aborted.producer_id == header.producer_id);
        header.is_transactional() && own().is_some_and(|aborted| aborted.first_offset <= header.base_offset)
    }
}

fn unreadable(error: &io::Error) -> ApiError {
    ApiError::new(ErrorCode::KafkaStorageError, format!("the broker cannot read the segment: {error}"))
}

fn damaged(offset: i64, error: &BatchError) -> ApiError {
    ApiError::new(ErrorCode::CorruptMessage, format!("the batch at offset {offset} is damaged: {error}"))
}
