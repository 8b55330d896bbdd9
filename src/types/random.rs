//! Randomness of the operating system: the one place that draws ids, seeds and secrets.
//!
//! Where the system has none, the process ends: Rust's own hash maps need it as well, so none gets this far.

use crate::Uuid;

/// `N` random bytes.
#[must_use]
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    assert!(getrandom::fill(&mut bytes).is_ok(), "cannot get random bytes from the operating system");
    bytes
}

/// A word that nobody can guess, in hexadecimal digits: the nonce of a SCRAM login, which a comma would end.
#[must_use]
pub fn nonce() -> String {
    bytes::<16>().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// What a generator of pseudo-random numbers begins with.
#[must_use]
pub fn seed() -> u64 {
    u64::from_ne_bytes(bytes())
}

/// A new id by Kafka's rules: not a reserved one, and none whose text would be taken for an option.
#[must_use]
pub fn id() -> Uuid {
    loop {
        let id = Uuid::from_random_bytes(bytes());
        if !id.is_reserved() && !id.to_string().starts_with('-') {
            return id;
        }
    }
}
