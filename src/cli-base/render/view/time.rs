//! The times of the view: that of a record, which is local and has the date unless that is today, and those within its value.

use std::ops::Range;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use klamm_query::times::TimeParser;

const MINUTE_MS: i64 = 60_000;
const UNKNOWN: &[u8] = b"--:--:--.---";

/// Keeps the text of a minute, because most records are of the same minute as the one before.
#[derive(Clone)]
pub(super) struct TimeColumn {
    zone: TimeZone,
    minute_ms: Range<i64>,
    /// The current minute when the text was made. In another one, today may be over.
    made_in_minute: i64,
    text: Vec<u8>,
    /// Where the text has the point between seconds and milliseconds.
    point: usize,
}

impl TimeColumn {
    pub(super) fn new(zone: TimeZone) -> Self {
        Self { zone, minute_ms: 0..0, made_in_minute: 0, text: Vec::new(), point: 0 }
    }

    pub(super) fn show(&mut self, timestamp_ms: i64, now_ms: i64) -> &[u8] {
        if timestamp_ms < 0 {
            return UNKNOWN;
        }
        if !self.minute_ms.contains(&timestamp_ms) || self.made_in_minute != now_ms / MINUTE_MS {
            let Ok(time) = Timestamp::from_millisecond(timestamp_ms) else { return UNKNOWN };
            self.enter_minute(time, now_ms);
        }
        let ms = timestamp_ms - self.minute_ms.start;
        let digit = |unit_ms: i64| b'0' + (ms / unit_ms % 10) as u8;
        let seconds = [digit(10_000), digit(1000), b'.', digit(100), digit(10), digit(1)];
        self.text[self.point - 2..][..seconds.len()].copy_from_slice(&seconds);
        &self.text
    }

    fn enter_minute(&mut self, time: Timestamp, now_ms: i64) {
        let local = time.to_zoned_datetime(self.zone.clone());
        let start_ms =
            time.as_millisecond() - i64::from(local.second()) * 1000 - i64::from(local.millisecond());
        self.minute_ms = start_ms..start_ms + MINUTE_MS;
        self.made_in_minute = now_ms / MINUTE_MS;
        self.text = crate::zones::show_recent(&local, now_ms, "%T%.3f").into_bytes();
        self.point = memchr::memchr(b'.', &self.text).unwrap_or_default();
    }
}

/// Reads the times within values. It keeps the last minute, because most times differ from the one before only in their seconds.
#[derive(Clone)]
pub(super) struct LineTimes {
    parser: TimeParser,
    /// The text before and after the seconds.
    head: Vec<u8>,
    tail: Vec<u8>,
    /// That of the record, which decides the year and the zone of a time that has none.
    record_minute: i64,
    start_ms: i64,
}

impl LineTimes {
    pub(super) fn new(parser: TimeParser) -> Self {
        Self { parser, head: Vec::new(), tail: Vec::new(), record_minute: 0, start_ms: 0 }
    }

    pub(super) fn parse(&mut self, text: &[u8], timestamp_ms: i64) -> Option<i64> {
        let record_minute = timestamp_ms / MINUTE_MS;
        if record_minute == self.record_minute
            && !self.head.is_empty()
            && let Some((ms, tail)) = text.strip_prefix(&*self.head).and_then(split_seconds)
            && tail == self.tail
        {
            return Some(self.start_ms + ms);
        }
        let time_ms = self.parser.parse(str::from_utf8(text).ok()?, timestamp_ms.into())?;
        let is_clock =
            |part: &[u8; 7]| matches!(part, [b'T' | b' ', b'0'..=b'2', b'0'..=b'9', b':', _, _, b':']);
        if let Some(at) = text.array_windows().position(is_clock)
            && let (head, rest) = text.split_at(at + 7)
            && let Some((ms, tail)) = split_seconds(rest)
            && time_ms % MINUTE_MS == ms
        {
            head.clone_into(&mut self.head);
            tail.clone_into(&mut self.tail);
            self.record_minute = record_minute;
            self.start_ms = time_ms - ms;
        }
        Some(time_ms)
    }
}

/// The milliseconds of the seconds that `text` begins with, as in `07` or `07.25`, and the rest.
fn split_seconds(text: &[u8]) -> Option<(i64, &[u8])> {
    let [tens @ b'0'..=b'5', ones @ b'0'..=b'9', rest @ ..] = text else { return None };
    let digit = |byte: &u8| i64::from(byte - b'0');
    let whole_ms = digit(tens) * 10_000 + digit(ones) * 1000;
    let [b'.' | b',', fraction @ ..] = rest else { return Some((whole_ms, rest)) };
    let (digits, rest) = fraction.split_at(fraction.iter().take_while(|byte| byte.is_ascii_digit()).count());
    let ms: i64 = digits.iter().zip([100, 10, 1]).map(|(byte, unit_ms)| digit(byte) * unit_ms).sum();
    (1..=9).contains(&digits.len()).then_some((whole_ms + ms, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_minute_gives_the_time_of_the_parser() {
        static ZONE: TimeZone = TimeZone::fixed(jiff::tz::offset(9));
        const NOW_MS: i64 = 1_767_225_600_123;
        let parser = TimeParser { local: || &ZONE, is_local: true };
        let mut times = LineTimes::new(parser);
        for head in [
            "2026-01-01T09:00:",
            "2026-01-01 09:01:",
            "2026/01/01 09:00:",
            "Jan  1 09:00:",
            "01/Jan/2026:09:00:",
        ] {
            for tail in ["", "Z", "+01:00", " +0100", " PM", " 2025", "x"] {
                for seconds in
                    ["00", "59.9999", "07,25", "60", "7", "07.", "07.1234567891", "071", "00.000000001"]
                {
                    let text = format!("{head}{seconds}{tail}");
                    assert_eq!(
                        times.parse(text.as_bytes(), NOW_MS),
                        parser.parse(&text, NOW_MS.into()),
                        "{text}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_kept_minute_gives_the_text_of_a_fresh_one() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let mut column = TimeColumn::new(zone.clone());
        // Midnight, and the ends of the hour that is repeated.
        for edge in ["2026-10-24T22:00Z", "2026-10-25T00:00Z", "2026-10-25T01:00Z", "2026-10-25T02:00Z"] {
            let edge_ms = edge.parse::<Timestamp>().unwrap().as_millisecond();
            for (ms, now_ms) in [(-60_000, -2), (-1, -1), (-1, 0), (0, 0), (59_999, 1), (12_345, 2), (-7, 3)]
            {
                let time = Timestamp::from_millisecond(edge_ms + ms).unwrap().to_zoned_datetime(zone.clone());
                let expected = crate::zones::show_recent(&time, edge_ms + now_ms, "%T%.3f");
                assert_eq!(str::from_utf8(column.show(edge_ms + ms, edge_ms + now_ms)).unwrap(), expected);
            }
        }
        assert_eq!(column.show(i64::MAX, 0), UNKNOWN);
    }
}
