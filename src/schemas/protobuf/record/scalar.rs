//! Numbers, Booleans, strings and bytes, between their encoding and JSON.

use std::str::FromStr;

use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine as _, alphabet};
use klamm_json::Decimal;

use super::wire::{Raw, Writer};
use crate::exact::{JsonRef, Token, append_string};
use crate::protobuf::tree::{Type, keyword};

/// Appends the JSON of a value. A floating-point number that is not finite is a word without quotes.
#[inline]
pub(super) fn print_scalar(kind: Type, raw: &Raw<'_>, out: &mut String) -> Result<(), &'static str> {
    let wide = raw.bits;
    let narrow = raw.bits as u32;
    match kind {
        Type::String => append_string(str::from_utf8(raw.bytes).map_err(|_| "the string is not UTF-8")?, out),
        Type::Bytes | Type::Message | Type::Group => print_base64(raw.bytes, out),
        Type::Bool => out.push_str(if wide != 0 { "true" } else { "false" }),
        Type::Float => print_float(f32::from_bits(narrow), out),
        Type::Double => print_float(f64::from_bits(wide), out),
        Type::Int32 | Type::Sfixed32 | Type::Enum => print_integer(narrow.cast_signed(), out),
        Type::Int64 | Type::Sfixed64 => print_integer(wide.cast_signed(), out),
        Type::Uint32 | Type::Fixed32 => print_integer(narrow, out),
        Type::Uint64 | Type::Fixed64 => print_integer(wide, out),
        Type::Sint32 => print_integer((narrow >> 1).cast_signed() ^ -(narrow & 1).cast_signed(), out),
        Type::Sint64 => print_integer((wide >> 1).cast_signed() ^ -(wide & 1).cast_signed(), out),
    }
    Ok(())
}

#[inline]
pub(super) fn is_non_finite(kind: Type, raw: &Raw<'_>) -> bool {
    match kind {
        Type::Float => !f32::from_bits(raw.bits as u32).is_finite(),
        Type::Double => !f64::from_bits(raw.bits).is_finite(),
        _ => false,
    }
}

pub(super) fn print_base64(bytes: &[u8], out: &mut String) {
    out.push('"');
    STANDARD.encode_string(bytes, out);
    out.push('"');
}

fn print_integer(number: impl itoa::Integer, out: &mut String) {
    out.push_str(itoa::Buffer::new().format(number));
}

/// The shortest digits that identify the value within its own type.
fn print_float(value: impl zmij::Float + Into<f64> + Copy, out: &mut String) {
    match value.into() {
        wide if wide.is_finite() => out.push_str(zmij::Buffer::new().format_finite(value)),
        f64::INFINITY => out.push_str("Infinity"),
        f64::NEG_INFINITY => out.push_str("-Infinity"),
        _ => out.push_str("NaN"),
    }
}

#[cold]
pub(super) fn expected(what: &str, value: JsonRef<'_>) -> String {
    format!("expected {what}, not {}", value.shortened())
}

/// What [`write_scalar`] writes.
pub(in crate::protobuf) fn scalar_bytes(kind: Type, value: &Token<'_>) -> Result<Vec<u8>, String> {
    let mut writer = Writer::default();
    write_scalar(kind, value.value(), &mut writer)?;
    Ok(writer.0)
}

/// Writes the encoding of `value`; of a string or bytes without the length. A number may be in a string.
#[inline]
pub(super) fn write_scalar(kind: Type, value: JsonRef<'_>, out: &mut Writer) -> Result<(), String> {
    let name = || keyword(kind.as_str_name());
    match (kind, value.token()) {
        (Type::String, Token::String(text)) => out.0.extend_from_slice(text.as_bytes()),
        (Type::Bytes, _) => out.0.extend_from_slice(&base64_bytes(value)?),
        (Type::Bool, Token::Bool(value)) => out.0.push(u8::from(*value)),
        (Type::String | Type::Bool | Type::Message | Type::Group, _) => return Err(expected(&name(), value)),
        (_, Token::Number(text) | Token::String(text)) => {
            write_number(kind, text, out).ok_or_else(|| match Decimal::parse(text) {
                Some(number) if number.is_integer() || matches!(kind, Type::Float | Type::Double) => {
                    format!("{} is outside the range of {}", value.shortened(), name())
                }
                _ => expected(&name(), value),
            })?;
        }
        _ => return Err(expected(&name(), value)),
    }
    Ok(())
}

fn write_number(kind: Type, text: &str, out: &mut Writer) -> Option<()> {
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)).cast_unsigned();
    match kind {
        Type::Float => out.0.extend_from_slice(&float::<f32>(text)?.to_le_bytes()),
        Type::Double => out.0.extend_from_slice(&float::<f64>(text)?.to_le_bytes()),
        Type::Fixed32 => out.0.extend_from_slice(&integer::<u32>(text)?.to_le_bytes()),
        Type::Sfixed32 => out.0.extend_from_slice(&integer::<i32>(text)?.to_le_bytes()),
        Type::Fixed64 => out.0.extend_from_slice(&integer::<u64>(text)?.to_le_bytes()),
        Type::Sfixed64 => out.0.extend_from_slice(&integer::<i64>(text)?.to_le_bytes()),
        Type::Uint32 => out.varint(integer::<u32>(text)?.into()),
        Type::Uint64 => out.varint(integer(text)?),
        Type::Sint32 => out.varint(zigzag(integer::<i32>(text)?.into())),
        Type::Sint64 => out.varint(zigzag(integer(text)?)),
        Type::Int64 => out.varint(integer::<i64>(text)?.cast_unsigned()),
        _ => out.varint(i64::from(integer::<i32>(text)?).cast_unsigned()),
    }
    Some(())
}

/// It may have a fraction of zeros, or an exponent.
fn integer<T: FromStr + TryFrom<i128>>(text: &str) -> Option<T> {
    text.parse().ok().or_else(|| Decimal::parse(text)?.to_i128()?.try_into().ok())
}

/// The nearest value, unless that turns a number into infinity or zero.
fn float<T: FromStr + Into<f64> + Copy>(text: &str) -> Option<T> {
    let float = text.parse::<T>().ok()?;
    let wide: f64 = float.into();
    let is_lost = (wide.is_infinite() || wide == 0.0) && Decimal::parse(text).is_some_and(|it| !it.is_zero());
    (!is_lost).then_some(float)
}

/// Either alphabet, with or without padding.
pub(super) fn base64_bytes(value: JsonRef<'_>) -> Result<Vec<u8>, String> {
    const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    static ENGINES: [GeneralPurpose; 2] = [
        GeneralPurpose::new(&alphabet::STANDARD, LENIENT),
        GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT),
    ];
    let bytes = value.as_str().and_then(|text| ENGINES.iter().find_map(|engine| engine.decode(text).ok()));
    bytes.ok_or_else(|| expected("bytes in base64", value))
}
