//! Connects the writers of stored state with the task that measures it. They report growth, and it says what they must refuse.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// The memory of a producer in one partition, with its entry in a snapshot that is being written or read.
pub const PRODUCER_BYTES: usize = 310;

#[derive(Debug)]
pub struct StateLimits {
    /// A partition with so many producers accepts no new one from a client.
    producers_max: AtomicUsize,
    /// By how much the state may still grow before it must be measured.
    unmeasured_bytes_left: AtomicUsize,
    grown: Notify,
}

impl Default for StateLimits {
    fn default() -> Self {
        Self {
            producers_max: usize::MAX.into(),
            unmeasured_bytes_left: usize::MAX.into(),
            grown: Notify::new(),
        }
    }
}

impl StateLimits {
    pub(crate) fn producers_max(&self) -> usize {
        self.producers_max.load(Ordering::Relaxed)
    }

    pub fn set_producers_max(&self, count: usize) {
        self.producers_max.store(count, Ordering::Relaxed);
    }

    /// Reports that the state may have grown by up to `bytes`.
    pub fn note_growth(&self, bytes: usize) {
        // The count wraps around, so only one writer notifies.
        if self.unmeasured_bytes_left.fetch_sub(bytes, Ordering::Relaxed) < bytes {
            self.grown.notify_one();
        }
    }

    /// Resolves when the state may have grown by `bytes` since this call.
    pub fn grown_by(&self, bytes: usize) -> impl Future<Output = ()> {
        self.unmeasured_bytes_left.store(bytes, Ordering::Relaxed);
        self.grown.notified()
    }
}
