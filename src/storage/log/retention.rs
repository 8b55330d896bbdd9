//! Retention: deletes old segments by `retention.ms`, `retention.bytes` and the log start offset.
//!
//! Only whole segments below the high watermark are deleted, oldest first. If the active segment has expired too, a new
//! one is rolled first. Files are renamed to `.deleted` and removed after `file.delete.delay.ms`.

use std::ops::Range;

use klamm_types::{FutureRecord, Offset};
use klamm_workers::SyncException;

use super::{CopyMode, Log};
use crate::error::{ReadError, StorageError};
use crate::segment::{Segment, TimestampOffset};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Deleted {
    pub segments: usize,
    pub bytes: u64,
}

impl Log {
    /// Runs both steps of retention. Does nothing while the log is being cleaned.
    pub fn apply_retention(&mut self, now_ms: i64) -> Result<Deleted, StorageError> {
        self.expire_segments(now_ms)?;
        self.delete_expired_segments(now_ms)
    }

    /// Advances the log start offset past the expired segments, and returns whether any segment is now below it. Write
    /// `log-start-offset-checkpoint` before deleting them: a power failure that restores only some of their files then
    /// leaves no gap.
    pub fn expire_segments(&mut self, now_ms: i64) -> Result<bool, StorageError> {
        self.expire_segments_keeping(Offset(i64::MAX), now_ms)
    }

    /// Like [`Log::expire_segments`], but the records from `kept_from` on do not expire by age.
    pub fn expire_segments_keeping(&mut self, kept_from: Offset, now_ms: i64) -> Result<bool, StorageError> {
        if self.is_tiered() {
            Ok(self.count_below_log_start() > 0)
        } else {
            self.expire_local_segments(kept_from, now_ms)
        }
    }

    /// Like [`Log::expire_segments_keeping`], also for a tiered log. The caller knows that the tier has none of its records.
    pub fn expire_local_segments(&mut self, kept_from: Offset, now_ms: i64) -> Result<bool, StorageError> {
        if self.is_being_cleaned() {
            return Ok(false);
        }
        let mut due = self.count_below_log_start();
        if self.options.delete_old_segments && self.copy_mode != CopyMode::Restore {
            let before_kept =
                self.count_while(|_, next| next.map_or(self.log_end_offset, |next| next.base) <= kept_from);
            let too_old = self.count_retention_ms_breached(now_ms)?.min(before_kept);
            let too_old = too_old - usize::from(self.is_loss_before(too_old)?);
            due = due.max(too_old).max(self.count_retention_size_breached());
        }
        if due == self.segments.len() {
            self.roll_at(self.log_end_offset, now_ms)?;
        }
        if due > 0 {
            self.advance_log_start(self.segments[due].base);
        }
        Ok(due > 0)
    }

    /// The earliest time at which retention can have something to delete or to report, unless the log or its settings change. That
    /// includes rolling an active segment which it would delete.
    pub fn retention_due_ms(&self, now_ms: i64) -> Result<i64, StorageError> {
        let is_all_trimmed = self.log_start_offset >= self.log_end_offset && self.active_segment_bytes() > 0;
        if is_all_trimmed || self.count_below_log_start() > 0 || self.is_active_segment_over_retention() {
            return Ok(0);
        }
        if self.is_tiered() || !self.options.delete_old_segments || self.size_bytes() == 0 {
            return Ok(i64::MAX);
        }
        if self.count_retention_size_breached() > 0 {
            return Ok(0);
        }
        if self.options.retention_ms < 0 {
            return Ok(i64::MAX);
        }
        let largest_ms = self.segments[0].largest_or_modified_ms(&self.location)?;
        // Such a record may be trimmed, or keep expired ones.
        if largest_ms > FutureRecord::limit_ms(now_ms) {
            return Ok(0);
        }
        Ok(largest_ms.saturating_add(self.options.retention_ms))
    }

    /// Whether the active segment alone exceeds `retention.bytes`, which then cannot take effect until `segment.bytes`
    /// is reached.
    pub fn is_active_segment_over_retention(&self) -> bool {
        let limit = u64::try_from(self.options.retention_bytes);
        self.options.delete_old_segments && limit.is_ok_and(|limit| self.active_segment_bytes() > limit)
    }

    /// Whether [`Log::delete_expired_segments`] would first sync the directory, for the entry of the new first segment.
    pub fn needs_sync_to_delete(&self) -> bool {
        matches!(&self.segments[self.count_below_log_start()..], [first, _, ..] if first.base > self.synced_base)
    }

    /// Deletes the segments below the log start offset.
    pub fn delete_expired_segments(&mut self, now_ms: i64) -> Result<Deleted, StorageError> {
        let count = self.count_below_log_start();
        if count == 0 || self.is_being_cleaned() {
            return Ok(Deleted::default());
        }
        if self.needs_sync_to_delete() {
            let _exception = SyncException::FirstSegment.allow();
            self.sync_dir()?;
        }
        let bytes = self.segments[..count].iter().map(|segment| segment.size).sum();
        self.remove_segments(0..count, now_ms)?;
        self.remove_obsolete_orphans()?;
        self.assert_invariants();
        tracing::debug!(partition = %self.partition, count, bytes, start = %self.log_start_offset, "segments deleted");
        Ok(Deleted { segments: count, bytes })
    }

    /// DeleteRecords: advances the log start offset. The next retention check deletes the segments.
    pub fn delete_records_before(&mut self, offset: Offset) -> Result<Offset, ReadError> {
        if offset > self.high_watermark {
            let start = self.log_start_offset;
            let end = self.high_watermark;
            return Err(ReadError::OutOfRange { requested: offset, start, end });
        }
        if offset > self.log_start_offset {
            self.abort_cleaning();
        }
        self.advance_log_start(offset);
        Ok(self.log_start_offset)
    }

    pub(super) fn advance_log_start(&mut self, offset: Offset) {
        self.trim_lost_start(offset);
        if offset <= self.log_start_offset {
            return;
        }
        self.log_start_offset = offset;
        self.local_log_start_offset = self.local_log_start_offset.max(offset);
        self.high_watermark = self.high_watermark.max(offset);
        self.producers.log_start_advanced(offset);
        self.has_unstored_epochs |= self.epochs.truncate_from_start(offset);
        self.assert_offsets();
    }

    /// Counts the leading segments that satisfy `is_due` and are below the high watermark. An empty active segment is
    /// never counted.
    fn count_while(&self, mut is_due: impl FnMut(&Segment, Option<&Segment>) -> bool) -> usize {
        let mut slots = 0..self.segments.len();
        let count = slots.position(|slot| {
            let segment = &self.segments[slot];
            let next = self.segments.get(slot + 1);
            let end = next.map_or(self.log_end_offset, |next| next.base);
            let is_last_and_empty = next.is_none() && segment.size == 0;
            is_last_and_empty || self.high_watermark < end || !is_due(segment, next)
        });
        count.unwrap_or(self.segments.len())
    }

    fn count_below_log_start(&self) -> usize {
        self.count_while(|_, next| next.is_some_and(|next| next.base <= self.log_start_offset))
    }

    fn count_retention_ms_breached(&self, now_ms: i64) -> Result<usize, StorageError> {
        if self.options.retention_ms < 0 {
            return Ok(0);
        }
        let mut failure = None;
        let count = self.count_while(|segment, _| match self.is_expired(segment, now_ms) {
            Ok(is_expired) => is_expired,
            Err(error) => {
                failure = Some(error);
                false
            }
        });
        failure.map_or(Ok(count), Err)
    }

    /// Whether records are lost right before the segment in `slot`. They may be as recent as that segment, so the
    /// previous one stays until both have expired. Otherwise the log start offset would pass the loss, and hide it.
    fn is_loss_before(&self, slot: usize) -> Result<bool, StorageError> {
        let Some([previous, next]) = slot.checked_sub(1).and_then(|before| self.segments.get(before..=slot))
        else {
            return Ok(false);
        };
        let end = previous.end_offset(&self.location)?;
        Ok(self.is_lost(&(end.max(self.log_start_offset)..next.base)))
    }

    /// The time index and the last batch must agree, so that a corrupt index cannot delete recent records.
    fn is_expired(&self, segment: &Segment, now_ms: i64) -> Result<bool, StorageError> {
        let is_old = |timestamp_ms: i64| now_ms.saturating_sub(timestamp_ms) > self.options.retention_ms;
        let largest_ms = segment.largest_or_modified_ms(&self.location)?;
        if largest_ms > FutureRecord::limit_ms(now_ms) && segment.base < self.log_start_offset {
            return self.is_rest_expired(segment, now_ms);
        }
        Ok(is_old(largest_ms)
            && segment.last_batch(&self.location)?.is_none_or(|last| is_old(last.max_timestamp_ms)))
    }

    /// Whether the records from the log start offset on have expired. A trimmed record with a time in the future is still in
    /// the time index, but keeps nothing.
    fn is_rest_expired(&self, segment: &Segment, now_ms: i64) -> Result<bool, StorageError> {
        let start = self.log_start_offset;
        let kept_from_ms = now_ms.saturating_sub(self.options.retention_ms);
        let Some(last) = segment.last_batch(&self.location)? else { return Ok(false) };
        let last_ms = if last.max_timestamp_ms >= 0 { last.max_timestamp_ms } else { segment.modified_ms() };
        if last.base_offset >= start && last_ms >= kept_from_ms {
            return Ok(false);
        }
        // Unreadable batches may be recent.
        Ok(matches!(segment.find_timestamp(&self.location, kept_from_ms, start), Ok(None)))
    }

    /// The record with a time in the future for which `retention.ms` keeps expired records, once the due segments are deleted.
    pub fn record_blocking_retention(&self, now_ms: i64) -> Result<Option<FutureRecord>, StorageError> {
        let start = self.log_start_offset;
        let limit_ms = FutureRecord::limit_ms(now_ms);
        let first = &self.segments[self.segment_slot(start)];
        let expires = self.options.delete_old_segments
            && self.options.retention_ms >= 0
            && self.copy_mode != CopyMode::Restore;
        if !expires
            || first.size == 0
            || start < first.base
            || first.largest(&self.location)?.timestamp_ms <= limit_ms
        {
            return Ok(None);
        }
        let kept_from_ms = now_ms.saturating_sub(self.options.retention_ms);
        let first_kept = first.peek(|it| it.find_timestamp(&self.location, kept_from_ms, start))?;
        let Some(record) = first_kept.filter(|record| record.timestamp_ms > limit_ms) else {
            return Ok(None);
        };
        let (end_offset, keeps_expired) = match self.first_record_until(limit_ms, record.offset)? {
            Some(next) => (next.offset, (0..kept_from_ms).contains(&next.timestamp_ms)),
            None => (self.high_watermark, record.offset > start),
        };
        Ok(keeps_expired.then_some(FutureRecord {
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            end_offset,
        }))
    }

    /// The first record from `from` on with a timestamp of at most `limit_ms`. Segments that begin and end later are not read,
    /// because all are such if this clock is the wrong one.
    fn first_record_until(
        &self,
        limit_ms: i64,
        from: Offset,
    ) -> Result<Option<TimestampOffset>, StorageError> {
        for segment in self.segments[self.segment_slot(from)..].iter().filter(|segment| segment.size > 0) {
            let found = segment.peek(|it| {
                let is_later = it.base > from
                    && it.first_timestamp_ms(&self.location)? > limit_ms
                    && it.last_batch(&self.location)?.is_some_and(|last| last.max_timestamp_ms > limit_ms);
                if is_later { Ok(None) } else { it.find_until(&self.location, limit_ms, from) }
            })?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    fn count_retention_size_breached(&self) -> usize {
        let Ok(retention_bytes) = u64::try_from(self.options.retention_bytes) else { return 0 };
        let Some(mut surplus) = self.size_bytes().checked_sub(retention_bytes) else { return 0 };
        self.count_while(|segment, _| match surplus.checked_sub(segment.size) {
            Some(rest) => {
                surplus = rest;
                true
            }
            None => false,
        })
    }

    /// Removes segments from the log, and renames their files to `.deleted`.
    pub(super) fn remove_segments(&mut self, slots: Range<usize>, now_ms: i64) -> Result<(), StorageError> {
        let removed: Vec<Segment> = self.segments.drain(slots).collect();
        self.dir_changes += u64::from(!removed.is_empty());
        let due_ms = now_ms.saturating_add(self.options.file_delete_delay_ms);
        for segment in removed {
            self.producers.release_snapshot(segment.base);
            self.deletions.add_segment(&self.location, segment.base, due_ms)?;
        }
        Ok(())
    }
}
