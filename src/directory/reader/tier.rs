//! The tier of a directory. A broker's directory names it in a file, and a bucket may have one beside its backup.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use klamm_bucket::{PartitionKey, ReadDisk, RemoteLog, ReplicaLog, Tier, TierManifest};
use klamm_log_reader::backup::Backup;
use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_metadata::{ConfigResourceType, Image, MetadataRecord};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::messages::remove_topic_record::RemoveTopicRecord;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_storage::StorageError;
use klamm_storage::source::PartitionFiles;
use klamm_storage::tier_file::read_tier_url;
use klamm_types::{LeaderEpoch, Offset, TopicName, TopicPartition};
use parking_lot::Mutex;

use super::both_tiers::BothTiers;
use super::{Directory, Finding, Severity};

/// The tier that a broker's directory names.
#[derive(Debug, Default)]
pub(super) struct NamedTier {
    tier: OnceLock<Option<Arc<Tier>>>,
    /// The first error. No request follows it.
    failure: OnceLock<String>,
    logs: Mutex<BTreeMap<TopicPartition, Arc<BothTiers>>>,
}

/// The tier in a bucket that is read.
#[derive(Debug)]
pub(super) struct BucketTier {
    reader: DirectoryReader,
    pub(super) cluster_id: String,
    logs: BTreeMap<TopicPartition, RemoteLog>,
}

impl BucketTier {
    pub(super) fn open(dir: &Path) -> anyhow::Result<Option<Self>> {
        let Some((path, cluster_id, logs)) = klamm_bucket::tier_in(dir)? else { return Ok(None) };
        let logs = logs.into_iter().map(|log| (log.key().partition.clone(), log)).collect();
        Ok(Some(Self { reader: DirectoryReader::open(ReadDisk::new(), &path)?, cluster_id, logs }))
    }

    /// Each topic, with the partition whose manifest describes it last.
    fn topics(&self) -> BTreeMap<&TopicName, &RemoteLog> {
        let mut logs: Vec<&RemoteLog> = self.logs.values().collect();
        logs.sort_by_key(|log| log.manifest().metadata_offset);
        logs.into_iter().map(|log| (&log.key().partition.topic, log)).collect()
    }

    /// Adds its topics to the metadata of a backup, in place of those with their names.
    pub(super) fn add_to(&self, image: &Image) -> anyhow::Result<Image> {
        let mut builder = image.builder();
        for (name, log) in self.topics() {
            if let Some(topic) = image.topic(name.as_str()) {
                builder.apply(RemoveTopicRecord { topic_id: topic.id, ..Default::default() }.into())?;
            }
            for record in self.records_of(name, log) {
                builder.apply(record)?;
            }
        }
        Ok(builder.finish(image.end_offset(), LeaderEpoch(0)))
    }

    fn records_of(&self, name: &TopicName, log: &RemoteLog) -> Vec<MetadataRecord> {
        let (topic_id, topic) = (log.key().topic_id, &log.manifest().topic);
        let mut records =
            vec![TopicRecord { name: name.as_str().into(), topic_id, ..Default::default() }.into()];
        for partition_id in (0..).take(topic.partitions) {
            let own = self.logs.get(&TopicPartition::new(name.clone(), partition_id));
            let leader_epoch = own.map_or(0, |log| log.manifest().leader_epoch);
            let (replicas, isr) = (vec![1], vec![1]);
            records.push(
                PartitionRecord {
                    partition_id,
                    topic_id,
                    replicas,
                    isr,
                    leader: 1,
                    leader_epoch,
                    ..Default::default()
                }
                .into(),
            );
        }
        records.extend(topic.settings.iter().map(|(key, value)| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ConfigResourceType::Topic.id(),
                resource_name: name.as_str().into(),
                name: key.as_str().into(),
                value: Some(value.as_str().into()),
                ..Default::default()
            })
        }));
        records
    }
}

impl Directory {
    /// The manifest of a partition in the tier of the bucket that is read.
    pub fn tier_manifest(&self, partition: &TopicPartition) -> Option<&TierManifest> {
        Some(self.bucket_tier.as_ref()?.logs.get(partition)?.manifest())
    }

    /// The cluster whose tier is in the bucket that is read, and the topics there.
    pub fn tier_topics(&self) -> Option<(&str, Vec<TopicName>)> {
        let tier = self.bucket_tier.as_ref()?;
        Some((&tier.cluster_id, tier.topics().into_keys().cloned().collect()))
    }

    /// The log of a partition in the tier of the bucket that is read, unless a backup there has more of it.
    pub(super) fn log_in_bucket(&self, partition: &TopicPartition) -> anyhow::Result<Option<LogReader>> {
        let own = self.reader.log(partition)?;
        let Some(tier) = self.bucket_tier.as_ref().filter(|tier| tier.reader.path() != self.path()) else {
            return Ok(own);
        };
        let Some(remote) = tier.logs.get(partition) else { return Ok(own) };
        if let Some(own) = own
            && self.continues(&own, remote)?
        {
            return Ok(Some(own));
        }
        Ok(tier.reader.log(partition)?)
    }

    /// Whether the backup's `copy` has more of the same log than the tier.
    fn continues(&self, copy: &LogReader, remote: &RemoteLog) -> anyhow::Result<bool> {
        let (key, manifest) = (remote.key(), remote.manifest());
        if copy.topic_id()? != Some(key.topic_id)
            || copy.log_end_offset()?.0 <= manifest.end_offset
            || first_difference(manifest, copy)?.is_some()
        {
            return Ok(false);
        }
        // A restore may have set the topic back under the same ID, and no run has compared the copy with it since.
        let backup = if key.created_at == 0 { None } else { Backup::open(ReadDisk::new(), self.path())? };
        Ok(backup.is_none_or(|it| !it.catalog.tiered_topics.contains_key(key.partition.topic.as_str())))
    }

    /// `None` unless the directory names one. Fails if its settings are wrong.
    pub fn named_tier(&self) -> anyhow::Result<Option<Arc<Tier>>> {
        if let Some(tier) = self.named_tier.tier.get() {
            return Ok(tier.clone());
        }
        let url = read_tier_url(&*ReadDisk::new(), self.path())?;
        let open = |url: String| {
            Tier::open(Path::new(&url), None).map_err(|error| anyhow::anyhow!("{url}: {error}"))
        };
        let tier = url.map(open).transpose()?;
        Ok(self.named_tier.tier.get_or_init(|| tier).clone())
    }

    /// `None` if the metadata does not have the topic.
    pub fn tier_key(&self, partition: &TopicPartition) -> Option<PartitionKey> {
        let topic = self.image.as_ref()?.topic(partition.topic.as_str())?;
        Some(PartitionKey::new(partition, topic.id, topic.created_at()))
    }

    /// Adds the records in the tier to a `local` log, if they can be reached.
    pub(super) fn with_remote_part(&self, partition: &TopicPartition, local: LogReader) -> LogReader {
        let both = || {
            let Some((tier, key)) = self.named_tier()?.zip(self.tier_key(partition)) else { return Ok(None) };
            let files = PartitionFiles::new(ReadDisk::new(), local.dir());
            let new = Arc::new(BothTiers::new(files, tier, key, local.remote_offsets()?.start));
            let source = Arc::clone(self.named_tier.logs.lock().entry(partition.clone()).or_insert(new));
            let start = source.remote_start()?;
            anyhow::Ok(Some(local.clone().with_source(source).starting_at(start)))
        };
        if self.named_tier.failure.get().is_some() && !self.named_tier.logs.lock().contains_key(partition) {
            return local;
        }
        both()
            .unwrap_or_else(|error| {
                self.named_tier.logs.lock().remove(partition);
                self.named_tier.failure.get_or_init(|| format!("{error:#}"));
                None
            })
            .unwrap_or(local)
    }

    /// For a read that needs `offsets`, which are in a tier that it cannot reach; `None` if there are none.
    pub(super) fn unreachable(&self, offsets: &Range<Offset>) -> Option<Finding> {
        let end = offsets.end;
        let text = match self.named_tier.failure.get() {
            Some(why) => format!(
                "offsets {} to {} are only in the tier, which cannot be read: {why}",
                offsets.start,
                end + -1
            ),
            None => format!(
                "records before offset {end} are in remote storage, which klamm does not read: use a broker, with -b"
            ),
        };
        (!offsets.is_empty()).then(|| Finding::new(Severity::Failure, text))
    }
}

/// The first offset at which a tier is known to have other records than the files of `log`.
pub fn first_difference(manifest: &TierManifest, log: &LogReader) -> Result<Option<Offset>, StorageError> {
    let (only_remote, end) = (log.remote_offsets()?, log.log_end_offset()?);
    manifest.first_difference(&LocalFiles { log, only_remote, end, epochs: log.leader_epochs()? })
}

struct LocalFiles<'a> {
    log: &'a LogReader,
    only_remote: Range<Offset>,
    end: Offset,
    epochs: Vec<(LeaderEpoch, Offset)>,
}

impl ReplicaLog for LocalFiles<'_> {
    fn offsets(&self) -> Range<Offset> {
        self.only_remote.start..self.end
    }

    fn local_start(&self) -> Offset {
        self.only_remote.end
    }

    fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        &self.epochs
    }

    fn has_other_batch(&self, end: Offset, crc: u32) -> Result<bool, StorageError> {
        Ok(self.log.crc_at(end + -1)?.is_some_and(|local| local != crc))
    }
}
