//! StreamsGroupHeartbeat (88), versions 0 and 1: a member joins (epoch 0), stays, leaves (-1), or leaves temporarily
//! (-2, static members only). Heartbeats drive the group's rebalance.

use klamm_config::StreamsGroupSettings;
use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use klamm_protocol::messages::streams_group_member_metadata_value::{
    Endpoint, KeyValue, StreamsGroupMemberMetadataValue,
};
use klamm_protocol::messages::streams_group_metadata_value::{
    LastAssignmentConfig, StreamsGroupMetadataValue,
};
use klamm_protocol::{ApiError, Str};
use klamm_types::Order as _;

use super::assignor::{TaskSpec, assign};
use super::member::{Member, Progress};
use super::reconcile::Reconciliation;
use super::response::Outcome;
use super::tasks::Tasks;
use super::validation::{Accepted, Heartbeat};
use super::{NOT_VALIDATED, StreamsGroup, records};
use crate::api::{Client, Response};
use crate::group::heartbeats::{LEAVE, LEAVE_STATIC, until_next_target_ms};
use crate::group::{ClassicState, Group, State};
use crate::step::Step;
use crate::timers::Timer;

impl State {
    pub(crate) fn streams_group_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        version: i16,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Response {
        let (response, missing_topics) =
            self.try_streams_heartbeat(step, client, version, request).unwrap_or_else(|error| {
                let (error_code, error_message) = error.fields();
                (
                    StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() },
                    Vec::new(),
                )
            });
        Response::StreamsGroupHeartbeat { response, missing_topics }
    }

    fn try_streams_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        version: i16,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(StreamsGroupHeartbeatResponse, Vec<CreatableTopic>), ApiError> {
        let heartbeat = Heartbeat::new(step, request)?;
        let group_id = &request.group_id;
        if matches!(request.member_epoch, LEAVE | LEAVE_STATIC) {
            return Ok((self.streams_group_mut(group_id)?.leave(step, request)?, Vec::new()));
        }
        let is_vacant = match self.groups.get(group_id) {
            Some(Group::Classic(group)) => group.state == ClassicState::Empty,
            other => other.is_none(),
        };
        if !(is_vacant && heartbeat.joins()) {
            let group = self.streams_group_mut(group_id)?;
            let accepted = group.accept(step, &heartbeat)?;
            return Ok((
                group.heartbeat(step, client, version, &heartbeat, accepted),
                group.missing_topics(),
            ));
        }
        let mut group = StreamsGroup::new(group_id.detached());
        let accepted = group.accept(step, &heartbeat)?;
        // An empty classic group is replaced, and its offsets remain.
        self.write_group_tombstones(step, group_id);
        let mut response = group.heartbeat(step, client, version, &heartbeat, accepted);
        let missing_topics = group.missing_topics();
        // As in Kafka, a new group starts like one that was loaded from these records.
        group.configured = None;
        group.endpoint_epoch = 0;
        response.endpoint_information_epoch = 0;
        self.groups.insert(group.id.clone(), Group::Streams(Box::new(group)));
        Ok((response, missing_topics))
    }
}

impl StreamsGroup {
    fn heartbeat(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        version: i16,
        heartbeat: &Heartbeat<'_>,
        accepted: Accepted,
    ) -> StreamsGroupHeartbeatResponse {
        let request = heartbeat.request;
        let settings = self.settings(step);
        let member_id = &request.member_id;
        if self.is_empty() {
            self.delay_first_assignment(step, &settings);
        }
        if let Some(old_id) = &accepted.replaces {
            self.replace_member(step, old_id, member_id);
        }
        let (affects_assignment, has_new_endpoint) = self.update_member_metadata(step, client, heartbeat);
        if self.topology.is_none() {
            self.write(step, records::topology(&self.id, heartbeat.topology.clone()));
        }
        self.remember(member_id, accepted);
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| member_id.detached());
        }
        self.bump_epoch_if_needed(step, &settings, affects_assignment);
        let delay = self.assign_if_due(step, &settings);
        let has_new_tasks = self.reconcile(step, member_id, heartbeat.owned.as_ref());
        self.renew_session(step, &settings, member_id);
        let outcome = Outcome { version, delay, has_new_tasks, has_new_endpoint, now_ms: step.now.timer_ms };
        self.respond(step.image, &settings, heartbeat, &outcome)
    }

    fn missing_topics(&self) -> Vec<CreatableTopic> {
        self.configured.as_ref().map(|configured| configured.missing_topics.clone()).unwrap_or_default()
    }

    /// Gives the other instances of a starting application time to join.
    fn delay_first_assignment(&self, step: &mut Step<'_>, settings: &StreamsGroupSettings) {
        let delay_ms = i64::from(settings.initial_rebalance_delay_ms);
        if delay_ms > 0 && step.timers.deadline_ms(&self.id, Timer::InitialDelay).is_none() {
            step.timers.set(&self.id, Timer::InitialDelay, step.now.timer_ms + delay_ms);
        }
    }

    /// Transfers a returning static member's state to its new member id.
    fn replace_member(&mut self, step: &mut Step<'_>, old_id: &Str, new_id: &Str) {
        let Some(old) = self.members.get(old_id).cloned() else { return };
        let target = self.targets.get(old_id).cloned().unwrap_or_default();
        self.write_removal(step, old_id);
        self.write(step, records::member(&self.id, new_id, Some(old.metadata)));
        self.write(step, records::target(&self.id, new_id, Some(&target)));
        let progress = Progress { epoch: 0, previous_epoch: 0, ..old.progress };
        self.write(step, records::progress(&self.id, new_id, Some(&progress)));
    }

    /// Writes the member's metadata if it has changed. Returns whether that calls for a new assignment, and whether its
    /// endpoint has changed.
    fn update_member_metadata(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        heartbeat: &Heartbeat<'_>,
    ) -> (bool, bool) {
        let request = heartbeat.request;
        let newcomer = Member::default();
        let before =
            self.members.get(&request.member_id).map_or(&newcomer.metadata, |member| &member.metadata);
        let after = updated_metadata(before, heartbeat, client);
        if after == *before {
            return (false, false);
        }
        // A static member may restart on another host without a rebalance.
        let affects_assignment = request.instance_id.is_none()
            || (after.topology_epoch, &after.rack_id, &after.client_tags, &after.process_id)
                != (before.topology_epoch, &before.rack_id, &before.client_tags, &before.process_id);
        let has_new_endpoint = after.user_endpoint != before.user_endpoint;
        self.write(step, records::member(&self.id, &request.member_id, Some(after)));
        (affects_assignment, has_new_endpoint)
    }

    /// Keeps what is not stored in records.
    fn remember(&mut self, member_id: &Str, accepted: Accepted) {
        if accepted.configured.is_some() {
            self.configured = accepted.configured;
            self.metadata_is_stale = false;
        }
        let Some(member) = self.members.get_mut(member_id) else { return };
        if let Some(offsets) = accepted.offsets {
            member.reported.offsets = offsets;
        }
        if let Some(end_offsets) = accepted.end_offsets {
            member.reported.end_offsets = end_offsets;
        }
    }

    /// Bumps the group epoch if a member, the topics, the readiness or the assignor's settings have changed.
    fn bump_epoch_if_needed(
        &mut self,
        step: &mut Step<'_>,
        settings: &StreamsGroupSettings,
        member_has_changed: bool,
    ) {
        let (Some(topology), Some(configured)) = (&self.topology, &self.configured) else { return };
        let mut next = StreamsGroupMetadataValue {
            metadata_hash: configured.metadata_hash,
            validated_topology_epoch: if configured.is_ready() { topology.epoch } else { NOT_VALIDATED },
            last_assignment_configs: Some(assignment_configs(settings)),
            ..self.metadata.clone()
        };
        if member_has_changed || next != self.metadata {
            next.epoch += 1;
            self.write(step, records::metadata(&self.id, Some(next)));
        }
    }

    /// Computes the target assignment of the group epoch if there is none. Returns the setting that delays it, if any.
    pub(super) fn assign_if_due(
        &mut self,
        step: &mut Step<'_>,
        settings: &StreamsGroupSettings,
    ) -> Option<&'static str> {
        if step.timers.deadline_ms(&self.id, Timer::InitialDelay).is_some() {
            return Some("streams.initial.rebalance.delay.ms");
        }
        if self.assignment_epoch >= self.metadata.epoch {
            return None;
        }
        if until_next_target_ms(step, settings.times, self.assignment_timestamp_ms) > 0 {
            return Some("streams.assignment.interval.ms");
        }
        let members: Vec<&Member> = self.members.values().map(|member| &**member).collect();
        let targets =
            self.members.keys().zip(assign(&members, &self.task_specs()?, settings.standby_replicas));
        let changed = targets.filter(|(id, target)| self.targets.get(*id) != Some(target));
        let mut next: Vec<_> =
            changed.map(|(id, target)| records::target(&self.id, id, Some(&target))).collect();
        next.push(records::target_epoch(&self.id, Some((self.metadata.epoch, step.now.wall_ms))));
        next.into_iter().for_each(|record| self.write(step, record));
        None
    }

    /// The tasks to assign, sorted; `None` until a heartbeat has checked the topology.
    fn task_specs(&self) -> Option<Vec<TaskSpec>> {
        let subtopologies = &self.topology.as_ref()?.subtopologies;
        let tasks = self.configured.as_ref()?.task_counts.iter().flat_map(|(id, count)| {
            let is_stateful = subtopologies.get(id).is_some_and(|it| !it.state_changelog_topics.is_empty());
            (0..*count).map(move |partition| TaskSpec { task: (id.clone(), partition), is_stateful })
        });
        Some(tasks.collect())
    }

    /// Moves a member one step toward its target assignment. Returns whether its tasks have changed.
    fn reconcile(&mut self, step: &mut Step<'_>, member_id: &Str, owned: Option<&Tasks>) -> bool {
        let Some(member) = self.members.get(member_id) else { return false };
        let nothing = Tasks::default();
        let target = self.targets.get(member_id).unwrap_or(&nothing);
        let Some(after) = (Reconciliation { group: self, member, target, owned }).step() else {
            return false;
        };
        let has_new_tasks = after.assigned != member.progress.assigned;
        self.write(step, records::progress(&self.id, member_id, Some(&after)));
        self.time_revocation(step, member_id);
        has_new_tasks
    }
}

/// The settings that an assignment depends on, in the form and order in which Kafka stores them.
fn assignment_configs(settings: &StreamsGroupSettings) -> Vec<LastAssignmentConfig> {
    let configs = [
        ("num.standby.replicas", settings.standby_replicas.to_string()),
        ("rack.aware.assignment.tags", settings.required_tags.join(",")),
    ];
    let set = configs.into_iter().filter(|(_, value)| !value.is_empty());
    set.map(|(key, value)| LastAssignmentConfig {
        key: Str::from_static(key),
        value: value.into(),
        ..Default::default()
    })
    .collect()
}

/// Applies a request's fields to a member's metadata; omitted fields are unchanged.
fn updated_metadata(
    before: &StreamsGroupMemberMetadataValue,
    heartbeat: &Heartbeat<'_>,
    client: &Client,
) -> StreamsGroupMemberMetadataValue {
    let request = heartbeat.request;
    let mut after = before.clone();
    after.client_id = client.id.clone();
    after.client_host = client.host.clone();
    after.instance_id = request.instance_id.clone().or(after.instance_id);
    after.rack_id = request.rack_id.clone().or(after.rack_id);
    after.process_id = request.process_id.clone().unwrap_or(after.process_id);
    if request.rebalance_timeout_ms != -1 {
        after.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &heartbeat.topology {
        after.topology_epoch = topology.epoch;
    }
    if heartbeat.joins() || request.user_endpoint.is_some() {
        let sent = request.user_endpoint.as_ref();
        after.user_endpoint =
            sent.map(|it| Endpoint { host: it.host.clone(), port: it.port, ..Default::default() });
    }
    if let Some(tags) = &request.client_tags {
        let tags = tags.iter().map(|tag| KeyValue {
            key: tag.key.clone(),
            value: tag.value.clone(),
            ..Default::default()
        });
        after.client_tags = tags.collect();
        after.client_tags.order_by(|one, other| one.key.cmp(&other.key));
    }
    after
}
