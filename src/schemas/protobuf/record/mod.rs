//! Converts Protobuf records to and from JSON. Names are in camel case as in Protobuf's JSON mapping, unset fields are
//! omitted if they track presence, and 64-bit integers stay numbers, so that filters can compare them.
//!
//! What the mapping would lose has a form of its own: [`UNKNOWN`] and [`PACKED`] hold bytes in base64, and a well-known
//! type whose value has no special form is an object like any other message.

mod decode;
mod encode;
mod fields;
mod map;
mod scalar;
mod well_known;
mod wire;

pub use decode::{Decoded, Form, decode, decode_leniently};
pub use encode::encode;
pub(super) use scalar::scalar_bytes;
pub(super) use wire::{Writer, delimited_fields, without_field};

use super::layout::{PACKED, TYPE, UNKNOWN};
use super::symbols::{Id, Symbols};
use super::tree::Type;
use crate::FieldTypes;

/// The maximum nesting of messages, including those in a `google.protobuf.Any`.
const DEPTH_MAX: usize = 128;

/// One message of a schema.
#[derive(Debug, Clone, Copy)]
pub struct Message<'a> {
    pub(super) symbols: &'a Symbols,
    pub(super) id: Id,
}

impl Message<'_> {
    pub fn full_name(self) -> String {
        self.symbols.full_name(self.id)
    }

    /// No other message of its schema has the same one.
    pub fn number(self) -> usize {
        self.id.0
    }

    /// `None` if there is no such field. Null leaves a field unset.
    pub fn field_types(self, name: &str) -> Option<FieldTypes> {
        let layout = self.symbols.layout(self.id);
        let member = &layout.members[*layout.by_name.get(name)?];
        let unset = FieldTypes { null: true, ..FieldTypes::default() };
        let well_known = member.target.and_then(|id| self.symbols.well_known_name(id));
        Some(match (member.kind, well_known) {
            _ if member.is_list() || member.key.is_some() => FieldTypes { nested: true, ..unset },
            (Type::String | Type::Bytes, _) => FieldTypes { string: true, ..FieldTypes::default() },
            (Type::Bool, _) | (_, Some("BoolValue")) => FieldTypes { boolean: true, ..unset },
            (_, Some("StringValue" | "BytesValue")) => FieldTypes { string: true, ..unset },
            (Type::Message | Type::Group, _) => {
                let is_decimal =
                    member.target.is_some_and(|id| well_known::has_scale(self.symbols.layout(id)));
                FieldTypes { nested: true, number: well_known.is_some() || is_decimal, ..unset }
            }
            _ => FieldTypes { number: true, ..unset },
        })
    }
}

impl PartialEq for Message<'_> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.symbols, other.symbols) && self.id == other.id
    }
}

/// What is wrong with a value, and where.
struct ValueError {
    /// The path in jq syntax, from the inside out.
    steps: Vec<String>,
    why: String,
}

impl<T: Into<String>> From<T> for ValueError {
    fn from(why: T) -> Self {
        Self { steps: Vec::new(), why: why.into() }
    }
}

impl ValueError {
    fn too_deep() -> Self {
        format!("messages are nested deeper than the limit of {DEPTH_MAX} levels").into()
    }

    fn in_key(mut self, key: &str) -> Self {
        let is_plain = key.starts_with(|first: char| !first.is_ascii_digit())
            && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let key = crate::beginning(key, 60);
        self.steps.push(if is_plain { format!(".{key}") } else { format!(".{key:?}") });
        self
    }

    fn in_item(mut self, index: usize) -> Self {
        self.steps.push(format!("[{index}]"));
        self
    }

    fn location(&self) -> String {
        crate::beginning(&self.steps.iter().rev().map(String::as_str).collect::<String>(), 500)
    }
}
