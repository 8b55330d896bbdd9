//! Reads a log directory in place of a cluster (`-d`). It takes no lock and writes nothing, so it is safe next to a
//! running broker.
//!
//! Cluster metadata comes from the metadata log, and offsets and sizes from the partitions' files. Only a broker's
//! first log directory has the metadata log; without it, the names of the partition directories are used. In a
//! quorum of several nodes, the last records of the metadata log may be uncommitted.
//!
//! Damage and absent partitions are added to the [`Findings`] as they are found.

mod both_tiers;
mod checks;
mod chosen;
mod copying;
mod joined;
mod lag;
mod log_dirs;
mod looks;
mod metadata;
mod prefix;
mod records;
mod replicas;
mod salvage;
mod skipped;
mod stream;
mod tier;

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::Context;
pub(crate) use checks::AbsenceReason;
pub use checks::{check_log_directory, has_segments, reject_partition_directory, require_log_directory};
pub(crate) use copying::CopiedTopic;
pub use copying::CopyOptions;
use klamm_bucket::Location;
use klamm_client::admin::{
    EARLIEST, FoundOffset, LATEST, LogDir, MAX_TIMESTAMP, QuotaEntity, Quotas, ReplicaSize,
};
use klamm_config::{BrokerConfig, Tiering};
use klamm_log_reader::{CleanupPolicy, DirectoryReader, LogReader, PartitionFacts, Situation};
use klamm_metadata::{ConfigResource, Image, PartitionRegistration};
use klamm_storage::backup::Marker;
use klamm_storage::checkpoint::{HIGH_WATERMARK_FILE, MetaProperties};
use klamm_storage::{Damage, DamageKind, DirKind, PartitionDir, StorageError};
use klamm_types::{
    BrokerId, Collect as _, LeaderEpoch, METADATA_TOPIC, Offset, Order as _, TRANSACTION_STATE_TOPIC,
    TopicName, TopicPartition, Uuid,
};
pub use lag::unread;
pub use metadata::read_image;
pub(crate) use prefix::has_skipped;
pub use prefix::{TieredLog, TieredTopic};
pub use records::{PartitionReader, added_readers, note_whole_topics};
pub use salvage::{BadPaths, is_log_path};
pub use stream::copy_of_stream;
pub use tier::first_difference;

use crate::findings::{Finding, Findings, Severity, in_one_line};
use crate::topics::{PartitionView, TopicView};

#[derive(Debug)]
pub struct Directory {
    /// It may list several log directories of a node.
    named: Location,
    /// The one with the metadata log, or else the first.
    location: Location,
    reader: DirectoryReader,
    further: Vec<DirectoryReader>,
    directory_ids: Vec<Uuid>,
    /// Set for a backup or a restore, which do without the files that are damaged.
    copy: Option<CopyOptions>,
    pub(crate) findings: Findings,
    meta: Option<MetaProperties>,
    partition_dirs: Vec<PartitionDir>,
    image: Option<Image>,
    is_metadata_damaged: bool,
    /// Whether the dynamic broker configuration makes `compact` the default cleanup policy.
    compacts_by_default: OnceLock<bool>,
    /// The topic defaults that a copy takes, where they are not Kafka's.
    pub(crate) inherited_settings: OnceLock<BTreeMap<String, String>>,
    high_watermarks: BTreeMap<TopicPartition, Offset>,
    /// If set, only these logs are read.
    salvage: Option<salvage::Salvage>,
    named_tier: tier::NamedTier,
    prefix_tier: Option<prefix::PrefixTier>,
    looks: looks::Looks,
}

impl Directory {
    /// Fails if `location` is not a log directory.
    pub fn open(location: &Location, findings: &Findings) -> anyhow::Result<Self> {
        let (directory, damage) = Self::load(location, findings)?;
        if let Some(damage) = damage {
            findings.add(Finding::of(&damage).about("the cluster's metadata is incomplete"));
        }
        if let Some(error) = location.backup_damage() {
            findings.add(Finding::new(Severity::Damage, error.to_string()).about("only the tier is read"));
        }
        if let Some(Err(error)) = location.tier().map(|tier| &tier.owner) {
            findings.add(
                Finding::new(Severity::Warning, error.to_string()).about("the tier's cluster is unknown"),
            );
        }
        Ok(directory)
    }

    /// Like [`Self::open`], with the files as they are now.
    pub fn reopen(&self) -> anyhow::Result<Self> {
        match self.copy {
            Some(options) => Self::open_for_copy(&self.named, &self.findings, options),
            None => Self::open(&self.named, &self.findings),
        }
    }

    /// Leaves out a tier in the same prefix.
    pub fn without_tier(&self) -> anyhow::Result<Self> {
        Ok(Self::load_files(&self.named, &self.findings, None)?.0)
    }

    /// A directory of which nothing is known yet.
    fn blank(location: &Location, findings: &Findings) -> anyhow::Result<Self> {
        let mut further = log_dirs::readers_of(location)?;
        let reader = further.remove(0);
        Ok(Self {
            named: location.clone(),
            location: location.at(reader.path()),
            reader,
            further,
            directory_ids: Vec::new(),
            copy: None,
            findings: findings.clone(),
            meta: None,
            partition_dirs: Vec::new(),
            image: None,
            is_metadata_damaged: false,
            inherited_settings: OnceLock::new(),
            compacts_by_default: OnceLock::new(),
            high_watermarks: BTreeMap::new(),
            salvage: None,
            named_tier: tier::NamedTier::default(),
            prefix_tier: None,
            looks: looks::Looks::default(),
        })
    }

    /// Also returns the damage to the metadata log.
    fn load(location: &Location, findings: &Findings) -> anyhow::Result<(Self, Option<Damage>)> {
        let (mut directory, damage) = Self::load_files(location, findings, None)?;
        if let Some(tier) = prefix::PrefixTier::open(location)? {
            directory.image = Some(tier.add_to(&directory.image.take().unwrap_or_default())?);
            directory.prefix_tier = Some(tier);
        }
        Ok((directory, damage))
    }

    fn load_files(
        location: &Location,
        findings: &Findings,
        copy: Option<CopyOptions>,
    ) -> anyhow::Result<(Self, Option<Damage>)> {
        let disk = location.disk();
        check_log_directory(location)?;
        let mut directory = Self::blank(location, findings)?;
        directory.copy = copy;
        directory.load_own_files()?;
        if copy.is_some() {
            directory
                .further
                .iter_mut()
                .chain([&mut directory.reader])
                .for_each(DirectoryReader::ignore_malformed_checkpoints);
        }
        directory.partition_dirs = directory.list_partition_dirs()?;
        let metadata_log = TopicName::new(METADATA_TOPIC).map(|topic| TopicPartition::new(topic, 0))?;
        let Some(log) = directory.reader.log(&metadata_log, Situation::UNKNOWN)? else {
            return Ok((directory, None));
        };
        let damage = match read_image(&*disk, &log) {
            Ok(image) => {
                let is_blank = image.topics().iter().next().is_none();
                directory.image = Some(image);
                // A partition directory is created only after its topic's record is on disk.
                if is_blank
                    && directory.current_partition_dirs().next().is_some()
                    && log.segments()?.is_empty()
                {
                    let nothing = Offset::ZERO..Offset::ZERO;
                    Some(Damage::new(DamageKind::Missing, log.dir(), nothing, "no segment files"))
                } else {
                    log.damage_at_end()?
                }
            }
            // The partitions can still be found by their directories.
            Err(error) => match error.downcast_ref() {
                Some(StorageError::Damaged(damage)) => Some((**damage).clone()),
                _ if copy.is_some()
                    && !error.chain().any(<dyn Error>::is::<io::Error>)
                    && !directory.is_in_use()? =>
                {
                    Some(Damage::new(
                        DamageKind::Corrupt,
                        log.dir(),
                        Offset::ZERO..Offset::ZERO,
                        in_one_line(&error),
                    ))
                }
                _ => return Err(error),
            },
        };
        directory.is_metadata_damaged = damage.is_some();
        Ok((directory, damage))
    }

    pub fn report(&self, mut finding: Finding) {
        if self.copy.is_some_and(|copy| copy.is_partial) {
            finding.severity = finding.severity.min(Severity::Damage);
        }
        self.findings.add(finding);
    }

    /// Whether only some files or logs are read, which need not be in a log directory.
    pub fn is_salvage(&self) -> bool {
        self.salvage.is_some()
    }

    pub fn location(&self) -> &Location {
        &self.location
    }

    pub fn path(&self) -> &Path {
        self.reader.path()
    }

    /// The node id in `meta.properties`.
    pub fn node(&self) -> Option<BrokerId> {
        self.meta.as_ref()?.node_id.map(BrokerId)
    }

    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.meta.as_ref()?.cluster_id.clone()
    }

    pub(crate) fn is_in_use(&self) -> Result<bool, StorageError> {
        self.reader.is_in_use()
    }

    pub(crate) fn uses_zookeeper(&self) -> bool {
        self.image.is_none()
            && !self.is_metadata_damaged
            && self.meta.as_ref().is_some_and(MetaProperties::is_from_zookeeper)
    }

    /// `None` if the directory has no metadata log.
    pub fn image(&self) -> Option<&Image> {
        self.image.as_ref()
    }

    fn open_log(
        &self,
        partition: &TopicPartition,
        follows_recovery: bool,
        open: impl Fn(&DirectoryReader, &TopicPartition, Situation) -> Result<Option<LogReader>, StorageError>,
    ) -> anyhow::Result<Option<LogReader>> {
        if let Some(salvage) = &self.salvage {
            return Ok(salvage.log(partition).cloned());
        }
        self.tier_warnings(&partition.topic)
            .into_iter()
            .for_each(|it| self.report(Finding::new(Severity::Warning, it)));
        if let Some(topic) = self.tiered_topic(&partition.topic) {
            let found = self.tiered_log(topic, partition.partition)?;
            found.findings().for_each(|finding| self.report(finding.clone()));
            return Ok(found.log);
        }
        let open = |facts| {
            open(
                self.reader_of(partition),
                partition,
                Situation::of(&partition.topic, DirKind::Current, facts),
            )
        };
        let is_metadata_log = partition.topic.as_str() == METADATA_TOPIC;
        let facts = self.facts(partition);
        let Some(mut log) = open(facts)? else { return Ok(None) };
        // A snapshot stands for the first records of the metadata log.
        if is_metadata_log || (!log.situation().is_tiered() && self.has_moved_to_tier(partition, &log)?) {
            let Some(tiered) = open(PartitionFacts { tiering: Tiering::On, ..facts })? else {
                return Ok(None);
            };
            log = tiered;
        }
        log = log.in_place(self.place_of(partition));
        if follows_recovery {
            log = self.as_recovered(partition, &log)?;
        }
        if log.situation().is_tiered() && !is_metadata_log {
            log = self.with_remote_part(partition, log);
        }
        Ok(Some(log))
    }

    /// That of the partition's current log, according to the metadata log.
    pub fn situation(&self, partition: &TopicPartition) -> Situation {
        Situation::of(&partition.topic, DirKind::Current, self.facts(partition))
    }

    fn facts(&self, partition: &TopicPartition) -> PartitionFacts {
        let policy = self.cleanup_policy(&partition.topic);
        let Some(image) = &self.image else { return PartitionFacts { policy, ..PartitionFacts::UNKNOWN } };
        PartitionFacts {
            assignment: self
                .registration(partition)
                .map(PartitionRegistration::assignment)
                .unwrap_or_default(),
            policy,
            tiering: if image.is_tiered(partition.topic.as_str()) { Tiering::On } else { Tiering::Off },
            has_only_own_gaps: self.meta.is_some() && image.brokers().len() == 1,
        }
    }

    pub fn cleanup_policy(&self, topic: &TopicName) -> CleanupPolicy {
        let is_compacted = self.image.as_ref().map(|image| {
            let broker =
                || crate::topic_defaults::broker_config(&*self.location.disk(), self.path(), image, None);
            let by_default =
                || *self.compacts_by_default.get_or_init(|| broker().topic_defaults.cleanup_policy.compact);
            crate::topic_defaults::is_compacted(image, topic.as_str(), by_default)
        });
        match is_compacted {
            _ if topic.is_internal() => CleanupPolicy::Compact,
            Some(true) => CleanupPolicy::Compact,
            // A complete log directory has the cleaner's checkpoint; a copy of some partition directories gives no
            // indication.
            None if self.meta.is_none() => CleanupPolicy::Unknown,
            _ => CleanupPolicy::Delete,
        }
    }

    /// Warns about partitions whose older records are in a tier that cannot be read, for commands that print no records.
    pub fn warn_of_remote<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> anyhow::Result<()> {
        let may_be_tiered =
            |it: &&TopicPartition| self.image.as_ref().is_none_or(|image| image.is_tiered(it.topic.as_str()));
        for partition in partitions.into_iter().filter(may_be_tiered) {
            let Some(log) = self.log(partition)? else { continue };
            if let Some(mut finding) = self.unreachable(&log.remote_offsets()?) {
                finding.severity = Severity::Warning;
                self.report(finding.about(&partition.to_string()));
            }
        }
        Ok(())
    }

    /// The offset at which reading stops: the log end offset, or for a replicated partition the checkpointed high
    /// watermark.
    pub fn end_offset(&self, partition: &TopicPartition, log: &LogReader) -> anyhow::Result<Offset> {
        let end = log.log_end_offset()?;
        if !self.ends_at_high_watermark(partition) {
            return Ok(end);
        }
        let high_watermark = self.high_watermarks.get(partition).copied().unwrap_or(Offset::ZERO);
        Ok(high_watermark.min(end).max(log.log_start_offset()?))
    }

    /// Like [`Directory::end_offset`], but rereads the checkpoint, for readers that follow the log.
    pub fn current_end_offset(&self, partition: &TopicPartition, log: &LogReader) -> anyhow::Result<Offset> {
        if !self.ends_at_high_watermark(partition) {
            return Ok(log.poll_end_offset()?);
        }
        let high_watermark = self.reader_of(partition).checkpoint_entry(HIGH_WATERMARK_FILE, partition)?;
        Ok(high_watermark
            .unwrap_or_default()
            .min(log.poll_end_offset()?)
            .max(log.current().log_start_offset()?))
    }

    /// See [`klamm_client::overtaking`]. Zero if the partition is not here.
    pub fn cleanable_end(&self, partition: &TopicPartition) -> anyhow::Result<Offset> {
        let Some(log) = self.current_log(partition)? else { return Ok(Offset::ZERO) };
        let mut end = log.cleanable_end()?;
        // The cleaner stops at an open transaction. If damage hides those, it may have got further.
        if self.may_have_open_transactions()
            && let Ok(stable) = log.last_stable_offset(log.log_end_offset()?)
        {
            end = end.min(stable);
        }
        // A running replica's cleaner goes by a high watermark that is ahead of its checkpoint.
        if log.is_in_use()? { Ok(end) } else { Ok(end.min(self.current_end_offset(partition, &log)?)) }
    }

    /// The first offset of the oldest transaction that is open at `end`, or else `end`.
    pub fn last_stable_offset(&self, partition: &TopicPartition, end: Offset) -> anyhow::Result<Offset> {
        if !self.may_have_open_transactions() {
            return Ok(end);
        }
        Ok(self.log(partition)?.map_or(Ok(end), |log| log.last_stable_offset(end))?)
    }

    fn may_have_open_transactions(&self) -> bool {
        let never_had_transactions = !self.is_metadata_damaged
            && self.image.as_ref().is_some_and(|image| image.topic(TRANSACTION_STATE_TOPIC).is_none())
            // A backup has the transactions of its source, without their coordinator.
            && !Marker::exists(&*self.location.disk(), self.location.path())
            && self.prefix_tier.is_none();
        // A salvage continues after an open transaction.
        !never_had_transactions && self.salvage.is_none()
    }

    /// Whether it is a replica, whose last records may be uncommitted and are left out.
    pub(crate) fn ends_at_high_watermark(&self, partition: &TopicPartition) -> bool {
        !self.copy.is_some_and(|copy| copy.reads_to_log_end) && self.situation(partition).is_replicated()
    }

    pub(crate) fn registration(&self, partition: &TopicPartition) -> Option<&PartitionRegistration> {
        self.image.as_ref()?.partition(partition.topic.as_str(), partition.partition)
    }

    /// All topics, sorted by name.
    pub fn topics(&self) -> anyhow::Result<Vec<TopicView>> {
        self.report_unlisted_topics()?;
        match &self.image {
            Some(image) => Ok(self.topics_from_image(image)),
            None => self.topics_from_partition_dirs(),
        }
    }

    fn topics_from_image(&self, image: &Image) -> Vec<TopicView> {
        let topics = image.topics().iter().map(|topic| TopicView {
            topic: topic.name.to_string(),
            id: Some(topic.id.to_string()),
            internal: topic.name.is_internal(),
            partitions: topic
                .partitions
                .iter()
                .map(|(&partition, registered)| PartitionView {
                    partition,
                    leader: (registered.leader >= 0).then_some(registered.leader),
                    leader_epoch: Some(registered.leader_epoch),
                    replicas: registered.replicas.clone(),
                    isr: registered.isr.clone(),
                    elr: registered.eligible_leader_replicas.clone(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        });
        let mut topics: Vec<TopicView> = topics.collect();
        topics.order_by(|a, b| a.topic.cmp(&b.topic));
        topics
    }

    /// Without the metadata log, this node is the only known replica.
    fn topics_from_partition_dirs(&self) -> anyhow::Result<Vec<TopicView>> {
        let mut topics: Vec<TopicView> = Vec::new();
        let node: Vec<i32> = self.node().map(|node| node.0).into_iter().collect();
        for partition_dir in self.current_partition_dirs() {
            let name = &partition_dir.partition.topic;
            if topics.last().is_none_or(|last| last.topic != name.as_str()) {
                let id = self.log(&partition_dir.partition)?.map(|log| log.topic_id()).transpose()?.flatten();
                topics.push(TopicView {
                    topic: name.to_string(),
                    id: id.map(|id| id.to_string()),
                    internal: name.is_internal(),
                    ..Default::default()
                });
            }
            if let Some(topic) = topics.last_mut() {
                topic.partitions.push(PartitionView {
                    partition: partition_dir.partition.partition,
                    replicas: node.clone(),
                    ..Default::default()
                });
            }
        }
        Ok(topics)
    }

    fn current_partition_dirs(&self) -> impl Iterator<Item = &PartitionDir> {
        let current =
            self.partition_dirs.iter().filter(|partition_dir| partition_dir.kind == DirKind::Current);
        current.filter(|partition_dir| partition_dir.partition.topic.as_str() != METADATA_TOPIC)
    }

    /// Adds configurations, and the offsets and sizes of the local partitions. Returns the errors of partitions that
    /// could not be read.
    pub fn complete(&self, topics: &mut [TopicView]) -> Vec<anyhow::Error> {
        let mut errors = Vec::new();
        for topic in topics {
            let Ok(name) = TopicName::new(&topic.topic) else { continue };
            if let Some(image) = &self.image {
                let overrides = image.configs(&ConfigResource::topic(&topic.topic));
                topic.min_insync_replicas = self.min_insync_replicas(&topic.topic);
                topic.configs =
                    overrides.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect_map();
            }
            for view in &mut topic.partitions {
                let partition = TopicPartition::new(name.clone(), view.partition);
                if let Err(error) = self.complete_partition(&partition, view) {
                    errors.push(error.context(partition.to_string()));
                }
            }
        }
        errors
    }

    fn complete_partition(&self, partition: &TopicPartition, view: &mut PartitionView) -> anyhow::Result<()> {
        let Some(log) = self.log(partition)? else { return Ok(()) };
        self.warn_of_remote([partition])?;
        view.start_offset = Some(self.start_offset(&log)?.0);
        view.end_offset = Some(self.end_offset(partition, &log)?.0);
        view.size_bytes = Some(i64::try_from(log.size_bytes()?)?);
        Ok(())
    }

    /// `None` if the topic does not exist.
    pub fn partitions_of(&self, topic: &str) -> Option<Vec<i32>> {
        if let Some(salvage) = &self.salvage {
            return salvage.partitions_of(topic);
        }
        if topic == METADATA_TOPIC {
            return self
                .partition_dirs
                .iter()
                .any(|it| it.partition.topic.as_str() == topic)
                .then(|| vec![0]);
        }
        if let Some(known) = self.image.as_ref().and_then(|image| image.topic(topic)) {
            return Some(known.partitions.keys().copied().collect::<Vec<_>>()).filter(|all| !all.is_empty());
        }
        let partition_dirs = self
            .current_partition_dirs()
            .filter(|partition_dir| partition_dir.partition.topic.as_str() == topic);
        let here: Vec<i32> = partition_dirs.map(|partition_dir| partition_dir.partition.partition).collect();
        if self.image.is_none() {
            self.report_partitions_unknown(topic, &here);
        } else if !here.is_empty() {
            // A failed check must not suppress the result.
            let _ = self.report_unlisted_topics();
        }
        (!here.is_empty() && (self.image.is_none() || self.is_metadata_damaged)).then_some(here)
    }

    /// The offset of [`Self::offset_at`], which for either end of a log takes no read of a batch.
    pub fn position_at(&self, partition: &TopicPartition, timestamp: i64) -> anyhow::Result<Option<Offset>> {
        Ok(match (self.log(partition)?, timestamp) {
            (Some(log), EARLIEST) => Some(self.start_offset(&log)?),
            (Some(log), LATEST) => Some(self.end_offset(partition, &log)?),
            _ => self.offset_at(partition, timestamp)?.offset,
        })
    }

    /// The offset of the first data record at or after a timestamp, or for one of ListOffsets' special timestamps. Fails if
    /// the partition is not in this directory.
    pub fn offset_at(&self, partition: &TopicPartition, timestamp: i64) -> anyhow::Result<FoundOffset> {
        let log = self.log(partition)?;
        if log.is_none() && self.is_not_created_yet(partition) {
            self.report(self.absence(partition));
            let offset = [EARLIEST, LATEST].contains(&timestamp).then_some(Offset::ZERO);
            return Ok(FoundOffset { offset, timestamp_ms: None, leader_epoch: None });
        }
        let log = log.with_context(|| self.absence(partition))?;
        // The checkpoint is optional, and a running broker writes a new epoch to it only at its first flush.
        let epochs = log.leader_epochs().unwrap_or_default();
        let end = self.end_offset(partition, &log)?;
        let known = |offset: Offset, epoch: Option<LeaderEpoch>, timestamp_ms: Option<i64>| FoundOffset {
            offset: Some(offset),
            timestamp_ms,
            leader_epoch: epoch,
        };
        let found = match timestamp {
            EARLIEST => {
                let start = self.start_offset(&log)?;
                let listed = epochs.iter().rev().find(|(_, from)| *from <= start).map(|(epoch, _)| *epoch);
                return Ok(known(start, log.epoch_at(start)?.or(listed), None));
            }
            LATEST => {
                let listed = epochs.last().map(|(epoch, _)| *epoch);
                return Ok(known(end, listed.max(log.epoch_at(end + (-1))?), None));
            }
            MAX_TIMESTAMP => log.max_timestamp()?,
            time => log.first_record_at(time)?,
        };
        let found = found.filter(|found| found.offset < end);
        // Records that are missing just before this one may have been the correct result.
        let result = found.map_or(end, |found| found.offset);
        let is_before = |damage: &&Damage| (damage.offsets.start..=damage.offsets.end).contains(&result);
        let remote = log.remote_offsets()?;
        if let Some(finding) = self.unreachable(&remote).filter(|_| result <= remote.end) {
            self.report(finding.about(&partition.to_string()));
        }
        let mut damage = log.damage_around(result)?;
        if self.salvage.is_some() && result > log.log_start_offset()? {
            // The lookup has skipped corrupt batches too.
            damage.retain(|damage| damage.offsets.end != result);
            log.cursor(result.previous()).read_intact(1, result, |found| damage.push(found))?;
        }
        damage.retain(|damage| !self.is_left_out(partition, damage));
        damage.iter().filter(is_before).for_each(|damage| self.report(self.finding_of(damage)));
        Ok(match found {
            Some(found) => known(found.offset, Some(found.leader_epoch), Some(found.timestamp_ms)),
            None => FoundOffset { offset: None, timestamp_ms: None, leader_epoch: None },
        })
    }

    /// Describes the directories as DescribeLogDirs would.
    pub fn log_dirs(&self) -> anyhow::Result<Vec<LogDir>> {
        self.readers().map(|reader| self.log_dir(reader)).collect()
    }

    fn log_dir(&self, reader: &DirectoryReader) -> anyhow::Result<LogDir> {
        let space = reader.space()?;
        let mut replicas = Vec::new();
        for partition_dir in &reader.dirs()? {
            let is_future = partition_dir.kind == DirKind::Future;
            let is_metadata = partition_dir.partition.topic.as_str() == METADATA_TOPIC;
            if is_metadata || !(is_future || partition_dir.kind == DirKind::Current) {
                continue;
            }
            let log = LogReader::in_dir(self.location.disk(), &partition_dir.path);
            replicas.push(ReplicaSize {
                partition: partition_dir.partition.clone(),
                size_bytes: i64::try_from(log.size_bytes()?)?,
                offset_lag: self.future_lag(partition_dir, &log)?,
                is_future,
                tier: None,
            });
        }
        Ok(LogDir {
            broker: self.node(),
            path: absolute(reader.path()).display().to_string(),
            error: None,
            total_bytes: i64::try_from(space.total_bytes).ok(),
            usable_bytes: i64::try_from(space.usable_bytes).ok(),
            is_cordoned: false,
            replicas,
        })
    }

    /// The lag of a future replica behind the current one, if that is in this directory too.
    fn future_lag(&self, partition_dir: &PartitionDir, log: &LogReader) -> anyhow::Result<i64> {
        if partition_dir.kind != DirKind::Future {
            return Ok(0);
        }
        match self.log(&partition_dir.partition)? {
            Some(current) => Ok((current.log_end_offset()? - log.log_end_offset()?).max(0)),
            None => Ok(0),
        }
    }

    pub fn quotas(&self) -> anyhow::Result<Vec<(QuotaEntity, Quotas)>> {
        let set = self.metadata()?.client_quotas().iter();
        Ok(set.map(|(entity, quotas)| (QuotaEntity::new(entity.clone()), quotas.clone())).collect())
    }

    /// Like [`Self::image`], but a missing metadata log is an error.
    pub fn metadata(&self) -> anyhow::Result<&Image> {
        self.image.as_ref().with_context(|| self.missing_metadata_message())
    }

    fn min_insync_replicas(&self, topic: &str) -> Option<usize> {
        // Called for each topic, and its default is never among the recorded ones.
        let image = self.image.as_ref()?;
        let config = image.topic_config(&image.broker_config(&BrokerConfig::default(), None), topic);
        Some(config.min_insync_replicas.of(image.topic(topic)?.replication_factor()))
    }
}

fn absolute(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}
