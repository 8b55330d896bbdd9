//! The tier that a broker's directory names in a file.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use klamm_bucket::{PartitionKey, ReplicaLog, Tier, TierManifest};
use klamm_log_reader::LogReader;
use klamm_storage::checkpoint::LOG_START_OFFSET_FILE;
use klamm_storage::source::PartitionFiles;
use klamm_storage::tier_file::{TIER_FILE, read_tier_url};
use klamm_storage::{DamageKind, StorageError};
use klamm_types::{LeaderEpoch, Offset, TopicPartition};
use parking_lot::Mutex;

use super::both_tiers::BothTiers;
use super::{Directory, Finding, Severity};

#[derive(Debug, Default)]
pub(super) struct NamedTier {
    tier: OnceLock<Option<Arc<Tier>>>,
    /// Listed only if the metadata log or a partition is lost.
    folders: OnceLock<Vec<PartitionKey>>,
    /// The first error. No request follows it.
    failure: OnceLock<String>,
    logs: Mutex<BTreeMap<TopicPartition, Arc<BothTiers>>>,
}

impl Directory {
    /// `None` unless the directory names one. Fails if its settings are wrong.
    pub fn named_tier(&self) -> anyhow::Result<Option<Arc<Tier>>> {
        if let Some(tier) = self.named_tier.tier.get() {
            return Ok(tier.clone());
        }
        let url = read_tier_url(&*self.location.disk(), self.path())?;
        let open = |url: String| {
            Tier::open(Path::new(&url), None)
                .map_err(|error| anyhow::anyhow!("{url} (from the file {TIER_FILE}): {error}"))
        };
        let tier = url.map(open).transpose()?;
        Ok(self.named_tier.tier.get_or_init(|| tier).clone())
    }

    /// `None` if the metadata does not have the topic.
    pub fn tier_key(&self, partition: &TopicPartition) -> Option<PartitionKey> {
        let topic = self.image.as_ref()?.topic(partition.topic.as_str())?;
        Some(PartitionKey::new(partition, topic.id, topic.created_at()))
    }

    /// Whether an intact metadata log has the partition's topic, and so tells whether and where it is tiered.
    fn is_described(&self, partition: &TopicPartition) -> bool {
        self.intact_image().is_some_and(|image| image.topic(partition.topic.as_str()).is_some())
    }

    /// Empty if the directory names no tier.
    fn tier_folders(&self) -> anyhow::Result<&[PartitionKey]> {
        if let Some(folders) = self.named_tier.folders.get() {
            return Ok(folders);
        }
        let Some(tier) = self.named_tier()? else { return Ok(&[]) };
        let listed = tier.partitions()?;
        Ok(self.named_tier.folders.get_or_init(|| listed))
    }

    /// Without its topic's metadata, the folder is found by the log's topic ID.
    fn find_key(&self, partition: &TopicPartition, log: &LogReader) -> anyhow::Result<Option<PartitionKey>> {
        if self.is_described(partition) {
            return Ok(self.tier_key(partition));
        }
        let Ok(Some(id)) = log.topic_id() else { return Ok(self.tier_key(partition)) };
        let own = self.tier_folders()?.iter().filter(|key| key.partition == *partition && key.topic_id == id);
        Ok(own.max().cloned())
    }

    /// The partitions that have a folder in the tier but none here, unless the metadata log shows that they were deleted.
    pub(crate) fn partitions_only_in_tier(&self) -> anyhow::Result<Vec<TopicPartition>> {
        if let Some(why) = self.named_tier.failure.get() {
            anyhow::bail!("{why}");
        }
        let may_be_current = |key: &PartitionKey| {
            self.intact_image().is_none() || self.tier_key(&key.partition).as_ref() == Some(key)
        };
        let absent = self
            .tier_folders()?
            .iter()
            .filter(|key| may_be_current(key) && !self.has_partition_dir(&key.partition));
        Ok(absent.map(|key| key.partition.clone()).collect())
    }

    /// Whether the first segments of a log have moved to a tier, and are not lost, although no metadata says so.
    pub(super) fn has_moved_to_tier(
        &self,
        partition: &TopicPartition,
        log: &LogReader,
    ) -> anyhow::Result<bool> {
        if self.is_described(partition) {
            return Ok(false);
        }
        let lacks_start =
            || anyhow::Ok(log.damage_at_start()?.is_some_and(|it| it.kind == DamageKind::Missing));
        // The start of a tiered log is always listed, and that of another only if no segment begins there.
        let lists_earlier_start = || {
            let listed = self.reader_of(partition).checkpoint_entry(LOG_START_OFFSET_FILE, partition)?;
            anyhow::Ok(listed.zip(log.segments()?.first()).is_some_and(|(listed, first)| listed < first.base))
        };
        if matches!(self.named_tier(), Ok(None)) {
            let is_further = self.image.is_none() && self.meta.is_some() && !self.is_metadata_damaged;
            return Ok(is_further && lacks_start()? && lists_earlier_start()?);
        }
        if !lacks_start()? && !lists_earlier_start()? {
            return Ok(false);
        }
        Ok(self.named_tier.failure.get().is_some()
            || self.find_key(partition, log).map(|key| key.is_some()).unwrap_or_else(|error| {
                self.named_tier.failure.get_or_init(|| format!("{error:#}"));
                true
            }))
    }

    /// Whether `offset` is only in klamm's own tier, and that cannot be read at the moment.
    pub fn is_out_of_reach(&self, partition: &TopicPartition, offset: Offset) -> anyhow::Result<bool> {
        let remote = self.log(partition)?.map(|log| log.remote_offsets()).transpose()?;
        Ok(self.named_tier.failure.get().is_some() && remote.is_some_and(|remote| remote.contains(&offset)))
    }

    /// The log start offset, also if the first records are in klamm's own tier and that cannot be read.
    pub(super) fn start_offset(&self, log: &LogReader) -> Result<Offset, StorageError> {
        let remote = log.remote_offsets()?;
        if self.named_tier.failure.get().is_some() && !remote.is_empty() {
            Ok(remote.start)
        } else {
            log.log_start_offset()
        }
    }

    /// Adds the records in the tier to a `local` log, if they can be reached.
    pub(super) fn with_remote_part(&self, partition: &TopicPartition, local: LogReader) -> LogReader {
        let both = || {
            let Some((tier, key)) = self.named_tier()?.zip(self.find_key(partition, &local)?) else {
                return Ok(None);
            };
            let files = PartitionFiles::new(self.location.disk(), local.dir());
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
    pub(crate) fn unreachable(&self, offsets: &Range<Offset>) -> Option<Finding> {
        let end = offsets.end;
        let text = match self.named_tier.failure.get() {
            Some(why) => format!(
                "offsets {} to {} are only in the tier, which cannot be read: {why}",
                offsets.start,
                end.previous()
            ),
            None => format!(
                "records before offset {end} are in remote storage, which klamm does not read: use a broker, with -b. \
                 If klamm has uploaded them, write the address of its tier into the file {TIER_FILE} of the log directory"
            ),
        };
        (!offsets.is_empty()).then(|| Finding::new(Severity::Failure, text))
    }
}

/// The first offset at which a tier is known to have other records than the files of `log`.
pub fn first_difference(manifest: &TierManifest, log: &LogReader) -> Result<Option<Offset>, StorageError> {
    let (only_remote, end) = (log.remote_offsets()?.start..log.log_start_offset()?, log.log_end_offset()?);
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
        Ok(self.log.crc_at(end.previous())?.is_some_and(|local| local != crc))
    }
}
