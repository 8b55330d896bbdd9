//! The audit log: a line for each decision, as Kafka's `kafka.authorizer.logger` writes it. What was denied stands in it
//! from level `info` on, what was allowed from `debug` on.
//!
//! `KLAMM_LOG=klamm::audit=debug` shows both. A process may keep a [`Journal`] besides.

use std::sync::OnceLock;

use klamm_protocol::ApiKey;
use klamm_security::rights::acl::{Operation, ResourceType};
use klamm_security::rights::{Asker, Rule};
use tracing::{Level, event};

/// Where lines go.
const LOG_TARGET: &str = "klamm::audit";

/// Where the decisions of this process are kept besides its log.
pub trait Journal: Send + Sync + 'static {
    /// Takes one decision. The request waits meanwhile.
    fn note(&self, rule: &Rule<'_>, wish: &Wish<'_>);
}

static SINK: OnceLock<Box<dyn Journal>> = OnceLock::new();

/// Has `sink` hear of what is decided from now on: each request that was denied, and each right that was allowed. A
/// second one hears nothing.
pub fn keep(sink: Box<dyn Journal>) {
    // As with the log itself, the first one stays.
    let _ = SINK.set(sink);
}

/// What was asked, and by whom.
#[derive(Debug)]
pub struct Wish<'a> {
    pub asker: &'a Asker,
    pub api: ApiKey,
    pub operation: Operation,
    pub resource: (ResourceType, &'a str),
    /// How often the request names the resource.
    pub references: usize,
}

/// How much a decision matters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The request asked for it: without the right it is refused.
    Enforce,
    /// Without the right something is left out, or another right is looked for.
    Filter,
    /// The request asks about rights. Nothing follows.
    Describe,
}

/// Logs one decision.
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
