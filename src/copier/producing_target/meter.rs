//! The totals and the throttle that the writers of all partitions share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_types::Clock;

use crate::throttle::Throttle;

pub struct Meter {
    on_read: Box<dyn Fn(u64) + Send + Sync>,
    clock: Arc<dyn Clock>,
    throttle: Throttle,
    records: AtomicU64,
    bytes: AtomicU64,
}

impl Meter {
    /// `on_read` gets the size of the stored batches that were read since its last call.
    pub fn new(
        clock: Arc<dyn Clock>,
        bytes_per_second_max: Option<u64>,
        on_read: impl Fn(u64) + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            on_read: Box::new(on_read),
            clock,
            throttle: Throttle::new(bytes_per_second_max),
            records: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        })
    }

    pub(super) async fn admit(&self, bytes: usize) {
        self.throttle.admit(&*self.clock, bytes, self.clock.elapsed()).await;
    }

    pub(super) fn batch_bytes_max(&self) -> Option<i64> {
        self.throttle.step_bytes_max().and_then(|bytes| i64::try_from(bytes).ok())
    }

    pub(super) fn count_read(&self, bytes: u64) {
        (self.on_read)(bytes);
    }

    pub(super) fn count_written(&self, records: i64, bytes: usize) {
        self.records.fetch_add(records.unsigned_abs(), Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn records_written(&self) -> u64 {
        self.records.load(Ordering::Relaxed)
    }

    pub fn bytes_written(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}
