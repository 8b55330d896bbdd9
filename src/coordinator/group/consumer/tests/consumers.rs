//! Simulated consumers: each tracks the partitions it believes it owns and follows the coordinator's responses.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};
use klamm_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition as Assigned,
};
use klamm_protocol::messages::consumer_protocol_subscription::{
    ConsumerProtocolSubscription, TopicPartition as Owned,
};
use klamm_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use klamm_protocol::{Decoder, Encoder, ErrorCode, Message, Str};
use klamm_types::Uuid;

use super::fixture::{Fixture, GROUP};

/// Topic and partition.
pub(super) type Partition = (Uuid, i32);

/// xorshift: the same seed, the same run.
pub(in crate::group) struct Random(u64);

impl Random {
    pub(in crate::group) fn new(seed: u64) -> Self {
        let mut random = Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        for _ in 0..8 {
            random.below(2);
        }
        random
    }

    pub(in crate::group) fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 >> 33).unwrap() % bound
    }

    pub(in crate::group) fn one_in(&mut self, bound: usize) -> bool {
        self.below(bound) == 0
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Subscription {
    pub(super) names: Vec<String>,
    pub(super) pattern: Option<String>,
}

/// A consumer of the new protocol.
#[derive(Debug, Clone)]
pub(super) struct Consumer {
    pub(super) id: String,
    pub(super) instance: Option<String>,
    pub(super) epoch: i32,
    pub(super) owned: BTreeSet<Partition>,
    /// An assignment that was received but not applied yet.
    pub(super) assigned: Option<BTreeSet<Partition>>,
    pub(super) subscription: Subscription,
    pub(super) sends_full_request: bool,
    /// The owned partitions changed since they were last reported.
    pub(super) owned_changed: bool,
    /// The migration policy keeps it out of a classic group.
    pub(super) is_refused: bool,
}

impl Consumer {
    pub(super) fn new(id: String, instance: Option<String>, subscription: Subscription) -> Self {
        Self {
            id,
            instance,
            is_refused: false,
            epoch: 0,
            owned: BTreeSet::new(),
            assigned: None,
            subscription,
            sends_full_request: true,
            owned_changed: false,
        }
    }

    /// The next heartbeat.
    pub(super) fn request(&mut self) -> ConsumerGroupHeartbeatRequest {
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            instance_id: self.instance.as_deref().map(Str::from),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        if self.sends_full_request || self.epoch == 0 {
            request.rebalance_timeout_ms = 60_000;
            request.subscribed_topic_names = Some(self.subscription.names.iter().map(Str::from).collect());
            request.subscribed_topic_regex = Some(self.subscription.pattern.as_deref().unwrap_or("").into());
        }
        if self.sends_full_request || self.owned_changed || self.epoch == 0 {
            request.topic_partitions = Some(wire(&self.owned));
        }
        self.sends_full_request = false;
        self.owned_changed = false;
        request
    }

    /// Leaves: what it owned is given up first.
    pub(super) fn leave(&mut self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        self.owned.clear();
        ConsumerGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: self.id.as_str().into(),
            member_epoch: epoch,
            instance_id: self.instance.as_deref().map(Str::from),
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    /// Handles a response; [`Consumer::apply_assignment`] applies its assignment later.
    pub(super) fn on_response(&mut self, response: &ConsumerGroupHeartbeatResponse) {
        match ErrorCode::from_code(response.error_code).unwrap() {
            ErrorCode::None => {
                self.epoch = response.member_epoch;
                if let Some(assignment) = &response.assignment {
                    let topics = assignment.topic_partitions.iter();
                    let all = topics.flat_map(|topic| {
                        topic.partitions.iter().map(|partition| (topic.topic_id, *partition))
                    });
                    self.assigned = Some(all.collect());
                }
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound => {
                self.reset();
            }
            ErrorCode::UnreleasedInstanceId => {
                assert_eq!(self.epoch, 0);
                self.sends_full_request = true;
            }
            other => panic!("{other:?}: {response:?} for {self:?}"),
        }
    }

    /// No response arrived, so the request may or may not have been processed. If it reported the owned partitions, an
    /// assignment that is not applied yet may since have gone to other members, so it is dropped. (A client that
    /// applies it anyway consumes another member's partitions until its next heartbeat; its commits are rejected.)
    pub(super) fn on_timeout(&mut self, reported_owned: bool) {
        self.sends_full_request = true;
        if reported_owned {
            self.assigned = None;
        }
    }

    pub(super) fn reset(&mut self) {
        self.epoch = 0;
        self.owned.clear();
        self.assigned = None;
        self.sends_full_request = true;
    }

    pub(super) fn apply_assignment(&mut self) {
        if let Some(assigned) = self.assigned.take() {
            self.owned_changed |= assigned != self.owned;
            self.owned = assigned;
        }
    }
}

fn wire(partitions: &BTreeSet<Partition>) -> Vec<TopicPartitions> {
    let mut topics: Vec<TopicPartitions> = Vec::new();
    for (topic_id, partition) in partitions {
        match topics.last_mut() {
            Some(last) if last.topic_id == *topic_id => last.partitions.push(*partition),
            _ => topics.push(TopicPartitions {
                topic_id: *topic_id,
                partitions: vec![*partition],
                ..TopicPartitions::default()
            }),
        }
    }
    topics
}

fn versioned<M: Message>(message: &M, version: i16) -> Bytes {
    let mut encoder = Encoder::new();
    message.encode(&mut encoder, version).unwrap();
    let mut bytes = BytesMut::new();
    bytes.put_i16(version);
    bytes.extend_from_slice(&encoder.into_bytes().unwrap());
    bytes.freeze()
}

/// A classic consumer's JoinGroup, with its subscription and owned partitions.
pub(super) fn join_request(
    member: &str,
    instance: Option<&str>,
    topics: &[&str],
    owned: &[(&str, &[i32])],
) -> JoinGroupRequest {
    let owned = owned
        .iter()
        .map(|(topic, partitions)| Owned { topic: Str::from(*topic), partitions: partitions.to_vec() });
    let subscription = ConsumerProtocolSubscription {
        topics: topics.iter().map(|topic| Str::from(*topic)).collect(),
        owned_partitions: owned.collect(),
        ..ConsumerProtocolSubscription::default()
    };
    let protocol = JoinGroupRequestProtocol {
        name: "range".into(),
        metadata: versioned(&subscription, 1),
        ..JoinGroupRequestProtocol::default()
    };
    JoinGroupRequest {
        group_id: GROUP,
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 60_000,
        member_id: member.into(),
        group_instance_id: instance.map(Str::from),
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..JoinGroupRequest::default()
    }
}

/// Encodes a leader's assignment for one member.
pub(super) fn assignment_bytes(partitions: &[(&str, &[i32])]) -> Bytes {
    let topics = partitions
        .iter()
        .map(|(topic, partitions)| Assigned { topic: Str::from(*topic), partitions: partitions.to_vec() });
    versioned(&ConsumerProtocolAssignment { assigned_partitions: topics.collect(), ..Default::default() }, 1)
}

/// The inverse of `assignment_bytes`.
pub(super) fn assignment_of(bytes: &Bytes) -> Vec<(String, Vec<i32>)> {
    if bytes.is_empty() {
        return Vec::new();
    }
    let version = i16::from_be_bytes([bytes[0], bytes[1]]);
    let assignment =
        ConsumerProtocolAssignment::decode(&mut Decoder::new(bytes.slice(2..)), version).unwrap();
    let topics = assignment.assigned_partitions.into_iter();
    topics.map(|topic| (topic.topic.to_string(), topic.partitions)).collect()
}

/// The topics that a subscription currently matches.
pub(super) fn reads(subscription: &Subscription, fixture: &Fixture) -> BTreeSet<Uuid> {
    let topics = fixture.image.topics().iter().filter(|topic| {
        let name = topic.name.as_str();
        subscription.names.iter().any(|other| other == name)
            || subscription.pattern.as_deref().is_some_and(|pattern| matches(pattern, name))
    });
    topics.map(|topic| topic.id).collect()
}

/// The patterns of the simulation.
pub(super) const PATTERNS: [&str; 3] = ["a-.*", ".*", "[bc].*"];

fn matches(pattern: &str, name: &str) -> bool {
    match pattern {
        "a-.*" => name.starts_with("a-"),
        ".*" => true,
        "[bc].*" => name.starts_with(['b', 'c']),
        other => panic!("{other}"),
    }
}
