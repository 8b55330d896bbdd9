//! Recognizes a segment that was copied in from another log. Its checksums are right, and no batch names its partition.
//!
//! Four things can contradict a segment: the offsets around it, the leader epoch checkpoint, its indexes, and the next
//! producer snapshot. Any one of them may be the damaged file, so one is a warning, and two mean that the segment's
//! records are not this log's. Other records at the same offsets decide it alone.
//!
//! The end of each segment is compared first, with a few small reads. Only a segment that fails there is read whole.

use std::collections::BTreeMap;

use klamm_record::{BatchHeader, NO_TIMESTAMP};
use klamm_storage::gaps::{is_filler, shows_compaction};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::producer_snapshot::{self, SnapshotEntry};
use klamm_storage::scan::{SCAN_WINDOW, ScanError, ScannedBatch, Scanner};
use klamm_storage::source::SegmentFile;
use klamm_storage::{Damage, DamageKind, StorageError};
use klamm_types::{LeaderEpoch, Offset};

use super::LogReader;
use super::leftovers::is_same_or_compacted;

/// What the batches of a segment contradict.
#[derive(Debug, Default)]
struct Contradictions {
    epochs: bool,
    time_index: bool,
    snapshot: bool,
    /// An entry of the snapshot, which has a checksum, matches a batch.
    is_confirmed: bool,
    /// The offset after the batches that were compared; `None` if they end at damage or a gap.
    end: Option<Offset>,
}

impl LogReader {
    /// Checks the segment in `slot` of `segments`. Damage of the kind `Corrupt` has the offsets that the segment stands
    /// in for. The kind `Possible` has none.
    pub fn foreign_segment(
        &self,
        segments: &[SegmentFile],
        slot: usize,
    ) -> Result<Option<Damage>, StorageError> {
        let SegmentFile { base, bytes } = segments[slot];
        let has_passed = self.look.as_ref().is_some_and(|look| look.unsuspected.lock().contains(&base));
        if bytes == 0 || has_passed || self.source.has_checksums(base) {
            return Ok(None);
        }
        if !self.is_suspect(segments, slot)? {
            if let Some(look) = &self.look {
                look.unsuspected.lock().insert(base);
            }
            return Ok(None);
        }
        // A broker may have replaced or truncated the files meanwhile, so only what is seen twice counts.
        let log = self.current();
        let found = log.examine(base)?;
        let is_settled = found.is_some() && !log.is_being_cleaned()? && log.examine(base)? == found;
        Ok(found.filter(|_| is_settled))
    }

    /// Whether a segment with offsets from `from` on is certainly from another log.
    pub fn has_foreign_segment(&self, from: Offset) -> Result<bool, StorageError> {
        let segments = self.segments()?;
        let first = segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
        for slot in first..segments.len() {
            let damage = self.foreign_segment(&segments, slot)?;
            if damage.is_some_and(|damage| damage.kind == DamageKind::Corrupt && from < damage.offsets.end) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether one other file contradicts a segment, so that either may be from another log.
    pub fn may_have_foreign_segment(&self) -> bool {
        let Ok(segments) = self.segments() else { return false };
        let mut found = (0..segments.len()).filter_map(|slot| self.foreign_segment(&segments, slot).ok()?);
        found.any(|damage| damage.kind == DamageKind::Possible)
    }

    fn is_suspect(&self, segments: &[SegmentFile], slot: usize) -> Result<bool, StorageError> {
        let segment = segments[slot];
        let end = self.segment_end(segment)?;
        let overlaps_next = segments.get(slot + 1).is_some_and(|next| next.base < end.next);
        if overlaps_next || (slot > 0 && self.segment_end(segments[slot - 1])?.next > segment.base) {
            return Ok(true);
        }
        // The cached recovery point saves reading the checkpoint again for each partition.
        let synced_end = self.log_dir.as_ref().and_then(|(directory, id)| directory.recovery_point(id));
        if synced_end.is_some_and(|synced| synced < end.next) && self.clean_end().is_some() {
            return Ok(true);
        }
        let epochs = self.first_read_epochs.get_or_init(|| self.leader_epochs().unwrap_or_default());
        let last = end.last_batch.map(|batch| batch.header);
        if last.is_some_and(|last| contradicts_epochs(epochs, last.leader_epoch, end.next.previous())) {
            return Ok(true);
        }
        // Brokers write a snapshot at the end of each segment.
        if let Some(entry) = self.snapshot_at(end.next).get(&(end.next.previous()))
            && last.is_none_or(|last| !is_last_header_of(entry, &last))
        {
            return Ok(true);
        }
        let Ok(Some(entry)) = self.last_time_entry(&segment, |_| true) else { return Ok(false) };
        if let Some(last) = last.filter(|last| (last.base_offset..end.next).contains(&entry.offset)) {
            return Ok(last.max_timestamp_ms != entry.timestamp_ms);
        }
        let batch = self.header_at(&segment, entry.offset).ok().flatten();
        Ok(batch.is_none_or(|batch| batch.max_timestamp_ms != entry.timestamp_ms))
    }

    fn examine(&self, base: Offset) -> Result<Option<Damage>, StorageError> {
        let segments = self.segments()?;
        let Some(slot) = segments.iter().position(|segment| segment.base == base) else { return Ok(None) };
        let found = self.compare(&segments[slot])?;
        let next_base = segments.get(slot + 1).map(|next| next.base);
        let is_overlapping = match found.end {
            Some(end) => self.is_overlapping(&segments, slot, end)?,
            None => false,
        };
        let clean_end = self.clean_end().filter(|_| next_base.is_none());
        let ends_too_late = found.end.zip(clean_end).is_some_and(|(end, clean_end)| end > clean_end);
        let contradicted = [
            (is_overlapping, "the offsets of the segments around it"),
            (ends_too_late, "the log end offset of the last shutdown"),
            (found.epochs, "the leader epoch checkpoint"),
            (found.time_index, "its time index"),
            (found.snapshot, "the next producer snapshot"),
        ];
        let names: Vec<&str> = contradicted.iter().filter_map(|(is, name)| is.then_some(*name)).collect();
        let (kind, offsets, conclusion) = match names.len() {
            _ if found.is_confirmed && !found.snapshot && !is_overlapping => return Ok(None),
            0 => return Ok(None),
            1 if ends_too_late => return Ok(None),
            1 if !is_overlapping => {
                (DamageKind::Possible, base..base, "either may be from another partition")
            }
            _ => {
                let end = next_base.or(found.end.max(clean_end)).map_or_else(|| self.log_end_offset(), Ok)?;
                (
                    DamageKind::Corrupt,
                    base..end,
                    "the file is from another partition, or another copy of this one",
                )
            }
        };
        let why = format!("the batches contradict {}: {conclusion}", names.join(", and "));
        Ok(Some(self.damage(kind, offsets, why).in_file(self.source.path(base, Suffix::Log))))
    }

    /// Compares the segment's batches with the other files, as far as they are intact and contiguous.
    fn compare(&self, segment: &SegmentFile) -> Result<Contradictions, StorageError> {
        let mut found = Contradictions::default();
        let Some(file) = self.source.open(segment.base, Suffix::Log)? else { return Ok(found) };
        let epochs = self.leader_epochs().unwrap_or_default();
        let time_entry = self.last_time_entry(segment, |_| true).ok().flatten();
        let after = self.files(Suffix::Snapshot)?.range(segment.base.next()..).next().copied();
        let snapshot = after.map(|offset| self.snapshot_at(offset)).unwrap_or_default();
        let mut scanner = Scanner::reading(&*file, 0, segment.bytes, SCAN_WINDOW);
        let mut next = segment.base;
        let mut largest_ms = i64::MIN;
        loop {
            let batch = match scanner.next() {
                Ok(None) => return Ok(Contradictions { end: Some(next), ..found }),
                Ok(Some(batch)) if batch.base_offset == next && scanner.check_crc(&batch).is_ok() => batch,
                Ok(Some(_)) | Err(ScanError::Broken { .. }) => return Ok(found),
                Err(ScanError::Io(error)) => return Err(self.read_error(segment.base, error)),
            };
            next = batch.last_offset.next();
            largest_ms = largest_ms.max(batch.max_timestamp_ms);
            let Some(header) = batch.header else { continue };
            found.epochs |= contradicts_epochs(&epochs, header.leader_epoch, batch.last_offset);
            found.time_index |= time_entry.is_some_and(|entry| {
                let is_here = (batch.base_offset..next).contains(&entry.offset);
                (entry.offset >= batch.base_offset && largest_ms > entry.timestamp_ms)
                    || (is_here && largest_ms != entry.timestamp_ms)
            });
            for entry in snapshot.range(batch.base_offset..next).map(|(_, entry)| entry) {
                let is_match = is_last_batch_of(entry, &batch);
                found.is_confirmed |= is_match;
                found.snapshot |= !is_match;
            }
        }
    }

    /// The entries of a producer snapshot, by the last offset of each producer. None if it is missing or corrupt.
    pub fn snapshot_at(&self, offset: Offset) -> BTreeMap<Offset, SnapshotEntry> {
        let read =
            || producer_snapshot::parse(&self.source.read(&file_name(offset, Suffix::Snapshot)).ok()??).ok();
        read().into_iter().flatten().map(|entry| (entry.last_offset, entry)).collect()
    }

    /// Whether the segment, which ends at `end`, has other records than a neighbor at the same offsets, and is the one
    /// that does not fit. A segment fits if it ends where another begins, or where the log does.
    fn is_overlapping(
        &self,
        segments: &[SegmentFile],
        slot: usize,
        end: Offset,
    ) -> Result<bool, StorageError> {
        let fits = |end| segments.iter().any(|segment| segment.base == end) || self.clean_end() == Some(end);
        let segment = &segments[slot];
        if fits(end) {
            return Ok(false);
        }
        if let Some(next) = segments.get(slot + 1)
            && self.differ_at_base(segment, next)?
        {
            return Ok(true);
        }
        let Some(previous) = slot.checked_sub(1).map(|slot| &segments[slot]) else { return Ok(false) };
        Ok(fits(self.segment_end(*previous)?.next) && self.differ_at_base(previous, segment)?)
    }

    /// Whether both segments have the base offset of the later one, in different batches. An empty batch from recovery
    /// does not count, because the earlier file may have been restored since.
    fn differ_at_base(&self, earlier: &SegmentFile, later: &SegmentFile) -> Result<bool, StorageError> {
        let header =
            |segment| Ok::<_, StorageError>(self.header_at(segment, later.base)?.and_then(|it| it.header));
        Ok(header(earlier)?.zip(header(later)?).is_some_and(|(one, other)| {
            other.base_offset == later.base
                && one.base_offset <= later.base
                && one.crc != other.crc
                && !is_same_or_compacted(&one, &other)
                && !is_filler(&other)
        }))
    }

    /// The log end offset at the clean shutdown, if there was one.
    pub fn clean_end(&self) -> Option<Offset> {
        let (directory, partition) = self.log_dir.as_ref()?;
        directory.is_clean().ok()?.then(|| directory.current_recovery_point(partition)).flatten()
    }
}

/// The checkpoint has no epochs from before the log start offset, and may lack the latest ones until the next flush.
pub fn contradicts_epochs(listed: &[(LeaderEpoch, Offset)], epoch: LeaderEpoch, offset: Offset) -> bool {
    let count = listed.partition_point(|(_, start)| *start <= offset);
    let Some((expected, _)) = listed[..count].last() else { return false };
    let may_be_unflushed = count == listed.len() && epoch > *expected;
    epoch != LeaderEpoch::UNKNOWN && epoch != *expected && !may_be_unflushed
}

pub fn is_last_batch_of(entry: &SnapshotEntry, batch: &ScannedBatch) -> bool {
    batch.header.is_some_and(|header| is_last_header_of(entry, &header))
}

fn is_last_header_of(entry: &SnapshotEntry, header: &BatchHeader) -> bool {
    // A marker replaces the entry's timestamp, and a command's exit removes it, and the cleaner may lower the batch's.
    let may_differ = entry.coordinator_epoch >= 0
        || entry.timestamp_ms == NO_TIMESTAMP
        || header.is_transactional()
        || shows_compaction(header);
    header.producer_id == entry.producer_id
        && header.next_offset().previous() == entry.last_offset
        && header.last_sequence() == entry.last_sequence
        && (may_differ || header.max_timestamp_ms == entry.timestamp_ms)
}
