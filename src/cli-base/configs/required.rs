//! Topic and group configurations that other commands require: looking them up, and setting them on new topics and
//! groups.

use std::time::Duration;

use klamm_client::{BrokerError, ClientError, Cluster};
use klamm_metadata::ConfigResourceType;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_types::BrokerId;

use super::{Change, ConfigView, Entity, Operation, alter, views_of};
use crate::queries;

/// How often brokers are polled until they have applied a change.
const PROPAGATION_POLL_INTERVAL: Duration = Duration::from_millis(20);
const CREATE_TIMEOUT_MS: i32 = 30_000;

/// The configuration of a topic, a group or a broker.
#[derive(Default)]
pub struct ResourceConfigs(Vec<ConfigView>);

impl ResourceConfigs {
    /// Queries `broker`, or any broker if it is `None`.
    pub async fn of(
        cluster: &Cluster,
        (kind, name): (ConfigResourceType, &str),
        broker: Option<BrokerId>,
    ) -> Result<Self, ClientError> {
        let resource = DescribeConfigsResource {
            resource_type: kind.id(),
            resource_name: name.into(),
            configuration_keys: None,
            ..Default::default()
        };
        let mut all = Vec::new();
        for result in queries::configs(cluster, broker, vec![resource], false).await? {
            BrokerError::check(
                result.error_code,
                || format!("the configuration of {name}"),
                result.error_message.as_deref(),
            )?;
            all.extend(views_of(&result));
        }
        Ok(Self(all))
    }

    /// The configuration of one of the brokers; empty if it cannot be described.
    pub async fn of_brokers(cluster: &Cluster) -> Self {
        let Some(id) = cluster.latest().brokers.keys().next().copied() else { return Self::default() };
        Self::of(cluster, (ConfigResourceType::Broker, &id.to_string()), Some(id)).await.unwrap_or_default()
    }

    /// `None` if the broker does not describe the key.
    pub fn value(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|one| one.key == key)?.value.as_deref()
    }

    pub fn is(&self, key: &str, value: &str) -> bool {
        self.value(key).is_some_and(|own| own.eq_ignore_ascii_case(value))
    }

    /// Whether the key is set explicitly instead of having its default.
    pub fn is_set(&self, key: &str) -> bool {
        self.0.iter().any(|one| one.key == key && one.source != "DEFAULT_CONFIG")
    }
}

/// Sets group configurations and waits until the brokers have applied them.
pub async fn set_for_group(cluster: &Cluster, group: &str, pairs: &[(&str, &str)]) -> anyhow::Result<()> {
    let Some(&(key, value)) = pairs.first() else { return Ok(()) };
    let entity: Entity = format!("group:{group}").parse().map_err(anyhow::Error::msg)?;
    let change = |&(key, value): &(&str, &str)| Change {
        key: key.to_owned(),
        operation: Operation::Set,
        value: Some(value.to_owned()),
    };
    let changes: Vec<Change> = pairs.iter().map(change).collect();
    alter(cluster, &entity, ConfigResourceType::Group.id(), &changes, false).await?;
    await_propagation(cluster, (ConfigResourceType::Group, group), key, value).await;
    Ok(())
}

/// Creates a topic with the cluster's defaults and `key=true`, and waits until the brokers know it.
pub async fn create_topic_with(cluster: &Cluster, name: &str, key: &str) -> Result<(), ClientError> {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        configs: vec![CreatableTopicConfig {
            name: key.into(),
            value: Some("true".into()),
            ..Default::default()
        }],
        ..Default::default()
    };
    let request =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: CREATE_TIMEOUT_MS, ..Default::default() };
    let response = cluster.controller(&request).await?;
    // Commands that start concurrently all try to create the topic.
    for topic in response.topics.iter().filter(|one| one.error_code != ErrorCode::TopicAlreadyExists.code()) {
        BrokerError::check(topic.error_code, || format!("topic {name}"), topic.error_message.as_deref())?;
    }
    await_propagation(cluster, (ConfigResourceType::Topic, name), key, "true").await;
    Ok(())
}

/// Whether the cluster rejects `key=true` for a topic. DescribeConfigs cannot tell, because klamm lists its own keys
/// only if they are set.
pub async fn is_unknown_key(cluster: &Cluster, topic: &str, key: &str) -> bool {
    let Ok(entity) = format!("topic:{topic}").parse() else { return false };
    let change = Change { key: key.to_owned(), operation: Operation::Set, value: Some("true".to_owned()) };
    let rejection = alter(cluster, &entity, ConfigResourceType::Topic.id(), &[change], true).await.err();
    rejection
        .and_then(|error| error.downcast::<ClientError>().ok())
        .is_some_and(|error| error.code() == Some(ErrorCode::InvalidConfig))
}

pub async fn has_topic(cluster: &Cluster, name: &str) -> Result<bool, ClientError> {
    match cluster.topic(name, false).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(false),
        found => found.map(|_| true),
    }
}

/// Waits until every reachable broker reports `value`.
async fn await_propagation(cluster: &Cluster, resource: (ConfigResourceType, &str), key: &str, value: &str) {
    let deadline = cluster.clock().elapsed() + cluster.options().liveness_timeout;
    for &broker in cluster.latest().brokers.keys() {
        while cluster.clock().elapsed() < deadline {
            match ResourceConfigs::of(cluster, resource, Some(broker)).await {
                Ok(settings) if settings.is(key, value) => break,
                Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => break,
                _ => cluster.clock().wait(PROPAGATION_POLL_INTERVAL).await,
            }
        }
    }
}
