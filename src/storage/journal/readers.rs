//! Who may read a journal file: only those who may read every segment that has entries in it.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::disk::{Access, Disk, DiskFile, Permissions};

const OWNER: u32 = 0o700;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
const SEARCH: u32 = 0o111;

#[derive(Debug, Clone, Default)]
pub(super) struct Readers {
    /// The segment whose owner and group the file takes, and the mode. `None` before the first, and on a disk without modes.
    known: Option<(Permissions, u32)>,
}

impl Readers {
    /// Those of them who may also read `segment`, which is in `folder`.
    pub(super) fn of(&self, disk: &dyn Disk, folder: &Path, segment: &dyn DiskFile) -> io::Result<Self> {
        let Some(own) = segment.permissions()? else { return Ok(self.clone()) };
        let Some(folder) = disk.open(folder, Access::Read)?.permissions()? else { return Ok(self.clone()) };
        let (first, before) = self.known.clone().unwrap_or_else(|| (own.clone(), OWNER | GROUP | OTHERS));
        let mut mode = before & (own.mode() | OWNER);
        for class in [GROUP, OTHERS] {
            if folder.mode() & class & SEARCH == 0 {
                mode &= !class;
            }
        }
        if own.gid() != first.gid() || folder.gid() != first.gid() {
            // The journal's group then counts among the others.
            mode &= !GROUP | ((mode & OTHERS) << 3);
        }
        Ok(Self { known: Some((first, mode & !SEARCH)) })
    }

    pub(super) fn are_fewer_than(&self, other: &Self) -> bool {
        let mode = |readers: &Self| readers.known.as_ref().map(|(_, mode)| *mode);
        mode(self) != mode(other)
    }

    pub(super) fn apply_to(&self, file: &dyn DiskFile) -> io::Result<()> {
        let Some((segment, mode)) = &self.known else { return Ok(()) };
        file.take_permissions(segment)?;
        file.limit_mode(*mode)
    }
}
