//! Checks that a log directory has the partitions a command needs, and explains missing ones: lost, in another log
//! directory, or on another broker.

use std::path::Path;

use anyhow::bail;
use klamm_bucket::Location;
use klamm_client::admin::{EARLIEST, LATEST};
use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_storage::advice::{Place, Role};
use klamm_storage::checkpoint::{HIGH_WATERMARK_FILE, META_PROPERTIES_FILE};
use klamm_storage::{Damage, DirKind, PartitionDir};
use klamm_types::{
    Offset, Order as _, TRANSACTION_STATE_TOPIC, TopicName, TopicPartition, Uuid, plural, suggest,
};

use super::Directory;
use crate::findings::in_one_line;
use crate::findings::{Finding, Severity};

/// Fails if the local `dir` is a partition directory, and suggests its log directory instead.
pub fn reject_partition_directory(dir: &Path) -> anyhow::Result<()> {
    reject_partition_at(&Location::local(dir))
}

fn reject_partition_at(location: &Location) -> anyhow::Result<()> {
    let Ok(path) = location.canonical() else { return Ok(()) };
    let (Some(partition_dir), Some(parent)) = (PartitionDir::parse(&path), path.parent()) else {
        return Ok(());
    };
    if !has_segments(location) || location.join(META_PROPERTIES_FILE).exists() {
        return Ok(());
    }
    let dir = location.path();
    let as_typed =
        dir.parent().filter(|typed| location.at(typed).canonical().is_ok_and(|typed| typed == parent));
    let dir = dir.display();
    let parent = as_typed.unwrap_or(parent).display();
    bail!(
        "{dir} is the directory of partition {}, not a log directory: use '-d {parent}'",
        partition_dir.partition
    )
}

pub fn has_segments(partition_dir: &Location) -> bool {
    LogReader::in_dir(partition_dir.disk(), partition_dir.path()).has_segments().unwrap_or(false)
}

/// Like [`check_log_directory`], for a local `dir`.
pub fn require_log_directory(dir: &Path) -> anyhow::Result<()> {
    check_log_directory(&Location::local(dir))
}

/// Fails unless `location` has `meta.properties`, partitions or a tier.
pub fn check_log_directory(location: &Location) -> anyhow::Result<()> {
    crate::paths::split(location.path()).iter().try_for_each(|dir| check_one(&location.at(dir)))
}

fn check_one(location: &Location) -> anyhow::Result<()> {
    let dir = location.path();
    crate::paths::reject_misspelled(dir)?;
    crate::paths::reject_download(dir)?;
    let reader = DirectoryReader::open(location.disk(), dir)?;
    if matches!(reader.meta_properties(), Ok(None)) && reader.dirs()?.is_empty() && location.tier().is_none()
    {
        reject_partition_at(location)?;
        bail!("{} is not a log directory: it has neither meta.properties nor partitions", dir.display());
    }
    Ok(())
}

/// Why a partition has no directory here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AbsenceReason {
    OtherBrokers,
    OtherDirectory,
    Lost,
    /// It never had records here, or is being created or deleted.
    NotCreated,
}

impl Directory {
    /// Reports missing records and missing partition directories, including those in this node's other log directories.
    pub fn report_damage(&self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.findings_from(partition, Offset::ZERO).into_iter().for_each(|finding| self.report(finding));
        }
    }

    /// Like [`Self::report_damage`], for commands that need the logs' ends, and report absent partitions themselves.
    pub fn report_damage_in_logs(&self, partitions: &[TopicPartition]) {
        for partition in partitions.iter().filter(|partition| self.has_partition_dir(partition)) {
            self.report_damage(std::slice::from_ref(partition));
            self.report_unknown_ends(std::slice::from_ref(partition));
        }
    }

    /// Reports what makes the `EARLIEST` or `LATEST` offset wrong.
    pub fn report_damage_at(&self, partition: &TopicPartition, point: i64) {
        let Ok(Some(log)) = self.log(partition) else { return };
        let damage = match point {
            EARLIEST => log.damage_at_start(),
            LATEST => log.damage_at_end(),
            _ => return,
        };
        let damage = damage.iter().flatten().filter(|damage| !self.is_left_out(partition, damage));
        damage.for_each(|damage| self.report(self.finding_of(damage)));
        if point == LATEST {
            self.report_unknown_ends(std::slice::from_ref(partition));
        }
    }

    /// Fails if the partition's directory belongs to another topic, or to an earlier one of this name. A salvage reads
    /// whatever is there.
    pub(crate) fn check_topic_id(&self, partition: &TopicPartition, found: Uuid) -> anyhow::Result<()> {
        let other_id = |directory: &Self| {
            directory.image()?.topic(partition.topic.as_str()).map(|topic| topic.id).filter(|id| *id != found)
        };
        if self.salvage.is_some() || other_id(self).is_none() || self.reader.is_in_use()? {
            return Ok(());
        }
        // The topic may have been recreated since the metadata was read.
        let Some(expected) = other_id(&self.reopen()?) else { return Ok(()) };
        let dir = self.path_of(partition);
        let dir = dir.display();
        bail!(
            "{dir} has the topic id {found}, but topic {} has {expected}: the directory is from another \
             topic, or from an earlier one of this name. Move it out of the log directory, and verify that; \
             {} prints its records",
            partition.topic,
            suggest!("consume {}", dir).without_target()
        )
    }

    /// The damage in a partition from offset `from` on, as far as the segment boundaries reveal it.
    pub(crate) fn findings_from(&self, partition: &TopicPartition, from: Offset) -> Vec<Finding> {
        let found = self.log(partition).and_then(|log| match log {
            Some(log) => {
                let damage = log.damage_from(from)?;
                Ok(damage.iter().map(Finding::of).chain(self.lost_high_watermark(partition, &log)).collect())
            }
            None => Ok(match self.absence_reason(partition) {
                AbsenceReason::Lost | AbsenceReason::OtherDirectory => vec![self.absence(partition)],
                AbsenceReason::OtherBrokers | AbsenceReason::NotCreated => Vec::new(),
            }),
        });
        match found {
            Ok(found) => found,
            // A writer has just deleted the partition.
            Err(_) if !self.has_partition_dir(partition) => Vec::new(),
            Err(error) => {
                vec![Finding::new(Severity::Failure, format!("{partition}: {}", in_one_line(&error)))]
            }
        }
    }

    /// Like [`Self::findings_from`], plus the corrupt batches that log recovery would truncate without notifying
    /// consumers.
    pub(crate) fn findings_before_start(&self, partition: &TopicPartition, from: Offset) -> Vec<Finding> {
        let mut found = self.findings_from(partition, from);
        if let Ok(Some(log)) = self.log(partition) {
            found.extend(log.damage_before_recovery(from).iter().flatten().map(Finding::of));
        }
        found
    }

    /// Warns if recovery will cut records off the log.
    pub(super) fn as_recovered(
        &self,
        partition: &TopicPartition,
        log: &LogReader,
    ) -> anyhow::Result<LogReader> {
        let (recovered, cut) = log.as_recovered()?;
        if let Some(cut) = cut {
            let text = format!(
                "{partition}: after an unclean shutdown, the log is damaged at offset {cut}, where the next start will end it. \
                 The records from {cut} on had not been synced, and are left out. {} prints those that are intact, and before that start, \
                 {} keeps them",
                suggest!("consume {} --skip-damaged -d {}", partition.topic, self.named_path().display()),
                suggest!("verify --repair")
                    .with_arguments(self.readers().map(|it| it.path().display()))
                    .without_target()
            );
            self.report(Finding::new(Severity::Warning, text));
        }
        Ok(recovered)
    }

    /// The partitions of the selected topics that are in this directory, or should be.
    pub fn own_partitions(&self, is_selected: impl Fn(&str) -> bool) -> Vec<TopicPartition> {
        let mut own: Vec<TopicPartition> =
            self.current_partition_dirs().map(|partition_dir| partition_dir.partition.clone()).collect();
        let topics = self.image.iter().flat_map(|image| image.topics().iter());
        for topic in topics.filter(|topic| is_selected(topic.name.as_str())) {
            let all = topic.partitions.keys().map(|number| TopicPartition::new(topic.name.clone(), *number));
            let absent = all.filter(|partition| !self.location.at(&self.path_of(partition)).exists());
            own.extend(absent.filter(|partition| self.absence_reason(partition) == AbsenceReason::Lost));
        }
        own.retain(|partition| is_selected(partition.topic.as_str()));
        own.order();
        own.dedup();
        own
    }

    /// The partitions of a coordinator's internal topic that are in this directory. Reports the others, and damage at
    /// either end of the logs.
    ///
    /// Fails if there is no metadata to tell whether the topic exists.
    pub(crate) fn coordinator_partitions(&self, topic: &str) -> anyhow::Result<Vec<TopicPartition>> {
        let name = TopicName::new(topic)?;
        let Some(numbers) = self.partitions_of(topic) else {
            if self.uses_zookeeper() {
                self.report_partitions_unknown(topic, &[]);
            } else if self.meta.is_some() && self.copy.is_none() {
                self.metadata()?;
            }
            return Ok(Vec::new());
        };
        self.report_partitions_elsewhere(topic);
        let all = numbers.into_iter().map(|number| TopicPartition::new(name.clone(), number));
        let (here, absent): (Vec<_>, Vec<_>) = all.partition(|partition| self.has_partition_dir(partition));
        for partition in &here {
            self.report_damage_at(partition, EARLIEST);
            self.report_damage_at(partition, LATEST);
        }
        let entries = if topic == TRANSACTION_STATE_TOPIC { "transactions" } else { "groups" };
        for absence_reason in
            [AbsenceReason::Lost, AbsenceReason::OtherDirectory, AbsenceReason::OtherBrokers]
        {
            let mut those =
                absent.iter().filter(|partition| self.absence_reason(partition) == absence_reason);
            let Some(first) = those.next() else { continue };
            let subject =
                format!("the {entries} in {} of {topic} are omitted", plural(1 + those.count(), "partition"));
            self.report(self.absence(first).about(&subject));
        }
        Ok(here)
    }

    /// Explains why a partition is not in this directory, with a remedy.
    pub fn absence(&self, partition: &TopicPartition) -> Finding {
        let tiered =
            self.tiered_topic(&partition.topic).and_then(|it| self.tiered_log(it, partition.partition).ok());
        if let Some(finding) = tiered.and_then(|it| it.lost_manifest) {
            return finding;
        }
        let not_here = format!("{partition} is not in {}", self.named_path().display());
        match self.absence_reason(partition) {
            AbsenceReason::OtherBrokers => Finding::new(
                // A copy reports what it leaves out.
                if self.copy.is_some() { Severity::Warning } else { Severity::Failure },
                format!("{not_here}, but on other brokers: connect to the cluster with -b"),
            ),
            AbsenceReason::OtherDirectory => Finding::new(
                Severity::Failure,
                format!(
                    "{not_here}, but in another log directory of this node: name all of them, as in -d FIRST,SECOND, or \
                     connect to the node with -b"
                ),
            ),
            AbsenceReason::Lost => {
                let lost =
                    Offset::ZERO..self.reader_of(partition).recovery_point(partition).unwrap_or_default();
                let damage = Damage::of_missing_directory(&self.path_of(partition), lost);
                Finding::of(&damage.in_place(self.place_of(partition)))
            }
            AbsenceReason::NotCreated => Finding::new(Severity::Warning, not_here),
        }
    }

    /// Chooses the advice for damage to a partition.
    pub(super) fn place_of(&self, partition: &TopicPartition) -> Place {
        let role = match &self.image {
            Some(_) => Role::from(self.situation(partition)),
            None if self.meta.is_some() && !self.is_metadata_damaged && !self.uses_zookeeper() => {
                Role::OneOfSeveralDisks
            }
            None => Role::default(),
        };
        let dirs = self.readers().map(|reader| reader.path().to_owned()).collect();
        Place { role, dirs, folders: vec![self.path_of(partition)] }
    }

    pub(crate) fn has_partition_dir(&self, partition: &TopicPartition) -> bool {
        self.tiered_topic(&partition.topic).is_some() || self.location.at(&self.path_of(partition)).exists()
    }

    pub(crate) fn absence_reason(&self, partition: &TopicPartition) -> AbsenceReason {
        if self.tiered_topic(&partition.topic).is_some() {
            return AbsenceReason::Lost;
        }
        let (Some(registered), Some(node)) = (self.registration(partition), self.node()) else {
            return AbsenceReason::NotCreated;
        };
        let assigned = registered.directory_of(node.0);
        if !registered.replicas.contains(&node.0) {
            AbsenceReason::OtherBrokers
        } else if !assigned.is_reserved() && !self.directory_ids.contains(&assigned) {
            AbsenceReason::OtherDirectory
        } else if self.may_have_had_records(partition, assigned) && !self.reader.is_in_use().unwrap_or(true) {
            AbsenceReason::Lost
        } else {
            AbsenceReason::NotCreated
        }
    }

    /// Whether a partition has no folder and is empty: it has no other replica, and its creation was cut short, or is under way.
    pub fn is_not_created_yet(&self, partition: &TopicPartition) -> bool {
        let (Some(registered), Some(node)) = (self.registration(partition), self.node()) else {
            return false;
        };
        registered.replicas == [node.0]
            && !self.has_partition_dir(partition)
            && self.absence_reason(partition) == AbsenceReason::NotCreated
            && !self.may_have_had_records(partition, registered.directory_of(node.0))
    }

    /// Whether the log directory with the ID `assigned` may have had records of a partition whose folder is missing.
    fn may_have_had_records(&self, partition: &TopicPartition, assigned: Uuid) -> bool {
        let is_assigned = |reader: &&DirectoryReader| matches!(reader.meta_properties(), Ok(Some(meta)) if meta.directory_id == Some(assigned));
        let home = self.readers().find(is_assigned);
        if home.is_some_and(DirectoryReader::lacks_checkpoints) {
            return true;
        }
        let reader = home.unwrap_or_else(|| self.reader_of(partition));
        let high_watermark = reader.checkpoint_entry(HIGH_WATERMARK_FILE, partition).unwrap_or_default();
        let checkpointed = reader.recovery_point(partition).max(high_watermark);
        if reader.is_clean().unwrap_or(false) {
            return checkpointed > Some(Offset::ZERO);
        }
        // After a crash the checkpoints lag, and may still list a deleted topic of the same name.
        checkpointed.is_some() && !self.has_deleted_namesake(partition)
    }

    fn has_deleted_namesake(&self, partition: &TopicPartition) -> bool {
        let topic_id =
            self.image().and_then(|image| image.topic(partition.topic.as_str())).map(|topic| topic.id);
        let mut deleted = self
            .partition_dirs
            .iter()
            .filter(|dir| dir.kind == DirKind::Deleted && dir.partition == *partition);
        deleted.any(|dir| {
            LogReader::in_dir(self.location.disk(), &dir.path).topic_id().is_ok_and(|id| id != topic_id)
        })
    }

    pub(super) fn missing_metadata_message(&self) -> String {
        let path = self.named_path().display();
        if self.is_metadata_damaged {
            return format!("the metadata log in {path} cannot be read");
        }
        if self.uses_zookeeper() {
            return format!(
                "{path} is from a broker in ZooKeeper mode, and its cluster's metadata was in ZooKeeper"
            );
        }
        format!(
            "{path} has no metadata log, which is in a node's first log directory: name all of them, as in -d FIRST,SECOND, or \
             connect to the node with -b"
        )
    }

    /// Without the metadata log, a topic's partition count is unknown.
    pub(super) fn report_partitions_unknown(&self, topic: &str, here: &[i32]) {
        let may_be_unused = here.is_empty() && TopicName::new(topic).is_ok_and(|it| it.is_internal());
        // A copy says this once for all topics.
        if self.meta.is_none() || self.copy.is_some() || (may_be_unused && !self.uses_zookeeper()) {
            return;
        }
        let subject = match here {
            [] => format!("topic {topic} may be in another log directory"),
            _ => format!("topic {topic} may have partitions in other log directories, which are omitted"),
        };
        self.report(Finding::new(Severity::Warning, self.missing_metadata_message()).about(&subject));
    }

    /// For commands that need a whole topic. Without the metadata log, a gap in the partition numbers shows that a
    /// partition is elsewhere, and the last ones may be there without a gap.
    pub fn report_partitions_elsewhere(&self, topic: &str) {
        if self.image.is_some() {
            return;
        }
        // Without `meta.properties`, the user has probably chosen these folders.
        let is_of_node = self.meta.is_some() && self.copy.is_none();
        let path = self.named_path().display();
        let here = self.current_partition_dirs().map(|partition_dir| &partition_dir.partition);
        let here = Vec::from_iter(here.filter(|partition| partition.topic.as_str() == topic));
        let absent = (0..).zip(&here).find(|(number, partition)| partition.partition != *number);
        if let Some((number, _)) = absent {
            let text = format!("{topic}-{number} is not in {path}: the result is incomplete");
            self.report(Finding::new(if is_of_node { Severity::Failure } else { Severity::Warning }, text));
        } else if is_of_node && !here.is_empty() && !self.is_metadata_damaged && !self.uses_zookeeper() {
            let text = format!(
                "{path} alone does not show whether topic {topic} has more than {}, so the result may be incomplete",
                plural(here.len(), "partition")
            );
            self.report(Finding::new(Severity::Failure, text));
        }
    }

    /// Reports that the topic list is incomplete: there is no metadata log, or it lacks topics that have partition
    /// directories.
    pub(super) fn report_unlisted_topics(&self) -> anyhow::Result<()> {
        let Some(image) = &self.image else {
            let is_empty = self.current_partition_dirs().next().is_none();
            let severity = if is_empty && !self.uses_zookeeper() && self.has_served()? {
                Severity::Failure
            } else {
                Severity::Warning
            };
            if self.meta.is_some() {
                self.report(
                    Finding::new(severity, self.missing_metadata_message())
                        .about("only the partitions in this directory are known"),
                );
            }
            return Ok(());
        };
        let is_renamed = |topic: &TopicName| self.tiered_topics().any(|it| it.tier.shown_name() == *topic);
        let mut unlisted = self.current_partition_dirs().filter(|it| {
            image.topic(it.partition.topic.as_str()).is_none() && !is_renamed(&it.partition.topic)
        });
        let Some(first) = unlisted.next() else { return Ok(()) };
        // A deleted topic's directories are removed shortly afterwards, or at the next start.
        if self.is_metadata_damaged || (!self.reader.is_in_use()? && self.location.at(&first.path).exists()) {
            let severity = if self.is_metadata_damaged { Severity::Damage } else { Severity::Warning };
            let text = format!(
                "{}: the metadata log has no topic {}: the topic was deleted, or the metadata log is \
                 incomplete. {} can read the partition directory",
                first.path.display(),
                first.partition.topic,
                suggest!("dump-segment {}", first.path.display()).without_target()
            );
            self.report(Finding::new(severity, text));
        }
        Ok(())
    }

    /// Whether a broker has run here. A freshly formatted directory is expected to have no topics.
    fn has_served(&self) -> anyhow::Result<bool> {
        Ok(self.reader.is_clean()?
            || self.reader.is_in_use()?
            || self.location.join(HIGH_WATERMARK_FILE).exists())
    }
}
