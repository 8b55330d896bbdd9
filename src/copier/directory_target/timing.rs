//! Compares the time of a run with those of the earlier ones, so that one wrong clock expires nothing.
//!
//! A jump forward suspends `--keep`. After a jump back, what a run finds is dated as if there had been none, because it would
//! look old when the clock returns. Either lasts until the clock returns, or until runs have continued for the time to keep.

use klamm_log_reader::backup::{Catalog, ClockJump, Run};

use super::Store;

/// Monthly runs are never late.
const LATE_MS_MIN: i64 = 40 * 24 * 3_600_000;
/// The difference that right clocks may have.
const SKEW_MS: i64 = 60_000;

pub fn is_in_future(time_ms: i64, now_ms: i64) -> bool {
    time_ms.saturating_sub(now_ms) > SKEW_MS
}

/// The fields of a [`Run`] that are about its time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Timing {
    pub(super) time_ms: i64,
    pub(super) interval_ms: Option<i64>,
    pub(super) jump: Option<ClockJump>,
}

impl Timing {
    pub(super) fn at(time_ms: i64) -> Self {
        Self { time_ms, ..Self::default() }
    }

    pub(super) fn of(run: &Run) -> Self {
        Self { time_ms: run.time_ms, interval_ms: run.interval_ms, jump: run.clock_jump }
    }

    pub(super) fn suspension(&self) -> Option<ClockJump> {
        self.jump.filter(ClockJump::is_forward)
    }

    /// Whether a next run at `now_ms` comes after a long pause that is not its schedule.
    fn is_late(&self, now_ms: i64, keep_ms: i64) -> bool {
        let pause_ms = now_ms.saturating_sub(self.time_ms);
        let is_similar = self.interval_ms.is_some_and(|ms| ms.max(pause_ms) / 2 <= ms.min(pause_ms));
        pause_ms > keep_ms.max(LATE_MS_MIN) && !is_similar
    }

    /// That of the next run.
    fn next(&self, now_ms: i64, keep_ms: i64) -> Self {
        let is_late = self.is_late(now_ms, keep_ms);
        if let Some(jump) = self.jump {
            let before = Self { time_ms: jump.from_ms, interval_ms: jump.interval_ms, jump: None };
            // Before a jump back, a first or a late run may have had the wrong clock itself.
            let was_regular = jump.interval_ms.is_some_and(|ms| ms <= keep_ms.max(LATE_MS_MIN));
            let has_returned = if jump.is_forward() {
                !before.is_late(now_ms, keep_ms)
            } else {
                now_ms >= jump.from_ms && (was_regular || !is_late)
            };
            if has_returned {
                return before.next(now_ms, keep_ms);
            }
        }
        let has_jumped = is_late || is_in_future(self.time_ms, now_ms);
        let jump = match self.jump {
            jump if !has_jumped => jump.filter(|jump| now_ms.saturating_sub(jump.to_ms) < keep_ms),
            Some(jump) if jump.is_forward() || !is_late => Some(ClockJump { to_ms: now_ms, ..jump }),
            _ => Some(ClockJump {
                from_ms: self.time_ms,
                to_ms: now_ms,
                interval_ms: self.interval_ms,
                keep_ms,
            }),
        };
        Self { time_ms: now_ms, interval_ms: Some(now_ms.saturating_sub(self.time_ms)), jump }
    }
}

impl Store {
    /// Begins a round at the clock's `time_ms`.
    pub(super) fn set_time(&mut self, time_ms: i64) {
        let stored_ms = self.last_timing.and_then(|last| last.jump).map(|jump| jump.keep_ms);
        let keep_ms = self.settings.keep_ms().or(stored_ms).unwrap_or(LATE_MS_MIN);
        self.timing = self.last_timing.map_or(Timing::at(time_ms), |last| last.next(time_ms, keep_ms));
        if self.trusts_clock {
            self.timing.jump.take_if(|jump| jump.is_forward());
        }
        self.now_ms = self.timing.jump.map_or(time_ms, |jump| jump.latest_ms(time_ms));
        // A copy that seems complete until a later time would overlook missed tombstones.
        if let Some(jump) = self.last_timing.and_then(|last| last.suspension())
            && time_ms < jump.to_ms
        {
            self.logs.limit_completion(jump.from_ms);
        }
    }

    /// Whether this round is the first after a jump, or after its end.
    pub(super) fn has_clock_jumped(&self) -> bool {
        self.last_timing.is_some_and(|last| last.jump != self.timing.jump)
    }

    /// Gives the present time to what a wrong clock has dated in the future, which would never expire.
    pub(super) fn correct_future_times(&mut self, catalog: &mut Catalog) {
        if self.timing.jump.is_some() {
            return;
        }
        let offsets = self.groups.0.values_mut().flat_map(|group| &mut group.offsets);
        let mut times: Vec<&mut i64> = offsets.map(|offset| &mut offset.found_ms).collect();
        for topic in catalog.topics.values_mut() {
            times.extend(topic.found_ms.iter_mut().chain(&mut topic.deleted_ms));
            times.extend(topic.superseded.as_mut().map(|log| &mut log.found_ms));
        }
        for time_ms in times.into_iter().filter(|time_ms| is_in_future(**time_ms, self.now_ms)) {
            *time_ms = self.now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is the day of a run, with `!` if that is suspended.
    #[test]
    fn a_late_run_suspends_until_the_clock_returns_or_runs_have_continued() {
        const DAY_MS: i64 = 86_400_000;
        for (keep_days, days) in [
            (7, "1 41 42 83! 84! 89! 90"),
            (365, "300 5000! 5000! 5001! 340 5000!"),
            (30, "90! 180 271 5000! 360"),
            (7, "1 5000! 5100! 4000! 60! 67"),
            (7, "1 -5000 -4999 4 5"),
            (7, "-5000 -4999 -3000!"),
            (7, "1 5000! -5000 3"),
            (7, "-5000 1!"),
        ] {
            let mut timing = Timing::at(0);
            for word in days.split(' ') {
                let day: i64 = word.trim_end_matches('!').parse().unwrap();
                timing = timing.next(day * DAY_MS, keep_days * DAY_MS);
                assert_eq!(timing.suspension().is_some(), word.ends_with('!'), "{word} in {days}");
            }
        }
    }
}
