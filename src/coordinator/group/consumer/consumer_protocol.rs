//! The embedded consumer protocol: the subscription and assignment bytes of classic consumers. A two-byte version
//! precedes the message; a newer version is parsed as the highest known one.

use bytes::{BufMut, Bytes, BytesMut};
use klamm_metadata::Image;
use klamm_protocol::messages::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition as AssignedTopic,
};
use klamm_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use klamm_protocol::{Decoder, Encoder, Message, Str};

use crate::assignor::Partitions;

pub(super) const PROTOCOL_TYPE: &str = "consumer";

fn version(bytes: &Bytes, highest: i16) -> Option<i16> {
    let version = i16::from_be_bytes(*bytes.first_chunk::<2>()?);
    (version >= 0).then_some(version.min(highest))
}

fn decode<M: Message>(bytes: &Bytes) -> Option<M> {
    let version = version(bytes, *M::VERSIONS.end())?;
    M::decode(&mut Decoder::new(bytes.slice(2..)), version).ok()
}

/// `None` if the metadata is malformed.
pub(super) fn subscription(metadata: &Bytes) -> Option<ConsumerProtocolSubscription> {
    decode(metadata)
}

/// Empty bytes are an empty assignment; `None` if they are malformed.
pub(super) fn assignment(bytes: &Bytes) -> Option<ConsumerProtocolAssignment> {
    if bytes.is_empty() { Some(ConsumerProtocolAssignment::default()) } else { decode(bytes) }
}

/// The partitions of an assignment that exist.
pub(super) fn assigned(assignment: &ConsumerProtocolAssignment, image: &Image) -> Partitions {
    let topics = assignment.assigned_partitions.iter();
    existing(topics.map(|entry| (&entry.topic, &*entry.partitions)), image)
}

/// The existing partitions that a member reports as owned.
pub(super) fn owned(subscription: &ConsumerProtocolSubscription, image: &Image) -> Partitions {
    let topics = subscription.owned_partitions.iter();
    existing(topics.map(|entry| (&entry.topic, &*entry.partitions)), image)
}

fn existing<'a>(topics: impl Iterator<Item = (&'a Str, &'a [i32])>, image: &Image) -> Partitions {
    let known = topics.filter_map(|(name, partitions)| Some((image.topic(name)?, partitions)));
    known
        .flat_map(|(topic, partitions)| {
            let there = partitions.iter().filter(|partition| topic.partitions.contains_key(partition));
            there.map(|partition| (topic.id, *partition))
        })
        .collect()
}

/// Encodes an assignment in the version of the member's metadata.
pub(super) fn assignment_bytes(partitions: &Partitions, metadata: &Bytes, image: &Image) -> Bytes {
    let version = version(metadata, *ConsumerProtocolAssignment::VERSIONS.end()).unwrap_or(0);
    let topics = partitions.iter().filter_map(|(topic, partitions)| {
        Some(AssignedTopic {
            topic: image.topic_by_id(topic)?.name.as_str().into(),
            partitions: partitions.to_vec(),
        })
    });
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: topics.collect(), ..Default::default() };
    let mut encoder = Encoder::new();
    // Cannot fail: every field is valid in every version.
    let encoded = assignment.encode(&mut encoder, version).ok().and_then(|()| encoder.into_bytes().ok());
    let body = encoded.unwrap_or_default();
    let mut bytes = BytesMut::with_capacity(2 + body.len());
    bytes.put_i16(version);
    bytes.extend_from_slice(&body);
    bytes.freeze()
}
