//! Encoding and decoding of records with schemas: those of a registry, of a log directory, or of the user's files.

mod client;
mod cluster;
mod decoded;
mod decoder;
mod decoding_args;
mod directory;
mod encoder;
mod fetch;
mod files;
mod payload;
mod side;

pub use client::{Registry, RegistryArgs, RegistryError, percent_encode};
pub use cluster::RegistryConnection;
pub use decoded::{Decoded, DecodedBy};
pub use decoder::{Cause, Decoder, Undecodable};
pub use decoding_args::{DecodingArgs, SchemaFiles, SoughtKey};
pub use directory::log_directory_of;
pub use encoder::{Encoder, EncodingOptions};
pub use files::{SchemaFile, has_source_extension};
pub use klamm_schemas::FieldTypes;
pub use side::{Side, may_have_schema};
