//! The one parser of absolute times: those in log lines, and those that are pasted from there into a flag.

mod written;

use std::ops::RangeInclusive;

use jiff::civil::{Date, DateTime};
use jiff::fmt::rfc2822;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};
pub(crate) use written::{Written, WrittenZone};

/// A number that starts with one of these years is a date, not a time shortly after 1970.
pub const YEARS: RangeInclusive<i16> = 2001..=2099;
/// A time without a year may be this far ahead, for a clock or a zone that is wrong.
const AHEAD_MS_MAX: i64 = 86_400_000;
/// A time this close to the current one counts as current.
const SKEW_MS_MAX: i64 = 60_000;
/// Lines can be this far out of order without the clocks having been put back.
const DISORDER_MS_MAX: i64 = 600_000;

/// Looks up the local zone. It is called only for a time that needs it, because an unknown zone is an error.
pub type LocalZone = fn() -> &'static TimeZone;

/// What is known of a line's time before it is read. That gives the year to a time that has none, and tells apart the two passes
/// of the hour that is repeated in autumn.
#[derive(Debug, Clone, Copy)]
pub struct TimeContext {
    /// The current time, or the timestamp of a stored record.
    pub now_ms: i64,
    /// The time of the line before.
    pub previous_ms: Option<i64>,
}

impl From<i64> for TimeContext {
    fn from(now_ms: i64) -> Self {
        Self { now_ms, previous_ms: None }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct TimeParser {
    pub local: LocalZone,
    /// False for a log that an earlier release began to ship: a time without a zone is then UTC, unless it has no year.
    pub is_local: bool,
}

impl TimeParser {
    /// Returns milliseconds since 1970. Reads no form that depends on the current day, such as `09:30`, because a replay of lines would then be wrong.
    pub fn parse(self, text: &str, context: TimeContext) -> Option<i64> {
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let text = text.trim();
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        match whole.len() {
            8 | 12 | 14 if is_digits(text) => self.parse_date_or_number(text, context),
            1.. if is_digits(whole) && is_digits(fraction) => since_epoch_ms(whole, fraction),
            _ => match text.parse::<f64>() {
                // With an exponent. Printing gives plain digits.
                Ok(number) if number.is_finite() && number.is_sign_positive() => {
                    self.parse(&number.to_string(), context)
                }
                Ok(_) => None,
                Err(_) => self.parse_text(text, context),
            },
        }
    }

    /// A date and time that has no zone.
    pub fn of_civil(self, time: DateTime, context: TimeContext) -> Option<i64> {
        self.complete(&Written::of(time.date(), Some(time.time()), WrittenZone::None), context)
    }

    /// Digits that may be a date without separators.
    fn parse_date_or_number(self, digits: &str, context: TimeContext) -> Option<i64> {
        let year: i16 = digits[..4].parse().ok()?;
        let number = || since_epoch_ms(digits, "");
        match digits.split_at(8) {
            (date, "") if YEARS.contains(&year) => self.parse_text(date, context),
            (date, "") if (1970..3000).contains(&year) => self.parse_text(date, context).or_else(number),
            (_, "") if year < 1000 => None,
            (date, time) if YEARS.contains(&year) => {
                self.parse_text(&format!("{date}T{time}"), context).or_else(number)
            }
            _ => number(),
        }
    }

    fn parse_text(self, text: &str, context: TimeContext) -> Option<i64> {
        let text = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        let of_mail = || Some(rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?.as_millisecond());
        Written::parse(text).and_then(|written| self.complete(&written, context)).or_else(of_mail)
    }

    fn complete(self, written: &Written<'_>, context: TimeContext) -> Option<i64> {
        Some(self.resolve(written, context)?.as_millisecond())
    }

    pub(crate) fn resolve(self, written: &Written<'_>, context: TimeContext) -> Option<Timestamp> {
        let in_year = |year| {
            let civil = Date::new(year, written.month, written.day)
                .ok()?
                .to_datetime(written.time.unwrap_or_default());
            let offset = match &written.zone {
                WrittenZone::Offset(offset) => *offset,
                WrittenZone::Named(zone) => offset_in(zone, civil, context)?,
                WrittenZone::Abbreviation(name) => offset_named(name, (self.local)(), civil)?,
                WrittenZone::None if self.is_local || written.year.is_none() => {
                    offset_in((self.local)(), civil, context)?
                }
                WrittenZone::None => Offset::UTC,
            };
            offset.to_timestamp(civil).ok()
        };
        if let Some(year) = written.year {
            return in_year(year);
        }
        let latest = Timestamp::from_millisecond(context.now_ms.saturating_add(AHEAD_MS_MAX)).ok()?;
        let year = Offset::MAX.to_datetime(latest).year();
        // Leap years are up to eight years apart.
        (year - 9..=year).rev().filter_map(in_year).find(|time| *time <= latest)
    }
}

/// In the repeated hour, a time is of the second pass if that is now, or if the line before it is much later than its first pass.
fn offset_in(zone: &TimeZone, civil: DateTime, context: TimeContext) -> Option<Offset> {
    let (before, after) = match zone.to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } | AmbiguousOffset::Gap { before: offset, .. } => {
            return Some(offset);
        }
        AmbiguousOffset::Fold { before, after } => (before, after),
    };
    let first_ms = before.to_timestamp(civil).ok()?.as_millisecond();
    let second_ms = after.to_timestamp(civil).ok()?.as_millisecond();
    let is_now = (second_ms - SKEW_MS_MAX..second_ms + SKEW_MS_MAX).contains(&context.now_ms);
    let follows = context.previous_ms.is_some_and(|previous_ms| {
        let back_ms = previous_ms.saturating_sub(first_ms);
        // At the limit, a line stays in the pass of the line before it.
        let was_second =
            Timestamp::from_millisecond(previous_ms).is_ok_and(|time| zone.to_offset(time) == after);
        let is_beyond_first = if was_second { back_ms >= DISORDER_MS_MAX } else { back_ms > DISORDER_MS_MAX };
        is_beyond_first && previous_ms <= second_ms + DISORDER_MS_MAX
    });
    Some(if is_now || follows { after } else { before })
}

/// The offset that `zone` calls `abbreviation`, at that time or in the seasons around it.
fn offset_named(abbreviation: &str, zone: &TimeZone, civil: DateTime) -> Option<Offset> {
    let time = zone.to_timestamp(civil).ok()?;
    [0, 90, -90, 180].into_iter().find_map(|days| {
        let info = zone.to_offset_info(time.checked_add(SignedDuration::from_hours(24 * days)).ok()?);
        (info.abbreviation() == abbreviation).then(|| info.offset())
    })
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
    use std::sync::LazyLock;

    use super::*;

    fn berlin() -> &'static TimeZone {
        static ZONE: LazyLock<TimeZone> =
            LazyLock::new(|| TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap());
        &ZONE
    }

    const IN_UTC: TimeParser = TimeParser { local: berlin, is_local: false };
    const IN_BERLIN: TimeParser = TimeParser { is_local: true, ..IN_UTC };
    const NOW: TimeContext = TimeContext { now_ms: 1_710_000_000_000, previous_ms: None };

    fn time_ms(text: &str) -> Option<i64> {
        IN_UTC.parse(text, NOW)
    }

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
            "2023-11-14 23:13:20.250 CET",
            "2023-11-14 19:13:20.250 -03",
            "2023-11-15T07:13:20.250[+09:00]",
            "14 Nov 2023 23:13:20.250 CET",
            "Nov 14 23:13:20.250",
            "1114 23:13:20.250632",
            "11-14 23:13:20.250",
            "11-14 17:13:20.250 -0500",
        ] {
            assert_eq!(time_ms(text), Some(1_700_000_000_250), "{text}");
        }
        for text in [
            "1700000000",
            "20231114221320",
            "Tue, 14 Nov 2023 23:13:20 +0100",
            "Tue, 14 Nov 2023 22:13:20 GMT",
            "14/Nov/2023:23:13:20 +0100",
            "[14/Nov/2023:23:13:20 +0100]",
            "Tue Nov 14 23:13:20 CET 2023",
            "Tue, 14 Nov 2023 17:13:20 EST",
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
    fn am_and_pm_select_the_half_of_the_day() {
        for (written, utc) in [
            ("2026-01-05 12:30:00 AM +01:00", "2026-01-04T23:30Z"),
            ("2026-01-05 12:30:00 PM +01:00", "2026-01-05T11:30Z"),
            ("2026-01-05 9:30 am", "2026-01-05T09:30Z"),
            ("Jan 5, 2026 9:30:00 PM", "2026-01-05T21:30Z"),
            ("Mon Jan  5 09:30:00 PM CET 2026", "2026-01-05T20:30Z"),
        ] {
            assert_eq!(time_ms(written), Some(time_ms(utc).unwrap()), "{written}");
        }
        for text in ["2026-01-05 13:30:00 AM +01:00", "2026-01-05 00:30:00 PM", "2026-01-05 PM"] {
            assert_eq!(time_ms(text), None, "{text}");
        }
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
            "1e300",
            "NaN",
            "true",
            "[1]",
            "größe",
            "01/02/2023 10:00:00",
            "14-11 10:00:00",
            "1-2 10:00:00",
            "114 10:00:00",
            "2023-11-14 22:13:20 CST",
        ] {
            assert_eq!(time_ms(text), None, "{text}");
        }
    }

    #[test]
    fn a_time_without_a_zone_is_utc_or_local() {
        for text in [
            "2023-11-14 22:13:20.250",
            "Tue Nov 14 22:13:20.250325 2023",
            "14-Nov-2023 22:13:20.250",
            "14 Nov 2023 22:13:20.250",
            "14/Nov/2023:22:13:20.250",
        ] {
            let ms = 1_700_000_000_250;
            assert_eq!(IN_UTC.parse(text, NOW), Some(ms), "{text}");
            assert_eq!(IN_BERLIN.parse(text, NOW), Some(ms - 3_600_000), "{text}");
        }
    }

    #[test]
    fn both_passes_of_the_repeated_hour_keep_their_order() {
        let mut context = NOW;
        for (local, utc) in [
            ("02:10:00", "00:10:00"),
            ("02:09:58", "00:09:58"),
            ("02:50:00", "00:50:00"),
            ("02:40:00", "00:40:00"),
            ("02:01:00", "01:01:00"),
            ("02:57:00", "00:57:00"),
            ("02:05:00", "01:05:00"),
            ("02:55:00", "01:55:00"),
            ("03:00:00", "02:00:00"),
            ("02:50:00", "01:50:00"),
        ] {
            let text = format!("Oct 29 {local}");
            let ms = time_ms(&format!("2023-10-29T{utc}Z")).unwrap();
            assert_eq!(IN_UTC.parse(&text, context), Some(ms), "{text} after the line before");
            assert_eq!(IN_UTC.parse(&text, ms.into()), Some(ms), "{text} in a stored record");
            context.previous_ms = Some(ms);
        }
        assert_eq!(time_ms("2023-10-29 02:30:00 CEST"), time_ms("2023-10-29T00:30Z"));
        assert_eq!(time_ms("2023-10-29 02:30:00 CET"), time_ms("2023-10-29T01:30Z"));
    }
}
