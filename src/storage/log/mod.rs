//! The log of one partition (Kafka's `UnifiedLog`): segments, producer state, leader epochs and offsets.
//!
//! ```text
//! log_start <= last_stable     <= high_watermark <= log_end
//! log_start <= local_log_start <= high_watermark
//!              flushed <= synced <= durable <= log_end
//! ```
//! A [`Log`] has no lock; its owner holds one. Read results stay valid without the lock. Calls block for at most a page
//! cache write, except opening, truncation and [`FlushTicket::sync`], which wait for the disk. So does a roll, unless
//! the owner has called [`Log::rely_on_flusher`].
//!
//! The leader calls `append_as_leader`, and a follower `append_as_follower`. When either returns, the bytes are in the
//! page cache; everything below [`Log::durable_offset`] is on the disk. After a failed write or sync, the whole log
//! directory is offline and every call that uses the disk fails.

mod aborted;
mod append;
mod clean;
mod flush;
mod for_readers;
mod gap_checkpoint;
mod invariants;
mod journaling;
mod lifecycle;
mod losses;
mod mirror;
mod names;
mod producer_history;
mod producers;
mod read;
mod records_ticket;
mod recovery_snapshots;
mod relocate;
mod retention;
mod roll;
mod swap;
mod synced_markers;
mod tier;
mod truncate;
mod verification;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

pub use append::Appended;
pub use clean::Dirtiness;
pub(super) use clean::{LastRecord, SourceSegment};
pub use flush::FlushTicket;
pub use journaling::JournalTicket;
use journaling::LastBatch;
use klamm_types::{LeaderEpoch, Offset, TopicPartition, Uuid};
pub use lifecycle::{LogDirContext, dir_name_for_delete, dir_name_for_stray};
pub use mirror::{CopyMode, PROMOTION_EPOCH_STEP};
pub use read::{ReadSlice, ReadStart};
pub use records_ticket::RecordsTicket;
pub use relocate::{CopyChunk, dir_name_for_future};
pub use retention::Deleted;
pub use tier::{RemotePart, StableSegment};

use super::bursts::Bursts;
use super::deletions::DeletionQueue;
use super::disk::Disk;
use super::error::StorageError;
use super::journal::Journal;
use super::leader_epochs::{EpochEnd, LeaderEpochs};
use super::log_files::LogLocation;
use super::mirror_checkpoint::MirrorCheckpoint;
use super::offset_checkpoints::{Generation, OffsetCheckpoints};
use super::options::LogOptions;
use super::producer_state::ProducerStateManager;
use super::recovery::KnownLosses;
use super::segment::Segment;
use super::time_ranges::PendingRanges;

/// Why a log is to be flushed. Each kind also serves for those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FlushKind {
    /// The entries of the partition's directory, but no records: see [`Log::directory_ticket`].
    Directory,
    /// Nobody waits for it, as after a roll.
    Background,
    /// An acknowledgement waits for the records: see [`Log::records_ticket`]. The rest follows in the background.
    Records,
    /// Somebody waits for all of the log's files.
    Whole,
}

#[derive(Debug)]
pub struct Log {
    location: LogLocation,
    partition: TopicPartition,
    topic_id: Option<Uuid>,
    options: LogOptions,
    /// Sorted by base offset, and never empty. The last one is the active segment.
    segments: Vec<Segment>,
    log_start_offset: Offset,
    local_log_start_offset: Offset,
    high_watermark: Offset,
    log_end_offset: Offset,
    durable_offset: Offset,
    /// Below this offset, the segments themselves are synced. The journal has the other durable batches.
    synced_offset: Offset,
    flushed_offset: Offset,
    last_batch: Option<LastBatch>,
    /// What an entry of the journal follows.
    durable_batch: Option<LastBatch>,
    journal: Option<Arc<Journal>>,
    producers: ProducerStateManager,
    epochs: LeaderEpochs,
    /// The next flush writes the leader epoch checkpoint. Until then, recovery can rebuild the entries from the batches
    /// after the recovery point.
    has_unstored_epochs: bool,
    /// The latest leader epoch has no records yet.
    has_unwritten_epoch: bool,
    deletions: Arc<DeletionQueue>,
    bursts: Arc<Bursts>,
    checkpoints: Arc<OffsetCheckpoints>,
    /// Advances with each truncation, which invalidates flushes that began earlier.
    generation: Generation,
    /// Counts changes to the entries of the partition's directory, and how many of them are synced.
    dir_changes: u64,
    dir_changes_synced: u64,
    /// The directory entries of the segments up to this base offset are durable.
    synced_base: Offset,
    /// The directory's own entry in the log directory is durable.
    is_dir_synced: bool,
    unsynced_snapshots: Vec<Offset>,
    /// Base offsets of sealed or recovered segments, whose indexes the next flush also syncs.
    unsynced_indexes: Vec<Offset>,
    has_unsynced_topic_id: bool,
    /// Its folder has [`crate::log_files::SYNCED_MARKERS_FILE`].
    has_synced_markers: bool,
    recovery_snapshot: Option<Box<recovery_snapshots::SnapshotState>>,
    /// When the oldest unflushed batch was appended.
    unflushed_since_ms: Option<i64>,
    /// See [`Log::take_flush_request`].
    flush_request: Option<FlushKind>,
    /// See [`Log::rely_on_flusher`].
    has_flusher: bool,
    /// The active segment was written to since it was opened.
    is_modified: bool,
    aborts: aborted::AbortChecks,
    /// The first dirty offset.
    cleaner_point: Option<Offset>,
    /// Above this offset, a gap between segments is a loss.
    gap_checkpoint: Option<Offset>,
    /// The abort flag of the cleaning in progress.
    cleaning: Weak<AtomicBool>,
    swap: Option<Box<swap::Swap>>,
    copy_mode: CopyMode,
    /// Set if the log has a `mirror-checkpoint`.
    mirror: Option<Box<MirrorCheckpoint>>,
    /// Set if startup found segments missing.
    losses: Option<Box<KnownLosses>>,
    /// Of the active segment.
    time_ranges: Option<Box<PendingRanges>>,
    /// What a reader of the files takes for the batch headers since the last interim snapshot.
    header_scan_bytes: u64,
}

impl Log {
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// From `partition.metadata`, if it exists.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.topic_id
    }

    /// The partition's directory.
    pub fn dir(&self) -> &Path {
        &self.location.dir
    }

    /// The log directory that contains the partition's directory.
    pub fn directory(&self) -> Arc<PathBuf> {
        let shared = self.checkpoints.directory();
        match self.location.dir.parent() {
            Some(parent) if parent != shared.as_path() => Arc::new(parent.to_owned()),
            _ => Arc::clone(shared),
        }
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.location.disk
    }

    pub fn options(&self) -> &LogOptions {
        &self.options
    }

    /// See [`LogOptions`] for when each setting takes effect.
    pub fn set_options(&mut self, options: LogOptions) {
        self.options = lifecycle::within_file_size_limit(options);
        if self.is_tiered() {
            self.abort_cleaning();
        } else if self.log_start_offset < self.local_log_start_offset {
            self.advance_log_start(self.local_log_start_offset);
        }
        if options.flush_messages > 1 || options.assignment.is_replicated() {
            // A failure has taken the directory offline.
            let _ = self.withdraw_synced_markers();
        }
        if self.is_flush_due_by_count() {
            self.request_flush(FlushKind::Records);
        }
        self.location.index_interval_bytes = options.index_interval_bytes;
    }

    /// The first readable offset. Retention and DeleteRecords advance it.
    pub fn log_start_offset(&self) -> Offset {
        self.log_start_offset
    }

    /// The first offset on this disk. Offsets between the log start offset and this one are in tiered storage.
    pub fn local_log_start_offset(&self) -> Offset {
        self.local_log_start_offset
    }

    /// `log-start-offset-checkpoint` needs an entry only if the log starts after this offset.
    pub fn first_segment_base_offset(&self) -> Offset {
        self.segments.first().map_or(self.log_end_offset, |segment| segment.base)
    }

    pub fn segment_base_offsets(&self) -> impl Iterator<Item = Offset> + '_ {
        self.segments.iter().map(|segment| segment.base)
    }

    /// Every in-sync replica has the records below this offset.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// All transactions below this offset are complete. It limits read_committed consumers.
    pub fn last_stable_offset(&self) -> Offset {
        match self.producers.first_unstable_offset() {
            Some(unstable) => unstable.max(self.log_start_offset).min(self.high_watermark),
            None => self.high_watermark,
        }
    }

    /// The offset of the next record to be appended.
    pub fn log_end_offset(&self) -> Offset {
        self.log_end_offset
    }

    /// The batches below this offset survive a power failure, and may be acknowledged.
    pub fn durable_offset(&self) -> Offset {
        self.durable_offset
    }

    /// Below this offset, the leader epochs and the producer snapshots are durable too.
    pub fn flushed_offset(&self) -> Offset {
        self.flushed_offset
    }

    /// Where recovery starts after a crash: the flushed offset, or the first segment with unsynced indexes if that is
    /// lower.
    pub fn recovery_point(&self) -> Offset {
        self.unsynced_indexes.iter().copied().chain([self.flushed_offset]).min().unwrap_or(Offset::ZERO)
    }

    /// The limit for the high watermark: the durable offset with `flush.messages=1`, otherwise the log end offset.
    pub fn visible_end_offset(&self) -> Offset {
        if self.options.flush_messages <= 1 { self.durable_offset } else { self.log_end_offset }
    }

    pub fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.size).sum()
    }

    pub fn active_segment_bytes(&self) -> u64 {
        self.segments.last().map_or(0, |active| active.size)
    }

    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The leader epoch of the last batch. The latest epoch may be one in which this replica led without writing.
    pub fn last_batch_epoch(&self) -> LeaderEpoch {
        self.leader_epochs().epoch_of(self.log_end_offset.previous()).unwrap_or(LeaderEpoch::UNKNOWN)
    }

    pub fn leader_epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// The end offset of an epoch, for OffsetForLeaderEpoch and divergence checks in Fetch.
    pub fn epoch_end_offset(&self, epoch: LeaderEpoch) -> EpochEnd {
        // A copy does not record its own leader's epoch, nor a source epoch whose records have not arrived yet.
        let latest = self.epochs.latest().filter(|_| self.copy_mode != CopyMode::None);
        self.epochs.end_of(latest.map_or(epoch, |latest| epoch.min(latest)), self.log_end_offset)
    }

    /// Records that a new leader epoch starts at `start`, the log end offset, before its first append (KAFKA-7415). The
    /// entry becomes durable with the flush of its first batch. Losing it earlier is harmless, because the next epoch
    /// starts at the same offset.
    pub fn assign_epoch_start(&mut self, epoch: LeaderEpoch, start: Offset) {
        debug_assert!(start <= self.log_end_offset, "{}: an epoch starts after the end", self.partition);
        self.has_unwritten_epoch |= self.epochs.assign(epoch, start);
    }

    fn store_epochs(&mut self) -> Result<(), StorageError> {
        if self.has_unstored_epochs {
            self.epochs.store(&self.location)?;
            self.has_unstored_epochs = false;
        }
        Ok(())
    }

    /// Advances the high watermark, at most to the log end offset. Returns whether it moved.
    pub fn advance_high_watermark(&mut self, offset: Offset) -> bool {
        let capped = offset.min(self.log_end_offset);
        if capped <= self.high_watermark {
            return false;
        }
        self.high_watermark = capped;
        self.producers.high_watermark_advanced(capped);
        self.assert_offsets();
        true
    }

    pub(super) fn generation(&self) -> &Generation {
        &self.generation
    }

    /// The deletion queue of the log directory.
    pub fn deletions(&self) -> &Arc<DeletionQueue> {
        &self.deletions
    }

    /// Whether a power failure could undo the creation, renaming or removal of a file.
    pub(super) fn has_unsynced_dir_changes(&self) -> bool {
        self.dir_changes > self.dir_changes_synced
    }

    /// The index of the segment that contains `offset`, or of the first segment.
    fn segment_slot(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    fn active(&mut self) -> &mut Segment {
        let last = self.segments.len() - 1;
        &mut self.segments[last]
    }
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, Compression};
    use klamm_types::Assignment;

    use super::*;
    use crate::disk::RealDisk;
    use crate::{AppendOrigin, LogDirContext, OpenHints};

    #[test]
    fn an_idle_partition_costs_less_than_two_kib() {
        assert!(
            size_of::<Log>() + size_of::<Segment>() < 1_536,
            "{} {}",
            size_of::<Log>(),
            size_of::<Segment>()
        );
    }

    fn append(log: &mut Log) {
        let mut builder = BatchBuilder::new(Compression::NONE);
        builder.append(0, None, Some(b"value"), []);
        log.append_as_leader(&builder.build().unwrap(), LeaderEpoch(0), AppendOrigin::Client, 0).unwrap();
    }

    #[test]
    fn a_log_that_was_recovered_or_closed_holds_no_file_open() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::new();
        let context = LogDirContext::new(disk.clone());
        let path = dir.path().join("t-0");
        let id = TopicPartition::from_dir_name("t-0").unwrap();
        let mut log = Log::create(&context, &path, id.clone(), None, LogOptions::default(), 0).unwrap();
        append(&mut log);
        assert_eq!(disk.stats().open_files(), 3);
        drop(log);
        let unclean = OpenHints::default();
        let (mut log, recovered) =
            Log::open(&context, &path, id.clone(), LogOptions::default(), unclean, 0).unwrap();
        assert_eq!((recovered.segments_checked, disk.stats().open_files()), (1, 0));
        append(&mut log);
        log.close_clean().unwrap();
        assert_eq!(disk.stats().open_files(), 0);
        let clean = OpenHints { clean: true, recovery_point: Offset(2), ..OpenHints::default() };
        let (log, recovered) = Log::open(&context, &path, id, LogOptions::default(), clean, 0).unwrap();
        assert_eq!((recovered.segments_checked, log.log_end_offset()), (0, Offset(2)));
    }

    #[test]
    fn closing_commits_the_records_of_an_only_replica_that_waited_for_a_sync() {
        for (assignment, committed) in [(Assignment::OnlyReplica, 1), (Assignment::Replicated, 0)] {
            let dir = tempfile::tempdir().unwrap();
            let context = LogDirContext::new(RealDisk::new());
            let id = TopicPartition::from_dir_name("t-0").unwrap();
            let options = LogOptions { assignment, flush_messages: 1, ..LogOptions::default() };
            let mut log = Log::create(&context, &dir.path().join("t-0"), id, None, options, 0).unwrap();
            append(&mut log);
            log.close_clean().unwrap();
            assert_eq!(log.checkpoint().high_watermark, Offset(committed));
        }
    }

    #[test]
    fn a_log_that_lost_its_only_batch_keeps_no_index_of_it() {
        let dir = tempfile::tempdir().unwrap();
        let context = LogDirContext::new(RealDisk::new());
        let path = dir.path().join("t-0");
        let id = TopicPartition::from_dir_name("t-0").unwrap();
        let mut log = Log::create(&context, &path, id.clone(), None, LogOptions::default(), 0).unwrap();
        append(&mut log);
        drop(log);
        let len = |ending: &str| std::fs::metadata(path.join(format!("{:020}.{ending}", 0))).unwrap().len();
        assert!(len("index") > 0 && len("timeindex") > 0, "room for entries to come");
        std::fs::File::create(path.join(format!("{:020}.log", 0))).unwrap();
        let unclean = OpenHints::default();
        let (mut log, _) = Log::open(&context, &path, id, LogOptions::default(), unclean, 0).unwrap();
        log.close_clean().unwrap();
        assert_eq!((len("log"), len("index"), len("timeindex")), (0, 0, 0));
    }

    #[test]
    fn files_are_closed_after_use_where_too_many_are_open() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::with_files_max(3);
        let context = LogDirContext::new(disk.clone());
        let path = dir.path().join("t-0");
        let id = TopicPartition::from_dir_name("t-0").unwrap();
        let mut log = Log::create(&context, &path, id, None, LogOptions::default(), 0).unwrap();
        for count in 1..4 {
            append(&mut log);
            assert_eq!((log.log_end_offset(), disk.stats().open_files()), (Offset(count), 0));
        }
        let read = log.read(Offset(0), Offset(3), 1 << 20, true).unwrap();
        assert_eq!(disk.stats().open_files(), 1, "the positions of the latest batches are known");
        log.read(Offset(0), Offset(3), 1, true).unwrap();
        assert_eq!(disk.stats().open_files(), 2, "a look-up needs the log and one index");
        let region = read.region;
        log.close_clean().unwrap();
        assert_eq!(
            region.read().unwrap().len() as u64,
            std::fs::metadata(path.join("00000000000000000000.log")).unwrap().len()
        );
    }
}
