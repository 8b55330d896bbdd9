//! Logs and counts the disk operations of a serving node that take over a second.

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const STALL: Duration = Duration::from_secs(1);

/// A command reports none: its last sync may have gigabytes to write.
static IS_ENABLED: AtomicBool = AtomicBool::new(false);
static TOTAL: Mutex<Stalls> = Mutex::new(Stalls { count: 0, time: Duration::ZERO });

#[derive(Debug, Clone, Copy)]
pub struct Stalls {
    pub count: u64,
    pub time: Duration,
}

/// The stalls that have ended since the process started.
pub fn stalls() -> Stalls {
    *TOTAL.lock()
}

pub(crate) fn enable() {
    IS_ENABLED.store(true, Ordering::Relaxed);
}

pub(crate) struct Timer(Option<Instant>);

impl Timer {
    pub(crate) fn start() -> Self {
        Self(IS_ENABLED.load(Ordering::Relaxed).then(Instant::now))
    }

    pub(crate) fn stop(self, operation: &str, path: &dyn Display) {
        let Some(time) = self.0.map(|start| start.elapsed()).filter(|time| *time > STALL) else { return };
        let mut total = TOTAL.lock();
        total.count += 1;
        total.time += time;
        drop(total);
        tracing::warn!("the disk has stalled: {operation} {path} took {:.1} s", time.as_secs_f64());
    }
}
