//! Accounting for `buffer.memory`.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The limit under a quota, where a full `buffer.memory` could take an hour to send.
const THROTTLED_BYTES_MAX: usize = 1 << 20;
/// The window at first, which takes two seconds at 1 Mbit/s, and its minimum.
const WINDOW_BYTES_FIRST: usize = 256 << 10;
const WINDOW_BYTES_MIN: usize = 32 << 10;
/// This fraction of a full buffer keeps the brokers busy. The rest is left to batches that still grow.
const UNDER_WAY_DIVISOR: usize = 4;

/// Counts the bytes of batches that have not completed.
#[derive(Debug)]
pub(super) struct Budget {
    used: AtomicUsize,
    max: usize,
    restrictions: Mutex<Restrictions>,
    /// `max`, or less with restrictions.
    limit: AtomicUsize,
    freed: Notify,
    has_been_too_large: AtomicBool,
}

#[derive(Debug, Default)]
struct Restrictions {
    is_throttled: bool,
    window: Option<Window>,
}

/// An estimate of the bytes that are acknowledged within `time`.
#[derive(Debug)]
struct Window {
    time: Duration,
    bytes: usize,
}

impl Budget {
    pub(super) fn new(max: usize) -> Self {
        Self {
            used: AtomicUsize::new(0),
            max,
            restrictions: Mutex::default(),
            limit: AtomicUsize::new(max),
            freed: Notify::new(),
            has_been_too_large: AtomicBool::new(false),
        }
    }

    /// Adds `bytes` even if they exceed the limit, since they are already allocated.
    pub(super) fn take(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
        self.freed.notify_one();
    }

    pub(super) fn set_throttled(&self, is_throttled: bool) {
        self.restrict(|it| it.is_throttled = is_throttled);
    }

    pub(super) fn limit_backlog(&self, time: Duration) {
        self.restrict(|it| it.window = Some(Window { time, bytes: WINDOW_BYTES_FIRST }));
    }

    /// Adapts the window to a batch of `bytes` that has completed after `time`, before that is released. Like TCP's, it
    /// doubles or halves in one round trip, and grows only while it is used.
    pub(super) fn note_delivery(&self, bytes: usize, time: Duration) {
        self.restrict(|it| {
            let Some(window) = &mut it.window else { return };
            if time > window.time * 2 {
                window.bytes = (window.bytes / 2).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_FIRST);
            } else if time > window.time {
                window.bytes = window.bytes.saturating_sub(bytes / 2).max(WINDOW_BYTES_MIN);
            } else if time < window.time / 2 && self.used.load(Ordering::Relaxed) >= window.bytes / 2 {
                window.bytes += bytes;
            }
        });
    }

    fn restrict(&self, change: impl FnOnce(&mut Restrictions)) {
        let mut restrictions = self.restrictions.lock();
        change(&mut restrictions);
        let limits = [
            restrictions.is_throttled.then_some(THROTTLED_BYTES_MAX),
            restrictions.window.as_ref().map(|it| it.bytes),
        ];
        let limit = limits.into_iter().flatten().fold(self.max, usize::min);
        self.limit.store(limit, Ordering::Relaxed);
        self.freed.notify_one();
    }

    /// Whether there is capacity left, given `open` bytes that are not counted yet.
    #[inline]
    pub(super) fn has_capacity(&self, open: usize) -> bool {
        self.used().saturating_add(open) < self.limit()
    }

    pub(super) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// How much is to be sealed while there is no capacity. A window is measured by sealed batches, so they may fill it.
    pub(super) fn wanted_under_way(&self) -> usize {
        let limit = self.limit();
        if limit < self.max { limit } else { limit / UNDER_WAY_DIVISOR }
    }

    pub(super) fn note_too_large(&self) {
        self.has_been_too_large.store(true, Ordering::Relaxed);
    }

    /// Whether a broker has rejected a batch for its size.
    pub(super) fn has_been_too_large(&self) -> bool {
        self.has_been_too_large.load(Ordering::Relaxed)
    }

    fn limit(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }

    /// Resolves once bytes have been released or the limit was set, also if that happened since it last did.
    pub(super) async fn changed(&self) {
        self.freed.notified().await;
    }
}
