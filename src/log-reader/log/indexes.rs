//! Lookups by offset and timestamp. An index entry is used only after the log confirms it, so a missing or corrupt
//! index causes a longer scan, but never hides a record.

use bytes::Bytes;
use klamm_storage::gaps::is_filler;
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::{LOOKUP_WINDOW, SCAN_WINDOW, ScanError, ScannedBatch, Scanner};
use klamm_storage::source::SegmentFile;
use klamm_storage::{
    DamageKind, StorageError, TimeEntry, TimestampOffset, epoch_at, newest_before, record_in,
};
use klamm_types::{LeaderEpoch, Offset};

use super::time_ranges::TimeSearch;
use super::{LogCursor, LogReader};

const OFFSET_ENTRY_BYTES: u64 = 8;
const TIME_ENTRY_BYTES: u64 = 12;
/// The default of `index.interval.bytes`. With another, a search only takes longer.
const USUAL_INTERVAL_BYTES: u64 = 4_096;

/// The entries of an index among which a search has ended.
#[derive(Debug)]
pub(super) struct IndexWindow {
    segment: SegmentFile,
    entry_bytes: usize,
    entries: Vec<u8>,
    has_first: bool,
    has_last: bool,
}

impl IndexWindow {
    /// Whether the last entry that satisfies `holds` cannot be outside the window.
    fn decides(&self, holds: impl Fn(&[u8]) -> bool) -> bool {
        let entries = || self.entries.chunks_exact(self.entry_bytes);
        (self.has_first || entries().next().is_some_and(&holds))
            && (self.has_last || entries().next_back().is_some_and(|entry| !holds(entry)))
    }

    fn last(&self, holds: impl Fn(&[u8]) -> bool) -> Option<Vec<u8>> {
        let entries = Vec::from_iter(self.entries.chunks_exact(self.entry_bytes));
        let last = entries[..entries.partition_point(|entry| holds(entry))].last();
        last.filter(|entry| holds(entry)).map(|entry| entry.to_vec())
    }

    /// Frees the preallocated space, except for an entry that shows where it begins.
    fn shrink(&mut self) {
        let used = self.entries.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        self.entries.truncate(used.next_multiple_of(self.entry_bytes) + self.entry_bytes);
        self.entries.shrink_to_fit();
    }
}

impl LogReader {
    /// The first record with a timestamp at or after `timestamp_ms`. As in ListOffsets, that may be a transaction marker.
    pub fn offset_for_timestamp(&self, timestamp_ms: i64) -> Result<Option<TimestampOffset>, StorageError> {
        self.find_by_time(timestamp_ms, None)
    }

    /// Like [`Self::offset_for_timestamp`], without markers: they have the time of their commit, however old its records are.
    pub fn first_record_at(&self, timestamp_ms: i64) -> Result<Option<TimestampOffset>, StorageError> {
        self.find_by_time(timestamp_ms, Some(TimeSearch::new(self, timestamp_ms..=i64::MAX)?))
    }

    /// The first record from `from` on with a timestamp of at most `limit_ms`. No index helps to find it.
    pub fn first_record_until(
        &self,
        limit_ms: i64,
        from: Offset,
    ) -> Result<Option<TimestampOffset>, StorageError> {
        let matches = |record: &TimestampOffset| record.timestamp_ms <= limit_ms && record.offset >= from;
        let mut cursor = self.cursor(from);
        while let Some(bytes) = cursor.read(SCAN_WINDOW, Offset(i64::MAX))? {
            let mut data =
                ScannedBatch::all_in(&bytes).filter(|(it, _)| it.header.is_none_or(|it| !it.is_control()));
            if let Some(found) = data.find_map(|(batch, bytes)| record_in(bytes, &batch, &matches)) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// A `search` is for data records only.
    fn find_by_time(
        &self,
        timestamp_ms: i64,
        search: Option<TimeSearch<'_>>,
    ) -> Result<Option<TimestampOffset>, StorageError> {
        let skips_markers = search.is_some();
        let start = self.log_start_offset()?;
        let matches =
            |record: &TimestampOffset| record.timestamp_ms >= timestamp_ms && record.offset >= start;
        let mut found = None;
        self.visit_by_time(
            timestamp_ms,
            search,
            |entry_ms| entry_ms < timestamp_ms,
            |batch, bytes| {
                let is_skipped = skips_markers && batch.header.is_some_and(|header| header.is_control());
                if batch.max_timestamp_ms >= timestamp_ms && !is_skipped {
                    found = record_in(bytes, batch, &matches);
                }
                found.is_none()
            },
        )?;
        Ok(found)
    }

    /// The first record with the largest timestamp.
    pub fn max_timestamp(&self) -> Result<Option<TimestampOffset>, StorageError> {
        let mut largest: Option<(ScannedBatch, Vec<u8>)> = None;
        let known_ms =
            self.segments()?.iter().skip(1).filter_map(|it| self.source.max_timestamp_ms(it.base)).max();
        self.visit_by_time(
            known_ms.unwrap_or(i64::MIN),
            None,
            |_| true,
            |batch, bytes| {
                if batch.max_timestamp_ms > largest.as_ref().map_or(-1, |(most, _)| most.max_timestamp_ms) {
                    largest = Some((*batch, bytes.to_vec()));
                }
                true
            },
        )?;
        let Some((batch, bytes)) = largest else { return Ok(None) };
        let start = self.log_start_offset()?;
        let is_newest = |record: &TimestampOffset| {
            record.timestamp_ms >= batch.max_timestamp_ms && record.offset >= start
        };
        match record_in(&bytes, &batch, &is_newest) {
            None => newest_before(batch.max_timestamp_ms, |time_ms| self.offset_for_timestamp(time_ms)),
            found => Ok(found),
        }
    }

    /// Visits each segment's batches, starting at its last time index entry that satisfies `is_early`, until `visit`
    /// returns `false`. It may skip segments that end before `timestamp_ms_min`, and what `search` excludes.
    fn visit_by_time(
        &self,
        timestamp_ms_min: i64,
        mut search: Option<TimeSearch<'_>>,
        is_early: impl Fn(i64) -> bool,
        mut visit: impl FnMut(&ScannedBatch, &[u8]) -> bool,
    ) -> Result<(), StorageError> {
        let start = self.log_start_offset()?;
        let segments = self.segments()?;
        let mut cursor = self.cursor(start).with_segments(&segments);
        for (slot, segment) in segments.iter().enumerate() {
            if self.source.max_timestamp_ms(segment.base).is_some_and(|ms| ms < timestamp_ms_min) {
                continue;
            }
            let end = segments.get(slot + 1).map_or(Offset(i64::MAX), |next| next.base);
            let covered = search.as_mut().map_or(0, |search| search.add_segment(segment.base));
            let is_indexed = covered > 0 && segment.bytes <= covered + SCAN_WINDOW as u64;
            let entry = if is_indexed { None } else { self.last_time_entry(segment, &is_early)? };
            let entry = entry.filter(|entry| (start..end).contains(&entry.offset));
            let mut first = entry.and_then(|entry| batch_of(&entry, &mut cursor));
            if first.is_none() {
                cursor.seek(segment.base.max(start));
            }
            loop {
                let next = search.as_ref().map(|search| search.other.skip(cursor.next_offset()));
                if let Some(next) = next.filter(|next| *next > cursor.next_offset()) {
                    cursor.seek(next);
                }
                let bytes =
                    match first.take().map_or_else(|| cursor.read(SCAN_WINDOW, end), |first| Ok(Some(first)))
                    {
                        Ok(Some(bytes)) => bytes,
                        Ok(None) => break,
                        Err(StorageError::Damaged(damage)) if damage.kind != DamageKind::Corrupt => continue,
                        Err(StorageError::Damaged(_)) if self.is_salvaged => continue,
                        Err(error) => return Err(error),
                    };
                if !ScannedBatch::all_in(&bytes).all(|(batch, bytes)| visit(&batch, bytes)) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// The leader epoch of the batch that contains `offset`. Message formats before Kafka 0.11 have none.
    pub fn epoch_at(&self, offset: Offset) -> Result<Option<LeaderEpoch>, StorageError> {
        // In a bucket, the batch would cost a request, and the list cannot be behind it.
        if self.source.has_checksums(offset) {
            return Ok(epoch_at(&self.leader_epochs()?, offset));
        }
        let bytes = match self.cursor(offset).read(1, Offset(i64::MAX)) {
            // The damage is reported when those records are read.
            Err(StorageError::Damaged(_)) => None,
            read => read?,
        };
        Ok(bytes.and_then(|bytes| Some(ScannedBatch::all_in(&bytes).next()?.0.header?.leader_epoch)))
    }

    /// The header of the segment's first batch that ends at or after `offset`, unless invalid bytes precede it.
    pub fn header_at(
        &self,
        segment: &SegmentFile,
        offset: Offset,
    ) -> Result<Option<ScannedBatch>, StorageError> {
        let Some(file) = self.source.open(segment.base, Suffix::Log)? else { return Ok(None) };
        let mut window = [0; LOOKUP_WINDOW];
        let mut scanner = Scanner::new(&*file, 0, segment.bytes, &mut window);
        self.jump_by_index(segment, &mut scanner, offset)?;
        match scanner.seek(offset) {
            Err(ScanError::Io(error)) => Err(self.read_error(segment.base, error)),
            found => Ok(found.ok().flatten()),
        }
    }

    /// The first batch that ends at or after `offset`, in the segment that should have it.
    pub fn batch_at(&self, offset: Offset) -> Result<Option<ScannedBatch>, StorageError> {
        let segment = self.segment_with(offset)?.filter(|it| it.base <= offset);
        Ok(segment.map(|it| self.header_at(&it, offset)).transpose()?.flatten())
    }

    /// The checksum of the batch that has `offset`, if the log has it and no compaction or loss can have changed it.
    pub fn crc_at(&self, offset: Offset) -> Result<Option<u32>, StorageError> {
        let is_compacted = self.compaction_state()?.is_none_or(|it| it.cleaner_point > Some(offset));
        let batch = if is_compacted { None } else { self.batch_at(offset)? };
        Ok(batch.and_then(|batch| batch.header).filter(|it| !is_filler(it)).map(|it| it.crc))
    }

    /// Moves `scanner` to the last indexed position of a complete batch that ends at or before `offset`, or to 0. Returns that
    /// position.
    pub(super) fn jump_by_index(
        &self,
        segment: &SegmentFile,
        scanner: &mut Scanner<'_>,
        offset: Offset,
    ) -> Result<u64, StorageError> {
        let entry = |bytes: &[u8]| (segment.base + i64::from(u32_at(bytes, 0)), u64::from(u32_at(bytes, 4)));
        let mut limit = segment.bytes;
        loop {
            // Position 0 is never indexed, so an entry of zeros is preallocated space.
            let holds = |bytes: &[u8]| {
                let (last_offset, position) = entry(bytes);
                position > 0 && position < limit && last_offset <= offset
            };
            let found = self.last_slot(segment, Suffix::OffsetIndex, OFFSET_ENTRY_BYTES, holds)?;
            let Some((last_offset, position)) = found.map(|bytes| entry(&bytes)) else {
                scanner.jump(0);
                return Ok(0);
            };
            scanner.jump(position);
            match scanner.next() {
                // Before Kafka 2.0, an entry has the first offset of its batch, which a compressed old message does not show.
                Ok(Some(batch))
                    if (segment.base..=batch.header.map_or(offset, |_| last_offset))
                        .contains(&batch.base_offset) =>
                {
                    scanner.jump(position);
                    return Ok(position);
                }
                Err(ScanError::Io(error)) => return Err(self.read_error(segment.base, error)),
                _ => limit = position,
            }
        }
    }

    /// The last time index entry whose timestamp satisfies `holds`, which must be true for a prefix of the entries.
    pub(super) fn last_time_entry(
        &self,
        segment: &SegmentFile,
        holds: impl Fn(i64) -> bool,
    ) -> Result<Option<TimeEntry>, StorageError> {
        let entry = |bytes: &[u8]| TimeEntry {
            timestamp_ms: (i64::from(u32_at(bytes, 0)) << 32) | i64::from(u32_at(bytes, 4)),
            offset: segment.base + i64::from(u32_at(bytes, 8)),
        };
        // An entry with timestamp 0 is preallocated space.
        let holds = |bytes: &[u8]| entry(bytes).timestamp_ms > 0 && holds(entry(bytes).timestamp_ms);
        let found = self.last_slot(segment, Suffix::TimeIndex, TIME_ENTRY_BYTES, holds)?;
        Ok(found.map(|bytes| entry(&bytes)))
    }

    /// Binary search for the last entry that satisfies `holds`, which must be true for a prefix of the entries.
    fn last_slot(
        &self,
        segment: &SegmentFile,
        suffix: Suffix,
        entry_bytes: u64,
        holds: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        if let Some(look) = &self.look
            && let Some(window) = look.index_windows.lock().get(&suffix)
            && window.segment == *segment
            && window.decides(&holds)
        {
            return Ok(window.last(holds));
        }
        let window = match self.search_index(segment, suffix, entry_bytes, &holds) {
            Err(_) if self.is_salvaged => None,
            window => window?,
        };
        let Some(mut window) = window else { return Ok(None) };
        let found = window.last(holds);
        if let Some(look) = &self.look {
            window.shrink();
            look.index_windows.lock().insert(suffix, window);
        }
        Ok(found)
    }

    fn search_index(
        &self,
        segment: &SegmentFile,
        suffix: Suffix,
        entry_bytes: u64,
        holds: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<IndexWindow>, StorageError> {
        let Some(file) = self.source.open(segment.base, suffix)? else { return Ok(None) };
        let read = |error| StorageError::io("read", &self.source.path(segment.base, suffix))(error);
        let count = file.len().map_err(read)? / entry_bytes;
        let window_count = LOOKUP_WINDOW as u64 / entry_bytes;
        // An active index is mostly preallocated space, and most searches of a full one end among its last entries.
        let mut guess = Some((segment.bytes / USUAL_INTERVAL_BYTES).min(count.saturating_sub(window_count)));
        let mut entry = vec![0; entry_bytes as usize];
        let mut low = 0;
        let mut high = count;
        while high - low > window_count {
            let middle = guess.take().map_or(low + (high - low) / 2, |guess| guess.max(window_count));
            let filled = file.read_at(&mut entry, middle * entry_bytes).map_err(read)?;
            if filled == entry.len() && holds(&entry) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let slots = low.saturating_sub(1)..count.min(high + 1);
        let mut entries = vec![0; ((slots.end - slots.start) * entry_bytes) as usize];
        let filled = file.read_at(&mut entries, slots.start * entry_bytes).map_err(read)?;
        entries.truncate(filled - filled % entry.len());
        Ok(Some(IndexWindow {
            segment: *segment,
            entry_bytes: entry.len(),
            entries,
            has_first: slots.start == 0,
            has_last: slots.end == count,
        }))
    }
}

/// Reads the batch that an entry points to; `None` unless it has the entry's timestamp.
fn batch_of(entry: &TimeEntry, cursor: &mut LogCursor) -> Option<Bytes> {
    cursor.seek(entry.offset);
    let bytes = cursor.read(1, entry.offset.next()).ok()??;
    let (batch, _) = ScannedBatch::all_in(&bytes).next()?;
    (batch.max_timestamp_ms == entry.timestamp_ms).then_some(bytes)
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}
