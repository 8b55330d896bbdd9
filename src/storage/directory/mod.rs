//! One log directory: its lock, whose it is, its checkpoints, its clean mark, and whether it still works.

mod transfer;

use std::cell::Cell;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_types::{TopicPartition, Uuid};
use parking_lot::Mutex;
use thiserror::Error;

use super::checkpoint::{
    CLEAN_SHUTDOWN_FILE, CheckpointError, LEADER_EPOCH_FILE, LOCK_FILE, META_PROPERTIES_FILE, MetaProperties,
    PARTITION_METADATA_FILE, parse_clean_shutdown, parse_partition_metadata, render_clean_shutdown,
};
use super::disk::{Disk, DiskLock, DiskSpace, LockError, create_folder_durably, read_small, replace_file};
use super::error::StorageError;
use super::guard::{DirectoryHealth, GuardedDisk};
use super::log::{Log, LogHome, folder_name_for_delete, folder_name_for_future, folder_name_for_stray};
use super::offset_checkpoints::{Checkpoint, LogPoint, OffsetCheckpoints};
use super::options::LogOptions;
use super::place::{Suffix, parse_file_name};
use super::reader::{FolderKind, PartitionFolder};
use super::recovery::{OpenHints, Recovered};
use super::reserved_space;

/// The quorum's own log: opened by the controller, not among the partitions.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Why a log directory cannot be used.
#[derive(Debug, Error)]
pub enum DirectoryError {
    /// Another broker runs on it.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// `meta.properties` is none.
    #[error("{}: {source}", path.display())]
    Properties {
        path: PathBuf,
        /// What is wrong with it.
        source: CheckpointError,
    },
    /// It belongs to another cluster, node or directory than it should.
    #[error("{}: {what} is {found}, not {expected}", path.display())]
    Foreign {
        path: PathBuf,
        /// `cluster.id`, `node.id` or `directory.id`.
        what: &'static str,
        /// In its `meta.properties`.
        found: String,
        /// What it should be.
        expected: String,
    },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// See the module. Its lock is held until it is dropped.
pub struct LogDirectory {
    path: PathBuf,
    home: LogHome,
    health: Arc<DirectoryHealth>,
    meta: Mutex<Option<MetaProperties>>,
    clean_broker_epoch: Option<i64>,
    /// Logs that were found and are neither opened nor put away: while there is one, the directory is not
    /// marked clean.
    unopened: AtomicUsize,
    partitions: AtomicUsize,
    /// Held for as long as this is there.
    lock: Box<dyn DiskLock>,
}

impl fmt::Debug for LogDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogDirectory({})", self.path.display())
    }
}

impl LogDirectory {
    /// Locks the directory, making it where it is missing, and reads what it says of itself. Nothing but the
    /// lock's own file is touched.
    pub fn open(disk: &Arc<dyn Disk>, path: &Path) -> Result<Arc<Self>, DirectoryError> {
        // Nothing of it is known yet that could fail: a name that is no directory is a mistake, not a broken disk.
        create_folder_durably(&**disk, path).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
                StorageError::Refused(format!("{} is not a directory", path.display()))
            }
            _ => StorageError::io("create", path)(error),
        })?;
        let guarded = GuardedDisk::new(Arc::clone(disk), path);
        let health = Arc::clone(guarded.health());
        let disk: Arc<dyn Disk> = guarded;
        let lock = disk.lock(&path.join(LOCK_FILE))?;
        let meta = read_meta(&*disk, path)?;
        let mark = path.join(CLEAN_SHUTDOWN_FILE);
        let clean = read_small(&*disk, &mark).map_err(StorageError::io("read", &mark))?;
        let checkpoints = Arc::new(OffsetCheckpoints::read(&*disk, path)?);
        if clean.is_some()
            && checkpoints.has(Checkpoint::RecoveryPoint)
            && !checkpoints.has(Checkpoint::LogStartOffset)
        {
            tracing::warn!(
                "{} is missing or damaged: records that were trimmed may be readable again",
                path.join(Checkpoint::LogStartOffset.file_name()).display()
            );
        }
        Ok(Arc::new(Self {
            path: path.to_owned(),
            home: LogHome { checkpoints, ..LogHome::new(disk) },
            health,
            meta: Mutex::new(meta),
            clean_broker_epoch: clean.map(|bytes| parse_clean_shutdown(&bytes)),
            unopened: AtomicUsize::new(0),
            partitions: AtomicUsize::new(0),
            lock,
        }))
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Its disk, guarded, and its deletions.
    #[must_use]
    pub fn home(&self) -> &LogHome {
        &self.home
    }

    /// Whether it still works.
    #[must_use]
    pub fn health(&self) -> &DirectoryHealth {
        &self.health
    }

    /// Its `meta.properties`; `None` while it is new.
    #[must_use]
    pub fn meta(&self) -> Option<MetaProperties> {
        self.meta.lock().clone()
    }

    /// Its id, once it has one.
    #[must_use]
    pub fn id(&self) -> Option<Uuid> {
        self.meta.lock().as_ref().and_then(|meta| meta.directory_id)
    }

    /// Takes the clean mark away: from here on only a clean stop makes the directory clean. Called before
    /// anything else is written to it; a power cut does not bring the mark back. Sees to it that there is room for
    /// what comes, if there is any.
    pub fn remove_clean_shutdown_file(&self) -> Result<(), StorageError> {
        if !reserved_space::preallocate(&*self.lock, self.space()?) {
            self.remove_deleted()?;
        }
        self.lock.claim();
        if self.clean_broker_epoch.is_none() {
            return Ok(());
        }
        let mark = self.path.join(CLEAN_SHUTDOWN_FILE);
        self.home.disk.remove_file(&mark).map_err(StorageError::io("remove", &mark))?;
        self.home.disk.sync_dir(&self.path).map_err(StorageError::io("sync", &self.path))
    }

    /// Removes the folders that wait for it since the last run: the room they take is needed now.
    fn remove_deleted(&self) -> Result<(), StorageError> {
        let list = StorageError::io("list", &self.path);
        for entry in self.home.disk.list(&self.path).map_err(list)? {
            let folder = self.path.join(&entry.name);
            let found = PartitionFolder::parse(&folder).filter(|_| entry.is_folder);
            if found.is_some_and(|found| found.kind == FolderKind::Deleted) {
                self.home.disk.remove_folder(&folder).map_err(StorageError::io("remove", &folder))?;
            }
        }
        Ok(())
    }

    /// Writes `meta.properties`.
    pub fn write_meta(&self, meta: MetaProperties) -> Result<(), StorageError> {
        let path = self.path.join(META_PROPERTIES_FILE);
        let written = replace_file(&*self.home.disk, &path, &meta.render());
        written.map_err(StorageError::io("replace", &path))?;
        *self.meta.lock() = Some(meta);
        Ok(())
    }

    /// The broker epoch of the run that left the directory clean; `None` after any other stop.
    #[must_use]
    pub fn clean_broker_epoch(&self) -> Option<i64> {
        self.clean_broker_epoch
    }

    /// How much room there is.
    pub fn space(&self) -> Result<DiskSpace, StorageError> {
        self.home.disk.space(&self.path).map_err(StorageError::io("statvfs", &self.path))
    }

    /// How many partitions it holds.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.partitions.load(Ordering::Relaxed)
    }

    /// What the checkpoints say of a partition.
    #[must_use]
    pub fn hints(&self, partition: &TopicPartition) -> OpenHints {
        let checkpointed = |kind| self.home.checkpoints.offset(kind, partition);
        OpenHints {
            clean: self.clean_broker_epoch.is_some(),
            recovery_point: checkpointed(Checkpoint::RecoveryPoint).unwrap_or_default(),
            log_start_offset: checkpointed(Checkpoint::LogStartOffset),
            high_watermark: checkpointed(Checkpoint::HighWatermark),
            cleaner_point: checkpointed(Checkpoint::Cleaner),
            topic_id: None,
        }
    }

    /// The logs in it, not yet opened, those on their way in among them. Folders on their way out are queued
    /// for removal; the metadata log and strays are left alone.
    pub fn plan(self: &Arc<Self>, now_ms: i64) -> Result<Vec<PlannedLog>, StorageError> {
        let entries = self.home.disk.list(&self.path).map_err(StorageError::io("list", &self.path))?;
        let mut planned = Vec::with_capacity(entries.len());
        for entry in entries.into_iter().filter(|entry| entry.is_folder) {
            let folder = self.path.join(&entry.name);
            match PartitionFolder::parse(&folder) {
                Some(found) if found.partition.topic.as_str() == METADATA_TOPIC => {}
                Some(PartitionFolder { partition, kind, .. })
                    if matches!(kind, FolderKind::Current | FolderKind::Future) =>
                {
                    let is_future = kind == FolderKind::Future;
                    let (directory, topic_id) = (Arc::clone(self), Cell::default());
                    planned.push(PlannedLog {
                        directory,
                        folder,
                        partition,
                        is_future,
                        was_moved: false,
                        topic_id,
                    });
                }
                Some(PartitionFolder { kind: FolderKind::Deleted, .. }) => {
                    self.home.deletions.add_folder(folder, now_ms);
                }
                Some(PartitionFolder { kind: FolderKind::Stray, .. }) => tracing::warn!(
                    directory = %folder.display(),
                    "stray partition directory is not served; 'klamm dump-segment' reads its records"
                ),
                _ => {
                    tracing::warn!(directory = %folder.display(), "ignoring a directory that is not named <topic>-<partition>");
                }
            }
        }
        self.unopened.store(planned.len(), Ordering::Relaxed);
        self.partitions.store(planned.len(), Ordering::Relaxed);
        Ok(planned)
    }

    /// Makes a new log in this directory.
    pub fn create_log(
        &self,
        partition: TopicPartition,
        topic_id: Option<Uuid>,
        options: LogOptions,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        let folder = self.path.join(partition.to_string());
        let log = Log::create(&self.home, &folder, partition, topic_id, options, now_ms)?;
        self.partitions.fetch_add(1, Ordering::Relaxed);
        Ok(log)
    }

    /// Makes a new log of a partition whose log is in another directory, in a folder named `…-future`.
    ///
    /// # Errors
    /// `Refused` where the name would be too long; else as [`Log::create`].
    pub fn create_future_log(
        &self,
        partition: TopicPartition,
        topic_id: Uuid,
        options: LogOptions,
        unique: Uuid,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        let name = folder_name_for_future(&partition, unique).ok_or_else(|| {
            StorageError::Refused(format!(
                "{partition}: the topic's name is too long for the name of a future log directory"
            ))
        })?;
        let log = Log::create(&self.home, &self.path.join(name), partition, Some(topic_id), options, now_ms)?;
        self.partitions.fetch_add(1, Ordering::Relaxed);
        Ok(log)
    }

    /// Takes a log out of the way; its folder is removed after `file.delete.delay.ms`.
    pub fn delete_log(&self, log: &mut Log, unique: Uuid, now_ms: i64) -> Result<(), StorageError> {
        let folder = log.rename_for_delete(unique)?;
        let delay_ms = log.options().file_delete_delay_ms;
        self.home.deletions.add_folder(folder, now_ms.saturating_add(delay_ms));
        self.partitions.fetch_sub(1, Ordering::Relaxed);
        Ok(())
    }

    /// Replaces one checkpoint with what `points` say; those of other directories are passed over.
    pub fn write_checkpoint(&self, kind: Checkpoint, points: &[LogPoint]) -> Result<(), StorageError> {
        self.home.checkpoints.write(&*self.home.disk, kind, points)
    }

    /// Takes back what the checkpoints say of logs that are about to be made: each of them would do it for itself.
    pub fn forget(&self, partitions: &[TopicPartition]) -> Result<(), StorageError> {
        self.home.checkpoints.forget(&*self.home.disk, partitions)
    }

    /// Makes what was renamed in the directory survive a power cut.
    pub fn sync_names(&self) -> Result<(), StorageError> {
        self.home.disk.sync_dir(&self.path).map_err(StorageError::io("sync", &self.path))
    }

    /// Marks the directory clean, once its logs are closed and its checkpoints written. `false` where it may
    /// not be: a log that was found was never opened (KAFKA-15375), or a write has failed.
    pub fn mark_clean(&self, broker_epoch: i64) -> Result<bool, StorageError> {
        if self.health.failure().is_some() || self.unopened.load(Ordering::Relaxed) > 0 {
            return Ok(false);
        }
        let path = self.path.join(CLEAN_SHUTDOWN_FILE);
        let bytes = render_clean_shutdown(broker_epoch);
        replace_file(&*self.home.disk, &path, &bytes).map_err(StorageError::io("replace", &path))?;
        Ok(true)
    }
}

/// A log that was found and is not open yet. Independent of all others: they may be opened on several threads.
#[derive(Debug)]
pub struct PlannedLog {
    directory: Arc<LogDirectory>,
    folder: PathBuf,
    partition: TopicPartition,
    is_future: bool,
    /// It comes from another directory, so the clean mark of this one says nothing about it.
    was_moved: bool,
    /// Once it was read.
    topic_id: Cell<Option<Uuid>>,
}

impl PlannedLog {
    /// Whose log.
    #[must_use]
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// In which directory.
    #[must_use]
    pub fn directory(&self) -> &Arc<LogDirectory> {
        &self.directory
    }

    /// Its folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Whether it is on its way into the directory.
    #[must_use]
    pub fn is_future(&self) -> bool {
        self.is_future
    }

    /// The topic id that its `partition.metadata` gives, to tell a stray from a topic of the same name.
    pub fn topic_id(&self) -> Result<Option<Uuid>, StorageError> {
        let path = self.folder.join(PARTITION_METADATA_FILE);
        let bytes = read_small(&*self.directory.home.disk, &path).map_err(StorageError::io("read", &path))?;
        self.topic_id.set(bytes.and_then(|bytes| parse_partition_metadata(&bytes).ok()));
        Ok(self.topic_id.get())
    }

    /// Whether no batch was ever written to it: each `.log` is empty.
    pub fn is_untouched(&self) -> Result<bool, StorageError> {
        let disk = &*self.directory.home.disk;
        for entry in disk.list(&self.folder).map_err(StorageError::io("list", &self.folder))? {
            if let Some((_, Suffix::Log)) = parse_file_name(&entry.name) {
                let path = self.folder.join(&entry.name);
                let stat = disk.stat(&path).map_err(StorageError::io("stat", &path))?;
                if stat.is_some_and(|stat| stat.len > 0) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Opens it.
    pub fn open(self, options: LogOptions, now_ms: i64) -> Result<(Log, Recovered), StorageError> {
        let hints = self.directory.hints(&self.partition);
        let hints =
            OpenHints { topic_id: self.topic_id.get(), clean: hints.clean && !self.was_moved, ..hints };
        let opened = Log::open(&self.directory.home, &self.folder, self.partition, options, hints, now_ms)?;
        self.directory.unopened.fetch_sub(1, Ordering::Relaxed);
        let (mut log, recovered) = opened;
        log.set_cleaner_point(hints.cleaner_point);
        Ok((log, recovered))
    }

    /// Whether its folder only has the name of a partition, as `photos-2024` has: no file of a log is in it.
    #[must_use]
    pub fn is_foreign(&self) -> bool {
        let is_of_a_log = |name: &str| {
            parse_file_name(name).is_some() || [PARTITION_METADATA_FILE, LEADER_EPOCH_FILE].contains(&name)
        };
        let entries = self.directory.home.disk.list(&self.folder);
        entries.is_ok_and(|entries| !entries.iter().any(|entry| is_of_a_log(&entry.name)))
    }

    /// Leaves its folder as it is.
    pub fn ignore(self) {
        self.directory.unopened.fetch_sub(1, Ordering::Relaxed);
        self.directory.partitions.fetch_sub(1, Ordering::Relaxed);
    }

    /// Renames its folder to `…-delete` and has it removed: another log is the partition's.
    pub fn rename_for_delete(self, unique: Uuid, now_ms: i64) -> Result<(), StorageError> {
        let target = self.rename_to(&folder_name_for_delete(&self.partition, unique))?;
        self.directory.home.deletions.add_folder(target, now_ms);
        Ok(())
    }

    /// Renames its folder to `…-stray`: no topic of this id has that partition here.
    pub fn put_away_as_stray(self, unique: Uuid) -> Result<PathBuf, StorageError> {
        self.rename_to(&folder_name_for_stray(&self.partition, unique))
    }

    fn rename_to(&self, name: &str) -> Result<PathBuf, StorageError> {
        let target = self.directory.path.join(name);
        let renamed = self.directory.home.disk.rename(&self.folder, &target);
        renamed.map_err(StorageError::io("rename", &self.folder))?;
        // It must not be back when another log of the partition is there.
        self.directory.sync_names()?;
        self.directory.unopened.fetch_sub(1, Ordering::Relaxed);
        self.directory.partitions.fetch_sub(1, Ordering::Relaxed);
        Ok(target)
    }
}

fn read_meta(disk: &dyn Disk, directory: &Path) -> Result<Option<MetaProperties>, DirectoryError> {
    let path = directory.join(META_PROPERTIES_FILE);
    match read_small(disk, &path).map_err(StorageError::io("read", &path))? {
        None => Ok(None),
        Some(bytes) => match MetaProperties::parse(&bytes) {
            Ok(meta) => Ok(Some(meta)),
            Err(source) => Err(DirectoryError::Properties { path, source }),
        },
    }
}
