//! Parses, divides and compares numbers as jq does.
//!
//! jaq keeps the text of a number, but compares it as a double, so that 1234567890123.4567 would equal
//! 1234567890123.4568. Results of arithmetic are doubles, and are still compared as such.

use std::borrow::Cow;
use std::cmp::Ordering;

use jaq_core::ops::Cmp;
use jaq_json::{Error, Num, Val, ValR};
use jaq_std::ValT as _;
use klamm_json::{DecimalRef, scan};

/// `tonumber`. A string need not be JSON: `007`, `+.5`.
pub(crate) fn parse(value: Val) -> ValR {
    let text = match &value {
        Val::Num(_) => return Ok(value),
        Val::TStr(text) => str::from_utf8(text).unwrap_or_default(),
        _ => "",
    };
    let double: f64 =
        text.parse().map_err(|_| Error::str(format_args!("cannot parse {value} as a number")))?;
    // A fraction that keeps its digits is printed with them, so they must be JSON.
    let is_integer = text.trim_start_matches(['+', '-']).bytes().all(|byte| byte.is_ascii_digit());
    if is_integer || scan::is_valid(text.as_bytes(), 0) {
        return <Val as jaq_core::ValT>::from_num(text.trim_start_matches('+'));
    }
    Ok(double.into())
}

/// jaq would give an infinity, which a condition would take for a large number.
pub(crate) fn divide(left: Val, right: Val) -> ValR {
    if matches!(left, Val::Num(_)) && right.as_f64() == Some(0.0) {
        return Err(Error::str(format_args!("cannot divide {left} by zero")));
    }
    left / right
}

/// jq has one type of number, and prints `4 / 2` as `2`.
pub(crate) fn without_zero_fraction(value: Val) -> Val {
    const EXACT_MAX: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;
    match value {
        Val::Num(Num::Float(number)) if number.fract() == 0.0 && number.abs() <= EXACT_MAX => {
            Val::from(number as isize)
        }
        other => other,
    }
}

/// jq drops the fractions first.
pub(crate) fn remainder(left: Val, right: Val) -> ValR {
    let whole = |value: Val| match value.as_f64() {
        Some(number) if !value.is_int() && !number.is_nan() => Val::from(number as isize),
        _ => value,
    };
    whole(left) % whole(right)
}

pub(crate) fn compare_values(left: &Val, operator: Cmp, right: &Val) -> bool {
    let has_fraction = |value: &Val| matches!(value, Val::Num(Num::Dec(_)));
    if (has_fraction(left) || has_fraction(right))
        && let (Some(left), Some(right)) = (digits(left), digits(right))
        && let Some(order) = compare(left.as_bytes(), right.as_bytes())
    {
        return operator.run(&order, &Ordering::Equal);
    }
    operator.run(left, right)
}

fn digits(value: &Val) -> Option<Cow<'_, str>> {
    match value {
        Val::Num(Num::Dec(text)) => Some(Cow::Borrowed(text)),
        Val::Num(integer @ (Num::Int(_) | Num::BigInt(_))) => Some(Cow::Owned(integer.to_string())),
        _ => None,
    }
}

/// Orders the text of two numbers. `None` if one's power of ten does not fit 32 bits.
pub(crate) fn compare(left: &[u8], right: &[u8]) -> Option<Ordering> {
    let is_natural = |text: &[u8]| text.first() != Some(&b'0') && text.iter().all(u8::is_ascii_digit);
    if is_natural(left) && is_natural(right) {
        return Some(left.len().cmp(&right.len()).then_with(|| left.iter().cmp(right)));
    }
    let parse = |text| DecimalRef::parse(text).filter(|number| i32::try_from(number.magnitude()).is_ok());
    Some(parse(left)?.compare(&parse(right)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_ordered_by_every_digit() {
        let ascending: [&[&str]; 11] = [
            &["-1e400"],
            &["-10", "-1e1", "-10.00"],
            &["-0.5"],
            &["0", "-0", "0.000", "0e9"],
            &["1e-8", "0.00000001", "0.001e-5"],
            &["7", "007", "+7", "0.7E+1"],
            &["10.5", "105e-1"],
            &["100"],
            &["1234567890123.4567"],
            &["1234567890123.4568"],
            &["123456789012345678901234567890"],
        ];
        let ranked = || {
            ascending.iter().enumerate().flat_map(|(rank, same)| same.iter().map(move |text| (rank, text)))
        };
        for (left_rank, left) in ranked() {
            for (right_rank, right) in ranked() {
                let order = compare(left.as_bytes(), right.as_bytes());
                assert_eq!(order, Some(left_rank.cmp(&right_rank)), "{left} {right}");
            }
        }
        assert_eq!(compare(b"1e99999999999", b"1"), None);
    }
}
