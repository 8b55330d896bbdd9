//! Flushes a log with group commit: one sync serves all batches appended before it.
//!
//! The owner takes a [`FlushTicket`] under the lock, calls [`FlushTicket::sync`] without it, and then
//! [`Log::mark_flushed`] under the lock. Batches appended in between belong to the next ticket. Usually only the `.log` file
//! of the active segment is synced: its indexes are rebuilt after a crash, and synced when it is sealed. An acknowledgement
//! waits for [less](super::records_ticket).

use std::sync::Arc;

use klamm_types::Offset;

use super::names::UnsyncedNames;
use super::recovery_snapshots::PendingSnapshot;
use super::{FlushKind, LastBatch, Log};
use crate::checkpoint::PARTITION_METADATA_FILE;
use crate::disk::{Access, DiskFile, SyncSet};
use crate::error::StorageError;
use crate::leader_epochs::LeaderEpochs;
use crate::log_files::{LogLocation, Suffix};
use crate::mirror_checkpoint::MIRROR_FILE;
use crate::offset_checkpoints::{Generation, LogCheckpoint};

/// A ticket keeps the files of its segments open, and any number may have rolled during a slow flush.
pub(super) const TICKET_SEGMENTS_MAX: usize = 4;

/// The files that a flush must sync. Holds no lock. A log may have only one ticket in progress, and none while its
/// directory is renamed, because the ticket writes the leader epoch checkpoint by path.
#[derive(Debug)]
pub struct FlushTicket {
    up_to: Offset,
    last_batch: Option<LastBatch>,
    /// The base offset of the first segment that is left to the next ticket.
    rest: Option<Offset>,
    generation: Generation,
    /// The `.log` files.
    segments: Vec<Arc<dyn DiskFile>>,
    files: Vec<Arc<dyn DiskFile>>,
    snapshots: Vec<Offset>,
    /// Segments whose indexes are among the files.
    indexes: Vec<Offset>,
    /// Written before the flush completes, because recovery does not scan below the recovery point.
    epochs: Option<LeaderEpochs>,
    recovery_snapshot: Option<PendingSnapshot>,
    names: UnsyncedNames,
    location: LogLocation,
}

impl FlushTicket {
    /// Everything below this offset is flushed once [`FlushTicket::sync`] has returned.
    pub fn up_to(&self) -> Offset {
        self.up_to
    }

    /// Whether it leaves nothing up to `offset` to the next ticket.
    pub fn covers(&self, offset: Offset) -> bool {
        self.rest.is_none_or(|rest| rest > offset)
    }

    /// Blocks on the disk, for one round, or two with new leader epochs. An error takes the log directory offline; a failed sync is
    /// never retried.
    pub fn sync(&self) -> Result<(), StorageError> {
        self.sync_with_rest(self.segment_set(), &|| true).map(drop)
    }

    /// The first half of [`FlushTicket::sync`], for a log whose acknowledgements must not wait for the second. See
    /// [`SyncSet::sync_while`].
    pub fn sync_segments(&self, is_needed: &dyn Fn() -> bool) -> Result<bool, StorageError> {
        self.segment_set()
            .sync_while(is_needed)
            .map_err(StorageError::io("sync a file of", &self.location.dir))
    }

    pub fn sync_rest(&self, is_needed: &dyn Fn() -> bool) -> Result<bool, StorageError> {
        self.sync_with_rest(SyncSet::on(&*self.location.disk), is_needed)
    }

    fn segment_set(&self) -> SyncSet<'_> {
        SyncSet::on(&*self.location.disk).with_files(self.segments.iter().cloned())
    }

    fn sync_with_rest(&self, set: SyncSet<'_>, is_needed: &dyn Fn() -> bool) -> Result<bool, StorageError> {
        let dir = &self.location.dir;
        let mut set = set.with_files(self.files.iter().cloned());
        if self.names.needs_parent_sync {
            set.add_name(dir);
        }
        if let Some(epochs) = &self.epochs {
            // This also syncs the directory.
            epochs.store_with(&mut set, &self.location)?;
        } else if self.names.needs_dir_sync {
            set.add_dir(dir);
        }
        if !set.sync_while(is_needed).map_err(StorageError::io("sync a file of", dir))? {
            return Ok(false);
        }
        if let Some(snapshot) = &self.recovery_snapshot {
            snapshot.write(&self.location, &self.generation);
        }
        Ok(true)
    }
}

impl Log {
    /// Collects what must be synced to make the log durable, from its oldest unsynced segment on; `None` if it already is.
    pub fn flush_ticket(&mut self) -> Result<Option<FlushTicket>, StorageError> {
        self.flush_request = None;
        let is_flushed = self.flushed_offset >= self.log_end_offset;
        if is_flushed && !self.has_files_to_flush() {
            return Ok(None);
        }
        let (mut segments, mut files) = (Vec::with_capacity(1), Vec::new());
        let is_synced = self.synced_offset >= self.log_end_offset;
        let first_unsynced = self.segment_slot(self.synced_offset);
        let mut unsynced = self.segments.iter().enumerate().filter(|(slot, segment)| {
            (!is_synced && *slot >= first_unsynced) || self.unsynced_indexes.contains(&segment.base)
        });
        for (_, segment) in unsynced.by_ref().take(TICKET_SEGMENTS_MAX) {
            let Some(log) = segment.log_to_sync(&self.location)? else { continue };
            segments.push(log);
            if self.unsynced_indexes.contains(&segment.base) {
                segment.indexes_to_sync(&self.location, &mut files)?;
            }
        }
        let rest = unsynced.next().map(|(_, segment)| segment.base);
        let limit = rest.unwrap_or(Offset(i64::MAX));
        let snapshots: Vec<Offset> =
            self.unsynced_snapshots.iter().copied().filter(|offset| *offset <= limit).collect();
        files.extend(self.snapshot_files(&snapshots)?);
        let recovery_snapshot = if rest.is_none() { self.take_recovery_snapshot()? } else { None };
        if recovery_snapshot.is_some() && !self.unsynced_indexes.contains(&self.active_segment_base_offset())
        {
            self.segments[self.segments.len() - 1].indexes_to_sync(&self.location, &mut files)?;
        }
        if self.has_unsynced_topic_id {
            files.extend(self.topic_id_files()?);
        }
        let mut names = self.unsynced_names();
        // An empty log is simply recreated if its directory is lost.
        names.needs_parent_sync &= !is_flushed;
        Ok(Some(FlushTicket {
            up_to: self.log_end_offset.min(limit),
            last_batch: self.last_batch,
            rest,
            segments,
            files,
            snapshots,
            indexes: self.unsynced_indexes.iter().copied().filter(|base| *base < limit).collect(),
            names,
            epochs: self.has_unstored_epochs.then(|| self.epochs.clone()),
            recovery_snapshot,
            ..self.entries_ticket()
        }))
    }

    /// Whether recovery could not begin at the end of the synced batches.
    pub(super) fn has_unsynced_metadata(&self) -> bool {
        self.has_unstored_epochs || !self.unsynced_snapshots.is_empty() || !self.unsynced_indexes.is_empty()
    }

    /// Whether a flush has work, apart from batches.
    pub(super) fn has_files_to_flush(&self) -> bool {
        self.has_unsynced_metadata()
            || self.has_unsynced_topic_id
            || self.dir_changes > self.dir_changes_synced
            || self.is_recovery_snapshot_due()
    }

    fn snapshot_files(&self, offsets: &[Offset]) -> Result<Vec<Arc<dyn DiskFile>>, StorageError> {
        let mut files = Vec::new();
        // Truncation and retention may have removed some again.
        for offset in self.producers.snapshots().iter().filter(|offset| offsets.contains(offset)) {
            let path = self.location.file(*offset, Suffix::Snapshot);
            files
                .push(self.location.disk.open(&path, Access::Read).map_err(StorageError::io("open", &path))?);
        }
        Ok(files)
    }

    /// A ticket that makes only the entries of the partition's directory durable, and the topic id of a replica.
    pub fn directory_ticket(&self) -> Result<FlushTicket, StorageError> {
        let mut ticket = self.entries_ticket();
        if self.must_sync_topic_id() {
            ticket.files = self.topic_id_files()?;
            ticket.names.has_topic_id = true;
        }
        Ok(ticket)
    }

    /// Whether the topic id cannot wait for the first flush. A node of a cluster gives up a log that has lost it.
    pub(super) fn must_sync_topic_id(&self) -> bool {
        self.is_replica() && self.has_unsynced_topic_id
    }

    pub(super) fn topic_id_files(&self) -> Result<Vec<Arc<dyn DiskFile>>, StorageError> {
        let mut files = Vec::new();
        for name in [PARTITION_METADATA_FILE].into_iter().chain(self.mirror.as_ref().map(|_| MIRROR_FILE)) {
            let path = self.location.named(name);
            files
                .push(self.location.disk.open(&path, Access::Read).map_err(StorageError::io("open", &path))?);
        }
        Ok(files)
    }

    fn entries_ticket(&self) -> FlushTicket {
        let mut names = self.unsynced_names();
        names.needs_parent_sync = false;
        names.has_topic_id = false;
        FlushTicket {
            up_to: self.flushed_offset,
            last_batch: None,
            rest: None,
            generation: self.generation.clone(),
            segments: Vec::new(),
            files: Vec::new(),
            snapshots: Vec::new(),
            indexes: Vec::new(),
            epochs: None,
            recovery_snapshot: None,
            names,
            location: self.location.clone(),
        }
    }

    /// Makes the entries of the partition's directory durable.
    pub(super) fn sync_dir(&mut self) -> Result<(), StorageError> {
        let dir = &self.location.dir;
        self.location.disk.sync_dir(dir).map_err(StorageError::io("sync", dir))?;
        self.dir_changes_synced = self.dir_changes;
        self.synced_base = self.active_segment_base_offset();
        Ok(())
    }

    /// Makes the first `dir_changes` changes of the directory durable, unless a flush has done so.
    pub(crate) fn sync_dir_up_to(&mut self, dir_changes: u64) -> Result<(), StorageError> {
        if self.dir_changes_synced < dir_changes { self.sync_dir() } else { Ok(()) }
    }

    /// Advances the flushed offset after `ticket` was synced. A ticket from before a truncation is ignored.
    pub fn mark_flushed(&mut self, ticket: &FlushTicket) {
        if ticket.generation.has_ended() {
            return;
        }
        if ticket.epochs.as_ref() == Some(&self.epochs) {
            self.has_unstored_epochs = false;
        }
        self.mark_names_synced(&ticket.names);
        self.unsynced_snapshots.retain(|offset| !ticket.snapshots.contains(offset));
        for synced in &ticket.indexes {
            // A segment that was sealed during the flush is listed a second time.
            if let Some(at) = self.unsynced_indexes.iter().position(|base| base == synced) {
                self.unsynced_indexes.remove(at);
            }
        }
        self.flushed_offset = self.flushed_offset.max(ticket.up_to);
        self.advance_synced_offset(ticket.up_to, ticket.last_batch);
        self.assert_offsets();
    }

    /// Returns each request once. The owner must flush soon: until then the recovery point does not advance, and
    /// acknowledgements wait.
    #[must_use]
    pub fn take_flush_request(&mut self) -> Option<FlushKind> {
        self.flush_request.take()
    }

    pub(super) fn request_flush(&mut self, kind: FlushKind) {
        self.flush_request = self.flush_request.max(Some(kind));
    }

    /// Whether `flush.messages` offsets are not durable.
    pub fn is_flush_due_by_count(&self) -> bool {
        self.log_end_offset - self.durable_offset >= self.options.flush_messages
    }

    /// Whether a segment has grown past another step. No acknowledgement waits for this flush.
    pub(super) fn is_early_flush_due(&self, size_before: u64, size: u64) -> bool {
        const STEP_BYTES: u64 = 1 << 20;
        size / STEP_BYTES > size_before / STEP_BYTES && self.location.disk.flushes_early()
    }

    /// Whether `flush.ms` has elapsed.
    pub fn is_flush_due(&self, now_ms: i64) -> bool {
        self.unflushed_since_ms.is_some_and(|since| now_ms.saturating_sub(since) >= self.options.flush_ms)
    }

    /// Flushes synchronously, for shutdown and the metadata log.
    pub fn flush(&mut self) -> Result<(), StorageError> {
        while let Some(ticket) = self.flush_ticket()? {
            ticket.sync()?;
            self.mark_flushed(&ticket);
        }
        Ok(())
    }

    pub fn checkpoint(&self) -> LogCheckpoint {
        LogCheckpoint {
            partition: self.partition().clone(),
            directory: self.directory(),
            recovery_point: self.recovery_point(),
            high_watermark: self.high_watermark(),
            log_start_offset: self.start_to_checkpoint(),
            cleaner_point: self.cleaner_point(),
            generation: self.generation().clone(),
        }
    }
}
