//! One log directory: its lock, identity, checkpoints, clean shutdown file and health.

mod deferred;
mod new_logs;
mod transfer;

use std::cell::Cell;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

pub use deferred::DeferredLog;
use klamm_types::{METADATA_TOPIC, TopicPartition, Uuid};
pub use new_logs::{Headroom, HeadroomFor};
use parking_lot::Mutex;
use thiserror::Error;

use super::backup::Marker;
use super::checkpoint::{
    CLEAN_SHUTDOWN_FILE, CheckpointError, LEADER_EPOCH_FILE, LOCK_FILE, META_PROPERTIES_FILE, MetaProperties,
    PARTITION_METADATA_FILE, parse_clean_shutdown, parse_partition_metadata, render_clean_shutdown,
};
use super::deletions::DeletionQueue;
use super::disk::{
    Disk, DiskLock, DiskSpace, LockError, SyncSet, create_log_dir_durably, read_small, replace_file,
};
use super::error::StorageError;
use super::guard::{DirectoryHealth, GuardedDisk};
use super::journal::{Journal, write_back};
use super::last_command::{LAST_COMMAND_FILE, LastCommand};
use super::log::{Log, LogDirContext, dir_name_for_delete, dir_name_for_future, dir_name_for_stray};
use super::log_files::{Suffix, parse_file_name};
use super::offset_checkpoints::{Checkpoint, LogCheckpoint, OffsetCheckpoints};
use super::options::LogOptions;
use super::partition_dir::{DirKind, PartitionDir};
use super::recovery::{OpenHints, Recovered};
use super::unfinished_round::UnfinishedRound;

/// Why a log directory cannot be used.
#[derive(Debug, Error)]
pub enum DirectoryError {
    /// Another broker is using it.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// `meta.properties` is malformed.
    #[error("{}: {source}", path.display())]
    Properties { path: PathBuf, source: CheckpointError },
    /// Its cluster, node or directory id is not the expected one.
    #[error("{}: {what} is {found}, not {expected}", path.display())]
    Foreign {
        path: PathBuf,
        /// `cluster.id`, `node.id` or `directory.id`.
        what: &'static str,
        found: String,
        expected: String,
    },
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Holds the directory's lock until it is dropped.
pub struct LogDirectory {
    path: PathBuf,
    context: LogDirContext,
    health: Arc<DirectoryHealth>,
    journal: Arc<Journal>,
    meta: Mutex<Option<MetaProperties>>,
    clean_broker_epoch: Option<i64>,
    last_command: Option<LastCommand>,
    is_backup: bool,
    /// Logs that were found but not yet opened, deferred or renamed. The directory is not marked clean while any remain.
    unopened: AtomicUsize,
    partitions: AtomicUsize,
    lock: Arc<dyn DiskLock>,
}

impl fmt::Debug for LogDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogDirectory({})", self.path.display())
    }
}

impl LogDirectory {
    /// Creates the directory if needed, locks it, and reads `meta.properties` and the checkpoints. Writes nothing but
    /// the lock file.
    pub fn open(disk: &Arc<dyn Disk>, path: &Path) -> Result<Arc<Self>, DirectoryError> {
        // A path that is not a directory is a configuration error, not a disk failure.
        create_log_dir_durably(&**disk, path).map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
                StorageError::Rejected(format!("{} is not a directory", path.display()))
            }
            _ => StorageError::io("create", path)(error),
        })?;
        let guarded = GuardedDisk::new(Arc::clone(disk), path);
        let health = Arc::clone(guarded.health());
        let disk: Arc<dyn Disk> = guarded;
        let lock = disk.lock(&path.join(LOCK_FILE))?.into();
        let meta = read_meta(&*disk, path)?;
        let mark = path.join(CLEAN_SHUTDOWN_FILE);
        let clean = read_small(&*disk, &mark).map_err(StorageError::io("read", &mark))?;
        let last_command = LastCommand::read(&*disk, path).map_err(StorageError::io("read", path))?;
        let is_backup = Marker::read(&*disk, path)?.is_some();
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
        let journal = Journal::new(Arc::clone(&disk), path);
        health.listen(Arc::<Journal>::downgrade(&journal));
        Ok(Arc::new(Self {
            path: path.to_owned(),
            context: LogDirContext {
                checkpoints,
                journal: Some(Arc::clone(&journal)),
                ..LogDirContext::new(disk)
            },
            health,
            journal,
            meta: Mutex::new(meta),
            clean_broker_epoch: clean.map(|bytes| parse_clean_shutdown(&bytes)),
            last_command,
            is_backup,
            unopened: AtomicUsize::new(0),
            partitions: AtomicUsize::new(0),
            lock,
        }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn context(&self) -> &LogDirContext {
        &self.context
    }

    pub fn health(&self) -> &Arc<DirectoryHealth> {
        &self.health
    }

    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// `None` until the directory is formatted.
    pub fn meta(&self) -> Option<MetaProperties> {
        self.meta.lock().clone()
    }

    pub fn id(&self) -> Option<Uuid> {
        self.meta.lock().as_ref().and_then(|meta| meta.directory_id)
    }

    /// Writes back the journal of a crash, and durably removes the clean shutdown file; call it before any other write. Also
    /// preallocates reserved space and, on a full disk or after a crash, frees what it can.
    pub fn remove_clean_shutdown_file(&self) -> Result<(), StorageError> {
        // What a killed cleaner has left may fill a quota, which nothing shows.
        if self.clean_broker_epoch.is_none() {
            self.discard_unfinished_rounds()?;
        }
        if !self.preallocate()? {
            self.remove_leftovers()?;
            self.preallocate()?;
        }
        self.lock.claim();
        let disk = &self.context.disk;
        for damage in write_back(disk, &self.path)? {
            tracing::error!("{damage}");
        }
        let [last_command, mark] = [LAST_COMMAND_FILE, CLEAN_SHUTDOWN_FILE].map(|name| self.path.join(name));
        let has_last_command = disk.stat(&last_command).map_err(StorageError::io("stat", &last_command))?;
        if self.clean_broker_epoch.is_none() && has_last_command.is_none() {
            return Ok(());
        }
        for path in [last_command, mark] {
            disk.remove_file(&path).map_err(StorageError::io("remove", &path))?;
        }
        self.sync_entries()
    }

    /// Preallocates reserved space, and returns whether the disk has room for that and for a start.
    fn preallocate(&self) -> Result<bool, StorageError> {
        Ok(self.health.budget.preallocate(&self.lock, self.space()?))
    }

    /// Whether the disk is full, or a quota is used up. Preallocates reserved space to find that out.
    pub(crate) fn lacks_space(&self) -> Result<bool, StorageError> {
        self.preallocate()?;
        Ok(self.space()?.is_full())
    }

    /// The folders that are named like a partition.
    pub(crate) fn folders(&self) -> Result<Vec<(PathBuf, PartitionDir)>, StorageError> {
        let entries = self.context.disk.list(&self.path).map_err(StorageError::io("list", &self.path))?;
        let dirs = entries.iter().filter(|entry| entry.is_dir).map(|entry| self.path.join(&entry.name));
        Ok(dirs.filter_map(|dir| PartitionDir::parse(&dir).map(|found| (dir, found))).collect())
    }

    /// Removes the `-delete` folders and the cleaner's unfinished files now, because a start writes before it gets to them.
    fn remove_leftovers(&self) -> Result<(), StorageError> {
        self.discard_unfinished_rounds()?;
        let deleted = DeletionQueue::default();
        for (dir, _) in self.folders()?.into_iter().filter(|(_, found)| found.kind == DirKind::Deleted) {
            deleted.add_dir(dir, 0);
        }
        deleted.remove_due(&*self.context.disk, 0).map(drop)
    }

    fn discard_unfinished_rounds(&self) -> Result<(), StorageError> {
        for (dir, _) in self.folders()?.into_iter().filter(|(_, found)| found.kind == DirKind::Current) {
            UnfinishedRound::discard_in(&*self.context.disk, &dir)
                .map_err(StorageError::io("remove the cleaner's files in", &dir))?;
        }
        Ok(())
    }

    pub fn write_meta(&self, meta: MetaProperties) -> Result<(), StorageError> {
        let path = self.path.join(META_PROPERTIES_FILE);
        let written = replace_file(&*self.context.disk, &path, &meta.render());
        written.map_err(StorageError::io("replace", &path))?;
        *self.meta.lock() = Some(meta);
        Ok(())
    }

    /// The broker epoch in the clean shutdown file; `None` after an unclean shutdown.
    pub fn clean_broker_epoch(&self) -> Option<i64> {
        self.clean_broker_epoch
    }

    pub fn last_command(&self) -> Option<&LastCommand> {
        self.last_command.as_ref()
    }

    /// Whether it had the marker of a backup when it was opened.
    pub fn is_backup(&self) -> bool {
        self.is_backup
    }

    pub fn space(&self) -> Result<DiskSpace, StorageError> {
        self.context.disk.space(&self.path).map_err(StorageError::io("statvfs", &self.path))
    }

    /// Whether its file system takes names that differ only in case for the same.
    pub fn ignores_case(&self) -> bool {
        matches!(self.context.disk.stat(&self.path.join(LOCK_FILE.to_uppercase())), Ok(Some(_)))
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.load(Ordering::Relaxed)
    }

    /// The checkpointed offsets of a partition.
    pub fn hints(&self, partition: &TopicPartition) -> OpenHints {
        let checkpointed = |kind| self.context.checkpoints.offset(kind, partition);
        OpenHints {
            clean: self.clean_broker_epoch.is_some(),
            recovery_point: checkpointed(Checkpoint::RecoveryPoint).unwrap_or_default(),
            log_start_offset: checkpointed(Checkpoint::LogStartOffset),
            high_watermark: checkpointed(Checkpoint::HighWatermark),
            cleaner_point: checkpointed(Checkpoint::Cleaner),
            topic_id: None,
            trusts_recovery_snapshot: false,
        }
    }

    /// Whether it is certain that the last run had no log of the partition here. A clean shutdown lists every log.
    pub fn had_no_log(&self, partition: &TopicPartition) -> bool {
        let checkpoints = &self.context.checkpoints;
        self.clean_broker_epoch.is_some()
            && checkpoints.has(Checkpoint::RecoveryPoint)
            && checkpoints.offset(Checkpoint::RecoveryPoint, partition).is_none()
    }

    /// Lists the logs to open, including future logs. Queues `-delete` directories for removal, and skips the metadata
    /// log and stray partitions.
    pub fn plan(self: &Arc<Self>, now_ms: i64) -> Result<Vec<PlannedLog>, StorageError> {
        let entries = self.context.disk.list(&self.path).map_err(StorageError::io("list", &self.path))?;
        let mut planned = Vec::with_capacity(entries.len());
        for entry in entries.into_iter().filter(|entry| entry.is_dir) {
            let dir = self.path.join(&entry.name);
            match PartitionDir::parse(&dir) {
                Some(found) if found.partition.topic.as_str() == METADATA_TOPIC => {}
                Some(PartitionDir { partition, kind, .. })
                    if matches!(kind, DirKind::Current | DirKind::Future) =>
                {
                    let is_future = kind == DirKind::Future;
                    let directory = Arc::clone(self);
                    let topic_id = Cell::default();
                    planned.push(PlannedLog {
                        directory,
                        dir,
                        partition,
                        is_future,
                        was_moved: false,
                        topic_id,
                    });
                }
                Some(PartitionDir { kind: DirKind::Deleted, .. }) => {
                    self.context.deletions.add_dir(dir, now_ms);
                }
                Some(PartitionDir { kind: DirKind::Stray, .. }) => tracing::warn!(
                    directory = %dir.display(),
                    "stray partition directory is not served; 'klamm dump-segment' reads its records"
                ),
                _ => {
                    tracing::warn!(directory = %dir.display(), "ignoring a directory that is not named <topic>-<partition>");
                }
            }
        }
        self.unopened.store(planned.len(), Ordering::Relaxed);
        self.partitions.store(planned.len(), Ordering::Relaxed);
        Ok(planned)
    }

    /// If the log does not fit, the error has a [`crate::NoSpace`], and nothing has changed.
    pub fn create_log(
        &self,
        partition: TopicPartition,
        topic_id: Option<Uuid>,
        options: LogOptions,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        let dir = self.path.join(partition.to_string());
        self.check_space_for_log()?;
        let log = self.create_or_remove(&self.context, &dir, partition, topic_id, options, now_ms)?;
        self.partitions.fetch_add(1, Ordering::Relaxed);
        Ok(log)
    }

    /// Creates the future log (`…-future`) of a partition whose current log is in another directory. Fails with
    /// `Rejected` if the name would be too long.
    pub fn create_future_log(
        &self,
        partition: TopicPartition,
        topic_id: Uuid,
        options: LogOptions,
        unique: Uuid,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        let name = dir_name_for_future(&partition, unique).ok_or_else(|| {
            StorageError::Rejected(format!(
                "{partition}: the topic's name is too long for the name of a future log directory"
            ))
        })?;
        let log = self.create_or_remove(
            &self.context,
            &self.path.join(name),
            partition,
            Some(topic_id),
            options,
            now_ms,
        )?;
        self.partitions.fetch_add(1, Ordering::Relaxed);
        Ok(log)
    }

    /// Creates a log that is to replace one in this directory. Its name ends with `-delete` until then, so the next start
    /// removes it.
    pub fn create_replacement(&self, of: &Log, unique: Uuid, now_ms: i64) -> Result<Log, StorageError> {
        let dir = self.path.join(dir_name_for_delete(of.partition(), unique));
        // The entries in the checkpoints are those of the other log.
        let context = LogDirContext { checkpoints: Arc::default(), ..self.context.clone() };
        let log = self.create_or_remove(
            &context,
            &dir,
            of.partition().clone(),
            of.topic_id(),
            *of.options(),
            now_ms,
        )?;
        self.partitions.fetch_add(1, Ordering::Relaxed);
        Ok(log)
    }

    /// Renames the log's directory, and removes it after `file.delete.delay.ms`.
    pub fn delete_log(&self, log: &mut Log, unique: Uuid, now_ms: i64) -> Result<(), StorageError> {
        let dir = log.rename_for_delete(unique)?;
        let delay_ms = log.options().file_delete_delay_ms;
        self.context.deletions.add_dir(dir, now_ms.saturating_add(delay_ms));
        self.partitions.fetch_sub(1, Ordering::Relaxed);
        Ok(())
    }

    /// Renames the log's directory to `…-stray`, and returns the new path.
    pub(crate) fn rename_as_stray(&self, log: &mut Log, unique: Uuid) -> Result<PathBuf, StorageError> {
        let dir = log.rename_as_stray(unique)?;
        self.partitions.fetch_sub(1, Ordering::Relaxed);
        Ok(dir)
    }

    /// Replaces one checkpoint file. Entries of other log directories are ignored.
    pub fn write_checkpoint(&self, kind: Checkpoint, points: &[LogCheckpoint]) -> Result<(), StorageError> {
        self.write_checkpoints_of(&[kind], points)
    }

    pub fn write_checkpoints(&self, points: &[LogCheckpoint]) -> Result<(), StorageError> {
        self.write_checkpoints_of(&Checkpoint::ALL, points)
    }

    pub fn write_checkpoints_of(
        &self,
        kinds: &[Checkpoint],
        points: &[LogCheckpoint],
    ) -> Result<(), StorageError> {
        self.context.checkpoints.write(SyncSet::on(&*self.context.disk), kinds, points)
    }

    /// Removes the checkpoint entries of logs that are about to be created, or are set aside, with one write instead of one
    /// per log.
    pub fn forget(&self, partitions: &[TopicPartition]) -> Result<(), StorageError> {
        self.context.checkpoints.forget(&*self.context.disk, partitions)
    }

    /// Makes renames in the directory durable.
    pub fn sync_entries(&self) -> Result<(), StorageError> {
        self.context.disk.sync_dir(&self.path).map_err(StorageError::io("sync", &self.path))
    }

    /// Notes that an earlier failure concerns no later recovery, provided that all logs are open.
    pub fn note_recovery(&self) {
        if self.health.failure().is_none() && self.unopened.load(Ordering::Relaxed) == 0 {
            self.lock.note_recovery();
        }
    }

    /// Removes the journal and writes the clean shutdown file, after the logs are closed and the checkpoints written. Returns `false` without
    /// writing it if a log was never opened (KAFKA-15375) or a write has failed.
    pub fn mark_clean(&self, broker_epoch: i64, command: Option<&LastCommand>) -> Result<bool, StorageError> {
        self.mark_clean_after(&[], &[], broker_epoch, command)
    }

    /// Like [`Self::mark_clean`], but first writes these checkpoints, also if the directory is not clean.
    pub(crate) fn mark_clean_after(
        &self,
        kinds: &[Checkpoint],
        points: &[LogCheckpoint],
        broker_epoch: i64,
        command: Option<&LastCommand>,
    ) -> Result<bool, StorageError> {
        let is_clean = self.prepare_clean_mark();
        if !matches!(is_clean, Ok(true)) {
            if self.health.failure().is_none() {
                self.write_checkpoints_of(kinds, points)?;
            }
            return is_clean;
        }
        self.note_recovery();
        let path = self.path.join(CLEAN_SHUTDOWN_FILE);
        let mut set = SyncSet::on(&*self.context.disk);
        set.end_with_mark(&path, &render_clean_shutdown(broker_epoch))
            .map_err(StorageError::io("replace", &path))?;
        self.context.checkpoints.write(set, kinds, points)?;
        match command {
            // If a power failure takes both files, the next start recovers logs that are complete.
            Some(command) => self.write_last_command(command)?,
            None => self.sync_entries()?,
        }
        Ok(true)
    }

    /// Removes the journal, and returns whether the directory is clean.
    fn prepare_clean_mark(&self) -> Result<bool, StorageError> {
        if self.health.check_segments().is_err() || self.unopened.load(Ordering::Relaxed) > 0 {
            return Ok(false);
        }
        Ok(!self.health.has_broken_future_log() && self.journal.remove_files()?)
    }

    /// The file only saves the next command some work, so it is left out if it does not fit.
    fn write_last_command(&self, command: &LastCommand) -> Result<(), StorageError> {
        let (disk, path) = (&*self.context.disk, self.path.join(LAST_COMMAND_FILE));
        match self
            .health
            .as_copy(&path, || command.write(disk, &self.path))
            .map_err(StorageError::io("write", &path))
        {
            Err(error) if error.no_space().is_some() => {
                disk.remove_file(&path).map_err(StorageError::io("remove", &path))
            }
            written => written,
        }
    }
}

/// A log that was found on disk and is not open yet. Logs can be opened concurrently.
#[derive(Debug)]
pub struct PlannedLog {
    directory: Arc<LogDirectory>,
    dir: PathBuf,
    partition: TopicPartition,
    is_future: bool,
    /// It was moved from another log directory, so this directory's clean shutdown file does not apply to it.
    was_moved: bool,
    /// Cached after the first read.
    topic_id: Cell<Option<Uuid>>,
}

impl PlannedLog {
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    pub fn directory(&self) -> &Arc<LogDirectory> {
        &self.directory
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether it is the target of an unfinished move between log directories.
    pub fn is_future(&self) -> bool {
        self.is_future
    }

    /// The topic id in `partition.metadata`, which distinguishes a stray partition from a topic of the same name.
    pub fn topic_id(&self) -> Result<Option<Uuid>, StorageError> {
        let path = self.dir.join(PARTITION_METADATA_FILE);
        let bytes =
            read_small(&*self.directory.context.disk, &path).map_err(StorageError::io("read", &path))?;
        self.topic_id.set(bytes.and_then(|bytes| parse_partition_metadata(&bytes).ok()));
        Ok(self.topic_id.get())
    }

    /// Whether every `.log` file is empty.
    pub fn is_untouched(&self) -> Result<bool, StorageError> {
        let disk = &*self.directory.context.disk;
        for entry in disk.list(&self.dir).map_err(StorageError::io("list", &self.dir))? {
            if let Some((_, Suffix::Log)) = parse_file_name(&entry.name) {
                let path = self.dir.join(&entry.name);
                let stat = disk.stat(&path).map_err(StorageError::io("stat", &path))?;
                if stat.is_some_and(|stat| stat.len > 0) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    pub fn open(self, options: LogOptions, now_ms: i64) -> Result<(Log, Recovered), StorageError> {
        let hints = self.directory.hints(&self.partition);
        // An operator removes the checkpoint to have every batch checked.
        let has_checkpoint = self.directory.context.checkpoints.has(Checkpoint::RecoveryPoint);
        let hints = OpenHints {
            topic_id: self.topic_id.get(),
            clean: hints.clean && !self.was_moved,
            trusts_recovery_snapshot: has_checkpoint && !self.was_moved,
            ..hints
        };
        let context = &self.directory.context;
        let open = || Log::open(context, &self.dir, self.partition.clone(), options, hints, now_ms);
        let opened = match open() {
            // The move ends, as it does if this happens later.
            Err(error) if error.no_space().is_some() && self.is_future => {
                let directory = Arc::clone(&self.directory);
                self.rename_for_delete(klamm_types::random::id(), now_ms)?;
                directory.context.deletions.remove_all(&*directory.context.disk);
                return Err(error);
            }
            Err(error) if error.no_space().is_some() && context.deletions.remove_all(&*context.disk) => {
                open()
            }
            opened => opened,
        }?;
        self.directory.unopened.fetch_sub(1, Ordering::Relaxed);
        Ok(opened)
    }

    /// Whether the directory is only named like a partition, such as `photos-2024`, and contains no log files.
    pub fn is_foreign(&self) -> bool {
        let is_of_a_log = |name: &str| {
            parse_file_name(name).is_some() || [PARTITION_METADATA_FILE, LEADER_EPOCH_FILE].contains(&name)
        };
        let entries = self.directory.context.disk.list(&self.dir);
        entries.is_ok_and(|entries| !entries.iter().any(|entry| is_of_a_log(&entry.name)))
    }

    /// Leaves the directory untouched and unserved.
    pub fn ignore(self) {
        self.directory.unopened.fetch_sub(1, Ordering::Relaxed);
        self.directory.partitions.fetch_sub(1, Ordering::Relaxed);
    }

    /// Renames the directory to `…-delete` and queues its removal.
    pub fn rename_for_delete(self, unique: Uuid, now_ms: i64) -> Result<(), StorageError> {
        let target = self.rename_to(&dir_name_for_delete(&self.partition, unique))?;
        self.directory.context.deletions.add_dir(target, now_ms);
        Ok(())
    }

    /// Renames the directory to `…-stray`, for a partition that is not assigned to this broker under this topic id.
    ///
    /// Its checkpoint entries go first. After a crash, they would show a loss in the next log of its name.
    pub fn rename_as_stray(self, unique: Uuid) -> Result<PathBuf, StorageError> {
        // Beside a future log, they may be those of the current one.
        if !self.is_future {
            self.directory.forget(slice::from_ref(&self.partition))?;
        }
        self.rename_to(&dir_name_for_stray(&self.partition, unique))
    }

    /// Makes a future log the current one.
    pub(crate) fn promote(&mut self) -> Result<(), StorageError> {
        let target = self.directory.path.join(self.partition.to_string());
        let renamed = self.directory.context.disk.rename(&self.dir, &target);
        renamed.map_err(StorageError::io("rename", &self.dir))?;
        (self.dir, self.is_future) = (target, false);
        self.directory.sync_entries()
    }

    fn rename_to(&self, name: &str) -> Result<PathBuf, StorageError> {
        let target = self.directory.path.join(name);
        let renamed = self.directory.context.disk.rename(&self.dir, &target);
        renamed.map_err(StorageError::io("rename", &self.dir))?;
        // The old name must not reappear after a crash, next to a new log of the partition.
        self.directory.sync_entries()?;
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
