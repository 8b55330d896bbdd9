//! Changes a shard's groups and offsets by applying records, whether newly written or replayed from the log. As in
//! Kafka, only a classic group's join state is not stored in records.

use klamm_protocol::Str;
use klamm_protocol::messages::offset_commit_key::OffsetCommitKey;
use klamm_protocol::messages::offset_commit_value::OffsetCommitValue;
use klamm_types::ProducerId;

use super::offsets::NEWEST;
use super::{ClassicGroup, ConsumerGroup, Group, State};
use crate::records::GroupRecord;
use crate::step::Step;

impl State {
    /// Applies a record and queues it for the log.
    pub(crate) fn write(&mut self, step: &mut Step<'_>, record: GroupRecord) {
        if cfg!(debug_assertions) {
            self.check_change(&record);
        }
        self.apply(&record, NEWEST);
        step.effects.records.push(record);
    }

    fn check_change(&self, record: &GroupRecord) {
        let of_group = record.of_share_group().or_else(|| record.of_streams_group());
        match of_group.and_then(|(id, _)| self.groups.get(id)) {
            Some(Group::Share(group)) => group.check_change(record),
            Some(Group::Streams(group)) => group.check_change(record),
            _ => ConsumerGroup::check_change(&self.groups, record),
        }
    }

    /// Call after a step. Offsets expire with their group, so a removed group must leave none behind. A conversion
    /// removes a group only for a part of its step.
    pub(crate) fn check_written(&self, records: &[GroupRecord]) {
        for record in records {
            let id = match record {
                GroupRecord::GroupMetadata(key, None) => &key.group,
                GroupRecord::ConsumerGroupMetadata(key, None) => &key.group_id,
                GroupRecord::StreamsGroupMetadata(key, None) => &key.group_id,
                _ => continue,
            };
            let has_offsets = self.offsets.of_group(id).is_some() || self.offsets.has_pending(id);
            debug_assert!(
                self.groups.contains_key(id) || !has_offsets,
                "{id} is removed without its offsets"
            );
        }
    }

    /// Call after a request or timer of the group. A classic group changes mostly without records.
    pub(crate) fn check_classic_group(&self, group_id: &str) {
        if let Some(Group::Classic(group)) = self.groups.get(group_id) {
            group.check();
        }
    }

    /// As `write`, for an offset that takes effect when the producer's transaction commits.
    pub(crate) fn write_pending(
        &mut self,
        step: &mut Step<'_>,
        producer_id: ProducerId,
        key: OffsetCommitKey,
        value: OffsetCommitValue,
    ) {
        self.ensure_simple_group(&key.group);
        self.offsets.apply_pending(producer_id.0, &key, &value, NEWEST);
        step.effects.records.push(GroupRecord::OffsetCommit(key, Some(value)));
    }

    /// Applies the record at `record_offset`. Never fails: an inconsistent record (e.g. a member of a missing group) is
    /// skipped, because compaction may have removed the records before it.
    pub(crate) fn apply(&mut self, record: &GroupRecord, record_offset: i64) {
        match record {
            GroupRecord::OffsetCommit(key, value) => {
                if value.is_some() {
                    self.ensure_simple_group(&key.group);
                }
                self.offsets.apply(key, value.as_ref(), record_offset);
            }
            GroupRecord::GroupMetadata(key, None) => {
                if matches!(self.groups.get(&key.group), Some(Group::Classic(_))) {
                    self.groups.remove(&key.group);
                }
            }
            GroupRecord::GroupMetadata(key, Some(value)) => {
                let group_id = key.group.detached();
                let group = self.groups.entry(group_id.clone());
                let group =
                    group.or_insert_with(|| Group::Classic(Box::new(ClassicGroup::new(group_id.clone()))));
                // During replay the last record is complete: it replaces the members of earlier ones.
                if record_offset != NEWEST || !matches!(group, Group::Classic(_)) {
                    *group = Group::Classic(Box::new(ClassicGroup::new(group_id)));
                }
                if let Group::Classic(group) = group {
                    group.apply(value);
                }
            }
            GroupRecord::Unread { .. } => {}
            record => match (record.of_share_group(), record.of_streams_group()) {
                (Some((id, is_tombstone)), _) => self.apply_to_share_group(id, is_tombstone, record),
                (_, Some((id, is_tombstone))) => self.apply_to_streams_group(id, is_tombstone, record),
                (None, None) => ConsumerGroup::apply(&mut self.groups, record),
            },
        }
    }

    /// Creates an empty classic group if there is none, for a client that only commits offsets.
    pub(crate) fn ensure_simple_group(&mut self, group_id: &Str) {
        if !self.groups.contains_key(group_id) {
            let group_id = group_id.detached();
            let group = Group::Classic(Box::new(ClassicGroup::new(group_id.clone())));
            self.groups.insert(group_id, group);
        }
    }
}
