//! Who may use the broker, and how much: SASL authentication, TLS certificates, client quotas, connection limits and the
//! audit log. Handlers check ACLs through `Call::authorization`.

pub(crate) mod audit_log;
pub(crate) mod audit_topic;
pub(crate) mod authentication;
pub(crate) mod certificates;
pub(crate) mod client_quotas;
pub mod connection_limits;
