//! Reads and changes the settings of topics and groups in a target cluster of any kind.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_cli_base::configs::views_of;
use klamm_cli_base::queries;
use klamm_client::{BrokerError, ClientError, Cluster};
use klamm_metadata::ConfigResourceType;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use klamm_types::BrokerId;

use crate::copier::{SkippedItem, SkippedKind};

const SET: i8 = 0;
const DELETE: i8 = 1;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub type Settings = BTreeMap<String, String>;
/// `None` returns a setting to the cluster's default.
pub type Changes = BTreeMap<String, Option<String>>;
/// A topic or a group.
pub type Resource<'a> = (ConfigResourceType, &'a str);

#[derive(Debug, Clone, Default)]
pub struct Described {
    /// Those that are set on the topic or group itself.
    pub own: Settings,
    pub effective: Settings,
}

impl Described {
    pub fn number(&self, key: &str) -> Option<i64> {
        self.effective.get(key)?.parse().ok()
    }

    /// The changes among `desired` that would have an effect.
    pub fn lacking(&self, desired: impl IntoIterator<Item = (String, Option<String>)>) -> Changes {
        desired.into_iter().filter(|(key, value)| self.own.get(key) != value.as_ref()).collect()
    }
}

pub fn topic(name: &str) -> Resource<'_> {
    (ConfigResourceType::Topic, name)
}

/// The settings of these resources by name, according to `broker` or to any broker.
pub async fn describe_all<'a>(
    cluster: &Cluster,
    resources: impl IntoIterator<Item = Resource<'a>>,
    broker: Option<BrokerId>,
) -> Result<BTreeMap<String, Result<Described, BrokerError>>, ClientError> {
    let resource = |(kind, name): Resource<'_>| DescribeConfigsResource {
        resource_type: kind.id(),
        resource_name: name.into(),
        configuration_keys: None,
        ..Default::default()
    };
    let resources: Vec<_> = resources.into_iter().map(resource).collect();
    let mut all = BTreeMap::new();
    for result in queries::configs(cluster, broker, resources, false).await? {
        let mut described = Described::default();
        for view in views_of(&result) {
            let Some(value) = view.value else { continue };
            if matches!(view.source, "DYNAMIC_TOPIC_CONFIG" | "DYNAMIC_GROUP_CONFIG") {
                described.own.insert(view.key.clone(), value.clone());
            }
            described.effective.insert(view.key, value);
        }
        let about = || format!("the settings of {}", result.resource_name);
        let checked = BrokerError::check(result.error_code, about, result.error_message.as_deref());
        all.insert(result.resource_name.to_string(), checked.map(|()| described));
    }
    Ok(all)
}

async fn describe_at(
    cluster: &Cluster,
    resource: Resource<'_>,
    broker: Option<BrokerId>,
) -> Result<Described, ClientError> {
    let mut all = describe_all(cluster, [resource], broker).await?;
    Ok(all.remove(resource.1).transpose()?.unwrap_or_default())
}

/// Waits for a new topic to become known.
pub async fn describe(cluster: &Cluster, resource: Resource<'_>) -> Result<Described, ClientError> {
    cluster.retrying(|| describe_at(cluster, resource, None)).await
}

/// Makes the changes that the cluster accepts, and returns the others. Clusters differ in the settings that they know.
pub async fn change(
    cluster: &Cluster,
    resource: Resource<'_>,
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
                    format!("{key} of {}", resource.1),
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
    (kind, name): Resource<'_>,
    changes: impl Iterator<Item = (&'a String, &'a Option<String>)>,
) -> Result<(), ClientError> {
    let config = |(key, value): (&String, &Option<String>)| AlterableConfig {
        name: key.as_str().into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.as_deref().map(Into::into),
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type: kind.id(),
        resource_name: name.into(),
        configs: changes.map(config).collect(),
        ..Default::default()
    };
    if resource.configs.is_empty() {
        return Ok(());
    }
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let attempt = || async {
        for result in &cluster.controller(&request).await?.responses {
            BrokerError::check(result.error_code, String::new, result.error_message.as_deref())?;
        }
        Ok(())
    };
    cluster.retrying(attempt).await
}

/// Waits until every reachable broker describes the changes. A broker may print a value in another form, so running out
/// of time is no error.
pub async fn await_changes(cluster: &Cluster, resource: Resource<'_>, changes: &Changes) {
    let deadline = cluster.clock().elapsed() + cluster.options().liveness_timeout;
    for &broker in cluster.latest().brokers.keys().filter(|_| !changes.is_empty()) {
        while cluster.clock().elapsed() < deadline {
            match describe_at(cluster, resource, Some(broker)).await {
                Ok(described) if described.lacking(changes.clone()).is_empty() => break,
                Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => break,
                _ => cluster.clock().wait(POLL_INTERVAL).await,
            }
        }
    }
}
