//! Encodes JSON in Avro's binary encoding. A union value may name its branch, as in Avro's JSON encoding; otherwise the
//! first branch that accepts it is used. Missing fields get their defaults.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use super::{Body, Document, Field, Schema, Shape, VALUE_DEPTH_MAX, is_decimal};
use crate::Unwritable;
use crate::budget::Budget;

/// The step budget of a record, and the addition per value. It bounds defaults and failed union branches.
const STEPS_MIN: usize = 1 << 20;
const STEPS_PER_VALUE: usize = 1_000;
/// A step is one value, or this many bytes, symbols or branches.
const ITEMS_PER_STEP: usize = 16;
/// Defaults may fill a record up to this size.
const FILLED_BYTES_MAX: usize = 256 << 20;
/// A decimal is padded to a `fixed` of at most this size.
const DECIMAL_BYTES_MAX: usize = 1_024;
/// The maximum number of symbols or branches in a message.
const LISTED_MAX: usize = 50;

/// An error names the field that does not match the schema.
pub fn encode(document: &Document, value: &Value) -> Result<Vec<u8>, Unwritable> {
    let mut writer = Writer {
        document,
        bytes: Vec::new(),
        is_default: false,
        depth: 0,
        budget: Budget::new(STEPS_MIN),
        uncounted: Some(value),
        beyond_limit: None,
        choices: HashMap::new(),
    };
    writer.value(&document.root, value, &ValuePath::Root)?;
    Ok(writer.bytes)
}

/// The path to the value being written.
enum ValuePath<'a> {
    Root,
    Field(&'a ValuePath<'a>, &'a str),
    Item(&'a ValuePath<'a>, usize),
}

impl std::fmt::Display for ValuePath<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Root => Ok(()),
            Self::Field(around, name) => write!(f, "{around}.{name}"),
            Self::Item(around, index) => write!(f, "{around}[{index}]"),
        }
    }
}

struct Writer<'a> {
    document: &'a Document,
    bytes: Vec<u8>,
    /// Set while writing a field's default, in which a decimal is given as bytes.
    is_default: bool,
    depth: usize,
    budget: Budget,
    /// The whole value, until its size has been added to the budget.
    uncounted: Option<&'a Value>,
    /// Once a limit is exceeded, no other union branch is tried.
    beyond_limit: Option<Unwritable>,
    /// By the addresses of a union and a value: the attempt that succeeded, or the error. Without this cache, a value
    /// in nested unions of similar records is written once per combination of branches.
    choices: HashMap<(*const Schema, *const Value), Result<usize, Unwritable>>,
}

impl Writer<'_> {
    /// A zigzag varint.
    fn long(&mut self, value: i64) {
        let mut left = ((value << 1) ^ (value >> 63)).cast_unsigned();
        while left >= 0x80 {
            self.bytes.push((left & 0x7f) as u8 | 0x80);
            left >>= 7;
        }
        self.bytes.push(left as u8);
    }

    fn counted(&mut self, bytes: &[u8]) {
        self.long(i64::try_from(bytes.len()).unwrap_or(i64::MAX));
        self.bytes.extend_from_slice(bytes);
    }

    fn value(&mut self, schema: &Schema, value: &Value, place: &ValuePath<'_>) -> Result<(), Unwritable> {
        if let Some(why) = self.exceeded_limit(1 + value.as_str().map_or(0, str::len) / ITEMS_PER_STEP) {
            let place = crate::beginning(&place.to_string(), 100);
            return Err(self.beyond_limit.insert(Unwritable::new(place, why)).clone());
        }
        self.depth += 1;
        let written = self.shape(schema, value, place);
        self.depth -= 1;
        written
    }

    /// Spends `steps`, and returns the limit that is exceeded, if any.
    fn exceeded_limit(&mut self, steps: usize) -> Option<String> {
        if !self.budget.spend(steps)
            && let Some(whole) = self.uncounted.take()
        {
            self.budget.raise(crate::size(whole).saturating_mul(STEPS_PER_VALUE));
        }
        if self.depth >= VALUE_DEPTH_MAX {
            Some(format!(
                "values and their defaults are nested deeper than the limit of {VALUE_DEPTH_MAX} levels"
            ))
        } else if self.budget.is_exceeded() {
            Some(format!(
                "defaults and unions take more than the limit of {STEPS_MIN} steps and {STEPS_PER_VALUE} for each value"
            ))
        } else if self.is_default && self.bytes.len() > FILLED_BYTES_MAX {
            Some(format!("defaults fill the record beyond the limit of {} MiB", FILLED_BYTES_MAX >> 20))
        } else {
            None
        }
    }

    fn shape(&mut self, schema: &Schema, value: &Value, place: &ValuePath<'_>) -> Result<(), Unwritable> {
        let wrong = || {
            let expected = self.document.type_name(schema);
            Unwritable::new(
                place.to_string(),
                format!("{expected} is expected, not {}", crate::shortened(value)),
            )
        };
        match (&schema.shape, value) {
            (Shape::Null, Value::Null) => {}
            (Shape::Boolean, Value::Bool(value)) => self.bytes.push((*value).into()),
            (Shape::Int, value) => {
                let value = whole(value).filter(|value| i32::try_from(*value).is_ok()).ok_or_else(wrong)?;
                self.long(value);
            }
            (Shape::Long, value) => {
                let value = whole(value).ok_or_else(wrong)?;
                self.long(value);
            }
            (Shape::Float, value) => {
                let value = float(value).ok_or_else(wrong)?;
                self.bytes.extend((value as f32).to_le_bytes());
            }
            (Shape::Double, value) => {
                let value = float(value).ok_or_else(wrong)?;
                self.bytes.extend(value.to_le_bytes());
            }
            (Shape::Bytes, value) if is_decimal(&schema.properties) && !self.is_default => {
                let unscaled = unscaled(&schema.properties, value).ok_or_else(wrong)?;
                self.counted(&shortest(unscaled));
            }
            (Shape::Bytes, Value::String(text)) => {
                let bytes = latin(text).ok_or_else(wrong)?;
                self.counted(&bytes);
            }
            (Shape::String, Value::String(text)) => self.counted(text.as_bytes()),
            (Shape::Array(items), Value::Array(values)) => {
                if !values.is_empty() {
                    self.long(i64::try_from(values.len()).unwrap_or(i64::MAX));
                    for (index, value) in values.iter().enumerate() {
                        self.value(items, value, &ValuePath::Item(place, index))?;
                    }
                }
                self.bytes.push(0);
            }
            (Shape::Map(items), Value::Object(values)) => {
                if !values.is_empty() {
                    self.long(i64::try_from(values.len()).unwrap_or(i64::MAX));
                    for (key, value) in values {
                        self.counted(key.as_bytes());
                        self.value(items, value, &ValuePath::Field(place, key))?;
                    }
                }
                self.bytes.push(0);
            }
            (Shape::Union(branches), value) => self.union(branches, value, place)?,
            (Shape::Named(at), value) => self.named(*at, value, place)?,
            _ => return Err(wrong()),
        }
        Ok(())
    }

    fn union(&mut self, branches: &[Schema], value: &Value, place: &ValuePath<'_>) -> Result<(), Unwritable> {
        let attempts = self.attempts(branches, value);
        let key = (branches.as_ptr(), std::ptr::from_ref(value));
        let is_kept = attempts.len() > 1 && value.is_object();
        let first = if is_kept { self.choices.get(&key).cloned().unwrap_or(Ok(0))? } else { 0 };
        let (start, mut why) = (self.bytes.len(), None);
        for (attempt, (index, value)) in attempts.into_iter().enumerate().skip(first) {
            self.long(i64::try_from(index).unwrap_or(i64::MAX));
            let Err(error) = self.value(&branches[index], value, place) else {
                if attempt > 0 && is_kept {
                    self.choices.insert(key, Ok(attempt));
                }
                return Ok(());
            };
            self.beyond_limit.clone().map_or(Ok(()), Err)?;
            self.budget.spend((error.place.len() + error.why.len()) / ITEMS_PER_STEP / ITEMS_PER_STEP);
            why = why.or(Some(error));
            self.bytes.truncate(start);
        }
        let why = why.unwrap_or_else(|| {
            let expected = listed(branches.iter().map(|branch| self.document.type_name(branch)), " or ");
            Unwritable::new(
                place.to_string(),
                format!("{expected} is expected, not {}", crate::shortened(value)),
            )
        });
        if is_kept {
            self.choices.insert(key, Err(why.clone()));
        }
        Err(why)
    }

    /// The candidate branches, each with the value to encode. A branch that the value names comes first.
    fn attempts<'v>(&mut self, branches: &[Schema], value: &'v Value) -> Vec<(usize, &'v Value)> {
        self.budget.spend(branches.len() / ITEMS_PER_STEP);
        let named =
            value.as_object().filter(|object| object.len() == 1).and_then(|object| object.iter().next());
        let wrapped = named.and_then(|(name, inner)| {
            let is_meant = |branch: &Schema| self.document.type_name(branch) == name;
            branches.iter().position(is_meant).map(|index| (index, inner))
        });
        let plain = branches.iter().enumerate().filter(|(_, branch)| self.may_be(branch, value));
        wrapped.into_iter().chain(plain.map(|(index, _)| (index, value))).collect()
    }

    fn symbol(&mut self, symbols: &[String], value: &Value) -> Option<usize> {
        let value = value.as_str()?;
        let index = symbols.iter().position(|symbol| symbol == value);
        self.budget.spend(index.unwrap_or(symbols.len()) / ITEMS_PER_STEP / 4);
        index
    }

    /// Whether the JSON type of `value` suits a branch, so that an error can name what is wrong inside it.
    fn may_be(&mut self, branch: &Schema, value: &Value) -> bool {
        match (&branch.shape, value) {
            (Shape::Null, value) => value.is_null(),
            (Shape::Boolean, value) => value.is_boolean(),
            (Shape::Int | Shape::Long, value) => whole(value).is_some() && value.is_number(),
            (Shape::Float | Shape::Double, value) => float(value).is_some(),
            (Shape::Bytes, value) if is_decimal(&branch.properties) => value.is_string() || value.is_number(),
            (Shape::Bytes | Shape::String, value) => value.is_string(),
            (Shape::Array(_), value) => value.is_array(),
            (Shape::Map(_), value) => value.is_object(),
            (Shape::Union(_), _) => false,
            (Shape::Named(at), value) => match &self.document.types[*at].body {
                Body::Record { .. } => value.is_object(),
                Body::Enum { symbols, .. } => self.symbol(symbols, value).is_some(),
                Body::Fixed { .. } => value.is_string() || value.is_number(),
            },
        }
    }

    fn named(&mut self, at: usize, value: &Value, place: &ValuePath<'_>) -> Result<(), Unwritable> {
        let document = self.document;
        let named = &document.types[at];
        let wrong = |expected: String| {
            Unwritable::new(
                place.to_string(),
                format!("{expected} is expected, not {}", crate::shortened(value)),
            )
        };
        match (&named.body, value) {
            (Body::Record { fields, .. }, Value::Object(values)) => self.record(fields, values, place),
            (Body::Record { .. }, _) => Err(wrong(format!("an object ({})", named.name))),
            (Body::Enum { symbols, .. }, value) => {
                let expected = || format!("one of {}", listed(symbols.iter().map(String::as_str), ", "));
                let index = self.symbol(symbols, value).ok_or_else(|| wrong(expected()))?;
                self.long(i64::try_from(index).unwrap_or(i64::MAX));
                Ok(())
            }
            (Body::Fixed { size }, value) => {
                let bytes = if is_decimal(&named.properties) && !self.is_default {
                    unscaled(&named.properties, value).and_then(|unscaled| widened(unscaled, *size))
                } else {
                    value.as_str().and_then(latin).filter(|bytes| bytes.len() == *size)
                };
                let bytes = bytes.ok_or_else(|| wrong(format!("{} of {size} bytes", named.name)))?;
                self.bytes.extend(bytes);
                Ok(())
            }
        }
    }

    fn record(
        &mut self,
        fields: &[Field],
        values: &Map<String, Value>,
        place: &ValuePath<'_>,
    ) -> Result<(), Unwritable> {
        let mut given = 0;
        for field in fields {
            let here = ValuePath::Field(place, &field.name);
            self.budget.spend(field.name.len() / ITEMS_PER_STEP / ITEMS_PER_STEP);
            match (values.get(&field.name), &field.default) {
                (Some(value), _) => {
                    given += 1;
                    self.value(&field.schema, value, &here)?;
                }
                (None, Some(default)) => {
                    let was_default = std::mem::replace(&mut self.is_default, true);
                    let written = self.value(&field.schema, default, &here);
                    self.is_default = was_default;
                    written?;
                }
                (None, None) => {
                    return Err(Unwritable::new(
                        here.to_string(),
                        "the field is missing and has no default".to_owned(),
                    ));
                }
            }
        }
        if given == values.len() {
            return Ok(());
        }
        let known: HashSet<_> = fields.iter().map(|field| &field.name).collect();
        match values.keys().find(|name| !known.contains(name)) {
            Some(name) => {
                let here = ValuePath::Field(place, name).to_string();
                Err(Unwritable::new(here, "the schema has no such field".to_owned()))
            }
            None => Ok(()),
        }
    }
}

fn listed<'a>(names: impl ExactSizeIterator<Item = &'a str>, separator: &str) -> String {
    let more = (names.len() > LISTED_MAX).then_some("…");
    names.take(LISTED_MAX).chain(more).collect::<Vec<_>>().join(separator)
}

/// An integer, or a float without a fraction.
fn whole(value: &Value) -> Option<i64> {
    value
        .as_i64()
        .or_else(|| value.as_f64().filter(|it| it.fract() == 0.0 && it.abs() < 9e15).map(|it| it as i64))
}

fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some("NaN") => Some(f64::NAN),
        Some("Infinity") => Some(f64::INFINITY),
        Some("-Infinity") => Some(f64::NEG_INFINITY),
        _ => value.as_f64(),
    }
}

/// A byte for each character, where all are of ISO 8859-1.
fn latin(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|c| u8::try_from(c).ok()).collect()
}

/// The unscaled value of a decimal, from a string or number with at most `scale` fractional digits.
fn unscaled(properties: &Map<String, Value>, value: &Value) -> Option<i128> {
    let scale = properties.get("scale").map_or(Some(0), Value::as_u64)?;
    let scale = usize::try_from(scale).ok().filter(|scale| *scale <= 38)?;
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => return None,
    };
    let (whole, part) = text.split_once('.').unwrap_or((&text, ""));
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let kept = part.trim_end_matches('0');
    if kept.len() > scale || !is_digits(part) || !is_digits(whole.trim_start_matches('-')) {
        return None;
    }
    format!("{whole}{kept:0<scale$}").parse().ok()
}

/// The shortest two's complement representation.
fn shortest(value: i128) -> Vec<u8> {
    let bytes = value.to_be_bytes();
    let says_nothing = |at: &usize| {
        let sign = if value < 0 { 0xff } else { 0 };
        bytes[*at] == sign && bytes.get(at + 1).is_some_and(|next| (next ^ sign) & 0x80 == 0)
    };
    let from = (0..bytes.len()).take_while(says_nothing).count();
    bytes[from..].to_vec()
}

fn widened(value: i128, size: usize) -> Option<Vec<u8>> {
    let short = shortest(value);
    let sign = if value < 0 { 0xff } else { 0 };
    let missing = size.checked_sub(short.len()).filter(|_| size <= DECIMAL_BYTES_MAX)?;
    Some(std::iter::repeat_n(sign, missing).chain(short).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::decode::decode;
    use super::super::parse::parse;
    use super::*;

    const ORDER: &str = r#"{"type":"record","name":"Order","fields":[
        {"name":"id","type":"long"},
        {"name":"note","type":["null","string"],"default":null},
        {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
        {"name":"tags","type":{"type":"array","items":"string"},"default":[]},
        {"name":"counts","type":{"type":"map","values":"int"},"default":{}},
        {"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]},"default":"NEW"},
        {"name":"weight","type":"double","default":1.5}]}"#;

    #[test]
    fn what_is_written_is_read_again() {
        let document = parse(ORDER, &[], true).unwrap();
        let value = json!({"id": -3, "note": "a", "price": "-12.30", "tags": ["x", "y"], "counts": {"a": 1},
            "state": "PAID", "weight": 2.25});
        assert_eq!(decode(&document, &encode(&document, &value).unwrap()).unwrap(), value);
        let short = json!({"id": 1, "price": 3, "note": {"string": "b"}});
        let whole = json!({"id": 1, "note": "b", "price": "3.00", "tags": [], "counts": {}, "state": "NEW", "weight": 1.5});
        assert_eq!(decode(&document, &encode(&document, &short).unwrap()).unwrap(), whole);
    }

    #[test]
    fn the_field_that_does_not_fit_is_named() {
        let document = parse(ORDER, &[], true).unwrap();
        for (value, words) in [
            (json!({"id": "x", "price": 1}), ".id: long is expected, not \"x\""),
            (json!({"id": 1}), ".price: the field is missing"),
            (json!({"id": 1, "price": 1, "tags": ["a", 2]}), ".tags[1]: string"),
            (json!({"id": 1, "price": 1, "state": "OLD"}), ".state: one of NEW, PAID"),
            (json!({"id": 1, "price": 1, "colour": 1}), ".colour: the schema has no such field"),
            (json!({"id": 1, "price": "1.234"}), ".price"),
            (json!([1]), "an object (Order)"),
        ] {
            let said = encode(&document, &value).unwrap_err().to_string();
            assert!(said.contains(words), "{said}");
        }
    }

    #[test]
    fn bytes_that_are_no_value_end_with_a_place() {
        let document = parse(r#"{"type":"array","items":"null"}"#, &[], true).unwrap();
        let endless = [&[0xfe; 9][..], &[1]].concat();
        assert!(decode(&document, &endless).is_err());
        let document = parse("\"string\"", &[], true).unwrap();
        assert!(decode(&document, &[200, 1, 65]).unwrap_err().to_string().contains("at byte 2"));
        assert!(decode(&document, &[2, 65, 0]).unwrap_err().to_string().contains("follow"));
    }

    #[test]
    fn decimals_take_as_few_bytes_as_they_need() {
        for (value, bytes) in
            [(0, vec![0]), (127, vec![127]), (128, vec![0, 128]), (-1, vec![255]), (-129, vec![255, 127])]
        {
            assert_eq!(shortest(value), bytes, "{value}");
        }
        assert_eq!(widened(-2, 3), Some(vec![255, 255, 254]));
        assert_eq!(widened(70_000, 2), None);
    }
}
