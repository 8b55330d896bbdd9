//! The schema registry's client, and records that are encoded and decoded by their schemas.

mod client;
mod records;

pub use client::{Registry, RegistryArgs, RegistryError, percent_encode};
pub use records::{Decoded, Decoder, Encoder};
