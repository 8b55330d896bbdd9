//! Splits a time, as a program has written it, into its date, its time of day and its zone.

use jiff::civil::{Date, Time};
use jiff::fmt::strtime;
use jiff::fmt::temporal::{DateTimeParser, Pieces};
use jiff::tz::{Offset, TimeZone};

/// The spellings of databases, servers and `date`, without their zones. One whose day and month could be swapped is not among
/// them.
const FORMATS: [&str; 19] = [
    "%Y-%m-%d %T%.f",
    "%Y-%m-%dT%T%.f",
    "%Y-%m-%d %R",
    "%Y-%m-%d",
    "%Y/%m/%d %T%.f",
    "%Y/%m/%d %R",
    "%Y/%m/%d",
    "%d/%b/%Y:%T%.f",
    "%d/%b/%Y %T%.f",
    "%d/%b/%Y:%R",
    "%d-%b-%Y %T%.f",
    "%d %b %Y %T%.f",
    "%d %b %Y %R",
    "%b %e %T%.f",
    "%b %e %T%.f %Y",
    "%b %e %Y %T%.f",
    "%b %e %R",
    "%a %b %e %T%.f %Y",
    "%a %d %b %Y %T%.f",
];

pub(crate) struct Written<'a> {
    /// Syslog writes none.
    pub(crate) year: Option<i16>,
    pub(crate) month: i8,
    pub(crate) day: i8,
    pub(crate) time: Option<Time>,
    pub(crate) zone: WrittenZone<'a>,
}

pub(crate) enum WrittenZone<'a> {
    None,
    Offset(Offset),
    /// As in `[Europe/Berlin]`.
    Named(TimeZone),
    /// As in `CET`. Several zones can share one.
    Abbreviation(&'a str),
}

impl<'a> Written<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        Self::parse_iso(text).or_else(|| Self::parse_words(text))
    }

    pub(super) fn of(date: Date, time: Option<Time>, zone: WrittenZone<'a>) -> Self {
        Self { year: Some(date.year()), month: date.month(), day: date.day(), time, zone }
    }

    fn parse_iso(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text).ok()?;
        let zone = match pieces.to_numeric_offset() {
            Some(offset) => WrittenZone::Offset(offset),
            None => pieces.to_time_zone().ok()?.map_or(WrittenZone::None, WrittenZone::Named),
        };
        Some(Self::of(pieces.date(), pieces.time(), zone))
    }

    fn parse_words(text: &'a str) -> Option<Self> {
        let mut words: Vec<&str> = text.split_whitespace().map(|word| word.trim_end_matches(',')).collect();
        let half_day_hour = take_meridiem(&mut words);
        let zone = take_zone(&mut words)?;
        let rest = words.join(" ").replace(',', ".");
        let parts = parse_parts(&rest)?;
        // `03/04/26` is not a day of the year 3.
        if parts.year().is_some_and(|year| year < 1969) {
            return None;
        }
        let mut time = parts.hour().map(|_| parts.to_time()).transpose().ok()?;
        if let Some(first_hour) = half_day_hour {
            time = Some(in_half_day(time?, first_hour)?);
        }
        Some(Self { year: parts.year(), month: parts.month()?, day: parts.day()?, time, zone })
    }
}

fn parse_parts(text: &str) -> Option<strtime::BrokenDownTime> {
    match text.as_bytes() {
        // Kubernetes' klog and Android's logcat write no year, and the month first.
        [b'0' | b'1', _, b'0'..=b'3', _, b' ', ..] => strtime::parse("%m%d %T%.f", text).ok(),
        [b'0' | b'1', _, b'-', _, _, b' ', ..] => strtime::parse("%m-%d %T%.f", text).ok(),
        bytes => {
            // A failed attempt is slow.
            let separator = bytes.iter().find(|byte| !byte.is_ascii_alphanumeric());
            let mut formats = FORMATS.iter().filter(|format| format.as_bytes().get(2) == separator);
            formats.find_map(|format| strtime::parse(format, text).ok())
        }
    }
}

/// Removes AM or PM, and returns the hour at which that half of the day begins.
fn take_meridiem(words: &mut Vec<&str>) -> Option<i8> {
    let at =
        words.iter().position(|word| word.eq_ignore_ascii_case("AM") || word.eq_ignore_ascii_case("PM"))?;
    Some(if words.remove(at).eq_ignore_ascii_case("AM") { 0 } else { 12 })
}

/// `None` for a contradiction, such as 13:00 AM.
fn in_half_day(time: Time, first_hour: i8) -> Option<Time> {
    let hour = first_hour + time.hour() % 12;
    if hour != time.hour() && !(1..=12).contains(&time.hour()) {
        return None;
    }
    time.with().hour(hour).build().ok()
}

/// Removes the words that name a zone. Go prints both an offset and an abbreviation.
fn take_zone<'a>(words: &mut Vec<&'a str>) -> Option<WrittenZone<'a>> {
    let offset = words.iter().position(|word| word.starts_with(['+', '-'])).map(|at| words.remove(at));
    // Earlier words of letters are the weekday and the month.
    let after_time = words.iter().position(|word| word.contains(':')).unwrap_or(0) + 1;
    let is_name = |at: &usize| words[*at].bytes().all(|byte| byte.is_ascii_alphabetic());
    let name = (after_time..words.len()).find(is_name).map(|at| words.remove(at));
    Some(match (offset, name) {
        (Some(offset), _) => {
            WrittenZone::Offset(DateTimeParser::new().parse_time_zone(offset).ok()?.to_fixed_offset().ok()?)
        }
        (None, Some("UTC" | "GMT" | "Z")) => WrittenZone::Offset(Offset::UTC),
        (None, Some(name)) => WrittenZone::Abbreviation(name),
        (None, None) => WrittenZone::None,
    })
}
