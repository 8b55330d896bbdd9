//! Tracks a member's acquisition locks, and the acknowledgements and renewals that are due for them.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_types::{BrokerId, Uuid};

/// A topic's id and a partition's number.
pub type PartitionId = (Uuid, i32);

/// An inclusive range of offsets in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetRange {
    pub partition: PartitionId,
    pub first: i64,
    pub last: i64,
}

/// The acknowledge types of the share protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    Accept = 1,
    /// Redeliver the record.
    Release = 2,
    /// Do not redeliver the record; it goes to the dead-letter topic, if any.
    Reject = 3,
    /// Extend the lock. The consumer sends this automatically.
    Renew = 4,
}

#[derive(Debug, Clone, Copy)]
struct Lock {
    last: i64,
    leader: BrokerId,
    /// [`AcknowledgeType::Renew`] until the caller acknowledges the records.
    pending_ack: AcknowledgeType,
    /// When `pending_ack` should be sent.
    due: Duration,
    /// It was in a rejected request, possibly because of another lock.
    is_suspect: bool,
}

/// Locks by partition and first offset. No two overlap.
#[derive(Debug, Default)]
pub(super) struct Locks(BTreeMap<(PartitionId, i64), Lock>);

/// Accepts and rejects that no leader has confirmed, keyed by partition and first offset, with the last offset. If such
/// a record is redelivered, its acknowledgement is repeated instead of processing it again.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed(BTreeMap<(PartitionId, i64), (i64, AcknowledgeType)>);

impl Unconfirmed {
    pub(super) fn add(&mut self, span: OffsetRange, verdict: AcknowledgeType) {
        if matches!(verdict, AcknowledgeType::Accept | AcknowledgeType::Reject) {
            self.0.insert((span.partition, span.first), (span.last, verdict));
        }
    }

    /// The unconfirmed acknowledgement of a single record.
    pub(super) fn of(&self, record: OffsetRange) -> Option<AcknowledgeType> {
        let before = (record.partition, i64::MIN)..=(record.partition, record.first);
        let (_, &(last, verdict)) = self.0.range(before).next_back()?;
        (last >= record.last).then_some(verdict)
    }
}

impl OffsetRange {
    pub fn count(&self) -> u64 {
        self.last.abs_diff(self.first).saturating_add(1)
    }
}

impl Locks {
    /// Adds a lock, replacing any older lock on these offsets.
    pub(super) fn acquire(&mut self, span: OffsetRange, leader: BrokerId, renew_at: Duration) {
        self.retain(span, &mut |_| false);
        let lock = Lock {
            last: span.last,
            leader,
            pending_ack: AcknowledgeType::Renew,
            due: renew_at,
            is_suspect: false,
        };
        self.0.insert((span.partition, span.first), lock);
    }

    /// Records an acknowledgement. Returns false if none of the offsets is still locked.
    pub(super) fn decide(&mut self, span: OffsetRange, verdict: AcknowledgeType) -> bool {
        let mut is_locked = false;
        self.retain(span, &mut |lock| {
            lock.pending_ack = verdict;
            lock.due = Duration::ZERO;
            is_locked = true;
            true
        });
        is_locked
    }

    /// Releases all unacknowledged records.
    pub(super) fn release_rest(&mut self) {
        for lock in self.0.values_mut().filter(|lock| lock.pending_ack == AcknowledgeType::Renew) {
            lock.pending_ack = AcknowledgeType::Release;
            lock.due = Duration::ZERO;
        }
    }

    /// The acknowledgements due for `leader`, in offset order. A leader applies a partition's acknowledgements
    /// atomically, so a suspect one is sent alone.
    pub(super) fn due(&self, leader: BrokerId, now: Duration) -> Vec<(OffsetRange, AcknowledgeType)> {
        let mut due = Vec::new();
        for (&(partition, first), lock) in &self.0 {
            if lock.leader == leader && lock.due <= now {
                let one = (OffsetRange { partition, first, last: lock.last }, lock.pending_ack);
                if lock.is_suspect {
                    return vec![one];
                }
                due.push(one);
            }
        }
        due
    }

    /// Whether the caller is still processing records from `leader`.
    pub(super) fn has_unacknowledged(&self, leader: BrokerId) -> bool {
        self.0.values().any(|lock| lock.leader == leader && lock.pending_ack == AcknowledgeType::Renew)
    }

    /// Whether any acknowledgement other than a renewal is unconfirmed.
    pub(super) fn has_verdicts(&self) -> bool {
        self.0.values().any(|lock| lock.pending_ack != AcknowledgeType::Renew)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Schedules `kind` to be sent again at `due`, unless another acknowledgement has replaced it.
    pub(super) fn repeat(
        &mut self,
        span: OffsetRange,
        kind: AcknowledgeType,
        due: Duration,
        is_suspect: bool,
    ) {
        self.retain(span, &mut |lock| {
            lock.is_suspect = is_suspect;
            if lock.pending_ack == kind {
                lock.due = due;
            }
            true
        });
    }

    /// Removes the locks from `leader` on these offsets.
    pub(super) fn remove(&mut self, span: OffsetRange, leader: BrokerId) {
        self.retain(span, &mut |lock| lock.leader != leader);
    }

    /// Removes all locks from `leader`. Returns the number of records whose accept or reject was not confirmed.
    pub(super) fn lose(&mut self, leader: BrokerId, unconfirmed: &mut Unconfirmed) -> u64 {
        let mut unconfirmed_count = 0;
        self.0.retain(|&(partition, first), lock| {
            if lock.leader == leader
                && matches!(lock.pending_ack, AcknowledgeType::Accept | AcknowledgeType::Reject)
            {
                let span = OffsetRange { partition, first, last: lock.last };
                unconfirmed_count += span.count();
                unconfirmed.add(span, lock.pending_ack);
            }
            lock.leader != leader
        });
        unconfirmed_count
    }

    /// Applies `keep` to the locks on exactly these offsets, splitting locks at the boundaries.
    fn retain(&mut self, span: OffsetRange, keep: &mut dyn FnMut(&mut Lock) -> bool) {
        self.split(span.partition, span.first);
        self.split(span.partition, span.last.saturating_add(1));
        let within = self.0.range_mut((span.partition, span.first)..=(span.partition, span.last));
        let gone: Vec<_> = within.filter_map(|(key, lock)| (!keep(lock)).then_some(*key)).collect();
        for key in gone {
            self.0.remove(&key);
        }
    }

    /// Splits the lock that spans `offset`, if any.
    fn split(&mut self, partition: PartitionId, offset: i64) {
        let before = self.0.range_mut((partition, i64::MIN)..(partition, offset)).next_back();
        if let Some((_, lock)) = before.filter(|(_, lock)| lock.last >= offset) {
            let rest = *lock;
            lock.last = offset - 1;
            self.0.insert((partition, offset), rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::AcknowledgeType::{Accept, Renew};
    use super::*;

    const LEADER: BrokerId = BrokerId(1);
    const NOW: Duration = Duration::ZERO;
    const LATER: Duration = Duration::from_secs(10);

    fn span(first: i64, last: i64) -> OffsetRange {
        OffsetRange { partition: PartitionId::default(), first, last }
    }

    fn ten() -> Locks {
        let mut locks = Locks::default();
        locks.acquire(span(0, 9), LEADER, LATER);
        locks
    }

    #[test]
    fn a_verdict_is_due_at_once_and_its_neighbours_are_renewed_later() {
        let mut locks = ten();
        assert!(locks.decide(span(4, 4), Accept) && !locks.decide(span(10, 10), Accept));
        assert_eq!(locks.due(LEADER, NOW), [(span(4, 4), Accept)]);
        assert_eq!(
            locks.due(LEADER, LATER),
            [(span(0, 3), Renew), (span(4, 4), Accept), (span(5, 9), Renew)]
        );
    }

    #[test]
    fn the_response_to_a_renewal_delays_no_acknowledgement() {
        let mut locks = ten();
        locks.decide(span(4, 4), Accept);
        locks.repeat(span(0, 9), Renew, LATER * 2, false);
        assert_eq!(locks.due(LEADER, LATER), [(span(4, 4), Accept)]);
    }

    #[test]
    fn acknowledgements_rejected_together_are_resent_one_by_one() {
        let mut locks = ten();
        for offset in [2, 5] {
            locks.decide(span(offset, offset), Accept);
            locks.repeat(span(offset, offset), Accept, NOW, true);
        }
        assert_eq!(locks.due(LEADER, LATER), [(span(2, 2), Accept)]);
        locks.remove(span(2, 2), LEADER);
        assert_eq!(locks.due(LEADER, LATER), [(span(5, 5), Accept)]);
    }

    #[test]
    fn a_lock_of_the_new_leader_outlives_the_old_leader() {
        let mut locks = ten();
        locks.acquire(span(8, 11), BrokerId(2), LATER);
        locks.decide(span(0, 11), Accept);
        let mut unconfirmed = Unconfirmed::default();
        assert_eq!(locks.lose(LEADER, &mut unconfirmed), 8);
        assert_eq!([7, 8].map(|offset| unconfirmed.of(span(offset, offset))), [Some(Accept), None]);
        assert_eq!(locks.due(BrokerId(2), NOW), [(span(8, 11), Accept)]);
    }
}
