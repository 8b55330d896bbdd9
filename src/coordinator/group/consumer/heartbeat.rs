//! ConsumerGroupHeartbeat (68), versions 0 and 1: a member joins (epoch 0), stays, leaves (-1), or leaves temporarily
//! (-2, static members only). In version 0 the coordinator may generate the member id. Heartbeats drive the group's
//! rebalance.
//!
//! All validation happens before the first record is written.

use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::consumer_group_heartbeat_response::{
    Assignment, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use klamm_protocol::{ApiError, ErrorCode, Str};

use super::member::{Member, MemberState};
use super::owned::AssignedPartitions;
use super::reconcile::Reconciliation;
use super::regex_refresh::PatternChange;
use super::{ConsumerGroup, records, regex};
use crate::api::Client;
use crate::assignor::Partitions;
use crate::group::heartbeats::{
    self, LEAVE, LEAVE_STATIC, LENGTH_BYTES_MAX, check_ids, check_instance_holder, check_record_size,
    invalid_request, sorted, unknown_member, unknown_state, unreleased_instance,
};
use crate::group::{Group, State};
use crate::step::Step;
use crate::timers::Timer;

/// A request with the partitions that it reports as owned.
struct Heartbeat<'a> {
    request: &'a ConsumerGroupHeartbeatRequest,
    owned: Option<Partitions>,
}

/// The member that a request refers to.
pub(super) struct MemberLookup {
    /// The existing member, or a new one.
    pub(super) member: Member,
    /// The previous member id of a returning static member.
    pub(super) replaces: Option<Str>,
}

impl State {
    pub(super) fn consumer_group(&self, group_id: &str) -> Option<&ConsumerGroup> {
        match self.groups.get(group_id) {
            Some(Group::Consumer(group)) => Some(group),
            _ => None,
        }
    }

    pub(super) fn consumer_group_mut(&mut self, group_id: &str) -> Option<&mut ConsumerGroup> {
        match self.groups.get_mut(group_id) {
            Some(Group::Consumer(group)) => Some(group),
            _ => None,
        }
    }

    pub(crate) fn consumer_group_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        version: i16,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, ApiError> {
        check_request(step, version, request)?;
        if matches!(request.member_epoch, LEAVE | LEAVE_STATIC) {
            return self.leave_by_heartbeat(step, request);
        }
        let topics = request.topic_partitions.as_ref();
        let owned = topics.map(|topics| {
            Partitions::of_topics(topics.iter().map(|topic| (topic.topic_id, &topic.partitions)))
        });
        self.handle_heartbeat(step, client, &Heartbeat { request, owned })
    }

    fn handle_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        client: &Client,
        heartbeat: &Heartbeat<'_>,
    ) -> Result<ConsumerGroupHeartbeatResponse, ApiError> {
        let request = heartbeat.request;
        let group_id = &request.group_id;
        let joins = request.member_epoch == 0;
        self.check_group(step, heartbeat)?;
        if joins {
            self.check_pattern(request)?;
        }
        self.upgrade_to_consumer_group(step, group_id, joins)?;
        let lookup = self.find_member(step, heartbeat)?;
        // UNKNOWN_MEMBER_ID takes precedence over an invalid pattern.
        if !joins {
            self.check_pattern(request)?;
        }
        let before = match &lookup.replaces {
            Some(old_id) => self.replace_member(step, group_id, old_id, lookup.member),
            None => lookup.member,
        };
        let after = updated_member(&before, request, client);
        let has_changed = self.update_member_metadata(step, group_id, &before, &after);
        let after = self.advance(step, group_id, &after.id, has_changed, heartbeat.owned.as_ref())?;
        let group = self.consumer_group(group_id).ok_or(ErrorCode::UnknownServerError)?;
        let settings = group.settings(step);
        let session_ends_ms = step.now.timer_ms + i64::from(settings.session_timeout_ms);
        step.timers.set(&group.id, Timer::Session(after.id.clone()), session_ends_ms);
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(after.id.clone()),
            member_epoch: after.epoch,
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            assignment: assignment_for(heartbeat, &before, &after),
            ..ConsumerGroupHeartbeatResponse::default()
        })
    }

    /// Checks the group's type and size.
    fn check_group(&self, step: &Step<'_>, heartbeat: &Heartbeat<'_>) -> Result<(), ApiError> {
        let request = heartbeat.request;
        let joins = request.member_epoch == 0;
        match self.groups.get(&request.group_id) {
            None if !joins => {
                let message =
                    format!("group {} does not exist; a member joins with epoch 0", request.group_id);
                return Err(ApiError::new(ErrorCode::GroupIdNotFound, message));
            }
            None => {}
            Some(Group::Consumer(group)) => {
                group.check_size(step, &request.member_id, request.instance_id.as_ref())?;
            }
            Some(Group::Classic(group)) if joins && group.members.is_empty() => {}
            Some(Group::Classic(group)) if joins => {
                group.check_upgrade(step)?;
                let is_static =
                    request.instance_id.as_ref().is_some_and(|id| group.static_members.contains_key(id));
                let is_member = is_static || group.members.contains_key(&request.member_id);
                check_size(step, group.members.len(), is_member)?;
            }
            Some(Group::Classic(_) | Group::Share(_) | Group::Streams(_)) => {
                return Err(not_a_consumer_group(&request.group_id));
            }
        }
        Ok(())
    }

    /// Validates the subscription regex, unless the group already has it.
    fn check_pattern(&self, request: &ConsumerGroupHeartbeatRequest) -> Result<(), ApiError> {
        let pattern = request.subscribed_topic_regex.as_ref().filter(|pattern| !pattern.is_empty());
        let Some(pattern) = pattern else { return Ok(()) };
        let group = self.consumer_group(&request.group_id);
        if group.is_some_and(|group| group.patterns.of(pattern) > 0) {
            return Ok(());
        }
        regex::compile(pattern).map(drop).map_err(|error| {
            let message = format!("the pattern {pattern} is not a valid RE2 expression: {error}");
            ApiError::new(ErrorCode::InvalidRegularExpression, message)
        })
    }

    /// Looks up or creates the member and validates its epoch.
    fn find_member(
        &mut self,
        step: &mut Step<'_>,
        heartbeat: &Heartbeat<'_>,
    ) -> Result<MemberLookup, ApiError> {
        let request = heartbeat.request;
        let group_id = &request.group_id;
        let fresh = ConsumerGroup::new(group_id.clone());
        let group = self.consumer_group(group_id).unwrap_or(&fresh);
        let joins = request.member_epoch == 0;
        let member_id = match request.member_id.as_str() {
            "" => Str::from((step.generate_id)().to_string()),
            _ => request.member_id.clone(),
        };
        let lookup = match &request.instance_id {
            None => group.dynamic_member(&member_id, joins)?,
            Some(instance_id) => {
                let lookup = group.static_member_for(&member_id, instance_id, joins)?;
                let held = lookup.replaces.as_ref().and_then(|_| group.static_member(instance_id));
                if let Some(held) = held.filter(|held| held.classic.is_none() && held.epoch != LEAVE_STATIC) {
                    return Err(unreleased_instance(&member_id, instance_id, &held.id));
                }
                lookup
            }
        };
        check_epoch(&lookup.member, request.member_epoch, heartbeat.owned.as_ref())?;
        Ok(lookup)
    }

    /// Writes the member's metadata and bumps the group epoch if a new target assignment is needed. Returns whether the
    /// subscription changed.
    pub(super) fn update_member_metadata(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        before: &Member,
        after: &Member,
    ) -> bool {
        let is_member =
            self.consumer_group(group_id).is_some_and(|group| group.members.contains_key(&after.id));
        let assignor_before = self.consumer_group(group_id).map(|group| group.assignor(step));
        if before != after || !is_member {
            let record = records::member(group_id, after);
            self.write(step, record);
        }
        let topics_changed = before.topics != after.topics;
        let pattern = self.on_pattern_change(step, group_id, before, after);
        // A classic member cannot have a pattern: if it had one, its new subscription is known immediately.
        let bump = match pattern {
            PatternChange::None => topics_changed,
            PatternChange::Unresolved => topics_changed || after.classic.is_some(),
            PatternChange::Resolved => true,
        };
        let Some(group) = self.consumer_group(group_id) else { return false };
        let bump = bump || assignor_before.is_some_and(|before| before != group.assignor(step));
        self.refresh_metadata(step, group_id, bump);
        topics_changed || pattern != PatternChange::None
    }

    /// Bumps the group epoch if `bump` is set, or a subscribed topic has changed.
    pub(super) fn refresh_metadata(&mut self, step: &mut Step<'_>, group_id: &Str, bump: bool) {
        let Some(group) = self.consumer_group(group_id) else { return };
        let has_old_record = group.has_partition_metadata;
        if bump || group.metadata_is_stale {
            self.bump_epoch_if(step, group_id, bump);
            if has_old_record {
                self.write(step, records::partition_metadata_tombstone(group_id));
            }
        }
    }

    /// Computes a new target assignment if one is due, then reconciles the member.
    pub(super) fn advance(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        member_id: &Str,
        has_changed: bool,
        owned: Option<&Partitions>,
    ) -> Result<Member, ApiError> {
        self.assign_if_due(step, group_id)?;
        self.reconcile(step, group_id, member_id, has_changed, owned)
    }

    pub(super) fn assign_if_due(&mut self, step: &mut Step<'_>, group_id: &Str) -> Result<(), ApiError> {
        let group = self.consumer_group(group_id).ok_or(ErrorCode::UnknownServerError)?;
        if group.target_is_due(step) {
            let target = group.next_target(step).map_err(|error| {
                let epoch = group.group_epoch;
                let message = format!("partitions could not be assigned for epoch {epoch}: {error}");
                ApiError::new(ErrorCode::UnknownServerError, message)
            })?;
            for record in target {
                self.write(step, record);
            }
        }
        Ok(())
    }

    /// Moves a member one step toward its target assignment.
    pub(super) fn reconcile(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        member_id: &Str,
        has_changed: bool,
        owned: Option<&Partitions>,
    ) -> Result<Member, ApiError> {
        let group = self.consumer_group(group_id).ok_or(ErrorCode::UnknownServerError)?;
        let member = group.members.get(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if !has_changed && member.is_reconciled_to(group.assignment_epoch) {
            return Ok(Member::clone(member));
        }
        let topics = group.topics_of(member, step.image);
        let reconciliation = Reconciliation { group, member, topics: &topics, has_changed, owned };
        let Some(after) = reconciliation.step() else { return Ok(Member::clone(member)) };
        if after.classic.is_none() {
            let timer = Timer::Rebalance(after.id.clone());
            if after.state == MemberState::UnrevokedPartitions {
                let at_ms = step.now.timer_ms + i64::from(after.rebalance_timeout_ms);
                step.timers.set(&group.id, timer, at_ms);
            } else {
                step.timers.cancel(&group.id, timer);
            }
        }
        let record = records::current_assignment(group_id, &after);
        self.write(step, record);
        Ok(after)
    }

    /// Transfers a returning static member's state to its new member id. Returns the new member.
    pub(super) fn replace_member(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        old_id: &Str,
        new: Member,
    ) -> Member {
        let target = self.consumer_group(group_id).and_then(|group| group.target(old_id)).cloned();
        self.write_removal(step, group_id, old_id);
        self.write(step, records::member(group_id, &new));
        self.write(step, records::target(group_id, &new.id, &target.unwrap_or_default()));
        self.write(step, records::current_assignment(group_id, &new));
        new
    }
}

impl ConsumerGroup {
    /// A static member that returns takes its own place (KAFKA-20601).
    pub(super) fn check_size(
        &self,
        step: &Step<'_>,
        member_id: &str,
        instance_id: Option<&Str>,
    ) -> Result<(), ApiError> {
        let is_static = instance_id.is_some_and(|id| self.static_member(id).is_some());
        check_size(step, self.members.len(), is_static || self.members.contains_key(member_id))
    }

    pub(super) fn dynamic_member(&self, member_id: &Str, may_be_new: bool) -> Result<MemberLookup, ApiError> {
        match self.members.get(member_id) {
            Some(member) => Ok(MemberLookup { member: Member::clone(member), replaces: None }),
            None if may_be_new => {
                Ok(MemberLookup { member: Member::new(member_id.detached()), replaces: None })
            }
            None => Err(self.unknown_member(member_id)),
        }
    }

    /// Looks up a static member. A joining member inherits the state of the instance id's previous owner.
    pub(super) fn static_member_for(
        &self,
        member_id: &Str,
        instance_id: &Str,
        joins: bool,
    ) -> Result<MemberLookup, ApiError> {
        match self.static_member(instance_id) {
            None if joins => self.dynamic_member(member_id, true),
            Some(held) if joins => {
                let mut member = held.clone();
                member.id = member_id.detached();
                member.epoch = 0;
                member.previous_epoch = 0;
                Ok(MemberLookup { member, replaces: Some(held.id.clone()) })
            }
            held => {
                let member = check_instance(held, member_id, instance_id)?;
                Ok(MemberLookup { member: member.clone(), replaces: None })
            }
        }
    }

    pub(super) fn unknown_member(&self, member_id: &str) -> ApiError {
        unknown_member(&self.id, member_id)
    }
}

/// Checks that this member owns the instance id.
pub(super) fn check_instance<'a>(
    held: Option<&'a Member>,
    member_id: &str,
    instance_id: &str,
) -> Result<&'a Member, ApiError> {
    check_instance_holder(held.map(|held| &held.id), member_id, instance_id)?;
    held.ok_or(ErrorCode::UnknownMemberId.into())
}

pub(super) fn not_a_consumer_group(group_id: &str) -> ApiError {
    ApiError::new(
        ErrorCode::GroupIdNotFound,
        format!("group {group_id} is not a consumer group, and cannot be converted to one"),
    )
}

fn check_size(step: &Step<'_>, size: usize, is_member: bool) -> Result<(), ApiError> {
    heartbeats::check_size("group.consumer.max.size", step.settings.consumer_max_size, size, is_member)
}

fn check_epoch(member: &Member, epoch: i32, owned: Option<&Partitions>) -> Result<(), ApiError> {
    let is_subset = |owned: &Partitions| {
        owned.flat().all(|(topic, partition)| member.assigned.contains(topic, partition))
    };
    heartbeats::check_epoch(epoch, member.epoch, member.previous_epoch, || owned.is_some_and(is_subset))?;
    if member.state == MemberState::Unknown && !owned.is_some_and(Partitions::is_empty) {
        return Err(unknown_state());
    }
    Ok(())
}

/// Applies a request's fields to a member; omitted fields are unchanged.
fn updated_member(before: &Member, request: &ConsumerGroupHeartbeatRequest, client: &Client) -> Member {
    let mut member = before.clone();
    let keep = |field: &mut Option<Str>, sent: &Option<Str>| {
        if sent.is_some() {
            field.clone_from(sent);
        }
    };
    keep(&mut member.instance_id, &request.instance_id);
    keep(&mut member.rack_id, &request.rack_id);
    keep(&mut member.assignor, &request.server_assignor);
    keep(&mut member.regex, &request.subscribed_topic_regex);
    if request.rebalance_timeout_ms != -1 {
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topics) = &request.subscribed_topic_names {
        member.topics = sorted(topics.clone());
    }
    member.client_id = client.id.clone();
    member.client_host = client.host.clone();
    member.classic = None;
    member
}

/// The response includes the assignment on join, for a full request, and whenever it changed.
fn assignment_for(heartbeat: &Heartbeat<'_>, before: &Member, after: &Member) -> Option<Assignment> {
    let request = heartbeat.request;
    let subscribes = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    let is_full_request = request.rebalance_timeout_ms != -1 && subscribes && heartbeat.owned.is_some();
    let is_included = request.member_epoch == 0 || is_full_request || before.assigned != after.assigned;
    is_included.then(|| wire_assignment(&after.assigned))
}

fn wire_assignment(assigned: &AssignedPartitions) -> Assignment {
    let partitions = assigned.partitions();
    let topics = partitions.iter().map(|(topic_id, partitions)| TopicPartitions {
        topic_id,
        partitions: partitions.to_vec(),
        ..TopicPartitions::default()
    });
    Assignment { topic_partitions: topics.collect(), ..Assignment::default() }
}

fn check_request(
    step: &Step<'_>,
    version: i16,
    request: &ConsumerGroupHeartbeatRequest,
) -> Result<(), ApiError> {
    let invalid = |message: &str| Err(invalid_request(message));
    let epoch = request.member_epoch;
    let member_id = (version >= 1 || epoch > 0 || epoch == LEAVE).then_some(&request.member_id);
    check_ids(&request.group_id, member_id, request.instance_id.as_ref(), request.rack_id.as_ref(), epoch)?;
    if epoch == 0 {
        if request.rebalance_timeout_ms == -1 {
            return invalid("a member that joins must send RebalanceTimeoutMs");
        }
        if request.topic_partitions.as_ref().is_none_or(|topics| !topics.is_empty()) {
            return invalid("a member that joins must send an empty list of TopicPartitions");
        }
        if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
            return invalid("a member that joins must send SubscribedTopicNames or SubscribedTopicRegex");
        }
    }
    let names = request.subscribed_topic_names.iter().flatten();
    let regex = request.subscribed_topic_regex.as_ref().map_or(0, |regex| regex.len());
    check_record_size(
        step,
        "subscription",
        regex + names.map(|name| name.len() + LENGTH_BYTES_MAX).sum::<usize>(),
    )?;
    let assignors = &step.settings.consumer_assignors;
    match &request.server_assignor {
        Some(assignor) if !assignors.iter().any(|known| *known == **assignor) => {
            let message =
                format!("unknown assignor {assignor}; group.consumer.assignors has {}", assignors.join(", "));
            Err(ApiError::new(ErrorCode::UnsupportedAssignor, message))
        }
        _ => Ok(()),
    }
}
