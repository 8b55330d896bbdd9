//! The paths in a plan's `log_dirs`. A new replica is created in its path. An existing one is left to `log-dirs move`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use klamm_cli_base::output::Output;
use klamm_client::Cluster;
use klamm_types::{BrokerId, TopicPartition, plural, suggest};

use super::Targets;
use super::snapshot::{Sizes, Snapshot};

/// The requested path, by broker and partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Directories(BTreeMap<i32, BTreeMap<TopicPartition, String>>);

impl Directories {
    pub(super) fn insert(&mut self, broker: i32, partition: TopicPartition, path: String) {
        self.0.entry(broker).or_default().insert(partition, path);
    }

    /// Whether the brokers have these paths, as far as they tell. Reports those that they lack.
    pub(super) async fn check(&self, cluster: &Cluster, output: &mut Output) -> bool {
        let sizes = Sizes::query(cluster, self.live_brokers(cluster), []).await;
        let mut all_exist = true;
        for (broker, requested) in &self.0 {
            let Some(existing) = sizes.disks.get(broker) else {
                output.warn(format_args!(
                    "broker {broker} does not list its log directories: its log_dirs are not checked"
                ));
                continue;
            };
            let existing = Vec::from_iter(existing.iter().map(|disk| disk.path.as_str()));
            for path in BTreeSet::from_iter(requested.values()) {
                if !existing.iter().any(|it| Path::new(it) == Path::new(path)) {
                    all_exist = false;
                    output.error(format_args!(
                        "broker {broker} has no log directory {path}: in log_dirs, write \"any\" or one of {}",
                        existing.join(", ")
                    ));
                }
            }
        }
        all_exist
    }

    /// Tells the brokers where to create the replicas that `targets` is about to add.
    pub(super) async fn announce(&self, cluster: &Cluster, snapshot: &Snapshot, targets: &Targets) {
        for (&broker, requested) in self.0.iter().filter(|(broker, _)| snapshot.is_alive(**broker)) {
            let added = targets.keys().filter(|it| !snapshot.replicas(it).contains(&broker));
            let paths = Vec::from_iter(added.filter_map(|it| Some((it, requested.get(it)?.as_str()))));
            if !paths.is_empty() {
                // A broker answers REPLICA_NOT_AVAILABLE, and remembers the path. A failure shows as a misplaced replica.
                let _ = cluster.move_replicas(BrokerId(broker), &paths).await;
            }
        }
    }

    /// Returns the partitions with a replica in another directory, and names the commands that move them.
    pub(super) async fn report_misplaced(
        &self,
        cluster: &Cluster,
        output: &mut Output,
    ) -> BTreeSet<TopicPartition> {
        let partitions = BTreeSet::from_iter(self.0.values().flat_map(BTreeMap::keys));
        let sizes = Sizes::query(cluster, self.live_brokers(cluster), partitions).await;
        let mut all = BTreeSet::new();
        for (&broker, requested) in &self.0 {
            let misplaced = Vec::from_iter(requested.iter().filter(|(partition, path)| {
                sizes.path_of(partition, broker).is_some_and(|it| Path::new(it) != Path::new(path))
            }));
            if misplaced.is_empty() {
                continue;
            }
            let moves = misplaced.iter().map(|(it, path)| format!("{}:{}={path}", it.topic, it.partition));
            output.warn(format_args!(
                "broker {broker} has {} in another log directory than the plan names: run {}",
                plural(misplaced.len(), "replica"),
                suggest!("log-dirs move --broker {}", broker).with_arguments(moves)
            ));
            all.extend(misplaced.into_iter().map(|(partition, _)| partition.clone()));
        }
        all
    }

    fn live_brokers(&self, cluster: &Cluster) -> Vec<BrokerId> {
        cluster.latest().brokers.keys().copied().filter(|broker| self.0.contains_key(&broker.0)).collect()
    }
}
