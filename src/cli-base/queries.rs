//! Requests that several commands share: ListOffsets, DescribeLogDirs and DescribeConfigs. [`crate::directory`] returns
//! the same result types, so printing is independent of the source.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{BrokerError, Channel, ClientError, Cluster};
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_protocol::messages::describe_configs_response::DescribeConfigsResult;
use klamm_protocol::messages::describe_log_dirs_request::{DescribableLogDirTopic, DescribeLogDirsRequest};
use klamm_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::list_offsets_response::ListOffsetsResponse;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use tokio::task::JoinSet;

/// `ListOffsets`: the high watermark (or the last stable offset, for read_committed).
pub const LATEST: i64 = -1;
/// `ListOffsets`: the log start offset.
pub const EARLIEST: i64 = -2;
/// `ListOffsets`: the record with the largest timestamp. Older versions would treat it as a time before 1970.
pub const MAX_TIMESTAMP: i64 = -3;
const MAX_TIMESTAMP_FROM: i16 = 7;
/// The first DescribeConfigs version that returns documentation.
const DOCUMENTATION_FROM: i16 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// `None` if there is no such record.
    pub offset: Option<Offset>,
    /// Set for lookups by timestamp.
    pub timestamp_ms: Option<i64>,
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Results by partition, each of which may fail independently.
pub type Offsets = BTreeMap<TopicPartition, Result<FoundOffset, ClientError>>;

/// Looks up `timestamp` (a time, or one of the constants above) at each partition's leader. Waits for a missing leader
/// as long as [`klamm_client::ClientOptions::timeout_after`] allows.
pub async fn offsets_at(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    timestamp: i64,
    isolation: i8,
) -> Offsets {
    offsets_within(cluster, partitions, (timestamp, isolation), cluster.options().api_timeout).await
}

/// Like [`offsets_at`], but waits at most `timeout` for moving or missing leaders.
pub async fn offsets_within(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    (timestamp, isolation): (i64, i8),
    timeout: Duration,
) -> Offsets {
    let options = cluster.options();
    let start = options.clock.elapsed();
    let may_try_at = |time, error: &_| time < start + timeout.min(options.timeout_after(error));
    let mut found = Offsets::new();
    let mut missing: Vec<TopicPartition> = partitions.to_vec();
    for attempt in 1.. {
        let mut again = Vec::new();
        let pause = options.backoff.after(attempt);
        for (partition, outcome) in query_leaders(cluster, &missing, timestamp, isolation).await {
            match outcome {
                Err(error) if should_retry(&error) && may_try_at(options.clock.elapsed() + pause, &error) => {
                    cluster.forget_topic(partition.topic.as_str());
                    again.push(partition);
                }
                outcome => {
                    found.insert(partition, outcome);
                }
            }
        }
        if again.is_empty() {
            break;
        }
        missing = again;
        options.clock.wait(pause).await;
    }
    found
}

/// The start and end offsets of partitions. A partition whose first lookup fails is not waited for again.
pub async fn bounds_of(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Vec<(TopicPartition, Result<(FoundOffset, FoundOffset), ClientError>)> {
    let starts = offsets_at(cluster, partitions, EARLIEST, 0).await;
    let found = starts.iter().filter(|(_, start)| start.is_ok()).map(|(partition, _)| partition.clone());
    let mut ends = offsets_at(cluster, &found.collect::<Vec<_>>(), LATEST, 0).await;
    let both = starts.into_iter().map(|(partition, start)| {
        let end = ends.remove(&partition).unwrap_or_else(|| Err(missing_from_response(&partition)));
        let both = start.and_then(|start| Ok((start, end?)));
        (partition, both)
    });
    both.collect()
}

/// Formats `error` so that it names the partition exactly once.
#[must_use]
pub fn partition_error_message(partition: &TopicPartition, error: &ClientError) -> String {
    match error {
        ClientError::Broker(error) if error.about == partition.to_string() => error.to_string(),
        ClientError::Offline { .. } => error.to_string(),
        error => format!("{partition}: {error}"),
    }
}

/// `NoBroker` is not retried, because the client has already retried until its timeout.
fn should_retry(error: &ClientError) -> bool {
    error.is_retriable() && !matches!(error, ClientError::NoBroker { .. })
}

type Outcomes = Vec<(TopicPartition, Result<FoundOffset, ClientError>)>;

/// Sends one request to each leader, concurrently.
async fn query_leaders(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    timestamp: i64,
    isolation: i8,
) -> Outcomes {
    let mut by_leader: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    let mut outcomes = Vec::new();
    for partition in partitions {
        match cluster.leader_now(partition).await {
            Ok((leader, _)) => by_leader.entry(leader).or_default().push(partition.clone()),
            Err(error) => outcomes.push((partition.clone(), Err(error))),
        }
    }
    let mut running = JoinSet::new();
    for (leader, partitions) in by_leader {
        let cluster = cluster.clone();
        running.spawn(async move {
            match list_offsets(&cluster, leader, &partitions, timestamp, isolation).await {
                Ok(response) => outcomes_by_partition(partitions, response),
                Err(error) => partitions.into_iter().map(|one| (one, Err(error.clone()))).collect(),
            }
        });
    }
    outcomes.extend(running.join_all().await.into_iter().flatten());
    outcomes
}

fn outcomes_by_partition(partitions: Vec<TopicPartition>, response: ListOffsetsResponse) -> Outcomes {
    let mut results: BTreeMap<(Str, i32), Result<FoundOffset, ClientError>> = BTreeMap::new();
    for topic in response.topics {
        for found in topic.partitions {
            let about = || format!("{}-{}", topic.name, found.partition_index);
            let checked = BrokerError::check(found.error_code, about, None);
            let outcome = checked.map_err(ClientError::from).map(|()| FoundOffset {
                offset: (found.offset >= 0).then_some(Offset(found.offset)),
                timestamp_ms: (found.timestamp >= 0).then_some(found.timestamp),
                leader_epoch: (found.leader_epoch >= 0).then_some(LeaderEpoch(found.leader_epoch)),
            });
            results.insert((topic.name.clone(), found.partition_index), outcome);
        }
    }
    let outcome = |partition: TopicPartition| {
        let key = (Str::from(partition.topic.as_str()), partition.partition);
        let outcome = results.remove(&key).unwrap_or_else(|| Err(missing_from_response(&partition)));
        (partition, outcome)
    };
    partitions.into_iter().map(outcome).collect()
}

fn missing_from_response(partition: &TopicPartition) -> ClientError {
    BrokerError {
        code: ErrorCode::UnknownServerError,
        about: partition.to_string(),
        message: Some("missing from the broker's response".to_owned()),
    }
    .into()
}

async fn list_offsets(
    cluster: &Cluster,
    leader: BrokerId,
    partitions: &[TopicPartition],
    timestamp: i64,
    isolation: i8,
) -> Result<ListOffsetsResponse, ClientError> {
    let request = list_offsets_request(partitions, timestamp, isolation);
    let connection = cluster.connection(leader, Channel::Requests).await?;
    if timestamp == MAX_TIMESTAMP
        && connection.version_of::<ListOffsetsRequest>(i16::MAX)? < MAX_TIMESTAMP_FROM
    {
        let message = Some("looking up the maximum timestamp requires Kafka 3.0 or later".to_owned());
        let about = format!("broker {leader}");
        return Err(BrokerError { code: ErrorCode::UnsupportedVersion, about, message }.into());
    }
    Ok(connection.call(&request).await?)
}

fn list_offsets_request(partitions: &[TopicPartition], timestamp: i64, isolation: i8) -> ListOffsetsRequest {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic.as_str()).or_default().push(ListOffsetsPartition {
            partition_index: partition.partition,
            timestamp,
            ..Default::default()
        });
    }
    let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic {
        name: name.into(),
        partitions,
        ..Default::default()
    });
    ListOffsetsRequest {
        replica_id: -1,
        isolation_level: isolation,
        topics: topics.collect(),
        timeout_ms: 30_000,
        ..Default::default()
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaSize {
    pub partition: TopicPartition,
    /// Total size of its `.log` files.
    pub size_bytes: i64,
    pub offset_lag: i64,
    /// Whether it is a future replica that is being moved into this directory.
    pub is_future: bool,
}

#[derive(Debug, Clone)]
pub struct LogDir {
    /// `None` for a directory without a node id.
    pub broker: Option<BrokerId>,
    pub path: String,
    /// Why the directory is offline.
    pub error: Option<String>,
    /// Size of the file system, if the broker reports it.
    pub total_bytes: Option<i64>,
    /// Free space, if the broker reports it.
    pub usable_bytes: Option<i64>,
    /// A cordoned directory receives no new partitions.
    pub is_cordoned: bool,
    pub replicas: Vec<ReplicaSize>,
}

/// The log directories of `broker`, with the replicas of `topics`, or of all topics if that is `None`.
pub async fn log_dirs(
    cluster: &Cluster,
    broker: BrokerId,
    topics: Option<&BTreeMap<String, Vec<i32>>>,
) -> Result<Vec<LogDir>, ClientError> {
    let topics = topics.map(|topics| {
        let topic = |(name, partitions): (&String, &Vec<i32>)| DescribableLogDirTopic {
            topic: name.as_str().into(),
            partitions: partitions.clone(),
            ..Default::default()
        };
        topics.iter().map(topic).collect()
    });
    let response = cluster.send(broker, &DescribeLogDirsRequest { topics, ..Default::default() }).await?;
    BrokerError::check(response.error_code, || format!("broker {broker}"), None)?;
    Ok(response.results.iter().map(|result| log_dir(broker, result)).collect())
}

fn log_dir(broker: BrokerId, result: &DescribeLogDirsResult) -> LogDir {
    let error = match ErrorCode::from_wire(result.error_code) {
        ErrorCode::None => None,
        code => Some(format!("{} ({})", code.message(), code.name())),
    };
    let replicas = result.topics.iter().flat_map(|topic| {
        topic.partitions.iter().filter_map(|partition| {
            let name = klamm_types::TopicName::new(&topic.name).ok()?;
            Some(ReplicaSize {
                partition: TopicPartition::new(name, partition.partition_index),
                size_bytes: partition.partition_size,
                offset_lag: partition.offset_lag,
                is_future: partition.is_future_key,
            })
        })
    });
    let known = |bytes: i64| (bytes >= 0).then_some(bytes);
    LogDir {
        broker: Some(broker),
        path: result.log_dir.to_string(),
        error,
        total_bytes: known(result.total_bytes),
        usable_bytes: known(result.usable_bytes),
        is_cordoned: result.is_cordoned,
        replicas: replicas.collect(),
    }
}

/// Sends DescribeConfigs to `broker`, or to any broker. Errors for individual resources are returned in their results.
pub async fn configs(
    cluster: &Cluster,
    broker: Option<BrokerId>,
    resources: Vec<DescribeConfigsResource>,
    documentation: bool,
) -> Result<Vec<DescribeConfigsResult>, ClientError> {
    let connection = match broker {
        Some(broker) => cluster.connection(broker, Channel::Requests).await?,
        None => cluster.any_connection().await?,
    };
    let has_documentation = connection.version_of::<DescribeConfigsRequest>(i16::MAX)? >= DOCUMENTATION_FROM;
    let request = DescribeConfigsRequest {
        resources,
        include_synonyms: true,
        include_documentation: documentation && has_documentation,
        ..Default::default()
    };
    Ok(connection.call(&request).await?.results)
}

#[cfg(test)]
mod tests {
    use klamm_client::{Bootstrap, ClientOptions};
    use klamm_protocol::messages::describe_configs_response::DescribeConfigsResponse;
    use klamm_test_support::mock_broker::{MockRequest, kafka_2_4};
    use klamm_types::TopicName;

    use super::*;

    #[tokio::test]
    async fn older_brokers_are_not_sent_fields_they_would_misread() {
        let script = |asked: MockRequest| asked.answer(&DescribeConfigsResponse::default());
        let bootstrap = Bootstrap::Dial(kafka_2_4(script));
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), 0);
        let found = offsets_at(&cluster, std::slice::from_ref(&partition), MAX_TIMESTAMP, 0).await;
        let code = found[&partition].as_ref().unwrap_err().code();
        assert_eq!(code, Some(ErrorCode::UnsupportedVersion));
        // Explanations came with Kafka 2.6: the values are there without them.
        assert!(configs(&cluster, None, Vec::new(), true).await.unwrap().is_empty());
    }
}
