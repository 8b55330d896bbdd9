//! The only source of random ids, seeds and secrets, backed by the operating system.
//!
//! If the system provides no randomness, the process panics. Rust's hash maps need it too, so it would have failed
//! earlier.

use crate::Uuid;

pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    assert!(getrandom::fill(&mut bytes).is_ok(), "cannot get random bytes from the operating system");
    bytes
}

/// A SCRAM nonce. It is hexadecimal, because a comma would end it.
pub fn nonce() -> String {
    bytes::<16>().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A seed for a pseudo-random generator.
pub fn seed() -> u64 {
    u64::from_ne_bytes(bytes())
}

/// A new id by Kafka's rules: never a reserved one, and never starting with `-`, which would look like a command-line
/// option.
pub fn id() -> Uuid {
    loop {
        let id = Uuid::from_random_bytes(bytes());
        if !id.is_reserved() && !id.to_string().starts_with('-') {
            return id;
        }
    }
}
