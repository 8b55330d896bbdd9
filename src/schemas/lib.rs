//! Schemas of records, in Avro, JSON Schema and Protobuf: what they say, which changes are compatible, and how records are read
//! and written by them; and the registry that keeps them ([`registry`]). All of it decides and touches nothing.
//!
//! No schema and no record may overflow a stack, or cost time or memory out of proportion to its size. Each walk has a limit on its
//! depth, and one that types can lead to the same place many times has a budget. Reading and comparing schemas needs
//! [`STACK_BYTES`].

pub mod avro;
mod budget;
pub mod difference;
pub mod json;
pub mod parsed;
mod percent;
pub mod prefix;
pub mod protobuf;
pub mod registry;
#[cfg(test)]
mod verdicts;

pub use parsed::{Parsed, Referenced};
use serde_json::{Map, Value};
use thiserror::Error;

/// The stack that the deepest schemas within the limits need, in a build without optimisation too.
pub const STACK_BYTES: usize = 128 << 20;
/// A schema may need so many others.
pub const REFERENCES_MAX: usize = 1_000;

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

    /// The word of the registry's API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// The kind that a word of the API means, in any case.
    #[must_use]
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name))
    }
}

/// Messages quote the input, which may be megabytes.
const MESSAGE_CHARACTERS_MAX: usize = 2_000;

/// A text that is no schema.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{what}{}", if .path.is_empty() { String::new() } else { format!(" (at {})", .path) })]
pub struct Invalid {
    /// The place in the text, as a path of JSON; empty for the whole.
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
}

/// Bytes that are no record of a schema.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct Unreadable(pub String);

/// A value that does not fit a schema.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{}{why}", if .place.is_empty() { String::new() } else { format!("{}: ", .place) })]
pub struct Unwritable {
    /// The field, as jq names it; empty for the whole.
    pub place: String,
    pub why: String,
}

impl Unwritable {
    pub(crate) fn new(place: String, why: String) -> Self {
        Self { place, why }
    }
}

/// Reads JSON; a byte-order mark before it does no harm.
pub(crate) fn parse_json(text: &str) -> Result<Value, Invalid> {
    serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(|error| Invalid::new("", format!("the schema is no JSON: {error}")))
}

/// The value with the keys of all objects sorted.
pub(crate) fn sorted(value: &Value) -> Value {
    match value {
        Value::Object(object) => {
            let mut all: Vec<_> = object.iter().collect();
            all.sort_by_key(|(key, _)| key.as_str());
            all.into_iter().map(|(key, value)| (key.clone(), sorted(value))).collect::<Map<_, _>>().into()
        }
        Value::Array(all) => all.iter().map(sorted).collect(),
        other => other.clone(),
    }
}

/// How many values `value` consists of; a long string counts as several.
pub(crate) fn size(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text.len() / 16,
        Value::Array(all) => all.iter().map(size).sum(),
        Value::Object(all) => all.values().map(size).sum(),
        _ => 0,
    }
}

/// The value as a message shows it. Only its beginning is printed, since a failed branch of a union may be tried often.
pub(crate) fn shortened(value: &Value) -> String {
    const SHOWN: usize = 60;
    let mut buffer = [0; (SHOWN + 2) * size_of::<char>()];
    let mut rest = &mut buffer[..];
    let _ = serde_json::to_writer(&mut rest, value);
    let left = rest.len();
    beginning(&String::from_utf8_lossy(&buffer[..buffer.len() - left]), SHOWN)
}

/// At most so many characters of `text`.
pub(crate) fn beginning(text: &str, characters_max: usize) -> String {
    match text.char_indices().nth(characters_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
