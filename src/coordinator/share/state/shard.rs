//! The share partition states that one partition of `__share_group_state` stores.
//!
//! Within a state epoch, a delayed or duplicated request never moves anything backward: not the start offset, a delay
//! mark, a delivery count, or a finished record.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use klamm_protocol::ErrorCode;
use klamm_types::Offset;
use tracing::warn;

use super::api::{Operation, Request, Response, State, StateError, StepContext};
use super::combining::combine;
use super::records::{Change, StateRecord};
use crate::log::{LogError, read_batches};
use crate::share::{NO_OFFSET, Progress, ShareKey};

/// Each step returns records that are already applied and must be appended in order.
#[derive(Debug, Default)]
pub struct Shard {
    entries: BTreeMap<ShareKey, Entry>,
    next_tick_ms: Option<i64>,
    /// The log end offset after the last tick. A share partition whose snapshot is still below it at the next tick is
    /// cold.
    cold_below: Offset,
}

#[derive(Debug, Default)]
struct Entry {
    /// As stored in the log, which has a sequence only from the first delay mark on.
    state: State,
    snapshot_epoch: i32,
    snapshot_offset: Offset,
    created_ms: i64,
    /// Since the snapshot.
    updates: usize,
    /// The highest sequence of any read or write, whether logged or not.
    sequence: Option<i64>,
    /// The start offset that it was initialized with, if that happened since the shard was loaded.
    initial_offset: Option<i64>,
}

impl Shard {
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn state(&self, key: &ShareKey) -> Option<&State> {
        self.entries.get(key).map(|entry| &entry.state)
    }

    /// Call after the log is replayed.
    pub fn loaded(&mut self, context: &StepContext<'_>) {
        self.next_tick_ms = Some(context.now.timer_ms + context.settings.cold_snapshot_interval_ms);
        self.cold_below = context.log_end;
    }

    /// Makes the next [`Shard::tick`] due at `timer_ms` at the latest.
    pub fn tick_by(&mut self, timer_ms: i64) {
        self.next_tick_ms = self.next_tick_ms.min(Some(timer_ms));
    }

    /// When [`Shard::tick`] is due.
    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.next_tick_ms
    }

    /// The log below this offset is redundant once the rest is committed.
    pub fn needed_from(&self, log_end: Offset) -> Offset {
        self.entries.values().map(|entry| entry.snapshot_offset).min().unwrap_or(log_end)
    }

    /// Rewrites the snapshots of cold share partitions, which would prevent pruning. Does nothing if the log has only
    /// the latest snapshots.
    pub fn tick(&mut self, context: &StepContext<'_>) -> Vec<StateRecord> {
        let has_waste = context.log_end.0 - self.needed_from(context.log_end).0 > self.entries.len() as i64;
        let cold = self.entries.iter().filter(|(key, entry)| {
            has_waste && entry.snapshot_offset < self.cold_below && fits(context, key, &entry.state)
        });
        let repeat = |(key, entry): (&ShareKey, &Entry)| StateRecord {
            key: key.clone(),
            change: entry.next_snapshot(context, entry.created_ms, entry.state.clone()),
        };
        let records: Vec<_> = cold.map(repeat).collect();
        let log_end = self.apply_all(context, &records);
        self.loaded(&StepContext { log_end, ..*context });
        records
    }

    /// Writes tombstones for the share partitions of deleted topics.
    pub fn forget_deleted(&mut self, context: &StepContext<'_>) -> Vec<StateRecord> {
        let gone = self.entries.keys().filter(|key| context.image.topic_by_id(key.topic_id).is_none());
        let records: Vec<_> =
            gone.map(|key| StateRecord { key: key.clone(), change: Change::Tombstone }).collect();
        self.apply_all(context, &records);
        records
    }

    pub fn handle(&mut self, context: &StepContext<'_>, request: Request) -> (Option<StateRecord>, Response) {
        let Request { operation, key, state: requested } = request;
        let sequence = requested.sequence;
        let start_offset = requested.progress.start_offset;
        let record = match self.decide(context, operation, &key, requested) {
            Ok(change) => change.map(|change| StateRecord { key: key.clone(), change }),
            Err(rejection) => return (None, Err(rejection)),
        };
        let before = self.state(&key).filter(|_| cfg!(debug_assertions)).map(State::without_batches);
        self.apply_all(context, record.as_slice());
        if let Some((before, after)) = before.zip(self.state(&key)).filter(|_| record.is_some()) {
            check_change(operation, &before, after);
        }
        let Some(entry) = self.entries.get_mut(&key) else { return (record, Ok(State::default())) };
        entry.sequence = entry.sequence.max(sequence);
        if operation == Operation::Initialize && record.is_some() {
            entry.initial_offset = Some(start_offset);
        }
        let response = match operation {
            Operation::Read => State { sequence: sequence.and(entry.sequence), ..entry.state.clone() },
            Operation::Summarize => entry.state.without_batches(),
            Operation::Initialize | Operation::Write | Operation::Delete => State::default(),
        };
        (record, Ok(response))
    }

    fn decide(
        &self,
        context: &StepContext<'_>,
        operation: Operation,
        key: &ShareKey,
        requested: State,
    ) -> Result<Option<Change>, StateError> {
        check(context, key, &requested)?;
        match (operation, self.entries.get(key)) {
            (Operation::Read | Operation::Write, None) => Err(StateError::Uninitialized),
            _ if !key.is_in(context.image) => Err(StateError::Code(ErrorCode::UnknownTopicOrPartition)),
            (Operation::Summarize, _) | (Operation::Delete, None) => Ok(None),
            (Operation::Delete, Some(_)) => Ok(Some(Change::Tombstone)),
            (Operation::Initialize, Some(entry)) => entry.initialize(context, &requested.progress),
            (Operation::Initialize, None) => {
                Ok(Some(Entry { snapshot_epoch: -1, ..Entry::default() }.begin(context, &requested.progress)))
            }
            (Operation::Read | Operation::Write, Some(entry))
                if requested.leader_epoch < entry.state.leader_epoch =>
            {
                Err(StateError::LeaderEpoch {
                    requested: requested.leader_epoch,
                    current: entry.state.leader_epoch,
                })
            }
            (Operation::Read, Some(entry)) => {
                Ok(entry.read(&requested).map(|update| entry.change(context, key, update)))
            }
            (Operation::Write, Some(entry)) => Ok(Some(entry.change(context, key, entry.write(requested)?))),
        }
    }

    /// Returns the offset after the records.
    fn apply_all(&mut self, context: &StepContext<'_>, records: &[StateRecord]) -> Offset {
        records.iter().fold(context.log_end, |offset, record| {
            self.apply(offset, record);
            Offset(offset.0 + 1)
        })
    }

    pub(super) fn apply(&mut self, offset: Offset, StateRecord { key, change }: &StateRecord) {
        match change {
            Change::Snapshot { snapshot_epoch, created_ms, state, .. } => {
                let entry = self.entries.entry(key.clone()).or_default();
                entry.snapshot_epoch = *snapshot_epoch;
                entry.snapshot_offset = offset;
                entry.created_ms = *created_ms;
                entry.updates = 0;
                entry.state.progress =
                    Progress { state_epoch: state.progress.state_epoch, ..Progress::default() };
                entry.take(state);
            }
            // If its snapshot was pruned, another snapshot or a tombstone follows.
            Change::Update { state, .. } => {
                if let Some(entry) = self.entries.get_mut(key) {
                    entry.updates += 1;
                    entry.take(state);
                }
            }
            Change::Tombstone => drop(self.entries.remove(key)),
        }
    }
}

impl Entry {
    fn take(&mut self, update: &State) {
        merge(&mut self.state, update);
        self.sequence = self.sequence.max(update.sequence);
    }

    fn initialize(
        &self,
        context: &StepContext<'_>,
        requested: &Progress,
    ) -> Result<Option<Change>, StateError> {
        let current = self.state.progress.state_epoch;
        match requested.state_epoch.cmp(&current) {
            Ordering::Less => Err(StateError::StateEpoch { requested: requested.state_epoch, current }),
            // Kafka resets the state here, so a duplicated request redelivers finished records.
            Ordering::Equal if self.initial_offset.is_none_or(|offset| offset == requested.start_offset) => {
                Ok(None)
            }
            Ordering::Equal | Ordering::Greater => Ok(Some(self.begin(context, requested))),
        }
    }

    fn begin(&self, context: &StepContext<'_>, requested: &Progress) -> Change {
        let Progress { state_epoch, start_offset, .. } = *requested;
        let complete_count = if start_offset == NO_OFFSET { -1 } else { 0 };
        let progress = Progress { state_epoch, start_offset, complete_count, ..Progress::default() };
        let state = State { leader_epoch: self.state.leader_epoch, sequence: None, progress };
        self.next_snapshot(context, context.now.wall_ms, state)
    }

    /// The update that fences writes issued before this read, if one is needed.
    fn read(&self, requested: &State) -> Option<State> {
        let sequence = self.state.sequence.and(self.sequence.max(requested.sequence));
        let has_changed =
            (requested.leader_epoch, sequence) != (self.state.leader_epoch, self.state.sequence);
        has_changed.then(|| State {
            leader_epoch: requested.leader_epoch,
            sequence,
            ..self.state.without_batches()
        })
    }

    /// The update that a write produces.
    fn write(&self, State { sequence, mut progress, .. }: State) -> Result<State, StateError> {
        let known = &self.state.progress;
        // A higher epoch is as wrong as a lower one: it belongs to a deleted group with the same id.
        if progress.state_epoch != known.state_epoch {
            return Err(StateError::StateEpoch {
                requested: progress.state_epoch,
                current: known.state_epoch,
            });
        }
        let is_unread = self.initial_offset.is_some() && self.sequence.is_none();
        if sequence.is_some() && (is_unread || sequence < self.sequence) {
            return Err(StateError::StaleWrite);
        }
        // Kafka's leaders have several writes in flight, which arrive in any order.
        match progress.start_offset.cmp(&known.start_offset) {
            Ordering::Less => progress = Progress { batches: progress.batches, ..*known },
            Ordering::Equal if sequence.is_none() => {
                progress.complete_count = progress.complete_count.max(known.complete_count);
            }
            Ordering::Equal | Ordering::Greater => {}
        }
        progress.batches.retain(|batch| batch.last >= progress.start_offset);
        let has_delayed = progress.delay.is_some() || self.state.sequence.is_some();
        let sequence = self.sequence.max(sequence).filter(|_| has_delayed);
        Ok(State { leader_epoch: self.state.leader_epoch, sequence, progress })
    }

    /// Turns an update into a record, or into a snapshot if one is due. A state too large for one record continues with
    /// updates.
    fn change(&self, context: &StepContext<'_>, key: &ShareKey, update: State) -> Change {
        if self.updates >= context.settings.updates_per_snapshot {
            let mut state = self.state.clone();
            merge(&mut state, &update);
            if fits(context, key, &state) {
                return self.next_snapshot(context, context.now.wall_ms, state);
            }
        }
        Change::Update { snapshot_epoch: self.snapshot_epoch, state: update }
    }

    fn next_snapshot(&self, context: &StepContext<'_>, created_ms: i64, state: State) -> Change {
        let snapshot_epoch = self.snapshot_epoch.wrapping_add(1);
        Change::Snapshot { snapshot_epoch, created_ms, written_ms: context.now.wall_ms, state }
    }
}

fn check_change(operation: Operation, before: &State, after: &State) {
    let Progress { state_epoch, start_offset, batches, .. } = &after.progress;
    debug_assert!(after.leader_epoch >= before.leader_epoch, "the leader epoch decreases: {after:?}");
    debug_assert!(*state_epoch >= before.progress.state_epoch, "the state epoch decreases: {after:?}");
    debug_assert!(
        operation == Operation::Initialize || *start_offset >= before.progress.start_offset,
        "the start offset decreases: {after:?}"
    );
    debug_assert!(
        batches.first().is_none_or(|batch| batch.first >= *start_offset)
            && batches.is_sorted_by(|batch, next| batch.last < next.first),
        "the batches are out of order: {after:?}"
    );
}

/// In updates from older Kafka versions, -1 means an unchanged leader epoch or start offset.
fn merge(state: &mut State, update: &State) {
    state.leader_epoch = state.leader_epoch.max(update.leader_epoch);
    state.sequence = update.sequence;
    let progress = &mut state.progress;
    let update = &update.progress;
    if update.start_offset != NO_OFFSET {
        progress.start_offset = update.start_offset;
    }
    progress.complete_count = update.complete_count;
    progress.delay = update.delay;
    combine(progress, &update.batches);
}

fn fits(context: &StepContext<'_>, key: &ShareKey, state: &State) -> bool {
    StateRecord::bytes_max(key, state.progress.batches.len()) <= context.record_bytes_max
}

/// The validation that does not depend on the shard's state.
fn check(context: &StepContext<'_>, key: &ShareKey, requested: &State) -> Result<(), StateError> {
    let numbers = [
        ("partition", key.partition),
        ("leader epoch", requested.leader_epoch),
        ("state epoch", requested.progress.state_epoch),
    ];
    match numbers.into_iter().find(|(_, number)| *number < 0) {
        Some((name, _)) => Err(StateError::Negative(name)),
        // A failed append would force a reload of the whole shard.
        None if !fits(context, key, requested) => Err(StateError::Code(ErrorCode::MessageTooLarge)),
        None => Ok(()),
    }
}

/// Applies the complete batches at or after `from` to a shard, and returns the offset after the last. A malformed
/// record is logged and skipped.
pub fn replay(shard: &mut Shard, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
    read_batches(
        bytes,
        from,
        |_| false,
        |header, record| {
            if header.is_control() {
                return;
            }
            match StateRecord::decode(&record.key.unwrap_or_default(), record.value.as_ref()) {
                Ok(decoded) => shard.apply(record.offset, &decoded),
                Err(error) => {
                    warn!(offset = record.offset.0, "ignored a record of __share_group_state: {error}");
                }
            }
        },
    )
}
