//! [`AssignedPartitions`]: a member's partitions, each with the epoch at which it was assigned.

use std::collections::BTreeMap;

use klamm_protocol::messages::consumer_group_current_member_assignment_value::TopicPartitions;
use klamm_types::Uuid;

use crate::assignor::Partitions;

/// A partition number and its assignment epoch.
type Since = (i32, i32);

/// Partitions by topic id, with the epoch of their assignment, in ascending order. No topic is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct AssignedPartitions(Box<[(Uuid, Box<[Since]>)]>);

impl AssignedPartitions {
    /// Topic, partition and epoch of each.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Uuid, i32, i32)> {
        self.0.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(partition, epoch)| (*topic, *partition, *epoch))
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn epoch_of(&self, topic: Uuid, partition: i32) -> Option<i32> {
        let (_, partitions) = self.0.get(self.0.binary_search_by_key(&topic, |(id, _)| *id).ok()?)?;
        let at = partitions.binary_search_by_key(&partition, |(number, _)| *number).ok()?;
        partitions.get(at).map(|(_, epoch)| *epoch)
    }

    pub(crate) fn contains(&self, topic: Uuid, partition: i32) -> bool {
        self.epoch_of(topic, partition).is_some()
    }

    pub(crate) fn partitions(&self) -> Partitions {
        self.iter().map(|(topic, partition, _)| (topic, partition)).collect()
    }

    /// These partitions, all assigned at `epoch`.
    pub(crate) fn since(partitions: &Partitions, epoch: i32) -> Self {
        partitions.flat().map(|(topic, partition)| (topic, partition, epoch)).collect()
    }

    /// Epochs that an older Kafka did not write default to `default_epoch`.
    pub(crate) fn from_record(topics: &[TopicPartitions], default_epoch: i32) -> Self {
        let entries = topics.iter().flat_map(|topic| {
            let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
            let whole = epochs.len() == topic.partitions.len();
            topic.partitions.iter().enumerate().map(move |(at, partition)| {
                let epoch = epochs.get(at).copied().filter(|_| whole).unwrap_or(default_epoch.max(0));
                (topic.topic_id, *partition, epoch)
            })
        });
        entries.collect()
    }

    pub(crate) fn to_record(&self) -> Vec<TopicPartitions> {
        let topic = |(topic_id, partitions): &(Uuid, Box<[Since]>)| TopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.iter().map(|(partition, _)| *partition).collect(),
            assignment_epochs: Some(partitions.iter().map(|(_, epoch)| *epoch).collect()),
            ..TopicPartitions::default()
        };
        self.0.iter().map(topic).collect()
    }
}

impl FromIterator<(Uuid, i32, i32)> for AssignedPartitions {
    fn from_iter<I: IntoIterator<Item = (Uuid, i32, i32)>>(entries: I) -> Self {
        let mut topics: BTreeMap<Uuid, BTreeMap<i32, i32>> = BTreeMap::new();
        for (topic, partition, epoch) in entries {
            topics.entry(topic).or_default().insert(partition, epoch);
        }
        Self(
            topics.into_iter().map(|(topic, partitions)| (topic, partitions.into_iter().collect())).collect(),
        )
    }
}
