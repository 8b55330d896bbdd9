//! DescribeTopicPartitions (75), version 0: topics with their partitions, a page at a time.

use std::collections::{BTreeMap, BTreeSet};

use klamm_metadata::{Image, PartitionRegistration, Topic};
use klamm_net::Reply;
use klamm_protocol::messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use klamm_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::TopicName;

use super::partition_state::{PartitionState, PartitionStates};
use crate::core::Core;
use crate::request::call::{Call, text};

/// Describes the requested topics, or all, in name order from the cursor on, up to the smaller of the client's limit
/// and `max.request.partition.size.limit`.
pub fn handle(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let request: DescribeTopicPartitionsRequest = call.decode()?;
    let image = core.image();
    let (names, hidden) = names_for(call, &image, &request);
    let cursor = request.cursor.as_ref().map(|cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    let most = core.config().max_request_partition_size_limit;
    let limit =
        usize::try_from(request.response_partition_limit).map_or(most, |limit| limit.min(most)).max(1);
    let mut response = page(core, &image, &names, cursor, limit);
    for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
        let name = topic.name.as_deref().unwrap_or_default();
        topic.topic_authorized_operations = call.authorization.operations(ResourceType::Topic, name);
    }
    let from = cursor.map_or("", |(name, _)| name);
    let hidden = hidden.into_iter().filter(|(name, _)| *name >= from);
    response.topics.extend(hidden.map(|(name, error)| rejected(name, error)));
    Ok(call.reply(&response))
}

/// The topics to describe, and the requested topics that the client is not authorized to describe.
fn names_for<'a>(
    call: &Call,
    image: &'a Image,
    request: &'a DescribeTopicPartitionsRequest,
) -> (BTreeSet<&'a str>, BTreeMap<&'a str, ErrorCode>) {
    if request.topics.is_empty() {
        let names = image.topics().iter().map(|topic| topic.name.as_str());
        let is_seen =
            |name: &&str| call.authorization.allows(Operation::Describe, (ResourceType::Topic, name));
        return (names.filter(is_seen).collect(), BTreeMap::new());
    }
    let mut hidden = BTreeMap::new();
    let mut names: BTreeSet<&str> = request.topics.iter().map(|topic| topic.name.as_str()).collect();
    names.retain(|name| {
        let denied = call.authorization.topic(Operation::Describe, name).err();
        hidden.extend(denied.map(|denied| (*name, denied.into())));
        !hidden.contains_key(name)
    });
    (names, hidden)
}

/// One page of at most `limit` partitions.
fn page(
    core: &Core,
    image: &Image,
    names: &BTreeSet<&str>,
    cursor: Option<(&str, i32)>,
    limit: usize,
) -> DescribeTopicPartitionsResponse {
    let mut response = DescribeTopicPartitionsResponse::default();
    let mut left = limit;
    for &name in names.range(cursor.map_or("", |(name, _)| name)..) {
        let first = cursor.filter(|(topic, _)| *topic == name).map_or(0, |(_, index)| index.max(0));
        let next = match image.topic(name) {
            _ if left == 0 => Some(0),
            None => {
                response.topics.push(unknown(name));
                None
            }
            Some(topic) => {
                let mut partitions = topic.partitions.range(first..);
                let taken = partitions.by_ref().take(left);
                let states = PartitionStates::of(core, image, topic);
                let described: Vec<_> = taken
                    .map(|(&index, partition)| describe(states.partition(index, partition), index, partition))
                    .collect();
                left -= described.len();
                response.topics.push(topic_of(topic, described));
                partitions.next().map(|(&index, _)| index)
            }
        };
        if let Some(partition_index) = next {
            let topic_name = Str::from(name);
            response.next_cursor = Some(Cursor { topic_name, partition_index, ..Cursor::default() });
            break;
        }
    }
    response
}

fn topic_of(
    topic: &Topic,
    partitions: Vec<DescribeTopicPartitionsResponsePartition>,
) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        name: text(topic.name.as_str()),
        topic_id: topic.id,
        is_internal: topic.name.is_internal(),
        partitions,
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}

fn unknown(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let error = match TopicName::new(name) {
        Ok(_) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    rejected(name, error)
}

fn rejected(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: text(name),
        ..DescribeTopicPartitionsResponseTopic::default()
    }
}

fn describe(
    state: PartitionState,
    partition_index: i32,
    partition: &PartitionRegistration,
) -> DescribeTopicPartitionsResponsePartition {
    DescribeTopicPartitionsResponsePartition {
        // As in Kafka, a partition without a leader has no error here, unlike in Metadata.
        partition_index,
        leader_id: state.leader,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replicas.clone(),
        isr_nodes: partition.isr.clone(),
        eligible_leader_replicas: Some(partition.eligible_leader_replicas.clone()),
        last_known_elr: Some(partition.last_known_elr.clone()),
        offline_replicas: state.offline_replicas,
        ..DescribeTopicPartitionsResponsePartition::default()
    }
}
