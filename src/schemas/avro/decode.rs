//! Decodes Avro's binary encoding to JSON. Unions omit the branch name, decimals become strings with all their digits,
//! and bytes become strings with one character per byte, as in Avro's JSON encoding.

use serde_json::{Map, Value, json};

use super::{Body, Document, Schema, Shape, VALUE_DEPTH_MAX, is_decimal};
use crate::Unreadable;
use crate::budget::{Budget, VALUE_BYTES};

/// Decodes one value, which must use all of `bytes`.
pub fn decode(document: &Document, bytes: &[u8]) -> Result<Value, Unreadable> {
    let mut reader = Reader {
        document,
        rest: bytes,
        length: bytes.len(),
        depth: 0,
        budget: Budget::of_record(bytes.len()),
    };
    let value = reader.value(&document.root)?;
    match reader.rest.len() {
        0 => Ok(value),
        left => Err(reader.fault(&format!("{left} bytes follow the value"))),
    }
}

struct Reader<'a> {
    document: &'a Document,
    rest: &'a [u8],
    length: usize,
    depth: usize,
    /// Bounds the output, which the input size does not: nulls take no bytes, and names come from the schema.
    budget: Budget,
}

impl<'a> Reader<'a> {
    fn fault(&self, what: &str) -> Unreadable {
        Unreadable(format!("{what} (at byte {} of the Avro data)", self.length - self.rest.len()))
    }

    fn spend(&mut self, bytes: usize) -> Result<(), Unreadable> {
        if self.budget.spend(bytes) { Ok(()) } else { Err(self.fault(&Budget::record_refusal())) }
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], Unreadable> {
        let Some((taken, rest)) = self.rest.split_at_checked(count) else {
            return Err(self.fault(&format!("{count} bytes are expected, {} are left", self.rest.len())));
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
        for shift in (0..70).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f).checked_shl(shift).unwrap_or_default();
            if byte & 0x80 == 0 {
                return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
            }
        }
        Err(self.fault("a number has more than 10 bytes"))
    }

    fn bytes(&mut self) -> Result<&'a [u8], Unreadable> {
        let length = self.long()?;
        let length = usize::try_from(length).map_err(|_| self.fault(&format!("a length of {length}")))?;
        self.take(length)
    }

    fn value(&mut self, schema: &Schema) -> Result<Value, Unreadable> {
        self.depth += 1;
        if self.depth > VALUE_DEPTH_MAX {
            return Err(
                self.fault(&format!("values are nested deeper than the limit of {VALUE_DEPTH_MAX} levels"))
            );
        }
        let value = match &schema.shape {
            Shape::Null => Value::Null,
            Shape::Boolean => match self.array()? {
                [0] => json!(false),
                [1] => json!(true),
                [other] => return Err(self.fault(&format!("a boolean of {other}"))),
            },
            Shape::Int | Shape::Long => json!(self.long()?),
            Shape::Float => number(f32::from_le_bytes(self.array()?).into()),
            Shape::Double => number(f64::from_le_bytes(self.array()?)),
            Shape::Bytes => {
                let bytes = self.bytes()?;
                decimal(&schema.properties, bytes).unwrap_or_else(|| latin(bytes))
            }
            Shape::String => match std::str::from_utf8(self.bytes()?) {
                Ok(text) => json!(text),
                Err(_) => return Err(self.fault("a string that is not UTF-8")),
            },
            Shape::Array(items) => {
                let mut all = Vec::new();
                self.blocks(|reader| {
                    all.push(reader.value(items)?);
                    Ok(())
                })?;
                all.into()
            }
            Shape::Map(values) => {
                let mut all = Map::new();
                self.blocks(|reader| {
                    let key = String::from_utf8_lossy(reader.bytes()?).into_owned();
                    let value = reader.value(values)?;
                    all.insert(key, value);
                    Ok(())
                })?;
                all.into()
            }
            Shape::Union(branches) => {
                let index = self.long()?;
                let branch = usize::try_from(index).ok().and_then(|index| branches.get(index));
                let branch = branch.ok_or_else(|| self.fault(&format!("a union has no branch {index}")))?;
                self.value(branch)?
            }
            Shape::Named(at) => self.named(*at)?,
        };
        self.depth -= 1;
        Ok(value)
    }

    fn named(&mut self, at: usize) -> Result<Value, Unreadable> {
        let named = &self.document.types[at];
        match &named.body {
            Body::Record { fields, .. } => {
                let mut object = Map::new();
                for field in fields {
                    self.spend(2 * VALUE_BYTES + field.name.len())?;
                    object.insert(field.name.clone(), self.value(&field.schema)?);
                }
                Ok(object.into())
            }
            Body::Enum { symbols, .. } => {
                let index = self.long()?;
                let symbol = usize::try_from(index).ok().and_then(|index| symbols.get(index));
                let symbol = symbol
                    .ok_or_else(|| self.fault(&format!("enum {} has no symbol {index}", named.name)))?;
                self.spend(symbol.len())?;
                Ok(json!(symbol))
            }
            Body::Fixed { size } => {
                let bytes = self.take(*size)?;
                Ok(decimal(&named.properties, bytes).unwrap_or_else(|| latin(bytes)))
            }
        }
    }

    /// The blocks of an array or map; `item` reads one of its values.
    fn blocks(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<(), Unreadable>,
    ) -> Result<(), Unreadable> {
        loop {
            let mut count = self.long()?;
            if count < 0 {
                // The block's size in bytes, for readers that skip it.
                self.long()?;
                count = count.checked_neg().ok_or_else(|| self.fault("a block count that overflows"))?;
            }
            if count == 0 {
                return Ok(());
            }
            for _ in 0..count {
                self.spend(VALUE_BYTES)?;
                item(self)?;
            }
        }
    }
}

/// JSON has no NaN or infinity, so these become strings.
fn number(value: f64) -> Value {
    let name = if value.is_nan() {
        "NaN"
    } else if value > 0.0 {
        "Infinity"
    } else {
        "-Infinity"
    };
    serde_json::Number::from_f64(value).map_or_else(|| json!(name), Value::Number)
}

/// A character for each byte: ISO 8859-1.
fn latin(bytes: &[u8]) -> Value {
    bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into()
}

/// The value as a decimal string, if the type is a decimal that fits 128 bits.
fn decimal(properties: &Map<String, Value>, bytes: &[u8]) -> Option<Value> {
    if !is_decimal(properties) || bytes.len() > 16 {
        return None;
    }
    let scale = properties.get("scale").map_or(Some(0), Value::as_u64)?;
    let sign = if bytes.first().is_some_and(|byte| byte & 0x80 != 0) { -1 } else { 0 };
    let unscaled = bytes.iter().fold(sign, |all: i128, byte| (all << 8) | i128::from(*byte));
    let scale = usize::try_from(scale).ok().filter(|scale| *scale <= 64)?;
    let digits = format!("{:0>width$}", unscaled.unsigned_abs(), width = scale + 1);
    let (whole, part) = digits.split_at(digits.len() - scale);
    let (sign, point) = (if unscaled < 0 { "-" } else { "" }, if scale > 0 { "." } else { "" });
    Some(format!("{sign}{whole}{point}{part}").into())
}
