//! The local part of a tiered log: which segments can be uploaded and deleted, and how it begins after the remote part.

use klamm_config::{AgeOrSize, Tiering};
use klamm_types::{LeaderEpoch, Offset};
use klamm_workers::SyncException;

use super::Log;
use crate::disk::read_small;
use crate::error::StorageError;
use crate::log_files::Suffix;
use crate::producer_snapshot;
use crate::segment::Segment;

/// A sealed segment whose records are synced, committed, and in no open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StableSegment {
    pub end_offset: Offset,
    pub modified_ms: i64,
    pub age_ms: i64,
    /// The size of the later segments.
    pub bytes_after: u64,
}

/// What a log needs to know of the records that precede its first segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemotePart {
    pub log_start_offset: Offset,
    pub end_offset: Offset,
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// The producer snapshot at `end_offset`.
    pub snapshot: Option<Vec<u8>>,
}

impl Log {
    pub fn is_tiered(&self) -> bool {
        self.options.tiering == Tiering::On
    }

    pub fn active_segment_base_offset(&self) -> Offset {
        self.segments.last().map_or(self.log_end_offset, |active| active.base)
    }

    /// The base offset of the segment that contains `offset`, or else of the nearest one.
    pub fn segment_base_offset(&self, offset: Offset) -> Offset {
        self.segments[self.segment_slot(offset)].base
    }

    /// The time of the first local batch from `offset` on; `None` if there is none. Without a timestamp, that of its file counts.
    pub fn timestamp_from(&self, offset: Offset) -> Result<Option<i64>, StorageError> {
        let offset = offset.max(self.local_log_start_offset);
        for segment in
            self.segments[self.segment_slot(offset)..].iter().filter(|_| offset < self.log_end_offset)
        {
            if let Some(batch) = segment.find(&self.location, offset.max(segment.base))? {
                return Ok(Some(
                    Some(batch.max_timestamp_ms).filter(|it| *it >= 0).unwrap_or(segment.modified_ms()),
                ));
            }
        }
        Ok(None)
    }

    /// The segment that contains `offset`, if it can be uploaded.
    pub fn stable_segment(&self, offset: Offset, now_ms: i64) -> Result<Option<StableSegment>, StorageError> {
        let slot = self.segment_slot(offset);
        let limit = self.last_stable_offset().min(self.flushed_offset);
        let Some(next) = self.segments.get(slot + 1).filter(|next| next.base <= limit && !self.is_swapping())
        else {
            return Ok(None);
        };
        Ok(Some(StableSegment {
            end_offset: next.base,
            modified_ms: self.segments[slot].modified_ms(),
            age_ms: self.age_ms(&self.segments[slot], now_ms)?,
            bytes_after: self.segments[slot + 1..].iter().map(|segment| segment.size).sum(),
        }))
    }

    /// A timestamp in the future must not keep a segment on the disk (KAFKA-20609).
    fn age_ms(&self, segment: &Segment, now_ms: i64) -> Result<i64, StorageError> {
        Ok(now_ms.saturating_sub(segment.largest_or_modified_ms(&self.location)?.min(segment.modified_ms())))
    }

    /// The size of the batches from the one that contains `offset` on.
    pub fn bytes_from(&self, offset: Offset) -> Result<u64, StorageError> {
        let slot = self.segment_slot(offset);
        let first = &self.segments[slot];
        let position = match offset <= first.base {
            true => 0,
            false => first.find(&self.location, offset)?.map_or(first.size, |batch| batch.position),
        };
        Ok(self.segments[slot..].iter().map(|segment| segment.size).sum::<u64>() - position)
    }

    /// The checksum of the local batch that ends at `end`; `None` if no batch ends there, or it has an old format.
    pub fn crc_before(&self, end: Offset) -> Result<Option<u32>, StorageError> {
        let last = end.previous();
        let batch = self.segments[self.segment_slot(last)].find(&self.location, last)?;
        Ok(batch.filter(|batch| batch.last_offset == last).and_then(|batch| Some(batch.header?.crc)))
    }

    /// Whether the batch before `end` may have been compacted before the topic was tiered, which each replica does by itself.
    pub fn may_be_compacted_before(&self, end: Offset) -> bool {
        self.cleaner_point().is_some_and(|point| point >= end)
    }

    /// The producer snapshot at a segment boundary, unless it is missing or corrupt.
    pub fn snapshot_at(&self, offset: Offset) -> Result<Option<Vec<u8>>, StorageError> {
        let path = self.location.file(offset, Suffix::Snapshot);
        let bytes = read_small(&*self.location.disk, &path).map_err(StorageError::io("read", &path))?;
        Ok(bytes.filter(|bytes| producer_snapshot::parse(bytes).is_ok()))
    }

    /// Seals an active segment that no append would roll in time for its upload and deletion.
    pub fn roll_if_due(&mut self, retention: AgeOrSize, now_ms: i64) -> Result<bool, StorageError> {
        let Some(active) = self.segments.last().filter(|active| active.size > 0) else { return Ok(false) };
        let age_ms_max = retention.ms.unwrap_or(i64::MAX).min(self.options.segment_ms);
        let is_due =
            self.age_ms(active, now_ms)? > age_ms_max || retention.bytes.is_some_and(|it| active.size > it);
        if is_due { self.roll(now_ms) } else { Ok(false) }
    }

    /// The base offset of the first segment that the local `retention` keeps.
    pub fn locally_retained_from(&self, retention: AgeOrSize, now_ms: i64) -> Result<Offset, StorageError> {
        let mut bytes = self.size_bytes();
        for pair in self.segments.windows(2) {
            bytes -= pair[0].size;
            let is_due = pair[1].base <= self.log_start_offset
                || retention.bytes.is_some_and(|limit| bytes >= limit)
                || self.age_ms(&pair[0], now_ms)? > retention.ms.unwrap_or(i64::MAX);
            if !is_due || pair[1].base > self.high_watermark.min(self.flushed_offset) {
                return Ok(pair[0].base);
            }
        }
        Ok(self.active_segment_base_offset())
    }

    /// Deletes the first segment if it ends at or before `offset`, and returns whether it did. The caller knows that the tier has
    /// its records, and has checkpointed the log start offset. It syncs the directory after each one: recovery would truncate the
    /// log at the gap after a segment that a power failure has brought back.
    pub fn delete_first_local_segment(&mut self, offset: Offset, now_ms: i64) -> Result<bool, StorageError> {
        // A flush has stored the leader epochs of its records, and synced the entry of the next segment.
        let limit = offset.min(self.high_watermark).min(self.flushed_offset).min(self.synced_base);
        let Some(next) = self.segments.get(1).filter(|next| next.base <= limit) else { return Ok(false) };
        if !self.is_tiered() || self.is_being_cleaned() {
            return Ok(false);
        }
        self.local_log_start_offset = self.local_log_start_offset.max(next.base);
        // The delay allows undoing a deletion, which the tier makes needless.
        self.remove_segments(0..1, now_ms.saturating_sub(self.options.file_delete_delay_ms))?;
        self.assert_invariants();
        Ok(true)
    }

    /// What precedes the first segment; `None` if nothing does.
    pub(super) fn remote_part(&self) -> Result<Option<RemotePart>, StorageError> {
        let end_offset = self.local_log_start_offset;
        if self.log_start_offset == end_offset {
            return Ok(None);
        }
        Ok(Some(RemotePart {
            log_start_offset: self.log_start_offset,
            end_offset,
            leader_epochs: self.epochs.entries().to_vec(),
            snapshot: self.snapshot_at(end_offset)?,
        }))
    }

    /// Removes all local records, and continues after `remote`.
    pub fn restart_after(&mut self, remote: &RemotePart, now_ms: i64) -> Result<(), StorageError> {
        let _exception = SyncException::Truncation.allow();
        let RemotePart { log_start_offset: start, end_offset: end, .. } = *remote;
        assert!(start <= end, "{}: the remote part is {start}..{end}", self.partition);
        self.remove_all_records(now_ms)?;
        self.sync_dir()?;
        // These precede the segment: a crash in between leaves a log that is empty at its start, and begins again.
        self.producers.restore(&self.location, end, remote.snapshot.as_deref())?;
        for &(epoch, offset) in remote.leader_epochs.iter().filter(|(_, offset)| *offset < end) {
            self.epochs.assign(epoch, offset);
        }
        self.epochs.truncate_from_start(start);
        self.epochs.store(&self.location)?;
        self.start_empty_at(end, now_ms)?;
        self.log_start_offset = start;
        self.assert_invariants();
        Ok(())
    }
}
