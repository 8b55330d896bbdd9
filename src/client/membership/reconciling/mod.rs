//! The member side of the consumer group protocol (KIP-848). The coordinator sends a target assignment; the member
//! revokes what it must, adopts the rest, and acknowledges that in its next heartbeat.
//!
//! A heartbeat contains only the fields that changed since the last successful one, or all fields after a failure.
//! Assignments use topic ids, which are resolved to names before they are applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use klamm_protocol::messages::consumer_group_heartbeat_response::{
    Assignment, ConsumerGroupHeartbeatResponse,
};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{Backoff, Collect as _, Uuid};

use super::ConsumerGroupMetadata;
use super::protocol::{Call, Common, LeaveRequest, Notification, Protocol, Response, Step};
use crate::assignor::{PartitionCounts, PartitionKey};
use crate::config::GroupOptions;
use crate::error::{BrokerError, ClientError};

/// The member epochs that join and leave the group.
const JOINING: i32 = 0;
const LEAVING: i32 = -1;
const LEAVING_STATIC: i32 = -2;
/// The delay before looking up unresolved topic ids again.
const NAME_LOOKUP_BACKOFF: Duration = Duration::from_millis(500);
/// A coordinator computes at most one assignment a second by default, so a new member without partitions asks again early.
const EARLY_INTERVAL: Duration = Duration::from_millis(500);
const EARLY_PERIOD: Duration = Duration::from_secs(2);

type TopicIdPartition = (Uuid, i32);

/// A member of a group of type `consumer`.
pub(super) struct Reconciling {
    group: Str,
    options: GroupOptions,
    rack: Option<Str>,
    regex: Option<Str>,
    common: Common,
    topics: BTreeSet<Arc<str>>,
    member_id: Str,
    epoch: i32,
    joined_at: Duration,
    names: BTreeMap<Uuid, Arc<str>>,
    lookup_names_at: Duration,
    /// The partitions that the application may read.
    owned: BTreeSet<TopicIdPartition>,
    /// The target assignment, until it is reached.
    target: Option<BTreeSet<TopicIdPartition>>,
    /// The partitions that the application is revoking.
    releasing: Option<BTreeSet<TopicIdPartition>>,
    heartbeat_interval: Duration,
    /// When the last heartbeat was sent. Its response may be as old, if the process was suspended since.
    heartbeat_sent_at: Duration,
    next_heartbeat: Duration,
    /// The next heartbeat includes all fields.
    sends_all: bool,
    /// The next heartbeat includes the owned partitions.
    sends_owned: bool,
    sends_topics: bool,
    is_paused: bool,
    /// Whether the application has been notified of an assignment, even an empty one.
    has_assignment: bool,
}

impl Reconciling {
    /// The broker evaluates `regex`. `member_id` must be globally unique.
    pub(super) fn new(
        group: &str,
        member_id: &str,
        options: GroupOptions,
        rack: Option<&str>,
        regex: Option<&str>,
        backoff: Backoff,
    ) -> Self {
        Self {
            group: group.into(),
            rack: rack.map(Into::into),
            regex: regex.map(Into::into),
            common: Common::new(backoff),
            topics: BTreeSet::new(),
            member_id: member_id.into(),
            epoch: JOINING,
            joined_at: Duration::ZERO,
            names: BTreeMap::new(),
            lookup_names_at: Duration::ZERO,
            owned: BTreeSet::new(),
            target: None,
            releasing: None,
            heartbeat_interval: options.heartbeat_interval,
            heartbeat_sent_at: Duration::ZERO,
            next_heartbeat: Duration::ZERO,
            sends_all: true,
            sends_owned: false,
            sends_topics: false,
            is_paused: false,
            has_assignment: false,
            options,
        }
    }

    fn instance_id(&self) -> Option<Str> {
        self.options.instance_id.as_deref().map(Into::into)
    }

    fn heartbeat(&mut self, now: Duration) -> Step {
        self.heartbeat_sent_at = now;
        let all = std::mem::take(&mut self.sends_all) || self.epoch == JOINING;
        let sends_owned = std::mem::take(&mut self.sends_owned) || all;
        let sends_topics = std::mem::take(&mut self.sends_topics) || all;
        let owned = || {
            let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
            for &(id, partition) in &self.owned {
                topics.entry(id).or_default().push(partition);
            }
            let topics = topics.into_iter();
            topics
                .map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions, ..Default::default() })
                .collect()
        };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: self.instance_id(),
            rack_id: self.rack.clone().filter(|_| all),
            rebalance_timeout_ms: if all {
                i32::try_from(self.options.poll_interval_max.as_millis()).unwrap_or(i32::MAX)
            } else {
                -1
            },
            subscribed_topic_names: sends_topics
                .then(|| self.topics.iter().map(|topic| (&**topic).into()).collect()),
            subscribed_topic_regex: self.regex.clone().filter(|_| sends_topics),
            server_assignor: self.options.remote_assignor.as_deref().map(Into::into).filter(|_| all),
            topic_partitions: sends_owned.then(owned),
            ..Default::default()
        };
        self.common.send(Call::Reconcile(request))
    }

    fn on_heartbeat(&mut self, now: Duration, response: ConsumerGroupHeartbeatResponse) {
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => {}
            code => return self.on_error(now, code, response.error_message),
        }
        self.common.succeeded();
        if let Some(member_id) = response.member_id {
            self.member_id = member_id;
        }
        if self.epoch == JOINING {
            self.joined_at = now;
        }
        self.epoch = response.member_epoch;
        let interval = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
        if interval > 0 {
            self.heartbeat_interval = Duration::from_millis(interval);
        }
        self.next_heartbeat = self.heartbeat_sent_at + self.heartbeat_interval;
        if self.owned.is_empty() && now < self.joined_at + EARLY_PERIOD {
            self.next_heartbeat = self.next_heartbeat.min(now + EARLY_INTERVAL);
        }
        if let Some(assignment) = response.assignment {
            self.target = Some(parts_of(&assignment));
        }
        if self.target.is_none() && !std::mem::replace(&mut self.has_assignment, true) {
            self.common.notifications.push_back(Notification::Assigned(Vec::new()));
        }
    }

    fn on_error(&mut self, now: Duration, code: ErrorCode, message: Option<Str>) {
        let message = message.map(|message| message.to_string());
        let error: ClientError = BrokerError { code, about: format!("group {}", self.group), message }.into();
        match code {
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => self.lose(now),
            // The group has expired, or was deleted, while this member was away.
            ErrorCode::GroupIdNotFound if self.epoch != JOINING => self.lose(now),
            // A missing topic ACL may still be granted, so that error is retried too.
            code if code.is_retriable() || code == ErrorCode::TopicAuthorizationFailed => {
                self.failed(now, error);
            }
            _ => self.common.failed = Some(error.into()),
        }
    }

    fn failed(&mut self, now: Duration, error: ClientError) {
        self.sends_all = true;
        self.next_heartbeat = self.common.after_failure(now, error);
    }

    fn lose(&mut self, now: Duration) {
        let owned = std::mem::take(&mut self.owned);
        let lost = self.named(&owned);
        if !lost.is_empty() {
            self.common.notifications.push_back(Notification::Lost(lost));
        }
        self.target = None;
        self.releasing = None;
        self.epoch = JOINING;
        self.sends_all = true;
        self.has_assignment = false;
        self.next_heartbeat = now;
    }

    fn named(&self, parts: &BTreeSet<TopicIdPartition>) -> Vec<PartitionKey> {
        let named = |&(id, partition): &TopicIdPartition| Some((Arc::clone(self.names.get(&id)?), partition));
        parts.iter().filter_map(named).collect()
    }

    /// The next step toward the target assignment; `None` if there is none, or a revocation is in progress.
    fn reconcile(&mut self, now: Duration) -> Option<Step> {
        if self.releasing.is_some() {
            return None;
        }
        let target = self.target.as_ref()?;
        let gone: BTreeSet<TopicIdPartition> = self.owned.difference(target).copied().collect_set();
        if !gone.is_empty() {
            let revoked = self.named(&gone);
            self.releasing = Some(gone);
            return Some(Step::Notify(Notification::Revoke(revoked)));
        }
        let unnamed: BTreeSet<Uuid> =
            target.iter().map(|(id, _)| *id).filter(|id| !self.names.contains_key(id)).collect_set();
        if !unnamed.is_empty() {
            if now < self.lookup_names_at {
                return None;
            }
            return Some(self.common.send(Call::Names(unnamed.into_iter().collect())));
        }
        let added: BTreeSet<TopicIdPartition> = target.difference(&self.owned).copied().collect_set();
        self.owned = self.target.take().unwrap_or_default();
        self.sends_owned = true;
        self.has_assignment = true;
        self.next_heartbeat = now;
        Some(Step::Notify(Notification::Assigned(self.named(&added))))
    }
}

impl Protocol for Reconciling {
    fn next(&mut self, now: Duration) -> Step {
        if let Some(step) = self.common.first() {
            return step;
        }
        if self.is_paused {
            return Step::Wait(None);
        }
        if let Some(step) = self.reconcile(now) {
            return step;
        }
        if now >= self.next_heartbeat {
            return self.heartbeat(now);
        }
        let names = (self.target.is_some() && self.releasing.is_none()).then_some(self.lookup_names_at);
        Step::Wait(Some(names.map_or(self.next_heartbeat, |names| names.min(self.next_heartbeat))))
    }

    fn on_response(&mut self, now: Duration, outcome: Result<Response, ClientError>) {
        self.common.is_in_flight = false;
        match outcome {
            _ if self.is_paused => {}
            Ok(Response::Reconcile(response)) => self.on_heartbeat(now, response),
            Ok(Response::Names(names)) => {
                self.names.extend(names);
                self.lookup_names_at = now + NAME_LOOKUP_BACKOFF;
            }
            Ok(_) => {}
            Err(error) => match error.code() {
                _ if error.is_retriable() => self.failed(now, error),
                Some(code) => self.on_error(now, code, None),
                None => self.common.failed = Some(error.into()),
            },
        }
    }

    fn common(&mut self) -> &mut Common {
        &mut self.common
    }

    fn released(&mut self, now: Duration) {
        let Some(gone) = self.releasing.take() else { return };
        self.owned.retain(|part| !gone.contains(part));
        // The coordinator reassigns them once a heartbeat acknowledges the revocation.
        self.sends_owned = true;
        self.next_heartbeat = now;
    }

    fn heartbeat_now(&mut self, now: Duration) {
        self.next_heartbeat = now;
    }

    fn watched(&self) -> Vec<Arc<str>> {
        Vec::new()
    }

    fn subscribed(&mut self, now: Duration, topics: &BTreeSet<Arc<str>>, _: &PartitionCounts) {
        if self.topics != *topics {
            self.topics.clone_from(topics);
            self.sends_topics = true;
            self.next_heartbeat = now;
        }
    }

    fn pause(&mut self) -> Option<LeaveRequest> {
        let leave_request = self.leave_request();
        self.lose(Duration::ZERO);
        self.is_paused = true;
        leave_request
    }

    fn resume(&mut self, now: Duration) {
        if std::mem::take(&mut self.is_paused) {
            self.next_heartbeat = now;
        }
    }

    fn leave_request(&self) -> Option<LeaveRequest> {
        // The client generates the member id, so even an unanswered first heartbeat may have joined the group.
        let is_static = self.options.instance_id.is_some();
        Some(LeaveRequest::Reconciling(ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch: if is_static { LEAVING_STATIC } else { LEAVING },
            instance_id: self.instance_id(),
            ..Default::default()
        }))
    }

    fn identity(&self) -> ConsumerGroupMetadata {
        ConsumerGroupMetadata {
            member_id: self.member_id.clone(),
            generation_or_epoch: self.epoch,
            instance_id: self.instance_id(),
        }
    }
}

fn parts_of(assignment: &Assignment) -> BTreeSet<TopicIdPartition> {
    let topics = assignment.topic_partitions.iter();
    topics
        .flat_map(|topic| topic.partitions.iter().map(|&partition| (topic.topic_id, partition)))
        .collect_set()
}

#[cfg(test)]
mod tests;
