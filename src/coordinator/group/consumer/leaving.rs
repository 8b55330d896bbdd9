//! Members that leave a consumer group or are fenced by a timeout, and the group's timers.

use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::leave_group_response::{LeaveGroupResponse, MemberResponse};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::Order as _;

use super::heartbeat::{check_instance, not_a_consumer_group};
use super::member::MemberState;
use super::owned::AssignedPartitions;
use super::{ConsumerGroup, metadata_hash, records};
use crate::assignor::Partitions;
use crate::group::heartbeats::{LEAVE_STATIC, cancel_timers};
use crate::group::{Group, State};
use crate::step::Step;
use crate::timers::{Timer, TimerKey};

impl State {
    /// A heartbeat of epoch -1 or -2.
    pub(super) fn leave_by_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, ApiError> {
        let group_id = &request.group_id;
        let member_id = &request.member_id;
        let group = match self.groups.get(group_id) {
            Some(Group::Consumer(group)) => group,
            Some(_) => return Err(not_a_consumer_group(group_id)),
            None => {
                return Err(ApiError::new(
                    ErrorCode::GroupIdNotFound,
                    format!("group {group_id} does not exist"),
                ));
            }
        };
        match &request.instance_id {
            None if !group.members.contains_key(member_id) => return Err(group.unknown_member(member_id)),
            None => {}
            Some(instance_id) => {
                check_instance(group.static_member(instance_id), member_id, instance_id)?;
            }
        }
        if request.member_epoch == LEAVE_STATIC {
            self.leave_static(step, group_id, member_id);
        } else {
            self.fence_members(step, group_id, std::slice::from_ref(member_id));
        }
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id.clone()),
            member_epoch: request.member_epoch,
            ..ConsumerGroupHeartbeatResponse::default()
        })
    }

    /// A static member retains its assignment until its session times out.
    fn leave_static(&mut self, step: &mut Step<'_>, group_id: &Str, member_id: &Str) {
        let Some(group) = self.consumer_group(group_id) else { return };
        let Some(mut member) = group.members.get(member_id).cloned() else { return };
        step.timers.cancel(&group.id, Timer::Rebalance(member.id.clone()));
        let assigned: Partitions = member.assigned.partitions();
        member.assigned = AssignedPartitions::since(&assigned, 0);
        member.pending_revocation = AssignedPartitions::default();
        member.epoch = LEAVE_STATIC;
        self.write(step, records::current_assignment(group_id, &member));
    }

    /// LeaveGroup for a consumer group.
    pub(crate) fn leave_consumer_group(
        &mut self,
        step: &mut Step<'_>,
        request: &LeaveGroupRequest,
    ) -> Result<LeaveGroupResponse, ApiError> {
        let group_id = &request.group_id;
        let group = self.consumer_group(group_id).ok_or(ErrorCode::UnknownMemberId)?;
        let mut leaving: Vec<Str> = Vec::new();
        let mut members = Vec::new();
        for identity in &request.members {
            let lookup = group.leaving_member(identity);
            members.push(MemberResponse {
                member_id: identity.member_id.clone(),
                group_instance_id: identity.group_instance_id.clone(),
                error_code: lookup.as_ref().map_or_else(|error| error.code, |_| ErrorCode::None).code(),
                ..MemberResponse::default()
            });
            leaving.extend(lookup.ok());
        }
        leaving.order();
        leaving.dedup();
        self.fence_members(step, group_id, &leaving);
        Ok(LeaveGroupResponse { members, ..LeaveGroupResponse::default() })
    }

    /// Removes members and bumps the group epoch, so that their partitions are reassigned. If only classic members
    /// remain, the group is downgraded instead.
    pub(super) fn fence_members(&mut self, step: &mut Step<'_>, group_id: &Str, leaving: &[Str]) {
        let Some(group) = self.consumer_group(group_id) else { return };
        if leaving.is_empty() {
            return;
        }
        if group.may_downgrade_without(step, leaving) {
            self.downgrade_to_classic_group(step, group_id, leaving);
            return;
        }
        let group_id = group.id.clone();
        let patterns: Vec<Str> =
            leaving.iter().filter_map(|member_id| group.members.get(member_id)?.pattern().cloned()).collect();
        for member_id in leaving {
            self.write_removal(step, &group_id, member_id);
            cancel_timers(step, &group_id, member_id);
        }
        let Some(group) = self.consumer_group(&group_id) else { return };
        let forgotten = group
            .resolved
            .keys()
            .chain(&patterns)
            .filter(|pattern| patterns.contains(pattern) && group.patterns.of(pattern) == 0);
        let mut forgotten: Vec<Str> = forgotten.cloned().collect();
        forgotten.order();
        forgotten.dedup();
        for pattern in forgotten {
            self.write(step, records::regex_tombstone(&group_id, &pattern));
        }
        let Some(group) = self.consumer_group(&group_id) else { return };
        let hash = metadata_hash::of_group(group.topics.names(), step.image);
        let epoch = group.group_epoch + 1;
        let is_empty = group.members.is_empty();
        self.write(step, records::epoch(&group_id, epoch, hash));
        if is_empty {
            // No timestamp, so that the next member does not wait for the assignment interval.
            self.write(step, records::target_epoch(&group_id, epoch, 0));
        }
    }

    /// Writes the tombstones of one member.
    pub(super) fn write_removal(&mut self, step: &mut Step<'_>, group_id: &Str, member_id: &Str) {
        self.write(step, records::current_assignment_tombstone(group_id, member_id));
        self.write(step, records::target_tombstone(group_id, member_id));
        self.write(step, records::member_tombstone(group_id, member_id));
    }

    pub(crate) fn consumer_group_timer(&mut self, step: &mut Step<'_>, due: &TimerKey) {
        let group_id = &due.group_id;
        let Some(group) = self.consumer_group(group_id) else { return };
        match &due.timer {
            Timer::Rebalance(member_id) => {
                let member = group.members.get(member_id);
                if member.is_some_and(|member| member.state == MemberState::UnrevokedPartitions) {
                    self.fence_members(step, group_id, std::slice::from_ref(member_id));
                }
            }
            Timer::Session(member_id) | Timer::Rejoin(member_id) | Timer::Resync(member_id) => {
                if group.members.contains_key(member_id) {
                    self.fence_members(step, group_id, std::slice::from_ref(member_id));
                }
            }
            Timer::RegexRefresh => self.refresh_patterns(step, group_id),
            Timer::Join | Timer::Sync | Timer::StateTask | Timer::InitialDelay => {}
        }
    }

    /// Starts the timers of all consumer groups after loading.
    pub(crate) fn consumer_groups_loaded(&mut self, step: &mut Step<'_>) {
        for group in self.groups.values() {
            let Group::Consumer(group) = group else { continue };
            let timeout_ms = group.settings(step).session_timeout_ms;
            for member in group.members.values() {
                let timeout_ms =
                    member.classic.as_ref().map_or(timeout_ms, |classic| classic.session_timeout_ms);
                let session_ends_ms = step.now.timer_ms + i64::from(timeout_ms);
                step.timers.set(&group.id, Timer::Session(member.id.clone()), session_ends_ms);
                if member.state == MemberState::UnrevokedPartitions {
                    let at_ms = step.now.timer_ms + i64::from(member.rebalance_timeout_ms);
                    step.timers.set(&group.id, Timer::Rebalance(member.id.clone()), at_ms);
                }
            }
        }
    }

    /// Marks the groups that subscribe to these created, changed or deleted topics for a refresh at their next
    /// heartbeat.
    pub(crate) fn consumer_groups_follow(&mut self, _step: &mut Step<'_>, topics: &[Str]) {
        for group in self.groups.values_mut() {
            let Group::Consumer(group) = group else { continue };
            group.topics_are_new |= !topics.is_empty();
            group.metadata_is_stale |= topics.iter().any(|topic| group.topics.contains(topic));
        }
    }
}

impl ConsumerGroup {
    /// The member that a LeaveGroup identifies. For a static member the instance id is enough.
    fn leaving_member(&self, identity: &MemberIdentity) -> Result<Str, ApiError> {
        let lookup = match &identity.group_instance_id {
            None => self
                .members
                .get(&identity.member_id)
                .ok_or_else(|| self.unknown_member(&identity.member_id))?,
            Some(instance_id) => {
                let held = self.static_member(instance_id);
                let member_id = match (identity.member_id.as_str(), held) {
                    ("", Some(held)) => &held.id,
                    _ => &identity.member_id,
                };
                check_instance(held, member_id, instance_id)?
            }
        };
        Ok(lookup.id.clone())
    }
}
