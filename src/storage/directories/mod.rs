//! All log directories of a broker (the directory handling of Kafka's `LogManager`).
//!
//! One of them holds the metadata log; a separate `metadata.log.dir` holds nothing else. A directory that cannot be
//! locked, or belongs to another node, fails the startup. One whose disk fails goes offline, and the others continue.
//! There are no background threads here: the caller plans and opens the logs, writes checkpoints, and calls
//! [`LogDirectories::tick`].

mod duplicates;

use std::cmp::Ordering;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{self, AtomicUsize};

use klamm_config::Hold;
use klamm_types::{Order as _, TopicPartition, Uuid};
use parking_lot::Mutex;

use super::backup::{Marker, RELEASE_FILE};
use super::checkpoint::MetaProperties;
use super::copy_space::{Demand, Reserve};
use super::directory::{DirectoryError, LogDirectory, PlannedLog};
use super::disk::{Disk, DiskSpace, for_each_overlapped};
use super::error::StorageError;
use super::last_command::LastCommand;
use super::log::Log;
use super::offset_checkpoints::{Checkpoint, LogCheckpoint};
use super::options::LogOptions;

#[derive(Debug)]
pub struct LogDirectories {
    directories: Vec<Arc<LogDirectory>>,
    failed: Vec<(PathBuf, StorageError)>,
    /// `metadata.log.dir`, if it is not in `log.dirs`.
    metadata_only: Option<PathBuf>,
    /// `cordoned.log.dirs`
    cordoned: Mutex<Vec<PathBuf>>,
    /// What the metadata says.
    cluster_hold: Mutex<Hold>,
    /// The raw disk, without a [`crate::GuardedDisk`].
    disk: Arc<dyn Disk>,
}

impl LogDirectories {
    /// Locks and reads all directories. Directories with I/O errors are listed in [`LogDirectories::failed`].
    ///
    /// # Errors
    /// A directory is locked by another broker or has a malformed `meta.properties`, or all of them failed.
    pub fn open(disk: &Arc<dyn Disk>, paths: &[PathBuf]) -> Result<Self, DirectoryError> {
        let mut directories = Vec::with_capacity(paths.len());
        let mut failed = Vec::new();
        for path in paths {
            match LogDirectory::open(disk, path) {
                Ok(directory) => directories.push(directory),
                Err(DirectoryError::Storage(error)) if paths.len() > 1 => {
                    tracing::error!(directory = %path.display(), %error, "log directory is offline");
                    failed.push((path.clone(), error));
                }
                Err(error) => return Err(error),
            }
        }
        match (directories.is_empty(), failed.pop()) {
            (true, Some((_, error))) => Err(error.into()),
            (_, last) => {
                failed.extend(last);
                Ok(Self {
                    directories,
                    failed,
                    metadata_only: None,
                    cordoned: Mutex::default(),
                    cluster_hold: Mutex::default(),
                    disk: Arc::clone(disk),
                })
            }
        }
    }

    /// Keeps partitions out of `path`, because Apache Kafka looks for them only in `log.dirs`.
    pub fn reserve_for_metadata(&mut self, path: &Path) {
        self.metadata_only = Some(path.to_owned());
    }

    /// Keeps new logs out of the directories at `paths`, and admits them to all others.
    pub fn cordon(&self, paths: Vec<PathBuf>) {
        *self.cordoned.lock() = paths;
    }

    pub fn is_cordoned(&self, directory: &LogDirectory) -> bool {
        self.cordoned.lock().iter().any(|path| path == directory.path())
    }

    /// The ids of the cordoned directories.
    pub fn cordoned_ids(&self) -> Vec<Uuid> {
        self.log_dirs().filter(|it| self.is_cordoned(it)).filter_map(|directory| directory.id()).collect()
    }

    /// Unlocks and drops the directories at `paths`.
    pub fn release(&mut self, paths: &[PathBuf]) {
        self.directories.retain(|directory| !paths.iter().any(|path| path == directory.path()));
    }

    /// The directories that may hold partitions.
    pub fn log_dirs(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.directories.iter().filter(|directory| !self.is_metadata_only(directory))
    }

    /// The ids that the broker registers.
    pub fn log_dir_ids(&self) -> Vec<Uuid> {
        self.log_dirs().filter_map(|directory| directory.id()).collect()
    }

    fn is_metadata_only(&self, directory: &LogDirectory) -> bool {
        self.metadata_only.as_deref() == Some(directory.path())
    }

    fn working_log_dirs(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.log_dirs().filter(|directory| directory.health().failure().is_none())
    }

    /// The directories that were opened, in configuration order. They may have failed since: see
    /// [`LogDirectory::health`].
    pub fn all(&self) -> &[Arc<LogDirectory>] {
        &self.directories
    }

    /// Whether this node or its cluster serves a backup that the operator has not released. A broker then expires and compacts
    /// nothing.
    pub fn holds_records(&self) -> bool {
        self.hold() == Hold::Held
    }

    /// The files are read each time, so that a release needs no restart.
    pub fn hold(&self) -> Hold {
        let of_marker = |it: &Arc<LogDirectory>| match Marker::read(&*it.context().disk, it.path()) {
            Ok(Some(marker)) if marker.is_released => Hold::Released,
            _ => Hold::Held,
        };
        let own = self.all().iter().filter(|it| it.is_backup()).map(of_marker).min().unwrap_or_default();
        let has_release = |it: &Arc<LogDirectory>| {
            self.disk.stat(&it.path().join(RELEASE_FILE)).is_ok_and(|stat| stat.is_some())
        };
        let hold = own.max(*self.cluster_hold.lock());
        if hold == Hold::Held && self.all().iter().any(has_release) { Hold::Released } else { hold }
    }

    pub fn follow_hold(&self, of_cluster: Hold) {
        *self.cluster_hold.lock() = of_cluster;
    }

    /// The directories that could not be opened.
    pub fn failed(&self) -> &[(PathBuf, StorageError)] {
        &self.failed
    }

    pub fn at(&self, path: &Path) -> Option<&Arc<LogDirectory>> {
        self.directories.iter().find(|directory| directory.path() == path)
    }

    /// The log directory that contains `log`.
    pub fn of(&self, log: &Log) -> Option<&Arc<LogDirectory>> {
        log.dir().parent().and_then(|path| self.at(path))
    }

    /// Checks that the directories belong to this node and cluster, and have distinct directory ids.
    pub fn check_identity<'a>(
        properties: impl IntoIterator<Item = (&'a Path, MetaProperties)>,
        cluster_id: &str,
        node_id: i32,
    ) -> Result<(), DirectoryError> {
        let mut ids: Vec<Uuid> = Vec::new();
        for (path, meta) in properties {
            let foreign = |what, found: String, expected: String| {
                Err(DirectoryError::Foreign { path: path.to_owned(), what, found, expected })
            };
            match (meta.cluster_id, meta.node_id, meta.directory_id) {
                (Some(found), _, _) if found != cluster_id => {
                    return foreign("cluster.id", found, cluster_id.to_owned());
                }
                (_, Some(found), _) if found != node_id => {
                    return foreign("node.id", found.to_string(), node_id.to_string());
                }
                (_, _, Some(id)) if ids.contains(&id) => {
                    let own = "a unique id: the directory is a copy of another".to_owned();
                    return foreign("directory.id", id.to_string(), own);
                }
                (_, _, id) => ids.extend(id),
            }
        }
        Ok(())
    }

    /// Checks the identity of all directories, then removes their clean shutdown files and writes `meta.properties` to
    /// new ones. Nothing is written unless all checks pass.
    pub fn claim(
        &self,
        cluster_id: &str,
        node_id: i32,
        mut new_id: impl FnMut() -> Uuid,
    ) -> Result<(), DirectoryError> {
        let properties =
            self.directories.iter().filter_map(|directory| Some((directory.path(), directory.meta()?)));
        Self::check_identity(properties, cluster_id, node_id)?;
        for directory in &self.directories {
            let complete = MetaProperties {
                version: directory.meta().map_or(1, |meta| meta.version),
                cluster_id: Some(cluster_id.to_owned()),
                node_id: Some(node_id),
                directory_id: Some(directory.id().unwrap_or_else(&mut new_id)),
            };
            if self.directories.len() > 1 && directory.lacks_space()? {
                duplicates::remove_unfinished_moves(directory, &self.directories, &mut new_id)?;
            }
            directory.remove_clean_shutdown_file()?;
            if directory.meta().as_ref() != Some(&complete) {
                directory.write_meta(complete)?;
            }
        }
        Ok(())
    }

    /// The broker epoch of the last run, if that run shut down cleanly in every directory.
    pub fn clean_broker_epoch(&self) -> Option<i64> {
        let mut epochs = self.log_dirs().map(|directory| directory.clean_broker_epoch());
        let first = epochs.next()??;
        epochs.all(|epoch| epoch == Some(first)).then_some(first)
    }

    /// What the last command has left for the next one. A command has one directory, and leaves nothing in a backup.
    pub fn last_command(&self) -> Option<&LastCommand> {
        match &self.directories[..] {
            [only] if !only.is_backup() => only.last_command(),
            _ => None,
        }
    }

    /// Lists the logs to open. A directory with I/O errors goes offline, and its logs are left out.
    ///
    /// # Errors
    /// A partition exists in two directories.
    pub fn plan(&self, now_ms: i64) -> Result<Vec<PlannedLog>, StorageError> {
        self.plan_assigned(now_ms, |_| (None, None), &mut || Uuid::ZERO)
    }

    /// Like [`LogDirectories::plan`], but uses the cluster metadata: `assigned` returns a partition's topic id and
    /// directory id. Resolves duplicate logs (see `duplicates`), and moves logs out of a metadata-only directory.
    ///
    /// # Errors
    /// A partition exists twice and neither log is in its assigned directory, or a log cannot be moved.
    pub fn plan_assigned(
        &self,
        now_ms: i64,
        assigned: impl Fn(&TopicPartition) -> (Option<Uuid>, Option<Uuid>),
        new_id: &mut dyn FnMut() -> Uuid,
    ) -> Result<Vec<PlannedLog>, StorageError> {
        let mut planned: Vec<PlannedLog> = Vec::new();
        for directory in &self.directories {
            match directory.plan(now_ms) {
                Ok(found) => planned.extend(found),
                Err(error) => directory.health().fail(&error.to_string()),
            }
        }
        let key = |log: &PlannedLog| (log.is_future(), log.partition().clone());
        planned.order_by_key(key);
        let mut kept: Vec<PlannedLog> = Vec::with_capacity(planned.len());
        for log in planned {
            match kept.pop_if(|kept| key(kept) == key(&log)) {
                None => kept.push(log),
                // Either of two future logs will do.
                Some(first) if first.is_future() => {
                    log.rename_for_delete(new_id(), now_ms)?;
                    kept.push(first);
                }
                Some(first) => {
                    let (topic_id, directory) = assigned(log.partition());
                    let (preferred, other) = self.by_preference(first, log, directory)?;
                    kept.push(duplicates::resolve(preferred, other, topic_id, new_id(), now_ms)?);
                }
            }
        }
        self.promote_lone_futures(&mut kept, assigned)?;
        self.vacate_metadata_dir(kept, new_id, now_ms)
    }

    /// A future log whose current log is lost has all that is left of the replica. It would be truncated to the empty log
    /// that is created instead. `planned` is sorted.
    fn promote_lone_futures(
        &self,
        planned: &mut [PlannedLog],
        assigned: impl Fn(&TopicPartition) -> (Option<Uuid>, Option<Uuid>),
    ) -> Result<(), StorageError> {
        let are_online =
            self.failed.is_empty() && self.all().iter().all(|it| it.health().failure().is_none());
        let (current, futures) = planned.split_at_mut(planned.partition_point(|log| !log.is_future()));
        for future in futures.iter_mut().filter(|_| are_online) {
            let (topic_id, directory) = assigned(future.partition());
            if current.binary_search_by(|log| log.partition().cmp(future.partition())).is_err()
                && directory.is_none_or(|id| self.log_dir_ids().contains(&id))
                && topic_id.is_some()
                && future.topic_id()? == topic_id
            {
                tracing::error!(
                    partition = %future.partition(),
                    "the log is missing; its unfinished copy {} takes its place, and may lack the latest records",
                    future.dir().display()
                );
                future.promote()?;
            }
        }
        Ok(())
    }

    /// Orders two logs of one partition, the most recently served first.
    fn by_preference(
        &self,
        one: PlannedLog,
        other: PlannedLog,
        assigned: Option<Uuid>,
    ) -> Result<(PlannedLog, PlannedLog), StorageError> {
        // Apache Kafka ignores a log in the metadata directory and recreates it, whatever its assignment.
        let rank = |log: &PlannedLog| {
            (!self.is_metadata_only(log.directory()), assigned.is_some() && log.directory().id() == assigned)
        };
        match rank(&one).cmp(&rank(&other)) {
            Ordering::Greater => Ok((one, other)),
            Ordering::Less => Ok((other, one)),
            Ordering::Equal => {
                let why = format!(
                    "{} has a second log in {}; move one of the two out of its log directory",
                    one.partition(),
                    other.directory().path().display()
                );
                Err(StorageError::corrupt(one.directory().path(), why))
            }
        }
    }

    /// Moves logs from the metadata-only directory to the log directories.
    fn vacate_metadata_dir(
        &self,
        planned: Vec<PlannedLog>,
        new_id: &mut dyn FnMut() -> Uuid,
        now_ms: i64,
    ) -> Result<Vec<PlannedLog>, StorageError> {
        let Some(reserved) = self.metadata_only.as_deref().and_then(|path| self.at(path)) else {
            return Ok(planned);
        };
        let (misplaced, mut planned): (Vec<_>, Vec<_>) =
            planned.into_iter().partition(|log| self.is_metadata_only(log.directory()));
        for log in misplaced {
            if log.is_future() {
                log.rename_for_delete(new_id(), now_ms)?;
                continue;
            }
            let bytes = log.size_bytes()?;
            let demand = Demand::of(bytes, Reserve::Most);
            let lacks_space = |it: &LogDirectory| demand.check(&*it.context().disk, it.path()).is_err();
            let target = self
                .working_log_dirs()
                .min_by_key(|it| (lacks_space(it), self.is_cordoned(it), it.partition_count()));
            let target = target.ok_or_else(|| self.no_log_dir())?;
            tracing::warn!(
                partition = %log.partition(), bytes,
                "moving the log from {} to {}: metadata.log.dir holds only metadata",
                reserved.path().display(), target.path().display()
            );
            planned.push(log.move_to(target, &*self.disk, new_id())?);
        }
        reserved.context().checkpoints.remove(&*reserved.context().disk)?;
        Ok(planned)
    }

    /// The error for when no log directory is available.
    fn no_log_dir(&self) -> StorageError {
        match self.log_dirs().find_map(|directory| directory.health().failure()) {
            Some(offline) => offline.clone().into(),
            None => StorageError::Rejected("there is no log directory".to_owned()),
        }
    }

    /// The online directory with the fewest partitions. A cordoned one is chosen only if there is no other: the
    /// controller may have placed the replica before it learned of the cordon. A full one comes last among the rest.
    pub fn for_new_log(&self) -> Option<&Arc<LogDirectory>> {
        self.for_new_log_avoiding(|_| false)
    }

    /// Like [`Self::for_new_log`]. A directory that `has_refused` a log is fuller than any other.
    pub fn for_new_log_avoiding(
        &self,
        has_refused: impl Fn(&Arc<LogDirectory>) -> bool,
    ) -> Option<&Arc<LogDirectory>> {
        // By free space alone, all partitions of a new topic would get the same disk.
        let is_full = |directory: &LogDirectory| {
            self.directories.len() > 1 && directory.space().is_ok_and(|space| space.is_nearly_full(1))
        };
        self.working_log_dirs()
            .min_by_key(|it| (self.is_cordoned(it), has_refused(it), is_full(it), it.partition_count()))
    }

    /// Creates a log in the directory that [`LogDirectories::for_new_log`] chooses.
    pub fn create_log(
        &self,
        partition: TopicPartition,
        topic_id: Option<Uuid>,
        options: LogOptions,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        self.for_new_log().ok_or_else(|| self.no_log_dir())?.create_log(partition, topic_id, options, now_ms)
    }

    /// See [`LogDirectory::delete_log`].
    pub fn delete_log(&self, log: &mut Log, unique: Uuid, now_ms: i64) -> Result<(), StorageError> {
        self.holder_of(log)?.delete_log(log, unique, now_ms)
    }

    /// Renames the log's directory to `…-stray`, and returns the new path.
    pub fn rename_as_stray(&self, log: &mut Log, unique: Uuid) -> Result<PathBuf, StorageError> {
        self.holder_of(log)?.rename_as_stray(log, unique)
    }

    fn holder_of(&self, log: &Log) -> Result<&Arc<LogDirectory>, StorageError> {
        let outside = || StorageError::Rejected(format!("{} is in no log directory", log.dir().display()));
        self.of(log).ok_or_else(outside)
    }

    /// Runs `write` in every online directory at once. An I/O error takes that directory offline.
    fn write_in_each(&self, write: impl Fn(&LogDirectory) -> Result<(), StorageError> + Sync) {
        for_each_overlapped(&*self.disk, self.working_log_dirs().collect(), |directory| {
            // The guarded disk has already recorded and logged the failure.
            let _ = write(directory);
        });
    }

    /// Removes stale checkpoint entries of logs that are about to be created.
    pub fn forget(&self, partitions: &[TopicPartition]) {
        self.write_in_each(|directory| directory.forget(partitions));
    }

    /// Makes renames in the log directories durable.
    pub fn sync_entries(&self) {
        self.write_in_each(LogDirectory::sync_entries);
    }

    /// Writes one checkpoint in every online directory.
    pub fn write_checkpoint(&self, kind: Checkpoint, points: &[LogCheckpoint]) {
        self.write_in_each(|directory| directory.write_checkpoint(kind, points));
    }

    /// See [`LogDirectory::note_recovery`].
    pub fn note_recovery(&self) {
        self.directories.iter().for_each(|directory| directory.note_recovery());
    }

    /// Whether other programs have taken even the reserved space of every disk.
    pub fn are_out_of_space(&self) -> bool {
        self.working_log_dirs().all(|directory| directory.space().is_ok_and(DiskSpace::lacks_reserve))
    }

    /// The last step of a clean shutdown, after all logs are closed: writes the checkpoints and the clean shutdown
    /// files. Returns the number of clean directories.
    pub fn finish_clean(
        &self,
        points: &[LogCheckpoint],
        broker_epoch: i64,
        command: Option<&LastCommand>,
    ) -> usize {
        if self.directories.iter().any(|directory| !directory.context().disk.has_space(0, None)) {
            // No reader is left, and a user who deleted data on a full disk needs the space now.
            self.tick(i64::MAX);
        }
        let marked = AtomicUsize::new(0);
        self.write_in_each(|directory| {
            let is_clean = directory.mark_clean_after(&Checkpoint::ALL, points, broker_epoch, command)?;
            marked.fetch_add(is_clean.into(), atomic::Ordering::Relaxed);
            Ok(())
        });
        // As in Apache Kafka, a metadata-only directory gets no clean shutdown file: a later run of Kafka would not
        // remove it.
        let unmarked = self.directories.iter().filter(|directory| self.is_metadata_only(directory));
        marked.into_inner() + unmarked.filter(|directory| directory.health().check_segments().is_ok()).count()
    }

    /// Removes deleted files and directories whose delay has passed, and all of them on a nearly full disk. Returns when the next
    /// one is due.
    pub fn tick(&self, now_ms: i64) -> Option<i64> {
        for directory in &self.directories {
            let context = directory.context();
            if context.deletions.is_empty() {
                continue;
            }
            // Producers would wait for the delay. A large request is refused well before the disk is full.
            let is_nearly_full = directory.space().is_ok_and(|space| space.is_nearly_full(8));
            let due_ms = if is_nearly_full { i64::MAX } else { now_ms };
            if let Err(error) = context.deletions.remove_due(&*context.disk, due_ms) {
                tracing::warn!(%error, "deleted files stay on disk until the next start");
            }
        }
        self.directories.iter().filter_map(|directory| directory.context().deletions.next_due_ms()).min()
    }
}
