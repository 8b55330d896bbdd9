//! All log directories of one broker.
//!
//! One of them holds the metadata log; a separate `metadata.log.dir` holds nothing else. A directory that cannot be
//! locked, or is another's, stops the start; one whose disk fails is offline, and the others go on. Nothing here runs
//! by itself: the caller plans, opens the logs on as many threads as it likes, writes checkpoints and calls
//! [`LogDirectories::tick`].

mod duplicates;

use std::cmp::Ordering;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::{TopicPartition, Uuid};

use super::checkpoint::MetaProperties;
use super::directory::{DirectoryError, LogDirectory, PlannedLog};
use super::disk::{Disk, raise_open_files_limit};
use super::error::StorageError;
use super::log::Log;
use super::offset_checkpoints::{Checkpoint, LogPoint};
use super::options::LogOptions;

#[derive(Debug)]
pub struct LogDirectories {
    directories: Vec<Arc<LogDirectory>>,
    failed: Vec<(PathBuf, StorageError)>,
    /// `metadata.log.dir`, where `log.dirs` does not name it.
    metadata_only: Option<PathBuf>,
    /// Not guarded.
    disk: Arc<dyn Disk>,
}

impl LogDirectories {
    /// Locks and reads all of them. Those whose disk fails are in [`LogDirectories::failed`]. Raises the process's
    /// limit of open files to what it may be.
    ///
    /// # Errors
    /// One is locked by another broker, has a `meta.properties` that is none, or all have failed.
    pub fn open(disk: &Arc<dyn Disk>, paths: &[PathBuf]) -> Result<Self, DirectoryError> {
        tracing::debug!(limit = raise_open_files_limit(), "open files limit");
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
                Ok(Self { directories, failed, metadata_only: None, disk: Arc::clone(disk) })
            }
        }
    }

    /// Keeps partitions out of the directory at `path`: Apache Kafka looks for them in `log.dirs` alone.
    pub fn reserve_for_metadata(&mut self, path: &Path) {
        self.metadata_only = Some(path.to_owned());
    }

    /// Unlocks the directories at `paths`, and goes on without them.
    pub fn release(&mut self, paths: &[PathBuf]) {
        self.directories.retain(|directory| !paths.iter().any(|path| path == directory.path()));
    }

    /// Those of [`LogDirectories::all`] that hold partitions.
    pub fn log_dirs(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.directories.iter().filter(|directory| !self.is_metadata_only(directory))
    }

    /// The ids that the broker registers.
    #[must_use]
    pub fn log_dir_ids(&self) -> Vec<Uuid> {
        self.log_dirs().filter_map(|directory| directory.id()).collect()
    }

    fn is_metadata_only(&self, directory: &LogDirectory) -> bool {
        self.metadata_only.as_deref() == Some(directory.path())
    }

    fn working_log_dirs(&self) -> impl Iterator<Item = &Arc<LogDirectory>> {
        self.log_dirs().filter(|directory| directory.health().failure().is_none())
    }

    /// Those that were opened, in the order given; see [`LogDirectory::health`].
    #[must_use]
    pub fn all(&self) -> &[Arc<LogDirectory>] {
        &self.directories
    }

    /// Those that could not be opened.
    #[must_use]
    pub fn failed(&self) -> &[(PathBuf, StorageError)] {
        &self.failed
    }

    /// The directory at `path`.
    #[must_use]
    pub fn at(&self, path: &Path) -> Option<&Arc<LogDirectory>> {
        self.directories.iter().find(|directory| directory.path() == path)
    }

    /// The directory that a log is in.
    #[must_use]
    pub fn of(&self, log: &Log) -> Option<&Arc<LogDirectory>> {
        log.folder().parent().and_then(|path| self.at(path))
    }

    /// Checks that directories with these properties belong to this node of this cluster, and have ids of their own.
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

    /// Checks the identity of all directories; then takes their clean marks away and gives those that are new a
    /// `meta.properties`. Nothing is written before all of them were checked.
    pub fn claim(
        &self,
        cluster_id: &str,
        node_id: i32,
        mut new_directory_id: impl FnMut() -> Uuid,
    ) -> Result<(), DirectoryError> {
        let properties =
            self.directories.iter().filter_map(|directory| Some((directory.path(), directory.meta()?)));
        Self::check_identity(properties, cluster_id, node_id)?;
        for directory in &self.directories {
            let complete = MetaProperties {
                version: 1,
                cluster_id: Some(cluster_id.to_owned()),
                node_id: Some(node_id),
                directory_id: Some(directory.id().unwrap_or_else(&mut new_directory_id)),
            };
            directory.remove_clean_shutdown_file()?;
            if directory.meta().as_ref() != Some(&complete) {
                directory.write_meta(complete)?;
            }
        }
        Ok(())
    }

    /// The broker epoch of the last run, where all directories were left clean by the same; else `None`.
    #[must_use]
    pub fn clean_broker_epoch(&self) -> Option<i64> {
        let mut epochs = self.log_dirs().map(|directory| directory.clean_broker_epoch());
        let first = epochs.next()??;
        epochs.all(|epoch| epoch == Some(first)).then_some(first)
    }

    /// All logs that were found, to be opened. A partition that is in two directories is an error: nobody can
    /// say which is right.
    ///
    /// # Errors
    /// A partition was found twice. A directory whose disk fails is offline, and none of its logs is planned.
    pub fn plan(&self, now_ms: i64) -> Result<Vec<PlannedLog>, StorageError> {
        self.plan_assigned(now_ms, |_| (None, None), &mut || Uuid::ZERO)
    }

    /// As [`LogDirectories::plan`], with what the metadata says: `assigned` gives a partition's topic id and
    /// directory id. Of two logs of one partition one is put away (see `duplicates`), and logs in a directory that is
    /// reserved for metadata are moved out of it.
    ///
    /// # Errors
    /// A partition was found twice, and neither log is where it should be; or a log cannot be moved.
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
        planned.sort_by_key(key);
        let mut kept: Vec<PlannedLog> = Vec::with_capacity(planned.len());
        for log in planned {
            match kept.pop_if(|kept| key(kept) == key(&log)) {
                None => kept.push(log),
                // Of two unfinished copies either will do.
                Some(first) if first.is_future() => {
                    log.rename_for_delete(new_id(), now_ms)?;
                    kept.push(first);
                }
                Some(first) => {
                    let (topic_id, directory) = assigned(log.partition());
                    let pair = self.by_preference(first, log, directory)?;
                    kept.push(duplicates::resolve(pair, topic_id, new_id(), now_ms)?);
                }
            }
        }
        self.vacate_metadata_dir(kept, new_id, now_ms)
    }

    /// Two logs of one partition, the one that was served last first.
    fn by_preference(
        &self,
        one: PlannedLog,
        other: PlannedLog,
        assigned: Option<Uuid>,
    ) -> Result<(PlannedLog, PlannedLog), StorageError> {
        // Apache Kafka makes a log anew that lies with the metadata, whatever it is assigned to.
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

    /// Moves the logs that lie in a directory reserved for metadata into the log directories.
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
            let lacks_space =
                |directory: &LogDirectory| !directory.space().is_ok_and(|space| space.usable_bytes > bytes);
            let target = self.working_log_dirs().min_by_key(|it| (lacks_space(it), it.partition_count()));
            let target = target.ok_or_else(|| self.no_log_dir())?;
            tracing::warn!(
                partition = %log.partition(), bytes,
                "moving the log from {} to {}: metadata.log.dir holds only metadata",
                reserved.path().display(), target.path().display()
            );
            planned.push(log.move_to(target, &*self.disk, new_id())?);
        }
        reserved.home().checkpoints.remove(&*reserved.home().disk)?;
        Ok(planned)
    }

    /// Why no log directory takes a log.
    fn no_log_dir(&self) -> StorageError {
        match self.log_dirs().find_map(|directory| directory.health().failure()) {
            Some(offline) => offline.clone().into(),
            None => StorageError::Refused("there is no log directory".to_owned()),
        }
    }

    /// The directory for a new log: the one with the fewest partitions among those that work.
    #[must_use]
    pub fn for_new_log(&self) -> Option<&Arc<LogDirectory>> {
        self.working_log_dirs().min_by_key(|directory| directory.partition_count())
    }

    /// Makes a new log where there is most room for it.
    ///
    /// # Errors
    /// Every directory is offline, or as [`Log::create`].
    pub fn create_log(
        &self,
        partition: TopicPartition,
        topic_id: Option<Uuid>,
        options: LogOptions,
        now_ms: i64,
    ) -> Result<Log, StorageError> {
        self.for_new_log().ok_or_else(|| self.no_log_dir())?.create_log(partition, topic_id, options, now_ms)
    }

    /// Takes a log out of the way; see [`LogDirectory::delete_log`].
    ///
    /// # Errors
    /// The disk failed, or the log is of none of these directories.
    pub fn delete_log(&self, log: &mut Log, unique: Uuid, now_ms: i64) -> Result<(), StorageError> {
        match self.of(log) {
            Some(directory) => directory.delete_log(log, unique, now_ms),
            None => Err(StorageError::Refused(format!("{} is in no log directory", log.folder().display()))),
        }
    }

    /// Takes back what the checkpoints say of logs that are about to be made. One whose disk fails is offline afterwards.
    pub fn forget(&self, partitions: &[TopicPartition]) {
        for directory in self.working_log_dirs() {
            // The failure is the directory's, noted and logged by its guard.
            let _ = directory.forget(partitions);
        }
    }

    /// Makes what was renamed in the directories survive a power cut. One whose disk fails is offline afterwards.
    pub fn sync_names(&self) {
        for directory in self.working_log_dirs() {
            // The failure is the directory's, noted and logged by its guard.
            let _ = directory.sync_names();
        }
    }

    /// Replaces one checkpoint in every directory that works. One whose disk fails is offline afterwards.
    pub fn write_checkpoint(&self, kind: Checkpoint, points: &[LogPoint]) {
        for directory in self.working_log_dirs() {
            // The failure is the directory's, noted and logged by its guard.
            let _ = directory.write_checkpoint(kind, points);
        }
    }

    /// The last step of a clean stop, after every log was closed and `points` taken: checkpoints and marks.
    /// Returns how many directories are clean.
    pub fn finish_clean(&self, points: &[LogPoint], broker_epoch: i64) -> usize {
        if self.directories.iter().any(|directory| !directory.home().disk.has_space(0)) {
            // Nobody reads any more, and who deletes on a full disk wants room now.
            self.tick(i64::MAX);
        }
        Checkpoint::ALL.into_iter().for_each(|kind| self.write_checkpoint(kind, points));
        // As in Apache Kafka, a directory of metadata alone has no mark: it would outlive a run of Kafka.
        let is_clean = |directory: &&Arc<LogDirectory>| match self.is_metadata_only(directory) {
            true => directory.health().failure().is_none(),
            false => directory.mark_clean(broker_epoch).unwrap_or_default(),
        };
        self.directories.iter().filter(is_clean).count()
    }

    /// Removes files and folders whose delay is over. Returns when the next is due.
    pub fn tick(&self, now_ms: i64) -> Option<i64> {
        for directory in &self.directories {
            let home = directory.home();
            if let Err(error) = home.deletions.remove_due(&*home.disk, now_ms) {
                tracing::warn!(%error, "deleted files stay on disk until the next start");
            }
        }
        self.directories.iter().filter_map(|directory| directory.home().deletions.next_due_ms()).min()
    }
}
