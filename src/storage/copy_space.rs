//! The check of space that every copy or rewrite of stored data passes before it writes.
//!
//! A failed write takes a log directory offline, so such work must give up before the disk is full. Its size may be unknown, and
//! other writers use the disk meanwhile, so it repeats the check for each piece.

use std::io;
use std::path::Path;

use klamm_types::ByteSize;
use thiserror::Error;

use crate::disk::{Disk, DiskFile, DiskSpace};

/// How much of the disk's [reserve](crate::reserved_space) a writer may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reserve {
    /// The disk does not even become nearly full, so producers notice nothing.
    Untouched,
    /// For a copy that replaces its original. A small one may use [`Reserve::Most`], so that it can free a full disk.
    IfSmall,
    /// For followers, which must store what a leader with a disk as full has accepted.
    Half,
    /// Three quarters, so that there is room also after followers have used their half.
    Most,
    /// For the node's own files, such as metadata snapshots.
    NearlyAll,
}

impl Reserve {
    /// How many of the usable bytes one copy may take.
    fn available_bytes(self, space: DiskSpace) -> u64 {
        let reserve = space.reserved_bytes();
        let above = |kept: u64| space.usable_bytes.saturating_sub(kept);
        match self {
            Self::Untouched => above(space.nearly_full_bytes(1)),
            Self::IfSmall => {
                let small = Self::Most.available_bytes(space).min(reserve / 4 * 3);
                small.max(Self::Untouched.available_bytes(space))
            }
            Self::Half => above(reserve / 2),
            Self::Most => above(reserve / 4),
            Self::NearlyAll => above(reserve / 16),
        }
    }
}

/// What a copy is about to write.
#[derive(Debug, Clone, Copy)]
pub struct Demand {
    pub reserve: Reserve,
    /// What the copy has already taken, and frees if it gives up.
    pub written_bytes: u64,
    pub next_bytes: u64,
    /// The size that the whole copy may reach. It is only named in the error.
    pub total_bytes_max: u64,
}

impl Demand {
    /// For a copy whose size is known.
    pub fn of(bytes: u64, reserve: Reserve) -> Self {
        Self { reserve, written_bytes: 0, next_bytes: bytes, total_bytes_max: bytes }
    }

    pub fn check(self, disk: &dyn Disk, dir: &Path) -> Result<(), NoSpace> {
        // If the free space is unknown, the write decides.
        disk.space(dir).map_or(Ok(()), |space| self.check_against(space))
    }

    /// Like [`Self::check`], for a copy that is growing `file`.
    pub(crate) fn check_growing(
        self,
        disk: &dyn Disk,
        dir: &Path,
        file: &dyn DiskFile,
    ) -> Result<(), NoSpace> {
        // XFS sets aside as much space again beyond the end of a growing file, until a truncation.
        let truncate = || file.set_len(file.len()?);
        match self.check(disk, dir) {
            Err(_) if self.written_bytes > 0 && truncate().is_ok() => self.check(disk, dir),
            checked => checked,
        }
    }

    pub fn check_against(self, space: DiskSpace) -> Result<(), NoSpace> {
        let usable_bytes = space.usable_bytes.saturating_add(self.written_bytes);
        let available_bytes = self.reserve.available_bytes(DiskSpace { usable_bytes, ..space });
        let bytes = self.written_bytes.saturating_add(self.next_bytes);
        // Even an empty file needs an inode, and a disk without any has no usable bytes.
        if bytes < available_bytes {
            return Ok(());
        }
        let needed_bytes = self.total_bytes_max.max(bytes);
        Err(NoSpace { needed_bytes, is_exact: needed_bytes == bytes, available_bytes })
    }
}

/// A copy does not fit. Nothing has failed, so its directory stays online.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "the copy {} {}, but the disk has only {} of free space beyond its reserve; free space there, or enlarge the disk",
    if *is_exact { "needs" } else { "may need" },
    ByteSize(*needed_bytes),
    ByteSize(*available_bytes)
)]
pub struct NoSpace {
    pub needed_bytes: u64,
    /// Otherwise the copy may turn out smaller.
    is_exact: bool,
    /// Once the partial copy is removed.
    pub available_bytes: u64,
}

impl NoSpace {
    pub fn in_error(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }
}

impl From<NoSpace> for io::Error {
    fn from(lack: NoSpace) -> Self {
        Self::other(lack)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// With a reserve of 64 MiB.
    fn space(usable_mib: u64) -> DiskSpace {
        DiskSpace { total_bytes: 1 << 40, usable_bytes: usable_mib * MIB }
    }

    #[test]
    fn each_writer_leaves_its_part_of_the_reserve() {
        use Reserve::*;
        let available = |usable_mib| {
            [Untouched, IfSmall, Half, Most, NearlyAll].map(|it| it.available_bytes(space(usable_mib)) / MIB)
        };
        assert_eq!(available(651), [579, 579, 619, 635, 647]);
        assert_eq!(available(100), [28, 48, 68, 84, 96]);
        assert_eq!(available(32), [0, 16, 0, 16, 28], "a follower that has used its half can compact");
        assert_eq!(available(0), [0; 5]);
    }

    #[test]
    fn the_error_counts_the_partial_copy_as_free_space() {
        let demand = Demand {
            reserve: Reserve::IfSmall,
            written_bytes: 579 * MIB,
            next_bytes: MIB,
            total_bytes_max: 1_024 * MIB,
        };
        assert_eq!(demand.check_against(space(74)), Ok(()));
        let message = demand.check_against(space(72)).unwrap_err().to_string();
        assert!(message.starts_with("the copy may need 1GiB, but the disk has only 579MiB"), "{message}");
    }
}
