//! Lists and describes groups by querying their coordinators.

use std::collections::BTreeMap;

use klamm_client::{
    BrokerError, ClientError, Cluster, ConnectionError, Group, read_assignment, read_subscribed_topics,
};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::consumer_group_describe_response as consumer;
use klamm_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use klamm_protocol::messages::describe_groups_response as classic;
use klamm_protocol::messages::list_groups_request::ListGroupsRequest;
use klamm_protocol::messages::share_group_describe_request::ShareGroupDescribeRequest;
use klamm_protocol::messages::share_group_describe_response as share;
use klamm_types::BrokerId;
use tokio::task::JoinSet;

use super::streams;
use super::view::{GroupListing, GroupView, MemberView};

/// Lists the groups of all brokers. Also returns the errors of brokers that could not be queried.
pub async fn list(cluster: &Cluster) -> (Vec<GroupListing>, Vec<ClientError>) {
    let (mut listed, mut errors) = (Vec::new(), Vec::new());
    let brokers: Vec<BrokerId> = cluster.latest().brokers.keys().copied().collect();
    let pending = concurrently(brokers.clone(), |broker| {
        let cluster = cluster.clone();
        async move {
            let send = || async {
                let response = cluster.send(broker, &ListGroupsRequest::default()).await?;
                BrokerError::check(response.error_code, || format!("the groups of broker {broker}"), None)?;
                Ok(response.groups)
            };
            cluster.retrying(send).await
        }
    });
    for (broker, response) in brokers.into_iter().zip(pending.await) {
        match response {
            Err(error) => errors.push(error),
            Ok(groups) => listed.extend(groups.iter().map(|group| GroupListing {
                group: group.group_id.to_string(),
                // Brokers before 3.8 have only classic groups.
                kind: if group.group_type.is_empty() {
                    "classic".into()
                } else {
                    group.group_type.to_lowercase()
                },
                state: group.group_state.to_string(),
                protocol_type: group.protocol_type.to_string(),
                coordinator: Some(broker.0),
            })),
        }
    }
    listed.sort_by(|a, b| a.group.cmp(&b.group));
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

/// A coordinator responds in order, but pipelining saves a round trip per group.
const MAX_IN_FLIGHT: usize = 64;

/// Runs `send` for each item concurrently, and returns the results in the order of the items.
pub async fn concurrently<T, A, F>(items: impl IntoIterator<Item = T>, send: impl Fn(T) -> F) -> Vec<A>
where
    A: Send + 'static,
    F: Future<Output = A> + Send + 'static,
{
    let (mut running, mut responses) = (JoinSet::new(), Vec::new());
    for (at, item) in items.into_iter().enumerate() {
        if running.len() >= MAX_IN_FLIGHT {
            responses.extend(running.join_next().await);
        }
        let pending = send(item);
        running.spawn(async move { (at, pending.await) });
    }
    while let Some(response) = running.join_next().await {
        responses.push(response);
    }
    // The tasks are never canceled.
    let mut responses: Vec<(usize, A)> = responses.into_iter().flatten().collect();
    responses.sort_by_key(|(at, _)| *at);
    responses.into_iter().map(|(_, response)| response).collect()
}

/// `None` if the group does not exist.
pub async fn describe(cluster: &Cluster, name: &str) -> Result<Option<GroupView>, ClientError> {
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
}

/// Whether the group is of another type, or the broker does not support this type.
fn is_other_type(error: &ClientError) -> bool {
    match error {
        ClientError::Connection(ConnectionError::UnsupportedVersion { .. }) => true,
        error => matches!(error.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)),
    }
}

async fn describe_consumer(group: &Group) -> Result<GroupView, ClientError> {
    let request =
        |_| ConsumerGroupDescribeRequest { group_ids: vec![group.id().into()], ..Default::default() };
    let first_code = |response: &consumer::ConsumerGroupDescribeResponse| {
        response.groups.first().map_or(0, |group| group.error_code)
    };
    let response = group.call(request, i16::MAX, first_code).await?;
    let found = response.groups.first().ok_or_else(|| missing_from_response(group))?;
    BrokerError::check(found.error_code, || about(group), found.error_message.as_deref())?;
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
        topics.map(|topic| (topic.topic_name.to_string(), topic.partitions.clone())).collect()
    };
    let (assignment, target): (BTreeMap<String, Vec<i32>>, BTreeMap<String, Vec<i32>>) =
        (by_topic(&member.assignment), by_topic(&member.target_assignment));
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
    let request = |_| ShareGroupDescribeRequest { group_ids: vec![group.id().into()], ..Default::default() };
    let response =
        group.call(request, i16::MAX, |all| all.groups.first().map_or(0, |one| one.error_code)).await?;
    let found = response.groups.first().ok_or_else(|| missing_from_response(group))?;
    BrokerError::check(found.error_code, || about(group), found.error_message.as_deref())?;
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
        assignment: assigned.map(|topic| (topic.topic_name.to_string(), topic.partitions.clone())).collect(),
        ..Default::default()
    }
}

async fn describe_classic(group: &Group) -> Result<Option<GroupView>, ClientError> {
    let request = |_| DescribeGroupsRequest { groups: vec![group.id().into()], ..Default::default() };
    let first_code = |response: &classic::DescribeGroupsResponse| {
        response.groups.first().map_or(0, |group| group.error_code)
    };
    let response = group.call(request, i16::MAX, first_code).await?;
    let found = response.groups.first().ok_or_else(|| missing_from_response(group))?;
    let message = found.error_message.as_deref();
    match BrokerError::check(found.error_code, || about(group), message) {
        Err(error) if error.code == ErrorCode::GroupIdNotFound && !is_of_foreign_type(message) => {
            return Ok(None);
        }
        checked => checked?,
    }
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
    message.is_some_and(|message| message.contains("is not a") || message.contains("of another kind"))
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

pub(super) fn about(group: &Group) -> String {
    format!("group {}", group.id())
}

pub(super) fn missing_from_response(group: &Group) -> ClientError {
    let message = Some("missing from the coordinator's response".to_owned());
    BrokerError { code: ErrorCode::UnknownServerError, about: about(group), message }.into()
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
                pending.answer(&ListGroupsResponse { groups: vec![group], ..Default::default() })
            }
            ApiKey::FindCoordinator => {
                pending.answer(&FindCoordinatorResponse { node_id: 1, ..Default::default() })
            }
            _ => {
                let group = classic::DescribedGroup {
                    group_id: "g".into(),
                    group_state: "Stable".into(),
                    ..Default::default()
                };
                pending.answer(&classic::DescribeGroupsResponse { groups: vec![group], ..Default::default() })
            }
        }));
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let (listed, errors) = list(&cluster).await;
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!((listed[0].group.as_str(), listed[0].state.as_str()), ("g", "Stable"));
    }
}
