//! Reports how much of the input was written when `produce` stops on a fatal error, such as a full disk.
//!
//! Partitions fail independently, so the written lines need not be a prefix of the input. The report gives the end of
//! the complete prefix, then the later lines that were also written.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use klamm_client::Delivery;
use klamm_types::Order as _;

use super::input_names::InputNames;

/// With more ranges of lines than this, the report gives the last line of each partition instead.
const RANGES_MAX: usize = 10;

/// The records that were acknowledged and those that failed, by tag.
#[derive(Debug, Default)]
pub(super) struct Extent {
    /// The last acknowledged record of each partition.
    ends: BTreeMap<(Arc<str>, i32), u64>,
    /// Bounded by what `buffer.memory` held at the time of the error.
    missing: Vec<Range<u64>>,
    /// The last failed record that may nevertheless have been written.
    last_uncertain: Option<u64>,
}

impl Extent {
    pub(super) fn written(&mut self, delivery: &Delivery) {
        if let Some(run) = delivery.tags.runs().next_back() {
            self.ends.insert((Arc::clone(&delivery.topic), delivery.partition), run.end - 1);
        }
    }

    pub(super) fn missed(&mut self, delivery: &Delivery, maybe_written: bool) {
        self.missing.extend(delivery.tags.runs());
        let last = delivery.tags.runs().next_back().map(|run| run.end - 1);
        self.last_uncertain = self.last_uncertain.max(last.filter(|_| maybe_written));
    }

    /// The last acknowledged record.
    pub(super) fn last_written(&self) -> Option<u64> {
        self.ends.values().max().copied()
    }

    /// Returns a summary such as `written up to line 7 of stdin`, and any detail lines. `unit` is `line` or `record`.
    pub(super) fn describe(&mut self, inputs: &InputNames, unit: &str) -> (String, Vec<String>) {
        self.missing.order_by_key(|range| range.start);
        let complete = self.missing.first().map_or(0, |range| range.start - 1);
        let later = self.written_after_gap();
        let summary = match inputs.find(complete) {
            Some((name, number)) => format!("written up to {unit} {number} of {name}"),
            None if later.is_empty() => "nothing was written".to_owned(),
            None => format!("the first {unit} was not written"),
        };
        let mut details = Vec::new();
        if later.len() > RANGES_MAX {
            let ends = self.ends.iter().filter(|(_, end)| **end > complete);
            let ends = ends
                .map(|((topic, partition), end)| format!("{topic}-{partition} up to {}", inputs.name(*end)));
            let ends = ends.collect::<Vec<_>>().join(", ");
            details.push(format!("later {unit}s were also written to these partitions: {ends}"));
        } else if !later.is_empty() {
            let ranges: Vec<_> = later.iter().map(|range| inputs.range(range.start, range.end - 1)).collect();
            details.push(format!("also written, to other partitions: {}", ranges.join(", ")));
        }
        if let Some(last) = self.last_uncertain {
            details.push(format!("further {unit}s up to {} may also have been written", inputs.name(last)));
        }
        (summary, details)
    }

    /// The gaps between the sorted `missing` ranges, up to the last acknowledged record.
    fn written_after_gap(&self) -> Vec<Range<u64>> {
        let end = self.ends.values().max().map_or(0, |last| last + 1);
        let starts = self.missing.iter().skip(1).map(|range| range.start).chain([end]);
        let gaps = self.missing.iter().zip(starts).map(|(range, next)| range.end..next.min(end));
        gaps.filter(|gap| !gap.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(ends: &[u64], missing: impl IntoIterator<Item = (u64, u64)>) -> (String, Vec<String>) {
        let mut inputs = InputNames::default();
        inputs.begin(0, "a", 0);
        inputs.begin(10, "b", 0);
        let ends = (0..).zip(ends).map(|(partition, end)| (("t".into(), partition), *end)).collect();
        let missing = missing.into_iter().map(|(first, last)| first..last + 1).collect();
        Extent { ends, missing, last_uncertain: None }.describe(&inputs, "line")
    }

    #[test]
    fn the_last_line_before_the_first_missing_one_is_named_with_its_file() {
        assert_eq!(describe(&[], [(1, 5)]), ("nothing was written".to_owned(), vec![]));
        assert_eq!(describe(&[10], [(15, 20), (11, 14)]), ("written up to line 10 of a".to_owned(), vec![]));
        assert_eq!(describe(&[12], [(13, 20)]).0, "written up to line 2 of b");
    }

    #[test]
    fn later_records_that_other_partitions_accepted_are_named_too() {
        let (summary, details) = describe(&[4, 16], [(17, 30), (5, 8), (13, 15)]);
        assert_eq!(summary, "written up to line 4 of a");
        assert_eq!(details, ["also written, to other partitions: a:9 to b:2, b:6"]);
        let (_, details) = describe(&[2, 59], (2..40).map(|half| (2 * half, 2 * half)));
        assert_eq!(details, ["later lines were also written to these partitions: t-1 up to b:49"]);
    }
}
