//! SCRAM (RFC 5802, RFC 7677): the server stores keys derived from the password, never the password.
//!
//! ```text
//! C: n,,n=anna,r=CLIENTS                       user name and nonce
//! S: r=CLIENTSSERVERS,s=SALT,i=4096            salt and iteration count
//! C: c=biws,r=CLIENTSSERVERS,p=PROOF           proves that the client knows the password
//! S: v=SIGNATURE                               proves that the server knows the credential
//! ```
//! With the extension `tokenauth=true`, the user name is a delegation token's id and the password its HMAC.

mod client;
mod credential;
mod message;
mod server;

use std::ops::RangeInclusive;

pub use client::Client;
pub use credential::{Credential, salted_password};
use ring::{digest, hmac, pbkdf2};
pub use server::{ClientFirst, Server};

/// Kafka's limits for the iteration count: fewer protect too little, more cost the client too much.
pub const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Kafka's mechanism id in records and requests.
    pub fn id(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    pub fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.id() == id)
    }

    fn of(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    fn hmac(self, key: &[u8], bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), bytes).as_ref().to_vec()
    }

    fn pbkdf2(self) -> (pbkdf2::Algorithm, usize) {
        match self {
            Self::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            Self::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        }
    }
}

/// The proof is the client key XOR the client signature.
fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}

#[cfg(test)]
mod tests;
