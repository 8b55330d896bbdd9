//! Topic and group configurations that other commands require: setting them on new topics and groups.

use klamm_client::admin::{ConfigChange, ConfigResource, Configs, NewTopic};
use klamm_client::{BrokerError, ClientError, Cluster};
use klamm_config::InternalTopic;
use klamm_metadata::ConfigResourceType;
use klamm_protocol::ErrorCode;

use super::{Entity, alter};

/// Sets group configurations and waits until the brokers have applied them.
pub async fn set_for_group(cluster: &Cluster, group: &str, pairs: &[(&str, &str)]) -> anyhow::Result<()> {
    let Some(&(key, value)) = pairs.first() else { return Ok(()) };
    let entity: Entity = format!("group:{group}").parse().map_err(anyhow::Error::msg)?;
    let changes: Vec<_> = pairs.iter().map(|(key, value)| ConfigChange::set(key, value)).collect();
    alter(cluster, &entity, ConfigResourceType::Group.id(), &changes, false).await?;
    cluster.await_configs(&ConfigResource::group(group), |configs| configs.is(key, value)).await;
    Ok(())
}

/// Creates a topic with the cluster's defaults and these settings, and waits until the brokers know it.
pub async fn create_topic_with(
    cluster: &Cluster,
    name: &str,
    pairs: &[(&str, &str)],
) -> Result<(), ClientError> {
    if InternalTopic::named(name).is_some() {
        let message = Some("that is the name of an internal topic; choose another".to_owned());
        let about = format!("topic {name}");
        return Err(BrokerError { code: ErrorCode::InvalidTopicException, about, message }.into());
    }
    let configs = pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    cluster.create_topic(NewTopic { name: name.to_owned(), configs, ..NewTopic::default() }, false).await?;
    let has_all = |configs: &Configs| pairs.iter().all(|(key, value)| configs.is(key, value));
    cluster.await_configs(&ConfigResource::topic(name), has_all).await;
    Ok(())
}

/// Whether the cluster rejects `key=true` for a topic. DescribeConfigs cannot tell, because klamm lists its own keys
/// only if they are set.
pub async fn is_unknown_key(cluster: &Cluster, topic: &str, key: &str) -> bool {
    let Ok(entity) = format!("topic:{topic}").parse() else { return false };
    let change = ConfigChange::set(key, "true");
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
