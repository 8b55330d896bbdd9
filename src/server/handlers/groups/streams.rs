//! The APIs of streams groups (KIP-1071): StreamsGroupHeartbeat (88), StreamsGroupDescribe (89) and
//! StreamsGroupTopologyDescriptionUpdate (93).

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_config::InternalTopic;
use klamm_coordinator::{MISSING_INTERNAL_TOPICS, Request, Response, summarize};
use klamm_metadata::Authorization;
use klamm_net::Reply;
use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use klamm_protocol::messages::streams_group_describe_response::{
    DescribedGroup, StreamsGroupDescribeResponse,
};
use klamm_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use klamm_protocol::messages::streams_group_topology_description_update_request::StreamsGroupTopologyDescriptionUpdateRequest;
use klamm_protocol::messages::streams_group_topology_description_update_response::StreamsGroupTopologyDescriptionUpdateResponse;
use klamm_protocol::{ApiError, DecodeError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::TopicName;

use super::admin::each;
use super::consumer::{HIDDEN_TOPICS, check_protocol, hides_any};
use crate::coordinators::Outcome;
use crate::core::Core;
use crate::groups::{GroupCoordinator, InternalTopics};
use crate::handlers::coordinated::{client_of, failure, reply_with, reply_with_all};
use crate::request::call::{Call, text};

/// The TopologyDescriptionStatus of a group whose description was asked for, but is not stored.
const NO_DESCRIPTION: i8 = 1;
/// For how many heartbeat intervals a topic that could not be created is not tried again.
const RETRY_AFTER_HEARTBEATS: i64 = 2;

fn check_served(core: &Core) -> Result<(), ApiError> {
    check_protocol(core, "streams", "streams.version")
}

/// StreamsGroupHeartbeat, versions 0 and 1.
pub fn heartbeat(
    coordinator: &GroupCoordinator,
    internal_topics: &Arc<InternalTopics>,
    call: Call,
) -> Result<Reply, DecodeError> {
    let request: StreamsGroupHeartbeatRequest = call.decode()?;
    let group_id = request.group_id.clone();
    let allowed = check_served(&coordinator.core).and_then(|()| {
        let allowed = call.authorization.group(Operation::Read, &group_id).map_err(ErrorCode::from)?;
        check_topics(&call.authorization, &request).map(|()| allowed)
    });
    let allowed = match allowed {
        Ok(allowed) => allowed,
        Err(error) => {
            let (error_code, error_message) = error.fields();
            return Ok(call.reply(&StreamsGroupHeartbeatResponse {
                error_code,
                error_message,
                ..Default::default()
            }));
        }
    };
    let pending = coordinator.submit(
        Ok(allowed),
        client_of(&call),
        call.version,
        Request::StreamsGroupHeartbeat(request),
    );
    let core = Arc::clone(&coordinator.core);
    let internal_topics = Arc::clone(internal_topics);
    let authorization = call.authorization.clone();
    let controller = call.controller(&core.controller);
    Ok(reply_with(call, pending, move |outcome| match outcome {
        Ok(Response::StreamsGroupHeartbeat { mut response, missing_topics }) => {
            let retry_after_ms = RETRY_AFTER_HEARTBEATS * i64::from(response.heartbeat_interval_ms);
            let mut statuses = response.status.iter_mut().flatten();
            if let Some(status) = statuses.find(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
                let reason = rejected_creation(&authorization, &missing_topics).or_else(|| {
                    let failures = internal_topics.create(&core, controller, missing_topics, retry_after_ms);
                    (!failures.is_empty()).then(|| format!("creation failed: {}", summarize(failures.iter())))
                });
                if let Some(reason) = reason {
                    status.status_detail = format!("{}; {reason}", status.status_detail).into();
                }
            }
            response
        }
        outcome => StreamsGroupHeartbeatResponse { error_code: failure(&outcome), ..Default::default() },
    }))
}

/// The topics of a topology must have legal names, must not be Kafka's own, and must be visible to the client.
fn check_topics(
    authorization: &Authorization,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let names = subtopologies.flat_map(|it| {
        let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
        it.source_topics.iter().chain(&it.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    });
    let is_created = |name: &str| {
        let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
        let mut created = subtopologies
            .flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics));
        created.any(|topic| topic.name == name)
    };
    let names: BTreeSet<&Str> = names.collect();
    for name in &names {
        let why = match TopicName::new(name) {
            Ok(name) if name.is_internal() => format!("a topology must not use the internal topic {name}"),
            Ok(name) if InternalTopic::named(name.as_str()).is_some() && is_created(name.as_str()) => {
                format!("a topology must not keep its state in the internal topic {name}")
            }
            Ok(_) => continue,
            Err(error) => error.to_string(),
        };
        return Err(ApiError::new(ErrorCode::StreamsInvalidTopology, why));
    }
    if hides_any(authorization, names.into_iter()) {
        Err(ErrorCode::TopicAuthorizationFailed.into())
    } else {
        Ok(())
    }
}

/// Why none of the topics is created, if the client lacks the permission for one.
fn rejected_creation(authorization: &Authorization, topics: &[CreatableTopic]) -> Option<String> {
    if authorization.allows_on_cluster(Operation::Create) {
        return None;
    }
    let names = topics.iter().map(|topic| &topic.name);
    let rejected: Vec<&Str> =
        names.filter(|name| authorization.topic(Operation::Create, name).is_err()).collect();
    (!rejected.is_empty())
        .then(|| format!("the client is not authorized to CREATE {}", summarize(rejected.iter())))
}

/// StreamsGroupDescribe, versions 0 and 1. A group with a topic that the client may not describe gets an error instead.
pub fn describe(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let StreamsGroupDescribeRequest {
        group_ids,
        include_authorized_operations,
        include_topology_description,
        ..
    } = call.decode()?;
    if let Err(error) = check_served(&coordinator.core) {
        let groups = group_ids.into_iter().map(|group_id| rejected(group_id, error.fields())).collect();
        return Ok(call.reply(&StreamsGroupDescribeResponse { groups, ..Default::default() }));
    }
    let submitted = each(coordinator, &call, Operation::Describe, &group_ids, Request::StreamsGroupDescribe);
    let authorization = call.authorization.clone();
    Ok(reply_with_all(call, submitted, move |outcomes| {
        let groups =
            outcomes.into_iter().map(|(group_id, outcome)| described(&authorization, group_id, outcome));
        let mut groups: Vec<DescribedGroup> = groups.collect();
        for group in groups.iter_mut().filter(|group| group.error_code == 0) {
            if include_authorized_operations {
                group.authorized_operations = authorization.operations(ResourceType::Group, &group.group_id);
            }
            if include_topology_description {
                group.topology_description_status = NO_DESCRIPTION;
            }
        }
        StreamsGroupDescribeResponse { groups, ..Default::default() }
    }))
}

fn described(authorization: &Authorization, group_id: Str, outcome: Outcome<Response>) -> DescribedGroup {
    let group = match outcome {
        Ok(Response::StreamsGroupDescribe(group)) => group,
        outcome => return rejected(group_id, (failure(&outcome), None)),
    };
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let names = subtopologies.flat_map(|it| {
        let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
        it.source_topics.iter().chain(&it.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    });
    if hides_any(authorization, names) {
        return rejected(group_id, (ErrorCode::TopicAuthorizationFailed.code(), text(HIDDEN_TOPICS)));
    }
    group
}

fn rejected(group_id: Str, (error_code, error_message): (i16, Option<Str>)) -> DescribedGroup {
    DescribedGroup { group_id, error_code, error_message, ..Default::default() }
}

/// StreamsGroupTopologyDescriptionUpdate, version 0. Kafka stores descriptions only with a Java plugin. Without one it
/// asks no member for a description, and rejects this request.
pub fn update_description(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let request: StreamsGroupTopologyDescriptionUpdateRequest = call.decode()?;
    let error = match (check_served(core), call.authorization.group(Operation::Read, &request.group_id)) {
        (Err(error), _) => error,
        (Ok(()), Err(denied)) => ErrorCode::from(denied).into(),
        (Ok(()), Ok(_)) => {
            ApiError::new(ErrorCode::UnsupportedVersion, "the broker does not store topology descriptions")
        }
    };
    let (error_code, error_message) = error.fields();
    Ok(call.reply(&StreamsGroupTopologyDescriptionUpdateResponse {
        error_code,
        error_message,
        ..Default::default()
    }))
}
