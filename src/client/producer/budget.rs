//! Accounting for `buffer.memory`.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// The limit under a quota, where a full `buffer.memory` could take an hour to send.
const THROTTLED_BYTES_MAX: usize = 1 << 20;

/// Counts the bytes of batches that have not completed.
#[derive(Debug)]
pub(super) struct Budget {
    used: AtomicUsize,
    max: usize,
    /// `max`, or less under a quota.
    limit: AtomicUsize,
    freed: Notify,
}

impl Budget {
    pub(super) fn new(max: usize) -> Self {
        Self { used: AtomicUsize::new(0), max, limit: AtomicUsize::new(max), freed: Notify::new() }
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
        let limit = if is_throttled { self.max.min(THROTTLED_BYTES_MAX) } else { self.max };
        self.limit.store(limit, Ordering::Relaxed);
        self.freed.notify_one();
    }

    /// Whether there is capacity left, given `open` bytes that are not counted yet.
    #[inline]
    pub(super) fn has_capacity(&self, open: usize) -> bool {
        self.used.load(Ordering::Relaxed).saturating_add(open) < self.limit.load(Ordering::Relaxed)
    }

    /// Waits until there is capacity.
    pub(super) async fn wait_for_capacity(&self) {
        while !self.has_capacity(0) {
            self.freed.notified().await;
        }
    }
}
