//! The target of a mirror: a cluster that saves what it cuts, can fail back, and lets go of topics that are promoted.

mod fail_back;
mod saved;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

pub use fail_back::{Demotion, FailBack};
use klamm_client::admin::EpochQuery;
use klamm_client::mirror::{MirrorLog, MirrorState, MirrorTopic, MirrorWrite, Mirrors};
use klamm_client::{Assignment, ClientError, Cluster};
use klamm_types::{Boxed, Collect as _, Offset, TopicName, TopicPartition, Uuid, plural};
use saved::{SaveDirectory, Saved};

use crate::cluster_target::access::Scope;
use crate::cluster_target::groups::{self, Existing};
use crate::cluster_target::{ClusterTarget, TargetOptions, has_holes, is_copy_of};
use crate::{
    Bounds, Checkpoint, CopyError, Cut, CutCause, Description, Notice, PartitionError, Position, Prepared,
    ReopenedTransactions, Run, SkippedItem, SkippedKind, Target, Topic,
};

/// How often unchanged offsets are committed again. The target expires them, because their groups have no members there.
const RENEWAL_INTERVAL_MS: u64 = 3_600_000;

pub struct MirrorTarget {
    inner: ClusterTarget,
    cluster: Cluster,
    mirrors: Mirrors,
    saved: SaveDirectory,
    /// What remains to be failed back. Topics that are promoted later stay promoted.
    fail_back: FailBack,
    /// The offsets at which the partitions of demoted topics still have to be cut.
    uncut: BTreeMap<TopicPartition, i64>,
    /// Whether none of the source's topics follows it.
    copies_nothing: bool,
    scope: Scope,
    /// Whether the whole cluster is mirrored, although the target had been promoted before the first round.
    is_in_use: bool,
    /// The topics that had been promoted before the first round, while the source has further records.
    left_behind: Option<Vec<SkippedItem>>,
    /// The topics that were promoted as of the last round.
    promoted: Vec<TopicName>,
    /// When the offsets were last renewed, by the wall clock, which also runs while the machine is suspended.
    renewed_ms: i64,
    on_notice: Box<dyn Fn(Notice) + Send + Sync>,
}

fn is_promoted(topic: &MirrorTopic) -> bool {
    matches!(topic.state, MirrorState::Stopping | MirrorState::Promoted)
}

/// A failure if the source has records beyond the promotion of `present`.
fn further_records(topic: &Topic, present: &MirrorTopic) -> Option<SkippedItem> {
    let promoted_at = |number: usize| Some(present.partitions.get(number)?.promotions.last()?.offset.0);
    let further = |(number, bounds): (usize, &Option<Bounds>)| {
        bounds.map_or(0, |bounds| (bounds.end - promoted_at(number).unwrap_or(0).max(bounds.start)).max(0))
    };
    let count: i64 = topic.partitions.iter().enumerate().map(further).sum();
    (present.state == MirrorState::Promoted && count > 0).then(|| {
        let why = format!(
            "it has been promoted or restored in the target, and the source has {} more; '--fail-back --once --execute' \
             makes it a mirror again, and '--exclude' leaves it out",
            plural(count, "record")
        );
        SkippedItem::failure(SkippedKind::Topic, &topic.name, why)
    })
}

impl MirrorTarget {
    pub async fn new(
        cluster: Cluster,
        options: TargetOptions,
        save_to: PathBuf,
        on_notice: impl Fn(Notice) + Send + Sync + 'static,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            scope: options.access,
            is_in_use: false,
            inner: ClusterTarget::new(cluster.clone(), options).await?,
            mirrors: Mirrors::new(cluster.clone()),
            saved: SaveDirectory::new(save_to, cluster.clock().now_ms()),
            cluster,
            fail_back: FailBack::default(),
            uncut: BTreeMap::new(),
            copies_nothing: false,
            left_behind: None,
            promoted: Vec::new(),
            renewed_ms: 0,
            on_notice: Box::new(on_notice),
        })
    }

    pub fn fail_back(&mut self, plan: FailBack) {
        self.uncut.clone_from(&plan.ends);
        self.fail_back = plan;
    }

    async fn prepare_topics(&mut self, description: &Description) -> Result<Prepared, CopyError> {
        self.demote().await?;
        let still_promoted = self.still_promoted().await?;
        let description = description.without_topics(|name| still_promoted.contains(name));
        let mut prepared = self.inner.prepare(&description).await?;
        let present = describe(&self.mirrors, prepared.rejected.iter().map(|(name, _)| name)).await?;
        self.copies_nothing = prepared.rejected.len() == description.topics.len();
        let mut left_behind = Vec::new();
        for (name, error) in std::mem::take(&mut prepared.rejected) {
            let Some((topic, present)) = description.topic(name.as_str()).zip(present.get(name.as_str()))
            else {
                prepared.rejected.push((name, error));
                continue;
            };
            let source = self.inner.topics().source_of(description.cluster_id.as_deref(), topic);
            if is_promoted(present) && is_copy_of(present, &source) {
                left_behind.extend(further_records(topic, present));
                prepared.promoted.push(name);
            } else if topic.id == Some(present.id) && !present.state.is_read_only() {
                let why = "the target has this topic as an ordinary one; if the source is its promoted mirror, \
                           '--fail-back' reverses the mirror";
                prepared.rejected.push((name, PartitionError::Permanent(why.to_owned())));
            } else {
                prepared.rejected.push((name, error));
            }
        }
        if let Some(name) =
            prepared.promoted.first().filter(|_| self.left_behind.is_none() && self.scope == Scope::Cluster)
        {
            self.is_in_use = true;
            let why = format!(
                "topic {name} has been promoted, so the target keeps its own; with '--exclude' for the promoted topics they are copied"
            );
            let kinds = [SkippedKind::Acl, SkippedKind::Quota].into_iter().filter(|_| !self.copies_nothing);
            left_behind.extend(kinds.map(|kind| SkippedItem::warning(kind, "", &why)));
        }
        prepared.skipped.extend_from_slice(self.left_behind.get_or_insert(left_behind));
        prepared.promoted.extend(still_promoted);
        self.promoted.clone_from(&prepared.promoted);
        Ok(prepared)
    }

    /// The promoted topics that have not become mirrors again. They are the target's own, so a deleted one is not copied again.
    async fn still_promoted(&self) -> Result<BTreeSet<TopicName>, ClientError> {
        let present = describe(&self.mirrors, self.promoted.iter()).await?;
        let is_own = |name: &&TopicName| present.get(name.as_str()).is_none_or(is_promoted);
        Ok(self.promoted.iter().filter(is_own).cloned().collect_set())
    }

    /// Saves the groups, and makes the topics mirrors. If the process is killed before it cuts them, the next one finds
    /// that they have diverged.
    async fn demote(&mut self) -> Result<(), CopyError> {
        if !self.fail_back.groups.is_empty() {
            let file = self.saved.save_groups(&self.fail_back.groups)?;
            (self.on_notice)(Notice::GroupsSaved { groups: self.fail_back.groups.len(), file });
            for item in
                groups::commit(&self.cluster, self.fail_back.rewound_groups(), Existing::Replace).await
            {
                (self.on_notice)(Notice::GroupNotRewound(item));
            }
            self.fail_back.groups.clear();
        }
        while let Some(topic) = self.fail_back.topics.last().cloned() {
            self.mirrors.demote(topic.name.as_str(), topic.id, MirrorState::Mirror, &topic.source).await?;
            self.cut_extra_partitions(&topic).await;
            self.fail_back.topics.pop();
        }
        Ok(())
    }

    /// The copier never asks for the positions of partitions that the source does not have.
    async fn cut_extra_partitions(&self, topic: &Demotion) {
        let first = TopicPartition::new(
            topic.name.clone(),
            i32::try_from(topic.source_partitions).unwrap_or(i32::MAX),
        );
        let extra = self.uncut.range(first..=TopicPartition::new(topic.name.clone(), i32::MAX));
        for (partition, offset) in extra {
            if let Err(error) = self.save_and_cut(partition, topic.id, *offset).await {
                (self.on_notice)(Notice::PartitionNotCut { partition: partition.clone(), error });
            }
        }
    }

    async fn find_positions(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Result<Position, PartitionError>>, CopyError> {
        let mut errors = BTreeMap::new();
        for partition in partitions {
            let Some(&offset) = self.uncut.get(partition) else { continue };
            match self.save_and_cut(partition, self.inner.id_of(&partition.topic), offset).await {
                Ok(()) => drop(self.uncut.remove(partition)),
                Err(error) => drop(errors.insert(partition, error)),
            }
        }
        let positions = self.inner.positions(partitions).await?.into_iter().zip(partitions);
        let mut positions: Vec<_> =
            positions.map(|(found, it)| errors.remove(it).map_or(found, Err)).collect();
        self.excuse_promoted(partitions.iter(), &mut positions).await?;
        Ok(positions)
    }

    /// A promotion makes writes fail. The partitions then wait for the next round, which leaves their topics out.
    async fn excuse_promoted<T>(
        &self,
        partitions: impl Iterator<Item = &TopicPartition>,
        outcomes: &mut [Result<T, PartitionError>],
    ) -> Result<(), ClientError> {
        let failed = partitions
            .zip(outcomes)
            .filter(|(_, outcome)| matches!(outcome, Err(PartitionError::Permanent(_))));
        let failed: Vec<_> = failed.collect();
        let names: BTreeSet<&TopicName> = failed.iter().map(|(partition, _)| &partition.topic).collect_set();
        let present = describe(&self.mirrors, names.into_iter()).await?;
        for (partition, outcome) in failed {
            if present.get(partition.topic.as_str()).is_some_and(is_promoted) {
                *outcome = Err(PartitionError::Transient("the topic has been promoted".to_owned()));
            }
        }
        Ok(())
    }

    async fn cut_diverged(&mut self, cut: &Cut) -> Result<(), PartitionError> {
        let offset = match cut.leader_epoch {
            Some(epoch) => {
                self.epoch_end(&cut.partition, epoch).await?.map_or(cut.offset, |end| end.min(cut.offset))
            }
            None => cut.offset,
        };
        self.inner.forget_groups();
        self.save_and_cut(&cut.partition, self.inner.id_of(&cut.partition.topic), offset).await
    }

    /// Where the target's epochs up to `leader_epoch` end, if later ones follow.
    async fn epoch_end(
        &self,
        partition: &TopicPartition,
        leader_epoch: i32,
    ) -> Result<Option<i64>, ClientError> {
        let (leader, _) = self.cluster.leader(partition).await?;
        let query = EpochQuery { partition, epoch: leader_epoch, current_leader_epoch: -1 };
        let found = self.cluster.epoch_ends(leader, &[query]).await?.remove(partition).transpose();
        let found = found.map_err(|error| error.about("the target"))?;
        Ok(found.map(|found| found.end_offset).filter(|&end| end >= 0))
    }

    async fn save_and_cut(
        &self,
        partition: &TopicPartition,
        id: Uuid,
        offset: i64,
    ) -> Result<(), PartitionError> {
        let Some(saved) = self.save(partition, id, offset).await? else { return Ok(()) };
        if self.empty_if_compacted(partition, id, offset).await? {
            return Ok(());
        }
        self.mirrors.cut(partition, id, Offset(offset)).await?;
        self.save_reopened(partition, id, &saved).await?;
        // The cleaner may have finished between the first look and the cut.
        self.empty_if_compacted(partition, id, offset).await.map(drop)
    }

    /// The records from `offset` on may have replaced or aborted earlier ones, which the cleaner has then removed. Such a log
    /// is saved and emptied, so that it is copied again. Returns whether it was.
    async fn empty_if_compacted(
        &self,
        partition: &TopicPartition,
        id: Uuid,
        offset: i64,
    ) -> Result<bool, PartitionError> {
        let Some(log) = self.log(partition, id).await? else { return Ok(false) };
        if !has_holes(&self.cluster, partition, id, log.start.0..offset.min(log.end.0)).await? {
            return Ok(false);
        }
        self.save(partition, id, log.start.0).await?;
        self.mirrors.cut(partition, id, log.start).await?;
        Ok(true)
    }

    /// The leader responds once it rejects producers, and has committed all that it holds.
    async fn log(&self, partition: &TopicPartition, id: Uuid) -> Result<Option<MirrorLog>, ClientError> {
        self.mirrors.write(vec![MirrorWrite::nothing(partition.clone(), id)]).await.pop().transpose()
    }

    /// Returns `None` unless the log ends after `offset`.
    async fn save(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        offset: i64,
    ) -> Result<Option<Saved>, PartitionError> {
        let log = self.log(partition, topic_id).await?;
        let Some(log) = log.filter(|log| log.end.0 > offset) else {
            return Ok(None);
        };
        let start = offset.max(log.start.0);
        let end = log.end.0;
        let assignment =
            Assignment { partition: partition.clone(), topic_id, start, start_epoch: None, end: Some(end) };
        let saved = self.saved.save(&self.cluster, assignment).await;
        let saved = saved.map_err(|error| PartitionError::Permanent(format!("nothing is cut: {error}")))?;
        if saved.has_batches {
            (self.on_notice)(Notice::RecordsSaved {
                partition: partition.clone(),
                offsets: start..end,
                directory: saved.directory.clone(),
            });
        }
        Ok(Some(saved))
    }

    /// A cut that removes a commit marker reopens its transaction, which the source may have aborted. Only the log that
    /// has been cut knows where such a transaction begins.
    async fn save_reopened(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        saved: &Saved,
    ) -> Result<(), PartitionError> {
        let Some(log) = self.log(partition, topic_id).await? else {
            return Ok(());
        };
        let open = log.open_transactions.iter().map(|open| (open.producer_id.0, open.first_offset.0));
        let reopened: BTreeMap<i64, i64> =
            open.filter(|(producer, _)| saved.has_commit_of(*producer)).collect_map();
        let Some(start) = reopened.values().min().map(|first| log.start.0.max(*first)) else { return Ok(()) };
        let assignment = Assignment {
            partition: partition.clone(),
            topic_id,
            start,
            start_epoch: None,
            end: Some(log.end.0),
        };
        let transactions = ReopenedTransactions { count: reopened.len(), first_offset: start };
        self.saved.add_transactions(&self.cluster, assignment, &reopened, saved).await.map_err(|error| {
            PartitionError::Permanent(format!(
                "cannot save {transactions}: {error}; 'klamm consume --uncommitted' still reads the records"
            ))
        })?;
        (self.on_notice)(Notice::TransactionsSaved { partition: partition.clone(), transactions });
        Ok(())
    }

    /// A promotion has copied newer group offsets than those of a round that began before it.
    async fn commit_unpromoted(&mut self, checkpoint: &Checkpoint) -> Result<Vec<SkippedItem>, CopyError> {
        // The target is no standby of this source, so its groups, ACLs and quotas are its own.
        if self.copies_nothing {
            return Ok(Vec::new());
        }
        let present =
            describe(&self.mirrors, checkpoint.description.topics.iter().map(|topic| &topic.name)).await?;
        let is_mirror =
            |name: &TopicName| present.get(name.as_str()).is_some_and(|topic| !is_promoted(topic));
        let mut checkpoint = checkpoint.clone();
        checkpoint.description.topics.retain(|topic| is_mirror(&topic.name));
        for group in &mut checkpoint.description.groups {
            group.offsets.retain(|offset| is_mirror(&offset.topic));
        }
        if self.is_in_use {
            checkpoint.description.acls = None;
            checkpoint.description.quotas = None;
            checkpoint.description.groups.retain(|group| !group.offsets.is_empty());
        }
        self.renew_offsets(&checkpoint).await;
        self.inner.commit(&checkpoint).await
    }

    async fn renew_offsets(&mut self, checkpoint: &Checkpoint) {
        let now_ms = self.cluster.clock().now_ms();
        if !checkpoint.is_last && now_ms.abs_diff(self.renewed_ms) < RENEWAL_INTERVAL_MS {
            return;
        }
        self.renewed_ms = now_ms;
        // Offsets that have already expired are stored again.
        self.inner.forget_groups();
        if let Err(error) = groups::renew(&self.cluster, &checkpoint.description.groups, true).await {
            (self.on_notice)(Notice::OffsetsNotRenewed(error.to_string()));
        }
    }
}

pub async fn describe(
    mirrors: &Mirrors,
    names: impl Iterator<Item = &TopicName>,
) -> Result<BTreeMap<String, MirrorTopic>, ClientError> {
    let names: Vec<&str> = names.map(TopicName::as_str).collect();
    let topics = if names.is_empty() { Vec::new() } else { mirrors.describe(Some(&names)).await? };
    Ok(topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect_map())
}

impl Target for MirrorTarget {
    fn prepare<'a>(&'a mut self, description: &'a Description) -> Boxed<'a, Result<Prepared, CopyError>> {
        Box::pin(self.prepare_topics(description))
    }

    fn positions<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Result<Vec<Result<Position, PartitionError>>, CopyError>> {
        Box::pin(self.find_positions(partitions))
    }

    fn write<'a>(
        &'a mut self,
        runs: &'a [Run],
    ) -> Boxed<'a, Result<Vec<Result<(), PartitionError>>, CopyError>> {
        Box::pin(async move {
            let mut outcomes = self.inner.write(runs).await?;
            let partitions: Vec<&TopicPartition> = runs.iter().map(|run| &run.partition).collect();
            self.excuse_promoted(partitions.into_iter(), &mut outcomes).await?;
            Ok(outcomes)
        })
    }

    fn cut<'a>(&'a mut self, cut: &'a Cut) -> Boxed<'a, Result<(), PartitionError>> {
        match cut.cause {
            CutCause::Diverged => Box::pin(self.cut_diverged(cut)),
            // The source may be lost before the new copy is complete.
            CutCause::Recopy => Box::pin(async move {
                self.save(&cut.partition, self.inner.id_of(&cut.partition.topic), cut.offset).await?;
                self.inner.cut(cut).await
            }),
        }
    }

    fn start_anew<'a>(&'a mut self, topic: &'a TopicName) -> Boxed<'a, Result<(), PartitionError>> {
        self.inner.start_anew(topic)
    }

    fn commit<'a>(
        &'a mut self,
        checkpoint: &'a Checkpoint,
    ) -> Boxed<'a, Result<Vec<SkippedItem>, CopyError>> {
        Box::pin(self.commit_unpromoted(checkpoint))
    }
}
