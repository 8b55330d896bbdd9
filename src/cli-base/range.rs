//! Parses `-o`, which selects where reading starts and ends.
//!
//! ```text
//! START            beginning  end  N  -N (before the end)  +N (after the beginning)  start+N  end-N  @TIME
//! START:END        END is exclusive: N  end  end-N  @TIME; a missing START is the beginning
//! s@TIME, e@TIME   kcat's syntax, given as two flags
//! ```
//! Timestamps can be out of order, so a record older than an END time can be anywhere in the log. The log is therefore
//! read to its end and filtered by timestamp ([`Range::window`]).

use crate::times::{TIME_FORMS, TimeError, parse_time};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// This many offsets after the log start offset.
    AfterBeginning(i64),
    /// This many offsets before the end.
    BeforeEnd(i64),
    Offset(i64),
    /// The first record at or after this time.
    TimeMs(i64),
}

/// The exclusive end of the range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// This many offsets before the end.
    Back(i64),
    Offset(i64),
    /// Only records with a timestamp before this time, at any offset.
    TimeMs(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    pub start: Start,
    /// `None` follows the log.
    pub end: Option<End>,
}

impl Default for Range {
    fn default() -> Self {
        Self { start: Start::AfterBeginning(0), end: None }
    }
}

const EXPECTED: &str = "expected beginning, end, N, -N, N:M, @TIME or @TIME:@TIME";

impl Range {
    /// From `start` on, without an end.
    pub fn beginning_at(start: Start) -> Self {
        Self { start, end: None }
    }

    /// Parses all `-o` flags together.
    pub fn parse_all(given: &[String], now_ms: i64) -> Result<Self, String> {
        match given {
            [] => Ok(Self::default()),
            [one] if !one.starts_with("s@") && !one.starts_with("e@") => Self::parse(one, now_ms),
            several => {
                let mut range = Self::default();
                for text in several {
                    let time = |text: &str| marked_time(text, now_ms).map_err(|error| error.to_string());
                    if let Some(start) = text.strip_prefix("s@") {
                        range.start = Start::TimeMs(time(start)?);
                    } else if let Some(end) = text.strip_prefix("e@") {
                        range.end = Some(End::TimeMs(time(end)?));
                    } else {
                        return Err(format!("{text:?}: -o can be repeated only as s@TIME and e@TIME"));
                    }
                }
                range.forward().ok_or_else(|| "e@TIME is before s@TIME".to_owned())
            }
        }
    }

    /// Parses one `-o`.
    fn parse(text: &str, now_ms: i64) -> Result<Self, String> {
        // The first error that says more than that a part is not a time.
        let mut reason = None;
        let mut time = |text: &str, now_ms| match marked_time(text, now_ms) {
            Ok(time_ms) => Some(time_ms),
            Err(TimeError::Unreadable(_)) => None,
            Err(error) => {
                reason.get_or_insert(error);
                None
            }
        };
        // Times can contain colons, so try the whole text first, then split at each colon from the left.
        if let Some(start) = parse_start(text, now_ms, &mut time) {
            return Ok(Self { start, end: None });
        }
        for (at, _) in text.match_indices(':') {
            let before = &text[..at];
            let end = &text[at + 1..];
            if is_hour_and_minute(before, end) {
                continue;
            }
            let start = if before.is_empty() {
                Some(Start::AfterBeginning(0))
            } else {
                parse_start(before, now_ms, &mut time)
            };
            let Some(start) = start else { continue };
            if end.is_empty() {
                return Ok(Self { start, end: None });
            }
            if let Some(end) = parse_end(end, start, now_ms, &mut time) {
                return Self { start, end: Some(end) }.forward().ok_or_else(|| {
                    format!("{text:?} ends before it begins: expected START:END, with END exclusive")
                });
            }
        }
        if !text.contains('@')
            && let Some(time_ms) = time(text, now_ms)
        {
            return Ok(Self::beginning_at(Start::TimeMs(time_ms)));
        }
        Err(match reason {
            Some(reason) => reason.to_string(),
            None if text.contains('@') => format!("{text:?}: {EXPECTED}; TIME is {TIME_FORMS}"),
            None => format!("{text:?}: {EXPECTED}"),
        })
    }

    /// `None` if the range ends before it starts, regardless of the partition's contents.
    fn forward(self) -> Option<Self> {
        let is_backward = match (self.start, self.end) {
            (Start::Offset(start), Some(End::Offset(end)))
            | (Start::TimeMs(start), Some(End::TimeMs(end)))
            | (Start::AfterBeginning(start), Some(End::Offset(end))) => end < start,
            (Start::BeforeEnd(start), Some(End::Back(end))) => end > start,
            _ => false,
        };
        (!is_backward).then_some(self)
    }

    /// Resolves the range for a partition that contains `earliest..latest`. `first_at` finds the first offset at or
    /// after a time. The end is capped at `latest`.
    pub fn resolve<E>(
        &self,
        earliest: i64,
        latest: i64,
        first_at: impl Fn(i64) -> Result<Option<i64>, E>,
    ) -> Result<(i64, Option<i64>), E> {
        let at = |time_ms| Ok(first_at(time_ms)?.unwrap_or(latest));
        let start = match self.start {
            Start::AfterBeginning(count) => earliest.saturating_add(count).min(latest),
            Start::BeforeEnd(count) => latest.saturating_sub(count).max(earliest),
            Start::Offset(offset) => offset,
            Start::TimeMs(time) => at(time)?,
        };
        let end = match self.end {
            None => None,
            Some(End::Back(count)) => Some(latest.saturating_sub(count)),
            Some(End::Offset(offset)) => Some(offset.min(latest)),
            Some(End::TimeMs(_)) => Some(latest),
        };
        Ok((start, end))
    }

    /// False if the range ends before the record at `offset`, whatever the log contains.
    pub fn may_reach(&self, offset: i64) -> bool {
        !matches!(self.end, Some(End::Offset(end)) if end <= offset)
    }

    /// The timestamp to look up for the start, if any.
    pub fn time(&self) -> Option<i64> {
        if let Start::TimeMs(time) = self.start { Some(time) } else { None }
    }

    /// The timestamps to filter by, if the end is a time.
    pub fn window(&self) -> Option<std::ops::Range<i64>> {
        let Some(End::TimeMs(until)) = self.end else { return None };
        Some(self.time().unwrap_or(i64::MIN)..until)
    }
}

/// Whether the colon between the two parts belongs to a time of day: `@18:30` is not a range of epoch seconds.
fn is_hour_and_minute(before: &str, behind: &str) -> bool {
    let is_hour = |hour: &str| hour.len() <= 2 && number(hour).is_some();
    before.strip_prefix('@').is_some_and(is_hour)
        && behind.bytes().take_while(u8::is_ascii_digit).count() == 2
}

/// A time that stood after an `@`. Lookups give negative times other meanings.
fn marked_time(text: &str, now_ms: i64) -> Result<i64, TimeError> {
    Ok(parse_time(&format!("@{text}"), now_ms)?.max(0))
}

fn parse_start(
    text: &str,
    now_ms: i64,
    read_time: &mut impl FnMut(&str, i64) -> Option<i64>,
) -> Option<Start> {
    match text {
        "beginning" | "start" | "earliest" => return Some(Start::AfterBeginning(0)),
        "end" | "latest" => return Some(Start::BeforeEnd(0)),
        _ => {}
    }
    if let Some(time) = text.strip_prefix('@') {
        return read_time(time, now_ms).map(Start::TimeMs);
    }
    if let Some(count) = text.strip_prefix("end-").or_else(|| text.strip_prefix('-')) {
        return number(count).map(Start::BeforeEnd);
    }
    if let Some(count) = text.strip_prefix("start+").or_else(|| text.strip_prefix('+')) {
        return number(count).map(Start::AfterBeginning);
    }
    number(text).map(Start::Offset)
}

fn parse_end(
    text: &str,
    start: Start,
    now_ms: i64,
    read_time: &mut impl FnMut(&str, i64) -> Option<i64>,
) -> Option<End> {
    if matches!(text, "end" | "latest") {
        return Some(End::Back(0));
    }
    if let Some(count) = text.strip_prefix("end-") {
        return number(count).map(End::Back);
    }
    let time = match (text.strip_prefix('@'), start) {
        (Some(time), _) => time,
        // After a start time, the end is a time even without `@`.
        (None, Start::TimeMs(_)) => text,
        (None, _) => return number(text).map(End::Offset),
    };
    // `+1h` is relative to a start time; `-5m` is relative to now.
    let from = match start {
        Start::TimeMs(start_ms) if time.starts_with('+') => start_ms,
        _ => now_ms,
    };
    read_time(time, from).map(End::TimeMs)
}

fn number(text: &str) -> Option<i64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const NEW_YEAR: i64 = 1_767_225_600_000;

    fn range(start: Start, end: Option<End>) -> Range {
        Range { start, end }
    }

    #[test]
    fn every_form_of_the_grammar() {
        let cases = [
            ("beginning", range(Start::AfterBeginning(0), None)),
            ("end", range(Start::BeforeEnd(0), None)),
            ("42", range(Start::Offset(42), None)),
            ("-3", range(Start::BeforeEnd(3), None)),
            ("end-3", range(Start::BeforeEnd(3), None)),
            ("+3", range(Start::AfterBeginning(3), None)),
            ("start+3", range(Start::AfterBeginning(3), None)),
            ("5:9", range(Start::Offset(5), Some(End::Offset(9)))),
            ("5:", range(Start::Offset(5), None)),
            (":9", range(Start::AfterBeginning(0), Some(End::Offset(9)))),
            (":end", range(Start::AfterBeginning(0), Some(End::Back(0)))),
            ("5:end-2", range(Start::Offset(5), Some(End::Back(2)))),
            ("-9:end", range(Start::BeforeEnd(9), Some(End::Back(0)))),
            ("@2026-01-01T00:00Z", range(Start::TimeMs(NEW_YEAR), None)),
            ("@2026-01-01T00:00:00Z", range(Start::TimeMs(NEW_YEAR), None)),
            ("@-15m", range(Start::TimeMs(NOW - 900_000), None)),
            ("@2026-01-01T00:00:00Z:@-5m", range(Start::TimeMs(NEW_YEAR), Some(End::TimeMs(NOW - 300_000)))),
            (
                "@2026-01-01T00:00:00Z:+1h",
                range(Start::TimeMs(NEW_YEAR), Some(End::TimeMs(NEW_YEAR + 3_600_000))),
            ),
            ("@1767225600000:1767225600005", range(Start::TimeMs(NEW_YEAR), Some(End::TimeMs(NEW_YEAR + 5)))),
            (":@2026-01-01T00:00Z", range(Start::AfterBeginning(0), Some(End::TimeMs(NEW_YEAR)))),
            ("@-1h:end", range(Start::TimeMs(NOW - 3_600_000), Some(End::Back(0)))),
        ];
        for (text, expected) in cases {
            assert_eq!(Range::parse(text, NOW), Ok(expected), "{text}");
        }
        for backward in ["5:3", "@2026-01-02:@2026-01-01", "-3:end-5", "+5:3"] {
            assert!(Range::parse(backward, NOW).unwrap_err().contains("before it begins"), "{backward}");
        }
        for bad in ["", "x", "1:x", "--1", "1-2", "@", "@soon", "@2026-01-01:soon", "1:2:3", "+-1", "stored"]
        {
            assert!(Range::parse(bad, NOW).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn colons_in_times_of_day_do_not_end_the_start() {
        let at = |time: &str| parse_time(time, NOW).unwrap();
        let between = |start, end| range(Start::TimeMs(at(start)), Some(End::TimeMs(at(end))));
        let cases = [
            ("@09:30", range(Start::TimeMs(at("09:30")), None)),
            ("@23:59:", range(Start::TimeMs(at("23:59")), None)),
            ("@18:00:05", range(Start::TimeMs(at("18:00:05")), None)),
            ("@09:30:@10:15", between("09:30", "10:15")),
            ("@10:10:11:00", between("10:10", "11:00")),
            ("@09:30:05:@10:15:20", between("09:30:05", "10:15:20")),
            ("@09:30:+1h", between("09:30", "10:30")),
            ("5:@09:30", range(Start::Offset(5), Some(End::TimeMs(at("09:30"))))),
            ("10:30", range(Start::Offset(10), Some(End::Offset(30)))),
            ("@0:end", range(Start::TimeMs(0), Some(End::Back(0)))),
        ];
        for (text, expected) in cases {
            assert_eq!(Range::parse(text, NOW), Ok(expected), "{text}");
        }
        for bad in ["@25:61", "@12:75", "@2027", "@20271301", ":@24:30"] {
            assert!(Range::parse(bad, NOW).unwrap_err().contains("a time today"), "{bad}");
        }
    }

    #[test]
    fn kcats_two_flags_are_one_range() {
        let given = ["s@1767225600000".to_owned(), "e@-5m".to_owned()];
        let expected = range(Start::TimeMs(NEW_YEAR), Some(End::TimeMs(NOW - 300_000)));
        assert_eq!(Range::parse_all(&given, NOW), Ok(expected));
        assert_eq!(Range::parse_all(&given[..1], NOW), Ok(range(Start::TimeMs(NEW_YEAR), None)));
        assert!(Range::parse_all(&["1".to_owned(), "2".to_owned()], NOW).is_err());
        assert_eq!(Range::parse_all(&[], NOW), Ok(Range::default()));
    }

    #[test]
    fn only_an_end_offset_excludes_later_records() {
        for (text, expected) in
            [("0:5", false), ("0:6", true), ("0", true), (":end", true), ("@2026-01-01:@2026-01-02", true)]
        {
            assert_eq!(Range::parse(text, NOW).unwrap().may_reach(5), expected, "{text}");
        }
    }

    #[test]
    fn ranges_resolve_within_the_log() {
        let cases = [
            ("beginning", (10, None)),
            ("end", (100, None)),
            ("-5", (95, None)),
            ("-500", (10, None)),
            ("+5", (15, None)),
            ("+500", (100, None)),
            ("20:30", (20, Some(30))),
            ("20:500", (20, Some(100))),
            (":end-10", (10, Some(90))),
            ("@2026-01-01T00:00Z", (50, None)),
            ("@2027-12-01", (100, None)),
            ("@2026-01-01T00:00Z:@2026-01-02", (50, Some(100))),
        ];
        for (text, expected) in cases {
            let first_at = |time| Ok::<_, ()>((time == NEW_YEAR).then_some(50));
            let resolved = Range::parse(text, NOW).unwrap().resolve(10, 100, first_at);
            assert_eq!(resolved, Ok(expected), "{text}");
        }
    }
}
