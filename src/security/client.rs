//! How a client proves who it is, whichever mechanism: what it has, and its side of the exchange.

use crate::oauthbearer::{Bearer, UNDERSTOOD};
use crate::scram::{self, Hash};
use crate::{Mechanism, Refused, Secret, plain};

/// What a client proves itself by.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proof {
    /// Name and password, sent as they are.
    Plain(plain::Login),
    /// Name and password, which is not sent.
    Scram {
        hash: Hash,
        user: String,
        password: Secret,
        /// They are the id and the HMAC of a delegation token.
        by_token: bool,
    },
    Bearer {
        token: Secret,
        /// What is said besides, as `KEY=VALUE`.
        extensions: Vec<(String, String)>,
    },
}

/// A client on its way in.
#[derive(Debug)]
pub enum Exchange {
    /// Everything was said with the first message.
    Sent,
    Scram(Box<scram::Client>),
    /// As [`Exchange::Sent`], but the server may say why it refuses.
    Bearer,
    Refused(Refused),
}

impl Proof {
    /// The mechanism.
    #[must_use]
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Plain(_) => Mechanism::Plain,
            Self::Scram { hash, .. } => Mechanism::Scram(*hash),
            Self::Bearer { .. } => Mechanism::OAuthBearer,
        }
    }

    /// Begins a login with its first message. Nobody else may have been given `nonce`.
    #[must_use]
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
    /// The next message, after what the server has said; `None` where all is said and proved.
    ///
    /// # Errors
    /// The server refuses, or is not who it says it is.
    pub fn answer(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        match self {
            Self::Sent | Self::Bearer if message.is_empty() => Ok(None),
            Self::Sent => Err(Refused::new("the server sent an unexpected SASL challenge")),
            Self::Scram(client) => client.answer(message),
            Self::Bearer => {
                let why = String::from_utf8_lossy(message);
                *self = Self::Refused(Refused::new(format!("the server rejected the token: {why}")));
                Ok(Some(UNDERSTOOD.to_vec()))
            }
            Self::Refused(refused) => Err(refused.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_bearer_acknowledges_the_error_and_reports_it() {
        let proof = Proof::Bearer { token: Secret::new("t"), extensions: Vec::new() };
        let (mut exchange, _) = proof.begin("n");
        assert_eq!(exchange.answer(crate::oauthbearer::INVALID_TOKEN), Ok(Some(b"\x01".to_vec())));
        assert!(exchange.answer(b"").unwrap_err().0.contains("invalid_token"));
        let (mut exchange, _) = proof.begin("n");
        assert_eq!(exchange.answer(b""), Ok(None));
    }
}
