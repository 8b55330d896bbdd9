//! Request, response and byte counts of outgoing connections, for metrics.

use std::sync::atomic::{AtomicU64, Ordering};

/// Shared by all connections whose options name it.
#[derive(Debug, Default)]
pub struct Traffic {
    requests: AtomicU64,
    sent_bytes: AtomicU64,
    responses: AtomicU64,
    received_bytes: AtomicU64,
}

impl Traffic {
    pub(super) fn sent(&self, requests: usize, bytes: usize) {
        self.requests.fetch_add(requests as u64, Ordering::Relaxed);
        self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn received(&self, bytes: usize) {
        self.responses.fetch_add(1, Ordering::Relaxed);
        self.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// How many requests were sent, with how many bytes.
    pub fn requests(&self) -> (u64, u64) {
        (self.requests.load(Ordering::Relaxed), self.sent_bytes.load(Ordering::Relaxed))
    }

    /// How many responses were received, with how many bytes.
    pub fn responses(&self) -> (u64, u64) {
        (self.responses.load(Ordering::Relaxed), self.received_bytes.load(Ordering::Relaxed))
    }
}
