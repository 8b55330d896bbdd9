//! Finds the partitions to compare, their replicas, each replica's start offset, and the high watermarks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::no_such_topic;
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_client::admin::{EARLIEST, FoundOffset, LATEST};
use klamm_client::{ClientError, Cluster, IsolationLevel, PartitionMetadata, TopicMetadata, Topics};
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, Collect as _, TopicName, TopicPartition};

use crate::verify::compacted::compacted;
use crate::verify::comparison::PartitionRef;
use crate::verify::replicas::partition::Task;

/// The timeout for a broker's start offsets, which the whole comparison waits for.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Snapshot {
    pub(super) tasks: Vec<Task>,
    /// The replicas that cannot be read, with the reason.
    pub(super) unread: Vec<(TopicPartition, i32, String)>,
    /// Whether a requested topic is missing or has an error.
    pub(super) is_incomplete: bool,
}

/// Describes the selected partitions, or all if there are no `selectors`.
pub(super) async fn take(
    cluster: &Cluster,
    selectors: &[TopicSelector],
    output: &mut Output,
) -> anyhow::Result<Snapshot> {
    let named = selector::resolve_in_cluster(cluster, selectors).await?;
    let names: Vec<&str> = named.iter().map(|it| it.topic.as_str()).collect();
    let requested =
        if names.is_empty() { Topics::All } else { Topics::Named { names: &names, create: false } };
    let metadata = cluster.metadata(requested).await?;
    let mut snapshot = Snapshot::default();
    let mut topics = Vec::new();
    for topic in metadata.topics.values() {
        match topic.error {
            ErrorCode::None => topics.push(topic.as_ref()),
            ErrorCode::UnknownTopicOrPartition => {
                output.error(no_such_topic(&topic.name));
                snapshot.is_incomplete = true;
            }
            code => {
                output.error(format_args!("topic {}: {} ({})", topic.name, code.message(), code.name()));
                snapshot.is_incomplete = true;
            }
        }
    }
    let compacted = compacted(cluster, &topics, output).await?;
    for named in named.iter().filter(|it| !it.is_whole()) {
        let Some(topic) = topics.iter().find(|topic| topic.name == named.topic.as_str()) else { continue };
        if let Some(missing) =
            named.missing_among(&Vec::from_iter(topic.partitions.iter().map(|it| it.partition)))
        {
            output.error(missing);
            snapshot.is_incomplete = true;
        }
    }
    let mut partitions = partitions(&topics);
    partitions.retain(|(it, ..)| selector::selects(selectors, it.topic.as_str(), it.partition));
    let ends = offsets(cluster, &partitions, LATEST).await;
    let starts = Starts::query(cluster, &partitions).await;
    // Query these last: log start offsets only advance, so a stale value could falsely suggest remote storage.
    let first = offsets(cluster, &partitions, EARLIEST).await;
    for (partition, topic, one) in &partitions {
        if let (Some(&first), Some(leader)) = (first.get(partition), one.leader)
            && let Ok(local) = starts.of(partition, leader)
            && local > first
        {
            output.warn(format_args!(
                "{partition}: offsets {first} to {} are only in remote storage and were not compared",
                local - 1
            ));
        }
        let mut copies = Vec::new();
        for broker in &one.replicas {
            match starts.of(partition, *broker) {
                Ok(start) => copies.push((*broker, start, one.in_sync.contains(broker))),
                Err(why) => snapshot.unread.push((partition.clone(), broker.0, why)),
            }
        }
        let end = ends.get(partition).copied();
        if !copies.is_empty() {
            snapshot.tasks.push(Task {
                partition_ref: PartitionRef { partition: partition.clone(), topic_id: topic.id },
                copies,
                end,
                is_compacted: compacted.contains(topic.name.as_str()),
            });
        }
    }
    Ok(snapshot)
}

type Partitions<'a> = Vec<(TopicPartition, &'a TopicMetadata, &'a PartitionMetadata)>;

fn partitions<'a>(topics: &[&'a TopicMetadata]) -> Partitions<'a> {
    let mut found = Vec::new();
    for topic in topics {
        let Ok(name) = TopicName::new(&topic.name) else { continue };
        for one in &topic.partitions {
            found.push((TopicPartition::new(name.clone(), one.partition), *topic, one));
        }
    }
    found
}

/// The log start offset or high watermark of each partition that has a leader.
async fn offsets(
    cluster: &Cluster,
    partitions: &Partitions<'_>,
    point: i64,
) -> BTreeMap<TopicPartition, i64> {
    let led: Vec<TopicPartition> = partitions
        .iter()
        .filter(|(_, _, one)| one.leader.is_some())
        .map(|(partition, ..)| partition.clone())
        .collect();
    let found = cluster.offsets_at(&led, point, IsolationLevel::ReadUncommitted).await;
    let end = |(partition, outcome): (TopicPartition, Result<FoundOffset, _>)| {
        Some((partition, outcome.ok()?.offset?.0))
    };
    found.into_iter().filter_map(end).collect_map()
}

type ReplicaStarts = BTreeMap<TopicPartition, Result<i64, ErrorCode>>;

/// Asks again for a moment if a replica has an error that may pass.
async fn starts_at(
    cluster: &Cluster,
    broker: BrokerId,
    partitions: &[TopicPartition],
) -> Result<ReplicaStarts, ClientError> {
    let briefly = cluster.briefly();
    let mut retry = briefly.retry();
    loop {
        let starts = cluster.local_start_offsets(broker, partitions).await?;
        let Some(code) = starts.values().find_map(|start| start.err()) else { return Ok(starts) };
        if !retry.continues_after(&ClientError::of_read(code, format!("broker {broker}"))).await {
            return Ok(starts);
        }
    }
}

/// The start offsets of each broker's replicas, or the broker's error.
struct Starts {
    found: BTreeMap<BrokerId, Result<ReplicaStarts, String>>,
}

impl Starts {
    /// Queries all brokers concurrently.
    async fn query(cluster: &Cluster, partitions: &Partitions<'_>) -> Self {
        let mut by_broker: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
        for (partition, _, one) in partitions {
            for broker in &one.replicas {
                by_broker.entry(*broker).or_default().push(partition.clone());
            }
        }
        let live: BTreeSet<BrokerId> = cluster.latest().brokers.keys().copied().collect_set();
        let mut found = BTreeMap::new();
        let mut pending = tokio::task::JoinSet::new();
        for (broker, partitions) in by_broker {
            if !live.contains(&broker) {
                found.insert(broker, Err("the broker is down".to_owned()));
                continue;
            }
            let cluster = cluster.clone();
            pending.spawn(async move {
                let clock = Arc::clone(&cluster.options().clock);
                let starts = tokio::select! {
                    starts = starts_at(&cluster, broker, &partitions) => {
                        starts.map_err(|error| error.to_string())
                    }
                    () = clock.wait(RESPONSE_TIMEOUT) => Err("the broker does not answer".to_owned()),
                };
                (broker, starts)
            });
        }
        while let Some(joined) = pending.join_next().await {
            if let Ok((broker, starts)) = joined {
                found.insert(broker, starts);
            }
        }
        Self { found }
    }

    fn of(&self, partition: &TopicPartition, broker: BrokerId) -> Result<i64, String> {
        match self.found.get(&broker) {
            Some(Ok(starts)) => match starts.get(partition) {
                Some(Ok(start)) => Ok(*start),
                Some(Err(code)) => Err(format!("{} ({})", code.message(), code.name())),
                None => Err("the broker did not answer for it".to_owned()),
            },
            Some(Err(why)) => Err(why.clone()),
            None => Err("the broker was not asked".to_owned()),
        }
    }
}
