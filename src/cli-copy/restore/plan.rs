//! Decides what a restore does with each topic. It only reads the target.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_cli_base::args::Target;
use klamm_client::Cluster;
use klamm_client::admin::concurrently;
use klamm_client::mirror::{Mirrors, RestorePoint};
use klamm_config::without_unit;
use klamm_copier::cluster_target::access::{Access, Scope, acls_of_topic};
use klamm_copier::cluster_target::replication::Replication;
use klamm_copier::cluster_target::{ClusterTarget, Mode, TargetOptions, settings};
use klamm_copier::directory_source::{StoredLog, StoredTopic};
use klamm_copier::producing_target::ProducingTarget;
use klamm_copier::{Acl, Group, positions};
use klamm_directory::contents::{Contents, GroupChoice};
use klamm_directory::paths::shown;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Collect as _, Offset, Order as _, SCHEMAS_TOPIC, plural, suggest};

use super::target_state::{Present, TargetSnapshot};
use super::{Action, Args, Step, Until, local_settings, retention};

pub(super) struct Plan {
    pub(super) cluster: Cluster,
    /// Why the target cannot keep offsets; `None` if it can.
    pub(super) produce_reason: Option<String>,
    pub(super) cluster_id: Option<String>,
    pub(super) run: Option<(u64, i64)>,
    pub(super) until: Option<Until>,
    pub(super) options: TargetOptions,
    /// Sorted by name.
    pub(super) steps: Vec<Step>,
    pub(super) access: Access,
    /// The groups that have only settings.
    pub(super) idle_groups: Vec<Group>,
    pub(super) group_choices: Vec<GroupChoice>,
    /// The positions of shippers, unless their whole topic is restored.
    pub(super) positions: Vec<StoredLog>,
    /// The topics that have `positions`, by their names in the backup.
    pub(super) shipped_topics: BTreeSet<String>,
    /// What is the same in every restore of this backup, and no loss.
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// What the source lacks: its gaps, and what `--partial` accepts.
    pub(super) defects: Vec<String>,
    /// What the source has, and the target cannot take.
    pub(super) omissions: Vec<String>,
    /// What prevents the restore, besides the reasons of single topics.
    pub(super) rejections: Vec<String>,
}

impl Plan {
    pub(super) async fn new(
        args: &Args,
        until: Option<Until>,
        mut contents: Contents,
        cluster: Cluster,
    ) -> anyhow::Result<Self> {
        let topics = adapted(args, std::mem::take(&mut contents.topics));
        let renamed = topics.iter().filter(|stored| stored.source_name != *stored.name());
        let options = TargetOptions {
            mode: Mode::Restore,
            replication_factor: args.replication_factor,
            access: Scope::Nothing,
            is_two_way: false,
            settings: args
                .config
                .iter()
                .map(|(key, value)| (key.clone(), without_unit(key, value)))
                .collect_map(),
            source_names: renamed
                .map(|stored| (stored.name().clone(), stored.source_name.clone()))
                .collect_map(),
            restore: RestorePoint {
                run: contents.run.map(|(number, _)| number),
                directory_id: contents.backup_id,
                until_ms: until.map(|until| until.time_ms),
            },
        };
        let produce_reason = if args.produce {
            Some("'--produce' is given".to_owned())
        } else {
            Mirrors::new(cluster.clone()).unsupported_reason().await?
        };
        let mut plan = Self {
            produce_reason,
            cluster,
            cluster_id: contents.cluster_id.take(),
            run: contents.run,
            until,
            options,
            steps: Vec::new(),
            access: Access::default(),
            idle_groups: if args.no_groups || args.name.is_some() {
                Vec::new()
            } else {
                std::mem::take(&mut contents.idle_groups)
            },
            group_choices: Vec::new(),
            positions: Vec::new(),
            shipped_topics: BTreeSet::new(),
            notes: std::mem::take(&mut contents.notes),
            warnings: std::mem::take(&mut contents.warnings),
            defects: Vec::new(),
            omissions: Vec::new(),
            rejections: Vec::new(),
        };
        plan.decide(args, topics, contents).await?;
        Ok(plan)
    }

    /// Chooses what is written, and finds what the target would refuse.
    async fn decide(
        &mut self,
        args: &Args,
        topics: Vec<StoredTopic>,
        mut contents: Contents,
    ) -> anyhow::Result<()> {
        self.choose_actions(args, topics).await?;
        self.skip_foreign_schemas(args);
        self.choose_positions(args)?;
        self.note_group_choices(args, std::mem::take(&mut contents.group_choices));
        let keeps_offsets = self.produce_reason.is_none();
        self.warnings
            .extend(self.steps.iter().filter_map(|step| retention::deleted_since(step, keeps_offsets)));
        self.choose_settings().await?;
        if keeps_offsets {
            self.compare_starts();
        }
        self.choose_access(args, &contents);
        self.check_defects(args, &contents);
        self.note_gaps();
        self.check_settings().await?;
        self.check_groups().await;
        if args.name.is_none() {
            self.name_moved_groups(&contents.all_groups).await;
        }
        self.check_acls().await?;
        self.check_quotas().await;
        Ok(())
    }

    pub(super) fn is_rejected(&self) -> bool {
        !self.rejections.is_empty() || self.steps.iter().any(|step| step.action == Action::Reject)
    }

    /// Whether the target is the cluster that the backup was made of.
    pub(super) fn is_same_cluster(&self) -> bool {
        self.cluster_id.is_some() && self.cluster_id == self.cluster.latest().cluster_id
    }

    /// Whether the target has been restored from an earlier run of the backup.
    pub(super) fn is_later_run(&self) -> bool {
        let run = self.run.map(|(number, _)| number);
        self.steps.iter().any(|step| {
            let restored = step.present.as_ref().and_then(Present::restored_run);
            // A topic that is produced to does not tell a top-up from the rest of a restore.
            step.action == Action::TopUp
                || (step.action == Action::Resume && self.produce_reason.is_some())
                || (step.action == Action::None && restored.is_some() && restored < run)
        })
    }

    async fn choose_actions(&mut self, args: &Args, topics: Vec<StoredTopic>) -> anyhow::Result<()> {
        let cluster = &self.cluster;
        let verbatim = match self.produce_reason {
            None => Some(ClusterTarget::new(cluster.clone(), self.options.clone()).await?.topics().clone()),
            Some(_) => None,
        };
        let dir = match args.connection.target()? {
            Target::Dir(dir) => dir,
            Target::Cluster(_) => "DIR".into(),
        };
        let repair = suggest!("verify --repair {} --from {}", dir.display(), shown(&args.directory));
        let snapshot = Arc::new(TargetSnapshot {
            repair: repair.without_target().to_string(),
            present: Present::of_all(cluster, &topics, verbatim.is_some()).await?,
            cluster: cluster.clone(),
            cluster_id: self.cluster_id.clone(),
            replication: Replication::of(cluster, self.options.replication_factor).await?,
            options: self.options.clone(),
            producing: ProducingTarget::new(cluster),
            until: self.until,
            backup_id: self.options.restore.directory_id,
            verbatim,
        });
        let steps = concurrently(topics, |stored| {
            let snapshot = Arc::clone(&snapshot);
            async move { snapshot.step(stored).await }
        });
        self.steps = steps.await.into_iter().collect::<anyhow::Result<_>>()?;
        Ok(())
    }

    /// Schemas come along with any topic, which must not keep it out of a cluster that has a registry.
    fn skip_foreign_schemas(&mut self, args: &Args) {
        let patterns = &args.selection.topics;
        let is_requested = patterns.is_empty() || patterns.iter().any(|name| name == SCHEMAS_TOPIC);
        let schemas = self.steps.iter_mut().find(|step| step.stored.name().as_str() == SCHEMAS_TOPIC);
        if let Some(step) = schemas.filter(|step| step.action == Action::Reject && !is_requested) {
            step.action = Action::Skip;
            self.warnings.push(format!(
                "{SCHEMAS_TOPIC} is left as it is in the target, whose schema IDs may differ from those in the backup"
            ));
        }
    }

    /// The positions of shippers are copied by key, unless the target can get their topic as it is, with all others.
    fn choose_positions(&mut self, args: &Args) -> anyhow::Result<()> {
        let selection = args.selection.selection();
        let found = self.steps.iter().position(|step| step.stored.name().as_str() == POSITIONS_TOPIC);
        let Some(at) = found.filter(|_| !selection.asks_for_positions()) else { return Ok(()) };
        let step = &self.steps[at];
        let is_whole = selection.topics.is_empty()
            && self.until.is_none()
            && self.produce_reason.is_none()
            && step.action != Action::Reject;
        let shipped = positions::shipped_topics(&step.stored.logs)?;
        // A position names the ID of its topic, and a topic that was created beforehand keeps its own.
        let has_other_id = |it: &Step| it.present.is_some() && it.stored.topic.id != Some(it.present_id());
        let is_shipped_to = |it: &Step| shipped.contains(it.stored.name().as_str());
        let is_begun = matches!(step.action, Action::Resume | Action::Promote);
        let is_whole =
            is_whole && (is_begun || !self.steps.iter().any(|it| has_other_id(it) && is_shipped_to(it)));
        if !is_whole || step.action == Action::None {
            self.positions.clone_from(&step.stored.logs);
            self.shipped_topics = shipped;
        }
        if !is_whole {
            self.steps.remove(at);
        }
        Ok(())
    }

    fn note_group_choices(&mut self, args: &Args, choices: Vec<GroupChoice>) {
        self.group_choices = if args.no_groups { Vec::new() } else { choices };
        for choice in &self.group_choices {
            let GroupChoice { group, topic, partition, earlier_run, earlier_offset, later_offset, .. } =
                choice;
            let earlier = earlier_offset.map_or("no offset".to_owned(), |offset| format!("offset {offset}"));
            let run = earlier_run.map_or("any run".to_owned(), |number| format!("run {number},"));
            let from = earlier_offset.unwrap_or(choice.first_offset);
            let records = plural(later_offset.abs_diff(from), "record");
            let (of_earlier, of_later) =
                if from < *later_offset { ("repeat", "skip") } else { ("skip", "repeat") };
            let chosen = if args.earlier_offsets {
                "It gets the earlier"
            } else {
                "It gets the later; '--earlier-offsets' takes the other"
            };
            self.warnings.push(format!(
                "group {group} had {earlier} in {topic}-{partition} in {run} before the time of '--until', \
                 and has offset {later_offset} after it: the earlier may {of_earlier} {records}, and the later may \
                 {of_later} them. {chosen}"
            ));
        }
    }

    /// Says where an earlier restore begins before the source, and keeps groups and settings from passing over its records.
    fn compare_starts(&mut self) {
        let is_continued = |step: &&mut Step| {
            matches!(step.action, Action::Resume | Action::TopUp | Action::Promote | Action::None)
        };
        for step in self.steps.iter_mut().filter(is_continued) {
            let Some(present) = &step.present else { continue };
            let mut older = Vec::new();
            for ((partition, log), offsets) in step.stored.partitions().zip(&present.offsets) {
                let (start, source_start) = (offsets.start, log.offsets.start.0);
                if source_start <= start || offsets.end == 0 {
                    continue;
                }
                // The restore was killed before it could move the start into that batch.
                if step.action == Action::Resume && log.has_first_batch_at(Offset(start)) {
                    continue;
                }
                let range = format!("offsets {start} to {} of {partition}", source_start - 1);
                if offsets.is_empty() {
                    self.warnings.push(format!("neither the source nor the target has {range}"));
                } else {
                    self.notes.push(format!("the target keeps {range}, which the source no longer has"));
                    older.push((partition.partition, start));
                }
            }
            for &(partition, start) in &older {
                Arc::make_mut(&mut step.stored).lower_groups(partition, start);
            }
            if !older.is_empty() && step.action.writes_records() {
                self.warnings.extend(retention::keep_older_records(step, &self.options.settings));
            }
        }
    }

    /// `--config` comes first, then what an existing topic has, and then the backup with the defaults of its source.
    async fn choose_settings(&mut self) -> anyhow::Result<()> {
        let overridden = settings::overridden_defaults(&settings::topic_defaults(&self.cluster).await?);
        let now_ms = self.cluster.clock().now_ms();
        let is_same_cluster = self.is_same_cluster();
        for step in self.steps.iter_mut().filter(|step| step.action.writes_records()) {
            let own = step.present.as_ref().map(|present| present.settings.clone()).unwrap_or_default();
            let mut chosen = step.inspection.unsuspended(own.clone());
            let given = self.options.settings_for(&step.stored.topic);
            let left_out = self.options.settings.keys().filter(|key| !given.contains_key(*key));
            self.notes.extend(retention::kept_compacted(step, left_out));
            chosen.extend(given.clone());
            // A topic that the user has prepared keeps its settings, but those of a top-up may just be out of date.
            let findings =
                if step.action == Action::TopUp { &mut self.rejections } else { &mut self.warnings };
            findings.extend(retention::stricter_settings(step, &chosen, &given));
            step.settings.clone_from(&overridden);
            step.settings.extend(step.stored.topic.portable_settings());
            step.settings.extend(chosen.clone());
            self.warnings.extend(local_settings::add(step, is_same_cluster));
            self.warnings.extend(local_settings::lost_replicas(step, is_same_cluster));
            self.rejections.extend(retention::compacted_and_tiered(step));
            self.warnings.extend(retention::lift(step, &chosen, now_ms)?);
            let has_no_records = step.stored.logs.iter().all(|log| log.offsets.is_empty());
            if self.produce_reason.is_some()
                && step.action == Action::Fill
                && has_no_records
                && step.settings == own
            {
                step.action = Action::None;
            }
            Arc::make_mut(&mut step.stored).topic.settings = Some(step.settings.clone());
        }
        Ok(())
    }

    fn choose_access(&mut self, args: &Args, contents: &Contents) {
        // Otherwise a repeated run would bring back what has been revoked since.
        let is_finished = !self.steps.is_empty() && !self.steps.iter().any(|it| it.action.writes_records());
        if is_finished && !args.access.acls {
            let has_any = !contents.acls.is_empty() || !contents.quotas.is_empty();
            if has_any && args.access.scope(&args.selection) == Scope::Cluster {
                let warning =
                    "the topics are already restored, so ACLs and quotas are stored only with '--acls'";
                self.warnings.push(warning.to_owned());
            }
            return;
        }
        let restored = self.steps.iter().filter(|step| step.action != Action::Skip).map(|step| &step.stored);
        let of_topics: BTreeSet<Acl> = restored
            .flat_map(|it| acls_of_topic(&contents.acls, it.source_name.as_str(), it.name().as_str()))
            .collect_set();
        match args.access.scope(&args.selection) {
            Scope::Cluster => {
                self.access = Access {
                    acls: contents.acls.iter().cloned().collect_set(),
                    quotas: contents.quotas.clone(),
                };
            }
            Scope::Topics => self.access.acls = of_topics,
            Scope::Nothing if args.access.no_acls || of_topics.is_empty() => {}
            Scope::Nothing => self.warnings.push(format!(
                "the backup has {} for these topics; only '--acls' restores them",
                plural(of_topics.len(), "ACL")
            )),
        }
    }
}

/// Applies `--as` and `--no-groups`.
fn adapted(args: &Args, mut topics: Vec<StoredTopic>) -> Vec<StoredTopic> {
    if let Some(name) = &args.name {
        let is_named =
            |stored: &StoredTopic| args.selection.topics.iter().any(|it| it == stored.name().as_str());
        topics.retain(|stored| is_named(stored) || stored.name() != name);
        topics.iter_mut().filter(|stored| is_named(stored)).for_each(|stored| stored.rename(name));
        topics.order_by(|one, other| one.name().cmp(other.name()));
    }
    if args.no_groups {
        topics.iter_mut().for_each(|stored| stored.groups.clear());
    }
    topics
}
