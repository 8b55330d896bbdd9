//! Reserves disk space that records may not use. On a completely full disk, the first failed write would take the log
//! directory offline, and the node could neither start nor delete a topic.
//!
//! ```text
//! | used                                             | free: for records | reserved for the node's own files |
//! ```
//! Other programs can fill the disk too. Part of the reserve is therefore preallocated beyond the end of the lock file,
//! which still reads as empty. A write that finds the disk full takes from it what it needs. The lock holds a reserve of
//! inodes too.
//!
//! `statvfs` shows no quota. While the lock file cannot get its part back, the disk counts as full, whatever `statvfs` says.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::copy_space::PREALLOCATED_BYTES_MAX;
use super::disk::{DiskLock, DiskSpace};
use super::error::is_out_of_space;

/// The reserve of a large disk.
const RESERVED_BYTES_MAX: u64 = 64 << 20;
/// A small disk reserves 1/16 of its size.
const RESERVED_DIVISOR: u64 = 16;
/// With less room under a quota, a start does not settle for a smaller preallocation.
const SHARED_BYTES_MIN: u64 = 1 << 20;
/// What the preallocation leaves free under a quota.
const QUOTA_SLACK_BYTES: u64 = 256 << 10;
/// The longest time for which a check of the free space is trusted.
const CHECK_INTERVAL_MS: u64 = 20;
const PAGE_BYTES: u64 = 4_096;

const LOG_TARGET: &str = "klamm_storage::room";

impl DiskSpace {
    pub fn reserved_bytes(self) -> u64 {
        (self.total_bytes / RESERVED_DIVISOR).min(RESERVED_BYTES_MAX)
    }

    /// Whether only the reserve is left, so that records are rejected.
    pub fn is_full(self) -> bool {
        // Less than a page would fit one small record at best.
        self.usable_bytes < self.reserved_bytes() + PAGE_BYTES
    }

    /// Whether less than `eighths` of the reserve, and at least as many MiB, are left for records.
    pub fn is_nearly_full(self, eighths: u64) -> bool {
        self.usable_bytes < self.nearly_full_bytes(eighths)
    }

    pub(crate) fn nearly_full_bytes(self, eighths: u64) -> u64 {
        self.reserved_bytes() + eighths * (self.reserved_bytes() / 8).max(1 << 20)
    }

    /// Whether next to nothing is left of the reserve.
    pub(crate) fn lacks_reserve(self) -> bool {
        self.usable_bytes < self.reserved_bytes() / 64
    }
}

/// Half of the reserve, up to a limit.
fn preallocated_bytes(space: DiskSpace) -> u64 {
    (space.reserved_bytes() / 2).min(PREALLOCATED_BYTES_MAX)
}

/// The part of the reserve that is held by the lock file.
#[derive(Debug)]
struct Preallocation {
    /// Weak, so that an open segment does not keep the directory locked.
    lock: Weak<dyn DiskLock>,
    bytes: u64,
    is_whole: bool,
}

impl Preallocation {
    /// Returns false if the disk or the user's quota has no room for `bytes`.
    fn set(&self, bytes: u64) -> bool {
        let Some(Err(error)) = self.lock.upgrade().map(|lock| lock.reserve_space(bytes)) else { return true };
        // Not every file system supports fallocate.
        tracing::debug!(target: LOG_TARGET, %error, bytes, "cannot preallocate reserved space in the lock file");
        !is_out_of_space(&error)
    }

    /// A binary search. What it leaves is lost to the next start, so it is exact to a page. Returns what it holds.
    fn take_what_fits(&self) -> u64 {
        let (mut held, mut step) = (0, self.bytes.next_power_of_two());
        while step >= PAGE_BYTES {
            if held + step <= self.bytes && self.set(held + step) {
                held += step;
            }
            step /= 2;
        }
        held
    }

    /// Gives a little of the `held` bytes back. Once a quota is used up to the last page, Btrfs refuses even their release.
    fn leave_slack(&self, held: u64) {
        if self.set(0) && !self.set(held.saturating_sub(QUOTA_SLACK_BYTES).max(held / 2)) {
            self.take_what_fits();
        }
    }

    /// Takes all of it at a start. If a quota has room, but not that much, records get half of the room. What an earlier run
    /// has held stays held.
    fn begin(&mut self, earlier_bytes: u64) {
        if self.refill() {
            return;
        }
        let fitting_bytes = self.take_what_fits();
        if fitting_bytes >= earlier_bytes + SHARED_BYTES_MIN {
            self.bytes = earlier_bytes.max(fitting_bytes / 2);
            self.set(0);
            self.refill();
        } else {
            self.leave_slack(fitting_bytes);
        }
    }

    /// Takes back what has been released. Returns whether there was room for it.
    fn refill(&mut self) -> bool {
        self.is_whole = self.is_whole || self.set(self.bytes);
        self.is_whole
    }
}

/// Tracks how much a log directory may still write.
#[derive(Debug, Default)]
pub(super) struct SpaceBudget {
    /// Bytes that may be written before the next check.
    left: AtomicI64,
    checked_ms: AtomicI64,
    is_exhausted: AtomicBool,
    preallocation: Mutex<Option<Preallocation>>,
}

impl SpaceBudget {
    /// Preallocates part of the reserve. If space is too short, keeps what an earlier run has left, and returns `false`.
    pub(super) fn preallocate(&self, lock: &Arc<dyn DiskLock>, space: DiskSpace) -> bool {
        let bytes = preallocated_bytes(space);
        let mut preallocation = Preallocation { lock: Arc::downgrade(lock), bytes, is_whole: false };
        // Leave the same amount again for what the startup writes.
        if space.usable_bytes > 2 * bytes {
            preallocation.begin(lock.reserved_bytes());
        }
        let is_whole = preallocation.is_whole;
        *self.preallocation.lock() = Some(preallocation);
        lock.reserve_inodes();
        is_whole
    }

    /// Whether the preallocation is refused, although `space` has room for it.
    pub(super) fn is_over_quota(&self, space: DiskSpace) -> bool {
        let mut preallocation = self.preallocation.lock();
        preallocation.as_mut().is_some_and(|it| space.usable_bytes > 2 * it.bytes && !it.refill())
    }

    pub(super) fn reserve_inodes(&self) {
        if let Some(preallocation) = &*self.preallocation.lock()
            && let Some(lock) = preallocation.lock.upgrade()
        {
            lock.reserve_inodes();
        }
    }

    /// Releases the preallocation, and runs `write` once more, which was refused with `error`. Records are then rejected until
    /// the preallocation is whole again. `write` must be repeatable, which a sync is not.
    pub(super) fn with_reserve<T>(
        &self,
        error: io::Error,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let Some(preallocation) = &mut *self.preallocation.lock() else { return Err(error) };
        self.left.store(0, Ordering::Relaxed);
        while preallocation.lock.upgrade().is_some_and(|lock| lock.release_inode()) {
            match write() {
                Err(error) if is_out_of_space(&error) => {}
                outcome => return outcome,
            }
        }
        preallocation.is_whole = false;
        preallocation.set(0);
        let outcome = write();
        // The program that has filled the disk would take the rest.
        let held = preallocation.take_what_fits();
        if error.kind() == io::ErrorKind::QuotaExceeded {
            preallocation.leave_slack(held);
        }
        outcome
    }

    /// Whether `bytes` of records may be written. With the time, it calls `query_space` only occasionally.
    pub(super) fn has(
        &self,
        bytes: u64,
        now_ms: Option<i64>,
        query_space: impl FnOnce() -> Option<DiskSpace>,
    ) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        let age_ms =
            now_ms.map_or(u64::MAX, |now_ms| now_ms.abs_diff(self.checked_ms.load(Ordering::Relaxed)));
        if age_ms < CHECK_INTERVAL_MS && self.left.fetch_sub(bytes, Ordering::Relaxed) > bytes {
            return true;
        }
        // If statvfs fails, let the write report the error.
        let Some(space) = query_space() else { return true };
        let free = space.usable_bytes.saturating_sub(space.reserved_bytes());
        let free = i64::try_from(free).unwrap_or(i64::MAX);
        let is_exhausted =
            free <= bytes || !self.preallocation.lock().as_mut().is_none_or(Preallocation::refill);
        // If another program fills the disk before the next check, these records fit into the preallocation.
        let unchecked_max = (preallocated_bytes(space) / 2).cast_signed();
        self.left.store(if is_exhausted { 0 } else { (free / 2).min(unchecked_max) }, Ordering::Relaxed);
        self.checked_ms.store(now_ms.unwrap_or(0), Ordering::Relaxed);
        if self.is_exhausted.swap(is_exhausted, Ordering::Relaxed) != is_exhausted {
            let usable_bytes = space.usable_bytes;
            if is_exhausted {
                tracing::error!(
                    target: LOG_TARGET,
                    usable_bytes,
                    "the disk is full: records are rejected until space is freed; delete topics (klamm topics delete), \
                     trim records (klamm offsets trim), set a retention ({}), enlarge the disk or, in a cluster, move \
                     partitions to other brokers (klamm reassign); 'df -i' shows whether it lacks inodes, and a quota has the same effect",
                    klamm_types::suggest!("configs set broker log.retention.ms=7d --execute")
                );
            } else {
                tracing::info!(target: LOG_TARGET, usable_bytes, "the disk has free space again: records are accepted");
            }
        }
        !is_exhausted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn space(usable_mib: u64) -> Option<DiskSpace> {
        Some(DiskSpace { total_bytes: 160 * MIB, usable_bytes: usable_mib * MIB })
    }

    #[test]
    fn records_never_use_the_reserved_space() {
        let budget = SpaceBudget::default();
        let mut usable = 100 * MIB;
        while budget.has(MIB, Some(0), || space(usable / MIB)) {
            usable -= MIB;
        }
        assert_eq!(usable, 11 * MIB, "10 of 160 MiB are kept");
        assert!(!budget.has(1, Some(0), || space(10)), "the next look is at once");
        assert!(budget.has(MIB, Some(0), || space(50)), "there is room again");
    }

    #[test]
    fn free_space_is_checked_periodically() {
        let budget = SpaceBudget::default();
        let mut looks = 0;
        for _ in 0..1_000 {
            assert!(budget.has(1 << 10, Some(0), || {
                looks += 1;
                space(100)
            }));
        }
        assert_eq!(looks, 1);
        assert!(!budget.has(1, Some(1_000), || space(0)), "another program has filled the disk");
    }

    /// Holds up to `room` bytes.
    #[derive(Debug)]
    struct Lock {
        room: Mutex<u64>,
        held: Mutex<u64>,
    }

    impl DiskLock for Lock {
        fn reserve_space(&self, bytes: u64) -> io::Result<()> {
            if bytes > *self.room.lock() {
                return Err(io::ErrorKind::QuotaExceeded.into());
            }
            *self.held.lock() = bytes;
            Ok(())
        }

        fn reserved_bytes(&self) -> u64 {
            *self.held.lock()
        }
    }

    #[test]
    fn a_start_under_a_quota_shares_new_room_with_records_but_nothing_that_was_held() {
        let lock = Arc::new(Lock { room: (4 * MIB).into(), held: 0.into() });
        let start = || SpaceBudget::default().preallocate(&(Arc::clone(&lock) as _), space(100).unwrap());
        assert!(start() && start());
        assert_eq!(*lock.held.lock(), 2 * MIB);
        *lock.room.lock() = 2 * MIB;
        assert!(!start() && !start());
        assert_eq!(*lock.held.lock(), 2 * MIB - QUOTA_SLACK_BYTES);
    }

    #[test]
    fn a_refused_write_takes_from_the_preallocation_and_records_wait_until_that_is_whole() {
        let lock = Arc::new(Lock { room: (5 * MIB).into(), held: 0.into() });
        let budget = SpaceBudget::default();
        assert!(budget.preallocate(&(Arc::clone(&lock) as _), space(100).unwrap()));
        let write = || {
            if *lock.held.lock() > 0 {
                return Err(io::ErrorKind::QuotaExceeded.into());
            }
            *lock.room.lock() -= MIB;
            Ok(())
        };
        budget.with_reserve(write().unwrap_err(), write).unwrap();
        assert_eq!(*lock.held.lock(), 4 * MIB - QUOTA_SLACK_BYTES);
        assert!(!budget.preallocate(&(Arc::clone(&lock) as _), space(0).unwrap()));
        assert_eq!(*lock.held.lock(), 4 * MIB - QUOTA_SLACK_BYTES, "a start on the full disk keeps it");
        assert!(!budget.has(1, Some(0), || space(100)), "statvfs does not show a quota");
        *lock.room.lock() = 50 * MIB;
        assert!(budget.has(1, Some(0), || space(100)));
        assert_eq!(*lock.held.lock(), 5 * MIB);
    }
}
