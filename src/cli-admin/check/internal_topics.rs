//! Finds internal topics that can lose their state, or that a coordinator cannot load. Other clients work, so that is no failed step.

use klamm_client::admin::ConfigResource;
use klamm_client::{Address, Bootstrap, ClientError, ClientOptions, Cluster, ClusterMetadata, optional};
use klamm_config::{InternalTopic, InternalTopicState, RETENTION_KEYS};
use klamm_types::BrokerId;

use crate::cluster::coordinators;

/// `metadata` has all topics, and the brokers `reached` are reachable. Settings that the user may not describe are not checked.
pub(super) async fn warnings(
    address: Address,
    reached: &[BrokerId],
    metadata: &ClusterMetadata,
    options: &ClientOptions,
) -> Result<Vec<String>, ClientError> {
    let existing = Vec::from_iter(metadata.topics.values().filter_map(|topic| {
        let internal = InternalTopic::named(&topic.name)?;
        Some((internal, topic.partitions.iter().map(|partition| partition.replicas.len()).min()?))
    }));
    let mut warnings = Vec::new();
    if existing.is_empty() {
        return Ok(warnings);
    }
    let cluster = Cluster::connect(Bootstrap::Addresses(vec![address]), options.clone()).await?;
    for &broker in reached {
        for error in coordinators::errors(&cluster.briefly(), broker, metadata).await {
            if !error.is_refusal() && !error.is_too_old() {
                warnings.push(format!(
                    "broker {broker} has not loaded {error}; its log has the cause and the remedy"
                ));
            }
        }
    }
    let brokers = cluster.broker_count().await?;
    let broker = reached.first().copied();
    let of_broker = match broker {
        Some(id) => optional(cluster.configs_of(broker, ConfigResource::broker(id)).await)?,
        None => None,
    };
    for (internal, replicas) in existing {
        let resource = ConfigResource::topic(internal.name()).only(&RETENTION_KEYS);
        let settings = cluster.describe_configs(None, &[resource]).await?.pop().unwrap_or_default();
        let is_limit = |key| settings.value(key).is_some_and(|value| !value.starts_with('-'));
        let configured = of_broker.as_ref().and_then(|configs| configs.value(internal.replication_key()?));
        let state = InternalTopicState {
            policy: settings.cleanup_policy(),
            has_retention: is_limit("retention.ms") || is_limit("retention.bytes"),
            replicas,
            configured_replicas: configured.and_then(|value| value.parse().ok()),
            brokers,
        };
        warnings.extend(internal.warnings(&state, &options.target_flags));
    }
    Ok(warnings)
}
