//! The schema registry's client, and records that are encoded and decoded by their schemas.

mod ask;
mod records;

pub use ask::{Refused, Registry, RegistryArgs, coded};
pub use records::{Decoded, Decoder, Encoder};
