//! JSON whose numbers keep every digit. `serde_json` rounds them to doubles, unless a feature is enabled that changes
//! its behavior for the whole program.

mod parse;
mod tape;
mod text;

use std::fmt;

use indexmap::IndexMap;
use klamm_json::Decimal;
use serde_json::{Number, Value};
pub(crate) use tape::Token;
pub use tape::{Items, JsonRef, Members as MembersRef, Tape};
pub(crate) use text::append_string;
use text::{Escapes, write_string};

/// The members of an object, in their order.
pub type Members = IndexMap<String, Json>;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Json {
    #[default]
    Null,
    Bool(bool),
    /// The number as it is written.
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Members),
}

impl Json {
    pub fn get(&self, name: &str) -> Option<&Self> {
        self.as_object()?.get(name)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// The text of a number.
    pub fn as_number(&self) -> Option<&str> {
        if let Self::Number(text) = self { Some(text) } else { None }
    }

    pub fn as_decimal(&self) -> Option<Decimal> {
        Decimal::parse(self.as_number()?)
    }

    /// A number without a fraction or exponent that fits `T`.
    pub fn as_integer<T: TryFrom<i128>>(&self) -> Option<T> {
        self.as_number()?.parse::<i128>().ok()?.try_into().ok()
    }

    pub fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub fn as_object(&self) -> Option<&Members> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    /// The value with each number rounded to the nearest that `serde_json` has.
    pub fn to_value(&self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Bool(value) => Value::Bool(*value),
            Self::Number(text) => Value::Number(rounded(text)),
            Self::String(text) => Value::String(text.clone()),
            Self::Array(items) => items.iter().map(Self::to_value).collect(),
            Self::Object(members) => members.iter().map(|(name, part)| (name, part.to_value())).collect(),
        }
    }

    /// Calls `visit` for the value and then for everything in it.
    pub(crate) fn walk(&mut self, visit: &mut impl FnMut(&mut Self)) {
        visit(self);
        match self {
            Self::Array(items) => items.iter_mut().for_each(|item| item.walk(visit)),
            Self::Object(members) => members.values_mut().for_each(|part| part.walk(visit)),
            _ => {}
        }
    }

    /// The value with the members of all objects sorted.
    pub(crate) fn sorted(&self) -> Self {
        let mut sorted = self.clone();
        sorted.walk(&mut |part| {
            if let Self::Object(members) = part {
                members.sort_keys();
            }
        });
        sorted
    }

    /// The number of arrays and objects around the innermost value.
    pub(crate) fn depth(&self) -> usize {
        match self {
            Self::Array(items) => 1 + items.iter().map(Self::depth).max().unwrap_or(0),
            Self::Object(members) => 1 + members.values().map(Self::depth).max().unwrap_or(0),
            _ => 0,
        }
    }

    /// The beginning of the value, for a message.
    pub(crate) fn shortened(&self) -> String {
        text::shortened(self)
    }

    /// The text of a schema as registries store it, which has upper-case escapes.
    pub fn schema_text(&self) -> String {
        let mut text = String::new();
        let _ = self.write(&mut text, Escapes::Upper);
        text
    }

    fn write(&self, out: &mut impl fmt::Write, escapes: Escapes) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            Self::Bool(value) => write!(out, "{value}"),
            Self::Number(text) => out.write_str(text),
            Self::String(text) => write_string(text, out, escapes),
            Self::Array(items) => {
                out.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    out.write_str(if index > 0 { "," } else { "" })?;
                    item.write(out, escapes)?;
                }
                out.write_char(']')
            }
            Self::Object(members) => {
                out.write_char('{')?;
                for (index, (name, part)) in members.iter().enumerate() {
                    out.write_str(if index > 0 { "," } else { "" })?;
                    write_string(name, out, escapes)?;
                    out.write_char(':')?;
                    part.write(out, escapes)?;
                }
                out.write_char('}')
            }
        }
    }
}

/// The value without white space.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, Escapes::Lower)
    }
}

/// The number of `serde_json` that is nearest to a JSON number.
pub(crate) fn rounded(number: &str) -> Number {
    let largest = || Number::from_f64(if number.starts_with('-') { f64::MIN } else { f64::MAX });
    number.parse().ok().or_else(largest).unwrap_or_else(|| 0.into())
}

/// Puts a decimal point before the last `scale` of `digits`, adding leading zeros as needed.
pub(crate) fn with_point(mut digits: String, scale: usize) -> String {
    if scale > 0 {
        digits.insert_str(0, &"0".repeat((scale + 1).saturating_sub(digits.len())));
        digits.insert(digits.len() - scale, '.');
    }
    digits
}

impl From<&Value> for Json {
    fn from(value: &Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(value) => Self::Bool(*value),
            Value::Number(number) => Self::Number(number.to_string()),
            Value::String(text) => Self::String(text.clone()),
            Value::Array(items) => items.iter().map(Self::from).collect(),
            Value::Object(members) => {
                Self::Object(members.iter().map(|(name, part)| (name.clone(), part.into())).collect())
            }
        }
    }
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl FromIterator<Self> for Json {
    fn from_iter<I: IntoIterator<Item = Self>>(items: I) -> Self {
        Self::Array(items.into_iter().collect())
    }
}
