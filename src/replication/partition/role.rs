//! A partition's log and this broker's role. One lock guards both, so that the role cannot change while the log is in
//! use.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::Ordering;

use klamm_metadata::{ElectionHistory, Mirror, PartitionRegistration};
use klamm_storage::Log;
use klamm_types::{BrokerId, LeaderEpoch, Offset};
use klamm_workers::SyncScope;
use parking_lot::MutexGuard;

use super::Partition;
use crate::leader::{Leader, LogOffsets};
use crate::state_limits::PRODUCER_BYTES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Following {
    /// [`BrokerId::NONE`] if the partition has no leader.
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
}

#[derive(Debug)]
pub(crate) enum Role {
    Leader(Leader),
    Follower(Following),
}

/// The state under a partition's lock.
#[derive(Debug)]
pub(crate) struct PartitionState {
    pub(crate) log: Log,
    pub(crate) role: Role,
    /// As of the current leader epoch.
    pub(crate) mirror: Option<Mirror>,
    /// As of the current leader epoch.
    pub(crate) missed_elections: ElectionHistory,
    /// Set while an elected replica waits for the tier. It has no leader until then.
    pub(crate) election: Option<Box<PartitionRegistration>>,
}

impl PartitionState {
    pub(crate) fn offsets(&self) -> LogOffsets {
        offsets_of(&self.log)
    }

    fn epoch(&self) -> LeaderEpoch {
        match &self.role {
            Role::Leader(leader) => leader.epoch(),
            Role::Follower(following) => following.epoch,
        }
    }

    fn snapshot(&self) -> Snapshot {
        let partition_epoch = match &self.role {
            Role::Leader(leader) => Some(leader.partition_epoch()),
            Role::Follower(_) => None,
        };
        let is_copying = self.mirror_state().is_copying();
        let is_elected = self.election.is_some();
        Snapshot { epoch: self.epoch(), partition_epoch, is_copying, is_elected, offsets: self.offsets() }
    }

    /// The size of the ISR; `None` on a follower.
    pub(crate) fn in_sync(&self) -> Option<usize> {
        match &self.role {
            Role::Leader(leader) => Some(leader.isr().len()),
            Role::Follower(_) => None,
        }
    }
}

pub(crate) fn offsets_of(log: &Log) -> LogOffsets {
    LogOffsets {
        start: log.log_start_offset(),
        end: log.log_end_offset(),
        held: log.visible_end_offset(),
        high_watermark: log.high_watermark(),
    }
}

/// What the response to a fetch at the end of the log depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FetchOffsets {
    pub(super) is_leader: bool,
    pub(super) start: Offset,
    pub(super) last_stable: Offset,
    pub(super) high_watermark: Offset,
    pub(super) end: Offset,
}

impl FetchOffsets {
    pub(super) fn of(state: &PartitionState) -> Self {
        Self {
            is_leader: matches!(state.role, Role::Leader(_)),
            start: state.log.log_start_offset(),
            last_stable: state.log.last_stable_offset(),
            high_watermark: state.log.high_watermark(),
            end: state.log.log_end_offset(),
        }
    }
}

/// What debug builds compare before and after a change.
#[derive(Debug)]
struct Snapshot {
    epoch: LeaderEpoch,
    /// `None` on a follower.
    partition_epoch: Option<i32>,
    is_copying: bool,
    is_elected: bool,
    offsets: LogOffsets,
}

impl Snapshot {
    fn may_follow(&self, before: &Self) -> bool {
        if self.epoch != before.epoch {
            return self.epoch > before.epoch;
        }
        // The role changes only with the leader epoch. A follower may truncate; a leader takes nothing back.
        let Some(partition_epoch) = before.partition_epoch else {
            return self.partition_epoch.is_none() || before.is_elected;
        };
        // The exception is a leader without a record, which finds that the tier has some.
        if self.is_elected && before.offsets.end == Offset::ZERO {
            return true;
        }
        let has_kept_offsets = self.offsets.start >= before.offsets.start
            && self.offsets.high_watermark >= before.offsets.high_watermark
            && self.offsets.end >= before.offsets.end;
        // An empty copy that starts inside its first batch restarts at that batch's base offset.
        let may_restart = before.is_copying && before.offsets.start == before.offsets.end;
        self.partition_epoch >= Some(partition_epoch) && (has_kept_offsets || may_restart)
    }
}

/// The guard of a partition's lock. On release it tells the fetch sessions of a change, queues any flush that the log
/// needs, and closes its files if too many are open, so that no path can forget to.
pub(crate) struct Locked<'a> {
    partition: &'a Partition,
    held: MutexGuard<'a, PartitionState>,
    /// Set when the state is first borrowed mutably.
    offsets_before: Option<FetchOffsets>,
    producers_before: usize,
    /// The state before that, in debug builds.
    before: Option<Snapshot>,
    _no_syncs: SyncScope,
    /// Dropped after `held`.
    _release: Release<'a>,
}

/// Wakes the fetches that have skipped the partition while it was locked.
struct Release<'a>(&'a Partition);

impl Drop for Release<'_> {
    fn drop(&mut self) {
        if self.0.was_busy.swap(false, Ordering::AcqRel) {
            self.0.notify_visible();
            self.0.replication.notify_bytes(usize::MAX);
        }
    }
}

impl<'a> Locked<'a> {
    pub(crate) fn new(partition: &'a Partition, held: MutexGuard<'a, PartitionState>) -> Self {
        Self {
            partition,
            held,
            offsets_before: None,
            producers_before: 0,
            before: None,
            _no_syncs: SyncScope::of_partition_lock(),
            _release: Release(partition),
        }
    }

    fn mark_sessions(&self, before: FetchOffsets) {
        let after = FetchOffsets::of(&self.held);
        if after == before {
            return;
        }
        *self.partition.fetch_offsets.lock() = after;
        self.partition.replication.mark_changed();
        let is_only_appended = after.end > before.end && after == FetchOffsets { end: after.end, ..before };
        if !is_only_appended {
            self.partition.waiters.mark_changed();
        }
    }

    /// Every change of a partition ends here.
    fn check_change(&self, before: &Snapshot) {
        let id = self.partition.id();
        let after = self.held.snapshot();
        debug_assert!(after.may_follow(before), "{id} went from {before:?} to {after:?}");
        debug_assert_eq!(after.epoch, self.partition.leader_epoch(), "the leader epoch of {id}");
        debug_assert!(after.offsets.high_watermark <= after.offsets.end, "{id}: {after:?}");
        if let Role::Follower(following) = self.held.role {
            debug_assert_ne!(following.leader, self.partition.context().node(), "{id} follows itself");
        }
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        if let Some(before) = self.before.as_ref().filter(|_| cfg!(debug_assertions)) {
            self.check_change(before);
        }
        if let Some(before) = self.offsets_before {
            self.partition.context().touch();
            self.partition.fits_journal.store(self.held.log.fits_journal(), Ordering::Relaxed);
            self.mark_sessions(before);
            let added = self.held.log.producer_count().saturating_sub(self.producers_before);
            if added > 0 {
                self.partition.context().state_limits().note_growth(added * PRODUCER_BYTES);
            }
        }
        self.held.log.limit_open_files();
        if let Some(kind) = self.held.log.take_flush_request() {
            self.partition.request_flush(kind);
        }
    }
}

impl Deref for Locked<'_> {
    type Target = PartitionState;

    fn deref(&self) -> &PartitionState {
        &self.held
    }
}

impl DerefMut for Locked<'_> {
    fn deref_mut(&mut self) -> &mut PartitionState {
        if self.offsets_before.is_none() {
            self.offsets_before = Some(FetchOffsets::of(&self.held));
            self.producers_before = self.held.log.producer_count();
            self.before = cfg!(debug_assertions).then(|| self.held.snapshot());
        }
        &mut self.held
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::Offset;

    use super::*;

    fn snapshot(epoch: i32, partition_epoch: Option<i32>, end: i64) -> Snapshot {
        let end = Offset(end);
        let offsets = LogOffsets { start: Offset::ZERO, end, held: end, high_watermark: end };
        Snapshot { epoch: LeaderEpoch(epoch), partition_epoch, is_copying: false, is_elected: false, offsets }
    }

    #[test]
    fn a_leader_truncates_or_resigns_only_in_a_later_epoch() {
        let leader = snapshot(3, Some(7), 10);
        for allowed in [snapshot(3, Some(8), 11), snapshot(4, None, 5)] {
            assert!(allowed.may_follow(&leader), "{allowed:?}");
        }
        for wrong in
            [snapshot(3, Some(7), 9), snapshot(3, Some(6), 10), snapshot(3, None, 10), snapshot(2, None, 10)]
        {
            assert!(!wrong.may_follow(&leader), "{wrong:?}");
        }
        assert!(snapshot(3, None, 5).may_follow(&snapshot(3, None, 10)));
    }
}
