//! A backup as the copier's target: a log directory of a standalone node that has never run.
//!
//! Every state that a kill or a power cut leaves can be continued and served, because of the order of the writes:
//!
//! 1. The catalog and the cluster metadata come before the logs that need them. They have each topic before its
//!    partitions exist, and a next producer ID and a leader epoch above every batch before it is appended.
//! 2. Records are synced before the checkpoints, and before the group offsets that point to them.
//! 3. The list of a run comes last.
//! 4. Renames that belong together are listed in the marker first, and whoever opens the directory completes them.
//!
//! A bucket gets the directory only as a clean shutdown would leave it, so that no later run has to download a log to recover it.

mod access;
mod append;
mod coordinator_logs;
mod defects;
mod groups;
mod logs;
mod metadata;
mod opening;
mod positions;
mod repaired;
mod retention;
mod runs;
mod store;
mod superseded;
mod tails;
mod timing;
mod topics;
mod unchanged;

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use coordinator_logs::CoordinatorLogs;
use groups::Groups;
use klamm_bucket::BucketDirectory;
use klamm_log_reader::backup::Catalog;
use klamm_storage::backup::Marker;
use klamm_storage::disk::{Shortage, lacks_inodes};
use klamm_storage::{Disk, LogDirectory, NoSpace, disk_full_hint};
use klamm_types::{Boxed, TopicName, TopicPartition};
use logs::Logs;
use runs::Runs;
use timing::Timing;
pub use timing::is_in_future;

use crate::{
    Checkpoint, Context as _, CopyError, Cut, Description, Gap, Notice, PartitionError, Position, Prepared,
    Run, Selection, SkippedItem, Target,
};

/// What a backup into a bucket collects on the local disk before it uploads.
const STAGED_BYTES_MAX: u64 = 128 << 20;

#[derive(Debug, Clone)]
pub struct Settings {
    /// A selected topic that the source does not list has been deleted.
    pub selection: Selection,
    /// How long to keep what the source has deleted; `None` is forever.
    pub keep: Option<Duration>,
    /// Whether what the source has lost together with all its topics counts as deleted on purpose, and whether the clock of
    /// the first round is trusted.
    pub prunes: bool,
    /// Whether a partition is cut and copied again from the first record that a repair has dropped, or from its start if it
    /// has a defect.
    pub cuts_at_losses: bool,
    pub segment_bytes: u64,
    /// The number of partitions of a new coordinator topic.
    pub coordinator_partitions: i32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            selection: Selection::default(),
            keep: None,
            prunes: false,
            cuts_at_losses: false,
            segment_bytes: klamm_storage::backup::log_options().segment_bytes,
            coordinator_partitions: 50,
        }
    }
}

pub struct DirectoryTarget {
    disk: Arc<dyn Disk>,
    /// The same as `disk`, if that is a bucket.
    bucket: Option<Arc<BucketDirectory>>,
    path: PathBuf,
    settings: Settings,
    /// Opened by the first description, so that nothing is created for a source that cannot be reached.
    store: Option<Store>,
    /// After a failed write, memory may be ahead of the disk, and only opening the directory again repairs that.
    failure: Option<Failure>,
    on_notice: Box<dyn Fn(Notice) + Send>,
}

enum Failure {
    DiskFull { cause: String },
    Other { message: String },
}

impl DirectoryTarget {
    /// Fails if `path` is neither empty nor a backup that can be continued. Writes nothing.
    pub fn new(
        disk: Arc<dyn Disk>,
        path: &Path,
        settings: Settings,
        on_notice: impl Fn(Notice) + Send + 'static,
    ) -> Result<Self, CopyError> {
        opening::check(&disk, path)?;
        let on_notice = Box::new(on_notice);
        Ok(Self {
            disk,
            bucket: None,
            path: path.to_owned(),
            settings,
            store: None,
            failure: None,
            on_notice,
        })
    }

    /// Like [`Self::new`].
    pub fn in_bucket(
        bucket: Arc<BucketDirectory>,
        settings: Settings,
        on_notice: impl Fn(Notice) + Send + 'static,
    ) -> Result<Self, CopyError> {
        let target = Self::new(bucket.clone(), bucket.path(), settings, on_notice)?;
        Ok(Self { bucket: Some(bucket), ..target })
    }

    /// Lets the retention of the groups' offsets begin anew in a backup that has not been served.
    pub fn renew_offsets(
        disk: &Arc<dyn Disk>,
        path: &Path,
        cluster_id: &str,
        now_ms: i64,
    ) -> Result<(), CopyError> {
        let mut store = Store::open(disk, path, Settings::default(), cluster_id, now_ms)?;
        store.write_groups()?;
        store.close().map(drop)
    }

    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk)
    }

    /// Drops what a failed write has left in memory. The next copy opens the directory again, like a new process.
    pub fn forget_failure(&mut self) {
        (self.store, self.failure) = (None, None);
    }

    /// Closes the logs and marks the directory clean. Returns the gaps that an earlier process stored but did not live to
    /// report.
    pub fn close(mut self) -> Result<Vec<Gap>, CopyError> {
        if self.store.is_none() {
            return Ok(Vec::new());
        }
        let gaps = self.with_store(Store::close)?;
        if let Some(bucket) = &self.bucket {
            bucket.publish(true).cannot("write to", &self.path)?;
        }
        Ok(gaps)
    }

    /// Uploads to the bucket, if there is one and at least `bytes_min` are waiting.
    fn publish(&mut self, bytes_min: u64) -> Result<(), CopyError> {
        let Some(bucket) = self.bucket.clone().filter(|bucket| bucket.staged_bytes() >= bytes_min) else {
            return Ok(());
        };
        self.with_store(|store| {
            store.logs.close_and_reopen(store.now_ms)?;
            store.directory.mark_clean(-1, None)?;
            bucket.publish(false).cannot("write to", bucket.path())
        })
    }

    fn with_store<T>(
        &mut self,
        work: impl FnOnce(&mut Store) -> Result<T, CopyError>,
    ) -> Result<T, CopyError> {
        match &self.failure {
            Some(Failure::DiskFull { cause }) => {
                return Err(CopyError::DiskFull { path: self.path.clone(), cause: cause.clone() });
            }
            Some(Failure::Other { message }) => return Err(CopyError::BackupStopped(message.clone())),
            None => {}
        }
        let store = self.store.as_mut().ok_or(CopyError::BackupNotPrepared)?;
        let result = work(store).map_err(|error| match store.directory.health().failure() {
            // Another thread, or a write whose error is ignored, may have been refused first.
            Some(offline) if offline.is_for_lack_of_space() => {
                CopyError::DiskFull { path: self.path.clone(), cause: offline.why.clone() }
            }
            _ => explain_full_disk(error, &self.path),
        });
        store.notices.drain(..).for_each(&self.on_notice);
        result.inspect_err(|error| {
            self.failure = Some(match error {
                CopyError::DiskFull { cause, .. } => Failure::DiskFull { cause: cause.clone() },
                error => Failure::Other { message: error.to_string() },
            });
        })
    }

    fn open_and_prepare(&mut self, description: &Description) -> Result<Prepared, CopyError> {
        let cluster_id = description.cluster_id.as_deref().unwrap_or_default();
        let is_first = self.store.is_none();
        match &self.store {
            Some(store) => opening::check_source(&store.marker, &self.path, cluster_id)?,
            None => {
                let settings = self.settings.clone();
                let store = Store::open(&self.disk, &self.path, settings, cluster_id, description.time_ms)
                    .map_err(|error| explain_full_disk(error, &self.path))?;
                // Only now, so that the backup of another cluster does not stop the right one.
                if let Some(bucket) = &self.bucket {
                    let spared =
                        bucket.claim().map_err(std::io::Error::from).cannot("write to", &self.path)?;
                    spared
                        .into_iter()
                        .for_each(|numbers| (self.on_notice)(Notice::ObjectsSpared { numbers }));
                }
                self.store = Some(store);
            }
        }
        let rejected = self.with_store(|store| Ok(store.colliding_topics(description)))?;
        let description = &*description.without_topics(|name| rejected.iter().any(|(it, _)| it == name));
        self.with_store(|store| store.prepare(description))?;
        if self.with_store(|store| Ok(store.has_clock_jumped()))?
            && let Some(bucket) = &self.bucket
        {
            bucket.postpone_garbage_collection();
        }
        let prepared = self.with_store(|store| store.follow_tier(description))?;
        if is_first {
            if self.settings.cuts_at_losses {
                self.with_store(|store| store.copy_defective_again(description))?;
            }
            self.with_store(|store| store.check_for_losses(description))?;
        }
        Ok(Prepared { rejected, ..prepared })
    }
}

/// The storage layer advises a broker's operator to delete topics, which would end the backup.
fn explain_full_disk(error: CopyError, path: &Path) -> CopyError {
    let cause = match error.io_cause() {
        Some(cause) if let Some(lack) = NoSpace::in_error(cause) => lack.cause().to_owned(),
        Some(cause) if disk_full_hint(cause).is_empty() => return error,
        Some(cause) if cause.kind() == std::io::ErrorKind::FileTooLarge => return error,
        Some(_) if path.ancestors().take(2).any(lacks_inodes) => Shortage::Inodes.cause().to_owned(),
        Some(cause) => cause.to_string(),
        None => return error,
    };
    CopyError::DiskFull { path: path.to_owned(), cause }
}

fn permanent(error: &CopyError) -> PartitionError {
    PartitionError::stop(error.to_string(), error.is_damage())
}

impl Target for DirectoryTarget {
    fn prepare<'a>(&'a mut self, description: &'a Description) -> Boxed<'a, Result<Prepared, CopyError>> {
        Box::pin(ready(self.open_and_prepare(description)))
    }

    fn positions<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Result<Vec<Result<Position, PartitionError>>, CopyError>> {
        Box::pin(ready(self.with_store(|store| {
            Ok(partitions.iter().map(|it| store.position(it).map_err(|error| permanent(&error))).collect())
        })))
    }

    fn write<'a>(
        &'a mut self,
        runs: &'a [Run],
    ) -> Boxed<'a, Result<Vec<Result<(), PartitionError>>, CopyError>> {
        let written = self.with_store(|store| store.write(runs));
        Box::pin(ready(written.and_then(|results| self.publish(STAGED_BYTES_MAX).map(|()| results))))
    }

    fn cut<'a>(&'a mut self, cut: &'a Cut) -> Boxed<'a, Result<(), PartitionError>> {
        Box::pin(ready(self.with_store(|store| store.cut(cut)).map_err(|error| permanent(&error))))
    }

    fn start_anew<'a>(&'a mut self, topic: &'a TopicName) -> Boxed<'a, Result<(), PartitionError>> {
        let moved = self.with_store(|store| store.set_aside(topic.as_str()));
        Box::pin(ready(moved.map_err(|error| permanent(&error))))
    }

    fn commit<'a>(
        &'a mut self,
        checkpoint: &'a Checkpoint,
    ) -> Boxed<'a, Result<Vec<SkippedItem>, CopyError>> {
        let committed = self.with_store(|store| store.commit(checkpoint));
        Box::pin(ready(committed.and_then(|skipped| self.publish(0).map(|()| skipped))))
    }

    fn expired_records(&self) -> Option<u64> {
        self.store.as_ref().map(|store| store.expired_records)
    }
}

/// An open backup: its lock, its logs and its lists.
struct Store {
    settings: Settings,
    directory: Arc<LogDirectory>,
    marker: Marker,
    /// As on disk.
    catalog: Catalog,
    logs: Logs,
    groups: Groups,
    coordinator_logs: CoordinatorLogs,
    runs: Runs,
    /// The topics that the last run of an earlier process was to copy.
    last_selection: Option<Selection>,
    /// The number and the time of the last run that has succeeded.
    last_success: Option<(u64, i64)>,
    /// That of the last run.
    last_timing: Option<Timing>,
    /// That of the current round.
    timing: Timing,
    /// `--prune` vouches for the clock only until the first run has ended.
    trusts_clock: bool,
    expired_records: u64,
    /// The time of the current round, as if the clock had not jumped back.
    now_ms: i64,
    /// Gaps that are in the catalog, but in no list of an earlier process.
    unreported_gaps: Vec<Gap>,
    /// The partitions that are not continued, with the reasons.
    stopped: BTreeMap<TopicPartition, String>,
    /// The notices that every round would repeat.
    standing_notices: BTreeSet<String>,
    notices: Vec<Notice>,
}
