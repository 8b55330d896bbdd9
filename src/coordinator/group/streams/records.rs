//! The records of a streams group, as Kafka 4.4 writes them. `None` gives the tombstone.

use klamm_protocol::messages::streams_group_current_member_assignment_key::StreamsGroupCurrentMemberAssignmentKey;
use klamm_protocol::messages::streams_group_current_member_assignment_value::{
    StreamsGroupCurrentMemberAssignmentValue, TaskIds as CurrentTaskIds,
};
use klamm_protocol::messages::streams_group_member_metadata_key::StreamsGroupMemberMetadataKey;
use klamm_protocol::messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use klamm_protocol::messages::streams_group_metadata_key::StreamsGroupMetadataKey;
use klamm_protocol::messages::streams_group_metadata_value::StreamsGroupMetadataValue;
use klamm_protocol::messages::streams_group_target_assignment_member_key::StreamsGroupTargetAssignmentMemberKey;
use klamm_protocol::messages::streams_group_target_assignment_member_value::{
    StreamsGroupTargetAssignmentMemberValue, TaskIds as TargetTaskIds,
};
use klamm_protocol::messages::streams_group_target_assignment_metadata_key::StreamsGroupTargetAssignmentMetadataKey;
use klamm_protocol::messages::streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue;
use klamm_protocol::messages::streams_group_topology_key::StreamsGroupTopologyKey;
use klamm_protocol::messages::streams_group_topology_value::StreamsGroupTopologyValue;
use klamm_protocol::{Decoder, Message, Str, encode_to_bytes};

use super::member::{MemberState, Progress};
use super::tasks::{Role, TaskList, Tasks};
use crate::records::GroupRecord;

pub(super) fn metadata(group_id: &Str, value: Option<StreamsGroupMetadataValue>) -> GroupRecord {
    (StreamsGroupMetadataKey { group_id: group_id.clone() }, value).into()
}

pub(super) fn topology(group_id: &Str, value: Option<StreamsGroupTopologyValue>) -> GroupRecord {
    (StreamsGroupTopologyKey { group_id: group_id.clone() }, value).into()
}

pub(super) fn member(
    group_id: &Str,
    member_id: &Str,
    value: Option<StreamsGroupMemberMetadataValue>,
) -> GroupRecord {
    (StreamsGroupMemberMetadataKey { group_id: group_id.clone(), member_id: member_id.clone() }, value).into()
}

/// The assignment epoch and the time of the assignment.
pub(super) fn target_epoch(group_id: &Str, epoch_and_time: Option<(i32, i64)>) -> GroupRecord {
    let value = epoch_and_time.map(|(assignment_epoch, assignment_timestamp)| {
        StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
            ..Default::default()
        }
    });
    (StreamsGroupTargetAssignmentMetadataKey { group_id: group_id.clone() }, value).into()
}

pub(super) fn target(group_id: &Str, member_id: &Str, tasks: Option<&Tasks>) -> GroupRecord {
    let value = tasks.map(|tasks| {
        let [active_tasks, standby_tasks, warmup_tasks] = tasks.to_lists(|_, list| TargetTaskIds {
            subtopology_id: list.subtopology_id,
            partitions: list.partitions,
            ..Default::default()
        });
        StreamsGroupTargetAssignmentMemberValue {
            active_tasks,
            standby_tasks,
            warmup_tasks,
            ..Default::default()
        }
    });
    (
        StreamsGroupTargetAssignmentMemberKey { group_id: group_id.clone(), member_id: member_id.clone() },
        value,
    )
        .into()
}

pub(super) fn read_target(value: &StreamsGroupTargetAssignmentMemberValue) -> Tasks {
    let lists = [&value.active_tasks[..], &value.standby_tasks, &value.warmup_tasks];
    Tasks::from_lists(lists, |ids| (&ids.subtopology_id, &ids.partitions))
}

pub(super) fn progress(group_id: &Str, member_id: &Str, progress: Option<&Progress>) -> GroupRecord {
    let entry = |role, list: TaskList| CurrentTaskIds {
        subtopology_id: list.subtopology_id,
        partitions: list.partitions,
        assignment_epochs: (role == Role::Active).then_some(list.epochs),
        ..Default::default()
    };
    let value = progress.map(|progress| {
        let [active_tasks, standby_tasks, warmup_tasks] = progress.assigned.to_lists(entry);
        let [active, standby, warmup] = progress.pending_revocation.to_lists(entry);
        StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: progress.epoch,
            previous_member_epoch: progress.previous_epoch,
            state: progress.state as i8,
            active_tasks,
            standby_tasks,
            warmup_tasks,
            active_tasks_pending_revocation: active,
            standby_tasks_pending_revocation: standby,
            warmup_tasks_pending_revocation: warmup,
            ..Default::default()
        }
    });
    (
        StreamsGroupCurrentMemberAssignmentKey { group_id: group_id.clone(), member_id: member_id.clone() },
        value,
    )
        .into()
}

pub(super) fn read_progress(value: &StreamsGroupCurrentMemberAssignmentValue) -> Progress {
    let read = |lists: [&[CurrentTaskIds]; 3]| {
        let mut tasks = Tasks::from_lists(lists, |ids| (&ids.subtopology_id, &ids.partitions));
        for ids in lists[0] {
            // An older Kafka wrote no assignment epochs.
            let epochs = ids.assignment_epochs.as_ref().filter(|epochs| epochs.len() == ids.partitions.len());
            for (at, partition) in ids.partitions.iter().enumerate() {
                let epoch = epochs.map_or(value.member_epoch, |epochs| epochs[at]);
                tasks.insert(Role::Active, &(ids.subtopology_id.clone(), *partition), epoch);
            }
        }
        tasks
    };
    Progress {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::from_number(value.state),
        assigned: read([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]),
        pending_revocation: read([
            &value.active_tasks_pending_revocation,
            &value.standby_tasks_pending_revocation,
            &value.warmup_tasks_pending_revocation,
        ]),
    }
}

/// A copy whose strings keep neither a request nor a piece of the log in memory.
pub(super) fn detached<M: Message + Clone>(value: &M) -> M {
    let copy = encode_to_bytes(value, 0).ok().map(|bytes| Decoder::new(bytes.to_vec().into()));
    copy.and_then(|mut decoder| M::decode(&mut decoder, 0).ok()).unwrap_or_else(|| value.clone())
}
