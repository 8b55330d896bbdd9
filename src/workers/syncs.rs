//! The rule that nothing syncs on a worker or under a partition's lock. Debug builds assert it.

use std::cell::Cell;
use std::fmt::Display;
use std::thread::LocalKey;

use crate::disk::wait_for_disk;
use crate::runtime::is_worker;

thread_local! {
    static PARTITION_LOCKS: Cell<usize> = const { Cell::new(0) };
    static EXCEPTIONS: Cell<usize> = const { Cell::new(0) };
}

/// The work that may sync under a partition's lock.
#[derive(Debug, Clone, Copy)]
pub enum SyncException {
    /// A truncation, or a mirror's cut or promotion. An append before it is durable could be mixed with the old records.
    Truncation,
    /// The log is closed, deleted or replaced by another, and must not change meanwhile.
    EndOfLog,
    /// A log rolls or deletes segments before the flusher has synced the directory entry of its first one.
    FirstSegment,
    /// A command rolls a log that it has not written yet. A flush would add syncs that the command's end repeats.
    RollAtStart,
    /// The index of a sealed segment is missing or corrupt, and the reader needs it.
    IndexRebuild,
    /// A segment's name is about to lead to other bytes, and the journal still has entries for it.
    Journal,
}

impl SyncException {
    pub fn allow(self) -> SyncScope {
        SyncScope::enter(&EXCEPTIONS)
    }
}

/// Applies to the current thread until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct SyncScope(&'static LocalKey<Cell<usize>>);

impl SyncScope {
    pub fn of_partition_lock() -> Self {
        Self::enter(&PARTITION_LOCKS)
    }

    fn enter(count: &'static LocalKey<Cell<usize>>) -> Self {
        if cfg!(debug_assertions) {
            count.set(count.get() + 1);
        }
        Self(count)
    }
}

impl Drop for SyncScope {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            self.0.set(self.0.get() - 1);
        }
    }
}

/// Runs a sync in a log directory. Under an exception, a worker is handed over for it.
pub fn checked_sync<T>(path: &dyn Display, sync: impl FnOnce() -> T) -> T {
    if EXCEPTIONS.get() == 0 {
        debug_assert!(!is_worker(), "{path} is synced on a worker");
        debug_assert!(PARTITION_LOCKS.get() == 0, "{path} is synced under a partition's lock");
    }
    if is_worker() { wait_for_disk(sync) } else { sync() }
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::*;
    use crate::{Turn, serving_runtime};

    fn is_refused() -> bool {
        catch_unwind(|| checked_sync(&"t-0", || ())).is_err()
    }

    #[test]
    fn a_sync_under_a_partitions_lock_needs_an_exception() {
        let locked = SyncScope::of_partition_lock();
        let exception = SyncException::Truncation.allow();
        assert!(!is_refused());
        drop(exception);
        assert_eq!(is_refused(), cfg!(debug_assertions));
        drop(locked);
        assert!(!is_refused());
    }

    #[test]
    fn a_worker_is_handed_over_before_it_syncs() {
        let runtime = serving_runtime(1, usize::MAX).unwrap();
        let task = runtime.spawn(async {
            let _turn = Turn::begin();
            [wait_for_disk(is_refused), is_refused()]
        });
        assert_eq!(runtime.block_on(task).unwrap(), [false, cfg!(debug_assertions)]);
    }
}
