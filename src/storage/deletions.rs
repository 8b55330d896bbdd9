//! Delayed deletion. A file is renamed to `.deleted` (a directory to `-delete`) immediately, and removed after
//! `file.delete.delay.ms` so that reads in progress can finish.
//!
//! The queue is in memory; the next startup removes whatever a shutdown leaves behind.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use klamm_types::Offset;
use klamm_workers::DiskMutex;

use super::copy_space::NoSpace;
use super::disk::Disk;
use super::error::StorageError;
use super::guard::is_refusal;
use super::log_files::{DELETED_SUFFIX, LogLocation, Suffix, file_name};

/// When a removal that the file system has refused is tried again.
const RETRY_MS: i64 = 10_000;

#[derive(Debug, Default)]
struct PendingDeletion {
    path: PathBuf,
    is_dir: bool,
    due_ms: i64,
    /// It is being removed under this path.
    is_taken: bool,
    was_refused: bool,
}

/// One queue serves all logs of a log directory.
#[derive(Debug, Default)]
pub struct DeletionQueue {
    pending: DiskMutex<Vec<PendingDeletion>>,
}

impl DeletionQueue {
    /// Queues a file that was already renamed.
    pub fn add_file(&self, path: PathBuf, due_ms: i64) {
        self.pending.lock().push(PendingDeletion { path, is_dir: false, due_ms, ..Default::default() });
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
        self.pending.lock().push(PendingDeletion { path, is_dir: true, due_ms, ..Default::default() });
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

    /// Runs the `check` of a copy's space. If that is short, the deleted files go first, without their delay.
    pub(crate) fn make_room(
        &self,
        disk: &dyn Disk,
        check: impl Fn() -> Result<(), NoSpace>,
    ) -> Result<(), NoSpace> {
        match check() {
            Err(_) if self.remove_all(disk) => check(),
            checked => checked,
        }
    }

    /// Removes the entries without their delay, and returns whether there were any. Readers can still use their open files.
    pub fn remove_all(&self, disk: &dyn Disk) -> bool {
        // The guarded disk has already recorded and logged a failure.
        self.remove_due(disk, i64::MAX).is_ok_and(|count| count > 0)
    }

    /// Removes the entries that are due and returns their number. Blocks on the disk.
    ///
    /// An entry that is still in use is tried again later. One that fails otherwise is left to the next startup.
    pub fn remove_due(&self, disk: &dyn Disk, now_ms: i64) -> Result<usize, StorageError> {
        let mut due = Vec::new();
        for one in self.pending.lock().iter_mut().filter(|one| one.due_ms <= now_ms && !one.is_taken) {
            one.is_taken = true;
            due.push((one.path.clone(), one.is_dir));
        }
        let mut outcomes = HashMap::new();
        for (path, is_dir) in due {
            let removed = if is_dir { disk.remove_dir(&path) } else { disk.remove_file(&path) };
            outcomes.insert(path, removed);
        }
        self.pending.lock().retain_mut(|one| match outcomes.get(&one.path).filter(|_| one.is_taken) {
            Some(Err(error)) if is_refusal(error) => {
                if !std::mem::replace(&mut one.was_refused, true) {
                    tracing::warn!(
                        "{} cannot be removed yet, and is tried again: {error}",
                        one.path.display()
                    );
                }
                (one.is_taken, one.due_ms) = (false, now_ms.saturating_add(RETRY_MS));
                true
            }
            outcome => outcome.is_none(),
        });
        outcomes.into_iter().try_fold(0, |count, (path, removed)| match removed {
            Err(error) if is_refusal(&error) => Ok(count),
            removed => removed.map(|()| count + 1).map_err(StorageError::io("remove", &path)),
        })
    }
}
