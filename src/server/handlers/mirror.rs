//! WriteMirrorRecords (klamm only): appends another cluster's batches unchanged, or aborts the open transactions of a
//! copy that is being promoted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_controller::COPIED_PRODUCER_ID_MAX;
use klamm_metadata::Authorization;
use klamm_net::Reply;
use klamm_protocol::messages::alter_mirror_topic_request::{AlterMirrorPartition, AlterMirrorTopicRequest};
use klamm_protocol::messages::write_mirror_records_request::{
    MirrorPartitionData, WriteMirrorRecordsRequest,
};
use klamm_protocol::messages::write_mirror_records_response::{
    AbortedMirrorTransaction, MirrorPartitionResult, OpenMirrorTransaction, WriteMirrorRecordsResponse,
};
use klamm_protocol::mirror::MirrorAction;
use klamm_protocol::{ApiError, DecodeError, ErrorCode, Records};
use klamm_record::{BatchHeader, DecompressionLimits, Scratch, batches, check_stored};
use klamm_replication::{MirrorLog, Partition, PartitionError, VerbatimBatches};
use klamm_security::authorization::Operation;
use klamm_storage::AppendError;
use klamm_types::{LeaderEpoch, Offset, Uuid, duration_of_ms};
use tokio::task::spawn_blocking;

use crate::core::Core;
use crate::core::acknowledgement::until_safe;
use crate::handlers::delete_records::Trimmed;
use crate::request::call::Call;

/// Keeps all arithmetic on offsets in range.
const OFFSET_MAX: i64 = i64::MAX / 2;

/// One partition of the request.
struct Write {
    partition: Arc<Partition>,
    from: Option<Offset>,
    bytes: Bytes,
    source_start: Offset,
    highest_epoch: LeaderEpoch,
    highest_producer_id: i64,
    /// Set once the write is appended.
    log: Option<MirrorLog>,
}

/// An error, with the log end offset if that is what the client must learn.
struct Rejection(ApiError, Offset);

impl<T: Into<ApiError>> From<T> for Rejection {
    fn from(failure: T) -> Self {
        Self(failure.into(), Offset::UNKNOWN)
    }
}

type Parts = Vec<Result<Write, Rejection>>;

/// Responds when every log is committed to its end, or at the timeout.
pub fn write(core: &Arc<Core>, mut call: Call) -> Result<Reply, DecodeError> {
    let request: WriteMirrorRecordsRequest = call.decode()?;
    let allowed = call.authorization.cluster(Operation::ClusterAction);
    let find =
        |data| allowed.clone().map_err(Rejection::from).and_then(|()| find(core, &call.authorization, data));
    let parts: Parts = request.partitions.iter().map(find).collect();
    call.forget_frame();
    let deadline = core.clock.elapsed() + duration_of_ms(request.timeout_ms);
    let core = Arc::clone(core);
    let aborts = request.abort_transactions;
    Ok(Reply::Later(Box::pin(async move {
        let partitions = run(&core, parts, aborts, deadline).await.into_iter().map(result_of).collect();
        call.respond(&WriteMirrorRecordsResponse { partitions, ..Default::default() })
    })))
}

fn find(core: &Core, authorization: &Authorization, data: &MirrorPartitionData) -> Result<Write, Rejection> {
    let image = core.image();
    let topic = image.topic_by_id(data.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    let partition =
        core.partition(authorization.topic(Operation::Write, topic.name.as_str())?, data.index)?;
    if partition.topic_id() != data.topic_id {
        return Err(ErrorCode::UnknownTopicId.into());
    }
    let current = partition.leader_epoch();
    if current.0 < data.min_leader_epoch {
        return Err(PartitionError::UnknownLeaderEpoch { requested: data.min_leader_epoch, current }.into());
    }
    let bytes = data.records.as_ref().and_then(Records::inline).cloned().unwrap_or_default();
    let from = Some(Offset(data.from_offset)).filter(|from| from.0 >= 0);
    if (from.is_none() && !bytes.is_empty()) || data.log_start_offset > OFFSET_MAX {
        let message = "a write needs the expected log end offset, and a valid log start offset";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).into());
    }
    let source_start = Offset(data.log_start_offset);
    Ok(Write {
        partition,
        from,
        bytes,
        source_start,
        highest_epoch: LeaderEpoch::UNKNOWN,
        highest_producer_id: -1,
        log: None,
    })
}

async fn run(core: &Arc<Core>, mut parts: Parts, aborts: bool, deadline: Duration) -> Parts {
    if !aborts {
        let mut scratch = Scratch::default();
        parts = each_blocking(parts, move |write| write.check(&mut scratch)).await;
        raise(core, &mut parts, deadline).await;
    }
    let appending = Arc::clone(core);
    parts = each_blocking(parts, move |write| write.append(&appending, aborts)).await;
    for part in &mut parts {
        if let Ok(Write { partition, log: Some(log), .. }) = part
            && let Err(failure) = until_safe(core, partition, &log.durability, deadline).await
        {
            *part = Err(failure.into());
        }
    }
    if !aborts {
        follow_starts(core, &mut parts, deadline).await;
    }
    parts
}

/// Runs `step` for the writes that have not failed, off the runtime's threads: a request may hold many megabytes.
async fn each_blocking(
    mut parts: Parts,
    mut step: impl FnMut(&mut Write) -> Result<(), Rejection> + Send + 'static,
) -> Parts {
    let count = parts.len();
    let stepped = spawn_blocking(move || {
        each(&mut parts, &mut step);
        parts
    });
    stepped.await.unwrap_or_else(|_| (0..count).map(|_| Err(ErrorCode::UnknownServerError.into())).collect())
}

fn each(parts: &mut Parts, mut step: impl FnMut(&mut Write) -> Result<(), Rejection>) {
    for part in parts {
        if let Ok(write) = part
            && let Err(rejection) = step(write)
        {
            *part = Err(rejection);
        }
    }
}

impl Write {
    /// Checks what a stored batch must satisfy. Sizes and timestamps were the source's to judge.
    fn check(&mut self, scratch: &mut Scratch) -> Result<(), Rejection> {
        self.partition.check_copying()?;
        let mut next = Offset::ZERO;
        for batch in batches(&self.bytes) {
            let batch = batch.map_err(|error| ApiError::new(ErrorCode::CorruptMessage, error.to_string()))?;
            let BatchHeader { base_offset, leader_epoch, producer_id, .. } = batch.header;
            let rejected =
                |code, why: String| ApiError::new(code, format!("the batch at offset {base_offset}: {why}"));
            if !(next.0..=OFFSET_MAX).contains(&base_offset.0) {
                return Err(rejected(
                    ErrorCode::InvalidRecord,
                    format!("it cannot follow offset {}", next.previous()),
                )
                .into());
            }
            check_stored(&batch, &DecompressionLimits::default(), scratch).map_err(|problem| {
                let code = if problem.is_of_records() {
                    ErrorCode::InvalidRecord
                } else {
                    ErrorCode::CorruptMessage
                };
                rejected(code, problem.to_string())
            })?;
            next = batch.header.next_offset();
            self.highest_epoch = self.highest_epoch.max(leader_epoch);
            if producer_id.0 <= COPIED_PRODUCER_ID_MAX {
                self.highest_producer_id = self.highest_producer_id.max(producer_id.0);
            }
        }
        Ok(())
    }

    fn is_ahead_of_metadata(&self, core: &Core) -> bool {
        self.highest_epoch > self.partition.leader_epoch()
            || self.highest_producer_id >= core.image().next_producer_id()
    }

    fn append(&mut self, core: &Core, aborts: bool) -> Result<(), Rejection> {
        let bytes = std::mem::take(&mut self.bytes);
        let highest_epoch = self.highest_epoch;
        let source_start = self.source_start;
        let batches =
            self.from.map(|from| VerbatimBatches { from, bytes: &bytes, highest_epoch, source_start });
        let appended = if aborts {
            self.partition.abort_copied_transactions(core.clock.now_ms())
        } else {
            self.partition.append_verbatim(batches.as_ref(), core.clock.now_ms())
        };
        self.log = Some(appended.map_err(|error| {
            core.note_failure(&self.partition, &error);
            match error {
                PartitionError::NotAtLogEnd { end, .. } => Rejection(error.into(), end),
                PartitionError::Append(AppendError::UnexpectedOffset { .. }) => {
                    ApiError::new(ErrorCode::InvalidRecord, error.to_string()).into()
                }
                _ => error.into(),
            }
        })?);
        Ok(())
    }
}

/// Has the controller raise leader epochs and the next producer ID above those in the batches, and waits until this
/// broker has applied that.
async fn raise(core: &Core, parts: &mut Parts, deadline: Duration) {
    let mut requests: BTreeMap<Uuid, AlterMirrorTopicRequest> = BTreeMap::new();
    for write in parts.iter().flatten().filter(|write| write.is_ahead_of_metadata(core)) {
        let id = write.partition.id();
        let topic_id = write.partition.topic_id();
        let request = requests.entry(topic_id).or_insert_with(|| AlterMirrorTopicRequest {
            action: MirrorAction::Raise as i8,
            name: id.topic.as_str().into(),
            topic_id,
            ..Default::default()
        });
        request.highest_producer_id = request.highest_producer_id.max(write.highest_producer_id);
        let mirrored_epoch = write.highest_epoch.0;
        request.partitions.push(AlterMirrorPartition {
            index: id.partition,
            mirrored_epoch,
            ..Default::default()
        });
    }
    for (topic_id, request) in requests {
        let response = core.controller.alter_mirror_topic(request).await;
        let message = response.error_message.as_deref().unwrap_or_default();
        let code = ErrorCode::from_wire(response.error_code);
        if code != ErrorCode::None {
            each(parts, |write| {
                if write.partition.topic_id() == topic_id && write.is_ahead_of_metadata(core) {
                    Err(ApiError::new(code, message).into())
                } else {
                    Ok(())
                }
            });
        }
    }
    // A replica that has gone offline or was deleted never gets the new epoch.
    let is_waiting =
        |write: &Write| write.is_ahead_of_metadata(core) && write.partition.check_online().is_ok();
    let mut applied = core.partitions.applied();
    while parts.iter().flatten().any(is_waiting) {
        tokio::select! {
            _ = applied.changed() => {}
            () = core.clock.wait_until(deadline) => {
                return each(parts, |write| if is_waiting(write) { Err(ErrorCode::RequestTimedOut.into()) } else { Ok(()) });
            }
        }
    }
}

/// Advances the log start offsets to the source's, as durably as DeleteRecords does.
async fn follow_starts(core: &Arc<Core>, parts: &mut Parts, deadline: Duration) {
    let mut has_moved = false;
    each(parts, |write| {
        if let Some(log) = write.log.as_mut().filter(|log| log.start < write.source_start) {
            has_moved |= write.partition.follow_source_start(write.source_start)?;
            log.start = write.source_start.min(log.durability.end_offset);
        }
        Ok(())
    });
    let storing = Arc::clone(core);
    if has_moved && spawn_blocking(move || storing.store_log_starts()).await.is_err() {
        return each(parts, |_| Err(ErrorCode::UnknownServerError.into()));
    }
    for part in parts {
        if let Ok(Write { partition, source_start: Offset(1..), log: Some(log), .. }) = part {
            let trimmed = Trimmed { partition: Arc::clone(partition), offset: log.start };
            if let Err(code) = trimmed.low_watermark(core, deadline).await {
                *part = Err(code.into());
            }
        }
    }
}

fn result_of(part: Result<Write, Rejection>) -> MirrorPartitionResult {
    let log = match part.and_then(|write| write.log.ok_or(ErrorCode::UnknownServerError.into())) {
        Ok(log) => log,
        Err(Rejection(failure, end)) => {
            let error_code = failure.code.code();
            let error_message = failure.message;
            return MirrorPartitionResult {
                error_code,
                error_message,
                log_end_offset: end.0,
                ..Default::default()
            };
        }
    };
    let open = log.open.iter().map(|(id, first)| OpenMirrorTransaction {
        producer_id: id.0,
        first_offset: first.0,
        ..Default::default()
    });
    let aborted = log.aborted.iter().map(|(id, first)| AbortedMirrorTransaction {
        producer_id: id.0,
        first_offset: first.0,
        ..Default::default()
    });
    MirrorPartitionResult {
        leader_epoch: log.durability.leader_epoch.0,
        log_start_offset: log.start.0,
        log_end_offset: log.durability.end_offset.0,
        mirrored_epoch: log.mirrored_epoch.0,
        mirrored_end_offset: log.mirrored_end.0,
        highest_producer_id: log.highest_producer_id.map_or(-1, |id| id.0),
        open_transactions: open.collect(),
        aborted_transactions: aborted.collect(),
        ..Default::default()
    }
}
