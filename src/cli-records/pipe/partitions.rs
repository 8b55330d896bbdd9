//! The partitions that are ours, what was fetched of them, and which batch is due.
//!
//! `committed <= position <= fetched`, partition by partition: below `position` everything went through the command, or there
//! was nothing to go through it. What was fetched stays until its batch is committed, so that it can be tried again.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::time::Duration;

use klamm_client::{Assignment, Committed, Fetched, Reading};
use klamm_record::BatchError;
use klamm_types::{TopicName, TopicPartition, Uuid};

use crate::consume::RecordFormat;

/// So much input a command gets at most, but for a single record that is larger.
const BATCH_BYTES_MAX: usize = 32 << 20;
/// So much is kept of all partitions together before batches are due, full or not.
const KEPT_BYTES_MAX: usize = 64 << 20;

/// When a batch is due.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchPolicy {
    /// `--batch`.
    pub(super) records_max: u64,
    pub(super) every: Duration,
}

/// Where a partition of ours begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Start {
    pub(super) partition: TopicPartition,
    pub(super) topic_id: Uuid,
    /// The next offset, and the epoch of the record before it, or -1.
    pub(super) position: (i64, i32),
    pub(super) committed: Option<i64>,
    /// Where `-e` ends.
    pub(super) end: Option<i64>,
}

/// What one run of the command gets.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) input: Vec<u8>,
    pub(super) records: u64,
    /// The offsets of the first and the last record.
    pub(super) offsets: (i64, i64),
    /// Where the next batch begins.
    pub(super) next: (i64, i32),
}

struct PartitionState {
    topic_id: Uuid,
    position: (i64, i32),
    committed: Option<i64>,
    fetched: VecDeque<Fetched>,
    fetched_to: (i64, i32),
    /// Records that were fetched and not yet processed.
    records: u64,
    /// Since when there are any.
    since: Duration,
    end: Option<i64>,
    has_ended: bool,
    /// After a failure nothing is tried before this time.
    retry_at: Duration,
    failures: u32,
}

/// The partitions that are ours.
#[derive(Default)]
pub(super) struct Partitions {
    of: BTreeMap<TopicPartition, PartitionState>,
    reading: Reading,
}

impl Partitions {
    pub(super) fn add(&mut self, start: Start) {
        let state = PartitionState {
            topic_id: start.topic_id,
            position: start.position,
            committed: start.committed,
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

    /// Whether every partition has come to its end, and everything before it went through the command.
    pub(super) fn are_done(&self) -> bool {
        self.of.values().all(|state| state.has_ended && state.fetched.is_empty())
    }

    /// What is still to be fetched, from where.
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

    /// Keeps what was fetched.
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

    /// A partition gives no more.
    pub(super) fn ended(&mut self, partition: &TopicPartition) {
        if let Some(state) = self.of.get_mut(partition) {
            state.has_ended = true;
        }
    }

    /// Offsets are missing: reading goes on at another one.
    pub(super) fn jumped(&mut self, partition: &TopicPartition, to: i64) {
        if let Some(state) = self.of.get_mut(partition) {
            state.fetched_to = (to, -1);
            if state.fetched.is_empty() {
                state.position = (to, -1);
            }
        }
    }

    /// The topic was made again: nothing that is kept is of the new one.
    pub(super) fn restart_for_new_topic(&mut self, partition: &TopicPartition, topic_id: Uuid) {
        if let Some(end) = self.of.get(partition).map(|state| state.end) {
            let partition = partition.clone();
            self.add(Start { partition, topic_id, position: (0, -1), committed: None, end });
        }
    }

    /// Whether so much is kept that nothing more is to be fetched.
    pub(super) fn are_full(&self) -> bool {
        let all = self.of.values().flat_map(|state| &state.fetched);
        all.map(|fetched| fetched.batches.len()).sum::<usize>() >= KEPT_BYTES_MAX
    }

    /// The partition whose batch has been due for the longest, or else when one will be.
    pub(super) fn due(&self, policy: BatchPolicy, now: Duration) -> Result<TopicPartition, Option<Duration>> {
        let are_full = self.are_full();
        let due_at = |state: &PartitionState| {
            // What holds no record is passed at once.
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

    /// The next batch of a partition, in the form that the command reads.
    pub(super) fn batch(
        &mut self,
        partition: &TopicPartition,
        records_max: u64,
        input_format: &RecordFormat,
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
                let written = input_format.write((fetched, header, record), batch.records, &mut batch.input);
                written.map_err(|why| {
                    anyhow::anyhow!("the record at offset {offset} does not fit the format: {why}")
                })?;
                batch.offsets = (if batch.records == 0 { offset } else { batch.offsets.0 }, offset);
                batch.records += 1;
                batch.next = (offset + 1, header.leader_epoch.0);
                Ok::<_, Failure>(ControlFlow::Continue(()))
            });
            if whole.map_err(|Failure(error)| error.context(partition.to_string()))?.is_break() {
                break;
            }
            batch.next = fetched.next_position();
        }
        Ok(batch)
    }

    /// Everything before `next` went through the command, or there was nothing; `is_committed` where the group knows.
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
        (state.failures, state.since) = (0, now);
        if is_committed {
            state.committed = Some(next);
        }
    }

    /// The batch was taken back: it is tried again after a pause that `after` so many failures gives.
    pub(super) fn failed(
        &mut self,
        partition: &TopicPartition,
        now: Duration,
        after: impl Fn(u32) -> Duration,
    ) -> Duration {
        let Some(state) = self.of.get_mut(partition) else { return Duration::ZERO };
        state.failures += 1;
        let pause = after(state.failures);
        state.retry_at = now + pause;
        pause
    }

    /// Offsets that no transaction has committed: there was nothing in front of them, or the group has none yet.
    pub(super) fn uncommitted_positions(
        &self,
        selected: impl Fn(&TopicPartition) -> bool,
    ) -> BTreeMap<TopicPartition, Committed> {
        let due = self
            .of
            .iter()
            .filter(|(partition, state)| state.committed != Some(state.position.0) && selected(partition));
        due.map(|(partition, state)| {
            let (offset, leader_epoch) = state.position;
            (partition.clone(), Committed { offset, leader_epoch, ..Default::default() })
        })
        .collect()
    }

    pub(super) fn committed(&mut self, partition: &TopicPartition, offset: i64) {
        if let Some(state) = self.of.get_mut(partition) {
            state.committed = Some(offset);
        }
    }

    /// The topics that the partitions' offsets count in.
    pub(super) fn topic_ids(&self) -> BTreeMap<TopicName, Uuid> {
        self.of.iter().map(|(partition, state)| (partition.topic.clone(), state.topic_id)).collect()
    }
}

/// Why a batch cannot be made.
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
