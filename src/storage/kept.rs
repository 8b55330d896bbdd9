//! `.kept` files: bytes removed from a log are saved next to it, under a name that no broker reads or deletes.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::copy_file::CopyFile;
use super::copy_space::Reserve;
use super::disk::{Access, Disk, DiskFile};

pub const KEPT_SUFFIX: &str = ".kept";

/// Appends `suffix` to the file name.
pub fn suffixed(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Durably copies a range of the file at `path` into a `.kept` file.
pub fn save_range(
    disk: &dyn Disk,
    file: &dyn DiskFile,
    path: &Path,
    range: Range<u64>,
) -> io::Result<PathBuf> {
    let (kept, mut copy) = create_for(disk, path, range.start, range.end - range.start)?;
    copy.append_range(file, range)?;
    copy.finish()?;
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))?;
    Ok(kept)
}

/// A new `.kept` file for so many `bytes` that belong at `position` of the file at `path`.
pub(crate) fn create_for<'a>(
    disk: &'a dyn Disk,
    path: &Path,
    position: u64,
    bytes: u64,
) -> io::Result<(PathBuf, CopyFile<'a>)> {
    let kept = unused_name(disk, &suffixed(path, &format!(".{position}")))?;
    let copy = CopyFile::create(disk, &kept, bytes, Reserve::Most)?;
    Ok((kept, copy))
}

/// Returns the new path, or `None` if the file is missing.
pub fn rename_to_kept(disk: &dyn Disk, path: &Path) -> io::Result<Option<PathBuf>> {
    if disk.stat(path)?.is_none() {
        return Ok(None);
    }
    let kept = unused_name(disk, path)?;
    disk.rename(path, &kept)?;
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))?;
    Ok(Some(kept))
}

/// Durably copies the `.kept` files of a partition's folder into the folder that replaces it on another disk.
pub(crate) fn copy_all(from_disk: &dyn Disk, from: &Path, to_disk: &dyn Disk, to: &Path) -> io::Result<()> {
    for name in names_in(from_disk, from)? {
        let file = from_disk.open(&from.join(&name), Access::Read)?;
        copy_range(&*file, 0..file.len()?, to_disk, &to.join(&name))?;
        to_disk.sync_dir(to)?;
    }
    Ok(())
}

/// Like [`copy_all`] on one disk, where it needs no space.
pub(crate) fn move_all(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    for name in names_in(disk, from)? {
        disk.rename(&from.join(&name), &to.join(&name))?;
        disk.sync_dir(to)?;
    }
    Ok(())
}

pub(crate) fn names_in(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    let files = disk.list(dir)?.into_iter().filter(|entry| !entry.is_dir);
    Ok(files.map(|entry| entry.name).filter(|name| name.ends_with(KEPT_SUFFIX)).collect())
}

fn unused_name(disk: &dyn Disk, path: &Path) -> io::Result<PathBuf> {
    let mut kept = suffixed(path, KEPT_SUFFIX);
    let mut number = 1;
    while disk.stat(&kept)?.is_some() {
        number += 1;
        kept = suffixed(path, &format!(".{number}{KEPT_SUFFIX}"));
    }
    Ok(kept)
}

/// Copies a range of a file into a new one, and syncs that.
pub fn copy_range(from: &dyn DiskFile, range: Range<u64>, disk: &dyn Disk, to: &Path) -> io::Result<()> {
    let mut copy = CopyFile::create(disk, to, range.end - range.start, Reserve::Most)?;
    copy.append_range(from, range)?;
    copy.finish()
}
