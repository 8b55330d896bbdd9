//! The partitions that a share group has state for: Kafka's ShareGroupStatePartitionMetadata.
//!
//! ```text
//! unknown --> initializing --> initialized --> deleting --> unknown
//! ```
//!
//! A partition is recorded here before its share coordinator is contacted, so that no state outlives its group.

use std::collections::{BTreeMap, BTreeSet};

use klamm_metadata::{Image, Topic};
use klamm_protocol::messages::share_group_state_partition_metadata_value::{
    ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::Uuid;

use crate::assignor::Partitions;
use crate::step::Step;

/// The maximum size of a topic entry, excluding its name and partitions.
const TOPIC_BYTES_MAX: usize = 24;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct PartitionMetadata(BTreeMap<Uuid, Entry>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Entry {
    name: Str,
    initializing: BTreeSet<i32>,
    initialized: BTreeSet<i32>,
    is_deleting: bool,
}

impl PartitionMetadata {
    pub(super) fn from_value(value: &ShareGroupStatePartitionMetadataValue) -> Self {
        let mut partition_metadata = Self::default();
        for topic in &value.initializing_topics {
            partition_metadata
                .entry(topic.topic_id, &topic.topic_name)
                .initializing
                .extend(&topic.partitions);
        }
        for topic in &value.initialized_topics {
            partition_metadata.entry(topic.topic_id, &topic.topic_name).initialized.extend(&topic.partitions);
        }
        for topic in &value.deleting_topics {
            partition_metadata.entry(topic.topic_id, &topic.topic_name).is_deleting = true;
        }
        partition_metadata
    }

    pub(super) fn to_value(&self) -> ShareGroupStatePartitionMetadataValue {
        let mut value = ShareGroupStatePartitionMetadataValue::default();
        for (&topic_id, entry) in &self.0 {
            let listed = |partitions: &BTreeSet<i32>| {
                (!partitions.is_empty()).then(|| TopicPartitionsInfo {
                    topic_id,
                    topic_name: entry.name.clone(),
                    partitions: partitions.iter().copied().collect(),
                    ..Default::default()
                })
            };
            value.initializing_topics.extend(listed(&entry.initializing));
            value.initialized_topics.extend(listed(&entry.initialized));
            if entry.is_deleting {
                let topic_name = entry.name.clone();
                value.deleting_topics.push(TopicInfo { topic_id, topic_name, ..Default::default() });
            }
        }
        value
    }

    fn entry(&mut self, topic_id: Uuid, name: &str) -> &mut Entry {
        self.0.entry(topic_id).or_insert_with(|| Entry { name: name.into(), ..Entry::default() })
    }

    /// The topics that may have state.
    pub(super) fn topics(&self) -> impl Iterator<Item = Uuid> {
        self.0.keys().copied()
    }

    pub(super) fn has(&self, topic_id: Uuid) -> bool {
        self.0.contains_key(&topic_id)
    }

    pub(super) fn initialized(&self) -> Partitions {
        Partitions::of_topics(self.0.iter().map(|(topic_id, entry)| (*topic_id, &entry.initialized)))
    }

    pub(super) fn initialized_count(&self, topic_id: Uuid) -> usize {
        self.0.get(&topic_id).map_or(0, |entry| entry.initialized.len())
    }

    pub(super) fn is_initialized(&self, topic_id: Uuid, partition: i32) -> bool {
        self.0.get(&topic_id).is_some_and(|entry| entry.initialized.contains(&partition))
    }

    /// An initialized partition stays initialized while its state is replaced: a failure must not reset it.
    pub(super) fn begin_initializing(&mut self, topic: &Topic, partition: i32) {
        let entry = self.entry(topic.id, topic.name.as_str());
        entry.is_deleting = false;
        if !entry.initialized.contains(&partition) {
            entry.initializing.insert(partition);
        }
    }

    /// Has no effect on a topic that was deleted in the meantime.
    pub(super) fn end_initializing(&mut self, topic_id: Uuid, partition: i32) {
        if let Some(entry) = self.0.get_mut(&topic_id) {
            entry.initializing.remove(&partition);
            entry.initialized.insert(partition);
        }
    }

    pub(super) fn begin_deleting(&mut self, topic_id: Uuid) {
        if let Some(entry) = self.0.get_mut(&topic_id) {
            *entry = Entry { name: entry.name.clone(), is_deleting: true, ..Entry::default() };
        }
    }

    pub(super) fn forget(&mut self, topic_id: Uuid) {
        self.0.remove(&topic_id);
    }

    /// Share coordinators delete the state of deleted topics on their own.
    pub(super) fn forget_deleted(&mut self, image: &Image) {
        self.0.retain(|topic_id, _| image.topic_by_id(*topic_id).is_some());
    }

    /// Checks that the record still fits with these topics added. A record that the log rejects would force a reload of
    /// the whole shard.
    pub(super) fn check_record_size<'a>(
        &self,
        step: &Step<'_>,
        added: impl Iterator<Item = &'a Str>,
    ) -> Result<(), ApiError> {
        let added = added.filter_map(|name| step.image.topic(name));
        let ids: BTreeSet<Uuid> = self.topics().chain(added.map(|topic| topic.id)).collect();
        let topics = ids.iter().filter_map(|id| step.image.topic_by_id(*id));
        let bytes: usize = topics
            .map(|topic| {
                TOPIC_BYTES_MAX + topic.name.as_str().len() + size_of::<i32>() * topic.partitions.len()
            })
            .sum();
        // The rest is reserved for topics that gain partitions.
        let limit = step.record_bytes_max / 4 * 3;
        if bytes <= limit || ids.len() == self.0.len() {
            return Ok(());
        }
        let message = format!(
            "the group's partition metadata record would be too large: {bytes} bytes, the limit is {limit}; \
             raise max.message.bytes of __consumer_offsets"
        );
        Err(ApiError::new(ErrorCode::UnknownServerError, message))
    }
}
