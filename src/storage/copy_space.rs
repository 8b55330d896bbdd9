//! The check of space that every copy or rewrite of stored data passes before it writes.
//!
//! Such work gives up before the disk is full, so that it leaves room for the others. Its size may be unknown, and other writers use
//! the disk meanwhile, so it repeats the check for each piece. `statvfs` shows no quota, so a refused write has the same meaning.

use std::path::Path;
use std::{fmt, io};

use klamm_types::ByteSize;
use thiserror::Error;

use crate::disk::{Disk, DiskFile, DiskSpace, Shortage};

/// The most that the lock file preallocates, which comes first when a quota has room again.
pub(crate) const PREALLOCATED_BYTES_MAX: u64 = 8 << 20;
/// For indexes, and for what a file system counts beside the bytes.
const OVERHEAD_BYTES: u64 = 1 << 20;
/// What a folder and its small files take.
pub(crate) const NEW_LOG_BYTES: u64 = 32 << 10;
/// With its folder.
pub(crate) const FILES_PER_NEW_LOG: usize = 5;
/// The leader epochs and the producer snapshots that a log creates once it has records.
pub(crate) const LATER_FILES_PER_LOG: usize = 4;
/// Half of the free inodes may go to the reserve, so messages ask for twice what is used.
const INODES_PER_NODE: u64 = 50;
const INODES_PER_OTHER_LOG: u64 = 2 * LATER_FILES_PER_LOG as u64;
const INODES_PER_LOG: u64 = 2 * FILES_PER_NEW_LOG as u64 + INODES_PER_OTHER_LOG;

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
        let Ok(space) = disk.space(dir) else { return Ok(()) };
        self.check_against(space).map_err(|lack| match disk.shortage(dir) {
            Shortage::Quota => {
                NoSpace { kept_bytes: PREALLOCATED_BYTES_MAX, shortage: Shortage::Quota, ..lack }
            }
            shortage => NoSpace { shortage, ..lack },
        })
    }

    /// Turns a refusal of this copy's write or sync into a [`NoSpace`] that names its size. Other errors stay as they are.
    pub fn explain(self, error: io::Error) -> io::Error {
        let bytes = self.total_bytes_max.max(self.written_bytes + self.next_bytes);
        NoSpace::of_refusal(&error).map_or(error, |lack| lack.of_copy(bytes).into())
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
        let is_exact = needed_bytes == bytes;
        Err(NoSpace {
            needed_bytes,
            is_exact,
            kept_bytes,
            free_bytes,
            shortage: Shortage::Bytes,
            other_logs: 0,
        })
    }
}

/// A copy or a new log does not fit. Nothing has failed, so its directory stays online.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub struct NoSpace {
    /// 0 if a write was refused, and nobody has said how large the copy is.
    pub needed_bytes: u64,
    /// Otherwise the copy may turn out smaller.
    is_exact: bool,
    kept_bytes: u64,
    /// Once the partial copy is removed. 0 if it is unknown.
    pub free_bytes: u64,
    shortage: Shortage,
    /// The logs that a new one must leave inodes for.
    other_logs: u64,
}

impl NoSpace {
    pub(crate) fn refused(shortage: Shortage) -> Self {
        Self {
            needed_bytes: 0,
            is_exact: false,
            kept_bytes: OVERHEAD_BYTES,
            free_bytes: 0,
            shortage,
            other_logs: 0,
        }
    }

    /// What an error means on a file that is only a copy. `None` if it has nothing to do with space.
    pub fn of_refusal(error: &io::Error) -> Option<Self> {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Some(Self::refused(Shortage::Refused))
            }
            io::ErrorKind::FileTooLarge => Some(Self::refused(Shortage::FileSize)),
            _ => Self::in_error(error),
        }
    }

    /// Like [`Self::of_refusal`], for the creation of a file or folder in `dir`.
    pub(crate) fn of_creation(error: &io::Error, disk: &dyn Disk, dir: &Path) -> Option<Self> {
        let lack = Self::of_refusal(error)?;
        Some(match (lack.shortage, disk.shortage(dir)) {
            (Shortage::Refused, Shortage::Inodes) => Self::refused(Shortage::Inodes),
            (Shortage::Refused, _) => Self::refused(Shortage::RefusedFile),
            _ => lack,
        })
    }

    /// Adds the size of the copy to a refusal. What was written before it proves nothing, because it may not have been stored.
    #[must_use]
    pub fn of_copy(self, bytes_max: u64) -> Self {
        if !self.is_refusal() {
            return self;
        }
        Self { needed_bytes: bytes_max, kept_bytes: OVERHEAD_BYTES + bytes_max / 16, ..self }
    }

    /// For a new log in a directory that has `count` others.
    #[must_use]
    pub fn beside_logs(self, count: usize) -> Self {
        Self { other_logs: count as u64, ..self }
    }

    /// Whether only another attempt shows that there is room again.
    pub fn is_refusal(&self) -> bool {
        matches!(self.shortage, Shortage::Refused | Shortage::RefusedFile | Shortage::FileSize)
    }

    pub fn missing_bytes(&self) -> u64 {
        self.needed_bytes + self.kept_bytes - self.free_bytes
    }

    pub fn in_error(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }

    /// What is short, without sizes or a remedy.
    pub fn cause(&self) -> &'static str {
        self.shortage.cause()
    }

    /// The cause, and what lets `count` new logs be created and written.
    pub fn for_new_logs(&self, count: usize) -> String {
        let inodes = INODES_PER_NODE + INODES_PER_LOG * count as u64 + INODES_PER_OTHER_LOG * self.other_logs;
        let own_bytes = NEW_LOG_BYTES * count as u64 + OVERHEAD_BYTES;
        let under_quota = ByteSize(own_bytes + PREALLOCATED_BYTES_MAX);
        let remedy = match self.shortage {
            Shortage::Bytes => {
                // A new log leaves half of the reserve, but records leave all of it.
                let reserve_bytes = 2 * self.kept_bytes + self.kept_bytes.min(PREALLOCATED_BYTES_MAX);
                let missing = ByteSize((own_bytes + reserve_bytes).saturating_sub(self.free_bytes));
                format!("free another {missing}, or enlarge the disk")
            }
            Shortage::Inodes => format!("free {inodes} inodes by removing other files or topics"),
            Shortage::Quota | Shortage::Refused => format!("free another {under_quota}, or raise the quota"),
            Shortage::RefusedFile => format!("free {inodes} inodes and {under_quota}, or raise the quota"),
            Shortage::FileSize => "raise that limit".to_owned(),
        };
        format!("{}; {remedy}", self.cause())
    }
}

impl Shortage {
    pub fn cause(self) -> &'static str {
        match self {
            Self::Bytes => "the disk is full, except for its reserve",
            Self::Inodes => "the disk is full: it has too few free inodes ('df -i')",
            Self::Quota | Self::Refused => "the disk is full, or a quota is used up",
            Self::RefusedFile => "the disk is full, or a quota of inodes or bytes is used up",
            Self::FileSize => "a file has reached the limit of its size ('ulimit -f')",
        }
    }
}

impl fmt::Display for NoSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let needs = if self.is_exact { "needs" } else { "may need" };
        let (needed, missing, cause) =
            (ByteSize(self.needed_bytes), ByteSize(self.missing_bytes()), self.cause());
        let inodes = INODES_PER_NODE + INODES_PER_LOG;
        match self.shortage {
            Shortage::Bytes => write!(
                f,
                "the copy {needs} {needed}, and {} must stay free, but the disk has only {} of free space; free another \
                 {missing}, or enlarge the disk",
                ByteSize(self.kept_bytes),
                ByteSize(self.free_bytes)
            ),
            Shortage::Inodes => write!(f, "{cause}; free {inodes} inodes by removing other files or topics"),
            Shortage::FileSize => write!(f, "{cause}; raise that limit"),
            Shortage::RefusedFile => {
                write!(f, "{cause}; free {inodes} inodes and {missing}, or raise the quota")
            }
            Shortage::Quota | Shortage::Refused if self.needed_bytes == 0 => {
                write!(f, "{cause}; free some space, or raise the quota")
            }
            Shortage::Quota | Shortage::Refused => write!(
                f,
                "the copy {needs} {needed}, but the disk or a quota has run out of free space; free another {missing}, or raise \
                 the quota"
            ),
        }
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
    fn a_refusal_asks_for_the_whole_copy() {
        let demand =
            Demand { written_bytes: 10 * MIB, next_bytes: MIB, ..Demand::of(32 * MIB, Reserve::Most) };
        let message = demand.explain(io::ErrorKind::QuotaExceeded.into()).to_string();
        assert!(
            message.starts_with("the copy may need 32MiB") && message.contains("free another 35MiB"),
            "{message}"
        );
        assert_eq!(NoSpace::in_error(&demand.explain(io::ErrorKind::NotFound.into())), None);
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
