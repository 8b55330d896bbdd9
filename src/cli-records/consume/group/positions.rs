//! Tracks how far each assigned partition has been read, delivered and committed.
//!
//! For each partition, `committed <= delivered <= read`. A record is read once stdout has accepted it.

use std::collections::BTreeMap;

use klamm_cli_base::output::Undelivered;
use klamm_client::{Assignment, Committed};
use klamm_types::{Collect as _, TopicName, TopicPartition, Uuid};

/// The state of an assigned partition. Each offset is that of the next record.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Position {
    /// The topic that the offsets belong to; zero if the cluster has no topic ids.
    topic_id: Uuid,
    read: i64,
    read_epoch: i32,
    delivered: i64,
    delivered_epoch: i32,
    /// `None` if the group has no committed offset.
    committed: Option<i64>,
    /// The end offset for `-e`.
    end: Option<i64>,
    has_ended: bool,
    /// Another partition has shown that its topic was recreated.
    is_obsolete: bool,
}

#[derive(Debug, Default)]
pub(super) struct Positions {
    of: BTreeMap<TopicPartition, Position>,
    undelivered: Undelivered<BTreeMap<TopicPartition, (i64, i32)>>,
    /// The id of every topic that was read, even if its partitions have since been revoked.
    known: BTreeMap<TopicName, Uuid>,
}

impl Positions {
    /// Adds a partition that starts at `start`. `epoch` is the leader epoch of the preceding record, or -1.
    pub(super) fn add(
        &mut self,
        partition: TopicPartition,
        topic_id: Uuid,
        (start, epoch): (i64, i32),
        committed: Option<i64>,
        end: Option<i64>,
    ) {
        self.known.insert(partition.topic.clone(), topic_id);
        let position = Position {
            topic_id,
            read: start,
            read_epoch: epoch,
            delivered: start,
            delivered_epoch: epoch,
            committed,
            end,
            // A start beyond the end does not count as finished: the fetch must report it as out of range.
            has_ended: end == Some(start),
            is_obsolete: false,
        };
        self.of.insert(partition, position);
    }

    /// Whether a topic with this name but a different id was read before.
    pub(super) fn is_recreated(&self, topic: &TopicName, topic_id: Uuid) -> bool {
        self.known.get(topic).is_some_and(|known| *known != topic_id)
    }

    /// Restarts a partition of a recreated topic at offset 0, discarding the uncommitted positions of the old topic.
    pub(super) fn restart_for_new_topic(&mut self, partition: &TopicPartition, topic_id: Uuid) {
        self.forget_undelivered(partition);
        for (other, position) in &mut self.of {
            position.is_obsolete |= other.topic == partition.topic && position.topic_id != topic_id;
        }
        if let Some(end) = self.of.get(partition).map(|position| position.end) {
            self.add(partition.clone(), topic_id, (0, -1), None, end);
        }
    }

    /// The id of the topic that a partition's offsets belong to.
    pub(super) fn topic_id(&self, partition: &TopicPartition) -> Uuid {
        self.of.get(partition).map(|position| position.topic_id).unwrap_or_default()
    }

    pub(super) fn remove(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.of.remove(partition);
            self.forget_undelivered(partition);
        }
    }

    fn forget_undelivered(&mut self, partition: &TopicPartition) {
        for positions in self.undelivered.iter_mut() {
            positions.remove(partition);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    pub(super) fn partitions(&self) -> Vec<TopicPartition> {
        self.of.keys().cloned().collect()
    }

    pub(super) fn has(&self, partition: &TopicPartition) -> bool {
        self.of.contains_key(partition)
    }

    /// Whether every partition is read to its end.
    pub(super) fn have_ended(&self) -> bool {
        self.of.values().all(|position| position.has_ended)
    }

    /// Records that everything below `offset` has been read; `epoch` is the leader epoch of the last record.
    pub(super) fn read(&mut self, partition: &TopicPartition, (offset, epoch): (i64, i32)) {
        if let Some(position) = self.of.get_mut(partition) {
            position.read = offset;
            position.read_epoch = epoch;
        }
    }

    /// Marks a partition as finished or failed.
    pub(super) fn ended(&mut self, partition: &TopicPartition) {
        if let Some(position) = self.of.get_mut(partition) {
            position.has_ended = true;
        }
    }

    /// Notes that what has been read of `partition` lies in the first `bytes` of output.
    pub(super) fn printed(&mut self, partition: &TopicPartition, bytes: u64) {
        if let Some(position) = self.of.get(partition) {
            self.undelivered.after(bytes).insert(partition.clone(), (position.read, position.read_epoch));
        }
    }

    /// Notes that the first `bytes` of output are delivered.
    pub(super) fn delivered(&mut self, bytes: u64) {
        for (partition, reached) in self.undelivered.take(bytes).flatten() {
            if let Some(position) = self.of.get_mut(&partition) {
                (position.delivered, position.delivered_epoch) = reached;
            }
        }
    }

    /// Whether a selected partition has been read beyond its committed offset.
    pub(super) fn has_uncommitted(&self, selected: impl Fn(&TopicPartition) -> bool) -> bool {
        self.of.iter().any(|(partition, position)| {
            !position.is_obsolete && Some(position.read) != position.committed && selected(partition)
        })
    }

    /// The offsets to commit for the selected partitions. A partition without a committed offset commits its start, so
    /// that the next member starts there regardless of later appends and of its own `auto.offset.reset`.
    pub(super) fn to_commit(
        &self,
        selected: impl Fn(&TopicPartition) -> bool,
    ) -> BTreeMap<TopicPartition, Committed> {
        let due = self.of.iter().filter(|(partition, position)| {
            !position.is_obsolete && Some(position.delivered) != position.committed && selected(partition)
        });
        due.map(|(partition, position)| {
            let committed = Committed {
                offset: position.delivered,
                leader_epoch: position.delivered_epoch,
                ..Default::default()
            };
            (partition.clone(), committed)
        })
        .collect_map()
    }

    pub(super) fn committed(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(position) = self.of.get_mut(partition) {
            position.committed = Some(offset);
        }
    }

    pub(super) fn assignments(&self) -> Vec<Assignment> {
        let open = self.of.iter().filter(|(_, position)| !position.has_ended);
        open.map(|(partition, position)| Assignment {
            partition: partition.clone(),
            topic_id: position.topic_id,
            start: position.read,
            start_epoch: Some(position.read_epoch).filter(|epoch| *epoch >= 0),
            end: position.end,
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: Uuid = Uuid([1; 16]);

    fn partition(number: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new("t").unwrap(), number)
    }

    #[test]
    fn only_delivered_records_are_committed_and_only_once() {
        let mut positions = Positions::default();
        positions.add(partition(0), ID, (5, -1), Some(5), None);
        positions.add(partition(1), ID, (0, -1), Some(0), None);
        positions.read(&partition(0), (9, 2));
        positions.printed(&partition(0), 100);
        assert!(positions.to_commit(|_| true).is_empty() && positions.has_uncommitted(|_| true));
        positions.delivered(100);
        positions.read(&partition(0), (20, 2));
        let due = positions.to_commit(|_| true);
        assert_eq!(due.len(), 1);
        assert_eq!((due[&partition(0)].offset, due[&partition(0)].leader_epoch), (9, 2));
        assert!(positions.to_commit(|selected| *selected == partition(1)).is_empty());
        positions.committed(&partition(0), 9);
        assert!(positions.to_commit(|_| true).is_empty());
        // After a rebalance, reading resumes at the read position.
        assert_eq!(positions.assignments()[0].start, 20);
    }

    #[test]
    fn records_left_in_the_pipe_are_not_committed() {
        let mut positions = Positions::default();
        positions.add(partition(0), ID, (5, -1), Some(5), None);
        for (offset, bytes) in [(9, 100), (12, 150), (20, 300)] {
            positions.read(&partition(0), (offset, 2));
            positions.printed(&partition(0), bytes);
        }
        positions.delivered(99);
        assert!(positions.to_commit(|_| true).is_empty());
        positions.delivered(299);
        assert_eq!(positions.to_commit(|_| true)[&partition(0)].offset, 12);
        positions.committed(&partition(0), 12);
        positions.delivered(300);
        assert_eq!(positions.to_commit(|_| true)[&partition(0)].offset, 20);
    }

    #[test]
    fn where_nothing_is_committed_the_start_is() {
        let mut positions = Positions::default();
        positions.add(partition(0), ID, (7, -1), None, None);
        assert_eq!(positions.to_commit(|_| true)[&partition(0)].offset, 7);
        positions.committed(&partition(0), 7);
        assert!(positions.to_commit(|_| true).is_empty());
    }

    #[test]
    fn no_offset_of_a_recreated_topic_is_committed_to_the_new_one() {
        let mut positions = Positions::default();
        positions.add(partition(0), ID, (0, -1), None, None);
        positions.read(&partition(0), (9, 2));
        positions.printed(&partition(0), 100);
        let new = Uuid([2; 16]);
        positions.restart_for_new_topic(&partition(0), new);
        positions.delivered(1_000);
        assert_eq!(positions.to_commit(|_| true)[&partition(0)].offset, 0);
        let assigned = &positions.assignments()[0];
        assert_eq!((assigned.topic_id, assigned.start, assigned.start_epoch), (new, 0, None));
        positions.remove(&[partition(0)]);
        assert!(positions.is_recreated(&partition(0).topic, ID) && positions.is_empty());
    }

    #[test]
    fn a_partition_that_the_new_topic_lacks_is_not_committed() {
        let mut positions = Positions::default();
        (0..2).for_each(|number| positions.add(partition(number), ID, (4, -1), None, None));
        positions.restart_for_new_topic(&partition(0), Uuid([2; 16]));
        assert_eq!(Vec::from_iter(positions.to_commit(|_| true).into_keys()), [partition(0)]);
    }

    #[test]
    fn a_commit_beyond_the_end_is_still_fetched() {
        let mut positions = Positions::default();
        positions.add(partition(0), ID, (10, -1), Some(10), Some(3));
        assert!(!positions.have_ended());
        assert_eq!((positions.assignments()[0].start, positions.assignments()[0].end), (10, Some(3)));
    }

    #[test]
    fn a_partition_whose_commit_is_at_its_end_has_ended() {
        let mut positions = Positions::default();
        positions.add(partition(0), ID, (7, -1), Some(7), Some(7));
        positions.add(partition(1), ID, (0, -1), None, Some(3));
        assert!(!positions.have_ended());
        assert_eq!(positions.assignments().len(), 1);
        positions.ended(&partition(1));
        assert!(positions.have_ended());
    }
}
