//! The clock of a command's timeouts. Time in which nothing could happen, because the command or the lock holder was
//! suspended, must not expire its records and requests.

use std::sync::Arc;
use std::time::Duration;

use klamm_types::{Boxed, Clock};
use parking_lot::Mutex;

/// How often a timer looks for the end of a pause.
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Only the monotonic time pauses.
pub(super) struct PausableClock {
    running: Arc<dyn Clock>,
    pauses: Mutex<Pauses>,
}

#[derive(Default)]
struct Pauses {
    /// The number of [`Pause`] values.
    count: usize,
    /// When the first of them began, by the running clock.
    since: Duration,
    /// The length of all earlier pauses.
    total: Duration,
}

impl PausableClock {
    pub(super) fn new(running: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { running, pauses: Mutex::default() })
    }

    pub(super) fn pause(self: &Arc<Self>) -> Pause {
        let mut pauses = self.pauses.lock();
        let is_first = pauses.count == 0;
        if is_first {
            pauses.since = self.running.elapsed();
        }
        pauses.count += 1;
        Pause { clock: Arc::clone(self), is_first }
    }

    /// When to look at `deadline` next, by the running clock.
    fn next_check(&self, deadline: Duration) -> Duration {
        let pauses = self.pauses.lock();
        let due = deadline.saturating_add(pauses.total);
        if pauses.count > 0 && due > pauses.since {
            due.max(self.running.elapsed() + PAUSE_POLL_INTERVAL)
        } else {
            due
        }
    }
}

impl Clock for PausableClock {
    fn now_ms(&self) -> i64 {
        self.running.now_ms()
    }

    fn elapsed(&self) -> Duration {
        let pauses = self.pauses.lock();
        let now = if pauses.count > 0 { pauses.since } else { self.running.elapsed() };
        now.saturating_sub(pauses.total)
    }

    fn wait_until(&self, deadline: Duration) -> Boxed<'_, ()> {
        Box::pin(async move {
            loop {
                self.running.wait_until(self.next_check(deadline)).await;
                if self.elapsed() >= deadline {
                    return;
                }
            }
        })
    }
}

/// The clock stands still while any exists.
pub(super) struct Pause {
    clock: Arc<PausableClock>,
    is_first: bool,
}

impl Pause {
    /// Whether the clock was running before.
    pub(super) fn is_first(&self) -> bool {
        self.is_first
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        let mut pauses = self.clock.pauses.lock();
        pauses.count -= 1;
        if pauses.count == 0 {
            let length = self.clock.running.elapsed().saturating_sub(pauses.since);
            pauses.total += length;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use klamm_types::ManualClock;

    use super::*;

    #[test]
    fn a_timer_does_not_count_overlapping_pauses() {
        let running = ManualClock::new(0);
        let clock = PausableClock::new(Arc::<ManualClock>::clone(&running));
        let mut timer = clock.wait(Duration::from_secs(10));
        let mut is_due_after = |seconds| {
            running.advance(Duration::from_secs(seconds));
            timer.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        assert!(!is_due_after(4));
        let first = clock.pause();
        assert!(!is_due_after(100));
        let second = clock.pause();
        drop(first);
        assert!(!is_due_after(100) && !second.is_first());
        drop(second);
        assert!(!is_due_after(5));
        assert!(is_due_after(1));
        assert_eq!(clock.now_ms(), 210_000);
    }
}
