//! Finds what to restore in a backup or any other log directory, and what the directory lacks. It takes no lock and writes
//! nothing.

mod backup;
mod plain;
mod tiered;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use klamm_copier::directory_source::{StoredLog, StoredTopic};
use klamm_copier::{Acl, Group, GroupOffset, Quota, ReadError, Selection, whole_topic_hint};
use klamm_log_reader::backup::{Backup, Run};
use klamm_storage::StorageError;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Offset, Order as _, SCHEMAS_TOPIC, TopicName, TopicPartition, Uuid, plural, suggest};
use serde::Serialize;

pub use crate::findings::time_text;
use crate::reader::Directory;

/// Which part of the directory is restored.
#[derive(Debug, Clone, Copy)]
pub struct Choice<'a> {
    pub selection: &'a Selection,
    pub run: Option<u64>,
    pub until_ms: Option<i64>,
    /// Whether what a bucket or a broker's directory has lost is left out, and does not end the restore.
    pub is_partial: bool,
    /// See [`crate::CopyOptions`].
    pub reads_to_log_end: bool,
    /// Whether groups get their offsets from the last run before `until_ms`.
    pub takes_earlier_offsets: bool,
}

impl<'a> Choice<'a> {
    /// All that the directory has of these topics.
    pub fn whole(selection: &'a Selection) -> Self {
        Self {
            selection,
            run: None,
            until_ms: None,
            is_partial: false,
            reads_to_log_end: false,
            takes_earlier_offsets: false,
        }
    }

    fn is_named(&self, topic: &TopicName) -> bool {
        self.selection.spells_out(topic.as_str())
    }

    /// Schemas are not cut unless they are named: a record's timestamp can be older than its schema. Nor are the
    /// positions of shippers, which are chosen by the lines that remain.
    fn until_ms_of(&self, topic: &TopicName) -> Option<i64> {
        self.until_ms
            .filter(|_| ![SCHEMAS_TOPIC, POSITIONS_TOPIC].contains(&topic.as_str()) || self.is_named(topic))
    }
}

#[derive(Debug, Default)]
pub struct Contents {
    /// Of the cluster that the records come from.
    pub cluster_id: Option<String>,
    /// Whether the directory is a broker's, and has never been a backup.
    pub is_of_broker: bool,
    /// The chosen topics that cannot be restored.
    left_out: Vec<TopicName>,
    /// The number and the time of the backup's run that the groups are from.
    pub run: Option<(u64, i64)>,
    /// Sorted by name.
    pub topics: Vec<StoredTopic>,
    /// The directory's ID; zero unless it is a backup.
    pub backup_id: Uuid,
    pub acls: Vec<Acl>,
    pub quotas: Vec<Quota>,
    /// The groups that have settings, but no offsets in any topic.
    pub idle_groups: Vec<Group>,
    /// The groups with their offsets in all topics, also in those that are not chosen. Sorted by name.
    pub all_groups: Vec<Group>,
    /// What no backup has, such as users.
    pub notes: Vec<String>,
    /// What the directory is known to lack.
    pub warnings: Vec<String>,
    /// Why topics would be restored without records or groups that a backup should have.
    pub defects: Vec<String>,
    /// Why compacted partitions cannot be restored as they were at the time of `--until`.
    pub unknown_states: Vec<String>,
    /// The offsets of groups that changed between the runs around the time of `--until`.
    pub group_choices: Vec<GroupChoice>,
    /// What the backup had copied of compacted partitions before they had records after that time.
    earlier_ends: BTreeMap<TopicPartition, Offset>,
    /// The topics that are compacted now, but were not in the last run before that time.
    compacted_since: BTreeSet<TopicName>,
}

/// The group was somewhere between these two offsets at the chosen time.
#[derive(Debug, Clone, Serialize)]
pub struct GroupChoice {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// `None` if the backup has no run from before that time.
    pub earlier_run: Option<u64>,
    /// `None` if the group had no offset in that run.
    pub earlier_offset: Option<i64>,
    pub later_offset: i64,
    /// That of the partition.
    pub first_offset: i64,
}

pub fn read(directory: Directory, choice: Choice<'_>) -> anyhow::Result<Contents> {
    let dir = &directory.named_path().to_owned();
    let location = directory.location().clone();
    let skips_damage = choice.is_partial && location.is_bucket();
    if skips_damage {
        location.skip_damage();
    } else if location.backup_damage().is_some() {
        bail!(Incomplete(
            "the backup cannot be read; add '--partial' to restore the tier without it".to_owned()
        ));
    }
    let mut contents = match (Backup::open(location.disk(), location.path())?, choice.run) {
        // The lists of a backup do not cover what a broker has written to it since.
        (Some(backup), run) if run.is_some() || backup.marker.is_unopened() => {
            backup::read(&directory, &backup, choice)?
        }
        (_, None) if choice.takes_earlier_offsets => {
            bail!("{} is not a backup, so it has no runs; leave out '--earlier-offsets'", dir.display())
        }
        (backup, None) => plain::read(directory, backup.as_ref(), choice)?,
        (_, Some(_)) => bail!("{} is not a backup, so it has no runs; leave out '--run'", dir.display()),
    };
    contents.topics.order_by(|one, other| one.topic.name.cmp(&other.topic.name));
    let is_there = |pattern: &String| {
        let only = Selection { topics: vec![pattern.clone()], exclude: Vec::new() };
        let mut names = contents.topics.iter().map(|stored| &stored.topic.name).chain(&contents.left_out);
        names.any(|name| only.names(name) && (name.as_str() != SCHEMAS_TOPIC || pattern == SCHEMAS_TOPIC))
    };
    if let Some(missing) = choice.selection.topics.iter().find(|pattern| !is_there(pattern)) {
        let dir = dir.display();
        bail!(
            "{dir} has no topic {missing} to restore{}; {} lists its topics",
            whole_topic_hint(missing),
            suggest!("topics list -d {}", dir)
        );
    }
    for stored in &mut contents.topics {
        for log in &mut stored.logs {
            if skips_damage {
                log.skip_damage();
            } else if !log.skips_damage() {
                contents.warnings.extend(log.check()?.iter().map(ToString::to_string));
            }
        }
        stored.clamp();
        if stored.logs.iter().all(|log| log.offsets.is_empty()) && stored.logs.iter().any(StoredLog::is_cut) {
            let name = stored.name();
            contents.warnings.push(format!(
                "topic {name} is restored empty: its records begin after the time of '--until'"
            ));
        }
        contents.warnings.extend(earlier_records_cut_off(stored));
        contents.unknown_states.extend(unknown_states(stored, &contents.earlier_ends));
        if contents.compacted_since.contains(stored.name()) {
            stored.topic.keep_everything();
            contents.warnings.push(format!(
                "topic {} was not yet compacted in the last run before the time of '--until', so it is restored without \
                 compaction and retention, unless '--config' sets them",
                stored.name()
            ));
        }
    }
    Ok(contents)
}

/// A warning for each partition in which one late timestamp makes `--until` leave out earlier records.
fn earlier_records_cut_off(stored: &StoredTopic) -> impl Iterator<Item = String> {
    stored.partitions().filter_map(|(partition, log)| {
        let count = Some(log.earlier_records_cut_off()).filter(|count| *count > 0)?;
        Some(format!(
            "{partition} ends at offset {}, where a batch has a later timestamp than '--until'; that leaves out {} with \
             earlier timestamps",
            log.offsets.end,
            plural(count, "record")
        ))
    })
}

/// The partitions that `--until` has cut, if compaction may apply to them.
fn cut_and_compacted(stored: &StoredTopic) -> impl Iterator<Item = (TopicPartition, &StoredLog)> {
    let may_be_compacted = stored.topic.is_compacted() || stored.topic.settings.is_none();
    stored.partitions().filter(move |(_, log)| may_be_compacted && log.is_cut())
}

/// A message for each partition in which later records may have replaced those of the chosen time before they were copied.
fn unknown_states(stored: &StoredTopic, earlier_ends: &BTreeMap<TopicPartition, Offset>) -> Vec<String> {
    let mut messages = Vec::new();
    for (partition, log) in cut_and_compacted(stored) {
        if log.may_be_compacted_past_cut(earlier_ends.get(&partition).copied().unwrap_or_default()) {
            messages.push(format!(
                "{partition} was compacted before it was copied, so its state at the time of '--until' is not known: a \
                 key that was written again later may have an older value, or none"
            ));
        }
    }
    messages
}

/// Records or groups that a bucket should have are lost, as the findings say.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Incomplete(String);

/// Whether an error says that the directory is damaged.
pub fn is_damage(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        matches!(cause.downcast_ref(), Some(StorageError::Damaged(_)))
            || cause.is::<Incomplete>()
            || cause.downcast_ref().is_some_and(ReadError::is_damage)
    })
}

/// Splits each group by the topics of its offsets.
fn groups_by_topic(groups: impl IntoIterator<Item = Group>) -> BTreeMap<TopicName, Vec<Group>> {
    let mut all: BTreeMap<TopicName, Vec<Group>> = BTreeMap::new();
    for mut group in groups {
        let mut offsets = std::mem::take(&mut group.offsets);
        offsets.order_by_key(GroupOffset::topic_partition);
        for own in offsets.chunk_by(|one, other| one.topic == other.topic) {
            all.entry(own[0].topic.clone())
                .or_default()
                .push(Group { offsets: own.to_vec(), ..group.clone() });
        }
    }
    all
}

/// The topics of a backup that `run` did not select, each with a message that says how old its copy is.
pub fn unselected_topics(run: &Run) -> impl Iterator<Item = (TopicName, String)> {
    let selection = Selection::of_run(run);
    let current = run.catalog.topics.iter().filter(|(_, topic)| topic.is_current());
    current.filter_map(move |(name, _)| {
        let topic = TopicName::new(name).ok().filter(|topic| !selection.includes(topic))?;
        let copied_ms = run.offsets.get(name)?.iter().map(|offsets| offsets.complete_ms).min()??;
        let time = time_text(copied_ms / 1_000 * 1_000);
        Some((topic, format!("topic {name} was not selected, so its copy is as of {time}")))
    })
}
