//! The SCRAM credential that a server stores instead of a password.

use std::fmt;
use std::num::NonZeroU32;

use ring::pbkdf2;

use super::Hash;

/// The same four values as in Kafka's metadata.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    pub salt: Vec<u8>,
    /// The hash of the client key.
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: u32,
}

/// PBKDF2 of the password.
pub fn salted_password(hash: Hash, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
    let (algorithm, len) = hash.pbkdf2();
    let mut salted = vec![0; len];
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

pub(super) fn client_key(hash: Hash, salted_password: &[u8]) -> Vec<u8> {
    hash.hmac(salted_password, b"Client Key")
}

pub(super) fn server_key(hash: Hash, salted_password: &[u8]) -> Vec<u8> {
    hash.hmac(salted_password, b"Server Key")
}

impl Credential {
    pub fn new(hash: Hash, password: &str, salt: &[u8], iterations: u32) -> Self {
        Self::of_salted(hash, &salted_password(hash, password, salt, iterations), salt, iterations)
    }

    /// From the salted password that AlterUserScramCredentials carries.
    pub fn of_salted(hash: Hash, salted_password: &[u8], salt: &[u8], iterations: u32) -> Self {
        Self {
            salt: salt.to_vec(),
            stored_key: hash.of(&client_key(hash, salted_password)),
            server_key: server_key(hash, salted_password),
            iterations,
        }
    }

    /// A mock credential for an unknown user. It resembles `another` user's, is the same each time and on every broker,
    /// and matches no password.
    pub fn mock(hash: Hash, user: &str, another: Option<&Self>) -> Self {
        let (secret, salt_len, iterations) = match another {
            Some(another) => (another.server_key.as_slice(), another.salt.len(), another.iterations),
            None => (&[][..], 16, *super::ITERATIONS.start()),
        };
        let derived = |what: &str| hash.hmac(secret, format!("{what} of {user}").as_bytes());
        Self {
            salt: derived("salt").into_iter().cycle().take(salt_len).collect(),
            stored_key: derived("stored key"),
            server_key: derived("server key"),
            iterations,
        }
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}
