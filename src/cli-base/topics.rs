//! Descriptions of topics, and the requests that fill them in from a cluster.

use std::collections::BTreeMap;

use klamm_client::{ClientError, Cluster, ClusterMetadata, TopicMetadata};
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::describe_topic_partitions_request::{
    DescribeTopicPartitionsRequest, TopicRequest,
};
use klamm_types::{TopicName, TopicPartition};
use serde::Serialize;

use crate::queries::{self, EARLIEST, LATEST};

/// The topic resource type of DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
/// The `ConfigSource` of a topic-level override.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;
/// Partitions per DescribeTopicPartitions response.
const PARTITION_LIMIT: i32 = 2_000;

#[derive(Debug, Clone, Default, Serialize)]
pub struct TopicView {
    pub topic: String,
    /// The topic id (22 characters); `None` before Kafka 2.8.
    pub id: Option<String>,
    pub internal: bool,
    pub partitions: Vec<PartitionView>,
    /// Topic-level overrides.
    pub configs: BTreeMap<String, Option<String>>,
    /// The effective `min.insync.replicas`.
    pub min_insync_replicas: Option<usize>,
}

#[derive(Debug, Clone, Default, Serialize)]
pub struct PartitionView {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: Option<i32>,
    /// The preferred leader is first.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// Eligible leader replicas.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub elr: Vec<i32>,
    /// Offline replicas.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub offline: Vec<i32>,
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
    /// Size of the leader replica.
    pub size_bytes: Option<i64>,
}

impl TopicView {
    /// Taken from the first partition.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        self.partitions.first().map_or(0, |partition| partition.replicas.len())
    }
}

impl PartitionView {
    #[must_use]
    pub fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.replicas.len()
    }
}

/// All topics, with only the fields that a Metadata response has.
#[must_use]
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
        let found = queries::offsets_within(cluster, &led, (timestamp, 0), timeout).await;
        // Do not query a failed partition again.
        led.retain(|partition| found.get(partition).is_some_and(Result::is_ok));
        for (partition, outcome) in found {
            let view = find(topics, partition.topic.as_str(), partition.partition);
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
        let dirs = match queries::log_dirs(cluster, broker, Some(&partitions_by_topic)).await {
            Ok(dirs) => dirs,
            Err(error) => {
                errors.push(error);
                continue;
            }
        };
        for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
            let (topic, partition) = (replica.partition.topic.as_str(), replica.partition.partition);
            let view = find(topics, topic, partition).filter(|view| view.leader == Some(broker.0));
            if let Some(view) = view {
                view.size_bytes = Some(replica.size_bytes);
            }
        }
    }
}

async fn add_configs(cluster: &Cluster, topics: &mut [TopicView], errors: &mut Vec<ClientError>) {
    let resources = topics.iter().map(|topic| DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.topic.as_str().into(),
        configuration_keys: None,
        ..Default::default()
    });
    let results = match queries::configs(cluster, None, resources.collect(), false).await {
        Ok(results) => results,
        Err(error) => return errors.push(error),
    };
    for result in results {
        let Some(view) = topics.iter_mut().find(|topic| topic.topic == *result.resource_name) else {
            continue;
        };
        for config in &result.configs {
            let value = config.value.as_ref().map(ToString::to_string);
            if &*config.name == "min.insync.replicas" {
                view.min_insync_replicas = value.as_deref().and_then(|value| value.parse().ok());
            }
            if config.config_source == DYNAMIC_TOPIC_CONFIG {
                view.configs.insert(config.name.to_string(), value);
            }
        }
    }
}

/// Brokers before 3.7 do not support DescribeTopicPartitions; the ELR then stays empty.
async fn add_eligible_leaders(cluster: &Cluster, topics: &mut [TopicView]) {
    let names =
        topics.iter().map(|topic| TopicRequest { name: topic.topic.as_str().into(), ..Default::default() });
    let mut request = DescribeTopicPartitionsRequest {
        topics: names.collect(),
        response_partition_limit: PARTITION_LIMIT,
        ..Default::default()
    };
    loop {
        let Ok(response) = cluster.any(&request).await else { return };
        for topic in &response.topics {
            for partition in &topic.partitions {
                let name = topic.name.as_deref().unwrap_or_default();
                if let Some(view) = find(topics, name, partition.partition_index) {
                    view.elr = partition.eligible_leader_replicas.clone().unwrap_or_default();
                }
            }
        }
        let Some(next) = response.next_cursor else { return };
        let cursor = klamm_protocol::messages::describe_topic_partitions_request::Cursor {
            topic_name: next.topic_name,
            partition_index: next.partition_index,
            ..Default::default()
        };
        // A cursor that does not advance would loop forever.
        if request.cursor.as_ref() == Some(&cursor) {
            return;
        }
        request.cursor = Some(cursor);
    }
}

fn find<'a>(topics: &'a mut [TopicView], name: &str, partition: i32) -> Option<&'a mut PartitionView> {
    let topic = topics.iter_mut().find(|topic| topic.topic == name)?;
    topic.partitions.iter_mut().find(|view| view.partition == partition)
}

/// Warns that a new topic got one replica by default, although the cluster has several brokers.
pub fn single_replica_warning(cluster: &Cluster, topic: &str) -> Option<String> {
    let brokers = cluster.latest().brokers.len();
    (brokers > 1).then(|| {
        format!(
            "topic {topic} is created with only one replica on a cluster of {brokers} brokers, so a single disk failure \
             loses its records; 'klamm reassign plan {topic} --replication-factor {} | klamm reassign run -' adds \
             replicas, and 'klamm topics create -r' or the brokers' default.replication.factor sets the number for new \
             topics",
            brokers.min(3)
        )
    })
}
