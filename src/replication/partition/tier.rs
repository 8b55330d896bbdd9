//! A replica of a tiered partition that lacks records of the tier: a new follower, or an unclean leader.
//!
//! Records in the tier were committed, and may have no other copy. So a replica that an unclean election has chosen does not
//! lead before it has compared its log with the tier.

use klamm_metadata::{LeaderRecoveryState, PartitionRegistration};
use klamm_storage::RemotePart;
use klamm_types::{BrokerId, LeaderEpoch, Offset};

use super::role::{Following, PartitionState, Role};
use super::{Partition, PartitionError};

impl PartitionState {
    /// The only replica is elected this way after every crash, and then has all that it had synced and uploaded.
    pub(super) fn must_compare_with_tier(&self, registration: &PartitionRegistration) -> bool {
        self.log.is_tiered()
            && registration.leader_recovery_state == LeaderRecoveryState::Recovering
            && (registration.assignment().is_replicated() || self.log.log_end_offset().0 == 0)
    }
}

impl Partition {
    /// Tells apart the topics that restores have created with one ID.
    pub fn created_at(&self) -> i64 {
        self.lock().mirror.as_ref().map_or(0, |mirror| mirror.created_at)
    }

    /// Whether it is elected, and waits for [`Partition::assume_leadership`].
    pub fn awaits_tier(&self) -> bool {
        self.lock().election.is_some()
    }

    /// Makes a leader that has never had a record [await the tier](Partition::awaits_tier). Returns whether it is such a leader.
    pub fn await_tier_if_empty(&self, registration: &PartitionRegistration) -> bool {
        let mut locked = self.lock();
        let is_empty = matches!(locked.role, Role::Leader(_))
            && self.leader_epoch() == registration.epoch()
            && locked.log.log_end_offset() == Offset::ZERO;
        if is_empty {
            locked.role = Role::Follower(Following { leader: BrokerId::NONE, epoch: registration.epoch() });
            locked.election = Some(Box::new(registration.clone()));
        }
        is_empty
    }

    /// Lets a replica that [awaits the tier](Partition::awaits_tier) in `epoch` lead.
    pub fn assume_leadership(&self, epoch: LeaderEpoch) {
        let mut locked = self.lock();
        if let Some(registration) = locked.election.take_if(|it| it.epoch() == epoch) {
            self.make_leader(&mut locked, &registration);
            self.maybe_increment_high_watermark(&mut locked);
            drop(locked);
            self.notify_all();
        }
    }

    /// Empties the log, and continues it after `remote`. Does nothing if the replica leads, the leader epoch has changed, or
    /// the topic is no longer tiered.
    pub fn restart_after(&self, epoch: LeaderEpoch, remote: &RemotePart) -> Result<(), PartitionError> {
        let _no_flush = self.flushing.lock();
        let mut locked = self.lock_in_epoch(epoch.0)?;
        if matches!(locked.role, Role::Follower(_)) && locked.log.is_tiered() {
            locked.log.restart_after(remote, self.context.clock().now_ms())?;
        }
        Ok(())
    }
}
