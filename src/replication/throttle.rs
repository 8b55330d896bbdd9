//! The replication quota. As in Kafka, bytes are recorded after they are transferred, and throttled replicas wait while
//! the recent rate exceeds the limit.

use klamm_types::{Rate, RateWindow};
use parking_lot::Mutex;

/// The rate of throttled replication in one direction.
#[derive(Debug)]
pub struct Throttle {
    window: RateWindow,
    rate: Mutex<Rate>,
}

impl Throttle {
    pub fn new(window: RateWindow) -> Self {
        Self { window, rate: Mutex::default() }
    }

    pub fn record(&self, now_ms: i64, bytes: usize) {
        self.rate.lock().record(self.window, now_ms, bytes as f64);
    }

    /// Whether the rate exceeds `limit` bytes per second.
    pub fn is_exceeded(&self, now_ms: i64, limit: i64) -> bool {
        let Some((bytes, lasted_ms)) = self.rate.lock().recent(self.window, now_ms) else { return false };
        // Average over at least one sample, so that an initial burst does not count as a high rate.
        bytes * 1_000.0 > limit as f64 * lasted_ms.max(self.window.sample_ms) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_bytes_exceed_the_quota_until_enough_time_has_passed() {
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
