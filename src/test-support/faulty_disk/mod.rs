//! A fault-injecting in-memory implementation of [`Disk`], for tests and simulations.
//!
//! A simulated power failure may lose any unsynced sectors, lengths and directory entries ([`Survival`] selects which).
//! Any call can be made to fail ([`Failure`]). A failed sync drops its pages, and the next sync succeeds without them.
//! As on ext4 in Linux 6.12, overwriting such a page does not help while it is in the cache.
//! All randomness comes from seeds.
//!
//! Run a workload once after [`FaultyDisk::record`]. Each resulting [`CrashPoint`] is the file system during one
//! modifying call, and can be restarted any number of times. Within a round of syncs, any [subset](rounds) may have completed.

mod contents;
mod quota;
mod random;
mod rounds;
mod tree;

use std::fmt;
use std::io;
use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use klamm_storage::disk::{
    Access, DirectoryEntry, Disk, DiskFile, DiskLock, DiskSpace, DiskStats, FileKind, FileStat, LockError,
    Mapped, ReadFile, Region,
};
use nix::libc;
use parking_lot::Mutex;
pub use quota::Quota;
use random::Random;
use rounds::{Rounds, Subset};
use tree::{NodeId, Tree, errno};

/// Which unsynced changes survive a power failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Survival {
    Nothing,
    /// All of them, as after a killed process.
    Everything,
    /// Directory entries and lengths. Unsynced bytes read as zeros.
    Names,
    /// The content of files whose directory entries were synced.
    Contents,
    /// All contents, but only the latest change of a directory entry. It shows a missing sync between two such changes.
    LastEntry,
    /// Everything except the end of each file's latest write.
    Torn(u64),
    /// A random choice of sector versions, lengths and directory changes.
    Seeded(u64),
}

/// An injected fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The call fails with this errno. A write is applied partially, and a sync drops its pages.
    Errno(i32),
    /// A read returns fewer bytes than are available. Other calls succeed.
    ShortRead,
}

impl Failure {
    pub const EIO: Self = Self::Errno(libc::EIO);
    pub const ENOSPC: Self = Self::Errno(libc::ENOSPC);
}

/// The file system during one modifying call.
#[derive(Clone)]
pub struct CrashPoint {
    /// The number of modifying calls, including this one.
    pub change: u64,
    /// The operation and its path.
    pub call: String,
    tree: Arc<Tree>,
    /// The syncs of a round that have completed since `tree`.
    completed: Subset,
}

impl fmt::Debug for CrashPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "change {}: {}{}", self.change, self.call, self.completed)
    }
}

impl CrashPoint {
    /// The disk after a power failure at this point.
    pub fn restart(&self, survival: Survival) -> Arc<FaultyDisk> {
        FaultyDisk::over(self.completed.apply_to(&self.tree).survive(survival))
    }

    /// The disk after the process is killed at this point. What was not synced can still be lost.
    pub fn after_kill(&self) -> Arc<FaultyDisk> {
        FaultyDisk::over(self.completed.apply_to(&self.tree).into_owned())
    }

    /// Whether the call renames or removes something.
    pub fn is_rename_or_removal(&self) -> bool {
        self.call.starts_with("rename") || self.call.starts_with("remove")
    }
}

pub struct FaultyDisk {
    state: Arc<Mutex<State>>,
    stats: Arc<DiskStats>,
    now_ms: Arc<AtomicI64>,
}

struct State {
    tree: Tree,
    changes: u64,
    calls: u64,
    syncs: u64,
    rounds: Rounds,
    crash_points: Option<Vec<CrashPoint>>,
    failing: Option<(u64, Failure)>,
    /// So many syncs of files remain until one fails.
    syncs_to_failure: Option<u64>,
    has_recorded_failure: bool,
    /// The call that was made to fail.
    failed: Option<String>,
    /// Every modifying call under these paths fails with the errno.
    dead: Vec<(PathBuf, i32)>,
    /// This call fails with the errno for exactly this path.
    refused: Vec<(&'static str, PathBuf, i32)>,
    locked: Vec<NodeId>,
    random: Random,
    space: DiskSpace,
    quota: Quota,
}

impl fmt::Debug for FaultyDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FaultyDisk after {} changes", self.changes())
    }
}

impl FaultyDisk {
    pub fn new() -> Arc<Self> {
        Self::over(Tree::new())
    }

    fn over(tree: Tree) -> Arc<Self> {
        let state = State {
            tree,
            changes: 0,
            calls: 0,
            syncs: 0,
            rounds: Rounds::default(),
            crash_points: None,
            failing: None,
            syncs_to_failure: None,
            has_recorded_failure: false,
            failed: None,
            dead: Vec::new(),
            refused: Vec::new(),
            locked: Vec::new(),
            random: Random::new(1),
            space: DiskSpace { total_bytes: 1 << 40, usable_bytes: 1 << 39 },
            quota: Quota::default(),
        };
        Arc::new(Self { state: Arc::new(Mutex::new(state)), stats: Arc::default(), now_ms: Arc::default() })
    }

    /// Starts recording a [`CrashPoint`] for every change.
    pub fn record(&self) {
        self.state.lock().crash_points.get_or_insert_default();
    }

    /// Stops recording. The last crash point is the current state.
    pub fn crash_points(&self) -> Vec<CrashPoint> {
        let mut state = self.state.lock();
        let mut crash_points = state.crash_points.take().unwrap_or_default();
        crash_points.push(CrashPoint {
            change: state.changes + 1,
            call: "the end".to_owned(),
            tree: Arc::new(state.tree.clone()),
            completed: Subset::default(),
        });
        crash_points
    }

    /// The disk after a power failure now. This disk and its open files are unaffected.
    pub fn restart(&self, survival: Survival) -> Arc<Self> {
        Self::over(self.state.lock().tree.survive(survival))
    }

    /// The number of modifying calls so far.
    pub fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    pub fn calls(&self) -> u64 {
        self.state.lock().calls
    }

    /// The number of attempted file and directory syncs so far.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    /// Makes the `nth` call from now fail, counting from 1.
    pub fn fail_call(&self, nth: u64, failure: Failure) {
        let mut state = self.state.lock();
        state.failing = Some((state.calls + nth, failure));
        state.failed = None;
    }

    /// Makes the `nth` sync of a file from now fail with EIO, counting from 1. With 0, none fails.
    pub fn fail_sync(&self, nth: u64) {
        let mut state = self.state.lock();
        state.syncs_to_failure = nth.checked_sub(1);
        state.failed = None;
    }

    /// The call that failed, once it has happened.
    pub fn failed_call(&self) -> Option<String> {
        self.state.lock().failed.clone()
    }

    /// Sets the reported size. Writes succeed regardless.
    pub fn set_space(&self, space: DiskSpace) {
        self.state.lock().space = space;
    }

    /// Makes every modifying call under `path` fail, until [`FaultyDisk::revive`].
    pub fn kill(&self, path: &Path, error_number: i32) {
        self.state.lock().dead.push((path.to_owned(), error_number));
    }

    /// Lets every `call`, such as "rename" or "remove", fail for `path` until [`Self::revive`].
    pub fn refuse(&self, call: &'static str, path: &Path, error_number: i32) {
        self.state.lock().refused.push((call, path.to_owned(), error_number));
    }

    pub fn revive(&self) {
        self.state.lock().refused.clear();
        self.state.lock().dead.clear();
    }

    /// Sets the time used for modification times.
    pub fn set_now_ms(&self, now_ms: i64) {
        self.now_ms.store(now_ms, Ordering::Relaxed);
    }

    /// Flips one bit of a file, synced or not. Returns `false` if the file has no such bit.
    pub fn flip_bit(&self, path: &Path, bit: u64) -> bool {
        let mut state = self.state.lock();
        let found = state.tree.find(path).ok().flatten();
        let file = found.and_then(|id| state.tree.file_mut(id).ok());
        match file.filter(|file| bit / 8 < file.contents.len()) {
            Some(file) => {
                file.contents.flip(bit);
                true
            }
            None => false,
        }
    }

    /// All files under a directory, sorted by path.
    pub fn files(&self, dir: &Path) -> Vec<PathBuf> {
        let state = self.state.lock();
        let mut found = Vec::new();
        let mut dirs = vec![dir.to_owned()];
        while let Some(dir) = dirs.pop() {
            for (name, is_dir) in state.tree.list(&dir).unwrap_or_default() {
                let path = dir.join(name);
                if is_dir { dirs.push(path) } else { found.push(path) }
            }
        }
        found.sort();
        found
    }
}

impl State {
    /// Counts a read-only call, and returns the fault to inject.
    fn read_call(&mut self, what: &str, path: &Path) -> io::Result<Option<Failure>> {
        self.calls += 1;
        if let Some((at, failure)) = self.failing
            && at == self.calls
        {
            self.failing = None;
            self.failed = Some(format!("{what} {}", path.display()));
            return match failure {
                Failure::Errno(libc::ENOSPC) => Ok(None),
                Failure::Errno(number) => Err(errno(number)),
                Failure::ShortRead => Ok(Some(failure)),
            };
        }
        Ok(None)
    }

    /// Counts a modifying call, and returns the errno to inject.
    fn change(&mut self, what: &str, path: &Path) -> Result<(), i32> {
        self.changes += 1;
        self.fault(what, path)
    }

    fn fault(&mut self, what: &str, path: &Path) -> Result<(), i32> {
        self.calls += 1;
        if let Some((_, number)) = self.dead.iter().find(|(dead, _)| path.starts_with(dead)) {
            return Err(*number);
        }
        if let Some((.., number)) =
            self.refused.iter().find(|(call, refused, _)| *call == what && refused == path)
        {
            return Err(*number);
        }
        if let Some((at, Failure::Errno(number))) = self.failing
            && at == self.calls
        {
            self.failing = None;
            self.failed = Some(format!("{what} {}", path.display()));
            return Err(number);
        }
        Ok(())
    }

    fn note(&mut self, what: &str, path: &Path) {
        if let Some(crash_points) = &mut self.crash_points {
            let call = format!("{what} {}", path.display());
            let (tree, completed) = (Arc::new(self.tree.clone()), Subset::default());
            crash_points.push(CrashPoint { change: self.changes, call, tree, completed });
        }
    }

    /// Applies an atomic change to directory entries.
    fn change_names<T>(
        &mut self,
        what: &str,
        path: &Path,
        act: impl FnOnce(&mut Tree) -> io::Result<T>,
    ) -> io::Result<T> {
        self.change(what, path).map_err(errno)?;
        if what == "create" {
            self.quota.admit_inode(&self.tree)?;
        }
        let done = act(&mut self.tree)?;
        self.note(what, path);
        Ok(done)
    }

    fn open(&mut self, path: &Path, access: Access, now_ms: i64) -> io::Result<NodeId> {
        match (self.tree.find(path)?, access) {
            (None, Access::Read | Access::Write) => {
                self.read_call("open", path)?;
                Err(errno(libc::ENOENT))
            }
            (None, Access::Create | Access::Replace) => {
                self.change_names("create", path, |tree| tree.create_file(path, now_ms))
            }
            (Some(id), Access::Replace) if self.tree.file(id)?.contents.len() > 0 => {
                self.change_names("empty", path, |tree| {
                    tree.file_mut(id)?.contents.set_len(0);
                    Ok(id)
                })
            }
            (Some(id), _) => {
                self.read_call("open", path)?;
                self.tree.file(id)?;
                Ok(id)
            }
        }
    }

    fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        for (name, is_dir) in self.tree.list(path)? {
            let child = path.join(name);
            if is_dir {
                self.remove_dir(&child)?;
            } else {
                self.change_names("remove", &child, |tree| tree.unlink(&child))?;
            }
        }
        self.change_names("remove", path, |tree| tree.unlink(path))
    }

    fn write(&mut self, file: &FaultyFile, bytes: &[u8], position: u64, now_ms: i64) -> io::Result<()> {
        if let Err(number) = self.change("write", &file.path) {
            let done = self.random.below(bytes.len() as u64 + 1) as usize;
            self.tree.file_mut(file.id)?.contents.write(&bytes[..done], position);
            return Err(errno(number));
        }
        let added = (position + bytes.len() as u64).saturating_sub(self.tree.file(file.id)?.contents.len());
        self.quota.admit_write(&self.tree, added)?;
        let inner = self.tree.file_mut(file.id)?;
        inner.contents.write(bytes, position);
        inner.modified_ms = now_ms;
        self.note("write", &file.path);
        Ok(())
    }

    fn sync(&mut self, file: &FaultyFile) -> io::Result<()> {
        self.syncs += 1;
        if self.syncs_to_failure == Some(0) {
            self.failing = Some((self.calls + 1, Failure::EIO));
        }
        self.syncs_to_failure = self.syncs_to_failure.and_then(|count| count.checked_sub(1));
        if let Err(number) = self.fault("sync", &file.path).and_then(|()| self.quota.admit_sync(&self.tree)) {
            self.changes += 1;
            self.tree.file_mut(file.id)?.contents.fail_sync();
            return Err(errno(number));
        }
        self.begin_sync(file.id, &file.path);
        Ok(())
    }

    fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        self.syncs += 1;
        if let Err(number) = self.fault("sync", path) {
            self.changes += 1;
            self.tree.lose_names(path)?;
            return Err(errno(number));
        }
        self.begin_sync(self.tree.existing_dir(path)?, path);
        Ok(())
    }
}

impl Disk for FaultyDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        let id = self.state.lock().open(path, access, self.now_ms.load(Ordering::Relaxed))?;
        let kind = FileKind::of(path);
        self.stats.of(kind).opens.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(FaultyFile {
            id,
            kind,
            path: path.to_owned(),
            state: Arc::clone(&self.state),
            stats: Arc::clone(&self.stats),
            now_ms: Arc::clone(&self.now_ms),
        }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirectoryEntry>> {
        let mut state = self.state.lock();
        state.read_call("list", dir)?;
        let names = state.tree.list(dir)?;
        Ok(names.into_iter().map(|(name, is_dir)| DirectoryEntry { name, is_dir }).collect())
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        let mut state = self.state.lock();
        state.read_call("stat", path)?;
        let Some(id) = state.tree.find(path)? else { return Ok(None) };
        Ok(Some(match state.tree.file(id) {
            Ok(file) => FileStat { len: file.contents.len(), modified_ms: file.modified_ms },
            Err(_) => FileStat { len: 0, modified_ms: self.now_ms.load(Ordering::Relaxed) },
        }))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        let mut above: Vec<&Path> = path.ancestors().collect();
        above.reverse();
        for dir in above {
            match state.tree.find(dir)? {
                Some(id) if state.tree.is_dir(id) => {}
                Some(_) => return Err(errno(libc::EEXIST)),
                None => drop(state.change_names("create", dir, |tree| tree.create_dir(dir))?),
            }
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.state.lock().change_names("rename", from, |tree| tree.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        match state.tree.find(path)? {
            Some(_) => state.change_names("remove", path, |tree| tree.unlink(path)),
            None => state.read_call("remove", path).map(drop),
        }
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        match state.tree.find(path)? {
            Some(_) => state.remove_dir(path),
            None => state.read_call("remove", path).map(drop),
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.state.lock().sync_dir(dir)
    }

    fn run_round(&self, syncs: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        self.state.lock().begin_round();
        let outcome = syncs();
        self.state.lock().end_round();
        outcome
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        let failed = |source| LockError::Io { path: path.to_owned(), source };
        let mut state = self.state.lock();
        let id = state.open(path, Access::Create, self.now_ms.load(Ordering::Relaxed)).map_err(failed)?;
        if state.locked.contains(&id) {
            return Err(LockError::Held { path: path.to_owned(), holder: None });
        }
        state.locked.push(id);
        Ok(Box::new(FaultyLock {
            id,
            follows_failure: state.has_recorded_failure,
            state: Arc::clone(&self.state),
        }))
    }

    fn announce_failure(&self, _why: &str) {
        self.state.lock().has_recorded_failure = true;
    }

    fn has_recorded_failure(&self) -> bool {
        self.state.lock().has_recorded_failure
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        let mut state = self.state.lock();
        state.read_call("statvfs", dir)?;
        Ok(state.space)
    }

    fn stats(&self) -> &DiskStats {
        &self.stats
    }
}

struct FaultyLock {
    id: NodeId,
    follows_failure: bool,
    state: Arc<Mutex<State>>,
}

impl fmt::Debug for FaultyLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FaultyLock({})", self.id)
    }
}

impl Drop for FaultyLock {
    fn drop(&mut self) {
        self.state.lock().locked.retain(|id| *id != self.id);
    }
}

impl DiskLock for FaultyLock {
    fn note_recovery(&self) {
        self.state.lock().has_recorded_failure &= !self.follows_failure;
    }
}

struct FaultyFile {
    id: NodeId,
    kind: FileKind,
    path: PathBuf,
    state: Arc<Mutex<State>>,
    stats: Arc<DiskStats>,
    now_ms: Arc<AtomicI64>,
}

impl fmt::Debug for FaultyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FaultyFile({})", self.path.display())
    }
}

impl FaultyFile {
    fn read(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut state = self.state.lock();
        let requested = match state.read_call("read", &self.path)? {
            // At least one byte, because zero means the end of the file.
            Some(_) => (state.random.below(buffer.len() as u64) as usize).max(1).min(buffer.len()),
            None => buffer.len(),
        };
        let filled = state.tree.file(self.id)?.contents.read(&mut buffer[..requested], position);
        self.stats.of(self.kind).bytes_read.fetch_add(filled as u64, Ordering::Relaxed);
        Ok(filled)
    }

    fn whole(&self, position: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        match self.read(&mut bytes, position)? {
            filled if filled == len => Ok(bytes),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

impl ReadFile for FaultyFile {
    fn len(&self) -> io::Result<u64> {
        let mut state = self.state.lock();
        state.read_call("stat", &self.path)?;
        Ok(state.tree.file(self.id)?.contents.len())
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read(buffer, position)
    }
}

impl DiskFile for FaultyFile {
    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let bytes = pieces.iter().map(|piece| &**piece).collect::<Vec<&[u8]>>().concat();
        let now_ms = self.now_ms.load(Ordering::Relaxed);
        self.state.lock().write(self, &bytes, position, now_ms)?;
        self.stats.of(self.kind).bytes_written.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.state.lock().change_names("truncate", &self.path, |tree| {
            tree.file_mut(self.id)?.contents.set_len(len);
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.stats.of(self.kind).syncs.fetch_add(1, Ordering::Relaxed);
        self.state.lock().sync(self)
    }

    fn drop_pages(&self, range: Range<u64>) -> io::Result<()> {
        self.state.lock().tree.file_mut(self.id)?.contents.drop_pages(range);
        Ok(())
    }

    fn map(&self, len: usize) -> io::Result<Mapped> {
        Ok(Mapped::Bytes(self.whole(0, len)?))
    }

    fn region(&self, position: u64, len: usize) -> io::Result<Region> {
        Ok(Region::Bytes(self.whole(position, len)?.into()))
    }
}

#[cfg(test)]
mod tests;
