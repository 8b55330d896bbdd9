//! Finds brokers that are down, disks that are full or have failed, and partitions that are offline or have one replica. Clients
//! can still connect then, so none of these is a failed step.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{ClusterMetadata, Connection};
use klamm_config::{InternalTopic, REPLICAS};
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use klamm_types::{BrokerId, Collect as _, abbreviated_to, plural, suggest};

use super::connect::ReachableBrokers;
use crate::disks::{self, Disk};

/// Further partitions are only counted.
const NAMED_MAX: usize = 10;

/// `metadata` has all topics.
pub(super) async fn warnings(
    home: &Connection,
    reached: &ReachableBrokers,
    metadata: &ClusterMetadata,
) -> Vec<String> {
    let mut down = fenced_brokers(home).await;
    let mut offline = Vec::new();
    for topic in metadata.topics.values() {
        for partition in &topic.partitions {
            down.extend(partition.replicas.iter().filter(|id| !metadata.brokers.contains_key(id)));
            if partition.leader.is_none() {
                offline.push(format!("{}:{}", topic.name, partition.partition));
            }
        }
    }
    let of_broker =
        |id| format!("broker {id} is fenced or down; {} lists the brokers", suggest!("cluster nodes"));
    let mut warnings: Vec<String> = down.iter().map(of_broker).collect();
    let troubles = disks::troubles(metadata, &disks_by_broker(reached, metadata).await);
    warnings.extend(troubles.iter().map(ToString::to_string));
    if !offline.is_empty() {
        let count = plural(offline.len(), "offline partition");
        let names = abbreviated_to(NAMED_MAX, offline.iter());
        let describe = suggest!("topics describe --offline");
        warnings.push(format!("{count}: {names}; {describe} shows the replicas"));
    }
    let brokers = down.iter().chain(metadata.brokers.keys()).collect_set().len();
    warnings.extend(single_replicas(metadata, brokers));
    warnings
}

/// Names the topics that one lost disk would take. The internal ones have warnings of their own.
fn single_replicas(metadata: &ClusterMetadata, brokers: usize) -> Option<String> {
    let mut topics = Vec::new();
    for topic in metadata.topics.values().filter(|topic| InternalTopic::named(&topic.name).is_none()) {
        if topic.partitions.iter().any(|partition| partition.replicas.len() == 1) {
            topics.push(topic.name.to_string());
        }
    }
    if brokers < 2 || topics.is_empty() {
        return None;
    }
    let plan = suggest!("reassign plan TOPIC --replication-factor {}", brokers.min(REPLICAS));
    Some(format!(
        "{} with a single replica, whose records one lost disk would take: {}; {} adds replicas",
        plural(topics.len(), "topic"),
        abbreviated_to(NAMED_MAX, topics.iter()),
        plan.piped_into(suggest!("reassign run -"))
    ))
}

/// A broker that was not reached, or does not tell its log directories to this user, has none.
async fn disks_by_broker(
    reached: &ReachableBrokers,
    metadata: &ClusterMetadata,
) -> BTreeMap<BrokerId, Vec<Disk>> {
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() };
    let mut disks = metadata.brokers.keys().map(|&broker| (broker, Vec::new())).collect_map();
    for (&broker, connection) in reached {
        if let Ok(response) = connection.call(&request).await {
            disks.insert(broker, response.results.iter().map(Disk::from).collect());
        }
    }
    disks
}

/// Empty for a cluster before Kafka 4.0, where only its replicas tell of such a broker.
async fn fenced_brokers(home: &Connection) -> BTreeSet<BrokerId> {
    let request =
        DescribeClusterRequest { include_fenced_brokers: true, endpoint_type: 1, ..Default::default() };
    let Ok(response) = home.call(&request).await else { return BTreeSet::new() };
    response
        .brokers
        .iter()
        .filter(|broker| broker.is_fenced)
        .map(|broker| BrokerId(broker.broker_id))
        .collect_set()
}
