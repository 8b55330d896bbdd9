//! Record schemas in Avro, JSON Schema and Protobuf: parsing, compatibility, encoding and decoding of records, and the
//! logic of the schema registry ([`registry`]). The crate does no I/O.
//!
//! No schema or record may overflow a stack, or cost time or memory out of proportion to its size. Every traversal has
//! a depth limit, and one that can visit a type many times has a budget. Parsing and comparing schemas needs
//! [`STACK_BYTES`].

pub mod avro;
mod budget;
pub mod difference;
pub mod exact;
mod field_types;
pub mod json;
pub mod number;
pub mod parsed;
pub mod prefix;
pub mod protobuf;
pub mod registry;
#[cfg(test)]
mod verdicts;

pub use field_types::FieldTypes;
pub use parsed::{Parsed, Referenced};
use thiserror::Error;

/// The stack that the deepest schemas within the limits need, even in an unoptimized build.
pub const STACK_BYTES: usize = 128 << 20;
/// The maximum nesting of arrays and objects in the JSON of a schema.
pub const SCHEMA_DEPTH_MAX: usize = 1_000;
/// The maximum nesting of a JSON or Avro record, and of a default.
pub const VALUE_DEPTH_MAX: usize = 300;
/// The maximum number of references of a schema, including transitive ones.
pub const REFERENCES_MAX: usize = 1_000;

/// The room with which the encoding of a record begins. Most need no more.
const ENCODED_BYTES_RESERVED: usize = 512;

/// The language of a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    Avro,
    Json,
    Protobuf,
}

impl Kind {
    /// All of them, in the order in which registries list them.
    pub const ALL: [Self; 3] = [Self::Json, Self::Protobuf, Self::Avro];

    /// The `schemaType` of the registry's API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// Case-insensitive.
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name))
    }
}

/// Messages quote the input, which may be megabytes.
const MESSAGE_CHARACTERS_MAX: usize = 2_000;

/// An invalid schema.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{what}{}", if .path.is_empty() { String::new() } else { format!(" (at {})", .path) })]
pub struct Invalid {
    /// A JSON pointer into the text; empty for the whole.
    pub path: String,
    pub what: String,
}

impl Invalid {
    pub(crate) fn new(path: &str, what: impl Into<String>) -> Self {
        Self {
            path: beginning(path, MESSAGE_CHARACTERS_MAX),
            what: beginning(&what.into(), MESSAGE_CHARACTERS_MAX),
        }
    }

    pub(crate) fn not_json(why: &str) -> Self {
        Self::new("", format!("the schema is not valid JSON: {why}"))
    }
}

/// Bytes that cannot be decoded with a schema.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct Unreadable(pub String);

/// A value that does not match a schema.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{}{why}", if .location.is_empty() { String::new() } else { format!("{}: ", .location) })]
pub struct Unwritable {
    /// The field in jq syntax; empty for the whole value.
    pub location: String,
    pub why: String,
}

impl Unwritable {
    pub(crate) fn new(location: String, why: String) -> Self {
        Self { location, why }
    }
}

/// Truncates `text`, with an ellipsis.
pub(crate) fn beginning(text: &str, characters_max: usize) -> String {
    match text.char_indices().nth(characters_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
