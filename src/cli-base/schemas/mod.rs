//! The schema registry client, and encoding and decoding of records with registered schemas.

mod client;
mod records;

pub use client::{Registry, RegistryArgs, RegistryError, percent_encode};
pub use records::{Decoded, Decoder, Encoder};
