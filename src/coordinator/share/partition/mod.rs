//! A share partition: one share group's delivery state for one partition, held by the partition leader.
//!
//! ```text
//!            acquire               accept
//! available ─────────► acquired ───────────► acknowledged
//!     ▲                  │  │      reject, or the last delivery failed
//!     └──────────────────┘  └──────────────► (archiving, until its dead letter is written ►) archived
//!   release, lock expires, session ends
//! ```
//!
//! Below `end`, a record is unfinished (`window`), delayed (`delays`), or finished and no longer tracked. Changes apply
//! in memory immediately, but are confirmed to a member only once the share coordinator has stored them (`progress`).
//! Locks are not stored: under a new leader, acquired records are available again.

mod acknowledge;
mod acquire;
mod delays;
mod progress;
#[cfg(test)]
mod tests;
mod window;

use std::ops::RangeInclusive;
use std::sync::Arc;

pub use acknowledge::{AcknowledgeError, AcknowledgeType, Acknowledgement};
use acquire::ReadAhead;
pub use acquire::{AcquireRequest, Acquired, Acquisition, LogBatch, ShareLog};
pub use delays::DelayedRecord;
use delays::Delays;
use klamm_config::DeliverySettings;
use progress::Unwritten;
pub use window::Cause;
use window::{Run, State, Window};

use super::{DeliveryState, StateBatch};
use crate::step::Now;

#[derive(Clone, Copy)]
pub struct ShareContext<'a> {
    pub now: Now,
    pub settings: &'a DeliverySettings,
    /// The topic has `klamm.delivery.delay.enable`.
    pub delays: bool,
}

impl ShareContext<'_> {
    /// The expiration of a lock taken now, on the monotonic clock.
    #[must_use]
    pub fn lock_end_ms(self) -> i64 {
        self.now.timer_ms + i64::from(self.settings.lock_duration_ms)
    }

    /// Records up to this time are due; all are, once the topic's delays are disabled.
    fn due_until_ms(self) -> i64 {
        if self.delays { self.now.wall_ms } else { i64::MAX }
    }
}

#[derive(Debug)]
pub struct SharePartition {
    state_epoch: i32,
    /// The first offset that has not been scanned.
    end: i64,
    window: Window,
    delays: Delays,
    /// The topic has had delays, so the stored state may have a delay mark.
    has_delayed: bool,
    read_ahead: ReadAhead,
    unwritten: Unwritten,
}

/// Records whose dead letters are to be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeadLetters {
    pub offsets: RangeInclusive<i64>,
    pub delivery_count: i16,
    pub cause: Cause,
}

/// A snapshot of the unfinished records, for inspection.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct InFlight {
    pub records: Vec<Unfinished>,
    /// The number of delayed records.
    pub delayed: usize,
    /// When the first of them is due, by the wall clock.
    pub next_due_ms: Option<i64>,
    /// Each record below it is finished, or not due.
    pub first_due_offset: i64,
}

/// A range of records in the same state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unfinished {
    pub first: i64,
    pub last: i64,
    pub state: DeliveryState,
    pub delivery_count: i16,
    /// The member that has acquired them.
    pub member: Option<Arc<str>>,
    /// 0 without a lock.
    pub lock_left_ms: i64,
}

impl SharePartition {
    /// The share-partition start offset: all below it is finished.
    pub fn start_offset(&self) -> i64 {
        let unfinished = self.window.runs().next().map(|run| run.first);
        unfinished.into_iter().chain(self.delays.first_offset()).fold(self.end, i64::min)
    }

    /// Where the next acquisition begins, delayed records aside.
    pub fn next_offset(&self) -> i64 {
        self.window.available_from(0).next().map_or(self.end, |run| run.first)
    }

    /// When the first lock expires, on the monotonic clock.
    pub fn next_expiry_ms(&self) -> Option<i64> {
        self.window.runs().filter_map(|run| Some(run.lock()?.until_ms)).min()
    }

    /// Releases the records whose locks have expired; `true` if there were any.
    pub fn expire_locks(&mut self, context: ShareContext<'_>) -> bool {
        self.checked(|partition| {
            let expired = partition
                .window
                .take_where(|run| run.lock().is_some_and(|lock| lock.until_ms <= context.now.timer_ms));
            let has_any = !expired.is_empty();
            expired.into_iter().for_each(|run| partition.release(run, context));
            has_any
        })
    }

    /// Releases all records of a member whose share session has ended.
    pub fn release_member(&mut self, member: &str, context: ShareContext<'_>) {
        self.checked(|partition| {
            for run in partition.window.take_where(|run| run.is_held_by(member)) {
                partition.release(run, context);
            }
        });
    }

    /// Releases a member's records without counting the delivery, which the stored counts do not include yet.
    pub fn release_member_uncounted(&mut self, member: &str) {
        self.checked(|partition| {
            for run in partition.window.take_where(|run| run.is_held_by(member)) {
                partition.change(Run { delivery_count: run.delivery_count - 1, ..run }, State::Available);
            }
        });
    }

    /// The records whose Archiving state the share coordinator has stored. Call it between two writes.
    pub fn dead_letters(&self) -> Vec<DeadLetters> {
        let letters = self.window.runs().filter_map(|run| match run.state {
            State::Archiving(cause) if run.is_written => {
                Some(DeadLetters { offsets: run.first..=run.last, delivery_count: run.delivery_count, cause })
            }
            _ => None,
        });
        letters.collect()
    }

    /// Archives records whose dead letters were written or abandoned.
    pub fn archive(&mut self, offsets: &RangeInclusive<i64>) {
        self.checked(|partition| {
            for run in partition.window.take(*offsets.start(), *offsets.end()) {
                match run.state {
                    State::Archiving(_) => partition.finish(&run, DeliveryState::Archived),
                    _ => partition.window.put(run),
                }
            }
        });
    }

    /// The records that are acquired, were delivered before, or are delayed.
    pub fn in_flight(&self, context: ShareContext<'_>) -> InFlight {
        let records = self.window.runs().filter(|run| run.delivery_count > 0).map(|run| Unfinished {
            first: run.first,
            last: run.last,
            state: match run.state {
                State::Available => DeliveryState::Available,
                State::Acquired(_) => DeliveryState::Acquired,
                State::Archiving(_) => DeliveryState::Archiving,
            },
            delivery_count: run.delivery_count,
            member: run.lock().map(|lock| Arc::clone(&lock.member)),
            lock_left_ms: run.lock().map_or(0, |lock| (lock.until_ms - context.now.timer_ms).max(0)),
        });
        // A leader that is still rescanning the log has no next due time.
        let is_none_due = self.delays.next_due_ms().is_some_and(|due_ms| due_ms > context.due_until_ms());
        let first_unfinished = self.window.runs().next().map_or(self.end, |run| run.first);
        InFlight {
            first_due_offset: if is_none_due { first_unfinished } else { self.start_offset() },
            records: records.collect(),
            delayed: self.delays.count(),
            next_due_ms: self.delays.next_due_ms(),
        }
    }

    /// Every change of the records' states goes through this, so that debug builds check its result.
    fn checked<T>(&mut self, change: impl FnOnce(&mut Self) -> T) -> T {
        if !cfg!(debug_assertions) {
            return change(self);
        }
        let start_before = self.start_offset();
        let end_before = self.end;
        let result = change(self);
        let start = self.start_offset();
        assert!(start >= start_before, "finished records from {start} on are unfinished again");
        assert!(self.end >= end_before, "the records from {} on would be scanned again", self.end);
        let last = self.window.last_offset();
        assert!(last.max(self.delays.first_offset()) < Some(self.end), "a record was not scanned");
        let count = self.window.count();
        assert!(
            last.map_or(count == 0, |last| (1..=last - start + 1).contains(&count)),
            "the window counts {count} records from {start} to {last:?}"
        );
        result
    }

    fn release(&mut self, run: Run, context: ShareContext<'_>) {
        if run.delivery_count >= context.settings.delivery_count_limit {
            self.archive_or_dead_letter(run, Cause::DeliveryLimit, context);
        } else {
            self.change(run, State::Available);
        }
    }

    fn archive_or_dead_letter(&mut self, run: Run, cause: Cause, context: ShareContext<'_>) {
        match context.settings.dead_letter_topic {
            Some(_) => self.change(run, State::Archiving(cause)),
            None => self.finish(&run, DeliveryState::Archived),
        }
    }

    fn change(&mut self, mut run: Run, state: State) {
        run.state = state;
        run.is_written = false;
        self.window.put(run);
        self.want_write();
    }

    fn finish(&mut self, run: &Run, state: DeliveryState) {
        let Run { first, last, delivery_count, .. } = *run;
        self.unwritten.finished.push(StateBatch { first, last, state, delivery_count });
        self.want_write();
    }
}
