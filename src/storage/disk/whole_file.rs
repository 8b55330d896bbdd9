//! Writes files that are not part of a log and have a mode of their own, such as those that hold keys or passwords.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use rustix::io::Errno;

use super::links::is_root;
use super::location::Location;
use super::owner::NewEntry;
use super::{absent_is_fine, ignoring};

/// The answers of a file system that has no modes, or no hard links.
const UNSUPPORTED: [Errno; 4] = [Errno::PERM, Errno::ACCESS, Errno::NOTSUP, Errno::NOSYS];
const READ_BY_OTHERS: u32 = 0o044;

/// Writes a new file beside `path`, which only its owner can open before it has `mode`.
fn write_draft(path: &Path, text: &str, mode: u32) -> io::Result<PathBuf> {
    let draft = path.with_extension(format!("{}.new", std::process::id()));
    let location = Location::to_write(&draft)?;
    // Another user may have put a file there, and kept it open.
    absent_is_fine(location.remove_file())?;
    let mut file = location.create(OFlags::WRONLY | OFlags::EXCL, NewEntry::Private)?;
    // Some mounts give all files one mode, and either refuse or ignore a change.
    ignoring(&UNSUPPORTED, file.set_permissions(fs::Permissions::from_mode(mode)))?;
    if file.metadata()?.permissions().mode() & !mode & READ_BY_OTHERS != 0 {
        tracing::warn!(
            "{} has a secret, but its file system lets other users read it; keep it on one that has permissions",
            path.display()
        );
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    Ok(draft)
}

/// Replaces a file atomically.
pub fn replace_with_mode(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let location = Location::to_write(path)?;
    if is_root() {
        // `text` may have lines of the old file. If that is a user's link, it must be one that the user can read.
        absent_is_fine(location.open(OFlags::RDONLY | OFlags::NONBLOCK).map(drop))?;
    }
    Location::to_write(&write_draft(path, text, mode)?)?.rename(&location)
}

/// Creates a secret file atomically, unless it exists. If several processes race, the first one wins, provided that
/// the file system has hard links.
pub fn create_secret_file(path: &Path, text: &str) -> io::Result<()> {
    let draft = write_draft(path, text, 0o600)?;
    let draft = Location::to_write(&draft)?;
    let secret = Location::to_write(path)?;
    let linked = ignoring(&UNSUPPORTED, ignoring(&[Errno::EXIST], draft.link(&secret)));
    if linked.is_ok() && secret.stat()?.is_none() {
        return draft.rename(&secret);
    }
    draft.remove_file().and(linked)
}

/// Opens a file for appending. A new one is private to this process's user.
pub fn open_private_log(path: &Path) -> io::Result<fs::File> {
    Location::to_write(path)?.create(OFlags::WRONLY | OFlags::APPEND, NewEntry::Own)
}

/// Creates a directory with `mode`, less the umask, and its missing parents. Succeeds if it exists.
pub fn create_dir_with_mode(path: &Path, mode: u32) -> io::Result<()> {
    Location::to_create(path).create_dir(mode)
}
