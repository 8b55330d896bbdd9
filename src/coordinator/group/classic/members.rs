//! The membership of a classic group: adding, removing and replacing members, and selecting their common protocol.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use klamm_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use klamm_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use klamm_protocol::messages::join_group_response::JoinGroupResponse;
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_protocol::{Decoder, ErrorCode, Message, Str};

use super::{ClassicGroup, ClassicMember, ClassicProtocol, ClassicState};
use crate::api::Token;
use crate::step::Step;
use crate::timers::Timer;

pub(super) const CONSUMER: &str = "consumer";

/// Copies the protocols out of the request's buffer.
pub(super) fn protocols_of(requested: &[JoinGroupRequestProtocol]) -> Vec<ClassicProtocol> {
    let protocol = |requested: &JoinGroupRequestProtocol| ClassicProtocol {
        name: requested.name.detached(),
        metadata: Bytes::copy_from_slice(&requested.metadata),
    };
    requested.iter().map(protocol).collect()
}

impl ClassicMember {
    /// The member's metadata for one protocol.
    pub fn metadata(&self, protocol: Option<&Str>) -> Bytes {
        let found = self.protocols.iter().find(|known| Some(&known.name) == protocol);
        found.map(|protocol| protocol.metadata.clone()).unwrap_or_default()
    }

    /// Whether a JoinGroup has the same protocols and metadata.
    pub(super) fn matches(&self, requested: &[JoinGroupRequestProtocol]) -> bool {
        let same = |(known, requested): (&ClassicProtocol, &JoinGroupRequestProtocol)| {
            known.name == requested.name && known.metadata == requested.metadata
        };
        self.protocols.len() == requested.len() && self.protocols.iter().zip(requested).all(same)
    }

    /// Whether a pending JoinGroup or SyncGroup stands in for the member's heartbeats. Not for a new member, whose wait
    /// is limited.
    pub(super) fn is_waiting(&self) -> bool {
        !self.is_new && (self.waiting_join.is_some() || self.waiting_sync.is_some())
    }

    fn supports(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|known| known.name == *protocol)
    }
}

impl ClassicGroup {
    /// Whether members are consumers, whose subscriptions can be read.
    pub fn is_of_consumers(&self) -> bool {
        self.protocol_type.as_ref().is_some_and(|protocol_type| *protocol_type == CONSUMER)
    }

    /// Whether these protocols include one that all members support.
    pub(super) fn supports_protocols(
        &self,
        protocol_type: &str,
        requested: &[JoinGroupRequestProtocol],
    ) -> bool {
        if self.state == ClassicState::Empty {
            return !protocol_type.is_empty() && !requested.is_empty();
        }
        self.protocol_type.as_ref().is_some_and(|known| *known == *protocol_type)
            && requested
                .iter()
                .any(|requested| self.members.values().all(|member| member.supports(&requested.name)))
    }

    /// Checks a member id and, for a static member, its instance id.
    pub(super) fn validate_member(
        &self,
        member_id: &str,
        instance_id: Option<&Str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(known) if *known != *member_id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_ref().is_some_and(|leader| *leader == *member_id)
    }

    pub(super) fn waiting_join(&self) -> usize {
        self.members.values().filter(|member| member.waiting_join.is_some()).count()
    }

    pub(super) fn have_all_joined(&self) -> bool {
        self.pending_members.is_empty() && self.members.values().all(|member| member.waiting_join.is_some())
    }

    /// The longest of the members' rebalance timeouts.
    pub(super) fn rebalance_timeout_ms(&self) -> i64 {
        self.members.values().map(|member| i64::from(member.rebalance_timeout_ms)).max().unwrap_or(0).max(0)
    }

    /// The first member sets the group's protocol type and becomes the leader.
    pub(super) fn add(&mut self, member: ClassicMember, protocol_type: &Str) {
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.detached());
        }
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), member.id.clone());
        }
        if self.leader.is_none() {
            self.leader = Some(member.id.clone());
        }
        self.pending_members.remove(&member.id);
        self.members.insert(member.id.clone(), Box::new(member));
    }

    /// Starts the group at this generation with the classic members of a downgraded consumer group. The caller sets
    /// their assignments.
    pub(crate) fn adopt(&mut self, step: &Step<'_>, generation: i32, members: Vec<ClassicMember>) {
        for member in members {
            self.add(member, &Str::from_static(CONSUMER));
        }
        self.generation = generation;
        self.protocol_name = self.select_protocol();
        self.read_subscriptions();
        self.transition(step, ClassicState::Stable);
    }

    /// Removes a member or pending member and fails its pending requests.
    pub(crate) fn remove(&mut self, step: &mut Step<'_>, member_id: &Str) {
        step.timers.cancel(&self.id, Timer::Session(member_id.clone()));
        if let Some(mut member) = self.members.remove(member_id) {
            fail_pending_join(step, &mut member, ErrorCode::UnknownMemberId, Str::empty());
            fail_pending_sync(step, &mut member, ErrorCode::UnknownMemberId);
            if let Some(instance_id) = &member.instance_id {
                self.static_members.remove(instance_id);
            }
        }
        if self.is_leader(member_id) {
            self.leader = self.members.keys().next().cloned();
        }
        self.pending_members.remove(member_id);
        self.pending_sync.remove(member_id);
    }

    /// Gives a static member a new member id; requests pending under the old id are fenced.
    pub(super) fn replace_static(&mut self, step: &mut Step<'_>, old_id: &Str, new_id: &Str) {
        let Some(mut member) = self.members.remove(old_id) else { return };
        step.timers.cancel(&self.id, Timer::Session(old_id.clone()));
        fail_pending_join(step, &mut member, ErrorCode::FencedInstanceId, old_id.clone());
        fail_pending_sync(step, &mut member, ErrorCode::FencedInstanceId);
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), new_id.clone());
        }
        if self.is_leader(old_id) {
            self.leader = Some(new_id.clone());
        }
        if self.pending_sync.remove(old_id) {
            self.pending_sync.insert(new_id.clone());
        }
        member.id = new_id.clone();
        member.is_new = false;
        self.members.insert(new_id.clone(), member);
    }

    /// Replaces a leader that has not rejoined with a member that has; `false` if none has.
    pub(super) fn elect_joined_leader(&mut self) -> bool {
        let leader = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        if leader.is_some_and(|leader| leader.waiting_join.is_some()) {
            return true;
        }
        let joined = self.members.values().find(|member| member.waiting_join.is_some());
        let Some(joined) = joined.map(|member| member.id.clone()) else { return false };
        self.leader = Some(joined);
        true
    }

    /// Each member votes for its first protocol that all members support. The most votes win; ties go to the first by
    /// name.
    pub(super) fn select_protocol(&self) -> Option<Str> {
        let first = self.members.values().next()?;
        let names = first.protocols.iter().map(|protocol| &protocol.name);
        let common: BTreeSet<&Str> =
            names.filter(|name| self.members.values().all(|member| member.supports(name))).collect();
        let mut votes: BTreeMap<&Str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(vote) = member.protocols.iter().find(|protocol| common.contains(&protocol.name)) {
                *votes.entry(&vote.name).or_default() += 1;
            }
        }
        let most = votes.values().max().copied()?;
        votes.into_iter().find(|(_, count)| *count == most).map(|(name, _)| name.clone())
    }

    /// Sets `subscribed_topics`: `None` if the members are not consumers or a subscription cannot be parsed.
    pub(super) fn read_subscriptions(&mut self) {
        self.subscribed_topics = None;
        if !self.is_of_consumers() || (!self.members.is_empty() && self.protocol_name.is_none()) {
            return;
        }
        let subscriptions = self.members.values().map(|member| {
            let mut decoder = Decoder::new(member.metadata(self.protocol_name.as_ref()));
            // Version 0 is a prefix of every later version.
            let _version = decoder.int16();
            ConsumerProtocolSubscription::decode(&mut decoder, 0).map(|subscription| subscription.topics)
        });
        let topics: Result<Vec<Vec<Str>>, _> = subscriptions.collect();
        self.subscribed_topics =
            topics.ok().map(|topics| topics.into_iter().flatten().map(|topic| topic.detached()).collect());
    }
}

pub(super) fn fail_pending_join(
    step: &mut Step<'_>,
    member: &mut ClassicMember,
    code: ErrorCode,
    member_id: Str,
) {
    if let Some(token) = member.waiting_join.take() {
        respond_to_join(step, token, join_error(code, member_id));
    }
}

pub(super) fn fail_pending_sync(step: &mut Step<'_>, member: &mut ClassicMember, code: ErrorCode) {
    if let Some(token) = member.waiting_sync.take() {
        respond_to_sync(step, token, sync_error(code));
    }
}

pub(super) fn respond_to_join(step: &mut Step<'_>, token: Token, response: JoinGroupResponse) {
    step.effects.respond(token, crate::Response::JoinGroup(response));
}

pub(super) fn respond_to_sync(step: &mut Step<'_>, token: Token, response: SyncGroupResponse) {
    step.effects.respond(token, crate::Response::SyncGroup(response));
}

/// The protocol name is empty rather than null, because it is not nullable before version 7.
pub(crate) fn join_error(code: ErrorCode, member_id: Str) -> JoinGroupResponse {
    JoinGroupResponse {
        error_code: code.code(),
        member_id,
        protocol_name: Some(Str::empty()),
        ..JoinGroupResponse::default()
    }
}

pub(crate) fn sync_error(code: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: code.code(), ..SyncGroupResponse::default() }
}
