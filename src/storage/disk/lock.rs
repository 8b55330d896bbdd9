//! The lock of a log directory: the whole-file fcntl lock on `.lock` that Java's `FileChannel.tryLock` takes.
//!
//! klamm also takes shared fcntl locks on single bytes of the directory itself ([`Mark`]). They need no file, end with their
//! process, and do not meet a script's `flock DIR`.

use std::fmt;
use std::fs;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use nix::fcntl::{FallocateFlags, FcntlArg, fallocate, fcntl};
use nix::libc;
use parking_lot::Mutex;
use thiserror::Error;

use super::owner::{self, Owner};
use crate::checkpoint::LOCK_FILE;

/// Why a lock was not given.
#[derive(Debug, Error)]
pub enum LockError {
    /// Somebody else holds it.
    #[error(
        "{} is in use by another process{}",
        path.parent().unwrap_or(path).display(),
        holder.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
    )]
    Held {
        /// The lock file.
        path: PathBuf,
        /// Its holder's pid, where it can be found.
        holder: Option<i32>,
    },
    /// The lock file could not be opened or locked.
    #[error("{path} cannot be locked: {source}")]
    Io {
        /// The lock file.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
}

/// Keeps a lock until it is dropped.
pub trait DiskLock: Send + Sync + fmt::Debug {
    /// The directory has been examined and is about to be written: one that is refused stays untouched.
    fn claim(&self) {}

    /// Takes so much room on the disk for the lock's file, beyond its end: it stays as long as it is. 0 gives it back.
    fn reserve_space(&self, _bytes: u64) -> io::Result<()> {
        Ok(())
    }
}

/// Called with a directory at [`DiskLock::claim`]. What it returns is dropped before the lock is given up.
pub type OnClaim = dyn Fn(&Path) -> Option<Box<dyn Send + Sync>> + Send + Sync;

/// The lock files that are held, each with the owner that new files beside and below it get.
type HeldLocks = Arc<Mutex<Vec<(PathBuf, Option<Owner>)>>>;

/// The locks that were taken through one disk.
#[derive(Default)]
pub(super) struct Locks {
    held: HeldLocks,
    on_claim: Option<Arc<OnClaim>>,
}

impl fmt::Debug for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.held.fmt(f)
    }
}

impl Locks {
    pub(super) fn observed_by(on_claim: Arc<OnClaim>) -> Self {
        Self { held: HeldLocks::default(), on_claim: Some(on_claim) }
    }

    pub(super) fn take(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        let failed = |source| LockError::Io { path: path.to_owned(), source };
        let directory = path.parent().unwrap_or(path);
        let owner = Owner::to_keep(directory);
        let file = owner::open_or_create(read_and_write(), path, owner).map_err(failed)?;
        match fcntl(&file, FcntlArg::F_OFD_SETLK(&whole_file(libc::F_WRLCK))) {
            Ok(_) if Mark::exists(directory, Mark::HELD) => {
                unlock(&file);
                Err(LockError::Held { path: path.to_owned(), holder: None })
            }
            Ok(_) => {
                let mark = Mark::set(directory, Mark::HELD);
                self.held.lock().push((path.to_owned(), owner));
                let (held, on_claim) = (Arc::clone(&self.held), self.on_claim.clone());
                Ok(Box::new(RealLock {
                    file,
                    mark,
                    path: path.to_owned(),
                    held,
                    on_claim,
                    companion: OnceLock::new(),
                }))
            }
            Err(nix::Error::EAGAIN | nix::Error::EACCES) => {
                Err(LockError::Held { path: path.to_owned(), holder: holder_pid(&file) })
            }
            Err(error) => Err(failed(error.into())),
        }
    }

    pub(super) fn is_held_by_another(&self, path: &Path) -> io::Result<bool> {
        if self.held.lock().iter().any(|(held, _)| held == path) {
            return Ok(false);
        }
        if path.parent().is_some_and(|directory| Mark::exists(directory, Mark::HELD)) {
            return Ok(true);
        }
        match fs::File::open(path) {
            Ok(file) => Ok(conflicting_pid(&file, whole_file(libc::F_WRLCK))?.is_some()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Who is to own a new file at `path`, where that is not this process's user.
    pub(super) fn owner_for(&self, path: &Path) -> Option<Owner> {
        let held = self.held.lock();
        let is_below = |lock: &Path| lock.parent().is_some_and(|directory| path.starts_with(directory));
        held.iter().find_map(|(lock, owner)| owner.filter(|_| is_below(lock)))
    }
}

struct RealLock {
    file: fs::File,
    mark: Option<Mark>,
    path: PathBuf,
    held: HeldLocks,
    on_claim: Option<Arc<OnClaim>>,
    /// What that has returned.
    companion: OnceLock<Option<Box<dyn Send + Sync>>>,
}

impl fmt::Debug for RealLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RealLock({})", self.path.display())
    }
}

impl Drop for RealLock {
    fn drop(&mut self) {
        drop((self.companion.take(), self.mark.take()));
        unlock(&self.file);
        self.held.lock().retain(|(path, _)| *path != self.path);
    }
}

impl DiskLock for RealLock {
    fn claim(&self) {
        self.companion.get_or_init(|| self.on_claim.as_ref()?(self.path.parent()?));
    }

    fn reserve_space(&self, bytes: u64) -> io::Result<()> {
        if bytes == 0 {
            return self.file.set_len(0);
        }
        let len = i64::try_from(bytes).map_err(io::Error::other)?;
        Ok(fallocate(&self.file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, len)?)
    }
}

/// Who holds a directory's lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockState {
    Free,
    /// A lock of an open file description, as klamm takes it.
    Klamm,
    /// A lock of a process, as Apache Kafka takes it.
    Foreign,
}

/// A directory's `.lock`, open for writing and not locked. To have it proves the right to write there.
#[derive(Debug)]
pub struct LockFile {
    file: fs::File,
    directory: PathBuf,
}

impl LockFile {
    /// Opens the one of `directory`; makes nothing.
    pub fn open(directory: &Path) -> io::Result<Self> {
        Ok(Self { file: read_and_write().open(directory.join(LOCK_FILE))?, directory: directory.to_owned() })
    }

    /// Who holds it now. Where the file system cannot tell, whoever tries to lock it hears why.
    #[must_use]
    pub fn state(&self) -> LockState {
        match conflicting_pid(&self.file, whole_file(libc::F_WRLCK)) {
            Ok(None) if Mark::exists(&self.directory, Mark::HELD) => LockState::Klamm,
            Ok(None) | Err(_) => LockState::Free,
            Ok(Some(-1)) => LockState::Klamm,
            Ok(Some(_)) => LockState::Foreign,
        }
    }

    /// The pid of who holds it, where that can be found: for messages only.
    #[must_use]
    pub fn holder_pid(&self) -> Option<i32> {
        holder_pid(&self.file)
    }
}

/// The kernel names no pid for klamm's kind of lock, so the open files of all processes that this one may look at are searched.
fn holder_pid(file: &fs::File) -> Option<i32> {
    if let pid @ 1.. = conflicting_pid(file, whole_file(libc::F_WRLCK)).ok()?? {
        return Some(pid);
    }
    let ours = file.metadata().ok()?;
    let holds = |pid: &i32| {
        fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().any(|fd| {
            let info = format!("/proc/{pid}/fdinfo/{}", fd.file_name().display());
            // By the name first: to ask another file for its inode may wait for a file system that hangs.
            fs::read_link(fd.path()).is_ok_and(|target| target.ends_with(LOCK_FILE))
                && fs::metadata(fd.path()).is_ok_and(|it| (it.dev(), it.ino()) == (ours.dev(), ours.ino()))
                && fs::read_to_string(info).is_ok_and(|info| info.contains("\nlock:"))
        })
    };
    fs::read_dir("/proc").ok()?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).find(holds)
}

impl AsFd for LockFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// Asks commands to leave a directory's lock to this process, which is waiting for it.
#[derive(Debug)]
pub struct Reservation(#[expect(dead_code, reason = "acts until it is dropped")] Mark);

impl Reservation {
    /// Reserves `directory`, where it exists and its file system has such locks.
    #[must_use]
    pub fn make(directory: &Path) -> Option<Self> {
        Mark::set(directory, Mark::RESERVED).map(Self)
    }

    /// Whether somebody has reserved `directory`.
    #[must_use]
    pub fn exists(directory: &Path) -> bool {
        Mark::exists(directory, Mark::RESERVED)
    }
}

/// A shared lock on one byte of a directory.
#[derive(Debug)]
struct Mark(fs::File);

impl Mark {
    const RESERVED: libc::off_t = 0;
    /// Set by the holder of `.lock`, so that there is no second one after somebody has removed that file as stale.
    const HELD: libc::off_t = 1;

    fn set(directory: &Path, byte: libc::off_t) -> Option<Self> {
        let file = open_directory(directory)?;
        fcntl(&file, FcntlArg::F_OFD_SETLK(&one_byte(libc::F_RDLCK, byte))).ok()?;
        Some(Self(file))
    }

    fn exists(directory: &Path, byte: libc::off_t) -> bool {
        open_directory(directory)
            .is_some_and(|file| matches!(conflicting_pid(&file, one_byte(libc::F_WRLCK, byte)), Ok(Some(_))))
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        unlock(&self.0);
    }
}

fn open_directory(directory: &Path) -> Option<fs::File> {
    // With the dot, what is no directory is not opened: a pipe would block.
    fs::File::open(directory.join(".")).ok()
}

fn read_and_write() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.read(true).write(true);
    options
}

/// Closing the file alone would leave the lock with a process that is just being started: until it becomes another
/// program, it has a copy of every open file.
fn unlock(file: &fs::File) {
    // Closing gives up what this cannot.
    let _ = fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file(libc::F_UNLCK)));
}

/// The pid in a lock of another open file that stands in the way of `wanted`: -1 for klamm's kind, 0 from another pid namespace.
fn conflicting_pid(file: &fs::File, wanted: libc::flock) -> io::Result<Option<i32>> {
    let mut conflicting = wanted;
    fcntl(file, FcntlArg::F_OFD_GETLK(&mut conflicting))?;
    Ok((conflicting.l_type != libc::F_UNLCK as libc::c_short).then_some(conflicting.l_pid))
}

/// A lock of this kind from the first byte to the last.
const fn whole_file(kind: libc::c_int) -> libc::flock {
    libc::flock {
        l_type: kind as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    }
}

const fn one_byte(kind: libc::c_int, byte: libc::off_t) -> libc::flock {
    libc::flock { l_start: byte, l_len: 1, ..whole_file(kind) }
}
