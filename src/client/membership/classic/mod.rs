//! The member side of the classic group protocol: JoinGroup, assignment by the leader, SyncGroup and Heartbeat.
//!
//! ```text
//!            joined as leader          counts known
//! Unjoined ──────────────────► Assigning ───────────► Syncing ──► Stable
//!    ▲   └──── joined ───────────────────────────────────┘          │
//!    │                                                              │ the group rebalances
//!    └── all revoked (eager) ◄─────────── Releasing ◄───────────────┘
//! ```
//! An eager member revokes all its partitions before it rejoins. A cooperative member keeps them, revokes afterward
//! only those missing from its new assignment, and then rejoins so that they can be reassigned.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use klamm_protocol::messages::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{Backoff, Collect as _};

use super::protocol::{Call, Common, LeaveRequest, Notification, Protocol, Response, Step};
use super::subscription::{MemberSubscription, encode_assignment, read_assignment, read_subscription};
use super::{ConsumerGroupMetadata, MembershipError};
use crate::assignor::{Assignor, PartitionCounts, PartitionKey, Subscriber};
use crate::config::GroupOptions;
use crate::error::{BrokerError, ClientError};

const PROTOCOL_TYPE: &str = "consumer";

/// A member of a classic group.
pub(super) struct Classic {
    group: Str,
    options: GroupOptions,
    rack: Option<String>,
    common: Common,
    topics: BTreeSet<Arc<str>>,
    state: State,
    member_id: Str,
    generation: i32,
    assignor: Option<Assignor>,
    /// The partitions that the application may read.
    owned: BTreeSet<PartitionKey>,
    /// The assignment of the previous generation, for sticky assignors.
    previous: Vec<PartitionKey>,
    /// If this member is the leader, the partition counts that the assignment is based on, for the topics of all members.
    assigned_counts: Option<PartitionCounts>,
    next_heartbeat: Duration,
    /// A rebalance began while another step was in progress.
    must_rejoin: bool,
}

#[derive(Debug)]
enum State {
    /// Not in the group; may join from this time on.
    Unjoined(Duration),
    Joining,
    /// The leader is fetching partition counts to compute the assignment.
    Assigning {
        members: Vec<JoinGroupResponseMember>,
        /// A static leader that returns keeps the assignment, and needs the counts only to notice a change (KIP-814).
        skips_assignment: bool,
    },
    /// SyncGroup is ready to be sent, with the assignments if this member is the leader.
    Synced(Vec<SyncGroupRequestAssignment>),
    Syncing,
    Stable,
    /// The application is revoking `gone`.
    Releasing {
        gone: BTreeSet<PartitionKey>,
        then: AfterRevoke,
    },
    /// The application exceeded `max.poll.interval.ms`.
    Paused,
}

#[derive(Debug)]
enum AfterRevoke {
    Join,
    /// Adopt this assignment, then rejoin so that the revoked partitions can be reassigned.
    Take(BTreeSet<PartitionKey>),
}

impl Classic {
    pub(super) fn new(group: &str, options: GroupOptions, rack: Option<String>, backoff: Backoff) -> Self {
        Self {
            group: group.into(),
            options,
            rack,
            common: Common::new(backoff),
            topics: BTreeSet::new(),
            state: State::Unjoined(Duration::ZERO),
            member_id: Str::empty(),
            generation: -1,
            assignor: None,
            owned: BTreeSet::new(),
            previous: Vec::new(),
            assigned_counts: None,
            next_heartbeat: Duration::ZERO,
            must_rejoin: false,
        }
    }

    /// Partitions are kept during a rebalance only if every configured assignor is cooperative.
    fn is_cooperative(&self) -> bool {
        self.options.assignors.iter().all(|assignor| assignor.is_cooperative())
    }

    fn instance_id(&self) -> Option<Str> {
        self.options.instance_id.as_deref().map(Into::into)
    }

    fn join(&mut self) -> Step {
        let owned: Vec<PartitionKey> = self.owned.iter().cloned().collect();
        let is_cooperative = self.is_cooperative();
        let wish = MemberSubscription {
            topics: self.topics.iter().map(|topic| &**topic).collect(),
            owned: if is_cooperative { &owned } else { &self.previous },
            generation: self.generation,
            rack: self.rack.as_deref(),
        };
        let protocol = |&assignor: &Assignor| JoinGroupRequestProtocol {
            name: assignor.name().into(),
            metadata: wish.encode(assignor, is_cooperative),
            ..Default::default()
        };
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: millis(self.options.session_timeout),
            rebalance_timeout_ms: millis(self.options.poll_interval_max),
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: self.options.assignors.iter().map(protocol).collect(),
            ..Default::default()
        };
        self.state = State::Joining;
        self.must_rejoin = false;
        self.common.send(Call::Join(request))
    }

    fn sync(&mut self, assignments: Vec<SyncGroupRequestAssignment>) -> Step {
        self.state = State::Syncing;
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: self.assignor.map(|assignor| assignor.name().into()),
            assignments,
            ..Default::default()
        };
        self.common.send(Call::Sync(request))
    }

    fn heartbeat(&mut self, now: Duration) -> Step {
        if now < self.next_heartbeat {
            return Step::Wait(Some(self.next_heartbeat));
        }
        self.next_heartbeat = now + self.options.heartbeat_interval;
        let request = HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            ..Default::default()
        };
        self.common.send(Call::Heartbeat(request))
    }

    fn joined(&mut self, now: Duration, response: JoinGroupResponse) {
        let code = ErrorCode::from_wire(response.error_code);
        match code {
            ErrorCode::None => {}
            ErrorCode::MemberIdRequired => {
                self.member_id = response.member_id;
                self.state = State::Unjoined(now);
                return;
            }
            code => return self.on_error(now, code),
        }
        self.common.succeeded();
        self.member_id = response.member_id;
        self.generation = response.generation_id;
        self.next_heartbeat = now + self.options.heartbeat_interval;
        let protocol = response.protocol_name.unwrap_or_default();
        self.assignor = Assignor::from_name(&protocol);
        if self.assignor.is_none() {
            self.common.failed = Some(MembershipError::UnknownAssignor(protocol.to_string()));
            return;
        }
        self.assigned_counts = None;
        self.state = if response.leader == self.member_id {
            State::Assigning { members: response.members, skips_assignment: response.skip_assignment }
        } else {
            State::Synced(Vec::new())
        };
    }

    /// Computes the assignment, as the group leader.
    fn assign_partitions(&mut self, now: Duration, response: Result<Response, ClientError>) {
        let State::Assigning { members, skips_assignment } =
            std::mem::replace(&mut self.state, State::Unjoined(now))
        else {
            return;
        };
        let (layout, assignor) = match (response, self.assignor) {
            (Ok(Response::PartitionCounts(layout)), Some(assignor)) => (layout, assignor),
            (Err(error), _) => {
                self.state = State::Unjoined(self.common.after_failure(now, error));
                return;
            }
            _ => return,
        };
        // A topic that does not exist yet is watched too.
        let topics = topics_of(Some(assignor), &members).into_iter();
        let count_of = |topic: Arc<str>| {
            let count = layout.get(&topic).copied().unwrap_or(0);
            (topic, count)
        };
        self.assigned_counts = Some(topics.map(count_of).collect_map());
        if skips_assignment {
            self.state = State::Synced(Vec::new());
            return;
        }
        let subscribers: Vec<Subscriber> =
            members.iter().map(|member| subscriber(assignor, member)).collect();
        let shares = assignor.assign(&subscribers, &layout);
        let assignments = members.iter().zip(shares).map(|(member, share)| SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: encode_assignment(&share),
            ..Default::default()
        });
        self.state = State::Synced(assignments.collect());
    }

    fn synced(&mut self, now: Duration, response: SyncGroupResponse) {
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => {}
            code => return self.on_error(now, code),
        }
        let Some(share) = read_assignment(response.assignment) else {
            self.common.failed = Some(MembershipError::UnreadableAssignment);
            return;
        };
        self.common.succeeded();
        let share: BTreeSet<PartitionKey> = share.into_iter().collect_set();
        let gone: BTreeSet<PartitionKey> = self.owned.difference(&share).cloned().collect_set();
        if gone.is_empty() {
            self.take(share);
            self.state = State::Stable;
        } else {
            self.release(gone, AfterRevoke::Take(share));
        }
    }

    fn take(&mut self, share: BTreeSet<PartitionKey>) {
        let added = share.difference(&self.owned).cloned().collect();
        self.previous = share.iter().cloned().collect();
        self.owned = share;
        self.common.notifications.push_back(Notification::Assigned(added));
    }

    fn release(&mut self, gone: BTreeSet<PartitionKey>, then: AfterRevoke) {
        self.common.notifications.push_back(Notification::Revoke(gone.iter().cloned().collect()));
        self.state = State::Releasing { gone, then };
    }

    /// Joins a rebalance, or triggers one.
    fn rejoin(&mut self, now: Duration) {
        if self.owned.is_empty() || self.is_cooperative() {
            self.state = State::Unjoined(now);
        } else {
            self.release(self.owned.clone(), AfterRevoke::Join);
        }
    }

    /// Drops all partitions without revoking them, because they have already been reassigned.
    fn lose(&mut self, now: Duration) {
        self.generation = -1;
        self.previous.clear();
        self.state = State::Unjoined(now);
        let owned = std::mem::take(&mut self.owned);
        if !owned.is_empty() {
            self.common.notifications.push_back(Notification::Lost(owned.into_iter().collect()));
        }
    }

    /// Handles an error code in a JoinGroup or SyncGroup response.
    fn on_error(&mut self, now: Duration, code: ErrorCode) {
        match code {
            ErrorCode::UnknownMemberId => {
                self.member_id = Str::empty();
                self.lose(now);
            }
            ErrorCode::IllegalGeneration => self.lose(now),
            ErrorCode::RebalanceInProgress => self.state = State::Unjoined(now),
            code if code.is_retriable() => {
                self.state = State::Unjoined(self.common.after_failure(now, self.error(code)));
            }
            code => self.common.failed = Some(self.error(code).into()),
        }
    }

    fn error(&self, code: ErrorCode) -> ClientError {
        let why =
            "its members use different assignors, or it is a share group (use 'klamm work' to join one)";
        let message = (code == ErrorCode::InconsistentGroupProtocol).then(|| why.into());
        BrokerError { code, about: format!("group {}", self.group), message }.into()
    }

    fn on_heartbeat(&mut self, now: Duration, response: Result<ErrorCode, ClientError>) {
        match response {
            Ok(ErrorCode::None) => self.common.succeeded(),
            Ok(ErrorCode::RebalanceInProgress) => match self.state {
                State::Stable => self.rejoin(now),
                _ => self.must_rejoin = true,
            },
            Ok(ErrorCode::UnknownMemberId) => {
                self.member_id = Str::empty();
                self.lose(now);
            }
            Ok(ErrorCode::IllegalGeneration) => self.lose(now),
            Ok(code) if code.is_retriable() || code == ErrorCode::UnknownServerError => {
                self.next_heartbeat = self.common.after_failure(now, self.error(code));
            }
            Ok(code) => self.common.failed = Some(self.error(code).into()),
            Err(error) => self.next_heartbeat = self.common.after_failure(now, error),
        }
    }
}

impl Protocol for Classic {
    fn next(&mut self, now: Duration) -> Step {
        if let Some(step) = self.common.first() {
            return step;
        }
        match &mut self.state {
            State::Unjoined(from) if now < *from => Step::Wait(Some(*from)),
            State::Unjoined(_) => self.join(),
            State::Assigning { members, .. } => {
                let topics = topics_of(self.assignor, members);
                self.common.send(Call::PartitionCounts(topics))
            }
            State::Synced(assignments) => {
                let assignments = std::mem::take(assignments);
                self.sync(assignments)
            }
            State::Stable if self.must_rejoin => {
                self.must_rejoin = false;
                self.rejoin(now);
                self.next(now)
            }
            State::Stable | State::Releasing { .. } => self.heartbeat(now),
            State::Joining | State::Syncing | State::Paused => Step::Wait(None),
        }
    }

    fn on_response(&mut self, now: Duration, outcome: Result<Response, ClientError>) {
        self.common.is_in_flight = false;
        match (&self.state, outcome) {
            (State::Paused, _) => {}
            (State::Joining, Ok(Response::Join(response))) => self.joined(now, response),
            (State::Syncing, Ok(Response::Sync(response))) => self.synced(now, response),
            (State::Assigning { .. }, outcome) => self.assign_partitions(now, outcome),
            (State::Joining | State::Syncing, Err(error)) => match error.code() {
                _ if error.is_retriable() => {
                    self.state = State::Unjoined(self.common.after_failure(now, error));
                }
                Some(code) => self.on_error(now, code),
                None => self.common.failed = Some(error.into()),
            },
            (_, Ok(Response::Heartbeat(response))) => {
                self.on_heartbeat(now, Ok(ErrorCode::from_wire(response.error_code)));
            }
            (_, Err(error)) => self.on_heartbeat(now, Err(error)),
            // A stale response to a request from an earlier state.
            (_, Ok(_)) => {}
        }
    }

    fn common(&mut self) -> &mut Common {
        &mut self.common
    }

    fn released(&mut self, now: Duration) {
        match std::mem::replace(&mut self.state, State::Unjoined(now)) {
            State::Releasing { gone, then } => {
                self.owned.retain(|part| !gone.contains(part));
                if let AfterRevoke::Take(share) = then {
                    self.take(share);
                    // Revoked partitions can be reassigned only in a new generation.
                    self.must_rejoin = true;
                    self.state = State::Stable;
                }
            }
            // The partitions were lost before the revocation finished.
            state => self.state = state,
        }
    }

    fn heartbeat_now(&mut self, now: Duration) {
        self.next_heartbeat = now;
    }

    fn watched(&self) -> Vec<Arc<str>> {
        self.assigned_counts.iter().flatten().map(|(topic, _)| Arc::clone(topic)).collect()
    }

    fn subscribed(&mut self, now: Duration, topics: &BTreeSet<Arc<str>>, layout: &PartitionCounts) {
        let has_changed = self.assigned_counts.as_ref().is_some_and(|assigned_counts| {
            let count = |layout: &PartitionCounts, topic: &Arc<str>| layout.get(topic).copied().unwrap_or(0);
            let mut either = assigned_counts.keys().chain(topics);
            either.any(|topic| count(assigned_counts, topic) != count(layout, topic))
        });
        if self.topics == *topics && !has_changed {
            return;
        }
        self.topics.clone_from(topics);
        match self.state {
            State::Stable if !self.common.is_in_flight => self.rejoin(now),
            State::Unjoined(_) | State::Paused => {}
            _ => self.must_rejoin = true,
        }
    }

    fn pause(&mut self) -> Option<LeaveRequest> {
        let leave_request = self.leave_request();
        self.lose(Duration::ZERO);
        if leave_request.is_some() {
            self.member_id = Str::empty();
        }
        self.state = State::Paused;
        leave_request
    }

    fn resume(&mut self, now: Duration) {
        if matches!(self.state, State::Paused) {
            self.state = State::Unjoined(now);
        }
    }

    fn leave_request(&self) -> Option<LeaveRequest> {
        if self.member_id.is_empty() || self.options.instance_id.is_some() {
            return None;
        }
        let member = MemberIdentity { member_id: self.member_id.clone(), ..Default::default() };
        Some(LeaveRequest::Classic(LeaveGroupRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            members: vec![member],
            ..Default::default()
        }))
    }

    fn identity(&self) -> ConsumerGroupMetadata {
        ConsumerGroupMetadata {
            member_id: self.member_id.clone(),
            generation_or_epoch: self.generation,
            instance_id: self.instance_id(),
        }
    }
}

/// Decodes a member's subscription. A member whose subscription is malformed gets no partitions.
fn subscriber(assignor: Assignor, member: &JoinGroupResponseMember) -> Subscriber {
    let instance = member.group_instance_id.as_deref();
    let read = read_subscription(assignor, &member.member_id, instance, member.metadata.clone());
    read.unwrap_or_else(|| Subscriber { member_id: member.member_id.to_string(), ..Default::default() })
}

/// The topics that any member subscribes to.
fn topics_of(assignor: Option<Assignor>, members: &[JoinGroupResponseMember]) -> Vec<Arc<str>> {
    let Some(assignor) = assignor else { return Vec::new() };
    let topics: BTreeSet<Arc<str>> =
        members.iter().flat_map(|member| subscriber(assignor, member).topics).collect_set();
    topics.into_iter().collect()
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests;
