//! Creates, opens, closes and deletes a log.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::slice;
use std::sync::{Arc, Weak};

use klamm_types::{Offset, TopicPartition, Uuid};
use klamm_workers::SyncException;

use super::aborted::AbortChecks;
use super::recovery_snapshots::SnapshotState;
use super::{CopyMode, FlushKind, Log};
use crate::bursts::Bursts;
use crate::checkpoint::{PARTITION_METADATA_FILE, render_partition_metadata};
use crate::damage::{Damage, DamageKind};
use crate::deletions::DeletionQueue;
use crate::disk::{Access, Disk, create_dir_durably, file_bytes_max};
use crate::error::StorageError;
use crate::journal::Journal;
use crate::kept;
use crate::leader_epochs::LeaderEpochs;
use crate::log_files::LogLocation;
use crate::offset_checkpoints::{Checkpoint, Generation, OffsetCheckpoints};
use crate::options::LogOptions;
use crate::partition_dir::DIR_NAME_MAX;
use crate::producer_state::ProducerStateManager;
use crate::recovery::{self, LoadedLog, OpenHints, Recovered};
use crate::segment::Segment;

/// What all logs of one log directory share.
#[derive(Debug, Clone)]
pub struct LogDirContext {
    /// The guarded disk: its first failed write takes all of the logs offline.
    pub disk: Arc<dyn Disk>,
    pub deletions: Arc<DeletionQueue>,
    pub bursts: Arc<Bursts>,
    pub checkpoints: Arc<OffsetCheckpoints>,
    pub journal: Option<Arc<Journal>>,
}

impl LogDirContext {
    /// A context outside any log directory, with its own deletion queue and no checkpoints.
    pub fn new(disk: Arc<dyn Disk>) -> Self {
        Self {
            disk,
            deletions: Arc::default(),
            bursts: Arc::default(),
            checkpoints: Arc::default(),
            journal: None,
        }
    }
}

/// Lets a log roll before one of its files reaches the limit of this process.
pub(super) fn within_file_size_limit(options: LogOptions) -> LogOptions {
    LogOptions {
        segment_bytes: options.segment_bytes.min(file_bytes_max()),
        segment_index_bytes: options.segment_index_bytes.min(file_bytes_max()),
        ..options
    }
}

fn create_empty_dir(
    context: &LogDirContext,
    dir: &Path,
    partition: &TopicPartition,
) -> Result<(), StorageError> {
    let disk = &context.disk;
    if disk.stat(dir).map_err(StorageError::io("stat", dir))?.is_some() {
        let entries = disk.list(dir).map_err(StorageError::io("list", dir))?;
        if !entries.is_empty() {
            return Err(StorageError::Exists { path: dir.to_owned() });
        }
    }
    log_missing_dir(context, dir, partition);
    context.checkpoints.forget(&**disk, slice::from_ref(partition))?;
    disk.create_dir(dir).map_err(StorageError::io("create", dir))
}

/// A cleaner point beyond a lost end would pass the loss off as compaction. A point of 0 would mark the log as a copy.
fn remaining_cleaner_point(checkpointed: Option<Offset>, cut_offset: Offset) -> Option<Offset> {
    match checkpointed {
        Some(point) if point > cut_offset => (cut_offset > Offset::ZERO).then_some(cut_offset),
        point => point,
    }
}

/// A flush syncs the entry of each segment in which it has records.
fn synced_base(loaded: &LoadedLog, has_unsynced_entries: bool) -> Offset {
    let mut bases = loaded.segments.iter().map(|it| it.base);
    bases.rfind(|base| !has_unsynced_entries || *base < loaded.flushed_offset).unwrap_or(Offset::UNKNOWN)
}

impl Log {
    /// Creates an empty log, with `partition.metadata` if a topic id is given. Fails with `Exists` if the directory is
    /// not empty.
    pub fn create(
        context: &LogDirContext,
        dir: &Path,
        partition: TopicPartition,
        topic_id: Option<Uuid>,
        options: LogOptions,
        now_ms: i64,
    ) -> Result<Self, StorageError> {
        create_empty_dir(context, dir, &partition)?;
        let options = within_file_size_limit(options);
        let location = LogLocation::new(Arc::clone(&context.disk), dir, &options);
        let preallocated_len = options.preallocate.then_some(options.segment_bytes);
        let jitter_ms = options.random_jitter_ms();
        let segment = Segment::create(&location, Offset::ZERO, jitter_ms, preallocated_len, now_ms)?;
        let mut log = Self {
            location,
            partition,
            topic_id: None,
            options,
            segments: vec![segment],
            log_start_offset: Offset::ZERO,
            local_log_start_offset: Offset::ZERO,
            high_watermark: Offset::ZERO,
            log_end_offset: Offset::ZERO,
            durable_offset: Offset::ZERO,
            synced_offset: Offset::ZERO,
            flushed_offset: Offset::ZERO,
            last_batch: None,
            durable_batch: None,
            journal: context.journal.clone(),
            producers: ProducerStateManager::default(),
            epochs: LeaderEpochs::default(),
            has_unstored_epochs: false,
            has_unwritten_epoch: false,
            deletions: Arc::clone(&context.deletions),
            bursts: Arc::clone(&context.bursts),
            checkpoints: Arc::clone(&context.checkpoints),
            generation: Generation::default(),
            dir_changes: 1,
            dir_changes_synced: 0,
            synced_base: Offset::UNKNOWN,
            is_dir_synced: false,
            unsynced_snapshots: Vec::new(),
            unsynced_indexes: Vec::new(),
            has_unsynced_topic_id: false,
            has_synced_markers: false,
            recovery_snapshot: None,
            unflushed_since_ms: None,
            flush_request: None,
            has_flusher: false,
            is_modified: true,
            aborts: AbortChecks::default(),
            gap_checkpoint: None,
            cleaner_point: None,
            cleaning: Weak::new(),
            swap: None,
            time_ranges: None,
            header_scan_bytes: 0,
            copy_mode: CopyMode::None,
            mirror: None,
            losses: None,
        };
        if let Some(topic_id) = topic_id {
            log.assign_topic_id(topic_id)?;
        }
        log.assert_invariants();
        Ok(log)
    }

    /// Opens a log, and recovers it if needed.
    ///
    /// After a clean shutdown, only the end of the last segment is read. Otherwise every batch from the recovery point
    /// on is validated, and the log is truncated at the first invalid one.
    ///
    /// # Errors
    /// An I/O error, or corruption that recovery may not repair.
    pub fn open(
        context: &LogDirContext,
        dir: &Path,
        partition: TopicPartition,
        options: LogOptions,
        hints: OpenHints,
        now_ms: i64,
    ) -> Result<(Self, Recovered), StorageError> {
        let unsynced_from = if hints.clean { Offset(i64::MAX) } else { hints.recovery_point };
        Self::open_unsynced_from(context, dir, partition, options, hints, unsynced_from, now_ms)
    }

    /// Like [`Log::open`], for a caller that has recovery check more than what may be unsynced. Only the batches from
    /// `unsynced_from` on are written again.
    pub fn open_unsynced_from(
        context: &LogDirContext,
        dir: &Path,
        partition: TopicPartition,
        options: LogOptions,
        hints: OpenHints,
        unsynced_from: Offset,
        now_ms: i64,
    ) -> Result<(Self, Recovered), StorageError> {
        let options = within_file_size_limit(options);
        let location = LogLocation::new(Arc::clone(&context.disk), dir, &options);
        let loaded = recovery::load(&location, &context.deletions, &options, &hints, unsynced_from, now_ms)?;
        let needs_flush = loaded.has_unsynced_sealed_segment();
        let local_start =
            loaded.segments.first().map_or(Offset::ZERO, |it| it.base).max(loaded.log_start_offset);
        let has_unsynced_entries = !hints.clean || loaded.may_have_new_files();
        let synced_base = synced_base(&loaded, has_unsynced_entries);
        let mut log = Self {
            location,
            partition,
            topic_id: loaded.topic_id,
            options,
            segments: loaded.segments,
            log_start_offset: loaded.log_start_offset,
            local_log_start_offset: local_start,
            high_watermark: local_start,
            log_end_offset: loaded.log_end_offset,
            durable_offset: loaded.flushed_offset,
            synced_offset: loaded.flushed_offset,
            flushed_offset: loaded.flushed_offset,
            last_batch: None,
            durable_batch: None,
            journal: context.journal.clone(),
            producers: loaded.producers,
            epochs: loaded.epochs,
            has_unstored_epochs: false,
            has_unwritten_epoch: false,
            deletions: Arc::clone(&context.deletions),
            bursts: Arc::clone(&context.bursts),
            checkpoints: Arc::clone(&context.checkpoints),
            generation: Generation::default(),
            dir_changes: has_unsynced_entries.into(),
            dir_changes_synced: 0,
            synced_base,
            is_dir_synced: hints.clean,
            unsynced_snapshots: loaded.unsynced_snapshots,
            unsynced_indexes: loaded.unsynced_indexes,
            // Any earlier flush has synced it.
            has_unsynced_topic_id: loaded.topic_id.is_some() && hints.recovery_point == Offset::ZERO,
            has_synced_markers: false,
            recovery_snapshot: loaded.recovery_snapshot.map(SnapshotState::at),
            unflushed_since_ms: (loaded.flushed_offset < loaded.log_end_offset).then_some(now_ms),
            flush_request: needs_flush.then_some(FlushKind::Background),
            has_flusher: false,
            is_modified: false,
            aborts: AbortChecks::below(loaded.log_end_offset),
            gap_checkpoint: loaded.gap_checkpoint,
            cleaner_point: None,
            cleaning: Weak::new(),
            swap: None,
            time_ranges: None,
            header_scan_bytes: 0,
            copy_mode: CopyMode::None,
            mirror: loaded.mirror.map(Box::new),
            losses: loaded.losses.if_any().map(Box::new),
        };
        log.finish_opening(&hints, &loaded.recovered, loaded.last_gap_end)?;
        log.cleaner_point = remaining_cleaner_point(hints.cleaner_point, loaded.cut_offset);
        Ok((log, loaded.recovered))
    }

    fn finish_opening(
        &mut self,
        hints: &OpenHints,
        recovered: &Recovered,
        last_gap_end: Offset,
    ) -> Result<(), StorageError> {
        if recovered.segments_dropped > 0 {
            // They must not come back among the segments that are rolled from now on.
            self.sync_dir()?;
        }
        if self.log_end_offset < hints.recovery_point {
            // Flushed data was lost. The recovery point must not cover the new records at those offsets.
            self.checkpoints.lower(&*self.location.disk, &self.partition, self.log_end_offset)?;
        }
        self.lower_gap_checkpoint()?;
        if last_gap_end > self.flushed_offset {
            // The next recovery must accept this gap too, even if the log has other replicas by then.
            self.flush()?;
            self.raise_gap_checkpoint(last_gap_end)?;
            self.sync_dir_up_to(self.dir_changes)?;
        }
        self.advance_high_watermark(hints.high_watermark.unwrap_or(self.log_start_offset));
        if self.visible_end_offset() < self.log_end_offset {
            // Records that a killed process left in the page cache must be durable before they become visible.
            self.sync_records()?;
        }
        self.assert_invariants();
        // Startup may open thousands of logs, and most are not needed soon.
        self.close_files();
        Ok(())
    }

    pub(crate) fn close_files(&mut self) {
        self.segments.iter_mut().for_each(Segment::close_files);
    }

    /// Closes the files of the segments that were not used since the last call.
    pub fn close_unused_files(&mut self) {
        self.segments.iter_mut().for_each(Segment::close_if_unused);
    }

    /// Closes this log's files if too many are open. They are reopened on demand.
    pub fn limit_open_files(&mut self) {
        if self.location.disk.is_near_open_files_limit() {
            self.close_files();
        }
    }

    /// Writes `partition.metadata`. Fails with `Rejected` if the log already has a different topic id.
    pub fn assign_topic_id(&mut self, topic_id: Uuid) -> Result<(), StorageError> {
        match self.topic_id {
            Some(there) if there == topic_id => return Ok(()),
            Some(there) => {
                let dir = self.location.dir.display();
                return Err(StorageError::Rejected(format!(
                    "{dir} belongs to topic id {there}, not {topic_id}"
                )));
            }
            None => {}
        }
        // The first flush syncs it. A file torn by a power failure is treated as missing and rewritten.
        let path = self.location.named(PARTITION_METADATA_FILE);
        let bytes = render_partition_metadata(topic_id);
        let file =
            self.location.disk.open(&path, Access::Replace).map_err(StorageError::io("open", &path))?;
        file.write_at(&mut [IoSlice::new(&bytes)], 0).map_err(StorageError::io("write", &path))?;
        self.topic_id = Some(topic_id);
        self.has_unsynced_topic_id = true;
        self.dir_changes += 1;
        Ok(())
    }

    /// Whether it has been created or written since it was opened.
    pub fn is_modified(&self) -> bool {
        self.is_modified
    }

    /// Prepares a clean shutdown, so that the next startup checks only the last batch: adds the final index entries,
    /// trims the files, writes a producer snapshot, and syncs. The log must not be written afterward. After an error,
    /// the log directory must not be marked clean.
    pub fn close_clean(&mut self) -> Result<(), StorageError> {
        let _exception = SyncException::EndOfLog.allow();
        self.abort_cleaning();
        self.complete_swap()?;
        self.remove_obsolete_orphans()?;
        self.withdraw_synced_markers()?;
        if self.is_modified {
            self.check_no_later_segment()?;
            self.write_time_ranges(false);
            let slot = self.segments.len() - 1;
            self.segments[slot].finish(&self.location)?;
            self.unsynced_indexes.push(self.segments[slot].base);
            self.is_modified = false;
        }
        let snapshot = self.producers.take_snapshot(&self.location)?;
        if snapshot.is_some() {
            self.unsynced_snapshots.extend(snapshot);
            self.dir_changes += 1;
        }
        if self.log_end_offset == Offset::ZERO && self.generation.is_first() {
            // The log was never written, so the next startup can recreate whatever a power failure loses.
            self.close_files();
            return Ok(());
        }
        self.flush()?;
        // The last records may have waited for this sync, and no other replica has a say.
        if self.options.situation(self.dir()).has_no_other_replica() {
            self.advance_high_watermark(self.log_end_offset);
        }
        self.close_files();
        Ok(())
    }

    /// Renames the directory to `…-delete`, which the next startup would also remove, and returns the new path. Regions
    /// held by readers stay valid.
    pub fn rename_for_delete(&mut self, unique: Uuid) -> Result<PathBuf, StorageError> {
        self.generation.advance();
        self.rename_dir(&dir_name_for_delete(&self.partition, unique))
    }

    /// As [`Log::rename_for_delete`], to `…-stray`, which nothing removes.
    pub(crate) fn rename_as_stray(&mut self, unique: Uuid) -> Result<PathBuf, StorageError> {
        self.generation.advance();
        self.rename_dir(&dir_name_for_stray(&self.partition, unique))
    }

    /// Durably moves its `.kept` files into a new `…-stray` directory, which it returns. `None` if there are none.
    pub fn set_kept_files_aside(&self, unique: Uuid) -> Result<Option<PathBuf>, StorageError> {
        let _exception = SyncException::EndOfLog.allow();
        let (disk, dir) = (&*self.location.disk, self.dir());
        if kept::names_in(disk, dir).map_err(StorageError::io("list", dir))?.is_empty() {
            return Ok(None);
        }
        let stray = self.directory().join(dir_name_for_stray(&self.partition, unique));
        create_dir_durably(disk, &stray).map_err(StorageError::io("create", &stray))?;
        kept::move_all(disk, dir, &stray).map_err(StorageError::io("move the .kept files of", dir))?;
        Ok(Some(stray))
    }

    pub(super) fn rename_dir(&mut self, name: &str) -> Result<PathBuf, StorageError> {
        let _exception = SyncException::EndOfLog.allow();
        self.abort_cleaning();
        self.complete_swap()?;
        // SMB refuses to rename a directory that has open files.
        self.close_files();
        let target = self.directory().join(name);
        self.deletions.rename_dir(&*self.location.disk, &self.location.dir, &target)?;
        self.location.dir.clone_from(&target);
        Ok(target)
    }
}

/// Logs an error if the new log replaces one that had records. The checkpoint entries of a deleted topic are removed
/// before its name is reused, so they do not trigger this.
fn log_missing_dir(context: &LogDirContext, dir: &Path, partition: &TopicPartition) {
    let checkpointed = |kind| context.checkpoints.offset(kind, partition).unwrap_or_default();
    let lost = checkpointed(Checkpoint::LogStartOffset)..checkpointed(Checkpoint::RecoveryPoint);
    if !lost.is_empty() && dir.ends_with(partition.to_string()) {
        let why = "the partition's directory is missing and was replaced by an empty log";
        // It needs no advice: a node that has the only replica does not start without it.
        tracing::error!("{}", Damage::new(DamageKind::Missing, dir, lost, why).description());
    }
}

/// `<topic>-<partition>.<32 hexadecimal digits>-delete`, with the topic name shortened if needed.
pub fn dir_name_for_delete(partition: &TopicPartition, unique: Uuid) -> String {
    capped_dir_name(partition, unique, "-delete")
}

/// As [`dir_name_for_delete`], with `-stray`.
pub fn dir_name_for_stray(partition: &TopicPartition, unique: Uuid) -> String {
    capped_dir_name(partition, unique, "-stray")
}

pub(super) fn capped_dir_name(partition: &TopicPartition, unique: Uuid, suffix: &str) -> String {
    let digits: String = unique.0.iter().map(|byte| format!("{byte:02x}")).collect();
    let tail = format!("-{}.{digits}{suffix}", partition.partition);
    let topic = partition.topic.as_str();
    let kept = topic.len().min(DIR_NAME_MAX - tail.len());
    format!("{}{tail}", &topic[..kept])
}

#[cfg(test)]
mod tests {
    use klamm_types::TopicName;

    use super::*;

    #[test]
    fn names_of_deleted_directories_fit_the_file_system() {
        let unique = Uuid([0xab; 16]);
        let short = TopicPartition::new(TopicName::new("t").unwrap(), 3);
        let hex = "ab".repeat(16);
        assert_eq!(dir_name_for_delete(&short, unique), format!("t-3.{hex}-delete"));
        let long = TopicPartition::new(TopicName::new(&"x".repeat(249)).unwrap(), i32::MAX);
        for name in [dir_name_for_delete(&long, unique), dir_name_for_stray(&long, unique)] {
            assert_eq!(name.len(), 255);
            assert!(name.starts_with("xxx") && name.contains(&hex));
        }
    }
}
