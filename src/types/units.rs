//! Parses and prints sizes and durations, with one syntax for all flags and files.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use thiserror::Error;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{given:?} is not a {what}: {expected}")]
pub struct UnitError {
    pub given: String,
    /// `size`, `duration` or `time`.
    pub what: &'static str,
    /// The forms that are accepted.
    pub expected: &'static str,
}

/// A number of bytes: `1048576`, `64MiB`, `1.5 GB`, `10k` (decimal for `k M G T` and `kB MB GB TB`,
/// binary for `KiB MiB GiB TiB`). Prints with the largest binary unit that divides it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct ByteSize(pub u64);

const SIZE_UNITS: &[(&str, u64)] = &[
    ("", 1),
    ("b", 1),
    ("k", 1_000),
    ("kb", 1_000),
    ("kib", 1 << 10),
    ("m", 1_000_000),
    ("mb", 1_000_000),
    ("mib", 1 << 20),
    ("g", 1_000_000_000),
    ("gb", 1_000_000_000),
    ("gib", 1 << 30),
    ("t", 1_000_000_000_000),
    ("tb", 1_000_000_000_000),
    ("tib", 1 << 40),
];

/// Splits `12.5MiB` into the number and the unit; the unit is lower-cased.
fn split_unit(text: &str) -> Option<(f64, String)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let number: f64 = text[..end].parse().ok()?;
    Some((number, text[end..].trim().to_ascii_lowercase()))
}

impl FromStr for ByteSize {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let error = || UnitError {
            given: text.to_owned(),
            what: "size",
            expected: "a number of bytes, or one with kB, MB, GB, KiB, MiB, GiB",
        };
        if let Ok(bytes) = text.trim().parse::<u64>() {
            return Ok(Self(bytes));
        }
        let (number, unit) = split_unit(text.trim()).ok_or_else(error)?;
        let &(_, factor) = SIZE_UNITS.iter().find(|(name, _)| *name == unit).ok_or_else(error)?;
        let bytes = number * factor as f64;
        if bytes.is_finite() && bytes < u64::MAX as f64 { Ok(Self(bytes as u64)) } else { Err(error()) }
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
        for (name, shift) in units {
            if self.0 >= 1 << shift {
                let whole = self.0 as f64 / (1u64 << shift) as f64;
                let text =
                    if whole.fract() == 0.0 { format!("{whole}{name}") } else { format!("{whole:.1}{name}") };
                return f.pad(&text);
            }
        }
        f.pad(&format!("{}B", self.0))
    }
}

/// A duration as users write it: `250ms`, `1.5h`, `90` (seconds), `6mo`, `1h30m`, `2 hours`, or ISO 8601's `PT15M`.
#[derive(Debug, Clone, Copy)]
pub struct Period {
    /// With 31 days for a month and 366 for a year, so that a retention is never shorter than meant.
    pub length: Duration,
    /// The units, for a time that is counted on the calendar. `None` for a number with one of the short, fixed units.
    pub span: Option<Span>,
}

impl Period {
    pub const AMBIGUOUS_UNIT: &str = "M is ambiguous; m is minutes, and mo is months";

    /// Whether `text` has a capital `M` as a unit, which may mean minutes, months or millions. ISO 8601 has its own rule.
    pub fn has_ambiguous_unit(text: &str) -> bool {
        let has_unit = text.split(|it: char| !it.is_alphabetic()).any(|word| word == "M");
        has_unit && text.contains(|it: char| it.is_ascii_digit()) && !text.contains(['P', 'p'])
    }

    /// Whether it has months or years, whose real lengths vary.
    pub fn has_months(&self) -> bool {
        self.span.is_some_and(|span| span.get_months() != 0 || span.get_years() != 0)
    }
}

impl FromStr for Period {
    type Err = UnitError;

    /// Negative and overflowing values are errors.
    fn from_str(given: &str) -> Result<Self, UnitError> {
        let error = || UnitError {
            given: given.to_owned(),
            what: "duration",
            expected: "a number with ms, s, m, h, d or w, or a whole one with mo or y; without a unit, seconds",
        };
        let text = given.trim();
        if Self::has_ambiguous_unit(text) {
            return Err(UnitError { expected: Self::AMBIGUOUS_UNIT, ..error() });
        }
        if let Some(length) = fixed_length(text) {
            return Ok(Self { length, span: None });
        }
        if text.contains([':', '+', '-']) {
            return Err(error());
        }
        let span = text.replace('Y', "y").parse().map_err(|_| error())?;
        Ok(Self { length: length_of(span).ok_or_else(error)?, span: Some(span) })
    }
}

fn fixed_length(text: &str) -> Option<Duration> {
    let (number, unit) = split_unit(text)?;
    let seconds_per_unit = match unit.as_str() {
        "ns" => 1e-9,
        "us" | "µs" => 1e-6,
        "ms" => 1e-3,
        "" | "s" | "sec" => 1.0,
        "m" | "min" => 60.0,
        "h" => 3_600.0,
        "d" => 86_400.0,
        "w" => 604_800.0,
        _ => return None,
    };
    Duration::try_from_secs_f64(number * seconds_per_unit).ok()
}

fn length_of(span: Span) -> Option<Duration> {
    let days = u64::try_from(i32::from(span.get_years()) * 366 + span.get_months() * 31).ok()?;
    let rest = span.years(0).months(0).to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Duration::from_secs(days * 86_400).checked_add(rest.try_into().ok()?)
}

/// Prints a duration in the largest fitting unit, with at most one decimal: `250ms`, `1.5s`, `15m`.
pub fn print_duration(duration: Duration) -> String {
    let seconds = duration.as_secs_f64();
    let (value, unit) = match seconds {
        s if s < 1e-3 => return format!("{}µs", duration.as_micros()),
        s if s < 1.0 => (s * 1e3, "ms"),
        s if s < 60.0 => (s, "s"),
        s if s < 3_600.0 => (s / 60.0, "m"),
        s if s < 86_400.0 => (s / 3_600.0, "h"),
        s => (s / 86_400.0, "d"),
    };
    let rounded = (value * 10.0).round() / 10.0;
    format!("{rounded}{unit}")
}

/// Converts the signed milliseconds of requests and configs. A negative value becomes zero.
pub fn duration_of_ms(ms: impl Into<i64>) -> Duration {
    Duration::from_millis(ms.into().max(0).unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_parse_and_print() {
        let cases =
            [("0", 0), ("1048576", 1 << 20), ("64MiB", 64 << 20), ("1.5kB", 1_500), ("2 GiB", 2 << 30)];
        for (text, bytes) in cases {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
        for bad in ["", "MiB", "-1", "1XB", "99999999999TiB", "1e9"] {
            assert!(bad.parse::<ByteSize>().is_err(), "{bad}");
        }
        assert_eq!(ByteSize(64 << 20).to_string(), "64MiB");
        assert_eq!(ByteSize(1536).to_string(), "1.5KiB");
        assert_eq!(ByteSize(999).to_string(), "999B");
    }

    #[test]
    fn durations_parse_and_print() {
        const DAY: f64 = 86_400.0;
        for (text, seconds) in [
            ("15m", 900.0),
            ("1.5s", 1.5),
            ("90", 90.0),
            ("1h30m", 5_400.0),
            ("2 days", 2.0 * DAY),
            ("PT6M", 360.0),
            ("6mo", 186.0 * DAY),
            ("P6M", 186.0 * DAY),
            ("1y", 366.0 * DAY),
            ("1Y", 366.0 * DAY),
        ] {
            let period: Period = text.parse().unwrap();
            assert_eq!(period.length.as_secs_f64(), seconds, "{text}");
        }
        for ambiguous in ["6M", "6 M", "1.5M", "1y6M", "6M2d"] {
            assert_eq!(ambiguous.parse::<Period>().unwrap_err().expected, Period::AMBIGUOUS_UNIT);
        }
        for bad in ["", "-1s", "soon", "1h ago", "1mo ago", "01:30:00", "1e99d"] {
            assert!(bad.parse::<Period>().is_err(), "{bad}");
        }
        assert_eq!(print_duration(Duration::from_millis(250)), "250ms");
        assert_eq!(print_duration(Duration::from_secs(90)), "1.5m");
    }
}
