//! The members and tasks of a streams group, from its records in a directory's `__consumer_offsets`.

use std::collections::BTreeMap;

use klamm_coordinator::GroupRecord;
use klamm_protocol::messages::streams_group_current_member_assignment_value::TaskIds;
use klamm_types::Collect as _;

use super::view::{Inputs, MemberView, Tasks};

#[derive(Debug, Clone, Default)]
pub(super) struct StoredStreams {
    /// Whether the coordinator has found all topics of the topology.
    pub(super) is_ready: bool,
    inputs: Inputs,
    members: BTreeMap<String, MemberView>,
}

impl StoredStreams {
    /// Applies a record of the topology, of a member or of its current assignment.
    pub(super) fn apply(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::StreamsGroupTopology(_, value) => {
                self.inputs = Inputs::default();
                for one in value.iter().flat_map(|value| &value.subtopologies) {
                    let repartitioned = one.repartition_source_topics.iter().map(|topic| &topic.name);
                    self.inputs.add(&one.subtopology_id, one.source_topics.iter().chain(repartitioned));
                }
            }
            GroupRecord::StreamsGroupMemberMetadata(key, None) => drop(self.members.remove(&*key.member_id)),
            GroupRecord::StreamsGroupMemberMetadata(key, Some(value)) => {
                let member = self.member(&key.member_id);
                member.instance = value.instance_id.as_ref().map(ToString::to_string);
                member.rack = value.rack_id.as_ref().map(ToString::to_string);
                member.client = value.client_id.to_string();
                member.host = value.client_host.to_string();
                let streams = member.streams.get_or_insert_default();
                streams.process = value.process_id.to_string();
                streams.endpoint = value.user_endpoint.map(|at| format!("{}:{}", at.host, at.port));
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(value)) => {
                let tasks = |ids: Vec<TaskIds>| -> Tasks {
                    ids.into_iter().map(|ids| (ids.subtopology_id.to_string(), ids.partitions)).collect_map()
                };
                let member = self.member(&key.member_id);
                member.epoch = Some(value.member_epoch);
                let streams = member.streams.get_or_insert_default();
                streams.active_tasks = tasks(value.active_tasks);
                streams.standby_tasks = tasks(value.standby_tasks);
                streams.warmup_tasks = tasks(value.warmup_tasks);
            }
            _ => {}
        }
    }

    /// After compaction, a member's assignment can come before its metadata.
    fn member(&mut self, id: &str) -> &mut MemberView {
        let new = || MemberView { member: id.to_owned(), ..Default::default() };
        self.members.entry(id.to_owned()).or_insert_with(new)
    }

    pub(super) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    pub(super) fn members(&self) -> Vec<MemberView> {
        let complete = |member: &MemberView| {
            let active = member.streams.iter().map(|streams| &streams.active_tasks);
            let assignment = active.flat_map(|tasks| self.inputs.partitions_of(tasks)).collect_map();
            MemberView { topics: self.inputs.topics(), assignment, ..member.clone() }
        };
        self.members.values().map(complete).collect()
    }
}
