//! Stored logs as the source of a restore. The caller finds them, in a backup or any other log directory.

mod committed;
mod log;
mod reading;
mod survey;

use std::collections::BTreeMap;

pub use committed::{CommittedRecords, Totals};
use klamm_types::{Offset, TopicName, TopicPartition};
pub use log::{Piece, StoredLog};
pub use reading::DirectorySource;
pub use survey::GAP_MAX;

use crate::{Bounds, Gap, Group, ReadError, Topic};

const READ_BYTES: usize = 1 << 20;

#[derive(Debug, Clone)]
pub struct StoredTopic {
    /// With the name and the offsets that it is restored with.
    pub topic: Topic,
    pub source_name: TopicName,
    /// By partition.
    pub logs: Vec<StoredLog>,
    /// With only their offsets in this topic.
    pub groups: Vec<Group>,
    /// By group and partition, the committed offsets that [`Self::clamp`] has raised to the start of their logs.
    pub offsets_before_start: BTreeMap<(String, i32), i64>,
    pub gaps: Vec<Gap>,
    /// The backup's last run before it replaced records of the topic. What was restored until then cannot be continued.
    pub replaced_after_run: Option<u64>,
}

/// Joins the offsets of groups with the same name.
pub fn merged_groups(groups: impl IntoIterator<Item = Group>) -> Vec<Group> {
    let mut merged: BTreeMap<String, Group> = BTreeMap::new();
    for group in groups {
        match merged.get_mut(&group.name) {
            Some(earlier) => earlier.offsets.extend(group.offsets),
            None => drop(merged.insert(group.name.clone(), group)),
        }
    }
    merged.into_values().collect()
}

impl StoredTopic {
    pub fn name(&self) -> &TopicName {
        &self.topic.name
    }

    pub fn partitions(&self) -> impl Iterator<Item = (TopicPartition, &StoredLog)> {
        (0..).zip(&self.logs).map(|(number, log)| (TopicPartition::new(self.name().clone(), number), log))
    }

    pub fn rename(&mut self, name: &TopicName) {
        self.topic.name = name.clone();
        for offset in self.groups.iter_mut().flat_map(|group| &mut group.offsets) {
            offset.topic = name.clone();
        }
    }

    pub fn cut(&mut self, until_ms: Option<i64>) -> Result<(), ReadError> {
        until_ms.map_or(Ok(()), |until_ms| self.logs.iter_mut().try_for_each(|log| log.cut(until_ms)))
    }

    /// For each partition of a target that ends in a loss, leaves out everything up to the end of that loss.
    pub fn skip_losses_at(&mut self, target_ends: impl Iterator<Item = i64>) {
        for (log, end) in self.logs.iter_mut().zip(target_ends) {
            log.skip_loss_at(Offset(end));
        }
        self.clamp();
    }

    /// Lets groups that are behind the start of a partition read the older records that a target has from `start` on.
    pub fn lower_groups(&mut self, partition: i32, start: i64) {
        for group in &mut self.groups {
            let Some(&committed) = self.offsets_before_start.get(&(group.name.clone(), partition)) else {
                continue;
            };
            for it in group.offsets.iter_mut().filter(|it| it.partition == partition) {
                it.offset = it.offset.min(committed.max(start));
            }
        }
    }

    /// Limits the description, the groups and the gaps to the offsets of the logs.
    pub fn clamp(&mut self) {
        let bounds = |log: &StoredLog| Bounds { start: log.offsets.start.0, end: log.offsets.end.0 };
        self.topic.partitions = self.logs.iter().map(|log| Some(bounds(log))).collect();
        let bounds_of = |partition: i32| self.logs.get(usize::try_from(partition).ok()?).map(bounds);
        for group in &mut self.groups {
            group.offsets.retain_mut(|it| {
                let Some(Bounds { start, end }) = bounds_of(it.partition) else { return false };
                if it.offset < start {
                    self.offsets_before_start.insert((group.name.clone(), it.partition), it.offset);
                }
                if !(start..=end).contains(&it.offset) {
                    // The epoch was that of the record before the old offset.
                    it.offset = it.offset.min(end).max(start);
                    it.leader_epoch = None;
                }
                true
            });
        }
        self.gaps
            .retain(|gap| bounds_of(gap.partition).is_some_and(|it| gap.from < it.end && it.start < gap.to));
    }
}
