//! The lock of a log directory: a whole-file fcntl lock on `.lock`, compatible with Java's `FileChannel.tryLock`.
//!
//! klamm also takes shared fcntl locks on single bytes of the directory itself ([`Mark`]). They need no file, end with
//! their process, and do not conflict with a script's `flock DIR`.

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
use rustix::fs::OFlags;
use thiserror::Error;

use super::btrfs_slack::BtrfsSlack;
use super::failures;
use super::inodes::ReservedInodes;
use super::location::{Location, OpenDirectory};
use super::owner::NewEntry;
use super::templates::TemplateNames;
use crate::checkpoint::LOCK_FILE;

#[derive(Debug, Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error(
        "{} is in use by another process{}",
        path.parent().unwrap_or(path).display(),
        holder.map(|pid| format!(" (pid {pid})")).unwrap_or_default()
    )]
    Held {
        path: PathBuf,
        /// The holder's pid, if it can be found.
        holder: Option<i32>,
    },
    /// The lock file could not be opened or locked.
    #[error("{path} cannot be locked: {source}")]
    Io { path: PathBuf, source: io::Error },
}

/// Holds a lock until it is dropped.
pub trait DiskLock: Send + Sync + fmt::Debug {
    /// Called once the directory has passed its checks and is about to be written. A rejected directory stays
    /// untouched.
    fn claim(&self) {}

    /// Called once every log has been recovered from the failures that were recorded before the lock was taken.
    fn note_recovery(&self) {}

    /// Preallocates `bytes` beyond the end of the lock file, without changing its length. 0 releases the space.
    fn reserve_space(&self, _bytes: u64) -> io::Result<()> {
        Ok(())
    }

    /// What [`DiskLock::reserve_space`] holds, also from an earlier run.
    fn reserved_bytes(&self) -> u64 {
        0
    }

    /// Holds some inodes, if the file system may run out of them.
    fn reserve_inodes(&self) {}

    /// Releases a reserved inode if the file system needs one, and returns whether it has.
    fn release_inode(&self) -> bool {
        false
    }
}

/// Called with the directory by [`DiskLock::claim`]. The returned value is dropped before the lock is released.
pub type OnClaim = dyn Fn(&Path) -> Option<Box<dyn Send + Sync>> + Send + Sync;

type HeldLocks = Arc<Mutex<Vec<(PathBuf, Arc<fs::File>)>>>;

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
        let kept = OpenDirectory::keep(directory).map_err(failed)?;
        let file =
            Location::to_write(path).and_then(|location| location.create(OFlags::RDWR, NewEntry::File));
        let file = Arc::new(file.map_err(failed)?);
        match fcntl(&file, FcntlArg::F_OFD_SETLK(&whole_file(libc::F_WRLCK))) {
            Ok(_) if Mark::exists(directory, Mark::HELD) => {
                unlock(&file);
                Err(LockError::Held { path: path.to_owned(), holder: None })
            }
            Ok(_) => {
                // The previous holder may have created newer files.
                *kept.template_names.lock() = TemplateNames::default();
                let mark = Mark::set(directory, Mark::HELD);
                self.held.lock().push((path.to_owned(), Arc::clone(&file)));
                let held = Arc::clone(&self.held);
                let on_claim = self.on_claim.clone();
                Ok(Box::new(RealLock {
                    failures_len: failures::unrecovered_len(&file),
                    file,
                    mark,
                    path: path.to_owned(),
                    held,
                    on_claim,
                    companion: OnceLock::new(),
                    kept,
                    inodes: ReservedInodes::default(),
                    slack: BtrfsSlack::default(),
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
        match Location::to_read(path).open(OFlags::RDONLY) {
            Ok(file) => Ok(conflicting_pid(&file, whole_file(libc::F_WRLCK))?.is_some()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(super) fn have_recorded_failure(&self) -> bool {
        self.held.lock().iter().any(|(_, file)| failures::unrecovered_len(file).is_some())
    }

    /// A command watches only the directory that it was given, so the failure is recorded in all of them.
    pub(super) fn record_failure(&self, why: &str) {
        for (path, file) in &*self.held.lock() {
            if let Err(error) = failures::record(file, path, why) {
                tracing::error!("cannot tell other commands of the failure: {}: {error}", path.display());
            }
        }
    }
}

struct RealLock {
    file: Arc<fs::File>,
    /// The file's length when it was locked, if that ended with a failure.
    failures_len: Option<u64>,
    mark: Option<Mark>,
    path: PathBuf,
    held: HeldLocks,
    on_claim: Option<Arc<OnClaim>>,
    /// The value that `on_claim` returned.
    companion: OnceLock<Option<Box<dyn Send + Sync>>>,
    /// The holder must write only the directory that it has locked.
    kept: Arc<OpenDirectory>,
    inodes: ReservedInodes,
    slack: BtrfsSlack,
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

    fn note_recovery(&self) {
        if let Some(len) = self.failures_len {
            // Without the note, the next recovery is only slower.
            let _ = failures::note_recovery(&self.file, len);
        }
    }

    fn reserve_space(&self, bytes: u64) -> io::Result<()> {
        if bytes == 0 {
            self.slack.release();
            return self.file.set_len(self.file.metadata()?.len());
        }
        self.slack.hold(&*self.kept)?;
        let len = i64::try_from(bytes.min(super::file_bytes_max())).map_err(io::Error::other)?;
        Ok(fallocate(&self.file, FallocateFlags::FALLOC_FL_KEEP_SIZE, 0, len)?)
    }

    fn reserved_bytes(&self) -> u64 {
        self.file.metadata().map_or(0, |found| found.blocks() * 512)
    }

    fn reserve_inodes(&self) {
        self.inodes.refill(&*self.kept);
    }

    fn release_inode(&self) -> bool {
        self.inodes.release(&*self.kept)
    }
}

/// Who holds a directory's lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockState {
    Free,
    /// An open file description (OFD) lock, which klamm uses.
    Klamm,
    /// A process-associated lock, which Apache Kafka uses.
    Foreign,
}

/// A directory's `.lock`, open for writing but not locked. Holding it proves write permission.
#[derive(Debug)]
pub struct LockFile {
    file: fs::File,
    directory: PathBuf,
}

impl LockFile {
    /// Does not create the file.
    pub fn open(directory: &Path) -> io::Result<Self> {
        let file = Location::to_prove_access(&directory.join(LOCK_FILE))?.open(OFlags::RDWR)?;
        Ok(Self { file, directory: directory.to_owned() })
    }

    /// Returns `Free` if the file system cannot tell; an attempt to lock it then reports the error.
    pub fn state(&self) -> LockState {
        match conflicting_pid(&self.file, whole_file(libc::F_WRLCK)) {
            Ok(None) if Mark::exists(&self.directory, Mark::HELD) => LockState::Klamm,
            Ok(None) | Err(_) => LockState::Free,
            Ok(Some(-1)) => LockState::Klamm,
            Ok(Some(_)) => LockState::Foreign,
        }
    }

    /// The holder's pid, if it can be found. For messages only.
    pub fn holder_pid(&self) -> Option<i32> {
        holder_pid(&self.file)
    }
}

/// The kernel reports no pid for OFD locks, so this searches the open files of all accessible processes.
fn holder_pid(file: &fs::File) -> Option<i32> {
    if let pid @ 1.. = conflicting_pid(file, whole_file(libc::F_WRLCK)).ok()?? {
        return Some(pid);
    }
    let ours = file.metadata().ok()?;
    let holds = |pid: &i32| {
        fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().any(|fd| {
            let info = format!("/proc/{pid}/fdinfo/{}", fd.file_name().display());
            // Compare the name first: a stat of an unrelated file could block on a hung file system.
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

/// Tells other commands not to take a directory's lock, because this process is waiting for it.
#[derive(Debug)]
pub struct Reservation(#[expect(dead_code, reason = "acts until it is dropped")] Mark);

impl Reservation {
    /// Returns `None` if `directory` is missing or its file system has no such locks.
    pub fn make(directory: &Path) -> Option<Self> {
        Mark::set(directory, Mark::RESERVED).map(Self)
    }

    pub fn exists(directory: &Path) -> bool {
        Mark::exists(directory, Mark::RESERVED)
    }
}

/// Tells other commands that the writer with some name is running.
#[derive(Debug)]
pub struct RunningWriter(#[expect(dead_code, reason = "acts until it is dropped")] Mark);

impl RunningWriter {
    /// Returns `None` if `directory` is missing or its file system has no such locks.
    pub fn announce(directory: &Path, name: &str) -> Option<Self> {
        Mark::set(directory, Self::byte(name)).map(Self)
    }

    pub fn exists(directory: &Path, name: &str) -> bool {
        Mark::exists(directory, Self::byte(name))
    }

    fn byte(name: &str) -> libc::off_t {
        Mark::HELD + 1 + libc::off_t::from((crc32c::crc32c(name.as_bytes()) >> 2).cast_signed())
    }
}

/// A shared lock on one byte of a directory.
#[derive(Debug)]
struct Mark(fs::File);

impl Mark {
    const RESERVED: libc::off_t = 0;
    /// Set by the holder of `.lock`, so that deleting that file as stale does not admit a second holder.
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
    Location::to_read(directory).open(OFlags::DIRECTORY).ok()
}

/// Closing the file is not enough: a child process has a copy of every descriptor between fork and exec, and would keep
/// the lock.
fn unlock(file: &fs::File) {
    // If this fails, closing the file releases the lock.
    let _ = fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file(libc::F_UNLCK)));
}

/// The pid of a lock that conflicts with `requested`: -1 for an OFD lock, 0 for a holder in another pid namespace.
fn conflicting_pid(file: &fs::File, requested: libc::flock) -> io::Result<Option<i32>> {
    let mut conflicting = requested;
    fcntl(file, FcntlArg::F_OFD_GETLK(&mut conflicting))?;
    Ok((conflicting.l_type != libc::F_UNLCK as libc::c_short).then_some(conflicting.l_pid))
}

/// Nothing depends on this lock but the speed of readers, so errors are ignored.
pub(super) fn hold(file: &fs::File) {
    let _ = fcntl(file, FcntlArg::F_OFD_SETLK(&whole_file(libc::F_WRLCK)));
}

pub(super) fn is_held(file: &fs::File) -> bool {
    conflicting_pid(file, whole_file(libc::F_RDLCK)).is_ok_and(|holder| holder.is_some())
}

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
