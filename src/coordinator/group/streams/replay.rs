//! Applies streams group records to the state. A compacted log may contain them in any order, and tombstones for
//! missing entries.

use klamm_protocol::Str;

use super::member::{Member, Progress};
use super::topology::Topology;
use super::{StreamsGroup, records};
use crate::group::{Group, State};
use crate::records::GroupRecord;
use crate::step::Step;

impl State {
    /// The first record creates the group; the tombstone of its metadata record removes it.
    pub(crate) fn apply_to_streams_group(
        &mut self,
        group_id: &Str,
        is_tombstone: bool,
        record: &GroupRecord,
    ) {
        if !is_tombstone && !matches!(self.groups.get(group_id), Some(Group::Streams(_))) {
            let id = group_id.detached();
            self.groups.insert(id.clone(), Group::Streams(Box::new(StreamsGroup::new(id))));
        }
        let Some(Group::Streams(group)) = self.groups.get_mut(group_id) else { return };
        if matches!(record, GroupRecord::StreamsGroupMetadata(_, None)) {
            self.groups.remove(group_id);
        } else {
            group.apply(record);
        }
    }
}

impl StreamsGroup {
    /// Applies a record and queues it for the log.
    pub(super) fn write(&mut self, step: &mut Step<'_>, record: GroupRecord) {
        if cfg!(debug_assertions) {
            self.check_change(&record);
        }
        self.apply(&record);
        step.effects.records.push(record);
    }

    /// The tombstones of an empty group, in the order that Kafka requires when it loads them.
    pub(crate) fn tombstones(&self) -> Vec<GroupRecord> {
        let id = &self.id;
        vec![records::target_epoch(id, None), records::metadata(id, None), records::topology(id, None)]
    }

    fn apply(&mut self, record: &GroupRecord) {
        match record {
            GroupRecord::StreamsGroupMetadata(_, Some(value)) => self.metadata = records::detached(value),
            GroupRecord::StreamsGroupTopology(_, value) => self.topology = value.as_ref().map(Topology::new),
            GroupRecord::StreamsGroupMemberMetadata(key, Some(value)) => {
                self.change_member(&key.member_id, |member| member.metadata = records::detached(value));
            }
            GroupRecord::StreamsGroupMemberMetadata(key, None) => {
                self.take_member(&key.member_id);
            }
            GroupRecord::StreamsGroupTargetAssignmentMetadata(_, value) => {
                (self.assignment_epoch, self.assignment_timestamp_ms) = value
                    .as_ref()
                    .map_or((-1, 0), |value| (value.assignment_epoch, value.assignment_timestamp));
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, Some(value)) => {
                self.targets.insert(key.member_id.detached(), records::read_target(value));
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, None) => {
                self.targets.remove(&key.member_id);
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(value)) => {
                self.change_member(&key.member_id, |member| member.progress = records::read_progress(value));
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, None)
                if self.members.contains_key(&key.member_id) =>
            {
                self.change_member(&key.member_id, |member| member.progress = Progress::default());
            }
            _ => {}
        }
    }

    /// Changes or creates a member, and keeps the indexes in step.
    fn change_member(&mut self, member_id: &Str, change: impl FnOnce(&mut Member)) {
        let (id, mut member) =
            self.take_member(member_id).unwrap_or_else(|| (member_id.detached(), Box::default()));
        change(&mut member);
        if let Some(instance_id) = &member.metadata.instance_id {
            self.static_members.insert(instance_id.clone(), id.clone());
        }
        for (role, task, _) in
            member.progress.assigned.iter().chain(member.progress.pending_revocation.iter())
        {
            self.holders.entry(task.clone()).or_default().push((role, member.metadata.process_id.clone()));
        }
        self.members.insert(id, member);
    }

    /// Removes a member, also from the indexes. An instance id that now belongs to another member remains.
    fn take_member(&mut self, member_id: &Str) -> Option<(Str, Box<Member>)> {
        let (id, member) = self.members.remove_entry(member_id)?;
        if let Some(instance_id) = &member.metadata.instance_id
            && self.static_members.get(instance_id) == Some(&id)
        {
            self.static_members.remove(instance_id);
        }
        for (role, task, _) in
            member.progress.assigned.iter().chain(member.progress.pending_revocation.iter())
        {
            let Some(holders) = self.holders.get_mut(task) else { continue };
            let own =
                holders.iter().position(|holder| holder.0 == role && holder.1 == member.metadata.process_id);
            if let Some(at) = own {
                holders.swap_remove(at);
            }
            if holders.is_empty() {
                self.holders.remove(task);
            }
        }
        Some((id, member))
    }
}
