//! JoinGroup of a classic group.

use klamm_protocol::messages::join_group_request::JoinGroupRequest;
use klamm_protocol::messages::join_group_response::JoinGroupResponse;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;

use super::members::{fail_pending_join, join_error, protocols_of, respond_to_join};
use super::{ClassicGroup, ClassicMember, ClassicState};
use crate::api::{Client, Token};
use crate::step::Step;
use crate::timers::Timer;

/// From this version on, a new dynamic member first gets MEMBER_ID_REQUIRED (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// From this version on, a returning static leader can be told to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;
/// How long a new member's JoinGroup may wait. It cannot heartbeat yet, so its client may be gone.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 5 * 60 * 1000;
/// The longest string that a record can store.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

pub(crate) struct Join<'a> {
    pub(crate) token: Token,
    pub(crate) client: &'a Client,
    pub(crate) version: i16,
    pub(crate) request: &'a JoinGroupRequest,
}

impl ClassicGroup {
    /// Responds immediately, or when the rebalance's join phase completes.
    pub(crate) fn join(&mut self, step: &mut Step<'_>, join: &Join<'_>) {
        let request = join.request;
        let rejected = |code, member_id: &Str| Some(join_error(code, member_id.clone()));
        let is_unknown = request.member_id.is_empty();
        let response = if !self.accepts(&request.member_id, step.settings.max_size) {
            self.remove(step, &request.member_id);
            rejected(ErrorCode::GroupMaxSizeReached, &Str::empty())
        } else if self.state == ClassicState::Dead {
            rejected(ErrorCode::CoordinatorNotAvailable, &request.member_id)
        } else if !self.supports_protocols(&request.protocol_type, &request.protocols) {
            rejected(ErrorCode::InconsistentGroupProtocol, &request.member_id)
        } else if is_unknown {
            self.join_new(step, join)
        } else {
            self.join_known(step, join)
        };
        if let Some(response) = response {
            respond_to_join(step, join.token, response);
        }
    }

    /// Enforces `group.max.size`. During a rebalance only members that have joined count, so the last to rejoin are
    /// dropped if the limit was lowered.
    fn accepts(&self, member_id: &str, max_size: usize) -> bool {
        match self.state {
            ClassicState::Empty | ClassicState::Dead => true,
            ClassicState::PreparingRebalance => {
                self.members.get(member_id).is_some_and(|member| member.waiting_join.is_some())
                    || self.waiting_join() < max_size
            }
            ClassicState::CompletingRebalance | ClassicState::Stable => {
                self.members.contains_key(member_id) || self.members.len() < max_size
            }
        }
    }

    fn join_new(&mut self, step: &mut Step<'_>, join: &Join<'_>) -> Option<JoinGroupResponse> {
        let request = join.request;
        let prefix = request.group_instance_id.as_ref().unwrap_or(&join.client.id);
        let member_id = Str::from(format!("{prefix}-{}", java_uuid_string((step.generate_id)())));
        if member_id.len() > TEXT_BYTES_MAX {
            return Some(join_error(ErrorCode::InvalidRequest, Str::empty()));
        }
        if let Some(instance_id) = &request.group_instance_id {
            return match self.static_members.get(instance_id).cloned() {
                Some(old_id) => self.replace_static_member_on_join(step, join, &old_id, &member_id),
                None => self.join_as(step, join, member_id),
            };
        }
        if join.version < MEMBER_ID_REQUIRED_FROM {
            return self.join_as(step, join, member_id);
        }
        self.pending_members.insert(member_id.clone());
        let session_ms = i64::from(request.session_timeout_ms);
        step.timers.set(&self.id, Timer::Session(member_id.clone()), step.now.timer_ms + session_ms);
        Some(join_error(ErrorCode::MemberIdRequired, member_id))
    }

    fn join_known(&mut self, step: &mut Step<'_>, join: &Join<'_>) -> Option<JoinGroupResponse> {
        let request = join.request;
        if self.pending_members.contains(&request.member_id) {
            if request.group_instance_id.is_some() {
                // A static member is never pending, so the request is inconsistent.
                return Some(join_error(ErrorCode::UnknownMemberId, request.member_id.clone()));
            }
            return self.join_as(step, join, request.member_id.detached());
        }
        if let Err(code) = self.validate_member(&request.member_id, request.group_instance_id.as_ref()) {
            return Some(join_error(code, request.member_id.clone()));
        }
        let member_id = request.member_id.detached();
        let is_same = self.members.get(&member_id).is_some_and(|member| member.matches(&request.protocols));
        match self.state {
            // The member may have missed the response to its first JoinGroup.
            ClassicState::CompletingRebalance if is_same => Some(self.join_response(&member_id, false)),
            // A leader's JoinGroup always triggers a rebalance: something outside the group may have changed.
            ClassicState::Stable if is_same && !self.is_leader(&member_id) => {
                let mut response = self.join_response(&member_id, false);
                response.members = Vec::new();
                Some(response)
            }
            ClassicState::Empty | ClassicState::Dead => {
                Some(join_error(ErrorCode::UnknownMemberId, member_id))
            }
            _ => self.rejoin(step, join, &member_id),
        }
    }

    fn join_as(&mut self, step: &mut Step<'_>, join: &Join<'_>, member_id: Str) -> Option<JoinGroupResponse> {
        let request = join.request;
        let member = ClassicMember {
            id: member_id.clone(),
            instance_id: request.group_instance_id.as_ref().map(Str::detached),
            client_id: join.client.id.detached(),
            client_host: join.client.host.detached(),
            rebalance_timeout_ms: rebalance_timeout_ms(request, join.version),
            session_timeout_ms: request.session_timeout_ms,
            protocols: protocols_of(&request.protocols),
            assignment: bytes::Bytes::new(),
            waiting_join: Some(join.token),
            waiting_sync: None,
            is_new: true,
        };
        if self.state == ClassicState::PreparingRebalance && self.initial_delay.is_some() {
            self.new_member_added = true;
        }
        self.add(member, &request.protocol_type);
        let at_ms = step.now.timer_ms + NEW_MEMBER_JOIN_TIMEOUT_MS;
        step.timers.set(&self.id, Timer::Session(member_id), at_ms);
        self.rebalance_or_complete(step, "a new member joined");
        None
    }

    fn rejoin(&mut self, step: &mut Step<'_>, join: &Join<'_>, member_id: &Str) -> Option<JoinGroupResponse> {
        self.update(step, join, member_id);
        self.rebalance_or_complete(step, "a member rejoined");
        None
    }

    fn update(&mut self, step: &mut Step<'_>, join: &Join<'_>, member_id: &Str) {
        let Some(member) = self.members.get_mut(member_id) else { return };
        // The client has abandoned its previous JoinGroup.
        fail_pending_join(step, member, ErrorCode::RebalanceInProgress, member_id.clone());
        member.protocols = protocols_of(&join.request.protocols);
        member.rebalance_timeout_ms = rebalance_timeout_ms(join.request, join.version);
        member.session_timeout_ms = join.request.session_timeout_ms;
        member.waiting_join = Some(join.token);
    }

    /// A restarted static member replaces its old member id; a stable group does not rebalance.
    fn replace_static_member_on_join(
        &mut self,
        step: &mut Step<'_>,
        join: &Join<'_>,
        old_id: &Str,
        member_id: &Str,
    ) -> Option<JoinGroupResponse> {
        let leader_before = self.leader.clone();
        self.replace_static(step, old_id, member_id);
        self.update(step, join, member_id);
        let session_ms = i64::from(join.request.session_timeout_ms);
        step.timers.set(&self.id, Timer::Session(member_id.clone()), step.now.timer_ms + session_ms);
        match self.state {
            ClassicState::Stable if self.select_protocol() == self.protocol_name => {
                self.readmit_static_member(step, join, leader_before, member_id)
            }
            ClassicState::Stable => {
                self.rebalance_or_complete(step, "a static member changed the selected protocol");
                None
            }
            // The leader may have been sent the old id, so its assignment would miss this member.
            ClassicState::CompletingRebalance => {
                self.prepare_rebalance(step, "a static member rejoined");
                None
            }
            _ => {
                self.complete_join_if_all_joined(step);
                None
            }
        }
    }

    fn readmit_static_member(
        &mut self,
        step: &mut Step<'_>,
        join: &Join<'_>,
        leader_before: Option<Str>,
        member_id: &Str,
    ) -> Option<JoinGroupResponse> {
        if let Some(member) = self.members.get_mut(member_id) {
            member.waiting_join = None;
        }
        let value = self.to_value();
        if !self.check_record_size(step, &value) {
            return Some(join_error(ErrorCode::UnknownServerError, Str::empty()));
        }
        self.write(step, value);
        if join.version >= SKIP_ASSIGNMENT_FROM {
            return Some(self.join_response(member_id, self.is_leader(member_id)));
        }
        // With the leader's old id in the response, the member does not consider itself leader and assigns nothing.
        let mut response = self.join_response(member_id, false);
        response.members = Vec::new();
        response.leader = leader_before.unwrap_or_default();
        Some(response)
    }
}

/// Version 0 uses the session timeout as the rebalance timeout.
fn rebalance_timeout_ms(request: &JoinGroupRequest, version: i16) -> i32 {
    if version == 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms }
}

fn java_uuid_string(id: Uuid) -> String {
    let hex: String = id.0.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
}
