//! SyncGroup, Heartbeat, LeaveGroup and DescribeGroups of a classic group, its timers, and its checks of offset
//! commits.

use std::collections::HashMap;

use bytes::Bytes;
use klamm_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::leave_group_response::{LeaveGroupResponse, MemberResponse};
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::{ErrorCode, Str};

use super::members::{fail_pending_sync, respond_to_sync, sync_error};
use super::{ClassicGroup, ClassicMember, ClassicState};
use crate::api::Token;
use crate::step::Step;
use crate::timers::Timer;

impl ClassicGroup {
    /// Responds immediately, or when the leader's assignment arrives.
    pub(crate) fn sync(&mut self, step: &mut Step<'_>, token: Token, request: &SyncGroupRequest) {
        if let Err(code) = self.check_sync(request) {
            return respond_to_sync(step, token, sync_error(code));
        }
        match self.state {
            ClassicState::PreparingRebalance => {
                respond_to_sync(step, token, sync_error(ErrorCode::RebalanceInProgress));
            }
            ClassicState::CompletingRebalance => {
                if let Some(member) = self.members.get_mut(&request.member_id) {
                    fail_pending_sync(step, member, ErrorCode::RebalanceInProgress);
                    member.waiting_sync = Some(token);
                }
                self.has_synced(step, &request.member_id);
                if self.is_leader(&request.member_id) {
                    let given: HashMap<&Str, &Bytes> =
                        request.assignments.iter().map(|it| (&it.member_id, &it.assignment)).collect();
                    self.assign(step, &given);
                }
            }
            ClassicState::Stable => {
                self.has_synced(step, &request.member_id);
                let response = self.sync_response(&request.member_id);
                respond_to_sync(step, token, response);
            }
            ClassicState::Empty | ClassicState::Dead => {
                respond_to_sync(step, token, sync_error(ErrorCode::UnknownMemberId));
            }
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        match self.state {
            ClassicState::Dead => return Err(ErrorCode::CoordinatorNotAvailable),
            ClassicState::Empty => return Err(ErrorCode::UnknownMemberId),
            _ => {}
        }
        self.validate_member(&request.member_id, request.group_instance_id.as_ref())?;
        if request.generation_id != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differ = |requested: &Option<Str>, known: &Option<Str>| matches!((requested, known), (Some(requested), Some(known)) if requested != known);
        if differ(&request.protocol_type, &self.protocol_type)
            || differ(&request.protocol_name, &self.protocol_name)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn has_synced(&mut self, step: &mut Step<'_>, member_id: &Str) {
        self.pending_sync.remove(member_id);
        if self.pending_sync.is_empty() {
            step.timers.cancel(&self.id, Timer::Sync);
        }
    }

    pub(crate) fn heartbeat(&mut self, step: &mut Step<'_>, request: &HeartbeatRequest) -> ErrorCode {
        if self.state == ClassicState::Dead {
            return ErrorCode::CoordinatorNotAvailable;
        }
        if let Err(code) = self.validate_member(&request.member_id, request.group_instance_id.as_ref()) {
            return code;
        }
        if request.generation_id != self.generation {
            return ErrorCode::IllegalGeneration;
        }
        self.renew_session(step, &request.member_id);
        match self.state {
            ClassicState::PreparingRebalance => ErrorCode::RebalanceInProgress,
            ClassicState::Empty => ErrorCode::UnknownMemberId,
            _ => ErrorCode::None,
        }
    }

    pub(crate) fn renew_session(&self, step: &mut Step<'_>, member_id: &str) {
        if let Some(member) = self.members.get(member_id) {
            let at_ms = step.now.timer_ms + i64::from(member.session_timeout_ms);
            step.timers.set(&self.id, Timer::Session(member.id.clone()), at_ms);
        }
    }

    pub(crate) fn leave(&mut self, step: &mut Step<'_>, request: &LeaveGroupRequest) -> LeaveGroupResponse {
        let mut has_changed = false;
        let mut members = Vec::with_capacity(request.members.len());
        for member in &request.members {
            let code = match self.leaving(member) {
                Ok(member_id) => {
                    has_changed = true;
                    self.remove(step, &member_id);
                    ErrorCode::None
                }
                Err(code) => code,
            };
            members.push(MemberResponse {
                member_id: member.member_id.clone(),
                group_instance_id: member.group_instance_id.clone(),
                error_code: code.code(),
                ..MemberResponse::default()
            });
        }
        if has_changed {
            match self.state {
                ClassicState::Stable | ClassicState::CompletingRebalance => {
                    self.rebalance_or_complete(step, "members left");
                }
                _ => self.complete_join_if_all_joined(step),
            }
        }
        LeaveGroupResponse { members, ..LeaveGroupResponse::default() }
    }

    /// The member that a LeaveGroup identifies. An administrator may name a static member by instance id alone.
    fn leaving(&self, member: &MemberIdentity) -> Result<Str, ErrorCode> {
        if member.member_id.is_empty() {
            let by_instance = member.group_instance_id.as_ref().and_then(|id| self.static_members.get(id));
            return by_instance.cloned().ok_or(ErrorCode::UnknownMemberId);
        }
        if !self.pending_members.contains(&member.member_id) {
            self.validate_member(&member.member_id, member.group_instance_id.as_ref())?;
        }
        Ok(member.member_id.detached())
    }

    pub(crate) fn timer(&mut self, step: &mut Step<'_>, timer: &Timer) {
        match timer {
            Timer::Join => self.join_timer(step),
            Timer::Sync => self.sync_timer(step),
            Timer::Session(member_id) => self.session_timer(step, member_id),
            Timer::Rebalance(_)
            | Timer::Rejoin(_)
            | Timer::Resync(_)
            | Timer::RegexRefresh
            | Timer::StateTask
            | Timer::InitialDelay => {}
        }
    }

    fn session_timer(&mut self, step: &mut Step<'_>, member_id: &Str) {
        if self.pending_members.contains(member_id) {
            self.remove(step, member_id);
            return self.complete_join_if_all_joined(step);
        }
        let is_gone = self.members.get(member_id).is_some_and(|member| !member.is_waiting());
        if !is_gone {
            return;
        }
        self.remove(step, member_id);
        self.rebalance_or_complete(step, "a member's session timed out");
    }

    /// Starts the members' session timers after the group is loaded.
    pub(crate) fn loaded(&mut self, step: &mut Step<'_>) {
        self.read_subscriptions();
        for member in self.members.values() {
            let at_ms = step.now.timer_ms + i64::from(member.session_timeout_ms);
            step.timers.set(&self.id, Timer::Session(member.id.clone()), at_ms);
        }
        if self.members.len() > step.settings.max_size {
            self.prepare_rebalance(step, "the group has more members than group.max.size");
        } else if self.leader.is_none() && !self.members.is_empty() {
            self.prepare_rebalance(step, "the group was downgraded to the classic protocol");
        }
    }

    /// The protocol and the members' metadata are shown only for a stable group; the last assignments always.
    pub(crate) fn describe(&self) -> DescribedGroup {
        let is_stable = self.state == ClassicState::Stable;
        let member = |member: &ClassicMember| DescribedGroupMember {
            member_id: member.id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            member_metadata: if is_stable {
                member.metadata(self.protocol_name.as_ref())
            } else {
                Bytes::new()
            },
            member_assignment: member.assignment.clone(),
            ..DescribedGroupMember::default()
        };
        let protocol = self.protocol_name.clone().filter(|_| is_stable);
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: Str::from_static(self.state.name()),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol_data: protocol.unwrap_or_default(),
            members: self.members.values().map(|it| member(it)).collect(),
            ..DescribedGroup::default()
        }
    }

    /// Validates the member and generation of an OffsetCommit.
    pub(crate) fn check_offset_commit(
        &self,
        member_id: &str,
        instance_id: Option<&Str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        if self.state == ClassicState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        if generation < 0 && self.state == ClassicState::Empty {
            return Ok(());
        }
        if generation < 0 && member_id.is_empty() && instance_id.is_none() {
            return Err(ErrorCode::UnknownMemberId);
        }
        self.check_generation(member_id, instance_id, generation)?;
        if self.state == ClassicState::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    pub(crate) fn check_generation(
        &self,
        member_id: &str,
        instance_id: Option<&Str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        self.validate_member(member_id, instance_id)?;
        if generation == self.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }
}
