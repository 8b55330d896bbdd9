//! Truncates a follower's log that has diverged from its leader's, or restarts it at a new offset.
//!
//! The recovery snapshot is removed and the checkpoints are lowered first. Otherwise recovery after a power failure would start
//! above batches that were appended after the truncation and never synced.

use std::slice;

use klamm_types::Offset;
use klamm_workers::SyncException;

use super::Log;
use crate::copy_space::{Demand, Reserve};
use crate::error::StorageError;
use crate::kept::save_range;
use crate::log_files::Suffix;
use crate::time_ranges::discard_stale;

impl Log {
    /// The log end offset after a truncation to `offset`, rounded down to a batch boundary. An end offset inside a
    /// batch would leave a gap, which the next recovery treats as data loss.
    pub fn truncation_offset(&self, offset: Offset) -> Result<Offset, StorageError> {
        if offset >= self.log_end_offset || offset < self.first_segment_base_offset() {
            return Ok(offset);
        }
        let holder = self.segments[self.segment_slot(offset)].find(&self.location, offset)?;
        Ok(holder.map_or(offset, |batch| batch.base_offset.min(offset)))
    }

    /// Truncates the log to `offset`, removing the whole batch that contains it ([`Log::truncation_offset`]). Returns
    /// whether anything was removed. Removed segments remain as `.deleted` files for `file.delete.delay.ms`.
    pub fn truncate_to(&mut self, offset: Offset, now_ms: i64) -> Result<bool, StorageError> {
        let _exception = SyncException::Truncation.allow();
        assert!(offset.0 >= 0, "offsets are not negative");
        self.complete_swap()?;
        let offset = self.truncation_offset(offset)?;
        if offset >= self.log_end_offset {
            // There are no records to remove, but there may be an epoch that the leader does not know.
            self.has_unstored_epochs |= self.epochs.truncate_from_end(offset);
            self.store_epochs()?;
            return Ok(false);
        }
        if offset < self.first_segment_base_offset() {
            // A higher start offset would delete the records in the tier. A follower then restarts after them.
            let start = if self.is_tiered() { self.log_start_offset.min(offset) } else { offset };
            self.truncate_fully_and_start_at(start, now_ms)?;
            return Ok(true);
        }
        self.generation.advance();
        self.remove_recovery_snapshot()?;
        self.checkpoints.lower(&*self.location.disk, &self.partition, offset)?;
        self.abort_cleaning();
        self.cleaner_point = self.cleaner_point.map(|point| point.min(offset));
        // Producer snapshots are removed too.
        self.dir_changes += 1;
        let slot = self.segment_slot(offset);
        self.remove_orphans(|base| base >= offset)?;
        self.forget_interruptions_from(offset);
        if slot + 1 < self.segments.len() {
            self.remove_segments(slot + 1..self.segments.len(), now_ms)?;
            // They must not come back among the segments that are rolled from now on.
            self.sync_dir()?;
        }
        self.segments[slot].truncate_to(&self.location, offset, now_ms)?;
        self.time_ranges = None;
        discard_stale(&self.location, &self.segments[slot]);
        // Otherwise a power failure could bring removed batches back, among those that have taken their offsets.
        let path = self.location.file(self.segments[slot].base, Suffix::Log);
        let file = self.segments[slot].log_file(&self.location)?;
        file.sync().map_err(StorageError::io("sync", &path))?;
        self.is_modified = true;
        self.set_end_offset(offset);
        self.lower_gap_checkpoint()?;
        self.has_unstored_epochs |= self.epochs.truncate_from_end(offset);
        self.store_epochs()?;
        self.log_start_offset = self.log_start_offset.min(offset);
        self.local_log_start_offset = self.local_log_start_offset.min(offset);
        self.reload_producers(now_ms)?;
        self.assert_invariants();
        Ok(true)
    }

    /// Durably copies the batches from `offset` on into `.kept` files. Fails if the disk has no space for them.
    pub fn save_from(&self, offset: Offset) -> Result<(), StorageError> {
        let _exception = SyncException::Truncation.allow();
        let segments = &self.segments[self.segment_slot(offset)..];
        let first = segments[0].find(&self.location, offset)?;
        let mut start = first.map_or(segments[0].size, |batch| batch.position);
        let bytes = segments.iter().map(|segment| segment.size).sum::<u64>() - start;
        let disk = &*self.location.disk;
        let made =
            self.deletions.make_room(disk, || Demand::of(bytes, Reserve::Half).check(disk, self.dir()));
        made.map_err(|lack| {
            StorageError::io("save the records to be removed from", self.dir())(lack.into())
        })?;
        for segment in segments {
            if start < segment.size {
                let path = self.location.file(segment.base, Suffix::Log);
                let file = segment.log_file(&self.location)?;
                let kept = save_range(disk, &**file, &path, start..segment.size);
                kept.map_err(StorageError::io("copy", &path))?;
            }
            start = 0;
        }
        Ok(())
    }

    /// Removes all records, and restarts the log at `offset`.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset, now_ms: i64) -> Result<(), StorageError> {
        let _exception = SyncException::Truncation.allow();
        self.remove_all_records(now_ms)?;
        self.producers.reset(&self.location, offset)?;
        self.start_empty_at(offset, now_ms)
    }

    /// Leaves the log without a segment.
    pub(super) fn remove_all_records(&mut self, now_ms: i64) -> Result<(), StorageError> {
        self.generation.advance();
        self.remove_recovery_snapshot()?;
        self.checkpoints.forget(&*self.location.disk, slice::from_ref(&self.partition))?;
        self.abort_cleaning();
        self.complete_swap()?;
        self.cleaner_point = None;
        // The epochs go first: after a crash, epochs before the first segment would show a loss.
        self.has_unstored_epochs |= self.epochs.clear();
        self.store_epochs()?;
        self.remove_orphans(|_| true)?;
        self.forget_interruptions_from(Offset::ZERO);
        self.losses = None;
        self.time_ranges = None;
        self.remove_segments(0..self.segments.len(), now_ms)
    }

    pub(super) fn start_empty_at(&mut self, offset: Offset, now_ms: i64) -> Result<(), StorageError> {
        let jitter_ms = self.options.random_jitter_ms();
        let segment = crate::segment::Segment::create(&self.location, offset, jitter_ms, None, now_ms)?;
        self.segments.push(segment);
        self.dir_changes += 1;
        // A segment that came back after a crash would meet the epochs of the new log.
        self.sync_dir()?;
        self.unsynced_snapshots.clear();
        self.log_end_offset = offset;
        self.log_start_offset = offset;
        self.local_log_start_offset = offset;
        self.high_watermark = offset;
        self.durable_offset = offset;
        self.synced_offset = offset;
        self.forget_last_batches();
        self.flushed_offset = offset;
        self.unflushed_since_ms = None;
        self.is_modified = true;
        self.lower_gap_checkpoint()?;
        self.assert_invariants();
        Ok(())
    }

    fn set_end_offset(&mut self, offset: Offset) {
        self.log_end_offset = offset;
        self.high_watermark = self.high_watermark.min(offset);
        self.durable_offset = self.durable_offset.min(offset);
        self.synced_offset = self.synced_offset.min(offset);
        self.forget_last_batches();
        self.flushed_offset = self.flushed_offset.min(offset);
    }

    /// Rebuilds the producer state from the remaining log, so that the retry of a truncated batch is not treated as a
    /// duplicate (Redpanda #5355).
    fn reload_producers(&mut self, now_ms: i64) -> Result<(), StorageError> {
        let start = self.log_start_offset;
        let end = self.log_end_offset;
        self.producers.reload(&self.location, start, end, now_ms, self.options.producer_id_expiration_ms)?;
        crate::recovery::close_stale_transactions(
            &self.location,
            &self.segments,
            self.log_start_offset,
            &mut self.producers,
        )?;
        let slot = self.segment_slot(self.producers.end_offset());
        crate::recovery::replay_producers(
            &self.location,
            &self.segments[slot..],
            start,
            end,
            &mut self.producers,
        )?;
        self.producers.end_loading();
        self.producers.high_watermark_advanced(self.high_watermark);
        let snapshot = self.producers.take_snapshot(&self.location)?;
        self.unsynced_snapshots.extend(snapshot);
        Ok(())
    }
}
