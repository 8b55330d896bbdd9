//! Authentication (SASL, tokens, certificates), authorization (ACLs) and client quotas. No I/O and no metadata access.
//!
//! Each SASL mechanism is a pair of pure state machines: bytes in, bytes out, with nonces, users and the time as
//! arguments. They guarantee that:
//! - secrets are compared in constant time and never appear in a message, error or debug output;
//! - an unknown user gets the same challenges, at the same cost, as a known one.

pub mod authorization;
pub mod certificate;
pub mod client;
pub mod jaas;
pub mod jwks;
pub mod jwt;
pub mod mapping;
pub mod mechanism;
pub mod oauthbearer;
pub mod plain;
pub mod principal;
pub mod quotas;
pub mod scram;
pub mod secret;
pub mod tokens;

pub use mechanism::Mechanism;
pub use principal::Principal;
pub use secret::Secret;
use thiserror::Error;
pub use tokens::TokenKey;

/// Why authentication failed. The text is for the local log; the peer gets less detail.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct AuthenticationError(pub String);

impl AuthenticationError {
    /// `why` must not contain a secret.
    pub fn new(why: impl Into<String>) -> Self {
        Self(why.into())
    }
}
