//! `synced-markers.deleted`: an empty file that shows that each transaction marker of this run was synced before its
//! transaction ended. Recovery then knows that a power failure has lost none.
//!
//! The settings of the start that recovers cannot tell that. Every program removes the file when it opens the log.

use super::Log;
use crate::disk::Access;
use crate::error::StorageError;
use crate::log_files::SYNCED_MARKERS_FILE;

impl Log {
    /// Precedes the write of a transaction's batch, whose sync then covers the file's name.
    pub(super) fn promise_synced_markers(&mut self) -> Result<(), StorageError> {
        if self.has_synced_markers
            || self.options.flush_messages > 1
            || self.options.assignment.is_replicated()
        {
            return Ok(());
        }
        let path = self.location.named(SYNCED_MARKERS_FILE);
        self.location.disk.open(&path, Access::Create).map_err(StorageError::io("create", &path))?;
        self.has_synced_markers = true;
        self.dir_changes += 1;
        Ok(())
    }

    pub(super) fn withdraw_synced_markers(&mut self) -> Result<(), StorageError> {
        if !std::mem::take(&mut self.has_synced_markers) {
            return Ok(());
        }
        self.dir_changes += 1;
        let path = self.location.named(SYNCED_MARKERS_FILE);
        self.location.disk.remove_file(&path).map_err(StorageError::io("remove", &path))
    }
}
