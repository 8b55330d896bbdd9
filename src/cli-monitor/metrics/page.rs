//! Formats a [`Snapshot`] as Prometheus metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use klamm_client::{PartitionMetadata, TopicMetadata};
use klamm_observe::exporter;
use klamm_observe::exposition::{Exposition, Kind, Metric};
use klamm_types::{Collect as _, TopicName, TopicPartition};

use super::snapshot::Snapshot;

/// The offset and lag of a partition without a committed offset, in a topic for which the group has other commits.
/// Alerts written for kafka_exporter rely on this value.
const NOTHING_COMMITTED: i64 = -1;

/// Topic configurations under kafka_exporter's names. A broker's own `/metrics` does not have them.
const TOPIC_CONFIG: Metric = Metric {
    name: "kafka_topic_config",
    kind: Kind::Gauge,
    labels: &["topic", "config"],
    help: "Value of a numeric topic configuration.",
};
const TOPIC_CONFIG_INFO: Metric = Metric {
    name: "kafka_topic_config_info",
    kind: Kind::Gauge,
    labels: &["topic", "config", "value"],
    help: "1 for each non-numeric topic configuration.",
};

/// Lets a rule find the brokers that report the same groups.
const EXPORTER_INFO: Metric = Metric {
    name: "klamm_exporter_info",
    kind: Kind::Gauge,
    labels: &["kafka_cluster_id"],
    help: "1, with the ID of the cluster.",
};

/// Unknown values are omitted.
pub(super) fn text(snapshot: &Snapshot) -> String {
    let mut page = Exposition::default();
    page.metric(&exporter::BROKERS).add([], snapshot.cluster.brokers.len());
    let mut brokers = page.metric(&exporter::BROKER_INFO);
    for (id, broker) in &snapshot.cluster.brokers {
        brokers.add([&id.to_string(), &format!("{}:{}", broker.host, broker.port)], 1);
    }
    put_topics(&mut page, snapshot);
    put_configs(&mut page, snapshot);
    put_groups(&mut page, snapshot);
    if let Some(cluster_id) = &snapshot.cluster.cluster_id {
        page.metric(&EXPORTER_INFO).add([cluster_id], 1);
    }
    page.into_text()
}

fn put_topics(page: &mut Exposition, snapshot: &Snapshot) {
    let mut counts = page.metric(&exporter::TOPIC_PARTITIONS);
    for topic in &snapshot.topics {
        let whole = snapshot.cluster.topics.get(&topic.name).unwrap_or(topic);
        counts.add([&topic.name], whole.partitions.len());
    }
    let bounds = |topic: &str, partition: &PartitionMetadata| {
        let partition = TopicPartition::new(TopicName::new(topic).ok()?, partition.partition);
        snapshot.bounds.get(&partition).copied()
    };
    let mut put = |metric: &Metric, value: &dyn Fn(&str, &PartitionMetadata) -> Option<i64>| {
        let mut samples = page.metric(metric);
        for topic in &snapshot.topics {
            for partition in &topic.partitions {
                if let Some(value) = value(&topic.name, partition) {
                    samples.add([&topic.name, &partition.partition.to_string()], value);
                }
            }
        }
    };
    let count = |replicas: usize| i64::try_from(replicas).ok();
    put(&exporter::CURRENT_OFFSET, &|topic, partition| bounds(topic, partition).map(|(_, end)| end));
    put(&exporter::OLDEST_OFFSET, &|topic, partition| bounds(topic, partition).map(|(start, _)| start));
    put(&exporter::IN_SYNC_REPLICAS, &|_, partition| count(partition.in_sync.len()));
    put(&exporter::LEADER, &|_, partition| partition.leader.map(|leader| leader.0.into()));
    put(&exporter::LEADER_IS_PREFERRED, &|_, partition| {
        Some((partition.leader.is_some() && partition.leader == partition.replicas.first().copied()).into())
    });
    put(&exporter::REPLICAS, &|_, partition| count(partition.replicas.len()));
    put(&exporter::UNDER_REPLICATED, &|_, partition| {
        Some((partition.in_sync.len() < partition.replicas.len()).into())
    });
}

/// Numeric configurations are sample values; others become a label.
fn put_configs(page: &mut Exposition, snapshot: &Snapshot) {
    let (numbers, words): (Vec<_>, Vec<_>) =
        snapshot.configs.iter().partition(|(_, _, value)| value.parse::<f64>().is_ok());
    if !numbers.is_empty() {
        let mut samples = page.metric(&TOPIC_CONFIG);
        numbers.iter().for_each(|(topic, key, value)| samples.add([topic, key], value));
    }
    if !words.is_empty() {
        let mut samples = page.metric(&TOPIC_CONFIG_INFO);
        words.iter().for_each(|(topic, key, value)| samples.add([topic, key, value], 1));
    }
}

/// A group's position in one partition of a topic for which it has committed offsets.
struct Progress<'a> {
    group: &'a str,
    topic: &'a str,
    partition: String,
    committed: Option<i64>,
    end: Option<i64>,
    /// A share group's lag, which excludes finished records after its start offset.
    unfinished: Option<i64>,
    /// The time lag.
    age: Option<Duration>,
}

impl Progress<'_> {
    /// Unknown if the committed offset is beyond the end offset.
    fn lag(&self) -> Option<i64> {
        let committed = self.committed?;
        self.unfinished.or(self.end.map(|end| end - committed)).filter(|lag| *lag >= 0)
    }
}

fn put_groups(page: &mut Exposition, snapshot: &Snapshot) {
    let all = progress(snapshot);
    put(page, &exporter::GROUP_CURRENT_OFFSET, &all, |one| Some(one.committed.unwrap_or(NOTHING_COMMITTED)));
    put_sums(page, &exporter::GROUP_CURRENT_OFFSET_SUM, &all, |one| one.committed);
    put(page, &exporter::GROUP_LAG, &all, |one| match one.committed {
        Some(_) => one.lag(),
        None => Some(NOTHING_COMMITTED),
    });
    put_sums(page, &exporter::GROUP_LAG_SUM, &all, |one| one.lag());
    put(page, &exporter::GROUP_LAG_SECONDS, &all, |one| one.age.map(|age| age.as_secs_f64()));
    let mut members = page.metric(&exporter::GROUP_MEMBERS);
    for group in &snapshot.groups {
        if let Some(count) = group.members {
            members.add([&group.name], count);
        }
    }
}

fn put<V: Display>(
    page: &mut Exposition,
    metric: &Metric,
    all: &[Progress<'_>],
    value: impl Fn(&Progress<'_>) -> Option<V>,
) {
    let mut samples = page.metric(metric);
    for one in all {
        if let Some(value) = value(one) {
            samples.add([one.group, one.topic, &one.partition], value);
        }
    }
}

/// Sums per group and topic. A sum is omitted if the value of any committed partition is unknown, because a partial sum
/// would look like an improvement.
fn put_sums(
    page: &mut Exposition,
    metric: &Metric,
    all: &[Progress<'_>],
    value: impl Fn(&Progress<'_>) -> Option<i64>,
) {
    let mut samples = page.metric(metric);
    for of_topic in all.chunk_by(|a, b| (a.group, a.topic) == (b.group, b.topic)) {
        let is_known = |one: &Progress<'_>| one.committed.is_none() || value(one).is_some();
        if let [first, ..] = of_topic
            && of_topic.iter().all(is_known)
        {
            samples.add([first.group, first.topic], of_topic.iter().filter_map(&value).sum::<i64>());
        }
    }
}

/// Every group's position in all partitions of the topics for which it has committed offsets.
fn progress(snapshot: &Snapshot) -> Vec<Progress<'_>> {
    let topics: BTreeMap<&str, &TopicMetadata> =
        snapshot.topics.iter().map(|topic| (topic.name.as_str(), &**topic)).collect_map();
    let mut all = Vec::new();
    for group in &snapshot.groups {
        let names: BTreeSet<&TopicName> =
            group.committed.keys().map(|partition| &partition.topic).collect_set();
        for (name, topic) in names.into_iter().filter_map(|name| Some((name, topics.get(name.as_str())?))) {
            all.extend(topic.partitions.iter().map(|one| {
                let partition = TopicPartition::new(name.clone(), one.partition);
                let committed = group.committed.get(&partition).copied();
                let unfinished = group.lags.get(&partition).copied();
                Progress {
                    group: &group.name,
                    topic: &topic.name,
                    partition: one.partition.to_string(),
                    committed,
                    end: snapshot.bounds.get(&partition).map(|(_, end)| *end),
                    unfinished,
                    age: match unfinished {
                        Some(0) => Some(Duration::ZERO),
                        _ => committed.and_then(|at| snapshot.ages.get(&(partition, at)).copied()),
                    },
                }
            }));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klamm_client::admin::CoordinatedGroup;
    use klamm_protocol::ErrorCode;
    use klamm_types::{BrokerId, LeaderEpoch, Uuid};

    use super::*;

    fn partition(
        partition: i32,
        leader: Option<i32>,
        replicas: &[i32],
        in_sync: &[i32],
    ) -> PartitionMetadata {
        let brokers = |ids: &[i32]| ids.iter().map(|&id| BrokerId(id)).collect();
        PartitionMetadata {
            partition,
            error: ErrorCode::None,
            leader: leader.map(BrokerId),
            leader_epoch: LeaderEpoch(0),
            replicas: brokers(replicas),
            in_sync: brokers(in_sync),
            offline: Vec::new(),
        }
    }

    #[test]
    fn unknown_values_are_omitted_and_missing_commits_are_minus_one() {
        let numbered = |number| TopicPartition::new(TopicName::new("t").unwrap(), number);
        let topic = TopicMetadata {
            name: "t".to_owned(),
            id: Uuid::ZERO,
            error: ErrorCode::None,
            is_internal: false,
            partitions: vec![
                partition(0, Some(1), &[1, 2], &[1, 2]),
                partition(1, Some(2), &[1, 2], &[2]),
                partition(2, None, &[1], &[]),
            ],
        };
        let group = CoordinatedGroup {
            name: "g".to_owned(),
            members: Some(2),
            committed: [(numbered(0), 7), (numbered(2), 3)].into(),
            lags: BTreeMap::new(),
        };
        let snapshot = Snapshot {
            topics: vec![Arc::new(topic)],
            bounds: [(numbered(0), (5, 10)), (numbered(1), (0, 0))].into(),
            configs: [("retention.ms", "1000"), ("cleanup.policy", "compact")]
                .map(|(key, value)| ("t".to_owned(), key.to_owned(), value.to_owned()))
                .into(),
            groups: vec![group],
            ages: [((numbered(0), 7), Duration::from_millis(1_500))].into(),
            ..Default::default()
        };
        let text = text(&snapshot);
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let expected = "\
kafka_brokers 0
kafka_topic_partitions{topic=\"t\"} 3
kafka_topic_partition_current_offset{topic=\"t\",partition=\"0\"} 10
kafka_topic_partition_current_offset{topic=\"t\",partition=\"1\"} 0
kafka_topic_partition_oldest_offset{topic=\"t\",partition=\"0\"} 5
kafka_topic_partition_oldest_offset{topic=\"t\",partition=\"1\"} 0
kafka_topic_partition_in_sync_replica{topic=\"t\",partition=\"0\"} 2
kafka_topic_partition_in_sync_replica{topic=\"t\",partition=\"1\"} 1
kafka_topic_partition_in_sync_replica{topic=\"t\",partition=\"2\"} 0
kafka_topic_partition_leader{topic=\"t\",partition=\"0\"} 1
kafka_topic_partition_leader{topic=\"t\",partition=\"1\"} 2
kafka_topic_partition_leader_is_preferred{topic=\"t\",partition=\"0\"} 1
kafka_topic_partition_leader_is_preferred{topic=\"t\",partition=\"1\"} 0
kafka_topic_partition_leader_is_preferred{topic=\"t\",partition=\"2\"} 0
kafka_topic_partition_replicas{topic=\"t\",partition=\"0\"} 2
kafka_topic_partition_replicas{topic=\"t\",partition=\"1\"} 2
kafka_topic_partition_replicas{topic=\"t\",partition=\"2\"} 1
kafka_topic_partition_under_replicated_partition{topic=\"t\",partition=\"0\"} 0
kafka_topic_partition_under_replicated_partition{topic=\"t\",partition=\"1\"} 1
kafka_topic_partition_under_replicated_partition{topic=\"t\",partition=\"2\"} 1
kafka_topic_config{topic=\"t\",config=\"retention.ms\"} 1000
kafka_topic_config_info{topic=\"t\",config=\"cleanup.policy\",value=\"compact\"} 1
kafka_consumergroup_current_offset{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 7
kafka_consumergroup_current_offset{consumergroup=\"g\",topic=\"t\",partition=\"1\"} -1
kafka_consumergroup_current_offset{consumergroup=\"g\",topic=\"t\",partition=\"2\"} 3
kafka_consumergroup_current_offset_sum{consumergroup=\"g\",topic=\"t\"} 10
kafka_consumergroup_lag{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 3
kafka_consumergroup_lag{consumergroup=\"g\",topic=\"t\",partition=\"1\"} -1
klamm_consumergroup_lag_seconds{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 1.5
kafka_consumergroup_members{consumergroup=\"g\"} 2";
        assert_eq!(samples, expected.lines().collect::<Vec<_>>());
    }
}
