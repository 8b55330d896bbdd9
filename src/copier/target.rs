//! The end that is written: a log directory or a cluster.

use bytes::Bytes;
use klamm_record::BatchHeader;
use klamm_types::{Boxed, TopicName, TopicPartition};

use super::{CopyError, Description, Gap, PartitionError, Report, SkippedItem};

/// The copier makes one call at a time, on the main thread, while other threads read the source. A call may therefore
/// block on file I/O. It should not retry for long, because all partitions wait for it.
///
/// A [`PartitionError`] affects one partition or topic. The error of a whole call ends the copy, unless [`CopyError::is_transient`].
pub trait Target: Send {
    /// Creates the topics and partitions that are missing, and applies the topics' settings. Called at the start of each
    /// round, mostly with nothing to change. If a topic's ID has changed, it is rejected or handled as by
    /// [`Target::start_anew`].
    fn prepare<'a>(&'a mut self, description: &'a Description) -> Boxed<'a, Result<Prepared, CopyError>>;

    /// One result for each of these prepared partitions, in their order. Called before the first write, and again after
    /// a transient error or a cut.
    fn positions<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Result<Vec<Result<Position, PartitionError>>, CopyError>>;

    /// Appends at most one run to each partition. Returns one result for each run, in their order.
    fn write<'a>(
        &'a mut self,
        runs: &'a [Run],
    ) -> Boxed<'a, Result<Vec<Result<(), PartitionError>>, CopyError>>;

    /// Takes the end of a partition out of the log. A backup keeps it beside the log.
    fn cut<'a>(&'a mut self, cut: &'a Cut) -> Boxed<'a, Result<(), PartitionError>>;

    /// The source's topic, which has no ID, was deleted and created again. A backup sets its copy aside, and other targets
    /// reject. [`Target::prepare`] is called next.
    fn start_anew<'a>(&'a mut self, topic: &'a TopicName) -> Boxed<'a, Result<(), PartitionError>>;

    /// Makes all writes durable, and then stores the groups, ACLs and quotas. Called at the end of each round, even of an
    /// interrupted one. Returns what could not be applied.
    fn commit<'a>(&'a mut self, checkpoint: &'a Checkpoint)
    -> Boxed<'a, Result<Vec<SkippedItem>, CopyError>>;

    /// See [`Report::expired_records`].
    fn expired_records(&self) -> Option<u64> {
        None
    }
}

#[derive(Debug, Clone, Default)]
pub struct Prepared {
    /// The topics that cannot be written in this round.
    pub rejected: Vec<(TopicName, PartitionError)>,
    /// The topics that are no longer copied, because they have been promoted. That is not a failure.
    pub promoted: Vec<TopicName>,
    /// The partitions whose logs begin again elsewhere. What has been read for them is dropped.
    pub restarted: Vec<TopicPartition>,
    /// The partitions of which the target has lost copied records. They are restarted too.
    pub lost: Vec<TopicPartition>,
    /// For example, settings that the target does not know.
    pub skipped: Vec<SkippedItem>,
}

/// What a target has of a partition, in the source's offsets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    pub start: i64,
    /// The copy continues here.
    pub end: i64,
    /// `None` if the log is empty or does not have the source's batches. Nothing is compared then.
    pub last: Option<LastBatch>,
    /// [`Description::time_ms`] of the last round that copied this partition to its end, if the target remembers it.
    pub complete_at_ms: Option<i64>,
    /// When the first of its records was read, if the target remembers it.
    pub begun_at_ms: Option<i64>,
    /// The lowest `delete.retention.ms` that the source is known to have had since the copy was complete, if it has raised it.
    pub earlier_delete_retention_ms: Option<i64>,
    /// Whether the copy begins here. What the source has deleted before is then no gap.
    pub is_new: bool,
}

/// Identifies the last batch of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastBatch {
    pub base_offset: i64,
    pub next_offset: i64,
    pub leader_epoch: i32,
    pub crc: u32,
    pub max_timestamp_ms: i64,
    /// Whether it has a record for each offset.
    pub is_full: bool,
}

impl LastBatch {
    pub fn has_position_of(&self, other: &Self) -> bool {
        (self.base_offset, self.next_offset, self.leader_epoch)
            == (other.base_offset, other.next_offset, other.leader_epoch)
    }

    /// Whether it is the same batch, apart from records that were erased from either. That keeps the max timestamp.
    pub fn is_same_as(&self, other: &Self) -> bool {
        let is_erased = !(self.is_full && other.is_full) && self.max_timestamp_ms == other.max_timestamp_ms;
        self.has_position_of(other) && (self.crc == other.crc || is_erased)
    }
}

impl From<&BatchHeader> for LastBatch {
    fn from(header: &BatchHeader) -> Self {
        Self {
            base_offset: header.base_offset.0,
            next_offset: header.next_offset().0,
            leader_epoch: header.leader_epoch.0,
            crc: header.crc,
            max_timestamp_ms: header.max_timestamp_ms,
            is_full: header.is_full(),
        }
    }
}

/// Consecutive batches of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    pub partition: TopicPartition,
    /// The target's end before this run. No batch begins below it, but offsets may jump forward anywhere.
    pub from: i64,
    /// Whole batches of format 2 with valid CRCs, including markers and empty batches. Empty if only `next` or
    /// `source_start` has moved.
    pub batches: Bytes,
    /// The target's end after this run: the end of the last batch or, without batches, any offset from `from` on.
    pub next: i64,
    /// The highest leader epoch in `batches`.
    pub leader_epoch: Option<i32>,
    /// The source's log start offset, at most `next`. It may lie inside a batch, so a target moves its start after
    /// appending. A backup does so only in a log that was empty.
    pub source_start: i64,
    /// Records before `batches` that the source deleted before they were copied. A backup stores this first, so that a
    /// kill cannot hide it.
    pub gap: Option<Gap>,
    /// Instead of `gap`, if the records were [purged](super::Source::is_purged).
    pub purged: Option<Gap>,
}

/// Where a copy has to end so that it can continue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cut {
    pub partition: TopicPartition,
    /// Every batch that ends after this offset is cut. At or below the log's start, the log becomes empty and ends here.
    pub offset: i64,
    /// If set, batches with a higher leader epoch are cut too.
    pub leader_epoch: Option<i32>,
    pub cause: CutCause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CutCause {
    /// The source has lost these records, as in an unclean election.
    Diverged,
    /// The whole partition is copied again.
    Recopy,
}

/// The result of a round.
#[derive(Debug, Clone)]
pub struct Checkpoint {
    /// The source at the start of the round, without rejected topics. Group offsets are clamped to what the target has;
    /// those in stopped partitions are left out.
    pub description: Description,
    /// The ends that were reached, and everything since the copier started.
    pub report: Report,
    /// Whether the copier ends after this.
    pub is_last: bool,
}
