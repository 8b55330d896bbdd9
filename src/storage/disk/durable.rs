//! Creates directories and replaces small files on any [`Disk`], so that a power failure leaves the old state or the new one.

use std::io;
use std::path::Path;

use super::{Access, Disk, SyncSet};

/// Creates a directory and its parents, and syncs the new entries.
pub fn create_dir_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    create_durably(disk, path, || disk.create_dir(path))
}

/// The same with [`Disk::create_log_dir`].
pub fn create_log_dir_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    create_durably(disk, path, || disk.create_log_dir(path))
}

fn create_durably(disk: &dyn Disk, path: &Path, create: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let mut names = SyncSet::on(disk);
    for dir in path.ancestors().filter(|dir| !dir.as_os_str().is_empty()) {
        if disk.stat(dir)?.is_some() {
            break;
        }
        names.add_name(dir);
    }
    create()?;
    names.sync()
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
    let mut set = SyncSet::on(disk);
    set.replace(path, bytes)?;
    set.sync()
}
