//! The topics of a prefix that has a tier: which of the backup's and the tier's are the same, and which gets a name that several
//! have had. None becomes unreadable: the tier's others get names of their own, and `PREFIX/copied` is the backup alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_bucket::{BACKUP_FOLDER, Location, TIER_FOLDER, TierTopic};
use klamm_log_reader::backup::{self as lists, Backup, OmittedKind, Run};
use klamm_log_reader::{CleanupPolicy, LogReader, PartitionFacts, Situation, Splice};
use klamm_metadata::{ConfigResource, ConfigResourceType, Image, MetadataRecord};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::messages::remove_topic_record::RemoveTopicRecord;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_storage::{DirKind, Tiering};
use klamm_types::{LeaderEpoch, Offset, TopicName, TopicPartition, Uuid, plural};
use parking_lot::Mutex;

use super::Directory;
use super::joined::{CopiedLog, JoinedLog, Lack};
use crate::findings::{Finding, Severity, time_text};

#[derive(Debug)]
pub(super) struct PrefixTier {
    topics: BTreeMap<TopicName, TieredTopic>,
    /// The backup's last run.
    run: Run,
    logs: Mutex<BTreeMap<TopicPartition, Arc<JoinedLog>>>,
}

/// A topic of the tier, as readers see it.
#[derive(Debug)]
pub struct TieredTopic {
    pub name: TopicName,
    pub tier: Arc<TierTopic>,
    pub partitions: i32,
    /// The backup's topic with the same ID, and its name there.
    pub copy: Option<(TopicName, lists::Topic)>,
    /// Another than the tier's if a later topic has that.
    id: Uuid,
    /// The backup has another topic with this name, which is read under no name.
    hides_copy: bool,
    /// Whether its settings are taken from the tier, and not from the copy.
    pub is_described_by_tier: bool,
}

impl TieredTopic {
    /// Whether another topic has its name now.
    pub fn is_former(&self) -> bool {
        self.name != self.tier.name
    }

    /// Whether the backup lists it under the same name.
    pub fn is_listed(&self) -> bool {
        self.copy.as_ref().is_some_and(|(name, _)| *name == self.name)
    }

    /// False if a later topic has the same ID.
    pub fn has_own_id(&self) -> bool {
        self.id == self.tier.id
    }

    pub fn is_tail(&self) -> bool {
        self.copy.as_ref().is_some_and(|(_, copy)| copy.is_tail)
    }
}

/// When a run last copied a partition of the topic to its end.
fn copied_ms(run: &Run, name: &str) -> Option<i64> {
    run.offsets.get(name)?.iter().filter_map(|offsets| offsets.complete_ms).max()
}

/// The topics that the last run has left to the tier, and of which that has nothing.
fn vanished(run: &Run, found: &[Arc<TierTopic>]) -> Vec<Arc<TierTopic>> {
    let vanished = run.catalog.tiered_topics.iter().filter_map(|(name, id)| {
        let (name, id) = (TopicName::new(name).ok()?, id.parse().ok()?);
        let is_copied = run
            .catalog
            .topics
            .get(name.as_str())
            .is_some_and(|it| it.id == id && it.is_current() && it.is_tail);
        let is_there = |it: &Arc<TierTopic>| it.id == id || (it.name == name && it.deleted_ms.is_none());
        ((is_copied || has_skipped(run, &name)) && !found.iter().any(is_there)).then(|| {
            let folders = BTreeMap::new();
            TierTopic {
                name,
                id,
                created_at: 0,
                is_latest: true,
                manifest: None,
                deleted_ms: None,
                written_ms: 0,
                folders,
            }
        })
    });
    vanished.map(Arc::new).collect()
}

/// Whether the backup's copy is a tail that does not begin where its topic did.
fn lacks_older_records(run: &Run, name: &TopicName) -> bool {
    run.catalog.topics.get(name.as_str()).is_some_and(|copy| copy.is_tail)
        && run.offsets.get(name.as_str()).into_iter().flatten().any(|offsets| offsets.start > 0)
}

/// Whether `run` has copied nothing of a topic that the source had.
pub(crate) fn has_skipped(run: &Run, name: &TopicName) -> bool {
    run.omissions().any(|(it, _)| it.kind == OmittedKind::Topic && it.name == name.as_str())
}

impl PrefixTier {
    /// `None` unless there is a tier at `location`, or its backup says that there should be.
    pub(super) fn open(location: &Location) -> anyhow::Result<Option<Self>> {
        if !location.is_bucket() || location.is_backup_alone() {
            return Ok(None);
        }
        let backup = Backup::open(location.disk(), location.path())?;
        let view = location.tier();
        if view.is_none() && backup.as_ref().is_none_or(|it| it.catalog.tiered_topics.is_empty()) {
            return Ok(None);
        }
        let run = backup.as_ref().map(Backup::last_run).transpose()?.flatten().unwrap_or_default();
        let found = view.map_or(&[][..], |view| &view.topics);
        let owner = view.and_then(|view| Some(&view.owner.as_ref().ok()?.cluster_id));
        let is_foreign =
            backup.as_ref().zip(owner).is_some_and(|(it, owner)| it.marker.source_cluster_id != *owner);
        let catalog = backup.map(|it| it.catalog).unwrap_or_default();
        let all = [vanished(&run, found), found.to_vec()].concat();
        let mut this = Self { topics: BTreeMap::new(), run, logs: Mutex::default() };
        for tier in &all {
            this.add(tier, &catalog, is_foreign)?;
        }
        for topic in this.topics.values_mut().filter(|it| !it.is_listed()) {
            let is_joined = |copy: &lists::Topic| all.iter().any(|it| it.id == copy.id);
            topic.hides_copy = catalog.topics.get(topic.name.as_str()).is_some_and(|copy| !is_joined(copy));
        }
        Ok(Some(this))
    }

    /// Among the topics with one name or ID, the first to be added gets it.
    fn add(
        &mut self,
        tier: &Arc<TierTopic>,
        catalog: &lists::Catalog,
        is_foreign: bool,
    ) -> anyhow::Result<()> {
        let mut id = tier.id;
        let is_first = !self.topics.values().any(|it| it.id == id);
        if !is_first {
            id.0[8..].iter_mut().zip((!tier.created_at).to_be_bytes()).for_each(|(byte, mask)| *byte ^= mask);
        }
        let copy = catalog.topics.iter().find(|(_, copy)| copy.id == id);
        let copy = copy.map(|(name, copy)| anyhow::Ok((TopicName::new(name)?, copy.clone()))).transpose()?;
        let own = tier.name.as_str();
        let is_copy_later = catalog.topics.get(own).is_some_and(|copy| {
            let is_later =
                catalog.id_of(own) == Some(copy.id) && copied_ms(&self.run, own) > Some(tier.written_ms);
            is_foreign || is_later
        });
        let wanted = match &copy {
            Some((name, _)) => Some(name),
            None if tier.is_latest && !is_copy_later => Some(&tier.name),
            None => None,
        };
        let name =
            wanted.filter(|it| !self.topics.contains_key(*it)).cloned().unwrap_or_else(|| tier.other_name());
        let is_copy_newer = copy.as_ref().is_some_and(|(name, copy)| {
            copy.is_tail || tier.deleted_ms.is_some_and(|ms| copied_ms(&self.run, name.as_str()) > Some(ms))
        });
        let topic = TieredTopic {
            name: name.clone(),
            tier: Arc::clone(tier),
            partitions: tier.partition_count().max(copy.as_ref().map_or(1, |(_, copy)| copy.partitions)),
            is_described_by_tier: tier.manifest.is_some() && !is_copy_newer,
            copy,
            id,
            hides_copy: false,
        };
        self.topics.insert(name, topic);
        Ok(())
    }

    /// Adds its topics to the metadata of a backup, in place of those with their names or IDs.
    pub(super) fn add_to(&self, image: &Image) -> anyhow::Result<Image> {
        let mut builder = image.builder();
        for copy in image.topics().iter() {
            if self.topics.contains_key(&copy.name) || self.topics.values().any(|it| it.id == copy.id) {
                builder.apply(RemoveTopicRecord { topic_id: copy.id, ..Default::default() }.into())?;
            }
        }
        for record in self.topics.values().flat_map(|topic| self.records_of(topic, image)) {
            builder.apply(record)?;
        }
        Ok(builder.finish(image.end_offset(), LeaderEpoch(0)))
    }

    fn records_of(&self, topic: &TieredTopic, image: &Image) -> Vec<MetadataRecord> {
        let (name, topic_id) = (topic.name.as_str(), topic.id);
        let mut records = vec![TopicRecord { name: name.into(), topic_id, ..Default::default() }.into()];
        records.extend((0..topic.partitions).map(|partition_id| {
            let of_copy =
                topic.copy.as_ref().and_then(|(name, _)| image.partition(name.as_str(), partition_id));
            let leader_epoch =
                topic.tier.leader_epoch(partition_id).max(of_copy.map(|it| it.leader_epoch)).unwrap_or(0);
            let (replicas, isr) = (vec![1], vec![1]);
            MetadataRecord::from(PartitionRecord {
                partition_id,
                topic_id,
                replicas,
                isr,
                leader: 1,
                leader_epoch,
                ..Default::default()
            })
        }));
        let settings = match (&topic.tier.manifest, &topic.copy) {
            (Some(manifest), _) if topic.is_described_by_tier => manifest.topic.settings.clone(),
            (_, Some((name, _))) => BTreeMap::clone(&image.configs(&ConfigResource::topic(name.as_str()))),
            _ => BTreeMap::new(),
        };
        records.extend(settings.iter().map(|(key, value)| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ConfigResourceType::Topic.id(),
                resource_name: name.into(),
                name: key.as_str().into(),
                value: Some(value.as_str().into()),
                ..Default::default()
            })
        }));
        records
    }
}

/// What a prefix has of a partition of a tiered topic.
#[derive(Debug, Default)]
pub struct TieredLog {
    /// `None` if the topic has no such partition.
    pub log: Option<LogReader>,
    /// Its end according to the manifests, which damage to the last batches does not change.
    pub end: Option<Offset>,
    /// Its manifest is missing or changed. That is only a warning if no record is known to be lost.
    pub lost_manifest: Option<Finding>,
    /// The offsets that it lacks.
    pub lacks: Vec<Finding>,
}

impl TieredLog {
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.lost_manifest.iter().chain(&self.lacks)
    }
}

impl Directory {
    /// The topics of the tier in the prefix that is read.
    pub fn tiered_topics(&self) -> impl Iterator<Item = &TieredTopic> {
        self.prefix_tier.iter().flat_map(|tier| tier.topics.values())
    }

    pub fn tiered_topic(&self, name: &TopicName) -> Option<&TieredTopic> {
        self.prefix_tier.as_ref()?.topics.get(name)
    }

    /// The last run of the backup beside a tier.
    pub(crate) fn run_beside_tier(&self) -> Option<&Run> {
        Some(&self.prefix_tier.as_ref()?.run)
    }

    /// Reports nothing.
    pub fn tiered_log(&self, topic: &TieredTopic, number: i32) -> anyhow::Result<TieredLog> {
        let Some(prefix) = self.prefix_tier.as_ref().filter(|_| (0..topic.partitions).contains(&number))
        else {
            return Ok(TieredLog::default());
        };
        let partition = TopicPartition::new(topic.name.clone(), number);
        let was_compacted = topic.copy.as_ref().is_some_and(|(_, copy)| copy.was_compacted);
        let policy = if was_compacted { CleanupPolicy::Compact } else { CleanupPolicy::Delete };
        let situation = |tiering| {
            Situation::of(
                &topic.name,
                DirKind::Current,
                PartitionFacts { policy, tiering, ..PartitionFacts::UNKNOWN },
            )
        };
        let copy = || {
            let Some((name, _)) = &topic.copy else { return anyhow::Ok(None) };
            let complete_ms = prefix.run.offsets_of(name.as_str(), number).and_then(|it| it.complete_ms);
            let log = self.reader.log(&TopicPartition::new(name.clone(), number), situation(Tiering::Off))?;
            Ok(log.map(|log| CopiedLog { log, is_tail: topic.is_tail(), complete_ms }))
        };
        let Some(Ok(folder)) = topic.tier.folders.get(&number) else {
            let log = copy()?.map(|copy| copy.log);
            let lost_manifest = self.lost_manifest(topic, number, log.as_ref())?;
            // An empty log lets a reader go on with the other partitions.
            let nothing = || {
                Splice::new(&self.path().join(partition.to_string()), &[])
                    .map(|it| LogReader::new(Arc::new(it)))
            };
            return Ok(TieredLog {
                log: Some(log.map_or_else(nothing, Ok)?),
                lost_manifest,
                ..TieredLog::default()
            });
        };
        let known = prefix.logs.lock().get(&partition).cloned();
        let source = match known {
            Some(source) => source,
            None => Arc::new(JoinedLog::new(Arc::clone(folder), copy()?, topic.id)?),
        };
        prefix.logs.lock().insert(partition.clone(), Arc::clone(&source));
        let join = source.current()?;
        let lacks = join.lacks.iter().map(|lack| self.describe(lack).about(&partition.to_string())).collect();
        let log = LogReader::detached(self.location.disk(), source, partition, situation(Tiering::On));
        let log = log.starting_at(join.offsets.start);
        Ok(TieredLog { log: Some(log), end: Some(join.offsets.end), lost_manifest: None, lacks })
    }

    fn lost_manifest(
        &self,
        topic: &TieredTopic,
        number: i32,
        copy: Option<&LogReader>,
    ) -> anyhow::Result<Option<Finding>> {
        let partition = format!("{}-{number}", topic.name);
        if let Some(Err(error)) = topic.tier.folders.get(&number) {
            return Ok(Some(Finding::new(Severity::Damage, error.to_string()).about(&partition)));
        }
        let starts_at_zero =
            copy.map(LogReader::log_start_offset).transpose()?.is_some_and(|start| start.0 == 0);
        let (severity, why) = match topic.tier.deleted_ms {
            Some(_) if copy.is_some() && (starts_at_zero || !topic.is_tail()) => return Ok(None),
            Some(_) => (Severity::Damage, "the brokers have begun to remove the topic"),
            None => (
                if starts_at_zero && topic.is_tail() { Severity::Warning } else { Severity::Damage },
                "put its objects back from the bucket's earlier versions, unless the topic is new or its leader has no \
                 --tier. If the topic was deleted, the next 'klamm backup' notes that",
            ),
        };
        let folder =
            self.location.tier().map_or_else(|| self.path().join(TIER_FOLDER), |tier| tier.path.clone());
        let text = format!("{}/{}/manifest.json is missing; {why}", folder.display(), topic.tier.key(number));
        Ok(Some(Finding::new(severity, text).about(&partition)))
    }

    fn describe(&self, lack: &Lack) -> Finding {
        match lack {
            Lack::LeftOut(offsets) => Finding::new(
                Severity::Warning,
                format!(
                    "the backup's offsets {} to {} do not fit the tier's log, and are left out; {}",
                    offsets.start,
                    offsets.end.previous(),
                    self.backup_alone()
                ),
            ),
            Lack::Emptied(offsets) => Finding::new(
                Severity::Warning,
                format!(
                    "the tier has empty batches for offsets {} to {}, as after a repair, and the backup's records there are left \
                     out; {}",
                    offsets.start,
                    offsets.end.previous(),
                    self.backup_alone()
                ),
            ),
            Lack::Replaced(offsets) => Finding::new(
                Severity::Warning,
                format!(
                    "the tier's offsets {} to {} are from before the topic was deleted and restored, and are left out; {} is the \
                     tier alone",
                    offsets.start,
                    offsets.end.previous(),
                    self.path().join(TIER_FOLDER).display()
                ),
            ),
            Lack::Hole { offsets, open_transactions, is_loss } => {
                let mut text = format!(
                    "offsets {} to {} are neither in the backup nor in the tier",
                    offsets.start,
                    offsets.end.previous()
                );
                if *open_transactions > 0 {
                    text += &format!(
                        "; {} open before them, and counted as aborted",
                        plural(*open_transactions, "transaction")
                    );
                }
                Finding::new(if *is_loss { Severity::Damage } else { Severity::Warning }, text)
            }
        }
    }

    pub(crate) fn backup_alone(&self) -> String {
        format!("{} is the backup alone", self.path().join(BACKUP_FOLDER).display())
    }

    /// What the reader of a topic with this name should know about the tier.
    pub fn tier_warnings(&self, name: &TopicName) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(topic) = self.tiered_topic(name) {
            warnings.extend(topic.tier.deleted_ms.map(|deleted_ms| {
                format!(
                    "topic {name} was deleted or no longer tiered by {}, so its records will leave the tier",
                    time_text(deleted_ms / 1_000 * 1_000)
                )
            }));
            let hidden = || {
                format!("the backup has an earlier topic {name}, which is left out; {}", self.backup_alone())
            };
            warnings.extend(topic.hides_copy.then(hidden));
        } else if self.run_beside_tier().is_some_and(|run| lacks_older_records(run, name)) {
            warnings.push(format!(
                "the older records of topic {name} were left to the tier, which has removed them"
            ));
        }
        let others =
            self.tiered_topics().filter(|it| it.tier.name == *name && it.is_former() && !it.is_listed());
        warnings.extend(others.map(|it| {
            format!("the tier has another topic {name}, which is read and restored as {}", it.name)
        }));
        warnings
    }
}
