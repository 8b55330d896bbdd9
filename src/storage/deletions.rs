//! Delayed deletion. A file is renamed to `.deleted` (a directory to `-delete`) immediately, and removed after
//! `file.delete.delay.ms` so that reads in progress can finish.
//!
//! The queue is in memory; the next startup removes whatever a shutdown leaves behind.

use std::path::{Path, PathBuf};

use klamm_types::Offset;
use parking_lot::Mutex;

use super::disk::Disk;
use super::error::StorageError;
use super::log_files::{DELETED_SUFFIX, LogLocation, Suffix, file_name};

#[derive(Debug)]
struct PendingDeletion {
    path: PathBuf,
    is_dir: bool,
    due_ms: i64,
    /// It is being removed under this path.
    is_taken: bool,
}

/// One queue serves all logs of a log directory.
#[derive(Debug, Default)]
pub struct DeletionQueue {
    pending: Mutex<Vec<PendingDeletion>>,
}

impl DeletionQueue {
    /// Queues a file that was already renamed.
    pub fn add_file(&self, path: PathBuf, due_ms: i64) {
        self.pending.lock().push(PendingDeletion { path, is_dir: false, due_ms, is_taken: false });
    }

    /// Renames and queues all files of a segment, including its producer snapshot.
    pub(super) fn add_segment(
        &self,
        location: &LogLocation,
        base: Offset,
        due_ms: i64,
    ) -> Result<(), StorageError> {
        self.add_files(location, base, &Suffix::ALL, due_ms)
    }

    /// Like [`Self::add_segment`], for the files with these suffixes.
    pub(super) fn add_files(
        &self,
        location: &LogLocation,
        base: Offset,
        suffixes: &[Suffix],
        due_ms: i64,
    ) -> Result<(), StorageError> {
        for &suffix in suffixes {
            let path = location.file(base, suffix);
            if location.disk.stat(&path).map_err(StorageError::io("stat", &path))?.is_none() {
                continue;
            }
            let deleted = location.named(&format!("{}{DELETED_SUFFIX}", file_name(base, suffix)));
            location.disk.rename(&path, &deleted).map_err(StorageError::io("rename", &path))?;
            self.add_file(deleted, due_ms);
        }
        Ok(())
    }

    pub(super) fn add_dir(&self, path: PathBuf, due_ms: i64) {
        self.pending.lock().push(PendingDeletion { path, is_dir: true, due_ms, is_taken: false });
    }

    /// Renames a log's directory. The files that are queued in it stay queued, even if their removal has begun.
    pub(super) fn rename_dir(&self, disk: &dyn Disk, from: &Path, to: &Path) -> Result<(), StorageError> {
        let mut pending = self.pending.lock();
        disk.rename(from, to).map_err(StorageError::io("rename", from))?;
        for file in pending.iter_mut().filter(|one| !one.is_dir && one.path.parent() == Some(from)) {
            file.path = to.join(file.path.file_name().unwrap_or_default());
            file.is_taken = false;
        }
        Ok(())
    }

    pub fn len(&self) -> usize {
        self.pending.lock().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn next_due_ms(&self) -> Option<i64> {
        self.pending.lock().iter().map(|pending| pending.due_ms).min()
    }

    /// Removes the entries that are due and returns their number. Blocks on the disk.
    ///
    /// Stops at the first error, and leaves the other due entries to the next startup.
    pub fn remove_due(&self, disk: &dyn Disk, now_ms: i64) -> Result<usize, StorageError> {
        let mut due = Vec::new();
        for one in self.pending.lock().iter_mut().filter(|one| one.due_ms <= now_ms) {
            one.is_taken = true;
            due.push((one.path.clone(), one.is_dir));
        }
        let removed = due.iter().try_for_each(|(path, is_dir)| {
            let removed = if *is_dir { disk.remove_dir(path) } else { disk.remove_file(path) };
            removed.map_err(StorageError::io("remove", path))
        });
        self.pending.lock().retain(|one| !one.is_taken);
        removed.map(|()| due.len())
    }
}
