//! The client side of SASL authentication, for any mechanism.

use crate::oauthbearer::{Bearer, ERROR_ACK};
use crate::scram::{self, Hash};
use crate::{AuthenticationError, Mechanism, Secret, plain};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientCredentials {
    /// The password is sent in clear text.
    Plain(plain::Credentials),
    Scram {
        hash: Hash,
        user: String,
        password: Secret,
        /// The user and password are the id and HMAC of a delegation token.
        by_token: bool,
    },
    Bearer {
        token: Secret,
        /// SASL extensions, sent as `KEY=VALUE`.
        extensions: Vec<(String, String)>,
    },
}

/// The client's state during authentication.
#[derive(Debug)]
pub enum Exchange {
    /// The initial response was the whole exchange.
    Sent,
    Scram(Box<scram::Client>),
    /// As [`Exchange::Sent`], but the server may send an error challenge.
    Bearer,
    Failed(AuthenticationError),
}

impl ClientCredentials {
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain(_) => Mechanism::Plain,
            Self::Scram { hash, .. } => Mechanism::Scram(*hash),
            Self::Bearer { .. } => Mechanism::OAuthBearer,
        }
    }

    /// Starts authentication and returns the initial response. `nonce` must be unique.
    pub fn begin(&self, nonce: &str) -> (Exchange, Vec<u8>) {
        match self {
            Self::Plain(login) => (Exchange::Sent, login.message()),
            Self::Scram { hash, user, password, by_token } => {
                let (client, first) = scram::Client::begin(*hash, user, password.clone(), *by_token, nonce);
                (Exchange::Scram(Box::new(client)), first)
            }
            Self::Bearer { token, extensions } => (Exchange::Bearer, Bearer::message(token, extensions)),
        }
    }
}

impl Exchange {
    /// The response to a server challenge; `None` once authentication is complete. Fails if the server rejects the
    /// client or cannot prove its own identity.
    pub fn evaluate_challenge(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        match self {
            Self::Sent | Self::Bearer if message.is_empty() => Ok(None),
            Self::Sent => Err(AuthenticationError::new("the server sent an unexpected SASL challenge")),
            Self::Scram(client) => client.evaluate_challenge(message),
            Self::Bearer => {
                let why = String::from_utf8_lossy(message);
                *self =
                    Self::Failed(AuthenticationError::new(format!("the server rejected the token: {why}")));
                Ok(Some(ERROR_ACK.to_vec()))
            }
            Self::Failed(error) => Err(error.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_bearer_acknowledges_the_error_and_reports_it() {
        let proof = ClientCredentials::Bearer { token: Secret::new("t"), extensions: Vec::new() };
        let (mut exchange, _) = proof.begin("n");
        assert_eq!(
            exchange.evaluate_challenge(crate::oauthbearer::INVALID_TOKEN),
            Ok(Some(b"\x01".to_vec()))
        );
        assert!(exchange.evaluate_challenge(b"").unwrap_err().0.contains("invalid_token"));
        let (mut exchange, _) = proof.begin("n");
        assert_eq!(exchange.evaluate_challenge(b""), Ok(None));
    }
}
