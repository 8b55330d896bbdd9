//! Syncs that do not depend on each other run together, in one *round*. A file system commits them together, so a round takes little
//! longer than one sync. A power failure during a round may leave any subset of it durable.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use klamm_workers::for_each_parallel;

use super::sync_threads::sync_beside;
use super::{Access, Disk, DiskFile, concurrent_syncs_max};

const THREADS_MAX: usize = 64;

/// Files and directories that must all be durable before the next step, and small files that are then replaced atomically.
///
/// | Step | |
/// |---|---|
/// | First round | The files, the directories, and the new content of each replaced file, as `<path>.tmp` |
/// | Renames | Only if every sync has succeeded, so a replaced file may vouch for the whole set |
/// | Second round | The directories of the replaced files |
#[must_use]
pub struct SyncSet<'a> {
    disk: &'a dyn Disk,
    files: Vec<Arc<dyn DiskFile>>,
    dirs: BTreeSet<PathBuf>,
    replaced: Vec<PathBuf>,
    mark: Option<PathBuf>,
}

impl<'a> SyncSet<'a> {
    pub fn on(disk: &'a dyn Disk) -> Self {
        Self { disk, files: Vec::new(), dirs: BTreeSet::new(), replaced: Vec::new(), mark: None }
    }

    pub(crate) fn disk(&self) -> &'a dyn Disk {
        self.disk
    }

    /// No file may be added twice: of two syncs of a file at once, only one learns of an error.
    pub fn with_files(mut self, files: impl IntoIterator<Item = Arc<dyn DiskFile>>) -> Self {
        self.files.extend(files);
        self
    }

    pub fn add_dir(&mut self, dir: &Path) {
        self.dirs.insert(dir.to_owned());
    }

    /// Adds the directory that has the entry of `path`.
    pub fn add_name(&mut self, path: &Path) {
        if let Some(dir) = path.parent() {
            self.add_dir(if dir.as_os_str().is_empty() { Path::new(".") } else { dir });
        }
    }

    /// A power failure leaves the old file or the new one, whatever it leaves of the other replaced files.
    pub fn replace(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.write_temporary(path, bytes)?;
        self.replaced.push(path.to_owned());
        Ok(())
    }

    /// Like [`SyncSet::replace`], for one file that vouches for the replaced files too. It is renamed after the second round, and
    /// its name is not synced.
    pub(crate) fn end_with_mark(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.write_temporary(path, bytes)?;
        self.mark = Some(path.to_owned());
        Ok(())
    }

    fn write_temporary(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = self.disk.open(&temporary_of(path), Access::Replace)?;
        file.write_at(&mut [IoSlice::new(bytes)], 0)?;
        self.files.push(file);
        Ok(())
    }

    /// Blocks on the disk. If one sync fails, the set has failed, and must not be synced again.
    pub fn sync(self) -> io::Result<()> {
        self.sync_while(&|| true).map(drop)
    }

    /// May stop early unless it `is_needed`, and returns whether the set is durable. Once it is not needed, it must stay so.
    pub fn sync_while(self, is_needed: &dyn Fn() -> bool) -> io::Result<bool> {
        self.run_round(is_needed)?;
        if !is_needed() {
            return Ok(false);
        }
        let mut names = Self::on(self.disk);
        for path in &self.replaced {
            self.disk.rename(&temporary_of(path), path)?;
            names.add_name(path);
        }
        names.run_round(&|| true)?;
        if let Some(mark) = &self.mark {
            self.disk.rename(&temporary_of(mark), mark)?;
        }
        Ok(true)
    }

    fn run_round(&self, is_needed: &dyn Fn() -> bool) -> io::Result<()> {
        let count = self.files.len() + self.dirs.len();
        if count == 0 {
            return Ok(());
        }
        if count > 1 && self.disk.overlaps_syncs() {
            self.disk.run_round(&|| self.sync_at_once())
        } else {
            self.disk.run_round(&|| self.sync_in_turn(is_needed))
        }
    }

    fn sync_at_once(&self) -> io::Result<()> {
        if self.dirs.is_empty()
            && let Some((first, others)) = self.files.split_first()
        {
            return sync_beside(others, || first.sync());
        }
        let dirs = Vec::from_iter(&self.dirs);
        sync_beside(&self.files, || try_for_each_overlapped(self.disk, dirs, |dir| self.disk.sync_dir(dir)))
    }

    fn sync_in_turn(&self, is_needed: &dyn Fn() -> bool) -> io::Result<()> {
        for file in self.files.iter().take_while(|_| is_needed()) {
            file.sync()?;
        }
        for dir in self.dirs.iter().take_while(|_| is_needed()) {
            self.disk.sync_dir(dir)?;
        }
        Ok(())
    }
}

fn temporary_of(path: &Path) -> PathBuf {
    path.with_added_extension("tmp")
}

/// Like [`for_each_overlapped`]. After a failure, it begins no further item.
pub fn try_for_each_overlapped<T: Send, E: Send + Sync>(
    disk: &dyn Disk,
    items: Vec<T>,
    work: impl Fn(T) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let failure = OnceLock::new();
    for_each_overlapped(disk, items, |item| {
        if failure.get().is_none()
            && let Err(error) = work(item)
        {
            drop(failure.set(error));
        }
    });
    failure.into_inner().map_or(Ok(()), Err)
}

/// Runs independent work that waits for syncs, such as the flushes of several logs, at once if `disk` gains by that.
pub fn for_each_overlapped<T: Send>(disk: &dyn Disk, items: Vec<T>, work: impl Fn(T) + Sync) {
    let threads =
        if items.len() > 1 && disk.overlaps_syncs() { concurrent_syncs_max(THREADS_MAX) } else { 1 };
    for_each_parallel(items, threads, 1, work);
}
