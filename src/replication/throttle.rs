//! The rate of throttled replication in the last seconds, compared with its limit. As in Kafka, klamm counts what
//! it has sent, and throttled replicas wait while the rate is above the limit.

use klamm_types::{Rate, RateWindow};
use parking_lot::Mutex;

/// Bytes of throttled replication in one direction.
#[derive(Debug)]
pub struct Throttle {
    window: RateWindow,
    rate: Mutex<Rate>,
}

impl Throttle {
    /// Nothing has gone by yet.
    #[must_use]
    pub fn new(window: RateWindow) -> Self {
        Self { window, rate: Mutex::default() }
    }

    /// `bytes` have gone by.
    pub fn record(&self, now_ms: i64, bytes: usize) {
        self.rate.lock().record(self.window, now_ms, bytes as f64);
    }

    /// Whether more has gone by than `limit` bytes a second allow.
    #[must_use]
    pub fn is_exceeded(&self, now_ms: i64, limit: i64) -> bool {
        let Some((bytes, lasted_ms)) = self.rate.lock().recent(self.window, now_ms) else { return false };
        // A burst at the start is not a rate: it counts as if it had taken a sample's time at least.
        bytes * 1_000.0 > limit as f64 * lasted_ms.max(self.window.sample_ms) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_went_by_is_held_against_the_rate_until_enough_time_has_passed() {
        let throttle = Throttle::new(RateWindow { samples: 11, sample_ms: 1_000 });
        assert!(!throttle.is_exceeded(0, 1_000));
        throttle.record(0, 1_000);
        assert!(!throttle.is_exceeded(0, 1_000));
        throttle.record(100, 4_000);
        assert!(throttle.is_exceeded(200, 1_000));
        assert!(throttle.is_exceeded(4_900, 1_000));
        assert!(!throttle.is_exceeded(5_000, 1_000));
        assert!(!throttle.is_exceeded(20_000, 0), "what is long ago does not count");
    }
}
