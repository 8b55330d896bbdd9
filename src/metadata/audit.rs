//! The audit log: one line per authorization decision, in the format of Kafka's `kafka.authorizer.logger`. Denials are
//! logged at `info`, grants at `debug`.
//!
//! `KLAMM_LOG=klamm::audit=debug` shows both. A process may also install an [`AuditSink`].

use std::sync::OnceLock;

use klamm_protocol::ApiKey;
use klamm_security::rights::acl::{Operation, ResourceType};
use klamm_security::rights::{Asker, Rule};
use tracing::{Level, event};

const LOG_TARGET: &str = "klamm::audit";

/// A destination for decisions in addition to the log.
pub trait Journal: Send + Sync + 'static {
    /// The request is blocked during this call.
    fn note(&self, rule: &Rule<'_>, wish: &Wish<'_>);
}

static SINK: OnceLock<Box<dyn Journal>> = OnceLock::new();

/// Installs the sink for all later decisions: every denied request, and every granted operation. Only the first call
/// has an effect.
pub fn keep(sink: Box<dyn Journal>) {
    let _ = SINK.set(sink);
}

/// An operation to authorize, and its requester.
#[derive(Debug)]
pub struct Wish<'a> {
    pub asker: &'a Asker,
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

pub(super) fn log(rule: &Rule<'_>, wish: &Wish<'_>, purpose: Purpose) {
    macro_rules! at {
        ($level:expr) => {
            event!(target: LOG_TARGET, $level, "{}", log_line(rule, wish))
        };
    }
    match (rule.allows(), purpose) {
        (false, Purpose::Enforce) => at!(Level::INFO),
        (true, Purpose::Enforce | Purpose::Filter) => at!(Level::DEBUG),
        _ => return at!(Level::TRACE),
    }
    if let Some(sink) = SINK.get() {
        sink.note(rule, wish);
    }
}

fn log_line(rule: &Rule<'_>, wish: &Wish<'_>) -> String {
    let Wish { asker, api, operation, resource: (resource_type, name), references } = wish;
    let decided = if rule.allows() { "Allowed" } else { "Denied" };
    format!(
        "Principal = {} is {decided} operation = {operation} from host = {} on resource = {}:LITERAL:{name} for \
         request = {} with resourceRefCount = {references} based on rule {rule}",
        asker.principal,
        asker.host,
        resource_type.title(),
        api.name(),
    )
}
