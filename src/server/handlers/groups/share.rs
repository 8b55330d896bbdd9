//! The group coordinator's APIs for share groups: ShareGroupHeartbeat (76), ShareGroupDescribe (77),
//! AlterShareGroupOffsets (91), DeleteShareGroupOffsets (92).

use klamm_coordinator::{Request, Response};
use klamm_metadata::Authorization;
use klamm_metadata::authorization::{AuthorizationError, AuthorizedGroup};
use klamm_net::Reply;
use klamm_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use klamm_protocol::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use klamm_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use klamm_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponse;
use klamm_protocol::messages::share_group_describe_request::ShareGroupDescribeRequest;
use klamm_protocol::messages::share_group_describe_response::{DescribedGroup, ShareGroupDescribeResponse};
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};

use super::consumer::{HIDDEN_TOPICS, hides_any};
use crate::coordinators::{Outcome, PendingOutcome};
use crate::core::Core;
use crate::groups::GroupCoordinator;
use crate::handlers::coordinated::{client_of, failure, reply_with, reply_with_all};
use crate::request::call::{Call, text};
use crate::share::{DISABLED_MESSAGE, is_enabled};

/// ShareGroupHeartbeat, version 1.
pub fn share_group_heartbeat(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: ShareGroupHeartbeatRequest = call.decode()?;
    let group_id = request.group_id.clone();
    let allowed = call.authorization.group(Operation::Read, &group_id).and_then(|allowed| {
        let mut names = request.subscribed_topic_names.iter().flatten();
        names
            .try_for_each(|name| call.authorization.topic(Operation::Describe, name).map(drop))
            .map(|()| allowed)
    });
    let pending = submit(coordinator, &call, allowed, Request::ShareGroupHeartbeat(request));
    Ok(reply_with(call, pending, |outcome| match outcome {
        Ok(Response::ShareGroupHeartbeat(response)) => response,
        outcome => {
            let (error_code, error_message) = rejection(&outcome);
            ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
        }
    }))
}

/// ShareGroupDescribe, version 1. A group with a topic that the client may not describe gets an error instead.
pub fn share_group_describe(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let ShareGroupDescribeRequest { group_ids, include_authorized_operations, .. } = call.decode()?;
    let submitted = group_ids.iter().map(|id| {
        let allowed = call.authorization.group(Operation::Describe, id);
        (id.detached(), submit(coordinator, &call, allowed, Request::ShareGroupDescribe(id.detached())))
    });
    let submitted = submitted.collect();
    let authorization = call.authorization.clone();
    Ok(reply_with_all(call, submitted, move |outcomes| {
        let groups = outcomes.into_iter().map(|(group_id, outcome)| {
            let mut group = described(&authorization, group_id, outcome);
            if include_authorized_operations && group.error_code == 0 {
                group.authorized_operations = authorization.operations(ResourceType::Group, &group.group_id);
            }
            group
        });
        ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() }
    }))
}

fn described(authorization: &Authorization, group_id: Str, outcome: Outcome<Response>) -> DescribedGroup {
    let (error_code, error_message) = match outcome {
        Ok(Response::ShareGroupDescribe(group)) => {
            let topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
            if !hides_any(authorization, topics.map(|topic| &topic.topic_name)) {
                return group;
            }
            (ErrorCode::TopicAuthorizationFailed.code(), text(HIDDEN_TOPICS))
        }
        outcome => rejection(&outcome),
    };
    DescribedGroup { group_id, error_code, error_message, ..Default::default() }
}

/// AlterShareGroupOffsets, version 0. The coordinator authorizes each topic.
pub fn alter_share_group_offsets(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: AlterShareGroupOffsetsRequest = call.decode()?;
    let group_id = request.group_id.clone();
    let allowed = call.authorization.group(Operation::Read, &group_id);
    let pending = submit(coordinator, &call, allowed, Request::AlterShareGroupOffsets(request));
    Ok(reply_with(call, pending, |outcome| match outcome {
        Ok(Response::AlterShareGroupOffsets(response)) => response,
        outcome => {
            let (error_code, error_message) = rejection(&outcome);
            AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
        }
    }))
}

/// DeleteShareGroupOffsets, version 0. The coordinator authorizes each topic.
pub fn delete_share_group_offsets(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: DeleteShareGroupOffsetsRequest = call.decode()?;
    let group_id = request.group_id.clone();
    let allowed = call.authorization.group(Operation::Delete, &group_id);
    let pending = submit(coordinator, &call, allowed, Request::DeleteShareGroupOffsets(request));
    Ok(reply_with(call, pending, |outcome| match outcome {
        Ok(Response::DeleteShareGroupOffsets(response)) => response,
        outcome => {
            let (error_code, error_message) = rejection(&outcome);
            DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }
        }
    }))
}

/// Fails unless share groups are enabled.
pub(super) fn check_served(core: &Core) -> Outcome<()> {
    if is_enabled(core) { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}

fn submit(
    coordinator: &GroupCoordinator,
    call: &Call,
    allowed: Result<AuthorizedGroup<'_>, AuthorizationError>,
    request: Request,
) -> PendingOutcome<Response> {
    match check_served(&coordinator.core) {
        Ok(()) => coordinator.submit(allowed, client_of(call), call.version, request),
        Err(code) => PendingOutcome::Now(Err(code)),
    }
}

/// The error code and message for an outcome that is not the expected response.
pub(super) fn rejection<A>(outcome: &Outcome<A>) -> (i16, Option<Str>) {
    let code = ErrorCode::from_wire(failure(outcome));
    let message = match code {
        ErrorCode::UnsupportedVersion => DISABLED_MESSAGE,
        code => code.message(),
    };
    (code.code(), text(message))
}
