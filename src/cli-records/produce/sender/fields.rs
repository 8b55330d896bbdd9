//! `--key-field` and `--timestamp-field`: takes a record's key and timestamp from its value.

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::fmt::{rfc2822, strtime};
use klamm_cli_base::format::InputRecord;
use klamm_cli_base::output::warn_directly;
use klamm_query::{LineFormat, Query, QueryError};
use klamm_types::{parse_time, plural};

use super::record::Fixed;
use crate::read::flags::compile_query;

/// The longest part of a field that an error quotes.
const QUOTED_CHARS_MAX: usize = 60;
const YEAR_MS: i64 = 365 * 86_400_000;

#[derive(Debug, Default)]
pub(in crate::produce) struct Fields {
    key: Option<Field>,
    timestamp: Option<Field>,
    empty_is_null: bool,
    /// Whether the values are lines of text, which are sent whatever they have.
    reads_lines: bool,
}

/// What the fields of earlier lines leave for later ones.
#[derive(Default)]
pub(super) struct Lines {
    pub(super) previous_ms: Option<i64>,
    misfits: u64,
    /// The lines that fit, and those of them that have given a key.
    fitting: u64,
    keyed: u64,
    /// The warning for the first, until it is taken.
    warning: Option<String>,
}

impl Lines {
    fn add_misfit(&mut self, why: impl FnOnce() -> String) {
        self.misfits += 1;
        if self.misfits == 1 {
            self.warning =
                Some(format!("{}; such lines are sent anyway, with the time of the line before", why()));
        }
    }

    pub(super) fn take_warning(&mut self) -> Option<String> {
        self.warning.take()
    }

    pub(super) fn summary(&self, fields: &Fields) -> impl Iterator<Item = String> + use<> {
        let misfits = (self.misfits > 1)
            .then(|| format!("{} did not fit, or had no time", plural(self.misfits, "line")));
        let key = fields.key.as_ref().filter(|_| fields.reads_lines && self.fitting > 0 && self.keyed == 0);
        misfits.into_iter().chain(key.map(|field| format!("'{}' is null for every line", field.given)))
    }
}

#[derive(Debug)]
struct Field {
    /// The flag and its value, for messages.
    given: String,
    query: Query,
}

/// Why a record lacks a field.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FieldError {
    OfRecord(String),
    /// Other records would fail too.
    OfQuery(String),
}

impl Field {
    fn new(flag: &str, text: &str, lines: Option<&LineFormat>, as_json: bool) -> anyhow::Result<Self> {
        let given = format!("{flag} {text}");
        let mut query = compile_query(flag, text, lines)?;
        if as_json {
            query = compile_query(flag, &format!("first({text}\n) | values | tojson"), lines)?;
        }
        Ok(Self { given, query })
    }

    fn find(&self, value: Option<&[u8]>, now_ms: i64) -> Result<Option<Vec<u8>>, FieldError> {
        self.query.find(value, now_ms).map_err(|error: QueryError| {
            if error == QueryError::Misfit {
                FieldError::OfRecord("the line does not fit '--parse'".to_owned())
            } else if error.is_of_record() {
                FieldError::OfRecord(format!("'{}': {error}", self.given))
            } else {
                FieldError::OfQuery(format!("'{}': {error}", self.given))
            }
        })
    }

    fn missing(&self, value: Option<&[u8]>, default_flag: &str) -> FieldError {
        let is_json =
            value.is_some_and(|value| serde_json::from_slice::<serde::de::IgnoredAny>(value).is_ok());
        let why = if is_json {
            "the field is missing or null"
        } else {
            "the value is not JSON; '-R' and '--parse' read lines of text"
        };
        FieldError::OfRecord(format!(
            "'{}': {why}; {default_flag} sets a default for such records",
            self.given
        ))
    }
}

impl Fields {
    /// A key that is serialized with a schema (`key_is_json`) keeps the quotes of a string.
    pub(in crate::produce) fn new(
        key: Option<&str>,
        timestamp: Option<&str>,
        lines: Option<&LineFormat>,
        key_is_json: bool,
        empty_is_null: bool,
    ) -> anyhow::Result<Self> {
        if let Some(lines) = lines.filter(|_| key.or(timestamp).is_none()) {
            warn_directly(format_args!(
                "'{lines}' has no effect without '--key-field' or '--timestamp-field', since each record is the line as it is"
            ));
        }
        Ok(Self {
            reads_lines: lines.is_some(),
            key: key.map(|text| Field::new("--key-field", text, lines, key_is_json)).transpose()?,
            timestamp: timestamp
                .map(|text| Field::new("--timestamp-field", text, lines, false))
                .transpose()?,
            empty_is_null,
        })
    }

    pub(in crate::produce) fn is_empty(&self) -> bool {
        self.key.is_none() && self.timestamp.is_none()
    }

    /// Sets the fields that the value has. For the others, the record or `fixed` must have a default, unless it is a line.
    pub(super) fn fill(
        &self,
        record: &mut InputRecord<'_>,
        fixed: &Fixed,
        now_ms: i64,
        lines: &mut Lines,
    ) -> Result<(), FieldError> {
        match self.fill_found(record, fixed, now_ms) {
            Err(FieldError::OfRecord(why)) if self.reads_lines => {
                lines.add_misfit(|| why);
                record.timestamp_ms = record.timestamp_ms.or(lines.previous_ms);
            }
            Err(error) => return Err(error),
            Ok(()) => lines.fitting += 1,
        }
        lines.keyed += u64::from(record.key.is_some());
        lines.previous_ms = record.timestamp_ms.filter(|_| self.reads_lines);
        Ok(())
    }

    fn fill_found(&self, record: &mut InputRecord<'_>, fixed: &Fixed, now_ms: i64) -> Result<(), FieldError> {
        let value = record.value.as_deref();
        if let Some(field) = &self.key {
            match field.find(value, now_ms)? {
                Some(key) => {
                    record.key = (!(self.empty_is_null && key.is_empty())).then_some(Cow::Owned(key));
                }
                None if record.key.is_some() || fixed.has_key || self.reads_lines => {}
                None => return Err(field.missing(value, "-k")),
            }
        }
        if let Some(field) = &self.timestamp {
            match field.find(value, now_ms)? {
                Some(text) => {
                    let text = String::from_utf8_lossy(&text);
                    record.timestamp_ms = Some(time_ms(&text).ok_or_else(|| not_a_time(field, &text))?);
                }
                None if self.reads_lines => {
                    return Err(FieldError::OfRecord(format!("'{}' finds nothing", field.given)));
                }
                None if record.timestamp_ms.or(fixed.timestamp_ms).is_some() => {}
                None => return Err(field.missing(value, "--timestamp")),
            }
        }
        Ok(())
    }

    /// The warning for a time that has been taken from a field.
    pub(super) fn time_warning(&self, timestamp_ms: i64) -> Option<String> {
        let field = self.timestamp.as_ref().filter(|_| timestamp_ms < YEAR_MS)?;
        Some(format!(
            "'{}' gives a time in 1970, because a small number counts as seconds; for a spreadsheet's day number, write \
             '(.FIELD - 25569) * 86400'",
            field.given
        ))
    }
}

fn not_a_time(field: &Field, text: &str) -> FieldError {
    let start: String = text.chars().take(QUOTED_CHARS_MAX).collect();
    FieldError::OfRecord(format!(
        "'{}': {start:?} is not a time since 1970; expected ISO 8601, RFC 2822, or a number of seconds, \
         milliseconds, microseconds or nanoseconds; '.FIELD | strptime(\"%d.%m.%Y\") | mktime' reads other forms",
        field.given
    ))
}

/// Parses an absolute time. Forms that depend on the current time, such as `09:30`, would make a replay wrong.
fn time_ms(text: &str) -> Option<i64> {
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let text = text.trim();
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let time_ms = match whole.len() {
        // These may be dates without separators.
        8 | 12 | 14 if is_digits(text) => parse_time(text, 0).ok(),
        1.. if is_digits(whole) && is_digits(fraction) => since_epoch_ms(whole, fraction),
        _ => match text.parse::<f64>() {
            // With an exponent. Printing gives plain digits.
            Ok(number) if number.is_finite() && number.is_sign_positive() => time_ms(&number.to_string()),
            _ => {
                let iso = text.get(..4).filter(|year| is_digits(year)).and_then(|_| parse_time(text, 0).ok());
                iso.or_else(|| exported_time_ms(text))
            }
        },
    };
    time_ms.filter(|time_ms| *time_ms >= 0)
}

/// The spellings of databases, mail, web servers and `date`. One whose day and month could be swapped is not among them.
fn exported_time_ms(text: &str) -> Option<i64> {
    const FORMATS: [&str; 8] = [
        "%F %T%.f",
        "%FT%T%.f",
        "%F %R",
        "%Y/%m/%d %T%.f",
        "%Y/%m/%d %R",
        "%Y/%m/%d",
        "%d/%b/%Y:%T",
        "%a %b %e %T %Y",
    ];
    if let Ok(time) = rfc2822::DateTimeParser::new().parse_timestamp(text) {
        return Some(time.as_millisecond());
    }
    let mut words: Vec<&str> = text.split_whitespace().collect();
    let is_offset = |word: &&str| word.starts_with(['+', '-']);
    let is_utc = |word: &&str| matches!(*word, "UTC" | "GMT" | "Z");
    let zone = words.iter().position(is_offset).or_else(|| words.iter().position(is_utc));
    let offset = zone.map(|at| words.remove(at)).filter(is_offset);
    // Go prints the zone's name after its offset.
    if offset.is_some() && words.last().is_some_and(|word| word.bytes().all(|byte| byte.is_ascii_uppercase()))
    {
        words.pop();
    }
    let rest = words.join(" ").replace(',', ".");
    let local = FORMATS.iter().find_map(|format| strtime::parse(format, &rest).ok()?.to_datetime().ok());
    // `03/04/26` is not a day of the year 3.
    let local = local.filter(|local| local.year() >= 1969)?;
    format!("{local}{}", offset.unwrap_or("Z")).parse().ok().map(Timestamp::as_millisecond)
}

/// The number of digits tells the unit, which is right for all times from 1973 to 2286.
fn since_epoch_ms(whole: &str, fraction: &str) -> Option<i64> {
    match whole.len() {
        ..=10 => format!("{whole}{fraction:0<3.3}").parse().ok(),
        11..=14 => whole.parse().ok(),
        length @ 15..=17 => whole[..length - 3].parse().ok(),
        length @ 18..=19 => whole[..length - 6].parse().ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_the_forms_that_logs_have() {
        for text in [
            "1700000000.25",
            "1700000000.2509",
            "1.70000000025e9",
            "1700000000250",
            "1700000000250.7",
            "1700000000250999",
            "1700000000250999999",
            "2023-11-14T22:13:20.25Z",
            "2023-11-14T23:13:20.250+01:00",
            "2023-11-14 22:13:20,250",
            "2023-11-14 23:13:20.25 +0100",
            "2023-11-14 23:13:20.25 +0100 CET",
            "2023-11-14 17:13:20.250 -05:00",
            "2023-11-14 22:13:20.250 UTC",
        ] {
            assert_eq!(time_ms(text), Some(1_700_000_000_250), "{text}");
        }
        for text in [
            "1700000000",
            "20231114221320",
            "Tue, 14 Nov 2023 23:13:20 +0100",
            "Tue, 14 Nov 2023 22:13:20 GMT",
            "14/Nov/2023:23:13:20 +0100",
            "Tue Nov 14 22:13:20 UTC 2023",
            "Tue Nov 14 23:13:20 2023 +0100",
            "2023/11/14 22:13:20",
        ] {
            assert_eq!(time_ms(text), Some(1_700_000_000_000), "{text}");
        }
        assert_eq!([time_ms("0"), time_ms("2000")], [Some(0), Some(2_000_000)]);
        assert_eq!([time_ms("2023/11/14"), time_ms("2023/11/14 00:00")], [time_ms("2023-11-14"); 2]);
    }

    #[test]
    fn relative_and_impossible_times_are_rejected() {
        for text in [
            "",
            ".",
            "now",
            "09:30",
            "-15m",
            "-1",
            "-0",
            "1969-12-31",
            "1e300",
            "NaN",
            "true",
            "[1]",
            "größe",
            "01/02/2023 10:00:00",
            "2023-11-14 22:13:20 CST",
        ] {
            assert_eq!(time_ms(text), None, "{text}");
        }
    }

    #[test]
    fn a_key_for_a_schema_is_json() {
        let field = Field::new("--key-field", ".user # a comment", None, true).unwrap();
        assert_eq!(field.find(Some(br#"{"user":"a"}"#), 0), Ok(Some(br#""a""#.to_vec())));
        assert_eq!(field.find(Some(b"{}"), 0), Ok(None));
    }
}
