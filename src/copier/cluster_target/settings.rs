//! Reads and changes the settings of topics and groups in a target cluster of any kind.

use std::collections::BTreeMap;

use klamm_client::admin::{ConfigChange, ConfigResource, Configs};
use klamm_client::{ClientError, Cluster};
use klamm_config::{CLEANUP_POLICY, CleanupPolicy, ConfigSource};
use klamm_protocol::ErrorCode;
use klamm_types::Collect as _;

use crate::{KAFKA_DEFAULTS, SkippedItem, SkippedKind};

pub type Settings = BTreeMap<String, String>;
/// `None` returns a setting to the cluster's default.
pub type Changes = BTreeMap<String, Option<String>>;

#[derive(Debug, Clone, Default)]
pub struct Described {
    /// Those that are set on the topic or group itself.
    pub own: Settings,
    pub effective: Settings,
}

impl Described {
    pub fn of(configs: &Configs) -> Self {
        let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
        let sources = [ConfigSource::DynamicTopicConfig, ConfigSource::DynamicGroupConfig];
        let own = sources.into_iter().flat_map(|source| configs.values_from(source));
        Self { own: own.map(owned).collect_map(), effective: configs.values().map(owned).collect_map() }
    }

    /// `None` if it was not described.
    pub fn cleanup_policy(&self) -> Option<CleanupPolicy> {
        self.effective.get(CLEANUP_POLICY).map(|value| CleanupPolicy::parse(value))
    }

    pub fn number(&self, key: &str) -> Option<i64> {
        self.effective.get(key)?.parse().ok()
    }

    /// Those of Kafka's defaults that a topic needs as its own settings, because it takes other values from its brokers.
    pub fn overridden_defaults(&self) -> Settings {
        let mut overridden = overridden_defaults(&self.effective);
        overridden.retain(|key, _| !self.own.contains_key(key));
        overridden
    }

    /// The changes among `desired` that would have an effect.
    pub fn lacking(&self, desired: impl IntoIterator<Item = (String, Option<String>)>) -> Changes {
        desired.into_iter().filter(|(key, value)| self.own.get(key) != value.as_ref()).collect_map()
    }
}

/// Those of Kafka's defaults for which `values` has something else.
pub fn overridden_defaults(values: &Settings) -> Settings {
    let differs = |(key, default): &(&str, &str)| values.get(*key).is_some_and(|value| value != default);
    KAFKA_DEFAULTS
        .into_iter()
        .filter(differs)
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect_map()
}

/// The values that a topic takes from the cluster's brokers for [`KAFKA_DEFAULTS`]. Empty if the client may not read them.
pub async fn topic_defaults(cluster: &Cluster) -> Result<Settings, ClientError> {
    let brokers = cluster.broker_configs().await?;
    let units =
        [("log.retention.ms", 1), ("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)];
    let in_ms = |(key, unit): (&str, i64)| {
        Some(brokers.value(key)?.parse::<i64>().ok()?.saturating_mul(unit).max(-1))
    };
    let value = |key: &str| match key {
        "retention.ms" => units.into_iter().find_map(in_ms).map(|ms| ms.to_string()),
        "max.message.bytes" => brokers.value("message.max.bytes").map(str::to_owned),
        _ => ["log.", "log.cleaner."]
            .iter()
            .find_map(|prefix| brokers.value(&format!("{prefix}{key}")))
            .map(str::to_owned),
    };
    Ok(KAFKA_DEFAULTS.iter().filter_map(|(key, _)| Some(((*key).to_owned(), value(key)?))).collect_map())
}

/// Waits for a new topic to become known.
pub async fn describe(cluster: &Cluster, resource: &ConfigResource) -> Result<Described, ClientError> {
    let configs =
        cluster.retrying(|cluster| async move { cluster.configs_of(None, resource.clone()).await }).await;
    Ok(Described::of(
        &configs.map_err(|error| error.about(format_args!("the settings of {}", resource.name())))?,
    ))
}

/// Makes the changes that the cluster accepts, and returns the others. Clusters differ in the settings that they know.
pub async fn change(
    cluster: &Cluster,
    resource: &ConfigResource,
    changes: &Changes,
) -> Result<Vec<SkippedItem>, ClientError> {
    match alter(cluster, resource, changes.iter()).await {
        Err(error) if is_rejection(&error) => {}
        outcome => return outcome.map(|()| Vec::new()),
    }
    let mut rejected = Vec::new();
    for (key, value) in changes {
        match alter(cluster, resource, [(key, value)].into_iter()).await {
            Err(error) if is_rejection(&error) => {
                rejected.push(SkippedItem::warning(
                    SkippedKind::Setting,
                    format!("{key} of {}", resource.name()),
                    error,
                ));
            }
            outcome => outcome?,
        }
    }
    Ok(rejected)
}

pub fn is_rejection(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::InvalidConfig | ErrorCode::InvalidRequest | ErrorCode::PolicyViolation)
    )
}

/// Makes all changes or none.
pub async fn alter<'a>(
    cluster: &Cluster,
    resource: &ConfigResource,
    changes: impl Iterator<Item = (&'a String, &'a Option<String>)>,
) -> Result<(), ClientError> {
    let changes = changes.map(|(key, value)| {
        value.as_ref().map_or_else(|| ConfigChange::delete(key), |value| ConfigChange::set(key, value))
    });
    let changes = &[(resource.clone(), changes.collect())];
    cluster
        .retrying(|cluster| async move { cluster.alter_configs(None, changes, false).await })
        .await
        .map_err(|error| error.about(""))
}

/// Waits until every reachable broker describes the changes.
pub async fn await_changes(cluster: &Cluster, resource: &ConfigResource, changes: &Changes) {
    if !changes.is_empty() {
        cluster
            .await_configs(resource, |configs| Described::of(configs).lacking(changes.clone()).is_empty())
            .await;
    }
}
