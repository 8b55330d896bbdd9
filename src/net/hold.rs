//! What quotas need of a connection: a period in which it is not read, and the processor time that it used.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use klamm_types::Clock;
use nix::time::{ClockId, clock_gettime};

pub(super) struct Hold {
    end: Duration,
    timer: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Hold {
    /// `end` is on the monotonic clock.
    pub(super) fn until(end: Duration, clock: &Arc<dyn Clock>) -> Self {
        let clock = Arc::clone(clock);
        Self { end, timer: Box::pin(async move { clock.wait_until(end).await }) }
    }

    pub(super) fn end(&self) -> Duration {
        self.end
    }

    /// Must not be polled again after it has resolved.
    pub(super) fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.timer.as_mut().poll(context)
    }
}

/// The processor time that this thread has used, or zero if the system does not measure it.
pub(super) fn processor_time() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}
