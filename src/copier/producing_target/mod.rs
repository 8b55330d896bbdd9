//! Any Kafka cluster as the target of a restore. The committed records are produced in order, without transactions, so
//! the n-th of a partition is n offsets after the first. That translates the offsets of groups, also in a resumed run.

mod comparison;
mod meter;
mod resume_group;
mod suspension;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

pub use comparison::PartitionContents;
use comparison::compare;
use klamm_client::admin::{ConfigResource, NewTopic, concurrently};
use klamm_client::{ClientError, Cluster};
use klamm_config::CLEANUP_POLICY;
use klamm_types::{Boxed, Collect as _, Offset, ProducerId, TopicName, TopicPartition};
pub use meter::Meter;
use resume_group::{Entry, Producer, ResumeGroup};
use suspension::MAX_MESSAGE_BYTES;
use tokio::sync::Semaphore;
use writer::Writer;

use crate::cluster_target::settings::{self, Changes, Settings};
use crate::directory_source::{CommittedRecords, StoredLog, StoredTopic, Totals};
use crate::{Context as _, CopyError, Group, SkippedItem};

const BATCH_BYTES_MAX: i64 = 768 << 10;
/// Each holds a few batches in memory.
const PARTITIONS_AT_A_TIME: usize = 8;

/// What a target topic holds, compared with the stored one. The default is a topic that does not exist.
#[derive(Debug, Clone, Default)]
pub struct Inspection {
    /// By partition.
    partitions: Vec<PartitionContents>,
    entries: BTreeMap<i32, Entry>,
    is_empty: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TargetState {
    Empty,
    Unfinished,
    Finished,
    /// The first partition with other records, and their offset if it is known.
    Other(i32, Option<i64>),
}

#[derive(Clone)]
pub struct ProducingTarget {
    cluster: Cluster,
    turns: Arc<Semaphore>,
}

/// A topic whose records are all in the target.
#[derive(Debug, Default)]
pub struct Produced {
    /// With the target's offsets.
    pub groups: Vec<Group>,
    /// The partitions, producers and first offsets of the transactions that had not ended, and were left out.
    pub open: Vec<(i32, ProducerId, Offset)>,
    pub skipped: Vec<SkippedItem>,
    /// The values of the suspended settings from now on.
    settings: Changes,
}

impl Inspection {
    pub fn target_state(&self) -> TargetState {
        let partitions = || (0..).zip(&self.partitions);
        if let Some((number, contents)) = partitions().find(|(_, it)| it.other_at.is_some()) {
            return TargetState::Other(number, contents.other_at);
        }
        let is_complete = self.partitions.iter().all(|it| it.is_complete);
        let is_recognized = self.partitions.iter().any(|it| it.equal > 0) || !self.entries.is_empty();
        match partitions().find(|(_, it)| it.has_later) {
            Some((number, _)) if !is_complete || !is_recognized => TargetState::Other(number, None),
            _ if !self.entries.is_empty() => TargetState::Unfinished,
            _ if self.is_empty => TargetState::Empty,
            _ if is_complete => TargetState::Finished,
            _ => TargetState::Unfinished,
        }
    }

    /// The offset at which the restored records of a partition begin.
    pub fn base_of(&self, partition: usize) -> Option<i64> {
        self.partitions.get(partition).map(|contents| contents.base)
    }

    /// Whether an interrupted restore has left its notes, and its `--until`.
    pub fn interrupted(&self) -> Option<Option<i64>> {
        self.entries.values().next().map(|entry| entry.until_ms)
    }

    /// A topic's own settings as they are when none is suspended.
    pub fn unsuspended(&self, mut own: Settings) -> Settings {
        for (key, value) in self.entries.values().take(1).flat_map(|entry| &entry.settings) {
            own.remove(key);
            own.extend(value.clone().map(|value| (key.clone(), value)));
        }
        own
    }
}

impl ProducingTarget {
    pub fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone(), turns: Arc::new(Semaphore::new(PARTITIONS_AT_A_TIME)) }
    }

    /// `offsets` are those of the target's partitions.
    pub fn inspect<'a>(
        &'a self,
        stored: &'a StoredTopic,
        offsets: &'a [Range<i64>],
    ) -> Boxed<'a, Result<Inspection, CopyError>> {
        Box::pin(async move {
            let entries = ResumeGroup::new(&self.cluster, stored.name()).read().await;
            let mut entries = entries.map_err(|error| self.explain_resume_group(error, stored.name()))?;
            // Entries can outlast a deleted topic for a while.
            entries.retain(|number, entry| {
                let offsets = usize::try_from(*number).ok().and_then(|at| offsets.get(at));
                offsets.is_some_and(|offsets| entry.sequence_base <= offsets.end)
            });
            let is_empty = offsets.iter().all(Range::is_empty);
            let mut partitions = Vec::new();
            for ((partition, log), offsets) in stored.partitions().zip(offsets) {
                let entry = entries.get(&partition.partition);
                partitions.push(match entry {
                    None if is_empty => PartitionContents {
                        base: offsets.end,
                        end: offsets.end,
                        ..PartitionContents::default()
                    },
                    _ => {
                        let _turn = self.turns.acquire().await?;
                        compare(&self.cluster, &partition, offsets.clone(), log, entry).await?
                    }
                });
            }
            Ok(Inspection { partitions, entries, is_empty })
        })
    }

    fn explain_resume_group(&self, error: ClientError, topic: &TopicName) -> CopyError {
        let group = format!("group:{}", resume_group::group_of(topic));
        CopyError::explaining(error, self.cluster.options(), "read,delete", &group)
    }

    /// Checks that the topic could be created with its cleanup policy and the `given` settings.
    pub async fn validate(
        &self,
        stored: &StoredTopic,
        replicas: i16,
        given: Settings,
    ) -> Result<(), ClientError> {
        let mut settings = policy_in(stored.topic.portable_settings());
        settings.extend(given);
        self.request_creation(stored, replicas, &settings, true).await
    }

    /// Creates a topic with only the cleanup policy of the `desired` settings. The target may reject some of the others.
    pub async fn create(
        &self,
        stored: &StoredTopic,
        replicas: i16,
        desired: &Settings,
    ) -> Result<(), ClientError> {
        self.request_creation(stored, replicas, &policy_in(desired.clone()), false).await
    }

    async fn request_creation(
        &self,
        stored: &StoredTopic,
        replication_factor: i16,
        settings: &Settings,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let topic = NewTopic {
            name: stored.name().to_string(),
            partitions: Some(i32::try_from(stored.logs.len()).unwrap_or(i32::MAX)),
            replication_factor: Some(replication_factor),
            configs: settings.clone().into_iter().collect(),
            ..NewTopic::default()
        };
        // If another client has created the topic meanwhile, its records will show in the offsets.
        self.cluster.create_topic(topic, validate_only).await.map_err(|error| error.about(""))
    }

    /// Writes what the topic lacks. `desired` are all the settings that it is to have in the end.
    pub fn produce<'a>(
        &'a self,
        stored: &'a StoredTopic,
        inspection: &'a Inspection,
        desired: &'a Settings,
        meter: &'a Arc<Meter>,
    ) -> Boxed<'a, Result<Produced, CopyError>> {
        Box::pin(async move {
            let cluster = &self.cluster;
            let resource = &ConfigResource::topic(stored.name().as_str());
            let present = settings::describe(cluster, resource).await?;
            let mut with_defaults = present.overridden_defaults();
            with_defaults.extend(desired.clone());
            let desired = &with_defaults;
            let last_settings = suspension::last_settings(desired);
            let resume_group = ResumeGroup::new(cluster, stored.name());
            let entries = self.entries(stored, inspection, &last_settings).await?;
            resume_group
                .write(&entries)
                .await
                .map_err(|error| self.explain_resume_group(error, stored.name()))?;

            let skipped = suspension::begin(cluster, resource, &present, desired).await?;
            let present = settings::describe(cluster, resource).await?;
            let limits =
                [present.number(MAX_MESSAGE_BYTES), present.number("segment.bytes"), meter.batch_bytes_max()];
            let batch_bytes_max =
                usize::try_from(limits.into_iter().flatten().fold(BATCH_BYTES_MAX, i64::min))?;

            let writers = stored.partitions().zip(entries.values()).enumerate().map(
                |(at, ((partition, log), entry))| Writer {
                    cluster: cluster.clone(),
                    requested: group_offsets(stored, &partition),
                    partition,
                    log: log.clone(),
                    resume_group: resume_group.clone(),
                    entry: entry.clone(),
                    end: inspection.partitions.get(at).map_or(0, |contents| contents.end),
                    batch_bytes_max,
                    meter: Arc::clone(meter),
                },
            );
            let totals = concurrently(writers.collect::<Vec<_>>(), |writer| {
                let turns = Arc::clone(&self.turns);
                let partition = writer.partition.clone();
                async move {
                    let _turn = turns.acquire().await?;
                    writer.run().await.context(|| format!("partition {}", partition.partition))
                }
            });
            let totals = tokio::select! {
                totals = totals => totals.into_iter().collect::<Result<Vec<Totals>, CopyError>>()?,
                never = resume_group.keep_renewing(&entries) => match never {},
            };
            Ok(Produced { skipped, settings: last_settings, ..translated(stored, inspection, &totals) })
        })
    }

    /// Keeps the producer of an earlier run, whose last request may still arrive.
    async fn entries(
        &self,
        stored: &StoredTopic,
        inspection: &Inspection,
        settings: &Changes,
    ) -> Result<BTreeMap<i32, Entry>, ClientError> {
        let producer = match inspection.entries.values().next() {
            Some(earlier) if inspection.entries.len() == stored.logs.len() => earlier.producer,
            _ => Producer::new(&self.cluster).await?,
        };
        let entry = |(at, (number, log)): (usize, (i32, &StoredLog))| {
            let PartitionContents { base, end, .. } =
                inspection.partitions.get(at).cloned().unwrap_or_default();
            let earlier = inspection.entries.get(&number);
            let (producer, sequence_base) =
                earlier.map_or((producer, end), |it| (it.producer, it.sequence_base));
            (
                number,
                Entry {
                    source: log.identity(),
                    base,
                    producer,
                    sequence_base,
                    settings: settings.clone(),
                    until_ms: log.until_ms(),
                },
            )
        };
        Ok((0..).zip(&stored.logs).enumerate().map(entry).collect_map())
    }

    /// The groups of a finished topic, with the target's offsets.
    pub fn translate(stored: &StoredTopic, inspection: &Inspection) -> Result<Vec<Group>, CopyError> {
        let totals = stored.partitions().map(|(partition, log)| {
            let requested = group_offsets(stored, &partition);
            if requested.is_empty() {
                return Ok(Totals::default());
            }
            let mut records = CommittedRecords::new(log, requested);
            records.skip_to(i64::MAX)?;
            Ok(records.totals())
        });
        Ok(translated(stored, inspection, &totals.collect::<Result<Vec<_>, CopyError>>()?).groups)
    }

    /// Gives the topic its own settings, and marks it as finished. Returns the settings that the target rejects.
    pub async fn finish(
        &self,
        topic: &TopicName,
        produced: &Produced,
    ) -> Result<Vec<SkippedItem>, CopyError> {
        let resource = &ConfigResource::topic(topic.as_str());
        let skipped = suspension::end(&self.cluster, resource, &produced.settings).await?;
        ResumeGroup::new(&self.cluster, topic).delete().await?;
        Ok(skipped)
    }
}

fn policy_in(mut settings: Settings) -> Settings {
    settings.retain(|key, _| key == CLEANUP_POLICY);
    settings
}

fn group_offsets(stored: &StoredTopic, partition: &TopicPartition) -> BTreeSet<Offset> {
    let offsets = stored.groups.iter().filter_map(|group| {
        let at = group.offsets.binary_search_by_key(&partition.partition, |it| it.partition).ok()?;
        group.offsets.get(at)
    });
    offsets.map(|it| Offset(it.offset)).collect_set()
}

fn translated(stored: &StoredTopic, inspection: &Inspection, totals: &[Totals]) -> Produced {
    let mut groups = stored.groups.clone();
    for group in &mut groups {
        group.offsets.retain_mut(|it| {
            let at = usize::try_from(it.partition).unwrap_or(usize::MAX);
            let number = totals.get(at).and_then(|totals| totals.numbers.get(&Offset(it.offset)));
            let base = inspection.partitions.get(at).map_or(0, |contents| contents.base);
            // The source's epochs mean nothing in the target.
            number.map(|number| (it.offset, it.leader_epoch) = (base + number, None)).is_some()
        });
    }
    let open = (0..)
        .zip(totals)
        .flat_map(|(number, it)| it.open.iter().map(move |(id, first)| (number, *id, *first)));
    Produced { groups, open: open.collect(), ..Produced::default() }
}
