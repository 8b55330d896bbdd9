//! Encoding and decoding of records with schemas: those of a registry, of a log directory, or of the user's files.

mod client;
mod cluster;
mod decoded;
mod decoder;
mod decoding_args;
mod directory;
mod encoder;
mod fetch;
mod file_decoder;
mod files;
mod formats;
mod from_file;
mod payload;
mod prefixes;
mod queries;
mod side;
mod source;
mod topic_decoders;
mod type_names;
mod undecodable;

use anyhow::Context as _;
pub use client::{Registry, RegistryArgs, RegistryError, percent_encode};
pub use cluster::RegistryConnection;
pub use decoded::{Decoded, DecodedBy};
pub use decoder::Decoder;
pub use decoding_args::{DecodingArgs, SchemaFiles, SoughtKey};
pub use directory::log_directory_of;
pub use encoder::{Encoder, EncodingOptions};
pub use files::{SchemaFile, has_source_extension, is_number};
pub use formats::Formats;
pub use klamm_schemas::FieldTypes;
use klamm_schemas::STACK_BYTES;
pub use klamm_schemas::number::Number;
pub use queries::Queries;
pub use side::{Side, may_have_schema};
pub use topic_decoders::{DecoderOptions, PrintedBy, TopicDecoders};
pub use undecodable::{Cause, Undecodable};

/// Runs `work` on a thread whose stack is large enough for deeply nested schemas.
fn on_deep_stack<T: Send>(work: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name("schemas".to_owned()).stack_size(STACK_BYTES);
        builder.spawn_scoped(scope, work)?.join().ok().context("the schema cannot be processed")
    })
}
