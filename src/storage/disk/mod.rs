//! The file system interface. All system calls of the storage crate are in this module, and all of its `unsafe` is in
//! this file.
//!
//! [`Disk`] and [`DiskFile`] are `dyn` traits at the level of system calls, so that tests can replace [`RealDisk`] with
//! a fault-injecting disk. They know nothing of batches or offsets. I/O is counted by [`FileKind`], which lets a test
//! assert, for example, that a clean restart reads only the end of each log.
//!
//! Reads and writes are positional. A write returns when all of it is in the page cache; only [`DiskFile::sync`] and
//! [`Disk::sync_dir`] make it durable.

#![allow(unsafe_code, reason = "some system calls have no safe wrapper")]

mod btrfs_slack;
mod durable;
mod failures;
mod file_size;
mod inodes;
mod job_control;
mod links;
mod location;
mod lock;
mod mapped;
mod open_files;
mod overlay;
mod owner;
mod privacy;
mod private_dirs;
mod read_only;
mod reads;
mod region;
mod rewrite;
mod stats;
mod sync_set;
mod sync_threads;
mod templates;
mod whole_file;

use std::fmt;
use std::fs;
use std::io::{self, IoSlice};
use std::num::NonZero;
use std::ops::Range;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

pub use durable::{create_dir_durably, create_log_dir_durably, read_small, replace_file};
pub use failures::{FailureWatch, is_failure_list};
pub use file_size::{file_bytes_max, survive_file_size_limit};
pub use inodes::lacks_inodes;
pub use job_control::StopRequests;
use klamm_types::{DescriptorBudget, duration_of_ms};
use location::Location;
pub use location::OpenDirectory;
use lock::Locks;
pub use lock::{DiskLock, LockError, LockFile, LockState, OnClaim, Reservation, RunningWriter};
pub use mapped::Mapped;
use nix::libc;
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::Gid;
pub use open_files::{
    concurrent_syncs_max, descriptor_budget, raise_open_files_limit, restore_open_files_limit,
};
pub use overlay::{OverlayDisk, check_write_access};
use owner::NewEntry;
pub use owner::{copy_acl, copy_permissions, is_shared_mode};
pub use privacy::denied_classes;
pub use private_dirs::{OthersAccess, close_to_others, create_log_dir, make_dir_private};
pub use read_only::{are_writes_forbidden, forbid_writes};
use reads::read_page_cache;
pub use region::{Region, read_range};
pub(crate) use rewrite::Rewriter;
use rustix::fs::{Advice, AtFlags, FileType, OFlags, StatxFlags, fadvise, statx};
use rustix::io::Errno;
pub use stats::{DiskStats, FileKind, KindStats};
pub use sync_set::{SyncSet, for_each_overlapped, try_for_each_overlapped};
pub use whole_file::{
    create_dir_like, create_dir_with_mode, create_private_file, create_secret_file, open_or_create,
    open_private_log, replace_with_mode,
};

/// How a file is opened. Every mode allows reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// An existing file, read-only.
    Read,
    /// An existing file, writable.
    Write,
    /// Writable, and created if missing.
    Create,
    /// Writable, created if missing, and truncated.
    Replace,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// Names that are not UTF-8 are not listed: Kafka writes none.
    pub name: String,
    /// Also true for a symbolic link to a directory.
    pub is_dir: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileStat {
    pub len: u64,
    /// Last modification, in milliseconds since the epoch.
    pub modified_ms: i64,
}

/// The state of an open file, which other programs may have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Presence {
    pub len: u64,
    /// False once it has been removed.
    pub has_name: bool,
}

/// Size of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    /// The space available to an unprivileged user; 0 if there are too few free inodes.
    pub usable_bytes: u64,
}

impl DiskSpace {
    /// Such a disk never counts as full.
    pub const UNKNOWN: Self = Self { total_bytes: u64::MAX, usable_bytes: u64::MAX };
}

/// Why there is no room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    Bytes,
    Inodes,
    /// `statvfs` shows free space, but the lock file cannot get its reserve back.
    Quota,
    /// A write or a sync was refused, although the check had passed.
    Refused,
    /// The same for a new file or folder.
    RefusedFile,
    FileSize,
}

/// A file system.
pub trait Disk: Send + Sync + fmt::Debug {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>>;
    /// The entries of a directory, unordered.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>>;
    /// `None` if the path does not exist.
    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>>;
    /// Also creates the parents. Succeeds if the directory exists.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// The same for a log directory or a backup. See [`create_log_dir`].
    fn create_log_dir(&self, path: &Path) -> io::Result<()> {
        self.create_dir(path)
    }
    /// Replaces `to` if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Succeeds if the file is missing.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes recursively. Succeeds if the directory is missing.
    fn remove_dir(&self, path: &Path) -> io::Result<()>;
    /// Makes created, renamed and removed entries of the directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Takes a whole-file fcntl lock, like Java's `FileChannel.tryLock`. Creates the file if it is missing.
    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError>;
    /// Whether another process holds the lock of [`Disk::lock`]. Neither locks nor creates anything.
    fn is_locked(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }
    /// Tells the commands that use the directories locked through this disk that what they wrote may be lost.
    fn announce_failure(&self, _why: &str) {}
    /// Whether a directory that is locked through this disk has had a failure, whose pages may still be in the cache.
    fn has_recorded_failure(&self) -> bool {
        false
    }
    /// Whether it only pretends to write, as the disk of a preview does.
    fn is_overlay(&self) -> bool {
        false
    }
    /// Makes every later call fail, if this is the disk of one log directory.
    fn take_offline(&self, _why: &str) {}
    /// Whether the path is a directory, pipe, socket or device. Opening one may block forever.
    fn is_special(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }
    /// Whether the files in `dir` are listed with checksums that every read checks. No segment can then be missing,
    /// truncated or replaced unnoticed.
    fn has_checksums(&self, _dir: &Path) -> bool {
        false
    }
    /// Whether the files in `dir` have changed while they were being read, although nobody holds its lock.
    fn may_change(&self, _dir: &Path) -> bool {
        false
    }
    fn space(&self, dir: &Path) -> io::Result<DiskSpace>;
    /// What is missing if [`Disk::space`] is too little.
    fn shortage(&self, _dir: &Path) -> Shortage {
        Shortage::Bytes
    }
    /// How many files can be created before the disk counts as full. `None` if it shows no limit.
    fn usable_inodes(&self, _dir: &Path) -> Option<u64> {
        None
    }
    /// Whether `bytes` of records may be written. Some space is reserved for the node's own files. With the time,
    /// a recent check of the free space may be reused.
    fn has_space(&self, _bytes: u64, _now_ms: Option<i64>) -> bool {
        true
    }
    fn stats(&self) -> &DiskStats;
    /// Whether so many files are open that callers should close theirs after use.
    fn is_near_open_files_limit(&self) -> bool {
        false
    }
    /// Whether unused files should be closed, so that the others stay away from that limit.
    fn has_many_open_files(&self) -> bool {
        false
    }
    /// Whether logs are flushed in the background while they grow, because a sync of everything is about to follow.
    fn flushes_early(&self) -> bool {
        false
    }
    /// Whether several syncs at once take less time than one after another.
    fn overlaps_syncs(&self) -> bool {
        false
    }
    /// Runs the `syncs` of one round of a [`SyncSet`], on whose order nothing may depend.
    fn run_round(&self, syncs: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        syncs()
    }
}

/// Bytes that can be read at any position, which is all that a reader of a log needs.
#[allow(
    clippy::len_without_is_empty,
    reason = "a length is asked of the system; emptiness is no question here"
)]
pub trait ReadFile: Send + Sync + fmt::Debug {
    fn len(&self) -> io::Result<u64>;
    /// A single read, which may be short. Returns 0 only at the end of the file.
    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// Fills `buffer` up to the end of the file, and returns the number of bytes read. Short reads are retried, because
    /// recovery truncates a log where this reports its end.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.read_some_at(&mut buffer[filled..], position + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
    /// Like [`DiskFile::read_at`], but stops at the first byte that is not in the page cache, if the system can tell.
    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(buffer, position)
    }
    /// The first position from `position` on that is not known to be in a hole, which has only zeros. It may be past the end.
    fn skip_hole(&self, position: u64) -> u64 {
        position
    }
    /// Whether a read has given zeros in place of an object that is missing or changed, as it does for a salvage.
    fn lacks_object(&self) -> bool {
        false
    }
}

/// An open file.
pub trait DiskFile: ReadFile {
    /// `None` on a disk that no other program can change.
    fn presence(&self) -> io::Result<Option<Presence>> {
        Ok(None)
    }
    /// Writes all pieces contiguously, in one system call if possible.
    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Truncates, or extends with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes data and length durable (`fdatasync`). Must not be retried after a failure.
    fn sync(&self) -> io::Result<()>;
    /// Removes the clean pages that lie wholly in `range` from the page cache.
    fn drop_pages(&self, _range: Range<u64>) -> io::Result<()> {
        Ok(())
    }
    /// Only retention of batches without timestamps depends on the modification time, so an implementation may ignore
    /// this.
    fn set_modified_ms(&self, _modified_ms: i64) -> io::Result<()> {
        Ok(())
    }
    /// `None` on a disk that has none.
    fn permissions(&self) -> io::Result<Option<Permissions>> {
        Ok(None)
    }
    /// See [`copy_permissions`].
    fn take_permissions(&self, _original: &Permissions) -> io::Result<()> {
        Ok(())
    }
    /// Takes away the permissions that `mode` lacks.
    fn limit_mode(&self, _mode: u32) -> io::Result<()> {
        Ok(())
    }
    /// Takes a lock until the file is closed, if the file system has locks.
    fn hold(&self) {}
    /// Whether another open file has the lock of [`DiskFile::hold`].
    fn is_held(&self) -> bool {
        false
    }
    /// Maps the first `len` bytes read-only. The file must not be truncated while the map exists; the default is a copy.
    fn map(&self, len: usize) -> io::Result<Mapped> {
        read_range(self, 0, len).map(Mapped::Bytes)
    }
    /// A range of the file that stays readable after the file is renamed, removed or closed here.
    fn region(&self, position: u64, len: usize) -> io::Result<Region> {
        Ok(Region::Bytes(read_range(self, position, len)?.into()))
    }
}

/// What has the owner and the mode of a file.
pub type Permissions = fs::Metadata;

/// An open file that stays open while responses are sent from it.
pub type SharedFile = Arc<fs::File>;

/// The host's file system.
#[derive(Debug)]
pub struct RealDisk {
    stats: Arc<DiskStats>,
    budget: DescriptorBudget,
    /// With this many open files, files are closed after use.
    files_max: usize,
    locks: Locks,
    flushes_early: bool,
}

impl RealDisk {
    /// Keeps as many files open as the [`DescriptorBudget`] allows.
    pub fn new() -> Arc<Self> {
        Arc::new(Self::within_budget())
    }

    /// Like [`RealDisk::new`], and calls `on_claim` for each directory that is locked and about to be written.
    pub fn observed_by(on_claim: Arc<OnClaim>, flushes_early: bool) -> Arc<Self> {
        Arc::new(Self { locks: Locks::observed_by(on_claim), flushes_early, ..Self::within_budget() })
    }

    /// A disk that closes files after use once `files_max` are open.
    pub fn with_files_max(files_max: usize) -> Arc<Self> {
        Arc::new(Self { files_max, ..Self::within_budget() })
    }

    fn within_budget() -> Self {
        let budget = descriptor_budget();
        let files_max = budget.kept_files_max();
        Self { stats: Arc::default(), budget, files_max, locks: Locks::default(), flushes_early: false }
    }
}

#[derive(Debug)]
struct RealFile {
    file: Arc<fs::File>,
    kind: FileKind,
    has_reserved_descriptor: bool,
    stats: Arc<DiskStats>,
}

impl Drop for RealFile {
    fn drop(&mut self) {
        self.stats.open_files.fetch_sub(1, Ordering::Relaxed);
        self.stats.reserved_descriptors.fetch_sub(self.has_reserved_descriptor.into(), Ordering::Relaxed);
    }
}

fn absent_is_fine(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn ignoring(ignored: &[Errno], result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if Errno::from_io_error(&error).is_some_and(|number| ignored.contains(&number)) => Ok(()),
        other => other,
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let file = Arc::new(match access {
            Access::Read => Location::to_read(path).open(OFlags::RDONLY),
            Access::Write => Location::to_write(path)?.open(OFlags::RDWR),
            Access::Create => Location::to_write(path)?.create(OFlags::RDWR, NewEntry::File),
            Access::Replace => Location::to_write(path)?.create(OFlags::RDWR | OFlags::TRUNC, NewEntry::File),
        }?);
        let kind = FileKind::of(path);
        self.stats.of(kind).opens.fetch_add(1, Ordering::Relaxed);
        self.stats.open_files.fetch_add(1, Ordering::Relaxed);
        let has_reserved_descriptor = self.budget.is_reserved(file.as_raw_fd());
        self.stats.reserved_descriptors.fetch_add(has_reserved_descriptor.into(), Ordering::Relaxed);
        Ok(Arc::new(RealFile { file, kind, has_reserved_descriptor, stats: Arc::clone(&self.stats) }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let entries = Location::to_read(dir).list()?.into_iter();
        Ok(entries
            .filter_map(|(name, is_dir)| Some(DirectoryEntry { name: name.into_string().ok()?, is_dir }))
            .collect())
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        Ok(Location::to_read(path).stat()?.map(|found| {
            let whole_ms = found.st_mtime.saturating_mul(1_000);
            let modified_ms = whole_ms.saturating_add((found.st_mtime_nsec / 1_000_000) as i64).max(0);
            FileStat { len: found.st_size as u64, modified_ms }
        }))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        create_dir_with_mode(path, NewEntry::Directory.creation_mode())
    }

    fn create_log_dir(&self, path: &Path) -> io::Result<()> {
        create_log_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        Location::to_write(from)?.rename(&Location::to_write(to)?)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        absent_is_fine(Location::to_write(path).and_then(|location| location.remove_file()))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        absent_is_fine(Location::to_write(path).and_then(|location| location.remove_tree()))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // Some shared folders cannot sync a directory.
        ignoring(&[Errno::INVAL], Location::to_read(dir).open(OFlags::DIRECTORY)?.sync_all())
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.locks.take(path)
    }

    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        self.locks.is_held_by_another(path)
    }

    fn announce_failure(&self, why: &str) {
        self.locks.record_failure(why);
    }

    fn has_recorded_failure(&self) -> bool {
        self.locks.have_recorded_failure()
    }

    fn is_special(&self, path: &Path) -> io::Result<bool> {
        let found = Location::to_read(path).stat()?;
        Ok(found.is_some_and(|found| FileType::from_raw_mode(found.st_mode) != FileType::RegularFile))
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        let dir = Location::to_read(dir).open(OFlags::PATH)?;
        let found = nix::sys::statvfs::fstatvfs(&dir)?;
        // ramfs and some FUSE file systems report no size.
        if found.blocks() == 0 {
            return Ok(DiskSpace::UNKNOWN);
        }
        let unit = found.fragment_size() as u64;
        let usable_blocks =
            if inodes::are_too_few(&dir, &found) { 0 } else { found.blocks_available() as u64 };
        Ok(DiskSpace {
            total_bytes: unit.saturating_mul(found.blocks() as u64),
            usable_bytes: unit.saturating_mul(usable_blocks),
        })
    }

    fn shortage(&self, dir: &Path) -> Shortage {
        if lacks_inodes(dir) { Shortage::Inodes } else { Shortage::Bytes }
    }

    fn usable_inodes(&self, dir: &Path) -> Option<u64> {
        inodes::usable_in(dir)
    }

    fn stats(&self) -> &DiskStats {
        &self.stats
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.stats.open_files() >= self.files_max
            || self.stats.reserved_descriptors.load(Ordering::Relaxed) >= self.budget.kept_reserved_max()
    }

    fn has_many_open_files(&self) -> bool {
        self.stats.open_files() >= self.files_max / 2
            || self.stats.reserved_descriptors.load(Ordering::Relaxed) > 0
    }

    fn flushes_early(&self) -> bool {
        self.flushes_early
    }

    fn overlaps_syncs(&self) -> bool {
        true
    }
}

impl ReadFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let count = self.file.read_at(buffer, position)?;
        self.stats.of(self.kind).bytes_read.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let Some(count) = read_page_cache(&self.file, buffer, position) else {
            return self.read_at(buffer, position);
        };
        self.stats.of(self.kind).bytes_read.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }

    fn skip_hole(&self, position: u64) -> u64 {
        reads::skip_hole(&self.file, position)
    }
}

impl DiskFile for RealFile {
    fn presence(&self) -> io::Result<Option<Presence>> {
        // Asking for the times too would make the next write update them in the journal.
        let requested = StatxFlags::SIZE | StatxFlags::NLINK;
        // A network or FUSE file system would answer from its cache, which lacks what others have written.
        if let Ok(found) = statx(&self.file, c"", AtFlags::EMPTY_PATH | AtFlags::STATX_FORCE_SYNC, requested)
        {
            return Ok(Some(Presence { len: found.stx_size, has_name: found.stx_nlink > 0 }));
        }
        let found = self.file.metadata()?;
        Ok(Some(Presence { len: found.len(), has_name: found.nlink() > 0 }))
    }

    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let mut rest = pieces;
        let mut at = position;
        loop {
            // The kernel accepts at most 1,024 buffers per call (IOV_MAX).
            let count = rest.len().min(1_024);
            if count == 0 {
                break;
            }
            let offset = i64::try_from(at).map_err(io::Error::other)?;
            match nix::sys::uio::pwritev(&self.file, &rest[..count], offset) {
                Ok(0) if rest.iter().all(|piece| piece.is_empty()) => break,
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    at += written as u64;
                    IoSlice::advance_slices(&mut rest, written);
                }
                Err(nix::Error::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.stats.of(self.kind).bytes_written.fetch_add(at - position, Ordering::Relaxed);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.stats.of(self.kind).syncs.fetch_add(1, Ordering::Relaxed);
        self.file.sync_data()
    }

    fn drop_pages(&self, range: Range<u64>) -> io::Result<()> {
        Ok(fadvise(&self.file, range.start, NonZero::new(range.end - range.start), Advice::DontNeed)?)
    }

    fn set_modified_ms(&self, modified_ms: i64) -> io::Result<()> {
        let since_epoch = duration_of_ms(modified_ms);
        // Only a file's owner may set its time, and on some mounts all files have one owner.
        ignoring(
            &[Errno::PERM, Errno::ACCESS, Errno::NOTSUP],
            self.file.set_modified(UNIX_EPOCH + since_epoch),
        )
    }

    fn permissions(&self) -> io::Result<Option<Permissions>> {
        self.file.metadata().map(Some)
    }

    fn take_permissions(&self, original: &Permissions) -> io::Result<()> {
        copy_permissions(original, &self.file)
    }

    fn limit_mode(&self, mode: u32) -> io::Result<()> {
        owner::limit_mode(&self.file, mode)
    }

    fn hold(&self) {
        lock::hold(&self.file);
    }

    fn is_held(&self) -> bool {
        lock::is_held(&self.file)
    }

    fn map(&self, len: usize) -> io::Result<Mapped> {
        if len == 0 {
            return Ok(Mapped::Bytes(Vec::new()));
        }
        let available = self.len()?;
        if available < len as u64 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // SAFETY: the map is read-only, of a sealed file in a directory whose lock this process holds, and storage
        // never truncates or writes a sealed file while it is mapped. A foreign writer that ignores the lock could
        // change the bytes; they are parsed as plain integers, so that no value is undefined behavior, and every
        // position read from them is checked against the log's length.
        let map = unsafe { memmap2::MmapOptions::new().len(len).map(&*self.file) }?;
        Ok(Mapped::Map(map))
    }

    fn region(&self, position: u64, len: usize) -> io::Result<Region> {
        let region = Region::File { file: Arc::clone(&self.file), position, len };
        // A response keeps a file of each partition open until it is sent.
        if self.has_reserved_descriptor { region.read().map(Region::Bytes) } else { Ok(region) }
    }
}

/// Sets the soft and hard limits of open files in the process that `command` starts.
fn set_files_limits_of(command: &mut Command, soft: u64, hard: u64) {
    // This fails only if the hard limit has been lowered since, and the program then runs with that.
    let set = move || setrlimit(Resource::RLIMIT_NOFILE, soft, hard).or(Ok(()));
    // SAFETY: between fork and exec, the closure makes one system call, and neither allocates nor takes a lock.
    unsafe { command.pre_exec(set) };
}

/// Sets the supplementary groups of this thread only. The C library's function sets those of all threads.
fn set_thread_groups(groups: &[Gid]) -> io::Result<()> {
    let groups: Vec<libc::gid_t> = groups.iter().map(|group| group.as_raw()).collect();
    // SAFETY: the kernel reads `groups.len()` ids from the pointer, and keeps no reference to them.
    let status = unsafe { libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SignalAction {
    Default,
    Ignore,
    /// Like `Ignore`, but a program that is started gets the default.
    Discard,
    /// Call [`job_control::note_signal`].
    Note,
}

/// Returns the previous action.
fn set_signal_action(signal: Signal, action: SignalAction) -> io::Result<SignalAction> {
    extern "C" fn discard(_: libc::c_int) {}
    let handler = match action {
        SignalAction::Discard => SigHandler::Handler(discard),
        SignalAction::Default => SigHandler::SigDfl,
        SignalAction::Ignore => SigHandler::SigIgn,
        SignalAction::Note => SigHandler::Handler(job_control::note_signal),
    };
    // SAFETY: a handler at most stores an atomic and writes to a pipe, which is async-signal-safe. The previous handler
    // is compared, never called.
    let previous =
        unsafe { sigaction(signal, &SigAction::new(handler, SaFlags::SA_RESTART, SigSet::all())) }?;
    Ok(match previous.handler() {
        SigHandler::SigDfl => SignalAction::Default,
        SigHandler::SigIgn => SignalAction::Ignore,
        _ => SignalAction::Note,
    })
}

#[cfg(test)]
mod tests;
