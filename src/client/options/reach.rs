//! How long a client waits for advertised addresses of which none has ever answered, although its bootstrap address does.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// There is no limit by default. Clones share it, because a command may learn only later whether it has to wait.
#[derive(Debug, Clone, Default)]
pub struct ReachLimit(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    time: Option<Duration>,
    is_lifted: bool,
    resumed_ms: i64,
}

impl ReachLimit {
    pub fn set(&self, time: Duration) {
        self.0.lock().time = Some(time);
    }

    /// For a command that follows or waits.
    pub fn lift(&self) {
        self.0.lock().is_lifted = true;
    }

    /// Ends [`Self::lift`]. The time then counts from `now_ms`.
    pub fn resume(&self, now_ms: i64) {
        let mut state = self.0.lock();
        if std::mem::take(&mut state.is_lifted) {
            state.resumed_ms = now_ms;
        }
    }

    /// Also while it is lifted.
    pub(crate) fn time(&self) -> Option<Duration> {
        self.0.lock().time
    }

    /// The limit, and from when it counts if the first attempt was at `first_ms`.
    pub(crate) fn applied_to(&self, first_ms: i64) -> Option<(Duration, i64)> {
        let state = self.0.lock();
        if state.is_lifted {
            return None;
        }
        Some((state.time?, first_ms.max(state.resumed_ms)))
    }
}
