//! A node's log directories as the source of a backup or a restore. They may be all that is left of a cluster, so damage to
//! anything but the records only makes less known.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use klamm_bucket::Location;
use klamm_log_reader::LogReader;
use klamm_metadata::Image;
use klamm_storage::backup::Marker;
use klamm_storage::checkpoint::RECOVERY_POINT_FILE;
use klamm_storage::{DamageKind, StorageError};
use klamm_types::{Collect as _, METADATA_TOPIC, Offset, TopicName, TopicPartition, Uuid};

use super::Directory;
use super::log_dirs::without_lost_dirs;
use crate::findings::{Finding, Findings, Severity};

#[derive(Debug, Clone, Copy, Default)]
pub struct CopyOptions {
    /// Whether replicas are read beyond their checkpointed high watermarks.
    pub reads_to_log_end: bool,
    /// Whether the user accepts that unreadable records and commits are left out.
    pub is_partial: bool,
    /// Whether a later run continues the copy, which must then have no offset that recovery gives to another record.
    pub is_continued: bool,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CopiedTopic {
    pub(crate) id: Option<Uuid>,
    pub(crate) partitions: i32,
    /// An intact metadata log lacks it, so it may have been deleted.
    pub(crate) is_unlisted: bool,
}

impl Directory {
    /// Like [`Self::open`]. Damage to the metadata log and to the directory's own files is a warning.
    pub fn open_for_copy(
        location: &Location,
        findings: &Findings,
        options: CopyOptions,
    ) -> anyhow::Result<Self> {
        if location.is_bucket() || Marker::is_unopened_in(&*location.disk(), location.path()) {
            return Self::open(location, findings);
        }
        let location = &without_lost_dirs(location, findings, options.is_partial)?;
        let (mut directory, damage) = Self::load_files(location, findings, Some(options))?;
        // No node has acted on a torn last batch.
        let damage = damage.filter(|damage| damage.kind != DamageKind::Possible);
        directory.is_metadata_damaged = damage.is_some();
        if let Some(damage) = damage {
            findings.add(
                Finding::without_remedy(Severity::Warning, &damage).about("the metadata log is damaged"),
            );
        }
        // The first records of a cluster set its features, so a log without them has lost its snapshot, or all records.
        let is_blank = directory.image.as_ref().is_some_and(|image| image.features().is_empty());
        if is_blank && directory.current_partition_dirs().next().is_some() {
            directory.is_metadata_damaged = true;
        }
        Ok(directory)
    }

    /// For a copy, a malformed file counts as missing, with a warning that begins with the `consequence`.
    pub(super) fn or_ignored<T: Default>(
        &self,
        read: Result<T, StorageError>,
        consequence: &str,
    ) -> Result<T, StorageError> {
        match read {
            Err(error @ StorageError::Corrupt { .. }) if self.copy.is_some() => {
                self.report(Finding::new(Severity::Warning, error.to_string()).about(consequence));
                Ok(T::default())
            }
            read => read,
        }
    }

    /// `None` also if the metadata log has lost records, which may have changed any setting.
    pub(crate) fn intact_image(&self) -> Option<&Image> {
        self.image.as_ref().filter(|_| !self.is_metadata_damaged)
    }

    /// Why there is no [`Self::intact_image`], as a statement about settings and ACLs.
    pub(crate) fn where_metadata_was(&self) -> &'static str {
        if self.uses_zookeeper() {
            "were in ZooKeeper"
        } else if self.is_metadata_damaged {
            "were in the damaged metadata log"
        } else {
            "are unknown, because the directory has no metadata log"
        }
    }

    /// The topics of the metadata log and of the partition directories.
    pub(crate) fn copied_topics(&self) -> anyhow::Result<BTreeMap<TopicName, CopiedTopic>> {
        let mut topics: BTreeMap<TopicName, CopiedTopic> = BTreeMap::new();
        for listed in self.image.iter().flat_map(|image| image.topics().iter()) {
            let partitions = listed.partitions.keys().last().map_or(0, |last| last + 1);
            topics.insert(
                listed.name.clone(),
                CopiedTopic { id: Some(listed.id), partitions, is_unlisted: false },
            );
        }
        let image = self.intact_image();
        // The folders of a topic that has just been deleted are about to go, and a tier renames the topics beside it.
        if image.is_some() && (self.is_in_use()? || self.location.is_bucket()) {
            return Ok(topics);
        }
        let mut ids: BTreeSet<Uuid> = topics.values().filter_map(|topic| topic.id).collect_set();
        for partition in self.partitions_of_files()? {
            if let Some(listed) = image.and_then(|image| image.topic(partition.topic.as_str())) {
                if !listed.partitions.contains_key(&partition.partition) {
                    let text = format!(
                        "{} is left out: the metadata log has no such partition",
                        self.path_of(&partition).display()
                    );
                    self.report(Finding::new(Severity::Warning, text));
                }
                continue;
            }
            let topic = topics.entry(partition.topic.clone()).or_default();
            topic.is_unlisted = image.is_some();
            topic.partitions = topic.partitions.max(partition.partition.saturating_add(1));
            if topic.id.is_none() {
                // A folder that was copied under another name has the ID of its original.
                let log = LogReader::in_dir(self.location.disk(), &self.path_of(&partition));
                topic.id = log.topic_id().ok().flatten().filter(|id| ids.insert(*id));
            }
        }
        Ok(topics)
    }

    /// Those that have a folder. Without the metadata, only the checkpoint of a clean shutdown shows that a folder is lost.
    fn partitions_of_files(&self) -> Result<BTreeSet<TopicPartition>, StorageError> {
        let mut partitions = self.current_partition_dirs().map(|it| it.partition.clone()).collect_set();
        for reader in self.readers() {
            if self.intact_image().is_none() && reader.is_clean()? {
                let points = reader.checkpoint(RECOVERY_POINT_FILE)?.into_iter();
                partitions.extend(points.filter(|(_, point)| *point > Offset::ZERO).map(|(it, _)| it));
            }
        }
        partitions.retain(|partition| partition.topic.as_str() != METADATA_TOPIC);
        Ok(partitions)
    }

    /// Whether this node has a replica that may lack acknowledged records. The last ISR of a stopped cluster is empty.
    pub(crate) fn is_out_of_sync(&self, partition: &TopicPartition) -> bool {
        self.registration(partition).zip(self.node()).is_some_and(|(it, node)| {
            it.assignment().is_replicated()
                && !it.isr.contains(&node.0)
                && !it.eligible_leader_replicas.contains(&node.0)
        })
    }

    /// The offsets that a copy takes. They leave out a last batch that a crash has torn, even if it has its whole length.
    pub(crate) fn copied_offsets(
        &self,
        partition: &TopicPartition,
        log: &LogReader,
    ) -> anyhow::Result<Range<Offset>> {
        let (start, end) = (log.log_start_offset()?, self.end_offset(partition, log)?);
        let reader = self.reader_of(partition);
        let synced = reader.recovery_point(partition).unwrap_or_default();
        let may_be_torn = end > start.max(synced) && self.copy.is_some() && !reader.is_clean()?;
        if !may_be_torn || log.cursor(end.previous()).read(1, end).is_ok() {
            return Ok(start..end);
        }
        let last = log.damage_before_recovery(start)?.pop();
        let Some(torn) = last.filter(|it| it.offsets.start >= synced && it.offsets.end >= end) else {
            return Ok(start..end);
        };
        self.report(
            Finding::without_remedy(Severity::Warning, &torn).about("a crash has torn the end of a log"),
        );
        Ok(start..torn.offsets.start.min(end))
    }
}
