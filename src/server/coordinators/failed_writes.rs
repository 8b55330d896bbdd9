//! Backoff for a coordinator whose appends fail, for example below `min.insync.replicas`.
//!
//! After a failed write the shard is reloaded and finds the same work again, such as a transaction to abort. So its
//! timers are suspended for a while, and it still serves requests that need no write. If loading itself causes the
//! write, the reload is delayed too.

use std::time::Duration;

use klamm_types::Backoff;

/// From the second failure in a row on, up to the interval at which Kafka checks for transactions to abort.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(200), max: Duration::from_secs(10) };
/// Shorter, because an unloaded shard serves no requests.
const LOAD_PAUSE_MS_MAX: i64 = 2_000;

/// What caused a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Trigger {
    /// A client backs off by itself, and must not delay other clients.
    Request,
    Timer,
    /// Loading, a result of a side effect, or a metadata change.
    Event,
}

/// Tracks the consecutive failed writes of one shard.
#[derive(Debug, Default)]
pub(super) struct FailedWrites {
    count: u32,
    /// No timer of the shard is due before this.
    pub(super) timers_resume_ms: i64,
}

impl FailedWrites {
    /// Records a failed write, and returns how long to wait before reloading the shard.
    pub(super) fn failed(&mut self, trigger: Trigger, now_ms: i64) -> i64 {
        if trigger == Trigger::Request {
            return 0;
        }
        let pause_ms = if self.count == 0 { 0 } else { BACKOFF.after(self.count).as_millis() as i64 };
        self.count = self.count.saturating_add(1);
        self.timers_resume_ms = now_ms + pause_ms;
        if trigger == Trigger::Event { pause_ms.min(LOAD_PAUSE_MS_MAX) } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_rest_ever_longer_while_the_shard_is_loaded_at_once() {
        let mut writes = FailedWrites::default();
        let rest = |_| {
            assert_eq!(writes.failed(Trigger::Timer, 5), 0);
            writes.timers_resume_ms - 5
        };
        let rests: Vec<i64> = (0..9).map(rest).collect();
        assert_eq!(rests, [0, 200, 400, 800, 1_600, 3_200, 6_400, 10_000, 10_000]);
    }

    #[test]
    fn a_load_that_leads_to_a_failed_write_is_delayed_and_a_client_delays_nobody() {
        let mut writes = FailedWrites::default();
        assert!((0..9).all(|_| writes.failed(Trigger::Request, 5) == 0));
        assert_eq!(writes.timers_resume_ms, 0);
        let pauses: Vec<i64> = (0..7).map(|_| writes.failed(Trigger::Event, 5)).collect();
        assert_eq!(pauses, [0, 200, 400, 800, 1_600, 2_000, 2_000]);
    }
}
