//! Reads the selected topics with their settings and bounds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::IsolationLevel::{ReadCommitted, ReadUncommitted};
use klamm_client::admin::{ConfigResource, Configs, EARLIEST, LATEST, Offsets};
use klamm_client::denial::not_authorized_message;
use klamm_client::mirror::{MirrorState, Mirrors};
use klamm_client::{BrokerError, ClientError, Cluster, ClusterMetadata, TopicMetadata, Topics};
use klamm_config::ConfigSource;
use klamm_protocol::ErrorCode;
use klamm_types::{Collect as _, TopicName, TopicPartition};

use crate::{
    Bounds, PartitionError, Selection, SkippedItem, SkippedKind, Topic, absent_topic, kafka_default,
};

const FROM_BROKER: [ConfigSource; 3] = [
    ConfigSource::DynamicBrokerConfig,
    ConfigSource::DynamicDefaultBrokerConfig,
    ConfigSource::StaticBrokerConfig,
];
/// How long an election may delay a description. The copier asks again for the partitions that are missing.
pub(crate) const ELECTION_WAIT: Duration = Duration::from_secs(1);
const CONTROLLER_WAIT: Duration = Duration::from_secs(2);

pub(super) type Selected = Vec<(TopicName, Arc<TopicMetadata>)>;

/// The topics of `metadata` that are selected. Names and patterns that match nothing are skipped items.
pub(super) async fn select(
    cluster: &Cluster,
    metadata: &ClusterMetadata,
    selection: &Selection,
    skipped: &mut Vec<SkippedItem>,
) -> Result<Selected, ClientError> {
    let mut selected = Selected::new();
    for (name, topic) in &metadata.topics {
        let Some(name) = TopicName::new(name).ok().filter(|name| selection.includes(name)) else { continue };
        match BrokerError::check(topic.error.code(), String::new, None) {
            Err(error) if topic.partitions.is_empty() => {
                skipped.push(SkippedItem::failure(SkippedKind::Topic, name, error));
            }
            _ => selected.push((name, Arc::clone(topic))),
        }
    }
    let missing: Vec<TopicName> =
        selection.named().filter(|name| !metadata.topics.contains_key(name.as_str())).collect();
    if !missing.is_empty() {
        let names: Vec<&str> = missing.iter().map(TopicName::as_str).collect();
        for topic in cluster.metadata(Topics::Named { names: &names, create: false }).await?.topics.values() {
            let why = match topic.error {
                ErrorCode::TopicAuthorizationFailed => {
                    not_authorized_message(cluster.options(), "describe", &format!("topic:{}", topic.name))
                }
                _ => absent_topic(&topic.name, &cluster.options().target_flags),
            };
            skipped.push(SkippedItem::failure(SkippedKind::Topic, &topic.name, why));
        }
    }
    let names: Vec<&TopicName> = selected.iter().map(|(name, _)| name).collect();
    for pattern in selection.unmatched(&names) {
        skipped.push(SkippedItem::failure(SkippedKind::Topic, pattern, "no topic of the source matches it"));
    }
    Ok(selected)
}

/// The topics, without bounds.
pub(super) async fn with_settings(
    cluster: &Cluster,
    selected: &Selected,
    skipped: &mut Vec<SkippedItem>,
) -> Result<Vec<Topic>, ClientError> {
    let mut topics = Vec::with_capacity(selected.len());
    let resources: Vec<_> = selected.iter().map(|(name, _)| ConfigResource::topic(name.as_str())).collect();
    let described = cluster.describe_configs(None, &resources).await?;
    let described: BTreeMap<&str, &Configs> = described.iter().map(|it| (it.name.as_str(), it)).collect_map();
    for (name, metadata) in selected {
        let replicas = metadata.partitions.iter().map(|partition| partition.replicas.len()).min();
        let mut topic = Topic {
            name: name.clone(),
            id: Some(metadata.id).filter(|id| !id.is_zero()),
            replication_factor: replicas.and_then(|count| i16::try_from(count).ok()).unwrap_or(1),
            partitions: vec![None; metadata.partitions.len()],
            leader_epochs: metadata.partitions.iter().map(|partition| partition.leader_epoch.0).collect(),
            settings: None,
            inherited_settings: BTreeMap::new(),
            mirrored_ends: BTreeMap::new(),
        };
        if let Some(configs) = described.get(name.as_str()) {
            // The topic has just been created or deleted, so the description is read again.
            if configs.is_missing() {
                configs.check(format_args!("topic {name}"))?;
            }
            take_settings(cluster, &mut topic, configs, skipped);
        }
        topics.push(topic);
    }
    Ok(topics)
}

/// Apache Kafka has no mirrors, and a cluster that has lost its quorum is copied without the answer.
pub(super) async fn add_mirrored_ends(
    cluster: &Cluster,
    topics: &mut [Topic],
    skipped: &mut Vec<SkippedItem>,
) {
    let mirrors = Mirrors::new(cluster.clone());
    let copies = tokio::select! {
        copies = mirrors.describe(None) => copies.unwrap_or_default(),
        () = cluster.clock().wait(CONTROLLER_WAIT) => return,
    };
    for copy in copies {
        let Ok(at) = topics.binary_search_by(|topic| topic.name.as_str().cmp(&copy.name)) else { continue };
        if copy.state == MirrorState::Restore {
            let why = "its restore into the source has not finished";
            skipped.push(SkippedItem::warning(SkippedKind::Records, &copy.name, why));
        }
        for (number, partition) in (0..).zip(&copy.partitions) {
            let promoted_at = partition.promotions.last().map_or(0, |promotion| promotion.offset.0);
            topics[at]
                .mirrored_ends
                .insert(number, if copy.state.is_read_only() { i64::MAX } else { promoted_at });
        }
    }
}

fn take_settings(cluster: &Cluster, topic: &mut Topic, configs: &Configs, skipped: &mut Vec<SkippedItem>) {
    if let Err(error) = configs.check("") {
        let why = match error.code {
            ErrorCode::TopicAuthorizationFailed => not_authorized_message(
                cluster.options(),
                "describe-configs",
                &format!("topic:{}", topic.name),
            ),
            _ => error.to_string(),
        };
        let why = format!(
            "{why}. A backup keeps those of its earlier runs; otherwise the copy deletes and compacts nothing"
        );
        return skipped.push(SkippedItem::failure(SkippedKind::TopicSettings, &topic.name, why));
    }
    let mut own = BTreeMap::new();
    for config in &configs.entries {
        let key = config.name.to_string();
        let is_own = config.config_source == ConfigSource::DynamicTopicConfig.id();
        // Kafka calls a value that comes from `log.retention.hours` or `log.retention.minutes` a default.
        let is_inherited = kafka_default(&key).is_some_and(|default| {
            FROM_BROKER.map(ConfigSource::id).contains(&config.config_source)
                || config.value.as_deref() != Some(default)
        });
        match config.value.as_ref().map(ToString::to_string) {
            Some(value) if is_own => drop(own.insert(key, value)),
            Some(value) if is_inherited => {
                topic.inherited_settings.insert(key, value);
            }
            None if is_own => {
                let name = format!("{key} of topic {}", topic.name);
                skipped.push(SkippedItem::warning(
                    SkippedKind::Setting,
                    name,
                    "brokers do not return secret values",
                ));
            }
            _ => {}
        }
    }
    topic.settings = Some(own);
}

/// Reads starts before ends, so that no start is above its end.
pub(crate) async fn add_bounds(cluster: &Cluster, topics: &mut [Topic]) {
    let mut partitions: Vec<TopicPartition> =
        topics.iter().flat_map(Topic::topic_partitions).map(|(partition, _)| partition).collect();
    let starts = cluster.offsets_within(&partitions, EARLIEST, ReadUncommitted, ELECTION_WAIT).await;
    partitions.retain(|partition| starts.get(partition).is_some_and(Result::is_ok));
    let ends = cluster.offsets_within(&partitions, LATEST, ReadUncommitted, ELECTION_WAIT).await;
    for topic in topics {
        let bounds = |(partition, _): (TopicPartition, _)| {
            let offset = |all: &Offsets| Some(all.get(&partition)?.as_ref().ok()?.offset?.0);
            Some(Bounds { start: offset(&starts)?, end: offset(&ends)? })
                .filter(|bounds| bounds.start <= bounds.end)
        };
        topic.partitions = topic.topic_partitions().map(bounds).collect();
    }
}

/// The last stable offsets, beyond which no cleaner reads.
pub(super) async fn stable_ends(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Vec<Result<i64, PartitionError>> {
    let mut ends = cluster.offsets_within(partitions, LATEST, ReadCommitted, ELECTION_WAIT).await;
    let end = |partition| match ends.remove(partition).transpose() {
        Ok(found) => Ok(found.and_then(|found| found.offset).map_or(0, |offset| offset.0)),
        Err(error) => Err(PartitionError::Transient(error.to_string())),
    };
    partitions.iter().map(end).collect()
}
