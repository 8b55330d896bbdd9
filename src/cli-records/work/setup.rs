//! Prepares the share group before the first job: checks that the cluster supports it, and configures its start offset
//! and dead-letter topic.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use klamm_cli_base::configs::required::{has_topic, set_for_group};
use klamm_cli_base::groups::describe;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::partition_hint;
use klamm_cli_base::transactions::hidden;
use klamm_client::admin::{ConfigResource, Configs, EARLIEST};
use klamm_client::{BrokerError, ClientError, Cluster, Group, IsolationLevel, optional};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::share_fetch_request::ShareFetchRequest;
use klamm_types::{TopicName, TopicPartition, Uuid, suggest};

use super::{Args, dead_letters};
use crate::member::offsets;

const OFFSET_RESET: &str = "share.auto.offset.reset";
const ISOLATION_LEVEL: &str = "share.isolation.level";
/// With Kafka's defaults, a new group would skip existing jobs and run jobs from aborted transactions.
const START_AT_EARLIEST: (&str, &str) = (OFFSET_RESET, "earliest");
const ONLY_COMMITTED: (&str, &str) = (ISOLATION_LEVEL, "read_committed");

/// A group that is ready to be joined.
pub(super) struct Queue {
    pub(super) group: Group,
    /// `share.delivery.count.limit`, if it can be described.
    pub(super) deliveries_max: Option<i16>,
    /// The topic's ID, if the group would begin at the end of a new topic of that name.
    pub(super) only_topic: Option<Uuid>,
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
    let view = describe(cluster, name).await?;
    if view.as_ref().is_some_and(|view| !view.is_share()) {
        bail!("group {name} is a consumer group, and jobs need a share group: choose another name");
    }
    // The READ permission on a group does not imply DESCRIBE_CONFIGS.
    let settings = optional(cluster.configs_of(None, ConfigResource::group(name)).await)?;
    if args.dead_letters.is_some() {
        dead_letters::ensure(args, group, output).await.context("'--dead-letters'")?;
    }
    let wanted: &[(&str, &str)] = match &view {
        None => &[START_AT_EARLIEST, ONLY_COMMITTED],
        // `groups reset` or another client may have created it.
        Some(view) if !view.is_active() => &[ONLY_COMMITTED],
        Some(_) => &[],
    };
    let is_configured = match &settings {
        Some(settings) => configure(group, settings, wanted).await?,
        None => false,
    };
    let mut only_topic = None;
    if !is_configured {
        only_topic = Some(cluster.topic(topic, false).await?.id);
        start_at_earliest(group, topic).await.with_context(|| {
            format!(
                "group {name} would skip the jobs that are waiting in topic {topic}; to run them, an administrator can use {}",
                suggest!("configs set group:{} {}=earliest", name, OFFSET_RESET)
            )
        })?;
    }
    let deliveries_max = settings.and_then(|own| own.value("share.delivery.count.limit")?.parse().ok());
    let ends = if args.exit { ends(cluster, topic).await? } else { BTreeMap::new() };
    warn_of_hidden(group, &Vec::from_iter(ends.keys().cloned()), output).await;
    Ok(Queue { group: group.clone(), deliveries_max, only_topic, ends })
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

/// Gives the group those of `wanted` for which it has no setting. Returns whether a setting now says where it starts.
async fn configure(group: &Group, settings: &Configs, wanted: &[(&str, &str)]) -> anyhow::Result<bool> {
    let unset: Vec<_> = wanted.iter().copied().filter(|(key, _)| !settings.is_set(key)).collect();
    match set_for_group(group.cluster(), group.id(), &unset).await {
        Ok(()) => Ok(settings.is_set(OFFSET_RESET) || wanted.contains(&START_AT_EARLIEST)),
        Err(error) if error.downcast_ref().is_some_and(|it: &ClientError| !it.is_refusal()) => Err(error),
        Err(_) => Ok(settings.is_set(OFFSET_RESET)),
    }
}

/// Gives the group an offset in each partition where it has none. That needs only the permission to consume, but also an empty group.
async fn start_at_earliest(group: &Group, topic: &str) -> anyhow::Result<()> {
    let cluster = group.cluster();
    let new = without_start(group, partitions_of(cluster, topic).await?).await?;
    if new.is_empty() {
        return Ok(());
    }
    let starts = offsets::at(cluster, &new, EARLIEST, IsolationLevel::ReadUncommitted).await?;
    let Err(error) = set_starts(group, &Vec::from_iter(starts)).await else { return Ok(()) };
    // A worker that has started at the same time may have done it.
    let waiting = without_start(group, ends(cluster, topic).await?.into_keys().collect()).await?;
    if waiting.is_empty() { Ok(()) } else { Err(error.into()) }
}

async fn without_start(
    group: &Group,
    mut partitions: Vec<TopicPartition>,
) -> Result<Vec<TopicPartition>, ClientError> {
    let offsets = match group.share_offsets().await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => return Ok(partitions),
        offsets => offsets?,
    };
    // An offset that cannot be read now must not be replaced.
    partitions.retain(|partition| match offsets.get(partition) {
        Some(Ok(offset)) => offset.start.is_none(),
        Some(Err(_)) => false,
        None => true,
    });
    Ok(partitions)
}

pub(super) async fn set_starts(group: &Group, starts: &[(TopicPartition, i64)]) -> Result<(), ClientError> {
    for (partition, code) in group.alter_share_offsets(starts, false).await? {
        BrokerError::check(code.code(), || partition.to_string(), None)?;
    }
    Ok(())
}

async fn partitions_of(cluster: &Cluster, topic: &str) -> anyhow::Result<Vec<TopicPartition>> {
    let name = TopicName::new(topic)?;
    let known = cluster.topic(topic, false).await?;
    Ok(known.partitions.iter().map(|one| TopicPartition::new(name.clone(), one.partition)).collect())
}

/// The end offsets of the non-empty partitions.
pub(super) async fn ends(cluster: &Cluster, topic: &str) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let all = partitions_of(cluster, topic).await?;
    let mut ends = BTreeMap::new();
    for (partition, bounds) in cluster.bounds_of(&all).await {
        let (start, end) = bounds?;
        ends.extend(end.offset.filter(|_| end.offset > start.offset).map(|end| (partition, end.0)));
    }
    Ok(ends)
}
