//! The classic group protocol: JoinGroup (11), Heartbeat (12), LeaveGroup (13), SyncGroup (14).

use klamm_coordinator::{Request, Response};
use klamm_net::Reply;
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::heartbeat_response::HeartbeatResponse;
use klamm_protocol::messages::join_group_request::JoinGroupRequest;
use klamm_protocol::messages::join_group_response::JoinGroupResponse;
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::leave_group_response::LeaveGroupResponse;
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_protocol::{DecodeError, ErrorCode};
use klamm_security::authorization::Operation;

use crate::coordinators::Outcome;
use crate::groups::GroupCoordinator;
use crate::handlers::coordinated::{client_of, failure, reply_with};
use crate::request::call::Call;

/// The first LeaveGroup version with several members.
const LEAVE_MANY_FROM: i16 = 3;
/// The first JoinGroup version whose protocol name is null, rather than empty, if there is none.
const PROTOCOL_NULLABLE_FROM: i16 = 7;
/// The first SyncGroup version with the protocol type and name.
const PROTOCOL_NAMED_FROM: i16 = 5;

/// JoinGroup, versions 0 to 9.
pub fn join_group(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: JoinGroupRequest = call.decode()?;
    let group_id = request.group_id.clone();
    let member_id = request.member_id.detached();
    let version = call.version;
    let allowed = call.authorization.group(Operation::Read, &group_id);
    let pending = coordinator.submit(allowed, client_of(&call), version, Request::JoinGroup(request));
    Ok(reply_with(call, pending, move |outcome: Outcome<Response>| {
        let mut response = match outcome {
            Ok(Response::JoinGroup(response)) => response,
            outcome => {
                JoinGroupResponse { error_code: failure(&outcome), member_id, ..JoinGroupResponse::default() }
            }
        };
        let protocol = response.protocol_name.take().filter(|name| !name.is_empty());
        response.protocol_name =
            if version < PROTOCOL_NULLABLE_FROM { Some(protocol.unwrap_or_default()) } else { protocol };
        response
    }))
}

/// SyncGroup, versions 0 to 5.
pub fn sync_group(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: SyncGroupRequest = call.decode()?;
    let is_advertised = request.protocol_type.is_some() && request.protocol_name.is_some();
    if call.version >= PROTOCOL_NAMED_FROM && !is_advertised {
        let error_code = ErrorCode::InconsistentGroupProtocol.code();
        return Ok(call.reply(&SyncGroupResponse { error_code, ..SyncGroupResponse::default() }));
    }
    let group_id = request.group_id.clone();
    let allowed = call.authorization.group(Operation::Read, &group_id);
    let pending = coordinator.submit(allowed, client_of(&call), call.version, Request::SyncGroup(request));
    Ok(reply_with(call, pending, |outcome: Outcome<Response>| match outcome {
        Ok(Response::SyncGroup(response)) => response,
        outcome => SyncGroupResponse { error_code: failure(&outcome), ..SyncGroupResponse::default() },
    }))
}

/// Heartbeat, versions 0 to 4.
pub fn heartbeat(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: HeartbeatRequest = call.decode()?;
    let group_id = request.group_id.clone();
    let allowed = call.authorization.group(Operation::Read, &group_id);
    let pending = coordinator.submit(allowed, client_of(&call), call.version, Request::Heartbeat(request));
    Ok(reply_with(call, pending, |outcome: Outcome<Response>| match outcome {
        Ok(Response::Heartbeat(response)) => response,
        // The member's session timeout restarts when its group is loaded.
        Err(ErrorCode::CoordinatorLoadInProgress) => HeartbeatResponse::default(),
        outcome => HeartbeatResponse { error_code: failure(&outcome), ..HeartbeatResponse::default() },
    }))
}

/// LeaveGroup, versions 0 to 5.
pub fn leave_group(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let mut request: LeaveGroupRequest = call.decode()?;
    let version = call.version;
    if version < LEAVE_MANY_FROM {
        let member_id = request.member_id.clone();
        request.members = vec![MemberIdentity { member_id, ..MemberIdentity::default() }];
    }
    let group_id = request.group_id.clone();
    let allowed = call.authorization.group(Operation::Read, &group_id);
    let pending = coordinator.submit(allowed, client_of(&call), version, Request::LeaveGroup(request));
    Ok(reply_with(call, pending, move |outcome: Outcome<Response>| {
        let mut response = match outcome {
            Ok(Response::LeaveGroup(response)) => response,
            outcome => LeaveGroupResponse { error_code: failure(&outcome), ..LeaveGroupResponse::default() },
        };
        if version < LEAVE_MANY_FROM {
            let own = response.members.first().map_or(0, |member| member.error_code);
            response.error_code = if response.error_code == 0 { own } else { response.error_code };
            response.members = Vec::new();
        }
        response
    }))
}
