//! [`LogCursor`]: a log's batches in order, read whole and checked, by pread.
//!
//! Every offset from where it begins is either in a batch that it gives, or was removed by compaction or retention, or is
//! named by an error. Bad bytes that cost no offset are passed over.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klamm_types::Offset;

use super::segment_read::{ReadRequest, ReadResult, SegmentPosition};
use super::{CleanupPolicy, LogReader, SegmentFile};
use crate::damage::{Damage, DamageKind};
use crate::error::StorageError;
use crate::place::Suffix;
use crate::scan::{ScannedBatch, next_intact_batch};

/// Reads a log's batches in order; at the end it can be asked again, for what has been appended since.
#[derive(Debug)]
pub struct LogCursor {
    log: LogReader,
    next: Offset,
    at: Option<SegmentPosition>,
    /// As they were listed last: a listing for each segment would cost the square of their number.
    segments: Vec<SegmentFile>,
    /// Whether the log is known to be compacted.
    is_compacted: bool,
}

/// At which offset the files were opened anew, because a segment ended early, and because it had bad bytes. A writer may
/// have replaced or completed them meanwhile; what is found twice is there.
#[derive(Default)]
struct Rechecks {
    at_end: Option<Offset>,
    at_bad_bytes: Option<Offset>,
}

impl LogCursor {
    pub(super) fn new(log: LogReader, from: Offset) -> Self {
        let is_compacted = log.policy == CleanupPolicy::Compact;
        Self { log, next: from, at: None, segments: Vec::new(), is_compacted }
    }

    /// The offset behind the last batch that was read, or behind the damage that was met.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// Goes on at `offset`.
    pub fn seek(&mut self, offset: Offset) {
        (self.next, self.at) = (offset, None);
    }

    /// Intact batches that begin below `before`, at most `max_bytes` of them but at least one; `None` at the
    /// end, for now.
    ///
    /// # Errors
    /// What the system says, or [`StorageError::Damaged`]: the next read goes on behind the damage.
    pub fn read(&mut self, max_bytes: usize, before: Offset) -> Result<Option<Bytes>, StorageError> {
        let mut rechecks = Rechecks::default();
        while self.next < before {
            if self.at.is_none() {
                self.find()?;
            }
            let Some(current) = &mut self.at else { return Ok(None) };
            let request =
                ReadRequest { offsets: self.next..before, max_bytes, skips_gaps: self.is_compacted };
            let found = current.read(&request);
            let continues = match found.map_err(|error| self.log.read_error(current.base, error))? {
                ReadResult::Batches { bytes, next } => {
                    self.next = next;
                    return Ok(Some(bytes));
                }
                ReadResult::End => self.leave_segment(&mut rechecks)?,
                ReadResult::Gap(batch) => self.cross_gap(&batch, &mut rechecks)?,
                ReadResult::BadBytes { kind, why } => self.skip_bad_bytes(kind, why, &mut rechecks)?,
            };
            if !continues {
                break;
            }
        }
        Ok(None)
    }

    /// As [`LogCursor::read`], going on behind damage, which is shown to `on_damage`.
    pub fn read_intact(
        &mut self,
        max_bytes: usize,
        before: Offset,
        mut on_damage: impl FnMut(Damage),
    ) -> Result<Option<Bytes>, StorageError> {
        loop {
            match self.read(max_bytes, before) {
                Err(StorageError::Damaged(damage)) => on_damage(*damage),
                read => return read,
            }
        }
    }

    /// Opens the segment that holds the next offset, where its index points.
    fn find(&mut self) -> Result<(), StorageError> {
        // Only the last listed segment may have grown, or have got a successor.
        let mut is_stale = self.segments.last().is_none_or(|last| last.base <= self.next);
        loop {
            if is_stale {
                self.segments = self.log.segments()?;
            }
            let slot = self.segments.partition_point(|segment| segment.base <= self.next).saturating_sub(1);
            let Some(segment) = self.segments.get(slot).copied() else { return Ok(()) };
            if let Some(file) = self.log.open(segment.base, Suffix::Log)? {
                let position = self.log.position_at_or_before(&segment, &*file, self.next)?;
                self.at = Some(SegmentPosition::new(segment.base, file, position, self.next));
                return Ok(());
            }
            is_stale = true;
        }
    }

    fn reopen(&mut self) {
        self.segments.clear();
        self.at = None;
    }

    /// The segment behind the one at `base`.
    fn following(&mut self, base: Offset) -> Result<Option<SegmentFile>, StorageError> {
        if self.segments.last().is_none_or(|last| last.base <= base) {
            self.segments = self.log.segments()?;
        }
        Ok(self.segments.get(self.segments.partition_point(|segment| segment.base <= base)).copied())
    }

    fn enter(&mut self, base: Offset) -> Result<(), StorageError> {
        match self.log.open(base, Suffix::Log)? {
            Some(file) => self.at = Some(SegmentPosition::new(base, file, 0, self.next)),
            None => self.reopen(),
        }
        Ok(())
    }

    /// Goes from the end of a segment to the next; `false` where there is none.
    fn leave_segment(&mut self, rechecks: &mut Rechecks) -> Result<bool, StorageError> {
        let Some(SegmentPosition { base, position, .. }) = self.at else { return Ok(true) };
        match self.following(base)? {
            Some(following) if following.base > self.next && rechecks.at_end != Some(self.next) => {
                rechecks.at_end = Some(self.next);
                self.reopen();
            }
            Some(following) => self.enter(following.base)?,
            None if position == 0 && base > self.next => self.skip_to(base)?,
            None => return Ok(false),
        }
        Ok(true)
    }

    /// Goes on with a batch that begins behind the next offset, unless it is its base offset that is wrong.
    fn cross_gap(&mut self, batch: &ScannedBatch, rechecks: &mut Rechecks) -> Result<bool, StorageError> {
        let Some(current) = &self.at else { return Ok(true) };
        let base = current.base;
        let successor =
            current.base_offset_at(batch.end()).map_err(|error| self.log.read_error(base, error))?;
        let mut is_misplaced = successor.is_some_and(|next| self.next < next && next <= batch.last_offset);
        if successor.is_none() || batch.position == 0 {
            let overlaps = self.following(base)?.is_some_and(|next| next.base <= batch.last_offset);
            is_misplaced |= overlaps && !self.log.is_being_cleaned()?;
        }
        if is_misplaced {
            let why = format!("the batch's base offset {} is out of order", batch.base_offset);
            return self.skip_bad_bytes(DamageKind::Corrupt, why, rechecks);
        }
        self.skip_to(batch.base_offset).map(|()| true)
    }

    /// Leaves out the offsets before `offset`, which no file has.
    fn skip_to(&mut self, offset: Offset) -> Result<(), StorageError> {
        let gap = std::mem::replace(&mut self.next, offset)..offset;
        let Some(SegmentPosition { base, position, .. }) = self.at else { return Ok(()) };
        self.is_compacted = self.is_compacted || self.log.was_compacted()?;
        let damage = match position {
            0 => self.log.gap_between_segments(gap, self.is_compacted)?,
            _ if self.is_compacted => None,
            _ => Some(self.damage(
                self.log.kind_of_gaps(),
                (base, position),
                gap,
                "there is a gap in the offsets".into(),
            )),
        };
        damage.map_or(Ok(()), |damage| Err(damage.into()))
    }

    /// Goes on at the next intact batch; `false` where the bytes are the end of the log: a batch that is being
    /// written, or one that [`LogReader::damage_at_end`] tells of.
    fn skip_bad_bytes(
        &mut self,
        kind: DamageKind,
        why: String,
        rechecks: &mut Rechecks,
    ) -> Result<bool, StorageError> {
        let Some(current) = &self.at else { return Ok(true) };
        let (base, position, floor, file) =
            (current.base, current.position, current.floor, Arc::clone(&current.file));
        let following = self.following(base)?.map(|following| following.base);
        let end = following.map_or_else(|| self.log.log_end_offset(), Ok)?;
        if following.is_none() && end <= self.next {
            return Ok(false);
        }
        if rechecks.at_bad_bytes.replace(self.next) != Some(self.next) {
            self.reopen();
            return Ok(true);
        }
        let intact = file.len().and_then(|len| next_intact_batch(&file, position..len, floor, following));
        let intact = intact.map_err(|error| self.log.read_error(base, error))?;
        let lost = self.next..intact.map_or(end, |(_, offset)| offset);
        self.next = self.next.max(lost.end);
        match (intact, following) {
            (Some((position, _)), _) => self.at = Some(SegmentPosition { base, file, position, floor }),
            (None, Some(following)) => self.enter(following)?,
            (None, None) => self.at = None,
        }
        let kind = if intact.is_some() { DamageKind::Corrupt } else { kind };
        if lost.is_empty() { Ok(true) } else { Err(self.damage(kind, (base, position), lost, why).into()) }
    }

    fn damage(&self, kind: DamageKind, at: (Offset, u64), offsets: Range<Offset>, why: String) -> Damage {
        Damage::new(kind, &self.log.folder, offsets, why).in_file(self.log.path(at.0, Suffix::Log)).at(at.1)
    }
}
