//! Routes JoinGroup, SyncGroup, Heartbeat and LeaveGroup to a classic or a consumer group.

use klamm_protocol::messages::group_metadata_key::GroupMetadataKey;
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::heartbeat_response::HeartbeatResponse;
use klamm_protocol::messages::join_group_request::JoinGroupRequest;
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::leave_group_response::{LeaveGroupResponse, MemberResponse};
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::{ErrorCode, Str};

use super::api::{Client, Response, Token};
use super::group::{ClassicGroup, Group, Join, State, join_error, sync_error};
use super::partition::is_group_id;
use super::records::GroupRecord;
use super::step::Step;

impl State {
    pub(super) fn join_group(
        &mut self,
        step: &mut Step<'_>,
        token: Token,
        client: &Client,
        version: i16,
        request: &JoinGroupRequest,
    ) {
        if let Err((code, member_id)) = self.check_join(step, request) {
            return step.effects.respond(token, Response::JoinGroup(join_error(code, member_id)));
        }
        match self.groups.get(&request.group_id) {
            Some(Group::Consumer(group)) if !group.is_empty() => {
                let joined = self.join_consumer_group(step, client, version, request);
                let response = joined.unwrap_or_else(|error| join_error(error.code, Str::empty()));
                return step.effects.respond(token, Response::JoinGroup(response));
            }
            Some(Group::Classic(_)) => {}
            _ if !request.member_id.is_empty() => {
                let rejected = join_error(ErrorCode::UnknownMemberId, request.member_id.clone());
                return step.effects.respond(token, Response::JoinGroup(rejected));
            }
            // An empty consumer or streams group is replaced, and its offsets remain.
            _ => {
                self.write_group_tombstones(step, &request.group_id);
                self.create_classic_group(step, &request.group_id);
            }
        }
        if let Some(Group::Classic(group)) = self.groups.get_mut(&request.group_id) {
            group.join(step, &Join { token, client, version, request });
        }
    }

    fn check_join(&self, step: &Step<'_>, request: &JoinGroupRequest) -> Result<(), (ErrorCode, Str)> {
        if !is_group_id(&request.group_id) {
            return Err((ErrorCode::InvalidGroupId, request.member_id.clone()));
        }
        let allowed = step.settings.min_session_timeout_ms..=step.settings.max_session_timeout_ms;
        if !allowed.contains(&request.session_timeout_ms) {
            return Err((ErrorCode::InvalidSessionTimeout, request.member_id.clone()));
        }
        match self.groups.get(&request.group_id) {
            Some(Group::Streams(group)) if group.is_empty() => Ok(()),
            Some(Group::Share(_) | Group::Streams(_)) => {
                Err((ErrorCode::InconsistentGroupProtocol, Str::empty()))
            }
            _ => Ok(()),
        }
    }

    /// A group is written to the log at its first member's first request.
    fn create_classic_group(&mut self, step: &mut Step<'_>, group_id: &Str) {
        let mut group = ClassicGroup::new(group_id.detached());
        group.state_timestamp_ms = Some(step.now.wall_ms);
        let key = GroupMetadataKey { group: group.id.clone() };
        let record = GroupRecord::GroupMetadata(key, Some(group.to_value()));
        self.write(step, record);
    }

    pub(super) fn sync_group(&mut self, step: &mut Step<'_>, token: Token, request: &SyncGroupRequest) {
        let response = match self.groups.get_mut(&request.group_id) {
            _ if !is_group_id(&request.group_id) => sync_error(ErrorCode::InvalidGroupId),
            Some(Group::Classic(group)) => return group.sync(step, token, request),
            Some(Group::Consumer(group)) if !group.is_empty() => {
                self.sync_consumer_group(step, request).unwrap_or_else(|error| sync_error(error.code))
            }
            _ => sync_error(ErrorCode::UnknownMemberId),
        };
        step.effects.respond(token, Response::SyncGroup(response));
    }

    pub(super) fn heartbeat(&mut self, step: &mut Step<'_>, request: &HeartbeatRequest) -> HeartbeatResponse {
        let code = match self.groups.get_mut(&request.group_id) {
            _ if !is_group_id(&request.group_id) => ErrorCode::InvalidGroupId,
            Some(Group::Classic(group)) => group.heartbeat(step, request),
            Some(Group::Consumer(_)) => match self.heartbeat_consumer_group(step, request) {
                Ok(()) => ErrorCode::None,
                Err(error) => error.code,
            },
            _ => ErrorCode::UnknownMemberId,
        };
        HeartbeatResponse { error_code: code.code(), ..HeartbeatResponse::default() }
    }

    pub(super) fn leave_group(
        &mut self,
        step: &mut Step<'_>,
        request: &LeaveGroupRequest,
    ) -> LeaveGroupResponse {
        let rejected =
            |code: ErrorCode| LeaveGroupResponse { error_code: code.code(), ..LeaveGroupResponse::default() };
        match self.groups.get_mut(&request.group_id) {
            _ if !is_group_id(&request.group_id) => rejected(ErrorCode::InvalidGroupId),
            Some(Group::Classic(group)) => group.leave(step, request),
            Some(Group::Consumer(_)) => {
                self.leave_consumer_group(step, request).unwrap_or_else(|error| rejected(error.code))
            }
            // A missing group has no members.
            _ => {
                let unknown = |member: &MemberIdentity| MemberResponse {
                    member_id: member.member_id.clone(),
                    group_instance_id: member.group_instance_id.clone(),
                    error_code: ErrorCode::UnknownMemberId.code(),
                    ..MemberResponse::default()
                };
                let members = request.members.iter().map(unknown).collect();
                LeaveGroupResponse { members, ..LeaveGroupResponse::default() }
            }
        }
    }
}
