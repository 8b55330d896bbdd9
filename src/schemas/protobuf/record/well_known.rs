//! The types that have a special form in Protobuf's JSON mapping, and decimals.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::fmt::temporal::DateTimePrinter;
use num_bigint::BigInt;
use prost_types::{Duration, Timestamp};

use super::ValueError;
use super::scalar::{base64_bytes, expected, print_base64};
use crate::VALUE_DEPTH_MAX;
use crate::avro::decode::without_exponent;
use crate::avro::logical::big_decimal;
use crate::exact::{Json, JsonRef, Tape, Token};
use crate::protobuf::layout::{Layout, Special};
use crate::protobuf::symbols::{Id, Symbols};
use crate::protobuf::tree::camel_case;

/// The years 1 to 9999.
const TIMESTAMP_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
const NANOS_MAX: u32 = 999_999_999;
/// Converting to digits takes quadratic time.
const DECIMAL_BYTES_MAX: usize = 64 << 10;

/// The fields of a type whose special form is a string.
pub(super) enum Fields {
    Time { seconds: i64, nanos: i32 },
    Paths(Tape<'static>),
}

impl Special {
    /// Appends the string of a `Timestamp` or a `Duration`. Returns `false` if the numbers are no valid one.
    pub(super) fn print_time(self, seconds: i64, nanos: i32, out: &mut String) -> bool {
        match self {
            Self::Timestamp if let Some(time) = civil_time(seconds, nanos) => print_timestamp(time, out),
            Self::Duration if is_duration(seconds, nanos) => print_duration(seconds, nanos, out),
            _ => return false,
        }
        true
    }

    /// What the string in `value` stands for.
    pub(super) fn fields(self, value: JsonRef<'_>) -> Result<Fields, ValueError> {
        let time = |(seconds, nanos)| Fields::Time { seconds, nanos };
        let text = value.as_str();
        let (fields, what) = match self {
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
        fields.ok_or_else(|| expected(what, value).into())
    }
}

/// The message in an `Any` with this type URL.
pub(super) fn packed_type(symbols: &Symbols, url: &str) -> Option<Id> {
    symbols.find_message(url.rsplit_once('/')?.1)
}

/// The number of the field of `google.protobuf.Value` that holds `value`.
pub(super) fn value_field(value: JsonRef<'_>) -> Result<i32, ValueError> {
    Ok(match value.token() {
        Token::Null => 1,
        Token::Number(text) if is_rounded_integer(text) => {
            let number = value.shortened();
            return Err(format!(
                "{number} would lose digits as the double of a google.protobuf.Value; quote it"
            )
            .into());
        }
        Token::Number(_) => 2,
        Token::String(_) => 3,
        Token::Bool(_) => 4,
        Token::Object { .. } => 5,
        Token::Array { .. } => 6,
    })
}

/// Whether `text` is an integer that is neither a double nor the shortest form of one.
fn is_rounded_integer(text: &str) -> bool {
    text.len() > f64::DIGITS as usize
        && !text.contains(['.', 'e', 'E'])
        && text
            .parse::<f64>()
            .is_ok_and(|double| double.to_string() != text && format!("{double:.0}") != text)
}

/// In UTC.
fn civil_time(seconds: i64, nanos: i32) -> Option<DateTime> {
    const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
    if !TIMESTAMP_SECONDS.contains(&seconds) || nanos.cast_unsigned() > NANOS_MAX {
        return None;
    }
    EPOCH.checked_add(SignedDuration::new(seconds, nanos)).ok()
}

fn is_duration(seconds: i64, nanos: i32) -> bool {
    seconds.unsigned_abs() <= DURATION_SECONDS_MAX
        && nanos.unsigned_abs() <= NANOS_MAX
        && seconds.signum() * i64::from(nanos.signum()) >= 0
}

/// The number of digits after the point.
fn precision(nanos: i32) -> u8 {
    match nanos {
        0 => 0,
        _ if nanos % 1_000_000 == 0 => 3,
        _ if nanos % 1_000 == 0 => 6,
        _ => 9,
    }
}

fn print_timestamp(time: DateTime, out: &mut String) {
    let printer = DateTimePrinter::new().precision(Some(precision(time.subsec_nanosecond())));
    out.push('"');
    // Writing to a string cannot fail.
    let _ = printer.print_datetime(&time, &mut *out);
    out.push_str("Z\"");
}

fn print_duration(seconds: i64, nanos: i32, out: &mut String) {
    let mut digits = itoa::Buffer::new();
    out.push_str(if seconds < 0 || nanos < 0 { "\"-" } else { "\"" });
    out.push_str(digits.format(seconds.unsigned_abs()));
    if nanos != 0 {
        out.push('.');
        // A one before the nine digits keeps their leading zeros.
        out.push_str(&digits.format(NANOS_MAX + 1 + nanos.unsigned_abs())[1..=precision(nanos).into()]);
    }
    out.push_str("s\"");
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

/// The string of a `FieldMask`, given its fields, if that loses nothing.
pub(super) fn mask_text(object: &str) -> Option<String> {
    let tape = Tape::parse(object.as_bytes(), 2).ok()?;
    let (_, paths) = tape.root().members().next()?;
    if tape.root().count() != 1 || !paths.is_array() {
        return None;
    }
    let camel = |path: JsonRef<'_>| {
        let path = path.as_str().filter(|path| !path.is_empty() && !path.contains(','))?;
        Some(camel_case(path)).filter(|camel| snake_case(camel) == path)
    };
    Some(paths.items().map(camel).collect::<Option<Vec<_>>>()?.join(","))
}

fn mask(text: &str) -> Option<Fields> {
    let paths = text.split(',').filter(|path| !path.is_empty()).map(|path| Json::String(snake_case(path)));
    (!text.contains('_')).then(|| Fields::Paths(Tape::from(&paths.collect::<Json>())))
}

/// A decimal as filters see it, given its fields. Confluent's becomes a number; of Google's, the string in `value` does.
pub(super) fn decimal_json(object: &str) -> Option<String> {
    let tape = Tape::parse(object.as_bytes(), VALUE_DEPTH_MAX).ok()?;
    let value = tape.root().get("value")?;
    let Some(scale) = tape.root().get("scale") else {
        let number = Tape::parse(value.as_str()?.trim_start_matches('+').as_bytes(), 1).ok()?;
        return Some(format!("{{\"value\":{}}}", number.root().as_number()?));
    };
    let bytes = base64_bytes(value).ok().filter(|bytes| bytes.len() <= DECIMAL_BYTES_MAX)?;
    let exponent = -i64::from(scale.as_number()?.parse::<i32>().ok()?);
    Some(without_exponent(format!("{}e{exponent}", BigInt::from_signed_bytes_be(&bytes))))
}

/// Whether it is a decimal that queries see as a number.
pub(super) fn has_scale(layout: &Layout) -> bool {
    layout.decimal.is_some() && layout.by_name.contains_key("scale")
}

/// The reverse of [`decimal_json`]. `None` if `value` is no decimal in that form.
pub(super) fn decimal_fields(layout: &Layout, value: JsonRef<'_>) -> Option<String> {
    if has_scale(layout) {
        let (unscaled, scale) = big_decimal(value.as_number()?)?;
        let mut bytes = String::new();
        print_base64(&unscaled, &mut bytes);
        return Some(format!("{{\"value\":{bytes},\"scale\":{scale}}}"));
    }
    if layout.decimal.is_none() || value.count() != 1 {
        return None;
    }
    Some(format!("{{\"value\":\"{}\"}}", value.get("value")?.as_number()?))
}
