//! Keeps root from being led by a user's link to a file that the user could not reach.
//!
//! Root resolves a path one name at a time. At the first link that a user controls, the thread takes that user's
//! identity for the rest of the operation. A partition that is linked to another disk therefore works as it does for
//! its owner, and a link to one of root's files fails as it does for them.

use std::ffi::{CString, OsStr, OsString};
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use nix::unistd::{self, Gid, Uid, geteuid, getgrouplist, getgroups, setfsgid, setfsuid};
use rustix::fs::{
    FileType, Mode, OFlags, PROC_SUPER_MAGIC, ResolveFlags, Stat, fstat, fstatfs, openat, openat2, readlinkat,
};
use rustix::io::Errno;

use super::set_thread_groups;

/// The kernel's limit for one path.
const LINKS_MAX: usize = 40;
/// The group of a user who is known to have none.
const NO_GROUP: Gid = Gid::from_raw(65_534);

/// A user other than root, with the group of the file by which they are known.
#[derive(Debug, Clone, Copy)]
pub(super) struct User {
    pub(super) uid: u32,
    gid: u32,
}

impl User {
    pub(super) fn owning(file: &Stat) -> Option<Self> {
        (file.st_uid != 0).then_some(Self { uid: file.st_uid, gid: file.st_gid })
    }

    /// The primary group comes first. A user of a container may not be in the user database.
    fn groups(self) -> Vec<Gid> {
        let listed = || {
            let user = unistd::User::from_uid(Uid::from_raw(self.uid)).ok()??;
            let others = getgrouplist(&CString::new(user.name).ok()?, user.gid).ok()?;
            Some([vec![user.gid], others].concat())
        };
        listed().unwrap_or_else(|| vec![if self.gid == 0 { NO_GROUP } else { Gid::from_raw(self.gid) }])
    }
}

/// A symbolic or hard link, and the user who could have made it.
#[derive(Debug, Clone)]
pub(super) struct Link {
    pub(super) name: PathBuf,
    pub(super) user: User,
}

impl Link {
    /// Runs `operation` on `name` in `parent` with the permissions of the link's user.
    pub(super) fn follow<T>(
        &self,
        parent: BorrowedFd<'_>,
        name: &Path,
        operation: impl FnOnce(Entry<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let entry = Entry { parent, name, is_checked: false, link: Some(self) };
        let outcome = Impersonation::begin(self.user).and_then(|_until_done| operation(entry));
        outcome.map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => io::Error::new(
                error.kind(),
                format!(
                    "{error}: {} is a link that uid {} controls, so root follows it only with that user's \
                    permissions. Remove the link, or give the user access to its target",
                    self.name.display(),
                    self.user.uid
                ),
            ),
            _ => error,
        })
    }
}

/// The arguments for a system call of the `openat` family.
#[derive(Clone, Copy)]
pub(super) struct Entry<'a> {
    pub(super) parent: BorrowedFd<'a>,
    pub(super) name: &'a Path,
    /// Root has found that `name` is no link. It may have become one since, so the call must not follow it.
    pub(super) is_checked: bool,
    /// The link whose user makes the call.
    pub(super) link: Option<&'a Link>,
}

impl<'a> Entry<'a> {
    /// Leaves the whole path to the kernel.
    pub(super) fn unchecked(parent: BorrowedFd<'a>, name: &'a Path) -> Self {
        Self { parent, name, is_checked: false, link: None }
    }

    pub(super) fn open(self, flags: OFlags, mode: u32) -> io::Result<OwnedFd> {
        let flags = if self.is_checked { flags | OFlags::NOFOLLOW } else { flags };
        let open = || openat(self.parent, self.name, flags | OFlags::CLOEXEC, Mode::from_raw_mode(mode));
        Ok(rustix::io::retry_on_intr(open)?)
    }
}

/// What an operation applies to if the path ends in a link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LastLink {
    Target,
    Itself,
}

/// The process never changes its effective user.
pub(super) fn is_root() -> bool {
    static IS_ROOT: LazyLock<bool> = LazyLock::new(|| geteuid().is_root());
    *IS_ROOT
}

/// Opens a path that has no symbolic link with one system call. `None` leaves it to [`resolve`], as before Linux 5.6.
pub(super) fn open_without_links(
    start: BorrowedFd<'_>,
    path: &Path,
    flags: OFlags,
) -> Option<io::Result<OwnedFd>> {
    match openat2(start, path, flags | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
        Ok(opened) => Some(Ok(opened)),
        Err(Errno::NOENT) => Some(Err(Errno::NOENT.into())),
        Err(_) => None,
    }
}

/// Runs `operation` on `path`, which is relative to `start`. `owner` controls the links that belong to root: the owner
/// of a directory can give them any name.
pub(super) fn resolve<T>(
    start: BorrowedFd<'_>,
    path: &Path,
    last_link: LastLink,
    owner: Option<User>,
    operation: impl FnOnce(Entry<'_>) -> io::Result<T>,
) -> io::Result<T> {
    if !is_root() {
        return operation(Entry::unchecked(start, path));
    }
    let mut pending: Vec<OsString> = path.iter().rev().map(OsStr::to_owned).collect();
    let mut current: Option<OwnedFd> = None;
    let mut links = 0;
    while let Some(name) = pending.pop() {
        let parent = current.as_ref().map_or(start, OwnedFd::as_fd);
        let unchecked = Entry::unchecked(parent, Path::new(&name));
        let checked = Entry { is_checked: true, ..unchecked };
        let is_last = pending.is_empty();
        if is_last && last_link == LastLink::Itself {
            return operation(checked);
        }
        let entry = match checked.open(OFlags::PATH, 0) {
            Err(error) if is_last && error.kind() == io::ErrorKind::NotFound => return operation(checked),
            entry => entry?,
        };
        let found = fstat(&entry)?;
        let is_link = FileType::from_raw_mode(found.st_mode) == FileType::Symlink;
        // The links in /proc, to which /dev/stderr leads, are the kernel's, and their text is not always a path.
        if !is_link || fstatfs(&entry)?.f_type == PROC_SUPER_MAGIC {
            if is_last {
                return operation(if is_link { unchecked } else { checked });
            }
            current = Some(if is_link { unchecked.open(OFlags::PATH, 0)? } else { entry });
            continue;
        }
        let mut target = PathBuf::from(OsStr::from_bytes(readlinkat(&entry, "", Vec::new())?.as_bytes()));
        if let Some(user) = User::owning(&found).or(owner) {
            target.extend(pending.iter().rev());
            return Link { name: name.into(), user }.follow(parent, &target, operation);
        }
        links += 1;
        if links > LINKS_MAX {
            return Err(Errno::LOOP.into());
        }
        pending.extend(target.iter().rev().map(OsStr::to_owned));
    }
    Err(Errno::NOENT.into())
}

/// While it exists, the kernel checks this thread's file accesses as those of another user.
struct Impersonation {
    uid: Uid,
    gid: Gid,
    groups: Vec<Gid>,
}

impl Impersonation {
    fn begin(user: User) -> io::Result<Self> {
        let uid = Uid::from_raw(user.uid);
        let groups = user.groups();
        let own_groups = getgroups()?;
        set_thread_groups(&groups)?;
        let own = Self { gid: setfsgid(groups[0]), uid: setfsuid(uid), groups: own_groups };
        // These calls report no error, only the previous value. A rename must not combine the links of two users.
        let has_changed = setfsuid(uid) == uid && setfsgid(groups[0]) == groups[0];
        if !has_changed || !(own.uid.is_root() || own.uid == uid) {
            return Err(Errno::PERM.into());
        }
        Ok(own)
    }
}

impl Drop for Impersonation {
    fn drop(&mut self) {
        setfsuid(self.uid);
        setfsgid(self.gid);
        // The same call has succeeded before, and root needs no group.
        let _ = set_thread_groups(&self.groups);
    }
}
