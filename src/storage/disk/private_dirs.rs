//! Gives a log directory or a backup itself the mode that [`privacy`](super::privacy) asks for.

use std::io;
use std::os::fd::AsFd as _;
use std::path::Path;

use rustix::fs::{AtFlags, OFlags, fstat, statat};

use super::location::Location;
use super::owner::{OTHERS, OTHERS_WRITE, is_shared_mode};
use super::privacy::{denied_classes, denied_in, denied_when_new};
use crate::checkpoint::{LOCK_FILE, META_PROPERTIES_FILE, is_entry_of_empty_directory};

const PERMISSIONS: u32 = 0o7777;

/// Creates a private log directory and its missing parents, or makes an empty one private. Any other stays as it is.
pub fn create_log_dir(path: &Path) -> io::Result<()> {
    let location = Location::to_create(path)?;
    location.create_dir(0o700)?;
    // It may be another user's mount point. Its files are private in any case.
    let _ = close_if_empty(&location);
    Ok(())
}

fn close_if_empty(location: &Location<'_>) -> io::Result<()> {
    let directory = location.open(OFlags::DIRECTORY)?;
    let mode = fstat(&directory)?.st_mode;
    let is_formatted = statat(&directory, META_PROPERTIES_FILE, AtFlags::empty()).is_ok();
    if is_formatted || mode & OTHERS_WRITE != 0 {
        return Ok(());
    }
    let denied = mode & denied_when_new(directory.as_fd(), mode);
    if denied == 0 {
        return Ok(());
    }
    // `-d .` must not close a directory that has other purposes.
    if location.list()?.iter().all(|(name, _)| is_entry_of_empty_directory(&name.to_string_lossy())) {
        location.set_dir_mode(mode & PERMISSIONS & !denied)?;
    }
    Ok(())
}

/// Lets only its owner use an existing directory, whatever it was prepared for.
pub fn make_dir_private(path: &Path) -> io::Result<()> {
    Location::to_create(path)?.set_dir_mode(0o700)
}

/// What [`close_to_others`] has found, or done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OthersAccess {
    None,
    Removed,
    /// The directory is not this user's to change, or its writer depends on that access.
    Remains,
}

/// Keeps the users who are neither its owner nor in its group out of a formatted log directory, if they can read its files.
pub fn close_to_others(path: &Path) -> io::Result<OthersAccess> {
    let location = Location::to_create(path)?;
    let directory = location.open(OFlags::DIRECTORY)?;
    let found = fstat(&directory)?;
    if (denied_classes(found.st_mode) | denied_in(directory.as_fd())?) & OTHERS != 0 {
        return Ok(OthersAccess::None);
    }
    if found.st_mode & OTHERS_WRITE != 0 {
        let writer = statat(&directory, LOCK_FILE, AtFlags::empty())?.st_uid;
        if writer != found.st_uid || !is_shared_mode(found.st_mode) {
            return Ok(OthersAccess::Remains);
        }
    }
    Ok(match location.set_dir_mode(found.st_mode & PERMISSIONS & !OTHERS) {
        Ok(()) => OthersAccess::Removed,
        Err(_) => OthersAccess::Remains,
    })
}
