//! The invariants of a streams group, which debug builds check for each new record. They restrict the change and not
//! the state, because a replayed log may lack records.

use klamm_protocol::Str;

use super::member::Progress;
use super::tasks::Role;
use super::{StreamsGroup, records};
use crate::records::GroupRecord;

impl StreamsGroup {
    /// Call before `record` is applied.
    pub(crate) fn check_change(&self, record: &GroupRecord) {
        let id = &self.id;
        match record {
            GroupRecord::StreamsGroupMetadata(_, Some(value)) => {
                debug_assert!(value.epoch >= self.metadata.epoch, "the epoch of {id} decreases");
            }
            GroupRecord::StreamsGroupMetadata(_, None) => {
                debug_assert!(self.is_empty() && self.holders.is_empty(), "{id} is deleted with members");
            }
            GroupRecord::StreamsGroupTargetAssignmentMetadata(_, Some(value)) => {
                debug_assert!(
                    value.assignment_epoch <= self.metadata.epoch,
                    "{id} is behind its target assignment"
                );
            }
            GroupRecord::StreamsGroupMemberMetadata(key, value) => {
                let id = &key.member_id;
                let instance_id = value.as_ref().and_then(|value| value.instance_id.as_ref());
                let holder = instance_id.and_then(|instance_id| self.static_members.get(instance_id));
                debug_assert!(
                    holder.is_none_or(|holder| holder == id),
                    "{id} takes the instance id of {holder:?}"
                );
                debug_assert!(
                    value.is_some() || !self.targets.contains_key(id),
                    "{id} is removed before its target"
                );
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(value)) => {
                self.check_progress(&key.member_id, &records::read_progress(value));
            }
            _ => {}
        }
    }

    fn check_progress(&self, id: &Str, after: &Progress) {
        let before = self.members.get(id).map(|member| &member.progress);
        for (_, task, _) in after.assigned.iter().filter(|(role, ..)| *role == Role::Active) {
            let was_own = before.is_some_and(|before| {
                before.assigned.contains(Role::Active, task)
                    || before.pending_revocation.contains(Role::Active, task)
            });
            let is_active =
                self.holders.get(task).into_iter().flatten().any(|(role, _)| *role == Role::Active);
            debug_assert!(was_own || !is_active, "{id} gets {task:?} before its owner has revoked it");
            debug_assert!(
                !after.pending_revocation.contains(Role::Active, task),
                "{id} keeps and revokes {task:?}"
            );
        }
    }
}
