//! `.kept` files: bytes removed from a log are saved next to it, under a name that no broker reads or deletes.

use std::io;
use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::disk::{Access, Disk, DiskFile};

pub const KEPT_SUFFIX: &str = ".kept";
const PIECE_BYTES: u64 = 1 << 20;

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
    let kept = unused_name(disk, &suffixed(path, &format!(".{}", range.start)))?;
    let target = disk.open(&kept, Access::Replace)?;
    copy(file, range, &*target, 0)?;
    target.sync()?;
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))?;
    Ok(kept)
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
        let target = to_disk.open(&to.join(&name), Access::Replace)?;
        copy(&*file, 0..file.len()?, &*target, 0)?;
        target.sync()?;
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

fn names_in(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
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

/// Copies a range of one file to position `at` of another, and returns the position after the copy.
pub fn copy(from: &dyn DiskFile, range: Range<u64>, to: &dyn DiskFile, mut at: u64) -> io::Result<u64> {
    let mut position = range.start;
    let mut piece = Vec::new();
    while position < range.end {
        piece.resize((range.end - position).min(PIECE_BYTES) as usize, 0);
        let filled = from.read_at(&mut piece, position)?;
        if filled == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        to.write_at(&mut [IoSlice::new(&piece[..filled])], at)?;
        position += filled as u64;
        at += filled as u64;
    }
    Ok(at)
}
