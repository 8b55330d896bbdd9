//! Moves replicas between log directories, one at a time, throttled by
//! `replica.alter.log.dirs.io.max.bytes.per.second`.
//!
//! The final steps are ordered to survive a crash at any point: the copy is complete and flushed, the metadata log
//! records the new directory, the future replica's directory is renamed, and only then is the old one removed. At
//! startup, a future replica resumes copying; if a partition exists twice, the metadata decides.

use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::ReplicaDirectory;
use klamm_replication::Partition;
use klamm_storage::{Checkpoint, StorageError};
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use super::partition_queue::PartitionQueue;
use super::replica_directories::RETRY_PAUSE;
use crate::core::Core;

/// The bytes copied per step.
const PIECE_BYTES: usize = 1 << 20;

/// The partitions whose moves have begun or were cancelled, in order.
pub type Mover = PartitionQueue;

enum Step {
    /// More remains to be copied after this pause.
    Rest(Duration),
    /// The future replica has caught up.
    Near,
    /// The move was cancelled.
    Gone,
}

/// Runs until the broker stops. An unfinished move resumes at the next start.
pub async fn run(core: Arc<Core>, mover: Arc<Mover>) {
    // A preview would have to keep the copy.
    if core.directories.all().iter().any(|directory| directory.context().disk.is_overlay()) {
        return;
    }
    let resumed = core.partitions.all().into_iter().filter(|it| it.future_directory().is_some());
    resumed.for_each(|partition| mover.enqueue(&partition));
    loop {
        while let Some(partition) = mover.next() {
            carry_out(&core, &mover, &partition).await;
            if core.is_stopping() {
                return;
            }
        }
        tokio::select! {
            () = mover.filled() => {}
            () = core.stopping() => return,
        }
    }
}

fn assignment(core: &Core, partition: &Partition) -> Option<ReplicaDirectory> {
    let directory = core.directories.at(&partition.directory())?.id()?;
    Some(ReplicaDirectory { topic_id: partition.topic_id(), partition: partition.id().partition, directory })
}

/// Moves one replica, or logs why it cannot.
async fn carry_out(core: &Arc<Core>, mover: &Mover, partition: &Arc<Partition>) {
    let begun = core.clock.elapsed();
    match copy_and_swap(core, mover, partition).await {
        Ok(true) => {
            let took_ms = (core.clock.elapsed() - begun).as_millis();
            let directory = partition.directory();
            info!(partition = %partition.id(), "moved to {} in {took_ms} ms", directory.display());
        }
        Ok(false) => {}
        Err(error) => {
            error!(partition = %partition.id(), "the move to another log directory is canceled: {error}");
            core.failures.check();
            let (worker, moved) = (Arc::clone(core), Arc::clone(partition));
            if let Err(error) = blocking(move || cancel(&worker, &moved)).await {
                warn!(partition = %partition.id(), "cannot delete the unfinished copy: {error}");
            }
        }
    }
}

/// Ends a move that has failed. Its copy goes without delay, because its disk may lack space.
fn cancel(core: &Core, partition: &Partition) -> Result<(), StorageError> {
    let Some(mut future) = partition.cancel_move() else { return Ok(()) };
    // If the replica's own disk has failed, the copy may be all that is left of it.
    if partition.check_online().is_err() {
        return Ok(());
    }
    core.partitions.remove_log(&mut future)?;
    // Otherwise a power failure could bring back a part of the copy.
    core.directories.sync_entries();
    future.deletions().remove_all(&**future.disk());
    Ok(())
}

/// Returns `false` if the move was cancelled meanwhile.
async fn copy_and_swap(
    core: &Arc<Core>,
    mover: &Mover,
    partition: &Arc<Partition>,
) -> Result<bool, StorageError> {
    loop {
        let worker = Arc::clone(core);
        let moved = Arc::clone(partition);
        let config = core.config();
        match blocking(move || copy(&worker, &moved)).await? {
            Step::Rest(_) if core.is_stopping() => return Ok(false),
            Step::Rest(rest) => tokio::select! {
                () = core.pause(rest, &config) => {}
                () = cancelled(mover, partition) => return Ok(false),
            },
            Step::Near => break,
            Step::Gone => return Ok(false),
        }
    }
    let target = partition.future_directory().and_then(|path| core.directories.at(&path)?.id());
    let Some(directory) = target else { return Ok(false) };
    let here = assignment(core, partition);
    let there =
        ReplicaDirectory { topic_id: partition.topic_id(), partition: partition.id().partition, directory };
    if !assign(core, there).await? {
        return Ok(false);
    }
    let worker = Arc::clone(core);
    let moved = Arc::clone(partition);
    let swapped = blocking(move || swap(&worker, &moved)).await;
    if let (Err(_) | Ok(false), Some(here)) = (&swapped, here) {
        // The replica stays where it was. If this cannot be recorded, the next start corrects it.
        let _ = assign(core, here).await;
    }
    swapped
}

/// Records the directory of a replica, however long the quorum is away. Returns `false` if the broker stops first.
async fn assign(core: &Core, replica: ReplicaDirectory) -> Result<bool, StorageError> {
    loop {
        match core.controller.assign_directories(vec![replica]).await {
            Ok(_) => return Ok(true),
            Err(code) if code.is_retriable() && core.controller.is_member() => tokio::select! {
                () = core.clock.wait(RETRY_PAUSE) => {}
                () = core.stopping() => return Ok(false),
            },
            Err(code) => return Err(StorageError::Rejected(code.message().to_owned())),
        }
    }
}

async fn cancelled(mover: &Mover, partition: &Partition) {
    while partition.is_moving() {
        mover.filled().await;
    }
}

fn copy(core: &Core, partition: &Partition) -> Result<Step, StorageError> {
    loop {
        let Some(copied) = partition.copy_to_future(PIECE_BYTES, core.clock.now_ms())? else {
            return Ok(Step::Gone);
        };
        if copied.lag == 0 {
            // The rest is copied under the partition's locks, so leave little to flush there.
            partition.flush_future()?;
            return Ok(Step::Near);
        }
        let rest = rest_after(copied.bytes, core.config().alter_log_dirs_max_bytes_per_second);
        if !rest.is_zero() || core.is_stopping() {
            return Ok(Step::Rest(rest));
        }
    }
}

/// How long `bytes` take at this rate, rounded down to milliseconds.
fn rest_after(bytes: usize, bytes_per_second: i64) -> Duration {
    let rate = u64::try_from(bytes_per_second).unwrap_or(0).max(1);
    Duration::from_millis(bytes as u64 * 1_000 / rate)
}

fn swap(core: &Core, partition: &Partition) -> Result<bool, StorageError> {
    let now_ms = core.clock.now_ms();
    let finished = core.partitions.with_checkpoints(Some(partition), |mut points| {
        partition.finish_move(now_ms, |point| {
            // Records below the log start offset must not reappear after a crash here.
            if let Some(directory) = core.directories.at(&point.directory) {
                points.push(point);
                // A failure marks the directory as failed, and the rename then fails too.
                let _ = directory.write_checkpoint(Checkpoint::LogStartOffset, &points);
            }
        })
    });
    let Some(mut before) = finished? else { return Ok(false) };
    if let Err(error) = core.partitions.remove_log(&mut before) {
        error!(partition = %partition.id(), "cannot delete the log in the old directory: {error}");
        core.failures.check();
    }
    core.partitions.with_checkpoints(None, |points| {
        Checkpoint::ALL.into_iter().for_each(|kind| core.directories.write_checkpoint(kind, &points));
    });
    Ok(true)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    spawn_blocking(work).await.unwrap_or_else(|error| Err(StorageError::Rejected(error.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_kept_by_resting() {
        assert_eq!(rest_after(1 << 20, i64::MAX), Duration::ZERO);
        assert_eq!(rest_after(1 << 20, 1 << 20), Duration::from_secs(1));
        assert_eq!(rest_after(5, 0), Duration::from_secs(5));
    }
}
