//! SCRAM (RFC 5802, RFC 7677): the server stores what a password proves, not the password.
//!
//! ```text
//! C: n,,n=anna,r=CLIENTS                       who, and a nonce
//! S: r=CLIENTSSERVERS,s=SALT,i=4096            how the password is to be salted
//! C: c=biws,r=CLIENTSSERVERS,p=PROOF           that it knows the password
//! S: v=SIGNATURE                               that it knows the credential
//! ```
//! With the extension `tokenauth=true` the name is that of a delegation token, and its HMAC the password.

mod client;
mod credential;
mod message;
mod server;

use std::ops::RangeInclusive;

pub use client::Client;
pub use credential::{Credential, salted_password};
use ring::{digest, hmac, pbkdf2};
pub use server::{ClientFirst, Server};

/// How often a password may be hashed: fewer protect it too little, more cost whoever proves it too much. Kafka's numbers.
pub const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;

/// The hash of a mechanism.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Kafka's number of the mechanism, in records and requests.
    #[must_use]
    pub fn id(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// The hash of this number.
    #[must_use]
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

/// A proof is a key under a signature: either gives the other back.
fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(left, right)| left ^ right).collect()
}

#[cfg(test)]
mod tests;
