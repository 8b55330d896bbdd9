//! The unfinished records of a share partition, as runs of offsets that are in the same state.

use std::collections::BTreeMap;
use std::sync::Arc;

/// Why a record is archived as a dead letter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    Rejected,
    DeliveryLimit,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Lock {
    pub member: Arc<str>,
    /// On the monotonic clock.
    pub until_ms: i64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum State {
    Available,
    Acquired(Lock),
    Archiving(Cause),
}

#[derive(Clone, Debug)]
pub(super) struct Run {
    pub first: i64,
    pub last: i64,
    pub state: State,
    /// Includes the delivery in flight.
    pub delivery_count: i16,
    /// A write has sent the run's current state to the share coordinator.
    pub is_written: bool,
}

impl Run {
    /// Records that were never delivered.
    pub(super) fn fresh(first: i64, last: i64) -> Self {
        Self { first, last, state: State::Available, delivery_count: 0, is_written: false }
    }

    pub(super) fn count(&self) -> i64 {
        self.last - self.first + 1
    }

    pub(super) fn lock(&self) -> Option<&Lock> {
        if let State::Acquired(lock) = &self.state { Some(lock) } else { None }
    }

    pub(super) fn is_held_by(&self, member: &str) -> bool {
        self.lock().is_some_and(|lock| &*lock.member == member)
    }

    fn is_continued_by(&self, next: &Self) -> bool {
        self.last + 1 == next.first
            && (&self.state, self.delivery_count, self.is_written)
                == (&next.state, next.delivery_count, next.is_written)
    }
}

/// Runs that do not overlap.
#[derive(Debug, Default)]
pub(super) struct Window {
    /// Keyed by last offset, so that the run of an offset is the first at or after it.
    runs: BTreeMap<i64, Run>,
    count: i64,
}

impl Window {
    /// The number of records.
    pub(super) fn count(&self) -> i64 {
        self.count
    }

    pub(super) fn last_offset(&self) -> Option<i64> {
        self.runs.last_key_value().map(|(last, _)| *last)
    }

    /// In the order of offsets.
    pub(super) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.values()
    }

    /// The caller must not change the offsets.
    pub(super) fn runs_mut(&mut self) -> impl Iterator<Item = &mut Run> {
        self.runs.values_mut()
    }

    /// The runs that overlap these offsets.
    pub(super) fn within(&self, first: i64, last: i64) -> impl Iterator<Item = &Run> {
        self.runs.range(first..).map(|(_, run)| run).take_while(move |run| run.first <= last)
    }

    /// The available runs that end at or after `offset`.
    pub(super) fn available_from(&self, offset: i64) -> impl Iterator<Item = &Run> {
        self.within(offset, i64::MAX).filter(|run| run.state == State::Available)
    }

    /// The run must not overlap an existing one.
    pub(super) fn put(&mut self, mut run: Run) {
        debug_assert!(run.first <= run.last, "{run:?} is empty");
        debug_assert!(self.within(run.first, run.last).next().is_none(), "{run:?} is in the window already");
        self.count += run.count();
        let before = run.first - 1;
        if let Some(joined) = self.runs.get(&before).filter(|before| before.is_continued_by(&run)) {
            run.first = joined.first;
            self.runs.remove(&before);
        }
        self.runs.insert(run.last, run);
    }

    /// Removes exactly these offsets, splitting runs as needed.
    pub(super) fn take(&mut self, first: i64, last: i64) -> Vec<Run> {
        if first > last {
            return Vec::new();
        }
        self.split_after(first - 1);
        self.split_after(last);
        let keys: Vec<i64> = self.within(first, last).map(|run| run.last).collect();
        self.remove(&keys)
    }

    /// Removes whole runs.
    pub(super) fn take_where(&mut self, is_chosen: impl Fn(&Run) -> bool) -> Vec<Run> {
        let keys: Vec<i64> = self.runs().filter(|run| is_chosen(run)).map(|run| run.last).collect();
        self.remove(&keys)
    }

    fn remove(&mut self, keys: &[i64]) -> Vec<Run> {
        let runs: Vec<Run> = keys.iter().filter_map(|key| self.runs.remove(key)).collect();
        self.count -= runs.iter().map(Run::count).sum::<i64>();
        runs
    }

    fn split_after(&mut self, offset: i64) {
        if let Some((_, run)) = self.runs.range_mut(offset..).next()
            && (run.first..run.last).contains(&offset)
        {
            let front = Run { last: offset, ..run.clone() };
            run.first = offset + 1;
            self.runs.insert(offset, front);
        }
    }
}
