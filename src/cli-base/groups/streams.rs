//! Describes streams groups, whose members are assigned tasks instead of partitions.

use klamm_client::{ClientError, Group};
use klamm_protocol::messages::streams_group_describe_response::{Member, TaskIds};
use klamm_types::Collect as _;

use super::view::{GroupView, Inputs, MemberView, StreamsMember, Tasks};

pub(super) async fn describe(group: &Group) -> Result<GroupView, ClientError> {
    let found = group.describe_streams().await?;
    let mut inputs = Inputs::default();
    for one in found.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten()) {
        let repartitioned = one.repartition_source_topics.iter().map(|topic| &topic.name);
        inputs.add(&one.subtopology_id, one.source_topics.iter().chain(repartitioned));
    }
    Ok(GroupView {
        group: group.id().to_owned(),
        kind: "streams",
        state: found.group_state.to_string(),
        assignor: found.assignor_name.as_deref().unwrap_or_default().to_owned(),
        coordinator: Some(group.coordinator().await?.0),
        epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.iter().map(|member| member_view(member, &inputs)).collect(),
    })
}

fn member_view(member: &Member, inputs: &Inputs) -> MemberView {
    let tasks = |ids: &[TaskIds]| -> Tasks {
        ids.iter().map(|ids| (ids.subtopology_id.to_string(), ids.partitions.clone())).collect_map()
    };
    let streams = StreamsMember {
        process: member.process_id.to_string(),
        endpoint: member.user_endpoint.as_ref().map(|at| format!("{}:{}", at.host, at.port)),
        active_tasks: tasks(&member.assignment.active_tasks),
        standby_tasks: tasks(&member.assignment.standby_tasks),
        warmup_tasks: tasks(&member.assignment.warmup_tasks),
    };
    let assignment = inputs.partitions_of(&streams.active_tasks);
    let target = inputs.partitions_of(&tasks(&member.target_assignment.active_tasks));
    MemberView {
        member: member.member_id.to_string(),
        instance: member.instance_id.as_ref().map(ToString::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        rack: member.rack_id.as_ref().map(ToString::to_string),
        epoch: Some(member.member_epoch),
        topics: inputs.topics(),
        target: (assignment != target).then_some(target),
        assignment,
        streams: Some(streams),
        ..Default::default()
    }
}
