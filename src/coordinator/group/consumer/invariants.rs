//! The invariants of a consumer group, which debug builds check for each new record. They restrict the change and not
//! the state, because a replayed log may lack records.

use std::collections::HashMap;

use klamm_protocol::Str;
use klamm_protocol::messages::consumer_group_current_member_assignment_value::ConsumerGroupCurrentMemberAssignmentValue;

use super::ConsumerGroup;
use super::owned::AssignedPartitions;
use crate::group::Group;
use crate::records::GroupRecord;

impl ConsumerGroup {
    /// Call before `record` is applied.
    pub(crate) fn check_change(groups: &HashMap<Str, Group>, record: &GroupRecord) {
        let find =
            |id: &Str| if let Some(Group::Consumer(group)) = groups.get(id) { Some(group) } else { None };
        match record {
            GroupRecord::ConsumerGroupMetadata(key, value) => {
                let Some(group) = find(&key.group_id) else { return };
                match value {
                    // A new group is at 1, and an upgrade may bring generation 0.
                    Some(value) => debug_assert!(
                        value.epoch >= group.group_epoch || group.group_epoch == 1,
                        "the epoch of {} decreases",
                        group.id
                    ),
                    None => debug_assert!(group.is_empty(), "{} is deleted with members", group.id),
                }
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, Some(value)) => debug_assert!(
                find(&key.group_id).is_some_and(|group| group.group_epoch == value.assignment_epoch),
                "the target assignment of {} is not for its epoch",
                key.group_id
            ),
            GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
                let Some(group) = find(&key.group_id) else { return };
                let id = &key.member_id;
                let instance_id = value.as_ref().and_then(|value| value.instance_id.as_ref());
                let holder = instance_id.and_then(|instance_id| group.static_members.get(instance_id));
                debug_assert!(
                    holder.is_none_or(|holder| holder == id),
                    "{id} takes the instance id of {holder:?}"
                );
                debug_assert!(
                    value.is_some() || group.target(id).is_none(),
                    "{id} is removed before its target"
                );
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, Some(value)) => {
                if let Some(group) = find(&key.group_id) {
                    group.check_assignment(&key.member_id, value);
                }
            }
            _ => {}
        }
    }

    fn check_assignment(&self, id: &Str, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        let before = self.members.get(id);
        debug_assert!(
            value.member_epoch <= self.assignment_epoch
                || before.is_some_and(|it| it.epoch == value.member_epoch),
            "{id} is ahead of the target assignment"
        );
        let revoking = AssignedPartitions::from_record(&value.partitions_pending_revocation, 0);
        for (topic, partition, _) in AssignedPartitions::from_record(&value.assigned_partitions, 0).iter() {
            let was_own = before.is_some_and(|member| {
                member.assigned.contains(topic, partition)
                    || member.pending_revocation.contains(topic, partition)
            });
            debug_assert!(
                was_own || !self.is_owned(topic, partition),
                "{id} gets {topic}-{partition} before its owner has revoked it"
            );
            debug_assert!(!revoking.contains(topic, partition), "{id} keeps and revokes {topic}-{partition}");
        }
    }
}
