//! The groups of a backup. They outlive those of the source, which deletes a topic's offsets with the topic.

use std::collections::BTreeMap;

use klamm_log_reader::backup::{Catalog, Cut, Group, GroupOffset, Run};
use klamm_types::{Collect as _, TopicPartition};

use crate::{Description, GroupKind, SkippedKind};

/// Each group's offsets are sorted by topic and partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Groups(pub(super) BTreeMap<String, Group>);

impl Groups {
    /// The groups of the last run, without the offsets of topics and records that were replaced since.
    pub(super) fn of(run: &Run, catalog: &Catalog) -> Self {
        let mut groups = Self(run.groups.clone());
        groups.retain(|offset| run.catalog.id_of(&offset.topic) == catalog.id_of(&offset.topic));
        let superseded_logs = catalog.topics.values().filter_map(|topic| topic.superseded.as_ref());
        for superseded in superseded_logs.filter(|superseded| superseded.last_run >= run.number) {
            let is_of_topic = |cut: &&Cut| catalog.id_of(&superseded.topic) == Some(cut.topic_id);
            for cut in superseded.cuts().filter(is_of_topic).filter(|cut| !cut.is_recopy) {
                groups.clamp_named(&superseded.topic, cut.partition, cut.offset);
            }
        }
        groups
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn merge(&mut self, description: &Description) {
        for found in description.groups.iter().filter(|group| !group.offsets.is_empty()) {
            let is_share = found.kind == GroupKind::Share;
            let group = self.0.entry(found.name.clone()).or_default();
            if group.is_share != is_share {
                *group = Group { is_share, offsets: Vec::new() };
            }
            let mut offsets = group
                .offsets
                .drain(..)
                .map(|offset| ((offset.topic.clone(), offset.partition), offset))
                .collect_map();
            for found in &found.offsets {
                let key = (found.topic.to_string(), found.partition);
                let unchanged = offsets.get(&key).filter(|known| known.offset == found.offset);
                let offset = GroupOffset {
                    topic: key.0.clone(),
                    partition: found.partition,
                    offset: found.offset,
                    leader_epoch: found.leader_epoch.unwrap_or(-1),
                    metadata: found.metadata.clone(),
                    found_ms: unchanged.map_or(description.time_ms, |known| known.found_ms),
                };
                offsets.insert(key, offset);
            }
            group.offsets = offsets.into_values().collect();
        }
    }

    pub(super) fn forget_topic(&mut self, topic: &str) {
        self.retain(|offset| offset.topic != topic);
    }

    /// Forgets the groups that have not moved since `before_ms` and that the source has deleted, unless it has also
    /// deleted one of their topics.
    pub(super) fn expire(&mut self, description: &Description, before_ms: i64) {
        if description.skipped.iter().any(|item| item.kind == SkippedKind::Group) {
            return;
        }
        let is_old =
            |offset: &GroupOffset| offset.found_ms < before_ms && description.topic(&offset.topic).is_some();
        self.0.retain(|name, group| {
            description
                .groups
                .binary_search_by(|found| found.name.cmp(name))
                .is_ok_and(|at| !description.groups[at].offsets.is_empty())
                || !group.offsets.iter().all(is_old)
        });
    }

    pub(super) fn clamp(&mut self, partition: &TopicPartition, end: i64) {
        self.clamp_named(partition.topic.as_str(), partition.partition, end);
    }

    /// Moves back the offsets beyond their logs' ends. Only a partition that is being copied again has such offsets.
    pub(super) fn within(&self, end_of: impl Fn(&GroupOffset) -> Option<i64>) -> Self {
        let mut groups = self.clone();
        for offset in groups.0.values_mut().flat_map(|group| &mut group.offsets) {
            if let Some(end) = end_of(offset).filter(|end| *end < offset.offset) {
                offset.offset = end;
                offset.leader_epoch = -1;
            }
        }
        groups
    }

    fn clamp_named(&mut self, topic: &str, partition: i32, end: i64) {
        for offset in self.0.values_mut().flat_map(|group| &mut group.offsets) {
            if offset.partition == partition && offset.offset > end && offset.topic == topic {
                offset.offset = end;
                offset.leader_epoch = -1;
            }
        }
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&GroupOffset) -> bool) {
        self.0.values_mut().for_each(|group| group.offsets.retain(&is_kept));
        self.0.retain(|_, group| !group.offsets.is_empty());
    }
}
