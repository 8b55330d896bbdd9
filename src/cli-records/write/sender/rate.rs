//! `--rate`: spaces records evenly, by their number or their size.

use std::str::FromStr;
use std::time::Duration;

use klamm_cli_base::durations::parse_duration;
use klamm_types::ByteSize;

/// The value of `--rate`: `100`, `10/m`, `1MB`, `64KiB/s`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Rate {
    pub(crate) per_second: f64,
    pub(crate) counts_bytes: bool,
}

impl FromStr for Rate {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (amount, period) = text.split_once('/').unwrap_or((text, "s"));
        let counts_bytes = amount.ends_with(['b', 'B']);
        let amount = if counts_bytes {
            amount.parse::<ByteSize>().ok().map(|size| size.0 as f64)
        } else {
            amount.parse::<f64>().ok()
        };
        let count = if period.starts_with(char::is_alphabetic) { "1" } else { "" };
        let period = parse_duration(&format!("{count}{period}")).ok();
        let per_second = amount.zip(period).map(|(amount, period)| amount / period.as_secs_f64());
        match per_second.filter(|rate| rate.is_normal() && *rate > 0.0) {
            Some(per_second) => Ok(Self { per_second, counts_bytes }),
            None => Err("expected records or bytes per second or other period, such as 100, 10/m or 1MB"),
        }
    }
}

/// How much lost time is made up for. It covers late wakeups, but allows no burst after a pause of the input.
const CATCH_UP_MAX: Duration = Duration::from_millis(20);

/// The schedule of a [`Rate`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    rate: Rate,
    /// When the next record is due, in seconds of the clock. `Duration` would round off the cost of a byte.
    next_at: Option<f64>,
    /// When the last one was due.
    last_at: Option<f64>,
}

impl Pace {
    pub(super) fn new(rate: Rate) -> Self {
        Self { rate, next_at: None, last_at: None }
    }

    /// Accounts for a record of `input_bytes`, and returns when it is due.
    pub(super) fn schedule(&mut self, input_bytes: usize, now: Duration) -> Duration {
        let earliest = now.saturating_sub(CATCH_UP_MAX).as_secs_f64();
        let due = self.next_at.map_or(now.as_secs_f64(), |at| at.max(earliest));
        let amount = if self.rate.counts_bytes { input_bytes as f64 } else { 1.0 };
        self.last_at = Some(due);
        self.next_at = Some(due + amount / self.rate.per_second);
        Duration::try_from_secs_f64(due).unwrap_or(Duration::MAX)
    }

    /// Gives the turn of the last record, which is not sent after all, to the next.
    pub(super) fn cancel_last(&mut self) {
        self.next_at = self.last_at;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_records_or_bytes_per_period() {
        for (text, per_second, counts_bytes) in [
            ("100", 100.0, false),
            ("0.5/s", 0.5, false),
            ("30/m", 0.5, false),
            ("1/10s", 0.1, false),
            ("2MB", 2e6, true),
            ("1KiB/500ms", 2048.0, true),
        ] {
            assert_eq!(text.parse(), Ok(Rate { per_second, counts_bytes }), "{text}");
        }
        for wrong in ["", "0", "-1", "inf", "NaN", "10k", "0MB", "1/0s", "1/", "1/fortnight", "fast"] {
            assert!(wrong.parse::<Rate>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn late_wakeups_are_made_up_for_and_pauses_are_not() {
        let mut pace = Pace::new("1000B".parse().unwrap());
        let mut due_ms =
            |bytes, now_ms| (pace.schedule(bytes, Duration::from_millis(now_ms)).as_secs_f64() * 1e3).round();
        assert_eq!([due_ms(100, 1_000), due_ms(500, 1_000), due_ms(10, 1_610)], [1_000.0, 1_100.0, 1_600.0]);
        assert_eq!([due_ms(100, 9_000), due_ms(100, 9_000)], [8_980.0, 9_080.0]);
    }
}
