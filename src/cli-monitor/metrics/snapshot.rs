//! Collects the data for one scrape.
//!
//! It takes few round trips: the metadata, then all coordinators concurrently, then all leaders. A broker that does not
//! respond loses only its own values and is not queried again. Group offsets are fetched before end offsets, so that no
//! group appears to be ahead of its topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_client::admin::{ConfigResource, CoordinatedGroup, CoordinatedGroups, EARLIEST, LATEST, Offsets};
use klamm_client::{
    ClientError, Cluster, ClusterMetadata, IsolationLevel, Position, Retry, TopicMetadata, Topics, Unread,
};
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, Order as _, TopicName, TopicPartition};
use tokio::task::JoinSet;

use super::Chosen;

/// A scrape outlasts a broken connection or a change of leader, but does not wait for a broker that is down.
const RETRY_TIME: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) cluster: Arc<ClusterMetadata>,
    /// The selected topics, with their selected partitions.
    pub(super) topics: Vec<Arc<TopicMetadata>>,
    /// Start and end offsets.
    pub(super) bounds: BTreeMap<TopicPartition, (i64, i64)>,
    /// Topic, key and value.
    pub(super) configs: Vec<(String, String, String)>,
    pub(super) groups: Vec<CoordinatedGroup>,
    /// The time lag, by partition and committed offset.
    pub(super) ages: BTreeMap<(TopicPartition, i64), Duration>,
    /// The errors of failed requests.
    pub(super) troubles: BTreeSet<String>,
}

async fn groups_of(
    cluster: &Cluster,
    broker: BrokerId,
    chosen: &Chosen,
) -> Result<CoordinatedGroups, ClientError> {
    let mut retry = Retry::within(cluster.options(), RETRY_TIME);
    loop {
        let found = cluster.groups_of(broker, |name| chosen.has_group(name)).await?;
        match found.errors.first() {
            Some(error) if retry.continues_after(error).await => {}
            _ => return Ok(found),
        }
    }
}

impl Snapshot {
    pub(super) async fn of(cluster: &Cluster, chosen: &Chosen) -> Result<Self, ClientError> {
        let metadata = cluster.metadata(Topics::All).await?;
        let mut topics = Vec::new();
        for mut topic in metadata.topics.values().filter(|topic| topic.error == ErrorCode::None).cloned() {
            let TopicMetadata { name, partitions, .. } = Arc::make_mut(&mut topic);
            partitions.retain(|it| chosen.has_partition(name, it.partition));
            if !partitions.is_empty() {
                topics.push(topic);
            }
        }
        let mut snapshot = Self { cluster: Arc::clone(&metadata), topics, ..Default::default() };
        let unresponsive = snapshot.query_coordinators(cluster, chosen).await;
        snapshot.query_leaders(cluster, &unresponsive).await;
        if !chosen.topic_config.is_empty() {
            snapshot.query_configs(cluster, &chosen.topic_config).await;
        }
        snapshot.query_ages(cluster).await;
        Ok(snapshot)
    }

    /// Fetches the groups of all brokers. Returns the brokers that did not respond.
    async fn query_coordinators(&mut self, cluster: &Cluster, chosen: &Chosen) -> BTreeSet<BrokerId> {
        let mut running = JoinSet::new();
        let mut unresponsive = BTreeSet::new();
        for &broker in self.cluster.brokers.keys() {
            let cluster = cluster.clone();
            let chosen = chosen.clone();
            running.spawn(async move { (broker, groups_of(&cluster, broker, &chosen).await) });
        }
        for (broker, found) in running.join_all().await {
            match found {
                Ok(found) => {
                    self.groups.extend(found.groups);
                    self.troubles.extend(found.errors.iter().map(ToString::to_string));
                }
                Err(error) => {
                    if matches!(error, ClientError::Connection(_)) {
                        unresponsive.insert(broker);
                    }
                    self.troubles.insert(error.to_string());
                }
            }
        }
        self.groups.order_by(|a, b| a.name.cmp(&b.name));
        unresponsive
    }

    /// Fetches start and end offsets from all leaders except the `unresponsive` ones.
    async fn query_leaders(&mut self, cluster: &Cluster, unresponsive: &BTreeSet<BrokerId>) {
        let mut by_leader: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
        for topic in &self.topics {
            let Ok(name) = TopicName::new(&topic.name) else { continue };
            for partition in &topic.partitions {
                // A partition without a leader cannot be queried.
                let leader = partition.leader.filter(|leader| self.cluster.brokers.contains_key(leader));
                if let Some(leader) = leader.filter(|leader| !unresponsive.contains(leader)) {
                    let partition = TopicPartition::new(name.clone(), partition.partition);
                    by_leader.entry(leader).or_default().push(partition);
                }
            }
        }
        let mut running = JoinSet::new();
        for partitions in by_leader.into_values() {
            let cluster = cluster.clone();
            running.spawn(async move {
                let at = |point| {
                    cluster.offsets_within(&partitions, point, IsolationLevel::ReadUncommitted, RETRY_TIME)
                };
                tokio::join!(at(EARLIEST), at(LATEST))
            });
        }
        for (starts, ends) in running.join_all().await {
            self.take_bounds(starts, &ends);
        }
    }

    fn take_bounds(&mut self, starts: Offsets, ends: &Offsets) {
        for (partition, start) in starts {
            let end = ends.get(&partition).cloned();
            match (start, end) {
                (Ok(start), Some(Ok(end))) => {
                    if let (Some(start), Some(end)) = (start.offset, end.offset) {
                        self.bounds.insert(partition, (start.0, end.0));
                    }
                }
                (Err(error), _) | (_, Some(Err(error))) => {
                    self.troubles.insert(error.to_string());
                }
                (Ok(_), None) => {}
            }
        }
    }

    async fn query_configs(&mut self, cluster: &Cluster, keys: &[String]) {
        let resources: Vec<_> =
            self.topics.iter().map(|topic| ConfigResource::topic(&topic.name).only(keys)).collect();
        let described = match cluster.describe_configs(None, &resources).await {
            Ok(described) => described,
            Err(error) => return self.troubles.extend([error.to_string()]),
        };
        for configs in described {
            let name = &configs.name;
            if let Err(error) = configs.check(format_args!("the configuration of topic {name}")) {
                self.troubles.insert(error.to_string());
            }
            let known = configs.values().filter(|(_, value)| !value.is_empty());
            self.configs.extend(known.map(|(key, value)| (name.clone(), key.to_owned(), value.to_owned())));
        }
    }

    /// Fetches the first unread records. Without read permission a topic has no time lag, which is not an error.
    async fn query_ages(&mut self, cluster: &Cluster) {
        let committed = self.groups.iter().flat_map(|group| &group.committed);
        let positions = committed.filter_map(|(partition, &offset)| {
            let &(start, end) = self.bounds.get(partition)?;
            Some(Position { partition: partition.clone(), committed: Some(offset), start, end })
        });
        let positions: Vec<Position> = positions.collect();
        let unread: Vec<Unread> = cluster.unread(&positions).await;
        let now_ms = cluster.options().clock.now_ms();
        for (position, unread) in positions.into_iter().zip(unread) {
            if let (Some(offset), Ok(age)) = (position.committed, unread.age(now_ms)) {
                self.ages.insert((position.partition, offset), age);
            }
        }
    }
}
