//! Appends commit and abort markers to partitions that this broker leads, for remote coordinators (WriteTxnMarkers) and
//! for the local one (`marker_sender`).
//!
//! A marker for `__consumer_offsets` goes through the group coordinator, which applies or drops the transaction's
//! offsets.

use std::sync::Arc;

use klamm_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use klamm_protocol::{ErrorCode, Str};
use klamm_record::BatchBuilder;
use klamm_replication::{Accepted, Acks, Partition, Writer};
use klamm_types::{ProducerEpoch, ProducerId, duration_of_ms};

use crate::core::Core;
use crate::core::acknowledgement::until_safe;
use crate::groups::{EndOfTransaction, GroupCoordinator, OFFSETS_TOPIC};

/// The result of appending a marker to one partition.
pub struct Written {
    pub producer_id: i64,
    pub topic: Str,
    pub partition_index: i32,
    outcome: Result<(Arc<Partition>, Accepted), ErrorCode>,
}

impl Written {
    pub fn require_flush(&mut self) {
        if let Ok((partition, accepted)) = &mut self.outcome {
            partition.require_flush(&mut accepted.durability);
        }
    }

    pub fn code(&self) -> ErrorCode {
        self.outcome.as_ref().err().copied().unwrap_or(ErrorCode::None)
    }
}

/// Appends one marker to each partition that it names. Partitions succeed or fail independently.
pub fn write(core: &Core, groups: &GroupCoordinator, marker: &WritableTxnMarker) -> Vec<Written> {
    let mut written = Vec::new();
    let id = ProducerId(marker.producer_id);
    let epoch = ProducerEpoch(marker.producer_epoch);
    let now_ms = core.clock.now_ms();
    let commits = marker.transaction_result;
    let end = BatchBuilder::end_marker(id, epoch, now_ms, commits, marker.coordinator_epoch);
    let writer = Writer::Marker { transaction_version: marker.transaction_version.into() };
    let end = end.map(|batch| EndOfTransaction { producer_id: id, commits, writer, batch });
    for topic in &marker.topics {
        for &partition_index in &topic.partition_indexes {
            let outcome = match &end {
                Ok(end) if *topic.name == *OFFSETS_TOPIC => groups.end_transaction(partition_index, end),
                Ok(end) => append(core, &topic.name, partition_index, end),
                Err(_) => Err(ErrorCode::UnknownServerError),
            };
            written.push(Written {
                producer_id: marker.producer_id,
                topic: topic.name.detached(),
                partition_index,
                outcome: outcome.map_err(error_for_coordinator),
            });
        }
    }
    written
}

/// Whether any marker still has to be replicated or flushed.
pub fn is_waiting(written: &[Written]) -> bool {
    written.iter().any(|written| {
        written.outcome.as_ref().is_ok_and(|(_, accepted)| !accepted.durability.is_immediate())
    })
}

/// Waits until every marker is committed or has failed.
pub async fn until_committed(core: &Core, written: &mut [Written]) {
    let timeout_ms = core.config().request_timeout_ms;
    let deadline = core.clock.elapsed() + duration_of_ms(timeout_ms);
    for Written { outcome, .. } in written {
        if let Ok((partition, accepted)) = outcome
            && let Err(failure) = until_safe(core, partition, &accepted.durability, deadline).await
        {
            *outcome = Err(error_for_coordinator(failure.code));
        }
    }
}

fn append(
    core: &Core,
    topic: &str,
    index: i32,
    end: &EndOfTransaction,
) -> Result<(Arc<Partition>, Accepted), ErrorCode> {
    let partition = core.partition_as_broker(topic, index)?;
    let appended = partition.append_by(end.writer, &end.batch, Acks::All, -1, core.clock.now_ms());
    let accepted = appended.map_err(|error| {
        core.note_failure(&partition, &error);
        error.code()
    })?;
    Ok((partition, accepted))
}

/// A transaction coordinator retries after NOT_LEADER_OR_FOLLOWER, but treats these codes as final.
fn error_for_coordinator(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::NotCoordinator
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch => ErrorCode::NotLeaderOrFollower,
        code => code,
    }
}
