//! The JSON that a record's key and value were decoded to.

use std::fmt;
use std::sync::Arc;

use klamm_query::LineFormat;
use klamm_record::RecordRef;
use klamm_schemas::exact::Json;
use klamm_schemas::prefix::SchemaId;

use super::side::Side;

/// The nesting up to which keys are compared.
const KEY_DEPTH_MAX: usize = 128;

/// A decoded record. A part without a schema is `None`.
#[derive(Default)]
pub struct Decoded {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// The schemas of the key and the value.
    pub schemas: [Option<DecodedBy>; 2],
    /// The full name of the value's Protobuf message or Avro type, for `$type`.
    pub value_type: Option<Arc<str>>,
    /// How the value is read, if its topic's format says that it is a line of text.
    pub lines: Option<Arc<LineFormat>>,
    /// Whether the key does not fit its schema, and is kept as bytes.
    pub has_misfit_key: bool,
    /// Whether it has fields or an `Any` that its schema does not define.
    pub is_incomplete: bool,
    /// The value for conditions: decimals are numbers, and unions name no branch. `None` if that makes no difference.
    pub(crate) compared: Option<Vec<u8>>,
    pub(super) with_decimals: [Option<Vec<u8>>; 2],
    /// For each side, whether it is decoded only to be found or queried, and is printed as it is stored.
    pub(super) stays_stored: [bool; 2],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DecodedBy {
    Id(SchemaId),
    /// The full name of a type in a schema file.
    File(Arc<str>),
}

impl fmt::Display for DecodedBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "schema {id}"),
            Self::File(name) => f.write_str(name),
        }
    }
}

impl Decoded {
    /// Nothing is decoded.
    pub const NONE: &Self = &Self {
        key: None,
        value: None,
        schemas: [None, None],
        value_type: None,
        lines: None,
        has_misfit_key: false,
        is_incomplete: false,
        compared: None,
        with_decimals: [None, None],
        stays_stored: [false; 2],
    };

    #[inline]
    fn part(&self, side: Side) -> Option<&[u8]> {
        if side == Side::Key { self.key.as_deref() } else { self.value.as_deref() }
    }

    /// What is printed in place of the stored bytes.
    #[inline]
    pub(crate) fn printed(&self, side: Side) -> Option<&[u8]> {
        self.part(side).filter(|_| !self.stays_stored[side as usize])
    }

    /// What queries see of a side that is printed as it is stored.
    #[inline]
    pub(crate) fn only_queried(&self, side: Side) -> Option<&[u8]> {
        self.part(side).filter(|_| self.stays_stored[side as usize])
    }

    /// `record` with its decoded parts substituted.
    #[inline]
    pub fn over<'a>(&'a self, record: &RecordRef<'a>) -> RecordRef<'a> {
        let key = self.key.as_deref();
        let value = self.value.as_deref();
        RecordRef { key: key.or(record.key), value: value.or(record.value), ..*record }
    }

    /// The key and the value with their decimals as numbers, if they have any and a query prints or counts them.
    #[inline]
    pub fn with_decimals(&self) -> [Option<&[u8]>; 2] {
        self.with_decimals.each_ref().map(Option::as_deref)
    }

    /// Whether a part of `record` that was not decoded looks as if it had a schema.
    pub fn leaves_schema_in(&self, record: &RecordRef<'_>) -> bool {
        Side::BOTH
            .into_iter()
            .zip(&self.schemas)
            .any(|(side, by)| by.is_none() && side.may_have_id_in(record))
    }

    pub fn has(&self, side: Side) -> bool {
        self.schemas[side as usize].is_some()
    }

    /// Whether the decoded key equals the JSON `text`, or is a string of that text.
    pub fn has_key(&self, text: &[u8]) -> bool {
        let parse = |json: &[u8]| Json::parse(json, KEY_DEPTH_MAX).ok();
        self.key.as_deref().and_then(parse).is_some_and(|key| {
            key.as_str().map(str::as_bytes) == Some(text) || parse(text).is_some_and(|it| is_equal(&it, &key))
        })
    }
}

/// Numbers are compared by their exact values, and objects in any order.
fn is_equal(one: &Json, other: &Json) -> bool {
    if let Some((one, other)) = one.as_array().zip(other.as_array()) {
        return one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_equal(one, other));
    }
    if let Some((one, other)) = one.as_object().zip(other.as_object()) {
        return one.len() == other.len()
            && one.iter().all(|(name, value)| other.get(name).is_some_and(|it| is_equal(value, it)));
    }
    one == other || one.as_decimal().is_some_and(|number| other.as_decimal() == Some(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_compared_with_every_digit() {
        for (key, text, is_same) in [
            (r#"{"a":[1.50],"b":null}"#, r#"{"b": null, "a": [15e-1]}"#, true),
            (r#""anna""#, "anna", true),
            (r#"{"a":1}"#, r#"{"a":1,"b":2}"#, false),
            ("[123456789012345678901]", "[123456789012345678902]", false),
            ("0.10000000000000000001", "0.1", false),
        ] {
            let decoded = Decoded { key: Some(key.into()), ..Decoded::default() };
            assert_eq!(decoded.has_key(text.as_bytes()), is_same, "{key} {text}");
        }
    }
}
