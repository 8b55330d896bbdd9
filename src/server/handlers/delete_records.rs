//! DeleteRecords (21), versions 0 to 2: advances the log start offset of partitions.

use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::authorization::AuthorizedTopic;
use klamm_net::Reply;
use klamm_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest};
use klamm_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use klamm_protocol::{DecodeError, ErrorCode};
use klamm_replication::{Partition, Waiter};
use klamm_security::authorization::Operation;
use klamm_types::{Offset, TopicName, duration_of_ms};
use tokio::task::spawn_blocking;

use crate::core::Core;
use crate::request::call::Call;

/// The offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// Responds when the new log start offsets are checkpointed and every live replica has followed, or at the timeout.
pub fn handle(core: &Arc<Core>, mut call: Call) -> Result<Reply, DecodeError> {
    let request: DeleteRecordsRequest = call.decode()?;
    let topics = request.topics.iter().map(|topic| {
        let allowed = call.authorization.topic(Operation::Delete, &topic.name).map_err(ErrorCode::from);
        let trim = |requested| allowed.and_then(|topic| trim(core, topic, requested));
        let trimmed = topic.partitions.iter().map(|requested| (requested.partition_index, trim(requested)));
        (topic.name.detached(), trimmed.collect::<Vec<_>>())
    });
    let topics: Vec<_> = topics.collect();
    call.forget_frame();
    let core = Arc::clone(core);
    let deadline = core.clock.elapsed() + duration_of_ms(request.timeout_ms);
    Ok(Reply::Later(Box::pin(async move {
        let storing = Arc::clone(&core);
        let is_stored = spawn_blocking(move || storing.store_log_starts()).await.is_ok();
        let mut response = DeleteRecordsResponse::default();
        for (name, trimmed) in topics {
            let mut partitions = Vec::with_capacity(trimmed.len());
            for (index, trimmed) in trimmed {
                let low_watermark = match trimmed {
                    Ok(trimmed) if is_stored => trimmed.low_watermark(&core, deadline).await,
                    Ok(_) => Err(ErrorCode::UnknownServerError),
                    Err(code) => Err(code),
                };
                partitions.push(result_of(index, low_watermark));
            }
            response.topics.push(DeleteRecordsTopicResult {
                name,
                partitions,
                ..DeleteRecordsTopicResult::default()
            });
        }
        call.respond(&response)
    })))
}

/// A log start offset that has advanced on the leader.
pub(super) struct Trimmed {
    pub(super) partition: Arc<Partition>,
    pub(super) offset: Offset,
}

impl Trimmed {
    /// Waits until the lowest log start offset of the live replicas has reached `self.offset`.
    pub(super) async fn low_watermark(&self, core: &Core, deadline: Duration) -> Result<Offset, ErrorCode> {
        loop {
            // Register before checking, so that no change is missed in between.
            let waiter = Waiter::new(i64::MAX);
            self.partition.wait_for_low_watermark(&waiter);
            let low = self.partition.low_watermark().map_err(|error| error.code())?;
            if let Some(low) = low.filter(|low| *low >= self.offset) {
                return Ok(low);
            }
            tokio::select! {
                biased;
                () = waiter => {}
                () = core.clock.wait_until(deadline) => return Err(ErrorCode::RequestTimedOut),
            }
        }
    }
}

fn trim(
    core: &Core,
    topic: AuthorizedTopic<'_>,
    requested: &DeleteRecordsPartition,
) -> Result<Trimmed, ErrorCode> {
    if TopicName::new(&topic).is_ok_and(|name| name.is_internal()) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = core.partition(topic, requested.partition_index)?;
    if !partition.config().cleanup_policy.delete {
        return Err(ErrorCode::PolicyViolation);
    }
    let offset = (requested.offset != HIGH_WATERMARK).then_some(Offset(requested.offset));
    match partition.delete_records_before(offset) {
        Ok(start) => Ok(Trimmed { partition, offset: offset.unwrap_or(start) }),
        Err(error) => {
            core.note_failure(&partition, &error);
            Err(error.code())
        }
    }
}

fn result_of(partition_index: i32, low_watermark: Result<Offset, ErrorCode>) -> DeleteRecordsPartitionResult {
    DeleteRecordsPartitionResult {
        partition_index,
        low_watermark: low_watermark.map_or(-1, |offset| offset.0),
        error_code: low_watermark.err().unwrap_or(ErrorCode::None).code(),
        ..DeleteRecordsPartitionResult::default()
    }
}
