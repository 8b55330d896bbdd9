//! Accounting for `buffer.memory`.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// Counts the bytes of batches that have not completed.
#[derive(Debug)]
pub(super) struct Budget {
    used: AtomicUsize,
    max: usize,
    freed: Notify,
}

impl Budget {
    pub(super) fn new(max: usize) -> Self {
        Self { used: AtomicUsize::new(0), max, freed: Notify::new() }
    }

    /// Adds `bytes` even if they exceed the limit, since they are already allocated.
    pub(super) fn take(&self, bytes: usize) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
        self.freed.notify_one();
    }

    /// Whether there is capacity left, given `open` bytes that are not counted yet.
    pub(super) fn has_capacity(&self, open: usize) -> bool {
        self.used.load(Ordering::Relaxed).saturating_add(open) < self.max
    }

    /// Waits until there is capacity.
    pub(super) async fn wait_for_capacity(&self) {
        while !self.has_capacity(0) {
            self.freed.notified().await;
        }
    }
}
