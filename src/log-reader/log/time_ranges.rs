//! The offsets that a search by time need not read, according to the time range indexes.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use klamm_storage::StorageError;
use klamm_storage::log_files::Suffix;
use klamm_storage::time_ranges::{LogId, TimeRangeIndex};
use klamm_types::Offset;

use super::LogReader;

/// Offsets whose records all have other timestamps than those of a search. The ranges are in order, and not adjacent.
#[derive(Debug, Clone, Default)]
pub struct OtherTimes(Vec<Range<Offset>>);

impl OtherTimes {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first offset from `offset` on that has to be read.
    pub fn skip(&self, offset: Offset) -> Offset {
        self.around(offset).map_or(offset, |range| range.end)
    }

    fn around(&self, offset: Offset) -> Option<&Range<Offset>> {
        self.0.get(self.0.partition_point(|range| range.end <= offset)).filter(|range| range.start <= offset)
    }

    /// Keeps the offsets before `end`.
    pub fn truncate(&mut self, end: Offset) {
        self.0.retain_mut(|range| {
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

    /// Adds the index of the next segment. Returns whether it begins at the segment's start, and has no holes.
    pub(super) fn add_segment(&mut self, base: Offset) -> bool {
        let id = self.id.filter(|_| self.indexed.contains(&base));
        let Some(index) = id.and_then(|id| TimeRangeIndex::load(&*self.log.source, base, id)) else {
            return false;
        };
        for entry in index.entries.iter().filter(|entry| !entry.overlaps(&self.times_ms)) {
            match self.other.0.last_mut() {
                Some(last) if last.end == entry.offsets.start => last.end = entry.offsets.end,
                Some(last) if last.end > entry.offsets.start => {}
                _ => self.other.0.push(entry.offsets.clone()),
            }
        }
        index.entries.last().is_some_and(|last| last.bytes.end == index.covered_bytes())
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
