//! Times on the command line: those that lines can have, and those that are relative to now.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::Time;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{TimeZone, offset};
use klamm_query::times::{LocalZone, TimeParser, YEARS};
use klamm_types::Period;
use thiserror::Error;

use crate::exit::usage;
use crate::output::Output;
use crate::zones;

pub(crate) const TIME_FORMS: &str = "a duration (15m, 2h, 1d), a time today (09:30), today or yesterday with an optional \
    time, a date (2026-01-01) with an optional time, a time from a log, or seconds or milliseconds since 1970";

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TimeError {
    #[error("{0:?} is not a time; expected {TIME_FORMS}")]
    Unreadable(String),
    #[error("{0:?} is not a time: {why}", why = Period::AMBIGUOUS_UNIT)]
    AmbiguousUnit(String),
    #[error("{given:?} is a local time, but {why}")]
    UnknownZone { given: String, why: String },
}

/// The parser of every flag that takes a time. A time without a zone is local, and a duration counts backward. A number of up
/// to seven digits needs an `@` before it.
pub fn parse_time(text: &str, now_ms: i64) -> Result<i64, TimeError> {
    static ELSEWHERE: TimeZone = TimeZone::fixed(offset(1));
    let time_ms = parse_in(zones::local_or_utc, text, now_ms)?;
    if let Some(why) = zones::unknown()
        && parse_in(|| &ELSEWHERE, text, now_ms) != Ok(time_ms)
    {
        return Err(TimeError::UnknownZone { given: trimmed(text).to_owned(), why });
    }
    Ok(time_ms)
}

/// Like [`parse_time`], for a flag of Kafka's scripts. Those are in UTC, unless `--time-zone` is given.
pub fn parse_kafka_time(text: &str, now_ms: i64) -> Result<i64, TimeError> {
    parse_in(zones::chosen_or_utc, text, now_ms)
}

/// Parses `--since` and `--until`. A start in the future gets a warning, since it may be a time that was printed before midnight.
pub fn parse_window(
    since: Option<&str>,
    until: Option<&str>,
    now_ms: i64,
    output: &mut Output,
) -> anyhow::Result<(Option<i64>, Option<i64>)> {
    let parse = |flag: &str, text: Option<&str>| {
        let parsed = text.map(|text| parse_time(text, now_ms)).transpose();
        parsed.map_err(|error| usage(format!("'--{flag}': {error}")))
    };
    let since_ms = parse("since", since)?;
    let until_ms = parse("until", until)?;
    if since_ms.zip(until_ms).is_some_and(|(since_ms, until_ms)| until_ms < since_ms) {
        return Err(usage("'--until' is before '--since', so no record would be selected"));
    }
    if since_ms.is_some_and(|since_ms| since_ms > now_ms) {
        output.warn(format_args!(
            "'--since' is in the future: it is {} now; 'yesterday 23:30' selects a time of the day before",
            Timestamp::from_millisecond(now_ms)?
                .to_zoned_datetime(zones::local_or_utc().clone())
                .strftime("%F %H:%M %Z")
        ));
    }
    Ok((since_ms, until_ms))
}

/// Whether a later run would get another result from `parse`, which is given the current time: as for `-15m`, `09:30` and `yesterday`.
pub fn is_relative<T: PartialEq>(now_ms: i64, parse: impl Fn(i64) -> T) -> bool {
    // The last four days of March all have the same day a month before.
    const LATER_MS: i64 = 5 * 86_400_000;
    parse(now_ms) != parse(now_ms + LATER_MS)
}

fn parse_in(zone: LocalZone, given: &str, now_ms: i64) -> Result<i64, TimeError> {
    let parser = TimeParser { local: zone, is_local: true };
    let text = trimmed(given);
    let is_marked = given.trim().starts_with('@');
    let time_ms = match text.len() {
        _ if !is_digits(text) => parse(text, parser, now_ms).or_else(|| {
            // Without a unit, 9.30 is more likely a time of day.
            before(text, parser, now_ms).filter(|_| text.ends_with(char::is_alphabetic))
        }),
        _ if is_marked || text == "0" => parse(text, parser, now_ms),
        // A short number could be seconds or minutes before now, or a time of day.
        ..=7 => None,
        8 => parse(&format!("{text}T00"), parser, now_ms),
        _ => parse(text, parser, now_ms),
    };
    match time_ms {
        Some(time_ms) => Ok(time_ms),
        None if Period::has_ambiguous_unit(text) => Err(TimeError::AmbiguousUnit(text.to_owned())),
        None => Err(TimeError::Unreadable(text.to_owned())),
    }
}

/// `consume -o` puts an @ before a time.
fn trimmed(text: &str) -> &str {
    text.trim().trim_start_matches('@')
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn parse(text: &str, parser: TimeParser, now_ms: i64) -> Option<i64> {
    static UTC: TimeZone = TimeZone::UTC;
    if let Some(text) = text.strip_suffix(" UTC") {
        return parse(text, TimeParser { local: || &UTC, is_local: true }, now_ms);
    }
    if let Some(duration) = text.strip_prefix('-').or_else(|| text.strip_suffix(" ago")) {
        return before(duration, parser, now_ms);
    }
    if let Some(duration) = text.strip_prefix('+') {
        return shifted(duration, 1, parser, now_ms);
    }
    match text {
        "now" => Some(now_ms),
        // ISO 8601's durations.
        _ if text.starts_with(['P', 'p']) => before(text, parser, now_ms),
        // Scripts write "no end" as milliseconds that, read in a finer unit, would be in the past.
        _ if is_digits(text) && text.len() > 14 && !matches!(text.len(), 16 | 19) => text.parse::<i64>().ok(),
        _ if is_misleading_number(text) => None,
        _ => on_recent_day(text, parser, now_ms).or_else(|| parser.parse(text, now_ms.into())),
    }
}

/// Whether a number is more likely a partial date (`2027`, `202701`), a time of day (`0930`, `9.30`) or a duration than a time in 1970.
fn is_misleading_number(text: &str) -> bool {
    if !is_digits(text) {
        return text.parse::<f64>().is_ok_and(|number| number < 1e9);
    }
    let has_year = text.get(..4).and_then(|year| year.parse().ok()).is_some_and(|year| YEARS.contains(&year));
    (matches!(text.len(), 4 | 6) && has_year) || (matches!(text.len(), 2..=8) && text.starts_with('0'))
}

/// `09:30`, `18:00:05+01:00`, `today`, `yesterday 18:00`.
fn on_recent_day(text: &str, parser: TimeParser, now_ms: i64) -> Option<i64> {
    let (first, rest) = text.split_once(' ').unwrap_or((text, ""));
    let (is_yesterday, clock) = match first.to_ascii_lowercase().as_str() {
        day @ ("today" | "yesterday") => (day == "yesterday", rest.trim()),
        _ if text.is_empty() => return None,
        _ => (false, text),
    };
    let (time, offset) = match clock.find(':') {
        Some(hour_digits @ (1 | 2)) => {
            let iso = format!("1970-01-01T{}{clock}", "0".repeat(2 - hour_digits));
            let pieces = Pieces::parse(&iso).ok()?;
            (pieces.time()?, pieces.to_numeric_offset())
        }
        None if clock.is_empty() => (Time::midnight(), None),
        _ => return None,
    };
    let now = Timestamp::from_millisecond(now_ms).ok()?;
    let today = match offset {
        Some(offset) => offset.to_datetime(now),
        None => (parser.local)().to_datetime(now),
    };
    let civil = if is_yesterday { today.yesterday().ok()? } else { today }.date().to_datetime(time);
    match offset {
        Some(offset) => Some(offset.to_timestamp(civil).ok()?.as_millisecond()),
        None => parser.of_civil(civil, now_ms.into()),
    }
}

/// The time that is `15m`, `1h30m` or `2 hours` before now.
fn before(text: &str, parser: TimeParser, now_ms: i64) -> Option<i64> {
    shifted(text, -1, parser, now_ms)
}

/// `direction` is 1 for the future, and -1 for the past. Months are those of the calendar.
fn shifted(text: &str, direction: i64, parser: TimeParser, now_ms: i64) -> Option<i64> {
    let period: Period = text.parse().ok()?;
    let Some(span) = period.span else {
        return Some(now_ms.saturating_add(direction * millis(period.length)));
    };
    let now = Timestamp::from_millisecond(now_ms).ok()?.to_zoned_datetime((parser.local)().clone());
    Some(now.checked_add(span * direction).ok()?.timestamp().as_millisecond())
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;

    static BERLIN: LazyLock<TimeZone> =
        LazyLock::new(|| TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap());
    static UTC: TimeZone = TimeZone::UTC;

    fn in_utc(text: &str, now_ms: i64) -> Result<i64, TimeError> {
        parse_in(|| &UTC, text, now_ms)
    }

    /// At noon on the day after the clocks were put forward.
    fn in_berlin(text: &str) -> Result<i64, TimeError> {
        parse_in(|| &BERLIN, text, in_utc("2026-03-30T10:00Z", 0).unwrap())
    }

    #[test]
    fn a_shown_time_is_read_back_at_any_hour_of_the_days_when_the_clocks_change() {
        for eve in ["2026-03-28T21:30Z", "2026-10-24T21:30Z"] {
            let start_ms = in_utc(eve, 0).unwrap();
            let hours = || (0..28).map(|hour| start_ms + hour * 3_600_000);
            for time_ms in hours() {
                let time = Timestamp::from_millisecond(time_ms).unwrap().to_zoned_datetime(BERLIN.clone());
                for now_ms in hours() {
                    let shown = zones::show_recent(&time, now_ms, "%T%.3f");
                    assert_eq!(parse_in(|| &BERLIN, &shown, now_ms), Ok(time_ms), "{shown} at {now_ms}");
                }
            }
        }
    }

    #[test]
    fn times_are_local_unless_they_have_an_offset() {
        for (text, utc) in [
            ("15m", "2026-03-30T09:45"),
            ("-15m", "2026-03-30T09:45"),
            ("@-1.5h", "2026-03-30T08:30"),
            ("1h30m", "2026-03-30T08:30"),
            ("2 hours ago", "2026-03-30T08:00"),
            ("2d", "2026-03-28T10:00"),
            ("2mo", "2026-01-30T11:00"),
            ("P1Y", "2025-03-30T10:00"),
            ("now", "2026-03-30T10:00"),
            ("09:30", "2026-03-30T07:30"),
            ("9:30:15", "2026-03-30T07:30:15"),
            ("09:30Z", "2026-03-30T09:30"),
            ("09:30-01:00", "2026-03-30T10:30"),
            ("today", "2026-03-29T22:00"),
            ("yesterday", "2026-03-28T23:00"),
            ("Yesterday 18:00", "2026-03-29T16:00"),
            ("2026-01-01", "2025-12-31T23:00"),
            ("20260101", "2025-12-31T23:00"),
            ("202601010930", "2026-01-01T08:30"),
            ("2026-01-01 09:30", "2026-01-01T08:30"),
            ("2026-01-01T09:30:00Z", "2026-01-01T09:30"),
            ("2026/01/01", "2025-12-31T23:00"),
            ("Jan  1 09:30:00", "2026-01-01T08:30"),
            ("[01/Jan/2026:09:30:00 -0100]", "2026-01-01T10:30"),
            ("2026-01-01 09:30:00.837 CET", "2026-01-01T08:30:00.837"),
            ("1767225600", "2026-01-01T00:00"),
            ("1767225600000", "2026-01-01T00:00"),
        ] {
            let expected = format!("{utc}Z").parse::<Timestamp>().unwrap().as_millisecond();
            assert_eq!(in_berlin(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn times_parse_in_every_form() {
        let now = 1_800_000_000_000;
        let cases = [
            ("now", now),
            ("-15m", now - 900_000),
            ("+1h", now + 3_600_000),
            ("1767225600000", 1_767_225_600_000),
            ("1767225600", 1_767_225_600_000),
            ("2026-01-01", 1_767_225_600_000),
            ("2026-01-01T00:00:00", 1_767_225_600_000),
            ("2026-01-01T00:00:00Z", 1_767_225_600_000),
            ("2026-01-01T01:00:00+01:00", 1_767_225_600_000),
        ];
        for (text, expected) in cases {
            assert_eq!(in_utc(text, now), Ok(expected), "{text}");
        }
    }

    #[test]
    fn times_of_day_and_dates_without_separators_are_not_1970() {
        let now = in_utc("2027-01-15T23:30:00Z", 0).unwrap();
        let cases = [
            ("09:30", "2027-01-15T09:30:00Z"),
            ("9:30", "2027-01-15T09:30:00Z"),
            ("00:00", "2027-01-15T00:00:00Z"),
            ("18:00:05.250Z", "2027-01-15T18:00:05.250Z"),
            ("00:10+01:00", "2027-01-16T00:10:00+01:00"),
            ("09:30-05:00", "2027-01-15T09:30:00-05:00"),
            ("20270101", "2027-01-01T00:00:00Z"),
            ("19991231", "1999-12-31T00:00:00Z"),
            ("202701011230", "2027-01-01T12:30:00Z"),
            ("20270101123005", "2027-01-01T12:30:05Z"),
            ("0", "1970-01-01T00:00:00Z"),
            ("@2000", "1970-01-01T00:33:20Z"),
        ];
        for (text, meant) in cases {
            assert_eq!(in_utc(text, now), in_utc(meant, 0), "{text}");
        }
        for bad in ["25:00", "09:61", "09:30pm", "2027", "202701", "20271301", "0930", "@2027", "9.30"] {
            assert_eq!(in_utc(bad, now), Err(TimeError::Unreadable(trimmed(bad).to_owned())), "{bad}");
        }
    }

    #[test]
    fn a_time_is_relative_by_its_meaning() {
        let now = in_utc("2027-03-28T12:00Z", 0).unwrap();
        for text in ["-1h", "@-1h", "1 hour ago", "PT1H", "-1mo", "now", "yesterday", "09:30Z"] {
            assert!(is_relative(now, |now| in_utc(text, now).unwrap()), "{text}");
        }
        for text in ["2027-01-01", "2027-01-01T09:30-01:00", "1767225600"] {
            assert!(!is_relative(now, |now| in_utc(text, now).unwrap()), "{text}");
        }
    }

    #[test]
    fn ambiguous_times_are_rejected() {
        for text in ["", "15", "0930", "25:00", "25:00:00", "soon", "yesterday noon", "2026-13-01", "1e99d"] {
            assert!(
                in_berlin(text).is_err_and(|error| error.to_string().contains("yesterday with")),
                "{text}"
            );
        }
    }
}
