//! Finds out whether a topic exists in the target, what it holds, and whether it may be written.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use klamm_cli_base::denial::explain;
use klamm_client::admin::{AuthorizedTopic, ConfigResource};
use klamm_client::denial::not_authorized_message;
use klamm_client::mirror::{MirrorState, MirrorTopic, Mirrors};
use klamm_client::{BrokerError, ClientError, Cluster};
use klamm_copier::cluster_target::replication::Replication;
use klamm_copier::cluster_target::settings::{Described, Settings};
use klamm_copier::cluster_target::{TargetOptions, Topics, cuts_to_reopen, has_records, is_copy_of};
use klamm_copier::directory_source::StoredTopic;
use klamm_copier::producing_target::{Inspection, ProducingTarget, TargetState};
use klamm_protocol::ErrorCode;
use klamm_security::authorization::Operation;
use klamm_types::{Collect as _, Offset, SCHEMAS_TOPIC, TopicName, TopicPartition, Uuid, plural};

use super::{Action, Step, Until};
use crate::copying::time_text;

const IS_IN_USE: &str = "it was restored up to other offsets, and is in use";
const IS_ORIGINAL: &str = "it is the topic that the backup was made of";
const IS_MIRROR: &str = "it is a mirror in the target";

/// A topic of the target.
#[derive(Debug, Clone, Default)]
pub(super) struct Present {
    pub(super) id: Uuid,
    replication_factor: i16,
    /// By partition.
    pub(super) offsets: Vec<Range<i64>>,
    pub(super) settings: Settings,
    may_write: bool,
    /// `None` if the target does not tell, as Apache Kafka does not.
    mirror: Option<MirrorTopic>,
}

pub(super) struct TargetSnapshot {
    pub(super) cluster: Cluster,
    /// The source's.
    pub(super) cluster_id: Option<String>,
    pub(super) present: BTreeMap<TopicName, Present>,
    pub(super) replication: Replication,
    pub(super) options: TargetOptions,
    pub(super) until: Option<Until>,
    pub(super) backup_id: Uuid,
    pub(super) verbatim: Option<Topics>,
    pub(super) producing: ProducingTarget,
    /// The command that mends the original of a topic.
    pub(super) repair: String,
}

/// The error is the reason for a refusal.
type Decision = Result<Action, String>;

impl Present {
    pub(super) fn is_empty(&self) -> bool {
        self.offsets.iter().all(Range::is_empty)
    }

    pub(super) fn restored_run(&self) -> Option<u64> {
        self.mirror.as_ref()?.source.restore.run
    }

    pub(super) async fn of_all(
        cluster: &Cluster,
        topics: &[StoredTopic],
        is_verbatim: bool,
    ) -> anyhow::Result<BTreeMap<TopicName, Self>> {
        let mut all = Self::outlines(cluster, topics).await?;
        let partitions = all.iter().flat_map(|(name, present)| {
            (0..).zip(&present.offsets).map(|(number, _)| TopicPartition::new(name.clone(), number))
        });
        for (partition, bounds) in cluster.bounds_of(&partitions.collect::<Vec<_>>()).await {
            let (start, end) = bounds.map_err(|error| anyhow!(error.naming(&partition)))?;
            let present = all.get_mut(&partition.topic);
            if let Some(offsets) =
                present.and_then(|it| it.offsets.get_mut(usize::try_from(partition.partition).ok()?))
            {
                *offsets = start.offset.unwrap_or_default().0..end.offset.unwrap_or_default().0;
            }
        }
        let names: Vec<&str> = all.keys().map(TopicName::as_str).collect();
        let resources: Vec<_> = names.iter().map(|name| ConfigResource::topic(name)).collect();
        let described = cluster.describe_configs(None, &resources).await?;
        let mirrors = match Mirrors::new(cluster.clone()).describe(Some(&names)).await {
            Err(_) if !is_verbatim => Vec::new(),
            mirrors => mirrors?,
        };
        let mut mirrors: BTreeMap<String, MirrorTopic> =
            mirrors.into_iter().map(|it| (it.name.clone(), it)).collect_map();
        for configs in described {
            let name = TopicName::new(&configs.name)?;
            configs.check(format_args!("the settings of {name}")).map_err(|error| {
                explain(error, cluster.options(), "describe-configs", &format!("topic:{name}"))
            })?;
            all.entry(name).and_modify(|present| present.settings = Described::of(&configs).own);
        }
        for (name, present) in &mut all {
            present.mirror = mirrors.remove(name.as_str());
        }
        Ok(all)
    }

    /// What Metadata tells about those of the topics that exist.
    async fn outlines(
        cluster: &Cluster,
        topics: &[StoredTopic],
    ) -> anyhow::Result<BTreeMap<TopicName, Self>> {
        let names: Vec<&str> = topics.iter().map(|stored| stored.name().as_str()).collect();
        let mut all = BTreeMap::new();
        for AuthorizedTopic { metadata: topic, operations } in cluster.describe_topics(&names).await? {
            let name = TopicName::new(&topic.name)?;
            match BrokerError::check(topic.error.code(), || format!("topic {name}"), None) {
                Err(error) if error.code == ErrorCode::UnknownTopicOrPartition => continue,
                checked => checked
                    .map_err(|error| explain(error, cluster.options(), "write", &format!("topic:{name}")))?,
            }

            let present = Self {
                id: topic.id,
                replication_factor: i16::try_from(
                    topic.partitions.first().map_or(0, |it| it.replicas.len()),
                )?,
                offsets: vec![0..0; topic.partitions.len()],
                may_write: !operations.denies(Operation::Write),
                ..Self::default()
            };
            all.insert(name, present);
        }
        Ok(all)
    }
}

impl TargetSnapshot {
    pub(super) async fn step(&self, mut stored: StoredTopic) -> anyhow::Result<Step> {
        let name = stored.name().clone();
        let present = self.present.get(stored.name());
        if let Some(present) = present.filter(|_| self.verbatim.is_some()) {
            stored.skip_losses_at(present.offsets.iter().map(|offsets| offsets.end));
        }
        let replication_factor = match present {
            Some(present) => present.replication_factor,
            None => self.replication.factor(name.as_str(), stored.topic.replication_factor).await?,
        };
        let mut step = Step {
            action: Action::Reject,
            reason: None,
            present: present.cloned(),
            is_writable: present.is_none_or(|present| present.may_write),
            inspection: Inspection::default(),
            replication_factor,
            settings: Settings::new(),
            bytes: stored.logs.iter().map(|log| log.size_bytes()).sum::<Result<_, _>>()?,
            stored: Arc::new(stored),
        };
        let decision = match present {
            None => self.of_missing(&mut step).await.map_err(anyhow::Error::from),
            Some(present) => self.of_present(&mut step, present).await,
        };
        match decision.with_context(|| format!("topic {name}"))? {
            Ok(action) => step.action = action,
            Err(reason) => step.reason = Some(reason),
        }
        Ok(step)
    }

    async fn of_missing(&self, step: &mut Step) -> Result<Decision, ClientError> {
        let topic = &step.stored.topic;
        let validated = match &self.verbatim {
            Some(topics) => {
                topics.validate(topic, &topics.source_of(self.cluster_id.as_deref(), topic)).await
            }
            None => {
                let settings = self.options.settings_for(topic);
                self.producing.validate(&step.stored, step.replication_factor, settings).await
            }
        };
        match validated {
            Ok(()) => Ok(Ok(Action::Create)),
            Err(ClientError::Broker(error)) if !error.code.is_retriable() => {
                step.is_writable = false;
                let is_denied =
                    self.verbatim.is_some() && error.code == ErrorCode::ClusterAuthorizationFailed;
                let remedy = if is_denied { "; '--produce' restores without CLUSTER_ACTION" } else { "" };
                let error = BrokerError { about: String::new(), ..error };
                Ok(Err(format!("it cannot be created: {error}{remedy}")))
            }
            Err(error) => Err(error),
        }
    }

    async fn of_present(&self, step: &mut Step, present: &Present) -> anyhow::Result<Decision> {
        let stored = Arc::clone(&step.stored);
        if !present.may_write {
            let resource = format!("topic:{}", stored.name());
            return Ok(Err(not_authorized_message(self.cluster.options(), "write", &resource)));
        }
        let has = present.offsets.len();
        let needs = stored.logs.len();
        let decision = match (&self.verbatim, &present.mirror) {
            (Some(topics), Some(mirror)) => {
                let source = topics.source_of(self.cluster_id.as_deref(), &stored.topic);
                verbatim_decision(&stored, present, mirror, is_copy_of(mirror, &source))
            }
            (None, Some(mirror)) if mirror.state == MirrorState::Mirror => Err(IS_MIRROR.to_owned()),
            (None, Some(mirror)) if mirror.state.is_read_only() => {
                return Ok(Err(
                    "a restore that keeps its offsets has not finished; continue that without '--produce'"
                        .to_owned(),
                ));
            }
            _ if has < needs => Ok(Action::Fill),
            _ if stored.topic.id == Some(present.id) && !present.is_empty() => Err(IS_ORIGINAL.to_owned()),
            _ => {
                step.inspection = self.producing.inspect(&stored, &present.offsets).await?;
                producing_decision(&stored, &step.inspection)
            }
        };
        let decision = match decision {
            Ok(action @ (Action::Resume | Action::Promote | Action::TopUp)) => {
                if let Some(why) = self.other_until(step, present, action) {
                    return Ok(Err(why));
                }
                self.continuation(&stored, present, action).await?
            }
            decision => decision,
        };
        let may_grow = self.verbatim.is_some() && has < needs;
        let decision = decision.and_then(|action| match action {
            Action::None | Action::Promote => Ok(action),
            Action::Resume | Action::TopUp if may_grow => Ok(action),
            _ if has == needs => Ok(action),
            _ => Err(format!("it has {} in the target, but {needs} in the backup", plural(has, "partition"))),
        });
        Ok(decision.map_err(|reason| self.with_remedy(stored.name(), &reason)))
    }

    fn with_remedy(&self, topic: &TopicName, reason: &str) -> String {
        let remedy = if topic.as_str() == SCHEMAS_TOPIC {
            format!(
                "'--exclude {SCHEMAS_TOPIC}' keeps the target's schemas. To replace them, save them with 'klamm backup', stop its registry and delete the topic"
            )
        } else {
            "restore it under another name with '--as', use '--exclude', or save the target's with 'klamm backup' and then delete it in the target".to_owned()
        };
        if reason == IS_ORIGINAL {
            let repair = &self.repair;
            return format!(
                "{reason}. If it is damaged, {repair} takes the lost records while its node is stopped. Otherwise {remedy}"
            );
        }
        format!("{reason}; {remedy}")
    }

    /// Why the topic cannot be continued with this `--until`. A later time would let in what the first run was to leave out.
    fn other_until(&self, step: &Step, present: &Present, action: Action) -> Option<String> {
        let mirror = present.mirror.as_ref().filter(|_| self.verbatim.is_some() && action != Action::TopUp);
        let interrupted =
            mirror.map(|mirror| mirror.source.restore.until_ms).or(step.inspection.interrupted());
        let is_cut = step.stored.logs.iter().any(|log| log.until_ms().is_some());
        match interrupted {
            Some(Some(earlier_ms)) if self.until.is_none_or(|until| until.time_ms != earlier_ms) => Some(format!(
                "its restore was begun with another time; continue it with '--until {}', or delete it in the target",
                time_text(earlier_ms)
            )),
            None if is_cut && self.until.is_some_and(|until| until.is_relative) => Some(
                "it has been restored before, and a relative '--until' has moved since; give a date and a time to add \
                 the records up to it"
                    .to_owned(),
            ),
            _ => None,
        }
    }

    /// Whether the backup still continues what the target has of an earlier restore.
    async fn continuation(
        &self,
        stored: &StoredTopic,
        present: &Present,
        action: Action,
    ) -> anyhow::Result<Decision> {
        let Some(mirror) =
            present.mirror.as_ref().filter(|_| self.verbatim.is_some() && action != Action::Promote)
        else {
            return Ok(Ok(action));
        };
        // An older klamm has not noted the run.
        let run = mirror.source.restore.run.or((action == Action::TopUp).then_some(0));
        if run
            .zip(stored.replaced_after_run)
            .is_some_and(|(restored, replaced_after)| restored <= replaced_after)
        {
            return Ok(Err("the backup has replaced records of it since its restore began".to_owned()));
        }
        // After a failover, two clusters continue the same topic differently.
        if action == Action::TopUp
            && self.cluster_id.as_deref().unwrap_or_default() != mirror.source.cluster_id
        {
            return Ok(Err("it is a copy from another cluster than this backup's".to_owned()));
        }
        // Only one backup is known to have every tombstone and marker for the records that it had earlier.
        let earlier_id = mirror.source.restore.directory_id;
        let is_other =
            if earlier_id.is_zero() { action == Action::TopUp } else { earlier_id != self.backup_id };
        if is_other && stored.topic.is_compacted() {
            return Ok(Err(
                "it is compacted, and its records in the target are not known to be from this backup"
                    .to_owned(),
            ));
        }
        let cuts = cuts_to_reopen(&self.cluster, stored.name(), mirror).await?;
        if action == Action::TopUp && cuts.is_none() {
            return Ok(Err(IS_IN_USE.to_owned()));
        }
        let cuts = cuts.into_iter().flatten().collect_map();
        Ok(self.deletion(stored, present, &cuts).await?.map_or(Ok(action), Err))
    }

    /// Why continuing after these `cuts` would delete records of the target, which may have their last copy.
    async fn deletion(
        &self,
        stored: &StoredTopic,
        present: &Present,
        cuts: &BTreeMap<TopicPartition, Offset>,
    ) -> anyhow::Result<Option<String>> {
        for ((partition, log), offsets) in stored.partitions().zip(&present.offsets) {
            let kept_end = cuts.get(&partition).copied().unwrap_or(Offset(offsets.end));
            let source_start = log.offsets.start;
            if offsets.start < kept_end.0 && kept_end < source_start {
                return Ok(Some(format!(
                    "the source begins after the target's end: neither has offsets {kept_end} to {} of {partition}, and a \
                     restore deletes nothing in its target",
                    source_start.previous()
                )));
            }
            for lacking in log.lacking(kept_end..Offset(offsets.end)) {
                if has_records(&self.cluster, &partition, present.id, lacking.clone()).await? {
                    return Ok(Some(format!(
                        "{partition} is compacted and had an open transaction, so it has to be copied again, but the source \
                         cannot replace the target's offsets {} to {}",
                        lacking.start,
                        lacking.end.previous()
                    )));
                }
            }
        }
        Ok(None)
    }
}

fn verbatim_decision(
    stored: &StoredTopic,
    present: &Present,
    mirror: &MirrorTopic,
    is_copy: bool,
) -> Decision {
    let ends = || stored.logs.iter().map(|log| log.offsets.end.0);
    let target_ends = || present.offsets.iter().map(|offsets| offsets.end);
    let promoted_at = || mirror.partitions.iter().map_while(|it| it.promotions.last()).map(|it| it.offset.0);
    // A top-up that was interrupted may not have cut the abort markers of the earlier promotion yet.
    let copied_ends = || promoted_at().chain(target_ends().skip(promoted_at().count()));
    match mirror.state {
        MirrorState::Restore if is_copy => match ends().zip(copied_ends()).position(|(end, has)| has > end) {
            Some(number) => Err(format!(
                "an unfinished restore has written partition {number} beyond the end of this one"
            )),
            None => Ok(Action::Resume),
        },
        // Abort markers may follow the copied records.
        MirrorState::Stopping if is_copy && ends().zip(target_ends()).all(|(end, has)| has >= end) => {
            Ok(Action::Promote)
        }
        MirrorState::Promoted if is_copy && promoted_at().eq(ends()) => Ok(Action::None),
        MirrorState::Mirror => Err(IS_MIRROR.to_owned()),
        MirrorState::Restore | MirrorState::Stopping => {
            Err("another restore of it has not finished".to_owned())
        }
        _ if target_ends().all(|end| end == 0) => Ok(Action::Fill),
        MirrorState::Promoted if is_copy => {
            let is_earlier = promoted_at().zip(ends()).all(|(promoted_at, end)| promoted_at <= end);
            if is_earlier { Ok(Action::TopUp) } else { Err(IS_IN_USE.to_owned()) }
        }
        _ if stored.topic.id == Some(present.id) => Err(IS_ORIGINAL.to_owned()),
        _ if present.is_empty() => Err("it has held other records, so the offsets are taken".to_owned()),
        _ => Err("it holds other records in the target".to_owned()),
    }
}

fn producing_decision(stored: &StoredTopic, inspection: &Inspection) -> Decision {
    match inspection.target_state() {
        TargetState::Empty => Ok(Action::Fill),
        TargetState::Unfinished => Ok(Action::Resume),
        TargetState::Finished => Ok(Action::None),
        TargetState::Other(number, offset) => {
            let location = offset.map(|offset| format!(", offset {offset}")).unwrap_or_default();
            // Records are matched by their number from the source's start.
            let has_deleted = stored.logs.iter().any(|log| log.offsets.start > Offset::ZERO);
            let cause = if has_deleted { ", or older ones that the source no longer has" } else { "" };
            Err(format!("it holds other records in the target (partition {number}{location}){cause}"))
        }
    }
}
