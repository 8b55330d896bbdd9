//! Makes a log's new batches durable through the [journal](crate::journal) of its log directory.
//!
//! The owner calls [`Log::stage_in_journal`] under the lock, commits the journal without it, and then calls
//! [`Log::mark_journaled`]. That advances [`Log::durable_offset`], but not the offset up to which the segments are synced.

use std::sync::Arc;

use klamm_types::Offset;

use super::Log;
use crate::error::StorageError;
use crate::journal::{BATCHES_BYTES_MAX, BatchId, Journal, Placement, SegmentName};
use crate::offset_checkpoints::Generation;

/// A batch that this process has appended.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastBatch {
    pub(super) id: BatchId,
    pub(super) next_offset: Offset,
    pub(super) segment_base: Offset,
    pub(super) end_position: u64,
}

/// Batches that are durable after the journal's next commit.
#[derive(Debug)]
pub struct JournalTicket {
    last: LastBatch,
    generation: Generation,
}

impl Log {
    /// The journal knows a log by the name of its partition, which a second or a deleted log does not have.
    pub(super) fn own_journal(&self) -> Option<&Arc<Journal>> {
        if self.dir().ends_with(self.partition.to_string()) { self.journal.as_ref() } else { None }
    }

    /// The last durable batch, if all that follow it can go to the journal.
    fn batch_before_entry(&self) -> Option<LastBatch> {
        // Whoever opts out of syncs gets Kafka's files alone.
        let last = self.durable_batch.filter(|_| self.options.flush_messages <= 1)?;
        let is_next = last.next_offset == self.durable_offset
            && last.segment_base == self.active_segment_base_offset()
            && self.active_segment_bytes() - last.end_position <= BATCHES_BYTES_MAX;
        // A snapshot among the offsets of an entry shows that another program has recovered the log.
        let is_after_snapshots = self.producers.newest_snapshot_offset() < self.durable_offset;
        (is_next && is_after_snapshots && !self.unsynced_names().are_any()).then_some(last)
    }

    /// Whether [`Log::stage_in_journal`] is worth a try.
    pub fn fits_journal(&self) -> bool {
        self.batch_before_entry().is_some()
    }

    /// Copies the batches that are not durable into `journal`. `None` if there are none, or they need a
    /// [sync of their own](Log::records_ticket).
    pub fn stage_in_journal(
        &self,
        journal: &Arc<Journal>,
        now_ms: i64,
    ) -> Result<Option<JournalTicket>, StorageError> {
        let (Some(preceding), Some(last), Some(topic_id)) =
            (self.batch_before_entry(), self.last_batch, self.topic_id)
        else {
            return Ok(None);
        };
        // The log may have moved to another directory since it was queued.
        let is_own = self.own_journal().is_some_and(|own| Arc::ptr_eq(own, journal));
        if !is_own || last.next_offset <= self.durable_offset {
            return Ok(None);
        }
        let failed = |error| StorageError::io("read a segment of", self.dir())(error);
        let file = self.segments[self.segments.len() - 1].log_file(&self.location)?;
        let mut bytes = vec![0; (last.end_position - preceding.end_position) as usize];
        if file.read_at(&mut bytes, preceding.end_position).map_err(failed)? < bytes.len() {
            // The sync reports what has happened to the file.
            return Ok(None);
        }
        let segment = SegmentName { partition: self.partition.clone(), base: last.segment_base };
        let placement = Placement {
            topic_id,
            position: preceding.end_position,
            offsets: preceding.next_offset..last.next_offset,
            preceding: preceding.id,
        };
        let is_staged = journal.stage(segment, &**file, placement, &bytes, now_ms).map_err(failed)?;
        Ok(is_staged.then(|| JournalTicket { last, generation: self.generation.clone() }))
    }

    /// Advances the durable offset after the journal was committed. A ticket from before a truncation is ignored, and so is one of
    /// the log that this one has replaced.
    pub fn mark_journaled(&mut self, ticket: &JournalTicket) {
        if !ticket.generation.is_current_of(&self.generation) {
            return;
        }
        self.advance_durable_offset(ticket.last.next_offset, Some(ticket.last));
        self.request_rest();
        self.assert_offsets();
    }

    /// For a truncation.
    pub(super) fn forget_last_batches(&mut self) {
        self.last_batch = None;
        self.durable_batch = None;
    }
}
