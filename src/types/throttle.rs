//! Limits bytes per second by computing how long a task must sleep. The caller passes the time.

use std::time::Duration;

const DELAY_MAX: Duration = Duration::from_secs(3_600);

/// Shared by all tasks that the rate applies to. Idle time is not saved up.
#[derive(Debug, Default)]
pub struct Throttle {
    /// When the bytes recorded so far are within the rate.
    paid_at: Duration,
    bytes_per_second: f64,
}

impl Throttle {
    /// Records that `bytes` were read or written, and returns how long to sleep from `now`. What was owed at another rate is forgiven.
    pub fn delay_for(&mut self, bytes: u64, bytes_per_second: f64, now: Duration) -> Duration {
        if std::mem::replace(&mut self.bytes_per_second, bytes_per_second) != bytes_per_second {
            self.paid_at = now;
        }
        let seconds = bytes as f64 / bytes_per_second.max(f64::MIN_POSITIVE);
        let cost = Duration::try_from_secs_f64(seconds).unwrap_or(DELAY_MAX).min(DELAY_MAX);
        self.paid_at = self.paid_at.max(now).saturating_add(cost);
        self.paid_at.saturating_sub(now).min(DELAY_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_add_up_to_the_rate() {
        let mut throttle = Throttle::default();
        let mut now = Duration::from_secs(50);
        for _ in 0..10 {
            now += throttle.delay_for(1_000, 500.0, now);
        }
        assert_eq!(now, Duration::from_secs(70));
        assert_eq!(throttle.delay_for(1 << 40, f64::MAX, now), Duration::ZERO);
        assert_eq!(Throttle::default().delay_for(u64::MAX, 0.1, now), DELAY_MAX);
    }
}
