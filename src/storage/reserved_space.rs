//! Room on the disk of a log directory that records do not get. On a disk without any a node could neither start nor
//! delete a topic, and the first write that failed would have taken the directory offline.
//!
//! ```text
//! | used                                             | free: records go here | kept for the node's own files |
//! ```
//! Others fill disks as well. So a part of what is kept is taken in advance, in the lock's own file and beyond its end,
//! where whoever reads it finds it empty; a start that finds no room gives it back first.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use super::disk::{DiskLock, DiskSpace};

/// Of a large disk so much is kept.
const RESERVED_BYTES_MAX: u64 = 64 << 20;
/// Of a small one this part.
const RESERVED_DIVISOR: u64 = 16;
/// Half of it is taken in advance, up to this.
const PREALLOCATED_BYTES_MAX: u64 = 8 << 20;
/// So much is written between two looks at the disk, at most.
const CHECK_INTERVAL_BYTES: i64 = 16 << 20;

const LOG_TARGET: &str = "klamm_storage::room";

fn reserved_bytes(space: DiskSpace) -> u64 {
    (space.total_bytes / RESERVED_DIVISOR).min(RESERVED_BYTES_MAX)
}

impl DiskSpace {
    /// Whether only what is kept for the node's own files is left, so that no record is taken.
    #[must_use]
    pub fn is_full(self) -> bool {
        // Less than a page would do for one small record at best.
        self.usable_bytes < reserved_bytes(self) + 4_096
    }
}

/// Takes room in advance; `false` where there is so little that what was taken is given back for the start.
pub(super) fn preallocate(lock: &dyn DiskLock, space: DiskSpace) -> bool {
    let bytes = (reserved_bytes(space) / 2).min(PREALLOCATED_BYTES_MAX);
    // As much again is left for what the start itself writes.
    let has_space = space.usable_bytes > 2 * bytes;
    let wanted = if has_space { bytes } else { 0 };
    if let Err(error) = lock.reserve_space(wanted) {
        // A file system that cannot do it has no room in advance.
        tracing::debug!(target: LOG_TARGET, %error, wanted, "cannot preallocate reserved space in the lock file");
    }
    has_space
}

/// How much of its disk a log directory may still write.
#[derive(Debug, Default)]
pub(super) struct SpaceBudget {
    /// Bytes that may be written before the next look.
    left: AtomicI64,
    is_exhausted: AtomicBool,
}

impl SpaceBudget {
    /// Whether records of so many bytes may be written. `query_space` asks the disk, which is done now and then.
    pub(super) fn has(&self, bytes: u64, query_space: impl FnOnce() -> Option<DiskSpace>) -> bool {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        if self.left.fetch_sub(bytes, Ordering::Relaxed) > bytes {
            return true;
        }
        // A disk that does not answer says so when it is written to.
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
    fn records_never_get_what_is_kept_for_the_node() {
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
    fn the_disk_is_asked_now_and_then() {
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
