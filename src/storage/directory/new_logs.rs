//! Creates logs. One that does not fit leaves nothing behind, and takes nothing from the others.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::{TopicPartition, Uuid, random};

use super::LogDirectory;
use crate::copy_space::{Demand, FILES_PER_NEW_LOG, LATER_FILES_PER_LOG, NEW_LOG_BYTES, NoSpace, Reserve};
use crate::disk::{Access, Shortage};
use crate::error::StorageError;
use crate::log::{Log, LogDirContext};
use crate::options::LogOptions;

/// For the files of the node.
const HEADROOM_FILES: usize = 4;
static HEADROOM_BYTES: [u8; NEW_LOG_BYTES as usize] = [1; NEW_LOG_BYTES as usize];

/// Holds some inodes and bytes while logs are created, and frees them when it is dropped. Under a quota, the last log that fits
/// would otherwise leave nothing for the files that the node and the logs create later.
#[derive(Debug)]
pub struct Headroom {
    scope: HeadroomFor,
    held: Vec<Held>,
}

/// Whose later files are provided for. Only an attempt shows a quota, so each of them costs the creation of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeadroomFor {
    NewLogs,
    /// For logs that may have been refused before. Each attempt would otherwise take what the last one has left.
    AllLogs,
}

#[derive(Debug)]
struct Held {
    directory: Arc<LogDirectory>,
    folder: PathBuf,
    files: usize,
    /// How many logs the directory had before.
    earlier_logs: usize,
}

impl Headroom {
    pub fn new(scope: HeadroomFor) -> Self {
        Self { scope, held: Vec::new() }
    }

    /// Like [`LogDirectory::create_log`]. If the log does not fit, the deleted files go first, without their delay.
    pub fn create_log(
        &mut self,
        directory: &Arc<LogDirectory>,
        partition: &TopicPartition,
        topic_id: Uuid,
        options: LogOptions,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        let mut create = || {
            directory.check_space_for_log()?;
            self.hold_in(directory).map_err(StorageError::io("create a log in", &directory.path))?;
            directory.create_log(partition.clone(), Some(topic_id), options, now_ms)
        };
        let context = &directory.context;
        match create() {
            Err(error) if error.no_space().is_some() && context.deletions.remove_all(&*context.disk) => {
                create()
            }
            created => created,
        }
    }

    /// Holds enough for one more log.
    fn hold_in(&mut self, directory: &Arc<LogDirectory>) -> io::Result<()> {
        // Another write may have needed the room.
        self.held.retain(|held| held.directory.health.check_copy(&held.folder).is_ok());
        let known = self.held.iter().position(|held| Arc::ptr_eq(&held.directory, directory));
        let held = match known {
            Some(at) => &mut self.held[at],
            None => self.held.push_mut(Held::create(directory)?),
        };
        let logs = match self.scope {
            HeadroomFor::NewLogs => directory.partition_count().saturating_sub(held.earlier_logs),
            HeadroomFor::AllLogs => directory.partition_count(),
        };
        held.grow_to(HEADROOM_FILES + LATER_FILES_PER_LOG * (logs + 1))
    }
}

impl Held {
    fn create(directory: &Arc<LogDirectory>) -> io::Result<Self> {
        // A start removes a folder of such a name.
        let name = format!("headroom-0.{:032x}-delete", u128::from_be_bytes(random::id().0));
        let held = Self {
            directory: Arc::clone(directory),
            folder: directory.path.join(name),
            files: 0,
            earlier_logs: directory.partition_count(),
        };
        directory.health.note_placeholder(&held.folder);
        directory.context.disk.create_dir(&held.folder)?;
        Ok(held)
    }

    fn grow_to(&mut self, files: usize) -> io::Result<()> {
        // Where the limit shows, even a moment without inodes would reject the records of other logs.
        let needed = (files.saturating_sub(self.files) + FILES_PER_NEW_LOG) as u64;
        if self.directory.context.disk.usable_inodes(&self.folder).is_some_and(|usable| usable < needed) {
            return Err(NoSpace::refused(Shortage::Inodes).into());
        }
        while self.files < files {
            let path = self.folder.join(self.files.to_string());
            let file = self.directory.context.disk.open(&path, Access::Replace)?;
            if self.files == 0 {
                file.write_at(&mut [IoSlice::new(&HEADROOM_BYTES)], 0)?;
            }
            self.files += 1;
        }
        Ok(())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        // The guarded disk has already recorded and logged a failure.
        let _ = self.directory.context.disk.remove_dir(&self.folder);
    }
}

impl LogDirectory {
    pub(super) fn check_space_for_log(&self) -> Result<(), StorageError> {
        let checked = Demand::of(NEW_LOG_BYTES, Reserve::Half).check(&*self.context.disk, &self.path);
        checked.map_err(|lack| StorageError::io("create a log in", &self.path)(lack.into()))
    }

    /// Like [`Log::create`], but a refusal for lack of space removes the folder, and leaves the directory online.
    pub(super) fn create_or_remove(
        &self,
        context: &LogDirContext,
        dir: &Path,
        partition: TopicPartition,
        topic_id: Option<Uuid>,
        options: LogOptions,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        let created = self.health.as_copy(dir, || {
            let mut log = Log::create(context, dir, partition, topic_id, options, now_ms)?;
            log.close_files();
            Ok::<_, StorageError>(log)
        });
        if created.as_ref().is_err_and(|error| error.no_space().is_some()) {
            context.disk.remove_dir(dir).map_err(StorageError::io("remove", dir))?;
        }
        created
    }
}
