//! Finds where a log and its segments end, and the damage that shows there, with a few small reads per segment.
//!
//! | Missing | Detected by |
//! |---|---|
//! | The last records | The [checkpoints](klamm_storage::log_end), the producer snapshot of a clean shutdown, and indexes without their batches |
//! | The first segments | The first leader epoch, which retention advances with the log start offset |
//! | Records in between | The offsets around them, and [`crate::GapDetector`] |
//!
//! A broker may change the files at any time, so each check reads them in an order in which its intermediate states do
//! not look like damage.

use std::collections::BTreeSet;
use std::ops::Range;

use klamm_record::{BATCH_HEADER_SIZE, BatchHeader};
use klamm_storage::checkpoint::LOG_START_OFFSET_FILE;
use klamm_storage::disk::ReadFile;
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::{LOOKUP_WINDOW, SCAN_WINDOW, ScanError, Scanner};
use klamm_storage::source::SegmentFile;
use klamm_storage::{Damage, DamageKind, StorageError};
use klamm_types::{METADATA_TOPIC, Offset, plural};

use super::LogReader;
use crate::directory::DirectoryReader;
use crate::preallocation::{TAIL_SEARCH_BYTES, is_preallocated};
use klamm_storage::gaps::{has_time_entries, missing_at_start};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SegmentEnd {
    pub(super) segment: SegmentFile,
    /// The offset after the last complete batch.
    pub(super) next: Offset,
    /// The position of trailing invalid bytes, and the error.
    pub(super) torn: Option<(u64, String)>,
    /// The file has offsets below the one in its name.
    pub(super) is_misnamed: bool,
    /// The last complete batch, unless it is from before Kafka 0.11.
    pub(super) last_batch: Option<LastBatch>,
    /// Where the segment would end if its last batch began where the previous one ended.
    pub(super) contiguous_next: Offset,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LastBatch {
    position: u64,
    pub(super) header: BatchHeader,
}

impl LastBatch {
    /// Whether `file` has this header, with its offsets and its checksum, at this position.
    pub(super) fn is_in(&self, file: &dyn ReadFile) -> bool {
        let mut bytes = [0; BATCH_HEADER_SIZE];
        let Ok(filled) = file.read_at(&mut bytes, self.position) else { return false };
        BatchHeader::parse(&bytes[..filled]).is_ok_and(|header| header == self.header)
    }
}

impl SegmentEnd {
    pub(super) fn of_empty(segment: SegmentFile) -> Self {
        Self {
            segment,
            next: segment.base,
            torn: None,
            is_misnamed: false,
            last_batch: None,
            contiguous_next: segment.base,
        }
    }
}

impl LogReader {
    /// The damage visible at segment boundaries, starting at `from`.
    pub fn damage_from(&self, from: Offset) -> Result<Vec<Damage>, StorageError> {
        self.damage_between(from, Offset(i64::MAX))
    }

    /// Like [`Self::damage_from`], but may leave out what does not reach `offset`.
    pub fn damage_around(&self, offset: Offset) -> Result<Vec<Damage>, StorageError> {
        let segments = self.segments()?;
        // A gap begins in the last segment before it that has a batch.
        let earlier = segments.iter().rev().filter(|it| it.base < offset && it.bytes > 0).nth(1);
        self.damage_between(earlier.map_or(Offset::ZERO, |it| it.base), offset)
    }

    fn damage_between(&self, from: Offset, to: Offset) -> Result<Vec<Damage>, StorageError> {
        // In a bucket, each look would be a request.
        if self.source.has_checksums(Offset(i64::MAX)) {
            return Ok(Vec::new());
        }
        let start = self.log_start_offset()?;
        let mut found = Vec::from_iter(if from <= start { self.damage_at_start()? } else { None });
        let from = from.max(start);
        let segments = self.segments()?;
        let mut cursor = self.cursor(from).with_segments(&segments);
        let first = segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        for (slot, segment) in segments.iter().enumerate().skip(first).take_while(|(_, it)| it.base <= to) {
            if self.source.has_checksums(segment.base) {
                continue;
            }
            found.extend(self.foreign_segment(&segments, slot)?);
            let Some(next) = segments.get(slot + 1) else { break };
            cursor.seek(self.segment_end(*segment)?.next.max(from));
            while cursor.read_intact(SCAN_WINDOW, next.base, |damage| found.push(damage))?.is_some() {}
        }
        found.extend(self.damage_at_end()?);
        // A gap that spans an empty segment is reported from both sides.
        let mut ends = BTreeSet::new();
        found.retain(|damage| ends.insert(damage.offsets.end) || damage.offsets.is_empty());
        Ok(found)
    }

    /// The corrupt batches from `from` on that the next startup's recovery will find, and may truncate together with
    /// all later batches. Reads the whole range.
    pub fn damage_before_recovery(&self, from: Offset) -> Result<Vec<Damage>, StorageError> {
        let mut found = Vec::new();
        let Some((directory, partition)) = &self.log_dir else { return Ok(found) };
        if directory.is_in_use()? {
            return Ok(found);
        }
        // Every startup checks the last batch, synced or not.
        let last_synced = directory.recovery_point(partition).unwrap_or_default().previous();
        let mut cursor = self.cursor(from.max(last_synced).max(self.log_start_offset()?));
        while cursor.read_intact(SCAN_WINDOW, Offset(i64::MAX), |damage| found.push(damage))?.is_some() {}
        found.retain(|damage| damage.kind != DamageKind::Possible && damage.position.is_some());
        Ok(found)
    }

    /// Checks that the log starts where retention and DeleteRecords left it.
    pub fn damage_at_start(&self) -> Result<Option<Damage>, StorageError> {
        self.check(Self::check_start)
    }

    fn check_start(&self) -> Result<Option<Damage>, StorageError> {
        let Some((directory, partition)) = self.log_dir.as_ref().filter(|_| !self.situation.is_tiered())
        else {
            return Ok(None);
        };
        let Some(first) = self.segment_with(Offset::ZERO)?.map(|first| first.base) else { return Ok(None) };
        let first_epoch = || Some(self.leader_epochs().ok()?.first()?.1);
        if first_epoch().is_none_or(|offset| offset == first.max(self.start)) {
            return Ok(None);
        }
        // An entry is removed from the checkpoint only after the leader epochs reflect it.
        let listed = directory.checkpoint_entry(LOG_START_OFFSET_FILE, partition)?;
        let Some(epoch_start) = first_epoch() else { return Ok(None) };
        if let Some(lost) = missing_at_start(first, Some(epoch_start), listed) {
            let why = "the first segment is missing, and retention did not delete it";
            let file = self.source.path(lost.start, Suffix::Log);
            return Ok(Some(self.damage(DamageKind::Missing, lost, why).in_file(file)));
        }
        let start = first.max(listed.unwrap_or_default());
        let has_checkpoint = directory.size_of(LOG_START_OFFSET_FILE)? > Some(0);
        let is_clean = directory.is_clean()?;
        // After a crash, the epochs may lag behind the checkpoint. A replica's first epoch may start after its log
        // does.
        let is_explained = has_checkpoint && (listed.is_none() || !is_clean);
        if start == epoch_start || is_explained || self.was_compacted()? {
            return Ok(None);
        }
        let kind = if is_clean { DamageKind::Missing } else { DamageKind::Possible };
        let why = format!(
            "the log begins at offset {start} according to this file, but at {epoch_start} according to its leader epochs"
        );
        let damage = self.certain_in_salvage(self.damage(kind, epoch_start..start, why));
        let is_unchanged = first_epoch() == Some(epoch_start) && start == first.max(self.start);
        Ok(is_unchanged.then(|| damage.in_file(directory.path().join(LOG_START_OFFSET_FILE))))
    }

    /// Checks that the log has not lost its end, and does not end with a partial batch that no broker is still writing.
    pub fn damage_at_end(&self) -> Result<Option<Damage>, StorageError> {
        self.check(Self::check_end)
    }

    fn check_end(&self) -> Result<Option<Damage>, StorageError> {
        let end = self.end()?;
        if end.is_none()
            && let Some((directory, partition)) = &self.log_dir
            && partition.topic.as_str() != METADATA_TOPIC
            && directory.lacks_checkpoints()
        {
            let why = "the segments are missing, and so are the checkpoints, as in an incomplete copy";
            return Ok(Some(self.damage(DamageKind::Missing, self.start..self.start, why)));
        }
        let damage = match self.early_end(end.as_ref())? {
            Some(damage) if damage.kind != DamageKind::Possible => Some(damage),
            possible => self.lost_last_segment(end.as_ref())?.or(possible),
        };
        Ok(damage.map(|damage| self.certain_in_salvage(damage)))
    }

    /// Detects a missing or empty last segment after an unclean shutdown, when no checkpoint covers it.
    fn lost_last_segment(&self, end: Option<&SegmentEnd>) -> Result<Option<Damage>, StorageError> {
        let Some((directory, _)) = &self.log_dir else { return Ok(None) };
        let next = self.offset_after(end);
        let last = self.files(Suffix::TimeIndex)?.into_iter().max();
        let Some(base) = last.filter(|base| *base >= next || end.is_none()) else { return Ok(None) };
        let was_written = has_time_entries(&*self.source, base);
        let (kind, why) = match end.map(|end| end.segment) {
            Some(segment) if !was_written || segment.bytes > 0 && segment.base >= base => return Ok(None),
            Some(segment) if segment.base >= base => {
                (DamageKind::Possible, "is empty, but its index has entries")
            }
            // A segment is created before its indexes get entries. A follower removes its files one by one.
            _ if was_written && self.situation.has_no_other_replica() => {
                (DamageKind::Missing, "is missing, but its index has entries")
            }
            _ => (DamageKind::Possible, "is missing, but its indexes are not"),
        };
        if directory.is_in_use()? || directory.is_clean()? || self.end()?.as_ref() != end {
            return Ok(None);
        }
        let why = format!("the segment {why}: the records from offset {next} on are missing");
        Ok(Some(self.damage(kind, next..next, why).in_file(self.source.path(base, Suffix::Log))))
    }

    /// Compares `end` with the checkpoints and the producer snapshots, and checks the trailing bytes.
    fn early_end(&self, end: Option<&SegmentEnd>) -> Result<Option<Damage>, StorageError> {
        let Some((directory, partition)) = &self.log_dir else { return Ok(None) };
        let next = self.offset_after(end);
        let torn = end.and_then(|end| end.torn.as_ref());
        let snapshot = self.files(Suffix::Snapshot)?.into_iter().max().unwrap_or_default();
        let reached = self.reached_offset();
        let known = reached.or_else(|| directory.recovery_point(partition));
        if torn.is_none() && next >= snapshot && known.is_none_or(|known| known == next) {
            return Ok(None);
        }
        let is_in_use = directory.is_in_use()?;
        let is_clean = directory.is_clean()?;
        if torn.is_none() && !is_clean && next >= snapshot.max(known.unwrap_or_default()) {
            return Ok(None);
        }
        let point = directory.current_recovery_point(partition).max(reached).unwrap_or_default();
        if self.end()?.as_ref() != end {
            return Ok(None);
        }
        let synced_to = if is_clean { point.max(snapshot) } else { point };
        let (kind, lost) = match torn {
            _ if next < synced_to => (DamageKind::Missing, next..synced_to),
            Some(_) if is_clean => (DamageKind::Missing, next..next),
            None if is_clean && point > Offset::ZERO => return self.damage_after(point),
            _ if is_in_use => return Ok(None),
            _ if next >= snapshot && end.is_none_or(|end| self.has_no_partial_batch(directory, end)) => {
                return Ok(None);
            }
            _ => (DamageKind::Possible, next..snapshot),
        };
        Ok(Some(self.describe_end(end, kind, lost)))
    }

    /// Whether the last segment ends with a complete batch, or with preallocated space.
    fn has_no_partial_batch(&self, directory: &DirectoryReader, end: &SegmentEnd) -> bool {
        let Some((position, _)) = end.torn else { return true };
        let Ok(Some(file)) = self.source.open(end.segment.base, Suffix::Log) else { return false };
        let path = self.source.path(end.segment.base, Suffix::Log);
        is_preallocated(&directory.disk, &path, &*file, position, end.next)
    }

    fn describe_end(&self, end: Option<&SegmentEnd>, kind: DamageKind, lost: Range<Offset>) -> Damage {
        let cause =
            if kind == DamageKind::Possible && !self.is_salvaged { " after an unclean shutdown" } else { "" };
        let ends = format!("the log ends at offset {}{cause}", lost.start);
        let damage = |why: String| self.damage(kind, lost, why);
        let Some(SegmentEnd { segment, torn, .. }) = end else {
            return damage("it has no segment".to_owned());
        };
        let file = self.source.path(segment.base, Suffix::Log);
        match torn {
            Some((position, why)) => {
                let bytes = plural(segment.bytes - position, "byte");
                damage(format!("{ends}, with {bytes} of an incomplete batch ({why})"))
                    .in_file(file)
                    .at(*position)
            }
            None => damage(format!("{ends}: this file was truncated, or the next segment is missing"))
                .in_file(file),
        }
    }

    /// A log that ends after the offset of its clean shutdown may have a corrupt offset in its last batch.
    fn damage_after(&self, point: Offset) -> Result<Option<Damage>, StorageError> {
        let mut found = None;
        self.cursor(point.previous()).read_intact(1, point.next(), |damage| found = Some(damage))?;
        Ok(found)
    }

    /// Returns `None` if there is no segment. A file with too high an offset in its name does not hide the real last
    /// segment.
    pub(super) fn end(&self) -> Result<Option<SegmentEnd>, StorageError> {
        match self.fixed_end()? {
            Some(end) => Ok(Some(end.clone())),
            None => self.end_by(|segment| self.segment_end(segment)),
        }
    }

    pub(super) fn offset_after(&self, end: Option<&SegmentEnd>) -> Offset {
        end.map_or_else(|| self.start_without_segments(), |end| end.next.max(self.start))
    }

    /// The current [`Self::log_end_offset`], for a reader that asks again and again. It reads only one header if the last
    /// segment is as before.
    pub fn poll_end_offset(&self) -> Result<Offset, StorageError> {
        let log = self.current();
        if log.fixed_end.is_some() {
            return log.log_end_offset();
        }
        let end = log.end_by(|segment| {
            let polled = log.polled_end.lock().clone();
            let end = match polled {
                Some(end) if end.segment == segment && log.still_ends_at(&end)? => end,
                _ => log.scan_to_end(segment)?,
            };
            *log.polled_end.lock() = Some(end.clone());
            Ok(end)
        })?;
        Ok(log.offset_after(end.as_ref()))
    }

    /// For a segment whose size is the same. A preallocated one grows without a change of its size, but counts as torn.
    fn still_ends_at(&self, end: &SegmentEnd) -> Result<bool, StorageError> {
        if end.segment.bytes == 0 {
            return Ok(true);
        }
        let (Some(batch), None) = (&end.last_batch, &end.torn) else { return Ok(false) };
        Ok(self.source.open(end.segment.base, Suffix::Log)?.is_some_and(|file| batch.is_in(&*file)))
    }

    pub(super) fn end_by(
        &self,
        segment_end: impl Fn(SegmentFile) -> Result<SegmentEnd, StorageError>,
    ) -> Result<Option<SegmentEnd>, StorageError> {
        let mut found: Option<SegmentEnd> = None;
        let mut last = Offset(i64::MAX);
        while let Some(segment) = self.segment_with(last)?.filter(|it| it.base <= last) {
            last = segment.base.previous();
            let mut end = segment_end(segment)?;
            // No checksum covers a base offset, and no batch follows that would confirm the last one.
            if end.contiguous_next != end.next
                && end.torn.is_none()
                && self.clean_end() == Some(end.contiguous_next)
                && self.current().clean_end() == Some(end.contiguous_next)
            {
                end.next = end.contiguous_next;
            }
            let is_misnamed = end.is_misnamed;
            found = found.filter(|found| found.next > end.next).or(Some(end));
            if !is_misnamed {
                break;
            }
        }
        Ok(found)
    }

    pub(super) fn segment_end(&self, segment: SegmentFile) -> Result<SegmentEnd, StorageError> {
        let Some(look) = &self.look else { return self.scan_to_end(segment) };
        if let Some(known) = look.ends.lock().get(&segment.base).filter(|end| end.segment == segment) {
            return Ok(known.clone());
        }
        let end = self.scan_to_end(segment)?;
        look.ends.lock().entry(segment.base).or_insert_with(|| end.clone());
        Ok(end)
    }

    /// Scans the batch headers from the last index entry on.
    fn scan_to_end(&self, segment: SegmentFile) -> Result<SegmentEnd, StorageError> {
        let mut end = SegmentEnd::of_empty(segment);
        let Some(file) = self.source.open(segment.base, Suffix::Log)? else { return Ok(end) };
        let read = |error| self.read_error(segment.base, error);
        let mut window = [0; LOOKUP_WINDOW];
        let mut scanner = Scanner::new(&*file, 0, segment.bytes, &mut window);
        self.jump_by_index(&segment, &mut scanner, Offset(i64::MAX))?;
        loop {
            match scanner.next() {
                Ok(None) => return Ok(end),
                Ok(Some(batch)) => {
                    end.is_misnamed |= batch.position == 0 && batch.base_offset < segment.base;
                    end.contiguous_next = end.next + (batch.last_offset - batch.base_offset) + 1;
                    end.next = batch.last_offset.next();
                    end.last_batch =
                        batch.header.map(|header| LastBatch { position: batch.position, header });
                }
                Err(ScanError::Io(error)) => return Err(read(error)),
                Err(ScanError::Broken { position, why, .. }) => {
                    // A record that is being written may have a batch in its value.
                    let reach = if self.may_be_writing(end.next)? { 0 } else { TAIL_SEARCH_BYTES };
                    let mut rest =
                        Scanner::reading(&*file, position, segment.bytes.min(position + reach), SCAN_WINDOW);
                    match rest.find_intact(position, Some(end.next), None).map_err(read)? {
                        Some(intact) => scanner.jump(intact.position),
                        None => return Ok(SegmentEnd { torn: Some((position, why)), ..end }),
                    }
                }
            }
        }
    }

    /// Whether a broker may be writing the batch at `offset` at this moment.
    fn may_be_writing(&self, offset: Offset) -> Result<bool, StorageError> {
        let Some((directory, partition)) = &self.log_dir else { return Ok(false) };
        let directory = directory.current();
        Ok(directory.is_in_use()?
            && directory.current_recovery_point(partition).is_none_or(|synced| synced <= offset))
    }

    /// A salvage reads the log as it is, so what a crash may explain is missing all the same.
    fn certain_in_salvage(&self, mut damage: Damage) -> Damage {
        if self.is_salvaged && damage.kind == DamageKind::Possible {
            damage.kind = DamageKind::Missing;
        }
        damage
    }
}
