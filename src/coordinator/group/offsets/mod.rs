//! Committed offsets by group, topic and partition. Offsets committed in a transaction are pending until its marker.

mod expiry;
mod requests;
mod transactional;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use klamm_protocol::Str;
use klamm_protocol::messages::offset_commit_key::OffsetCommitKey;
use klamm_protocol::messages::offset_commit_value::OffsetCommitValue;
use klamm_protocol::mirror::is_marked;
use klamm_types::Uuid;

use crate::records::GroupRecord;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the record before it, or -1.
    pub leader_epoch: i32,
    pub metadata: Str,
    pub commit_timestamp_ms: i64,
    /// Set only by old clients; otherwise -1.
    pub expire_timestamp_ms: i64,
    /// All zeros if unknown.
    pub topic_id: Uuid,
    /// Whether `klamm mirror` has committed it.
    is_mirrored: bool,
    /// The position of its record in the log; of two commits, the later wins.
    record_offset: i64,
}

/// Stands for the offset of a record that is not appended yet, which follows all others.
pub(crate) const NEWEST: i64 = i64::MAX;

impl CommittedOffset {
    fn new(value: &OffsetCommitValue, record_offset: i64) -> Self {
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.detached(),
            commit_timestamp_ms: value.commit_timestamp,
            expire_timestamp_ms: value.expire_timestamp,
            topic_id: value.topic_id,
            is_mirrored: is_marked(&value.unknown_tags),
            record_offset,
        }
    }
}

/// The offsets of one group, by topic and partition.
type GroupOffsets = BTreeMap<Str, BTreeMap<i32, CommittedOffset>>;

/// All committed offsets of a shard.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    groups: HashMap<Str, GroupOffsets>,
    /// Pending transactional offsets, by producer id.
    pending: BTreeMap<i64, HashMap<Str, GroupOffsets>>,
    last_position: i64,
}

impl Offsets {
    /// Orders records. Records that are not appended yet follow all replayed records, in the order they were written.
    fn position(&mut self, record_offset: i64) -> i64 {
        let position = if record_offset == NEWEST { self.last_position + 1 } else { record_offset };
        self.last_position = self.last_position.max(position);
        position
    }

    pub(crate) fn apply(
        &mut self,
        key: &OffsetCommitKey,
        value: Option<&OffsetCommitValue>,
        record_offset: i64,
    ) {
        let position = self.position(record_offset);
        match value {
            Some(value) => insert(&mut self.groups, key, CommittedOffset::new(value, position)),
            None => {
                remove(&mut self.groups, key);
                for groups in self.pending.values_mut() {
                    remove(groups, key);
                }
                self.pending.retain(|_, groups| !groups.is_empty());
            }
        }
        if cfg!(debug_assertions) {
            self.check(key);
        }
    }

    /// A group expires once it has no entry, so no entry may be empty. The next commit must sort after this one.
    fn check(&self, key: &OffsetCommitKey) {
        let Some(topics) = self.groups.get(&key.group) else { return };
        debug_assert!(
            !topics.is_empty() && topics.get(&key.topic).is_none_or(|partitions| !partitions.is_empty()),
            "{} has an entry without offsets",
            key.group
        );
        let committed = self.get(&key.group, &key.topic, key.partition);
        debug_assert!(committed.is_none_or(|committed| committed.record_offset <= self.last_position));
    }

    /// Stores an offset until its transaction commits or aborts.
    pub(crate) fn apply_pending(
        &mut self,
        producer_id: i64,
        key: &OffsetCommitKey,
        value: &OffsetCommitValue,
        record_offset: i64,
    ) {
        let position = self.position(record_offset);
        let groups = self.pending.entry(producer_id).or_default();
        insert(groups, key, CommittedOffset::new(value, position));
    }

    /// Commits or aborts the producer's pending offsets. A later commit of the same partition is not overwritten.
    pub(crate) fn end_transaction(&mut self, producer_id: i64, commits: bool) {
        let Some(groups) = self.pending.remove(&producer_id) else { return };
        if !commits {
            return;
        }
        for (group_id, topics) in groups {
            let known = self.groups.entry(group_id).or_default();
            for (topic, partitions) in topics {
                let known = known.entry(topic).or_default();
                for (partition, committed) in partitions {
                    let before = known.get(&partition).map(|before| before.record_offset);
                    if before.is_none_or(|before| before < committed.record_offset) {
                        known.insert(partition, committed);
                    }
                }
            }
        }
    }

    pub(crate) fn get(&self, group_id: &str, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.groups.get(group_id)?.get(topic)?.get(&partition)
    }

    pub(crate) fn of_group(&self, group_id: &str) -> Option<&GroupOffsets> {
        self.groups.get(group_id)
    }

    /// Whether an ongoing transaction has committed this offset.
    pub(crate) fn is_pending(&self, group_id: &str, topic: &str, partition: i32) -> bool {
        self.pending.values().any(|groups| {
            let topics = groups.get(group_id).and_then(|topics| topics.get(topic));
            topics.is_some_and(|partitions| partitions.contains_key(&partition))
        })
    }

    /// Whether an ongoing transaction has committed any offset of the group.
    pub(crate) fn has_pending(&self, group_id: &str) -> bool {
        self.pending.values().any(|groups| groups.contains_key(group_id))
    }

    /// The tombstones of the group's offsets that `chosen` selects.
    pub(crate) fn tombstones(
        &self,
        group_id: &str,
        chosen: impl Fn(&Str, i32, &CommittedOffset) -> bool,
    ) -> Vec<GroupRecord> {
        let Some((group, topics)) = self.groups.get_key_value(group_id) else { return Vec::new() };
        let mut tombstones = Vec::new();
        for (topic, partitions) in topics {
            for (partition, _) in partitions.iter().filter(|(at, committed)| chosen(topic, **at, committed)) {
                tombstones.push(tombstone(group, topic, *partition));
            }
        }
        tombstones
    }

    /// The tombstones of all offsets of a group, pending ones included.
    pub(crate) fn tombstones_of_group(&self, group_id: &str) -> Vec<GroupRecord> {
        let mut at = BTreeSet::new();
        for groups in std::iter::once(&self.groups).chain(self.pending.values()) {
            for (topic, partitions) in groups.get(group_id).into_iter().flatten() {
                at.extend(partitions.keys().map(|partition| (topic.clone(), *partition)));
            }
        }
        let group = Str::from(group_id);
        at.into_iter().map(|(topic, partition)| tombstone(&group, &topic, partition)).collect()
    }

    /// The tombstones of all offsets, pending ones included, in these topics.
    pub(crate) fn tombstones_of_topics(&self, is_gone: impl Fn(&str) -> bool) -> Vec<GroupRecord> {
        let mut tombstones = Vec::new();
        for groups in std::iter::once(&self.groups).chain(self.pending.values()) {
            for (group, topics) in groups {
                for (topic, partitions) in topics.iter().filter(|(topic, _)| is_gone(topic)) {
                    tombstones.extend(partitions.keys().map(|at| tombstone(group, topic, *at)));
                }
            }
        }
        tombstones
    }
}

fn tombstone(group: &Str, topic: &Str, partition: i32) -> GroupRecord {
    let key = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition };
    GroupRecord::OffsetCommit(key, None)
}

fn insert(groups: &mut HashMap<Str, GroupOffsets>, key: &OffsetCommitKey, committed: CommittedOffset) {
    if let Some(topics) = groups.get_mut(&key.group)
        && let Some(partitions) = topics.get_mut(&key.topic)
    {
        partitions.insert(key.partition, committed);
        return;
    }
    let topics = groups.entry(key.group.detached()).or_default();
    topics.entry(key.topic.detached()).or_default().insert(key.partition, committed);
}

fn remove(groups: &mut HashMap<Str, GroupOffsets>, key: &OffsetCommitKey) {
    let Some(topics) = groups.get_mut(&key.group) else { return };
    if let Some(partitions) = topics.get_mut(&key.topic) {
        partitions.remove(&key.partition);
        if partitions.is_empty() {
            topics.remove(&key.topic);
        }
    }
    if topics.is_empty() {
        groups.remove(&key.group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(partition: i32) -> OffsetCommitKey {
        OffsetCommitKey { group: "g".into(), topic: "t".into(), partition }
    }

    fn value(offset: i64) -> OffsetCommitValue {
        OffsetCommitValue { offset, ..OffsetCommitValue::default() }
    }

    #[test]
    fn transactional_offsets_apply_on_commit_without_overwriting_later_ones() {
        let mut offsets = Offsets::default();
        offsets.apply_pending(7, &key(0), &value(10), 100);
        offsets.apply_pending(7, &key(1), &value(10), 101);
        offsets.apply_pending(8, &key(2), &value(10), 102);
        assert!(offsets.is_pending("g", "t", 0) && offsets.get("g", "t", 0).is_none());
        offsets.apply(&key(1), Some(&value(5)), 103);
        offsets.end_transaction(7, true);
        offsets.end_transaction(8, false);
        assert_eq!(offsets.get("g", "t", 0).unwrap().offset, 10);
        assert_eq!(offsets.get("g", "t", 1).unwrap().offset, 5, "committed after the transaction's");
        assert!(offsets.get("g", "t", 2).is_none() && !offsets.has_pending("g"));
    }

    #[test]
    fn a_tombstone_forgets_an_offset_pending_or_not_and_leaves_nothing_behind() {
        let mut offsets = Offsets::default();
        offsets.apply(&key(0), Some(&value(1)), 0);
        offsets.apply_pending(7, &key(0), &value(2), 1);
        offsets.apply(&key(0), None, 2);
        assert!(offsets.groups.is_empty() && offsets.pending.is_empty());
    }
}
