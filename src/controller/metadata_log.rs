//! `__cluster_metadata-0` on disk: formatting as by `kafka-storage format`, appending decisions, and deleting segments
//! that snapshots cover.
//!
//! A new directory gets the snapshot `00000000000000000000-0000000000.checkpoint`, with the features to begin with and,
//! on a standalone node, the voters.

use std::path::Path;
use std::sync::Arc;

use klamm_config::BrokerConfig;
use klamm_metadata::record::LEVELS;
use klamm_metadata::snapshot::{SnapshotHead, SnapshotId, SnapshotWriter};
use klamm_metadata::{Image, MetadataRecord};
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_record::{BatchBuilder, Compression};
use klamm_storage::disk::SyncSet;
use klamm_storage::{AppendOrigin, Disk, Log, LogDirContext, LogOptions, OpenHints, ReadError};
use klamm_types::{Assignment, LeaderEpoch, METADATA_TOPIC, Offset, TopicName, TopicPartition, Uuid};

use super::brokers::feature_records;
use super::error::ControllerError;
use super::preflight::NodeIdentity;
use super::replay::{Replayed, io};
use super::snapshots::{SnapshotJob, SnapshotLimits, Snapshots};

/// The level that a new directory is formatted with.
const NEWEST_LEVEL: i16 = *LEVELS.end();

/// The metadata log and its snapshots.
#[derive(Debug)]
pub(super) struct MetadataLog {
    pub(super) log: Log,
    batch: BatchBuilder,
    pub(super) snapshots: Snapshots,
    /// The bytes appended since the last snapshot.
    bytes_since_snapshot: u64,
    last_timestamp_ms: i64,
}

/// The location and owner of the metadata log.
pub(super) struct MetadataDir<'a> {
    pub home: &'a LogDirContext,
    pub identity: &'a NodeIdentity,
    pub config: &'a BrokerConfig,
    /// All directories were shut down cleanly.
    pub is_clean: bool,
    pub now_ms: i64,
}

impl MetadataDir<'_> {
    fn disk(&self) -> &dyn Disk {
        &*self.home.disk
    }

    /// Writes what `kafka-storage format` writes: the initial features and, as with `--standalone`, the voters.
    pub(super) fn format(&self, voters: Option<VotersRecord>) -> Result<(), ControllerError> {
        let dir = self.identity.dir();
        let head = SnapshotHead {
            id: SnapshotId::BOOTSTRAP,
            last_contained_timestamp_ms: self.now_ms,
            now_ms: self.now_ms,
            voters,
        };
        let mut snapshot = SnapshotWriter::new(&head, NEWEST_LEVEL)?;
        for record in feature_records() {
            snapshot.append(&record)?;
        }
        let path = dir.join(SnapshotId::BOOTSTRAP.file_name());
        let mut set = SyncSet::on(self.disk());
        set.add_name(&dir);
        set.replace(&path, &snapshot.finish()?).map_err(io(&path))?;
        set.sync().map_err(io(&path))
    }

    /// Opens the log and truncates a torn tail.
    pub(super) fn open(&self, replayed: &Replayed) -> Result<MetadataLog, ControllerError> {
        let dir = self.identity.dir();
        let log = self.open_log(&dir, replayed)?;
        let start = log.first_segment_base_offset();
        let mut snapshots = Snapshots::list(self.disk(), &dir, start, SnapshotLimits::of(self.config))?;
        snapshots.remove_leftovers(self.disk())?;
        Ok(MetadataLog {
            log,
            batch: BatchBuilder::new(Compression::NONE),
            snapshots,
            bytes_since_snapshot: replayed.bytes_since_snapshot,
            last_timestamp_ms: replayed.last_timestamp_ms,
        })
    }

    fn open_log(&self, dir: &Path, replayed: &Replayed) -> Result<Log, ControllerError> {
        let partition = TopicPartition::new(metadata_topic()?, 0);
        let home = self.home;
        let options = log_options(self.config);
        let now_ms = self.now_ms;
        let snapshot_end = replayed.snapshot.map(|id| id.end_offset);
        let clean = self.is_clean && replayed.is_closed_cleanly();
        // Otherwise only the indexes can be stale, because replay has validated every batch. After a crash that includes
        // the previous segment's, which may not have been synced after a roll.
        let may_be_behind = if self.is_clean { 1 } else { 2 };
        let synced_to =
            replayed.segments.iter().rev().take(may_be_behind).next_back().copied().unwrap_or_default();
        let hints = OpenHints {
            clean,
            recovery_point: if clean { replayed.end_offset } else { synced_to.min(replayed.end_offset) },
            log_start_offset: snapshot_end.filter(|_| replayed.segments.is_empty()),
            ..OpenHints::default()
        };
        let unsynced_from = if self.is_clean { replayed.end_offset } else { hints.recovery_point };
        let (mut log, recovered) =
            Log::open_unsynced_from(home, dir, partition, options, hints, unsynced_from, now_ms)?;
        if let Some(error) = recovered.error {
            tracing::warn!(
                bytes_truncated = recovered.bytes_truncated,
                error,
                "metadata log truncated after its last valid batch"
            );
        }
        if let Some(end) = snapshot_end.filter(|end| log.log_end_offset() < *end) {
            log.truncate_fully_and_start_at(end, now_ms)?;
        }
        if log.log_end_offset() != replayed.end_offset {
            return Err(ControllerError::Damaged {
                file: dir.to_owned(),
                why: format!(
                    "the log end offset is {}, but its readable records end at offset {}",
                    log.log_end_offset(),
                    replayed.end_offset
                ),
            });
        }
        if log.topic_id().is_none() {
            log.assign_topic_id(Uuid::ONE)?;
        }
        Ok(log)
    }
}

impl MetadataLog {
    pub(super) fn snapshots(&mut self) -> &mut Snapshots {
        &mut self.snapshots
    }

    /// `age_ms` is the time since the last snapshot or this process was started. Where no process runs for long, the segments
    /// that have rolled show the age instead.
    pub(super) fn is_snapshot_due(&self, age_ms: i64) -> bool {
        const SEGMENTS_MAX: usize = 2;
        let end = self.snapshots.latest().map_or(Offset::ZERO, |id| id.end_offset);
        let later_segments = self.log.segment_base_offsets().filter(|base| *base > end).count();
        let age_ms = if later_segments > SEGMENTS_MAX { i64::MAX } else { age_ms };
        self.snapshots.limits.is_snapshot_due(self.bytes_since_snapshot, age_ms)
    }

    /// Prepares a snapshot of the committed `image` and these voters.
    pub(super) fn begin_snapshot(
        &mut self,
        image: Arc<Image>,
        voters: Option<VotersRecord>,
        level: i16,
        now_ms: i64,
    ) -> SnapshotJob {
        self.bytes_since_snapshot = 0;
        SnapshotJob {
            disk: Arc::clone(self.log.disk()),
            dir: self.log.dir().to_owned(),
            head: SnapshotHead {
                id: SnapshotId { end_offset: image.end_offset(), epoch: image.epoch() },
                last_contained_timestamp_ms: self.last_timestamp_ms,
                now_ms,
                voters,
            },
            image,
            level,
        }
    }

    /// Deletes the segments and snapshots before a snapshot once the size or age limit is exceeded. A crash leaves a
    /// log without gaps that starts at or before a snapshot.
    pub(super) fn apply_retention(&mut self, now_ms: i64) -> Result<(), ControllerError> {
        while let Some(id) = self.snapshots.next_log_start(self.log.size_bytes(), now_ms) {
            let dir = self.log.dir().to_owned();
            let bases: Vec<Offset> = self.log.segment_base_offsets().skip(1).collect();
            for base in bases.into_iter().filter(|base| *base <= id.end_offset) {
                self.log.delete_records_before(base).map_err(|error| impossible(&error))?;
                self.log.apply_retention(now_ms)?;
                // Sync each deletion in order, so that a crash cannot leave a gap.
                self.log.disk().sync_dir(&dir).map_err(io(&dir))?;
            }
            self.log.delete_records_before(id.end_offset).map_err(|error| impossible(&error))?;
            self.forget_snapshots_before(id, now_ms)?;
        }
        Ok(())
    }

    fn forget_snapshots_before(&mut self, id: SnapshotId, now_ms: i64) -> Result<(), ControllerError> {
        let dir = self.log.dir().to_owned();
        for outdated in self.snapshots.forget_before(id) {
            let path = dir.join(outdated.file_name());
            let deleted = dir.join(outdated.deleted_name());
            self.log.disk().rename(&path, &deleted).map_err(io(&path))?;
            let due_ms = now_ms.saturating_add(self.log.options().file_delete_delay_ms);
            self.log.deletions().add_file(deleted, due_ms);
            tracing::info!(snapshot = %path.display(), "metadata snapshot deleted: superseded by a newer one");
        }
        Ok(())
    }

    /// Encodes `records` into `out` as one batch, which makes them atomic.
    pub(super) fn encode(
        &mut self,
        records: &[MetadataRecord],
        level: i16,
        now_ms: i64,
        out: &mut Vec<u8>,
    ) -> Result<(), ControllerError> {
        self.batch.clear();
        append_records(&mut self.batch, records, level, now_ms)?;
        self.batch.build_into(out).map_err(unwritable)
    }

    /// Appends complete batches without flushing them.
    pub(super) fn append(
        &mut self,
        epoch: LeaderEpoch,
        batches: &[u8],
        now_ms: i64,
    ) -> Result<(), ControllerError> {
        self.log.append_as_leader(batches, epoch, AppendOrigin::Quorum, now_ms)?;
        self.note_appended(batches.len() as u64, now_ms);
        Ok(())
    }

    /// Counts bytes toward the next snapshot.
    pub(super) fn note_appended(&mut self, bytes: u64, timestamp_ms: i64) {
        self.bytes_since_snapshot += bytes;
        self.last_timestamp_ms = self.last_timestamp_ms.max(timestamp_ms);
    }

    /// Registers a snapshot fetched from the leader and deletes the older ones.
    pub(super) fn note_installed(&mut self, id: SnapshotId, now_ms: i64) -> Result<(), ControllerError> {
        let dir = self.log.dir().to_owned();
        self.snapshots.take_in(&**self.log.disk(), &dir, id)?;
        self.bytes_since_snapshot = 0;
        self.forget_snapshots_before(id, now_ms)
    }

    /// Closes the log cleanly.
    pub(super) fn close(&mut self) -> Result<(), ControllerError> {
        Ok(self.log.close_clean()?)
    }
}

fn metadata_topic() -> Result<TopicName, ControllerError> {
    TopicName::new(METADATA_TOPIC).map_err(|error| ControllerError::System(error.to_string()))
}

fn append_records(
    batch: &mut BatchBuilder,
    records: &[MetadataRecord],
    level: i16,
    now_ms: i64,
) -> Result<(), ControllerError> {
    for record in records {
        let value = record.encode(level).map_err(unwritable)?;
        batch.append(now_ms, None, Some(&value), []);
    }
    Ok(())
}

fn unwritable(error: impl std::fmt::Display) -> ControllerError {
    ControllerError::Record(error.to_string())
}

/// A snapshot's offset is committed, so it is always a valid log start offset.
fn impossible(error: &ReadError) -> ControllerError {
    ControllerError::System(error.to_string())
}

/// The metadata log has no time or size retention of its own, and the quorum flushes it explicitly.
fn log_options(config: &BrokerConfig) -> LogOptions {
    LogOptions {
        segment_bytes: u64::from(config.metadata_log.segment_bytes),
        segment_ms: config.metadata_log.segment_ms,
        retention_ms: -1,
        retention_bytes: -1,
        delete_old_segments: false,
        assignment: if config.quorum.is_some() { Assignment::Replicated } else { Assignment::OnlyReplica },
        ..LogOptions::default()
    }
}
