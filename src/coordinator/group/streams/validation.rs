//! Everything that can reject a StreamsGroupHeartbeat. It runs before the first record is written.

use std::collections::BTreeSet;

use klamm_protocol::messages::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, TaskIds, TaskOffset,
};
use klamm_protocol::messages::streams_group_topology_value::StreamsGroupTopologyValue;
use klamm_protocol::{ApiError, ErrorCode, Str, encode_to_bytes};

use super::StreamsGroup;
use super::member::{MemberState, Progress, TaskOffsets};
use super::partition_counts::ConfiguredTopology;
use super::tasks::Tasks;
use super::topology::{self, Topology};
use crate::group::heartbeats::{
    LEAVE_STATIC, LENGTH_BYTES_MAX, check_epoch, check_ids, check_instance_holder, check_record_size,
    check_size, invalid_request, unknown_member, unknown_state, unreleased_instance,
};
use crate::step::Step;

/// An active task that is being revoked has a partition and an epoch, and may be a standby as well.
const TASK_BYTES_MAX: usize = 12;
/// A subtopology's tasks are active or standby, and assigned or being revoked.
const TASK_LISTS_MAX: usize = 4;
/// The length prefixes and tags of such a list.
const TASK_LIST_BYTES: usize = 16;

/// A request that is valid in itself.
pub(super) struct Heartbeat<'a> {
    pub(super) request: &'a StreamsGroupHeartbeatRequest,
    /// Present exactly if the member joins.
    pub(super) topology: Option<StreamsGroupTopologyValue>,
    /// The tasks that it reports as owned.
    pub(super) owned: Option<Tasks>,
}

/// What a group has found out while it accepted a heartbeat.
pub(super) struct Accepted {
    /// The previous member id of a returning static member.
    pub(super) replaces: Option<Str>,
    /// Present if the topology or its topics are new.
    pub(super) configured: Option<ConfiguredTopology>,
    pub(super) offsets: Option<TaskOffsets>,
    pub(super) end_offsets: Option<TaskOffsets>,
}

impl<'a> Heartbeat<'a> {
    pub(super) fn new(step: &Step<'_>, request: &'a StreamsGroupHeartbeatRequest) -> Result<Self, ApiError> {
        let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
        if subtopologies.any(|subtopology| !subtopology.source_topic_regex.is_empty()) {
            return Err(invalid_request(
                "a streams group cannot subscribe to a pattern; use group.protocol=classic",
            ));
        }
        let instance_id = request.instance_id.as_ref();
        let rack_id = request.rack_id.as_ref();
        check_ids(&request.group_id, Some(&request.member_id), instance_id, rack_id, request.member_epoch)?;
        let lists = match task_lists(request) {
            [Some(active), Some(standby), Some(warmup)] => Some([active, standby, warmup]),
            [None, None, None] => None,
            _ => {
                return Err(invalid_request(
                    "ActiveTasks, StandbyTasks and WarmupTasks must be sent together",
                ));
            }
        };
        if request.member_epoch == 0 {
            if request.rebalance_timeout_ms == -1 {
                return Err(invalid_request("a member that joins must send RebalanceTimeoutMs"));
            }
            if lists.is_none_or(|lists| lists.iter().any(|list| !list.is_empty())) {
                return Err(invalid_request("a member that joins must send three empty lists of tasks"));
            }
        }
        if (request.member_epoch == 0) != request.topology.is_some() {
            return Err(invalid_request("a member must send its Topology when it joins, and only then"));
        }
        let topology = request.topology.as_ref().map(topology::to_value);
        if let Some(topology) = &topology {
            topology::check(topology)?;
            check_record_size(
                step,
                "topology",
                encode_to_bytes(topology, 0).map_or(usize::MAX, |bytes| bytes.len()),
            )?;
        }
        check_tags(step, request)?;
        let owned = lists.map(|lists| Tasks::from_lists(lists, |ids| (&ids.subtopology_id, &ids.partitions)));
        Ok(Self { request, topology, owned })
    }

    pub(super) fn joins(&self) -> bool {
        self.request.member_epoch == 0
    }
}

fn task_lists(request: &StreamsGroupHeartbeatRequest) -> [Option<&[TaskIds]>; 3] {
    [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks].map(Option::as_deref)
}

fn check_tags(step: &Step<'_>, request: &StreamsGroupHeartbeatRequest) -> Result<(), ApiError> {
    let tags = request.client_tags.as_deref().unwrap_or_default();
    let mut seen = BTreeSet::new();
    if let Some(tag) = tags.iter().find(|tag| !seen.insert(&tag.key)) {
        return Err(invalid_request(format!("ClientTags has {} twice", tag.key)));
    }
    let bytes = tags.iter().map(|tag| tag.key.len() + tag.value.len() + 2 * LENGTH_BYTES_MAX + 1);
    check_record_size(step, "list of client tags", bytes.sum())
}

impl StreamsGroup {
    pub(super) fn accept(&self, step: &Step<'_>, heartbeat: &Heartbeat<'_>) -> Result<Accepted, ApiError> {
        let request = heartbeat.request;
        let replaces = if heartbeat.joins() {
            self.check_join(step, request)?
        } else {
            check_progress(self.check_member(request)?, heartbeat)?;
            None
        };
        let sent = heartbeat.topology.as_ref().map(Topology::new);
        let topology = match (&self.topology, &sent) {
            (Some(known), Some(sent))
                if sent.epoch > known.epoch
                    || (sent.epoch == known.epoch && sent.subtopologies != known.subtopologies) =>
            {
                let id = &self.id;
                return Err(invalid_request(format!(
                    "the topology differs from that of group {id}; stop all members and delete the group to change it"
                )));
            }
            (Some(topology), _) | (None, Some(topology)) => topology,
            (None, None) => {
                return Err(ApiError::new(ErrorCode::FencedMemberEpoch, "the group has no topology; rejoin"));
            }
        };
        let is_stale = self.metadata_is_stale || self.configured.is_none();
        let configured = is_stale.then(|| ConfiguredTopology::new(topology, step.image)).transpose()?;
        configured.iter().try_for_each(|configured| check_assignment_size(step, configured))?;
        if let Some(ready) = configured.as_ref().or(self.configured.as_ref()).filter(|it| it.is_ready()) {
            task_lists(request)
                .into_iter()
                .flatten()
                .flatten()
                .try_for_each(|ids| check_tasks(ready, ids))?;
        }
        Ok(Accepted {
            replaces,
            configured,
            offsets: request.task_offsets.as_deref().map(read_offsets).transpose()?,
            end_offsets: request.task_end_offsets.as_deref().map(read_offsets).transpose()?,
        })
    }

    /// Returns the previous member id of a returning static member.
    fn check_join(
        &self,
        step: &Step<'_>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Option<Str>, ApiError> {
        let member_id = &request.member_id;
        if let Some((instance_id, holder)) =
            request.instance_id.as_ref().and_then(|id| self.static_members.get_key_value(id))
        {
            let is_away = self.members.get(holder).is_some_and(|held| held.progress.epoch == LEAVE_STATIC);
            return if is_away {
                Ok(Some(holder.clone()))
            } else {
                Err(unreleased_instance(member_id, instance_id, holder))
            };
        }
        let max = step.settings.streams.max_size;
        check_size("group.streams.max.size", max, self.members.len(), self.members.contains_key(member_id))
            .map(|()| None)
    }

    /// The progress of the member that has sent a request other than a join.
    pub(super) fn check_member(&self, request: &StreamsGroupHeartbeatRequest) -> Result<&Progress, ApiError> {
        let member_id = &request.member_id;
        if let Some(instance_id) = &request.instance_id {
            check_instance_holder(self.static_members.get(instance_id), member_id, instance_id)?;
        }
        self.members
            .get(member_id)
            .map(|member| &member.progress)
            .ok_or_else(|| unknown_member(&self.id, member_id))
    }
}

fn check_progress(known: &Progress, heartbeat: &Heartbeat<'_>) -> Result<(), ApiError> {
    let owned = heartbeat.owned.as_ref();
    let owns_only_assigned = || owned.is_some_and(|owned| owned.is_subset_of(&known.assigned));
    check_epoch(heartbeat.request.member_epoch, known.epoch, known.previous_epoch, owns_only_assigned)?;
    if known.state == MemberState::Unknown && !owned.is_some_and(Tasks::is_empty) {
        return Err(unknown_state());
    }
    Ok(())
}

/// One member may get all tasks, and its assignment is written as one record.
fn check_assignment_size(step: &Step<'_>, configured: &ConfiguredTopology) -> Result<(), ApiError> {
    let lists = configured.task_counts.iter().map(|(id, count)| {
        TASK_LISTS_MAX * (id.len() + TASK_LIST_BYTES) + TASK_BYTES_MAX * count.unsigned_abs() as usize
    });
    check_record_size(step, "largest possible assignment", lists.sum())
}

fn check_tasks(ready: &ConfiguredTopology, ids: &TaskIds) -> Result<(), ApiError> {
    let id = &ids.subtopology_id;
    let Some(count) = ready.task_counts.get(id) else {
        return Err(invalid_request(format!("the topology has no subtopology {id}")));
    };
    match ids.partitions.iter().find(|partition| !(0..*count).contains(partition)) {
        Some(partition) => {
            Err(invalid_request(format!("subtopology {id} has {count} tasks, and no task {partition}")))
        }
        None => Ok(()),
    }
}

fn read_offsets(reported: &[TaskOffset]) -> Result<TaskOffsets, ApiError> {
    let mut offsets = TaskOffsets::new();
    for TaskOffset { subtopology_id, partition, offset, .. } in reported {
        if offsets.insert((subtopology_id.detached(), *partition), *offset).is_some() {
            return Err(invalid_request(format!("task {subtopology_id}_{partition} has two offsets")));
        }
    }
    Ok(offsets)
}
