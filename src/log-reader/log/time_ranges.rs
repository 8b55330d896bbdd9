//! The offsets that a search by time need not read, according to the time range indexes.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use klamm_storage::StorageError;
use klamm_storage::log_files::Suffix;
use klamm_storage::time_ranges::{LogId, TimeRangeIndex};
use klamm_types::Offset;

use super::LogReader;

/// Offsets whose records all have other timestamps than those of a search.
#[derive(Debug, Clone, Default)]
pub struct OtherTimes {
    /// In order, and not adjacent.
    ranges: Vec<Range<Offset>>,
    /// The entries between them, with their sizes.
    wanted: Vec<(Range<Offset>, usize)>,
}

impl OtherTimes {
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The first offset from `offset` on that has to be read.
    pub fn skip(&self, offset: Offset) -> Offset {
        self.around(offset).map_or(offset, |range| range.end)
    }

    /// The end of the last offsets before `end` that have to be read.
    pub fn skip_back(&self, end: Offset) -> Offset {
        self.around(Offset(end.0 - 1)).map_or(end, |range| range.start)
    }

    /// How much to read at `offset`: `bytes_max`, or less if skipped offsets follow before that.
    pub fn read_size(&self, mut offset: Offset, bytes_max: usize) -> usize {
        let mut size = 0;
        for (offsets, bytes) in
            &self.wanted[self.wanted.partition_point(|(offsets, _)| offsets.end <= offset)..]
        {
            size += bytes;
            if offsets.start > offset || size >= bytes_max {
                break;
            }
            offset = offsets.end;
            if self.around(offset).is_some() {
                return size;
            }
        }
        bytes_max
    }

    fn around(&self, offset: Offset) -> Option<&Range<Offset>> {
        self.ranges
            .get(self.ranges.partition_point(|range| range.end <= offset))
            .filter(|range| range.start <= offset)
    }

    /// Keeps the offsets before `end`.
    pub fn truncate(&mut self, end: Offset) {
        self.ranges.retain_mut(|range| {
            range.end = range.end.min(end);
            range.start < end
        });
    }
}

/// The indexes that a log has, for one search.
pub(super) struct TimeSearch<'a> {
    log: &'a LogReader,
    times_ms: RangeInclusive<i64>,
    id: Option<LogId>,
    indexed: BTreeSet<Offset>,
    pub(super) other: OtherTimes,
}

impl<'a> TimeSearch<'a> {
    pub(super) fn new(log: &'a LogReader, times_ms: RangeInclusive<i64>) -> Result<Self, StorageError> {
        // A salvage has to list all damage.
        let indexed = if log.is_salvaged { BTreeSet::new() } else { log.files(Suffix::TimeRanges)? };
        let id = if indexed.is_empty() { None } else { LogId::of(&*log.source) };
        Ok(Self { log, times_ms, id, indexed, other: OtherTimes::default() })
    }

    /// Adds the index of the next segment. Returns how many of the segment's bytes it covers.
    pub(super) fn add_segment(&mut self, base: Offset) -> u64 {
        let id = self.id.filter(|_| self.indexed.contains(&base));
        let Some(index) = id.and_then(|id| TimeRangeIndex::load(&*self.log.source, base, id)) else {
            return 0;
        };
        for entry in &index.entries {
            if entry.overlaps(&self.times_ms) {
                self.other
                    .wanted
                    .push((entry.offsets.clone(), (entry.bytes.end - entry.bytes.start) as usize));
                continue;
            }
            match self.other.ranges.last_mut() {
                Some(last) if last.end == entry.offsets.start => last.end = entry.offsets.end,
                Some(last) if last.end > entry.offsets.start => {}
                _ => self.other.ranges.push(entry.offsets.clone()),
            }
        }
        index.covered_bytes()
    }
}

impl LogReader {
    /// The offsets from `from` on that certainly have no record with one of these timestamps. They may have markers.
    pub fn other_times(
        &self,
        from: Offset,
        times_ms: RangeInclusive<i64>,
    ) -> Result<OtherTimes, StorageError> {
        let mut search = TimeSearch::new(self, times_ms)?;
        let first = search.indexed.range(..=from).next_back().copied().unwrap_or(from);
        for base in Vec::from_iter(search.indexed.range(first..).copied()) {
            search.add_segment(base);
        }
        Ok(search.other)
    }
}
