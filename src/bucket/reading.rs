//! Reads files by path, whether they are local or in a bucket.
//!
//! The buckets that a process reads are opened once and shared, so that all its readers see the same manifest.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::RealDisk;
use klamm_storage::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileStat, LockError,
};
use parking_lot::Mutex;

use crate::address::is_bucket;
use crate::directory::BucketDirectory;
use crate::error::BucketError;
use crate::tier::{RemoteLog, TIER_FOLDER};

type Opened = Result<Arc<BucketDirectory>, BucketError>;

static OPENED: Mutex<Vec<(PathBuf, Opened)>> = Mutex::new(Vec::new());

/// The directory that `path` is, or that has `path` as a partition or a file.
fn open(path: &Path) -> Opened {
    let mut opened = OPENED.lock();
    let known =
        opened.iter().filter(|(root, _)| path.starts_with(root) && !path.starts_with(root.join(TIER_FOLDER)));
    if let Some((_, directory)) = known.max_by_key(|(root, _)| root.as_os_str().len()) {
        return directory.clone();
    }
    let mut directory = BucketDirectory::open(path, false);
    if directory.as_ref().is_ok_and(|directory| directory.is_empty()) {
        let above = path.ancestors().skip(1).take(2).map(|root| BucketDirectory::open(root, false));
        // The user may not be allowed to read above the prefix.
        let has_path = |above: &Opened| match above {
            Ok(above) => !matches!(above.stat(path), Ok(None)),
            Err(error) => error.is_damage(),
        };
        directory = { above }.find(has_path).unwrap_or(directory);
    }
    opened
        .push((directory.as_ref().map_or(path, |directory| directory.path()).to_owned(), directory.clone()));
    directory
}

/// Opens the backup at `path`, or an empty prefix, for a writer. Nothing reaches the bucket before
/// [`BucketDirectory::claim`].
pub fn open_for_writing(path: &Path) -> Opened {
    let directory = BucketDirectory::open(path, true);
    OPENED.lock().push((path.to_owned(), directory.clone()));
    directory
}

/// The tier in the prefix `path`: the directory that shows it, the ID of its cluster, and its logs.
pub fn tier_in(path: &Path) -> Result<Option<(PathBuf, String, Vec<RemoteLog>)>, BucketError> {
    let Some(directory) = is_bucket(path).then(|| open(path)).transpose()? else { return Ok(None) };
    let Some(owner) = directory.tier_owner().filter(|_| directory.path() == path) else { return Ok(None) };
    let shown = if directory.shows_tier() { Arc::clone(&directory) } else { open(&path.join(TIER_FOLDER))? };
    Ok(Some((shown.path().to_owned(), owner.to_owned(), shown.remote_logs())))
}

/// Lets readers that follow a log see what has been added to its bucket.
pub fn refresh() {
    let opened = OPENED.lock().clone();
    opened
        .iter()
        .filter_map(|(_, directory)| directory.as_ref().ok())
        .for_each(|directory| directory.refresh());
}

/// Lets the readers of `path`, if it is in a bucket, continue after objects that are missing or changed.
pub fn skip_damage(path: &Path) {
    if is_bucket(path)
        && let Ok(directory) = open(path)
    {
        directory.skip_damage();
    }
}

/// The first error that reading a bucket has met, with the directory.
pub fn failure() -> Option<(PathBuf, BucketError)> {
    OPENED.lock().iter().find_map(|(root, directory)| {
        let error = directory.as_ref().map_or_else(Some, |directory| directory.failure());
        Some((root.clone(), error?.clone()))
    })
}

/// Like [`Path::exists`]. A bucket that cannot be read counts as existing, so that its reader reports why.
pub fn exists(path: &Path) -> bool {
    if is_bucket(path) { !matches!(ReadDisk::new().stat(path), Ok(None)) } else { path.exists() }
}

/// Like [`Path::is_dir`].
pub fn is_dir(path: &Path) -> bool {
    if is_bucket(path) { open(path).map_or(true, |directory| directory.is_dir(path)) } else { path.is_dir() }
}

/// Like [`Path::canonicalize`]. A bucket has no links.
pub fn canonicalize(path: &Path) -> io::Result<PathBuf> {
    if is_bucket(path) { Ok(path.to_owned()) } else { path.canonicalize() }
}

/// Like [`std::path::absolute`].
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    if is_bucket(path) { Ok(path.to_owned()) } else { std::path::absolute(path) }
}

/// The host's file system, and read-only directories in buckets.
#[derive(Debug)]
pub struct ReadDisk(Arc<dyn Disk>);

impl ReadDisk {
    pub fn new() -> Arc<Self> {
        Arc::new(Self(RealDisk::new()))
    }

    fn of(&self, path: &Path) -> io::Result<Arc<dyn Disk>> {
        Ok(if is_bucket(path) { open(path)? } else { Arc::clone(&self.0) })
    }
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

    fn max_timestamp_ms(&self, dir: &Path, base: klamm_types::Offset) -> Option<i64> {
        self.of(dir).ok()?.max_timestamp_ms(dir, base)
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        self.of(dir)?.space(dir)
    }

    fn stats(&self) -> &DiskStats {
        self.0.stats()
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.0.is_near_open_files_limit()
    }
}
