//! Requests that several commands share, by way of [`klamm_client::admin`].

use std::collections::BTreeMap;
use std::time::Duration;

pub use klamm_client::admin::{EARLIEST, FoundOffset, LATEST, LogDir, MAX_TIMESTAMP, Offsets, ReplicaSize};
use klamm_client::{Channel, ClientError, Cluster, IsolationLevel};
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_protocol::messages::describe_configs_response::DescribeConfigsResult;
use klamm_types::{BrokerId, TopicPartition};

/// The first DescribeConfigs version that returns documentation.
const DOCUMENTATION_FROM: i16 = 3;

pub async fn offsets_at(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    timestamp: i64,
    isolation: i8,
) -> Offsets {
    offsets_within(cluster, partitions, (timestamp, isolation), cluster.options().api_timeout).await
}

pub async fn offsets_within(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    (timestamp, isolation): (i64, i8),
    timeout: Duration,
) -> Offsets {
    let isolation =
        if isolation == 0 { IsolationLevel::ReadUncommitted } else { IsolationLevel::ReadCommitted };
    cluster.offsets_within(partitions, timestamp, isolation, timeout).await
}

pub async fn bounds_of(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Vec<(TopicPartition, Result<(FoundOffset, FoundOffset), ClientError>)> {
    cluster.bounds_of(partitions).await.into_iter().collect()
}

pub fn partition_error_message(partition: &TopicPartition, error: &ClientError) -> String {
    error.naming(partition)
}

pub async fn log_dirs(
    cluster: &Cluster,
    broker: BrokerId,
    topics: Option<&BTreeMap<String, Vec<i32>>>,
) -> Result<Vec<LogDir>, ClientError> {
    cluster.log_dirs(broker, topics).await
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
