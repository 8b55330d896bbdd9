//! Deleting on file systems that refuse some renames and removals without having failed.
//!
//! overlayfs cannot rename a directory of its lower layer, and SMB cannot rename one that has an open file. NFS and FUSE keep a
//! removed file under a hidden name while a reader has it open, so that its directory cannot be removed.

use std::io::{self, ErrorKind};
use std::path::Path;

use klamm_types::Order as _;

use crate::checkpoint::PARTITION_METADATA_FILE;
use crate::disk::Disk;
use crate::log_files::DELETED_SUFFIX;
use crate::partition_dir::{DirKind, PartitionDir};

/// Whether a file system has refused a rename or a removal without having failed.
pub fn is_refusal(error: &io::Error) -> bool {
    use ErrorKind::{CrossesDevices, DirectoryNotEmpty, PermissionDenied, ResourceBusy};
    matches!(error.kind(), CrossesDevices | DirectoryNotEmpty | PermissionDenied | ResourceBusy)
}

/// Whether no start would read records from `path`.
pub(super) fn is_garbage(path: &Path) -> bool {
    path.to_string_lossy().ends_with(DELETED_SUFFIX) || kind_of(path) == Some(DirKind::Deleted)
}

pub(super) fn kind_of(path: &Path) -> Option<DirKind> {
    PartitionDir::parse(path).map(|found| found.kind)
}

/// Whether a crash in the middle of this rename does no harm. Only a backup gives a partition another topic's name, and it repeats
/// an interrupted rename. A target with a topic ID is another log, unless that ID has been moved there.
fn may_be_gradual(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<bool> {
    let has_id = |dir: &Path| disk.stat(&dir.join(PARTITION_METADATA_FILE)).map(|stat| stat.is_some());
    Ok(match (kind_of(from), kind_of(to)) {
        (_, Some(DirKind::Deleted | DirKind::Stray)) => true,
        (Some(DirKind::Current), Some(DirKind::Current)) => {
            from.parent() == to.parent() && !(has_id(from)? && has_id(to)?)
        }
        _ => false,
    })
}

/// Renames `from`. A partition that cannot be renamed is removed or moved file by file, where that is safe.
pub(crate) fn rename(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    match disk.rename(from, to) {
        Err(error) if is_refusal(&error) && may_be_gradual(disk, from, to)? => {}
        renamed => return renamed,
    }
    let mut entries = disk.list(from)?;
    // After a crash, the topic ID must still keep a new topic of this name from taking the remaining segments.
    entries.order_by_key(|entry| entry.name == PARTITION_METADATA_FILE);
    disk.create_dir(to)?;
    to.parent().map_or(Ok(()), |parent| disk.sync_dir(parent))?;
    for entry in entries {
        let path = from.join(&entry.name);
        if entry.name == PARTITION_METADATA_FILE {
            disk.sync_dir(to).and_then(|()| disk.sync_dir(from))?;
        }
        match (is_garbage(to), entry.is_dir) {
            (true, true) => disk.remove_dir(&path)?,
            (true, false) => disk.remove_file(&path)?,
            (false, _) => disk.rename(&path, &to.join(&entry.name))?,
        }
    }
    disk.sync_dir(to)?;
    disk.remove_dir(from).or_else(|error| if is_refusal(&error) { Ok(()) } else { Err(error) })
}
