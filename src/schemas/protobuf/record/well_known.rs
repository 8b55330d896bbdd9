//! The types that have a special form in Protobuf's JSON mapping, and decimals.

use num_bigint::BigInt;
use prost_types::{Duration, Timestamp};

use super::scalar::{base64_bytes, expected};
use super::{UNKNOWN, ValueError};
use crate::exact::{Json, Members};
use crate::protobuf::symbols::{Id, Symbols};
use crate::protobuf::tree::camel_case;

/// The years 1 to 9999.
const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
const NANOS_MAX: u32 = 999_999_999;
/// Converting to digits takes quadratic time.
const DECIMAL_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Special {
    Any,
    Duration,
    FieldMask,
    List,
    Struct,
    Timestamp,
    Value,
    Wrapper,
}

impl Special {
    pub(super) fn of(symbols: &Symbols, id: Id) -> Option<Self> {
        Some(match symbols.well_known_name(id)? {
            "Any" => Self::Any,
            "Duration" => Self::Duration,
            "FieldMask" => Self::FieldMask,
            "ListValue" => Self::List,
            "Struct" => Self::Struct,
            "Timestamp" => Self::Timestamp,
            "Value" => Self::Value,
            "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue" | "Int32Value" | "Int64Value"
            | "StringValue" | "UInt32Value" | "UInt64Value" => Self::Wrapper,
            _ => return None,
        })
    }

    /// The special form of a message with these fields, if that loses nothing; otherwise the fields.
    /// `None` if the fields would be mistaken for a `Struct`.
    pub(super) fn json(self, mut members: Members) -> Option<Json> {
        let text = match self {
            Self::Struct | Self::List | Self::Value if members.contains_key(UNKNOWN) => return None,
            Self::Value if matches!(members.get("numberValue"), Some(Json::String(_))) => return None,
            Self::Wrapper if members.contains_key(UNKNOWN) => None,
            Self::Struct | Self::List | Self::Value | Self::Wrapper if members.len() <= 1 => {
                let mut value = members.pop().map_or(Json::Null, |(_, value)| value);
                if let Json::Object(fields) = &mut value {
                    fields.sort_keys();
                }
                return Some(value);
            }
            Self::Timestamp => seconds_and_nanos(&members).and_then(timestamp_text),
            Self::Duration => seconds_and_nanos(&members).and_then(duration_text),
            Self::FieldMask if members.len() == 1 => members[0].as_array().and_then(mask_text),
            _ => None,
        };
        Some(text.map_or(Json::Object(members), Json::String))
    }

    /// The fields of a type whose special form is a string.
    pub(super) fn members(self, value: &Json) -> Result<Members, ValueError> {
        let time = |(seconds, nanos): (i64, i32)| {
            let number = |name: &str, number: i64| (name.to_owned(), Json::Number(number.to_string()));
            Members::from([number("seconds", seconds), number("nanos", nanos.into())])
        };
        let text = value.as_str();
        let (members, what) = match self {
            Self::Timestamp => (
                text.and_then(timestamp).map(time),
                "a time such as \"2026-01-31T12:00:00Z\", with at most nine digits after the point",
            ),
            Self::Duration => (
                text.and_then(duration).map(time),
                "a duration such as \"1.5s\", with at most nine digits after the point",
            ),
            Self::FieldMask => (text.and_then(mask), "paths in camel case, separated by commas"),
            Self::List => (None, "an array"),
            _ => (None, "an object"),
        };
        members.ok_or_else(|| expected(what, value).into())
    }
}

/// The message in an `Any` with this type URL.
pub(super) fn packed_type(symbols: &Symbols, url: &str) -> Option<Id> {
    symbols.find_message(url.rsplit_once('/')?.1)
}

/// The number of the field of `google.protobuf.Value` that holds `value`.
pub(super) fn value_field(value: &Json) -> Result<i32, ValueError> {
    Ok(match value {
        Json::Null => 1,
        Json::Number(text) if is_rounded_integer(text) => {
            let number = value.shortened();
            return Err(format!(
                "{number} would lose digits as the double of a google.protobuf.Value; quote it"
            )
            .into());
        }
        Json::Number(_) => 2,
        Json::String(_) => 3,
        Json::Bool(_) => 4,
        Json::Object(_) => 5,
        Json::Array(_) => 6,
    })
}

/// Whether `text` is an integer that is neither a double nor the shortest form of one.
fn is_rounded_integer(text: &str) -> bool {
    !text.contains(['.', 'e', 'E'])
        && text
            .parse::<f64>()
            .is_ok_and(|double| double.to_string() != text && format!("{double:.0}") != text)
}

fn seconds_and_nanos(members: &Members) -> Option<(i64, i32)> {
    let time = (members.get("seconds")?.as_integer()?, members.get("nanos")?.as_integer()?);
    (members.len() == 2).then_some(time)
}

fn timestamp_text((seconds, nanos): (i64, i32)) -> Option<String> {
    let is_valid = TIMESTAMP_SECONDS.contains(&seconds) && nanos.cast_unsigned() <= NANOS_MAX;
    is_valid.then(|| Timestamp { seconds, nanos }.to_string())
}

fn duration_text((seconds, nanos): (i64, i32)) -> Option<String> {
    let is_valid = seconds.unsigned_abs() <= DURATION_SECONDS_MAX
        && nanos.unsigned_abs() <= NANOS_MAX
        && seconds.signum() * i64::from(nanos.signum()) >= 0;
    is_valid.then(|| Duration { seconds, nanos }.to_string())
}

/// The library's parsers would drop further digits.
fn fits_nanos(text: &str) -> bool {
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    fraction.bytes().take_while(u8::is_ascii_digit).skip(9).all(|digit| digit == b'0')
}

/// RFC 3339. The library also takes a time without an offset, which is ambiguous, and a leap second, as the one before.
fn timestamp(text: &str) -> Option<(i64, i32)> {
    let zone = text.get(19..)?.trim_start_matches(|one: char| one == '.' || one.is_ascii_digit());
    let is_strict =
        text.as_bytes()[10] == b'T' && matches!(zone.as_bytes(), b"Z" | [b'+' | b'-', _, _, b':', _, _]);
    let is_exact = fits_nanos(text) && text.get(17..19) != Some("60");
    let Timestamp { seconds, nanos } = text.parse().ok().filter(|_| is_strict && is_exact)?;
    TIMESTAMP_SECONDS.contains(&seconds).then_some((seconds, nanos))
}

fn duration(text: &str) -> Option<(i64, i32)> {
    let Duration { seconds, nanos } = text.parse().ok().filter(|_| fits_nanos(text))?;
    (seconds.unsigned_abs() <= DURATION_SECONDS_MAX).then_some((seconds, nanos))
}

fn snake_case(path: &str) -> String {
    let letters =
        |one: char| one.is_ascii_uppercase().then_some('_').into_iter().chain([one.to_ascii_lowercase()]);
    path.chars().flat_map(letters).collect()
}

fn mask_text(paths: &[Json]) -> Option<String> {
    let camel = |path: &Json| {
        let path = path.as_str().filter(|path| !path.is_empty() && !path.contains(','))?;
        Some(camel_case(path)).filter(|camel| snake_case(camel) == path)
    };
    Some(paths.iter().map(camel).collect::<Option<Vec<_>>>()?.join(","))
}

fn mask(text: &str) -> Option<Members> {
    let paths = text.split(',').filter(|path| !path.is_empty()).map(|path| Json::String(snake_case(path)));
    (!text.contains('_')).then(|| Members::from([("paths".to_owned(), paths.collect())]))
}

/// Whether it is `confluent.type.Decimal` or `google.type.Decimal`.
pub(super) fn is_decimal(symbols: &Symbols, id: Id) -> bool {
    symbols[id].message.as_ref().is_some_and(|message| message.name == "Decimal")
        && ["confluent.type.Decimal", "google.type.Decimal"].contains(&symbols.full_name(id).as_str())
}

/// A decimal as filters see it. Confluent's becomes a number; of Google's, the string in `value` does.
pub(super) fn decimal_number(members: &Members) -> Option<Json> {
    let value = members.get("value")?;
    let Some(scale) = members.get("scale") else {
        let number = Json::parse(value.as_str()?.trim_start_matches('+').as_bytes(), 1).ok();
        return number
            .filter(|number| number.as_number().is_some())
            .map(|number| Json::Object([("value".to_owned(), number)].into()));
    };
    let bytes = base64_bytes(value).ok().filter(|bytes| bytes.len() <= DECIMAL_BYTES_MAX)?;
    let exponent = -i64::from(scale.as_integer::<i32>()?);
    Some(Json::Number(format!("{}e{exponent}", BigInt::from_signed_bytes_be(&bytes))))
}
