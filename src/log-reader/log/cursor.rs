//! [`LogCursor`] reads and validates a log's batches in order, using pread.
//!
//! Every offset from its start on is either returned in a batch, was removed by compaction or retention, or is reported
//! in an error. Invalid bytes that affect no offset are skipped.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klamm_record::BATCH_HEADER_SIZE;
use klamm_storage::disk::ReadFile;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::scan::{SCAN_WINDOW, ScannedBatch, Scanner};
use klamm_storage::source::SegmentFile;
use klamm_storage::{CleanupPolicy, Damage, DamageKind, StorageError};
use klamm_types::Offset;

use super::LogReader;
use super::segment_read::{ReadRequest, ReadResult, SegmentPosition};
use klamm_storage::gaps::{GapCause, GapVerdict};

/// A reader that waits for a marker reads these bytes a second time.
const MARKER_READ_BYTES: usize = 16 << 10;

/// At the end of the log, it can be polled again for new batches.
#[derive(Debug)]
pub struct LogCursor {
    log: LogReader,
    next: Offset,
    at: Option<SegmentPosition>,
    /// Cached, because listing the directory for each segment would be quadratic.
    segments: Vec<SegmentFile>,
    /// Compaction explains the gaps inside segments below this offset.
    compacted_until: Offset,
    checks_segments: bool,
    /// The last segment that was checked.
    checked: Option<Offset>,
}

/// The offsets at which the files were reopened, after a segment ended early or had invalid bytes. A broker may have
/// replaced or completed them in the meantime, so only what is seen twice is damage.
#[derive(Default)]
struct Rechecks {
    at_end: Option<Offset>,
    at_bad_bytes: Option<Offset>,
}

impl LogCursor {
    pub(super) fn new(log: LogReader, from: Offset) -> Self {
        let compacted_until =
            if log.situation.policy() == CleanupPolicy::Compact { Offset(i64::MAX) } else { Offset::ZERO };
        Self {
            log,
            next: from,
            at: None,
            segments: Vec::new(),
            compacted_until,
            checks_segments: false,
            checked: None,
        }
    }

    /// Makes the cursor report and skip segments that are from another log. That costs a few reads for each segment.
    #[must_use]
    pub fn checking_segments(self) -> Self {
        Self { checks_segments: true, ..self }
    }

    /// Saves the cursor a listing of the segments.
    pub(super) fn with_segments(self, segments: &[SegmentFile]) -> Self {
        Self { segments: segments.to_vec(), ..self }
    }

    /// The offset after the last batch read, or after the last damage reported.
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    pub fn seek(&mut self, offset: Offset) {
        self.next = offset;
        self.at = None;
    }

    /// From now on, it sees the current files, even if it began with [a look](crate::DirectoryReader::look_at).
    pub fn drop_look(&mut self) {
        if self.log.is_look() {
            self.log = self.log.current();
        }
    }

    /// Reads intact batches that start below `before`: at most `max_bytes`, but at least one. Returns `None` at the
    /// current end of the log.
    ///
    /// # Errors
    /// An I/O error, or [`StorageError::Damaged`], after which the next read continues past the damage.
    pub fn read(&mut self, max_bytes: usize, before: Offset) -> Result<Option<Bytes>, StorageError> {
        match self.read_batches(max_bytes, before) {
            Err(error) if self.log.is_salvaged && !matches!(error, StorageError::Damaged(_)) => {
                Err(self.skip_segment(&error)?.into())
            }
            // A reader has a cursor for each partition.
            Ok(read) if self.log.source.is_near_open_files_limit() => {
                self.at = None;
                Ok(read)
            }
            read => read,
        }
    }

    /// Gives up the rest of a segment that the operating system cannot read.
    fn skip_segment(&mut self, error: &StorageError) -> Result<Damage, StorageError> {
        let end = match self.following(self.next)? {
            Some(following) => following.base,
            None => self.log.log_end_offset()?.max(self.next.next()),
        };
        let damage = self.log.damage(DamageKind::Corrupt, self.next..end, error.to_string());
        self.seek(end);
        Ok(damage)
    }

    fn read_batches(&mut self, max_bytes: usize, before: Offset) -> Result<Option<Bytes>, StorageError> {
        let mut rechecks = Rechecks::default();
        while self.next < before {
            if self.at.is_none() {
                self.find()?;
            }
            self.check_segment()?;
            let Some(current) = &mut self.at else { return Ok(None) };
            let skips_gaps = self.next < self.compacted_until;
            let is_remote = self.log.source.has_checksums(current.base);
            let request = ReadRequest { offsets: self.next..before, max_bytes, skips_gaps, is_remote };
            let found = current.read(&request);
            let found = found.map_err(|error| self.log.read_error(current.base, error))?;
            if !self.is_as_listed(&found, before) {
                self.drop_look();
            }
            let continues = match found {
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

    /// Whether the list of segments is enough to continue after `found`.
    fn is_as_listed(&self, found: &ReadResult, before: Offset) -> bool {
        let Some(current) = &self.at else { return false };
        let slot = self.segments.partition_point(|segment| segment.base <= current.base);
        match (found, self.segments.get(slot)) {
            (ReadResult::Batches { .. }, _) => true,
            (ReadResult::End, Some(following)) => following.base == self.next,
            // A caller that names an offset expects records up to there.
            (ReadResult::End, None) => {
                let is_whole = self.segments.last().is_some_and(|last| last.bytes <= current.position);
                is_whole && before == Offset(i64::MAX) && current.base <= self.next
            }
            (ReadResult::Gap(_) | ReadResult::BadBytes { .. }, _) => false,
        }
    }

    /// Like [`LogCursor::read`], but reports damage to `on_damage` and continues.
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

    /// Like [`LogCursor::read`], but may leave out batches that are not transaction markers.
    pub(super) fn read_markers(&mut self, before: Offset) -> Result<Option<Bytes>, StorageError> {
        // A bucket is read in large blocks anyway.
        if self.log.source.has_checksums(self.next) || self.next >= before {
            return self.read(SCAN_WINDOW, before);
        }
        if self.at.is_none() {
            self.find()?;
        }
        if let Some(current) = &mut self.at {
            self.next = current
                .skip_records(self.next..before)
                .map_err(|error| self.log.read_error(current.base, error))?;
        }
        self.read(MARKER_READ_BYTES, before)
    }

    /// Opens the segment that contains the next offset, at the position from its index.
    fn find(&mut self) -> Result<(), StorageError> {
        loop {
            self.list_beyond(self.next)?;
            let slot = self.segments.partition_point(|segment| segment.base <= self.next).saturating_sub(1);
            let Some(segment) = self.segments.get(slot).copied() else { return Ok(()) };
            if let Some(file) = self.open(segment.base)? {
                let mut header = [0; BATCH_HEADER_SIZE];
                let position = self.log.jump_by_index(
                    &segment,
                    &mut Scanner::new(&*file, 0, segment.bytes, &mut header),
                    self.next,
                )?;
                self.at = Some(SegmentPosition::new(segment.base, file, position, self.next));
                return Ok(());
            }
            self.reopen();
        }
    }

    /// `None` if the segment has to be listed again.
    fn open(&self, base: Offset) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        let file = self.log.source.open(base, Suffix::Log)?;
        Ok(file.filter(|file| !self.checks_segments || !self.log.contradicts_look(base, &**file)))
    }

    /// Updates the list of segments if `offset` is in the last. Only that one can have grown or been followed by a new one.
    fn list_beyond(&mut self, offset: Offset) -> Result<(), StorageError> {
        let last = self.segments.last().map(|last| last.base);
        if last > Some(offset) {
            return Ok(());
        }
        let from_last = last.map(|base| self.log.source.segments_from(base, usize::MAX)).transpose()?;
        match from_last.filter(|found| found.first().map(|it| it.base) == last) {
            Some(found) => {
                self.segments.pop();
                self.segments.extend(found);
            }
            None => self.segments = self.log.segments()?,
        }
        Ok(())
    }

    /// Reports the current segment if it is from another log, and moves past it if that is certain.
    fn check_segment(&mut self) -> Result<(), StorageError> {
        let Some(base) = self.at.as_ref().map(|current| current.base) else { return Ok(()) };
        if !self.checks_segments || self.checked.replace(base) == Some(base) {
            return Ok(());
        }
        let Ok(slot) = self.segments.binary_search_by_key(&base, |segment| segment.base) else {
            return Ok(());
        };
        let Some(mut damage) = self.log.foreign_segment(&self.segments, slot)? else { return Ok(()) };
        if damage.kind == DamageKind::Corrupt {
            // The previous segment may have had the right records for its offsets.
            damage.offsets.start = damage.offsets.start.max(self.next);
            self.seek(self.next.max(damage.offsets.end));
            if damage.offsets.is_empty() {
                damage.kind = DamageKind::Possible;
            }
        }
        Err(damage.into())
    }

    fn reopen(&mut self) {
        self.drop_look();
        self.segments.clear();
        self.at = None;
    }

    /// The segment after the one at `base`.
    fn following(&mut self, base: Offset) -> Result<Option<SegmentFile>, StorageError> {
        self.list_beyond(base)?;
        Ok(self.segments.get(self.segments.partition_point(|segment| segment.base <= base)).copied())
    }

    fn enter(&mut self, base: Offset) -> Result<(), StorageError> {
        match self.open(base)? {
            Some(file) => self.at = Some(SegmentPosition::new(base, file, 0, self.next)),
            None => self.reopen(),
        }
        Ok(())
    }

    /// Moves to the next segment; `false` if there is none.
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

    /// Continues with a batch that follows a gap, unless its base offset is corrupt.
    fn cross_gap(&mut self, batch: &ScannedBatch, rechecks: &mut Rechecks) -> Result<bool, StorageError> {
        let Some(current) = &self.at else { return Ok(true) };
        let base = current.base;
        let expected = current.expected(self.next);
        let successor =
            current.base_offset_at(batch.end()).map_err(|error| self.log.read_error(base, error))?;
        let mut is_misplaced = successor.is_some_and(|next| expected < next && next <= batch.last_offset);
        if successor.is_none() || batch.position == 0 {
            let overlaps = match self.following(base)? {
                Some(next) => next.base <= batch.last_offset,
                None => successor.is_none() && self.log.clean_end() == Some(expected + count_of(batch)),
            };
            is_misplaced |= overlaps && !self.log.is_being_cleaned()?;
        }
        if is_misplaced {
            let why = format!("the batch's base offset {} is out of order", batch.base_offset);
            return self.skip_bad_bytes(DamageKind::Corrupt, why, rechecks);
        }
        if let Some(current) = &mut self.at {
            current.floor = batch.base_offset;
        }
        if batch.base_offset > self.next {
            self.skip_to(batch.base_offset)?;
        }
        Ok(true)
    }

    /// Skips the missing offsets before `offset`.
    fn skip_to(&mut self, offset: Offset) -> Result<(), StorageError> {
        let gap = std::mem::replace(&mut self.next, offset)..offset;
        let Some(SegmentPosition { base, position, .. }) = self.at else { return Ok(()) };
        if position > 0 && gap.end <= self.compacted_until {
            return Ok(());
        }
        let (kind, segment, cause) = match self.log.judge_gap(&gap)? {
            GapVerdict::Lost { kind, segment, cause } => (kind, segment, cause),
            GapVerdict::Explained { until } => {
                self.compacted_until = self.compacted_until.max(until);
                return Ok(());
            }
        };
        let why = match cause {
            _ if position > 0 => {
                return Err(self
                    .damage(kind, (base, position), gap, "there is a gap in the offsets".into())
                    .into());
            }
            GapCause::MissingSegment => "the segment is missing".to_owned(),
            GapCause::EmptySegment => "the segment is empty".to_owned(),
            GapCause::Unknown if segment == gap.start => "the segment lacks its first records".to_owned(),
            GapCause::Unknown => format!(
                "this file was truncated, or the next segment {} is missing",
                file_name(gap.start, Suffix::Log)
            ),
        };
        Err(self.log.damage(kind, gap, why).in_file(self.log.source.path(segment, Suffix::Log)).into())
    }

    /// Continues at the next intact batch. Returns `false` if the bytes are at the end of the log: a batch being
    /// written, or one that [`LogReader::damage_at_end`] reports.
    fn skip_bad_bytes(
        &mut self,
        kind: DamageKind,
        why: String,
        rechecks: &mut Rechecks,
    ) -> Result<bool, StorageError> {
        let Some(current) = &self.at else { return Ok(true) };
        let base = current.base;
        let position = current.position;
        let floor = current.floor;
        let file = Arc::clone(&current.file);
        let following = self.following(base)?.map(|following| following.base);
        let end = following.map_or_else(|| self.log.log_end_offset(), Ok)?;
        if following.is_none() && end <= self.next {
            return Ok(false);
        }
        if self.log.fixed_end()?.is_none() && rechecks.at_bad_bytes.replace(self.next) != Some(self.next) {
            self.reopen();
            return Ok(true);
        }
        let intact = file.len().and_then(|length| {
            Scanner::reading(&*file, position, length, SCAN_WINDOW).find_intact(
                position,
                Some(floor),
                following,
            )
        });
        let intact = intact.map_err(|error| self.log.read_error(base, error))?;
        let lost = self.next..intact.map_or(end, |batch| batch.base_offset);
        self.next = self.next.max(lost.end);
        match (intact, following) {
            (Some(ScannedBatch { position, .. }), _) => {
                self.at = Some(SegmentPosition { base, file, position, floor });
            }
            (None, Some(following)) => self.enter(following)?,
            (None, None) => self.at = None,
        }
        let kind = if intact.is_some() { DamageKind::Corrupt } else { kind };
        if lost.is_empty() {
            return Ok(true);
        }
        Err(self.log.as_recovery_sees(self.damage(kind, (base, position), lost, why)).into())
    }

    fn damage(&self, kind: DamageKind, at: (Offset, u64), offsets: Range<Offset>, why: String) -> Damage {
        self.log.damage(kind, offsets, why).in_file(self.log.source.path(at.0, Suffix::Log)).at(at.1)
    }
}

fn count_of(batch: &ScannedBatch) -> i64 {
    batch.last_offset - batch.base_offset + 1
}
