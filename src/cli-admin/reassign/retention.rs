//! Warns of a new replica whose broker would delete records that the leader keeps. A topic's defaults can differ between brokers.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::output::Output;
use klamm_client::admin::{ConfigResource, Configs, concurrently};
use klamm_client::{Cluster, ClusterMetadata};
use klamm_config::{CLEANUP_POLICY, RETENTION_KEYS, deletes_more};
use klamm_types::{BrokerId, Collect as _, abbreviated_list, suggest};

use super::Targets;
use crate::disks::RESPONSE_TIMEOUT;

/// A topic, the leader of one of its partitions, and a broker that gets a replica of that partition.
type Move<'a> = (&'a str, i32, i32);

pub(super) async fn warn_of_shorter(
    cluster: &Cluster,
    metadata: &ClusterMetadata,
    targets: &Targets,
    output: &mut Output,
) {
    let moves = moves(metadata, targets);
    let settings = settings_by_broker(cluster, &moves).await;
    let mut topics_by_difference = BTreeMap::<_, BTreeSet<&str>>::new();
    for (topic, leader, destination) in moves {
        let [Some(kept), Some(new)] = [leader, destination].map(|broker| settings.get(&broker)?.get(topic))
        else {
            continue;
        };
        let expires = new.cleanup_policy().is_none_or(|policy| policy.delete);
        for key in RETENTION_KEYS.into_iter().filter(|key| expires || *key == CLEANUP_POLICY) {
            if let (Some(new), Some(kept)) = (new.value(key), kept.value(key))
                && deletes_more(key, new, kept)
            {
                topics_by_difference.entry((destination, key, new, kept)).or_default().insert(topic);
            }
        }
    }
    for ((broker, key, new, kept), topics) in topics_by_difference {
        output.warn(format_args!(
            "broker {broker} would delete records of {} that the leader keeps: its default is {key}={new}, \
             not {kept}. Run {} before the move, or at once if it has begun",
            abbreviated_list(topics.iter()),
            suggest!("configs set broker log.{}={}", key, kept)
        ));
    }
}

/// Leaves out the brokers that are down.
fn moves<'a>(metadata: &ClusterMetadata, targets: &'a Targets) -> BTreeSet<Move<'a>> {
    let mut moves = BTreeSet::new();
    for (partition, target) in targets {
        let topic = partition.topic.as_str();
        let Some(present) = metadata.topics.get(topic).and_then(|it| it.partition(partition.partition))
        else {
            continue;
        };
        let Some(leader) = present.leader else { continue };
        let is_new = |id: &BrokerId| !present.in_sync.contains(id) && metadata.brokers.contains_key(id);
        moves.extend(target.iter().copied().map(BrokerId).filter(is_new).map(|id| (topic, leader.0, id.0)));
    }
    moves
}

/// The settings of the topics as each broker applies them. A broker that does not tell them in time has none.
async fn settings_by_broker(
    cluster: &Cluster,
    moves: &BTreeSet<Move<'_>>,
) -> BTreeMap<i32, BTreeMap<String, Configs>> {
    let mut topics = BTreeMap::<i32, BTreeSet<&str>>::new();
    for &(topic, leader, destination) in moves {
        topics.entry(leader).or_default().insert(topic);
        topics.entry(destination).or_default().insert(topic);
    }
    let described = concurrently(topics, |(broker, topics)| {
        let cluster = cluster.clone();
        let resources: Vec<_> = topics.into_iter().map(ConfigResource::topic).collect();
        async move {
            let all = tokio::select! {
                all = cluster.describe_configs(Some(BrokerId(broker)), &resources) => all.unwrap_or_default(),
                () = cluster.clock().wait(RESPONSE_TIMEOUT) => Vec::new(),
            };
            (broker, all.into_iter().map(|configs| (configs.name.to_string(), configs)).collect_map())
        }
    });
    described.await.into_iter().collect_map()
}
