//! The rebalance of a classic group: it is prepared, members rejoin, the generation is bumped, and the leader's
//! assignment is distributed.

use std::collections::HashMap;

use bytes::Bytes;
use klamm_protocol::messages::group_metadata_key::GroupMetadataKey;
use klamm_protocol::messages::group_metadata_value::{GroupMetadataValue, MemberMetadata};
use klamm_protocol::messages::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_protocol::{ErrorCode, Str};
use tracing::{debug, warn};

use super::members::{fail_pending_sync, respond_to_join, respond_to_sync};
use super::{ClassicGroup, ClassicMember, ClassicState};
use crate::records::GroupRecord;
use crate::step::Step;
use crate::timers::Timer;

/// The first rebalance of an empty group waits for more members (`group.initial.rebalance.delay.ms`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InitialDelay {
    /// The current period.
    pub delay_ms: i64,
    /// How much longer the delay may be extended after it.
    pub left_ms: i64,
}

impl ClassicGroup {
    pub(super) fn transition(&mut self, step: &Step<'_>, state: ClassicState) {
        self.state = state;
        self.state_timestamp_ms = Some(step.now.wall_ms);
    }

    /// Starts a rebalance, or completes the join phase of the current one if all members have rejoined.
    pub(crate) fn rebalance_or_complete(&mut self, step: &mut Step<'_>, reason: &str) {
        match self.state {
            ClassicState::Empty | ClassicState::Stable | ClassicState::CompletingRebalance => {
                self.prepare_rebalance(step, reason);
            }
            ClassicState::PreparingRebalance => self.complete_join_if_all_joined(step),
            ClassicState::Dead => {}
        }
    }

    /// Starts a rebalance: every member must rejoin.
    pub(crate) fn prepare_rebalance(&mut self, step: &mut Step<'_>, reason: &str) {
        if self.state == ClassicState::CompletingRebalance {
            for member in self.members.values_mut() {
                member.assignment = Bytes::new();
            }
            self.propagate_error(step, ErrorCode::RebalanceInProgress);
        }
        self.pending_sync.clear();
        step.timers.cancel(&self.id, Timer::Sync);
        let is_first = self.state == ClassicState::Empty;
        debug!(group = %self.id, generation = self.generation, state = self.state.name(), reason, "preparing to rebalance");
        self.transition(step, ClassicState::PreparingRebalance);
        if is_first {
            // Schema registries only elect a leader, and the first to join stays the leader, so a delay gains nothing.
            let is_registry = self.protocol_type.as_deref() == Some("sr");
            let delay_ms =
                if is_registry { 0 } else { i64::from(step.settings.initial_rebalance_delay_ms.max(0)) };
            let left_ms = (self.rebalance_timeout_ms() - delay_ms).max(0);
            self.new_member_added = false;
            self.initial_delay = Some(InitialDelay { delay_ms, left_ms });
            step.timers.set(&self.id, Timer::Join, step.now.timer_ms + delay_ms);
        } else if self.have_all_joined() {
            self.complete_join(step);
        } else {
            step.timers.set(&self.id, Timer::Join, step.now.timer_ms + self.rebalance_timeout_ms());
        }
    }

    /// The initial rebalance waits out its delay even if all members have joined.
    pub(super) fn complete_join_if_all_joined(&mut self, step: &mut Step<'_>) {
        let is_first = self.initial_delay.is_some();
        if self.state == ClassicState::PreparingRebalance && !is_first && self.have_all_joined() {
            self.complete_join(step);
        }
    }

    /// The rebalance timeout or the initial rebalance delay has expired.
    pub(super) fn join_timer(&mut self, step: &mut Step<'_>) {
        if self.state != ClassicState::PreparingRebalance {
            return;
        }
        match self.initial_delay {
            Some(InitialDelay { delay_ms, left_ms }) if self.new_member_added && left_ms > 0 => {
                self.new_member_added = false;
                let next_ms = i64::from(step.settings.initial_rebalance_delay_ms.max(0)).min(left_ms);
                self.initial_delay =
                    Some(InitialDelay { delay_ms: next_ms, left_ms: (left_ms - delay_ms).max(0) });
                step.timers.set(&self.id, Timer::Join, step.now.timer_ms + next_ms);
            }
            _ => self.complete_join(step),
        }
    }

    /// Starts the next generation. Dynamic members that have not rejoined are removed.
    fn complete_join(&mut self, step: &mut Step<'_>) {
        step.timers.cancel(&self.id, Timer::Join);
        self.initial_delay = None;
        let missing =
            self.members.values().filter(|it| it.waiting_join.is_none() && it.instance_id.is_none());
        let missing: Vec<Str> = missing.map(|member| member.id.clone()).collect();
        for member_id in &missing {
            self.remove(step, member_id);
        }
        if !self.elect_joined_leader() && !self.members.is_empty() {
            // Only static members are left and none has rejoined: wait until their sessions expire.
            step.timers.set(&self.id, Timer::Join, step.now.timer_ms + self.rebalance_timeout_ms());
            return;
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.pending_sync.clear();
        self.protocol_name = self.select_protocol();
        self.read_subscriptions();
        if self.members.is_empty() {
            self.transition(step, ClassicState::Empty);
            self.write(step, self.to_value());
            return;
        }
        self.transition(step, ClassicState::CompletingRebalance);
        debug!(group = %self.id, generation = self.generation, members = self.members.len(), "all members joined, completing rebalance");
        self.respond_to_joins(step);
        self.check_none_pending();
        step.timers.set(&self.id, Timer::Sync, step.now.timer_ms + self.rebalance_timeout_ms());
    }

    fn respond_to_joins(&mut self, step: &mut Step<'_>) {
        let ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in ids {
            let response = self.join_response(&member_id, false);
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            if let Some(token) = member.waiting_join.take() {
                respond_to_join(step, token, response);
            }
            member.is_new = false;
            let session_ms = i64::from(member.session_timeout_ms);
            self.pending_sync.insert(member_id.clone());
            step.timers.set(&self.id, Timer::Session(member_id), step.now.timer_ms + session_ms);
        }
    }

    /// Only the leader's response lists the members.
    pub(super) fn join_response(&self, member_id: &Str, skip_assignment: bool) -> JoinGroupResponse {
        let member = |member: &ClassicMember| JoinGroupResponseMember {
            member_id: member.id.clone(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(self.protocol_name.as_ref()),
            ..JoinGroupResponseMember::default()
        };
        let members = if self.is_leader(member_id) {
            self.members.values().map(|it| member(it)).collect()
        } else {
            Vec::new()
        };
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment,
            member_id: member_id.clone(),
            members,
            ..JoinGroupResponse::default()
        }
    }

    /// Returns whether the group's record fits into a batch. If not, it logs why, since the members get no reason.
    pub(super) fn check_record_size(&self, step: &Step<'_>, value: &GroupMetadataValue) -> bool {
        let size = encoded_size(value);
        let max = step.record_bytes_max;
        if size > max {
            warn!(
                group = &*self.id,
                "cannot store the group: the subscriptions and assignments of its {} members take {size} bytes, and \
                 max.message.bytes of __consumer_offsets is {max}. Raise that, or use group.protocol=consumer",
                value.members.len()
            );
        }
        size <= max
    }

    /// Writes the leader's assignment to the log and responds to the pending SyncGroup requests.
    pub(super) fn assign(&mut self, step: &mut Step<'_>, assignments: &HashMap<&Str, &Bytes>) {
        let mut value = self.to_value();
        for member in &mut value.members {
            let given = assignments.get(&member.member_id);
            member.assignment = given.map(|given| Bytes::copy_from_slice(given)).unwrap_or_default();
        }
        if !self.check_record_size(step, &value) {
            for member in self.members.values_mut() {
                member.assignment = Bytes::new();
            }
            self.propagate_error(step, ErrorCode::UnknownServerError);
            self.rebalance_or_complete(step, "the assignment is too large for a record");
            return;
        }
        self.write(step, value);
        self.state_timestamp_ms = Some(step.now.wall_ms);
        let ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in ids {
            let response = self.sync_response(&member_id);
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            if let Some(token) = member.waiting_sync.take() {
                respond_to_sync(step, token, response);
                let session_ms = i64::from(member.session_timeout_ms);
                step.timers.set(&self.id, Timer::Session(member_id), step.now.timer_ms + session_ms);
            }
        }
        self.check_none_pending();
    }

    pub(super) fn sync_response(&self, member_id: &Str) -> SyncGroupResponse {
        SyncGroupResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            assignment: self
                .members
                .get(member_id)
                .map(|member| member.assignment.clone())
                .unwrap_or_default(),
            ..SyncGroupResponse::default()
        }
    }

    fn propagate_error(&mut self, step: &mut Step<'_>, code: ErrorCode) {
        let ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in ids {
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            if member.waiting_sync.is_some() {
                fail_pending_sync(step, member, code);
                let session_ms = i64::from(member.session_timeout_ms);
                step.timers.set(&self.id, Timer::Session(member_id), step.now.timer_ms + session_ms);
            }
        }
    }

    /// Removes the members that did not send SyncGroup in time.
    pub(super) fn sync_timer(&mut self, step: &mut Step<'_>) {
        let is_due = matches!(self.state, ClassicState::CompletingRebalance | ClassicState::Stable);
        if !is_due || self.pending_sync.is_empty() {
            return;
        }
        for member_id in std::mem::take(&mut self.pending_sync) {
            self.remove(step, &member_id);
        }
        self.prepare_rebalance(step, "members did not send SyncGroup in time");
    }

    pub(crate) fn to_value(&self) -> GroupMetadataValue {
        let member = |member: &ClassicMember| MemberMetadata {
            member_id: member.id.clone(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(self.protocol_name.as_ref()),
            assignment: member.assignment.clone(),
            ..MemberMetadata::default()
        };
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol_name.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.state_timestamp_ms.unwrap_or(-1),
            members: self.members.values().map(|it| member(it)).collect(),
            ..GroupMetadataValue::default()
        }
    }

    /// Applies a record of this group and queues it for the log.
    pub(crate) fn write(&mut self, step: &mut Step<'_>, value: GroupMetadataValue) {
        self.apply(&value);
        let key = GroupMetadataKey { group: self.id.clone() };
        step.effects.records.push(GroupRecord::GroupMetadata(key, Some(value)));
    }
}

/// An estimate of the record's size in bytes.
fn encoded_size(value: &GroupMetadataValue) -> usize {
    const MEMBER_OVERHEAD: usize = 32;
    let member = |member: &MemberMetadata| {
        MEMBER_OVERHEAD
            + member.member_id.len()
            + member.group_instance_id.as_ref().map_or(0, |id| id.len())
            + member.client_id.len()
            + member.client_host.len()
            + member.subscription.len()
            + member.assignment.len()
    };
    2 * MEMBER_OVERHEAD + value.members.iter().map(member).sum::<usize>()
}
