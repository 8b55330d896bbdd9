//! Creates logs. One that does not fit leaves nothing behind, and takes nothing from the others.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::{TopicPartition, Uuid, random};

use super::LogDirectory;
use crate::copy_space::{Demand, NEW_LOG_BYTES, Reserve};
use crate::disk::Access;
use crate::error::StorageError;
use crate::log::{Log, LogDirContext};
use crate::options::LogOptions;

/// Enough for a deletion, a roll and a clean shutdown.
const HEADROOM_FILES: usize = 8;
static HEADROOM_BYTES: [u8; NEW_LOG_BYTES as usize] = [1; NEW_LOG_BYTES as usize];

/// Holds some inodes and bytes while logs are created, and frees them when it is dropped. Under a quota, the last log that fits
/// would otherwise leave nothing for the node's own files.
#[derive(Debug, Default)]
pub struct Headroom(Vec<Held>);

#[derive(Debug)]
struct Held {
    directory: Arc<LogDirectory>,
    folder: PathBuf,
}

impl Headroom {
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

    fn hold_in(&mut self, directory: &Arc<LogDirectory>) -> io::Result<()> {
        // Another write may have needed the room.
        self.0.retain(|held| held.directory.health.check_copy(&held.folder).is_ok());
        if self.0.iter().any(|held| Arc::ptr_eq(&held.directory, directory)) {
            return Ok(());
        }
        // A start removes a folder of such a name.
        let name = format!("headroom-0.{:032x}-delete", u128::from_be_bytes(random::id().0));
        let held = Held { directory: Arc::clone(directory), folder: directory.path.join(name) };
        let disk = &directory.context.disk;
        directory.health.note_placeholder(&held.folder);
        disk.create_dir(&held.folder)?;
        for number in 0..HEADROOM_FILES {
            let file = disk.open(&held.folder.join(number.to_string()), Access::Replace)?;
            if number == 0 {
                file.write_at(&mut [IoSlice::new(&HEADROOM_BYTES)], 0)?;
            }
        }
        self.0.push(held);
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
