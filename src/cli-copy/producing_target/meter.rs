//! The progress bar, the totals and the throttle that the writers of all partitions share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use indicatif::ProgressBar;
use klamm_types::{ByteSize, Clock};

use crate::throttle::Throttle;

pub struct Meter {
    bar: ProgressBar,
    clock: Arc<dyn Clock>,
    throttle: Throttle,
    records: AtomicU64,
    bytes: AtomicU64,
}

impl Meter {
    pub fn new(bar: ProgressBar, clock: Arc<dyn Clock>, bytes_per_second: Option<ByteSize>) -> Arc<Self> {
        let (records, bytes) = Default::default();
        let throttle = Throttle::new(bytes_per_second.map(|rate| rate.0));
        Arc::new(Self { bar, clock, throttle, records, bytes })
    }

    pub(super) async fn admit(&self, bytes: usize) {
        self.throttle.admit(&*self.clock, bytes, self.clock.elapsed()).await;
    }

    pub(super) fn batch_bytes_max(&self) -> Option<i64> {
        self.throttle.step_bytes_max().and_then(|bytes| i64::try_from(bytes).ok())
    }

    pub(super) fn count_read(&self, bytes: u64) {
        self.bar.inc(bytes);
    }

    pub(super) fn count_written(&self, records: i64, bytes: usize) {
        self.records.fetch_add(records.unsigned_abs(), Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Removes the bar, and returns the records and the bytes that were written.
    pub fn finish(&self) -> (u64, u64) {
        self.bar.finish_and_clear();
        (self.records.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }
}
