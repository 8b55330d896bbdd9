//! The log directories of one node: whether records of a topic may be erased there, and where its logs are.
//!
//! Only a log without another copy in its cluster may change behind the brokers' backs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use klamm_bucket::{Location, is_bucket};
use klamm_log_reader::{CleanupPolicy, DirectoryReader, LogReader};
use klamm_metadata::{Image, PartitionRegistration};
use klamm_storage::backup::Marker;
use klamm_storage::checkpoint::{LOCK_FILE, MetaProperties};
use klamm_storage::disk::{DiskLock, LockError};
use klamm_storage::journal::{JournalView, write_back};
use klamm_storage::log_files::SWAP_SUFFIX;
use klamm_storage::{DirKind, Disk, PartitionDir, RealDisk};
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{METADATA_TOPIC, SCHEMAS_TOPIC, TargetFlags, TopicName, TopicPartition, suggest};

use super::log::LogErasure;
use crate::findings::{Finding, Findings, Severity};
use crate::reader::{Directory, require_log_directory};
use crate::suggestions::no_such_topic;
use crate::writing::reject_zookeeper_mode;

/// The way for a topic that cannot be erased in place.
pub fn for_a_cluster(topic: &str, cluster: &TargetFlags) -> String {
    format!(
        "to erase in a cluster, stop the topic's clients, and run {}, {}, {}, {} and {}",
        suggest!("backup COPY {}", topic).at(cluster),
        suggest!("verify {} --against COPY", topic).at(cluster),
        suggest!("erase {} -d COPY", topic),
        suggest!("topics delete {}", topic).at(cluster),
        suggest!("restore COPY").at(cluster)
    )
}

/// [`for_a_cluster`] on a directory, whose cluster's address is not known.
fn for_its_cluster(topic: &TopicName) -> String {
    for_a_cluster(topic.as_str(), &TargetFlags::default().with("-b", "HOST:PORT"))
}

pub struct Node {
    pub(super) disk: Arc<dyn Disk>,
    /// The one with the metadata log.
    pub(super) first: Directory,
    pub(super) directories: Vec<NodeDirectory>,
    _locks: Vec<Box<dyn DiskLock>>,
}

pub(super) struct NodeDirectory {
    pub(super) reader: DirectoryReader,
    pub(super) meta: MetaProperties,
    pub(super) logs: Vec<PartitionDir>,
}

impl Node {
    /// With `locks`, no other process can write to the directories until the node is dropped, and the journal of a
    /// crash is written back and removed.
    pub fn open(paths: &[PathBuf], locks: bool, findings: &Findings) -> anyhow::Result<Self> {
        let host: Arc<dyn Disk> = RealDisk::new();
        let disk: Arc<dyn Disk> = JournalView::over(Arc::clone(&host), Some(Arc::new(findings.clone())));
        let mut held = Vec::new();
        let mut directories: Vec<NodeDirectory> = Vec::new();
        reject_zookeeper_mode(paths)?;
        for path in paths {
            let (reader, meta) = identify(&disk, path)?;
            if let Some(other) = directories.iter().find(|it| !is_beside(&it.meta, &meta)) {
                bail!(
                    "{} and {} are not two directories of one node",
                    other.reader.path().display(),
                    path.display()
                );
            }
            if locks {
                held.push(lock(&*disk, path)?);
                for damage in write_back(&host, path)? {
                    findings.add(Finding::new(Severity::Damage, damage.to_string()));
                }
            }
            directories.push(NodeDirectory { logs: reader.dirs()?, reader, meta });
        }
        let has_metadata =
            |it: &&NodeDirectory| it.logs.iter().any(|log| log.partition.topic.as_str() == METADATA_TOPIC);
        let first = directories.iter().find(has_metadata).context(
            "without the metadata log, nothing shows that the topic has no other replicas; give each log directory of the \
             node with -d",
        )?;
        let first = Directory::open(&Location::local(first.reader.path()), findings)?;
        first.metadata()?;
        Ok(Self { disk, first, directories, _locks: held })
    }

    pub(super) fn image(&self) -> anyhow::Result<&Image> {
        self.first.metadata()
    }

    /// Whether a broker or a command holds one of the directories.
    pub fn is_in_use(&self) -> bool {
        self.directories.iter().any(|it| it.reader.is_in_use().unwrap_or(false))
    }

    /// The numbers of the topic's partitions. Fails if its records cannot be erased.
    pub fn partitions_of(&self, name: &TopicName) -> anyhow::Result<Vec<i32>> {
        let of_services = [METADATA_TOPIC, "__remote_log_metadata", POSITIONS_TOPIC, SCHEMAS_TOPIC];
        ensure!(
            !name.is_internal() && !of_services.contains(&name.as_str()),
            "{name} is an internal topic, whose readers need every record; erase works on the topics of users"
        );
        let image = self.image()?;
        let topic = image.topic(name.as_str()).with_context(|| no_such_topic(name.as_str()))?;
        ensure!(
            !topic.mirror_state().is_read_only(),
            "topic {name} is a copy that a mirror or a restore is writing; erase the records at its source, then delete it \
             here and copy it again"
        );
        // A backup has the setting of its source, and all the records unless a tier is beside it.
        let is_backup = Marker::read(&*self.disk, self.first.path())?.is_some_and(|it| it.is_unserved());
        ensure!(
            self.first.tiered_topic(name).is_none() && (is_backup || !image.is_tiered(name.as_str())),
            "topic {name} is tiered, so its records are also in a bucket; {}",
            for_its_cluster(name)
        );
        let replicas = topic.partitions.values().map(|it| it.replicas.len()).max().unwrap_or(0);
        ensure!(
            replicas <= 1,
            "topic {name} has {replicas} replicas, which must stay the same; {}",
            for_its_cluster(name)
        );
        Ok(topic.partitions.keys().copied().collect())
    }

    /// `None` if the partition has never had records, or has lost its directory, which is reported.
    pub fn erasure_of(&self, partition: &TopicPartition) -> anyhow::Result<Option<LogErasure>> {
        let topic = self.image()?.topic(partition.topic.as_str()).context("the topic is unknown")?;
        self.require_here(
            partition,
            topic.partitions.get(&partition.partition).context("no such partition")?,
        )?;
        let situation = self.first.situation(partition);
        let mut current = None;
        let mut futures = Vec::new();
        for directory in &self.directories {
            let is_live = |it: &&PartitionDir| matches!(it.kind, DirKind::Current | DirKind::Future);
            for dir in directory.logs.iter().filter(|it| it.partition == *partition).filter(is_live) {
                let path = dir.path.display();
                let log = LogReader::in_dir(Arc::clone(&self.disk), &dir.path);
                ensure!(
                    log.topic_id()?.is_none_or(|id| id == topic.id),
                    "{path} belongs to an earlier topic of that name; the next start of the node sets it aside"
                );
                self.require_no_swap(directory, &dir.path)?;
                if dir.kind == DirKind::Future {
                    futures.push(log);
                } else {
                    ensure!(
                        current.is_none(),
                        "{path} is a second log of {partition}; 'klamm verify DIR…' with all directories compares them"
                    );
                    current = directory.reader.log(partition, situation)?;
                }
            }
        }
        let Some(log) = current else {
            ensure!(futures.is_empty(), "{partition} is being moved; start the node once, to finish that");
            self.first.report_damage(std::slice::from_ref(partition));
            return Ok(None);
        };
        self.first.report_damage_in_logs(std::slice::from_ref(partition));
        Ok(Some(LogErasure::new(
            Arc::clone(&self.disk),
            log,
            futures,
            situation.policy() == CleanupPolicy::Compact,
        )?))
    }

    fn require_here(
        &self,
        partition: &TopicPartition,
        registered: &PartitionRegistration,
    ) -> anyhow::Result<()> {
        let node = self.first.node().map_or(-1, |node| node.0);
        if let Some(other) = registered.replicas.iter().find(|broker| **broker != node) {
            bail!(
                "{partition} is on broker {other}, and this is node {node}; select the partitions of each node with -p, and \
                 erase in its own directories"
            );
        }
        let assigned = registered.directory_of(node);
        let is_here = |it: &NodeDirectory| {
            it.meta.directory_id == Some(assigned)
                || it.logs.iter().any(|log| log.partition == *partition && log.kind == DirKind::Current)
        };
        ensure!(
            assigned.is_reserved() || self.directories.iter().any(is_here),
            "{partition} is in another log directory of this node; give each of them with -d"
        );
        Ok(())
    }

    /// Until recovery has finished the swap, some records are in two files.
    fn require_no_swap(&self, directory: &NodeDirectory, dir: &Path) -> anyhow::Result<()> {
        let entries = self.disk.list(dir).with_context(|| dir.display().to_string())?;
        ensure!(
            !entries.iter().any(|entry| entry.name.ends_with(SWAP_SUFFIX)) || directory.reader.is_in_use()?,
            "{}: a compaction was interrupted; the next 'klamm serve', or any command that writes to the directory, \
             finishes it",
            dir.display()
        );
        Ok(())
    }
}

fn identify(disk: &Arc<dyn Disk>, path: &Path) -> anyhow::Result<(DirectoryReader, MetaProperties)> {
    if is_bucket(path) {
        bail!(
            "objects in a bucket are never rewritten; {} downloads a backup, in which records can be \
             erased",
            suggest!("restore {} -d DIR", path.display())
        );
    }
    require_log_directory(path)?;
    let reader = DirectoryReader::open(Arc::clone(disk), path)?;
    let meta = reader.meta_properties()?.with_context(|| {
        format!(
            "{} has no meta.properties, so it is only a copy of some partitions; erase in the original",
            path.display()
        )
    })?;
    Ok((reader, meta))
}

fn is_beside(one: &MetaProperties, other: &MetaProperties) -> bool {
    (&one.cluster_id, one.node_id) == (&other.cluster_id, other.node_id)
        && one.directory_id != other.directory_id
}

fn lock(disk: &dyn Disk, path: &Path) -> anyhow::Result<Box<dyn DiskLock>> {
    match disk.lock(&path.join(LOCK_FILE)) {
        Err(error @ LockError::Held { .. }) => bail!("{error}: stop it before erasing"),
        locked => Ok(locked?),
    }
}
