//! The partitions that a Fetch request names, and their lookup.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_metadata::Authorization;
use klamm_metadata::authorization::AuthorizedTopic;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::{ErrorCode, Str};
use klamm_replication::{FetchItem, Partition, Topic, TopicKey};
use klamm_security::authorization::Operation;
use klamm_types::Uuid;

use crate::broker::Broker;

/// The first version that names topics by id.
const TOPIC_IDS_FROM: i16 = 13;

pub(super) fn items_of(request: &FetchRequest, version: i16) -> Vec<FetchItem> {
    let mut items = Vec::new();
    for topic in &request.topics {
        let key = key_of(&topic.topic, topic.topic_id, version);
        for partition in &topic.partitions {
            items.push(FetchItem {
                topic: key.clone(),
                partition: partition.partition,
                current_leader_epoch: partition.current_leader_epoch,
                fetch_offset: partition.fetch_offset,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start_offset: partition.log_start_offset,
                partition_max_bytes: partition.partition_max_bytes,
            });
        }
    }
    items
}

pub(super) fn forgotten_of(request: &FetchRequest, version: i16) -> Vec<(TopicKey, i32)> {
    let topics = request.forgotten_topics_data.iter();
    topics
        .flat_map(|topic| {
            let key = key_of(&topic.topic, topic.topic_id, version);
            topic.partitions.iter().map(move |&partition| (key.clone(), partition))
        })
        .collect()
}

fn key_of(name: &Str, id: Uuid, version: i16) -> TopicKey {
    if version >= TOPIC_IDS_FROM {
        TopicKey { name: Str::empty(), id }
    } else {
        TopicKey { name: name.detached(), id: Uuid::ZERO }
    }
}

/// Finds the partitions of one request. A topic is authorized once, however often the request reads it.
pub(super) struct Lookup {
    authorization: Result<Authorization, ErrorCode>,
    version: i16,
    readable: BTreeMap<TopicKey, Arc<Topic>>,
}

impl Lookup {
    pub(super) fn new(authorization: Result<Authorization, ErrorCode>, version: i16) -> Self {
        Self { authorization, version, readable: BTreeMap::new() }
    }

    /// One result for each item.
    pub(super) fn find(
        &mut self,
        broker: &Broker,
        items: &[FetchItem],
    ) -> Vec<Result<Arc<Partition>, ErrorCode>> {
        let mut found = Vec::with_capacity(items.len());
        for items in items.chunk_by(|one, other| one.topic == other.topic) {
            let topic = self.topic_of(broker, items);
            found.extend(items.iter().map(|item| find_partition(broker, &topic, item)));
        }
        found
    }

    fn topic_of<'a>(&mut self, broker: &Broker, items: &'a [FetchItem]) -> Result<Readable<'a>, ErrorCode> {
        if let Some(topic) = self.readable.get(&items[0].topic) {
            return Ok(Readable::Here(Arc::clone(topic)));
        }
        let authorization = self.authorization.as_ref().map_err(|code| *code)?;
        let found = find_topic(broker, authorization, items, self.version)?;
        if let Readable::Here(topic) = &found {
            self.readable.insert(items[0].topic.clone(), Arc::clone(topic));
        }
        Ok(found)
    }
}

/// A topic that the client is authorized to read.
enum Readable<'a> {
    Here(Arc<Topic>),
    /// It has no replica on this broker.
    Absent(AuthorizedTopic<'a>),
}

/// Looks up and authorizes the topic that all `items` belong to.
fn find_topic<'a>(
    broker: &Broker,
    authorization: &Authorization,
    items: &'a [FetchItem],
    version: i16,
) -> Result<Readable<'a>, ErrorCode> {
    let key = &items[0].topic;
    if version >= TOPIC_IDS_FROM {
        let topic = broker.core.topic_by_id(key.id).ok_or(ErrorCode::UnknownTopicId)?;
        return Ok(Readable::Here(topic.for_client(authorization, Operation::Read, items.len())?));
    }
    let name = authorization.topic_with(Operation::Read, &key.name, items.len())?;
    Ok(broker.core.topic_by_name(name).map_or(Readable::Absent(name), Readable::Here))
}

fn find_partition(
    broker: &Broker,
    topic: &Result<Readable<'_>, ErrorCode>,
    item: &FetchItem,
) -> Result<Arc<Partition>, ErrorCode> {
    match topic {
        Ok(Readable::Here(topic)) => match topic.partition(item.partition) {
            Some(partition) => Ok(Arc::clone(partition)),
            None => Err(broker.core.absence(Some(topic), &topic.text, item.partition).code()),
        },
        Ok(Readable::Absent(name)) => Err(absence_code(broker, *name, item.partition)),
        Err(code) => Err(*code),
    }
}

fn absence_code(broker: &Broker, topic: AuthorizedTopic<'_>, index: i32) -> ErrorCode {
    broker.core.partition(topic, index).err().unwrap_or(ErrorCode::NotLeaderOrFollower)
}
