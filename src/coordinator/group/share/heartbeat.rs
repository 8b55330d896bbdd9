//! ShareGroupHeartbeat (76), version 1: a member joins (epoch 0), stays, or leaves (-1).
//!
//! All validation happens before the first record is written.

use klamm_config::MemberTimeouts;
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::messages::share_group_heartbeat_response::{
    Assignment, ShareGroupHeartbeatResponse, TopicPartitions,
};
use klamm_protocol::{ApiError, ErrorCode, Str};

use super::{CurrentAssignment, MemberMetadata, ShareGroup, records};
use crate::api::Client;
use crate::assignor::Partitions;
use crate::group::State;
use crate::group::heartbeats::{
    LEAVE, LENGTH_BYTES_MAX, check_record_size, sorted, unknown_member, until_next_target_ms,
};
use crate::step::Step;
use crate::timers::{Timer, TimerKey};

/// The minimum heartbeat interval that a response gives.
const SHORTEST_INTERVAL_MS: i32 = 10;

impl State {
    pub(crate) fn share_group_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        request: &ShareGroupHeartbeatRequest,
    ) -> ShareGroupHeartbeatResponse {
        match self.admit(step, request) {
            Ok(group) if request.member_epoch == LEAVE => {
                group.remove(step, &request.member_id);
                let member_id = Some(request.member_id.clone());
                ShareGroupHeartbeatResponse { member_id, member_epoch: LEAVE, ..Default::default() }
            }
            Ok(group) => group.handle_heartbeat(step, client, request),
            Err(ApiError { code, message }) => ShareGroupHeartbeatResponse {
                error_code: code.code(),
                error_message: message,
                ..Default::default()
            },
        }
    }

    /// Validates a heartbeat and returns its group.
    fn admit(
        &mut self,
        step: &Step<'_>,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<&mut ShareGroup, ApiError> {
        check_request(request)?;
        if let Some(names) = &request.subscribed_topic_names {
            check_record_size(
                step,
                "subscription",
                names.iter().map(|name| name.len() + LENGTH_BYTES_MAX).sum(),
            )?;
            self.check_partition_metadata_size(step, &request.group_id, names.iter())?;
        }
        let group = match request.member_epoch {
            0 => self.share_group_or_new(&request.group_id)?,
            _ => self.share_group(&request.group_id)?,
        };
        group.check_member(step, &request.member_id, request.member_epoch)?;
        Ok(group)
    }

    pub(crate) fn share_group_timer(&mut self, step: &mut Step<'_>, due: &TimerKey) {
        let Ok(group) = self.share_group(&due.group_id) else { return };
        match &due.timer {
            Timer::Session(member_id) if group.members.contains_key(member_id) => {
                group.remove(step, member_id);
            }
            Timer::StateTask => {
                if let Some(report) = group.timeout_report() {
                    self.on_state_task_report(step, &report);
                }
            }
            _ => {}
        }
    }
}

impl ShareGroup {
    /// Starts the members' session timers after the group is loaded.
    pub(crate) fn loaded(&mut self, step: &mut Step<'_>) {
        let times = self.times(step);
        self.members.keys().for_each(|member_id| self.renew_session(step, times, member_id));
        self.forget_deleted_topics(step);
    }

    pub(crate) fn leave_requests(&self) -> impl Iterator<Item = ShareGroupHeartbeatRequest> {
        self.members.keys().map(|member_id| ShareGroupHeartbeatRequest {
            group_id: self.id.clone(),
            member_id: member_id.clone(),
            member_epoch: LEAVE,
            ..Default::default()
        })
    }

    fn renew_session(&self, step: &mut Step<'_>, times: MemberTimeouts, member_id: &Str) {
        let ends_ms = step.now.timer_ms + i64::from(times.session_timeout_ms);
        step.timers.set(&self.id, Timer::Session(member_id.detached()), ends_ms);
    }

    fn check_member(&self, step: &Step<'_>, member_id: &Str, epoch: i32) -> Result<(), ApiError> {
        let max = step.settings.share.max_size;
        match self.members.get(member_id).map(|member| &member.current_assignment) {
            Some(known) if [0, LEAVE, known.epoch, known.previous_epoch].contains(&epoch) => Ok(()),
            Some(known) => {
                let message = format!(
                    "member {member_id} is at epoch {}, not at {epoch}; it must rejoin with epoch 0",
                    known.epoch
                );
                Err(ApiError::new(ErrorCode::FencedMemberEpoch, message))
            }
            None if epoch != LEAVE && self.members.len() >= max => {
                let message = format!("the group is full: group.share.max.size is {max}");
                Err(ApiError::new(ErrorCode::GroupMaxSizeReached, message))
            }
            None if epoch == 0 => self.check_open(),
            None => Err(unknown_member(&self.id, member_id)),
        }
    }

    fn handle_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        request: &ShareGroupHeartbeatRequest,
    ) -> ShareGroupHeartbeatResponse {
        let member_id = &request.member_id;
        let times = self.times(step);
        let has_resubscribed = self.update_member_metadata(step, client, request);
        let needs_bump = std::mem::take(&mut self.metadata_is_stale) && self.needs_epoch_bump(step.image);
        let initializations = self.due_initializations(step);
        if has_resubscribed || needs_bump || !initializations.is_empty() {
            self.bump_epoch(step);
        }
        if self.until_target_ms(step, times) == Some(0) {
            self.assign(step);
        }
        let has_moved = self.reconcile(step, member_id, has_resubscribed);
        self.initialize(step, initializations);
        self.renew_session(step, times, member_id);

        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(member_id.clone()),
            heartbeat_interval_ms: self.interval_ms(step, times),
            ..Default::default()
        };
        if let Some(CurrentAssignment { epoch, assigned, .. }) =
            self.members.get(member_id).map(|member| &member.current_assignment)
        {
            // A member with an older epoch may have lost the response with its assignment.
            let is_included =
                has_moved || request.member_epoch != *epoch || request.subscribed_topic_names.is_some();
            response.member_epoch = *epoch;
            response.assignment = is_included.then(|| wire_assignment(assigned));
        }
        response
    }

    /// Writes the member's metadata; omitted fields are unchanged. Returns whether its subscription changed.
    fn update_member_metadata(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        request: &ShareGroupHeartbeatRequest,
    ) -> bool {
        let unknown = MemberMetadata::default();
        let before = self.members.get(&request.member_id).map_or(&unknown, |member| &member.metadata);
        let after = MemberMetadata {
            rack_id: request.rack_id.clone().or_else(|| before.rack_id.clone()),
            client_id: client.id.clone(),
            client_host: client.host.clone(),
            topics: request.subscribed_topic_names.clone().map_or_else(|| before.topics.clone(), sorted),
        };
        let has_resubscribed = after.topics != before.topics;
        if after != *before {
            self.write(step, records::metadata(&self.id, &request.member_id, Some(&after)));
        }
        has_resubscribed
    }

    /// Gives a member its target assignment, without topics that it has since unsubscribed from. Returns whether its
    /// partitions changed.
    fn reconcile(&mut self, step: &mut Step<'_>, member_id: &Str, has_resubscribed: bool) -> bool {
        let Some(member) = self.members.get(member_id) else { return false };
        let before = &member.current_assignment;
        let epoch = self.assignment_epoch;
        if before.epoch == epoch && !has_resubscribed {
            return false;
        }
        let topics = member.metadata.topics.iter().filter_map(|name| step.image.topic(name));
        let target = self.targets.get(member_id);
        let assigned =
            Partitions::of_topics(topics.filter_map(|topic| Some((topic.id, target?.of(topic.id)))));
        let has_moved = assigned != before.assigned;
        let previous_epoch = if before.epoch == epoch { before.previous_epoch } else { before.epoch };
        let after = CurrentAssignment { epoch, previous_epoch, assigned };
        if after != *before {
            self.write(step, records::current_assignment(&self.id, member_id, Some(&after)));
        }
        has_moved
    }

    /// The time until the next target assignment; `None` if the group needs none.
    fn until_target_ms(&self, step: &Step<'_>, times: MemberTimeouts) -> Option<i64> {
        let is_needed = self.assignment_epoch < self.group_epoch;
        is_needed.then(|| until_next_target_ms(step, times, self.assignment_timestamp_ms))
    }

    /// Members learn of partitions only from heartbeats, so the interval is shortened while an assignment is pending.
    fn interval_ms(&self, step: &Step<'_>, times: MemberTimeouts) -> i32 {
        let waits_ms = [self.until_target_ms(step, times), self.until_state_ms(step)];
        let soonest_ms = waits_ms.into_iter().flatten().min().and_then(|ms| i32::try_from(ms).ok());
        soonest_ms.unwrap_or(i32::MAX).max(SHORTEST_INTERVAL_MS).min(times.heartbeat_interval_ms)
    }

    fn remove(&mut self, step: &mut Step<'_>, member_id: &Str) {
        self.write(step, records::current_assignment(&self.id, member_id, None));
        self.write(step, records::target(&self.id, member_id, None));
        self.write(step, records::metadata(&self.id, member_id, None));
        self.bump_epoch(step);
        step.timers.cancel(&self.id, Timer::Session(member_id.clone()));
    }
}

fn wire_assignment(assigned: &Partitions) -> Assignment {
    let topic = |topic_id, partitions| TopicPartitions { topic_id, partitions, ..Default::default() };
    Assignment { topic_partitions: assigned.listed(topic), ..Default::default() }
}

fn check_request(request: &ShareGroupHeartbeatRequest) -> Result<(), ApiError> {
    let is_blank = |text: &Str| text.trim().is_empty();
    let has_no_topics = request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty);
    let checks = [
        (is_blank(&request.member_id), "MemberId is empty"),
        (is_blank(&request.group_id), "GroupId is empty"),
        (request.rack_id.as_ref().is_some_and(is_blank), "RackId is empty"),
        (request.member_epoch == 0 && has_no_topics, "a member that joins must send SubscribedTopicNames"),
        (request.member_epoch < LEAVE, "MemberEpoch must not be below -1"),
    ];
    let failed = checks.into_iter().find(|(has_failed, _)| *has_failed);
    failed.map_or(Ok(()), |(_, message)| Err(ApiError::new(ErrorCode::InvalidRequest, message)))
}
