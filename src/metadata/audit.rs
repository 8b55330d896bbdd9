//! The audit log: one line per authorization decision, in the format of Kafka's `kafka.authorizer.logger`. Denials are
//! logged at `info`, grants at `debug`.
//!
//! `KLAMM_LOG=klamm::audit=debug` shows both. A process may also install an [`AuditSink`].

use std::sync::OnceLock;

use klamm_protocol::ApiKey;
use klamm_security::authorization::acl::{Operation, ResourceType};
use klamm_security::authorization::{Requester, Rule};
use tracing::{Level, event};

const LOG_TARGET: &str = "klamm::audit";

/// A destination for decisions in addition to the log.
pub trait AuditSink: Send + Sync + 'static {
    /// The request is blocked during this call.
    fn record(&self, rule: &Rule<'_>, action: &Action<'_>);
}

static SINK: OnceLock<Box<dyn AuditSink>> = OnceLock::new();

/// Installs the sink for all later decisions: every denied request, and every granted operation. Only the first call
/// has an effect.
pub fn set_sink(sink: Box<dyn AuditSink>) {
    let _ = SINK.set(sink);
}

/// An operation to authorize, and its requester.
#[derive(Debug)]
pub struct Action<'a> {
    pub requester: &'a Requester,
    pub api: ApiKey,
    pub operation: Operation,
    pub resource: (ResourceType, &'a str),
    /// How often the request names the resource.
    pub references: usize,
}

/// Why an authorization is checked, which determines its log level.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A denial fails the request.
    Enforce,
    /// A denial omits something from the response, or another permission is tried.
    Filter,
    /// The request only lists the authorized operations.
    Describe,
}

pub(super) fn log(rule: &Rule<'_>, action: &Action<'_>, purpose: Purpose) {
    macro_rules! at {
        ($level:expr) => {
            event!(target: LOG_TARGET, $level, "{}", log_line(rule, action))
        };
    }
    match (rule.allows(), purpose) {
        (false, Purpose::Enforce) => at!(Level::INFO),
        (true, Purpose::Enforce | Purpose::Filter) => at!(Level::DEBUG),
        _ => return at!(Level::TRACE),
    }
    if let Some(sink) = SINK.get() {
        sink.record(rule, action);
    }
}

fn log_line(rule: &Rule<'_>, action: &Action<'_>) -> String {
    let Action { requester, api, operation, resource: (resource_type, name), references } = action;
    let decided = if rule.allows() { "Allowed" } else { "Denied" };
    format!(
        "Principal = {} is {decided} operation = {operation} from host = {} on resource = {}:LITERAL:{name} for \
         request = {} with resourceRefCount = {references} based on rule {rule}",
        requester.principal,
        requester.host,
        resource_type.title(),
        api.name(),
    )
}
