//! A backup, or any other log directory, as the source of a restore. It takes no lock and writes nothing.

mod backup;
mod committed;
mod log;
mod plain;
mod reading;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::bail;
pub use committed::{CommittedRecords, Totals};
use klamm_cli_base::directory::Directory;
use klamm_log_reader::backup::Backup;
use klamm_storage::backup::Stage;
use klamm_storage::{RealDisk, StorageError};
use klamm_types::{TopicName, TopicPartition};
pub use log::StoredLog;
pub use reading::DirectorySource;

use crate::copier::{
    Acl, Bounds, Gap, Group, GroupOffset, Quota, ReadError, SCHEMAS_TOPIC, Selection, Topic,
};

/// Which part of the directory is restored.
#[derive(Debug, Clone, Copy)]
pub struct Choice<'a> {
    pub selection: &'a Selection,
    pub run: Option<u64>,
    pub until_ms: Option<i64>,
}

impl Choice<'_> {
    fn is_named(&self, topic: &TopicName) -> bool {
        self.selection.topics.iter().any(|name| name == topic.as_str())
    }

    /// Schemas are not cut unless they are named: a record's timestamp can be older than its schema.
    fn until_ms_of(&self, topic: &TopicName) -> Option<i64> {
        self.until_ms.filter(|_| topic.as_str() != SCHEMAS_TOPIC || self.is_named(topic))
    }
}

#[derive(Debug, Default)]
pub struct Contents {
    /// Of the cluster that the records come from.
    pub cluster_id: Option<String>,
    /// The number and the time of the backup's run that the groups are from.
    pub run: Option<(u64, i64)>,
    /// Sorted by name.
    pub topics: Vec<StoredTopic>,
    pub acls: Vec<Acl>,
    pub quotas: Vec<Quota>,
    /// What the directory is known to lack.
    pub warnings: Vec<String>,
    /// Why topics would be restored without records or groups that a backup should have.
    pub defects: Vec<String>,
}

#[derive(Debug, Clone)]
pub struct StoredTopic {
    /// With the name and the offsets that it is restored with.
    pub topic: Topic,
    pub source_name: TopicName,
    /// By partition.
    pub logs: Vec<StoredLog>,
    /// With only their offsets in this topic.
    pub groups: Vec<Group>,
    pub gaps: Vec<Gap>,
}

pub fn open(dir: &Path, choice: Choice<'_>) -> anyhow::Result<Contents> {
    let directory = Directory::open(dir)?;
    let mut contents = match (Backup::open(RealDisk::new(), dir)?, choice.run) {
        // The lists of a backup do not cover what a broker has written to it since.
        (Some(backup), run) if run.is_some() || backup.marker.stage == Stage::Backup => {
            backup::read(&directory, &backup, choice)?
        }
        (backup, None) => plain::read(directory, backup.as_ref(), choice)?,
        (_, Some(_)) => bail!("{} is not a backup, so it has no runs; leave out '--run'", dir.display()),
    };
    contents.topics.sort_by(|one, other| one.topic.name.cmp(&other.topic.name));
    let is_there = |pattern: &String| {
        let only = Selection { topics: vec![pattern.clone()], exclude: Vec::new() };
        let mut names = contents.topics.iter().map(|stored| &stored.topic.name);
        names.any(|name| only.includes(name) && (name.as_str() != SCHEMAS_TOPIC || pattern == SCHEMAS_TOPIC))
    };
    if let Some(missing) = choice.selection.topics.iter().find(|pattern| !is_there(pattern)) {
        let dir = dir.display();
        bail!("{dir} has no topic {missing} to restore; 'klamm topics list -d {dir}' lists its topics");
    }
    for stored in &mut contents.topics {
        stored.logs.iter().try_for_each(StoredLog::check)?;
        stored.clamp();
        if stored.logs.iter().all(|log| log.offsets.is_empty()) && stored.logs.iter().any(|log| log.is_cut) {
            let name = stored.name();
            contents.warnings.push(format!(
                "topic {name} is restored empty: its records begin after the time of '--until'"
            ));
        }
    }
    Ok(contents)
}

/// Whether an error says that the directory is damaged.
pub fn is_damage(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        matches!(cause.downcast_ref(), Some(StorageError::Damaged(_)))
            || cause.downcast_ref().is_some_and(ReadError::is_damage)
    })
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

/// The inverse of [`merged_groups`].
fn groups_by_topic(groups: impl IntoIterator<Item = Group>) -> BTreeMap<TopicName, Vec<Group>> {
    let mut all: BTreeMap<TopicName, Vec<Group>> = BTreeMap::new();
    for mut group in groups {
        let mut offsets = std::mem::take(&mut group.offsets);
        offsets.sort_by_key(GroupOffset::topic_partition);
        for own in offsets.chunk_by(|one, other| one.topic == other.topic) {
            all.entry(own[0].topic.clone())
                .or_default()
                .push(Group { offsets: own.to_vec(), ..group.clone() });
        }
    }
    all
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

    fn cut(&mut self, until_ms: Option<i64>) -> Result<(), ReadError> {
        until_ms.map_or(Ok(()), |until_ms| self.logs.iter_mut().try_for_each(|log| log.cut(until_ms)))
    }

    /// Limits the description, the groups and the gaps to the offsets of the logs.
    fn clamp(&mut self) {
        let bounds = |log: &StoredLog| Bounds { start: log.offsets.start.0, end: log.offsets.end.0 };
        self.topic.partitions = self.logs.iter().map(|log| Some(bounds(log))).collect();
        let bounds_of = |partition: i32| self.logs.get(usize::try_from(partition).ok()?).map(bounds);
        for group in &mut self.groups {
            group.offsets.retain_mut(|it| {
                let Some(Bounds { start, end }) = bounds_of(it.partition) else { return false };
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
