//! The wait between an append and its acknowledgement, for producers and for the coordinators of groups.

use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_replication::{Durability, Partition, PartitionError, Waiter};

use crate::core::Core;
use crate::core::error_map::Failure;

/// Waits until a part of the log is as safe as it has to be, and no longer than until `deadline`: `false` then.
pub async fn until_durable(
    core: &Core,
    partition: &Partition,
    wanted: &Durability,
    deadline: Duration,
) -> Result<bool, PartitionError> {
    loop {
        // Registered before it is looked at: no change falls between the two.
        let waiter = Waiter::new(i64::MAX);
        partition.wait_until_durable(&waiter, wanted);
        if partition.is_durable(wanted)? {
            return Ok(true);
        }
        tokio::select! {
            biased;
            () = waiter => {}
            () = core.clock.wait_until(deadline) => return Ok(false),
        }
    }
}

/// Waits until an append is as safe as it has to be, and no longer than until `deadline`.
///
/// # Errors
/// What its writer is told: it may be in the log all the same.
pub async fn until_safe(
    core: &Core,
    partition: &Partition,
    wanted: &Durability,
    deadline: Duration,
) -> Result<(), Failure> {
    if !until_durable(core, partition, wanted, deadline).await? {
        return Err(ErrorCode::RequestTimedOut.into());
    }
    if wanted.must_commit {
        partition.check_in_sync()?;
    }
    Ok(())
}
