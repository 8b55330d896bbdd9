//! Reads from a log by offset, and looks up offsets by timestamp.
//!
//! A read fixes its start and end once, under the owner's lock (KAFKA-9807, KAFKA-9835). The bytes are transferred
//! later, without the lock.

use std::ops::Range;

use klamm_types::Offset;

use super::Log;
use crate::damage::DamageKind;
use crate::disk::Region;
use crate::error::{ReadError, StorageError};
use crate::log_files::Suffix;
use crate::scan::ScannedBatch;
use crate::segment::{ColdSearch, ColdSeek, TimestampOffset, newest_before};

/// Batches from one segment. `max_bytes` may cut the last one short.
#[derive(Debug, Clone)]
pub struct ReadSlice {
    pub region: Region,
    /// The base offset of the first batch, at or before the requested offset; `None` if the slice is empty.
    pub first_batch_offset: Option<Offset>,
    /// All offsets in the region are below this one. It bounds the search for aborted transactions.
    pub upper_bound: Offset,
    /// Bytes within `max_bytes` that were omitted, because they are only the start of a large batch.
    pub left_out: usize,
    /// The slice is empty because the log has no batch among the requested offsets.
    pub is_gap: bool,
}

/// The start of a read. Valid until the log changes.
#[derive(Debug, Clone, Copy)]
pub struct ReadStart {
    offset: Offset,
    /// The first batch, if it was already found in the offset's segment.
    first: Option<ScannedBatch>,
}

impl From<Offset> for ReadStart {
    fn from(offset: Offset) -> Self {
        Self { offset, first: None }
    }
}

impl ReadSlice {
    fn empty(from: Offset) -> Self {
        Self {
            region: Region::empty(),
            first_batch_offset: None,
            upper_bound: from,
            left_out: 0,
            is_gap: false,
        }
    }

    fn gap(from: Offset) -> Self {
        Self { is_gap: true, ..Self::empty(from) }
    }
}

impl Log {
    /// Locates `from` without blocking on the disk. If that is not possible, returns a [`ColdSeek`], which the owner
    /// runs after releasing its lock.
    pub fn seek(&self, from: Offset, upper: Offset) -> Result<Result<ReadStart, ColdSeek>, ReadError> {
        if !(self.local_log_start_offset()..upper.min(self.log_end_offset)).contains(&from)
            || self.recent_range(from, upper).is_some()
        {
            return Ok(Ok(from.into()));
        }
        let found = self.segments[self.segment_slot(from)].find_cached(&self.location, from)?;
        Ok(found.map(|first| ReadStart { offset: from, first }))
    }

    /// Reads at most `max_bytes` from the batch that contains `start`, below `upper`. With `at_least_one`, the first
    /// batch is returned whole even if it is larger. The slice is empty at or after `upper`.
    ///
    /// # Errors
    /// `OutOfRange` before the log start offset or after the log end offset; `NotLocal` for offsets in tiered storage.
    pub fn read(
        &self,
        start: impl Into<ReadStart>,
        upper: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<ReadSlice, ReadError> {
        let start = start.into();
        let from = start.offset;
        if from < self.log_start_offset || from > self.log_end_offset {
            let start = self.log_start_offset;
            let end = self.log_end_offset;
            return Err(ReadError::OutOfRange { requested: from, start, end });
        }
        if from < self.local_log_start_offset() {
            return Err(ReadError::NotLocal { requested: from, start: self.local_log_start_offset() });
        }
        let upper = upper.min(self.log_end_offset);
        if let Some((position, len)) = self.recent_range(from, upper).filter(|(_, len)| *len <= max_bytes) {
            let region = self.segments[self.segments.len() - 1].region(&self.location, position, len)?;
            let first_batch_offset = Some(from);
            return Ok(ReadSlice {
                region,
                first_batch_offset,
                upper_bound: upper,
                left_out: 0,
                is_gap: false,
            });
        }
        Ok(self.slice(start, upper, max_bytes, at_least_one)?)
    }

    /// The position and length of `from..upper` in the active segment, if they are known without a lookup.
    fn recent_range(&self, from: Offset, upper: Offset) -> Option<(u64, usize)> {
        let active = self.segments.last().filter(|_| from < upper)?;
        let start = active.recent.position_of(from)?;
        let end =
            if upper >= self.log_end_offset { active.size } else { active.recent.position_of(upper)? };
        Some((start, (end - start) as usize))
    }

    fn slice(
        &self,
        ReadStart { offset: from, first: mut known }: ReadStart,
        upper: Offset,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<ReadSlice, StorageError> {
        if from >= upper {
            return Ok(ReadSlice::empty(from));
        }
        for slot in self.segment_slot(from)..self.segments.len() {
            let segment = &self.segments[slot];
            let segment_end = self.segments.get(slot + 1).map_or(self.log_end_offset, |next| next.base);
            let follows_gap = |batch: &ScannedBatch| batch.base_offset > from && batch.header.is_some();
            let mut found =
                if known.is_some() { known.take() } else { segment.find(&self.location, from)? };
            if let Some(batch) = found.filter(follows_gap) {
                found =
                    segment.confirm_gap(&self.location, from, batch, segment_end, self.may_have_gaps())?;
            }
            // After the last batch of a segment, continue with the next segment.
            let Some(first) = found else { continue };
            if follows_gap(&first) {
                self.log_gap(slot, from..first.base_offset);
            }
            if follows_gap(&first) && first.base_offset >= upper {
                return Ok(ReadSlice::gap(from));
            }
            if first.last_offset >= self.log_end_offset {
                let why = format!("the batch's last offset {} is beyond the log's end", first.last_offset);
                let damage = self.damage(DamageKind::Corrupt, from..from, why);
                let file = self.location.file(segment.base, Suffix::Log);
                return Err(damage.in_file(file).at(first.position).into());
            }
            if first.last_offset >= upper {
                return Ok(ReadSlice::empty(from));
            }
            let read_len = if at_least_one { max_bytes.max(first.size as usize) } else { max_bytes };
            if (read_len as u64) < first.size {
                return Ok(ReadSlice::empty(from));
            }
            let limit = if upper >= segment_end {
                segment.size
            } else {
                segment.find(&self.location, upper)?.map_or(segment.size, |beyond| beyond.position)
            };
            let allowed = first.position + (read_len as u64).min(limit - first.position);
            let (end, upper_bound) = if allowed < limit {
                segment.end_of_read(&self.location, &first, allowed)?
            } else {
                (allowed, None)
            };
            return Ok(ReadSlice {
                region: segment.region(&self.location, first.position, (end - first.position) as usize)?,
                // An old compressed message has the offset of its last record.
                first_batch_offset: Some(first.header.map_or(from, |header| header.base_offset)),
                upper_bound: upper_bound.map_or(segment_end.min(upper), |bound| bound.min(upper)),
                left_out: (allowed - end) as usize,
                is_gap: false,
            });
        }
        Ok(ReadSlice::gap(from))
    }

    /// Whether the log is or was compacted.
    fn may_have_gaps(&self) -> bool {
        self.options.compact || self.cleaner_point.is_some()
    }

    /// Logs, once per segment, that a read skipped a gap that compaction cannot explain. The read succeeds: the
    /// protocol cannot report the gap, and an error would block the consumer forever.
    fn log_gap(&self, slot: usize, gap: Range<Offset>) {
        if !self.may_have_gaps() && !self.segments[slot].has_logged_gap.replace(true) {
            let why = "a reader skips a gap in a log that was never compacted";
            tracing::error!("{}", self.damage(DamageKind::Missing, gap, why));
        }
    }

    /// What the owner runs without its lock, before [`Log::offset_for_timestamp`] or, with `None`, [`Log::max_timestamp`].
    pub fn cold_search(&self, timestamp_ms: Option<i64>) -> ColdSearch {
        ColdSearch::new(
            &self.location,
            &self.segments[self.segment_slot(self.log_start_offset)..],
            timestamp_ms,
        )
    }

    /// The first record with a timestamp at or after `timestamp_ms`. The caller checks that its offset is visible.
    pub fn offset_for_timestamp(&self, timestamp_ms: i64) -> Result<Option<TimestampOffset>, StorageError> {
        for segment in &self.segments[self.segment_slot(self.log_start_offset)..] {
            if segment.size == 0 || segment.largest(&self.location)?.timestamp_ms < timestamp_ms {
                continue;
            }
            let found = segment.find_timestamp(&self.location, timestamp_ms, self.log_start_offset)?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// The first record with the log's largest timestamp.
    pub fn max_timestamp(&self) -> Result<Option<TimestampOffset>, StorageError> {
        let mut newest = None;
        let segments = &self.segments[self.segment_slot(self.log_start_offset)..];
        for segment in segments.iter().filter(|segment| segment.size > 0) {
            let largest = segment.largest(&self.location)?.timestamp_ms;
            if largest >= 0 && newest.is_none_or(|(timestamp_ms, _)| timestamp_ms < largest) {
                newest = Some((largest, segment));
            }
        }
        let Some((largest_ms, segment)) = newest else { return Ok(None) };
        match segment.find_largest(&self.location)?.filter(|found| found.offset >= self.log_start_offset) {
            None => newest_before(largest_ms, |time_ms| self.offset_for_timestamp(time_ms)),
            found => Ok(found),
        }
    }
}
