//! Checks that a stored position belongs to the log that a topic has now. Cursors, following readers and the shipper do so.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use bytes::Bytes;
use klamm_client::admin::LATEST;
use klamm_client::{
    Assignment, Comparison, ConsumeError, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel, Mark,
    OffsetReset,
};
use klamm_directory::{Directory, Findings, PartitionReader};
use klamm_record::BatchHeader;
use klamm_types::{Collect as _, Offset, TopicPartition, Uuid};

use super::Source;
use crate::member::offsets::{self, Offsets};

/// A broker returns at least one whole batch, and a larger limit would only add others.
const FETCH_BYTES: i32 = 64 << 10;

/// What a scan of a directory reads at a time.
const SCAN_BYTES: usize = 1 << 20;

/// The usual causes of a [`Mismatch`].
pub(crate) const CAUSES: &str = "as after a restore, a failover or an unclean election";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mismatch {
    /// The log ends at `end`, and so lacks `offset`.
    Ends { offset: i64, end: i64 },
    /// The log has another record at this offset.
    Differs { offset: i64 },
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ends { offset, end } => {
                write!(f, "the log ends at {end}, and no longer has offset {offset}")
            }
            Self::Differs { offset } => {
                write!(f, "the log has another record at offset {offset} than before")
            }
        }
    }
}

impl Source {
    /// The marks that do not belong to the log of their partition.
    pub(crate) async fn mismatches(
        &self,
        marks: &BTreeMap<TopicPartition, Mark>,
    ) -> anyhow::Result<BTreeMap<TopicPartition, Mismatch>> {
        let partitions: Vec<TopicPartition> = marks.keys().cloned().collect();
        let mut mismatches = BTreeMap::new();
        let mut present = Offsets::new();
        for (partition, end) in self.log_ends(&partitions).await? {
            match marks[&partition].offset {
                offset if offset < end => drop(present.insert(partition, offset)),
                offset => drop(mismatches.insert(partition, Mismatch::Ends { offset, end })),
            }
        }
        for (partition, bytes) in self.batches_at(present).await? {
            let mark = marks[&partition];
            if mark.compare(&bytes) == Comparison::Different {
                mismatches.insert(partition, Mismatch::Differs { offset: mark.offset });
            }
        }
        Ok(mismatches)
    }

    /// The partitions whose logs have the marked record. Each mark is below the end of its log.
    pub(crate) async fn matches(
        &self,
        marks: &BTreeMap<TopicPartition, Mark>,
    ) -> anyhow::Result<Vec<TopicPartition>> {
        let offsets = marks.iter().map(|(partition, mark)| (partition.clone(), mark.offset));
        let mut batches = self.batches_at(offsets.collect_map()).await?;
        batches.retain(|partition, bytes| marks[partition].compare(bytes) == Comparison::Same);
        Ok(batches.into_keys().collect())
    }

    /// The marks for positions that no read has led to. One is missing if the record before it is gone.
    pub(crate) async fn marks_before(
        &self,
        positions: &Offsets,
    ) -> anyhow::Result<BTreeMap<TopicPartition, Mark>> {
        let last = positions.iter().map(|(partition, position)| (partition.clone(), position - 1));
        let batches = self.batches_at(last.collect_map()).await?.into_iter();
        let mark = |(partition, bytes): (TopicPartition, Bytes)| {
            Mark::last_in(&bytes, positions[&partition]).map(|mark| (partition, mark))
        };
        Ok(batches.filter_map(mark).collect_map())
    }

    /// Whether the last batch before any of these `ends` belongs to a transaction.
    pub(crate) async fn has_transaction_before(&self, ends: Offsets) -> anyhow::Result<bool> {
        let last = self
            .batches_at(ends.into_iter().map(|(partition, end)| (partition, end - 1)).collect_map())
            .await?;
        Ok(last.values().any(|bytes| BatchHeader::parse(bytes).is_ok_and(|header| header.is_transactional())))
    }

    /// Whether this is a directory whose log of the partition may be behind that of another replica.
    pub(crate) fn is_one_replica_of(&self, partition: &TopicPartition) -> bool {
        let Self::Directory { directory, .. } = self else { return false };
        directory.situation(partition).is_replicated()
    }

    /// The offsets after the last records, also after those that a consumer does not see yet.
    pub(crate) async fn log_ends(&self, partitions: &[TopicPartition]) -> anyhow::Result<Offsets> {
        match self {
            _ if partitions.is_empty() => Ok(Offsets::new()),
            Self::Cluster { cluster, .. } => {
                offsets::at(cluster, partitions, LATEST, IsolationLevel::ReadUncommitted).await
            }
            Self::Directory { directory, .. } => {
                let mut ends = Offsets::new();
                for partition in partitions {
                    if let Some(log) = directory.log(partition)? {
                        ends.insert(partition.clone(), log.log_end_offset()?.0);
                    }
                }
                Ok(ends)
            }
        }
    }

    /// The batches from each offset on, which is below its log's end. A partition is left out if they are gone, damaged, in
    /// a tier that is away, or not for this client to read.
    async fn batches_at(&self, offsets: Offsets) -> anyhow::Result<BTreeMap<TopicPartition, Bytes>> {
        let present = offsets.into_iter().filter(|(_, start)| *start >= 0);
        self.first_batches(
            present.map(|(partition, start)| assignment(partition, start..start + 1)).collect(),
        )
        .await
    }

    /// The first batches that the log has at `offsets`, also after a gap. `None` where [`Self::batches_at`] has none.
    pub(crate) async fn first_batches_in(
        &self,
        partition: &TopicPartition,
        offsets: Range<i64>,
    ) -> anyhow::Result<Option<Bytes>> {
        Ok(self.first_batches(vec![assignment(partition.clone(), offsets)]).await?.remove(partition))
    }

    /// Gives `each` all batches at `offsets`, also those of aborted and open transactions, until it breaks. `None` if some
    /// cannot be read, as for [`Self::batches_at`].
    pub(crate) async fn scan<T>(
        &self,
        partition: &TopicPartition,
        offsets: Range<i64>,
        mut each: impl FnMut(&[u8]) -> ControlFlow<T>,
    ) -> anyhow::Result<Option<ControlFlow<T>>> {
        if offsets.is_empty() {
            return Ok(Some(ControlFlow::Continue(())));
        }
        let start = offsets.start;
        let assignment = assignment(partition.clone(), offsets);
        let mut scan = match self {
            Self::Cluster { cluster, options } => {
                Scan::Cluster(Consumer::start(cluster, &probing(options), vec![assignment]))
            }
            Self::Directory { directory, .. } if directory.is_out_of_reach(partition, Offset(start))? => {
                return Ok(None);
            }
            // A directory reports its damage only once, so this one must not use that up.
            Self::Directory { directory, .. } => {
                let quiet = Arc::new(Directory::open(directory.location(), &Findings::ignored())?);
                Scan::Directory(Box::new(PartitionReader::open(&quiet, assignment, SCAN_BYTES)?))
            }
        };
        loop {
            let event = match &mut scan {
                Scan::Cluster(consumer) => consumer.next().await,
                Scan::Directory(reader) => reader.next(false),
            };
            match event {
                Some(ConsumerEvent::Data(fetched)) => {
                    if let ControlFlow::Break(found) = each(&fetched.batches) {
                        return Ok(Some(ControlFlow::Break(found)));
                    }
                }
                Some(ConsumerEvent::Ended(_)) => return Ok(Some(ControlFlow::Continue(()))),
                Some(ConsumerEvent::Failed(_, ConsumeError::Client(error))) if !error.is_refusal() => {
                    return Err(error.into());
                }
                Some(ConsumerEvent::Warning(..) | ConsumerEvent::Delayed(..)) => {}
                _ => return Ok(None),
            }
        }
    }

    async fn first_batches(
        &self,
        assignments: Vec<Assignment>,
    ) -> anyhow::Result<BTreeMap<TopicPartition, Bytes>> {
        let (cluster, options) = match self {
            _ if assignments.is_empty() => return Ok(BTreeMap::new()),
            Self::Cluster { cluster, options } => (cluster, options),
            Self::Directory { directory, .. } => {
                return Ok(assignments
                    .into_iter()
                    .filter_map(|it| read_directory(directory, it))
                    .collect_map());
            }
        };
        let options = ConsumerOptions { partition_bytes_max: FETCH_BYTES, ..probing(options) };
        let mut awaited: Vec<TopicPartition> = assignments.iter().map(|it| it.partition.clone()).collect();
        let mut consumer = Consumer::start(cluster, &options, assignments);
        let mut found = BTreeMap::new();
        while !awaited.is_empty()
            && let Some(event) = consumer.next().await
        {
            match event {
                ConsumerEvent::Data(fetched) => {
                    let partition = fetched.topic_partition()?;
                    awaited.retain(|it| *it != partition);
                    found.entry(partition).or_insert(fetched.batches);
                }
                ConsumerEvent::Failed(_, ConsumeError::Client(error)) => return Err(error.into()),
                ConsumerEvent::Ended(partition)
                | ConsumerEvent::Failed(partition, _)
                | ConsumerEvent::Delayed(partition, _) => awaited.retain(|it| *it != partition),
                _ => {}
            }
        }
        Ok(found)
    }
}

enum Scan {
    Cluster(Consumer),
    Directory(Box<PartitionReader>),
}

/// For a read that gets the log as it is, or fails.
fn probing(options: &ConsumerOptions) -> ConsumerOptions {
    ConsumerOptions {
        isolation: IsolationLevel::ReadUncommitted,
        offset_reset: OffsetReset::None,
        retries_forever: false,
        skips_corrupt: false,
        ..options.clone()
    }
}

fn assignment(partition: TopicPartition, offsets: Range<i64>) -> Assignment {
    Assignment {
        partition,
        topic_id: Uuid::ZERO,
        start: offsets.start,
        start_epoch: None,
        end: Some(offsets.end),
    }
}

/// Damage is not reported here, because a directory reports it only once, to the read that it concerns.
fn read_directory(directory: &Arc<Directory>, assignment: Assignment) -> Option<(TopicPartition, Bytes)> {
    let partition = assignment.partition.clone();
    let mut reader = PartitionReader::open(directory, assignment, 1).ok()?;
    // The first read returns nothing if it passes missing records.
    let event = reader.read(false).ok()?.or_else(|| reader.read(false).ok()?);
    match event {
        Some(ConsumerEvent::Data(fetched)) => Some((partition, fetched.batches)),
        _ => None,
    }
}
