//! AlterConfigs and IncrementalAlterConfigs for topics, brokers, the cluster default, groups and client metrics
//! subscriptions. The changes to one resource are atomic.

use std::collections::{BTreeMap, BTreeSet};

use klamm_config::{
    BrokerConfig, ConfigError, ConfigKey, Effect, Kind, PER_IP_OVERRIDES, Scope, TopicConfig, Update,
    broker_key, check_per_ip_overrides, suggest, table,
};
use klamm_metadata::{ConfigResource, ConfigResourceType, MetadataRecord, MetricsSubscription};
use klamm_protocol::messages::alter_configs_request::{self, AlterConfigsRequest};
use klamm_protocol::messages::alter_configs_response::{self, AlterConfigsResponse};
use klamm_protocol::messages::clear_elr_record::ClearElrRecord;
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::incremental_alter_configs_request::{self, IncrementalAlterConfigsRequest};
use klamm_protocol::messages::incremental_alter_configs_response::{self, IncrementalAlterConfigsResponse};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_security::authorization::Operation::AlterConfigs;

use super::decision::{Context, Decision, SETTINGS_BYTES_MAX, check_text, decision_response};

const MIN_ISR: &str = "min.insync.replicas";
/// Configs that must not be 0, because no client could connect to change them back.
const CONNECTION_LIMITS: &[&str] = &["max.connections", "max.connection.creation.rate"];
/// The thread pool sizes that Kafka allows to change at runtime.
const THREAD_POOLS: &[&str] = &[
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
];
const ELR_FEATURE: &str = "eligible.leader.replicas.version";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Operation {
    Set,
    Delete,
    Append,
    Subtract,
}

struct Change<'a> {
    name: &'a str,
    operation: Operation,
    value: Option<&'a str>,
}

type Settings = BTreeMap<String, String>;

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(super) fn invalid_config(error: ConfigError) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, error.to_string())
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// A resource in an AlterConfigs or IncrementalAlterConfigs request.
trait RequestResource {
    fn resource(&self) -> ConfigResource;
    fn values(&self) -> impl Iterator<Item = Option<&Str>>;
    /// The requested changes, given the resource's `current` configs.
    fn changes<'a>(&'a self, current: &'a Settings) -> Result<Vec<Change<'a>>, ApiError>;
}

impl RequestResource for incremental_alter_configs_request::AlterConfigsResource {
    fn resource(&self) -> ConfigResource {
        resource(self.resource_type, &self.resource_name)
    }

    fn values(&self) -> impl Iterator<Item = Option<&Str>> {
        self.configs.iter().map(|config| config.value.as_ref())
    }

    fn changes<'a>(&'a self, _current: &'a Settings) -> Result<Vec<Change<'a>>, ApiError> {
        let change = |config: &'a incremental_alter_configs_request::AlterableConfig| {
            let operation = operation(config.config_operation)?;
            Ok(Change { name: &config.name, operation, value: config.value.as_deref() })
        };
        self.configs.iter().map(change).collect()
    }
}

impl RequestResource for alter_configs_request::AlterConfigsResource {
    fn resource(&self) -> ConfigResource {
        resource(self.resource_type, &self.resource_name)
    }

    fn values(&self) -> impl Iterator<Item = Option<&Str>> {
        self.configs.iter().map(|config| config.value.as_ref())
    }

    /// Configs that the request omits are deleted.
    fn changes<'a>(&'a self, current: &'a Settings) -> Result<Vec<Change<'a>>, ApiError> {
        let named: BTreeSet<&str> = self.configs.iter().map(|config| config.name.as_str()).collect();
        let removed = current.keys().filter(|name| !named.contains(name.as_str()));
        let set = self.configs.iter().map(|config| Change {
            name: &config.name,
            operation: Operation::Set,
            value: config.value.as_deref(),
        });
        Ok(set
            .chain(removed.map(|name| Change { name, operation: Operation::Delete, value: None }))
            .collect())
    }
}

/// Returns the records, and an error code and message for each resource.
fn alter_each<A: RequestResource>(
    context: &mut Context<'_>,
    requested: &[A],
    validate_only: bool,
) -> (Vec<MetadataRecord>, Vec<(i16, Option<Str>)>) {
    let mut records = Vec::new();
    let mut times: BTreeMap<ConfigResource, usize> = BTreeMap::new();
    for resource in requested.iter().map(RequestResource::resource) {
        *times.entry(resource).or_default() += 1;
    }
    let too_large = check_size(requested.iter().flat_map(RequestResource::values)).err();
    let outcomes = requested.iter().map(|requested| {
        let resource = requested.resource();
        let current = context.image().configs(&resource);
        // Duplicate resources are ambiguous, so all of them are rejected.
        let is_named_once = times.get(&resource) == Some(&1);
        let outcome = is_named_once
            .then_some(())
            .ok_or_else(|| invalid("Each resource must appear at most once."))
            .and_then(|()| {
                Ok(context.authorization.configs(AlterConfigs, resource.type_id, &resource.name)?)
            })
            .and_then(|()| too_large.clone().map_or(Ok(()), Err))
            .and_then(|()| requested.changes(&current))
            .and_then(|changes| change(context, &resource, &changes, validate_only));
        take(outcome, &mut records)
    });
    let outcomes = outcomes.collect();
    (records, outcomes)
}

pub(super) fn alter_incrementally(
    context: &mut Context<'_>,
    request: &IncrementalAlterConfigsRequest,
) -> Decision<IncrementalAlterConfigsResponse> {
    let (records, outcomes) = alter_each(context, &request.resources, request.validate_only);
    let response = |(requested, (error_code, error_message)): (
        &incremental_alter_configs_request::AlterConfigsResource,
        _,
    )| {
        incremental_alter_configs_response::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: requested.resource_type,
            resource_name: requested.resource_name.clone(),
            ..Default::default()
        }
    };
    let responses = request.resources.iter().zip(outcomes).map(response).collect();
    let response =
        IncrementalAlterConfigsResponse { responses, ..IncrementalAlterConfigsResponse::default() };
    Decision { records, response }
}

pub(super) fn alter(
    context: &mut Context<'_>,
    request: &AlterConfigsRequest,
) -> Decision<AlterConfigsResponse> {
    let (records, outcomes) = alter_each(context, &request.resources, request.validate_only);
    let response =
        |(requested, (error_code, error_message)): (&alter_configs_request::AlterConfigsResource, _)| {
            alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: requested.resource_type,
                resource_name: requested.resource_name.clone(),
                ..Default::default()
            }
        };
    let responses = request.resources.iter().zip(outcomes).map(response).collect();
    Decision { records, response: AlterConfigsResponse { responses, ..AlterConfigsResponse::default() } }
}

fn resource(type_id: i8, name: &str) -> ConfigResource {
    ConfigResource { type_id, name: name.to_owned() }
}

fn operation(code: i8) -> Result<Operation, ApiError> {
    match code {
        0 => Ok(Operation::Set),
        1 => Ok(Operation::Delete),
        2 => Ok(Operation::Append),
        3 => Ok(Operation::Subtract),
        other => Err(invalid(format!("Unknown operation type {other}"))),
    }
}

/// The records of a request must fit in one batch.
fn check_size<'a>(values: impl Iterator<Item = Option<&'a Str>>) -> Result<(), ApiError> {
    let bytes: usize = values.map(|value| value.map_or(0, |value| value.len())).sum();
    if bytes <= SETTINGS_BYTES_MAX {
        return Ok(());
    }
    let message = format!("The request has {bytes} bytes of configs; the limit is {SETTINGS_BYTES_MAX}.");
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

fn take(
    outcome: Result<Vec<MetadataRecord>, ApiError>,
    records: &mut Vec<MetadataRecord>,
) -> (i16, Option<Str>) {
    match outcome {
        Ok(mut made) => {
            records.append(&mut made);
            (0, None)
        }
        Err(rejection) => rejection.fields(),
    }
}

fn change(
    context: &mut Context<'_>,
    resource: &ConfigResource,
    changes: &[Change<'_>],
    validate_only: bool,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let kind = check_resource(context, resource)?;
    let scope = match kind {
        ConfigResourceType::Topic => Scope::Topic,
        ConfigResourceType::Broker => Scope::Broker,
        ConfigResourceType::Group => Scope::Group,
        ConfigResourceType::ClientMetrics => Scope::ClientMetrics,
        ConfigResourceType::BrokerLogger => {
            return Err(invalid("Logger levels cannot be changed at runtime."));
        }
    };
    let before = context.image().configs(resource);
    let mut after = Settings::clone(&before);
    let mut named = BTreeSet::new();
    for change in changes {
        if !named.insert(change.name) {
            return Err(invalid(format!("Error due to duplicate config keys: {}", change.name)));
        }
        apply_change(&mut after, scope, change)?;
    }
    check_settings(context, kind, resource, &named, &after)?;
    if *resource == ConfigResource::cluster_default()
        && named.contains(MIN_ISR)
        && let Some(value) = after.get_mut(MIN_ISR)
    {
        *value = context.config.explicit_min_isr(value).to_owned();
    }
    check_text("The resource name", &resource.name)?;
    for (name, value) in &after {
        check_text(name, value)?;
    }
    let records = records(context, kind, resource, &before, &after);
    if validate_only {
        return Ok(Vec::new());
    }
    for record in &records {
        context.builder.apply(record.clone())?;
    }
    Ok(records)
}

/// Checks that the resource type is known and that the resource exists.
fn check_resource(context: &Context<'_>, resource: &ConfigResource) -> Result<ConfigResourceType, ApiError> {
    let kind =
        resource.kind().ok_or_else(|| invalid(format!("Unexpected resource type {}.", resource.type_id)))?;
    let name = resource.name.as_str();
    match kind {
        ConfigResourceType::Topic if name.is_empty() => {
            Err(invalid("Default topic resources are not allowed."))
        }
        ConfigResourceType::Topic if context.image().topic(name).is_none() => Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("The topic '{name}' does not exist."),
        )),
        ConfigResourceType::Group if name.is_empty() => {
            Err(invalid("Default group resources are not allowed."))
        }
        ConfigResourceType::ClientMetrics if name.is_empty() => {
            Err(invalid("Default client metrics resources are not allowed."))
        }
        ConfigResourceType::Broker | ConfigResourceType::BrokerLogger if !name.is_empty() => {
            let id: i32 = name
                .parse()
                .map_err(|_| invalid(format!("Invalid broker name {name}: an id is expected.")))?;
            // Broker-specific values were validated by the broker that forwarded the request.
            let is_known = id == context.node_id || context.image().broker(id).is_some();
            if is_known { Ok(kind) } else { Err(unknown_broker(id)) }
        }
        _ => Ok(kind),
    }
}

fn unknown_broker(id: i32) -> ApiError {
    ApiError::new(ErrorCode::BrokerIdNotRegistered, format!("Broker {id} is not registered."))
}

/// Applies one change to the resulting configs.
fn apply_change(after: &mut Settings, scope: Scope, change: &Change<'_>) -> Result<(), ApiError> {
    if change.operation == Operation::Delete {
        after.remove(change.name);
        return Ok(());
    }
    let name = change.name;
    let value = change.value.ok_or_else(|| invalid(format!("Null value not supported for : {name}")))?;
    let key = find_key(scope, name)?;
    if change.operation == Operation::Set {
        after.insert(name.to_owned(), value.to_owned());
        return Ok(());
    }
    if key.kind != Kind::List {
        let word = if change.operation == Operation::Append { "APPEND" } else { "SUBTRACT" };
        return Err(ApiError::new(
            ErrorCode::InvalidConfig,
            format!("Can't {word} to key {name} because its type is not LIST."),
        ));
    }
    let current = after.get(name).cloned().or_else(|| key.default_value().map(|value| value.to_string()));
    let mut items = list(current.as_deref().unwrap_or_default());
    let operands = list(value);
    match change.operation {
        Operation::Append => {
            for item in operands {
                if !items.contains(&item) {
                    items.push(item);
                }
            }
        }
        _ => items.retain(|item| !operands.contains(item)),
    }
    after.insert(name.to_owned(), items.join(","));
    Ok(())
}

/// Only the result of an operation is validated, so that an invalid item can be subtracted.
fn list(text: &str) -> Vec<&str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

fn find_key(scope: Scope, name: &str) -> Result<&'static ConfigKey, ApiError> {
    let found = if scope == Scope::Broker { broker_key(name) } else { table::find(scope, name) };
    found.ok_or_else(|| {
        let hint = suggest(name, table::keys(scope).map(|key| key.name));
        let hint = hint.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
        let (code, word) = match scope {
            Scope::Topic => (ErrorCode::InvalidConfig, "topic"),
            Scope::Broker => (ErrorCode::InvalidRequest, "broker"),
            Scope::Group => (ErrorCode::InvalidConfig, "group"),
            Scope::ClientMetrics => (ErrorCode::InvalidConfig, "client metrics"),
        };
        ApiError::new(code, format!("Unknown {word} config name: {name}{hint}"))
    })
}

/// Validates the resulting configs; `named` holds the keys that change.
fn check_settings(
    context: &Context<'_>,
    kind: ConfigResourceType,
    resource: &ConfigResource,
    named: &BTreeSet<&str>,
    after: &Settings,
) -> Result<(), ApiError> {
    match kind {
        ConfigResourceType::Topic => {
            TopicConfig::check_change(context.config, after, named).map_err(invalid_config)?;
            super::tiering::check_settings(context, &resource.name, after)
        }
        ConfigResourceType::Broker => check_broker_settings(context, resource, named, after),
        ConfigResourceType::Group => {
            check_plain(Scope::Group, named, after)?;
            let check = |settings: &Settings| context.config.groups.check_group(settings);
            // Stored values may come from another program or from wider bounds, and must not block changes to other keys.
            let has_unusable = check(&context.image().configs(resource)).is_err();
            let mut checked = after.clone();
            checked.retain(|name, value| {
                !has_unusable
                    || named.contains(name.as_str())
                    || check(&Settings::from([(name.clone(), value.clone())])).is_ok()
            });
            check(&checked).map_err(invalid_config)
        }
        ConfigResourceType::ClientMetrics => {
            check_plain(Scope::ClientMetrics, named, after)?;
            let mut changed = after.clone();
            changed.retain(|name, _| named.contains(name.as_str()));
            MetricsSubscription::parse(&changed).map_err(invalid_config)?;
            Ok(())
        }
        ConfigResourceType::BrokerLogger => check_plain(Scope::ClientMetrics, named, after),
    }
}

fn check_plain(scope: Scope, named: &BTreeSet<&str>, after: &Settings) -> Result<(), ApiError> {
    for (name, value) in after.iter().filter(|(name, _)| named.contains(name.as_str())) {
        find_key(scope, name)?.check_supported(value).map_err(invalid_config)?;
    }
    Ok(())
}

fn check_broker_settings(
    context: &Context<'_>,
    resource: &ConfigResource,
    named: &BTreeSet<&str>,
    after: &Settings,
) -> Result<(), ApiError> {
    let is_default = resource.name.is_empty();
    let stored = context.image().configs(resource);
    // Whatever another program has stored can be removed.
    for name in named.iter().filter(|name| after.contains_key(**name) || !stored.contains_key(**name)) {
        let Some(key) = broker_key(name) else { continue };
        if !key.is_dynamic() {
            return Err(invalid(format!("Cannot update these configs dynamically: {name}")));
        }
        let is_for_listener = key.name != *name;
        let is_security = matches!(key.effect, Effect::AppliesToListeners(_));
        if is_security && !is_for_listener && after.contains_key(*name) {
            return Err(invalid(format!(
                "These security configs can be dynamically updated only per-listener using the listener prefix: {name}"
            )));
        }
        if is_for_listener && !key.is_per_listener() && !matches!(key.effect, Effect::NoEffect(_)) {
            return Err(invalid(format!("klamm does not support {} for a single listener yet", key.name)));
        }
        if is_default && ((is_for_listener && is_security) || key.update == Update::PerBroker) {
            return Err(invalid(format!(
                "Cannot update these configs at default cluster level, must update at a broker level: {name}"
            )));
        }
        if let Some(value) = after.get(*name) {
            key.check_supported(value).map_err(|error| invalid(error.to_string()))?;
            if *name == PER_IP_OVERRIDES {
                check_per_ip_overrides(value).map_err(|error| invalid(error.to_string()))?;
            }
        }
    }
    check_elr(context, is_default, named, after)?;
    super::cordons::check_config(context, resource, after)?;
    // Otherwise a broker has compared the change with its own file, which this node's says nothing about.
    if context.is_trial || context.is_direct {
        check_with_file(context, resource, named, after)?;
    }
    Ok(())
}

/// Checks the configuration that results from the change and this node's static settings.
fn check_with_file(
    context: &Context<'_>,
    resource: &ConfigResource,
    named: &BTreeSet<&str>,
    after: &Settings,
) -> Result<(), ApiError> {
    let is_default = resource.name.is_empty();
    let settings = |resource| context.image().configs(&resource);
    let cluster = settings(ConfigResource::cluster_default());
    let own = if is_default { ConfigResource::broker(context.node_id) } else { resource.clone() };
    let own = settings(own);
    let before = context.static_config.with_dynamic(&cluster, &own);
    let (cluster, own) = if is_default { (after, &*own) } else { (&*cluster, after) };
    let whole = context.static_config.with_dynamic(cluster, own);
    // Values that were already ignored may have another source, and must not block changes to other keys.
    let known: Vec<_> = before.ignored_settings().collect();
    if let Some(error) = whole.ignored_settings().find(|error| !known.contains(error)) {
        return Err(invalid(error.to_string()));
    }
    let is_connection_limit =
        |name: &&&str| broker_key(name).is_some_and(|key| CONNECTION_LIMITS.contains(&key.name));
    for name in named.iter().filter(is_connection_limit) {
        if whole.text(name).as_deref() == Some("0") {
            return Err(invalid(format!(
                "{name}=0 is not allowed: no client could connect to change it again"
            )));
        }
    }
    let is_broker = context.static_config.quorum.as_ref().is_none_or(|quorum| quorum.is_broker);
    let has_these_threads = if is_default { is_broker } else { resource.name.parse() == Ok(context.node_id) };
    named.iter().filter(|_| has_these_threads).try_for_each(|name| check_thread_count(name, &before, &whole))
}

/// As in Kafka, one change can at most double or halve a thread pool.
fn check_thread_count(name: &str, before: &BrokerConfig, after: &BrokerConfig) -> Result<(), ApiError> {
    if !THREAD_POOLS.contains(&name) {
        return Ok(());
    }
    let number = |config: &BrokerConfig| config.text(name).and_then(|text| text.parse::<i64>().ok());
    let (Some(current), Some(requested)) = (number(before), number(after)) else { return Ok(()) };
    let reject = |rule: &str| {
        Err(invalid(format!("{name}={requested} is invalid: it must be {rule} the current value {current}")))
    };
    if requested < 1 && name == "log.cleaner.threads" {
        return Err(invalid(format!("{name}={requested} is invalid: it must be at least 1")));
    }
    if requested < current / 2 {
        return reject("at least half");
    }
    if requested > current * 2 {
        return reject("no more than double");
    }
    Ok(())
}

/// With ELR enabled, `min.insync.replicas` must be set at the cluster level and not per broker.
fn check_elr(
    context: &Context<'_>,
    is_default: bool,
    named: &BTreeSet<&str>,
    after: &Settings,
) -> Result<(), ApiError> {
    if !named.contains(MIN_ISR) || context.image().feature(ELR_FEATURE) == 0 {
        return Ok(());
    }
    let reject = |message: &str| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    match (is_default, after.contains_key(MIN_ISR)) {
        (false, _) => reject("Broker-level min.insync.replicas cannot be altered while ELR is enabled."),
        (true, false) => reject("Cluster-level min.insync.replicas cannot be removed while ELR is enabled."),
        (true, true) => Ok(()),
    }
}

fn records(
    context: &Context<'_>,
    kind: ConfigResourceType,
    resource: &ConfigResource,
    before: &Settings,
    after: &Settings,
) -> Vec<MetadataRecord> {
    let record = |name: &str, value: Option<&str>| {
        MetadataRecord::from(ConfigRecord {
            resource_type: resource.type_id,
            resource_name: resource.name.as_str().into(),
            name: name.into(),
            value: value.map(Into::into),
            ..ConfigRecord::default()
        })
    };
    let set = after.iter().filter(|(name, value)| before.get(*name) != Some(value));
    let gone = before.keys().filter(|name| !after.contains_key(*name));
    let mut records: Vec<MetadataRecord> = set
        .map(|(name, value)| record(name, Some(value)))
        .chain(gone.map(|name| record(name, None)))
        .collect();
    // The ELR was computed with the old value.
    let min_isr_changes = before.get(MIN_ISR) != after.get(MIN_ISR);
    if min_isr_changes && context.image().feature(ELR_FEATURE) > 0 {
        let topic_name =
            if kind == ConfigResourceType::Topic { resource.name.as_str().into() } else { Str::empty() };
        records.push(ClearElrRecord { topic_name, ..ClearElrRecord::default() }.into());
    }
    records
}

decision_response!(AlterConfigsResponse, each of responses);
decision_response!(IncrementalAlterConfigsResponse, each of responses);
