//! Delegation tokens (KIP-48): an id, and its HMAC under a key that all nodes share. A client authenticates as the
//! token's owner with SCRAM, using the id as the user name and the base64 HMAC as the password.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;

use crate::scram::{Credential, Hash, ITERATIONS};

/// The key that tokens are signed with (`delegation.token.secret.key`).
#[derive(Clone)]
pub struct TokenKey(hmac::Key);

const SALT_BYTES: usize = 16;

impl TokenKey {
    pub fn new(text: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, text.as_bytes()))
    }

    /// The HMAC of a token.
    pub fn sign(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// Verifies a token's HMAC in constant time.
    pub fn has_signed(&self, token_id: &str, hmac: &[u8]) -> bool {
        hmac::verify(&self.0, token_id.as_bytes(), hmac).is_ok()
    }

    /// The SCRAM credential of a token. It takes milliseconds to compute.
    pub fn credential(&self, hash: Hash, token_id: &str) -> Credential {
        let password = STANDARD.encode(self.sign(token_id));
        Credential::new(hash, &password, &self.mock_credential(hash, token_id).salt, *ITERATIONS.start())
    }

    /// The credential for an unknown token: it yields the same challenge, but no HMAC matches it.
    pub fn mock_credential(&self, hash: Hash, token_id: &str) -> Credential {
        let like = Credential {
            salt: vec![0; SALT_BYTES],
            stored_key: Vec::new(),
            server_key: self.sign("of nobody"),
            iterations: *ITERATIONS.start(),
        };
        Credential::mock(hash, token_id, Some(&like))
    }
}

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Secret;
    use crate::scram::{Client, ClientFirst, Server};

    #[test]
    fn a_token_is_signed_as_kafka_signs_it() {
        let key = TokenKey::new("sesame");
        let hmac = key.sign("dXTLsCNpRBCBFQ9UVYlw0A");
        // The expected value comes from Python's hmac.
        let expected =
            "jL99h3IXgAjRJR4Zn8joXc7xndrP2gBZ2L8BNAlwHWq2MXRfJQFCSfY/aIdeOsu+IY7UG6XoBvOOpF8CTh5GLA==";
        assert_eq!(STANDARD.encode(&hmac), expected);
        assert!(key.has_signed("dXTLsCNpRBCBFQ9UVYlw0A", &hmac));
        for (id, hmac) in [("another", &hmac[..]), ("dXTLsCNpRBCBFQ9UVYlw0A", &hmac[1..])] {
            assert!(!key.has_signed(id, hmac));
        }
        assert!(!TokenKey::new("Sesame").has_signed("dXTLsCNpRBCBFQ9UVYlw0A", &hmac));
        assert!(!format!("{key:?}").contains("sesame"));
    }

    #[test]
    fn a_token_authenticates_and_a_missing_one_gets_the_same_challenge() {
        let key = TokenKey::new("sesame");
        for hash in Hash::ALL {
            let log_in = |credential: Credential, is_known| {
                let password = Secret::new(STANDARD.encode(key.sign("id")));
                let (mut client, first) = Client::begin(hash, "id", password, true, "client");
                let first = ClientFirst::read(&first).unwrap();
                let (server, question) = Server::challenge(hash, first, credential, is_known, "server");
                let proof = client.evaluate_challenge(&question).unwrap().unwrap();
                (question, server.check(&proof).and_then(|signature| client.evaluate_challenge(&signature)))
            };
            let (question, outcome) = log_in(key.credential(hash, "id"), true);
            assert_eq!(outcome, Ok(None));
            let (same, outcome) = log_in(key.mock_credential(hash, "id"), false);
            assert_eq!(question, same);
            assert!(outcome.is_err());
        }
    }
}
