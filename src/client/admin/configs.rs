//! The configurations of topics, brokers and groups: DescribeConfigs and IncrementalAlterConfigs.

use std::fmt;
use std::time::Duration;

use klamm_config::{CLEANUP_POLICY, CleanupPolicy, ConfigSource};
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
pub use klamm_protocol::messages::describe_configs_response::DescribeConfigsResourceResult as ConfigEntry;
use klamm_protocol::messages::describe_configs_response::DescribeConfigsResult;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use klamm_protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use klamm_protocol::{ErrorCode, Str};
use klamm_types::BrokerId;

use crate::cluster::{Cluster, Destination};
use crate::error::{BrokerError, ClientError, optional};

/// Kafka's resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
/// The first DescribeConfigs version that returns documentation.
const DOCUMENTATION_FROM: i16 = 3;
/// The first ListConfigResources version that lists more than the subscriptions to client metrics.
const RESOURCE_TYPES_FROM: i16 = 1;
/// A response lists every key of every resource with its synonyms.
const RESOURCES_PER_REQUEST: usize = 100;
/// How often brokers are polled until they have applied a change.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Something that has a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigResource {
    resource_type: i8,
    name: Str,
    /// The keys to describe; `None` means all.
    keys: Option<Vec<Str>>,
}

impl ConfigResource {
    /// `resource_type` is Kafka's number.
    pub fn new(resource_type: i8, name: &str) -> Self {
        Self { resource_type, name: name.into(), keys: None }
    }

    pub fn topic(name: &str) -> Self {
        Self::new(TOPIC, name)
    }

    pub fn group(name: &str) -> Self {
        Self::new(GROUP, name)
    }

    pub fn broker(id: BrokerId) -> Self {
        Self::new(BROKER, &id.to_string())
    }

    /// The dynamic defaults of all brokers.
    pub fn all_brokers() -> Self {
        Self::new(BROKER, "")
    }

    /// Describes only these keys, or all if there are none.
    pub fn only(self, keys: &[impl AsRef<str>]) -> Self {
        let keys = (!keys.is_empty()).then(|| keys.iter().map(|key| key.as_ref().into()).collect());
        Self { keys, ..self }
    }

    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.resource_type {
            TOPIC => write!(f, "topic {}", self.name),
            BROKER => write!(f, "broker {}", self.name),
            GROUP => write!(f, "group {}", self.name),
            _ => f.write_str(&self.name),
        }
    }
}

/// The configuration of one resource.
#[derive(Debug, Clone, Default)]
pub struct Configs {
    pub name: String,
    /// Why the resource could not be described. There are then no entries.
    pub error: Option<BrokerError>,
    pub entries: Vec<ConfigEntry>,
}

impl Configs {
    fn of(result: DescribeConfigsResult) -> Self {
        let name = result.resource_name.to_string();
        let about = || format!("the configuration of {name}");
        let error = BrokerError::check(result.error_code, about, result.error_message.as_deref()).err();
        Self { name, error, entries: result.configs }
    }

    /// Fails if the resource could not be described; `about` names it in the error.
    pub fn check(&self, about: impl fmt::Display) -> Result<(), BrokerError> {
        self.error.clone().map_or(Ok(()), |error| Err(BrokerError { about: about.to_string(), ..error }))
    }

    /// Whether the resource is a topic that does not exist.
    pub fn is_missing(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.code == ErrorCode::UnknownTopicOrPartition)
    }

    /// The effective value; `None` if the key is unset, sensitive or not described.
    pub fn value(&self, key: &str) -> Option<&str> {
        self.entries.iter().find(|entry| entry.name == key)?.value.as_deref()
    }

    /// `None` if it was not described.
    pub fn cleanup_policy(&self) -> Option<CleanupPolicy> {
        self.value(CLEANUP_POLICY).map(CleanupPolicy::parse)
    }

    pub fn is(&self, key: &str, value: &str) -> bool {
        self.value(key).is_some_and(|own| own.eq_ignore_ascii_case(value))
    }

    /// Whether the key is set explicitly instead of having its default.
    pub fn is_set(&self, key: &str) -> bool {
        let default = ConfigSource::DefaultConfig.id();
        self.entries.iter().any(|entry| entry.name == key && entry.config_source != default)
    }

    /// The keys that have a value.
    pub fn values(&self) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().filter_map(key_and_value)
    }

    /// The keys whose value comes from `source`.
    pub fn values_from(&self, source: ConfigSource) -> impl Iterator<Item = (&str, &str)> {
        self.entries.iter().filter(move |entry| entry.config_source == source.id()).filter_map(key_and_value)
    }
}

fn key_and_value(entry: &ConfigEntry) -> Option<(&str, &str)> {
    Some((&entry.name, entry.value.as_deref()?))
}

/// A change to one configuration key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    pub key: String,
    pub operation: ConfigOperation,
    pub value: Option<String>,
}

impl ConfigChange {
    pub fn new(key: &str, operation: ConfigOperation, value: &str) -> Self {
        Self { key: key.to_owned(), operation, value: Some(value.to_owned()) }
    }

    pub fn set(key: &str, value: &str) -> Self {
        Self::new(key, ConfigOperation::Set, value)
    }

    pub fn delete(key: &str) -> Self {
        Self { key: key.to_owned(), operation: ConfigOperation::Delete, value: None }
    }
}

/// The operations of IncrementalAlterConfigs, with their wire values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigOperation {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

impl Cluster {
    /// Describes `resources` as `broker`, or any broker, sees them.
    pub async fn describe_configs(
        &self,
        broker: Option<BrokerId>,
        resources: &[ConfigResource],
    ) -> Result<Vec<Configs>, ClientError> {
        self.describe_configs_with(broker, resources, false).await
    }

    /// Like [`Cluster::describe_configs`], with the `documentation` of each key if the broker has it.
    pub async fn describe_configs_with(
        &self,
        broker: Option<BrokerId>,
        resources: &[ConfigResource],
        documentation: bool,
    ) -> Result<Vec<Configs>, ClientError> {
        let mut described = Vec::new();
        for resources in resources.chunks(RESOURCES_PER_REQUEST) {
            let request = |version| DescribeConfigsRequest {
                resources: resources.iter().map(described_resource).collect(),
                include_synonyms: true,
                include_documentation: documentation && version >= DOCUMENTATION_FROM,
                ..Default::default()
            };
            let to = broker.map_or(Destination::Any, Destination::Broker);
            let response = self.request::<DescribeConfigsRequest, _>(to, i16::MAX, request).await.outcome?;
            described.extend(response.results.into_iter().map(Configs::of));
        }
        Ok(described)
    }

    /// Like [`Cluster::describe_configs`] for one resource, whose error fails the call.
    pub async fn configs_of(
        &self,
        broker: Option<BrokerId>,
        resource: ConfigResource,
    ) -> Result<Configs, ClientError> {
        match self.describe_configs(broker, &[resource]).await?.pop().unwrap_or_default() {
            Configs { error: Some(error), .. } => Err(error.into()),
            configs => Ok(configs),
        }
    }

    /// The groups that have settings, whether or not they have members or offsets. Needs Kafka 4.1.
    pub async fn configured_groups(&self) -> Result<Vec<String>, ClientError> {
        if self.version_of::<ListConfigResourcesRequest>().await? < Some(RESOURCE_TYPES_FROM) {
            return Ok(Vec::new());
        }
        let request = ListConfigResourcesRequest { resource_types: vec![GROUP], ..Default::default() };
        let response = self.any(&request).await?;
        BrokerError::check(response.error_code, String::new, None)?;
        Ok(response.config_resources.iter().map(|resource| resource.resource_name.to_string()).collect())
    }

    /// The configuration of one of the brokers that respond; empty if it may not be described.
    pub async fn broker_configs(&self) -> Result<Configs, ClientError> {
        let attempt = |cluster: Self| async move {
            let mut outcome = Ok(Configs::default());
            for &id in cluster.latest().brokers.keys() {
                outcome = cluster.configs_of(Some(id), ConfigResource::broker(id)).await;
                if !outcome.as_ref().is_err_and(ClientError::is_transient) {
                    break;
                }
            }
            outcome
        };
        Ok(optional(self.retrying(attempt).await)?.unwrap_or_default())
    }

    /// Makes all changes of a resource or none, and fails with the error of the first rejected resource. The request goes
    /// to the controller unless `broker` is given: a broker validates its own configuration, because only it knows its
    /// static settings.
    pub async fn alter_configs(
        &self,
        broker: Option<BrokerId>,
        changes: &[(ConfigResource, Vec<ConfigChange>)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let changed = changes.iter().filter(|(_, changes)| !changes.is_empty());
        let resources = changed.map(|(resource, changes)| AlterConfigsResource {
            resource_type: resource.resource_type,
            resource_name: resource.name.clone(),
            configs: changes.iter().map(alterable).collect(),
            ..Default::default()
        });
        let request = IncrementalAlterConfigsRequest {
            resources: resources.collect(),
            validate_only,
            ..Default::default()
        };
        if request.resources.is_empty() {
            return Ok(());
        }
        let to = broker.map_or(Destination::Controller, Destination::Broker);
        let attempts = self.request::<IncrementalAlterConfigsRequest, _>(to, i16::MAX, |_| &request).await;
        let response = attempts.outcome?;
        for result in &response.responses {
            let about = || ConfigResource::new(result.resource_type, &result.resource_name).to_string();
            BrokerError::check(result.error_code, about, result.error_message.as_deref())?;
        }
        Ok(())
    }

    /// Waits until every reachable broker describes `resource` as changed. A broker may print a value in another form, so
    /// running out of time is no error.
    pub async fn await_configs(&self, resource: &ConfigResource, is_changed: impl Fn(&Configs) -> bool) {
        let deadline = self.clock().elapsed() + self.options().liveness_timeout;
        for &broker in self.latest().brokers.keys() {
            while self.clock().elapsed() < deadline {
                match self.briefly().configs_of(Some(broker), resource.clone()).await {
                    Ok(configs) if is_changed(&configs) => break,
                    Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => break,
                    _ => self.clock().wait(POLL_INTERVAL).await,
                }
            }
        }
    }
}

fn described_resource(resource: &ConfigResource) -> DescribeConfigsResource {
    DescribeConfigsResource {
        resource_type: resource.resource_type,
        resource_name: resource.name.clone(),
        configuration_keys: resource.keys.clone(),
        ..Default::default()
    }
}

fn alterable(change: &ConfigChange) -> AlterableConfig {
    AlterableConfig {
        name: change.key.as_str().into(),
        config_operation: change.operation as i8,
        value: change.value.as_deref().map(Into::into),
        ..Default::default()
    }
}
