//! A partition's log and this broker's role. One lock guards both, so that the role cannot change while the log is in
//! use.

use std::ops::{Deref, DerefMut};

use klamm_metadata::Mirror;
use klamm_storage::Log;
use klamm_types::{BrokerId, LeaderEpoch};
use parking_lot::MutexGuard;

use super::leader::{Leader, LogOffsets};
use super::partition::Partition;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Following {
    /// [`BrokerId::NONE`] if the partition has no leader.
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
}

#[derive(Debug)]
pub(super) enum Role {
    Leader(Leader),
    Follower(Following),
}

/// The state under a partition's lock.
#[derive(Debug)]
pub(super) struct PartitionState {
    pub(super) log: Log,
    pub(super) role: Role,
    /// As of the current leader epoch.
    pub(super) mirror: Option<Mirror>,
}

impl PartitionState {
    pub(super) fn offsets(&self) -> LogOffsets {
        offsets_of(&self.log)
    }

    /// The size of the ISR; `None` on a follower.
    pub(super) fn in_sync(&self) -> Option<usize> {
        match &self.role {
            Role::Leader(leader) => Some(leader.isr().len()),
            Role::Follower(_) => None,
        }
    }
}

pub(super) fn offsets_of(log: &Log) -> LogOffsets {
    LogOffsets {
        start: log.log_start_offset(),
        end: log.log_end_offset(),
        held: log.visible_end_offset(),
        high_watermark: log.high_watermark(),
    }
}

/// The guard of a partition's lock. On release it queues any flush that the log needs, so that no append path can
/// forget to.
pub(super) struct Locked<'a> {
    partition: &'a Partition,
    held: MutexGuard<'a, PartitionState>,
    /// The state was borrowed mutably.
    is_touched: bool,
}

impl<'a> Locked<'a> {
    pub(super) fn new(partition: &'a Partition, held: MutexGuard<'a, PartitionState>) -> Self {
        Self { partition, held, is_touched: false }
    }

    /// Closes the log's files if too many are open, without marking it as modified.
    pub(super) fn limit_open_files(&mut self) {
        self.held.log.limit_open_files();
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        if self.is_touched {
            self.partition.context().touch();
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
