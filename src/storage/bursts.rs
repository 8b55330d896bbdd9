//! Counts the bytes that bursts of appends have left unflushed in one log directory.
//!
//! The page cache takes a burst faster than the disk could, but only while no flush competes with the appends.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub struct Bursts {
    bytes: AtomicU64,
}

/// One log's part of the count; released on drop.
#[derive(Debug)]
pub(crate) struct Burst {
    all: Arc<Bursts>,
    bytes: u64,
}

impl Burst {
    pub(crate) fn among(all: &Arc<Bursts>) -> Self {
        Self { all: Arc::clone(all), bytes: 0 }
    }

    /// Returns the bytes of all bursts.
    pub(crate) fn resize(&mut self, bytes: u64) -> u64 {
        let before = std::mem::replace(&mut self.bytes, bytes);
        self.all.bytes.fetch_sub(before, Ordering::Relaxed);
        self.all.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
    }
}

impl Drop for Burst {
    fn drop(&mut self) {
        self.resize(0);
    }
}
