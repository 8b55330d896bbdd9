//! Describes and alters configurations, for `klamm configs` and for commands that depend on a setting.

mod entity;
pub mod required;

pub use entity::{ConfigApi, Entity};
use klamm_client::{BrokerError, Cluster};
use klamm_config::without_unit;
use klamm_protocol::messages::describe_configs_response::DescribeConfigsResult;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde::Serialize;

use crate::denial::explain;
use crate::quotas::Quotas;

/// A change to one configuration key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub key: String,
    pub operation: Operation,
    pub value: Option<String>,
}

/// The operations of IncrementalAlterConfigs, with their wire values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Self::Set => "set",
            Self::Delete => "unset",
            Self::Append => "append",
            Self::Subtract => "subtract",
        }
    }
}

impl std::str::FromStr for Change {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = || "KEY=VALUE is expected, or KEY+=VALUE, KEY-=VALUE for lists".to_owned();
        let (key, value) = text.split_once('=').ok_or_else(expected)?;
        let (key, operation) = match (key.strip_suffix('+'), key.strip_suffix('-')) {
            (Some(key), _) => (key, Operation::Append),
            (_, Some(key)) => (key, Operation::Subtract),
            (None, None) => (key, Operation::Set),
        };
        let key = key.trim();
        if key.is_empty() {
            return Err(expected());
        }
        Ok(Self { key: key.to_owned(), operation, value: Some(without_unit(key, value)) })
    }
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
#[must_use]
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

pub fn views_of(result: &DescribeConfigsResult) -> impl Iterator<Item = ConfigView> + '_ {
    result.configs.iter().map(|config| {
        let synonyms = config.synonyms.iter().map(|synonym| SynonymView {
            key: synonym.name.to_string(),
            value: synonym.value.as_ref().map(ToString::to_string),
            source: source_name(synonym.source),
        });
        ConfigView {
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
    })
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
    changes: &[Change],
    validate_only: bool,
) -> anyhow::Result<()> {
    let settings: Vec<_> =
        changes.iter().filter_map(|it| Some((it.key.as_str(), it.value.as_deref()?))).collect();
    crate::programs::check_topic_keys(cluster, &settings).await?;
    let configs = changes.iter().map(|change| AlterableConfig {
        name: change.key.as_str().into(),
        config_operation: change.operation as i8,
        value: change.value.as_deref().map(Into::into),
        ..Default::default()
    });
    let request = IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type,
            resource_name: entity.name().unwrap_or_default().into(),
            configs: configs.collect(),
            ..Default::default()
        }],
        validate_only,
        ..Default::default()
    };
    // A broker validates its own configuration, because only it knows its static settings.
    let response = match entity.broker() {
        Some(broker) => cluster.send(broker, &request).await?,
        None => cluster.controller(&request).await?,
    };
    for result in &response.responses {
        BrokerError::check(result.error_code, || entity.to_string(), result.error_message.as_deref())
            .map_err(|error| explain(error, cluster.options(), "alter-configs", &entity.to_string()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_set_append_and_subtract() {
        let change = |text: &str| text.parse::<Change>().map(|c| (c.key, c.operation, c.value.unwrap()));
        assert_eq!(change("a=b=c"), Ok(("a".into(), Operation::Set, "b=c".into())));
        assert_eq!(change("a+=b"), Ok(("a".into(), Operation::Append, "b".into())));
        assert_eq!(change("a-=b"), Ok(("a".into(), Operation::Subtract, "b".into())));
        assert_eq!(change("a="), Ok(("a".into(), Operation::Set, String::new())));
        assert!(change("a").is_err());
        assert!(change("=b").is_err());
    }
}
