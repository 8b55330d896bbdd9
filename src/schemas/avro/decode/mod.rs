//! Decodes Avro's binary encoding to JSON. Decimals have all their digits, and bytes become strings with one character
//! per byte, as in Avro's JSON encoding.

mod fingerprint;

pub use fingerprint::fingerprint;
use serde::Serialize;

use super::logical::{self, DECIMAL_BYTES_MAX, DECIMAL_DIGITS_MAX, DecimalType, Logical};
use super::{Body, Document, Field, Named, Schema, Shape, VALUE_DEPTH_MAX};
use crate::Unreadable;
use crate::budget::Budget;
use crate::exact::with_point;

/// What a value takes in memory once a query has parsed it, without its name.
const VALUE_BYTES: usize = 64;
/// A decimal with a larger power of ten keeps its exponent.
const PLAIN_SCALE_MAX: u64 = 128;
/// Debezium's type for a decimal column without a fixed scale, without its namespace.
pub(crate) const VARIABLE_SCALE_DECIMAL: &str = "VariableScaleDecimal";

/// How a value is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Form {
    /// Unions omit the branch. Decimals, NaN and the infinities are strings, which any JSON parser keeps intact.
    #[default]
    Plain,
    /// Like `Plain`, but a union's value other than null is `{"BRANCH":value}`.
    Branches,
    /// For jq conditions: like `Plain`, but all numbers are without quotes.
    Numbers,
    /// For queries that print JSON: like `Plain`, but decimals are numbers.
    Decimals,
    /// Like `Branches`, but decimals are numbers.
    BranchesAndDecimals,
}

impl Form {
    fn has_numeric_decimals(self) -> bool {
        !matches!(self, Self::Plain | Self::Branches)
    }
}

#[derive(Debug, Default)]
pub struct Options {
    pub form: Form,
    /// Whether a value whose whole schema is `bytes` has a length before it. Confluent's serializers write none.
    pub has_bytes_length: bool,
}

#[derive(Debug)]
pub struct Decoded {
    pub json: Vec<u8>,
    /// Whether the text is the same in [`Form::Numbers`].
    pub is_comparable: bool,
    pub has_decimals: bool,
}

/// Decodes one value, which must use all of `bytes`.
pub fn decode(document: &Document, bytes: &[u8], options: &Options) -> Result<Decoded, Unreadable> {
    let mut reader = Reader::new(document, bytes, options.form);
    if document.root.shape == Shape::Bytes && !options.has_bytes_length {
        reader.rest = &[];
        reader.binary(document.root.logical, bytes)?;
    } else {
        reader.value(&document.root)?;
    }
    match reader.rest.len() {
        0 => Ok(Decoded {
            json: reader.out,
            is_comparable: reader.is_comparable && !reader.has_decimals,
            has_decimals: reader.has_decimals,
        }),
        left => Err(reader.error(&format!("{left} bytes follow the value"))),
    }
}

/// The last fields of the outermost record, if `bytes` end exactly before them and all have defaults. An earlier version of
/// the schema writes that.
pub fn lacking_fields<'a>(document: &'a Document, bytes: &[u8]) -> Option<&'a [Field]> {
    let Shape::Named(at) = document.root.shape else { return None };
    let Body::Record { fields, .. } = &document.types[at].body else { return None };
    let last_needed = fields.iter().rposition(|field| field.default.is_none()).unwrap_or(0);
    let mut reader = Reader::new(document, bytes, Form::Plain);
    for (index, field) in fields.iter().enumerate() {
        if index > last_needed && reader.rest.is_empty() {
            return Some(&fields[index..]);
        }
        reader.value(&field.schema).ok()?;
    }
    None
}

/// The type of the value in `bytes`, with its index if it is the branch of a union.
pub fn outermost_type<'a>(document: &'a Document, bytes: &[u8]) -> Option<(usize, &'a Schema)> {
    let Shape::Union(branches) = &document.root.shape else { return Some((0, &document.root)) };
    let mut reader = Reader { rest: bytes, length: bytes.len(), ..Reader::new(document, &[], Form::Plain) };
    let index = usize::try_from(reader.long().ok()?).ok()?;
    Some((index, branches.get(index)?))
}

pub(super) fn is_big_decimal_encoding(document: &Document, bytes: &[u8]) -> bool {
    Reader::new(document, &[], Form::Plain).big_decimal(bytes).is_some()
}

/// `2.56` for `256e-2`. That form is an unscaled value and a scale, as decimals are stored.
pub(crate) fn without_exponent(number: String) -> String {
    let Some((unscaled, Ok(exponent))) = number.split_once('e').map(|(it, power)| (it, power.parse::<i64>()))
    else {
        return number;
    };
    if exponent.unsigned_abs() > PLAIN_SCALE_MAX {
        return number;
    }
    let places = exponent.unsigned_abs() as usize;
    let (sign, digits) = unscaled.split_at(usize::from(unscaled.starts_with('-')));
    match digits {
        _ if exponent <= 0 => format!("{sign}{}", with_point(digits.to_owned(), places)),
        "0" => digits.to_owned(),
        _ => format!("{unscaled}{}", "0".repeat(places)),
    }
}

pub(crate) fn is_variable_scale_decimal(named: &Named) -> bool {
    let Body::Record { fields, .. } = &named.body else { return false };
    let has = |name: &str, shape: Shape| fields.iter().any(|it| it.name == name && it.schema.shape == shape);
    fields.len() == 2
        && has("scale", Shape::Int)
        && has("value", Shape::Bytes)
        && named.short_name() == VARIABLE_SCALE_DECIMAL
}

struct Reader<'a> {
    document: &'a Document,
    form: Form,
    rest: &'a [u8],
    length: usize,
    depth: usize,
    /// Bounds the output and its parsed form, which the input size does not: nulls take no bytes, and names come from
    /// the schema.
    budget: Budget,
    out: Vec<u8>,
    is_comparable: bool,
    has_decimals: bool,
}

impl<'a> Reader<'a> {
    fn new(document: &'a Document, bytes: &'a [u8], form: Form) -> Self {
        Self {
            document,
            form,
            rest: bytes,
            length: bytes.len(),
            depth: 0,
            budget: Budget::of_record(bytes.len()),
            out: Vec::with_capacity(2 * bytes.len()),
            is_comparable: true,
            has_decimals: false,
        }
    }

    fn error(&self, what: &str) -> Unreadable {
        Unreadable(format!("{what} (at byte {} of the Avro data)", self.length - self.rest.len()))
    }

    fn spend(&mut self, bytes: usize) -> Result<(), Unreadable> {
        if self.budget.spend(bytes) { Ok(()) } else { Err(self.error(&Budget::record_limit_message())) }
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], Unreadable> {
        let Some((taken, rest)) = self.rest.split_at_checked(count) else {
            return Err(self.error(&format!("{count} bytes are expected, {} are left", self.rest.len())));
        };
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Unreadable> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    /// A zigzag varint.
    fn long(&mut self) -> Result<i64, Unreadable> {
        let mut value = 0_u64;
        for shift in (0..u64::BITS).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 && value >> shift == u64::from(byte) {
                return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
        }
        Err(self.error("a number has more than 64 bits"))
    }

    fn bytes(&mut self) -> Result<&'a [u8], Unreadable> {
        let length = self.long()?;
        let length = usize::try_from(length).map_err(|_| self.error(&format!("a length of {length}")))?;
        self.take(length)
    }

    fn string(&mut self) -> Result<(), Unreadable> {
        let text =
            std::str::from_utf8(self.bytes()?).map_err(|_| self.error("a string that is not UTF-8"))?;
        self.write(text);
        Ok(())
    }

    fn write(&mut self, value: impl Serialize) {
        // Writing a string or number to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.out, &value);
    }

    /// A number that is a string in every form but [`Form::Numbers`].
    fn quoted_number(&mut self, text: &str) {
        if self.form == Form::Numbers {
            self.out.extend_from_slice(text.as_bytes());
        } else {
            self.is_comparable = false;
            self.write(text);
        }
    }

    /// The shortest digits that identify the value within its own type.
    fn float(&mut self, value: impl Serialize + Into<f64> + Copy) {
        match value.into() {
            wide if wide.is_finite() => self.write(value),
            f64::INFINITY => self.quoted_number("Infinity"),
            f64::NEG_INFINITY => self.quoted_number("-Infinity"),
            _ => self.quoted_number("NaN"),
        }
    }

    /// The value of a `bytes` or `fixed`.
    fn binary(&mut self, logical: Option<Logical>, bytes: &[u8]) -> Result<(), Unreadable> {
        if let Some(Logical::Decimal(DecimalType { scale, .. })) = logical {
            self.has_decimals = true;
            let text = self.decimal(bytes, scale)?;
            if self.form.has_numeric_decimals() {
                self.out.extend_from_slice(text.as_bytes());
            } else {
                self.write(text);
            }
            return Ok(());
        }
        if logical == Some(Logical::BigDecimal) {
            self.has_decimals = true;
            if self.form.has_numeric_decimals()
                && let Some(text) = self.big_decimal(bytes)
            {
                self.out.extend_from_slice(text.as_bytes());
                return Ok(());
            }
        }
        self.write(bytes.iter().map(|byte| char::from(*byte)).collect::<String>());
        Ok(())
    }

    fn decimal(&mut self, bytes: &[u8], scale: u32) -> Result<String, Unreadable> {
        if bytes.len() > DECIMAL_BYTES_MAX {
            return Err(
                self.error(&format!("a decimal is longer than the limit of {DECIMAL_DIGITS_MAX} digits"))
            );
        }
        self.spend(scale as usize)?;
        Ok(logical::decimal_text(bytes, scale))
    }

    /// The bytes of a `big-decimal` hold the unscaled value as `bytes`, and then the scale.
    fn big_decimal(&mut self, bytes: &'_ [u8]) -> Option<String> {
        let mut inner = Reader { rest: bytes, length: bytes.len(), out: Vec::new(), ..*self };
        let unscaled = inner.bytes().ok().filter(|unscaled| !unscaled.is_empty())?;
        let scale = inner.long().ok().filter(|_| inner.rest.is_empty())?;
        self.scaled(unscaled, scale).ok()
    }

    fn scaled(&mut self, unscaled: &[u8], scale: i64) -> Result<String, Unreadable> {
        let text = without_exponent(format!("{}e{}", self.decimal(unscaled, 0)?, -i128::from(scale)));
        self.spend(text.len())?;
        Ok(text)
    }

    fn variable_scale_decimal(&mut self, fields: &[Field]) -> Result<(), Unreadable> {
        let (mut unscaled, mut scale) = (&[][..], 0);
        for field in fields {
            if field.name == "scale" {
                scale = self.long()?;
            } else {
                unscaled = self.bytes()?;
            }
        }
        let text = self.scaled(unscaled, scale)?;
        self.out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    fn value(&mut self, schema: &Schema) -> Result<(), Unreadable> {
        self.depth += schema.levels();
        if self.depth > VALUE_DEPTH_MAX {
            return Err(
                self.error(&format!("values are nested deeper than the limit of {VALUE_DEPTH_MAX} levels"))
            );
        }
        match &schema.shape {
            Shape::Null => self.write(()),
            Shape::Boolean => match self.array()? {
                [value @ (0 | 1)] => self.write(value == 1),
                [other] => return Err(self.error(&format!("a boolean of {other}"))),
            },
            Shape::Int | Shape::Long => self.long().map(|value| self.write(value))?,
            Shape::Float => self.array().map(|bytes| self.float(f32::from_le_bytes(bytes)))?,
            Shape::Double => self.array().map(|bytes| self.float(f64::from_le_bytes(bytes)))?,
            Shape::Bytes => self.bytes().and_then(|bytes| self.binary(schema.logical, bytes))?,
            Shape::String => self.string()?,
            Shape::Array(items) => self.blocks(*b"[]", |reader| reader.value(items))?,
            Shape::Map(values) => self.blocks(*b"{}", |reader| {
                reader.string()?;
                reader.out.push(b':');
                reader.value(values)
            })?,
            Shape::Union(branches) => self.union(branches)?,
            Shape::Named(at) => self.named(*at)?,
        }
        self.depth -= schema.levels();
        Ok(())
    }

    fn union(&mut self, branches: &[Schema]) -> Result<(), Unreadable> {
        let index = self.long()?;
        let branch = usize::try_from(index).ok().and_then(|index| branches.get(index));
        let branch = branch.ok_or_else(|| self.error(&format!("a union has no branch {index}")))?;
        if !matches!(self.form, Form::Branches | Form::BranchesAndDecimals) || branch.shape == Shape::Null {
            return self.value(branch);
        }
        self.is_comparable = false;
        self.out.push(b'{');
        self.member(self.document.type_name(branch), branch)?;
        self.out.push(b'}');
        Ok(())
    }

    fn member(&mut self, name: &str, schema: &Schema) -> Result<(), Unreadable> {
        self.spend(2 * VALUE_BYTES + name.len())?;
        self.write(name);
        self.out.push(b':');
        self.value(schema)
    }

    fn named(&mut self, at: usize) -> Result<(), Unreadable> {
        let named = &self.document.types[at];
        match &named.body {
            Body::Record { fields, .. } => {
                if is_variable_scale_decimal(named) {
                    self.has_decimals = true;
                    if self.form.has_numeric_decimals() {
                        return self.variable_scale_decimal(fields);
                    }
                }
                self.out.push(b'{');
                for (index, Field { name, schema, .. }) in fields.iter().enumerate() {
                    self.out.extend((index > 0).then_some(b','));
                    self.member(name, schema)?;
                }
                self.out.push(b'}');
            }
            Body::Enum { symbols, .. } => {
                let index = self.long()?;
                let symbol = usize::try_from(index).ok().and_then(|index| symbols.get(index));
                let symbol = symbol
                    .ok_or_else(|| self.error(&format!("enum {} has no symbol {index}", named.name)))?;
                self.spend(symbol.len())?;
                self.write(symbol);
            }
            Body::Fixed { size } => {
                self.take(*size).and_then(|bytes| self.binary(named.logical, bytes))?;
            }
        }
        Ok(())
    }

    /// The blocks of an array or map; `item` reads one of its values.
    fn blocks(
        &mut self,
        [open, close]: [u8; 2],
        mut item: impl FnMut(&mut Self) -> Result<(), Unreadable>,
    ) -> Result<(), Unreadable> {
        self.out.push(open);
        let start = self.out.len();
        loop {
            let mut count = self.long()?;
            if count < 0 {
                // The block's size in bytes, for readers that skip it.
                self.long()?;
                count = count.checked_neg().ok_or_else(|| self.error("a block count that overflows"))?;
            }
            if count == 0 {
                self.out.push(close);
                return Ok(());
            }
            for _ in 0..count {
                self.spend(VALUE_BYTES)?;
                self.out.extend((self.out.len() > start).then_some(b','));
                item(self)?;
            }
        }
    }
}
