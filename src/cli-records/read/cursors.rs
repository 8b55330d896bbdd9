//! The position of each partition that is being read, from which a new consumer can resume.

use std::collections::BTreeMap;

use klamm_client::{Assignment, ConsumerEvent};
use klamm_directory::Directory;
use klamm_types::{Collect as _, TopicName, TopicPartition, Uuid};

use super::discovery::Listing;
use super::source::from_beginning;

/// A position is `None` if its partition has ended, has failed or is skipped.
pub(super) struct Cursors(BTreeMap<TopicPartition, Option<Assignment>>);

impl Cursors {
    pub(super) fn new(assignments: Vec<Assignment>, skipped: &[TopicPartition]) -> Self {
        let assigned = assignments.into_iter().map(|one| (one.partition.clone(), Some(one)));
        Self(assigned.chain(skipped.iter().map(|partition| (partition.clone(), None))).collect_map())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn assignments(&self) -> Vec<Assignment> {
        self.0.values().flatten().cloned().collect()
    }

    pub(super) fn advance(&mut self, event: ConsumerEvent) {
        match event {
            ConsumerEvent::Data(fetched) => {
                let Ok(topic) = TopicName::new(&fetched.topic) else { return };
                let (offset, epoch) = fetched.next_position();
                self.seek(&TopicPartition::new(topic, fetched.partition), offset, epoch);
            }
            ConsumerEvent::PositionReset { partition, to, .. } => self.seek(&partition, to, -1),
            ConsumerEvent::TopicRecreated { partition, topic_id } => {
                self.0.insert(partition.clone(), Some(from_beginning(partition, topic_id)));
            }
            ConsumerEvent::Ended(partition) | ConsumerEvent::Failed(partition, _) => {
                self.0.insert(partition, None);
            }
            ConsumerEvent::Delayed(..)
            | ConsumerEvent::Blocked(..)
            | ConsumerEvent::Warning(..)
            | ConsumerEvent::Damage(..)
            | ConsumerEvent::Failure(..) => {}
        }
    }

    fn seek(&mut self, partition: &TopicPartition, offset: i64, epoch: i32) {
        if let Some(Some(cursor)) = self.0.get_mut(partition) {
            cursor.start = offset;
            cursor.start_epoch = Some(epoch).filter(|epoch| *epoch >= 0);
        }
    }

    /// The partitions that a recreated topic no longer has.
    pub(super) fn obsolete(&self, listing: &Listing) -> Vec<TopicPartition> {
        let ids: BTreeMap<&TopicName, Uuid> =
            listing.iter().map(|(partition, id)| (&partition.topic, *id)).collect_map();
        let is_obsolete = |cursor: &&Assignment| {
            !listing.contains_key(&cursor.partition)
                && ids.get(&cursor.partition.topic).is_some_and(|id| !id.is_zero() && *id != cursor.topic_id)
        };
        self.0.values().flatten().filter(is_obsolete).map(|cursor| cursor.partition.clone()).collect()
    }

    pub(super) fn remove(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.0.remove(partition);
        }
    }

    pub(super) fn has_all(&self, listing: &Listing) -> bool {
        listing.keys().all(|partition| self.0.contains_key(partition))
    }

    /// Adds the new partitions of `listing`, to be read from their beginning.
    pub(super) fn add_new(&mut self, listing: &Listing) {
        for (partition, id) in listing {
            self.0.entry(partition.clone()).or_insert_with(|| Some(from_beginning(partition.clone(), *id)));
        }
    }

    /// Removes the partitions that `directory` has lost, and returns an event for each one of a recreated topic. A
    /// directory's consumer notices either only while it runs.
    pub(super) fn check_against(&mut self, directory: &Directory) -> anyhow::Result<Vec<ConsumerEvent>> {
        let mut events = Vec::new();
        let mut deleted = Vec::new();
        for cursor in self.0.values_mut().flatten() {
            let partition = cursor.partition.clone();
            match directory.log(&partition)?.map(|log| log.topic_id().ok().flatten()) {
                None => deleted.push(partition),
                Some(Some(topic_id)) if cursor.topic_id.is_zero() => cursor.topic_id = topic_id,
                Some(Some(topic_id)) if cursor.topic_id != topic_id => {
                    events.push(ConsumerEvent::TopicRecreated { partition, topic_id });
                }
                Some(_) => {}
            }
        }
        // Each is found again if its topic is recreated.
        self.remove(&deleted);
        Ok(events)
    }
}
