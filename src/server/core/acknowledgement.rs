//! The wait between an append and its acknowledgement, for producers and coordinators.

use std::time::Duration;

use klamm_protocol::{ApiError, ErrorCode};
use klamm_replication::{Durability, Partition, PartitionError, Waiter};

use crate::core::Core;

/// Waits until the log is flushed and replicated as far as `requested` requires. Returns `false` if `deadline` passes
/// first.
pub async fn until_durable(
    core: &Core,
    partition: &Partition,
    requested: &Durability,
    deadline: Duration,
) -> Result<bool, PartitionError> {
    loop {
        // Register before checking, so that no change is missed in between.
        let waiter = Waiter::new(i64::MAX);
        partition.wait_until_durable(&waiter, requested);
        if partition.is_durable(requested)? {
            return Ok(true);
        }
        tokio::select! {
            biased;
            () = waiter => {}
            () = core.clock.wait_until(deadline) => return Ok(false),
        }
    }
}

/// Like [`until_durable`], but returns the error for the writer, including NOT_ENOUGH_REPLICAS_AFTER_APPEND. After an
/// error the records may still be in the log.
pub async fn until_safe(
    core: &Core,
    partition: &Partition,
    requested: &Durability,
    deadline: Duration,
) -> Result<(), ApiError> {
    if !until_durable(core, partition, requested, deadline).await? {
        return Err(ErrorCode::RequestTimedOut.into());
    }
    if requested.must_commit {
        partition.check_in_sync()?;
    }
    Ok(())
}
