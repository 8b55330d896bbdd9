//! DescribeConfigs (32), AlterConfigs (33), IncrementalAlterConfigs (44), ListConfigResources (74). A request about one
//! broker's configuration must be sent to that broker.

use std::sync::Arc;

use klamm_config::{BrokerConfig, CORDONED_LOG_DIRS, DescribedConfig, Synonym, describe_client_metrics};
use klamm_metadata::{Authorization, ConfigResource as Resource, ConfigResourceType, Image};
use klamm_net::Reply;
use klamm_protocol::lazy_configs::LazyConfigs;
use klamm_protocol::messages::alter_configs_request::AlterConfigsRequest;
use klamm_protocol::messages::alter_configs_response;
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use klamm_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use klamm_protocol::messages::incremental_alter_configs_response;
use klamm_protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use klamm_protocol::messages::list_config_resources_response::{ConfigResource, ListConfigResourcesResponse};
use klamm_protocol::{ApiError, DecodeError, ErrorCode, Str};
use klamm_security::authorization::Operation;
use klamm_types::TopicName;

use super::decided::{self, ControllerAccess};
use crate::broker::Broker;
use crate::core::Core;
use crate::request::call::{Call, text};

/// The node whose configuration is described.
pub(crate) struct Described<'a> {
    pub node_id: i32,
    pub image: &'a Image,
    /// The effective configuration.
    pub config: &'a BrokerConfig,
}

pub fn describe_configs(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let image = core.image();
    let config = core.config();
    describe_of(&Described { node_id: core.id.0, image: &image, config: &config }, call)
}

/// DescribeConfigs, versions 1 to 4, on a broker or a controller.
pub(crate) fn describe_of(node: &Described<'_>, call: &Call) -> Result<Reply, DecodeError> {
    let request: DescribeConfigsRequest = call.decode()?;
    let result =
        |index: usize| describe_resource(node, &call.authorization, &request, &request.resources[index]);
    Ok(call.reply(&LazyConfigs { count: request.resources.len(), result: &result }))
}

fn describe_resource(
    node: &Described<'_>,
    authorization: &Authorization,
    request: &DescribeConfigsRequest,
    resource: &DescribeConfigsResource,
) -> DescribeConfigsResult {
    let mut result = DescribeConfigsResult {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        ..DescribeConfigsResult::default()
    };
    let allowed =
        authorization.configs(Operation::DescribeConfigs, resource.resource_type, &resource.resource_name);
    match allowed.map_err(ApiError::from).and_then(|()| settings_of(node, resource)) {
        Ok(described) => {
            let is_requested = |config: &DescribedConfig| match &resource.configuration_keys {
                Some(keys) if !keys.is_empty() => keys.iter().any(|key| *key == config.name),
                _ => true,
            };
            let requested = described.into_iter().filter(is_requested);
            result.configs = requested.map(|config| entry(config, request)).collect();
        }
        Err(failure) => {
            result.error_code = failure.code.code();
            result.error_message = failure.message;
        }
    }
    result
}

fn settings_of(
    node: &Described<'_>,
    resource: &DescribeConfigsResource,
) -> Result<Vec<DescribedConfig>, ApiError> {
    let Described { node_id, image, config } = *node;
    let name = resource.resource_name.as_str();
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidRequest, message);
    match ConfigResourceType::from_id(resource.resource_type) {
        Some(ConfigResourceType::Topic) => {
            TopicName::new(name)
                .map_err(|error| ApiError::new(ErrorCode::InvalidTopicException, error.to_string()))?;
            let topic = image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
            Ok(config.describe_topic(&image.configs(&Resource::topic(name)), topic.replication_factor()))
        }
        Some(ConfigResourceType::Broker) if name.is_empty() => Ok(config.describe_cluster_default()),
        Some(ConfigResourceType::Broker) if name == node_id.to_string() => Ok(config.describe()),
        Some(ConfigResourceType::Broker) => {
            Err(invalid(format!("the request is for broker {name:?}; this is broker {node_id}")))
        }
        Some(kind @ (ConfigResourceType::Group | ConfigResourceType::ClientMetrics)) if name.is_empty() => {
            Err(invalid(format!("a {kind:?} resource needs a name")))
        }
        Some(kind @ ConfigResourceType::Group) => {
            Ok(config.describe_group(&image.configs(&Resource::new(kind, name))))
        }
        Some(kind @ ConfigResourceType::ClientMetrics) => {
            Ok(describe_client_metrics(&image.configs(&Resource::new(kind, name))))
        }
        Some(ConfigResourceType::BrokerLogger) => {
            Err(invalid("klamm's log levels are set by the environment variable KLAMM_LOG".to_owned()))
        }
        None => Err(invalid(format!("unknown resource type {}", resource.resource_type))),
    }
}

fn entry(config: DescribedConfig, request: &DescribeConfigsRequest) -> DescribeConfigsResourceResult {
    let synonym = |synonym: Synonym| DescribeConfigsSynonym {
        name: Str::from(synonym.name),
        value: synonym.value.map(Str::from),
        source: synonym.source.id(),
        ..DescribeConfigsSynonym::default()
    };
    let synonyms = if request.include_synonyms { config.synonyms } else { Vec::new() };
    DescribeConfigsResourceResult {
        name: Str::from(config.name),
        value: config.value.map(Str::from),
        read_only: config.read_only,
        config_source: config.source.id(),
        is_sensitive: config.is_sensitive,
        synonyms: synonyms.into_iter().map(synonym).collect(),
        config_type: config.kind.wire_type(),
        documentation: if request.include_documentation { text(config.documentation) } else { None },
        ..DescribeConfigsResourceResult::default()
    }
}

/// AlterConfigs, versions 0 to 2, forwarded to the controller.
pub fn alter_configs<S: Configured>(node: &Arc<S>, call: Call) -> Result<Reply, DecodeError> {
    let mut request: AlterConfigsRequest = call.decode()?;
    let rejected = take_out(&mut request.resources, |resource| {
        let keys = resource.configs.iter().map(|config| config.name.as_str());
        let trial = || node.controller().try_alter_configs(resource);
        let failure =
            check(&**node, &call, resource.resource_type, &resource.resource_name, keys, trial).err()?;
        Some(alter_configs_response::AlterConfigsResourceResponse {
            error_code: failure.code.code(),
            error_message: failure.message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            ..Default::default()
        })
    });
    let rest = (rejected.is_empty() || !request.resources.is_empty()).then_some(request);
    Ok(decided::respond(node, call, rest, |response| put_back(&mut response.responses, rejected)))
}

/// IncrementalAlterConfigs, versions 0 and 1, forwarded to the controller.
pub fn incremental_alter_configs<S: Configured>(node: &Arc<S>, call: Call) -> Result<Reply, DecodeError> {
    let mut request: IncrementalAlterConfigsRequest = call.decode()?;
    let rejected = take_out(&mut request.resources, |resource| {
        let keys = resource.configs.iter().map(|config| config.name.as_str());
        let trial = || node.controller().try_incremental_alter_configs(resource);
        let failure =
            check(&**node, &call, resource.resource_type, &resource.resource_name, keys, trial).err()?;
        Some(incremental_alter_configs_response::AlterConfigsResourceResponse {
            error_code: failure.code.code(),
            error_message: failure.message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            ..Default::default()
        })
    });
    let rest = (rejected.is_empty() || !request.resources.is_empty()).then_some(request);
    Ok(decided::respond(node, call, rest, |response| put_back(&mut response.responses, rejected)))
}

/// A node that validates changes of its configuration before they go to the controller. Only the node knows its static
/// configuration, its directories and its certificate files, and Apache Kafka's controller checks no values at all.
pub(crate) trait Configured: ControllerAccess {
    /// Whether it validates the broker resource of this name. An error if the request is for another node.
    fn validates(&self, name: &str) -> Result<bool, String>;

    /// Why the node cannot use `next`, its configuration after a change of `keys`.
    fn reject(&self, next: &BrokerConfig, keys: &[&str]) -> Option<String>;
}

impl Configured for Broker {
    fn validates(&self, name: &str) -> Result<bool, String> {
        let id = self.core.id;
        if name.is_empty() || name.parse() == Ok(id.0) {
            return Ok(true);
        }
        Err(format!("The configuration change for broker {name:?} was sent to broker {id}."))
    }

    fn reject(&self, next: &BrokerConfig, keys: &[&str]) -> Option<String> {
        if keys.contains(&CORDONED_LOG_DIRS)
            && let Err(error) = next.check_cordoned_log_dirs()
        {
            return Some(error.to_string());
        }
        changes_tls(keys).then(|| self.certificates.reject(next, keys)).flatten()
    }
}

pub(crate) fn changes_tls(keys: &[&str]) -> bool {
    keys.iter().any(|key| key.starts_with("listener.name.") && key.contains(".ssl."))
}

/// `trial` returns the configuration after the change of `keys`.
fn check<'a>(
    node: &impl Configured,
    call: &Call,
    resource_type: i8,
    name: &str,
    keys: impl Iterator<Item = &'a str>,
    trial: impl FnOnce() -> Result<BrokerConfig, ApiError>,
) -> Result<(), ApiError> {
    let validates = node.validates(name);
    if ConfigResourceType::from_id(resource_type) != Some(ConfigResourceType::Broker)
        || validates == Ok(false)
    {
        return Ok(());
    }
    call.authorization.cluster(Operation::AlterConfigs)?;
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidRequest, message);
    validates.map_err(invalid)?;
    node.reject(&trial()?, &keys.collect::<Vec<_>>()).map_or(Ok(()), |why| Err(invalid(why)))
}

/// Removes the resources that are rejected locally. Returns their results with their original positions.
fn take_out<T, A>(resources: &mut Vec<T>, reject: impl Fn(&T) -> Option<A>) -> Vec<(usize, A)> {
    let mut rejected = Vec::new();
    let mut position = 0;
    resources.retain(|resource| {
        let rejection = reject(resource).map(|response| rejected.push((position, response)));
        position += 1;
        rejection.is_none()
    });
    rejected
}

/// Inserts the local results, so that all are in request order.
fn put_back<A>(responses: &mut Vec<A>, rejected: Vec<(usize, A)>) {
    for (position, response) in rejected {
        responses.insert(position.min(responses.len()), response);
    }
}

/// ListConfigResources, versions 0 (client metrics subscriptions only) and 1.
pub fn list_config_resources(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let request: ListConfigResourcesRequest = call.decode()?;
    let requested = match (call.version, request.resource_types.as_slice()) {
        (0, _) => vec![ConfigResourceType::ClientMetrics.id()],
        (_, []) => KINDS.iter().map(|kind| kind.id()).collect(),
        (_, types) => types.to_vec(),
    };
    let mut response = ListConfigResourcesResponse::default();
    if requested.iter().any(|id| ConfigResourceType::from_id(*id).is_none()) {
        response.error_code = ErrorCode::UnsupportedVersion.code();
        return Ok(call.reply(&response));
    }
    let image = core.image();
    for kind in KINDS.iter().filter(|kind| requested.contains(&kind.id())) {
        response.config_resources.extend(names_of(&image, *kind).into_iter().map(|name| ConfigResource {
            resource_name: Str::from(name),
            resource_type: kind.id(),
            ..ConfigResource::default()
        }));
    }
    Ok(call.reply(&response))
}

const KINDS: [ConfigResourceType; 5] = [
    ConfigResourceType::Topic,
    ConfigResourceType::Broker,
    ConfigResourceType::BrokerLogger,
    ConfigResourceType::ClientMetrics,
    ConfigResourceType::Group,
];

fn names_of(image: &Image, kind: ConfigResourceType) -> Vec<String> {
    match kind {
        ConfigResourceType::Topic => image.topics().iter().map(|topic| topic.name.to_string()).collect(),
        ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => {
            image.brokers().keys().map(ToString::to_string).collect()
        }
        ConfigResourceType::ClientMetrics | ConfigResourceType::Group => {
            let of_kind = image.config_resources().filter(|resource| resource.type_id == kind.id());
            of_kind.map(|resource| resource.name.clone()).collect()
        }
    }
}
