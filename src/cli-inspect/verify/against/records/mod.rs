//! Compares one partition of both sides by its committed records, whatever their offsets and batches. That is all that a
//! copy keeps which a client has made, or a restore by producing.
//!
//! Two [`stream`]s are compared record by record, from the offsets that [`start`] finds. Where that fails in a compacted topic,
//! [`keys`] decides. [`positions`] uses the pairs of equal records to compare the offsets of groups.

mod keys;
mod positions;
mod start;
mod stream;

use std::ops::Range;

use indicatif::ProgressBar;
pub(super) use positions::Positions;
use stream::{Log, Stream};
use tokio::runtime::Handle;

use crate::verify::against::fields::{Field, Mismatch};
use crate::verify::against::partition::{Outcome, Pair, Stop};
use crate::verify::against::side::{Side, Store};

/// The progress bar is told of so many records at once.
const RECORDS_PER_STEP: u64 = 4_096;

/// The state of a comparison.
struct Run<'a> {
    pair: &'a Pair,
    logs: [Log; 2],
    positions: &'a mut Positions,
    bar: &'a ProgressBar,
    outcome: Outcome,
}

/// How two streams have ended.
enum End {
    Together,
    /// This side has more records, from that offset on.
    Longer(usize, i64),
    Mismatch(Mismatch),
}

pub(super) async fn compare(
    pair: Pair,
    sides: [Side; 2],
    mut positions: Positions,
    bar: ProgressBar,
) -> anyhow::Result<(Outcome, Positions)> {
    let runtime = Handle::current();
    let (sender, receiver) = tokio::sync::oneshot::channel();
    // An interrupted command would wait for a blocking task of the runtime, but not for this thread.
    std::thread::Builder::new().spawn(move || {
        let logs = [0, 1].map(|side| Log {
            side,
            of: sides[side].clone(),
            partition: pair.partitions[side].clone(),
            offsets: pair.ranges[side].clone(),
            runtime: runtime.clone(),
        });
        let start = pair.ranges[0].start;
        let outcome = Outcome { records: Some(0), ..Outcome::new(&pair, start..start) };
        let mut run = Run { pair: &pair, logs, positions: &mut positions, bar: &bar, outcome };
        let verdict = run.all();
        let outcome = Outcome { verdict, ..run.outcome };
        let _ = sender.send((outcome, positions));
    })?;
    Ok(receiver.await?)
}

impl Run<'_> {
    fn all(&mut self) -> Result<(), Stop> {
        let mut unfinished = None;
        for log in &mut self.logs {
            let Some(offset) = log.open_transaction()? else { continue };
            let why = format!("{}: offset {offset}: a transaction is still open", log.of.name);
            if let Store::Cluster(_) = log.of.store {
                log.offsets.end = offset;
                if !self.pair.overlap {
                    unfinished = Some(format!("{why}; run it again later, or add '--overlap'"));
                    continue;
                }
            }
            self.outcome.warnings.push(format!("{why}, so its records were not compared"));
        }
        let verdict = if self.pair.is_compacted { self.compacted() } else { self.plain() };
        match (verdict, unfinished) {
            (Ok(()) | Err(Stop::OneSided(_)), Some(why)) => Err(Stop::NotCompared(why)),
            (verdict, _) => verdict,
        }
    }

    fn plain(&mut self) -> Result<(), Stop> {
        let mut starts = self.logs.each_ref().map(|log| log.offsets.start);
        let mut streams = [self.logs[0].read()?, self.logs[1].read()?];
        if let Some((side, offset)) = start::find(&self.logs, &mut streams, self.pair.overlap)? {
            let older = starts[side]..offset;
            // A log that begins at offset 0 but has no record there has lost it, as to compaction.
            let other = &self.logs[1 - side];
            if other.offsets.start == 0 && streams[1 - side].peek()?.is_some_and(|first| first.offset.0 > 0) {
                return Err(Stop::only_in(side, older));
            }
            self.only_older_in(side, older)?;
            starts[side] = offset;
            streams[side] = self.logs[side].read_from(offset)?;
        }
        let end = self.walk(streams, starts[0])?;
        self.conclude(end)
    }

    fn compacted(&mut self) -> Result<(), Stop> {
        let streams = [self.logs[0].read()?, self.logs[1].read()?];
        let end = self.walk(streams, self.logs[0].offsets.start)?;
        // A key may get the same value again, so another timestamp may belong to another record.
        let has_other_timestamps = self.outcome.other_timestamps.is_some();
        let is_settled = match end {
            End::Together => !has_other_timestamps,
            End::Longer(..) => !has_other_timestamps && self.pair.overlap,
            End::Mismatch(_) => false,
        };
        if is_settled {
            return self.conclude(end);
        }
        let found = keys::compare(&self.logs, self.positions)?;
        let has_surplus = self.pair.overlap && (found.newer.is_some() || found.older.is_some());
        if found.has_same_keys && !has_surplus {
            return self.conclude(end);
        }
        if found.records == 0 && found.newer.is_some() {
            if has_other_timestamps || !self.pair.overlap {
                return self.conclude(end);
            }
            return Err(Stop::NotCompared("the sides have no record in common".to_owned()));
        }
        // The walk may have paired the wrong records.
        self.outcome.other_timestamps = None;
        self.outcome.records = Some(found.records);
        self.outcome.common = found.common;
        (self.outcome.batches, self.outcome.bytes) = found.read;
        if let Some(difference) = found.difference {
            return Err(difference);
        }
        if let Some((side, offsets)) = found.older {
            self.only_older_in(side, offsets)?;
        }
        found.newer.map_or(Ok(()), |(side, offsets)| self.only_newer_in(side, offsets))
    }

    /// Compares the records of `streams`, of which the first begins at `start`. Other timestamps do not end that, since many
    /// clients do not keep them.
    fn walk(&mut self, streams: [Stream; 2], start: i64) -> Result<End, Stop> {
        let [mut first, mut second] = streams;
        let mut equal = 0;
        let mut position = start;
        let mut drawn = self.logs[0].offsets.start;
        let end = loop {
            let (one, other) = match (first.peek()?, second.peek()?) {
                (Some(one), Some(other)) => (one, other),
                (Some(one), None) => break End::Longer(0, one.offset.0),
                (None, Some(other)) => break End::Longer(1, other.offset.0),
                (None, None) => break End::Together,
            };
            match Field::first_differing([&one, &other]) {
                None => {}
                Some(field @ Field::Timestamp) => {
                    let first_seen = || (Mismatch::new(field, [&one, &other]), 0);
                    self.outcome.other_timestamps.get_or_insert_with(first_seen).1 += 1;
                }
                Some(field) => break End::Mismatch(Mismatch::new(field, [&one, &other])),
            }
            self.positions.add([one.offset.0, other.offset.0]);
            position = one.offset.0 + 1;
            equal += 1;
            if equal % RECORDS_PER_STEP == 0 {
                self.bar.inc(position.abs_diff(std::mem::replace(&mut drawn, position)));
            }
            first.advance();
            second.advance();
        };
        self.bar.inc(self.pair.ranges[0].end.abs_diff(drawn));
        self.outcome.records = Some(equal);
        self.outcome.common = start..position;
        (self.outcome.batches, self.outcome.bytes) = first.batches_read();
        Ok(end)
    }

    fn conclude(&mut self, end: End) -> Result<(), Stop> {
        match end {
            End::Together => Ok(()),
            End::Longer(side, offset) => self.only_newer_in(side, offset..self.logs[side].offsets.end),
            End::Mismatch(mismatch) => Err(Stop::Mismatch(mismatch)),
        }
    }

    /// A copy may outlive the original's records, but must not have lost what the original still has.
    fn only_older_in(&mut self, side: usize, offsets: Range<i64>) -> Result<(), Stop> {
        if !self.pair.overlap && self.pair.copy != Some(side) {
            return Err(Stop::only_in(side, offsets));
        }
        self.outcome.surplus.push((side, offsets));
        Ok(())
    }

    fn only_newer_in(&mut self, side: usize, offsets: Range<i64>) -> Result<(), Stop> {
        if !self.pair.overlap {
            return Err(Stop::only_in(side, offsets));
        }
        self.outcome.surplus.push((side, offsets));
        Ok(())
    }
}
