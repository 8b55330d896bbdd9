//! Takes a log directory offline at its first failed write. What a failed sync lost is unknown, so nothing may be
//! acknowledged on that directory afterward (KAFKA-10778, and PostgreSQL's "fsyncgate").
//!
//! All logs of a log directory share one [`GuardedDisk`]. After a failed write, sync, rename or removal, or a read that
//! returned EIO, every call fails with [`DirectoryOffline`] and nothing is retried. Regions that were already handed
//! out stay readable.

use std::io;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use super::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError, Mapped,
    Region,
};
use super::error::DirectoryOffline;
use super::reserved_space::SpaceBudget;

/// Whether a log directory is online. Shared by all of its files.
#[derive(Debug)]
pub struct DirectoryHealth {
    directory: PathBuf,
    failure: OnceLock<DirectoryOffline>,
}

impl DirectoryHealth {
    fn new(directory: &Path) -> Arc<Self> {
        Arc::new(Self { directory: directory.to_owned(), failure: OnceLock::new() })
    }

    /// The first failure, if there was one.
    #[must_use]
    pub fn failure(&self) -> Option<&DirectoryOffline> {
        self.failure.get()
    }

    /// Takes the directory offline. Only the first reason is retained.
    pub fn fail(&self, why: &str) {
        let offline = DirectoryOffline { directory: self.directory.clone(), why: why.to_owned() };
        if self.failure.set(offline).is_ok() {
            tracing::error!(directory = %self.directory.display(), why, "log directory taken offline");
        }
    }

    fn check(&self) -> io::Result<()> {
        match self.failure.get() {
            Some(offline) => Err(io::Error::other(offline.clone())),
            None => Ok(()),
        }
    }

    /// Runs a modifying operation. Any error takes the directory offline.
    fn write_op<T>(&self, what: &str, path: &Path, op: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.check()?;
        op().inspect_err(|error| self.fail(&format!("{what} {}: {error}", path.display())))
    }

    /// Runs a read-only operation. Only EIO takes the directory offline.
    fn read_op<T>(&self, what: &str, path: &Path, op: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.check()?;
        op().inspect_err(|error| {
            if error.raw_os_error() == Some(nix::libc::EIO) {
                self.fail(&format!("{what} {}: {error}", path.display()));
            }
        })
    }
}

#[derive(Debug)]
pub struct GuardedDisk {
    inner: Arc<dyn Disk>,
    health: Arc<DirectoryHealth>,
    budget: SpaceBudget,
}

impl GuardedDisk {
    #[must_use]
    pub fn new(inner: Arc<dyn Disk>, directory: &Path) -> Arc<Self> {
        Arc::new(Self { inner, health: DirectoryHealth::new(directory), budget: SpaceBudget::default() })
    }

    #[must_use]
    pub fn health(&self) -> &Arc<DirectoryHealth> {
        &self.health
    }
}

#[derive(Debug)]
struct GuardedFile {
    inner: Arc<dyn DiskFile>,
    health: Arc<DirectoryHealth>,
    path: PathBuf,
}

impl Disk for GuardedDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let open = || self.inner.open(path, access);
        let inner = match access {
            Access::Read | Access::Write => self.health.read_op("open", path, open),
            Access::Create | Access::Replace => self.health.write_op("create", path, open),
        }?;
        Ok(Arc::new(GuardedFile { inner, health: Arc::clone(&self.health), path: path.to_owned() }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.health.read_op("list", dir, || self.inner.list(dir))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.health.read_op("stat", path, || self.inner.stat(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.health.write_op("create", path, || self.inner.create_dir(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.health.write_op("rename", from, || self.inner.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.health.write_op("remove", path, || self.inner.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.health.write_op("remove", path, || self.inner.remove_dir(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.health.write_op("sync", dir, || self.inner.sync_dir(dir))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.inner.lock(path)
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        self.health.read_op("statvfs", dir, || self.inner.space(dir))
    }

    fn has_space(&self, bytes: u64) -> bool {
        self.budget.has(bytes, || self.space(&self.health.directory).ok())
    }

    fn stats(&self) -> &DiskStats {
        self.inner.stats()
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.inner.is_near_open_files_limit()
    }

    fn flushes_early(&self) -> bool {
        self.inner.flushes_early()
    }
}

impl DiskFile for GuardedFile {
    fn len(&self) -> io::Result<u64> {
        self.health.read_op("stat", &self.path, || self.inner.len())
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.health.read_op("read", &self.path, || self.inner.read_some_at(buffer, position))
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.health.read_op("read", &self.path, || self.inner.read_cached_at(buffer, position))
    }

    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.health.write_op("write", &self.path, || self.inner.write_at(pieces, position))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.health.write_op("truncate", &self.path, || self.inner.set_len(len))
    }

    fn sync(&self) -> io::Result<()> {
        self.health.write_op("sync", &self.path, || self.inner.sync())
    }

    fn set_modified_ms(&self, modified_ms: i64) -> io::Result<()> {
        self.health.read_op("set mtime of", &self.path, || self.inner.set_modified_ms(modified_ms))
    }

    fn map(&self, len: usize) -> io::Result<Mapped> {
        self.health.read_op("map", &self.path, || self.inner.map(len))
    }

    fn region(&self, position: u64, len: usize) -> io::Result<Region> {
        self.health.read_op("read", &self.path, || self.inner.region(position, len))
    }
}
