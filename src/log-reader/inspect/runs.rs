//! A set of offsets, stored as ranges.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_types::Offset;

/// Maps the start of each range to its exclusive end. Ranges never overlap or touch.
#[derive(Debug, Clone, Default)]
pub struct Runs(BTreeMap<Offset, Offset>);

impl Runs {
    pub fn add(&mut self, offsets: Range<Offset>) {
        let Range { mut start, mut end } = offsets;
        if start >= end {
            return;
        }
        // Batches come in order, so most only extend the last range.
        if let Some(mut last) = self.0.last_entry().filter(|last| *last.get() == start) {
            last.insert(end);
            return;
        }
        while let Some((&from, &to)) = self.0.range(..=end).next_back().filter(|(_, to)| **to >= start) {
            self.0.remove(&from);
            start = start.min(from);
            end = end.max(to);
        }
        self.0.insert(start, end);
    }

    pub fn add_all(&mut self, other: Self) {
        other.0.into_iter().for_each(|(start, end)| self.add(start..end));
    }

    /// The ranges, in order.
    pub fn iter(&self) -> impl Iterator<Item = Range<Offset>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }

    pub fn contains(&self, offsets: &Range<Offset>) -> bool {
        self.0.range(..=offsets.start).next_back().is_some_and(|(_, end)| *end >= offsets.end)
    }

    /// The parts of `within` that are not in the set.
    pub fn gaps(&self, within: Range<Offset>) -> Vec<Range<Offset>> {
        let before = self.0.range(..within.start).next_back();
        let mut gaps = Vec::new();
        let mut next = before.map_or(within.start, |(_, end)| within.start.max(*end));
        for (&start, &end) in self.0.range(within.start..).take_while(|(start, _)| **start < within.end) {
            gaps.extend((next < start).then_some(next..start));
            next = next.max(end);
        }
        gaps.extend((next < within.end).then_some(next..within.end));
        gaps
    }

    /// The start of the first range at or after `offset`.
    pub fn first_from(&self, offset: Offset) -> Option<Offset> {
        self.0.range(offset..).next().map(|(start, _)| *start)
    }

    /// The exclusive end of the last range.
    pub fn end(&self) -> Option<Offset> {
        self.0.last_key_value().map(|(_, end)| *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_are_joined_in_any_order() {
        let range = |start, end| Offset(start)..Offset(end);
        let mut runs = Runs::default();
        for (start, end) in [(10, 12), (0, 3), (12, 15), (5, 7), (2, 5), (20, 20)] {
            runs.add(range(start, end));
        }
        assert_eq!(runs.gaps(range(1, 17)), [range(7, 10), range(15, 17)]);
        assert!(runs.contains(&range(0, 7)) && !runs.contains(&range(6, 11)));
        assert_eq!(runs.end(), Some(Offset(15)));
    }
}
