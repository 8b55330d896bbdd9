//! A shard's timers: one deadline per key, ordered by time. The caller supplies the clock.

use std::collections::{BTreeSet, HashMap};

use klamm_protocol::Str;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// Classic group: the join phase ends with the members that have rejoined.
    Join,
    /// Classic group: members that have not sent SyncGroup are removed.
    Sync,
    /// A member's session timeout, or a pending member's deadline to join.
    Session(Str),
    /// Consumer or streams group: a member has not revoked its assignment within its rebalance timeout.
    Rebalance(Str),
    /// Consumer group: a classic member was told to rejoin and has not.
    Rejoin(Str),
    /// Consumer group: a classic member has joined but not sent SyncGroup.
    Resync(Str),
    /// Consumer group: the regex subscriptions are due to be resolved.
    RegexRefresh,
    /// Share group: the state task has timed out.
    StateTask,
    /// Streams group: the first assignment has waited long enough for more members.
    InitialDelay,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimerKey {
    pub group_id: Str,
    pub timer: Timer,
}

/// All timers of a shard. Deadlines are in the milliseconds of [`super::Now::timer_ms`].
#[derive(Debug, Default)]
pub struct Timers {
    deadlines: HashMap<TimerKey, i64>,
    queue: BTreeSet<(i64, TimerKey)>,
}

impl Timers {
    /// Replaces any previous deadline of the timer.
    pub fn set(&mut self, group_id: &Str, timer: Timer, at_ms: i64) {
        let key = TimerKey { group_id: group_id.clone(), timer };
        if let Some(before_ms) = self.deadlines.insert(key.clone(), at_ms) {
            if before_ms == at_ms {
                return;
            }
            let mut entry = (before_ms, key);
            self.queue.remove(&entry);
            entry.0 = at_ms;
            self.queue.insert(entry);
        } else {
            self.queue.insert((at_ms, key));
        }
    }

    pub fn cancel(&mut self, group_id: &Str, timer: Timer) {
        let key = TimerKey { group_id: group_id.clone(), timer };
        if let Some(at_ms) = self.deadlines.remove(&key) {
            self.queue.remove(&(at_ms, key));
        }
    }

    pub fn deadline_ms(&self, group_id: &Str, timer: Timer) -> Option<i64> {
        self.deadlines.get(&TimerKey { group_id: group_id.clone(), timer }).copied()
    }

    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.queue.first().map(|(at_ms, _)| *at_ms)
    }

    pub fn pop_due(&mut self, now_ms: i64) -> Option<TimerKey> {
        if self.next_deadline_ms()? > now_ms {
            return None;
        }
        let (_, key) = self.queue.pop_first()?;
        self.deadlines.remove(&key);
        Some(key)
    }

    pub fn len(&self) -> usize {
        self.deadlines.len()
    }

    pub fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_is_due_once_at_its_last_deadline() {
        let mut timers = Timers::default();
        let group = Str::from("g");
        timers.set(&group, Timer::Join, 10);
        timers.set(&group, Timer::Session("m".into()), 5);
        timers.set(&group, Timer::Join, 3);
        timers.set(&group, Timer::Sync, 4);
        timers.cancel(&group, Timer::Sync);
        assert_eq!(timers.next_deadline_ms(), Some(3));
        assert_eq!(timers.pop_due(2), None);
        assert_eq!(timers.pop_due(3).unwrap().timer, Timer::Join);
        assert_eq!(timers.pop_due(3), None);
        assert_eq!(timers.pop_due(100).unwrap().timer, Timer::Session("m".into()));
        assert!(timers.is_empty() && timers.next_deadline_ms().is_none());
    }
}
