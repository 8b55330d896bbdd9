//! A lock that is held during disk operations.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::disk::wait_for_disk;
use crate::runtime::{HANDOVER_WAIT, with_thread};

/// Longer than an append to the page cache takes.
const BRIEF_WAIT: Duration = Duration::from_millis(1);

/// A mutex whose waiters do not keep a worker.
#[derive(Debug, Default)]
pub struct DiskMutex<T> {
    mutex: Mutex<T>,
    /// A thread has waited in vain for the current holder, so the next is handed over at once.
    is_stalled: AtomicBool,
}

impl<T> DiskMutex<T> {
    pub fn new(value: T) -> Self {
        Self { mutex: Mutex::new(value), is_stalled: AtomicBool::new(false) }
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.try_lock().unwrap_or_else(|| self.wait())
    }

    #[cold]
    fn wait(&self) -> MutexGuard<'_, T> {
        if !self.is_stalled.load(Ordering::Relaxed)
            && !is_last_worker()
            && let Some(held) = self.mutex.try_lock_for(HANDOVER_WAIT)
        {
            return held;
        }
        self.is_stalled.store(true, Ordering::Relaxed);
        let held = wait_for_disk(|| self.mutex.lock());
        self.is_stalled.store(false, Ordering::Relaxed);
        held
    }

    pub fn try_lock_briefly(&self) -> Option<MutexGuard<'_, T>> {
        self.mutex.try_lock_for(BRIEF_WAIT)
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.mutex.try_lock()
    }
}

fn is_last_worker() -> bool {
    with_thread(|thread| thread.watchdog.is_stalled()).unwrap_or(false)
}
