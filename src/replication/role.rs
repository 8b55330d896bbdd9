//! A log with this broker's role for it, leader or follower. Both are behind one lock, so that the role cannot
//! change between two looks at the log.

use std::ops::{Deref, DerefMut};

use klamm_storage::Log;
use klamm_types::{BrokerId, LeaderEpoch};
use parking_lot::MutexGuard;

use super::leader::{Leader, LogOffsets};
use super::partition::Partition;

/// Whom a follower follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Following {
    /// The leader; [`BrokerId::NONE`] where there is none now.
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
}

/// What this broker is to a partition.
#[derive(Debug)]
pub(super) enum Role {
    Leader(Leader),
    Follower(Following),
}

/// What a partition's lock guards.
#[derive(Debug)]
pub(super) struct PartitionState {
    pub(super) log: Log,
    pub(super) role: Role,
}

impl PartitionState {
    pub(super) fn offsets(&self) -> LogOffsets {
        offsets_of(&self.log)
    }

    /// How many replicas are in sync, as the leader knows.
    pub(super) fn in_sync(&self) -> Option<usize> {
        match &self.role {
            Role::Leader(leader) => Some(leader.isr().len()),
            Role::Follower(_) => None,
        }
    }
}

/// The log's offsets in the terms of a leader.
pub(super) fn offsets_of(log: &Log) -> LogOffsets {
    LogOffsets {
        start: log.log_start_offset(),
        end: log.log_end_offset(),
        held: log.visible_end_offset(),
        high_watermark: log.high_watermark(),
    }
}

/// A partition's log and role, locked. When the lock is released, what the log owes the disk by then is asked for:
/// whoever appended, as leader or follower, does not have to think of it.
pub(super) struct Locked<'a> {
    partition: &'a Partition,
    held: MutexGuard<'a, PartitionState>,
    /// Somebody may have changed it, not only looked.
    is_touched: bool,
}

impl<'a> Locked<'a> {
    pub(super) fn new(partition: &'a Partition, held: MutexGuard<'a, PartitionState>) -> Self {
        Self { partition, held, is_touched: false }
    }

    /// Closes the log's files after a look where too many are open, which changes nothing of it.
    pub(super) fn spare_files(&mut self) {
        self.held.log.spare_files();
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        if self.is_touched {
            self.partition.surroundings().touch();
        }
        if self.held.log.take_flush_request() {
            self.partition.flush_soon();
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
        self.is_touched = true;
        &mut self.held
    }
}
