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
    /// What must stay free beside a copy of this size.
    fn kept_bytes(self, space: DiskSpace, copy_bytes: u64) -> u64 {
        let reserve = space.reserved_bytes();
        match self {
            Self::IfSmall if copy_bytes <= reserve / 4 * 3 => reserve / 4,
            Self::Untouched | Self::IfSmall => space.nearly_full_bytes(1),
            Self::Half => reserve / 2,
            Self::Most => reserve / 4,
            Self::NearlyAll => reserve / 16,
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
        let free_bytes = space.usable_bytes.saturating_add(self.written_bytes);
        let bytes = self.written_bytes + self.next_bytes;
        if bytes + self.reserve.kept_bytes(space, bytes) <= free_bytes {
            return Ok(());
        }
        let needed_bytes = self.total_bytes_max.max(bytes);
        let kept_bytes = self.reserve.kept_bytes(space, needed_bytes);
        Err(NoSpace { needed_bytes, is_exact: needed_bytes == bytes, kept_bytes, free_bytes })
    }
}

/// A copy does not fit. Nothing has failed, so its directory stays online.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "the copy {} {}, and {} must stay free, but the disk has only {} of free space; free another {}, or enlarge the disk",
    if *is_exact { "needs" } else { "may need" },
    ByteSize(*needed_bytes),
    ByteSize(*kept_bytes),
    ByteSize(*free_bytes),
    ByteSize(self.missing_bytes())
)]
pub struct NoSpace {
    pub needed_bytes: u64,
    /// Otherwise the copy may turn out smaller.
    is_exact: bool,
    kept_bytes: u64,
    /// Once the partial copy is removed.
    pub free_bytes: u64,
}

impl NoSpace {
    pub fn missing_bytes(&self) -> u64 {
        self.needed_bytes + self.kept_bytes - self.free_bytes
    }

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
        let largest = |usable_mib| {
            let fits = |mib, reserve| Demand::of(mib * MIB, reserve).check_against(space(usable_mib)).is_ok();
            [Untouched, IfSmall, Half, Most, NearlyAll]
                .map(|it| (1..=usable_mib).filter(|mib| fits(*mib, it)).count())
        };
        assert_eq!(largest(651), [579, 579, 619, 635, 647]);
        assert_eq!(largest(100), [28, 48, 68, 84, 96]);
        assert_eq!(largest(32), [0, 16, 0, 16, 28], "a follower that has used its half can compact");
        assert!(Demand::of(0, NearlyAll).check_against(space(0)).is_err(), "an empty file needs an inode");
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
        assert!(message.starts_with("the copy may need 1GiB, and 72MiB must stay free"), "{message}");
        assert!(message.contains("only 651MiB of free space; free another 445MiB"), "{message}");
    }
}
