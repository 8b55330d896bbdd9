//! The client's side of SCRAM.

use super::credential::{client_key, salted_password, server_key};
use super::message::{attributes, decode, encode, escape, malformed, text};
use super::{Hash, ITERATIONS, xor};
use crate::secret::constant_time_eq;
use crate::{AuthenticationError, Secret};

/// Bounds the CPU time that a server can make the client spend.
const ITERATIONS_MAX: u32 = 1_000_000;

#[derive(Debug)]
pub struct Client {
    hash: Hash,
    password: Secret,
    nonce: String,
    /// The first message without its header.
    bare: String,
    /// The expected server signature, once the client has sent its proof.
    expected: Option<Vec<u8>>,
}

impl Client {
    /// Returns the client and its first message. `nonce` must be unique and contain no comma. With `by_token`, the user
    /// and password are those of a delegation token.
    pub fn begin(hash: Hash, user: &str, password: Secret, by_token: bool, nonce: &str) -> (Self, Vec<u8>) {
        let extension = if by_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={},r={nonce}{extension}", escape(user));
        let first = format!("n,,{bare}").into_bytes();
        (Self { hash, password, nonce: nonce.to_owned(), bare, expected: None }, first)
    }

    /// The response to a server message; `None` once the server signature is verified.
    pub fn evaluate_challenge(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationError> {
        let message = text(message)?;
        match &self.expected {
            None => self.prove(message).map(Some),
            Some(expected) => {
                let signature = match attributes(message)?[..] {
                    [("v", signature), ..] => signature,
                    [("e", why), ..] => {
                        return Err(AuthenticationError::new(format!(
                            "the server rejected the authentication: {why}"
                        )));
                    }
                    _ => return Err(malformed()),
                };
                if constant_time_eq(&decode(signature)?, expected) {
                    return Ok(None);
                }
                Err(AuthenticationError::new(
                    "invalid SCRAM server signature: the server does not know the credential",
                ))
            }
        }
    }

    fn prove(&mut self, challenge: &str) -> Result<Vec<u8>, AuthenticationError> {
        let [("r", nonce), ("s", salt), ("i", iterations), ..] = attributes(challenge)?[..] else {
            return Err(malformed());
        };
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err(AuthenticationError::new(
                "the server's SCRAM nonce does not extend the client's nonce",
            ));
        }
        let iterations: u32 = iterations.parse().map_err(|_| malformed())?;
        if !(*ITERATIONS.start()..=ITERATIONS_MAX).contains(&iterations) {
            return Err(AuthenticationError::new(format!(
                "the server requested an unacceptable SCRAM iteration count: {iterations}"
            )));
        }
        let salted = salted_password(self.hash, self.password.reveal(), &decode(salt)?, iterations);
        let without_proof = format!("c={},r={nonce}", encode(b"n,,"));
        let auth_message = format!("{},{challenge},{without_proof}", self.bare);
        let key = client_key(self.hash, &salted);
        let signature = self.hash.hmac(&self.hash.of(&key), auth_message.as_bytes());
        self.expected = Some(self.hash.hmac(&server_key(self.hash, &salted), auth_message.as_bytes()));
        Ok(format!("{without_proof},p={}", encode(&xor(&key, &signature))).into_bytes())
    }
}
