//! Prepares the share group before the first job: checks that the cluster supports it, and configures its start offset
//! and dead-letter topic.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use klamm_cli_base::configs::required::{create_topic_with, has_topic, set_for_group};
use klamm_cli_base::groups::describe;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::partition_hint;
use klamm_cli_base::topics::single_replica_warning;
use klamm_cli_base::transactions::hidden;
use klamm_client::admin::{ConfigResource, Configs};
use klamm_client::{ClientError, Cluster, Group, IsolationLevel, optional};
use klamm_config::{DEAD_LETTER_TOPIC, DEAD_LETTERS_ENABLE};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::share_fetch_request::ShareFetchRequest;
use klamm_types::{TopicName, TopicPartition, suggest};

use super::Args;

const OFFSET_RESET: &str = "share.auto.offset.reset";
const ISOLATION_LEVEL: &str = "share.isolation.level";
/// With Kafka's defaults, a new group would skip existing jobs and run jobs from aborted transactions.
const NEW_GROUP_CONFIGS: [(&str, &str); 2] =
    [(OFFSET_RESET, "earliest"), (ISOLATION_LEVEL, "read_committed")];
const COPY_RECORD: &str = "errors.deadletterqueue.copy.record.enable";
const NAME_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";

/// A group that is ready to be joined.
pub(super) struct Queue {
    pub(super) group: Group,
    /// `share.delivery.count.limit`, if it can be described.
    pub(super) deliveries_max: Option<i16>,
    /// Whether rejected and archived jobs are copied to a dead-letter topic.
    pub(super) has_dead_letters: bool,
    /// With `-e`, the end offsets of the non-empty partitions.
    pub(super) ends: BTreeMap<TopicPartition, i64>,
}

pub(super) async fn prepare(args: &Args, group: &Group, output: &mut Output) -> anyhow::Result<Queue> {
    let cluster = group.cluster();
    let name = group.id();
    let topic = &args.topic;
    match cluster.version_of::<ShareFetchRequest>().await? {
        Some(1) => output
            .warn("this broker cannot renew acquisition locks: a record that is not processed in time is redelivered"),
        Some(_) => {}
        None => bail!("the cluster does not support share groups: they require klamm, or Apache Kafka 4.2 or later"),
    }
    if !has_topic(cluster, topic).await? {
        let hint = partition_hint(topic);
        bail!(
            "topic {topic} does not exist{hint}; create it with {} or {}",
            suggest!("produce {}", topic),
            suggest!("topics create {}", topic)
        );
    }
    let kind = describe(cluster, name).await?.map(|view| view.kind);
    if kind.is_some_and(|kind| kind != "share") {
        bail!("group {name} is a consumer group, and jobs need a share group: choose another name");
    }
    // The READ permission on a group does not imply DESCRIBE_CONFIGS.
    let settings = optional(cluster.configs_of(None, ConfigResource::group(name)).await)?;
    if let Some(letters) = &args.dead_letters {
        set_dead_letters(group, letters, settings.as_ref(), output).await.context("'--dead-letters'")?;
    }
    if may_skip(group, topic, settings.as_ref(), kind.is_none()).await? {
        output.warn(format_args!(
            "group {name} will skip the records already in topic {topic}, unless its {OFFSET_RESET} says \
             otherwise; to process them, run {}",
            suggest!("groups reset {} {} --to earliest --execute", name, topic)
        ));
    }
    let copies = |own: &Configs| {
        own.is(COPY_RECORD, "true") && own.value(DEAD_LETTER_TOPIC).is_some_and(|name| !name.is_empty())
    };
    let has_dead_letters = args.dead_letters.is_some() || settings.as_ref().is_some_and(copies);
    let deliveries_max = settings.and_then(|own| own.value("share.delivery.count.limit")?.parse().ok());
    let ends = if args.exit { ends(cluster, topic).await? } else { BTreeMap::new() };
    warn_of_hidden(group, &Vec::from_iter(ends.keys().cloned()), output).await;
    Ok(Queue { group: group.clone(), deliveries_max, has_dead_letters, ends })
}

/// `-e` waits for the jobs behind an open transaction, which takes until its timeout if its writer has died.
async fn warn_of_hidden(group: &Group, partitions: &[TopicPartition], output: &mut Output) {
    let cluster = group.cluster();
    let hidden = hidden::now(cluster, partitions, IsolationLevel::ReadCommitted).await;
    if hidden.is_empty() {
        return;
    }
    let settings = cluster.configs_of(None, ConfigResource::group(group.id())).await;
    if settings.is_ok_and(|settings| settings.is(ISOLATION_LEVEL, "read_uncommitted")) {
        return;
    }
    for (partition, offset) in hidden {
        output.warn(hidden::warning(&partition, offset));
    }
}

/// Configures a new group to start at the earliest offset. Returns true if the group may start at the latest offset
/// without the user having chosen that.
async fn may_skip(
    group: &Group,
    topic: &str,
    settings: Option<&Configs>,
    is_new: bool,
) -> anyhow::Result<bool> {
    if let Some(settings) = settings {
        let unset: Vec<_> = NEW_GROUP_CONFIGS.into_iter().filter(|(key, _)| !settings.is_set(key)).collect();
        let is_done = is_new && set_if_allowed(group, &unset).await?;
        if is_done || settings.is_set(OFFSET_RESET) {
            return Ok(false);
        }
    }
    let offsets = match optional(group.share_offsets().await) {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => None,
        offsets => offsets?,
    };
    Ok(!offsets.unwrap_or_default().keys().any(|partition| partition.topic.as_str() == topic))
}

/// Returns false if the cluster refuses the settings.
async fn set_if_allowed(group: &Group, settings: &[(&str, &str)]) -> anyhow::Result<bool> {
    match set_for_group(group.cluster(), group.id(), settings).await {
        Ok(()) => Ok(true),
        Err(error) if error.downcast_ref().is_some_and(|it: &ClientError| !it.is_refusal()) => Err(error),
        Err(_) => Ok(false),
    }
}

async fn set_dead_letters(
    group: &Group,
    topic: &str,
    settings: Option<&Configs>,
    output: &mut Output,
) -> anyhow::Result<()> {
    let cluster = group.cluster();
    if settings.is_some_and(|own| own.value(COPY_RECORD).is_none()) {
        bail!(
            "the cluster does not support dead-letter queues: they require klamm, or Apache Kafka 4.4 or later"
        );
    }
    if let Some(prefix) = cluster.broker_configs().await?.value(NAME_PREFIX)
        && !topic.starts_with(prefix)
    {
        bail!("the topic name must begin with the brokers' {NAME_PREFIX}, such as {prefix}{topic}");
    }
    if !has_topic(cluster, topic).await? {
        create_topic_with(cluster, topic, DEAD_LETTERS_ENABLE).await?;
        let created = cluster.topic(topic, true).await?;
        if created.partitions.iter().all(|partition| partition.replicas.len() == 1)
            && let Some(warning) = single_replica_warning(cluster, topic)
        {
            output.warn(warning);
        }
    }
    if !cluster.configs_of(None, ConfigResource::topic(topic)).await?.is(DEAD_LETTERS_ENABLE, "true") {
        bail!(
            "topic {topic} does not accept dead letters; enable them with {}",
            suggest!("configs set topic:{} {}=true", topic, DEAD_LETTERS_ENABLE)
        );
    }
    let mut changes = vec![(DEAD_LETTER_TOPIC, topic), (COPY_RECORD, "true")];
    changes.retain(|&(key, value)| settings.is_none_or(|own| own.value(key) != Some(value)));
    set_for_group(cluster, group.id(), &changes).await
}

/// The end offsets of the non-empty partitions.
pub(super) async fn ends(cluster: &Cluster, topic: &str) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let name = TopicName::new(topic)?;
    let known = cluster.topic(topic, false).await?;
    let all: Vec<_> =
        known.partitions.iter().map(|one| TopicPartition::new(name.clone(), one.partition)).collect();
    let mut ends = BTreeMap::new();
    for (partition, bounds) in cluster.bounds_of(&all).await {
        let (start, end) = bounds?;
        ends.extend(end.offset.filter(|_| end.offset > start.offset).map(|end| (partition, end.0)));
    }
    Ok(ends)
}
