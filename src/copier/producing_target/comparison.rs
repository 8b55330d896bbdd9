//! Finds out whether a target partition holds the restored records, by comparing it with the stored log.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use klamm_client::{
    Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel, ReadState,
};
use klamm_record::{BatchError, BatchHeader, Record, RecordRef};
use klamm_types::{ProducerId, TopicPartition, Uuid};

use super::resume_group::Entry;
use crate::directory_source::{CommittedRecords, StoredLog};
use crate::{Context as _, CopyError, ReadError};

/// What a target partition holds. The n-th committed record belongs at `base + n`.
#[derive(Debug, Clone, Default)]
pub struct PartitionContents {
    pub base: i64,
    pub end: i64,
    /// How many records were compared and found equal.
    pub equal: u64,
    /// The first offset that has another record than the one that belongs there.
    pub other_at: Option<i64>,
    /// Whether all committed records have been written.
    pub is_complete: bool,
    /// Whether another producer has written after them.
    pub has_later: bool,
}

struct Comparison<'a> {
    records: CommittedRecords,
    entry: Option<&'a Entry>,
    base: Option<i64>,
    last_producer: Option<ProducerId>,
    contents: PartitionContents,
}

enum Failure {
    Target(i64, BatchError),
    Source(ReadError),
}

impl From<(i64, BatchError)> for Failure {
    fn from((offset, error): (i64, BatchError)) -> Self {
        Self::Target(offset, error)
    }
}

/// `offsets` are those of the target. If the resume group has an `entry` for the same log, the last record vouches for the
/// others by its sequence number; otherwise all are compared.
pub(super) async fn compare(
    cluster: &Cluster,
    partition: &TopicPartition,
    offsets: Range<i64>,
    log: &StoredLog,
    entry: Option<&Entry>,
) -> Result<PartitionContents, CopyError> {
    let base = entry.map(|entry| entry.base).or((offsets.start == 0).then_some(0));
    if entry.is_some_and(|entry| entry.source == log.identity()) && !offsets.is_empty() {
        let last = offsets.end - 1..offsets.end;
        let contents = Comparison::new(log, entry, base).run(cluster, partition, last).await?;
        if contents.equal > 0 {
            return Ok(contents);
        }
    }
    from_any_base(base, |base| Comparison::new(log, None, base).run(cluster, partition, offsets.clone()))
        .await
}

/// An unknown base is taken from the sequence numbers. But those restart in a top-up, whose base is usually 0.
async fn from_any_base<F: Future<Output = Result<PartitionContents, CopyError>>>(
    base: Option<i64>,
    compare: impl Fn(Option<i64>) -> F,
) -> Result<PartitionContents, CopyError> {
    let contents = compare(base).await?;
    if base.is_some() || contents.base == 0 || contents.other_at.is_none() {
        return Ok(contents);
    }
    let from_zero = compare(Some(0)).await?;
    Ok(if from_zero.equal > contents.equal { from_zero } else { contents })
}

impl<'a> Comparison<'a> {
    fn new(log: &StoredLog, entry: Option<&'a Entry>, base: Option<i64>) -> Self {
        let records = CommittedRecords::new(log, BTreeSet::new());
        Self { records, entry, base, last_producer: None, contents: PartitionContents::default() }
    }

    async fn run(
        mut self,
        cluster: &Cluster,
        partition: &TopicPartition,
        offsets: Range<i64>,
    ) -> Result<PartitionContents, CopyError> {
        if !offsets.is_empty() {
            self.read(cluster, partition, &offsets).await.context(|| partition.to_string())?;
        }
        let base = self.base.unwrap_or(0);
        if self.contents.other_at.is_none() {
            self.records.skip_to(offsets.end - base)?;
            self.contents.is_complete = self.records.peek()?.is_none();
            self.contents.has_later = base + self.records.count() < offsets.end;
        }
        Ok(PartitionContents { base, end: offsets.end, ..self.contents })
    }

    async fn read(
        &mut self,
        cluster: &Cluster,
        partition: &TopicPartition,
        offsets: &Range<i64>,
    ) -> Result<(), CopyError> {
        let assignment = Assignment {
            partition: partition.clone(),
            topic_id: Uuid::ZERO,
            start: offsets.start,
            start_epoch: None,
            end: Some(offsets.end),
        };
        let options = ConsumerOptions { isolation: IsolationLevel::ReadUncommitted, ..Default::default() };
        let mut consumer = Consumer::start(cluster, &options, vec![assignment]);
        let mut state = ReadState::default();
        state.shows_control = true;
        while let Some(event) = consumer.next().await {
            match event {
                ConsumerEvent::Data(fetched) => {
                    match fetched.read(&mut state, |batch, it| self.take(batch, it)) {
                        Ok(ControlFlow::Continue(())) => {}
                        Ok(ControlFlow::Break(())) => break,
                        Err(Failure::Source(error)) => return Err(error.into()),
                        Err(Failure::Target(offset, error)) => {
                            return Err(error).context(|| format!("offset {offset} of the target"));
                        }
                    }
                }
                ConsumerEvent::Failed(_, error) => return Err(error.into()),
                _ => {}
            }
        }
        Ok(())
    }

    fn take(&mut self, batch: &BatchHeader, found: &RecordRef<'_>) -> Result<ControlFlow<()>, Failure> {
        let offset = found.offset.0;
        // If the target has deleted the first records, their number is still in the sequence numbers.
        let base = *self.base.get_or_insert(offset - i64::from(found.sequence.max(0)));
        self.records.skip_to(offset - base).map_err(Failure::Source)?;
        let is_in_sequence = self.entry.map(|entry| entry.producer_at(offset)).is_none_or(|expected| {
            (batch.producer_id, found.sequence) == (expected.id, expected.base_sequence)
        });
        match self.records.peek().map_err(Failure::Source)? {
            Some(stored) if offset >= base && is_in_sequence && is_equal(stored, found) => {
                self.records.advance();
                self.contents.equal += 1;
                self.last_producer = Some(batch.producer_id);
                return Ok(ControlFlow::Continue(()));
            }
            // The same producer has gone on if an earlier restore had a later end.
            None if self.last_producer != Some(batch.producer_id) => {}
            _ => self.contents.other_at = Some(offset),
        }
        Ok(ControlFlow::Break(()))
    }
}

fn is_equal(stored: &Record, found: &RecordRef<'_>) -> bool {
    (stored.timestamp_ms, stored.key.as_deref(), stored.value.as_deref())
        == (found.timestamp_ms, found.key, found.value)
        && stored.headers.iter().map(klamm_record::Header::as_ref).eq(found.headers.iter())
}
