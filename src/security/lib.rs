//! Who somebody is, how that is proved, and what they may do. Nothing here knows a socket, a file or the metadata.
//!
//! The mechanisms of SASL are pairs of pure machines: bytes in, bytes out, with nonces, users and the time as
//! arguments. What they promise:
//! - secrets are compared in constant time, and no message, error or debug output has one;
//! - whoever does not exist is asked the same questions, at the same cost, as whoever does.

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
pub mod rights;
pub mod scram;
pub mod secret;
pub mod tokens;

pub use mechanism::Mechanism;
pub use principal::Principal;
pub use secret::Secret;
use thiserror::Error;
pub use tokens::TokenKey;

/// Why somebody is not let in. The text is for the log of the one who refuses; whoever is refused hears less.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct Refused(pub String);

impl Refused {
    /// A refusal for this reason, which must not have a secret in it.
    pub fn new(why: impl Into<String>) -> Self {
        Self(why.into())
    }
}
