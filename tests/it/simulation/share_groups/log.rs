//! A partition that the group reads: its committed batches, which all of its leaders agree on.

use std::collections::BTreeMap;

use klamm_coordinator::share::{Acquired, DelayedRecord, LogBatch, ShareLog};
use klamm_test_support::simulation::{count, count_if};

use crate::support::random::Random;

/// The time of records that are due only when all others are finished.
pub const FAR_MS: i64 = 1_000_000;

#[derive(Default)]
pub struct Log {
    pub start: i64,
    pub end: i64,
    /// By their last offsets.
    batches: BTreeMap<i64, LogBatch>,
    /// Those that the group is to get, by offset, each with its earliest time.
    pub records: BTreeMap<i64, Option<i64>>,
}

impl Log {
    /// Appends a batch. Some are so large, or take so many offsets, that a leader meets its limits.
    pub fn produce(&mut self, random: &mut Random, now_ms: i64, has_far_times: bool) {
        let is_skipped = random.one_in(8);
        let count = if is_skipped && random.one_in(4) { 12_000 } else { 1 + random.below(8) as i64 };
        let first = self.end;
        let last = self.end + count - 1;
        let size = if random.one_in(6) { 1 << 20 } else { 100 };
        self.batches.insert(last, LogBatch { first, last, size, is_skipped });
        self.end = last + 1;
        for offset in (first..=last).take_while(|_| !is_skipped) {
            let time = match random.below(30) {
                0 if has_far_times => Some(now_ms + FAR_MS),
                // Coarse, so that many are equal; some are over.
                0..10 => Some((now_ms / 25 + random.below(30) as i64 - 8) * 25),
                _ => None,
            };
            self.records.insert(offset, time);
        }
    }

    /// Retention or DeleteRecords moves the start, or compaction takes a batch.
    pub fn shrink(&mut self, random: &mut Random) {
        let recent = self.batches.values().rev().nth(1 + random.below(12));
        let Some(&LogBatch { first, last, .. }) = recent else { return };
        if random.one_in(3) {
            count_if("trimmed logs", first.midpoint(last) > self.start);
            self.start = self.start.max(first.midpoint(last));
            self.records = self.records.split_off(&self.start);
        } else {
            self.batches.remove(&last);
            count("compacted batches");
            self.records.retain(|offset, _| !(first..=last).contains(offset));
        }
    }
}

/// The log as one fetch reads it.
pub struct Reading<'a> {
    pub log: &'a Log,
    /// How many more batches the response takes.
    pub room: usize,
    /// How many more reads succeed.
    pub reads: usize,
    pub sent: Vec<i64>,
}

impl ShareLog for Reading<'_> {
    fn start_offset(&self) -> i64 {
        self.log.start
    }

    fn batch(&mut self, offset: i64) -> Option<LogBatch> {
        assert!(offset >= self.log.start, "offset {offset} is read below the log's start");
        self.reads = self.reads.checked_sub(1)?;
        self.log.batches.range(offset..).next().map(|(_, batch)| *batch)
    }

    fn times(&mut self, batch: LogBatch) -> Option<Vec<DelayedRecord>> {
        self.reads = self.reads.checked_sub(1)?;
        let records = self.log.records.range(batch.first..=batch.last);
        Some(
            records
                .filter_map(|(&offset, &time)| Some(DelayedRecord { not_before_ms: time?, offset }))
                .collect(),
        )
    }

    fn send(&mut self, _: LogBatch, records: &[Acquired]) -> bool {
        let Some(room) = self.room.checked_sub(1) else { return false };
        self.room = room;
        self.sent.extend(records.iter().flat_map(|records| records.first..=records.last));
        true
    }
}
