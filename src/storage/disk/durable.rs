//! Creates directories and replaces small files on any [`Disk`], so that a power failure leaves the old state or the new one.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use super::{Access, Disk};

/// Creates a directory and its parents, and syncs the new entries.
pub fn create_dir_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    create_durably(disk, path, || disk.create_dir(path))
}

/// The same with [`Disk::create_log_dir`].
pub fn create_log_dir_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    create_durably(disk, path, || disk.create_log_dir(path))
}

fn create_durably(disk: &dyn Disk, path: &Path, create: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let mut made = Vec::new();
    for dir in path.ancestors().filter(|dir| !dir.as_os_str().is_empty()) {
        if disk.stat(dir)?.is_some() {
            break;
        }
        made.push(dir);
    }
    create()?;
    for above in made.iter().filter_map(|dir| dir.parent()) {
        disk.sync_dir(if above.as_os_str().is_empty() { Path::new(".") } else { above })?;
    }
    Ok(())
}

/// Reads a whole small file; `None` if it is missing.
pub fn read_small(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(path, Access::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let len = usize::try_from(file.len()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    let filled = file.read_at(&mut bytes, 0)?;
    bytes.truncate(filled);
    Ok(Some(bytes))
}

/// Replaces a file atomically and durably.
pub fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    rename_into_place(disk, path, bytes)?;
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}

/// Writes and syncs `<path>.tmp`, and renames it over `path`. Until the directory is synced, a power failure may bring back
/// the old file.
pub(crate) fn rename_into_place(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    let file = disk.open(&temporary, Access::Replace)?;
    file.write_at(&mut [IoSlice::new(bytes)], 0)?;
    file.sync()?;
    disk.rename(&temporary, path)
}
