//! Finds a peer that holds memory and moves no data while others need that memory.
//!
//! It counts checks instead of time, so that a pause of the broker itself makes no peer stuck.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use klamm_types::Clock;

use super::Closed;
use crate::hold::Hold;
use crate::memory::Pool;
use crate::socket::Socket;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Less than this over all checks is no progress.
const PROGRESS_BYTES_MIN: u64 = 512;

/// What the broker waits for the peer to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaited {
    Sending,
    Reading,
}

impl Awaited {
    /// A reader gets longer, because its kernel reports progress only in steps of up to 64 KiB.
    fn checks_max(self) -> u32 {
        match self {
            Self::Sending => 3,
            Self::Reading => 5,
        }
    }
}

#[derive(Default)]
pub(super) struct StuckDetector {
    timer: Option<Hold>,
    /// The checks since the last progress.
    checks: u32,
    /// The bytes moved and the kernel's send queue at the last progress; `None` after a time when nothing was awaited.
    seen: Option<(u64, u32)>,
    /// The pool's count at the last check.
    shortages: u64,
}

impl StuckDetector {
    /// The peer holds nothing, or waits for the broker.
    pub(super) fn reset(&mut self) {
        self.seen = None;
    }

    /// Resolves if the peer must be closed. It holds memory of `pool`, and has moved `moved` bytes since it connected.
    pub(super) fn poll(
        &mut self,
        context: &mut Context<'_>,
        (awaited, pool): (Awaited, &Pool),
        moved: u64,
        socket: &Socket,
        clock: &Arc<dyn Clock>,
    ) -> Poll<Closed> {
        loop {
            let timer =
                self.timer.get_or_insert_with(|| Hold::until(clock.elapsed() + CHECK_INTERVAL, clock));
            ready!(timer.poll_end(context));
            self.timer = None;
            // A socket becomes writable only after a third of its queue has left, which takes a slow link long.
            let queued = socket.queued_bytes();
            let has_progressed = self.seen.is_none_or(|(moved_before, queued_before)| {
                moved - moved_before >= PROGRESS_BYTES_MIN || queued < queued_before
            });
            let shortages_before = std::mem::replace(&mut self.shortages, pool.shortages());
            if has_progressed {
                self.seen = Some((moved, queued));
                self.checks = 0;
                continue;
            }
            self.checks += 1;
            let is_needed = pool.has_waiters() || self.shortages > shortages_before;
            if is_needed && self.checks >= awaited.checks_max() {
                pool.count_closed();
                return Poll::Ready(Closed::Stuck(CHECK_INTERVAL * self.checks, pool.usage().name));
            }
        }
    }
}
