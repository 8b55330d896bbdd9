//! `-o`: finds the offsets that it means in each log. A log is the given segments of one directory, or a file of another name.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use klamm_cli_base::partitions::split_position;
use klamm_cli_base::range::{self, End, Start};
use klamm_log_reader::inspect::{LogWalk, RawBatch, Step};
use klamm_record::{LegacyMessage, Scratch};
use klamm_storage::Disk;
use klamm_types::{Collect as _, Offset, Order as _, TopicPartition};

use crate::dump_segment::LIMITS;
use crate::dump_segment::lines::Target;
use crate::dump_segment::range::{Bound, Range};
use crate::dump_segment::targets::Discovered;

pub(super) struct OffsetFlag {
    range: range::Range,
    /// The `0` or `orders:0` of a position.
    place: Option<String>,
}

impl OffsetFlag {
    pub(super) fn parse(given: &[String], now_ms: i64) -> Result<Self, String> {
        if let [one] = given
            && let Some((place, offset)) = split_position(one)
        {
            let range = range::Range::parse_all(&[offset.to_owned()], now_ms)?;
            return Ok(Self { range, place: Some(place.to_owned()) });
        }
        Ok(Self { range: range::Range::parse_all(given, now_ms)?, place: None })
    }

    /// Removes the partitions that a position does not name, and returns the range of each [`Target::log`].
    pub(super) fn apply(
        &self,
        disk: &dyn Disk,
        found: &mut Discovered,
    ) -> anyhow::Result<BTreeMap<PathBuf, Range>> {
        if let Some(place) = self.place.as_ref().filter(|_| !found.targets.is_empty()) {
            found.keep_partitions(|TopicPartition { topic, partition }| {
                *place == partition.to_string() || *place == format!("{topic}:{partition}")
            });
            anyhow::ensure!(
                !found.targets.is_empty(),
                "'--offset': none of the files is of partition {place}"
            );
        }
        let mut logs = BTreeMap::<&Path, Vec<&Target>>::new();
        for target in found.targets.iter().filter(|target| target.content.holds_batches()) {
            logs.entry(target.log()).or_default().push(target);
        }
        let ranges = logs.into_iter().map(|(path, mut segments)| {
            segments.order_by_key(|segment| segment.segment());
            (path.to_owned(), self.range_in(&Log { disk, segments }))
        });
        Ok(ranges.collect_map())
    }

    fn range_in(&self, log: &Log<'_>) -> Range {
        let at = |offset: i64| Some(Bound::Offset(Offset(offset)));
        let before_end = |count: i64| at(log.end().0.saturating_sub(count).max(0));
        let from = match self.range.start {
            Start::AfterBeginning(0) => None,
            Start::AfterBeginning(count) => at(log.start().0.saturating_add(count)),
            Start::BeforeEnd(count) => before_end(count),
            Start::Offset(offset) => at(offset),
            Start::TimeMs(time_ms) if self.range.window().is_some() => Some(Bound::TimeMs(time_ms)),
            Start::TimeMs(time_ms) => at(log.first_since(time_ms).0),
        };
        let to = match self.range.end {
            None | Some(End::Back(0)) => None,
            Some(End::Back(count)) => before_end(count),
            Some(End::Offset(offset)) => at(offset),
            Some(End::TimeMs(time_ms)) => Some(Bound::TimeMs(time_ms)),
        };
        Range { from, to }
    }
}

/// Its searches pass over what cannot be read, which the dump reports.
struct Log<'a> {
    disk: &'a dyn Disk,
    segments: Vec<&'a Target>,
}

impl Log<'_> {
    fn start(&self) -> Offset {
        self.segments.first().and_then(|first| first.segment()).unwrap_or_else(|| self.first_since(i64::MIN))
    }

    fn end(&self) -> Offset {
        let Some(last) = self.segments.last() else { return Offset::ZERO };
        let mut end = last.segment().unwrap_or_default();
        let _ = self.find(last, |raw| {
            end = raw.last_offset().map_or(end, Offset::next);
            None
        });
        end
    }

    /// The offset of the first record at or after a time, or else the end.
    fn first_since(&self, time_ms: i64) -> Offset {
        let mut scratch = Scratch::new();
        let in_segment =
            |segment: &&Target| self.find(segment, |raw| first_since(raw, time_ms, &mut scratch)).ok()?;
        self.segments.iter().find_map(in_segment).unwrap_or_else(|| self.end())
    }

    /// The first offset that `visit` returns for an intact batch.
    fn find(
        &self,
        segment: &Target,
        mut visit: impl FnMut(&RawBatch<'_>) -> Option<Offset>,
    ) -> io::Result<Option<Offset>> {
        let file = segment.open(self.disk)?;
        let mut walk = LogWalk::new(&*file, 0, u64::MAX)?;
        while let Some(step) = walk.next()? {
            if let Step::Entry { raw, is_intact: true } = step
                && let Some(offset) = visit(&raw)
            {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }
}

/// A marker has the time of its commit, which says nothing about the records around it.
fn first_since(raw: &RawBatch<'_>, time_ms: i64, scratch: &mut Scratch) -> Option<Offset> {
    let Ok(batch) = raw.batch() else {
        return first_legacy_since(&LegacyMessage::first(raw.bytes).ok()?, time_ms, scratch);
    };
    if batch.header.is_control() || batch.header.max_timestamp_ms < time_ms {
        return None;
    }
    let mut records = batch.records(&LIMITS, scratch).ok()?;
    loop {
        let record = records.next()?.ok()?;
        if record.timestamp_ms >= time_ms {
            return Some(record.offset);
        }
    }
}

/// A compressed message of magic 0 or 1 has only its last offset on the outside.
pub(super) fn first_legacy_since(
    message: &LegacyMessage<'_>,
    time_ms: i64,
    scratch: &mut Scratch,
) -> Option<Offset> {
    let mut first = None;
    let visit =
        |inner: &LegacyMessage<'_>| first = first.or((inner.timestamp_ms >= time_ms).then_some(inner.offset));
    message.for_each(&LIMITS, scratch, visit).ok()?;
    first
}
