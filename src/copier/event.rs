//! What a copy reports while it runs.

use std::time::Duration;
use std::{fmt, io};

use klamm_types::{TopicName, TopicPartition};

use super::partitions::Partitions;
use super::{CopyError, Gap, PartitionError, Report, SkippedItem};

/// All partitions wait while the copier calls it.
pub trait Observer: Send {
    fn event(&mut self, event: Event<'_>);

    /// A copy that follows its source has committed a round. An error ends the copy.
    fn round_committed(&mut self, report: &Report) -> io::Result<()>;

    /// Called whenever the copier is about to wait. Returns the time after which to call it again at the latest.
    fn status(&mut self, status: &Status<'_>) -> Option<Duration>;
}

#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// Repeated in each round to which it applies.
    Skipped(&'a SkippedItem),
    Gap(&'a Gap),
    /// The source no longer has the topic. Its copy is kept.
    TopicDeleted(&'a TopicName),
    /// The topic is no longer copied.
    TopicPromoted(&'a TopicName),
    /// Rounds have failed for some seconds. Not repeated until one has begun.
    Retrying(&'a CopyError),
    /// The next round will try again.
    RoundNotCommitted(&'a CopyError),
    /// A copy that follows its source is complete for the first time.
    CaughtUp {
        partitions: usize,
        elapsed: Duration,
    },
    Partition(&'a TopicPartition, PartitionEvent<'a>),
}

#[derive(Debug, Clone, Copy)]
pub enum PartitionEvent<'a> {
    /// The target does not take its topic, for this reason.
    Rejected(&'a PartitionError),
    /// It has failed for some seconds, for this reason. Not repeated before [`Self::Resumed`].
    Retrying(&'a str),
    Resumed,
    Stopped(&'a PartitionError),
    Cut(Divergence),
    /// The target has lost copied records, so the copy continues at the end that it has now.
    LostInTarget,
    /// It is copied again from its start.
    Recopied(MissedTombstones),
    /// Copying it from its start takes longer than the source keeps tombstones and markers.
    SlowPass,
    /// The source skips records from this offset on, although its topic is not compacted.
    UnexplainedHole(i64),
}

/// Offsets at which the copy has records that the source no longer has.
#[derive(Debug, Clone, Copy)]
pub struct Divergence {
    pub from: i64,
    /// The offset after the last one.
    pub to: i64,
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the source's log has diverged from the copy, as after an unclean leader election: it no longer has the \
             copy's records at offsets {} to {}",
            self.from,
            self.to - 1
        )
    }
}

/// The source may have removed tombstones and transaction markers from this offset on before they were copied.
#[derive(Debug, Clone, Copy)]
pub struct MissedTombstones {
    pub offset: i64,
}

impl fmt::Display for MissedTombstones {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the source has compacted its records from offset {} on, and the copy was behind for longer than \
             delete.retention.ms",
            self.offset
        )
    }
}

/// How far a copy has come.
pub struct Status<'a> {
    pub bytes: u64,
    pub elapsed: Duration,
    pub(super) partitions: &'a Partitions,
    pub(super) now_ms: i64,
}

#[derive(Debug, Clone, Copy)]
pub struct PartitionStatus {
    /// The offsets that were copied or skipped since the copier started.
    pub offsets: u64,
    /// As in [`super::PartitionReport`].
    pub lag: Option<i64>,
    pub lag_ms: Option<i64>,
}

impl Status<'_> {
    pub fn partitions(&self) -> impl Iterator<Item = (&TopicPartition, PartitionStatus)> {
        self.partitions.all.iter().map(|(name, one)| {
            (name, PartitionStatus { offsets: one.offsets, lag: one.lag(), lag_ms: one.lag_ms(self.now_ms) })
        })
    }
}
