//! `--throttle`: limits the bytes a second of all tasks together.

use std::time::Duration;

use klamm_types::Clock;
use parking_lot::Mutex;

/// One read or batch has at most this part of a second's bytes.
const STEPS_PER_SECOND: u64 = 10;

pub struct Throttle {
    bytes_per_second: Option<u64>,
    shared: Mutex<klamm_types::Throttle>,
}

impl Throttle {
    pub fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second, shared: Mutex::default() }
    }

    pub fn step_bytes_max(&self) -> Option<u64> {
        self.bytes_per_second.map(|rate| rate / STEPS_PER_SECOND)
    }

    /// Waits until `bytes` may pass. Time spent since `began_at` counts.
    pub async fn admit(&self, clock: &dyn Clock, bytes: usize, began_at: Duration) {
        let Some(rate) = self.bytes_per_second.filter(|_| bytes > 0) else { return };
        let delay = self.shared.lock().delay_for(bytes as u64, rate as f64, began_at);
        clock.wait_until(began_at + delay).await;
    }
}
