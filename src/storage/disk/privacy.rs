//! Keeps a log directory or a backup from other users, because it has every record in plain form.
//!
//! A new one is private to its owner, and to the group that it was prepared for. After that, new files are open to whoever may
//! read the file that identifies the directory, so that a `chmod -R` lasts. The umask applies as well.

use std::io;
use std::os::fd::BorrowedFd;
use std::path::Path;

use rustix::fs::{AtFlags, OFlags, fgetxattr, fstat, statat};

use super::links::Entry;
use super::owner::{
    ACL_ATTRIBUTE, GROUP, OTHERS, OTHERS_WRITE, SET_GROUP_ID, has_other_writers, is_shared_mode,
};
use crate::checkpoint::META_PROPERTIES_FILE;

const IDENTIFYING_FILES: [&str; 2] = [META_PROPERTIES_FILE, "backup.json"];

/// The mode bits of the classes of users, group and others, to whom `mode` gives no permission.
pub fn denied_classes(mode: u32) -> u32 {
    [GROUP, OTHERS].into_iter().filter(|class| mode & class == 0).sum()
}

/// The mode bits that a new file or folder of this log directory does not get. Nothing is cached, so a `chmod` applies at once.
pub(super) fn denied_in(directory: BorrowedFd<'_>) -> io::Result<u32> {
    let mode = fstat(directory)?.st_mode;
    let identifying =
        IDENTIFYING_FILES.iter().find_map(|name| statat(directory, *name, AtFlags::empty()).ok());
    Ok(match identifying {
        Some(file) => denied_classes(file.st_mode) & !sharing_classes(mode),
        None => denied_when_new(directory, mode),
    })
}

/// The classes of users who may replace the files of a directory, and so must be able to use them.
fn sharing_classes(mode: u32) -> u32 {
    if !is_shared_mode(mode) {
        return 0;
    }
    if mode & OTHERS_WRITE == 0 { GROUP } else { GROUP | OTHERS }
}

pub(super) fn denied_when_new(directory: BorrowedFd<'_>, mode: u32) -> u32 {
    if mode & OTHERS_WRITE != 0 {
        // The volume of a container serves any user. A directory like /tmp is nobody's in particular.
        return if is_shared_mode(mode) { 0 } else { GROUP | OTHERS };
    }
    // With an ACL, the bits of the group are the limit for all users that it names.
    let favours_group = mode & OTHERS == 0 || has_other_writers(mode) || mode & SET_GROUP_ID != 0;
    let is_for_group = mode & GROUP != 0 && (favours_group || has_acl(directory));
    if is_for_group { OTHERS } else { GROUP | OTHERS }
}

fn has_acl(directory: BorrowedFd<'_>) -> bool {
    let Ok(opened) = Entry::unchecked(directory, Path::new(".")).open(OFlags::DIRECTORY, 0) else {
        return false;
    };
    // Without a buffer, it returns the length.
    fgetxattr(&opened, ACL_ATTRIBUTE, &mut [0_u8; 0][..]).is_ok()
}
