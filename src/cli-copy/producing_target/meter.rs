//! The progress bar, the totals and the throttle that the writers of all partitions share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use indicatif::ProgressBar;
use klamm_types::{ByteSize, Clock};
use parking_lot::Mutex;

pub struct Meter {
    bar: ProgressBar,
    clock: Arc<dyn Clock>,
    bytes_per_second: Option<ByteSize>,
    /// When the throttle has caught up with the batches that were admitted.
    paid_at: Mutex<Duration>,
    records: AtomicU64,
    bytes: AtomicU64,
}

impl Meter {
    pub fn new(bar: ProgressBar, clock: Arc<dyn Clock>, bytes_per_second: Option<ByteSize>) -> Arc<Self> {
        let (paid_at, records, bytes) = Default::default();
        Arc::new(Self { bar, clock, bytes_per_second, paid_at, records, bytes })
    }

    pub(super) async fn admit(&self, bytes: usize) {
        let Some(ByteSize(rate)) = self.bytes_per_second else { return };
        let now = self.clock.elapsed();
        let pause = {
            let mut paid_at = self.paid_at.lock();
            *paid_at = now.max(*paid_at) + Duration::from_secs_f64(bytes as f64 / rate as f64);
            paid_at.saturating_sub(now)
        };
        self.clock.wait(pause).await;
    }

    /// A throttled batch takes at most a tenth of a second.
    pub(super) fn batch_bytes_max(&self) -> Option<i64> {
        self.bytes_per_second.and_then(|ByteSize(rate)| i64::try_from(rate / 10).ok())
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
