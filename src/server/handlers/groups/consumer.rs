//! ConsumerGroupHeartbeat (68) and ConsumerGroupDescribe (69): KIP-848's consumer groups.

use std::collections::BTreeSet;

use klamm_coordinator::{Request, Response};
use klamm_metadata::Authorization;
use klamm_metadata::authorization::AuthorizationError;
use klamm_net::Reply;
use klamm_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::consumer_group_describe_response::{
    ConsumerGroupDescribeResponse, DescribedGroup,
};
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::{ApiError, DecodeError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};

use super::admin::each;
use crate::coordinators::Outcome;
use crate::core::Core;
use crate::groups::GroupCoordinator;
use crate::handlers::coordinated::{client_of, failure, reply_with, reply_with_all};
use crate::request::call::{Call, text};

pub(super) const HIDDEN_TOPICS: &str =
    "The group reads topics that the client is not authorized to describe.";

/// Fails unless both the broker's configuration and the cluster's feature enable a group protocol. Otherwise a group
/// could form here that a Kafka broker would not serve.
pub(super) fn check_protocol(core: &Core, protocol: &str, feature: &str) -> Result<(), ApiError> {
    let why =
        if !core.config().groups.rebalance_protocols.iter().any(|known| known.eq_ignore_ascii_case(protocol))
        {
            format!("group.coordinator.rebalance.protocols does not include {protocol}")
        } else if core.image().feature(feature) == 0 {
            format!("the {protocol} protocol is disabled; enable it with the feature {feature}=1")
        } else {
            return Ok(());
        };
    Err(ApiError::new(ErrorCode::UnsupportedVersion, why))
}

fn check_served(core: &Core) -> Result<(), ApiError> {
    check_protocol(core, "consumer", "group.version")
}

/// ConsumerGroupHeartbeat, versions 0 and 1.
pub fn heartbeat(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: ConsumerGroupHeartbeatRequest = call.decode()?;
    if let Err(error) = check_served(&coordinator.core) {
        let (error_code, error_message) = error.fields();
        return Ok(call.reply(&ConsumerGroupHeartbeatResponse {
            error_code,
            error_message,
            ..ConsumerGroupHeartbeatResponse::default()
        }));
    }
    let group_id = request.group_id.clone();
    let allowed = call.authorization.group(Operation::Read, &group_id);
    if allowed.is_ok()
        && let Some(denied) = rejected_subscription(&call.authorization, &request)
    {
        let error_code = ErrorCode::from(denied).code();
        return Ok(call.reply(&ConsumerGroupHeartbeatResponse {
            error_code,
            ..ConsumerGroupHeartbeatResponse::default()
        }));
    }
    let request = Request::ConsumerGroupHeartbeat(request);
    let pending = coordinator.submit(allowed, client_of(&call), call.version, request);
    Ok(reply_with(call, pending, |outcome: Outcome<Response>| match outcome {
        Ok(Response::ConsumerGroupHeartbeat(response)) => response,
        outcome => ConsumerGroupHeartbeatResponse {
            error_code: failure(&outcome),
            ..ConsumerGroupHeartbeatResponse::default()
        },
    }))
}

/// The denial, if the member subscribes to a topic that it is not authorized to describe.
fn rejected_subscription(
    authorization: &Authorization,
    request: &ConsumerGroupHeartbeatRequest,
) -> Option<AuthorizationError> {
    let mut names = request.subscribed_topic_names.iter().flatten();
    names.find_map(|name| authorization.topic(Operation::Describe, name).err())
}

fn has_hidden_topic(authorization: &Authorization, group: &DescribedGroup) -> bool {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    let topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    hides_any(authorization, topics.map(|topic| &topic.topic_name))
}

/// Whether the client is not authorized to describe one of these topics.
pub(super) fn hides_any<'a>(authorization: &Authorization, names: impl Iterator<Item = &'a Str>) -> bool {
    let is_hidden = |name: &Str| authorization.topic(Operation::Describe, name).is_err();
    authorization.is_enforced() && names.collect::<BTreeSet<_>>().into_iter().any(is_hidden)
}

/// ConsumerGroupDescribe, versions 0 and 1. A group with a topic that the client may not describe gets an error
/// instead.
pub fn describe(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: ConsumerGroupDescribeRequest = call.decode()?;
    if let Err(error) = check_served(&coordinator.core) {
        let groups = request.group_ids.into_iter().map(|group_id| {
            let (error_code, error_message) = error.fields();
            DescribedGroup { group_id, error_code, error_message, ..DescribedGroup::default() }
        });
        return Ok(
            call.reply(&ConsumerGroupDescribeResponse { groups: groups.collect(), ..Default::default() })
        );
    }
    let shows_operations = request.include_authorized_operations;
    let submitted = each(coordinator, &call, Operation::Describe, &request.group_ids, |group_id| {
        Request::ConsumerGroupDescribe(vec![group_id])
    });
    let authorization = call.authorization.clone();
    Ok(reply_with_all(call, submitted, move |outcomes| {
        let groups = outcomes.into_iter().flat_map(|(group_id, outcome)| match outcome {
            Ok(Response::ConsumerGroupDescribe(described)) => described,
            outcome => {
                let error_code = failure(&outcome);
                vec![DescribedGroup { group_id, error_code, ..DescribedGroup::default() }]
            }
        });
        let mut groups: Vec<DescribedGroup> = groups.collect();
        for group in groups.iter_mut().filter(|group| group.error_code == 0) {
            if has_hidden_topic(&authorization, group) {
                let group_id = std::mem::take(&mut group.group_id);
                let error_code = ErrorCode::TopicAuthorizationFailed.code();
                let error_message = text(HIDDEN_TOPICS);
                *group = DescribedGroup { group_id, error_code, error_message, ..DescribedGroup::default() };
            } else if shows_operations {
                group.authorized_operations = authorization.operations(ResourceType::Group, &group.group_id);
            }
        }
        ConsumerGroupDescribeResponse { groups, ..ConsumerGroupDescribeResponse::default() }
    }))
}
