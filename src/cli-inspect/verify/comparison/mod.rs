//! Compares copies of one partition, without I/O: batch by batch, or record by record if the topic is compacted.

mod batches;
mod erased;
pub(super) mod read;
mod records;

use batches::Batches;
use klamm_client::fetch::FetchPosition;
use klamm_types::{TopicPartition, Uuid};
use read::{Finding, Read};
use records::Records;

pub(super) enum Comparison {
    Batches(Batches),
    Records(Box<Records>),
}

impl Comparison {
    pub(super) fn new(is_compacted: bool) -> Self {
        if is_compacted { Self::Records(Box::default()) } else { Self::Batches(Batches::default()) }
    }

    /// Compares as far as all copies have been read, adding findings to `found`.
    pub(super) fn compare(&mut self, reads: &mut [Read], found: &mut Vec<Finding>) {
        match self {
            Self::Batches(batches) => batches.compare(reads, found),
            Self::Records(records) => records.compare(reads, found),
        }
    }

    /// Adds the findings that were waiting for more batches.
    pub(super) fn finish(&mut self, reads: &[Read], found: &mut Vec<Finding>) {
        match self {
            Self::Batches(batches) => batches.finish(reads, found),
            Self::Records(records) => records.finish(found),
        }
    }

    /// Whether some copy lacks a record that a later one with the same key may still replace.
    pub(super) fn has_pending(&self) -> bool {
        matches!(self, Self::Records(records) if records.has_pending())
    }

    /// The number and total size of the batches compared, counting one copy.
    pub(super) fn compared(&self) -> (u64, u64) {
        match self {
            Self::Batches(batches) => batches.same,
            Self::Records(records) => records.same,
        }
    }

    /// The number of records that some copy lacks, and that were too many to track.
    pub(super) fn untracked(&self) -> u64 {
        match self {
            Self::Batches(_) => 0,
            Self::Records(records) => records.untracked,
        }
    }
}

/// A partition of one incarnation of a topic.
#[derive(Debug, Clone)]
pub(super) struct PartitionRef {
    pub(super) partition: TopicPartition,
    pub(super) topic_id: Uuid,
}

impl PartitionRef {
    pub(super) fn at(&self, offset: i64, bytes_max: i32) -> FetchPosition<'_> {
        FetchPosition::new(&self.partition, self.topic_id, offset, bytes_max)
    }
}
