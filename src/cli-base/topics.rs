//! The requests that describe the topics of a cluster.

use std::collections::BTreeMap;

use klamm_client::admin::{ConfigResource, EARLIEST, LATEST};
use klamm_client::{ClientError, Cluster, ClusterMetadata, IsolationLevel, TopicMetadata};
use klamm_config::ConfigSource;
pub use klamm_directory::topics::{PartitionView, TierView, TopicView};
use klamm_protocol::ErrorCode;
use klamm_types::{TopicName, TopicPartition, suggest};

use crate::output::error_directly;

/// Leaves a detail unknown. That is an error, unless the cluster lacks the detail or keeps it from this client.
pub fn or_report<T>(what: &str, result: Result<T, ClientError>) -> Option<T> {
    if let Err(error) = &result
        && !error.is_refusal()
        && !error.code().is_some_and(ErrorCode::is_unknown_topic)
    {
        error_directly(format_args!("cannot look up {what}: {error}"));
    }
    result.ok()
}

/// All topics, with only the fields that a Metadata response has.
pub fn outline(metadata: &ClusterMetadata) -> Vec<TopicView> {
    metadata.topics.values().map(|topic| outline_topic(topic)).collect()
}

fn outline_topic(topic: &TopicMetadata) -> TopicView {
    let ids = |brokers: &[klamm_types::BrokerId]| brokers.iter().map(|broker| broker.0).collect();
    let partitions = topic.partitions.iter().map(|partition| PartitionView {
        partition: partition.partition,
        leader: partition.leader.map(|broker| broker.0),
        leader_epoch: (partition.leader_epoch.0 >= 0).then_some(partition.leader_epoch.0),
        replicas: ids(&partition.replicas),
        isr: ids(&partition.in_sync),
        offline: ids(&partition.offline),
        ..Default::default()
    });
    TopicView {
        topic: topic.name.clone(),
        id: (!topic.id.is_zero()).then(|| topic.id.to_string()),
        internal: topic.is_internal,
        partitions: partitions.collect(),
        ..Default::default()
    }
}

/// Adds offsets, sizes, configurations and eligible leader replicas. Returns the errors of failed lookups.
pub async fn complete(cluster: &Cluster, topics: &mut [TopicView]) -> Vec<ClientError> {
    let mut errors = Vec::new();
    if !topics.is_empty() {
        add_offsets(cluster, topics, &mut errors).await;
        add_sizes(cluster, topics, &mut errors).await;
        add_configs(cluster, topics, &mut errors).await;
        add_eligible_leaders(cluster, topics).await;
    }
    errors
}

async fn add_offsets(cluster: &Cluster, topics: &mut [TopicView], errors: &mut Vec<ClientError>) {
    // Partitions without a leader cannot be queried; the table already shows them as leaderless.
    let mut led: Vec<TopicPartition> = topics
        .iter()
        .filter_map(|topic| Some((TopicName::new(&topic.topic).ok()?, &topic.partitions)))
        .flat_map(|(name, partitions)| {
            let led = partitions.iter().filter(|partition| partition.leader.is_some());
            led.map(move |partition| TopicPartition::new(name.clone(), partition.partition))
        })
        .collect();
    // Do not wait long for a partition that has just lost its leader.
    let timeout = cluster.options().bootstrap_timeout;
    for timestamp in [EARLIEST, LATEST] {
        let found = cluster.offsets_within(&led, timestamp, IsolationLevel::ReadUncommitted, timeout).await;
        // Do not query a failed partition again.
        led.retain(|partition| found.get(partition).is_some_and(Result::is_ok));
        for (partition, outcome) in found {
            let view = find(topics, &partition);
            match (outcome, view) {
                (Ok(found), Some(view)) if timestamp == EARLIEST => {
                    view.start_offset = found.offset.map(|o| o.0);
                }
                (Ok(found), Some(view)) => view.end_offset = found.offset.map(|o| o.0),
                (Ok(_), None) => {}
                (Err(error), _) => errors.push(error),
            }
        }
    }
}

async fn add_sizes(cluster: &Cluster, topics: &mut [TopicView], errors: &mut Vec<ClientError>) {
    let mut partitions_by_topic: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for topic in topics.iter() {
        let partitions = topic.partitions.iter().map(|partition| partition.partition).collect();
        partitions_by_topic.insert(topic.topic.clone(), partitions);
    }
    let brokers: Vec<_> = cluster.latest().brokers.keys().copied().collect();
    for broker in brokers {
        let dirs = match cluster.log_dirs(broker, Some(&partitions_by_topic)).await {
            Ok(dirs) => dirs,
            // A managed cluster has no sizes to tell, and they are shown as unknown.
            Err(error) if error.is_unsupported() => continue,
            Err(error) => {
                errors.push(error);
                continue;
            }
        };
        for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
            let view = find(topics, &replica.partition).filter(|view| view.leader == Some(broker.0));
            if let Some(view) = view {
                view.size_bytes = Some(replica.size_bytes);
                view.tier = replica.tier.clone().map(|it| TierView {
                    remote_bytes: it.remote_bytes,
                    upload_lag_bytes: it.upload_lag_bytes,
                    upload_lag_ms: it.upload_lag_ms,
                    error: it.error,
                });
            }
        }
    }
}

async fn add_configs(cluster: &Cluster, topics: &mut [TopicView], errors: &mut Vec<ClientError>) {
    let resources: Vec<_> = topics.iter().map(|topic| ConfigResource::topic(&topic.topic)).collect();
    let described = match cluster.describe_configs(None, &resources).await {
        Ok(described) => described,
        Err(error) => return errors.push(error),
    };
    for configs in described {
        if let Some(error) = configs.error {
            or_report::<()>(&format!("the settings of topic {}", configs.name), Err(error.into()));
            continue;
        }
        let Some(view) = topics.iter_mut().find(|topic| topic.topic == configs.name) else { continue };
        view.min_insync_replicas = configs.value("min.insync.replicas").and_then(|value| value.parse().ok());
        let own = configs
            .entries
            .iter()
            .filter(|entry| entry.config_source == ConfigSource::DynamicTopicConfig.id());
        view.configs
            .extend(own.map(|entry| (entry.name.to_string(), entry.value.as_ref().map(ToString::to_string))));
    }
}

/// The ELR stays empty if the brokers do not report it.
async fn add_eligible_leaders(cluster: &Cluster, topics: &mut [TopicView]) {
    let names: Vec<&str> = topics.iter().map(|topic| topic.topic.as_str()).collect();
    let eligible = or_report("the eligible leader replicas", cluster.eligible_leaders(&names).await);
    for (partition, replicas) in eligible.unwrap_or_default() {
        if let Some(view) = find(topics, &partition) {
            view.elr = replicas;
        }
    }
}

fn find<'a>(topics: &'a mut [TopicView], partition: &TopicPartition) -> Option<&'a mut PartitionView> {
    let topic = topics.iter_mut().find(|topic| topic.topic == partition.topic.as_str())?;
    topic.partitions.iter_mut().find(|view| view.partition == partition.partition)
}

/// Warns that a new topic got one replica by default, although the cluster has several brokers.
pub fn single_replica_warning(cluster: &Cluster, topic: &str) -> Option<String> {
    let brokers = cluster.latest().brokers.len();
    (brokers > 1).then(|| {
        format!(
            "topic {topic} is created with only one replica on a cluster of {brokers} brokers, so a single \
             disk failure loses its records; {} adds replicas, and {} or default.replication.factor on \
             every node sets the number for new topics",
            suggest!("reassign plan {} --replication-factor {}", topic, brokers.min(3))
                .piped_into(suggest!("reassign run -")),
            suggest!("topics create TOPIC -r N")
        )
    })
}

/// The names of all topics, for a hint; none if they cannot be listed.
pub async fn names_in(cluster: &Cluster) -> Vec<String> {
    let metadata = cluster.metadata(klamm_client::Topics::All).await;
    metadata.iter().flat_map(|metadata| metadata.topics.values()).map(|topic| topic.name.clone()).collect()
}

/// The end of a message about `name`, if that may be a slip for one of `known`.
pub fn did_you_mean(name: &str, known: &[String]) -> String {
    let others = known.iter().map(String::as_str).filter(|other| *other != name && !other.starts_with('_'));
    let near = klamm_config::suggest(name, others).filter(|near| near.chars().any(|it| name.contains(it)));
    near.map(|near| format!("; did you mean {near}?")).unwrap_or_default()
}
