//! Simulated classic consumers with eager rebalancing: a member revokes all partitions before it rejoins.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use klamm_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::join_group_response::JoinGroupResponse;
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_protocol::{Decoder, ErrorCode, Message, Str};

use super::consumers::{Partition, assignment_bytes, assignment_of, join_request};
use super::fixture::{Fixture, GROUP};
use crate::{Request, Response, Token};

#[derive(Debug, Clone)]
enum Phase {
    Joins,
    WaitsToJoin(Token),
    /// With the members' assignments, if it is the leader.
    Syncs(Vec<(Str, Bytes)>),
    WaitsToSync(Token),
    Member,
    /// Another process took its place, or the migration policy keeps it out.
    Fenced,
}

/// A classic consumer.
#[derive(Debug, Clone)]
pub(super) struct Classic {
    pub(super) id: String,
    pub(super) instance: Option<String>,
    pub(super) topics: Vec<String>,
    pub(super) owned: BTreeSet<Partition>,
    pub(super) generation: i32,
    phase: Phase,
    /// For the leader: all members' topics, and the partition counts that it assigned. It rejoins if they change; a
    /// follower does not check.
    watched: BTreeSet<String>,
    seen: Vec<(String, usize)>,
}

impl Classic {
    pub(super) fn new(instance: Option<String>, topics: Vec<String>) -> Self {
        let id = String::new();
        let owned = BTreeSet::new();
        let watched = BTreeSet::new();
        let seen = Vec::new();
        Self { id, instance, topics, owned, generation: -1, phase: Phase::Joins, watched, seen }
    }

    /// Sends the next request or polls for a response. With `loses`, the response is lost.
    pub(super) fn beat(&mut self, fixture: &mut Fixture, loses: bool) {
        match &self.phase {
            Phase::Joins => self.join(fixture, loses),
            Phase::WaitsToJoin(token) => {
                if let Some(Response::JoinGroup(response)) = late_response(fixture, *token) {
                    self.on_join_response(fixture, &response);
                }
            }
            Phase::Syncs(given) => {
                let given = given.clone();
                self.sync(fixture, given, loses);
            }
            Phase::WaitsToSync(token) => {
                if let Some(Response::SyncGroup(response)) = late_response(fixture, *token) {
                    self.on_sync_response(fixture, &response);
                }
            }
            Phase::Member if self.seen != self.partitions(fixture) => {
                self.phase = Phase::Joins;
                self.join(fixture, loses);
            }
            Phase::Member => self.heartbeat(fixture, loses),
            Phase::Fenced => {}
        }
    }

    pub(super) fn is_fenced(&self) -> bool {
        matches!(self.phase, Phase::Fenced)
    }

    pub(super) fn is_settled(&self) -> bool {
        matches!(self.phase, Phase::Member)
    }

    /// The coordinator was reloaded, so pending requests are lost.
    pub(super) fn lose_coordinator(&mut self) {
        if matches!(self.phase, Phase::WaitsToJoin(_) | Phase::WaitsToSync(_)) {
            self.phase = Phase::Joins;
        }
    }

    pub(super) fn leave(&mut self, fixture: &mut Fixture) {
        self.owned.clear();
        let identity = MemberIdentity {
            member_id: self.id.as_str().into(),
            group_instance_id: self.instance.as_deref().map(Str::from),
            ..MemberIdentity::default()
        };
        let request =
            LeaveGroupRequest { group_id: GROUP, members: vec![identity], ..LeaveGroupRequest::default() };
        fixture.send(5, Request::LeaveGroup(request));
    }

    fn partitions(&self, fixture: &Fixture) -> Vec<(String, usize)> {
        let known = self.watched.iter().filter_map(|name| Some((name.clone(), fixture.image.topic(name)?)));
        known.map(|(name, topic)| (name, topic.partitions.len())).collect()
    }

    fn join(&mut self, fixture: &mut Fixture, loses: bool) {
        self.owned.clear();
        let topics: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        let request = join_request(&self.id, self.instance.as_deref(), &topics, &[]);
        let (token, outcome) = fixture.send(9, Request::JoinGroup(request));
        match outcome {
            _ if loses => {}
            Some(Response::JoinGroup(response)) => self.on_join_response(fixture, &response),
            _ => self.phase = Phase::WaitsToJoin(token),
        }
    }

    fn on_join_response(&mut self, fixture: &Fixture, response: &JoinGroupResponse) {
        self.phase = Phase::Joins;
        match ErrorCode::from_code(response.error_code).unwrap() {
            ErrorCode::None => {
                self.id = response.member_id.to_string();
                self.generation = response.generation_id;
                self.watched =
                    response.members.iter().flat_map(|member| topics_of(&member.metadata)).collect();
                self.seen = self.partitions(fixture);
                self.phase = Phase::Syncs(self.give(fixture, response));
            }
            ErrorCode::MemberIdRequired => self.id = response.member_id.to_string(),
            ErrorCode::UnknownMemberId => self.id.clear(),
            ErrorCode::FencedInstanceId | ErrorCode::InconsistentGroupProtocol => self.phase = Phase::Fenced,
            ErrorCode::RebalanceInProgress => {}
            other => panic!("{other:?}: {response:?}"),
        }
    }

    /// The leader's assignment: each topic's partitions round-robin over its subscribers.
    fn give(&self, fixture: &Fixture, response: &JoinGroupResponse) -> Vec<(Str, Bytes)> {
        let mut given: BTreeMap<&Str, BTreeMap<String, Vec<i32>>> =
            response.members.iter().map(|member| (&member.member_id, BTreeMap::new())).collect();
        for topic in fixture.image.topics().iter() {
            let name = topic.name.as_str();
            let subscribers: Vec<&Str> = response
                .members
                .iter()
                .filter(|member| topics_of(&member.metadata).iter().any(|read| read == name))
                .map(|member| &member.member_id)
                .collect();
            for (partition, reader) in topic.partitions.keys().zip(subscribers.iter().cycle()) {
                given.get_mut(reader).unwrap().entry(name.to_owned()).or_default().push(*partition);
            }
        }
        let bytes = |topics: &BTreeMap<String, Vec<i32>>| {
            let topics: Vec<(&str, &[i32])> =
                topics.iter().map(|(name, list)| (name.as_str(), &**list)).collect();
            assignment_bytes(&topics)
        };
        given.iter().map(|(member, topics)| ((*member).clone(), bytes(topics))).collect()
    }

    fn sync(&mut self, fixture: &mut Fixture, given: Vec<(Str, Bytes)>, loses: bool) {
        let assignments = given.into_iter().map(|(member_id, assignment)| SyncGroupRequestAssignment {
            member_id,
            assignment,
            ..SyncGroupRequestAssignment::default()
        });
        let request = SyncGroupRequest {
            group_id: GROUP,
            generation_id: self.generation,
            member_id: self.id.as_str().into(),
            group_instance_id: self.instance.as_deref().map(Str::from),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: assignments.collect(),
            ..SyncGroupRequest::default()
        };
        let (token, outcome) = fixture.send(5, Request::SyncGroup(request));
        match outcome {
            _ if loses => {}
            Some(Response::SyncGroup(response)) => self.on_sync_response(fixture, &response),
            _ => self.phase = Phase::WaitsToSync(token),
        }
    }

    fn on_sync_response(&mut self, fixture: &Fixture, response: &SyncGroupResponse) {
        if response.error_code != 0 {
            return self.on_error(response.error_code);
        }
        let given = assignment_of(&response.assignment);
        let known = given.iter().filter_map(|(name, list)| Some((fixture.image.topic(name)?.id, list)));
        self.owned =
            known.flat_map(|(topic, list)| list.iter().map(move |partition| (topic, *partition))).collect();
        self.phase = Phase::Member;
    }

    fn heartbeat(&mut self, fixture: &mut Fixture, loses: bool) {
        let request = HeartbeatRequest {
            group_id: GROUP,
            generation_id: self.generation,
            member_id: self.id.as_str().into(),
            group_instance_id: self.instance.as_deref().map(Str::from),
            ..HeartbeatRequest::default()
        };
        match fixture.send(4, Request::Heartbeat(request)).1 {
            _ if loses => {}
            Some(Response::Heartbeat(response)) if response.error_code != 0 => {
                self.on_error(response.error_code);
            }
            Some(Response::Heartbeat(_)) => {}
            other => panic!("{other:?}"),
        }
    }

    fn on_error(&mut self, code: i16) {
        self.phase = Phase::Joins;
        match ErrorCode::from_code(code).unwrap() {
            ErrorCode::RebalanceInProgress => {}
            ErrorCode::IllegalGeneration => self.owned.clear(),
            ErrorCode::UnknownMemberId => {
                self.owned.clear();
                self.id.clear();
            }
            ErrorCode::FencedInstanceId => {
                self.owned.clear();
                self.phase = Phase::Fenced;
            }
            other => panic!("{other:?} for {self:?}"),
        }
    }
}

fn late_response(fixture: &mut Fixture, token: Token) -> Option<Response> {
    let at = fixture.late_responses.iter().position(|(of, _)| *of == token)?;
    Some(fixture.late_responses.swap_remove(at).1)
}

fn topics_of(metadata: &Bytes) -> Vec<String> {
    let version = i16::from_be_bytes([metadata[0], metadata[1]]);
    let mut decoder = Decoder::new(metadata.slice(2..));
    let subscription = ConsumerProtocolSubscription::decode(&mut decoder, version).unwrap();
    subscription.topics.iter().map(ToString::to_string).collect()
}
