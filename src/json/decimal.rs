//! Decimal numbers of any length.

use std::cmp::Ordering;

use num_bigint::{BigInt, BigUint};

use crate::scan::leading_digits;

/// Larger exponents count as this one, so that sums of exponents cannot overflow.
const EXPONENT_MAX: i64 = 1 << 60;
/// The number of decimal digits that always fit a `u64`.
const WORD_DIGITS: usize = 19;

/// A number in the text from which it was parsed: sign × 0.DIGITS × 10^magnitude. Parsing and comparing it allocate
/// nothing.
#[derive(Debug, Clone, Copy)]
pub struct DecimalRef<'a> {
    /// -1, 0 or 1.
    sign: i8,
    /// From the first to the last digit that is not zero. It may contain the decimal point.
    significand: &'a [u8],
    magnitude: i64,
}

impl<'a> DecimalRef<'a> {
    /// Reads a JSON number; also one with a plus sign, leading zeros, or no digit on one side of the point.
    #[inline]
    pub fn parse(text: &'a [u8]) -> Option<Self> {
        let (sign, text) = split_sign(text);
        let point = leading_digits(text);
        let end = match &text[point..] {
            [b'.', fraction @ ..] => point + 1 + leading_digits(fraction),
            _ => point,
        };
        let (mantissa, exponent) = match text.split_at(end) {
            ([] | [b'.'], _) => return None,
            (mantissa, []) => (mantissa, 0),
            (mantissa, [b'e' | b'E', exponent @ ..]) => (mantissa, parse_exponent(exponent)?),
            _ => return None,
        };
        let is_significant = |byte: &u8| matches!(byte, b'1'..=b'9');
        let Some(first) = mantissa.iter().position(is_significant) else {
            return Some(Self { sign: 0, significand: &[], magnitude: 0 });
        };
        let last = mantissa.iter().rposition(is_significant)?;
        let magnitude = exponent + point as i64 - first as i64 + i64::from(first > point);
        Some(Self { sign, significand: &mantissa[first..=last], magnitude })
    }

    /// The power of ten just above the first significant digit: 3 for 120, and -1 for 0.05.
    pub fn magnitude(&self) -> i64 {
        self.magnitude
    }

    #[inline]
    pub fn compare(&self, other: &DecimalRef<'_>) -> Ordering {
        let absolute =
            || self.magnitude.cmp(&other.magnitude).then_with(|| self.digits().cmp(other.digits()));
        match (self.sign, other.sign) {
            (1, 1) => absolute(),
            (-1, -1) => absolute().reverse(),
            _ => self.sign.cmp(&other.sign),
        }
    }

    #[inline]
    fn digits(&self) -> impl Iterator<Item = &u8> {
        self.significand.iter().filter(|byte| **byte != b'.')
    }
}

#[inline]
fn split_sign(text: &[u8]) -> (i8, &[u8]) {
    match text {
        [b'-', rest @ ..] => (-1, rest),
        [b'+', rest @ ..] | rest => (1, rest),
    }
}

fn parse_exponent(text: &[u8]) -> Option<i64> {
    let (sign, digits) = split_sign(text);
    if digits.is_empty() || leading_digits(digits) < digits.len() {
        return None;
    }
    let exponent = str::from_utf8(digits).ok()?.parse().unwrap_or(EXPONENT_MAX);
    Some(i64::from(sign) * exponent.min(EXPONENT_MAX))
}

/// An owned [`DecimalRef`]. Equal numbers have equal fields, however they were written.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Decimal {
    is_negative: bool,
    /// Without leading and trailing zeros; empty for 0.
    digits: String,
    /// The power of ten of the last digit.
    exponent: i64,
}

impl Decimal {
    /// See [`DecimalRef::parse`].
    pub fn parse(text: &str) -> Option<Self> {
        let number = DecimalRef::parse(text.as_bytes())?;
        let digits: String = number.digits().map(|digit| char::from(*digit)).collect();
        let exponent = number.magnitude - digits.len() as i64;
        Some(Self { is_negative: number.sign < 0, digits, exponent })
    }

    fn as_ref(&self) -> DecimalRef<'_> {
        DecimalRef {
            sign: if self.is_negative { -1 } else { i8::from(!self.is_zero()) },
            significand: self.digits.as_bytes(),
            magnitude: self.exponent + self.digits.len() as i64,
        }
    }

    pub fn is_zero(&self) -> bool {
        self.digits.is_empty()
    }

    pub fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// `None` for a number that has a fraction or does not fit.
    pub fn to_i128(&self) -> Option<i128> {
        let magnitude = if self.is_zero() { 0 } else { self.digits.parse::<i128>().ok()? };
        let magnitude = magnitude.checked_mul(10_i128.checked_pow(self.exponent.try_into().ok()?)?)?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    /// The number times 10 to the power of `scale`, if that is an integer of at most `digits_max` digits.
    pub fn unscaled(&self, scale: u32, digits_max: usize) -> Option<BigInt> {
        if self.is_zero() {
            return Some(BigInt::ZERO);
        }
        let zeros = u32::try_from(self.exponent + i64::from(scale)).ok()?;
        if self.digits.len() + zeros as usize > digits_max {
            return None;
        }
        let magnitude = self.digits.parse::<BigInt>().ok()? * BigInt::from(10).pow(zeros);
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    /// The number of significant digits.
    pub fn digits(&self) -> usize {
        self.digits.len()
    }

    /// The number of digits after the point, without trailing zeros.
    pub fn fraction_digits(&self) -> u64 {
        self.exponent.min(0).unsigned_abs()
    }

    /// The time is proportional to the product of both lengths, whatever the exponents.
    pub fn is_multiple_of(&self, other: &Self) -> bool {
        let (Ok(divisor), Ok(zeros)) =
            (other.digits.parse::<BigUint>(), u64::try_from(self.exponent - other.exponent))
        else {
            return self.is_zero();
        };
        let remainder = self.digits.as_bytes().chunks(WORD_DIGITS).fold(BigUint::ZERO, |remainder, word| {
            let (value, unit) = word.iter().fold((0_u64, 1_u64), |(value, unit), digit| {
                (value * 10 + u64::from(digit - b'0'), unit * 10)
            });
            (remainder * unit + value) % &divisor
        });
        remainder * BigUint::from(10_u8).modpow(&zeros.into(), &divisor) % &divisor == BigUint::ZERO
    }
}

/// A JSON number in exponent notation, the same for equal numbers.
impl std::fmt::Display for Decimal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        write!(f, "{sign}{:0>1}e{}", self.digits, self.exponent)
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_ref().compare(&other.as_ref())
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decimal(text: &str) -> Decimal {
        Decimal::parse(text).unwrap()
    }

    #[test]
    fn numbers_are_ordered_by_all_their_digits() {
        let ascending = [
            "-1e400",
            "-10",
            "-9.5",
            "-1e-400",
            "0",
            "0.01",
            "1234567890123.4567",
            "1234567890123.4568",
            "1e400",
        ];
        assert!(ascending.map(decimal).is_sorted_by(|one, other| one < other));
        for (one, other) in
            [("-0.0", "0e9"), ("1.50", "15e-1"), ("+.5", "0.5"), ("007.", "7"), ("1200", "1.2E+3")]
        {
            assert_eq!(decimal(one), decimal(other));
        }
    }

    #[test]
    fn text_that_is_no_number_is_rejected() {
        for text in ["", "-", ".", "-.", "--1", "1e", "e1", "1.2.3", " 1", "1_0", "NaN", "1e+-1"] {
            assert_eq!(Decimal::parse(text), None, "{text}");
        }
    }

    #[test]
    fn multiples_are_exact() {
        for (number, divisor, expected) in [
            ("123456789012345678.90", "0.01", true),
            ("123456789012345678.901", "0.01", false),
            ("0.3", "0.1", true),
            ("1e999999999999", "2.5", true),
            ("1e999999999999", "3", false),
            ("-370370367037037036703703703670", "123456789012345678901234567890", true),
            ("0", "7", true),
            ("5", "0", false),
        ] {
            assert_eq!(decimal(number).is_multiple_of(&decimal(divisor)), expected, "{number} by {divisor}");
        }
    }
}
