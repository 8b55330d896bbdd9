//! The invariants of a share group, which debug builds check for each new record. They restrict the change and not the
//! state, because a replayed log may lack records.

use super::ShareGroup;
use crate::records::GroupRecord;

impl ShareGroup {
    /// Call before `record` is applied.
    pub(crate) fn check_change(&self, record: &GroupRecord) {
        let id = &self.id;
        match record {
            GroupRecord::ShareGroupMetadata(_, Some(value)) => {
                debug_assert!(value.epoch >= self.group_epoch, "the epoch of {id} decreases");
            }
            GroupRecord::ShareGroupMetadata(_, None) => {
                debug_assert!(
                    self.members.is_empty() && self.topics.is_empty(),
                    "{id} is deleted with members"
                );
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, Some(value)) => {
                debug_assert_eq!(value.assignment_epoch, self.group_epoch, "the assignment epoch of {id}");
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, Some(_)) => {
                debug_assert!(self.members.contains_key(&key.member_id), "{id} assigns to {}", key.member_id);
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, Some(value)) => debug_assert!(
                value.member_epoch <= self.assignment_epoch,
                "{} is ahead of the target assignment",
                key.member_id
            ),
            GroupRecord::ShareGroupMemberMetadata(key, None) => debug_assert!(
                !self.targets.contains_key(&key.member_id),
                "{} is removed before its target",
                key.member_id
            ),
            _ => {}
        }
    }
}
