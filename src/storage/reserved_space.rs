//! Reserves disk space that records may not use. On a completely full disk, the first failed write would take the log
//! directory offline, and the node could neither start nor delete a topic.
//!
//! ```text
//! | used                                             | free: for records | reserved for the node's own files |
//! ```
//! Other programs can fill the disk too. Part of the reserve is therefore preallocated beyond the end of the lock file,
//! which still reads as empty. A startup that finds the disk full releases it first.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use super::disk::{DiskLock, DiskSpace};

/// The reserve of a large disk.
const RESERVED_BYTES_MAX: u64 = 64 << 20;
/// A small disk reserves 1/16 of its size.
const RESERVED_DIVISOR: u64 = 16;
/// Half of the reserve is preallocated, up to this limit.
const PREALLOCATED_BYTES_MAX: u64 = 8 << 20;
/// The most that is written between two checks of the free space.
const CHECK_INTERVAL_BYTES: i64 = 16 << 20;

const LOG_TARGET: &str = "klamm_storage::room";

fn reserved_bytes(space: DiskSpace) -> u64 {
    (space.total_bytes / RESERVED_DIVISOR).min(RESERVED_BYTES_MAX)
}

impl DiskSpace {
    /// Whether only the reserve is left, so that records are rejected.
    pub fn is_full(self) -> bool {
        // Less than a page would fit one small record at best.
        self.usable_bytes < reserved_bytes(self) + 4_096
    }
}

/// Preallocates part of the reserve. If space is too short, releases it for the startup instead, and returns `false`.
pub(super) fn preallocate(lock: &dyn DiskLock, space: DiskSpace) -> bool {
    let bytes = (reserved_bytes(space) / 2).min(PREALLOCATED_BYTES_MAX);
    // Leave the same amount again for what the startup writes.
    let has_space = space.usable_bytes > 2 * bytes;
    let needed = if has_space { bytes } else { 0 };
    if let Err(error) = lock.reserve_space(needed) {
        // Not every file system supports fallocate.
        tracing::debug!(target: LOG_TARGET, %error, needed, "cannot preallocate reserved space in the lock file");
    }
    has_space
}

/// Tracks how much a log directory may still write.
#[derive(Debug, Default)]
pub(super) struct SpaceBudget {
    /// Bytes that may be written before the next check.
    left: AtomicI64,
    is_exhausted: AtomicBool,
}

impl SpaceBudget {
    /// Whether `bytes` of records may be written. Calls `query_space` only occasionally.
    pub(super) fn has(&self, bytes: u64, query_space: impl FnOnce() -> Option<DiskSpace>) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        if self.left.fetch_sub(bytes, Ordering::Relaxed) > bytes {
            return true;
        }
        // If statvfs fails, let the write report the error.
        let Some(space) = query_space() else { return true };
        let free = space.usable_bytes.saturating_sub(reserved_bytes(space));
        let free = i64::try_from(free).unwrap_or(i64::MAX);
        let is_exhausted = free <= bytes;
        let until_next_check = if is_exhausted { 0 } else { (free / 2).min(CHECK_INTERVAL_BYTES) };
        self.left.store(until_next_check, Ordering::Relaxed);
        if self.is_exhausted.swap(is_exhausted, Ordering::Relaxed) != is_exhausted {
            let usable_bytes = space.usable_bytes;
            if is_exhausted {
                tracing::error!(
                    target: LOG_TARGET,
                    usable_bytes,
                    "the disk is full: records are rejected until space is freed; delete topics (klamm topics delete), \
                     trim records (klamm offsets trim), or enlarge the disk"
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
        while budget.has(MIB, || space(usable / MIB)) {
            usable -= MIB;
        }
        assert_eq!(usable, 11 * MIB, "10 of 160 MiB are kept");
        assert!(!budget.has(1, || space(10)), "the next look is at once");
        assert!(budget.has(MIB, || space(50)), "there is room again");
    }

    #[test]
    fn free_space_is_checked_periodically() {
        let budget = SpaceBudget::default();
        let mut looks = 0;
        for _ in 0..1_000 {
            assert!(budget.has(1 << 10, || {
                looks += 1;
                space(100)
            }));
        }
        assert_eq!(looks, 1);
    }
}
