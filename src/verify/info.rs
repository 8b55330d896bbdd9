//! Reads and checks a log directory's own files (`meta.properties`, the clean shutdown file, the checkpoints), and
//! defines the cluster metadata that they are compared with.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use klamm_log_reader::{CleanupPolicy, CompactionState, DirectoryReader, State, state_of};
use klamm_storage::checkpoint::{
    CLEAN_SHUTDOWN_FILE, CLEANER_OFFSET_FILE, HIGH_WATERMARK_FILE, LOCK_FILE, LOG_START_OFFSET_FILE,
    META_PROPERTIES_FILE, MetaProperties, RECOVERY_POINT_FILE, render_clean_shutdown,
};
use klamm_storage::disk::{Disk, is_failure_list, read_small};
use klamm_storage::{DirKind, PartitionFacts, Situation, Tiering};
use klamm_types::{Assignment, LeaderEpoch, Offset, TopicPartition, Uuid};

use crate::finding::{Finding, Findings, Remedy, Severity};
use crate::text::{self, ParsedFile};

/// The size limit for these files. A checkpoint has one line per partition.
const SMALL_FILE_BYTES_MAX: u64 = 256 << 20;

#[derive(Debug, Clone, Default)]
pub struct KnownTopic {
    pub id: Uuid,
    /// Its `cleanup.policy` includes `compact`.
    pub is_compacted: bool,
    /// Some of its records may exist only in remote storage.
    pub is_tiered: bool,
    /// Tells its folders in the tier from those of an earlier topic with its ID.
    pub created_at: i64,
    pub partitions: BTreeMap<i32, KnownPartition>,
}

#[derive(Debug, Clone, Default)]
pub struct KnownPartition {
    pub assignment: Assignment,
    /// Each replica's broker and directory id. The id is a reserved one if the directory is unknown.
    pub assigned: Vec<(i32, Uuid)>,
    /// The replicas that a reassignment is still adding.
    pub adding: Vec<i32>,
    /// The partition has changed since its creation.
    pub has_changed: bool,
    pub leader_epoch: LeaderEpoch,
}

impl KnownPartition {
    /// The partition's directory id on a broker, if known.
    pub(super) fn directory_on(&self, node_id: i32) -> Option<Uuid> {
        let (_, directory) = self.assigned.iter().find(|(node, _)| *node == node_id)?;
        (!directory.is_reserved()).then_some(*directory)
    }
}

#[derive(Debug, Clone, Default)]
pub struct KnownBroker {
    /// The epoch of its last registration.
    pub epoch: i64,
    /// The ids of its log directories.
    pub directories: Vec<Uuid>,
}

/// The KRaft quorum according to the metadata log.
#[derive(Debug, Clone, Default)]
pub struct KnownQuorum {
    /// The latest voter set.
    pub voters: Option<Vec<i32>>,
    /// Every node that was ever a voter.
    pub ever: BTreeSet<i32>,
    /// The latest epoch in the log, and its leader.
    pub leader: Option<(LeaderEpoch, i32)>,
}

/// The cluster metadata that a log directory can be checked against.
#[derive(Debug, Clone, Default)]
pub struct KnownMetadata {
    pub topics: BTreeMap<String, KnownTopic>,
    pub brokers: BTreeMap<i32, KnownBroker>,
    pub quorum: KnownQuorum,
    /// The address of klamm's own tier. Without one, remote records are in Apache Kafka's.
    pub tier_url: Option<String>,
    /// The metadata could not be replayed, so topics and brokers are unknown.
    pub is_unreadable: bool,
    /// The ids of the directories that are verified together.
    pub claimed: BTreeSet<Uuid>,
    /// Partitions that are assigned to one of these directories, but exist in none.
    pub missing: BTreeSet<TopicPartition>,
}

impl KnownMetadata {
    pub fn topic(&self, partition: &TopicPartition) -> Option<&KnownTopic> {
        self.topics.get(partition.topic.as_str())
    }

    fn facts(&self, partition: &TopicPartition) -> PartitionFacts {
        let Some(topic) = self.topic(partition) else { return PartitionFacts::UNKNOWN };
        PartitionFacts {
            assignment: self.partition(partition).map(|it| it.assignment).unwrap_or_default(),
            policy: if topic.is_compacted { CleanupPolicy::Compact } else { CleanupPolicy::Delete },
            tiering: if topic.is_tiered { Tiering::On } else { Tiering::Off },
            has_only_own_gaps: self.brokers.len() == 1,
        }
    }

    /// Whether the node can safely lose its vote, because it is the only voter or an observer.
    pub(super) fn needs_no_vote(&self, node_id: Option<i32>) -> bool {
        let (Some(voters), Some(node_id)) = (&self.quorum.voters, node_id) else { return false };
        *voters == [node_id] || !voters.contains(&node_id)
    }

    /// Whether the node is its cluster's only voter and broker.
    pub(super) fn is_standalone(&self) -> bool {
        matches!(self.quorum.voters.as_deref(), Some([only]) if self.brokers.keys().eq([only]))
    }

    /// Whether the metadata log shows other nodes, also if it cannot be replayed.
    pub fn is_in_cluster(&self) -> bool {
        self.brokers.len() > 1 || self.quorum.voters.as_ref().is_some_and(|voters| voters.len() > 1)
    }

    pub fn partition(&self, partition: &TopicPartition) -> Option<&KnownPartition> {
        self.topic(partition)?.partitions.get(&partition.partition)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, i32, &KnownPartition)> {
        self.topics.iter().flat_map(|(name, topic)| {
            topic.partitions.iter().map(|(number, partition)| (name.as_str(), *number, partition))
        })
    }

    /// Whether any partition is assigned to this directory of a broker.
    pub(super) fn assigns_to(&self, node_id: i32, directory: Uuid) -> bool {
        self.partitions().any(|(_, _, partition)| partition.directory_on(node_id) == Some(directory))
    }
}

/// An offset checkpoint; `None` if it is missing or malformed.
pub(super) type Offsets = Option<BTreeMap<TopicPartition, Offset>>;

#[derive(Debug)]
pub struct DirectoryInfo {
    pub(super) path: PathBuf,
    pub(super) state: State,
    pub(super) meta: Option<MetaProperties>,
    pub(super) recovery_points: Offsets,
    pub(super) high_watermarks: Offsets,
    pub(super) log_starts: Offsets,
    pub(super) cleaned: Offsets,
    pub(super) findings: Findings,
    pub(super) files: u64,
    /// Shared by the checks of its logs, so that they do not each parse the checkpoints.
    pub(super) reader: OnceLock<DirectoryReader>,
}

impl DirectoryInfo {
    pub fn read(disk: &dyn Disk, path: &Path, known: Option<&KnownMetadata>) -> io::Result<Self> {
        let mut info = Self {
            path: path.to_owned(),
            state: state_of(disk, path)?,
            meta: None,
            recovery_points: None,
            high_watermarks: None,
            log_starts: None,
            cleaned: None,
            findings: Findings::default(),
            files: 0,
            reader: OnceLock::new(),
        };
        info.recovery_points = info.offsets(disk, RECOVERY_POINT_FILE)?;
        info.high_watermarks = info.offsets(disk, HIGH_WATERMARK_FILE)?;
        info.log_starts = info.offsets(disk, LOG_START_OFFSET_FILE)?;
        info.cleaned = info.offsets(disk, CLEANER_OFFSET_FILE)?;
        info.read_meta(disk, known)?;
        info.read_mark(disk, known)?;
        info.read_lock(disk)?;
        Ok(info)
    }

    pub fn state(&self) -> State {
        self.state
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The partitions that have had records here, according to the recovery point checkpoint.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        let points = self.recovery_points.iter().flatten();
        points.filter(|(_, point)| **point > Offset::ZERO).map(|(partition, _)| partition)
    }

    /// The offset up to which a partition was flushed.
    pub fn recovery_point(&self, partition: &TopicPartition) -> Option<Offset> {
        self.recovery_points.as_ref()?.get(partition).copied()
    }

    /// The checkpointed log start offset, if any.
    pub fn log_start(&self, partition: &TopicPartition) -> Option<Offset> {
        self.log_starts.as_ref()?.get(partition).copied()
    }

    /// Whether the metadata log assigns a partition to this directory.
    pub fn is_home_of(&self, partition: &TopicPartition, known: &KnownMetadata) -> bool {
        let Some(meta) = &self.meta else { return false };
        let assigned = known.partition(partition).and_then(|known| known.directory_on(meta.node_id?));
        assigned.is_some() && assigned == meta.directory_id
    }

    /// Whether both have the same cluster and node in their `meta.properties`.
    pub fn is_of_same_node(&self, other: &Self) -> bool {
        let (Some(own), Some(other)) = (&self.meta, &other.meta) else { return false };
        own.cluster_id.is_some() && own.cluster_id == other.cluster_id && own.node_id == other.node_id
    }

    /// Whether its node has a metadata log, which is not `known`.
    pub(super) fn lacks_metadata(&self, known: Option<&KnownMetadata>) -> bool {
        known.is_none() && self.meta.as_ref().is_some_and(|meta| !meta.is_from_zookeeper())
    }

    pub(super) fn severity(&self) -> Severity {
        if self.state == State::Clean { Severity::Damage } else { Severity::Note }
    }

    fn offsets(&mut self, disk: &dyn Disk, name: &str) -> io::Result<Offsets> {
        let path = self.path.join(name);
        let Some(bytes) = read_bounded(disk, &path)? else { return Ok(None) };
        self.files += 1;
        // Kafka creates the checkpoints empty. It first writes the cleaner's after a cleaning, the high watermarks with
        // the first partition, and the others later or at shutdown.
        let is_lazy = name == CLEANER_OFFSET_FILE || name == HIGH_WATERMARK_FILE;
        if bytes.is_empty() && (is_lazy || self.state != State::Clean) {
            return Ok(Some(BTreeMap::new()));
        }
        let ParsedFile { value, error } = text::offsets(&bytes);
        if let Some(error) = error {
            // Recovery cannot tell which records were deleted.
            let severity = if name == LOG_START_OFFSET_FILE { Severity::Damage } else { self.severity() };
            self.findings.push(Finding::damage(path, error, Remedy::WriteCheckpoint).with_severity(severity));
        }
        Ok(value)
    }

    fn read_meta(&mut self, disk: &dyn Disk, known: Option<&KnownMetadata>) -> io::Result<()> {
        let path = self.path.join(META_PROPERTIES_FILE);
        // Recovery cannot repair this: startup rejects the directory, or treats it as a different one.
        let Some(bytes) = read_bounded(disk, &path)? else {
            if self.state != State::Copy {
                let what = "it is missing: the owner of this directory is unknown";
                self.findings.push(Finding::damage(path, what, properties_remedy(&[], known)));
            }
            return Ok(());
        };
        self.files += 1;
        let ParsedFile { value, error } = text::meta_properties(&bytes);
        let damage = |what: String| Finding::damage(&*path, what, properties_remedy(&bytes, known));
        if let Some(error) = error {
            self.findings.push(damage(error));
        }
        let Some(meta) = value else { return Ok(()) };
        self.meta = Some(meta);
        Ok(())
    }

    fn read_mark(&mut self, disk: &dyn Disk, known: Option<&KnownMetadata>) -> io::Result<()> {
        let path = self.path.join(CLEAN_SHUTDOWN_FILE);
        let Some(bytes) = read_bounded(disk, &path)? else { return Ok(()) };
        self.files += 1;
        let epoch = std::str::from_utf8(&bytes).ok().and_then(|text| {
            text.strip_prefix(r#"{"version":0,"brokerEpoch":"#)?.strip_suffix('}')?.parse::<i64>().ok()
        });
        let node = self.meta.as_ref().and_then(|meta| meta.node_id);
        let broker = node.and_then(|node| known?.brokers.get(&node));
        let registered = broker.map(|broker| broker.epoch);
        // A directory that was absent at the broker's last registration has the clean shutdown file of an earlier run.
        let id = self.meta.as_ref().and_then(|meta| meta.directory_id);
        let is_of_last_run = broker.is_none_or(|broker| {
            broker.directories.is_empty() || id.is_some_and(|id| broker.directories.contains(&id))
        });
        let remedy = registered.map_or(Remedy::Nothing, Remedy::WriteMark);
        let what = match (epoch, registered) {
            // Brokers before Kafka 3.9 left it empty.
            (None, _) if bytes.is_empty() => return Ok(()),
            (None, _) => "its format is not what a broker writes".to_owned(),
            (Some(epoch), _) if render_clean_shutdown(epoch) != bytes => {
                "its format is not what a broker writes".to_owned()
            }
            (Some(epoch), Some(registered))
                if (is_of_last_run && epoch != registered && epoch >= 0) || epoch > registered =>
            {
                format!("its broker epoch is {epoch}, the last registration has {registered}")
            }
            _ => return Ok(()),
        };
        self.findings.push(Finding::damage(path, what, remedy).with_severity(self.severity()));
        Ok(())
    }

    fn read_lock(&mut self, disk: &dyn Disk) -> io::Result<()> {
        let path = self.path.join(LOCK_FILE);
        let Some(stat) = disk.stat(&path)? else { return Ok(()) };
        self.files += 1;
        if stat.len > 0 && !read_small(disk, &path)?.is_some_and(|bytes| is_failure_list(&bytes)) {
            let what = format!("it has {} bytes, and should be empty", stat.len);
            self.findings
                .push(Finding::damage(path, what, Remedy::FixedAtStartup).with_severity(self.severity()));
        }
        Ok(())
    }
}

/// The situation of the log in a folder of this `kind` that is named after `partition`.
pub fn situation_of(partition: &TopicPartition, kind: DirKind, known: Option<&KnownMetadata>) -> Situation {
    let facts = known.map_or(PartitionFacts::UNKNOWN, |known| known.facts(partition));
    Situation::of(&partition.topic, kind, facts)
}

/// What is known about the compaction of a log. `info` is the log directory whose checkpoints describe it.
pub fn compaction_state(
    situation: Situation,
    partition: Option<&TopicPartition>,
    info: Option<&DirectoryInfo>,
) -> CompactionState {
    CompactionState {
        situation,
        cleaner_point: info.and_then(|info| info.cleaned.as_ref()?.get(partition?).copied()),
        directory: info.map_or(State::Copy, DirectoryInfo::state),
    }
}

/// Reconstructs `meta.properties` from its intact lines and the broker's registration.
pub(super) fn properties_remedy(bytes: &[u8], known: Option<&KnownMetadata>) -> Remedy {
    const MANUAL_FIX: &str = "write version=1, cluster.id, node.id and directory.id by hand; another directory of this \
                           broker has the first three, the broker's registration in the metadata log the last";
    const WITHOUT_METADATA: &str = "copy it from another directory of this broker, without its directory.id. A broker in \
                                    ZooKeeper mode writes a new one if it is removed";
    if known.is_none() {
        return Remedy::Manual(WITHOUT_METADATA);
    }
    let text = String::from_utf8_lossy(bytes);
    let value = |key: &str| {
        let mut values = text.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        values.next().filter(|value| value.bytes().all(|byte| byte.is_ascii_graphic()) && !value.is_empty())
    };
    let find = || {
        let brokers = &known?.brokers;
        let of_line = value("node.id").or(value("broker.id")).and_then(|text| text.parse().ok());
        let alone = brokers.keys().next().copied().filter(|_| brokers.len() == 1);
        let node_id = of_line.filter(|id| brokers.contains_key(id)).or(alone)?;
        let registered = &brokers.get(&node_id)?.directories;
        let of_line = value("directory.id").and_then(|text| text.parse().ok());
        let mut free = registered.iter().filter(|id| !known.is_some_and(|known| known.claimed.contains(id)));
        let alone = free.next().copied().filter(|_| free.next().is_none());
        Some(MetaProperties {
            version: 1,
            cluster_id: Some(value("cluster.id")?.to_owned()),
            node_id: Some(node_id),
            directory_id: Some(of_line.filter(|id| registered.contains(id)).or(alone)?),
        })
    };
    find().map_or(Remedy::Manual(MANUAL_FIX), |properties| Remedy::WriteProperties(Box::new(properties)))
}

/// Reads a small file. An implausibly large one is an error, so that it cannot exhaust memory.
pub(super) fn read_bounded(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    match disk.stat(path)? {
        None => Ok(None),
        Some(stat) if stat.len > SMALL_FILE_BYTES_MAX => Err(io::Error::other(format!(
            "{}: {} bytes are too many for such a file",
            path.display(),
            stat.len
        ))),
        Some(_) => read_small(disk, path),
    }
}
