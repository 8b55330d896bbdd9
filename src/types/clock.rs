//! All timestamps and timers go through a [`Clock`], so that tests and simulations can advance time without sleeping.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::sync::watch;

/// Wall-clock time for timestamps, and monotonic time for timers.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since the Unix epoch. May jump with the system clock.
    fn now_ms(&self) -> i64;

    /// The monotonic time since this clock was created.
    fn elapsed(&self) -> Duration;

    fn elapsed_ms(&self) -> i64 {
        i64::try_from(self.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    /// Resolves when [`Clock::elapsed`] reaches `deadline`, or immediately if it already has.
    fn wait_until(&self, deadline: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;

    fn wait(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        self.wait_until(self.elapsed().saturating_add(duration))
    }
}

/// The system clock, with tokio's timers.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    pub fn new() -> Arc<Self> {
        Arc::new(Self { start: Instant::now() })
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> i64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
    }

    fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    fn wait_until(&self, deadline: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        // Cap the deadline at 30 years, which is effectively never and cannot overflow an `Instant`.
        let far = Duration::from_secs(3600 * 24 * 365 * 30);
        Box::pin(tokio::time::sleep_until((self.start + deadline.min(far)).into()))
    }
}

/// A clock that advances only when a test tells it to.
#[derive(Debug)]
pub struct ManualClock {
    now_ms: Mutex<i64>,
    elapsed: watch::Sender<Duration>,
}

impl ManualClock {
    pub fn new(now_ms: i64) -> Arc<Self> {
        Arc::new(Self { now_ms: Mutex::new(now_ms), elapsed: watch::Sender::new(Duration::ZERO) })
    }

    /// Advances wall-clock and monotonic time together, and fires the timers that are due.
    pub fn advance(&self, by: Duration) {
        *self.now_ms.lock() += i64::try_from(by.as_millis()).unwrap_or(i64::MAX);
        self.elapsed.send_modify(|elapsed| *elapsed += by);
    }

    /// Steps the wall clock, as NTP or an administrator might. Timers are not affected.
    pub fn set_now_ms(&self, now_ms: i64) {
        *self.now_ms.lock() = now_ms;
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> i64 {
        *self.now_ms.lock()
    }

    fn elapsed(&self) -> Duration {
        *self.elapsed.borrow()
    }

    fn wait_until(&self, deadline: Duration) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        let mut elapsed = self.elapsed.subscribe();
        Box::pin(async move {
            // The sender lives in `self`, which outlives this future: the wait cannot fail.
            let _ = elapsed.wait_for(|&now| now >= deadline).await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn manual_timers_fire_when_time_is_moved() {
        let clock = ManualClock::new(1_000);
        let waiting = tokio::spawn({
            let clock = Arc::clone(&clock);
            async move { clock.wait_until(Duration::from_secs(5)).await }
        });
        clock.advance(Duration::from_secs(4));
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        clock.advance(Duration::from_secs(1));
        waiting.await.unwrap();
        assert_eq!(clock.now_ms(), 6_000);
    }
}
