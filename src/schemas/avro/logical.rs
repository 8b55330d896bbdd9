//! Logical types: which one a type has, and the text of decimals, UUIDs, dates and times.

use jiff::civil::{Date, Time};
use jiff::fmt::temporal::Pieces;
use klamm_json::Decimal;
use num_bigint::{BigInt, Sign};

use super::Shape;
use crate::exact::{Json, JsonRef, Members, with_point};

/// The maximum length of a decimal, since conversion takes quadratic time. PostgreSQL's `numeric` fits.
pub(super) const DECIMAL_DIGITS_MAX: usize = 150_000;
pub(super) const DECIMAL_BYTES_MAX: usize = 64 << 10;

const MILLISECOND: i128 = 1_000_000;
const MICROSECOND: i128 = 1_000;
const SECOND: i128 = 1_000 * MILLISECOND;
const DAY: i128 = 86_400 * SECOND;

/// The name of a type's logical type.
pub(crate) fn name(properties: &Members) -> Option<&str> {
    properties.get("logicalType")?.as_str()
}

/// The logical types that affect a record.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Logical {
    Decimal(DecimalType),
    BigDecimal,
    Uuid,
    Temporal(Temporal),
}

impl Logical {
    pub(super) fn of(properties: &Members, shape: &Shape) -> Option<Self> {
        match name(properties)? {
            "decimal" => DecimalType::of(properties).map(Self::Decimal),
            "big-decimal" => Some(Self::BigDecimal),
            "uuid" => Some(Self::Uuid),
            _ => Temporal::of(properties, *shape == Shape::Long).map(Self::Temporal),
        }
    }
}

/// The logical type `decimal`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct DecimalType {
    precision: usize,
    pub(super) scale: u32,
}

impl DecimalType {
    /// As Avro specifies, a scale above the precision leaves the underlying type.
    pub(crate) fn of(properties: &Members) -> Option<Self> {
        name(properties).filter(|name| *name == "decimal")?;
        let scale: u32 = properties.get("scale").map_or(Some(0), Json::as_integer)?;
        let precision = properties.get("precision").and_then(Json::as_integer).filter(|digits| *digits > 0);
        let precision = precision.unwrap_or(usize::MAX).min(DECIMAL_DIGITS_MAX);
        (scale as usize <= precision).then_some(Self { precision, scale })
    }

    /// The shortest two's complement of the unscaled value. The error says what is expected.
    pub(super) fn bytes(self, value: JsonRef<'_>) -> Result<Vec<u8>, String> {
        let Self { precision, scale } = self;
        let text = value.as_str().or(value.as_number()).ok_or("a decimal number")?;
        if let Some(unscaled) = self.small_unscaled(text) {
            // One bit is for the sign.
            let bits = i128::BITS + 1 - (if unscaled < 0 { !unscaled } else { unscaled }).leading_zeros();
            return Ok(unscaled.to_be_bytes()[size_of::<i128>() - bits.div_ceil(8) as usize..].to_vec());
        }
        let number = Decimal::parse(text).ok_or("a decimal number")?;
        if number.fraction_digits() > scale.into() {
            return Err(format!("a decimal with at most {scale} digits after the point"));
        }
        let unscaled = number.unscaled(scale, precision).ok_or_else(|| {
            format!("a decimal with at most {precision} digits, {scale} of them after the point,")
        })?;
        Ok(unscaled.to_signed_bytes_be())
    }

    /// The unscaled value of a short number without an exponent that fits the type. Most are such, and need no big integer.
    fn small_unscaled(self, text: &str) -> Option<i128> {
        let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
        let point = digits.iter().position(|byte| *byte == b'.').unwrap_or(digits.len());
        let (whole, fraction) = (&digits[..point], digits.get(point + 1..).unwrap_or_default());
        if whole.is_empty() {
            return None;
        }
        let mut magnitude = 0_u64;
        for digit in whole.iter().chain(fraction) {
            magnitude = magnitude.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())?;
        }
        let zeros = self.scale.checked_sub(fraction.len().try_into().ok()?)?;
        let length = magnitude.checked_ilog10().map_or(0, |power| power + 1 + zeros);
        if length as usize > self.precision {
            return None;
        }
        let unscaled = i128::from(magnitude).checked_mul(10_i128.checked_pow(zeros)?)?;
        Some(if text.starts_with('-') { -unscaled } else { unscaled })
    }
}

/// The digits of a decimal, given the two's complement of its unscaled value.
pub(super) fn decimal_text(bytes: &[u8], scale: u32) -> String {
    let unscaled = BigInt::from_signed_bytes_be(bytes);
    let mut text = with_point(unscaled.magnitude().to_string(), scale as usize);
    if unscaled.sign() == Sign::Minus {
        text.insert(0, '-');
    }
    text
}

/// The unscaled value and the scale of a `big-decimal`, which keeps the digits as they are written.
pub(crate) fn big_decimal(text: &str) -> Option<(Vec<u8>, i32)> {
    Decimal::parse(text).filter(|_| text.len() <= DECIMAL_DIGITS_MAX)?;
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let scale = i32::try_from(fraction.len()).ok()?.checked_sub(exponent.parse().ok()?)?;
    Some(([whole, fraction].concat().parse::<BigInt>().ok()?.to_signed_bytes_be(), scale))
}

pub(crate) fn is_big_decimal(properties: &Members) -> bool {
    name(properties) == Some("big-decimal")
}

/// Extends a two's complement to `size` bytes.
pub(super) fn widened(bytes: &[u8], size: usize) -> Option<Vec<u8>> {
    let sign = if bytes.first().is_some_and(|byte| byte & 0x80 != 0) { 0xff } else { 0 };
    let missing = size.checked_sub(bytes.len()).filter(|_| size <= DECIMAL_BYTES_MAX)?;
    Some(std::iter::repeat_n(sign, missing).chain(bytes.iter().copied()).collect())
}

/// Whether `text` has the form of RFC 4122.
pub(super) fn is_uuid(text: &str) -> bool {
    // Random digits and letters would defeat branch prediction, so all are counted.
    let digits = || text.bytes().filter(u8::is_ascii_hexdigit).count();
    text.len() == 36 && [8, 13, 18, 23].iter().all(|at| text.as_bytes()[*at] == b'-') && digits() == 32
}

pub(super) fn uuid(text: &str) -> Option<[u8; 16]> {
    if !is_uuid(text) {
        return None;
    }
    crate::prefix::guid_of_text(text).map(|uuid| uuid.0)
}

/// A logical type that counts units of time. The units are in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Temporal {
    Date,
    Time { unit: i128 },
    Timestamp { unit: i128 },
    LocalTimestamp { unit: i128 },
}

impl Temporal {
    /// A logical type on the wrong underlying type does not count.
    pub(super) fn of(properties: &Members, is_long: bool) -> Option<Self> {
        Some(match (name(properties)?, is_long) {
            ("date", false) => Self::Date,
            ("time-millis", false) => Self::Time { unit: MILLISECOND },
            ("time-micros", true) => Self::Time { unit: MICROSECOND },
            ("timestamp-millis", true) => Self::Timestamp { unit: MILLISECOND },
            ("timestamp-micros", true) => Self::Timestamp { unit: MICROSECOND },
            ("timestamp-nanos", true) => Self::Timestamp { unit: 1 },
            ("local-timestamp-millis", true) => Self::LocalTimestamp { unit: MILLISECOND },
            ("local-timestamp-micros", true) => Self::LocalTimestamp { unit: MICROSECOND },
            ("local-timestamp-nanos", true) => Self::LocalTimestamp { unit: 1 },
            _ => return None,
        })
    }

    fn unit(self) -> i128 {
        match self {
            Self::Date => DAY,
            Self::Time { unit } | Self::Timestamp { unit } | Self::LocalTimestamp { unit } => unit,
        }
    }

    /// A time of day lies within a day.
    pub(super) fn allows(self, count: i64) -> bool {
        !matches!(self, Self::Time { .. }) || (0..DAY / self.unit()).contains(&count.into())
    }

    /// The count for a text in ISO 8601, if no part of the text is lost.
    pub(super) fn count(self, text: &str) -> Option<i64> {
        // The parser would turn a leap second into the second before it.
        if text.contains(":60") {
            return None;
        }
        let of_day = |time: Time| time.duration_since(Time::midnight()).as_nanos();
        let nanoseconds = if let Self::Time { .. } = self {
            let is_time = text.contains(':') && text.bytes().all(|byte| b"0123456789:.,".contains(&byte));
            of_day(text.parse().ok().filter(|_| is_time)?)
        } else {
            // Eight digits are a date in the basic format, but more likely a count in quotes.
            let pieces = Pieces::parse(text).ok().filter(|_| text.contains('-') || text.contains('T'))?;
            let day = pieces.date().duration_since(Date::constant(1970, 1, 1)).as_nanos();
            match (self, pieces.time(), pieces.to_numeric_offset()) {
                (Self::Date, None, None) => day,
                (Self::Timestamp { .. }, Some(time), Some(offset)) => {
                    day + of_day(time) - i128::from(offset.seconds()) * SECOND
                }
                (Self::LocalTimestamp { .. }, Some(time), None) => day + of_day(time),
                _ => return None,
            }
        };
        (nanoseconds % self.unit() == 0).then(|| (nanoseconds / self.unit()).try_into().ok())?
    }

    /// What a value must be, for messages.
    pub(super) fn expected(self) -> String {
        let (units, fraction) = match self.unit() {
            MILLISECOND => ("milliseconds", ".123"),
            MICROSECOND => ("microseconds", ".123456"),
            _ => ("nanoseconds", ".123456789"),
        };
        match self {
            Self::Date => "a number of days or a date such as \"2024-05-17\"".to_owned(),
            Self::Time { .. } => {
                format!("a number of {units} within a day or a time such as \"09:30:00{fraction}\"")
            }
            Self::Timestamp { .. } => {
                format!(
                    "a number of {units} or a time with an offset such as \"2024-05-17T09:30:00{fraction}Z\""
                )
            }
            Self::LocalTimestamp { .. } => {
                format!(
                    "a number of {units} or a time without an offset such as \"2024-05-17T09:30:00{fraction}\""
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exact::Token;

    #[test]
    fn a_decimal_has_the_same_bytes_with_and_without_an_exponent() {
        let numbers = "0 -0.00 1.27 1.28 -1.28 -1.29 327.68 -327.68 99.99 100 0.001 1.500 007. 18446744073709551615 18446744073709551616";
        for (precision, scale) in [(4, 2), (2, 2), (20, 0), (38, 18), (60, 30)] {
            let bytes =
                |text: &str| DecimalType { precision, scale }.bytes(Token::String(text.into()).value());
            for text in numbers.split(' ') {
                assert_eq!(bytes(text), bytes(&format!("{text}e0")), "{text} with {precision}, {scale}");
            }
        }
    }
}
