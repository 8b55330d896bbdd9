//! A token bucket (KIP-599): it refills at the quota's rate, and a client that overdraws it is throttled. Unlike a
//! sampled rate, it forgets a burst as soon as the deficit is refilled.

use klamm_types::RateWindow;

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Refill {
    /// Tokens per second.
    pub rate: f64,
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`: the capacity is the refill of one
    /// whole window.
    pub window: RateWindow,
}

impl Refill {
    fn full(self) -> f64 {
        self.window.amount(self.rate)
    }
}

/// The token count is negative after an overdraft.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Bucket {
    tokens: f64,
    seen_ms: i64,
    /// The refill at the last access.
    refill: Refill,
}

impl Bucket {
    /// A full bucket.
    pub fn new(refill: Refill, now_ms: i64) -> Self {
        Self { tokens: refill.full(), seen_ms: now_ms, refill }
    }

    /// Takes `tokens` even if that overdraws the bucket. The quota may have changed since the last call.
    pub fn take(&mut self, refill: Refill, now_ms: i64, tokens: f64) {
        self.fill(refill, now_ms);
        self.tokens -= tokens;
    }

    /// The throttle time: milliseconds until the deficit is refilled, or 0.
    #[must_use]
    pub fn excess_ms(&mut self, refill: Refill, now_ms: i64) -> i64 {
        self.fill(refill, now_ms);
        (-self.tokens / refill.rate * 1_000.0).max(0.0).ceil() as i64
    }

    pub fn is_full(&self, now_ms: i64) -> bool {
        self.filled(self.refill, now_ms) >= self.refill.full()
    }

    fn fill(&mut self, refill: Refill, now_ms: i64) {
        *self = Self { tokens: self.filled(refill, now_ms), seen_ms: now_ms, refill };
    }

    fn filled(&self, refill: Refill, now_ms: i64) -> f64 {
        let came = refill.rate * (now_ms - self.seen_ms) as f64 / 1_000.0;
        (self.tokens + came).min(refill.full())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Five partitions a second, up to fifty at once.
    const REFILL: Refill = Refill { rate: 5.0, window: RateWindow { samples: 10, sample_ms: 1_000 } };

    #[test]
    fn a_burst_is_paid_for_at_the_rate_and_then_forgotten() {
        let mut bucket = Bucket::new(REFILL, 0);
        bucket.take(REFILL, 0, 50.0);
        assert_eq!(bucket.excess_ms(REFILL, 0), 0);
        bucket.take(REFILL, 0, 60.0);
        assert_eq!(bucket.excess_ms(REFILL, 0), 12_000);
        assert_eq!(bucket.excess_ms(REFILL, 11_000), 1_000);
        assert_eq!(bucket.excess_ms(REFILL, 12_000), 0);
        assert!(!bucket.is_full(21_999) && bucket.is_full(22_000));
        bucket.take(REFILL, 1_000_000, 51.0);
        assert!(bucket.excess_ms(REFILL, 1_000_000) > 0, "it never has more than it holds");
    }

    #[test]
    fn a_changed_quota_refills_the_deficit_at_the_new_rate() {
        let mut bucket = Bucket::new(REFILL, 0);
        bucket.take(REFILL, 0, 60.0);
        let faster = Refill { rate: 10.0, ..REFILL };
        assert_eq!((bucket.excess_ms(REFILL, 0), bucket.excess_ms(faster, 0)), (2_000, 1_000));
        let slower = Refill { rate: 1.0, ..REFILL };
        bucket.take(slower, 1_000_000, 11.0);
        assert_eq!(bucket.excess_ms(slower, 1_000_000), 1_000, "a smaller bucket holds less");
    }
}
