//! Once a quota is used up, Btrfs refuses even the truncation that would release the reserve of the lock file. It still frees a
//! file without a name when that is closed, also by a kill.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, fstatfs};
use parking_lot::Mutex;

use super::inodes::unnamed_file;

const SLACK_BYTES: i64 = 1 << 20;

/// The room that releasing the reserve takes.
#[derive(Default)]
pub(super) struct BtrfsSlack(Mutex<Option<OwnedFd>>);

impl BtrfsSlack {
    /// Does nothing on other file systems.
    pub(super) fn hold(&self, dir: impl AsFd) -> io::Result<()> {
        let mut held = self.0.lock();
        let is_btrfs = || fstatfs(&dir).is_ok_and(|found| found.filesystem_type() == BTRFS_SUPER_MAGIC);
        if held.is_none() && is_btrfs() {
            let file = unnamed_file(&dir)?;
            fallocate(&file, FallocateFlags::empty(), 0, SLACK_BYTES)?;
            *held = Some(file);
        }
        Ok(())
    }

    pub(super) fn release(&self) {
        *self.0.lock() = None;
    }
}
