//! Compares one partition of both sides, up to the first difference.

use std::ops::Range;

use indicatif::ProgressBar;
use klamm_record::{ControlKey, ControlType, DecompressionLimits};
use klamm_types::TopicPartition;

use crate::verify::against::fields::Mismatch;
use crate::verify::against::reader::{Reader, Unread};
use crate::verify::against::side::Side;
use crate::verify::comparison::Comparison;
use crate::verify::comparison::PartitionRef;
use crate::verify::comparison::read::{Checked, Finding, Kind, Read};

/// The ids of the two sides in a [`Finding`].
const IDS: [i32; 2] = [0, 1];
/// Of further erased records in a partition, only the first and the last offset are named.
const ERASURES_MAX: usize = 100;

/// A partition as each side has it.
#[derive(Debug)]
pub(super) struct Pair {
    pub(super) partitions: [PartitionRef; 2],
    pub(super) ranges: [Range<i64>; 2],
    pub(super) is_compacted: bool,
    /// The side that was copied from the other, if that is known.
    pub(super) copy: Option<usize>,
    pub(super) overlap: bool,
    pub(super) method: Method,
}

/// What the sides must have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// Offsets, and batches unless the topic is compacted.
    Batches,
    /// Only the committed records and their order.
    Records,
}

#[derive(Debug)]
pub(super) struct Outcome {
    /// As the first side names it.
    pub(super) partition: TopicPartition,
    /// The offsets that both sides have, or the first side's offsets of the records that both have.
    pub(super) common: Range<i64>,
    pub(super) batches: u64,
    pub(super) bytes: u64,
    /// Records before or after `common` that are no difference, and the side that has them.
    pub(super) surplus: Vec<(usize, Range<i64>)>,
    /// Records that one side has erased, which are no difference either.
    pub(super) erasures: Vec<Finding>,
    /// How many records are the same, for [`Method::Records`].
    pub(super) records: Option<u64>,
    /// The first of the records that differ only in their timestamps, and their number.
    pub(super) other_timestamps: Option<(Mismatch, u64)>,
    pub(super) warnings: Vec<String>,
    pub(super) verdict: Result<(), Stop>,
}

#[derive(Debug)]
pub(super) enum Stop {
    Found(Finding),
    Mismatch(Mismatch),
    /// Offsets at the start or the end that only one side has.
    OneSided(Finding),
    NotCompared(String),
}

impl Outcome {
    /// Before anything is compared.
    pub(super) fn new(pair: &Pair, common: Range<i64>) -> Self {
        Self {
            partition: pair.partitions[0].partition.clone(),
            common,
            batches: 0,
            bytes: 0,
            surplus: Vec::new(),
            erasures: Vec::new(),
            records: None,
            other_timestamps: None,
            warnings: Vec::new(),
            verdict: Ok(()),
        }
    }
}

impl Stop {
    pub(super) fn of_unread(side: usize, of: &Side, offset: i64, unread: Unread) -> Self {
        match unread {
            Unread::Failed(why) => Self::NotCompared(format!("{}: offset {offset}: {why}", of.name)),
            Unread::Damaged(why) => Self::Found(Finding {
                kind: Kind::Damage,
                offset,
                last_offset: offset,
                what: "no batch can be read here".to_owned(),
                held: vec![(vec![IDS[side]], why)],
            }),
        }
    }

    /// `offsets` are those of `side`.
    pub(super) fn only_in(side: usize, offsets: Range<i64>) -> Self {
        Self::OneSided(Finding::of_one_side(
            side,
            offsets,
            "records are on one side only",
            ["has them", "lacks them"],
        ))
    }
}

/// The state of a comparison.
struct Run<'a> {
    pair: &'a Pair,
    sides: &'a [Side; 2],
    comparison: Comparison,
    surplus: Vec<(usize, Range<i64>)>,
    erasures: Vec<Finding>,
}

impl Pair {
    pub(super) fn names(&self) -> [TopicPartition; 2] {
        self.partitions.each_ref().map(|it| it.partition.clone())
    }

    fn common(&self) -> Range<i64> {
        let [one, other] = &self.ranges;
        let start = one.start.max(other.start);
        start..one.end.min(other.end).max(start)
    }

    pub(super) fn span(&self) -> u64 {
        let offsets = match self.method {
            Method::Batches => self.common(),
            Method::Records => self.ranges[0].clone(),
        };
        offsets.end.abs_diff(offsets.start)
    }

    pub(super) async fn compare(self, sides: [Side; 2], bar: ProgressBar) -> Outcome {
        let comparison = Comparison::new(self.is_compacted);
        let mut run =
            Run { pair: &self, sides: &sides, comparison, surplus: Vec::new(), erasures: Vec::new() };
        let verdict = run.all(&bar).await;
        let (batches, bytes) = run.comparison.compared();
        let Run { surplus, erasures, .. } = run;
        Outcome { batches, bytes, surplus, erasures, verdict, ..Outcome::new(&self, self.common()) }
    }
}

impl Run<'_> {
    async fn all(&mut self, bar: &ProgressBar) -> Result<(), Stop> {
        let pair = self.pair;
        let common = self.pair.common();
        for (side, range) in pair.ranges.iter().enumerate() {
            // A copy may outlive the original's records, but must not have lost what the original still has.
            let is_difference = !pair.overlap && pair.copy != Some(side);
            self.only_in(side, range.start..common.start.min(range.end), is_difference).await?;
        }
        self.common(bar).await?;
        for (side, range) in pair.ranges.iter().enumerate() {
            let other_end = pair.ranges[1 - side].end;
            self.only_in(side, other_end.max(range.start)..range.end, !pair.overlap).await?;
        }
        let [one, other] = &pair.ranges;
        // A copy that ends before the original starts has missed records, which neither side can show.
        let missed = one.end.min(other.end)..one.start.max(other.start);
        if !pair.overlap && !missed.is_empty() {
            let [one, other] =
                [one, other].map(|range| format!("starts at {}, ends at {}", range.start, range.end));
            let what = "one log ends before the other starts";
            return Err(Stop::OneSided(Finding::of_one_side(0, missed, what, [&one, &other])));
        }
        Ok(())
    }

    /// Compares the offsets that both sides have.
    async fn common(&mut self, bar: &ProgressBar) -> Result<(), Stop> {
        let common = self.pair.common();
        let mut readers = [self.open(0, common.start)?, self.open(1, common.start)?];
        let mut reads = IDS.map(Read::new);
        let mut found = Vec::new();
        let mut drawn = common.start;
        while found.is_empty() && !reads.iter().all(|read| read.is_at_end) {
            let [one, other] = &mut readers;
            let [first, second] = &mut reads;
            let filled = tokio::join!(fill(one, first, common.end), fill(other, second, common.end));
            for (side, filled) in [filled.0, filled.1].into_iter().enumerate() {
                filled.map_err(|unread| self.stop(side, readers[side].position, unread))?;
            }
            self.compare(&mut reads, &mut found);
            let position = readers[0].position.min(readers[1].position).min(common.end);
            bar.inc(position.abs_diff(std::mem::replace(&mut drawn, position)));
        }
        if found.is_empty() {
            self.look_for_newer(&mut readers, &mut reads, &mut found).await?;
        }
        if found.is_empty() {
            self.comparison.finish(&reads, &mut found);
        }
        match (found.into_iter().next(), self.comparison.untracked()) {
            (Some(first), _) => Err(Stop::Found(first)),
            (None, 0) => Ok(()),
            (None, count) => Err(Stop::NotCompared(format!(
                "one side has compacted away {count} more records than can be tracked"
            ))),
        }
    }

    /// Adds the differences to `found`, and keeps the erasures.
    fn compare(&mut self, reads: &mut [Read], found: &mut Vec<Finding>) {
        self.comparison.compare(reads, found);
        // A batch may begin with trimmed records, which every erasure removes.
        let start = self.pair.common().start;
        for erasure in
            found.extract_if(.., |it| it.kind == Kind::Erasure).filter(|it| it.last_offset >= start)
        {
            if self.erasures.last_mut().is_some_and(|last| last.join(&erasure)) {
                continue;
            }
            let is_full = self.erasures.len() >= ERASURES_MAX;
            match self.erasures.last_mut() {
                Some(last) if is_full => {
                    last.last_offset = last.last_offset.max(erasure.last_offset);
                    "some of the records are on one side only".clone_into(&mut last.what);
                }
                _ => self.erasures.push(Finding { offset: erasure.offset.max(start), ..erasure }),
            }
        }
    }

    /// Compaction may have removed a record from one side because of a newer one that only this side has.
    async fn look_for_newer(
        &mut self,
        readers: &mut [Reader; 2],
        reads: &mut [Read; 2],
        found: &mut Vec<Finding>,
    ) -> Result<(), Stop> {
        for side in 0..2 {
            if !self.comparison.has_pending() {
                break;
            }
            let end = self.sides[side].current_end(&self.pair.partitions[side].partition).await;
            reads[1 - side].is_lost = true;
            reads[side].is_lost = false;
            reads[side].is_at_end = false;
            while self.comparison.has_pending() && !reads[side].is_at_end {
                let filled = fill(&mut readers[side], &mut reads[side], end).await;
                filled.map_err(|unread| self.stop(side, readers[side].position, unread))?;
                self.compare(reads, found);
            }
        }
        Ok(())
    }

    /// Handles offsets that only `side` has.
    async fn only_in(&mut self, side: usize, offsets: Range<i64>, is_difference: bool) -> Result<(), Stop> {
        if offsets.is_empty() {
            return Ok(());
        }
        let mut reader = self.open(side, offsets.start)?;
        let first = loop {
            let batches =
                reader.next(offsets.end).await.map_err(|unread| self.stop(side, reader.position, unread))?;
            if batches.is_empty() {
                return Ok(());
            }
            if let Some(first) = batches.iter().find(|batch| matters_to_consumers(batch)) {
                break first.base().max(offsets.start);
            }
        };
        if !is_difference {
            self.surplus.push((side, first..offsets.end));
            return Ok(());
        }
        Err(Stop::only_in(side, first..offsets.end))
    }

    fn open(&self, side: usize, position: i64) -> Result<Reader, Stop> {
        Reader::open(&self.sides[side].store, &self.pair.partitions[side], position)
            .map_err(|unread| self.stop(side, position, unread))
    }

    fn stop(&self, side: usize, offset: i64, unread: Unread) -> Stop {
        Stop::of_unread(side, &self.sides[side], offset, unread)
    }
}

/// Reads on if all batches so far have been compared.
async fn fill(reader: &mut Reader, read: &mut Read, end: i64) -> Result<(), Unread> {
    if read.batches.is_empty() && !read.is_at_end {
        read.batches = reader.next(end).await?;
        read.is_at_end = read.batches.is_empty();
    }
    Ok(())
}

/// Whether the batch has records or commits them. Promotion appends only batches that do neither.
fn matters_to_consumers(checked: &Checked) -> bool {
    let batch = &checked.batch;
    if !batch.header.is_control() {
        return batch.header.record_count > 0;
    }
    let Ok(mut records) = batch.records(&DecompressionLimits::default()) else { return true };
    records.any(|record| {
        let key = record.map(|record| record.key.as_deref().and_then(ControlKey::parse));
        key.map_or(true, |key| key.is_some_and(|key| key.kind == ControlType::Commit))
    })
}
