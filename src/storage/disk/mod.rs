//! The file system interface. All system calls of the storage crate are in this module, and all of its `unsafe` is in
//! this file.
//!
//! [`Disk`] and [`DiskFile`] are `dyn` traits at the level of system calls, so that tests can replace [`RealDisk`] with
//! a fault-injecting disk. They know nothing of batches or offsets. I/O is counted by [`FileKind`], which lets a test
//! assert, for example, that a clean restart reads only the end of each log.
//!
//! Reads and writes are positional. A write returns when all of it is in the page cache; only [`DiskFile::sync`] and
//! [`Disk::sync_dir`] make it durable.

#![allow(unsafe_code, reason = "mapping a file is unsafe; this is the one module that may")]

mod lock;
mod owner;
mod whole_file;

use std::fmt;
use std::fs;
use std::io;
use std::io::{IoSlice, IoSliceMut};
use std::ops::Deref;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use klamm_types::duration_of_ms;
use lock::Locks;
pub use lock::{DiskLock, LockError, LockFile, LockState, OnClaim, Reservation};
use nix::libc;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
pub use owner::open_keeping_owner;
use rustix::io::{Errno, ReadWriteFlags, preadv2};
pub use whole_file::{create_secret_file, replace_with_mode};

pub use super::disk_stats::{DiskStats, FileKind, KindStats};
pub use super::region::Region;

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

/// Size of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    /// The space available to an unprivileged user.
    pub usable_bytes: u64,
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
    /// Whether the path is a directory, pipe, socket or device. Opening one may block forever.
    fn is_special(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }
    fn space(&self, dir: &Path) -> io::Result<DiskSpace>;
    /// Whether `bytes` of records may be written. Some space is reserved for the node's own files.
    fn has_space(&self, _bytes: u64) -> bool {
        true
    }
    fn stats(&self) -> &DiskStats;
    /// Whether so many files are open that callers should close theirs after use.
    fn is_near_open_files_limit(&self) -> bool {
        false
    }
    /// Whether logs are flushed in the background while they grow, because a sync of everything is about to follow.
    fn flushes_early(&self) -> bool {
        false
    }
}

/// An open file.
#[allow(
    clippy::len_without_is_empty,
    reason = "a length is asked of the system; emptiness is no question here"
)]
pub trait DiskFile: Send + Sync + fmt::Debug {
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
    /// Writes all pieces contiguously, in one system call if possible.
    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;
    /// Truncates, or extends with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes data and length durable (`fdatasync`). Must not be retried after a failure.
    fn sync(&self) -> io::Result<()>;
    /// Only retention of batches without timestamps depends on the modification time, so an implementation may ignore
    /// this.
    fn set_modified_ms(&self, _modified_ms: i64) -> io::Result<()> {
        Ok(())
    }
    /// Maps the first `len` bytes read-only. The file must not be truncated while the map exists.
    fn map(&self, len: usize) -> io::Result<Mapped>;
    /// A range of the file that stays readable after the file is renamed, removed or closed here.
    fn region(&self, position: u64, len: usize) -> io::Result<Region>;
}

/// A read-only view of a file: memory-mapped by [`RealDisk`], copied by other disks.
pub enum Mapped {
    Map(memmap2::Mmap),
    Bytes(Vec<u8>),
}

impl Deref for Mapped {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Map(map) => map,
            Self::Bytes(bytes) => bytes,
        }
    }
}

impl fmt::Debug for Mapped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Mapped({} bytes)", self.len())
    }
}

/// An open file that stays open while responses are sent from it.
pub type SharedFile = Arc<fs::File>;

impl Region {
    /// Copies the bytes into memory. Fails with `UnexpectedEof` if the file was truncated in the meantime.
    pub fn read(&self) -> io::Result<Bytes> {
        match self {
            Self::File { file, position, len } => {
                let mut bytes = vec![0; *len];
                file.read_exact_at(&mut bytes, *position)?;
                Ok(bytes.into())
            }
            Self::Bytes(bytes) => Ok(bytes.clone()),
        }
    }

    /// Like [`Region::read`], but returns `None` if the read would block on the disk.
    #[must_use]
    pub fn read_cached(&self) -> Option<io::Result<Bytes>> {
        let Self::File { file, position, len } = self else { return Some(self.read()) };
        let mut bytes = vec![0; *len];
        let Some(count) = read_page_cache(file, &mut bytes, *position) else { return Some(self.read()) };
        (count == *len).then(|| Ok(bytes.into()))
    }
}

/// Reads as far as the bytes are in the page cache. Returns `None` if the kernel or file system cannot tell; a plain
/// read then reports any real error.
fn read_page_cache(file: &fs::File, buffer: &mut [u8], position: u64) -> Option<usize> {
    match preadv2(file, &mut [IoSliceMut::new(buffer)], position, ReadWriteFlags::NOWAIT) {
        Err(Errno::AGAIN) => Some(0),
        read => read.ok(),
    }
}

/// The host's file system.
#[derive(Debug)]
pub struct RealDisk {
    stats: Arc<DiskStats>,
    /// With this many open files, files are closed after use.
    files_max: usize,
    locks: Locks,
    flushes_early: bool,
}

impl RealDisk {
    /// Keeps at most half of the open files limit open; connections need the rest.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Self::with_files_max(default_files_max())
    }

    /// Like [`RealDisk::new`], and calls `on_claim` for each directory that is locked and about to be written.
    #[must_use]
    pub fn observed_by(on_claim: Arc<OnClaim>, flushes_early: bool) -> Arc<Self> {
        Arc::new(Self {
            stats: Arc::default(),
            files_max: default_files_max(),
            locks: Locks::observed_by(on_claim),
            flushes_early,
        })
    }

    /// A disk that closes files after use once `files_max` are open.
    #[must_use]
    pub fn with_files_max(files_max: usize) -> Arc<Self> {
        Arc::new(Self { stats: Arc::default(), files_max, locks: Locks::default(), flushes_early: false })
    }
}

fn default_files_max() -> usize {
    let limit = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(_, hard)| hard);
    usize::try_from(limit / 2).unwrap_or(usize::MAX)
}

#[derive(Debug)]
struct RealFile {
    file: Arc<fs::File>,
    kind: FileKind,
    stats: Arc<DiskStats>,
}

impl Drop for RealFile {
    fn drop(&mut self) {
        self.stats.open_files.fetch_sub(1, Ordering::Relaxed);
    }
}

fn absent_is_fine(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(access != Access::Read);
        options.truncate(access == Access::Replace);
        let file = Arc::new(match access {
            Access::Read | Access::Write => options.open(path)?,
            Access::Create | Access::Replace => {
                owner::open_or_create(options, path, self.locks.owner_for(path))?
            }
        });
        let kind = FileKind::of(path);
        self.stats.of(kind).opens.fetch_add(1, Ordering::Relaxed);
        self.stats.open_files.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(RealFile { file, kind, stats: Arc::clone(&self.stats) }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let kind = entry.file_type()?;
                let leads_to_dir =
                    || kind.is_symlink() && fs::metadata(entry.path()).is_ok_and(|target| target.is_dir());
                entries.push(DirectoryEntry { name, is_dir: kind.is_dir() || leads_to_dir() });
            }
        }
        Ok(entries)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        match fs::metadata(path) {
            Ok(metadata) => {
                let since_epoch = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
                let modified_ms = i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX);
                Ok(Some(FileStat { len: metadata.len(), modified_ms }))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        owner::create_dir(path, self.locks.owner_for(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        absent_is_fine(fs::remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        absent_is_fine(fs::remove_dir_all(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.locks.take(path)
    }

    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        self.locks.is_held_by_another(path)
    }

    fn is_special(&self, path: &Path) -> io::Result<bool> {
        match fs::metadata(path) {
            Ok(metadata) => Ok(!metadata.is_file()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        let found = nix::sys::statvfs::statvfs(dir)?;
        let unit = found.fragment_size() as u64;
        Ok(DiskSpace {
            total_bytes: unit.saturating_mul(found.blocks() as u64),
            usable_bytes: unit.saturating_mul(found.blocks_available() as u64),
        })
    }

    fn stats(&self) -> &DiskStats {
        &self.stats
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.stats.open_files() >= self.files_max
    }

    fn flushes_early(&self) -> bool {
        self.flushes_early
    }
}

impl DiskFile for RealFile {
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

    fn set_modified_ms(&self, modified_ms: i64) -> io::Result<()> {
        let since_epoch = duration_of_ms(modified_ms);
        self.file.set_modified(UNIX_EPOCH + since_epoch)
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
        Ok(Region::File { file: Arc::clone(&self.file), position, len })
    }
}

/// Raises the soft limit of open files to the hard limit, because an active partition needs three. Returns the
/// effective limit.
pub fn raise_open_files_limit() -> Option<u64> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    if soft >= hard {
        return Some(soft);
    }
    Some(if setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok() { hard } else { soft })
}

/// Makes glibc return large allocations to the system when they are freed. By default its mmap threshold adapts: after
/// one request of 30 MB, the memory of every later one of that size stays resident.
pub fn return_large_allocations() {
    #[cfg(target_env = "gnu")]
    {
        const FROM_BYTES: libc::c_int = 4 << 20;
        // SAFETY: `mallopt` takes two integers and only tunes the allocator, which does its own locking. A failure is
        // harmless.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, FROM_BYTES);
            libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * FROM_BYTES);
        }
    }
}

/// Creates a directory and its parents, and syncs the new entries.
pub fn create_dir_durably(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let mut made = Vec::new();
    for dir in path.ancestors().filter(|dir| !dir.as_os_str().is_empty()) {
        if disk.stat(dir)?.is_some() {
            break;
        }
        made.push(dir);
    }
    disk.create_dir(path)?;
    for above in made.iter().filter_map(|dir| dir.parent()) {
        disk.sync_dir(if above.as_os_str().is_empty() { Path::new(".") } else { above })?;
    }
    Ok(())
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

/// Replaces a file atomically, also across a power failure: writes and syncs `<path>.tmp`, renames it over `path`, and
/// syncs the directory.
pub fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    let file = disk.open(&temporary, Access::Replace)?;
    file.write_at(&mut [IoSlice::new(bytes)], 0)?;
    file.sync()?;
    disk.rename(&temporary, path)?;
    match path.parent() {
        Some(dir) => disk.sync_dir(dir),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
