//! A lock that is held during disk operations.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::disk::wait_for_disk;

/// A holder that takes longer is probably waiting for the disk.
const BRIEF_WAIT: Duration = Duration::from_millis(1);

/// A mutex whose waiters do not keep a worker.
#[derive(Debug, Default)]
pub struct DiskMutex<T>(Mutex<T>);

impl<T> DiskMutex<T> {
    pub fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.try_lock_briefly().unwrap_or_else(|| wait_for_disk(|| self.0.lock()))
    }

    pub fn try_lock_briefly(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock_for(BRIEF_WAIT)
    }

    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.0.try_lock()
    }
}
