//! Describes and alters configurations, for `klamm configs` and for commands that depend on a setting.

mod entity;
pub mod required;
mod stored;

pub use entity::{ConfigApi, Entity};
use klamm_client::Cluster;
use klamm_client::admin::{ConfigChange, ConfigEntry, ConfigOperation, ConfigResource, Quotas};
use klamm_config::{valid_units, without_unit};
use serde::Serialize;
pub use stored::configs_in;

use crate::denial::explain;

/// Parses `KEY=VALUE`, `KEY+=VALUE` or `KEY-=VALUE`.
pub fn parse_change(text: &str) -> Result<ConfigChange, String> {
    let expected = || "KEY=VALUE is expected, or KEY+=VALUE, KEY-=VALUE for lists".to_owned();
    let (key, value) = text.split_once('=').ok_or_else(expected)?;
    let (key, operation) = match (key.strip_suffix('+'), key.strip_suffix('-')) {
        (Some(key), _) => (key, ConfigOperation::Append),
        (_, Some(key)) => (key, ConfigOperation::Subtract),
        (None, None) => (key, ConfigOperation::Set),
    };
    let key = key.trim();
    if key.is_empty() {
        return Err(expected());
    }
    Ok(ConfigChange::new(key, operation, &without_unit(key, value)))
}

/// A configuration value and its source.
#[derive(Debug, Clone, Serialize)]
pub struct ConfigView {
    pub key: String,
    /// `None` if the key is unset or sensitive.
    pub value: Option<String>,
    /// Kafka's `ConfigSource` name.
    pub source: &'static str,
    /// Whether changing it requires a broker restart.
    pub read_only: bool,
    pub sensitive: bool,
    /// The values from all sources, in order of precedence.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub synonyms: Vec<SynonymView>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub documentation: Option<String>,
}

#[derive(Debug, Clone, Serialize)]
pub struct SynonymView {
    pub key: String,
    pub value: Option<String>,
    /// Kafka's `ConfigSource` name.
    pub source: &'static str,
}

/// Presents quotas as configuration entries.
pub fn views_of_quotas(quotas: Quotas) -> Vec<ConfigView> {
    let views = quotas.into_iter().map(|(key, value)| ConfigView {
        key,
        value: Some(value.to_string()),
        source: "QUOTA",
        read_only: false,
        sensitive: false,
        synonyms: Vec::new(),
        documentation: None,
    });
    views.collect()
}

impl From<&ConfigEntry> for ConfigView {
    fn from(config: &ConfigEntry) -> Self {
        let synonyms = config.synonyms.iter().map(|synonym| SynonymView {
            key: synonym.name.to_string(),
            value: synonym.value.as_ref().map(ToString::to_string),
            source: source_name(synonym.source),
        });
        Self {
            key: config.name.to_string(),
            value: config.value.as_ref().map(ToString::to_string),
            source: source_name(config.config_source),
            read_only: config.read_only,
            sensitive: config.is_sensitive,
            synonyms: synonyms.collect(),
            documentation: config
                .documentation
                .as_ref()
                .map(ToString::to_string)
                .filter(|text| !text.is_empty()),
        }
    }
}

/// Kafka's `ConfigSource` names.
fn source_name(source: i8) -> &'static str {
    match source {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

pub async fn alter(
    cluster: &Cluster,
    entity: &Entity,
    resource_type: i8,
    changes: &[ConfigChange],
    validate_only: bool,
) -> anyhow::Result<()> {
    let settings: Vec<_> =
        changes.iter().filter_map(|it| Some((it.key.as_str(), it.value.as_deref()?))).collect();
    // Apache Kafka would only say that it is not a number.
    for (key, value) in &settings {
        if let Some(units) = valid_units(key, value) {
            anyhow::bail!("{entity}: Invalid value {value} for configuration {key}: {units}");
        }
    }
    crate::programs::check_topic_keys(cluster, &settings).await?;
    let resource = ConfigResource::new(resource_type, entity.name().unwrap_or_default());
    let altered =
        cluster.alter_configs(entity.broker(), &[(resource, changes.to_vec())], validate_only).await;
    altered.map_err(|error| {
        explain(error.about(entity), cluster.options(), "alter-configs", &entity.to_string())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_set_append_and_subtract() {
        let change = |text: &str| parse_change(text).map(|c| (c.key, c.operation, c.value.unwrap()));
        assert_eq!(change("a=b=c"), Ok(("a".into(), ConfigOperation::Set, "b=c".into())));
        assert_eq!(change("a+=b"), Ok(("a".into(), ConfigOperation::Append, "b".into())));
        assert_eq!(change("a-=b"), Ok(("a".into(), ConfigOperation::Subtract, "b".into())));
        assert_eq!(change("a="), Ok(("a".into(), ConfigOperation::Set, String::new())));
        assert!(change("a").is_err());
        assert!(change("=b").is_err());
    }
}
