//! The types shared by all request handlers. A handler reads a [`Context`] and returns a [`Decision`]: a response, and
//! the records that must be committed before it is sent. Errors are [`ApiError`]s.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::authorization::authorizer_of;
use klamm_metadata::{Authorization, Image, ImageBuilder, MetadataRecord};
use klamm_protocol::{ApiError, ErrorCode, Request};
use klamm_security::authorization::Operation;
use klamm_security::quotas::Quota;
use klamm_types::Uuid;

use super::envelope::Client;
use super::mutations::{MutationQuotas, is_strict};
use super::sessions::BrokerSessions;

/// The authorization that a request requires.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequiredAcl {
    /// This operation on the cluster resource, checked before the handler runs.
    Cluster(Operation),
    /// Permissions on the resources in the request, which the handler checks with [`Context::authorization`].
    PerResource,
}

/// Wraps `decide` so that it runs with the client's quota and authorization. Uncommitted ACL changes already apply.
pub(super) fn on_behalf_of<R: Request<Response: DecisionResponse>>(
    client: Option<Arc<Client>>,
    needs: RequiredAcl,
    decide: impl Fn(&mut Context<'_>, &R) -> Decision<R::Response> + Clone + Send + Sync + 'static,
) -> impl Fn(&mut Context<'_>, &R) -> Decision<R::Response> + Clone + Send + Sync + 'static {
    move |context, request| {
        context.client.clone_from(&client);
        if let (Some(client), Some(config)) = (&client, &context.config.authorizer) {
            let index = context.image().acls().index();
            context.authorization = Authorization::new(&authorizer_of(config), index, &client.origin);
        }
        if let RequiredAcl::Cluster(operation) = needs
            && let Err(denied) = context.authorization.cluster(operation)
        {
            let mut response = R::Response::default();
            response.reject(&denied.into());
            return Decision { records: Vec::new(), response };
        }
        decide(context, request)
    }
}

/// What UpdateFeatures needs to know about the quorum.
#[derive(Clone, Debug, Default)]
pub(super) struct QuorumFeatures {
    pub voters: Vec<i32>,
    /// A decision raises it to have the quorum upgraded.
    pub kraft_version: i16,
    /// A static voter that has not told the leader that it supports `kraft.version` 1.
    pub unready_voter: Option<i32>,
}

/// What the change of a partition depends on, besides that partition.
#[derive(Clone, Copy)]
pub(super) struct ClusterState<'a> {
    pub(super) image: &'a Image,
    pub(super) config: &'a BrokerConfig,
    /// Whether every voter, as the next controller, would finish an election that waits for the ends of the logs.
    pub(super) voters_compare_logs: bool,
}

/// The state that a handler reads and updates.
pub(super) struct Context<'a> {
    /// The metadata image, including uncommitted decisions.
    pub builder: &'a mut ImageBuilder,
    /// This broker's configuration, dynamic values included.
    pub config: &'a BrokerConfig,
    /// The configuration at startup.
    pub static_config: &'a BrokerConfig,
    pub node_id: i32,
    /// Generates a unique id.
    pub generate_id: &'a mut dyn FnMut() -> Uuid,
    /// The starting position for replica placement, which spreads topics over the brokers.
    pub next_start: &'a mut usize,
    pub sessions: &'a mut BrokerSessions,
    pub mutations: &'a mut MutationQuotas,
    pub quorum: &'a mut QuorumFeatures,
    /// Monotonic time.
    pub elapsed_ms: i64,
    /// The offset of the decision's first record.
    pub next_offset: i64,
    pub cluster_id: &'a str,
    /// The client's permissions; unrestricted for internal requests.
    pub authorization: Authorization,
    /// `None` for internal requests.
    pub client: Option<Arc<Client>>,
    /// The client sent the request to the controller listener, so no broker has checked it.
    pub is_direct: bool,
    /// The node that a client has asked tries the request on its own configuration, before it passes it on.
    pub is_trial: bool,
    /// How long the client is throttled for exceeding its mutation quota.
    pub throttle_time_ms: i32,
}

impl Context<'_> {
    pub(super) fn image(&self) -> &Image {
        self.builder.image()
    }

    pub(super) fn cluster(&self) -> ClusterState<'_> {
        let image = self.image();
        let voters_compare_logs = self.quorum.voters.iter().all(|voter| image.supports_log_ends(*voter));
        ClusterState { image, config: self.config, voters_compare_logs }
    }

    /// Applies records to the image, so that later decisions see them. A topic that the caller still holds is copied whole.
    pub(super) fn apply(&mut self, records: &[MetadataRecord]) -> Result<(), ApiError> {
        self.sessions.leaderless.watch(records, self.elapsed_ms);
        records.iter().try_for_each(|record| self.builder.apply(record.clone())).map_err(ApiError::from)
    }

    /// Charges the client for partitions to be created or deleted. Call it after all other validation.
    pub(super) fn charge(&mut self, partitions: usize) -> Result<(), ApiError> {
        let Some(client) = &self.client else { return Ok(()) };
        self.mutations.follow(self.builder.image());
        let window = self.static_config.quota_windows.controller;
        let excess_ms = self.mutations.charge(client, partitions, window, self.elapsed_ms);
        self.throttle_time_ms = self.throttle_time_ms.max(i32::try_from(excess_ms).unwrap_or(i32::MAX));
        if excess_ms == 0 || !is_strict(client) {
            return Ok(());
        }
        let message = format!(
            "The quota {} is exceeded: try again in {excess_ms} ms.",
            Quota::ControllerMutationRate.name()
        );
        Err(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, message))
    }
}

/// A response, and the records that must be committed atomically before it is sent.
pub(super) struct Decision<A> {
    pub records: Vec<MetadataRecord>,
    pub response: A,
}

/// A response that can be turned into an error if its records cannot be committed.
pub(super) trait DecisionResponse: Any + Send {
    /// Fails every item that has no error yet.
    fn reject(&mut self, rejection: &ApiError);

    /// The error codes that may contain NOT_CONTROLLER.
    fn codes(&self) -> Vec<i16> {
        Vec::new()
    }
}

/// Implements [`DecisionResponse`] for a response that has its error in one of the usual places.
macro_rules! decision_response {
    ($response:ty, code) => {
        impl $crate::decision::DecisionResponse for $response {
            fn reject(&mut self, rejection: &klamm_protocol::ApiError) {
                self.error_code = rejection.code.code();
            }

            fn codes(&self) -> Vec<i16> {
                vec![self.error_code]
            }
        }
    };
    ($response:ty, code and message) => {
        impl $crate::decision::DecisionResponse for $response {
            fn reject(&mut self, rejection: &klamm_protocol::ApiError) {
                (self.error_code, self.error_message) = rejection.fields();
            }

            fn codes(&self) -> Vec<i16> {
                vec![self.error_code]
            }
        }
    };
    ($response:ty, each of $items:ident) => {
        impl $crate::decision::DecisionResponse for $response {
            fn reject(&mut self, rejection: &klamm_protocol::ApiError) {
                for item in self.$items.iter_mut().filter(|item| item.error_code == 0) {
                    (item.error_code, item.error_message) = rejection.fields();
                }
            }

            fn codes(&self) -> Vec<i16> {
                self.$items.iter().map(|item| item.error_code).collect()
            }
        }
    };
}
pub(super) use decision_response;

/// The most bytes of configs in one request, because its records form one batch.
pub(super) const SETTINGS_BYTES_MAX: usize = 4 << 20;

/// The longest string that a record can hold.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// Checks that a name or value fits in a record.
pub(super) fn check_text(what: &str, text: &str) -> Result<(), ApiError> {
    if text.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    let message = format!("{what} is {} bytes long; the limit is {TEXT_BYTES_MAX}.", text.len());
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

/// The names that occur more than once.
pub(super) fn repeated<'a>(names: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}
