//! A record's local time, with the date unless that is today.

use std::ops::Range;

use jiff::Timestamp;
use jiff::tz::TimeZone;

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

#[cfg(test)]
mod tests {
    use super::*;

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
