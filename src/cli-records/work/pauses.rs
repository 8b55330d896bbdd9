//! How long a worker pauses after failures, so that an outage of what the jobs need costs few of their deliveries.
//!
//! A job waits twice as long after each delivery. If one new job after another fails, the whole worker waits too. Redeliveries do not
//! count for that, so a few jobs that always fail do not slow down the others.

use std::time::Duration;

use klamm_types::Backoff;

/// So many jobs in a row may fail in each command slot before the worker pauses.
const FAILURES_WITHOUT_PAUSE: u64 = 2;
/// The worker's first pause is this part of a job's.
const FIRST_PAUSE_DIVISOR: u32 = 8;
const WORKER_PAUSE_MAX: Duration = Duration::from_secs(60);
/// A longer `--retry-after` stays as it is.
const JOB_PAUSE_MAX: Duration = Duration::from_secs(3_600);
/// After so many jobs in a row in each slot, `-e` gives up. With the default pause, that takes half a minute.
const FAILURES_MAX: u64 = 10;

pub(super) struct Pauses {
    /// `--retry-after`.
    first: Duration,
    /// `--jobs`.
    slots: u64,
    /// The first deliveries that have failed since the last success.
    pub(super) failures: u64,
}

impl Pauses {
    pub(super) fn new(first: Duration, slots: u64) -> Self {
        Self { first, slots, failures: 0 }
    }

    /// The pause of a job whose delivery with this count has failed.
    pub(super) fn of_job(&self, count: i16) -> Duration {
        Backoff { first: self.first, max: JOB_PAUSE_MAX }.after(count.unsigned_abs().into())
    }

    /// The time before the next run of the command.
    pub(super) fn of_worker(&self) -> Duration {
        let rounds = (self.failures / self.slots).saturating_sub(FAILURES_WITHOUT_PAUSE);
        if rounds == 0 {
            return Duration::ZERO;
        }
        let backoff = Backoff::up_to(self.first / FIRST_PAUSE_DIVISOR, WORKER_PAUSE_MAX);
        backoff.after(rounds.try_into().unwrap_or(u32::MAX))
    }

    /// Whether the pauses have grown so long that a run with an end should leave the rest to the next one.
    pub(super) fn are_exhausted(&self) -> bool {
        !self.first.is_zero() && self.failures / self.slots > FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_job_waits_twice_as_long_after_each_delivery() {
        let pauses = Pauses::new(SECOND, 1);
        assert_eq!([1, 2, 3, 4].map(|count| pauses.of_job(count).as_secs()), [1, 2, 4, 8]);
        assert_eq!(pauses.of_job(i16::MAX), JOB_PAUSE_MAX);
        assert_eq!(Pauses::new(JOB_PAUSE_MAX * 2, 1).of_job(3), JOB_PAUSE_MAX * 2);
    }

    #[test]
    fn a_worker_outlasts_the_same_outage_with_any_number_of_slots() {
        for slots in [1, 8] {
            let mut pauses = Pauses::new(SECOND, slots);
            let mut waited = Duration::ZERO;
            while !pauses.are_exhausted() {
                waited += pauses.of_worker();
                pauses.failures += slots;
            }
            assert_eq!(waited.as_secs(), 31, "{slots}");
            pauses.failures = u64::MAX;
            assert_eq!(pauses.of_worker(), WORKER_PAUSE_MAX);
        }
    }
}
