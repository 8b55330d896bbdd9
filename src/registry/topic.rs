//! The topic that has the schemas: made where it is missing, and looked at where it is there.

use klamm_client::{Cluster, Topics};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};

use super::{Obstacle, RegistryError};

/// As many replicas as Confluent's registry asks for, where there are so many brokers.
const REPLICAS: usize = 3;
const TOPIC_RESOURCE: i8 = 2;

/// Sees to it that the topic is there, has one partition, and loses nothing.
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
    let answer = cluster.any(&request).await?;
    // Who may not ask is not kept from reading.
    let policy =
        answer.results.first().and_then(|result| result.configs.first()).and_then(|it| it.value.clone());
    match policy {
        Some(policy) if !policy.contains("compact") => Err(RegistryError::NotCompacted(topic.to_owned())),
        Some(policy) if policy.contains("delete") => {
            tracing::warn!(
                "topic {topic} loses schemas by its retention: 'klamm configs set topic:{topic} cleanup.policy=compact'"
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

async fn create(cluster: &Cluster, topic: &str, brokers: usize) -> Result<(), RegistryError> {
    let (name, value) = ("cleanup.policy".into(), Some("compact".into()));
    let compact = CreatableTopicConfig { name, value, ..Default::default() };
    let wanted = CreatableTopic {
        name: topic.into(),
        num_partitions: 1,
        replication_factor: i16::try_from(brokers.clamp(1, REPLICAS)).unwrap_or(1),
        configs: vec![compact],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![wanted], timeout_ms: 30_000, ..Default::default() };
    let answer = cluster.change_topics(|_| request.clone()).await?;
    let Some(made) = answer.topics.first() else { return Ok(()) };
    match ErrorCode::from_wire(made.error_code) {
        // Another process was faster.
        ErrorCode::None | ErrorCode::TopicAlreadyExists => {
            cluster.forget_topic(topic);
            Ok(())
        }
        code => {
            let why = made.error_message.as_deref().unwrap_or(code.message()).to_owned();
            Err(RegistryError::Unwritable { topic: topic.to_owned(), obstacle: Obstacle::Other, why })
        }
    }
}
