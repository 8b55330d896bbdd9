//! A snapshot of a cluster's reassignments: which are in progress, and how much each new replica has copied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_client::admin::{LogDir, Reassignment};
use klamm_client::{ClientError, Cluster, ClusterMetadata, PartitionMetadata};
use klamm_types::{BrokerId, Collect as _, TopicPartition};

use super::Targets;
use crate::disks::{Disk, RESPONSE_TIMEOUT};

/// Replica sizes from DescribeLogDirs.
#[derive(Debug, Clone, Default)]
pub(super) struct Sizes {
    /// The bytes, and the index into the broker's `disks`.
    by_replica: BTreeMap<(TopicPartition, i32), (u64, usize)>,
    /// The log directories of each broker that has listed them.
    pub(super) disks: BTreeMap<i32, Vec<Disk>>,
    /// Offline log directories and failed requests, by broker.
    pub(super) errors: BTreeMap<i32, String>,
    /// The brokers whose online log directories are all cordoned.
    pub(super) cordoned: BTreeSet<i32>,
}

impl Sizes {
    /// Queries the brokers concurrently. An unresponsive one delays the result by [`RESPONSE_TIMEOUT`].
    pub(super) async fn query<'a>(
        cluster: &Cluster,
        brokers: impl IntoIterator<Item = BrokerId>,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> Self {
        let mut topics: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for partition in partitions {
            topics.entry(partition.topic.to_string()).or_default().push(partition.partition);
        }
        let topics = Arc::new(topics);
        let mut pending = tokio::task::JoinSet::new();
        for broker in brokers {
            let cluster = cluster.briefly();
            let topics = Arc::clone(&topics);
            pending.spawn(async move {
                let clock = Arc::clone(&cluster.options().clock);
                let response = tokio::select! {
                    response = cluster.log_dirs(broker, Some(&topics)) => {
                        response.map_err(|error| error.to_string())
                    }
                    () = clock.wait(RESPONSE_TIMEOUT) => Err("it does not answer".to_owned()),
                };
                (broker.0, response)
            });
        }
        let mut sizes = Self::default();
        while let Some(joined) = pending.join_next().await {
            match joined {
                Ok((broker, Ok(dirs))) => sizes.add(broker, dirs),
                Ok((broker, Err(why))) => drop(sizes.errors.insert(broker, why)),
                Err(_) => {}
            }
        }
        sizes
    }

    fn add(&mut self, broker: i32, dirs: Vec<LogDir>) {
        let online = || dirs.iter().filter(|dir| dir.error.is_none());
        if online().next().is_some() && online().all(|dir| dir.is_cordoned) {
            self.cordoned.insert(broker);
        }
        for (index, dir) in dirs.into_iter().enumerate() {
            self.disks.entry(broker).or_default().push(Disk::from(&dir));
            if let Some(error) = dir.error {
                self.errors.insert(broker, format!("log directory {}: {error}", dir.path));
            }
            for replica in dir.replicas.into_iter().filter(|replica| !replica.is_future) {
                let bytes = u64::try_from(replica.size_bytes).unwrap_or(0);
                self.by_replica.insert((replica.partition, broker), (bytes, index));
            }
        }
    }

    /// The brokers that have told their sizes. One that has just died is still in the metadata, and fails any other request.
    pub(super) fn answering(&self) -> Vec<BrokerId> {
        self.disks.keys().copied().map(BrokerId).collect()
    }

    /// The size of the replica on `broker`.
    pub(super) fn of(&self, partition: &TopicPartition, broker: i32) -> Option<u64> {
        self.by_replica.get(&(partition.clone(), broker)).map(|(bytes, _)| *bytes)
    }

    /// The log directory of the replica on `broker`.
    pub(super) fn path_of(&self, partition: &TopicPartition, broker: i32) -> Option<&String> {
        self.disk_of(partition, broker).map(|disk| &disk.path)
    }

    fn disk_of(&self, partition: &TopicPartition, broker: i32) -> Option<&Disk> {
        let (_, index) = self.by_replica.get(&(partition.clone(), broker))?;
        self.disks.get(&broker)?.get(*index)
    }

    /// The free space on the disk of the replica on `broker`, or on its emptiest disk if it has no replica yet.
    pub(super) fn free_bytes_for(&self, partition: &TopicPartition, broker: i32) -> Option<u64> {
        match self.disk_of(partition, broker) {
            Some(disk) => disk.free_bytes(),
            None => self.disks.get(&broker)?.iter().filter_map(Disk::free_bytes).max(),
        }
    }

    /// The size of the leader replica, or else of the largest one.
    pub(super) fn of_partition(&self, partition: &TopicPartition, leader: Option<i32>) -> u64 {
        let of_leader = leader.and_then(|leader| self.of(partition, leader));
        let of_all = self.by_replica.range((partition.clone(), i32::MIN)..=(partition.clone(), i32::MAX));
        of_leader.or_else(|| of_all.map(|(_, (bytes, _))| *bytes).max()).unwrap_or(0)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Snapshot {
    pub(super) ongoing: BTreeMap<TopicPartition, Reassignment>,
    pub(super) metadata: Arc<ClusterMetadata>,
    pub(super) sizes: Sizes,
}

/// The bytes that a partition's new replicas have copied, out of the total.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Copied {
    pub(super) bytes: u64,
    pub(super) of: u64,
}

impl Copied {
    pub(super) fn left(self) -> u64 {
        self.of.saturating_sub(self.bytes)
    }
}

impl Snapshot {
    pub(super) async fn at(cluster: &Cluster, topics: &BTreeSet<String>) -> Result<Self, ClientError> {
        // List the reassignments first, so that the metadata already shows the result of completed ones, unless that
        // broker's metadata is stale.
        let mut ongoing = cluster.list_reassignments().await?;
        ongoing.retain(|partition, _| topics.contains(partition.topic.as_str()));
        let names: Vec<&str> = topics.iter().map(String::as_str).collect();
        let metadata = cluster.checked_metadata(&names).await?;
        let concerned: BTreeSet<i32> =
            ongoing.values().flat_map(|one| one.replicas.iter().copied()).collect_set();
        let alive = metadata.brokers.keys().copied().filter(|broker| concerned.contains(&broker.0));
        let sizes = if ongoing.is_empty() {
            Sizes::default()
        } else {
            Sizes::query(cluster, alive.collect::<Vec<_>>(), ongoing.keys()).await
        };
        Ok(Self { ongoing, metadata, sizes })
    }

    pub(super) fn partition(&self, partition: &TopicPartition) -> Option<&PartitionMetadata> {
        self.metadata.topics.get(partition.topic.as_str())?.partition(partition.partition)
    }

    pub(super) fn replicas(&self, partition: &TopicPartition) -> Vec<i32> {
        let known = self.partition(partition);
        known.map(|known| known.replicas.iter().map(|id| id.0).collect()).unwrap_or_default()
    }

    /// The replicas, without those that a reassignment is adding.
    pub(super) fn replicas_before(&self, partition: &TopicPartition) -> Vec<i32> {
        self.ongoing.get(partition).map_or_else(|| self.replicas(partition), Reassignment::before)
    }

    pub(super) fn leader(&self, partition: &TopicPartition) -> Option<i32> {
        self.partition(partition)?.leader.map(|leader| leader.0)
    }

    pub(super) fn in_sync(&self, partition: &TopicPartition) -> Vec<i32> {
        let known = self.partition(partition);
        known.map(|known| known.in_sync.iter().map(|id| id.0).collect()).unwrap_or_default()
    }

    pub(super) fn is_alive(&self, id: i32) -> bool {
        self.metadata.brokers.contains_key(&BrokerId(id))
    }

    pub(super) fn copied(&self, partition: &TopicPartition) -> Copied {
        let Some(ongoing) = self.ongoing.get(partition) else { return Copied::default() };
        let whole = self.sizes.of_partition(partition, self.leader(partition));
        let mut copied = Copied::default();
        for &id in &ongoing.adding {
            copied.of += whole;
            copied.bytes += self.sizes.of(partition, id).unwrap_or(0).min(whole);
        }
        copied
    }
}

/// A partition's state relative to its target replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    Done,
    InProgress,
    /// Being reassigned to these other replicas.
    Conflicting(Vec<i32>),
    NotStarted,
}

impl State {
    pub(super) fn of(snapshot: &Snapshot, targets: &Targets) -> BTreeMap<TopicPartition, Self> {
        let state = |partition: &TopicPartition, target: &Vec<i32>| match snapshot.ongoing.get(partition) {
            Some(ongoing) if ongoing.target() == *target => Self::InProgress,
            Some(ongoing) => Self::Conflicting(ongoing.target()),
            None if snapshot.replicas(partition) == *target => Self::Done,
            None => Self::NotStarted,
        };
        targets.iter().map(|(partition, target)| (partition.clone(), state(partition, target))).collect_map()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use klamm_protocol::messages::metadata_response::MetadataResponsePartition;

    use super::*;
    use crate::disks::tests::{disk, metadata};

    pub(in crate::reassign) fn partition(index: i32) -> TopicPartition {
        TopicPartition::from_dir_name(&format!("t-{index}")).unwrap()
    }

    impl Snapshot {
        /// Partition `i` of `t` is in sync on `moves[i].0`, whose first broker leads, and gains the broker `moves[i].1`. All
        /// replicas are empty, and every broker has 1,000 MiB free.
        pub(in crate::reassign) fn of_moves(moves: &[(&[i32], i32)]) -> Self {
            let (mut partitions, mut ongoing, mut sizes) = (Vec::new(), BTreeMap::new(), Sizes::default());
            for (index, &(sources, target)) in (0..).zip(moves) {
                let replicas = [sources, &[target]].concat();
                sizes.by_replica.extend(replicas.iter().map(|&id| ((partition(index), id), (0, 0))));
                partitions.push(MetadataResponsePartition {
                    partition_index: index,
                    leader_id: sources[0],
                    replica_nodes: replicas.clone(),
                    isr_nodes: sources.to_vec(),
                    ..Default::default()
                });
                ongoing.insert(
                    partition(index),
                    Reassignment { replicas, adding: vec![target], removing: vec![] },
                );
            }
            sizes.disks.extend((1..=4).map(|broker| (broker, vec![disk(1_000)])));
            Self { ongoing, metadata: Arc::new(metadata(partitions)), sizes }
        }

        pub(in crate::reassign) fn grow(&mut self, index: i32, broker: i32, bytes: u64) {
            self.sizes.by_replica.get_mut(&(partition(index), broker)).unwrap().0 += bytes;
        }
    }
}
