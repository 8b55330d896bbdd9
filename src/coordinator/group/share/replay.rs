//! Applies share group records to the state. A compacted log may contain them in any order, and tombstones for missing
//! entries.

use klamm_protocol::Str;
use klamm_protocol::messages::share_group_current_member_assignment_value::ShareGroupCurrentMemberAssignmentValue;
use klamm_protocol::messages::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use klamm_protocol::mirror::is_marked;

use super::{CurrentAssignment, MemberMetadata, PartitionMetadata, ShareGroup, records};
use crate::assignor::Partitions;
use crate::group::heartbeats::sorted;
use crate::group::{Group, State};
use crate::records::GroupRecord;
use crate::step::Step;

impl State {
    /// The first record creates the group; the tombstone of its epoch record removes it.
    pub(crate) fn apply_to_share_group(&mut self, group_id: &Str, is_tombstone: bool, record: &GroupRecord) {
        if !is_tombstone && !matches!(self.groups.get(group_id), Some(Group::Share(_))) {
            let id = group_id.detached();
            self.groups.insert(id.clone(), Group::Share(Box::new(ShareGroup::new(id))));
        }
        let Some(Group::Share(group)) = self.groups.get_mut(group_id) else { return };
        if matches!(record, GroupRecord::ShareGroupMetadata(_, None)) {
            self.deleted_share_epoch = self.deleted_share_epoch.max(group.group_epoch);
            self.groups.remove(group_id);
        } else {
            group.apply(record);
        }
    }
}

impl ShareGroup {
    /// Applies a record and queues it for the log.
    pub(super) fn write(&mut self, step: &mut Step<'_>, record: GroupRecord) {
        if cfg!(debug_assertions) {
            self.check_change(&record);
        }
        self.apply(&record);
        step.effects.records.push(record);
    }

    /// Writes the partition metadata if `change` modifies it.
    pub(super) fn update_partition_metadata(
        &mut self,
        step: &mut Step<'_>,
        change: impl FnOnce(&mut PartitionMetadata),
    ) {
        let mut partition_metadata = self.partition_metadata.clone();
        change(&mut partition_metadata);
        if partition_metadata != self.partition_metadata {
            self.write(step, records::partition_metadata(&self.id, Some(&partition_metadata)));
        }
    }

    /// The tombstones of an empty group, in the order that Kafka requires when it loads them.
    pub(crate) fn tombstones(&self) -> Vec<GroupRecord> {
        let id = &self.id;
        vec![
            records::target_epoch(id, None),
            records::partition_metadata(id, None),
            records::epoch(id, None, false),
        ]
    }

    fn apply(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::ShareGroupMetadata(_, Some(value)) => {
                self.group_epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
                self.is_mirrored = is_marked(&value.unknown_tags);
            }
            GroupRecord::ShareGroupMemberMetadata(key, value) => {
                self.apply_member_metadata(&key.member_id, value.as_ref());
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, value) => {
                (self.assignment_epoch, self.assignment_timestamp_ms) = value
                    .as_ref()
                    .map_or((-1, 0), |value| (value.assignment_epoch, value.assignment_timestamp));
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, None) => {
                self.targets.remove(&key.member_id);
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, Some(value)) => {
                let topics = value.topic_partitions.iter().map(|topic| (topic.topic_id, &topic.partitions));
                self.targets.insert(key.member_id.detached(), Partitions::of_topics(topics));
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, value) => {
                self.apply_current_assignment_record(&key.member_id, value.as_ref());
            }
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                self.partition_metadata =
                    value.as_ref().map(PartitionMetadata::from_value).unwrap_or_default();
            }
            _ => {}
        }
    }

    fn apply_member_metadata(&mut self, member_id: &Str, value: Option<&ShareGroupMemberMetadataValue>) {
        self.is_mirrored &= value.is_none();
        let mut member = self.members.remove(member_id).unwrap_or_default();
        member.metadata.topics.iter().for_each(|topic| self.topics.remove(topic));
        let Some(value) = value else { return };
        member.metadata = MemberMetadata {
            rack_id: value.rack_id.as_ref().map(Str::detached),
            client_id: value.client_id.detached(),
            client_host: value.client_host.detached(),
            topics: sorted(value.subscribed_topic_names.iter().map(Str::detached).collect()),
        };
        member.metadata.topics.iter().for_each(|topic| self.topics.add(topic));
        self.members.insert(member_id.detached(), member);
    }

    fn apply_current_assignment_record(
        &mut self,
        member_id: &Str,
        value: Option<&ShareGroupCurrentMemberAssignmentValue>,
    ) {
        if let Some(value) = value {
            let topics = value.assigned_partitions.iter().map(|topic| (topic.topic_id, &topic.partitions));
            self.members.entry(member_id.detached()).or_default().current_assignment = CurrentAssignment {
                epoch: value.member_epoch,
                previous_epoch: value.previous_member_epoch,
                assigned: Partitions::of_topics(topics),
            };
        } else if let Some(member) = self.members.get_mut(member_id) {
            member.current_assignment = CurrentAssignment::default();
        }
    }
}
