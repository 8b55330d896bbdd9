//! The time for a line that has none: the last time that a line had, plus the wait for input since then. A stack trace thus stays
//! with its message, and a panic after a quiet night is found in the morning. A header gets the time of the first dated line.

use std::ops::AddAssign;
use std::time::Duration;

use klamm_query::times::TimeContext;
use klamm_types::Clock;

/// A shorter wait lies between the writes of one message.
const WAITED_MS_MIN: i64 = 2_000;
/// The start of 1981. Tools that drop the time of a file put 1970 or 1980 in its place.
const FILE_TIME_MS_MIN: i64 = 347_155_200_000;

/// What completes the time of a line. A file's lines are no later than its last change, so that gives them their year.
#[inline]
pub(crate) fn time_context(
    now_ms: i64,
    file_modified_ms: Option<i64>,
    previous_ms: Option<i64>,
) -> TimeContext {
    let plausible_ms = file_modified_ms.filter(|time_ms| (FILE_TIME_MS_MIN..now_ms).contains(time_ms));
    TimeContext { now_ms: plausible_ms.unwrap_or(now_ms), previous_ms }
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LineTime {
    pub(crate) last_ms: Option<i64>,
    pub(crate) waited: Waited,
    pub(crate) origin: Origin,
}

/// Where a time comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    #[default]
    LineBefore,
    FirstDatedLine,
    FileModification,
}

impl LineTime {
    pub(crate) fn at(time_ms: i64) -> Self {
        Self { last_ms: Some(time_ms), ..Self::default() }
    }

    pub(crate) fn of(origin: Origin, time_ms: i64) -> Self {
        Self { origin, ..Self::at(time_ms) }
    }

    pub(crate) fn estimate_ms(self, now_ms: i64) -> Option<i64> {
        let last_ms = self.last_ms?;
        if self.waited.ms() < WAITED_MS_MIN || last_ms > now_ms {
            return Some(last_ms);
        }
        Some(last_ms.saturating_add(self.waited.ms()).min(now_ms))
    }

    /// Completes "such lines are sent anyway".
    pub(crate) fn describe(self) -> &'static str {
        match self.origin {
            _ if self.last_ms.is_none() => "with the current time, since no line has had a time yet",
            Origin::FileModification => "with the modification time of their file",
            Origin::FirstDatedLine => "with the time of the first dated line",
            Origin::LineBefore if self.waited.ms() >= WAITED_MS_MIN => {
                "with the time of the line before, plus the wait for them"
            }
            Origin::LineBefore => "with the time of the line before",
        }
    }
}

/// A length of time by both clocks: the monotonic one stands still while the machine is suspended, and the other can be set back.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Waited {
    wall_ms: i64,
    monotonic: Duration,
}

impl Waited {
    pub(crate) fn of_ms(ms: i64) -> Self {
        Self { wall_ms: ms.max(0), monotonic: klamm_types::duration_of_ms(ms) }
    }

    pub(crate) fn ms(self) -> i64 {
        self.wall_ms.max(self.monotonic.as_millis().try_into().unwrap_or(i64::MAX))
    }
}

impl AddAssign for Waited {
    fn add_assign(&mut self, other: Self) {
        self.wall_ms = self.wall_ms.saturating_add(other.wall_ms);
        self.monotonic = self.monotonic.saturating_add(other.monotonic);
    }
}

/// A reading of both clocks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) wall_ms: i64,
    monotonic: Duration,
}

impl Moment {
    pub(crate) fn now(clock: &dyn Clock) -> Self {
        Self { wall_ms: clock.now_ms(), monotonic: clock.elapsed() }
    }

    pub(crate) fn since(self, earlier: Self) -> Waited {
        Waited {
            wall_ms: self.wall_ms - earlier.wall_ms,
            monotonic: self.monotonic.saturating_sub(earlier.monotonic),
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::ManualClock;

    use super::*;

    #[test]
    fn waits_add_up_by_either_clock_and_end_at_the_present() {
        let clock = ManualClock::new(100_000);
        let mut time = LineTime::at(50_000);
        for (running_ms, step_ms, expected_ms) in [
            (1_999, 0, 50_000),
            (1, 0, 52_000),
            (0, 900_000, 952_000),
            (1_000, -910_000, 53_000),
            (0, -42_000, 51_000),
            (0, -10_000, 50_000),
        ] {
            let began = Moment::now(&*clock);
            clock.advance(Duration::from_millis(running_ms));
            clock.set_now_ms(clock.now_ms() + step_ms);
            time.waited += Moment::now(&*clock).since(began);
            assert_eq!(time.estimate_ms(clock.now_ms()), Some(expected_ms));
        }
    }
}
