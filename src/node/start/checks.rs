//! Compares the log directories of a standalone node with its metadata before anything is written.
//!
//! A broker of a cluster fetches what it lacks from the other replicas. A standalone node has the only copy, so it
//! rejects any state that would hide records or recreate their partition. A state that a crash can leave is never
//! rejected.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::PathBuf;

use klamm_controller::{FoundMetadata, LOST_DIRECTORY, NodeIdentity, RemovedTopics};
use klamm_server::AbsentDirectory;
use klamm_storage::checkpoint::{CLEAN_SHUTDOWN_FILE, PARTITION_METADATA_FILE};
use klamm_storage::last_command::LastCommand;
use klamm_storage::{DirKind, Disk, PartitionDir};
use klamm_types::{Offset, TopicPartition, Uuid};

use super::scan::{self, DirectoryScan};
use crate::error::{Incomplete, StartError};

/// Problems that do not prevent the start.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) absent: Vec<AbsentDirectory>,
    /// Partition directories that have lost their `partition.metadata`, each with its topic id.
    pub(super) lost_topic_ids: Vec<(PathBuf, Uuid)>,
}

pub(super) struct StandaloneChecks<'a> {
    pub(super) identity: &'a NodeIdentity,
    pub(super) found: &'a FoundMetadata,
    pub(super) scans: &'a [DirectoryScan],
    /// Set if the logs that it vouches for stay closed.
    pub(super) last_command: Option<&'a LastCommand>,
    /// Whether a configured directory is unreadable. It goes offline, and its partitions are not recreated elsewhere.
    pub(super) has_failed_directory: bool,
}

impl StandaloneChecks<'_> {
    pub(super) fn check(&self) -> Result<Findings, StartError> {
        self.check_metadata_exists()?;
        self.check_metadata_end()?;
        let (unclaimed, emptied) = self.unclaimed_partitions();
        let missing = self.missing_partitions(&emptied);
        if unclaimed.is_empty() && missing.is_empty() {
            return Ok(Findings::default());
        }
        let removed = self.found.removed_topics(self.identity)?;
        let lost_topic_ids = self.check_owners(unclaimed, &removed)?;
        self.check_copies(&missing, &emptied)?;
        let absent = self.check_missing(missing, &emptied, &removed)?;
        Ok(Findings { absent, lost_topic_ids })
    }

    fn disk(&self) -> &dyn Disk {
        &*self.identity.disk
    }

    fn is_clean(&self) -> bool {
        self.scans.iter().any(|scan| scan.clean_epoch.is_some())
    }

    fn logs(&self) -> impl Iterator<Item = &PartitionDir> {
        self.scans.iter().flat_map(|scan| &scan.logs)
    }

    fn check_metadata_exists(&self) -> Result<(), Incomplete> {
        if !self.found.image().features().is_empty() {
            return Ok(());
        }
        match self.scans.iter().find(|scan| scan.was_served() || scan.has_records(self.disk())) {
            Some(used) => Err(Incomplete::NoMetadata { dir: self.identity.dir(), used: used.path.clone() }),
            None => Ok(()),
        }
    }

    fn check_metadata_end(&self) -> Result<(), Incomplete> {
        let end = self.found.end_offset();
        // A broker's epoch is the offset of its registration.
        let marks = self.scans.iter().filter_map(|scan| {
            let reached = Offset(scan.clean_epoch?.saturating_add(1));
            (reached > end).then(|| (scan.path.join(CLEAN_SHUTDOWN_FILE), reached))
        });
        let (evidence, ends): (Vec<_>, Vec<_>) = self.found.later_files(self.identity).chain(marks).unzip();
        match ends.into_iter().max() {
            Some(reached) => {
                Err(Incomplete::MetadataTruncated { dir: self.identity.dir(), end, reached, evidence })
            }
            None => Ok(()),
        }
    }

    /// Returns the partition directories that have records but are not in the metadata, with their topic ids, and the
    /// partitions whose directories are empty. An unreadable directory is reported when its log is opened.
    fn unclaimed_partitions(&self) -> (Vec<(&PartitionDir, Option<Uuid>)>, HashSet<&TopicPartition>) {
        let mut unclaimed = Vec::new();
        let mut emptied = HashSet::new();
        for log in self.logs().filter(|log| log.kind == DirKind::Current && !self.is_deferred(&log.partition))
        {
            let Ok(id) = scan::topic_id(self.disk(), &log.path) else { continue };
            let topic = id.and_then(|id| self.found.image().topic_by_id(id));
            let is_known = topic.is_some_and(|topic| {
                if topic.name == log.partition.topic {
                    return topic.partitions.contains_key(&log.partition.partition);
                }
                // Under another topic name it is a copy, or its partition is reported as missing.
                !self.is_only_directory_of_a_partition(log)
            });
            if is_known {
                continue;
            }
            if scan::has_records(self.disk(), &log.path).unwrap_or(false) {
                unclaimed.push((log, id));
            } else if self.disk().list(&log.path).is_ok_and(|entries| entries.is_empty()) {
                emptied.insert(&log.partition);
            }
        }
        (unclaimed, emptied)
    }

    fn is_deferred(&self, id: &TopicPartition) -> bool {
        self.last_command.is_some_and(|last| last.deferrable(id).is_some())
            && self.found.image().partition(id.topic.as_str(), id.partition).is_some()
    }

    /// Whether setting `log` aside would leave the partition of its name without a directory.
    fn is_only_directory_of_a_partition(&self, log: &PartitionDir) -> bool {
        let topic = self.found.image().topic(log.partition.topic.as_str());
        let registered = topic.and_then(|topic| topic.partitions.get(&log.partition.partition));
        registered.is_some_and(|registered| registered.replicas.contains(&self.identity.node_id))
            && self.logs().filter(|other| other.partition == log.partition).count() == 1
    }

    /// Allows only the directories of deleted topics to become stray. Returns those whose topic id can be restored.
    fn check_owners(
        &self,
        unclaimed: Vec<(&PartitionDir, Option<Uuid>)>,
        removed: &RemovedTopics,
    ) -> Result<Vec<(PathBuf, Uuid)>, Incomplete> {
        let mut unknown = Vec::new();
        let mut restorable = Vec::new();
        for (log, id) in unclaimed {
            let name = log.partition.topic.as_str();
            let topic = self
                .found
                .image()
                .topic(name)
                .filter(|it| it.partitions.contains_key(&log.partition.partition));
            let was_name_removed = removed.names.contains(name);
            match (id, topic) {
                (Some(id), _) if removed.ids.contains(&id) => {}
                // A power cut can bring back the directory of a deleted topic whose id was never synced.
                (None, _) if was_name_removed && !self.is_clean() => {}
                (None, Some(topic)) if removed.is_complete && !was_name_removed => {
                    restorable.push((log.path.clone(), topic.id));
                }
                (_, Some(topic)) => {
                    let file = log.path.join(PARTITION_METADATA_FILE);
                    return Err(Incomplete::TopicId { file, topic: name.to_owned(), id: topic.id });
                }
                (_, None) => unknown.push(log.path.clone()),
            }
        }
        if unknown.is_empty() {
            return Ok(restorable);
        }
        Err(Incomplete::UnknownPartitions { dirs: unknown, metadata: self.identity.dir() })
    }

    /// This node's partitions without a log, each with its assigned directory id.
    fn missing_partitions(&self, emptied: &HashSet<&TopicPartition>) -> Vec<(TopicPartition, Uuid)> {
        let node_id = self.identity.node_id;
        let present: HashSet<_> =
            self.logs().map(|log| &log.partition).filter(|it| !emptied.contains(it)).collect();
        let mut missing = Vec::new();
        for topic in self.found.image().topics().iter() {
            for (index, registered) in
                topic.partitions.iter().filter(|(_, it)| it.replicas.contains(&node_id))
            {
                let partition = TopicPartition::new(topic.name.clone(), *index);
                if !present.contains(&partition) {
                    missing.push((partition, registered.directory_of(node_id)));
                }
            }
        }
        missing
    }

    /// Allows no partition to be created in an incomplete copy, where nothing shows whether it had records.
    fn check_copies(
        &self,
        missing: &[(TopicPartition, Uuid)],
        emptied: &HashSet<&TopicPartition>,
    ) -> Result<(), Incomplete> {
        let mut dirs = Vec::new();
        for scan in self.scans.iter().filter(|scan| scan.is_incomplete_copy(self.disk())) {
            for (partition, directory) in missing {
                if scan.id() == Some(*directory) && !emptied.contains(partition) {
                    dirs.push(scan.path.join(partition.to_string()));
                }
            }
        }
        if dirs.is_empty() { Ok(()) } else { Err(Incomplete::PartitionsNotCopied { dirs }) }
    }

    /// Allows a partition to be created only if it never had a record. Returns the missing directories that hold the
    /// others.
    fn check_missing(
        &self,
        missing: Vec<(TopicPartition, Uuid)>,
        emptied: &HashSet<&TopicPartition>,
        removed: &RemovedTopics,
    ) -> Result<Vec<AbsentDirectory>, Incomplete> {
        let mut checkpointed: BTreeMap<TopicPartition, Vec<PathBuf>> = BTreeMap::new();
        for (partition, file) in self.scans.iter().flat_map(|scan| scan.checkpointed(self.disk())) {
            checkpointed.entry(partition).or_default().push(file);
        }
        let mut absent: BTreeMap<Uuid, Vec<TopicPartition>> = BTreeMap::new();
        let mut unlocated = Vec::new();
        let mut dirs = BTreeSet::new();
        for (partition, directory) in missing {
            let has_dir = emptied.contains(&partition);
            // After a crash the checkpoints may still list a deleted topic of the same name.
            let may_be_stale = !self.is_clean() && removed.names.contains(partition.topic.as_str());
            if !has_dir && !directory.is_reserved() && !self.has_directory(directory) {
                absent.entry(directory).or_default().push(partition);
            } else if let Some(files) = checkpointed.remove(&partition).filter(|_| !may_be_stale) {
                dirs.extend(files.iter().map(|file| file.with_file_name(partition.to_string())));
            } else if !has_dir && directory.is_reserved() && self.may_be_on_absent_disk(directory) {
                unlocated.push(partition);
            }
        }
        if !dirs.is_empty() {
            return Err(Incomplete::PartitionsLost { dirs: Vec::from_iter(dirs) });
        }
        if !unlocated.is_empty() {
            return Err(Incomplete::Unlocated {
                partitions: unlocated,
                directories: self.absent_ids().collect(),
            });
        }
        Ok(absent.into_iter().map(|(id, partitions)| AbsentDirectory { id, partitions }).collect())
    }

    fn has_directory(&self, id: Uuid) -> bool {
        self.scans.iter().any(|scan| scan.id() == Some(id))
    }

    /// The directories that this node had at its last start.
    fn registered_ids(&self) -> &[Uuid] {
        self.found.image().broker(self.identity.node_id).map_or(&[], |broker| &broker.log_dirs)
    }

    fn absent_ids(&self) -> impl Iterator<Item = Uuid> {
        self.registered_ids().iter().copied().filter(|id| !self.has_directory(*id))
    }

    /// Whether a partition without an assigned directory may be on a disk that was not given.
    fn may_be_on_absent_disk(&self, directory: Uuid) -> bool {
        let is_disk_absent = match self.registered_ids() {
            // An old metadata.version has no directory ids, but a clean shutdown leaves a directory for every
            // partition.
            [] => self.is_clean(),
            _ => self.absent_ids().next().is_some(),
        };
        !self.has_failed_directory && (is_disk_absent || directory == LOST_DIRECTORY)
    }
}
