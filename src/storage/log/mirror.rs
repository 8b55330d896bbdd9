//! A log that is a copy of another cluster's: verbatim appends, cuts, and promotion.
//!
//! The metadata says where a copy was cut and promoted. `mirror-checkpoint` records how much of that this replica has
//! applied, so that a cut is applied exactly once, and recovery forgets the source's producers at the same offset.

use std::io::IoSlice;

use klamm_record::{BatchBuilder, BatchRef};
use klamm_types::{LeaderEpoch, Offset, ProducerId};
use klamm_workers::SyncException;

use super::{Appended, FlushKind, Log};
use crate::disk::{Access, replace_file};
use crate::error::{AppendError, StorageError};
use crate::mirror_checkpoint::{MIRROR_FILE, MirrorCheckpoint};
use crate::producer_state::AppendOrigin;

/// A promotion raises the leader epoch by at least this much.
pub const PROMOTION_EPOCH_STEP: i32 = 10;

/// Whether a log takes another log's batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CopyMode {
    #[default]
    None,
    Mirror,
    /// Retention and compaction are suspended.
    Restore,
}

impl Log {
    pub fn mirror_checkpoint(&self) -> MirrorCheckpoint {
        self.mirror.as_deref().copied().unwrap_or(MirrorCheckpoint::NONE)
    }

    /// A copy has only its source's leader epochs, so an epoch without records is removed.
    pub fn set_copy_mode(&mut self, mode: CopyMode) {
        self.copy_mode = mode;
        if mode != CopyMode::None {
            self.has_unstored_epochs |= self.epochs.truncate_from_end(self.log_end_offset);
        }
    }

    /// Appends checked batches with their offsets and epochs unchanged, on the leader in `epoch`. The log restarts,
    /// empty, if `source_start` is beyond its end.
    pub fn append_verbatim(
        &mut self,
        bytes: &[u8],
        epoch: LeaderEpoch,
        source_start: Offset,
        now_ms: i64,
    ) -> Result<Appended, AppendError> {
        if !self.location.disk.has_space(bytes.len() as u64, Some(now_ms)) {
            return Err(AppendError::DiskFull);
        }
        let end = self.log_end_offset;
        let first = BatchRef::first(bytes).ok().map(|batch| batch.header);
        let start = first.map_or(source_start, |first| first.base_offset.min(source_start));
        if start > end {
            self.truncate_fully_and_start_at(start, now_ms)?;
        } else if let Some(first) = first
            && self.log_start_offset == end
            && (first.base_offset.next()..first.next_offset()).contains(&end)
        {
            // The log is empty, and starts inside the first batch.
            self.truncate_fully_and_start_at(first.base_offset, now_ms)?;
        }
        self.append_as_follower(bytes, epoch, now_ms)
    }

    /// Durably truncates the log to `offset`, and records that the cuts up to `id` are applied. No flush may be in
    /// progress.
    pub fn apply_cut(&mut self, id: i64, offset: Offset, now_ms: i64) -> Result<(), StorageError> {
        let _exception = SyncException::Truncation.allow();
        if self.truncate_to(offset, now_ms)? {
            let active = self.active().base;
            self.unsynced_indexes.push(active);
            self.flush()?;
        }
        self.set_mirror_checkpoint(MirrorCheckpoint { cut: id, ..MirrorCheckpoint::NONE })
    }

    /// Makes the log forget its producers when it reaches `offset`, now or later, and again in every recovery. Their IDs
    /// were assigned by another cluster, so a batch with the same ID and sequence number is no duplicate. An offset of
    /// -1 cancels that.
    pub fn forget_producers_at(&mut self, epoch: LeaderEpoch, offset: Offset) -> Result<(), StorageError> {
        let known = self.mirror_checkpoint();
        self.set_mirror_checkpoint(MirrorCheckpoint {
            promotion_epoch: epoch,
            producers_from: offset,
            ..known
        })?;
        if offset == self.log_end_offset {
            // Kafka knows nothing of the checkpoint, but starts from this snapshot.
            let snapshot = self.producers.retake_snapshot(&self.location, offset)?;
            self.unsynced_snapshots.extend(snapshot);
            self.dir_changes += 1;
            self.request_flush(FlushKind::Whole);
        }
        Ok(())
    }

    pub(super) fn set_mirror_checkpoint(&mut self, checkpoint: MirrorCheckpoint) -> Result<(), StorageError> {
        let _exception = SyncException::Truncation.allow();
        if checkpoint == self.mirror_checkpoint() {
            return Ok(());
        }
        let disk = &*self.location.disk;
        let path = self.location.named(MIRROR_FILE);
        let text = checkpoint.render();
        let written = if self.has_unsynced_topic_id && self.log_end_offset == Offset::ZERO {
            // The first flush syncs it together with the topic ID.
            self.dir_changes += 1;
            let file = disk.open(&path, Access::Replace);
            file.and_then(|file| file.write_at(&mut [IoSlice::new(text.as_bytes())], 0))
        } else {
            replace_file(disk, &path, text.as_bytes())
        };
        written.map_err(StorageError::io("write", &path))?;
        self.mirror = Some(Box::new(checkpoint));
        self.producers.set_forget_offset(checkpoint.producers_from);
        Ok(())
    }

    /// The producer and first offset of each open transaction.
    pub fn open_transactions(&self) -> Vec<(ProducerId, Offset)> {
        self.producers.open_transactions().map(|(first, id)| (id, first)).collect()
    }

    /// Appends an abort marker for each open transaction, and returns their producers and first offsets. The
    /// coordinator of a copied transaction is in another cluster, so nothing else would end it.
    pub fn abort_open_transactions(
        &mut self,
        epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<Vec<(ProducerId, Offset)>, AppendError> {
        let aborted = self.open_transactions();
        let open: Vec<_> =
            self.active_producers().filter(|it| it.transaction_first_offset.is_some()).collect();
        for producer in open {
            let id = producer.producer_id;
            let coordinator_epoch = producer.coordinator_epoch.max(0);
            let marker = BatchBuilder::end_marker(id, producer.epoch, now_ms, false, coordinator_epoch)
                .map_err(|source| AppendError::Batch { position: 0, source })?;
            self.append_as_leader(
                &marker,
                epoch,
                AppendOrigin::TransactionMarker { transaction_version: 0 },
                now_ms,
            )?;
        }
        Ok(aborted)
    }
}
