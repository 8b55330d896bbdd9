//! Writes files that are not part of a log and have a mode of their own, such as those that hold keys or passwords.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use klamm_types::random;
use rustix::fs::OFlags;
use rustix::io::Errno;

use super::links::is_root;
use super::location::Location;
use super::owner::{NewEntry, Ownership};
use super::templates::identifying_file;
use super::{absent_is_fine, ignoring};

/// The answers of a file system that has no modes, or no hard links.
const UNSUPPORTED: [Errno; 4] = [Errno::PERM, Errno::ACCESS, Errno::NOTSUP, Errno::NOSYS];
const READ_BY_OTHERS: u32 = 0o044;

/// Writes a new file beside `path`, which only its owner can open before it has `mode`.
fn write_draft(path: &Path, text: &str, mode: u32, original: Option<Ownership>) -> io::Result<PathBuf> {
    // Containers that share a volume may have the same process ID.
    let draft = path.with_extension(format!("{:016x}.new", u64::from_be_bytes(random::bytes())));
    let location = Location::to_write(&draft)?;
    let entry = if original.is_some() { NewEntry::Own } else { NewEntry::Private };
    let file = location.create(OFlags::WRONLY | OFlags::EXCL, entry)?;
    if let Some(original) = original {
        Ownership { mode, ..original }.give_to(&file);
    }
    fill_draft(file, path, text, mode).inspect_err(|_| {
        // No later attempt uses this name.
        let _ = location.remove_file();
    })?;
    Ok(draft)
}

fn fill_draft(mut file: fs::File, path: &Path, text: &str, mode: u32) -> io::Result<()> {
    // Some mounts give all files one mode, and either refuse or ignore a change.
    ignoring(&UNSUPPORTED, file.set_permissions(fs::Permissions::from_mode(mode)))?;
    if file.metadata()?.permissions().mode() & !mode & READ_BY_OTHERS != 0 {
        tracing::warn!(
            "{} has a secret, but its file system lets other users read it; keep it on one that has permissions",
            path.display()
        );
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Replaces a file atomically. It keeps its owner, and also its mode unless `mode` is that of a secret.
pub fn replace_with_mode(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let location = Location::to_write(path)?;
    if is_root() {
        // `text` may have lines of the old file. If that is a user's link, it must be one that the user can read.
        absent_is_fine(location.open(OFlags::RDONLY | OFlags::NONBLOCK).map(drop))?;
    }
    let original = location.templates().and_then(|templates| templates.for_replaced_secret());
    let mode = match original {
        Some(original) if mode & READ_BY_OTHERS != 0 => original.mode,
        _ => mode,
    };
    let draft = write_draft(path, text, mode, original)?;
    let draft = Location::to_write(&draft)?;
    draft.rename(&location).inspect_err(|_| {
        // No later attempt uses this name.
        let _ = draft.remove_file();
    })
}

/// Creates a secret file atomically, unless it exists. If several processes race, the first one wins, provided that
/// the file system has hard links.
pub fn create_secret_file(path: &Path, text: &str) -> io::Result<()> {
    let draft = write_draft(path, text, 0o600, None)?;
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
    Location::to_create(path)?.create_dir(mode)
}

/// Creates a directory with the owner, group and mode of the log directory `model`, as far as the system permits. Other users
/// get at most `mode_max`. A directory that exists stays as it is.
pub fn create_dir_like(path: &Path, model: &Path, mode_max: u32) -> io::Result<()> {
    let found = Location::to_read(model).stat()?.ok_or(io::ErrorKind::NotFound)?;
    // The model may be read-only.
    let mut ownership = Ownership { mode: (found.st_mode & mode_max) | 0o700, ..Ownership::of(&found) };
    // A mount point is often root's, although a service writes it.
    if ownership.uid == 0
        && let Some(file) = identifying_file(|name| Location::to_read(&model.join(name)).stat_itself())
    {
        ownership.uid = file.st_uid;
    }
    ignoring(&[Errno::EXIST], Location::to_create(path)?.create_dir_for(ownership))
}

/// Opens a file for reading and appending. One that root creates in another user's directory becomes that user's.
pub fn open_or_create(path: &Path) -> io::Result<fs::File> {
    Location::to_write(path)?.create(OFlags::RDWR | OFlags::APPEND, NewEntry::Unshared)
}

/// Creates a file that only this process's user can open. Fails if it exists.
pub fn create_private_file(path: &Path) -> io::Result<fs::File> {
    Location::to_write(path)?.create(OFlags::RDWR | OFlags::EXCL, NewEntry::Own)
}
