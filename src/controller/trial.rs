//! Decisions on a scratch copy of this node's image, of which nothing is written.

use klamm_config::BrokerConfig;
use klamm_metadata::{Authorization, ImageBuilder};
use klamm_protocol::messages::alter_configs_request::{self, AlterConfigsRequest};
use klamm_protocol::messages::incremental_alter_configs_request::{self, IncrementalAlterConfigsRequest};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::random;

use super::any_request::{AnyRequest, AnyResponse};
use super::decision::{Context, DecisionResponse, QuorumFeatures};
use super::mutations::MutationQuotas;
use super::sessions::BrokerSessions;
use super::{Controller, configs};

impl Controller {
    fn try_out<A>(&self, decide: impl FnOnce(&mut Context<'_>) -> A) -> (A, ImageBuilder) {
        let image = self.image();
        let mut builder = image.builder();
        let outcome = decide(&mut Context {
            builder: &mut builder,
            config: &self.broker_config(),
            static_config: &self.config,
            node_id: self.node_id,
            generate_id: &mut random::id,
            next_start: &mut 0,
            sessions: &mut BrokerSessions::default(),
            mutations: &mut MutationQuotas::default(),
            quorum: &mut QuorumFeatures::default(),
            elapsed_ms: 0,
            next_offset: image.end_offset().0,
            cluster_id: &self.cluster_id,
            authorization: Authorization::ALL,
            client: None,
            is_direct: false,
            is_trial: true,
            throttle_time_ms: 0,
        });
        (outcome, builder)
    }

    /// Builds an error response of the right shape by running the handler and failing every item.
    pub(super) fn reject(&self, request: &AnyRequest, code: ErrorCode, why: &str) -> AnyResponse {
        let (mut response, _) = self.try_out(|context| (request.decide)(context).response);
        response.reject(&ApiError::new(code, why));
        response
    }

    /// Validates one resource of an AlterConfigs request against this node's static configuration, and returns the
    /// configuration that this node would have afterwards.
    pub fn try_alter_configs(
        &self,
        resource: &alter_configs_request::AlterConfigsResource,
    ) -> Result<BrokerConfig, ApiError> {
        let request = AlterConfigsRequest { resources: vec![resource.clone()], ..Default::default() };
        self.config_after(|context| {
            let result = configs::alter(context, &request).response.responses.pop()?;
            Some((result.error_code, result.error_message))
        })
    }

    /// Like [`Controller::try_alter_configs`], for IncrementalAlterConfigs.
    pub fn try_incremental_alter_configs(
        &self,
        resource: &incremental_alter_configs_request::AlterConfigsResource,
    ) -> Result<BrokerConfig, ApiError> {
        let request =
            IncrementalAlterConfigsRequest { resources: vec![resource.clone()], ..Default::default() };
        self.config_after(|context| {
            let result = configs::alter_incrementally(context, &request).response.responses.pop()?;
            Some((result.error_code, result.error_message))
        })
    }

    /// `alter` returns the resource's error code and message.
    fn config_after(
        &self,
        alter: impl FnOnce(&mut Context<'_>) -> Option<(i16, Option<Str>)>,
    ) -> Result<BrokerConfig, ApiError> {
        let (result, builder) = self.try_out(alter);
        match result.filter(|(code, _)| *code != ErrorCode::None.code()) {
            Some((code, message)) => {
                Err(ApiError::new(ErrorCode::from_wire(code), message.as_deref().unwrap_or_default()))
            }
            None => Ok(builder.image().broker_config(&self.config, self.node_id)),
        }
    }
}
