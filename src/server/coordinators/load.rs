//! Loads coordinator shards from their logs, a few at a time and in the background.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use klamm_coordinator::LogError;
use klamm_protocol::ErrorCode;
use klamm_replication::{Partition, PartitionError};
use klamm_storage::advice::{Loss, Place, Role, advice};
use klamm_storage::{ReadError, StorageError};
use klamm_types::{LeaderEpoch, Offset, task};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::task::spawn_blocking;
use tracing::{error, info};

use super::shard::Shard;
use super::slot::Slot;

/// How many partitions are loaded concurrently, as in Kafka.
const CONCURRENT_LOADS: usize = 2;
const READ_BYTES: usize = 1 << 20;
const RETRY_PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug, Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error(transparent)]
    Records(#[from] LogError),
    #[error("cannot read the segment: {0}")]
    Read(#[from] std::io::Error),
    #[error("incomplete batch at offset {0}")]
    Torn(Offset),
}

impl LoadError {
    /// Whether the log is corrupt, so that a retry cannot succeed.
    fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Records(_)
                | Self::Torn(_)
                | Self::Partition(PartitionError::Read(ReadError::Storage(StorageError::Damaged(_))))
        )
    }
}

/// Loads empty logs immediately, and the others in the background.
pub(super) fn load_all<S: Shard>(slots: Vec<Arc<Slot<S>>>) {
    let (short, long): (Vec<_>, Vec<_>) = slots.into_iter().partition(|slot| is_empty(&slot.partition));
    short.into_iter().for_each(|slot| load(&slot));
    in_background(long);
}

/// Reloads a shard after `pause`.
pub(super) fn after<S: Shard>(slot: Arc<Slot<S>>, pause: Duration) {
    if pause.is_zero() {
        return in_background(vec![slot]);
    }
    let core = Arc::clone(&slot.core);
    task::spawn(async move {
        tokio::select! {
            () = core.clock.wait(pause) => in_background(vec![slot]),
            () = core.stopping() => {}
        }
    });
}

/// Requests get COORDINATOR_LOAD_IN_PROGRESS until their shard is loaded.
fn in_background<S: Shard>(slots: Vec<Arc<Slot<S>>>) {
    if slots.is_empty() {
        return;
    }
    let queue = Arc::new(Mutex::new(VecDeque::from(slots)));
    for _ in 0..CONCURRENT_LOADS {
        let queue = Arc::clone(&queue);
        spawn_blocking(move || {
            loop {
                let next = queue.lock().pop_front();
                let Some(slot) = next else { return };
                load(&slot);
            }
        });
    }
}

fn is_empty(partition: &Partition) -> bool {
    partition.with_log(-1, |log| Ok(log.log_start_offset() == log.log_end_offset())).unwrap_or(false)
}

fn load<S: Shard>(slot: &Arc<Slot<S>>) {
    let begun = slot.core.clock.elapsed();
    let outcome = read::<S>(&slot.partition, slot.epoch);
    slot.has_failed_to_load.store(outcome.is_err(), Ordering::Relaxed);
    match outcome {
        Ok((shard, end)) => {
            let count = shard.count();
            let bytes = shard.memory_bytes();
            slot.loaded(shard, end);
            slot.core.partitions.context().state_limits().note_growth(bytes);
            if count > 0 {
                let took_ms = (slot.core.clock.elapsed().saturating_sub(begun)).as_millis();
                info!(partition = %slot.partition.id(), count, took_ms, "loaded {}", S::WHAT);
            }
        }
        // Another leader was elected meanwhile, and its coordinator loads the log.
        Err(LoadError::Partition(PartitionError::FencedLeaderEpoch { .. })) => {
            slot.failed(ErrorCode::NotCoordinator);
        }
        Err(error) if error.is_damage() => {
            let id = slot.partition.id();
            let is_replicated = slot
                .core
                .image()
                .partition(id.topic.as_str(), id.partition)
                .is_some_and(|it| it.assignment().is_replicated());
            let folder = slot.partition.directory().join(id.to_string());
            let advice = advice(Loss::Records, &Place::of_partition(&folder, Role::of(is_replicated, false)));
            error!(partition = %id, "cannot load {}: {error}. Stop the node. {advice}", S::WHAT);
            // With NOT_COORDINATOR, clients would look for another coordinator forever.
            slot.failed(ErrorCode::UnknownServerError);
        }
        Err(error) => {
            error!(partition = %slot.partition.id(), "cannot load {}: {error}", S::WHAT);
            if let LoadError::Partition(error) = &error {
                slot.core.note_failure(&slot.partition, error);
            }
            // No election follows an error such as EMFILE, which leaves the directory online.
            if slot.partition.with_leader_log(slot.epoch.0, |_| Ok(())).is_ok() {
                return after(Arc::clone(slot), RETRY_PAUSE);
            }
            slot.failed(ErrorCode::NotCoordinator);
        }
    }
}

/// Replays the whole log. Fails if the leader epoch changes meanwhile.
fn read<S: Shard>(partition: &Partition, epoch: LeaderEpoch) -> Result<(S, Offset), LoadError> {
    let mut shard = S::default();
    let end = replay_log(partition, epoch, |bytes, from| shard.replay(bytes, from))?;
    Ok((shard, end))
}

/// Passes the whole log to `replay`, which works as [`Shard::replay`]. Returns the log's end.
pub(crate) fn replay_log(
    partition: &Partition,
    epoch: LeaderEpoch,
    mut replay: impl FnMut(&Bytes, Offset) -> Result<Offset, LogError>,
) -> Result<Offset, LoadError> {
    let mut next = partition.with_log(epoch.0, |log| Ok(log.log_start_offset()))?;
    loop {
        let (slice, end) = partition.with_log(epoch.0, |log| {
            let end = log.log_end_offset();
            Ok((log.read(next, end, READ_BYTES, true)?, end))
        })?;
        if slice.region.is_empty() {
            return Ok(end.max(next));
        }
        let bytes = slice.region.read()?;
        let after = replay(&bytes, next)?;
        if after == next {
            return if next < end { Err(LoadError::Torn(next)) } else { Ok(next) };
        }
        next = after;
    }
}
