//! Refuses klamm's own topic keys while a node of the cluster runs Apache Kafka.
//!
//! A Kafka broker ignores them, and a Kafka controller leaves them out of its snapshots. The check runs before a request
//! is decided or forwarded, so it also covers a Kafka controller, whose own error would not give the reason.

use klamm_config::{Scope, is_klamm_only};
use klamm_metadata::{ConfigResource, ConfigResourceType, Image};
use klamm_protocol::messages::alter_configs_request::AlterConfigsRequest;
use klamm_protocol::messages::alter_configs_response::{self, AlterConfigsResponse};
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::create_topics_response::CreateTopicsResponse;
use klamm_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;
use klamm_protocol::messages::incremental_alter_configs_response::{self, IncrementalAlterConfigsResponse};
use klamm_protocol::{ApiError, ErrorCode, Request, Str};

use super::decision::DecisionResponse;
use super::topics;

/// The operation SET of IncrementalAlterConfigs.
const SET: i8 = 0;

pub(super) struct KeyCheck<'a> {
    image: &'a Image,
    kafka_nodes: String,
}

impl<'i> KeyCheck<'i> {
    /// `None` if none of `other_nodes` has registered as Kafka.
    pub(super) fn new(image: &'i Image, other_nodes: &[i32]) -> Option<Self> {
        let nodes = other_nodes.iter().filter(|id| image.runs_klamm(**id) == Some(false));
        let kafka_nodes = nodes.map(ToString::to_string).collect::<Vec<_>>().join(", ");
        (!kafka_nodes.is_empty()).then_some(Self { image, kafka_nodes })
    }

    /// A key that the topic already has is no change, so it does not block the others of an AlterConfigs.
    fn rejection<'a>(
        &self,
        topic: &str,
        settings: impl IntoIterator<Item = (&'a Str, &'a Option<Str>)>,
    ) -> Option<ApiError> {
        let current = self.image.configs(&ConfigResource::topic(topic));
        let is_on =
            |name: &str, value: Option<&str>| value.is_some_and(|it| is_klamm_only(Scope::Topic, name, it));
        let (name, _) = settings.into_iter().find(|(name, value)| {
            is_on(name, value.as_deref()) && !is_on(name, current.get(name.as_str()).map(String::as_str))
        })?;
        let message = format!(
            "{name} would be lost: only klamm has this key, and Apache Kafka runs on node {}. Set it once every \
            broker and voter runs klamm ('klamm cluster nodes -b HOST:PORT').",
            self.kafka_nodes
        );
        Some(ApiError::new(ErrorCode::InvalidConfig, message))
    }

    fn is_topic(&self, resource_type: i8, name: &str) -> bool {
        resource_type == ConfigResourceType::Topic.id() && self.image.topic(name).is_some()
    }
}

/// A request that sets topic keys.
pub(super) trait SetsTopicKeys: Request<Response: DecisionResponse> + Send + Sync + 'static {
    /// Removes the items that `check` rejects, and returns the response to them.
    fn remove_rejected(&mut self, check: &KeyCheck<'_>) -> Self::Response;

    fn append(response: &mut Self::Response, rejected: Self::Response);
}

impl SetsTopicKeys for CreateTopicsRequest {
    fn remove_rejected(&mut self, check: &KeyCheck<'_>) -> CreateTopicsResponse {
        let mut rejected = CreateTopicsResponse::default();
        self.topics.retain(|topic| {
            let settings = topic.configs.iter().map(|config| (&config.name, &config.value));
            let rejection = check.rejection(&topic.name, settings);
            let Some(rejection) = rejection.filter(|_| check.image.topic(&topic.name).is_none()) else {
                return true;
            };
            rejected.topics.push(topics::rejected(&topic.name, &rejection));
            false
        });
        rejected
    }

    fn append(response: &mut CreateTopicsResponse, rejected: CreateTopicsResponse) {
        response.topics.extend(rejected.topics);
    }
}

/// The two requests differ only in their types, and in the operations of the incremental one.
macro_rules! sets_topic_keys {
    ($request:ty, $response:ty, $module:ident, $is_set:expr) => {
        impl SetsTopicKeys for $request {
            fn remove_rejected(&mut self, check: &KeyCheck<'_>) -> $response {
                let mut rejected = <$response>::default();
                self.resources.retain(|resource| {
                    let resource_type = resource.resource_type;
                    let name = &resource.resource_name;
                    let settings = resource.configs.iter().filter($is_set).map(|it| (&it.name, &it.value));
                    let rejection = check.rejection(name, settings);
                    let Some(rejection) = rejection.filter(|_| check.is_topic(resource_type, name)) else {
                        return true;
                    };
                    let (error_code, error_message) = rejection.fields();
                    rejected.responses.push($module::AlterConfigsResourceResponse {
                        error_code,
                        error_message,
                        resource_type,
                        resource_name: name.clone(),
                        ..Default::default()
                    });
                    false
                });
                rejected
            }

            fn append(response: &mut $response, rejected: $response) {
                response.responses.extend(rejected.responses);
            }
        }
    };
}

sets_topic_keys!(AlterConfigsRequest, AlterConfigsResponse, alter_configs_response, |_| true);
sets_topic_keys!(
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
    incremental_alter_configs_response,
    |config| config.config_operation == SET
);
