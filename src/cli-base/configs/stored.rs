//! Describes configurations from the metadata log of a directory.

use anyhow::bail;
use klamm_config::{BrokerConfig, DescribedConfig};
use klamm_directory::{Directory, topic_defaults};
use klamm_metadata::{ConfigResource, ConfigResourceType, Image};

use super::{ConfigApi, ConfigView, Entity, SynonymView, views_of_quotas};
use crate::partitions::no_such_topic;

/// The configuration of an entity. Of the static broker settings, a log directory has only the topic defaults.
///
/// Fails if there is no metadata log or the entity does not exist.
pub fn configs_in(directory: &Directory, entity: &Entity) -> anyhow::Result<Vec<ConfigView>> {
    let image = directory.metadata()?;
    let name = entity.name().unwrap_or_default();
    let kind = match entity.api() {
        ConfigApi::Quotas(quota_entity) => {
            let set = image.client_quotas().get(quota_entity.parts()).cloned();
            return Ok(views_of_quotas(set.unwrap_or_default()));
        }
        ConfigApi::Configs(type_id) => ConfigResourceType::from_id(type_id),
    };
    let own = kind.map(|kind| image.configs(&ConfigResource::new(kind, name))).unwrap_or_default();
    let described = match kind {
        Some(ConfigResourceType::Topic) => {
            let Some(topic) = image.topic(name) else { bail!(no_such_topic(name)) };
            broker_config(directory, image, None)?.describe_topic(&own, topic.replication_factor())
        }
        Some(ConfigResourceType::Broker) if name.is_empty() => {
            broker_config(directory, image, None)?.describe_cluster_default()
        }
        Some(ConfigResourceType::Broker) => broker_config(directory, image, Some(name))?.describe(),
        Some(ConfigResourceType::Group) => broker_config(directory, image, None)?.describe_group(&own),
        Some(ConfigResourceType::ClientMetrics) => klamm_config::describe_client_metrics(&own),
        _ => bail!("{entity} is only available from a running broker: specify one with -b HOST:PORT"),
    };
    Ok(described.into_iter().map(view_of).collect())
}

/// The defaults with the recorded and the dynamic broker configuration applied.
fn broker_config(directory: &Directory, image: &Image, broker: Option<&str>) -> anyhow::Result<BrokerConfig> {
    Ok(topic_defaults::broker_config(
        &*directory.location().disk(),
        directory.path(),
        image,
        broker.map(str::parse).transpose()?,
    ))
}

fn view_of(described: DescribedConfig) -> ConfigView {
    let synonyms = described.synonyms.into_iter().map(|synonym| SynonymView {
        key: synonym.name,
        value: synonym.value,
        source: synonym.source.name(),
    });
    ConfigView {
        key: described.name,
        value: described.value,
        source: described.source.name(),
        read_only: described.read_only,
        sensitive: described.is_sensitive,
        synonyms: synonyms.collect(),
        documentation: Some(described.documentation),
    }
}
