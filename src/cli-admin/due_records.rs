//! Counts the records that a change of settings makes due for deletion, so that a slip in a retention deletes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_cli_base::configs::Entity;
use klamm_cli_base::output::Output;
use klamm_client::admin::{
    ConfigChange, ConfigOperation, ConfigResource, Configs, EARLIEST, LATEST, ReplicaSize,
};
use klamm_client::{Cluster, IsolationLevel, TopicMetadata, Topics, optional};
use klamm_config::{
    BrokerConfig, CLEANUP_POLICY, ConfigSource, REMOTE_STORAGE_ENABLE, RecordedDefaults, TopicConfig,
};
use klamm_protocol::ErrorCode;
use klamm_types::{
    BrokerId, ByteSize, Collect as _, TopicName, TopicPartition, duration_of_ms, plural, print_duration,
};

const TOPIC_KEYS: [&str; 5] =
    [CLEANUP_POLICY, "min.compaction.lag.ms", REMOTE_STORAGE_ENABLE, "retention.bytes", "retention.ms"];
const BROKER_KEYS: [&str; 6] = [
    "log.cleaner.min.compaction.lag.ms",
    "log.cleanup.policy",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
];
/// How long a change waits for a partition's leader, only to count its records.
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);

type Settings = BTreeMap<String, String>;

#[derive(Clone, Copy)]
pub(crate) struct Change<'a> {
    pub entity: &'a Entity,
    pub changes: &'a [ConfigChange],
    /// The broker of a command deletes before the command ends.
    pub is_on_directory: bool,
}

#[derive(Default)]
pub(crate) struct DueRecords {
    /// For each topic and rule, the records and their total.
    counted: Vec<(String, Rule, i64, i64)>,
    /// What could not be counted, and why.
    uncounted: Vec<String>,
    is_on_directory: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Rule {
    Age(i64),
    Size(u64),
    Compaction,
    /// `min.compaction.lag.ms`, before and after.
    CompactionLag(i64, i64),
    EndOfTiering,
}

/// Never fails: a user who may change a setting need not be allowed to describe anything.
pub(crate) async fn due_records(cluster: &Cluster, change: Change<'_>) -> DueRecords {
    let mut due = DueRecords { is_on_directory: change.is_on_directory, ..DueRecords::default() };
    let is_of_brokers = change.entity.is_of_brokers();
    let keys: &[&str] = if is_of_brokers { &BROKER_KEYS } else { &TOPIC_KEYS };
    if (is_of_brokers || change.entity.topic().is_some())
        && change.changes.iter().any(|it| keys.contains(&it.key.as_str()) && !keeps_more(it))
        && let Err(error) = due.count(cluster, change).await
    {
        due.uncounted.push(format!("{error:#}"));
    }
    due
}

/// Whether it lifts a limit or turns tiering on, whatever the settings were.
fn keeps_more(change: &ConfigChange) -> bool {
    matches!(change.value.as_deref(), Some("-1" | "true"))
}

impl DueRecords {
    async fn count(&mut self, cluster: &Cluster, change: Change<'_>) -> anyhow::Result<()> {
        let named = change.entity.topic().map(|name| [name]);
        let metadata = cluster
            .metadata(named.as_ref().map_or(Topics::All, |names| Topics::Named { names, create: false }))
            .await?;
        let topics: Vec<&TopicMetadata> = metadata.topics.values().map(|it| &**it).collect();
        let resources: Vec<_> =
            topics.iter().map(|it| ConfigResource::topic(&it.name).only(&TOPIC_KEYS)).collect();
        let described = cluster.describe_configs(None, &resources).await?;
        let described: BTreeMap<&str, &Configs> =
            described.iter().map(|it| (it.name.as_str(), it)).collect_map();
        let mut brokers = BTreeMap::new();
        for topic in topics {
            if topic.error == ErrorCode::TopicAuthorizationFailed {
                self.uncounted.push(format!("topic {}: describing it is not permitted", topic.name));
            }
            let Some(configs) = described.get(topic.name.as_str()) else { continue };
            let mut totals: Vec<(Rule, i64, i64)> = Vec::new();
            for (broker, partitions) in by_deleting_broker(topic, change.entity.broker())? {
                let counted = async {
                    configs.check("its settings")?;
                    if let Some(broker) = broker.filter(|it| !brokers.contains_key(it)) {
                        let resource = ConfigResource::broker(broker).only(&BROKER_KEYS);
                        brokers.insert(broker, optional(cluster.configs_of(Some(broker), resource).await)?);
                    }
                    let layers = Layers::new(configs, broker.and_then(|it| brokers.get(&it)?.as_ref()));
                    let rules = new_rules(
                        &layers.resolve(change.is_on_directory),
                        &layers.changed(change).resolve(false),
                    );
                    Logs { cluster, broker, partitions: &partitions }.count(&rules).await
                };
                match counted.await {
                    Ok(counts) => counts.into_iter().for_each(|count| add(&mut totals, count)),
                    Err(error) => self.uncounted.push(format!("topic {}: {error:#}", topic.name)),
                }
            }
            let found = totals.into_iter().filter(|(_, due, _)| *due > 0);
            self.counted.extend(found.map(|(rule, due, all)| (topic.name.clone(), rule, due, all)));
        }
        Ok(())
    }

    /// Also true if they cannot be counted.
    pub(crate) fn may_exist(&self) -> bool {
        !self.counted.is_empty() || !self.uncounted.is_empty()
    }

    pub(crate) fn warn(&self, is_preview: bool, output: &mut Output) {
        let outcome = match (is_preview, self.is_on_directory) {
            (true, _) => "The change would delete them",
            (false, true) => "They are deleted now, or later if their segment is active or has newer records",
            (false, false) => {
                "Brokers delete them at their next check, unless the setting is changed back before that"
            }
        };
        for (topic, rule, due, all) in &self.counted {
            let records = format!("{} of {all}", plural(*due, "record"));
            let which = match rule {
                Rule::Age(ms) => {
                    format!("the retention of {} makes {records} due", print_duration(duration_of_ms(*ms)))
                }
                Rule::Size(bytes) => {
                    format!("the retention of {} makes about {records} due", ByteSize(*bytes))
                }
                Rule::Compaction => {
                    format!(
                        "compaction makes up to {records} due, all but the last of each key, and all without a key"
                    )
                }
                Rule::CompactionLag(_, ms) => {
                    let lag = print_duration(duration_of_ms(*ms));
                    format!("the compaction lag of {lag} makes up to {records} due")
                }
                Rule::EndOfTiering => {
                    format!("the end of tiering makes {records} due, which are only in the tier")
                }
            };
            output.warn(format_args!("topic {topic}: {which}. {outcome}"));
        }
        for why in &self.uncounted {
            output.warn(format_args!("cannot count the records that this change may delete: {why}"));
        }
    }
}

fn add(totals: &mut Vec<(Rule, i64, i64)>, (rule, due, all): (Rule, i64, i64)) {
    match totals.iter_mut().find(|total| total.0 == rule) {
        Some(total) => *total = (rule, total.1 + due, total.2 + all),
        None => totals.push((rule, due, all)),
    }
}

/// The partitions by the broker whose settings decide: their leader, or the only broker that is changed.
fn by_deleting_broker(
    topic: &TopicMetadata,
    changed: Option<BrokerId>,
) -> anyhow::Result<BTreeMap<Option<BrokerId>, Vec<TopicPartition>>> {
    let name = TopicName::new(&topic.name)?;
    let mut partitions: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for partition in topic.partitions.iter().filter(|it| changed.is_none_or(|id| it.replicas.contains(&id))) {
        let id = TopicPartition::new(name.clone(), partition.partition);
        partitions.entry(changed.or(partition.leader)).or_default().push(id);
    }
    Ok(partitions)
}

/// The settings that decide what one broker deletes of a topic.
#[derive(Clone, Default)]
struct Layers {
    topic: Settings,
    broker: Settings,
    cluster: Settings,
    fixed: Settings,
}

impl Layers {
    /// Without the broker's settings, those that the topic inherits stand in for them.
    fn new(topic: &Configs, broker: Option<&Configs>) -> Self {
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        let layer = |source: ConfigSource| -> Settings {
            let synonyms = broker.unwrap_or(topic).entries.iter().flat_map(|entry| &entry.synonyms);
            let set = synonyms.filter(|it| it.source == source.id());
            set.filter_map(|it| Some((it.name.as_str(), it.value.as_deref()?))).map(owned).collect_map()
        };
        let mut fixed = layer(ConfigSource::StaticBrokerConfig);
        // Only klamm has a default for this key, which takes the place of Kafka's seven days.
        fixed.extend(layer(ConfigSource::DefaultConfig).remove_entry("log.retention.ms"));
        Self {
            topic: topic.values_from(ConfigSource::DynamicTopicConfig).map(owned).collect_map(),
            broker: layer(ConfigSource::DynamicBrokerConfig),
            cluster: layer(ConfigSource::DynamicDefaultBrokerConfig),
            fixed,
        }
    }

    fn changed(&self, Change { entity, changes, .. }: Change<'_>) -> Self {
        let mut layers = self.clone();
        let settings = match (entity.topic(), entity.broker()) {
            (Some(_), _) => &mut layers.topic,
            (None, Some(_)) => &mut layers.broker,
            (None, None) => &mut layers.cluster,
        };
        for ConfigChange { key, operation, value } in changes {
            // A controller appends to the key's default, not to an inherited value. Only the policy is a list.
            let before = settings.remove(key).unwrap_or_else(|| "delete".to_owned());
            let Some(value) = value else { continue };
            let items = |list: &str| list.split(',').map(|it| it.trim().to_owned()).collect_set();
            let list = match operation {
                ConfigOperation::Set | ConfigOperation::Delete => items(value),
                ConfigOperation::Append => &items(&before) | &items(value),
                ConfigOperation::Subtract => &items(&before) - &items(value),
            };
            settings.insert(key.clone(), Vec::from_iter(list).join(","));
        }
        layers
    }

    /// A command applies no built-in retention.
    fn resolve(&self, is_command: bool) -> Resolved {
        let recorded = RecordedDefaults {
            settings: self.fixed.clone(),
            has_builtin_retention: !is_command,
            is_complete: true,
        };
        let broker =
            BrokerConfig::default().with_recorded(&recorded).with_dynamic(&self.cluster, &self.broker);
        let is_tiered = self.topic.get(REMOTE_STORAGE_ENABLE).is_some_and(|it| klamm_config::is_true(it));
        Resolved { config: TopicConfig::resolve(&broker, &self.topic), is_tiered }
    }
}

struct Resolved {
    config: TopicConfig,
    is_tiered: bool,
}

/// The rules of `after` that delete more than those of `before`.
fn new_rules(before: &Resolved, after: &Resolved) -> Vec<Rule> {
    fn tightened<T: Ord + Copy>(before: Option<T>, after: Option<T>) -> Option<T> {
        after.filter(|after| before.is_none_or(|before| *after < before))
    }
    let ms = |it: &Resolved| it.config.retention_ms.filter(|_| it.config.cleanup_policy.delete);
    let bytes = |it: &Resolved| it.config.retention_bytes.filter(|_| it.config.cleanup_policy.delete);
    let compacts = |it: &Resolved| it.config.cleanup_policy.compact;
    let [lag_before, lag] = [before, after].map(|it| it.config.min_compaction_lag_ms);
    let rules = [
        tightened(ms(before), ms(after)).map(Rule::Age),
        tightened(bytes(before), bytes(after)).map(Rule::Size),
        (compacts(after) && !compacts(before)).then_some(Rule::Compaction),
        (compacts(after) && compacts(before) && lag < lag_before)
            .then_some(Rule::CompactionLag(lag_before, lag)),
        (before.is_tiered && !after.is_tiered).then_some(Rule::EndOfTiering),
    ];
    rules.into_iter().flatten().collect()
}

/// Partitions of one topic on one broker.
struct Logs<'a> {
    cluster: &'a Cluster,
    broker: Option<BrokerId>,
    partitions: &'a [TopicPartition],
}

impl Logs<'_> {
    /// For each rule, the offsets that are due, and all offsets.
    async fn count(&self, rules: &[Rule]) -> anyhow::Result<Vec<(Rule, i64, i64)>> {
        let mut counts = Vec::new();
        if rules.is_empty() {
            return Ok(counts);
        }
        let Some(broker) = self.broker else { anyhow::bail!("a partition has no leader") };
        let (starts, ends) = (self.offsets_at(EARLIEST, &[]).await?, self.offsets_at(LATEST, &[]).await?);
        let all: i64 = ends.iter().zip(&starts).map(|(end, start)| end - start).sum();
        for &rule in rules.iter().filter(|_| all > 0) {
            let mut due_from = starts.clone();
            let kept_from = match rule {
                Rule::Age(ms) => self.younger_than(ms, &ends).await?,
                Rule::CompactionLag(before_ms, ms) => {
                    due_from = self.younger_than(before_ms, &ends).await?;
                    self.younger_than(ms, &ends).await?
                }
                Rule::Size(bytes) => self.within_size(broker, bytes, &starts, &ends).await?,
                // The only record of a partition may lack a key.
                Rule::Compaction => {
                    starts.iter().zip(&ends).map(|(start, end)| (end - 1).max(start + 1).min(*end)).collect()
                }
                Rule::EndOfTiering => self.local_starts(broker).await?,
            };
            let due =
                kept_from.iter().zip(&due_from).map(|(kept_from, due_from)| (kept_from - due_from).max(0));
            counts.push((rule, due.sum(), all));
        }
        Ok(counts)
    }

    async fn younger_than(&self, age_ms: i64, ends: &[i64]) -> anyhow::Result<Vec<i64>> {
        self.offsets_at(self.cluster.clock().now_ms().saturating_sub(age_ms).max(0), ends).await
    }

    /// `otherwise` has the offsets for the partitions without such a record.
    async fn offsets_at(&self, timestamp: i64, otherwise: &[i64]) -> anyhow::Result<Vec<i64>> {
        let isolation = IsolationLevel::ReadUncommitted;
        let mut found = self.cluster.offsets_within(self.partitions, timestamp, isolation, PATIENCE).await;
        let offset = |(index, partition)| {
            let offset = found.remove(partition).transpose()?.and_then(|it| it.offset);
            Ok(offset.map(|it| it.0).or(otherwise.get(index).copied()).unwrap_or_default())
        };
        self.partitions.iter().enumerate().map(offset).collect()
    }

    async fn local_starts(&self, broker: BrokerId) -> anyhow::Result<Vec<i64>> {
        let found = self.cluster.local_start_offsets(broker, self.partitions).await?;
        let start = |partition| match found.get(partition) {
            Some(Ok(offset)) => Ok(*offset),
            _ => Err(anyhow::anyhow!("broker {broker} does not report where its replica begins")),
        };
        self.partitions.iter().map(start).collect()
    }

    /// The first offsets that fit into `limit`, if all records have the same size.
    async fn within_size(
        &self,
        broker: BrokerId,
        limit: u64,
        starts: &[i64],
        ends: &[i64],
    ) -> anyhow::Result<Vec<i64>> {
        let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        self.partitions
            .iter()
            .for_each(|it| topics.entry(it.topic.to_string()).or_default().push(it.partition));
        let dirs = self.cluster.log_dirs(broker, Some(&topics)).await?;
        let replicas = dirs.iter().flat_map(|dir| &dir.replicas).filter(|it| !it.is_future);
        let replicas: BTreeMap<_, &ReplicaSize> = replicas.map(|it| (&it.partition, it)).collect_map();
        let local_starts = self.local_starts(broker).await?;
        let kept_from = |(index, partition)| {
            let replica = replicas.get(partition).ok_or_else(|| anyhow::anyhow!("its size is unknown"))?;
            let (start, local_start, end) = (starts[index], local_starts[index], ends[index]);
            // The tier and the disk overlap, so only one of them shows the size of a record.
            let (offsets, bytes) = match replica.tier.as_ref().and_then(|it| it.remote_bytes) {
                _ if local_start < end || start == end || limit == 0 => {
                    (end - local_start, replica.size_bytes)
                }
                Some(remote_bytes) => (end - start, remote_bytes),
                None => anyhow::bail!("the size of its records in the tier is unknown"),
            };
            let kept = i128::from(limit) * i128::from(offsets) / i128::from(bytes.max(1));
            Ok(end - i64::try_from(kept).unwrap_or(i64::MAX).min(end))
        };
        self.partitions.iter().enumerate().map(kept_from).collect()
    }
}
