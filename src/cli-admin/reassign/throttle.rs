//! The replication throttle, set as Kafka's tool sets it: a rate on the brokers involved, and lists of throttled
//! replicas on the topics.
//!
//! List entries are added and removed individually, so that those of other partitions are preserved.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use klamm_client::admin::{ConfigChange, ConfigOperation, ConfigResource, Configs};
use klamm_client::{BrokerError, ClientError, Cluster, Topics};
use klamm_config::ConfigSource;
use klamm_protocol::ApiKey;
use klamm_types::{BrokerId, ByteSize, Collect as _, TopicName, TopicPartition};

/// The sides of a throttle.
pub(super) const LEADER: usize = 0;
pub(super) const FOLLOWER: usize = 1;
/// Indexed by side.
pub(super) const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
pub(super) const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// With a lower rate a reassignment would practically never complete.
const RATE_MIN: u64 = 1 << 10;
/// All replicas of a topic.
const ALL: &str = "*";

/// Bytes per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Rate(pub(super) u64);

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let size: ByteSize =
            text.strip_suffix("/s").unwrap_or(text).parse().map_err(|error| format!("{error}"))?;
        match size.0 {
            0..RATE_MIN => Err(format!("at least {}/s is needed", ByteSize(RATE_MIN))),
            rate if i64::try_from(rate).is_err() => Err("the rate exceeds Kafka's maximum".to_owned()),
            rate => Ok(Self(rate)),
        }
    }
}

/// A partition that is being copied from `sources` to `adding`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Moving {
    pub(super) partition: TopicPartition,
    pub(super) sources: Vec<i32>,
    pub(super) adding: Vec<i32>,
}

/// The leader and follower rates, by broker.
pub(super) type Rates = BTreeMap<i32, [Option<u64>; 2]>;

/// The current throttle configuration.
#[derive(Debug, Clone, Default)]
pub(super) struct Throttles {
    pub(super) rates: Rates,
    /// The leader and follower throttled replicas, by topic.
    replicas: BTreeMap<String, [Vec<String>; 2]>,
}

impl Throttles {
    pub(super) async fn read(
        cluster: &Cluster,
        brokers: impl IntoIterator<Item = BrokerId>,
        topics: impl IntoIterator<Item = &String>,
    ) -> Result<Self, ClientError> {
        let mut throttles = Self::default();
        for broker in brokers {
            let resource = ConfigResource::broker(broker).only(&RATES);
            for configs in cluster.describe_configs(Some(broker), &[resource]).await? {
                let values = values(&configs, &RATES, ConfigSource::DynamicBrokerConfig)?;
                throttles.rates.insert(broker.0, values.map(|value| value?.parse().ok()));
            }
        }
        let resources: Vec<_> =
            topics.into_iter().map(|topic| ConfigResource::topic(topic).only(&REPLICAS)).collect();
        // A deleted topic has no throttled replicas.
        for configs in cluster.describe_configs(None, &resources).await?.iter().filter(|it| !it.is_missing())
        {
            throttles.add_topic(configs)?;
        }
        Ok(throttles)
    }

    /// The lists of all topics whose configuration the user may read, without the rates.
    pub(super) async fn of_all_topics(cluster: &Cluster) -> Result<Self, ClientError> {
        let metadata = cluster.metadata(Topics::All).await?;
        let resources: Vec<_> =
            metadata.topics.keys().map(|topic| ConfigResource::topic(topic).only(&REPLICAS)).collect();
        let mut throttles = Self::default();
        for configs in cluster.describe_configs(None, &resources).await? {
            let _ = throttles.add_topic(&configs);
        }
        Ok(throttles)
    }

    fn add_topic(&mut self, configs: &Configs) -> Result<(), BrokerError> {
        let values = values(configs, &REPLICAS, ConfigSource::DynamicTopicConfig)?;
        self.replicas.insert(configs.name.clone(), values.map(|value| entries(value.unwrap_or_default())));
        Ok(())
    }

    /// The topics that throttle any replica apart from the listed ones of `partitions`.
    pub(super) fn topics_apart_from(&self, partitions: &BTreeSet<TopicPartition>) -> Vec<&str> {
        let has_other = |topic: &&str| {
            (0..2).flat_map(|side| self.list(topic, side)).any(|entry| !is_entry_of(topic, entry, partitions))
        };
        self.replicas.keys().map(String::as_str).filter(has_other).collect()
    }

    /// The partitions that have entries of their own.
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        (0..2).flat_map(|side| self.listed(side)).map(|(partition, _)| partition)
    }

    /// The changes that add the entries of `partitions` to a topic's lists again.
    pub(super) fn restoring(&self, topic: &str, partitions: &BTreeSet<TopicPartition>) -> Vec<ConfigChange> {
        let of_side = |side: usize| {
            let mut list = self.list(topic, side).to_vec();
            list.retain(|entry| is_entry_of(topic, entry, partitions));
            (!list.is_empty())
                .then(|| ConfigChange::new(REPLICAS[side], ConfigOperation::Append, &list.join(",")))
        };
        (0..2).filter_map(of_side).collect()
    }

    /// The replicas that are listed for one side.
    pub(super) fn listed(&self, side: usize) -> impl Iterator<Item = (TopicPartition, BrokerId)> {
        self.replicas
            .iter()
            .flat_map(move |(topic, lists)| lists[side].iter().filter_map(|entry| parse_entry(topic, entry)))
    }

    /// Whether any of these partitions is throttled, by its own entry or with its whole topic.
    pub(super) fn limits_any(&self, partitions: &BTreeSet<TopicPartition>) -> bool {
        let has_all = |it: &TopicPartition| (0..2).any(|side| self.list(it.topic.as_str(), side) == [ALL]);
        self.has_any(partitions) || partitions.iter().any(has_all)
    }

    fn list(&self, topic: &str, side: usize) -> &[String] {
        self.replicas.get(topic).map(|lists| lists[side].as_slice()).unwrap_or_default()
    }

    fn counts(&self, partition: &TopicPartition, side: usize, broker: i32) -> bool {
        let entry = entry(partition, broker);
        self.list(partition.topic.as_str(), side).iter().any(|one| *one == entry || one == ALL)
    }

    /// The effective rate at which `broker` may fetch from `leader`.
    pub(super) fn rate(&self, partition: &TopicPartition, leader: Option<i32>, broker: i32) -> Option<u64> {
        let of_leader = leader.and_then(|leader| self.rate_of(partition, LEADER, leader));
        [of_leader, self.rate_of(partition, FOLLOWER, broker)].into_iter().flatten().min()
    }

    /// The rate of one side of `broker`, if it applies to `partition`.
    pub(super) fn rate_of(&self, partition: &TopicPartition, side: usize, broker: i32) -> Option<u64> {
        let rate = (*self.rates.get(&broker)?)[side]?;
        self.counts(partition, side, broker).then_some(rate)
    }

    /// Whether any of these partitions has an entry of its own.
    pub(super) fn has_any(&self, partitions: &BTreeSet<TopicPartition>) -> bool {
        self.partitions().any(|partition| partitions.contains(&partition))
    }
}

/// `0:3`: the replica of partition 0 on broker 3.
fn entry(partition: &TopicPartition, broker: i32) -> String {
    format!("{}:{broker}", partition.partition)
}

fn parse_entry(topic: &str, entry: &str) -> Option<(TopicPartition, BrokerId)> {
    let (partition, broker) = entry.split_once(':')?;
    Some((
        TopicPartition::new(TopicName::new(topic).ok()?, partition.parse().ok()?),
        BrokerId(broker.parse().ok()?),
    ))
}

fn is_entry_of(topic: &str, entry: &str, partitions: &BTreeSet<TopicPartition>) -> bool {
    parse_entry(topic, entry).is_some_and(|(partition, _)| partitions.contains(&partition))
}

fn entries(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(str::to_owned).collect()
}

/// The values of two keys, if they were set at `source`.
fn values<'a>(
    configs: &'a Configs,
    keys: &[&str; 2],
    source: ConfigSource,
) -> Result<[Option<&'a str>; 2], BrokerError> {
    configs.check(&configs.name)?;
    Ok(keys.map(|key| configs.values_from(source).find(|(name, _)| *name == key).map(|(_, value)| value)))
}

/// Throttles the `moving` partitions to `rate`. Call it before starting the reassignment. Returns the brokers that got no
/// rate because they are down.
pub(super) async fn set(
    cluster: &Cluster,
    rate: Rate,
    moving: &[Moving],
) -> Result<BTreeSet<BrokerId>, ClientError> {
    let alive: BTreeSet<BrokerId> = cluster.latest().brokers.keys().copied().collect_set();
    let concerned: BTreeSet<BrokerId> = moving
        .iter()
        .flat_map(|one| one.sources.iter().chain(&one.adding))
        .map(|&id| BrokerId(id))
        .collect_set();
    let topics: BTreeSet<String> = moving.iter().map(|one| one.partition.topic.to_string()).collect_set();
    let there = Throttles::read(cluster, concerned.intersection(&alive).copied(), &topics).await?;
    let mut changes: BTreeMap<String, [Vec<String>; 2]> = BTreeMap::new();
    for one in moving {
        for (side, brokers) in [&one.sources, &one.adding].into_iter().enumerate() {
            let missing = brokers.iter().filter(|&&id| !there.counts(&one.partition, side, id));
            let lists = changes.entry(one.partition.topic.to_string()).or_default();
            lists[side].extend(missing.map(|&id| entry(&one.partition, id)));
        }
    }
    // Another command may be adding entries, so a list is replaced only if that is necessary.
    let is_old = cluster.lacks(ApiKey::DescribeClientQuotas).await?;
    let changes = changes.iter().map(|(topic, lists)| {
        let add = |side: usize| {
            // Kafka 2.4 fails to append to a list that is not set.
            let is_unset = there.list(topic, side).is_empty();
            let operation = if is_unset && is_old { ConfigOperation::Set } else { ConfigOperation::Append };
            ConfigChange::new(REPLICAS[side], operation, &lists[side].join(","))
        };
        (ConfigResource::topic(topic), (0..2).filter(|&side| !lists[side].is_empty()).map(add).collect())
    });
    cluster.alter_configs(None, &changes.collect::<Vec<_>>(), false).await?;
    for &broker in concerned.intersection(&alive) {
        let changes = RATES.map(|key| ConfigChange::set(key, &rate.0.to_string()));
        cluster
            .alter_configs(Some(broker), &[(ConfigResource::broker(broker), changes.into())], false)
            .await?;
    }
    Ok(&concerned - &alive)
}

/// The change that removes the entries of `partitions` from a topic's list.
pub(super) fn without(
    throttles: &Throttles,
    topic: &str,
    side: usize,
    partitions: &BTreeSet<TopicPartition>,
) -> Option<ConfigChange> {
    let is_ours = |entry: &&String| is_entry_of(topic, entry, partitions);
    let (ours, others): (Vec<&String>, Vec<&String>) = throttles.list(topic, side).iter().partition(is_ours);
    let ours: Vec<&str> = ours.into_iter().map(String::as_str).collect();
    match (ours.is_empty(), others.is_empty()) {
        (true, _) => None,
        (false, true) => Some(ConfigChange::delete(REPLICAS[side])),
        (false, false) => Some(ConfigChange::new(REPLICAS[side], ConfigOperation::Subtract, &ours.join(","))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Throttles {
        /// Limits both sides of the topic `t` on brokers 1 to 4.
        pub(in crate::reassign) fn everywhere(rate: u64) -> Self {
            Self {
                replicas: [("t".to_owned(), [entries(ALL), entries(ALL)])].into(),
                rates: (1..=4).map(|broker| (broker, [Some(rate); 2])).collect(),
            }
        }
    }

    fn partition(name: &str) -> TopicPartition {
        TopicPartition::from_dir_name(name).unwrap()
    }

    fn throttles(leader: &str, follower: &str) -> Throttles {
        let lists = [entries(leader), entries(follower)];
        Throttles {
            replicas: [("a".to_owned(), lists)].into(),
            rates: [(1, [Some(5000), Some(9000)]), (2, [None, Some(7000)])].into(),
        }
    }

    #[test]
    fn rates_are_sizes_per_second() {
        assert_eq!("50MiB".parse(), Ok(Rate(50 << 20)));
        assert_eq!("64KiB/s".parse(), Ok(Rate(64 << 10)));
        for wrong in ["", "x", "0", "1000", "99999999999TiB"] {
            assert!(wrong.parse::<Rate>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_lower_rate_applies_if_its_replica_is_throttled() {
        let zero = partition("a-0");
        let one = partition("a-1");
        let set = throttles("0:1", "*");
        assert_eq!(set.rate(&zero, Some(1), 2), Some(5000));
        assert_eq!(set.rate(&one, Some(1), 2), Some(7000));
        assert_eq!(set.rate(&zero, None, 3), None);
    }

    #[test]
    fn throttled_replicas_of_other_partitions_remain() {
        let ours: BTreeSet<TopicPartition> = [partition("a-1"), partition("b-0")].into();
        let set = throttles("1:1,10:1,0:2", "1:1,1:2");
        let leader = without(&set, "a", 0, &ours).unwrap();
        assert_eq!((leader.operation, leader.value.as_deref()), (ConfigOperation::Subtract, Some("1:1")));
        let follower = without(&set, "a", 1, &ours).unwrap();
        assert_eq!((follower.operation, follower.value), (ConfigOperation::Delete, None));
        assert!(without(&throttles("*", ""), "a", 0, &ours).is_none(), "a list of all is not ours");
        assert!(set.has_any(&ours) && !throttles("*", "0:1").has_any(&ours));
    }
}
