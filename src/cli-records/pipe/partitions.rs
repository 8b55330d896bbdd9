//! The assigned partitions: their buffered records, their positions, and which batch is due.
//!
//! For each partition, `committed <= position <= fetched_to`. Every record below `position` has been processed. Fetched
//! data stays buffered until its batch is committed, so that the batch can be retried.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::time::Duration;

use klamm_cli_base::render::LogRecord;
use klamm_client::{Assignment, Committed, Fetched, ReadState};
use klamm_record::BatchError;
use klamm_types::{Backoff, Collect as _, TopicName, TopicPartition, Uuid};

use crate::program::Input;

/// The maximum input for one run of the command, exceeded by at most one record.
const BATCH_BYTES_MAX: usize = 32 << 20;
/// When all partitions together buffer this much, fetching stops and batches are due even if they are not full.
const KEPT_BYTES_MAX: usize = 64 << 20;

/// When a batch is due.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchPolicy {
    /// `--batch`.
    pub(super) records_max: u64,
    pub(super) every: Duration,
}

/// The initial state of a newly assigned partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Start {
    pub(super) partition: TopicPartition,
    pub(super) topic_id: Uuid,
    /// The next offset, and the leader epoch of the preceding record or -1.
    pub(super) position: (i64, i32),
    pub(super) committed: Option<i64>,
    /// The end offset for `-e`.
    pub(super) end: Option<i64>,
    /// The end offset, if an open transaction hides the records from there on.
    pub(super) hidden_from: Option<i64>,
}

/// The input of one run of the command.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) input: Vec<u8>,
    pub(super) records: u64,
    /// The offsets of the first and the last record.
    pub(super) offsets: (i64, i64),
    /// The position after this batch.
    pub(super) next: (i64, i32),
    pub(super) has_keys: bool,
}

struct PartitionState {
    topic_id: Uuid,
    position: (i64, i32),
    committed: Option<i64>,
    fetched: VecDeque<Fetched>,
    fetched_to: (i64, i32),
    /// The number of buffered records.
    records: u64,
    /// When the current batch started to accumulate.
    since: Duration,
    end: Option<i64>,
    has_ended: bool,
    /// Another partition has shown that its topic was recreated.
    is_obsolete: bool,
    /// The end of the backoff after a failure.
    retry_at: Duration,
    failures: u32,
}

#[derive(Default)]
pub(super) struct Partitions {
    of: BTreeMap<TopicPartition, PartitionState>,
    reading: ReadState,
}

impl Partitions {
    pub(super) fn add(&mut self, start: Start) {
        let state = PartitionState {
            topic_id: start.topic_id,
            position: start.position,
            committed: start.committed,
            is_obsolete: false,
            fetched: VecDeque::new(),
            fetched_to: start.position,
            records: 0,
            since: Duration::ZERO,
            end: start.end,
            has_ended: start.end.is_some_and(|end| start.position.0 >= end),
            retry_at: Duration::ZERO,
            failures: 0,
        };
        self.of.insert(start.partition, state);
    }

    pub(super) fn remove(&mut self, partitions: &[TopicPartition]) {
        partitions.iter().for_each(|partition| drop(self.of.remove(partition)));
    }

    pub(super) fn has(&self, partition: &TopicPartition) -> bool {
        self.of.contains_key(partition)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    /// Whether every partition has ended and all its records are processed.
    pub(super) fn are_done(&self) -> bool {
        self.of.values().all(|state| state.has_ended && state.fetched.is_empty())
    }

    /// Whether all records that were read are processed.
    pub(super) fn are_processed(&self) -> bool {
        self.of.values().all(|state| state.fetched.is_empty())
    }

    /// Waits for no more records to fill a batch.
    pub(super) fn end_all(&mut self) {
        self.of.values_mut().for_each(|state| state.has_ended = true);
    }

    pub(super) fn assignments(&self) -> Vec<Assignment> {
        let open = self.of.iter().filter(|(_, state)| !state.has_ended);
        open.map(|(partition, state)| Assignment {
            partition: partition.clone(),
            topic_id: state.topic_id,
            start: state.fetched_to.0,
            start_epoch: Some(state.fetched_to.1).filter(|epoch| *epoch >= 0),
            end: state.end,
        })
        .collect()
    }

    /// Buffers fetched records.
    pub(super) fn keep(&mut self, fetched: Fetched, now: Duration) -> Result<(), (i64, BatchError)> {
        let Ok(topic) = TopicName::new(&fetched.topic) else { return Ok(()) };
        let Some(state) = self.of.get_mut(&TopicPartition::new(topic, fetched.partition)) else {
            return Ok(());
        };
        let mut records = 0;
        let _ = fetched.read(&mut self.reading, |_, _| {
            records += 1;
            Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()))
        })?;
        if state.records == 0 {
            state.since = now;
        }
        state.records += records;
        state.fetched_to = fetched.next_position();
        state.fetched.push_back(fetched);
        Ok(())
    }

    /// Marks a partition as finished or failed.
    pub(super) fn ended(&mut self, partition: &TopicPartition) {
        if let Some(state) = self.of.get_mut(partition) {
            state.has_ended = true;
        }
    }

    /// Records that the consumer's position was reset to `to`.
    pub(super) fn jumped(&mut self, partition: &TopicPartition, to: i64) {
        if let Some(state) = self.of.get_mut(partition) {
            state.fetched_to = (to, -1);
            if state.fetched.is_empty() {
                state.position = (to, -1);
            }
        }
    }

    /// Restarts a partition of a recreated topic at offset 0, discarding its buffered records.
    pub(super) fn restart_for_new_topic(&mut self, partition: &TopicPartition, topic_id: Uuid) {
        for (other, state) in &mut self.of {
            state.is_obsolete |= other.topic == partition.topic && state.topic_id != topic_id;
        }
        if let Some(end) = self.of.get(partition).map(|state| state.end) {
            let partition = partition.clone();
            self.add(Start {
                partition,
                topic_id,
                position: (0, -1),
                committed: None,
                end,
                hidden_from: None,
            });
        }
    }

    /// Whether the buffer limit has been reached.
    pub(super) fn are_full(&self) -> bool {
        let all = self.of.values().flat_map(|state| &state.fetched);
        all.map(|fetched| fetched.batches.len()).sum::<usize>() >= KEPT_BYTES_MAX
    }

    /// The partition whose batch has been due the longest or, as the error, the time when the next one is due.
    pub(super) fn due(&self, policy: BatchPolicy, now: Duration) -> Result<TopicPartition, Option<Duration>> {
        let are_full = self.are_full();
        let due_at = |state: &PartitionState| {
            // Data without records, such as transaction markers, is skipped immediately.
            let is_whole = state.records == 0 || state.records >= policy.records_max || state.has_ended;
            let due =
                if is_whole || are_full { state.since } else { state.since.saturating_add(policy.every) };
            due.max(state.retry_at)
        };
        let waiting = self.of.iter().filter(|(_, state)| !state.fetched.is_empty());
        match waiting.map(|(partition, state)| (due_at(state), partition)).min() {
            Some((at, partition)) if at <= now => Ok(partition.clone()),
            next => Err(next.map(|(at, _)| at)),
        }
    }

    /// Formats the next batch of a partition as the command's input.
    pub(super) fn batch(
        &mut self,
        partition: &TopicPartition,
        records_max: u64,
        input: &mut Input,
    ) -> anyhow::Result<Batch> {
        let mut batch = Batch::default();
        let Some(state) = self.of.get(partition) else { return Ok(batch) };
        batch.next = state.position;
        for fetched in &state.fetched {
            let whole = fetched.read(&mut self.reading, |header, record| {
                let is_full = batch.records >= records_max || batch.input.len() >= BATCH_BYTES_MAX;
                if is_full {
                    return Ok(ControlFlow::Break(()));
                }
                let offset = record.offset.0;
                let record = LogRecord::of(fetched, header, record);
                match input.write(record, batch.records, &mut batch.input) {
                    Ok(()) => {}
                    // The records before it are processed first.
                    Err(_) if batch.records > 0 => return Ok(ControlFlow::Break(())),
                    Err(why) => return Err(anyhow::anyhow!("offset {offset}: {why}").into()),
                }
                batch.has_keys |= record.record.key.is_some();
                batch.offsets = (if batch.records == 0 { offset } else { batch.offsets.0 }, offset);
                batch.records += 1;
                batch.next = record.next_position();
                Ok::<_, Failure>(ControlFlow::Continue(()))
            });
            if whole.map_err(|Failure(error)| error.context(partition.to_string()))?.is_break() {
                break;
            }
            batch.next = fetched.next_position();
        }
        Ok(batch)
    }

    /// Moves past `batch`. `is_committed` says whether a transaction committed its offset.
    pub(super) fn advance(
        &mut self,
        partition: &TopicPartition,
        batch: &Batch,
        is_committed: bool,
        now: Duration,
    ) {
        let Some(state) = self.of.get_mut(partition) else { return };
        let next = batch.next.0;
        while state.fetched.front().is_some_and(|fetched| fetched.next_position().0 <= next) {
            state.fetched.pop_front();
        }
        if let Some(first) = state.fetched.front_mut() {
            first.from = first.from.max(next);
        }
        state.position = batch.next;
        state.records = state.records.saturating_sub(batch.records);
        state.failures = 0;
        state.since = now;
        if is_committed {
            state.committed = Some(next);
        }
    }

    /// Schedules the retry of an aborted batch, and returns the pause before it.
    pub(super) fn failed(&mut self, partition: &TopicPartition, now: Duration, backoff: Backoff) -> Duration {
        let Some(state) = self.of.get_mut(partition) else { return Duration::ZERO };
        state.failures += 1;
        let pause = backoff.after(state.failures);
        state.retry_at = now + pause;
        pause
    }

    /// Positions that no transaction has committed: they only skip offsets without records, or the group has no offset
    /// yet.
    pub(super) fn uncommitted_positions(
        &self,
        selected: impl Fn(&TopicPartition) -> bool,
    ) -> BTreeMap<TopicPartition, Committed> {
        let due = self.of.iter().filter(|(partition, state)| {
            !state.is_obsolete && state.committed != Some(state.position.0) && selected(partition)
        });
        due.map(|(partition, state)| {
            let (offset, leader_epoch) = state.position;
            (partition.clone(), Committed { offset, leader_epoch, ..Default::default() })
        })
        .collect_map()
    }

    pub(super) fn committed(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(state) = self.of.get_mut(partition) {
            state.committed = Some(offset);
        }
    }

    /// The ids of the topics that `offsets` belong to.
    pub(super) fn topic_ids(
        &self,
        offsets: &BTreeMap<TopicPartition, Committed>,
    ) -> BTreeMap<TopicName, Uuid> {
        let states = self.of.iter().filter(|(partition, _)| offsets.contains_key(partition));
        states.map(|(partition, state)| (partition.topic.clone(), state.topic_id)).collect_map()
    }
}

/// An error while formatting a batch.
struct Failure(anyhow::Error);

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self(error)
    }
}

impl From<(i64, BatchError)> for Failure {
    fn from((offset, error): (i64, BatchError)) -> Self {
        Self(anyhow::anyhow!("the batch at offset {offset} is corrupt: {error}"))
    }
}
