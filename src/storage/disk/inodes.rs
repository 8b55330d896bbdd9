//! A file system without free inodes is full, whatever space it has. Another program can take the last ones at any time, so the
//! holder of a log directory keeps some for its rolls, checkpoints and shutdown.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use nix::sys::statvfs::{Statvfs, fstatvfs};
use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags, fstat, openat};
use rustix::io::Errno;

use super::descriptor_budget;
use super::location::Location;

/// Enough for a roll or a new partition, and a checkpoint.
const FREE_MIN: u64 = 10;
const RESERVED_PER_DIRECTORY: u64 = 16;
/// Retention may roll each partition, and a shutdown writes its snapshot and its leader epochs.
const RESERVED_PER_PARTITION: u64 = 6;
/// With more free inodes, none are reserved, since that costs each command time and descriptors.
const PLENTY: u64 = 100_000;

/// Whether the file system of `dir` has too few free inodes for records.
pub fn lacks_inodes(dir: &Path) -> bool {
    Location::to_read(dir).open(OFlags::PATH).is_ok_and(is_exhausted)
}

/// `None` without a limit, and for 0, which a FUSE file system may report although it has some.
pub(super) fn usable_in(dir: &Path) -> Option<u64> {
    let found = fstatvfs(Location::to_read(dir).open(OFlags::PATH).ok()?).ok()?;
    free_inodes(&found).filter(|free| *free > 0).map(|free| free.saturating_sub(FREE_MIN))
}

fn is_exhausted(dir: impl AsFd) -> bool {
    fstatvfs(&dir).is_ok_and(|found| are_too_few(&dir, &found))
}

pub(super) fn are_too_few(dir: impl AsFd, found: &Statvfs) -> bool {
    match free_inodes(found) {
        // A FUSE file system may leave that number unset.
        Some(0) => matches!(unnamed_file(dir), Err(Errno::NOSPC)),
        free => free.is_some_and(|free| free < FREE_MIN),
    }
}

/// `None` for a file system without a limit, such as Btrfs.
fn free_inodes(found: &Statvfs) -> Option<u64> {
    (found.files() > 0).then_some(found.files_available() as _)
}

pub(super) fn unnamed_file(dir: impl AsFd) -> Result<OwnedFd, Errno> {
    openat(dir, ".", OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty())
}

/// Open files without a name, which end with their process.
#[derive(Default)]
pub(super) struct ReservedInodes(Mutex<Vec<OwnedFd>>);

impl ReservedInodes {
    /// Leaves enough inodes for records.
    pub(super) fn refill(&self, dir: impl AsFd) {
        let free = fstatvfs(&dir).ok().as_ref().and_then(free_inodes);
        let Some(free) = free.filter(|free| *free < PLENTY) else { return };
        // A directory has a link from each of its subdirectories.
        let partitions: u64 = fstat(&dir).map_or(0, |found| found.st_nlink as _);
        let wanted = RESERVED_PER_DIRECTORY + partitions * RESERVED_PER_PARTITION;
        let mut files = self.0.lock();
        let spare = (free + files.len() as u64).saturating_sub(FREE_MIN);
        let count = ((spare / 2).min(wanted) as usize).min(descriptor_budget().limit / 32);
        while files.len() < count
            && let Ok(file) = unnamed_file(&dir)
        {
            files.push(file);
        }
    }

    pub(super) fn release(&self, dir: impl AsFd) -> bool {
        let is_over_quota = || matches!(unnamed_file(&dir), Err(Errno::DQUOT | Errno::NOSPC));
        (is_exhausted(&dir) || is_over_quota()) && self.0.lock().pop().is_some()
    }
}
