//! The schema registry client, and encoding and decoding of records with registered schemas.

mod client;
mod cluster;
mod decoder;
mod encoder;
mod fetch;

pub use client::{Registry, RegistryArgs, RegistryError, percent_encode};
pub use cluster::RegistryConnection;
pub use decoder::{Decoded, Decoder, DecodingArgs, Undecodable, may_have_schema};
pub use encoder::{Encoder, EncodingOptions};
pub use klamm_schemas::FieldTypes;
