//! Gives a new file the owner, group and mode that keep its directory usable by everyone who could use it.
//!
//! Only a newly created file is changed, and through its descriptor: its name may lead elsewhere by now.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};

use rustix::fs::{Stat, XattrFlags, fgetxattr, fsetxattr};

use super::links::is_root;

const GROUP_WRITE: u32 = 0o020;
pub(super) const OTHERS_WRITE: u32 = 0o002;
pub(super) const GROUP: u32 = 0o070;
pub(super) const OTHERS: u32 = 0o007;
const STICKY: u32 = 0o1000;
pub(super) const SET_GROUP_ID: u32 = 0o2000;
pub(super) const ACL_ATTRIBUTE: &str = "system.posix_acl_access";

/// Whether a directory of this mode lets users other than its owner replace its files.
pub fn is_shared_mode(mode: u32) -> bool {
    has_other_writers(mode) && mode & STICKY == 0
}

/// Whether a directory of this mode lets users other than its owner create files.
pub(super) fn has_other_writers(mode: u32) -> bool {
    mode & (GROUP_WRITE | OTHERS_WRITE) != 0
}

/// The owner, group and mode for a new file or folder.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ownership {
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) mode: u32,
}

impl Ownership {
    pub(super) fn of(file: &Stat) -> Self {
        Self { uid: file.st_uid, gid: file.st_gid, mode: file.st_mode & 0o777 }
    }

    /// The mode while the file has another group, whose members must get no more than all users.
    pub(super) fn creation_mode(self) -> u32 {
        self.mode & (!GROUP | (self.mode << 3))
    }

    /// Errors are ignored, as in [`NewEntry::inherit`]. The owner comes last, which tells readers that the mode is final.
    pub(super) fn give_to(self, file: &fs::File) {
        let Ok(created) = file.metadata() else { return };
        let has_group = created.gid() == self.gid || fchown(file, None, Some(self.gid)).is_ok();
        let mode = if has_group { self.mode } else { self.creation_mode() };
        if created.mode() & 0o7777 != mode {
            let _ = file.set_permissions(fs::Permissions::from_mode(mode));
        }
        if created.uid() != self.uid {
            let _ = fchown(file, Some(self.uid), None);
        }
    }
}

/// Gives a new file the owner, group and mode of the one that it replaces, as far as the system permits. Fails if more users could
/// read it.
pub fn copy_permissions(original: &fs::Metadata, file: &fs::File) -> io::Result<()> {
    let mode = original.mode() & 0o777;
    Ownership { uid: original.uid(), gid: original.gid(), mode }.give_to(file);
    if file.metadata()?.mode() & 0o777 & !mode != 0 {
        // This repeats the failed call for its error.
        file.set_permissions(fs::Permissions::from_mode(mode))?;
    }
    Ok(())
}

pub(super) fn limit_mode(file: &fs::File, mode_max: u32) -> io::Result<()> {
    let mode = file.metadata()?.mode() & 0o777;
    if mode & !mode_max == 0 {
        return Ok(());
    }
    file.set_permissions(fs::Permissions::from_mode(mode & mode_max))
}

/// Copies a POSIX ACL, if there is one. Without it, the mode would give its mask to the group, and nothing to its named users.
pub fn copy_acl(original: &fs::File, file: &fs::File) {
    let mut acl = [0_u8; 4096];
    if let Ok(length) = fgetxattr(original, ACL_ATTRIBUTE, &mut acl[..]) {
        let _ = fsetxattr(file, ACL_ATTRIBUTE, &acl[..length], XattrFlags::empty());
    }
}

/// What a new entry takes from its directory, if it has no [template](super::templates).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NewEntry {
    File,
    Directory,
    /// A file outside the logs, which does not take the mode of a shared directory.
    Unshared,
    /// Takes the owner, but keeps the mode that it was created with.
    Private,
    /// Stays this process's own.
    Own,
}

impl NewEntry {
    pub(super) fn creation_mode(self) -> u32 {
        match self {
            Self::File | Self::Unshared => 0o666,
            Self::Directory => 0o777,
            Self::Private | Self::Own => 0o600,
        }
    }

    /// It gets none of the mode bits `denied`. Errors are ignored: some file systems have no owners or modes, and some do not let
    /// root change them.
    pub(super) fn inherit(self, file: &fs::File, directory: &Stat, denied: u32) {
        let inherited_bits = match self {
            Self::File => Some(0o666),
            Self::Directory => Some(0o2777),
            Self::Unshared | Self::Private => None,
            Self::Own => return,
        };
        let shared_bits = inherited_bits.filter(|_| is_shared_mode(directory.st_mode));
        let is_for_another = is_root() && (directory.st_uid != 0 || directory.st_gid != 0);
        if !is_for_another && shared_bits.is_none() {
            return;
        }
        let has_group = fchown(file, None, Some(directory.st_gid)).is_ok();
        // The permissions of the directory's group must not go to another group.
        if let Some(bits) = shared_bits.filter(|_| has_group || directory.st_mode & OTHERS_WRITE != 0) {
            let _ = file.set_permissions(fs::Permissions::from_mode(directory.st_mode & bits & !denied));
        }
        if is_for_another {
            let _ = fchown(file, Some(directory.st_uid), None);
        }
    }
}
