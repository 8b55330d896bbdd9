//! Checks a node's log directories against each other and against the metadata log: their ids, and partitions that are
//! missing, duplicated or about to be deleted.
//!
//! Uncertain findings are notes: a directory that was offline when its broker registered, a partition that may never
//! have been created here, or directories without a metadata log. Directories in use are skipped, because their content
//! changes during the check.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use klamm_log_reader::State;
use klamm_storage::checkpoint::{LOCK_FILE, META_PROPERTIES_FILE, MetaProperties, PARTITION_METADATA_FILE};
use klamm_storage::disk::Disk;
use klamm_storage::listing::Listing;
use klamm_storage::log_files::Suffix;
use klamm_storage::{DirKind, OffsetCheckpoints, PartitionDir};
use klamm_types::{
    Collect as _, METADATA_TOPIC, Order as _, TopicName, TopicPartition, Uuid, abbreviated_to,
};

use crate::finding::{Finding, Remedy, Severity};
use crate::info::{DirectoryInfo, KnownMetadata, properties_remedy, read_bounded, situation_of};
use crate::text;

const ONE_CLUSTER: &str = "all directories of a node have the same cluster.id and node.id: write what is right by \
                           hand; other nodes' meta.properties have the cluster's id too";
const COPY_AGAIN: &str =
    "the checkpoints are missing too, as in an incomplete copy: copy the log directory again";
const NOT_CREATED: &str = "the node had not created this partition when it stopped, as on a full disk";
/// After a crash, the checkpoints may be older than a log.
const NOT_LISTED: &str =
    "no folder or checkpoint shows that the node had created this partition yet, as on a full disk";
const UNIQUE_ID: &str =
    "each directory has an id of its own: write by hand the one that its broker is registered with";

/// The partition directories and own files of one log directory.
#[derive(Debug)]
pub struct DirectoryListing {
    info: DirectoryInfo,
    dirs: Vec<PartitionDir>,
    /// The topic ids in the `-delete` directories.
    topic_ids: BTreeMap<PathBuf, Uuid>,
    /// See [`OffsetCheckpoints::are_missing`].
    lacks_checkpoints: bool,
    has_lock_file: bool,
    /// The partition directories without a segment, if it lacks the checkpoints.
    emptied: BTreeSet<PathBuf>,
}

/// The log directories of one node that were passed to `verify`.
#[derive(Debug, Default)]
pub struct Node {
    /// If one has the metadata log, it is first.
    members: Vec<DirectoryListing>,
    has_metadata: bool,
}

impl DirectoryListing {
    pub fn read(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let info = DirectoryInfo::read(disk, path, None)?;
        let mut entries = disk.list(path)?;
        entries.order_by(|a, b| a.name.cmp(&b.name));
        let dirs: Vec<PartitionDir> = entries
            .iter()
            .filter(|entry| entry.is_dir)
            .filter_map(|entry| PartitionDir::parse(&path.join(&entry.name)))
            .collect();
        let mut topic_ids = BTreeMap::new();
        for dir in dirs.iter().filter(|one| one.kind == DirKind::Deleted) {
            let bytes = read_bounded(disk, &dir.path.join(PARTITION_METADATA_FILE))?;
            if let Some(id) = bytes.and_then(|bytes| text::topic_id(&bytes).value) {
                topic_ids.insert(dir.path.clone(), id);
            }
        }
        let lacks_checkpoints = info.state() != State::Running && OffsetCheckpoints::are_missing(disk, path)?;
        let has_lock_file = disk.stat(&path.join(LOCK_FILE))?.is_some();
        let mut emptied = BTreeSet::new();
        if lacks_checkpoints {
            emptied.extend(dirs.iter().map(|dir| dir.path.clone()).filter(|dir| lacks_segments(disk, dir)));
        }
        Ok(Self { info, dirs, topic_ids, lacks_checkpoints, has_lock_file, emptied })
    }

    pub fn path(&self) -> &Path {
        self.info.path()
    }

    pub fn has_metadata(&self) -> bool {
        self.dirs.iter().any(|dir| dir.partition.topic.as_str() == METADATA_TOPIC)
    }

    fn node_id(&self) -> Option<i32> {
        self.info.meta.as_ref()?.node_id
    }

    fn cluster_id(&self) -> Option<&str> {
        self.info.meta.as_ref()?.cluster_id.as_deref()
    }

    fn directory_id(&self) -> Option<Uuid> {
        self.info.meta.as_ref()?.directory_id
    }

    /// The current logs, without the metadata log.
    fn current(&self) -> impl Iterator<Item = &PartitionDir> {
        self.dirs
            .iter()
            .filter(|dir| dir.kind == DirKind::Current && dir.partition.topic.as_str() != METADATA_TOPIC)
    }

    /// Whether it is used for partitions, as opposed to only the metadata log.
    fn is_broker_directory(&self) -> bool {
        self.info.state() == State::Clean
            || self.info.recovery_points.is_some()
            || self.current().next().is_some()
    }

    /// Whether one of its checkpoints lists the partition.
    fn lists(&self, partition: &TopicPartition) -> bool {
        let files = [&self.info.recovery_points, &self.info.high_watermarks];
        files.into_iter().flatten().any(|offsets| offsets.contains_key(partition))
    }

    /// Whether neither a stop nor a full disk at the creation of the partition can explain that it is missing.
    fn has_had(&self, missing: &Missing) -> bool {
        let partition = &missing.partition;
        if self.lacks_checkpoints {
            return true;
        }
        if self.info.state() == State::Clean {
            // A clean shutdown lists every log that it has.
            let has_lists = self.info.recovery_points.is_some() && self.info.high_watermarks.is_some();
            return self.lists(partition) || (missing.has_changed && !has_lists);
        }
        // After a crash the checkpoints may still list a deleted topic of the same name.
        let was_deleted =
            self.dirs.iter().any(|dir| dir.kind == DirKind::Deleted && dir.partition == *partition);
        self.lists(partition) && !was_deleted
    }

    fn properties(&self) -> PathBuf {
        self.path().join(META_PROPERTIES_FILE)
    }
}

/// An unreadable directory is reported with its log.
fn lacks_segments(disk: &dyn Disk, dir: &Path) -> bool {
    Listing::read(disk, dir).is_ok_and(|listing| listing.bases(Suffix::Log).is_empty())
}

impl Node {
    /// Groups directories by node. Each node has one metadata log. A directory without one joins the node in its
    /// `meta.properties` or, if only one metadata log is given, that node.
    pub fn all(listings: Vec<DirectoryListing>) -> Vec<Self> {
        let (heads, others): (Vec<_>, Vec<_>) =
            listings.into_iter().partition(DirectoryListing::has_metadata);
        let mut nodes: Vec<Self> =
            heads.into_iter().map(|head| Self { members: vec![head], has_metadata: true }).collect();
        for other in others {
            let is_alike = |node: &&mut Self| {
                node.members[0].node_id() == other.node_id()
                    && node.members[0].cluster_id() == other.cluster_id()
            };
            let is_copy = other.info.state() == State::Copy;
            match nodes.as_mut_slice() {
                [one] if one.has_metadata && !is_copy => one.members.push(other),
                several => match several.iter_mut().find(is_alike).filter(|_| !is_copy) {
                    Some(node) => node.members.push(other),
                    None => nodes.push(Self { members: vec![other], has_metadata: false }),
                },
            }
        }
        nodes
    }

    pub fn directories(&self) -> impl Iterator<Item = &Path> {
        self.members.iter().map(DirectoryListing::path)
    }

    pub fn metadata_directory(&self) -> Option<&Path> {
        self.members.first().filter(|_| self.has_metadata).map(DirectoryListing::path)
    }

    /// The ids of its directories.
    #[must_use]
    pub fn claimed(&self) -> BTreeSet<Uuid> {
        self.members.iter().filter_map(DirectoryListing::directory_id).collect_set()
    }

    /// The partitions that are assigned to one of its directories, but exist in none.
    pub fn missing_partitions(&self, known: &KnownMetadata) -> BTreeSet<TopicPartition> {
        self.missing(known).into_iter().map(|(_, missing)| missing.partition).collect_set()
    }

    /// The missing partitions with their assigned directories. Excludes replicas that a reassignment is still adding,
    /// and directories in use.
    fn missing(&self, known: &KnownMetadata) -> Vec<(&DirectoryListing, Missing)> {
        let Some(node_id) = self.members.first().and_then(DirectoryListing::node_id) else {
            return Vec::new();
        };
        let locations = self.locations();
        let mut found = Vec::new();
        for (topic, number, registered) in known.partitions() {
            let here = registered.directory_on(node_id);
            let mut ours = self.own_members().filter(|one| here.is_some() && one.directory_id() == here);
            let (Some(one), None) = (ours.next(), ours.next()) else { continue };
            let Ok(topic) = TopicName::new(topic) else { continue };
            let partition = TopicPartition::new(topic, number);
            let is_kept = |(home, dir): &(&DirectoryListing, &PartitionDir)| {
                matches!(dir.kind, DirKind::Current | DirKind::Future) && !home.emptied.contains(&dir.path)
            };
            let is_here = locations.get(&partition).is_some_and(|all| all.iter().any(is_kept));
            if is_here || registered.adding.contains(&node_id) || one.info.state() == State::Running {
                continue;
            }
            let others = registered.assigned.iter().map(|(node, _)| *node).filter(|node| *node != node_id);
            let others = others.collect();
            let has_changed = registered.has_changed;
            found.push((one, Missing { partition, others, has_changed }));
        }
        found
    }

    /// Its directories, except those with another node id.
    fn own_members(&self) -> impl Iterator<Item = &DirectoryListing> {
        let node_id = self.members.first().and_then(DirectoryListing::node_id);
        self.members.iter().filter(move |one| one.node_id() == node_id)
    }

    /// All directories of each partition, including future, deleted and stray ones.
    fn locations(&self) -> BTreeMap<&TopicPartition, Vec<(&DirectoryListing, &PartitionDir)>> {
        let mut locations: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for one in self.own_members() {
            let dirs = one.dirs.iter().filter(|dir| dir.partition.topic.as_str() != METADATA_TOPIC);
            dirs.for_each(|dir| locations.entry(&dir.partition).or_default().push((one, dir)));
        }
        locations
    }

    /// Returns each finding with the log directory that it belongs to.
    pub fn check(&self, known: Option<&KnownMetadata>) -> Vec<(PathBuf, Finding)> {
        let known = known.filter(|known| !known.is_unreadable);
        let mut check = CrossCheck { node: self, known, findings: Vec::new() };
        for index in 0..self.members.len() {
            check.check_properties(index);
            check.registration(index);
        }
        check.check_duplicates();
        check.assigned();
        check.absent_directories();
        check.metadata();
        check.copied_folders();
        check.findings
    }
}

struct CrossCheck<'a> {
    node: &'a Node,
    known: Option<&'a KnownMetadata>,
    findings: Vec<(PathBuf, Finding)>,
}

impl<'a> CrossCheck<'a> {
    fn push(&mut self, directory: &DirectoryListing, finding: Finding) {
        self.findings.push((directory.path().to_owned(), finding));
    }

    /// Compares a directory's `meta.properties` with those of the earlier directories.
    fn check_properties(&mut self, index: usize) {
        let Some((one, before)) = self.node.members[..=index].split_last() else { return };
        let Some(first) = before.first() else { return };
        // Without a metadata log, it is uncertain that they belong to one node.
        let severity = if self.node.has_metadata { Severity::Damage } else { Severity::Note };
        let at =
            |what: String, remedy| Finding::damage(one.properties(), what, remedy).with_severity(severity);
        if let (Some(id), Some(due)) = (one.cluster_id(), first.cluster_id())
            && id != due
        {
            let what = format!("cluster.id is {id}, that of {} is {due}", first.path().display());
            self.push(one, at(what, Remedy::Manual(ONE_CLUSTER)));
        }
        if let (Some(id), Some(due)) = (one.node_id(), first.node_id())
            && id != due
            && !self.is_registered(id, one.directory_id())
        {
            let what = format!("node.id is {id}, that of {} is {due}", first.path().display());
            self.push(one, at(what, Remedy::Manual(ONE_CLUSTER)));
        }
        let same = |other: &&DirectoryListing| {
            one.directory_id().is_some() && other.directory_id() == one.directory_id()
        };
        if let Some(other) = before.iter().find(same) {
            let id = one.directory_id().unwrap_or(Uuid::ZERO);
            // The id belongs to the directory whose partitions are assigned to it.
            let is_ones = self.assigned_ids(one).contains(&id) && !self.assigned_ids(other).contains(&id);
            let (wrong, right) = if is_ones { (other, one) } else { (one, other) };
            let what = format!("directory.id is {id}, and so is that of {}", right.path().display());
            let remedy = self.write_id(wrong);
            self.push(wrong, Finding::damage(wrong.properties(), what, remedy).with_severity(severity));
        }
    }

    fn is_registered(&self, node_id: i32, directory: Option<Uuid>) -> bool {
        let broker = self.known.and_then(|known| known.brokers.get(&node_id));
        broker.zip(directory).is_some_and(|(broker, id)| broker.directories.contains(&id))
    }

    /// Compares a directory's `meta.properties` with its broker's last registration. That lists only the directories
    /// that were online, so an unlisted one may still be valid.
    fn registration(&mut self, index: usize) {
        let one = &self.node.members[index];
        let (Some(known), Some(meta)) = (self.known, &one.info.meta) else { return };
        let Some(node_id) = meta.node_id.filter(|_| !known.brokers.is_empty() && one.is_broker_directory())
        else {
            return;
        };
        let Some(broker) = known.brokers.get(&node_id) else {
            if known.quorum.ever.contains(&node_id) && one.current().next().is_none() {
                return;
            }
            let what = format!("node.id is {node_id}; no such broker is registered");
            let remedy = properties_remedy(&meta.render(), Some(known));
            return self.push(one, Finding::damage(one.properties(), what, remedy));
        };
        if broker.directories.is_empty()
            || meta.directory_id.is_some_and(|id| broker.directories.contains(&id))
        {
            return;
        }
        let id = meta.directory_id.map_or_else(|| "missing".to_owned(), |id| id.to_string());
        let is_assigned = meta.directory_id.is_some_and(|id| known.assigns_to(node_id, id));
        let finding = if is_assigned || (meta.directory_id.is_some() && self.due_id(one).is_none()) {
            let what = format!(
                "directory.id is {id}; when broker {node_id} registered last, that directory was not among those it had"
            );
            Finding::damage(one.properties(), what, Remedy::FixedAtStartup).with_severity(Severity::Note)
        } else {
            let what = format!("directory.id is {id}; broker {node_id} is not registered with it");
            Finding::damage(one.properties(), what, self.write_id(one))
        };
        self.push(one, finding);
    }

    /// The directory ids that this directory's current partitions are assigned to.
    fn assigned_ids(&self, one: &DirectoryListing) -> BTreeSet<Uuid> {
        let (Some(known), Some(node_id)) = (self.known, one.node_id()) else { return BTreeSet::new() };
        let partitions = one.current().filter_map(|dir| known.partition(&dir.partition));
        partitions.filter_map(|partition| partition.directory_on(node_id)).collect_set()
    }

    /// The id that a directory should have: unused by the others, and either assigned to its partitions or the only one
    /// left.
    fn due_id(&self, one: &DirectoryListing) -> Option<Uuid> {
        let others = self.node.members.iter().filter(|other| other.path() != one.path());
        let taken: BTreeSet<Uuid> = others.filter_map(DirectoryListing::directory_id).collect_set();
        let mut ids = self.assigned_ids(one);
        if ids.is_empty() {
            let broker = self.known?.brokers.get(&one.node_id()?)?;
            if broker.directories.len() == self.node.members.len() {
                ids.extend(&broker.directories);
            }
        }
        let mut free = ids.difference(&taken);
        free.next().copied().filter(|_| free.next().is_none())
    }

    fn write_id(&self, one: &DirectoryListing) -> Remedy {
        let due = || {
            let directory_id = Some(self.due_id(one)?);
            let meta = one.info.meta.clone().filter(|meta| meta.cluster_id.is_some())?;
            Some(MetaProperties { directory_id, ..meta })
        };
        due().map_or(Remedy::Manual(UNIQUE_ID), |properties| Remedy::WriteProperties(Box::new(properties)))
    }

    /// Reports partitions that exist in two directories, as after a kill during a move. Kafka refuses to start then;
    /// klamm keeps the log that the metadata log names.
    fn check_duplicates(&mut self) {
        const ADVICE: &str =
            "Kafka does not start with both: move the one with the lower end out of its directory";
        for (partition, locations) in self.node.locations() {
            let current: Vec<_> = locations.iter().filter(|(_, dir)| dir.kind == DirKind::Current).collect();
            let directories: Vec<&DirectoryListing> = current.iter().map(|(one, _)| *one).collect();
            let in_use = directories.iter().any(|one| one.info.state() == State::Running);
            if current.len() < 2 || in_use || !self.node.has_metadata {
                continue;
            }
            let is_clean = directories.iter().all(|one| one.info.state() == State::Clean);
            let known = self.known.and_then(|known| known.partition(partition));
            let due = known.and_then(|known| known.directory_on(self.node.members[0].node_id()?));
            let is_decided = due.is_some() && directories.iter().any(|one| one.directory_id() == due);
            let severity = if is_decided && !is_clean { Severity::Note } else { Severity::Damage };
            for (slot, (one, dir)) in current.iter().enumerate() {
                let other = current[usize::from(slot == 0)].1.path.display();
                let right = if due.is_some() && one.directory_id() == due {
                    "; the metadata log assigns it here"
                } else {
                    ""
                };
                let what = format!("the partition has a second folder in {other}{right}");
                let finding =
                    Finding::damage(&*dir.path, what, Remedy::Manual(ADVICE)).with_severity(severity);
                self.push(one, finding);
            }
        }
    }

    /// Reports assigned partitions that are missing, or exist only as a `-delete` directory.
    fn assigned(&mut self) {
        const RENAME: &str = "rename the folder to its partition before the next start, which deletes it";
        const LOST: &str = "name a copy with --from before the next start, which refuses to begin or creates an empty folder";
        const COPY: &str =
            "the next start creates it, and fetches the records if another replica is the leader";
        let Some(known) = self.known else { return };
        let locations = self.node.locations();
        let claimed = self.node.claimed();
        for (one, missing) in self.node.missing(known) {
            let partition = &missing.partition;
            let topic_id = known.topic(partition).map(|topic| topic.id);
            let mut deleted = locations.get(partition).into_iter().flatten();
            let deleted = deleted.find(|(one, dir)| {
                dir.kind == DirKind::Deleted && one.topic_ids.get(&dir.path).copied() == topic_id
            });
            if let Some((directory, dir)) = deleted {
                let what = "the metadata log assigns this partition here, and it has no other folder";
                self.push(directory, Finding::damage(&*dir.path, what, Remedy::Manual(RENAME)));
                continue;
            }
            let is_replicated = situation_of(partition, DirKind::Current, Some(known)).is_replicated();
            let elsewhere = if is_replicated {
                let others: Vec<String> = missing.others.iter().map(i32::to_string).collect();
                format!("broker {} has a replica", others.join(", "))
            } else {
                "no other broker has its records".to_owned()
            };
            let path = one.path().join(partition.to_string());
            let was_made = one.has_had(&missing);
            if !was_made && !one.lists(partition) && !one.emptied.contains(&path) {
                let what = if one.info.state() == State::Clean { NOT_CREATED } else { NOT_LISTED };
                self.push(
                    one,
                    Finding::damage(path, what, Remedy::FixedAtStartup).with_severity(Severity::Note),
                );
                continue;
            }
            let state = if one.emptied.contains(&path) {
                "has no segment"
            } else {
                "is in none of the given directories"
            };
            let what =
                format!("the metadata log assigns the partition here, but its folder {state}: {elsewhere}");
            let severity = if was_made { Severity::Damage } else { Severity::Note };
            // Somebody may have moved the folder to a disk that is not named, and empty batches would hide a tier's records.
            let broker = one.node_id().and_then(|id| known.brokers.get(&id));
            let has_all_disks = broker.is_some_and(|it| it.directories.iter().all(|id| claimed.contains(id)));
            let is_local = known.topic(partition).is_some_and(|topic| !topic.is_tiered);
            let remedy = if is_replicated {
                Remedy::Manual(COPY)
            } else if was_made && has_all_disks && is_local {
                Remedy::CreateFolder
            } else {
                Remedy::Manual(LOST)
            };
            self.push(one, Finding::damage(path, what, remedy).with_severity(severity));
        }
    }

    /// Reports partitions assigned to a directory of this node that was not given. The user may simply have omitted it.
    fn absent_directories(&mut self) {
        const ADVICE: &str = "name all directories of the node; if one is missing or empty, mount its disk";
        let (Some(known), Some(first)) = (self.known, self.node.members.first()) else { return };
        let Some(node_id) = first.node_id() else { return };
        let claimed = self.node.claimed();
        let locations = self.node.locations();
        let mut absent: BTreeMap<Uuid, Vec<TopicPartition>> = BTreeMap::new();
        for (topic, number, registered) in known.partitions() {
            let directory = registered.directory_on(node_id).filter(|id| !claimed.contains(id));
            let (Some(directory), Ok(topic)) = (directory, TopicName::new(topic)) else { continue };
            let partition = TopicPartition::new(topic, number);
            let mut folders = locations.get(&partition).into_iter().flatten();
            if folders.all(|(_, dir)| dir.kind == DirKind::Stray) {
                absent.entry(directory).or_default().push(partition);
            }
        }
        for (directory, partitions) in absent {
            let what = format!(
                "the node's log directory with directory.id {directory} is not among the given ones: partition {} \
                cannot be checked",
                abbreviated_to(1, partitions.iter())
            );
            let finding = Finding::damage(first.path(), what, Remedy::Manual(ADVICE));
            self.push(first, finding.with_severity(Severity::Note));
        }
    }

    /// A node that has run has a metadata log in one of its directories.
    fn metadata(&mut self) {
        const ADVICE: &str = "name the directory that has it too";
        for one in &self.node.members {
            let has_run = one.info.meta.is_some() && one.current().next().is_some();
            let uses_zookeeper = one.info.meta.as_ref().is_some_and(MetaProperties::is_from_zookeeper);
            if self.node.has_metadata || uses_zookeeper || !has_run {
                continue;
            }
            let what = "the given directories have no metadata log: missing and misplaced partitions cannot be found";
            let path = one.path().join(format!("{METADATA_TOPIC}-0"));
            let finding = if one.lacks_checkpoints && !one.has_lock_file {
                Finding::damage(path, what, Remedy::Manual(COPY_AGAIN))
            } else {
                Finding::damage(path, what, Remedy::Manual(ADVICE)).with_severity(Severity::Note)
            };
            self.push(one, finding);
        }
    }

    /// Reports the partitions that a copy of a standalone node lacks, if no `meta.properties` says which are its own.
    fn copied_folders(&mut self) {
        let (Some(known), [one]) = (self.known, self.node.members.as_slice()) else { return };
        let has_one_directory = known.brokers.values().all(|broker| broker.directories.len() == 1);
        if one.info.state() != State::Copy || !known.is_standalone() || !has_one_directory {
            return;
        }
        let copied: BTreeSet<String> = one.current().map(|dir| dir.partition.to_string()).collect_set();
        let all = known.partitions().map(|(topic, number, _)| format!("{topic}-{number}"));
        for name in all.filter(|name| !copied.contains(name)) {
            let what = "the metadata log has this partition, but its folder is missing";
            self.push(one, Finding::damage(one.path().join(name), what, Remedy::Manual(COPY_AGAIN)));
        }
    }
}

/// An assigned partition without a current log.
struct Missing {
    partition: TopicPartition,
    others: Vec<i32>,
    has_changed: bool,
}
