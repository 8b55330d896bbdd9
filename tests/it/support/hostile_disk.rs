//! A disk that fails or stalls when it is told to.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use klamm_storage::disk::{
    Access, DirectoryEntry, DiskLock, DiskSpace, DiskStats, FileStat, LockError, Mapped, ReadFile,
};
use klamm_storage::{Disk, DiskFile, RealDisk, Region};
use parking_lot::Mutex;

/// Called with the name and the path of each operation, before it begins. It may block.
pub type Gate = dyn Fn(&'static str, &Path) + Send + Sync;

/// What fails from now on.
#[derive(Default)]
pub struct Faults {
    pub writes: AtomicBool,
    pub syncs: AtomicBool,
    pub syncs_tried: AtomicUsize,
    pub writes_tried: AtomicUsize,
    /// Only what lies below this path fails; everything does below the empty one.
    pub below: Mutex<PathBuf>,
    pub gate: Mutex<Option<Arc<Gate>>>,
}

impl std::fmt::Debug for Faults {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Faults")
    }
}

impl Faults {
    fn pass(&self, operation: &'static str, path: &Path) {
        let gate = self.gate.lock().clone();
        if let Some(gate) = gate {
            gate(operation, path);
        }
    }

    fn check(&self, flag: &AtomicBool, path: &Path) -> io::Result<()> {
        if flag.load(Ordering::Relaxed) && path.starts_with(&*self.below.lock()) {
            return Err(io::Error::from_raw_os_error(28));
        }
        Ok(())
    }
}

#[derive(Debug)]
pub struct FaultyDisk {
    inner: Arc<RealDisk>,
    pub faults: Arc<Faults>,
    pub flushes_early: AtomicBool,
}

impl FaultyDisk {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            inner: RealDisk::new(),
            faults: Arc::default(),
            flushes_early: AtomicBool::new(false),
        })
    }
}

#[derive(Debug)]
struct HostileFile {
    inner: Arc<dyn DiskFile>,
    faults: Arc<Faults>,
    path: PathBuf,
}

impl Disk for FaultyDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        if matches!(access, Access::Create | Access::Replace) {
            self.faults.pass("create", path);
            self.faults.check(&self.faults.writes, path)?;
        } else {
            self.faults.pass("open", path);
        }
        let inner = self.inner.open(path, access)?;
        Ok(Arc::new(HostileFile { inner, faults: Arc::clone(&self.faults), path: path.to_owned() }))
    }

    fn flushes_early(&self) -> bool {
        self.flushes_early.load(Ordering::Relaxed)
    }

    fn list(&self, log_dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.faults.pass("list", log_dir);
        self.inner.list(log_dir)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.faults.pass("stat", path);
        self.inner.stat(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.faults.pass("create", path);
        self.faults.check(&self.faults.writes, path)?;
        self.inner.create_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.faults.pass("rename", from);
        self.faults.check(&self.faults.writes, from)?;
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.faults.pass("remove", path);
        self.inner.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.faults.pass("remove", path);
        self.inner.remove_dir(path)
    }

    fn sync_dir(&self, log_dir: &Path) -> io::Result<()> {
        self.faults.pass("sync", log_dir);
        self.faults.check(&self.faults.syncs, log_dir)?;
        self.inner.sync_dir(log_dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.inner.lock(path)
    }

    fn space(&self, log_dir: &Path) -> io::Result<DiskSpace> {
        self.inner.space(log_dir)
    }

    fn stats(&self) -> &DiskStats {
        self.inner.stats()
    }
}

impl ReadFile for HostileFile {
    fn len(&self) -> io::Result<u64> {
        self.faults.pass("stat", &self.path);
        self.inner.len()
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.faults.pass("read", &self.path);
        self.inner.read_some_at(buffer, position)
    }
}

impl DiskFile for HostileFile {
    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.faults.pass("write", &self.path);
        self.faults.writes_tried.fetch_add(1, Ordering::Relaxed);
        self.faults.check(&self.faults.writes, &self.path)?;
        self.inner.write_at(pieces, position)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.faults.pass("truncate", &self.path);
        self.inner.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.faults.pass("sync", &self.path);
        self.faults.syncs_tried.fetch_add(1, Ordering::Relaxed);
        self.faults.check(&self.faults.syncs, &self.path)?;
        self.inner.sync()
    }

    fn map(&self, len: usize) -> io::Result<Mapped> {
        self.faults.pass("map", &self.path);
        self.inner.map(len)
    }

    fn region(&self, position: u64, len: usize) -> io::Result<Region> {
        self.inner.region(position, len)
    }
}
