//! `--throttle`: limits the bytes a second of all tasks together.

use std::time::Duration;

use klamm_types::Clock;
use parking_lot::Mutex;

/// One read or batch has at most this part of a second's bytes.
const STEPS_PER_SECOND: u64 = 10;

pub struct Throttle {
    bytes_per_second: Option<u64>,
    /// When all bytes so far will have been paid for.
    paid_at: Mutex<Duration>,
}

impl Throttle {
    pub fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second, paid_at: Mutex::default() }
    }

    pub fn step_bytes_max(&self) -> Option<u64> {
        self.bytes_per_second.map(|rate| rate / STEPS_PER_SECOND)
    }

    /// Waits until `bytes` may pass. Time spent since `began_at` counts, but idle time is not saved up.
    pub async fn admit(&self, clock: &dyn Clock, bytes: usize, began_at: Duration) {
        let Some(rate) = self.bytes_per_second.filter(|_| bytes > 0) else { return };
        let paid_at = {
            let mut paid_at = self.paid_at.lock();
            *paid_at = began_at.max(*paid_at) + Duration::from_secs_f64(bytes as f64 / rate as f64);
            *paid_at
        };
        clock.wait_until(paid_at).await;
    }
}
