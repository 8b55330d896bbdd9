//! Lists and describes groups by querying their coordinators.

use std::collections::BTreeMap;

use klamm_client::admin::concurrently;
use klamm_client::{ClientError, Cluster, ConnectionError, Group, read_assignment, read_subscribed_topics};
use klamm_protocol::messages::consumer_group_describe_response as consumer;
use klamm_protocol::messages::describe_groups_response as classic;
use klamm_protocol::messages::share_group_describe_response as share;
use klamm_protocol::{ErrorCode, phrases};
use klamm_types::{Boxed, BrokerId, Collect as _, Order as _};

use super::streams;
use super::view::{GroupListing, GroupView, MemberView};

/// Lists the groups of all brokers. Also returns the errors of brokers that could not be queried.
pub async fn list(cluster: &Cluster) -> (Vec<GroupListing>, Vec<ClientError>) {
    let mut listed = Vec::new();
    let mut errors = Vec::new();
    let brokers: Vec<BrokerId> = cluster.latest().brokers.keys().copied().collect();
    let pending = concurrently(brokers.clone(), |broker| {
        let cluster = cluster.clone();
        async move { cluster.list_groups(broker, &[]).await }
    });
    for (broker, response) in brokers.into_iter().zip(pending.await) {
        match response {
            Err(error) => errors.push(error),
            Ok(groups) => listed.extend(groups.into_iter().map(|group| GroupListing {
                kind: group.kind().to_owned(),
                group: group.name,
                state: group.state,
                protocol_type: group.protocol_type,
                coordinator: Some(broker.0),
            })),
        }
    }
    listed.order_by(|a, b| a.group.cmp(&b.group));
    // Brokers before 2.6 do not list states.
    let stateless = listed.iter_mut().filter(|group| group.state.is_empty());
    let stateless: Vec<&mut GroupListing> = stateless.collect();
    let names: Vec<String> = stateless.iter().map(|group| group.group.clone()).collect();
    let described = concurrently(names, |name| {
        let cluster = cluster.clone();
        async move { describe(&cluster, &name).await }
    });
    for (group, described) in stateless.into_iter().zip(described.await) {
        match described {
            Ok(described) => group.state = described.map_or_else(|| "Dead".to_owned(), |view| view.state),
            Err(error) => errors.push(error),
        }
    }
    (listed, errors)
}

/// `None` if the group does not exist.
pub fn describe<'a>(
    cluster: &'a Cluster,
    name: &'a str,
) -> Boxed<'a, Result<Option<GroupView>, ClientError>> {
    Box::pin(async move {
        let group = Group::new(cluster, name);
        match describe_consumer(&group).await {
            Err(error) if is_other_type(&error) => {}
            outcome => return outcome.map(Some),
        }
        let classic = describe_classic(&group).await;
        if classic.as_ref().map_or_else(is_other_type, Option::is_none) {
            match describe_share(&group).await {
                Err(error) if is_other_type(&error) => {}
                outcome => return outcome.map(Some),
            }
            match streams::describe(&group).await {
                Err(error) if is_other_type(&error) => {}
                outcome => return outcome.map(Some),
            }
        }
        classic
    })
}

/// Whether the group is of another type, or the broker does not support this type.
fn is_other_type(error: &ClientError) -> bool {
    match error {
        ClientError::Connection(ConnectionError::UnsupportedVersion { .. }) => true,
        error => matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)),
    }
}

async fn describe_consumer(group: &Group) -> Result<GroupView, ClientError> {
    let found = group.describe_consumer().await?;
    Ok(GroupView {
        group: group.id().to_owned(),
        kind: "consumer",
        state: found.group_state.to_string(),
        assignor: found.assignor_name.to_string(),
        coordinator: Some(group.coordinator().await?.0),
        epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.iter().map(consumer_member).collect(),
    })
}

fn consumer_member(member: &consumer::Member) -> MemberView {
    let by_topic = |assignment: &consumer::Assignment| {
        let topics = assignment.topic_partitions.iter();
        topics.map(|topic| (topic.topic_name.to_string(), topic.partitions.clone())).collect_map()
    };
    let assignment: BTreeMap<String, Vec<i32>> = by_topic(&member.assignment);
    let target = by_topic(&member.target_assignment);
    MemberView {
        member: member.member_id.to_string(),
        instance: member.instance_id.as_ref().map(ToString::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        rack: member.rack_id.as_ref().map(ToString::to_string),
        protocol: Some(if member.member_type == 0 { "classic" } else { "consumer" }),
        epoch: Some(member.member_epoch),
        topics: member.subscribed_topic_names.iter().map(ToString::to_string).collect(),
        regex: member.subscribed_topic_regex.as_deref().filter(|regex| !regex.is_empty()).map(str::to_owned),
        target: (assignment != target).then_some(target),
        assignment,
        streams: None,
    }
}

async fn describe_share(group: &Group) -> Result<GroupView, ClientError> {
    let found = group.describe_share().await?;
    Ok(GroupView {
        group: group.id().to_owned(),
        kind: "share",
        state: found.group_state.to_string(),
        assignor: found.assignor_name.to_string(),
        coordinator: Some(group.coordinator().await?.0),
        epoch: Some(found.group_epoch),
        assignment_epoch: Some(found.assignment_epoch),
        members: found.members.iter().map(share_member).collect(),
    })
}

fn share_member(member: &share::Member) -> MemberView {
    let assigned = member.assignment.topic_partitions.iter();
    MemberView {
        member: member.member_id.to_string(),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        rack: member.rack_id.as_ref().map(ToString::to_string),
        epoch: Some(member.member_epoch),
        topics: member.subscribed_topic_names.iter().map(ToString::to_string).collect(),
        assignment: assigned
            .map(|topic| (topic.topic_name.to_string(), topic.partitions.clone()))
            .collect_map(),
        ..Default::default()
    }
}

async fn describe_classic(group: &Group) -> Result<Option<GroupView>, ClientError> {
    let found = match group.describe_classic().await {
        Err(ClientError::Broker(error))
            if error.code == ErrorCode::GroupIdNotFound && !is_of_foreign_type(error.message.as_deref()) =>
        {
            return Ok(None);
        }
        found => found?,
    };
    // Before version 6, a missing group is reported as `Dead`.
    if &*found.group_state == "Dead" {
        return Ok(None);
    }
    Ok(Some(GroupView {
        group: group.id().to_owned(),
        kind: "classic",
        state: found.group_state.to_string(),
        assignor: found.protocol_data.to_string(),
        coordinator: Some(group.coordinator().await?.0),
        epoch: None,
        assignment_epoch: None,
        members: found.members.iter().map(|member| classic_member(&found.protocol_type, member)).collect(),
    }))
}

/// A share or streams group exists under this id. Kafka and klamm indicate that only in the error message.
fn is_of_foreign_type(message: Option<&str>) -> bool {
    message.is_some_and(|message| phrases::has_any(message, &phrases::OTHER_GROUP_TYPE))
}

fn classic_member(protocol_type: &str, member: &classic::DescribedGroupMember) -> MemberView {
    let mut view = MemberView {
        member: member.member_id.to_string(),
        instance: member.group_instance_id.as_ref().map(ToString::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        ..Default::default()
    };
    // The metadata of other protocol types is opaque.
    if protocol_type == "consumer" {
        view.topics = read_subscribed_topics(member.member_metadata.clone()).unwrap_or_default();
        for (topic, partition) in read_assignment(member.member_assignment.clone()).unwrap_or_default() {
            view.assignment.entry(topic.to_string()).or_default().push(partition);
        }
    }
    view
}

#[cfg(test)]
mod tests {
    use klamm_client::{Bootstrap, ClientOptions};
    use klamm_protocol::ApiKey;
    use klamm_protocol::messages::find_coordinator_response::FindCoordinatorResponse;
    use klamm_protocol::messages::list_groups_response::{ListGroupsResponse, ListedGroup};
    use klamm_test_support::mock_broker::{MockRequest, kafka_2_4};

    use super::*;

    #[tokio::test]
    async fn groups_listed_without_a_state_are_described() {
        let bootstrap = Bootstrap::Dial(kafka_2_4(|pending: MockRequest| match pending.key() {
            ApiKey::ListGroups => {
                let group = ListedGroup {
                    group_id: "g".into(),
                    protocol_type: "consumer".into(),
                    ..Default::default()
                };
                pending.respond(&ListGroupsResponse { groups: vec![group], ..Default::default() })
            }
            ApiKey::FindCoordinator => {
                pending.respond(&FindCoordinatorResponse { node_id: 1, ..Default::default() })
            }
            _ => {
                let group = classic::DescribedGroup {
                    group_id: "g".into(),
                    group_state: "Stable".into(),
                    ..Default::default()
                };
                pending
                    .respond(&classic::DescribeGroupsResponse { groups: vec![group], ..Default::default() })
            }
        }));
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let (listed, errors) = list(&cluster).await;
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!((listed[0].group.as_str(), listed[0].state.as_str()), ("g", "Stable"));
    }
}
