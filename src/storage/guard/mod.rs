//! Takes a log directory offline at its first failed write. What a failed sync lost is unknown, so nothing may be
//! acknowledged on that directory afterward (KAFKA-10778, and PostgreSQL's "fsyncgate").
//!
//! All logs of a log directory share one [`GuardedDisk`]. After a failed write, sync, rename or removal, or a read that
//! returned EIO, every call fails with [`DirectoryOffline`] and nothing is retried. Regions that were already handed
//! out stay readable. A segment that another program removes, shortens or extends counts as a failed write.
//!
//! A write that is refused for lack of space has not failed yet: it is repeated with the reserved space, unless it is that of a
//! [copy](copies), which is given up. Nor has a refused removal of files that are already renamed as deleted.

mod changes;
mod copies;
mod garbage;
mod segments;

use std::io;
use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

pub(crate) use changes::{Change, ChangeListener};
use copies::Copies;
pub use garbage::is_refusal;
pub(crate) use garbage::rename;
use klamm_workers::{Operand, checked_sync, disk_operation};
pub(crate) use segments::ONE_WRITER;
use segments::{WatchedSegment, WatchedSegments};

use super::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError, Mapped,
    Permissions, Presence, ReadFile, Region, Shortage,
};
use super::error::DirectoryOffline;
use super::reserved_space::SpaceBudget;

/// Whether a log directory is online. Shared by all of its files.
#[derive(Debug)]
pub struct DirectoryHealth {
    directory: PathBuf,
    failure: OnceLock<DirectoryOffline>,
    /// Not guarded.
    disk: Arc<dyn Disk>,
    segments: WatchedSegments,
    copies: Copies,
    listener: OnceLock<Weak<dyn ChangeListener>>,
    pub(super) budget: SpaceBudget,
}

impl DirectoryHealth {
    fn new(directory: &Path, disk: Arc<dyn Disk>) -> Arc<Self> {
        Arc::new(Self {
            directory: directory.to_owned(),
            failure: OnceLock::new(),
            disk,
            segments: WatchedSegments::default(),
            copies: Copies::default(),
            listener: OnceLock::new(),
            budget: SpaceBudget::default(),
        })
    }

    /// The first failure, if there was one.
    pub fn failure(&self) -> Option<&DirectoryOffline> {
        self.failure.get()
    }

    /// Takes the directory offline. Only the first reason is retained.
    pub fn fail(&self, why: &str) {
        // Other commands are told first: once a thread sees the failure, the process may exit.
        self.failure.get_or_init(|| {
            self.disk.announce_failure(why);
            tracing::error!(directory = %self.directory.display(), why, "log directory taken offline");
            DirectoryOffline { directory: self.directory.clone(), why: why.to_owned() }
        });
    }

    /// Checks that the segments being written are still there, even if they have nothing left to sync. Returns the
    /// directory's first failure.
    pub fn check_segments(&self) -> Result<(), DirectoryOffline> {
        for (path, segment) in self.segments.newest() {
            // The failure is recorded.
            let _ = self.write_op("sync", &path, || segment.check(&*self.disk, &path));
        }
        self.failure().cloned().map_or(Ok(()), Err)
    }

    fn check(&self) -> io::Result<()> {
        match self.failure.get() {
            Some(offline) => Err(io::Error::other(offline.clone())),
            None => Ok(()),
        }
    }

    /// Runs a modifying operation. Any error takes the directory offline.
    fn write_op<T>(
        &self,
        what: &'static str,
        path: &Path,
        op: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        self.check()?;
        disk_operation(what, Operand::Path(path), op)
            .inspect_err(|error| self.fail(&format!("{what} {}: {error}", path.display())))
    }

    fn sync_op(
        &self,
        path: &Path,
        copy: Option<&Path>,
        op: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        self.check()?;
        checked_sync(&path.display(), || match copy {
            Some(copy) => self.copy_op("sync", path, copy, op).and_then(|()| self.copies.note_sync(path)),
            None => self.write_op("sync", path, op),
        })
    }

    /// Like [`Self::write_op`], for a new file or folder.
    fn creating_op<T>(
        &self,
        path: &Path,
        copy: Option<&Path>,
        op: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        match copy {
            Some(copy) => self.copy_op("create", path, copy, op),
            None => self.write_op("create", path, || self.with_room(op)),
        }
    }

    /// Like [`Self::write_op`], but garbage that is still in use leaves the directory online.
    fn removing_op(&self, path: &Path, op: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        self.check()?;
        // A file system that copies on write needs space even for this.
        match disk_operation("remove", Operand::Path(path), || self.with_room(op)) {
            Err(error) if is_refusal(&error) && garbage::is_garbage(path) => Err(error),
            removed => self.write_op("remove", path, || removed).inspect(|()| self.copies.forget(path)),
        }
    }

    /// Runs a read-only operation. Only EIO takes the directory offline.
    fn read_op<T>(
        &self,
        what: &'static str,
        path: &Path,
        op: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        self.check()?;
        disk_operation(what, Operand::Path(path), op).inspect_err(|error| {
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
}

impl GuardedDisk {
    pub fn new(inner: Arc<dyn Disk>, directory: &Path) -> Arc<Self> {
        let health = DirectoryHealth::new(directory, Arc::clone(&inner));
        Arc::new(Self { inner, health })
    }

    pub fn health(&self) -> &Arc<DirectoryHealth> {
        &self.health
    }

    /// Removes an index that another user has left unreadable, so that it is rebuilt from its log. Returns whether it did.
    fn remove_unreadable_index(&self, path: &Path) -> bool {
        let is_readable = |path: &Path| self.inner.open(path, Access::Read).is_ok();
        path.extension().is_some_and(|it| it == "index" || it == "timeindex")
            && !is_readable(path)
            && is_readable(&path.with_extension("log"))
            && self.inner.remove_file(path).is_ok()
    }
}

#[derive(Debug)]
struct GuardedFile {
    inner: Arc<dyn DiskFile>,
    health: Arc<DirectoryHealth>,
    path: PathBuf,
    segment: Option<Arc<WatchedSegment>>,
    /// The copy that it belonged to when it was opened.
    copy: Option<PathBuf>,
}

impl GuardedFile {
    /// `change` returns the file's new length, given the old one.
    fn change(&self, what: &'static str, mut change: impl FnMut(u64) -> io::Result<u64>) -> io::Result<()> {
        match &self.copy {
            Some(copy) => self.health.copy_op(what, &self.path, copy, || self.change_watched(change)),
            None => self.health.write_op(what, &self.path, || {
                self.change_watched(|len| self.health.with_room(|| change(len)))
            }),
        }
    }

    fn change_watched(&self, change: impl FnOnce(u64) -> io::Result<u64>) -> io::Result<()> {
        match &self.segment {
            Some(segment) => segment.change(&*self.health.disk, &self.path, &*self.inner, change),
            None => change(0).map(drop),
        }
    }
}

impl Disk for GuardedDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let open = || match self.inner.open(path, access) {
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied && self.remove_unreadable_index(path) =>
            {
                self.inner.open(path, access)
            }
            opened => opened,
        };
        let segments = &self.health.segments;
        if access == Access::Replace {
            self.health.announce(path, Change::Other)?;
            segments.forget(path);
        }
        let copy = self.health.copy_of(path);
        if access == Access::Replace && copy.is_some() {
            self.health.copies.forget(path);
        }
        let inner = match access {
            Access::Read | Access::Write => self.health.read_op("open", path, open),
            Access::Create | Access::Replace => self.health.creating_op(path, copy.as_deref(), open),
        };
        let is_missing = inner.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        if is_missing && access == Access::Write && segments.contains(path) {
            return self.health.write_op("open", path, || Err(segments::removed()));
        }
        let inner = inner?;
        let segment = self.health.read_op("stat", path, || segments.watch(path, access, &*inner))?;
        Ok(Arc::new(GuardedFile {
            inner,
            health: Arc::clone(&self.health),
            path: path.to_owned(),
            segment,
            copy,
        }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.health.read_op("list", dir, || self.inner.list(dir))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.health.read_op("stat", path, || self.inner.stat(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.health.creating_op(path, self.health.copy_of(path).as_deref(), || self.inner.create_dir(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let change = if garbage::is_garbage(to) { Change::Deletion } else { Change::Other };
        if change != Change::Deletion {
            self.health.copies.check(from)?;
        }
        self.health.announce(from, change)?;
        self.health.announce(to, Change::Other)?;
        self.health.segments.forget(from);
        self.health.segments.forget(to);
        self.health.write_op("rename", from, || self.health.with_room(|| rename(&*self.inner, from, to)))?;
        self.health.copies.forget(from);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.health.announce(path, Change::Deletion)?;
        self.health.segments.forget(path);
        self.health.removing_op(path, || self.inner.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.health.announce(path, Change::Deletion)?;
        self.health.segments.forget(path);
        self.health.removing_op(path, || self.inner.remove_dir(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.health.sync_op(dir, self.health.copy_of(dir).as_deref(), || self.inner.sync_dir(dir))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.inner.lock(path)
    }

    fn has_recorded_failure(&self) -> bool {
        self.inner.has_recorded_failure()
    }

    fn is_overlay(&self) -> bool {
        self.inner.is_overlay()
    }

    fn take_offline(&self, why: &str) {
        self.health.fail(why);
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        self.health.read_op("statvfs", dir, || {
            self.health.budget.reserve_inodes();
            let space = self.inner.space(dir)?;
            Ok(if self.health.budget.is_over_quota(space) {
                DiskSpace { usable_bytes: 0, ..space }
            } else {
                space
            })
        })
    }

    fn shortage(&self, dir: &Path) -> Shortage {
        let is_over_quota = self.inner.space(dir).is_ok_and(|space| self.health.budget.is_over_quota(space));
        if is_over_quota { Shortage::Quota } else { self.inner.shortage(dir) }
    }

    fn usable_inodes(&self, dir: &Path) -> Option<u64> {
        self.inner.usable_inodes(dir)
    }

    fn has_space(&self, bytes: u64, now_ms: Option<i64>) -> bool {
        self.health.budget.has(bytes, now_ms, || self.space(&self.health.directory).ok())
    }

    fn stats(&self) -> &DiskStats {
        self.inner.stats()
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.inner.is_near_open_files_limit()
    }

    fn has_many_open_files(&self) -> bool {
        self.inner.has_many_open_files()
    }

    fn flushes_early(&self) -> bool {
        self.inner.flushes_early()
    }

    fn overlaps_syncs(&self) -> bool {
        self.inner.overlaps_syncs()
    }

    fn run_round(&self, syncs: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        // This thread waits also for the syncs that others make.
        checked_sync(&self.health.directory.display(), || self.inner.run_round(syncs))
    }
}

impl ReadFile for GuardedFile {
    fn len(&self) -> io::Result<u64> {
        self.health.read_op("stat", &self.path, || self.inner.len())
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.health.read_op("read", &self.path, || self.inner.read_some_at(buffer, position))
    }

    fn read_cached_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.health.read_op("read", &self.path, || self.inner.read_cached_at(buffer, position))
    }
}

impl DiskFile for GuardedFile {
    fn presence(&self) -> io::Result<Option<Presence>> {
        self.health.read_op("stat", &self.path, || self.inner.presence())
    }

    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let end = position + pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        self.change("write", |len| {
            if let Some(copy) = &self.copy {
                // Recovery writes stored batches again, which must stay.
                self.health.copies.note_write(copy, &self.path, position.max(self.inner.len()?));
            }
            // A partial write advances the slices, so each attempt gets a copy of them.
            self.inner.write_at(&mut pieces.to_vec(), position).map(|()| len.max(end))
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.health.announce(&self.path, Change::Truncation { len })?;
        self.change("truncate", |_| self.inner.set_len(len).map(|()| len))
    }

    fn sync(&self) -> io::Result<()> {
        self.health.sync_op(&self.path, self.copy.as_deref(), || {
            self.inner.sync()?;
            self.segment.as_ref().map_or(Ok(()), |segment| segment.check(&*self.health.disk, &self.path))
        })
    }

    fn drop_pages(&self, range: Range<u64>) -> io::Result<()> {
        self.health.read_op("drop the cached pages of", &self.path, || self.inner.drop_pages(range))
    }

    fn set_modified_ms(&self, modified_ms: i64) -> io::Result<()> {
        self.health.read_op("set mtime of", &self.path, || self.inner.set_modified_ms(modified_ms))
    }

    fn permissions(&self) -> io::Result<Option<Permissions>> {
        self.health.read_op("stat", &self.path, || self.inner.permissions())
    }

    fn take_permissions(&self, original: &Permissions) -> io::Result<()> {
        self.health.read_op("set the mode of", &self.path, || self.inner.take_permissions(original))
    }

    fn limit_mode(&self, mode: u32) -> io::Result<()> {
        self.health.read_op("set the mode of", &self.path, || self.inner.limit_mode(mode))
    }

    fn hold(&self) {
        self.inner.hold();
    }

    fn map(&self, len: usize) -> io::Result<Mapped> {
        self.health.read_op("map", &self.path, || self.inner.map(len))
    }

    fn region(&self, position: u64, len: usize) -> io::Result<Region> {
        self.health.read_op("read", &self.path, || self.inner.region(position, len))
    }
}
