//! The gap checkpoint of a replica: the offset above which every segment begins where the previous one ends. It lets recovery
//! tell a hole that a power failure has left from a gap that compaction has left.
//!
//! The offset is in the name of an empty file, `OFFSET.gaps.deleted`. Apache Kafka and klamm 0.5.0 leave gaps without raising it.
//! Both remove all `.deleted` files when they open a log, so a log that they wrote last has no checkpoint.

use klamm_types::Offset;

use super::Log;
use crate::disk::Access;
use crate::error::StorageError;
use crate::log_files::gap_checkpoint_name;

impl Log {
    /// Gives the log a gap checkpoint, unless it has one or the disk is full. It is durable before the next roll.
    pub fn start_gap_checkpoint(&mut self) -> Result<(), StorageError> {
        if self.gap_checkpoint.is_some() || !self.has_space_for_replica(0) {
            return Ok(());
        }
        // The cleaner flushes before it leaves a gap, and recovery after it has accepted one.
        let may_have_gaps = self.options.compact || self.cleaner_point.is_some();
        self.write_gap_checkpoint(if may_have_gaps { self.flushed_offset } else { Offset::ZERO })?;
        // Like the entry of a first segment, this one is synced in the background, or else by the next roll.
        self.synced_base = Offset::UNKNOWN;
        if self.size_bytes() > 0 {
            self.prepare_first_roll();
        }
        Ok(())
    }

    /// Whether other brokers have the partition too, or had it.
    pub(super) fn is_replica(&self) -> bool {
        self.gap_checkpoint.is_some()
    }

    /// Gives a log that is to replace `current` a checkpoint, if that has one.
    pub(super) fn follow_gap_checkpoint(&mut self, current: &Self) -> Result<(), StorageError> {
        if current.gap_checkpoint.is_some() { self.start_gap_checkpoint() } else { Ok(()) }
    }

    /// Allows gaps below `offset`, once the directory is synced.
    pub(super) fn raise_gap_checkpoint(&mut self, offset: Offset) -> Result<(), StorageError> {
        debug_assert!(offset <= self.flushed_offset, "{}: a hole would pass for a gap", self.partition);
        if self.gap_checkpoint.is_some_and(|known| known < offset) {
            self.write_gap_checkpoint(offset)?;
        }
        Ok(())
    }

    /// Durably lowers the checkpoint to the end of a log that has become shorter.
    pub(super) fn lower_gap_checkpoint(&mut self) -> Result<(), StorageError> {
        if self.gap_checkpoint.is_some_and(|known| known > self.log_end_offset) {
            self.write_gap_checkpoint(self.log_end_offset)?;
            self.sync_dir()?;
        }
        Ok(())
    }

    fn write_gap_checkpoint(&mut self, offset: Offset) -> Result<(), StorageError> {
        let disk = &self.location.disk;
        let old = self.location.named(&gap_checkpoint_name(self.gap_checkpoint.unwrap_or(offset)));
        let new = self.location.named(&gap_checkpoint_name(offset));
        // An operator may have removed it with other `.deleted` files.
        if disk.stat(&old).map_err(StorageError::io("stat", &old))?.is_some() {
            disk.rename(&old, &new).map_err(StorageError::io("rename", &old))?;
        } else {
            disk.open(&new, Access::Replace).map_err(StorageError::io("create", &new))?;
        }
        self.gap_checkpoint = Some(offset);
        self.dir_changes += 1;
        Ok(())
    }
}
