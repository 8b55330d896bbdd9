//! Detects missing records with a few small reads per segment, at the ends of the log and of its segments.
//!
//! | missing | detected by |
//! |---|---|
//! | the last records | the recovery point, the producer snapshot of a clean shutdown, and indexes without their batches |
//! | the first segments | the first leader epoch, which retention advances with the log start offset |
//! | records in between | the surrounding offsets; in a compacted log, indexes without their batches, or a range that was never cleaned |
//!
//! A broker may change the files at any time, so each check reads them in an order in which its intermediate states do
//! not look like damage.

use std::collections::BTreeSet;
use std::ops::Range;

use klamm_storage::checkpoint::{CLEANER_OFFSET_FILE, LOG_START_OFFSET_FILE, RECOVERY_POINT_FILE};
use klamm_storage::log_files::{CLEANED_SUFFIX, SWAP_SUFFIX, Suffix, file_name, parse_file_name};
use klamm_storage::scan::{LOOKUP_WINDOW, SCAN_WINDOW, ScanError, Scanner};
use klamm_storage::{Damage, DamageKind, StorageError, has_entries};
use klamm_types::{Offset, plural};

use super::{CleanupPolicy, LogReader, SegmentFile};
use crate::verify::Compaction;

/// How far to search for an intact batch after invalid bytes at the end of a segment. A batch farther away would have
/// an index entry, and a preallocated segment ends with a gigabyte of zeros.
const TAIL_SEARCH_BYTES: u64 = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SegmentEnd {
    pub(super) segment: SegmentFile,
    /// The offset after the last complete batch.
    pub(super) next: Offset,
    /// The position of trailing invalid bytes, and the error.
    pub(super) torn: Option<(u64, String)>,
    /// The file has offsets below the one in its name.
    pub(super) is_misnamed: bool,
}

impl LogReader {
    /// The damage visible at segment boundaries, starting at `from`.
    pub fn damage_from(&self, from: Offset) -> Result<Vec<Damage>, StorageError> {
        let start = self.log_start_offset()?;
        let mut found = Vec::from_iter(if from <= start { self.damage_at_start()? } else { None });
        let from = from.max(start);
        let mut cursor = self.cursor(from);
        for pair in self.segments()?.windows(2).filter(|pair| pair[1].base > from) {
            cursor.seek(self.segment_end(pair[0])?.next.max(from));
            while cursor.read_intact(SCAN_WINDOW, pair[1].base, |damage| found.push(damage))?.is_some() {}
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
        let last_synced = directory.recovery_point(partition).unwrap_or_default() + -1;
        let mut cursor = self.cursor(from.max(last_synced).max(self.log_start_offset()?));
        while cursor.read_intact(SCAN_WINDOW, Offset(i64::MAX), |damage| found.push(damage))?.is_some() {}
        found.retain(|damage| damage.kind == DamageKind::Corrupt);
        Ok(found)
    }

    /// Checks that the log starts where retention and DeleteRecords left it.
    pub fn damage_at_start(&self) -> Result<Option<Damage>, StorageError> {
        let Some((directory, partition)) = self.log_dir.as_ref().filter(|_| !self.is_tiered) else {
            return Ok(None);
        };
        let Some(first) = self.segments()?.first().map(|first| first.base) else { return Ok(None) };
        let first_epoch = || Some(self.leader_epochs().ok()?.first()?.1);
        if first_epoch().is_none_or(|offset| offset == first.max(self.start)) {
            return Ok(None);
        }
        // An entry is removed from the checkpoint only after the leader epochs reflect it.
        let listed = directory.checkpoint(LOG_START_OFFSET_FILE)?.get(partition).copied();
        let Some(epoch_start) = first_epoch() else { return Ok(None) };
        let due = epoch_start.max(listed.unwrap_or_default());
        if due < first {
            let why = "the first segment is missing, and retention did not delete it";
            let damage = Damage::new(DamageKind::Missing, &self.dir, due..first, why);
            return Ok(Some(damage.in_file(self.path(due, Suffix::Log))));
        }
        let start = first.max(listed.unwrap_or_default());
        let (has_checkpoint, is_clean) =
            (directory.size_of(LOG_START_OFFSET_FILE)? > Some(0), directory.is_clean()?);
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
        let damage = Damage::new(kind, &self.dir, epoch_start..start, why);
        let is_unchanged = first_epoch() == Some(epoch_start) && start == first.max(self.start);
        Ok(is_unchanged.then(|| damage.in_file(directory.path().join(LOG_START_OFFSET_FILE))))
    }

    /// Checks that the log has not lost its end, and does not end with a partial batch that no broker is still writing.
    pub fn damage_at_end(&self) -> Result<Option<Damage>, StorageError> {
        let end = self.end()?;
        match self.early_end(end.as_ref())? {
            Some(damage) if damage.kind != DamageKind::Possible => Ok(Some(damage)),
            possible => Ok(self.lost_last_segment(end.as_ref())?.or(possible)),
        }
    }

    /// Detects a missing or empty last segment after an unclean shutdown, when no checkpoint covers it.
    fn lost_last_segment(&self, end: Option<&SegmentEnd>) -> Result<Option<Damage>, StorageError> {
        let Some((directory, _)) = &self.log_dir else { return Ok(None) };
        let next = end.map_or(self.start, |end| end.next.max(self.start));
        let last = self.files(Suffix::TimeIndex)?.into_iter().max();
        let Some(base) = last.filter(|base| *base >= next || end.is_none()) else { return Ok(None) };
        let was_written = has_entries(&*self.disk, &self.path(base, Suffix::TimeIndex));
        let (kind, why) = match end.map(|end| end.segment) {
            Some(segment) if !was_written || segment.bytes > 0 && segment.base >= base => return Ok(None),
            Some(segment) if segment.base >= base => {
                (DamageKind::Possible, "is empty, but its index has entries")
            }
            // A segment is created before its indexes get entries. A follower removes its files one by one.
            _ if was_written && self.is_single_node => {
                (DamageKind::Missing, "is missing, but its index has entries")
            }
            _ => (DamageKind::Possible, "is missing, but its indexes are not"),
        };
        if directory.is_in_use()? || directory.is_clean()? || self.end()?.as_ref() != end {
            return Ok(None);
        }
        let why = format!("the segment {why}: the records from offset {next} on are missing");
        Ok(Some(Damage::new(kind, &self.dir, next..next, why).in_file(self.path(base, Suffix::Log))))
    }

    /// Compares `end` with the recovery point and the producer snapshots, and checks the trailing bytes.
    fn early_end(&self, end: Option<&SegmentEnd>) -> Result<Option<Damage>, StorageError> {
        let Some((directory, partition)) = &self.log_dir else { return Ok(None) };
        let next = end.map_or(self.start, |end| end.next.max(self.start));
        let torn = end.and_then(|end| end.torn.as_ref());
        let snapshot = self.files(Suffix::Snapshot)?.into_iter().max().unwrap_or_default();
        let known = directory.recovery_point(partition);
        if torn.is_none() && next >= snapshot && known.is_none_or(|known| known == next) {
            return Ok(None);
        }
        let (is_in_use, is_clean) = (directory.is_in_use()?, directory.is_clean()?);
        if torn.is_none() && !is_clean && next >= snapshot.max(known.unwrap_or_default()) {
            return Ok(None);
        }
        let point =
            directory.checkpoint(RECOVERY_POINT_FILE).ok().and_then(|all| all.get(partition).copied());
        let point = point.unwrap_or_default();
        if self.end()?.as_ref() != end {
            return Ok(None);
        }
        let synced_to = if is_clean { point.max(snapshot) } else { point };
        let (kind, lost) = match torn {
            _ if next < synced_to => (DamageKind::Missing, next..synced_to),
            Some(_) if is_clean => (DamageKind::Missing, next..next),
            None if is_clean && point > Offset::ZERO => return self.damage_after(point),
            _ if is_in_use => return Ok(None),
            None if next >= snapshot => return Ok(None),
            _ => (DamageKind::Possible, next..snapshot),
        };
        Ok(Some(self.describe_end(end, kind, lost)))
    }

    fn describe_end(&self, end: Option<&SegmentEnd>, kind: DamageKind, lost: Range<Offset>) -> Damage {
        let cause =
            if kind == DamageKind::Possible && !self.is_salvaged { " after an unclean shutdown" } else { "" };
        let ends = format!("the log ends at offset {}{cause}", lost.start);
        let damage = |why: String| Damage::new(kind, &self.dir, lost, why);
        let Some(SegmentEnd { segment, torn, .. }) = end else {
            return damage("it has no segment".to_owned());
        };
        let file = self.path(segment.base, Suffix::Log);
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
        self.cursor(point + -1).read_intact(1, point.next(), |damage| found = Some(damage))?;
        Ok(found)
    }

    /// Returns `None` if there is no segment. A file with too high an offset in its name does not hide the real last
    /// segment.
    pub(super) fn end(&self) -> Result<Option<SegmentEnd>, StorageError> {
        match &self.fixed_end {
            Some(end) => Ok(Some(end.clone())),
            None => self.end_by(|segment| self.segment_end(segment)),
        }
    }

    pub(super) fn end_by(
        &self,
        segment_end: impl Fn(SegmentFile) -> Result<SegmentEnd, StorageError>,
    ) -> Result<Option<SegmentEnd>, StorageError> {
        let mut found: Option<SegmentEnd> = None;
        for segment in self.segments()?.into_iter().rev() {
            let end = segment_end(segment)?;
            let is_misnamed = end.is_misnamed;
            found = found.filter(|found| found.next > end.next).or(Some(end));
            if !is_misnamed {
                break;
            }
        }
        Ok(found)
    }

    /// Scans the batch headers from the last index entry on.
    fn segment_end(&self, segment: SegmentFile) -> Result<SegmentEnd, StorageError> {
        let mut end = SegmentEnd { segment, next: segment.base, torn: None, is_misnamed: false };
        let Some(file) = self.open(segment.base, Suffix::Log)? else { return Ok(end) };
        let read = |error| self.read_error(segment.base, error);
        let position = self.position_at_or_before(&segment, &*file, Offset(i64::MAX))?;
        let mut window = [0; LOOKUP_WINDOW];
        let mut scanner = Scanner::new(&*file, position, segment.bytes, &mut window);
        loop {
            match scanner.next() {
                Ok(None) => return Ok(end),
                Ok(Some(batch)) => {
                    end.is_misnamed |= batch.position == 0 && batch.base_offset < segment.base;
                    end.next = batch.last_offset.next();
                }
                Err(ScanError::Io(error)) => return Err(read(error)),
                Err(ScanError::Broken { position, why, .. }) => {
                    // A record that is being written may have a batch in its value.
                    let reach = if self.is_in_use()? { 0 } else { TAIL_SEARCH_BYTES };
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

    /// Classifies a gap between segments; `None` if retention or compaction explains it.
    pub(super) fn gap_between_segments(
        &self,
        gap: Range<Offset>,
        is_compacted: bool,
    ) -> Result<Option<Damage>, StorageError> {
        let names = self.names()?;
        let bases = |suffix| bases_in(&names, suffix);
        let logs = bases(Suffix::Log);
        let Some(before) = logs.iter().copied().filter(|base| *base <= gap.start).max() else {
            return Ok(None);
        };
        if self.log_dir.is_none() || is_cleaning_among(&names) {
            return Ok(None);
        }
        let damage = |kind, base, why: &str| {
            Ok(Some(Damage::new(kind, &self.dir, gap.clone(), why).in_file(self.path(base, Suffix::Log))))
        };
        for base in bases(Suffix::TimeIndex).into_iter().filter(|base| *base == before || gap.contains(base))
        {
            let path = self.path(base, Suffix::Log);
            let stat = self.disk.stat(&path).map_err(StorageError::io("read", &path))?;
            let segment = SegmentFile { base, bytes: stat.map_or(0, |stat| stat.len) };
            if segment.bytes == 0 && self.last_time_entry(&segment, |_| true)?.is_some() {
                let why = if stat.is_some() { "the segment is empty" } else { "the segment is missing" };
                // The cleaner removes a segment's files one by one.
                if !self.is_being_cleaned()? && self.files(Suffix::TimeIndex)?.contains(&base) {
                    return damage(DamageKind::Missing, base, why);
                }
            }
        }
        let kind =
            if is_compacted { self.kind_beyond_cleaning(before, &gap)? } else { Some(self.kind_of_gaps()) };
        let Some(kind) = kind else { return Ok(None) };
        let why = format!(
            "this file was truncated, or the next segment {} is missing",
            file_name(gap.start, Suffix::Log)
        );
        damage(kind, before, if before == gap.start { "the segment lacks its first records" } else { &why })
    }

    /// Classifies a gap after the segment at `before` in a compacted log, by the rule of [`Compaction`]; `None` if the
    /// cleaner may have caused it.
    fn kind_beyond_cleaning(
        &self,
        before: Offset,
        gap: &Range<Offset>,
    ) -> Result<Option<DamageKind>, StorageError> {
        let Some((directory, partition)) = self.log_dir.as_ref().filter(|_| self.is_single_node) else {
            return Ok(None);
        };
        if directory.is_in_use()? {
            return Ok(None);
        }
        // The cleaner's checkpoint is written after its segments.
        let kind = if directory.is_clean()? { DamageKind::Missing } else { DamageKind::Possible };
        let Ok(cleaned) = directory.checkpoint(CLEANER_OFFSET_FILE) else { return Ok(None) };
        if cleaned.get(partition).is_some_and(|cleaned_to| *cleaned_to >= gap.end) {
            return Ok(None);
        }
        let segments = self.segments()?;
        for (slot, segment) in segments.iter().enumerate().filter(|(_, segment)| segment.base >= before) {
            if (segment.bytes == 0 && slot + 1 < segments.len()) || self.shows_cleaning(segment)? {
                return Ok(None);
            }
        }
        Ok(Some(kind))
    }

    /// Whether a segment has gaps, or batches that a cleaner has written.
    fn shows_cleaning(&self, segment: &SegmentFile) -> Result<bool, StorageError> {
        let Some(file) = self.open(segment.base, Suffix::Log)? else { return Ok(true) };
        let (mut window, mut next) = (vec![0; SCAN_WINDOW], segment.base);
        let mut scanner = Scanner::new(&*file, 0, segment.bytes, &mut window);
        while let Ok(Some(batch)) = scanner.next() {
            if batch.base_offset > next || batch.header.as_ref().is_some_and(Compaction::shows_in) {
                return Ok(true);
            }
            next = batch.last_offset.next();
        }
        Ok(false)
    }

    /// Classifies a gap in a log that shows no sign of compaction.
    pub(super) fn kind_of_gaps(&self) -> DamageKind {
        if self.policy == CleanupPolicy::Unknown { DamageKind::Possible } else { DamageKind::Missing }
    }

    /// Whether the log was ever compacted. The topic's settings alone do not tell, because broker defaults are not
    /// stored in the directory.
    pub(super) fn was_compacted(&self) -> Result<bool, StorageError> {
        let Some((directory, partition)) = &self.log_dir else { return Ok(true) };
        if self.policy == CleanupPolicy::Compact || self.is_being_cleaned()? {
            return Ok(true);
        }
        Ok(directory.checkpoint(CLEANER_OFFSET_FILE).is_ok_and(|cleaned| cleaned.contains_key(partition)))
    }

    pub(super) fn is_being_cleaned(&self) -> Result<bool, StorageError> {
        Ok(is_cleaning_among(&self.names()?))
    }

    pub(super) fn is_in_use(&self) -> Result<bool, StorageError> {
        self.log_dir.as_ref().map_or(Ok(false), |(directory, _)| directory.is_in_use())
    }

    /// The offsets in the names of the files with this suffix.
    fn files(&self, suffix: Suffix) -> Result<Vec<Offset>, StorageError> {
        Ok(bases_in(&self.names()?, suffix))
    }
}

fn bases_in(names: &[String], suffix: Suffix) -> Vec<Offset> {
    let files = names.iter().filter_map(|name| parse_file_name(name));
    files.filter_map(|(base, found)| (found == suffix).then_some(base)).collect()
}

fn is_cleaning_among(names: &[String]) -> bool {
    names.iter().any(|name| name.ends_with(CLEANED_SUFFIX) || name.ends_with(SWAP_SUFFIX))
}
