//! Handing records out: new and due ones come into the window as far as it has room, and a member gets the lowest that
//! are available.

use std::collections::VecDeque;
use std::sync::Arc;

use super::delays::Timed;
use super::window::{Lock, Run, State};
use super::{SharePartition, Terms};
use crate::share::DeliveryState;

/// How much of the log one acquisition looks through before it lets others have their turn.
const SCAN_BYTES_MAX: usize = 2 << 20;
/// What looking at a batch's header counts as.
const HEADER_SCAN_BYTES: usize = 256;
/// A member gets whole batches beyond the limit of locks, as in Kafka, but no more records of one than this: their states
/// have to fit into one record of the share coordinator.
const BATCH_RECORDS_MAX: i64 = 10_000;

/// The partition's log as the group may see it, and the answer that is being filled from it.
pub trait ShareLog {
    /// The log start offset.
    fn start_offset(&self) -> i64;

    /// The batch that has `offset`, or the first behind it. `None` at the end, and where the log cannot be read.
    fn batch(&mut self, offset: i64) -> Option<LogBatch>;

    /// Those of a batch's records that name their earliest time, by offset. `None` where the log cannot be read.
    fn times(&mut self, batch: LogBatch) -> Option<Vec<Timed>>;

    /// Adds these records of a batch to the answer; `false` where it cannot, or they do not fit.
    fn send(&mut self, batch: LogBatch, records: &[Acquired]) -> bool;
}

/// A batch of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogBatch {
    pub first: i64,
    pub last: i64,
    /// In bytes.
    pub size: usize,
    /// It has nothing for the group: a marker, no records, or aborted ones that the group does not read.
    pub is_void: bool,
}

/// What a member asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    pub member: &'a Arc<str>,
    pub records_max: i64,
    /// From how many records on the next batch begins a range of its own.
    pub batch_size: i64,
    /// It takes no more than `records_max`, even of one batch (KIP-1206).
    pub is_strict: bool,
}

/// Records that a member gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acquired {
    pub first: i64,
    pub last: i64,
    pub delivery_count: i16,
}

impl Acquired {
    /// How many offsets.
    #[must_use]
    pub fn count(&self) -> i64 {
        self.last - self.first + 1
    }
}

/// What comes of asking.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Acquisition {
    /// By offset.
    pub records: Vec<Acquired>,
    /// After how long there may be more, even if nothing else happens.
    pub again_after_ms: Option<i64>,
}

impl SharePartition {
    /// Locks records for a member, and has `log` send them.
    pub fn acquire(
        &mut self,
        log: &mut dyn ShareLog,
        request: Wanted<'_>,
        context: Terms<'_>,
    ) -> Acquisition {
        self.has_delayed |= context.delays;
        self.follow_log_start(log.start_offset());
        let mut has_more = self.rescan_delays(log);
        has_more |= self.admit(log, request, context);
        let count_before = self.window.count();
        let records = self.lock_available(log, request, context);
        // Offsets without records have made room.
        has_more |= self.window.count() < count_before;
        // One that is due already waits for room, not for time.
        let due_ms = self.delays.next_due_ms().filter(|due_ms| *due_ms > context.due_until_ms());
        let due_after_ms = due_ms.map(|due_ms| due_ms.saturating_sub(context.due_until_ms()));
        Acquisition { records, again_after_ms: if has_more { Some(0) } else { due_after_ms } }
    }

    /// Archives what the log has deleted. Members may still acknowledge what they hold.
    fn follow_log_start(&mut self, log_start: i64) {
        if self.start_offset() < log_start {
            self.archive_available(0, log_start - 1);
            self.skip_to(log_start);
            if self.delays.forget_below(log_start) {
                self.unwritten.lacks_finished = true;
                self.want_write();
            }
        }
    }

    /// Goes on finding the records that waited under the last leader; `true` where it has paused.
    fn rescan_delays(&mut self, log: &mut dyn ShareLog) -> bool {
        let mut scanned = 0;
        while let Some(batch) = self.delays.next_unread().and_then(|offset| log.batch(offset)) {
            let Some(times) = (if batch.is_void { Some(Vec::new()) } else { log.times(batch) }) else {
                break;
            };
            self.delays.restore(&times, batch.last + 1);
            scanned += HEADER_SCAN_BYTES + batch.size;
            if scanned >= SCAN_BYTES_MAX {
                return true;
            }
        }
        false
    }

    /// How many more records the window takes. As in Kafka it spans the limit of locks from the start offset on; where
    /// records are delayed, only those count that are in it.
    fn free_capacity(&self, context: Terms<'_>) -> i64 {
        let locks_max = i64::from(context.settings.record_locks_max);
        let is_sparse = context.delays || !self.delays.is_empty();
        locks_max - if is_sparse { self.window.count() } else { self.end - self.start_offset() }
    }

    /// Brings records into the window until enough are available; `true` where it has paused before that.
    fn admit(&mut self, log: &mut dyn ShareLog, request: Wanted<'_>, context: Terms<'_>) -> bool {
        let available: i64 = self.window.available_from(0).map(Run::count).sum();
        let count_wanted = self.window.count() - available + request.records_max;
        let mut scanned = 0;
        while scanned < SCAN_BYTES_MAX {
            let missing = (count_wanted - self.window.count()).min(self.free_capacity(context));
            if missing <= 0 {
                return false;
            }
            if let Some(offset) = self.delays.release(context.due_until_ms()) {
                self.window.put(Run::fresh(offset, offset));
                continue;
            }
            let Some(batch) = log.batch(self.end) else { return false };
            scanned += HEADER_SCAN_BYTES;
            self.skip_to(if batch.is_void { batch.last + 1 } else { batch.first });
            if batch.is_void {
                continue;
            }
            if !context.delays && self.delays.is_empty() {
                self.read_ahead = ReadAhead::default();
            } else if self.read_ahead.until <= self.end {
                let Some(times) = log.times(batch) else { return false };
                let times = times.into_iter().filter(|record| record.offset >= self.end).collect();
                self.read_ahead = ReadAhead { times, until: batch.last + 1 };
                scanned += batch.size;
            }
            self.admit_batch(
                batch.last,
                if request.is_strict { missing } else { BATCH_RECORDS_MAX },
                context,
            );
        }
        true
    }

    /// Takes up to `count` records of a batch that need not wait.
    fn admit_batch(&mut self, last: i64, mut count: i64, context: Terms<'_>) {
        while count > 0 && self.end <= last {
            let first = self.end;
            let timed = self.read_ahead.times.front().copied();
            if let Some(record) = timed.filter(|record| record.offset <= first) {
                self.read_ahead.times.pop_front();
                if record.offset == first && self.delays.hold(record, context.due_until_ms()) {
                    self.end += 1;
                }
                continue;
            }
            self.end = timed.map_or(i64::MAX, |record| record.offset).min(last + 1).min(first + count);
            self.window.put(Run::fresh(first, self.end - 1));
            count -= self.end - first;
        }
    }

    fn skip_to(&mut self, offset: i64) {
        if self.end < offset {
            self.finish(&Run::fresh(self.end, offset - 1), DeliveryState::Archived);
            self.end = offset;
        }
    }

    fn archive_available(&mut self, first: i64, last: i64) {
        for run in self.window.take(first, last) {
            match run.state {
                State::Available => self.finish(&run, DeliveryState::Archived),
                _ => self.window.put(run),
            }
        }
    }

    fn lock_available(
        &mut self,
        log: &mut dyn ShareLog,
        request: Wanted<'_>,
        context: Terms<'_>,
    ) -> Vec<Acquired> {
        let mut acquired: Vec<Acquired> = Vec::new();
        let (mut from, mut left) = (0, request.records_max);
        while left > 0 {
            let Some(first) = self.window.available_from(from).next().map(|run| run.first) else { break };
            let Some(batch) = log.batch(first.max(from)) else { break };
            from = batch.last + 1;
            // Compaction may have taken them since they came into the window.
            self.archive_available(first, if batch.is_void { batch.last } else { batch.first - 1 });
            let count = if request.is_strict { left } else { left.max(BATCH_RECORDS_MAX) };
            let (chosen, is_last) = self.choose(batch, count, acquired.is_empty(), context);
            if !chosen.is_empty() && !log.send(batch, &chosen) {
                break;
            }
            for records in chosen {
                self.lock(records, request.member, context);
                left -= records.count();
                add(
                    &mut acquired,
                    records,
                    if records.first == batch.first { request.batch_size } else { i64::MAX },
                );
            }
            if is_last {
                break;
            }
        }
        acquired
    }

    /// Up to `count` available records of a batch, and whether the answer has to end with them.
    fn choose(
        &self,
        batch: LogBatch,
        mut count: i64,
        is_first: bool,
        context: Terms<'_>,
    ) -> (Vec<Acquired>, bool) {
        let mut chosen = Vec::new();
        for run in self.window.within(batch.first, batch.last).filter(|run| run.state == State::Available) {
            let limit = redelivery_limit(run, batch, context.settings.delivery_count_limit);
            if limit.is_some() && !(is_first && chosen.is_empty()) {
                return (chosen, true);
            }
            count = count.min(limit.unwrap_or(count));
            let first = run.first.max(batch.first);
            let last = run.last.min(batch.last).min(first + count - 1);
            chosen.push(Acquired { first, last, delivery_count: run.delivery_count.saturating_add(1) });
            count -= last - first + 1;
            if count == 0 || limit.is_some() {
                return (chosen, true);
            }
        }
        (chosen, false)
    }

    fn lock(&mut self, records: Acquired, member: &Arc<str>, context: Terms<'_>) {
        for run in self.window.take(records.first, records.last) {
            let state = State::Acquired(Lock { member: Arc::clone(member), until_ms: context.lock_end_ms() });
            self.window.put(Run { state, delivery_count: records.delivery_count, ..run });
        }
    }
}

/// The times of the batch that is coming into the window, so that it is read once.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    times: VecDeque<Timed>,
    /// The offset behind the batch.
    until: i64,
}

/// Records that have used up half of their deliveries go out apart from others, and the last time alone: one that kills its
/// consumers then takes no others with it. Where a batch is split already, fewer come each time. `None` for all other records.
fn redelivery_limit(run: &Run, batch: LogBatch, limit: i16) -> Option<i64> {
    let beyond_half = run.delivery_count - ((limit + 1) / 2).max(2);
    if beyond_half < 0 {
        None
    } else if run.delivery_count >= limit - 1 {
        Some(1)
    } else if run.first <= batch.first && run.last >= batch.last {
        Some(run.count())
    } else {
        Some(((batch.last - batch.first + 1) >> (beyond_half + 1)).max(1))
    }
}

/// Joins records to the last range, where they continue it and it has fewer than `count_max`.
fn add(acquired: &mut Vec<Acquired>, records: Acquired, count_max: i64) {
    match acquired.last_mut() {
        Some(last)
            if (last.last + 1, last.delivery_count) == (records.first, records.delivery_count)
                && last.count() < count_max =>
        {
            last.last = records.last;
        }
        _ => acquired.push(records),
    }
}
