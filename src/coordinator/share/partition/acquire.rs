//! Record acquisition: new records and due delayed records enter the in-flight window up to its capacity, and a member
//! acquires the lowest available offsets.

use std::collections::VecDeque;
use std::sync::Arc;

use super::delays::DelayedRecord;
use super::window::{Lock, Run, State};
use super::{ShareContext, SharePartition};
use crate::share::DeliveryState;

/// How much of the log one acquisition scans before it yields.
const SCAN_BYTES_MAX: usize = 2 << 20;
/// The scan cost charged for reading a batch header.
const HEADER_SCAN_BYTES: usize = 256;
/// As in Kafka, a member acquires whole batches even beyond the lock limit, but at most this many records of one batch:
/// their states must fit into one share coordinator record.
const BATCH_RECORDS_MAX: i64 = 10_000;

/// The partition's log as visible to the group, and the fetch response being filled from it.
pub trait ShareLog {
    fn start_offset(&self) -> i64;

    /// The batch that contains `offset`, or the first after it. `None` at the end or on a read error.
    fn batch(&mut self, offset: i64) -> Option<LogBatch>;

    /// The batch's records that have a not-before time, by offset. `None` on a read error.
    fn times(&mut self, batch: LogBatch) -> Option<Vec<DelayedRecord>>;

    /// Adds these records of a batch to the response; `false` on an error or if they do not fit.
    fn send(&mut self, batch: LogBatch, records: &[Acquired]) -> bool;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogBatch {
    pub first: i64,
    pub last: i64,
    /// In bytes.
    pub size: usize,
    /// It has nothing to deliver: a control batch, an empty batch, or aborted records under `read_committed`.
    pub is_skipped: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct AcquireRequest<'a> {
    pub member: &'a Arc<str>,
    pub records_max: i64,
    /// Once a range has this many records, the next batch starts a new range.
    pub batch_size: i64,
    /// Never exceed `records_max`, even within one batch (KIP-1206).
    pub is_strict: bool,
}

/// A range of acquired offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acquired {
    pub first: i64,
    pub last: i64,
    pub delivery_count: i16,
}

impl Acquired {
    pub fn count(&self) -> i64 {
        self.last - self.first + 1
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Acquisition {
    /// By offset.
    pub records: Vec<Acquired>,
    /// When more records may become available without any other event.
    pub again_after_ms: Option<i64>,
}

impl SharePartition {
    /// Acquires records for a member and adds them to the response through `log`.
    pub fn acquire(
        &mut self,
        log: &mut dyn ShareLog,
        request: AcquireRequest<'_>,
        context: ShareContext<'_>,
    ) -> Acquisition {
        self.checked(|partition| {
            partition.has_delayed |= context.delays;
            partition.follow_log_start(log.start_offset());
            let mut has_more = partition.rescan_delays(log);
            has_more |= partition.admit(log, request, context);
            let count_before = partition.window.count();
            let records = partition.lock_available(log, request, context);
            // Archiving offsets without records has freed capacity.
            has_more |= partition.window.count() < count_before;
            // A record that is already due waits for capacity, not for time.
            let due_ms = partition.delays.next_due_ms().filter(|due_ms| *due_ms > context.due_until_ms());
            let due_after_ms = due_ms.map(|due_ms| due_ms.saturating_sub(context.due_until_ms()));
            Acquisition { records, again_after_ms: if has_more { Some(0) } else { due_after_ms } }
        })
    }

    /// Archives the records below the log start offset. Members may still acknowledge those they have acquired.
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

    /// Continues to rebuild the previous leader's delayed records from the log; `true` if it yielded early.
    fn rescan_delays(&mut self, log: &mut dyn ShareLog) -> bool {
        let mut scanned = 0;
        while let Some(batch) = self.delays.next_unread().and_then(|offset| log.batch(offset)) {
            let Some(times) = (if batch.is_skipped { Some(Vec::new()) } else { log.times(batch) }) else {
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

    /// As in Kafka, the window spans the lock limit from the start offset. With delayed records, only the records in
    /// the window count.
    fn free_capacity(&self, context: ShareContext<'_>) -> i64 {
        let locks_max = i64::from(context.settings.record_locks_max);
        let is_sparse = context.delays || !self.delays.is_empty();
        locks_max - if is_sparse { self.window.count() } else { self.end - self.start_offset() }
    }

    /// Adds records to the window until enough are available; `true` if it yielded early.
    fn admit(
        &mut self,
        log: &mut dyn ShareLog,
        request: AcquireRequest<'_>,
        context: ShareContext<'_>,
    ) -> bool {
        let available: i64 = self.window.available_from(0).map(Run::count).sum();
        let count_requested = self.window.count() - available + request.records_max;
        let mut scanned = 0;
        while scanned < SCAN_BYTES_MAX {
            let missing = (count_requested - self.window.count()).min(self.free_capacity(context));
            if missing <= 0 {
                return false;
            }
            if let Some(offset) = self.delays.release(context.due_until_ms()) {
                self.window.put(Run::fresh(offset, offset));
                continue;
            }
            let Some(batch) = log.batch(self.end) else { return false };
            scanned += HEADER_SCAN_BYTES;
            self.skip_to(if batch.is_skipped { batch.last + 1 } else { batch.first });
            if batch.is_skipped {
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

    /// Admits up to `count` records of a batch that are not delayed.
    fn admit_batch(&mut self, last: i64, mut count: i64, context: ShareContext<'_>) {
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
        request: AcquireRequest<'_>,
        context: ShareContext<'_>,
    ) -> Vec<Acquired> {
        let mut acquired: Vec<Acquired> = Vec::new();
        let mut from = 0;
        let mut left = request.records_max;
        while left > 0 {
            let Some(first) = self.window.available_from(from).next().map(|run| run.first) else { break };
            let Some(batch) = log.batch(first.max(from)) else { break };
            from = batch.last + 1;
            // Compaction may have removed them since they entered the window.
            self.archive_available(first, if batch.is_skipped { batch.last } else { batch.first - 1 });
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

    /// Up to `count` available records of a batch, and whether the response must end with them.
    fn choose(
        &self,
        batch: LogBatch,
        mut count: i64,
        is_first: bool,
        context: ShareContext<'_>,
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

    fn lock(&mut self, records: Acquired, member: &Arc<str>, context: ShareContext<'_>) {
        for run in self.window.take(records.first, records.last) {
            let state = State::Acquired(Lock { member: Arc::clone(member), until_ms: context.lock_end_ms() });
            self.window.put(Run { state, delivery_count: records.delivery_count, ..run });
        }
    }
}

/// The not-before times of the batch being admitted, cached so that it is read once.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    times: VecDeque<DelayedRecord>,
    /// The offset after the batch.
    until: i64,
}

/// Isolates poison records: records past half of the delivery limit are delivered apart from others, and alone on the
/// last attempt, so that they do not get their neighbors archived. Their number is halved on each attempt.
/// `None` for all other records.
fn redelivery_limit(run: &Run, batch: LogBatch, limit: i16) -> Option<i64> {
    let beyond_half = run.delivery_count - ((limit + 1) / 2).max(2);
    if beyond_half < 0 {
        None
    } else if run.delivery_count >= limit - 1 {
        Some(1)
    } else {
        Some(((batch.last - batch.first + 1) >> (beyond_half + 1)).max(1))
    }
}

/// Extends the last range if the records continue it and it has fewer than `count_max`.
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
