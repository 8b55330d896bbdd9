//! The paths that a command reads, whether they are local or in a bucket. Each is parsed and opened once, so that all readers
//! see the same manifests.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::RealDisk;
use klamm_storage::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError,
};
use klamm_storage::journal::JournalView;

use crate::address::is_bucket;
use crate::error::BucketError;
use crate::failures::FailureListener;
use crate::prefix::Prefix;
use crate::tier_view::TierView;

/// The host's file system with the journals of crashed nodes laid over it, and the prefixes that were opened with it, read-only.
#[derive(Debug)]
pub struct ReadDisk {
    local: Arc<dyn Disk>,
    prefixes: Vec<(PathBuf, Result<Prefix, BucketError>)>,
}

impl ReadDisk {
    pub fn local() -> Arc<Self> {
        Arc::new(Self { local: JournalView::over(RealDisk::new(), None), prefixes: Vec::new() })
    }

    /// Opens those of `paths` that are in buckets. If one fails, so does every call on it.
    pub fn open<'p>(
        paths: impl IntoIterator<Item = &'p Path>,
        listener: &Arc<dyn FailureListener>,
    ) -> Arc<Self> {
        let local = JournalView::over(RealDisk::new(), Some(Arc::clone(listener) as _));
        let mut disk = Self { local, prefixes: Vec::new() };
        for path in paths.into_iter().filter(|path| is_bucket(path)) {
            if !disk.prefixes.iter().any(|(root, _)| path.starts_with(root)) {
                let prefix = Prefix::around(path, listener);
                disk.prefixes.push((prefix.as_ref().map_or(path, |it| &it.path).to_owned(), prefix));
            }
        }
        Arc::new(disk)
    }

    pub fn at(self: &Arc<Self>, path: &Path) -> Location {
        Location { path: path.to_owned(), disk: Arc::clone(self) }
    }

    /// `None` for a local path.
    fn prefix_of(&self, path: &Path) -> Option<&Result<Prefix, BucketError>> {
        let around = self.prefixes.iter().filter(|(root, _)| path.starts_with(root));
        around.max_by_key(|(root, _)| root.as_os_str().len()).map(|(_, prefix)| prefix)
    }

    fn of(&self, path: &Path) -> io::Result<&dyn Disk> {
        Ok(match self.prefix_of(path) {
            Some(prefix) => prefix.as_ref().map_err(Clone::clone)?.disk_of(path),
            None => &*self.local,
        })
    }
}

/// A log directory, or something in one, that has been opened.
#[derive(Debug, Clone)]
pub struct Location {
    path: PathBuf,
    disk: Arc<ReadDisk>,
}

impl Location {
    pub fn local(path: &Path) -> Self {
        ReadDisk::local().at(path)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    /// Another path on the same disk.
    pub fn at(&self, path: &Path) -> Self {
        self.disk.at(path)
    }

    pub fn join(&self, name: impl AsRef<Path>) -> Self {
        self.at(&self.path.join(name))
    }

    pub fn is_bucket(&self) -> bool {
        self.disk.prefix_of(&self.path).is_some()
    }

    fn prefix(&self) -> Option<&Prefix> {
        self.disk.prefix_of(&self.path)?.as_ref().ok()
    }

    /// Like [`Path::exists`]. What cannot be read in a bucket counts as existing, so that its reader gets the error.
    pub fn exists(&self) -> bool {
        self.disk.stat(&self.path).map_or(self.is_bucket(), |stat| stat.is_some())
    }

    /// Like [`Path::is_dir`], with the same exception.
    pub fn is_dir(&self) -> bool {
        let is_other =
            |error: io::Error| matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
        if self.is_bucket() { !self.disk.list(&self.path).is_err_and(is_other) } else { self.path.is_dir() }
    }

    /// Like [`Path::canonicalize`]. A bucket has no links.
    pub fn canonical(&self) -> io::Result<PathBuf> {
        if self.is_bucket() { Ok(self.path.clone()) } else { self.path.canonicalize() }
    }

    /// The tier, if this is its prefix or its folder.
    pub fn tier(&self) -> Option<&Arc<TierView>> {
        let prefix = self.prefix()?;
        prefix.tier.as_ref().filter(|tier| prefix.path == self.path || tier.path == self.path)
    }

    /// Whether the files here are those of a tier.
    pub fn shows_tier(&self) -> bool {
        self.prefix().is_some_and(|prefix| prefix.shows_tier(&self.path))
    }

    /// Whether this is `PREFIX/copied`.
    pub fn is_backup_alone(&self) -> bool {
        self.prefix().is_some_and(|prefix| prefix.is_backup_alone)
    }

    /// Why the backup beside the tier in this prefix cannot be read.
    pub fn backup_damage(&self) -> Option<&BucketError> {
        self.prefix().filter(|prefix| prefix.path == self.path)?.backup_damage.as_ref()
    }

    /// Lets a reader that follows a log see what has been added to its bucket. After a failure, every read fails.
    pub fn refresh(&self) {
        self.prefix().into_iter().for_each(Prefix::refresh);
    }

    /// From now on, a block that is missing or changed reads as zeros, so that a salvage finds the batches around it.
    pub fn skip_damage(&self) {
        self.prefix().into_iter().for_each(|prefix| prefix.failures.skip_damage());
    }

    /// Whether a read has met an object that is missing or changed.
    pub fn has_damaged_object(&self) -> bool {
        self.prefix().is_some_and(|prefix| prefix.failures.damage().is_some())
    }

    /// Fails if the bucket could not be opened, or has been given up since.
    pub fn check(&self) -> Result<(), BucketError> {
        self.disk
            .prefix_of(&self.path)
            .map_or(Ok(()), |it| it.as_ref().map_err(Clone::clone)?.failures.check())
    }
}

/// Like [`std::path::absolute`], which would put the working directory before the address of a bucket.
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    if is_bucket(path) { Ok(path.to_owned()) } else { std::path::absolute(path) }
}

impl Disk for ReadDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        self.of(path)?.open(path, access)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.of(dir)?.list(dir)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.of(path)?.stat(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.of(path)?.create_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.of(from)?.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.of(path)?.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.of(path)?.remove_dir(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.of(dir)?.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.of(path).map_err(|source| LockError::Io { path: path.to_owned(), source })?.lock(path)
    }

    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        self.of(path)?.is_locked(path)
    }

    fn is_special(&self, path: &Path) -> io::Result<bool> {
        self.of(path)?.is_special(path)
    }

    fn has_checksums(&self, dir: &Path) -> bool {
        self.of(dir).is_ok_and(|disk| disk.has_checksums(dir))
    }

    fn may_change(&self, dir: &Path) -> bool {
        self.of(dir).is_ok_and(|disk| disk.may_change(dir))
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        self.of(dir)?.space(dir)
    }

    fn stats(&self) -> &DiskStats {
        self.local.stats()
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.local.is_near_open_files_limit()
    }
}
