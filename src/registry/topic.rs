//! The schemas topic: created if it is missing, validated otherwise, and consumed.

use klamm_client::{Assignment, Cluster, Consumer, ConsumerOptions, IsolationLevel, Topics};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_types::{TopicName, TopicPartition, Uuid};

use super::{RegistryError, WriteFailure};

/// Confluent's default. A smaller cluster gets one replica per broker.
const REPLICAS: usize = 3;
const TOPIC_RESOURCE: i8 = 2;

/// Starts a consumer at the beginning of the topic. It waits through outages of the brokers.
pub fn consume(cluster: &Cluster, topic: &str) -> Result<Consumer, RegistryError> {
    let name = TopicName::new(topic)
        .map_err(|error| RegistryError::Unreadable { topic: topic.to_owned(), why: error.to_string() })?;
    let assignment = Assignment {
        partition: TopicPartition { topic: name, partition: 0 },
        topic_id: Uuid::ZERO,
        start: 0,
        start_epoch: None,
        end: None,
    };
    let options = ConsumerOptions {
        isolation: IsolationLevel::ReadUncommitted,
        retries_forever: true,
        ..ConsumerOptions::default()
    };
    Ok(Consumer::start(cluster, &options, vec![assignment]))
}

/// Ensures that the topic exists, has one partition, and is compacted.
pub(super) async fn prepare(cluster: &Cluster, topic: &str) -> Result<(), RegistryError> {
    let names = [topic];
    let found = cluster.metadata(Topics::Named { names: &names, create: false }).await?;
    match found.topics.get(topic).filter(|found| found.error == ErrorCode::None) {
        Some(found) if found.partitions.len() != 1 => {
            Err(RegistryError::Partitions { topic: topic.to_owned(), count: found.partitions.len() })
        }
        Some(_) => check_policy(cluster, topic).await,
        None => create(cluster, topic, found.brokers.len()).await,
    }
}

async fn check_policy(cluster: &Cluster, topic: &str) -> Result<(), RegistryError> {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.into(),
        configuration_keys: Some(vec!["cleanup.policy".into()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = cluster.any(&request).await?;
    // Without the DescribeConfigs permission there is no value, and the check is skipped.
    let policy =
        response.results.first().and_then(|result| result.configs.first()).and_then(|it| it.value.clone());
    match policy {
        Some(policy) if !policy.contains("compact") => Err(RegistryError::NotCompacted(topic.to_owned())),
        Some(policy) if policy.contains("delete") => {
            tracing::warn!(
                "topic {topic} loses schemas to retention: 'klamm configs set topic:{topic} cleanup.policy=compact'"
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

async fn create(cluster: &Cluster, topic: &str, brokers: usize) -> Result<(), RegistryError> {
    let (name, value) = ("cleanup.policy".into(), Some("compact".into()));
    let compact = CreatableTopicConfig { name, value, ..Default::default() };
    let creatable = CreatableTopic {
        name: topic.into(),
        num_partitions: 1,
        replication_factor: i16::try_from(brokers.clamp(1, REPLICAS)).unwrap_or(1),
        configs: vec![compact],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![creatable], timeout_ms: 30_000, ..Default::default() };
    let response = cluster.change_topics(|_| request.clone()).await?;
    let Some(created) = response.topics.first() else { return Ok(()) };
    match ErrorCode::from_wire(created.error_code) {
        // Another process was faster.
        ErrorCode::None | ErrorCode::TopicAlreadyExists => {
            cluster.forget_topic(topic);
            // Brokers learn of it after the controller has responded.
            cluster.retrying(|| cluster.topic(topic, false)).await?;
            Ok(())
        }
        code => {
            let why = created.error_message.as_deref().unwrap_or(code.message()).to_owned();
            Err(RegistryError::Unwritable { topic: topic.to_owned(), failure: WriteFailure::Other, why })
        }
    }
}
