//! A sampled rate for quotas, like Kafka's `Rate`.
//!
//! The window consists of `quota.window.num` samples of `quota.window.size.seconds` each.

use std::collections::VecDeque;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RateWindow {
    /// The number of samples; at least one.
    pub samples: i64,
    pub sample_ms: i64,
}

impl RateWindow {
    pub fn length_ms(self) -> i64 {
        self.samples.saturating_mul(self.sample_ms)
    }

    /// The total for the whole window at `rate` per second.
    pub fn amount(self, rate: f64) -> f64 {
        rate * self.length_ms() as f64 / 1_000.0
    }

    /// The largest burst after an idle period that does not exceed `rate` per second.
    pub fn burst(self, rate: f64) -> f64 {
        Self { samples: self.samples - 1, ..self }.amount(rate)
    }
}

/// The amounts recorded within one [`RateWindow`].
#[derive(Clone, Debug, Default)]
pub struct Rate {
    samples: VecDeque<Sample>,
}

#[derive(Clone, Debug)]
struct Sample {
    begun_ms: i64,
    last_ms: i64,
    amount: f64,
}

impl Rate {
    pub fn record(&mut self, window: RateWindow, now_ms: i64, amount: f64) {
        while self.samples.front().is_some_and(|sample| sample.is_over(window, now_ms)) {
            self.samples.pop_front();
        }
        match self.samples.back_mut() {
            Some(sample) if now_ms - sample.begun_ms < window.sample_ms => {
                sample.amount += amount;
                sample.last_ms = now_ms;
            }
            _ => self.samples.push_back(Sample { begun_ms: now_ms, last_ms: now_ms, amount }),
        }
    }

    /// The total of the current samples, and the milliseconds since the first one started.
    pub fn recent(&self, window: RateWindow, now_ms: i64) -> Option<(f64, i64)> {
        let mut counts = self.samples.iter().filter(|sample| !sample.is_over(window, now_ms)).peekable();
        let lasted_ms = now_ms - counts.peek()?.begun_ms;
        Some((counts.map(|sample| sample.amount).sum(), lasted_ms))
    }

    /// The throttle time: how many idle milliseconds bring the rate down to `limit` per second, or 0 if it is not
    /// above. As in Kafka, missing samples before the first count as empty, which allows an initial burst.
    pub fn excess_ms(&self, window: RateWindow, now_ms: i64, limit: f64) -> i64 {
        let Some((amount, lasted_ms)) = self.recent(window, now_ms) else { return 0 };
        let missing = (window.samples - 1 - lasted_ms / window.sample_ms).max(0);
        let allowed_ms = (lasted_ms + missing * window.sample_ms) as f64;
        // A limit of zero gives infinity, which the cast saturates.
        (amount / limit * 1_000.0 - allowed_ms).max(0.0).round() as i64
    }
}

impl Sample {
    fn is_over(&self, window: RateWindow, now_ms: i64) -> bool {
        now_ms - self.last_ms >= window.length_ms()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka's defaults.
    const WINDOW: RateWindow = RateWindow { samples: 11, sample_ms: 1_000 };

    #[test]
    fn a_burst_is_allowed_and_the_excess_is_throttled() {
        let mut rate = Rate::default();
        assert_eq!((WINDOW.burst(100.0), WINDOW.amount(100.0)), (1_000.0, 1_100.0));
        rate.record(WINDOW, 0, 1_000.0);
        assert_eq!(rate.excess_ms(WINDOW, 0, 100.0), 0, "ten samples before it were empty");
        rate.record(WINDOW, 0, 50.0);
        assert_eq!(rate.excess_ms(WINDOW, 0, 100.0), 500);
        assert_eq!(rate.excess_ms(WINDOW, 0, 200.0), 0);
    }

    #[test]
    fn a_client_that_honors_the_throttle_time_stays_within_the_limit() {
        for (samples, sample_ms) in [(11, 1_000), (3, 2_000), (1, 1_000)] {
            let window = RateWindow { samples, sample_ms };
            let mut rate = Rate::default();
            let mut now_ms = 0;
            let mut sum = 0.0;
            while now_ms < 200_000 {
                rate.record(window, now_ms, 70.0);
                sum += 70.0;
                now_ms += 3 + rate.excess_ms(window, now_ms, 100.0);
            }
            let allowed = 100.0 * now_ms as f64 / 1_000.0;
            assert!(
                (0.95 * allowed..=1.06 * allowed + window.burst(100.0)).contains(&sum),
                "{window:?}: {sum}"
            );
        }
    }

    #[test]
    fn old_samples_expire() {
        let mut rate = Rate::default();
        rate.record(WINDOW, 0, 1e9);
        assert_eq!(rate.recent(WINDOW, 10_999), Some((1e9, 10_999)));
        assert_eq!(rate.recent(WINDOW, 11_000), None);
        assert_eq!(rate.excess_ms(WINDOW, 11_000, 1.0), 0);
        rate.record(WINDOW, 20_000, 1.0);
        assert_eq!(rate.samples.len(), 1, "no sample is kept for longer than it counts");
    }

    #[test]
    fn a_limit_of_zero_allows_nothing() {
        let mut rate = Rate::default();
        rate.record(WINDOW, 0, 1.0);
        assert_eq!(rate.excess_ms(WINDOW, 0, 0.0), i64::MAX);
    }
}
