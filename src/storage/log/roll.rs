//! Rolls a new segment. In a broker's log, the syncs are left to the next flush.
//!
//! A power failure may then lose any unsynced segment, and keep a later one. Recovery treats that like the loss of its records,
//! but sees the gap only after a segment that is left. So the directory entry of the first segment is durable whenever another
//! follows it.

use klamm_types::Offset;
use klamm_workers::SyncException;

use super::{FlushKind, Log};
use crate::error::StorageError;
use crate::guard::ONE_WRITER;
use crate::log_files::Suffix;
use crate::segment::Segment;

impl Log {
    /// The owner promises to serve [`Log::take_flush_request`], so that a roll need not sync.
    pub fn rely_on_flusher(&mut self) {
        self.has_flusher = true;
        if self.size_bytes() > 0 {
            self.prepare_first_roll();
            self.request_recovery_snapshot_at_start();
        }
    }

    /// A command syncs everything at its end, and seldom rolls before that.
    pub(super) fn prepare_first_roll(&mut self) {
        let is_unsynced = !self.is_first_segment_durable() || self.must_sync_topic_id();
        if is_unsynced && !self.location.disk.flushes_early() {
            self.request_flush(FlushKind::Directory);
        }
    }

    /// If not, a roll syncs the directory.
    pub fn is_first_segment_durable(&self) -> bool {
        self.first_segment_base_offset() <= self.synced_base
    }

    /// Seals the active segment and rolls a new one at the log end offset, unless the active segment is empty. The next
    /// flush makes the sealed one durable.
    pub fn roll(&mut self, now_ms: i64) -> Result<bool, StorageError> {
        if self.active().size == 0 {
            return Ok(false);
        }
        self.roll_at(self.log_end_offset, now_ms)?;
        Ok(true)
    }

    pub(super) fn roll_at(&mut self, offset: Offset, now_ms: i64) -> Result<(), StorageError> {
        let base = offset.max(self.log_end_offset);
        self.check_no_later_segment()?;
        let slot = self.segments.len() - 1;
        if !self.is_first_segment_durable() || (!self.has_flusher && self.has_unsynced_dir_changes()) {
            let _exception = SyncException::FirstSegment.allow();
            self.sync_dir()?;
        }
        self.write_time_ranges(true);
        self.segments[slot].seal(&self.location)?;
        let is_start_of_command = self.location.disk.flushes_early() && !self.is_modified;
        if (!self.has_flusher || is_start_of_command) && self.flushed_offset >= self.log_end_offset {
            // The owner may never flush again, or only at its end.
            let _exception = SyncException::RollAtStart.allow();
            self.segments[slot].sync(&self.location)?;
        } else {
            self.unsynced_indexes.push(self.segments[slot].base);
            self.request_flush(FlushKind::Background);
        }
        self.location.segment_index_bytes = self.options.segment_index_bytes;
        let jitter_ms = self.options.random_jitter_ms();
        let preallocated_len = self.options.preallocate.then_some(self.options.segment_bytes);
        self.segments.push(Segment::create(&self.location, base, jitter_ms, preallocated_len, now_ms)?);
        self.dir_changes += 1;
        self.is_modified = true;
        self.producers.set_end_offset(base);
        let snapshot = self.producers.take_snapshot(&self.location)?;
        self.unsynced_snapshots.extend(snapshot);
        // A segment that starts after the end gets its first batch next.
        if base == self.log_end_offset {
            self.assert_invariants();
        }
        Ok(())
    }

    /// Takes the directory offline if another writer has continued this log in a new segment.
    pub(super) fn check_no_later_segment(&self) -> Result<(), StorageError> {
        let disk = &self.location.disk;
        let path = self.location.file(self.log_end_offset, Suffix::Log);
        let is_own = self.segments.last().is_some_and(|active| active.base == self.log_end_offset);
        if is_own || disk.stat(&path).map_err(StorageError::io("stat", &path))?.is_none_or(|it| it.len == 0) {
            return Ok(());
        }
        let why = format!("another program has added the segment {}: {ONE_WRITER}", path.display());
        disk.take_offline(&why);
        Err(StorageError::io("write to", &self.location.dir)(std::io::Error::other(why)))
    }
}
