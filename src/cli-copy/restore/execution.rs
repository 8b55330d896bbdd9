//! Carries out a plan: records first, then groups, ACLs, quotas and shippers' positions, and last the step that marks a topic
//! as finished. Whatever a kill interrupts is therefore done by the next run.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::args::Target;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Severity};
use klamm_client::admin::concurrently;
use klamm_client::mirror::Mirrors;
use klamm_copier::cluster_target::ClusterTarget;
use klamm_copier::cluster_target::access::Access;
use klamm_copier::cluster_target::groups::{self, Existing};
use klamm_copier::directory_source::{DirectorySource, StoredLog, StoredTopic, merged_groups};
use klamm_copier::positions::{self, CopiedTopic};
use klamm_copier::producing_target::{Meter, Produced, ProducingTarget};
use klamm_copier::{CopyError, Group, Options, SkippedItem, SkippedKind};
use klamm_directory::paths::split;
use klamm_storage::{Disk as _, RealDisk};
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Offset, ProducerId, TopicName, TopicPartition, Uuid};
use serde::Serialize;

use super::plan::Plan;
use super::{Action, Args, Step};
use crate::copying;

const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Each with its partition and its first offset.
type OpenTransactions = [(i32, ProducerId, Offset)];

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// The topics that this run has finished, with the transactions that were open at their ends.
    pub(super) finished: BTreeMap<TopicName, Vec<OpenTransaction>>,
    pub(super) errors: BTreeMap<TopicName, String>,
    pub(super) skipped: Vec<SkippedItem>,
    pub(super) warnings: Vec<String>,
    is_damaged: bool,
    is_interrupted: bool,
    is_disk_full: bool,
    /// No topic is finished, and another run continues with the newer records of the source.
    pub(super) must_read_on: bool,
    /// The same command would not complete a topic.
    pub(super) is_overtaken: bool,
}

#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct OpenTransaction {
    pub(super) partition: i32,
    pub(super) producer_id: i64,
    /// In the backup.
    pub(super) first_offset: i64,
}

impl Outcome {
    /// Adds what an earlier run of this command has written.
    pub(super) fn after(self, earlier: Option<&Self>) -> Self {
        let Some(earlier) = earlier else { return self };
        Self { records: self.records + earlier.records, bytes: self.bytes + earlier.bytes, ..self }
    }

    pub(super) fn exit(&self) -> Exit {
        match self {
            Self { is_damaged: true, .. } => Exit::Damage,
            Self { is_interrupted: true, .. } => Exit::Interrupted,
            Self { is_disk_full: true, .. } | Self { must_read_on: true, .. } => Exit::Failed,
            _ => Exit::failed_if(!self.errors.is_empty() || self.skipped.iter().any(|it| it.is_failure)),
        }
    }
}

struct Execution<'a> {
    args: &'a Args,
    plan: &'a Plan,
    output: &'a mut Output,
    outcome: Outcome,
}

pub(super) async fn execute(args: &Args, plan: &Plan, output: &mut Output) -> anyhow::Result<Outcome> {
    let mut execution = Execution { args, plan, output, outcome: Outcome::default() };
    let work = async {
        match plan.produce_reason {
            None => execution.restore_verbatim().await,
            Some(_) => execution.restore_by_producing().await,
        }
    };
    let dir = tokio::select! {
        biased;
        done = work => return done.map(|()| execution.outcome),
        dir = full_directory(args, plan) => dir,
    };
    let message = format!(
        "the disk of {} is full; after you free space, {}",
        dir.display(),
        super::how_to_continue(plan.until)
    );
    execution.output.error(&message);
    for step in execution.steps(|action| action.writes_records() || action == Action::Promote) {
        execution.outcome.errors.entry(step.stored.name().clone()).or_insert_with(|| message.clone());
    }
    Ok(Outcome { is_disk_full: true, ..execution.outcome })
}

/// Resolves once the target is a directory whose disk is full. Its controller and its coordinators do not name that cause, so
/// their requests would be retried for minutes.
async fn full_directory(args: &Args, plan: &Plan) -> PathBuf {
    let Ok(Target::Dir(target)) = args.connection.target() else { return std::future::pending().await };
    let disk = RealDisk::new();
    loop {
        plan.cluster.clock().wait(DISK_CHECK_INTERVAL).await;
        if split(&target).iter().all(|dir| disk.space(dir).is_ok_and(|space| space.is_full())) {
            return target;
        }
    }
}

impl<'a> Execution<'a> {
    fn steps(&self, is_selected: impl Fn(Action) -> bool) -> Vec<&'a Step> {
        self.plan.steps.iter().filter(|step| is_selected(step.action)).collect()
    }

    fn fail(&mut self, topic: &TopicName, error: &CopyError) {
        let message = error.to_string();
        let severity = if error.is_damage() { Severity::Damage } else { Severity::Failure };
        self.output.report(severity, format_args!("topic {topic}: {message}"));
        self.outcome.is_damaged |= error.is_damage();
        self.outcome.errors.insert(topic.clone(), message);
    }

    fn skip(&mut self, skipped: Vec<SkippedItem>) {
        for item in skipped {
            self.output.report(copying::severity_of(&item), &item);
            self.outcome.skipped.push(item);
        }
    }

    async fn warn_of_groups(&mut self, groups: &[Group], side: Ordering) {
        for warning in groups::differing(&self.plan.cluster, groups, side).await {
            self.output.warn(&warning);
            self.outcome.warnings.push(warning);
        }
    }

    /// If a restore is only repeated, a group gets just the offsets that it lacks in the topics that are finished. It may
    /// have been moved back on purpose.
    async fn store_groups_and_access(
        &mut self,
        mut written: Vec<Group>,
        mut finished: Vec<Group>,
    ) -> anyhow::Result<()> {
        let cluster = &self.plan.cluster;
        if self.plan.is_later_run() {
            written.append(&mut finished);
            if let Err(error) = groups::renew(cluster, &written, false).await {
                self.output.warn(klamm_copier::Notice::OffsetsNotRenewed(error.to_string()));
            }
        }
        self.warn_of_groups(&finished, Ordering::Less).await;
        finished.extend_from_slice(&self.plan.idle_groups);
        for (groups, existing) in [(written, Existing::Advance), (finished, Existing::Keep)] {
            let skipped = groups::commit(cluster, merged_groups(groups), existing).await;
            self.skip(skipped);
        }
        let skipped = self.plan.access.apply(cluster, &Access::default()).await?;
        self.skip(skipped);
        Ok(())
    }

    /// `open` has the transactions that are left out of each topic, whose lines no position may cover. A topic whose
    /// positions cannot be written gets an error, so that it stays unfinished.
    async fn store_positions(
        &mut self,
        topics: Vec<(&StoredTopic, &OpenTransactions)>,
    ) -> anyhow::Result<()> {
        let Plan { cluster, shipped_topics, until, .. } = self.plan;
        let mut copied = Vec::new();
        for (stored, open) in topics {
            let name = stored.name().as_str();
            if !shipped_topics.contains(stored.source_name.as_str()) {
                continue;
            }
            let end = |(partition, log): (TopicPartition, &StoredLog)| {
                let firsts = open.iter().filter(|it| it.0 == partition.partition).map(|it| it.2);
                firsts.fold(log.offsets.end, Offset::min).0
            };
            copied.push(CopiedTopic {
                source_name: stored.source_name.to_string(),
                source_id: stored.topic.id,
                name: name.to_owned(),
                id: cluster.topic(name, false).await.map(|topic| topic.id).unwrap_or_default(),
                ends: stored.partitions().map(end).collect(),
                keeps_offsets: self.plan.produce_reason.is_none(),
            });
        }
        let positions = &positions::stored(&self.plan.positions, &copied, until.map(|until| until.time_ms))?;
        let lacking = copied.iter().filter(|topic| topic.lacks_positions(positions)).map(|topic| {
            let why = format!(
                "compaction has left only later positions for topic {}, so 'klamm produce --resume' will send lines \
                 again that it has; to avoid that, delete the restored topic, and restore a whole run of the backup with \
                 '--run' in place of '--until'",
                topic.name
            );
            SkippedItem::failure(SkippedKind::Topic, POSITIONS_TOPIC, why)
        });
        self.skip(lacking.collect());
        let Err(error) = positions::Writer::new(cluster).write(positions, &copied).await else {
            return Ok(());
        };
        let item = error.skipped();
        if item.is_failure {
            for topic in &copied {
                self.outcome.errors.insert(TopicName::new(&topic.name)?, item.to_string());
            }
        }
        self.skip(vec![item]);
        Ok(())
    }

    /// Keeps a topic unfinished while its positions, one of its groups, an ACL or a quota is missing. The next run then
    /// stores them, and until then the topic is not in use.
    fn may_finish(&mut self, stored: &StoredTopic) -> bool {
        if self.outcome.errors.contains_key(stored.name()) {
            return false;
        }
        let missing = self.outcome.skipped.iter().filter(|it| it.is_failure).find(|it| match it.kind {
            SkippedKind::Group => stored.groups.iter().any(|group| group.name == it.name),
            SkippedKind::Acl | SkippedKind::Quota => true,
            _ => false,
        });
        let Some(missing) = missing.map(ToString::to_string) else { return true };
        self.outcome.errors.insert(stored.name().clone(), missing);
        false
    }

    /// The topics whose source has been compacted during this run, so that keys may be missing.
    fn overtaken_topics(&self) -> anyhow::Result<BTreeSet<TopicName>> {
        let mut topics = BTreeSet::new();
        for Step { stored, present, .. } in self.steps(Action::writes_records) {
            let earlier = present.as_ref().filter(|_| self.plan.produce_reason.is_none());
            for (at, log) in stored.logs.iter().enumerate() {
                let from = earlier.and_then(|it| it.offsets.get(at)).map_or(0, |offsets| offsets.end);
                if log.is_overtaken(Offset(from))? {
                    topics.insert(stored.name().clone());
                }
            }
        }
        Ok(topics)
    }

    fn fail_overtaken(&mut self, topics: &BTreeSet<TopicName>) {
        let why = "keys may be missing, because compaction may have replaced their records during the restore; delete the topic in \
                   the target, and restore it from a backup, or while nothing writes to the source";
        self.outcome.is_overtaken |= !topics.is_empty();
        for topic in topics {
            self.fail(topic, &CopyError::Source(why.to_owned()));
        }
    }

    async fn restore_verbatim(&mut self) -> anyhow::Result<()> {
        let mut copied = self.copy().await?;
        if self.outcome.is_interrupted {
            return Ok(());
        }
        let overtaken = self.overtaken_topics()?;
        if !overtaken.is_empty() && self.plan.until.is_none() && self.outcome.errors.is_empty() {
            self.outcome.must_read_on = true;
            return Ok(());
        }
        copied.retain(|(stored, _)| !overtaken.contains(stored.name()));
        self.fail_overtaken(&overtaken);
        let written = copied.iter().flat_map(|(stored, _)| stored.groups.clone()).collect();
        let finished = self.steps(|action| matches!(action, Action::None | Action::Promote));
        self.store_groups_and_access(
            written,
            finished.iter().flat_map(|it| it.stored.groups.clone()).collect(),
        )
        .await?;

        self.store_positions(copied.iter().map(|(stored, _)| (*stored, &[][..])).collect()).await?;
        copied.retain(|(stored, _)| self.may_finish(stored));
        let stopping = self.steps(|action| action == Action::Promote);
        let topics =
            copied.into_iter().chain(stopping.into_iter().map(|step| (&*step.stored, step.present_id())));
        let topics: Vec<(TopicName, Uuid)> = topics.map(|(stored, id)| (stored.name().clone(), id)).collect();
        let promotions = concurrently(topics, |(name, id)| {
            let mirrors = Mirrors::new(self.plan.cluster.clone());
            async move { (mirrors.promote(&name, id).await, name) }
        });
        for (promoted, name) in promotions.await {
            match promoted {
                Ok(promoted) => {
                    let aborted = promoted.aborted.iter().map(|it| OpenTransaction {
                        partition: it.partition,
                        producer_id: it.producer_id.0,
                        first_offset: it.first_offset.0,
                    });
                    self.outcome.finished.insert(name, aborted.collect());
                }
                Err(error) => self.fail(&name, &error.into()),
            }
        }
        Ok(())
    }

    /// Returns the topics that are complete, with their IDs in the target.
    async fn copy(&mut self) -> anyhow::Result<Vec<(&'a StoredTopic, Uuid)>> {
        let cluster = &self.plan.cluster;
        let topics: Vec<&StoredTopic> =
            self.steps(Action::writes_records).iter().map(|step| &*step.stored).collect();
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let source =
            Arc::new(DirectorySource::new(self.plan.cluster_id.clone(), cluster.clock().now_ms(), &topics));
        let mut target = ClusterTarget::new(cluster.clone(), self.plan.options.clone()).await?;
        let options = Options {
            bytes_per_second_max: self.args.copy.bytes_per_second_max(),
            follows_start: true,
            divergence_remedy: "the topic was restored from another backup, so restore this one with '--as', or save the topic with \
                                'klamm backup' and then delete it in the target",
            patience: cluster.options().api_timeout,
            ..Options::default()
        };
        let report = copying::copy(source.clone(), &mut target, &options, false, None, self.output).await?;
        let outcome = &mut self.outcome;
        outcome.records = report.records;
        outcome.bytes = report.bytes;
        outcome.is_interrupted = report.interrupted;
        outcome.skipped = report.skipped;
        outcome.is_damaged = source.is_damaged();
        for gap in report.gaps {
            let error = format!("the backup has deleted records since the restore began: {gap}");
            outcome.errors.insert(gap.topic, error);
        }
        let mut complete = BTreeSet::new();
        for partition in report.partitions {
            match partition.error {
                None if partition.complete => drop(complete.insert(partition.topic_partition())),
                None => {}
                Some(error) => drop(outcome.errors.insert(partition.topic, error)),
            }
        }
        let mut copied = Vec::new();
        for stored in topics {
            if !stored.partitions().all(|(partition, _)| complete.contains(&partition)) {
                outcome
                    .errors
                    .entry(stored.name().clone())
                    .or_insert_with(|| "it is not complete".to_owned());
            } else if !outcome.errors.contains_key(stored.name()) {
                copied.push((stored, target.id_of(stored.name())));
            }
        }
        Ok(copied)
    }

    async fn restore_by_producing(&mut self) -> anyhow::Result<()> {
        let target = ProducingTarget::new(&self.plan.cluster);
        let mut produced = self.produce(&target).await;
        let overtaken = self.overtaken_topics()?;
        produced.retain(|(name, _)| !overtaken.contains(name));
        self.fail_overtaken(&overtaken);
        let written =
            merged_groups(produced.iter_mut().flat_map(|(_, topic)| std::mem::take(&mut topic.groups)));
        self.warn_of_groups(&written, Ordering::Greater).await;
        let mut finished = Vec::new();
        for step in self.steps(|action| action == Action::None) {
            finished.extend(ProducingTarget::translate(&step.stored, &step.inspection)?);
        }
        self.store_groups_and_access(written, finished).await?;

        let steps = self.steps(Action::writes_records);
        let stored = |name: &TopicName| {
            steps.binary_search_by(|step| step.stored.name().cmp(name)).ok().map(|at| &*steps[at].stored)
        };
        self.store_positions(
            produced.iter().filter_map(|(name, it)| Some((stored(name)?, &it.open[..]))).collect(),
        )
        .await?;
        produced.retain(|(name, _)| stored(name).is_none_or(|stored| self.may_finish(stored)));
        let ends = concurrently(produced, |(name, produced)| {
            let target = target.clone();
            async move { (target.finish(&name, &produced).await, name, produced) }
        });
        for (ended, name, produced) in ends.await {
            self.skip(produced.skipped);
            match ended {
                Ok(skipped) => {
                    self.skip(skipped);
                    let open = produced.open.into_iter().map(|(partition, producer, first)| {
                        OpenTransaction { partition, producer_id: producer.0, first_offset: first.0 }
                    });
                    self.outcome.finished.insert(name, open.collect());
                }
                Err(error) => self.fail(&name, &error),
            }
        }
        Ok(())
    }

    /// Returns the topics that are complete.
    async fn produce(&mut self, target: &ProducingTarget) -> Vec<(TopicName, Produced)> {
        let steps = self.steps(Action::writes_records);
        let bar = self.output.progress_bytes(steps.iter().map(|step| step.bytes).sum(), "restoring");
        let meter =
            Meter::new(Arc::clone(self.plan.cluster.clock()), self.args.copy.bytes_per_second_max(), {
                let bar = bar.clone();
                move |bytes| bar.inc(bytes)
            });
        let outcomes = concurrently(steps.into_iter().cloned(), |step| {
            let target = target.clone();
            let meter = Arc::clone(&meter);
            async move {
                let produced = async {
                    if step.action == Action::Create {
                        target.create(&step.stored, step.replication_factor, &step.settings).await?;
                    }
                    target.produce(&step.stored, &step.inspection, &step.settings, &meter).await
                };
                (produced.await, step.stored.name().clone())
            }
        });
        let outcomes = outcomes.await;
        bar.finish_and_clear();
        self.outcome.records = meter.records_written();
        self.outcome.bytes = meter.bytes_written();
        let mut complete = Vec::new();
        for (produced, name) in outcomes {
            match produced {
                Ok(produced) => complete.push((name, produced)),
                Err(error) => self.fail(&name, &error),
            }
        }
        complete
    }
}
