//! A klamm cluster as the target of a restore or a mirror. It takes the source's batches verbatim, at their offsets.
//!
//! [`access`], [`groups`], [`replication`] and [`settings`] use only Kafka's requests, and so serve other targets too.

pub mod access;
mod deleted_offsets;
pub mod groups;
pub mod last_batches;
mod mirrored_access;
mod own_records;
pub mod replication;
pub mod settings;
mod starts;
mod surplus;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use access::Scope;
use groups::Existing;
use klamm_client::admin::{LATEST, concurrently};
use klamm_client::mirror::{MirrorLog, MirrorState, MirrorTopic, MirrorWrite, Mirrors, RestorePoint};
use klamm_client::{Assignment, Bootstrap, ClientError, Cluster, IsolationLevel};
use klamm_config::{CLEANUP_POLICY, CleanupPolicy};
use klamm_protocol::ErrorCode;
use klamm_storage::backup::gap_batches;
use klamm_types::{Boxed, Collect as _, LeaderEpoch, Offset, SCHEMAS_TOPIC, TopicName, TopicPartition, Uuid};
use mirrored_access::MirroredAccess;
pub(crate) use own_records::has_holes;
pub use own_records::{cuts_to_reopen, has_records};
use replication::Replication;
use settings::Settings;
use topics::Copy;
pub use topics::{Topics, is_copy_of};

use crate::description::is_of_tier;
use crate::{
    Checkpoint, CopyError, Cut, Description, Group, GroupOffset, PartitionError, Position, Prepared, Run,
    SkippedItem, SkippedKind, Target, Topic,
};

/// The target expires the offsets of groups without members, even if they still have members in the source. And its brokers'
/// defaults for topics may change.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a partition without a leader may delay a round. The next round asks for its end again.
const ENDS_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Groups, ACLs and quotas are stored at the end of each round.
    Mirror,
    /// The command stores groups, ACLs and quotas once the records are complete.
    Restore,
}

impl Mode {
    fn state(self) -> MirrorState {
        match self {
            Self::Mirror => MirrorState::Mirror,
            Self::Restore => MirrorState::Restore,
        }
    }
}

#[derive(Debug, Clone)]
pub struct TargetOptions {
    pub mode: Mode,
    pub replication_factor: Option<i16>,
    pub access: Scope,
    /// Other topics are mirrored in the other direction.
    pub is_two_way: bool,
    /// Topic settings that override the source's; see [`TargetOptions::settings_for`].
    pub settings: Settings,
    /// The names in the source of the topics that are copied under another name.
    pub source_names: BTreeMap<TopicName, TopicName>,
    pub restore: RestorePoint,
}

impl TargetOptions {
    /// The overriding settings, without those that would let a compacted topic expire by accident. It cannot be tiered, and the
    /// schemas come along with any topic.
    pub fn settings_for(&self, topic: &Topic) -> Settings {
        let was_compacted = topic.is_compacted();
        let mut settings = self.settings.clone();
        if was_compacted && topic.name.as_str() == SCHEMAS_TOPIC {
            settings.remove(CLEANUP_POLICY);
        }
        if was_compacted
            && settings.get(CLEANUP_POLICY).is_none_or(|value| CleanupPolicy::parse(value).compact)
        {
            settings.retain(|key, _| !is_of_tier(key));
        }
        settings
    }

    pub fn mirror(replication_factor: Option<i16>, access: Scope) -> Self {
        Self {
            mode: Mode::Mirror,
            replication_factor,
            access,
            is_two_way: false,
            settings: Settings::new(),
            source_names: BTreeMap::new(),
            restore: RestorePoint::default(),
        }
    }
}

pub struct ClusterTarget {
    topics: Topics,
    copies: BTreeMap<TopicName, Copy>,
    logs: BTreeMap<TopicPartition, MirrorLog>,
    /// How far a restore may move the partitions' log start offsets.
    starts_max: BTreeMap<TopicPartition, Offset>,
    /// Lower bounds for the partitions' leader epochs.
    leader_epochs: BTreeMap<TopicPartition, i32>,
    /// The groups as they were last stored.
    groups: BTreeMap<String, Group>,
    /// When they, and the settings of the topics, are next compared with the target.
    recheck_at: Duration,
    /// Whether the target may still have offsets that the source has deleted.
    may_have_deleted_offsets: bool,
    access: MirroredAccess,
}

impl ClusterTarget {
    /// The caller has checked [`Mirrors::unsupported_reason`].
    pub async fn new(cluster: Cluster, options: TargetOptions) -> Result<Self, ClientError> {
        let replication = Replication::of(&cluster, options.replication_factor).await?;
        let mirrors = Mirrors::new(cluster.clone());
        let defaults = Arc::new(settings::topic_defaults(&cluster).await?);
        Ok(Self {
            recheck_at: cluster.clock().elapsed() + RECHECK_INTERVAL,
            may_have_deleted_offsets: true,
            topics: Topics { cluster, mirrors, options: Arc::new(options), replication, defaults },
            copies: BTreeMap::new(),
            logs: BTreeMap::new(),
            starts_max: BTreeMap::new(),
            leader_epochs: BTreeMap::new(),
            groups: BTreeMap::new(),
            access: MirroredAccess::default(),
        })
    }

    pub fn topics(&self) -> &Topics {
        &self.topics
    }

    /// The ID in the target of a prepared topic. The target rejects the zero ID of any other.
    pub fn id_of(&self, topic: &TopicName) -> Uuid {
        self.copies.get(topic).map_or(Uuid::ZERO, |copy| copy.id)
    }

    async fn prepare_topics(&mut self, description: &Description) -> Result<Prepared, CopyError> {
        let names: Vec<&str> = description.topics.iter().map(|topic| topic.name.as_str()).collect();
        let present = self.topics.mirrors.describe(Some(&names)).await?;
        let mut present: BTreeMap<String, MirrorTopic> =
            present.into_iter().map(|topic| (topic.name.clone(), topic)).collect_map();
        let missing: BTreeSet<&str> =
            names.into_iter().filter(|name| !present.contains_key(*name)).collect_set();
        let work = description.topics.iter().map(|topic| {
            let source = self.topics.source_of(description.cluster_id.as_deref(), topic);
            let known = self.copies.get(&topic.name).cloned();
            (topic.clone(), source, present.remove(topic.name.as_str()), known)
        });
        let outcomes = concurrently(work.collect::<Vec<_>>(), |(topic, source, present, known)| {
            let topics = self.topics.clone();
            async move { (topics.prepare(&topic, &source, present.as_ref(), known).await, topic.name) }
        });
        let mut prepared = Prepared::default();
        let mut copied = Vec::new();
        for (outcome, name) in outcomes.await {
            match outcome {
                Ok(copy) => {
                    prepared.skipped.extend(copy.rejected.iter().cloned());
                    let partitions =
                        description.topic(name.as_str()).into_iter().flat_map(Topic::topic_partitions);
                    let known = partitions.map(|(it, _)| it).filter(|it| self.logs.contains_key(it));
                    if missing.contains(name.as_str()) || self.id_of(&name) != copy.id {
                        prepared.lost.extend(known);
                    } else {
                        copied.extend(known);
                    }
                    self.copies.insert(name, copy);
                }
                Err(error) => prepared.rejected.push((name, error)),
            }
        }
        prepared.lost.extend(self.shortened(&copied).await);
        if !prepared.lost.is_empty() {
            self.forget_stored();
        }
        Ok(prepared)
    }

    /// The partitions that end earlier than after their last write. No write would notice that in a quiet one.
    async fn shortened(&self, partitions: &[TopicPartition]) -> Vec<TopicPartition> {
        let cluster = &self.topics.cluster;
        let mut ends =
            cluster.offsets_within(partitions, LATEST, IsolationLevel::ReadUncommitted, ENDS_TIMEOUT).await;
        ends.retain(|partition, found| {
            let end = found.as_ref().ok().and_then(|found| found.offset);
            end.zip(self.logs.get(partition)).is_some_and(|(end, log)| end < log.end)
        });
        ends.into_keys().collect()
    }

    /// Has epochs, groups, ACLs and quotas stored again, because a target that has lost records may have lost them too.
    fn forget_stored(&mut self) {
        self.leader_epochs.clear();
        self.groups.clear();
        self.access.may_be_lost = true;
    }

    async fn send(&mut self, writes: Vec<MirrorWrite>) -> Vec<Result<MirrorLog, PartitionError>> {
        let partitions: Vec<TopicPartition> = writes.iter().map(|write| write.partition.clone()).collect();
        let outcomes = self.topics.mirrors.write(writes).await.into_iter().zip(partitions);
        // A mirror waits for space, and in a cluster another replica may take over.
        let needs_space = self.topics.options.mode == Mode::Restore
            && matches!(self.topics.cluster.bootstrap(), Bootstrap::Dial(_));
        let note = |(outcome, partition): (Result<MirrorLog, ClientError>, _)| match outcome {
            Ok(log) => {
                if self.logs.insert(partition, log.clone()).is_some_and(|earlier| log.end < earlier.end) {
                    self.forget_stored();
                }
                Ok(log)
            }
            // The copier asks for the end and continues there.
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                Err(PartitionError::Transient(error.to_string()))
            }
            Err(error)
                if error.code() == Some(ErrorCode::CorruptMessage)
                    || (needs_space && error.is_disk_full()) =>
            {
                Err(PartitionError::Permanent(error.to_string()))
            }
            Err(error) => Err(error.into()),
        };
        outcomes.map(note).collect()
    }

    async fn find_positions(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Vec<Result<Position, PartitionError>> {
        let nothing = |it: &TopicPartition| MirrorWrite::nothing(it.clone(), self.id_of(&it.topic));
        let logs = self.send(partitions.iter().map(nothing).collect()).await;
        let is_restore = self.topics.options.mode == Mode::Restore;
        if is_restore {
            self.limit_starts(partitions).await;
        }
        let last_offsets = partitions.iter().zip(&logs).filter_map(|(partition, log)| {
            let log = log.as_ref().ok().filter(|log| log.start < log.end)?;
            let topic_id = self.id_of(&partition.topic);
            let end = log.end.0;
            Some(Assignment {
                partition: partition.clone(),
                topic_id,
                start: end - 1,
                start_epoch: None,
                end: Some(end),
            })
        });
        let mut lasts = last_batches::fetch(&self.topics.cluster, last_offsets.collect()).await;
        let position = |(partition, log): (&TopicPartition, Result<MirrorLog, PartitionError>)| {
            let log = log?;
            let last = lasts.remove(partition).transpose()?;
            let mirror =
                self.copies.get(&partition.topic).filter(|_| self.topics.options.mode == Mode::Mirror);
            let first_new = mirror.map_or(usize::MAX, |copy| copy.first_new_partition);
            let is_empty = log.end == Offset::ZERO || (is_restore && log.start >= log.end);
            let is_new = is_empty && usize::try_from(partition.partition).is_ok_and(|it| it < first_new);
            Ok(Position {
                start: log.start.0,
                end: log.end.0,
                last,
                is_new,
                earlier_delete_retention_ms: mirror.and_then(|copy| copy.earlier_delete_retention_ms),
                ..Position::default()
            })
        };
        partitions.iter().zip(logs).map(position).collect()
    }

    async fn write_runs(&mut self, runs: &[Run]) -> Vec<Result<(), PartitionError>> {
        let mut outcomes = Vec::new();
        let mut writes = Vec::new();
        for run in runs {
            let start = self.new_start(run);
            if let Ok(start) = &start {
                writes.push(self.write_of(run, *start));
            }
            outcomes.push(start.map(drop));
        }
        let logs = self.send(writes).await;
        for (outcome, log) in outcomes.iter_mut().filter(|it| it.is_ok()).zip(logs) {
            *outcome = log.map(drop);
        }
        outcomes
    }

    fn write_of(&self, run: &Run, log_start_offset: Option<Offset>) -> MirrorWrite {
        let log = self.logs.get(&run.partition);
        let mut batches = run.batches.clone();
        if batches.is_empty() && run.from.max(run.source_start) < run.next {
            // Compaction has emptied the end of the source's log, and groups may be beyond the last record.
            let epoch = log.map_or(LeaderEpoch(0), |log| log.last_epoch.max(LeaderEpoch(0)));
            batches = gap_batches(Offset(run.from.max(run.source_start)), Offset(run.next), epoch).into();
        }
        MirrorWrite {
            partition: run.partition.clone(),
            topic_id: self.id_of(&run.partition.topic),
            from: Some(Offset(run.from)),
            batches,
            log_start_offset,
        }
    }

    /// Has all groups stored again, because a cut moves their offsets.
    pub(crate) fn forget_groups(&mut self) {
        self.groups.clear();
    }

    async fn cut_log(&mut self, cut: &Cut) -> Result<(), PartitionError> {
        let id = self.id_of(&cut.partition.topic);
        self.topics.mirrors.cut(&cut.partition, id, Offset(cut.offset)).await?;
        self.groups.clear();
        Ok(())
    }

    /// A consumer that has seen or committed a leader epoch waits until the partition has reached it.
    async fn raise_epochs(&mut self, description: &Description) -> Result<(), ClientError> {
        let of_leaders = description.topics.iter().flat_map(|topic| {
            topic.topic_partitions().map(|(partition, _)| partition).zip(topic.leader_epochs.iter().copied())
        });
        let committed = description.groups.iter().flat_map(|group| &group.offsets);
        let committed = committed.filter_map(|it| Some((it.topic_partition(), it.leader_epoch?)));
        let mut needed: BTreeMap<TopicName, BTreeMap<i32, LeaderEpoch>> = BTreeMap::new();
        for (partition, epoch) in of_leaders.chain(committed) {
            if epoch > self.leader_epochs.get(&partition).copied().unwrap_or(0) {
                let of_topic = needed.entry(partition.topic).or_default();
                let highest = of_topic.entry(partition.partition).or_insert(LeaderEpoch(epoch));
                *highest = LeaderEpoch(epoch).max(*highest);
            }
        }
        for (topic, epochs) in needed {
            self.topics.mirrors.raise_epochs(topic.as_str(), self.id_of(&topic), &epochs).await?;
            let raised =
                epochs.iter().map(|(number, epoch)| (TopicPartition::new(topic.clone(), *number), epoch.0));
            self.leader_epochs.extend(raised);
        }
        Ok(())
    }

    async fn store_groups(&mut self, checkpoint: &Checkpoint) -> Vec<SkippedItem> {
        let now = self.topics.cluster.clock().elapsed();
        if checkpoint.is_last || now >= self.recheck_at {
            self.groups.clear();
            self.copies.values_mut().for_each(|copy| copy.settings = None);
            self.may_have_deleted_offsets = true;
            self.recheck_at = now + RECHECK_INTERVAL;
        }
        let in_source: BTreeMap<&String, &Group> =
            checkpoint.description.groups.iter().map(|it| (&it.name, it)).collect_map();
        self.groups.retain(|name, stored| {
            let partitions =
                |group: &Group| group.offsets.iter().map(GroupOffset::topic_partition).collect_set();
            let is_whole = in_source
                .get(name)
                .is_some_and(|now| *now == stored || partitions(stored).is_subset(&partitions(now)));
            self.may_have_deleted_offsets |= !is_whole;
            is_whole
        });
        let changed = checkpoint.description.groups.iter().filter(|it| self.groups.get(&it.name) != Some(it));
        let changed: Vec<Group> = changed.cloned().collect();
        // Another mirror, of other topics, may copy the same group's settings in the other direction.
        let is_unrelated = |group: &Group| group.offsets.is_empty() && self.topics.options.is_two_way;
        let (unrelated, related) = changed.iter().cloned().partition(is_unrelated);
        let mut skipped = groups::commit(&self.topics.cluster, related, Existing::Mirror).await;
        skipped.extend(groups::commit(&self.topics.cluster, unrelated, Existing::Advance).await);
        if self.may_have_deleted_offsets {
            let kept = deleted_offsets::delete(&self.topics.cluster, checkpoint).await;
            self.may_have_deleted_offsets = !kept.is_empty() || !checkpoint.report.complete;
            skipped.extend(kept);
        }
        let failed = skipped.iter().filter(|item| item.kind == SkippedKind::Group);
        let failed: BTreeSet<&str> = failed.map(|item| item.name.as_str()).collect_set();
        let stored = changed.into_iter().filter(|group| !failed.contains(group.name.as_str()));
        self.groups.extend(stored.map(|group| (group.name.clone(), group)));
        skipped
    }
}

impl Target for ClusterTarget {
    fn prepare<'a>(&'a mut self, description: &'a Description) -> Boxed<'a, Result<Prepared, CopyError>> {
        Box::pin(self.prepare_topics(description))
    }

    fn positions<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Result<Vec<Result<Position, PartitionError>>, CopyError>> {
        Box::pin(async move { Ok(self.find_positions(partitions).await) })
    }

    fn write<'a>(
        &'a mut self,
        runs: &'a [Run],
    ) -> Boxed<'a, Result<Vec<Result<(), PartitionError>>, CopyError>> {
        Box::pin(async move { Ok(self.write_runs(runs).await) })
    }

    fn cut<'a>(&'a mut self, cut: &'a Cut) -> Boxed<'a, Result<(), PartitionError>> {
        Box::pin(self.cut_log(cut))
    }

    fn start_anew<'a>(&'a mut self, _: &'a TopicName) -> Boxed<'a, Result<(), PartitionError>> {
        let why = "the source's topic was deleted and created again, so only the target has the earlier one; use \
                   '--exclude', or save it with 'klamm backup' and then delete its copy in the target";
        Box::pin(std::future::ready(Err(PartitionError::Permanent(why.to_owned()))))
    }

    fn commit<'a>(
        &'a mut self,
        checkpoint: &'a Checkpoint,
    ) -> Boxed<'a, Result<Vec<SkippedItem>, CopyError>> {
        Box::pin(async move {
            self.raise_epochs(&checkpoint.description).await?;
            if self.topics.options.mode == Mode::Restore {
                return Ok(Vec::new());
            }
            for name in checkpoint.report.complete_topics() {
                self.copies.entry(name.clone()).and_modify(|copy| copy.earlier_delete_retention_ms = None);
            }
            let mut skipped = self.store_groups(checkpoint).await;
            let Topics { cluster, options, .. } = &self.topics;
            skipped.extend(self.access.store(cluster, &checkpoint.description, options.access).await?);
            Ok(skipped)
        })
    }
}
