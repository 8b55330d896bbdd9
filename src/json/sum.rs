//! Exact sums of decimal numbers.

use std::fmt;

use num_bigint::BigInt;

use crate::Decimal;

/// Above the range of a double, on both sides of the point.
const DIGITS_MAX: u32 = 1_000;
/// So many digits always fit an `i64`.
const SHORT_DIGITS_MAX: usize = 18;

/// It has as many digits after the point as the longest of its terms.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sum {
    /// The sum is `(small + large) / 10^scale`. Only what does not fit `small` needs an allocation.
    small: i128,
    large: Option<Box<BigInt>>,
    scale: u32,
}

impl Sum {
    /// Adds a JSON number. Returns false if it is none, or has more than a thousand digits.
    #[inline]
    pub fn add_text(&mut self, text: &[u8]) -> bool {
        let short = short(text).map(|(small, scale)| Self { small, large: None, scale });
        short.or_else(|| long(text)).map(|term| self.add(&term)).is_some()
    }

    #[inline]
    pub fn add(&mut self, other: &Self) {
        let scale = self.scale.max(other.scale);
        if let (Some(one), Some(other)) = (self.small_unscaled(scale), other.small_unscaled(scale))
            && let Some(small) = one.checked_add(other)
        {
            self.small = small;
            self.scale = scale;
            return;
        }
        self.add_large(other, scale);
    }

    fn add_large(&mut self, other: &Self, scale: u32) {
        let sum = self.unscaled(scale) + other.unscaled(scale);
        *self = match i128::try_from(&sum) {
            Ok(small) => Self { small, large: None, scale },
            Err(_) => Self { small: 0, large: Some(Box::new(sum)), scale },
        };
    }

    /// Like [`Self::unscaled`], if that fits.
    #[inline]
    fn small_unscaled(&self, scale: u32) -> Option<i128> {
        if self.large.is_some() {
            return None;
        }
        if scale == self.scale {
            return Some(self.small);
        }
        self.small.checked_mul(10_i128.checked_pow(scale - self.scale)?)
    }

    fn unscaled(&self, scale: u32) -> BigInt {
        let sum = self.large.as_deref().map_or_else(|| self.small.into(), |large| large + self.small);
        sum * BigInt::from(10).pow(scale - self.scale)
    }
}

/// The digits and the scale of a number without an exponent.
#[inline]
fn short(text: &[u8]) -> Option<(i128, u32)> {
    let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |digits| (-1, digits));
    if !(1..=SHORT_DIGITS_MAX).contains(&digits.len()) {
        return None;
    }
    let (mut value, mut scale) = (0_i64, None);
    for (index, byte) in digits.iter().enumerate() {
        match byte {
            b'0'..=b'9' => value = value * 10 + i64::from(byte - b'0'),
            b'.' if scale.is_none() => scale = u32::try_from(digits.len() - index - 1).ok(),
            _ => return None,
        }
    }
    Some(((sign * value).into(), scale.unwrap_or(0)))
}

fn long(text: &[u8]) -> Option<Sum> {
    let number = Decimal::parse(str::from_utf8(text).ok()?)?;
    let scale = u32::try_from(number.fraction_digits()).ok().filter(|scale| *scale <= DIGITS_MAX)?;
    let large = number.unscaled(scale, (DIGITS_MAX + scale) as usize)?;
    Some(Sum { small: 0, large: Some(Box::new(large)), scale })
}

impl fmt::Display for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unscaled = match self.large {
            None => self.small.to_string(),
            Some(_) => self.unscaled(self.scale).to_string(),
        };
        let scale = self.scale as usize;
        let (sign, digits) = unscaled.split_at(unscaled.starts_with('-').into());
        match digits.split_at(digits.len().saturating_sub(scale)) {
            (whole, "") => write!(f, "{sign}{whole}"),
            (whole, fraction) => write!(f, "{sign}{whole:0>1}.{fraction:0>scale$}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_digit_counts() {
        let huge = "9".repeat(40);
        for (terms, expected) in [
            (&["0.1", "0.2"][..], "0.3".to_owned()),
            (&["12.50", "1", "-14"], "-0.50".to_owned()),
            (&["9007199254740993", "1e-3", "2E+2"], "9007199254741193.001".to_owned()),
            (&[&huge, "1", "0.5"], format!("1{}.5", "0".repeat(40))),
            (&["0.005", "-0.01"], "-0.005".to_owned()),
            (&["999999999999999999", "1e-30", "1"], format!("1{}.{:0>30}", "0".repeat(18), 1)),
            (&[], "0".to_owned()),
        ] {
            let mut sum = Sum::default();
            assert!(terms.iter().all(|term| sum.add_text(term.as_bytes())));
            assert_eq!(sum.to_string(), expected);
        }
        assert!(
            ["1e9999", "1e-9999", "true", ""].iter().all(|text| !Sum::default().add_text(text.as_bytes()))
        );
    }
}
