//! Finds out whether a target partition holds the restored records, by comparing it with the stored log.

use std::collections::{BTreeSet, HashMap};
use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use klamm_client::{
    Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel, ReadState,
};
use klamm_record::{BatchError, BatchHeader, Record, RecordRef};
use klamm_types::{Boxed, Offset, ProducerId, TopicPartition, Uuid};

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
    /// The batches that those are in, and their size.
    pub batches: u64,
    pub bytes: u64,
    /// The first offset that has another record than the one that belongs there.
    pub other_at: Option<i64>,
    /// Whether all committed records have been written.
    pub is_complete: bool,
    /// Whether another producer has written after them.
    pub has_later: bool,
    /// The first offset whose record is missing, although compaction would have kept it. Only [`compare_all`] finds it.
    pub missing_at: Option<i64>,
    /// The offset after the last committed record. Only [`compare_all`] finds it.
    pub expected_end: i64,
}

struct Comparison<'a> {
    records: CommittedRecords,
    entry: Option<&'a Entry>,
    base: Option<i64>,
    last_producer: Option<ProducerId>,
    last_batch: Option<Offset>,
    contents: PartitionContents,
    /// If the records that the target lacks are looked at.
    removed: Option<Removed>,
    /// The target's log start offset, below which nothing counts as removed.
    start: i64,
}

/// The records that the target lacks between those that it has.
#[derive(Default)]
struct Removed {
    is_compacted: bool,
    /// The offsets of those that only a later record with their key can account for.
    unreplaced: HashMap<Bytes, i64>,
    first_lost: Option<i64>,
}

impl Removed {
    fn add(&mut self, record: &Record, offset: i64) {
        match &record.key {
            _ if !self.is_compacted => self.first_lost = self.first_lost.or(Some(offset)),
            // The key shares the memory of its whole batch.
            Some(key) if record.value.is_some() => {
                self.unreplaced.insert(Bytes::copy_from_slice(key), offset);
            }
            Some(key) => {
                self.unreplaced.remove(key);
            }
            None => {}
        }
    }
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

/// Compares every record in `offsets`, and looks for those that the target lacks.
pub fn compare_all<'a>(
    cluster: &'a Cluster,
    partition: &'a TopicPartition,
    offsets: Range<i64>,
    log: &'a StoredLog,
    is_compacted: bool,
) -> Boxed<'a, Result<PartitionContents, CopyError>> {
    Box::pin(async move {
        let compare = |base| {
            let removed = Some(Removed { is_compacted, ..Removed::default() });
            let comparison = Comparison { removed, start: offsets.start, ..Comparison::new(log, None, base) };
            comparison.run(cluster, partition, offsets.clone())
        };
        from_any_base((offsets.start == 0).then_some(0), compare).await
    })
}

impl<'a> Comparison<'a> {
    fn new(log: &StoredLog, entry: Option<&'a Entry>, base: Option<i64>) -> Self {
        let records = CommittedRecords::new(log, BTreeSet::new());
        Self {
            records,
            entry,
            base,
            last_producer: None,
            last_batch: None,
            contents: PartitionContents::default(),
            removed: None,
            start: 0,
        }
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
            self.pass_to(offsets.end, base)?;
            self.contents.is_complete = self.records.peek()?.is_none();
            self.contents.has_later = base + self.records.count() < offsets.end;
        }
        if let Some(removed) = self.removed {
            // The records of other producers may have replaced any key.
            let unreplaced = removed.unreplaced.into_values().min().filter(|_| !self.contents.has_later);
            self.contents.missing_at = removed.first_lost.or(unreplaced);
            self.records.skip_to(i64::MAX)?;
            self.contents.expected_end = base + self.records.count();
        }
        Ok(PartitionContents { base, end: offsets.end, ..self.contents })
    }

    /// Advances the stored records to the one that belongs at `offset`.
    fn pass_to(&mut self, offset: i64, base: i64) -> Result<(), ReadError> {
        let Some(removed) = &mut self.removed else { return self.records.skip_to(offset - base) };
        self.records.skip_to(self.start - base)?;
        while base + self.records.count() < offset {
            let at = base + self.records.count();
            let Some(record) = self.records.peek()? else { break };
            removed.add(record, at);
            self.records.advance();
        }
        Ok(())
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
        self.pass_to(offset, base).map_err(Failure::Source)?;
        let is_in_sequence = self.entry.map(|entry| entry.producer_at(offset)).is_none_or(|expected| {
            (batch.producer_id, found.sequence) == (expected.id, expected.base_sequence)
        });
        match self.records.peek().map_err(Failure::Source)? {
            Some(stored) if offset >= base && is_in_sequence && is_equal(stored, found) => {
                if let Some((removed, key)) = self.removed.as_mut().zip(found.key) {
                    removed.unreplaced.remove(key);
                }
                self.records.advance();
                self.contents.equal += 1;
                if self.last_batch.replace(batch.base_offset) != Some(batch.base_offset) {
                    self.contents.batches += 1;
                    self.contents.bytes += batch.size() as u64;
                }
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
