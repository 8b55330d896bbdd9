//! Carries out moves of partitions between log directories: one after the other, at
//! `replica.alter.log.dirs.io.max.bytes.per.second` at most.
//!
//! The order at the end is what survives a kill at any point: the copy is complete and synced, the metadata log
//! says where the replica will be, then the future folder gets the partition's name, and only then the old one
//! is put away. A start that finds a future folder goes on copying; one that finds the partition twice takes the
//! log that the metadata names.

use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::ReplicaDirectory;
use klamm_protocol::ErrorCode;
use klamm_replication::Partition;
use klamm_storage::{Checkpoint, StorageError};
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use super::partition_queue::PartitionQueue;
use crate::core::Core;

/// How much is copied at a time.
const PIECE_BYTES: usize = 1 << 20;

/// The partitions whose moves have begun; each is carried out in its turn.
pub type Mover = PartitionQueue;

/// How a step of a move ended.
enum Step {
    /// More is to be copied, after so long.
    Rest(Duration),
    /// All that was there a moment ago is copied.
    Near,
    /// Somebody gave it up.
    Gone,
}

/// Runs until the broker stops, and ends after the step that is under way: the rest of its move goes on at the
/// next start.
pub async fn run(core: Arc<Core>, mover: Arc<Mover>) {
    let resumed = core.partitions.all().into_iter().filter(|it| it.future_directory().is_some());
    resumed.for_each(|partition| mover.enqueue(&partition));
    loop {
        while let Some(partition) = mover.next() {
            carry_out(&core, &partition).await;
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

/// Moves one partition, or says why it stays.
async fn carry_out(core: &Arc<Core>, partition: &Arc<Partition>) {
    let begun = core.clock.elapsed();
    match copy_and_swap(core, partition).await {
        Ok(true) => {
            let took_ms = (core.clock.elapsed() - begun).as_millis();
            let directory = partition.directory();
            info!(partition = %partition.id(), "moved to {} in {took_ms} ms", directory.display());
        }
        Ok(false) => {}
        Err(error) => {
            error!(partition = %partition.id(), "cannot move the replica to another log directory: {error}");
            core.failures.look();
            if let Some(mut future) = partition.cancel_move()
                && let Err(error) = core.partitions.remove_log(&mut future)
            {
                warn!(partition = %partition.id(), "cannot delete the unfinished copy: {error}");
            }
        }
    }
}

/// `false` where the move was given up meanwhile.
async fn copy_and_swap(core: &Arc<Core>, partition: &Arc<Partition>) -> Result<bool, StorageError> {
    loop {
        let (worker, moved) = (Arc::clone(core), Arc::clone(partition));
        match blocking(move || copy(&worker, &moved)).await? {
            Step::Rest(rest) => tokio::select! {
                () = core.clock.wait(rest) => {}
                () = core.stopping() => return Ok(false),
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
    let assigned = core.controller.assign_directories(vec![there]).await;
    assigned.map_err(|code: ErrorCode| StorageError::Refused(code.message().to_owned()))?;
    let (worker, moved) = (Arc::clone(core), Arc::clone(partition));
    let swapped = blocking(move || swap(&worker, &moved)).await;
    if let (Err(_) | Ok(false), Some(here)) = (&swapped, here) {
        // It stays where it was; where that cannot be written down, the next start sees it.
        let _ = core.controller.assign_directories(vec![here]).await;
    }
    swapped
}

fn copy(core: &Core, partition: &Partition) -> Result<Step, StorageError> {
    loop {
        let Some(copied) = partition.copy_to_future(PIECE_BYTES, core.clock.now_ms())? else {
            return Ok(Step::Gone);
        };
        if copied.lag == 0 {
            // What comes from now on is copied under the partition's locks, where there is then little to sync.
            partition.flush_future()?;
            return Ok(Step::Near);
        }
        let rest = rest_after(copied.bytes, core.config().alter_log_dirs_max_bytes_per_second);
        if !rest.is_zero() || core.is_stopping() {
            return Ok(Step::Rest(rest));
        }
    }
}

/// How long `bytes` take at that rate; nothing below a millisecond.
fn rest_after(bytes: usize, bytes_per_second: i64) -> Duration {
    let rate = u64::try_from(bytes_per_second).unwrap_or(0).max(1);
    Duration::from_millis(bytes as u64 * 1_000 / rate)
}

fn swap(core: &Core, partition: &Partition) -> Result<bool, StorageError> {
    let now_ms = core.clock.now_ms();
    let finished = core.partitions.with_points(Some(partition), |mut points| {
        partition.finish_move(now_ms, |point| {
            // What lies before the log's start must not come back with a start that follows a kill here.
            if let Some(directory) = core.directories.at(&point.directory) {
                points.push(point);
                // A failure is the directory's, and the rename meets it.
                let _ = directory.write_checkpoint(Checkpoint::LogStartOffset, &points);
            }
        })
    });
    let Some(mut before) = finished? else { return Ok(false) };
    if let Err(error) = core.partitions.remove_log(&mut before) {
        error!(partition = %partition.id(), "cannot delete the log in the old directory: {error}");
        core.failures.look();
    }
    core.partitions.with_points(None, |points| {
        Checkpoint::ALL.into_iter().for_each(|kind| core.directories.write_checkpoint(kind, &points));
    });
    Ok(true)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    spawn_blocking(work).await.unwrap_or_else(|error| Err(StorageError::Refused(error.to_string())))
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
