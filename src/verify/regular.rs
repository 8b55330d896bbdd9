//! A disk that opens only regular files, because a pipe or device with a segment's name would block the reader forever.

use std::io;
use std::path::Path;
use std::sync::Arc;

use klamm_storage::disk::DiskStats;
use klamm_storage::disk::{Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, FileStat, LockError};

/// Opening anything but a regular file fails with `NotFound`.
#[derive(Debug)]
pub struct RegularFiles(Arc<dyn Disk>);

impl RegularFiles {
    pub fn on(disk: Arc<dyn Disk>) -> Arc<Self> {
        Arc::new(Self(disk))
    }
}

impl Disk for RegularFiles {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        if self.0.is_special(path)? {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.0.open(path, access)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.0.list(dir)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.0.stat(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.0.remove_dir(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.0.lock(path)
    }

    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        Ok(!self.0.is_special(path)? && self.0.is_locked(path)?)
    }

    fn announce_failure(&self, why: &str) {
        self.0.announce_failure(why);
    }

    fn has_recorded_failure(&self) -> bool {
        self.0.has_recorded_failure()
    }

    fn is_special(&self, path: &Path) -> io::Result<bool> {
        self.0.is_special(path)
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        self.0.space(dir)
    }

    fn stats(&self) -> &DiskStats {
        self.0.stats()
    }

    fn overlaps_syncs(&self) -> bool {
        self.0.overlaps_syncs()
    }

    fn is_near_open_files_limit(&self) -> bool {
        self.0.is_near_open_files_limit()
    }
}
