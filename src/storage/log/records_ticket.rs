//! Syncs only what an acknowledgement needs: the `.log` bytes, the names that lead to them, and the topic id.
//!
//! That advances [`Log::durable_offset`]. Recovery rebuilds the indexes, the producer state and the leader epochs from those bytes,
//! so their files are left to a [flush](super::flush) in the background, and only that advances the recovery point.

use std::sync::Arc;

use klamm_types::Offset;

use super::flush::TICKET_SEGMENTS_MAX;
use super::names::UnsyncedNames;
use super::{FlushKind, LastBatch, Log};
use crate::disk::{DiskFile, SyncSet};
use crate::error::StorageError;
use crate::log_files::LogLocation;
use crate::offset_checkpoints::Generation;

/// Holds no lock. Of two syncs of a file at once, only one learns of an error. So a log may have only one such ticket in progress,
/// and none during [`super::FlushTicket::sync_segments`], or while its directory is renamed.
#[derive(Debug)]
pub struct RecordsTicket {
    up_to: Offset,
    last_batch: Option<LastBatch>,
    /// Whether the log has nothing else to sync below `up_to`, so that this is a whole flush.
    is_whole: bool,
    generation: Generation,
    files: Vec<Arc<dyn DiskFile>>,
    names: UnsyncedNames,
    location: LogLocation,
}

impl RecordsTicket {
    /// Blocks on the disk, for one round. An error takes the log directory offline. See [`SyncSet::sync_while`].
    pub fn sync(&self, is_needed: &dyn Fn() -> bool) -> Result<bool, StorageError> {
        let dir = &self.location.dir;
        let mut set = SyncSet::on(&*self.location.disk).with_files(self.files.iter().cloned());
        if self.names.needs_dir_sync {
            set.add_dir(dir);
        }
        if self.names.needs_parent_sync {
            set.add_name(dir);
        }
        set.sync_while(is_needed).map_err(StorageError::io("sync a file of", dir))
    }
}

impl Log {
    /// Collects what must be synced before the batches so far are acknowledged; `None` if they may be.
    pub fn records_ticket(&mut self) -> Result<Option<RecordsTicket>, StorageError> {
        if self.durable_offset >= self.log_end_offset {
            self.request_rest();
            return Ok(None);
        }
        // If a sealed segment got its preallocated zeros back, recovery would end the log there.
        let first = self.segment_slot(self.synced_offset.previous());
        let mut unsynced = self.segments[first..].iter();
        let mut files = Vec::with_capacity(1);
        for segment in unsynced.by_ref().take(TICKET_SEGMENTS_MAX) {
            files.extend(segment.log_to_sync(&self.location)?);
        }
        if self.has_unsynced_topic_id {
            files.extend(self.topic_id_files()?);
        }
        Ok(Some(RecordsTicket {
            up_to: unsynced.next().map_or(self.log_end_offset, |rest| rest.base),
            last_batch: self.last_batch,
            is_whole: !self.has_unsynced_metadata(),
            generation: self.generation.clone(),
            files,
            names: self.unsynced_names(),
            location: self.location.clone(),
        }))
    }

    /// Advances the durable offset after `ticket` was synced. A ticket from before a truncation is ignored.
    pub fn mark_durable(&mut self, ticket: &RecordsTicket) {
        if ticket.generation.has_ended() {
            return;
        }
        self.mark_names_synced(&ticket.names);
        self.advance_synced_offset(ticket.up_to, ticket.last_batch);
        if ticket.is_whole {
            self.flushed_offset = self.flushed_offset.max(ticket.up_to);
        }
        self.request_rest();
        self.assert_offsets();
    }

    /// Syncs them now. The rest is left to a flush.
    pub(super) fn sync_records(&mut self) -> Result<(), StorageError> {
        while let Some(ticket) = self.records_ticket()? {
            ticket.sync(&|| true)?;
            self.mark_durable(&ticket);
        }
        Ok(())
    }

    pub(super) fn advance_synced_offset(&mut self, offset: Offset, last_batch: Option<LastBatch>) {
        self.synced_offset = self.synced_offset.max(offset);
        if let Some(journal) = self.own_journal() {
            journal.note_synced(&self.partition, offset);
        }
        self.advance_durable_offset(offset, last_batch);
    }

    /// `last_batch` was the last when the sync began.
    pub(super) fn advance_durable_offset(&mut self, offset: Offset, last_batch: Option<LastBatch>) {
        self.durable_offset = self.durable_offset.max(offset);
        if last_batch.is_some_and(|last| last.next_offset == self.durable_offset) {
            self.durable_batch = last_batch;
        }
        if self.durable_offset >= self.log_end_offset {
            self.unflushed_since_ms = None;
        }
    }

    /// The request for the records has replaced any request for a flush in the background.
    pub(super) fn request_rest(&mut self) {
        if self.flushed_offset < self.synced_offset || self.has_files_to_flush() {
            self.request_flush(FlushKind::Background);
        }
    }
}
