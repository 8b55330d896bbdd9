//! Saves the producers' state in `.snapshot` files, and loads it from them.

use klamm_record::NO_SEQUENCE;
use klamm_types::Offset;

use super::{BatchMetadata, Producer, ProducerStateManager, RETRY_WINDOW_MS};
use crate::disk::{Access, read_small, replace_file};
use crate::error::StorageError;
use crate::log_files::{LogLocation, RECOVERY_SNAPSHOT_FILE, Suffix};
use crate::producer_snapshot::{self, SnapshotEntry};

impl ProducerStateManager {
    /// Resets the state and loads the latest snapshot after `start` and at or before `end`. Snapshots outside that
    /// range are deleted. A corrupt one is deleted too, and the previous one is used. Producers expire from here
    /// until [`Self::end_loading`], also during a replay.
    pub(crate) fn reload(
        &mut self,
        location: &LogLocation,
        start: Offset,
        end: Offset,
        now_ms: i64,
        expiration_ms: i64,
    ) -> Result<(), StorageError> {
        self.clear();
        self.begin_loading(now_ms, expiration_ms);
        self.remove_interim_snapshots(location, 0)?;
        // The snapshot at the log end offset is retained even if all records are deleted, because it confirms that
        // offset.
        let is_outside = |offset: Offset| offset > end || (offset <= start && offset != end);
        let outside: Vec<Offset> =
            self.snapshots.iter().copied().filter(|&offset| is_outside(offset)).collect();
        for offset in outside {
            self.remove_snapshot(location, offset)?;
        }
        while let Some(&offset) = self.snapshots.last() {
            let path = location.file(offset, Suffix::Snapshot);
            let bytes = read_small(&*location.disk, &path).map_err(StorageError::io("read", &path))?;
            let bytes = bytes.unwrap_or_default();
            match producer_snapshot::entries(&bytes) {
                Ok(entries) => {
                    for entry in entries {
                        self.load_entry(&entry);
                        self.expire_while_loading();
                    }
                    let has_expired = self.producers.values().any(|it| it.is_expired(now_ms, expiration_ms));
                    let stat = if has_expired {
                        location.disk.stat(&path).map_err(StorageError::io("stat", &path))?
                    } else {
                        None
                    };
                    if stat.is_some_and(|stat| {
                        stat.modified_ms.abs_diff(now_ms) < RETRY_WINDOW_MS.unsigned_abs()
                    }) {
                        self.expire_all_but_the_latest(now_ms, expiration_ms);
                    } else {
                        self.expire(now_ms, expiration_ms);
                    }
                    self.end_offset = offset;
                    self.last_snapshot_offset = offset;
                    self.set_end_offset(offset);
                    return Ok(());
                }
                Err(why) => {
                    tracing::warn!(path = %path.display(), why, "ignoring a corrupt producer snapshot");
                    self.remove_snapshot(location, offset)?;
                }
            }
        }
        self.end_offset = start;
        self.last_snapshot_offset = start;
        Ok(())
    }

    fn clear(&mut self) {
        self.producers.clear();
        self.ongoing.clear();
        self.end_times.clear();
        self.unreplicated.clear();
        // The truncation may have removed a marker.
        self.verifications.clear();
    }

    fn load_entry(&mut self, entry: &SnapshotEntry) {
        let fresh = || Box::new(Producer::new(entry.epoch));
        let producer = self.producers.entry(entry.producer_id).or_insert_with(fresh);
        if entry.last_offset.0 >= 0 {
            producer.push(BatchMetadata {
                last_sequence: entry.last_sequence,
                last_offset: entry.last_offset,
                offset_delta: entry.offset_delta,
                timestamp_ms: entry.timestamp_ms,
            });
        }
        producer.last_timestamp_ms = entry.timestamp_ms;
        producer.coordinator_epoch = entry.coordinator_epoch;
        producer.transaction_first_offset = entry.transaction_first_offset;
        producer.is_from_snapshot = true;
        if let Some(first) = entry.transaction_first_offset {
            self.ongoing.insert(first, entry.producer_id);
        }
    }

    /// Like a snapshot, with further entries for the batches before each producer's last one.
    pub(crate) fn render_with_recent_batches(&self) -> Vec<u8> {
        let entries = self.producers.values().zip(self.entries()).flat_map(|(producer, last)| {
            let earlier =
                producer.batches.iter().flatten().filter(move |it| it.last_offset < last.last_offset);
            let entry_of = move |batch: &BatchMetadata| SnapshotEntry {
                last_sequence: batch.last_sequence,
                last_offset: batch.last_offset,
                offset_delta: batch.offset_delta,
                timestamp_ms: batch.timestamp_ms,
                ..last
            };
            earlier.map(entry_of).chain([last])
        });
        producer_snapshot::render(entries)
    }

    /// Replaces the producers with those that [`Self::render_with_recent_batches`] has found at `offset`.
    pub(crate) fn resume(
        &mut self,
        location: &LogLocation,
        offset: Offset,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        let entries = producer_snapshot::entries(bytes)
            .map_err(|why| StorageError::corrupt(&location.named(RECOVERY_SNAPSHOT_FILE), why))?;
        self.clear();
        for entry in entries {
            self.load_entry(&entry);
            self.expire_while_loading();
        }
        self.end_offset = offset;
        self.set_end_offset(offset);
        Ok(())
    }

    /// Writes a snapshot at the end offset, unless one exists. It is not synced: the CRC detects a torn one, and the
    /// next flush syncs it.
    pub(crate) fn take_snapshot(&mut self, location: &LogLocation) -> Result<Option<Offset>, StorageError> {
        if self.end_offset <= self.last_snapshot_offset {
            return Ok(None);
        }
        self.write_snapshot(location)?;
        self.interim_snapshots.retain(|offset| *offset != self.end_offset);
        self.remove_interim_snapshots(location, 0)?;
        self.snapshots.insert(self.end_offset);
        self.last_snapshot_offset = self.end_offset;
        Ok(Some(self.end_offset))
    }

    /// Writes a snapshot that the next regular one removes. The previous one stays, for a reader that has already chosen its
    /// end offset.
    pub(crate) fn take_interim_snapshot(&mut self, location: &LogLocation) -> Result<(), StorageError> {
        if self.end_offset <= self.last_snapshot_offset {
            return Ok(());
        }
        self.remove_interim_snapshots(location, 1)?;
        self.interim_snapshots.push(self.end_offset);
        self.write_snapshot(location)
    }

    /// No snapshot, regular or interim, is at a higher offset.
    pub(crate) fn newest_snapshot_offset(&self) -> Offset {
        self.last_snapshot_offset.max(self.interim_snapshots.last().copied().unwrap_or_default())
    }

    fn remove_interim_snapshots(&mut self, location: &LogLocation, kept: usize) -> Result<(), StorageError> {
        while self.interim_snapshots.len() > kept {
            let oldest = self.interim_snapshots.remove(0);
            self.remove_snapshot(location, oldest)?;
        }
        Ok(())
    }

    fn write_snapshot(&self, location: &LogLocation) -> Result<(), StorageError> {
        let path = location.file(self.end_offset, Suffix::Snapshot);
        let bytes = producer_snapshot::render(self.entries());
        let written = location
            .disk
            .open(&path, Access::Replace)
            .and_then(|file| file.write_at(&mut [std::io::IoSlice::new(&bytes)], 0));
        written.map_err(StorageError::io("write", &path))
    }

    /// Writes a snapshot at `end`, the log end offset, even if one exists.
    pub(crate) fn retake_snapshot(
        &mut self,
        location: &LogLocation,
        end: Offset,
    ) -> Result<Option<Offset>, StorageError> {
        self.set_end_offset(end);
        self.last_snapshot_offset = Offset::ZERO;
        self.take_snapshot(location)
    }

    fn entries(&self) -> impl ExactSizeIterator<Item = SnapshotEntry> + '_ {
        self.producers.iter().map(|(producer_id, producer)| {
            let last = producer.last_batch();
            SnapshotEntry {
                producer_id: *producer_id,
                epoch: producer.epoch,
                last_sequence: last.map_or(NO_SEQUENCE, |batch| batch.last_sequence),
                last_offset: last.map_or(Offset::UNKNOWN, |batch| batch.last_offset),
                offset_delta: last.map_or(0, |batch| batch.offset_delta),
                timestamp_ms: producer.last_timestamp_ms,
                coordinator_epoch: producer.coordinator_epoch,
                transaction_first_offset: producer.transaction_first_offset,
            }
        })
    }

    /// Stops tracking the snapshot at `offset`. The caller deletes the file.
    pub(crate) fn release_snapshot(&mut self, offset: Offset) -> bool {
        self.snapshots.remove(&offset)
    }

    fn remove_snapshot(&mut self, location: &LogLocation, offset: Offset) -> Result<(), StorageError> {
        self.snapshots.remove(&offset);
        let path = location.file(offset, Suffix::Snapshot);
        location.disk.remove_file(&path).map_err(StorageError::io("remove", &path))
    }

    /// Removes all state and snapshots. The next batch is expected at `offset`.
    pub(crate) fn reset(&mut self, location: &LogLocation, offset: Offset) -> Result<(), StorageError> {
        self.clear();
        self.remove_interim_snapshots(location, 0)?;
        while let Some(&snapshot) = self.snapshots.last() {
            self.remove_snapshot(location, snapshot)?;
        }
        self.end_offset = offset;
        self.last_snapshot_offset = Offset::ZERO;
        Ok(())
    }

    /// Like [`Self::reset`], but begins with the producers of a `snapshot` at `offset`, which it makes durable.
    pub(crate) fn restore(
        &mut self,
        location: &LogLocation,
        offset: Offset,
        snapshot: Option<&[u8]>,
    ) -> Result<(), StorageError> {
        self.reset(location, offset)?;
        let Some(bytes) = snapshot else { return Ok(()) };
        let path = location.file(offset, Suffix::Snapshot);
        let entries = producer_snapshot::entries(bytes).map_err(|why| StorageError::corrupt(&path, why))?;
        replace_file(&*location.disk, &path, bytes).map_err(StorageError::io("write", &path))?;
        entries.for_each(|entry| self.load_entry(&entry));
        self.snapshots.insert(offset);
        self.last_snapshot_offset = offset;
        Ok(())
    }
}
