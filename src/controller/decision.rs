//! What every decision is made of: what is asked about ([`Context`]), what is refused ([`Rejection`]), and what
//! comes out ([`Decision`]): records that must be in the log before the answer is true.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_config::{BrokerConfig, ConfigError};
use klamm_metadata::authorization::{AuthorizationError, authorizer_of};
use klamm_metadata::{ApplyError, Authorization, Image, ImageBuilder, MetadataRecord};
use klamm_protocol::{ErrorCode, Request, Str};
use klamm_security::authorization::Operation;
use klamm_types::Uuid;

use super::envelope::Client;
use super::mutations::MutationQuotas;
use super::sessions::BrokerSessions;

/// A request, or one item of it, that is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rejection {
    /// Kafka's code.
    pub code: ErrorCode,
    pub message: String,
}

impl Rejection {
    /// `code` with a message.
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The two fields of an answer.
    pub(super) fn fields(&self) -> (i16, Option<Str>) {
        (self.code.code(), Some(self.message.as_str().into()))
    }
}

impl From<ConfigError> for Rejection {
    fn from(error: ConfigError) -> Self {
        Self::new(ErrorCode::InvalidConfig, error.to_string())
    }
}

impl From<ApplyError> for Rejection {
    fn from(error: ApplyError) -> Self {
        Self::new(ErrorCode::UnknownServerError, error.to_string())
    }
}

impl From<AuthorizationError> for Rejection {
    fn from(denied: AuthorizationError) -> Self {
        let message = denied.to_string();
        Self::new(denied.into(), message)
    }
}

/// What whoever asks for a decision needs.
#[derive(Clone, Copy, Debug)]
pub(super) enum RequiredAcl {
    /// This right to the cluster: without it nothing is decided.
    Cluster(Operation),
    /// Rights to what the request names. The decision asks [`Context::authorization`] for each.
    PerResource,
}

/// `decide` for whoever asks: by their rights, with the entries as they will be, and within their quota.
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

/// What a decision may look at and build on.
pub(super) struct Context<'a> {
    /// The image as it will be once everything decided so far is in the log.
    pub builder: &'a mut ImageBuilder,
    /// This broker's configuration, dynamic values included.
    pub config: &'a BrokerConfig,
    /// The configuration it was started with.
    pub static_config: &'a BrokerConfig,
    pub node_id: i32,
    /// Draws an id that nobody has had.
    pub generate_id: &'a mut dyn FnMut() -> Uuid,
    /// Where the search for replicas begins, so that topics spread.
    pub next_start: &'a mut usize,
    /// Which brokers were heard of, and when.
    pub sessions: &'a mut BrokerSessions,
    /// What clients have left of their quotas.
    pub mutations: &'a mut MutationQuotas,
    /// Milliseconds of the clock that never goes back.
    pub elapsed_ms: i64,
    /// The offset that the first record of the decision gets.
    pub next_offset: i64,
    /// The cluster's id.
    pub cluster_id: &'a str,
    /// What whoever asks may do; all, where it is this node.
    pub authorization: Authorization,
    /// Who asks; nobody, where it is this node.
    pub client: Option<Arc<Client>>,
    /// For how long the client is over its quota.
    pub throttle_time_ms: i32,
}

impl Context<'_> {
    pub(super) fn image(&self) -> &Image {
        self.builder.image()
    }

    /// Builds on these records from now on.
    pub(super) fn apply(&mut self, records: &[MetadataRecord]) -> Result<(), Rejection> {
        records.iter().try_for_each(|record| self.builder.apply(record.clone())).map_err(Rejection::from)
    }
}

/// What was decided: all of `records`, in one piece, make `response` true.
pub(super) struct Decision<A> {
    pub records: Vec<MetadataRecord>,
    pub response: A,
}

/// An answer that can be turned into a refusal of everything in it, for when its records cannot be written.
pub(super) trait DecisionResponse: Any + Send {
    /// Refuses every item that was not refused already.
    fn reject(&mut self, rejection: &Rejection);

    /// The error codes in it that may say that somebody else is the controller.
    fn codes(&self) -> Vec<i16> {
        Vec::new()
    }
}

/// The most bytes of settings in one request: its records stand in one batch.
pub(super) const SETTINGS_BYTES_MAX: usize = 4 << 20;

/// The longest text that a record carries.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// A value or name that a record can carry.
pub(super) fn check_text(what: &str, text: &str) -> Result<(), Rejection> {
    if text.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    let message = format!("{what} is {} bytes long; the limit is {TEXT_BYTES_MAX}.", text.len());
    Err(Rejection::new(ErrorCode::InvalidRequest, message))
}

/// The names that stand in a request more than once.
pub(super) fn repeated<'a>(names: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(*name)).collect()
}
