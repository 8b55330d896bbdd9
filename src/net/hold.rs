//! What a quota asks of a connection: that it is not read for a time, and how much processor time it took.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use klamm_types::Clock;
use nix::time::{ClockId, clock_gettime};

/// A time for which a connection is not read.
pub(super) struct Hold {
    end: Duration,
    timer: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Hold {
    /// Until `end` on the clock that never goes back.
    pub(super) fn until(end: Duration, clock: &Arc<dyn Clock>) -> Self {
        let clock = Arc::clone(clock);
        Self { end, timer: Box::pin(async move { clock.wait_until(end).await }) }
    }

    pub(super) fn end(&self) -> Duration {
        self.end
    }

    /// Resolves at its end, once.
    pub(super) fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.timer.as_mut().poll(context)
    }
}

/// The processor time that this thread has taken so far. A system that does not count it lets nobody pay for it.
pub(super) fn processor_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}
