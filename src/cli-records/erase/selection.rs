//! What the flags of `erase` select by position and time, and whether that is the same in every run.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use anyhow::ensure;
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{Partitions, TopicArgument, parse_ranges, split_position};
use klamm_cli_base::times::is_relative;
use klamm_cli_base::zones;
use klamm_directory::erase::OtherTopic;
use klamm_types::{Clock as _, Offset, Order as _, SystemClock, TopicName, TopicPartition};

use super::Args;
use crate::get::key_of;
use crate::read::range::{self, End, Start};

/// `0@41-45,50`
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Records {
    pub(super) partition: i32,
    pub(super) offsets: Vec<Range<i64>>,
}

impl FromStr for Records {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let number = |text: &str| text.trim().parse::<i64>().ok().filter(|it| (0..i64::MAX).contains(it));
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            Some(number(first)?..number(last)? + 1).filter(|range| !range.is_empty())
        };
        let parsed = text.split_once('@').and_then(|(partition, offsets)| {
            let offsets = offsets.split(',').map(range).collect::<Option<_>>()?;
            Some(Self { partition: number(partition)?.try_into().ok()?, offsets })
        });
        parsed.ok_or("expected a partition and its offsets, such as 0@41 or 0@41-45,50")
    }
}

impl fmt::Display for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges: Vec<String> = self.offsets.iter().map(range_text).collect();
        write!(f, "{}@{}", self.partition, ranges.join(","))
    }
}

/// `41`, or `41-45`.
pub(super) fn range_text(offsets: &Range<i64>) -> String {
    match offsets.end - 1 {
        last if last == offsets.start => last.to_string(),
        last => format!("{}-{last}", offsets.start),
    }
}

/// For each partition, sorted ranges that do not touch.
#[derive(Debug, Default)]
pub(super) struct RecordSet(BTreeMap<i32, Vec<Range<i64>>>);

impl FromIterator<(i32, Range<i64>)> for RecordSet {
    fn from_iter<I: IntoIterator<Item = (i32, Range<i64>)>>(ranges: I) -> Self {
        let mut ranges = Vec::from_iter(ranges);
        ranges.order_by_key(|(_, range)| range.start);
        let mut set = Self::default();
        for (partition, range) in ranges {
            let known = set.0.entry(partition).or_default();
            match known.last_mut().filter(|last| range.start <= last.end) {
                Some(last) => last.end = last.end.max(range.end),
                None => known.push(range),
            }
        }
        set
    }
}

impl RecordSet {
    pub(super) fn contains(&self, partition: i32, offset: i64) -> bool {
        let ranges = self.0.get(&partition).map_or(&[][..], Vec::as_slice);
        ranges.get(ranges.partition_point(|range| range.end <= offset)).is_some_and(|it| it.contains(&offset))
    }

    fn span(&self, partition: i32) -> Option<Range<i64>> {
        let ranges = self.0.get(&partition)?;
        Some(ranges.first()?.start..ranges.last()?.end)
    }
}

pub(super) struct Selection {
    pub(super) topic: TopicName,
    /// Inclusive ranges; none means all.
    partitions: Vec<(i32, i32)>,
    range: range::Range,
    timestamps: Option<Range<i64>>,
    pub(super) key: Option<Vec<u8>>,
    records: Option<RecordSet>,
    /// The flag with which another run may select other records among the same.
    pub(super) moving: Option<&'static str>,
    /// Whether a key, a pattern or a condition is among the flags.
    pub(super) is_by_content: bool,
    is_only_trimmed: bool,
}

impl Selection {
    pub(super) fn of(args: &Args, output: &mut Output) -> anyhow::Result<Self> {
        let (topic, mut partitions, offsets) = split_topic(args)?;
        let now_ms = SystemClock::new().now_ms();
        let parse = |now_ms| range::Range::parse_all(&offsets, now_ms);
        let range = parse(now_ms).map_err(|error| usage(format!("'--offset': {error}")))?;
        let is_range_fixed =
            matches!(range.start, Start::Offset(_) | Start::TimeMs(_) | Start::AfterBeginning(0))
                && !matches!(range.end, Some(End::Back(1..)))
                && !is_relative(now_ms, parse);
        let moving = [
            (args.tail.is_some(), "--tail"),
            (args.count.is_some(), "--count"),
            (!is_range_fixed, "--offset"),
            (args.times.is_relative(now_ms), "--since or --until"),
            (args.filters.reads_clock(), "--where with now"),
        ];
        let moving = moving.into_iter().find_map(|(is_moving, flag)| is_moving.then_some(flag));
        let selects = moving.is_some()
            || args.key.is_some()
            || args.times.is_given()
            || args.filters.is_given()
            || !(offsets.is_empty() && args.record.is_empty());
        check(args, selects, moving)?;
        // The pattern is not repeated, since it may be the secret that is being erased.
        if !args.fixed_strings && args.filters.grep.iter().any(|pattern| pattern.starts_with('!')) {
            output.warn(
                "the leading ! negates '--grep', which selects the records that do NOT match; \
                 '--fixed-strings' searches for the text with its !",
            );
        }

        let times = args.times.parse(output)?;
        if args.filters.reads_local_times() {
            zones::local();
        }
        if args.execute {
            zones::require_known()?;
        }
        let since_ms = times.since_ms.or(range.time());
        let until_ms = times.until_ms.or(range.window().map(|window| window.end));
        let ranges =
            args.record.iter().flat_map(|it| it.offsets.iter().map(|range| (it.partition, range.clone())));
        if !(args.trimmed && partitions.is_empty()) {
            partitions.extend(args.record.iter().map(|it| (it.partition, it.partition)));
        }
        Ok(Self {
            topic,
            partitions,
            range,
            timestamps: since_ms
                .or(until_ms)
                .map(|_| since_ms.unwrap_or(i64::MIN)..until_ms.unwrap_or(i64::MAX)),
            key: args.key.as_deref().map(|key| key_of(key, args.key_encoding)).transpose()?,
            records: (!args.record.is_empty()).then(|| ranges.collect()),
            moving,
            is_by_content: args.key.is_some() || args.filters.is_given(),
            is_only_trimmed: !selects,
        })
    }

    /// The last partition of each range that the user has named.
    pub(super) fn named_partitions(&self) -> impl Iterator<Item = i32> {
        let of_records = self.records.iter().flat_map(|records| records.0.keys().copied());
        self.partitions.iter().map(|(_, last)| *last).chain(of_records)
    }

    pub(super) fn has_partition(&self, number: i32) -> bool {
        self.partitions.is_empty()
            || self.partitions.iter().any(|(first, last)| (*first..=*last).contains(&number))
    }

    /// The part of a log with these `bounds` in which records can be selected.
    pub(super) fn offsets(
        &self,
        partition: &TopicPartition,
        bounds: &Range<Offset>,
    ) -> anyhow::Result<Range<Offset>> {
        if self.is_only_trimmed {
            return Ok(Offset::ZERO..Offset::ZERO);
        }
        if let Some(records) = &self.records {
            let span = records.span(partition.partition).unwrap_or_default();
            let (last, end) = (span.end - 1, bounds.end);
            ensure!(
                last < end.0,
                "{partition}: offset {last} does not exist yet: the log ends at {end}; if the offsets are those of another \
                 directory, repeat the search in this one"
            );
            return Ok(Offset(span.start)..Offset(span.end));
        }
        // A time selects by each record's timestamp: the first record at that time is another once some are erased.
        let from_start = |_| Ok::<_, Infallible>(Some(bounds.start.0));
        let Ok((start, end)) = self.range.resolve(bounds.start.0, bounds.end.0, from_start);
        Ok(Offset(start)..end.map_or(bounds.end, Offset))
    }

    /// Like [`Self::offsets`], for a record outside its log. A position that counts from an end of the log excludes none.
    pub(super) fn may_include_offset(&self, offset: i64) -> bool {
        let is_before = matches!(self.range.start, Start::Offset(start) if offset < start);
        let is_after = matches!(self.range.end, Some(End::Offset(end)) if offset >= end);
        !is_before && !is_after
    }

    /// Whether it can tell the copies of its records in such a topic. A dead letter names the offset of its job, but not the time.
    pub(super) fn can_search(&self, kind: OtherTopic) -> bool {
        let has_fixed_offsets = !self.is_only_trimmed && self.timestamps.is_none() && self.moving.is_none();
        self.is_by_content || (has_fixed_offsets && kind == OtherTopic::DeadLetters)
    }

    /// Whether a record within [`Self::offsets`] is selected, if its content is.
    pub(super) fn includes(&self, partition: i32, offset: i64, timestamp_ms: i64) -> bool {
        self.timestamps.as_ref().is_none_or(|window| window.contains(&timestamp_ms))
            && self.records.as_ref().is_none_or(|records| records.contains(partition, offset))
    }
}

fn check(args: &Args, selects: bool, moving: Option<&str>) -> anyhow::Result<()> {
    if !selects && !args.trimmed {
        return Err(usage(
            "select the records with --record, --offset, --since, --until, --key, --grep, --where, --tail or --trimmed; \
             'klamm topics delete' deletes them all",
        ));
    }
    // As from a shell variable that is not set.
    if let Some(flag) = args.filters.empty_search(args.patterns()) {
        return Err(usage(format!(
            "the text that '{flag}' looks for is empty, which would select every record"
        )));
    }
    match moving.filter(|_| args.execute) {
        Some(flag) => Err(usage(format!(
            "with this {flag}, another run may select other records; without '--execute', erase prints a command with \
             fixed offsets"
        ))),
        None => Ok(()),
    }
}

type Place = (TopicName, Vec<(i32, i32)>, Vec<String>);

/// The topic, its partitions and the `-o` flags. A position such as `logs:0@41` has all three.
fn split_topic(args: &Args) -> anyhow::Result<Place> {
    let mut argument: TopicArgument = args.topic.parse().map_err(usage)?;
    let mut offsets = args.offset.clone();
    if let [position] = args.offset.as_slice()
        && argument.partitions.is_whole()
        && split_position(position).is_some()
    {
        argument = format!("{}:{position}", args.topic).parse().map_err(usage)?;
        offsets.clear();
    }
    let TopicArgument { partitions: Partitions { topic, ranges: own }, offset } = argument;
    if let Some(((partition, _), offset)) = own.first().zip(offset) {
        if !offsets.is_empty() {
            return Err(usage(format!("{} has an offset already: omit '-o'", args.topic)));
        }
        // `consume` reads on from a position, which few would expect here.
        if args.count.is_none() {
            return Err(usage(format!(
                "{partition}@{offset} may mean one record or all from there on; write '--record {partition}@{offset}' or \
                 '-p {partition} -o {offset}:'"
            )));
        }
        offsets.push(offset);
    }
    // Beside `--record`, a list of partitions can only say whose trimmed records go.
    let selectors = [!own.is_empty(), args.partitions.is_some(), !args.record.is_empty() && !args.trimmed];
    if selectors.into_iter().filter(|is_given| *is_given).count() > 1 {
        return Err(usage("the partitions are selected twice: use one of TOPIC:LIST, '-p' and '--record'"));
    }
    let partitions = args.partitions.as_deref().map(parse_ranges).transpose().map_err(usage)?;
    Ok((topic, partitions.unwrap_or(own), offsets))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_a_partition_and_ranges_of_offsets() {
        for text in ["0@41", "3@41-45,50"] {
            assert_eq!(text.parse::<Records>().unwrap().to_string(), text);
        }
        for bad in ["41", "0@", "0@5-3", "0@-1", "-1@3", "0@1:2", "0@9223372036854775807", "t:0@1"] {
            assert!(bad.parse::<Records>().is_err(), "{bad}");
        }
    }

    #[test]
    fn ranges_may_overlap_and_come_in_any_order() {
        let set: RecordSet = [(0, 8..9), (0, 2..7), (1, 0..1), (0, 3..4)].into_iter().collect();
        assert_eq!(Vec::from_iter((0..10).filter(|offset| set.contains(0, *offset))), [2, 3, 4, 5, 6, 8]);
        assert_eq!([0, 1, 2].map(|partition| set.span(partition)), [Some(2..9), Some(0..1), None]);
    }
}
