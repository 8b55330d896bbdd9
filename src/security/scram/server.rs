//! The server's side of SCRAM.

use super::message::{attributes, decode, encode, malformed, text, unescape};
use super::{Credential, Hash, xor};
use crate::AuthenticationError;
use crate::secret::constant_time_eq;

/// A client's first message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientFirst {
    /// The user name; with [`ClientFirst::by_token`], the id of a delegation token.
    pub user: String,
    pub by_token: bool,
    /// The GS2 header: channel binding flag and authorization id.
    header: String,
    bare: String,
    nonce: String,
}

impl ClientFirst {
    /// Rejects channel binding, and an authorization id other than the user name.
    pub fn read(message: &[u8]) -> Result<Self, AuthenticationError> {
        let mut parts = text(message)?.splitn(3, ',');
        let (Some(binding), Some(authzid), Some(bare)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(malformed());
        };
        if !matches!(binding, "n" | "y") {
            return Err(AuthenticationError::new(
                "the client requires SCRAM channel binding, which Kafka does not support",
            ));
        }
        let attributes = attributes(bare)?;
        let [("n", user), ("r", nonce), extensions @ ..] = &attributes[..] else { return Err(malformed()) };
        let user = unescape(user)?;
        if nonce.is_empty() {
            return Err(malformed());
        }
        if !authzid.is_empty() {
            let requested = unescape(authzid.strip_prefix("a=").ok_or_else(malformed)?)?;
            if requested != user {
                return Err(AuthenticationError::new(format!(
                    "authorization id {requested:?} differs from user name {user:?}"
                )));
            }
        }
        let by_token = extensions
            .iter()
            .any(|(key, value)| key.eq_ignore_ascii_case("tokenauth") && value.eq_ignore_ascii_case("true"));
        let header = format!("{binding},{authzid},");
        Ok(Self { user, by_token, header, bare: bare.to_owned(), nonce: (*nonce).to_owned() })
    }
}

/// The server's state while it waits for the client's proof.
#[derive(Debug)]
pub struct Server {
    hash: Hash,
    credential: Credential,
    /// The user or token exists.
    is_known: bool,
    /// The client's nonce followed by the server's.
    nonce: String,
    client_nonce: String,
    header: String,
    /// The AuthMessage that both sides sign, as far as it is known.
    auth_message: String,
}

impl Server {
    /// Builds the server-first message. For an unknown user, `credential` is a [`Credential::mock`] and `is_known` is
    /// false. `nonce` must be unique.
    pub fn challenge(
        hash: Hash,
        first: ClientFirst,
        credential: Credential,
        is_known: bool,
        nonce: &str,
    ) -> (Self, Vec<u8>) {
        let nonce = format!("{}{nonce}", first.nonce);
        let challenge = format!("r={nonce},s={},i={}", encode(&credential.salt), credential.iterations);
        let auth_message = format!("{},{challenge}", first.bare);
        let client_nonce = first.nonce;
        let header = first.header;
        (
            Self { hash, credential, is_known, nonce, client_nonce, header, auth_message },
            challenge.into_bytes(),
        )
    }

    /// Verifies the client's proof and returns the server-final message.
    pub fn check(self, message: &[u8]) -> Result<Vec<u8>, AuthenticationError> {
        let (without_proof, proof) = text(message)?.rsplit_once(",p=").ok_or_else(malformed)?;
        let [("c", header), ("r", nonce), ..] = attributes(without_proof)?[..] else {
            return Err(malformed());
        };
        if decode(header)? != self.header.as_bytes() {
            return Err(AuthenticationError::new(
                "the GS2 header in the client's final SCRAM message differs from its first",
            ));
        }
        // librdkafka before 2.6.1 sends the client nonce twice.
        let once = nonce.strip_prefix(&self.client_nonce).filter(|rest| rest.starts_with(&self.client_nonce));
        if !constant_time_eq(once.unwrap_or(nonce).as_bytes(), self.nonce.as_bytes()) {
            return Err(AuthenticationError::new(
                "the nonce in the client's final SCRAM message does not match",
            ));
        }
        let auth_message = format!("{},{without_proof}", self.auth_message);
        let signature = self.hash.hmac(&self.credential.stored_key, auth_message.as_bytes());
        let client_key = xor(&decode(proof)?, &signature);
        let is_proved = constant_time_eq(&self.hash.of(&client_key), &self.credential.stored_key);
        match (self.is_known, is_proved) {
            (true, true) => {
                let signature = self.hash.hmac(&self.credential.server_key, auth_message.as_bytes());
                Ok(format!("v={}", encode(&signature)).into_bytes())
            }
            (true, false) => Err(AuthenticationError::new("invalid password")),
            (false, _) => Err(AuthenticationError::new("unknown user")),
        }
    }
}
