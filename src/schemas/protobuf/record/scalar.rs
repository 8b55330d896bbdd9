//! Numbers, Booleans, strings and bytes, between their encoding and JSON.

use std::str::FromStr;

use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine as _, alphabet};
use klamm_json::Decimal;
use prost::encoding::encode_varint;

use super::wire::Raw;
use crate::exact::Json;
use crate::protobuf::tree::{Type, keyword};

/// Floating-point numbers that are not finite are strings.
pub(super) fn scalar_json(kind: Type, raw: Raw<'_>) -> Result<Json, String> {
    let wide = raw.bits;
    let narrow = raw.bits as u32;
    let number: i128 = match kind {
        Type::String => {
            return std::str::from_utf8(raw.bytes)
                .map(Json::from)
                .map_err(|_| "the string is not UTF-8".to_owned());
        }
        Type::Bytes | Type::Message | Type::Group => return Ok(Json::String(STANDARD.encode(raw.bytes))),
        Type::Bool => return Ok(Json::Bool(wide != 0)),
        Type::Float => return Ok(float_json(f32::from_bits(narrow))),
        Type::Double => return Ok(float_json(f64::from_bits(wide))),
        Type::Int32 | Type::Sfixed32 | Type::Enum => narrow.cast_signed().into(),
        Type::Int64 | Type::Sfixed64 => wide.cast_signed().into(),
        Type::Uint32 | Type::Fixed32 => narrow.into(),
        Type::Uint64 | Type::Fixed64 => wide.into(),
        Type::Sint32 => ((narrow >> 1).cast_signed() ^ -(narrow & 1).cast_signed()).into(),
        Type::Sint64 => ((wide >> 1).cast_signed() ^ -(wide & 1).cast_signed()).into(),
    };
    Ok(Json::Number(number.to_string()))
}

/// The shortest digits that identify the value within its own type.
fn float_json(value: impl serde::Serialize + Into<f64> + Copy) -> Json {
    match value.into() {
        wide if wide.is_finite() => Json::Number(serde_json::to_string(&value).unwrap_or_default()),
        f64::INFINITY => "Infinity".into(),
        f64::NEG_INFINITY => "-Infinity".into(),
        _ => "NaN".into(),
    }
}

pub(super) fn expected(what: &str, value: &Json) -> String {
    format!("expected {what}, not {}", value.shortened())
}

/// The encoding of `value`; of a string or bytes without the length. A number may be in a string.
pub(in crate::protobuf) fn scalar_bytes(kind: Type, value: &Json) -> Result<Vec<u8>, String> {
    let name = || keyword(kind.as_str_name());
    match (kind, value) {
        (Type::String, Json::String(text)) => Ok(text.clone().into_bytes()),
        (Type::Bytes, _) => base64_bytes(value),
        (Type::Bool, Json::Bool(value)) => Ok(vec![u8::from(*value)]),
        (Type::String | Type::Bool | Type::Message | Type::Group, _) => Err(expected(&name(), value)),
        (_, Json::Number(text) | Json::String(text)) => match kind {
            Type::Float => float::<f32>(text).map(|float| float.to_le_bytes().to_vec()),
            Type::Double => float::<f64>(text).map(|float| float.to_le_bytes().to_vec()),
            _ => integer_bytes(kind, text),
        }
        .ok_or_else(|| match Decimal::parse(text) {
            Some(number) if number.is_integer() || matches!(kind, Type::Float | Type::Double) => {
                format!("{} is outside the range of {}", value.shortened(), name())
            }
            _ => expected(&name(), value),
        }),
        _ => Err(expected(&name(), value)),
    }
}

/// The nearest value, unless that turns a number into infinity or zero.
fn float<T: FromStr + Into<f64> + Copy>(text: &str) -> Option<T> {
    let float = text.parse::<T>().ok()?;
    let wide: f64 = float.into();
    let is_lost = (wide.is_infinite() || wide == 0.0) && Decimal::parse(text).is_some_and(|it| !it.is_zero());
    (!is_lost).then_some(float)
}

fn integer_bytes(kind: Type, text: &str) -> Option<Vec<u8>> {
    let number: i128 = text.parse().ok().or_else(|| Decimal::parse(text)?.to_i128())?;
    let zigzag = |number: i64| ((number << 1) ^ (number >> 63)).cast_unsigned();
    let bits = match kind {
        Type::Fixed32 => return Some(u32::try_from(number).ok()?.to_le_bytes().to_vec()),
        Type::Sfixed32 => return Some(i32::try_from(number).ok()?.to_le_bytes().to_vec()),
        Type::Fixed64 => return Some(u64::try_from(number).ok()?.to_le_bytes().to_vec()),
        Type::Sfixed64 => return Some(i64::try_from(number).ok()?.to_le_bytes().to_vec()),
        Type::Uint32 => u32::try_from(number).ok()?.into(),
        Type::Uint64 => u64::try_from(number).ok()?,
        Type::Sint32 => zigzag(i32::try_from(number).ok()?.into()),
        Type::Sint64 => zigzag(i64::try_from(number).ok()?),
        Type::Int64 => i64::try_from(number).ok()?.cast_unsigned(),
        _ => i64::from(i32::try_from(number).ok()?).cast_unsigned(),
    };
    let mut bytes = Vec::new();
    encode_varint(bits, &mut bytes);
    Some(bytes)
}

/// Either alphabet, with or without padding.
pub(super) fn base64_bytes(value: &Json) -> Result<Vec<u8>, String> {
    const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const ENGINES: [GeneralPurpose; 2] = [
        GeneralPurpose::new(&alphabet::STANDARD, LENIENT),
        GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT),
    ];
    let bytes = value.as_str().and_then(|text| ENGINES.iter().find_map(|engine| engine.decode(text).ok()));
    bytes.ok_or_else(|| expected("bytes in base64", value))
}
