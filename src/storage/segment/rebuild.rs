//! Rebuilds a segment's missing or corrupt indexes from its batch headers.

use klamm_record::NO_TIMESTAMP;
use klamm_types::Offset;
use klamm_workers::SyncException;

use super::Segment;
use crate::disk::{Access, SyncSet};
use crate::error::StorageError;
use crate::log_files::{LogLocation, Suffix};
use crate::offset_index::OffsetIndex;
use crate::scan::{SCAN_WINDOW, ScannedBatch};
use crate::time_index::{TimeEntry, TimeIndex};

/// Builds indexes from existing batches, with the entries that appending them would have produced.
pub(super) struct IndexMarks {
    pub(super) largest: TimeEntry,
    pub(super) last_entry_position: u64,
}

impl IndexMarks {
    pub(super) fn new(base: Offset) -> Self {
        Self { largest: TimeEntry { timestamp_ms: NO_TIMESTAMP, offset: base }, last_entry_position: 0 }
    }

    pub(super) fn add(
        &mut self,
        location: &LogLocation,
        scanned: &ScannedBatch,
        offsets: &mut OffsetIndex,
        times: &mut TimeIndex,
    ) -> Result<(), StorageError> {
        if scanned.max_timestamp_ms > self.largest.timestamp_ms {
            self.largest = TimeEntry { timestamp_ms: scanned.max_timestamp_ms, offset: scanned.last_offset };
        }
        if scanned.position - self.last_entry_position > location.index_interval_bytes {
            offsets
                .push(scanned.last_offset, scanned.position, 0)
                .and_then(|()| times.push_if_newer(self.largest, 0))
                .map_err(StorageError::io("write index in", &location.dir))?;
            self.last_entry_position = scanned.position;
        }
        Ok(())
    }

    pub(super) fn close(
        &self,
        location: &LogLocation,
        offsets: &mut OffsetIndex,
        times: &mut TimeIndex,
    ) -> Result<(), StorageError> {
        times
            .push_if_newer(self.largest, 0)
            .and_then(|()| times.file.write_out())
            .and_then(|()| offsets.file.write_out())
            .map_err(StorageError::io("write index in", &location.dir))
    }
}

impl Segment {
    /// Rebuilds whichever of the two indexes is not loaded. No recovery rechecks a sealed segment, so its indexes are
    /// renamed into place only once they are synced: a partial index could look complete.
    pub(super) fn rebuild_indexes(&self, location: &LogLocation) -> Result<(), StorageError> {
        let _exception = SyncException::IndexRebuild.allow();
        tracing::info!(directory = %location.dir.display(), base = %self.base, "rebuilding the index from the log");
        let written_at = if self.sealed { location.unfinished() } else { location.clone() };
        let (mut offsets, mut times) = self.empty_indexes(&written_at)?;
        let path = location.file(self.base, Suffix::Log);
        let mut window = vec![0; SCAN_WINDOW];
        let mut scanner = self.scan(location, 0, &mut window)?;
        let mut marks = IndexMarks::new(self.base);
        // Damage is reported when it is read; the batches around it must stay reachable.
        while let Some(scanned) = self.next_valid(location, &mut scanner, self.base)? {
            if self.can_hold(scanned.last_offset) {
                marks.add(location, &scanned, &mut offsets, &mut times)?;
            }
        }
        marks.close(location, &mut offsets, &mut times)?;
        if self.sealed {
            let sealed = offsets.file.seal().and_then(|()| times.file.seal());
            // No later flush covers these files.
            let set = SyncSet::on(&*location.disk)
                .with_files([offsets.file.handle(), times.file.handle()].into_iter().cloned());
            sealed.and_then(|()| set.sync()).map_err(StorageError::io("write", &path))?;
            for suffix in [Suffix::OffsetIndex, Suffix::TimeIndex] {
                let from = written_at.file(self.base, suffix);
                let to = location.file(self.base, suffix);
                location.disk.rename(&from, &to).map_err(StorageError::io("rename", &from))?;
            }
        }
        // One of them may already be loaded, and is equivalent.
        drop(self.offset_index.set(offsets));
        drop(self.time_index.set(times));
        Ok(())
    }

    pub(super) fn empty_indexes(
        &self,
        location: &LogLocation,
    ) -> Result<(OffsetIndex, TimeIndex), StorageError> {
        let open = |suffix| {
            let path = location.file(self.base, suffix);
            // `empty` truncates the file.
            location.disk.open(&path, Access::Create).map_err(StorageError::io("create", &path))
        };
        let path = location.file(self.base, Suffix::OffsetIndex);
        let offsets = OffsetIndex::empty(self.base, open(Suffix::OffsetIndex)?);
        let times = TimeIndex::empty(self.base, open(Suffix::TimeIndex)?);
        Ok((
            offsets.map_err(StorageError::io("create", &path))?,
            times.map_err(StorageError::io("create", &path))?,
        ))
    }
}
