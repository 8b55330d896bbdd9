//! Times on the command line. `--since` and `--until` of the commands that read records are local; all others are UTC.

use std::io::IsTerminal as _;
use std::sync::Once;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, Zoned};
use klamm_types::{UnitError, parse_duration, parse_time};

use crate::output::note_directly;

/// [`parse_time`], with a note on a terminal if the user may have meant the local time. It also takes what [`parse_local`]
/// does, except a bare duration, which may be meant forward.
pub fn parse_utc(text: &str, now_ms: i64) -> Result<i64, UnitError> {
    static NOTE: Once = Once::new();
    let text = text.trim().trim_start_matches('@');
    let now = Timestamp::from_millisecond(now_ms).unwrap_or_default().to_zoned(TimeZone::UTC);
    let has_words =
        || text.ends_with(" ago") || text.ends_with(" UTC") || text.starts_with(char::is_alphabetic);
    let time_ms = parse_time(text, now_ms)
        .or_else(|error| parse_local(text, &now).ok().filter(|_| has_words()).ok_or(error))?;
    if std::io::stderr().is_terminal()
        && let Some(note) = utc_note(text.trim(), time_ms, &TimeZone::system())
    {
        NOTE.call_once(|| note_directly(note));
    }
    Ok(time_ms)
}

fn utc_note(text: &str, time_ms: i64, zone: &TimeZone) -> Option<String> {
    let time = Timestamp::from_millisecond(time_ms).ok()?;
    let utc = TimeZone::UTC.to_datetime(time);
    let here = time.to_zoned(zone.clone());
    (local(text, utc.date()) == Some(utc) && !here.offset().is_zero()).then(|| {
        format!(
            "{text} is read as UTC, which is {} here; the local time is {}{}",
            here.strftime("%F %H:%M %Z"),
            utc.strftime("%FT%T"),
            here.strftime("%:z")
        )
    })
}

const EXPECTED: &str = "expected a duration (15m, 2h, 1d), a time today (09:30), today or yesterday with an optional \
    time, a date (2026-01-01) with an optional time, or seconds or milliseconds since 1970";

/// Parses the TIME of `--since` and `--until`, in the zone of `now`. A duration counts backward.
pub fn parse_local(text: &str, now: &Zoned) -> Result<i64, String> {
    // `consume -o` puts an @ before a time.
    let trimmed = text.trim().trim_start_matches('@');
    if let Some(time) = trimmed.strip_suffix(" UTC") {
        return parse_local(time, &now.with_time_zone(TimeZone::UTC));
    }
    let is_number = trimmed.bytes().all(|byte| byte.is_ascii_digit());
    let time_ms = match local(trimmed, now.date()) {
        Some(local) => {
            local.to_zoned(now.time_zone().clone()).ok().map(|time| time.timestamp().as_millisecond())
        }
        // It could be seconds or minutes before now, or a time of day.
        None if is_number && trimmed.len() < 9 => None,
        None if is_number => parse_time(trimmed, 0).ok(),
        None => before(trimmed, now).or_else(|| parse_time(trimmed, now.timestamp().as_millisecond()).ok()),
    };
    time_ms.ok_or_else(|| format!("{text:?} is not a time; {EXPECTED}"))
}

/// A date or time without an offset.
fn local(text: &str, today: Date) -> Option<DateTime> {
    let (first, rest) = text.split_once(' ').unwrap_or((text, "00:00"));
    let day = match first.to_ascii_lowercase().as_str() {
        "today" => today,
        "yesterday" => today.yesterday().ok()?,
        _ if text.parse::<Timestamp>().is_ok() => return None,
        _ if matches!(text.len(), 12 | 14) && text.bytes().all(|byte| byte.is_ascii_digit()) => {
            return format!("{}T{}", &text[..8], &text[8..]).parse().ok();
        }
        _ => match time_of_day(text) {
            Some(time) => return Some(today.to_datetime(time)),
            None => return text.parse().ok(),
        },
    };
    Some(day.to_datetime(time_of_day(rest.trim())?))
}

fn time_of_day(text: &str) -> Option<Time> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b':' | b'.'));
    let padding = if text.find(':')? == 1 { "0" } else { "" };
    format!("{padding}{text}").parse().ok().filter(|_| is_plain)
}

/// `15m`, `-15m`, `1h30m`, `2 hours ago`.
fn before(text: &str, now: &Zoned) -> Option<i64> {
    let text = text.strip_prefix('-').or_else(|| text.strip_suffix(" ago")).unwrap_or(text);
    let time = match parse_duration(text) {
        Ok(duration) => now.timestamp().checked_sub(duration).ok()?,
        Err(_) if text.contains([':', '+', '-']) => return None,
        Err(_) => now.checked_sub(text.parse::<Span>().ok()?).ok()?.timestamp(),
    };
    Some(time.as_millisecond())
}

#[cfg(test)]
mod tests {
    use jiff::tz::TimeZone;

    use super::*;

    /// Noon on the day after the clocks were put forward.
    fn now() -> Zoned {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        "2026-03-30T10:00Z".parse::<Timestamp>().unwrap().to_zoned(zone)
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
            ("1767225600", "2026-01-01T00:00"),
            ("1767225600000", "2026-01-01T00:00"),
        ] {
            let expected = format!("{utc}Z").parse::<Timestamp>().unwrap().as_millisecond();
            assert_eq!(parse_local(text, &now()), Ok(expected), "{text}");
        }
    }

    #[test]
    fn only_a_time_without_an_offset_gets_a_note_and_only_outside_utc() {
        let note = |text, zone: &TimeZone| utc_note(text, parse_time(text, 1_767_225_600_000).unwrap(), zone);
        let zone = now().time_zone().clone();
        for text in ["22:10", "2026-01-01", "2026-01-01T22:10:05", "202601012210"] {
            assert!(note(text, &zone).is_some_and(|note| note.ends_with("+01:00")), "{text}");
            assert_eq!(note(text, &TimeZone::UTC), None, "{text}");
        }
        for text in ["22:10Z", "2026-01-01T22:10+09:00", "-15m", "now", "1767225600"] {
            assert_eq!(note(text, &zone), None, "{text}");
        }
    }

    #[test]
    fn ambiguous_times_are_rejected() {
        for text in ["", "15", "0930", "25:00", "25:00:00", "soon", "yesterday noon", "2026-13-01", "1e99d"] {
            assert!(parse_local(text, &now()).is_err_and(|error| error.contains("yesterday with")), "{text}");
        }
    }
}
