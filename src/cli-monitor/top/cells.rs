//! List cells: names and numbers that sort by value and print in a bounded width.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::fmt;

const UNKNOWN: &str = "-";

#[derive(Debug, Clone, PartialEq)]
pub enum Cell<'a> {
    /// User-supplied text.
    Text(Cow<'a, str>),
    /// A broker id or partition number.
    Id(i32),
    /// A count of problems. 0 prints as a dash.
    Problems(usize),
    Count(Option<f64>),
    /// Printed with all digits.
    Offset(Option<i64>),
    /// Per second.
    Rate(Option<f64>),
    Bytes(Option<f64>),
    Seconds(Option<f64>),
    /// A fraction between 0 and 1.
    Share(Option<f64>),
}

impl Cell<'_> {
    /// Numbers sort descending, names and ids ascending, and unknown values last.
    pub fn order(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (Self::Id(a), Self::Id(b)) => a.cmp(b),
            _ => other.size().total_cmp(&self.size()),
        }
    }

    fn size(&self) -> f64 {
        let size = match self {
            Self::Text(_) | Self::Id(_) => None,
            Self::Problems(count) => Some(*count as f64),
            Self::Offset(offset) => offset.map(|offset| offset as f64),
            Self::Count(size)
            | Self::Rate(size)
            | Self::Bytes(size)
            | Self::Seconds(size)
            | Self::Share(size) => *size,
        };
        size.unwrap_or(f64::NEG_INFINITY)
    }

    pub fn is_problem(&self) -> bool {
        matches!(self, Self::Problems(1..))
    }
}

impl<'a, T: Into<Cow<'a, str>>> From<T> for Cell<'a> {
    fn from(text: T) -> Self {
        Self::Text(text.into())
    }
}

impl fmt::Display for Cell<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Self::Text(text) => return f.write_str(text),
            Self::Id(id) => return write!(f, "{id}"),
            Self::Problems(0) => None,
            Self::Problems(count) => return write!(f, "{count}"),
            Self::Offset(offset) => offset.map(|offset| offset.to_string()),
            Self::Count(count) => count.map(self::count),
            Self::Rate(rate) => rate.map(self::rate),
            Self::Bytes(bytes) => bytes.map(self::bytes),
            Self::Seconds(seconds) => seconds.map(self::seconds),
            Self::Share(share) => share.map(|share| format!("{:.0}%", share * 100.0)),
        };
        f.write_str(text.as_deref().unwrap_or(UNKNOWN))
    }
}

/// `9999`, `12.3k`, `4.5M`: at most six characters.
pub fn count(count: f64) -> String {
    if count < 9_999.5 {
        format!("{count:.0}")
    } else {
        scaled(count, 1_000.0, &["", "k", "M", "G", "T", "P"])
    }
}

/// `0.5`, `123`, `12.3k`: at most five characters.
pub fn rate(rate: f64) -> String {
    scaled(rate, 1_000.0, &["", "k", "M", "G", "T", "P"])
}

/// `512B`, `1.5MiB`, `1023GiB`: at most seven characters.
pub fn bytes(bytes: f64) -> String {
    if bytes < 1_023.5 {
        return format!("{bytes:.0}B");
    }
    scaled(bytes, 1_024.0, &["B", "KiB", "MiB", "GiB", "TiB", "PiB"])
}

/// Uses the largest unit that keeps the number at or above 1, with one decimal below 100.
fn scaled(number: f64, step: f64, units: &[&str]) -> String {
    let mut number = number;
    let mut at = 0;
    while number >= step - 0.5 && at + 1 < units.len() {
        number /= step;
        at += 1;
    }
    let unit = units[at];
    match number {
        0.0 => format!("0{unit}"),
        ..99.95 => format!("{number:.1}{unit}"),
        _ => format!("{number:.0}{unit}"),
    }
}

/// `0s`, `12ms`, `1.5s`, `12m`, `3h`, `45d`: at most five characters for any realistic value.
pub fn seconds(seconds: f64) -> String {
    match seconds {
        ..0.000_05 => "0s".to_owned(),
        ..0.009_95 => format!("{:.1}ms", seconds * 1e3),
        ..0.999_5 => format!("{:.0}ms", seconds * 1e3),
        ..9.95 => format!("{seconds:.1}s"),
        ..119.5 => format!("{seconds:.0}s"),
        ..7_170.0 => format!("{:.0}m", seconds / 60.0),
        ..171_000.0 => format!("{:.0}h", seconds / 3_600.0),
        _ => format!("{:.0}d", seconds / 86_400.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_keep_their_width() {
        for (number, as_rate, as_count, as_bytes) in [
            (0.0, "0", "0", "0B"),
            (0.5, "0.5", "0", "0B"),
            (99.96, "100", "100", "100B"),
            (999.6, "1.0k", "1000", "1000B"),
            (1_023.7, "1.0k", "1024", "1.0KiB"),
            (12_345.0, "12.3k", "12.3k", "12.1KiB"),
            (999_600.0, "1.0M", "1.0M", "976KiB"),
            (1_048_000_000.0, "1.0G", "1.0G", "999MiB"),
        ] {
            assert_eq!((&*rate(number), &*count(number), &*bytes(number)), (as_rate, as_count, as_bytes));
        }
        let mut number = 0.01;
        while number < 1e15 {
            assert!(
                rate(number).len() <= 5 && count(number).len() <= 6 && bytes(number).len() <= 7,
                "{number}"
            );
            assert!(seconds(number.min(1e8)).len() <= 5, "{number}");
            number *= 1.07;
        }
    }

    #[test]
    fn the_largest_figures_come_first_and_the_unknown_last() {
        let mut cells = [None, Some(1.0), Some(30.0), Some(2.0)].map(Cell::Rate);
        cells.sort_by(Cell::order);
        assert_eq!(cells.map(|cell| cell.to_string()), ["30.0", "2.0", "1.0", "-"]);
        assert_eq!(Cell::from("a").order(&Cell::from("b")), Ordering::Less);
    }
}
