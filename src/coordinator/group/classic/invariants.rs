//! The invariants of a classic group, which debug builds check.

use super::{ClassicGroup, ClassicState};

impl ClassicGroup {
    /// After each request and timer. It takes no longer in a large group.
    pub(crate) fn check(&self) {
        let Self { id, state, members, .. } = self;
        let has_generation = matches!(state, ClassicState::CompletingRebalance | ClassicState::Stable);
        debug_assert!(*state != ClassicState::Empty || members.is_empty(), "{id} is Empty with members");
        debug_assert!(!has_generation || !members.is_empty(), "{id} is {state:?} without members");
        debug_assert!(
            *state != ClassicState::CompletingRebalance
                || self.leader.as_ref().is_some_and(|leader| members.contains_key(leader)),
            "{id} waits for the assignment of {:?}, which is not a member",
            self.leader
        );
        debug_assert!(
            self.initial_delay.is_none() || *state == ClassicState::PreparingRebalance,
            "{id} is {state:?} during its initial delay"
        );
        debug_assert!(
            self.pending_sync.is_empty() || has_generation,
            "{id} is {state:?} and waits for SyncGroup"
        );
        debug_assert!(
            self.pending_sync.len().max(self.static_members.len()) <= members.len(),
            "{id} still counts a member that has left"
        );
    }

    /// After a phase of a rebalance, which has visited every member anyway.
    pub(super) fn check_none_pending(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        for (id, member) in &self.members {
            assert!(member.waiting_join.is_none() && member.waiting_sync.is_none(), "{id} got no response");
            assert!(*id == member.id && !self.pending_members.contains(id), "{id} is in the group twice");
            if let Some(instance_id) = &member.instance_id {
                assert_eq!(self.static_members.get(instance_id), Some(id), "the holder of {instance_id}");
            }
        }
    }
}
