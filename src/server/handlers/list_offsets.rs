//! ListOffsets (2), versions 1 to 11: the offset for a timestamp, or for one of Kafka's special timestamps. Only the
//! leader responds, except to a debugging consumer, which gets the local replica's offsets.

use std::collections::HashSet;
use std::sync::Arc;

use klamm_metadata::authorization::AuthorizedTopic;
use klamm_net::Reply;
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest};
use klamm_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use klamm_protocol::{ApiError, DecodeError, ErrorCode};
use klamm_record::NO_TIMESTAMP;
use klamm_replication::{Isolation, Partition, PartitionError};
use klamm_security::authorization::Operation;
use klamm_storage::{Log, TimestampOffset};
use klamm_types::{Boxed, LeaderEpoch, Offset, duration_of_ms};
use klamm_workers::wait_for_disk;
use tokio::task::JoinSet;

use crate::core::Core;
use crate::core::remote::RemoteLogs;
use crate::inter_broker::end_offsets::LATEST;
use crate::request::call::Call;
use crate::request::turns::{Turns, in_turn};

/// The first version whose response has the leader epoch.
const LEADER_EPOCH_FROM: i16 = 4;

/// The first version that supports OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

#[derive(Clone, Copy)]
struct Reader {
    version: i16,
    isolation: Isolation,
    /// A follower or debugging consumer, which sees the whole log.
    is_replica: bool,
    /// Reads the local replica even if it is not the leader.
    is_debugger: bool,
}

/// The replica id of a debugging consumer.
const DEBUGGER: i32 = -2;

const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: (i64, i16) = (-3, 7);
const EARLIEST_LOCAL: (i64, i16) = (-4, 8);
const LATEST_TIERED: (i64, i16) = (-5, 9);
const EARLIEST_PENDING_UPLOAD: (i64, i16) = (-6, 11);
/// klamm only: the first offset of a lost segment. Without it, a backup would take a lost start for a deletion.
const FIRST_LOST: (i64, i16) = (-32_000, 1);

/// Timestamp, offset and leader epoch; each may be unknown.
type OffsetLookup = Option<(i64, Offset, LeaderEpoch)>;

/// The part of a lookup that needs the tier.
type RemoteLookup = Boxed<'static, Result<OffsetLookup, ErrorCode>>;

enum Lookup {
    Done(OffsetLookup),
    Remote(RemoteLookup),
}

pub fn handle(core: &Arc<Core>, turns: &Turns, call: Call) -> Result<Reply, DecodeError> {
    let request: ListOffsetsRequest = call.decode()?;
    let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    if partitions.any(|requested| is_search(requested.timestamp)) {
        let core = Arc::clone(core);
        Ok(in_turn(&turns.searches, move || wait_for_disk(|| respond(&core, call, &request))))
    } else {
        Ok(respond(core, call, &request))
    }
}

/// Whether the lookup reads indexes and batches.
fn is_search(timestamp: i64) -> bool {
    timestamp == MAX_TIMESTAMP.0 || timestamp >= 0
}

fn respond(core: &Core, call: Call, request: &ListOffsetsRequest) -> Reply {
    let reader = Reader {
        version: call.version,
        isolation: if request.isolation_level == 1 { Isolation::Committed } else { Isolation::Uncommitted },
        is_replica: request.replica_id >= 0 || request.replica_id == DEBUGGER,
        is_debugger: request.replica_id == DEBUGGER,
    };
    let mut seen = HashSet::new();
    let mut response = ListOffsetsResponse::default();
    let mut remote = JoinSet::new();
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let allowed = call.authorization.topic(Operation::Describe, &topic.name).map_err(ErrorCode::from);
        for requested in &topic.partitions {
            let is_first = seen.insert((topic.name.clone(), requested.partition_index));
            let lookup = if is_first {
                look_up(core, allowed, requested, reader)
            } else {
                Err(ErrorCode::InvalidRequest)
            };
            let outcome = lookup.and_then(|lookup| match lookup {
                Lookup::Done(found) => Ok(found),
                Lookup::Remote(lookup) => {
                    let place = (response.topics.len(), partitions.len());
                    remote.spawn(async move { (place, lookup.await) });
                    Err(ErrorCode::RequestTimedOut)
                }
            });
            partitions.push(response_of(requested.partition_index, outcome, call.version));
        }
        response.topics.push(ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions,
            ..ListOffsetsTopicResponse::default()
        });
    }
    if remote.is_empty() {
        return call.reply(&response);
    }
    let timeout_ms = Some(request.timeout_ms.into()).filter(|ms| *ms > 0);
    let deadline = core.clock.elapsed()
        + duration_of_ms(timeout_ms.unwrap_or(core.config().tier.list_offsets_timeout_ms));
    let clock = Arc::clone(&core.clock);
    Reply::Later(Box::pin(async move {
        loop {
            tokio::select! {
                done = remote.join_next() => match done {
                    Some(Ok(((topic, index), outcome))) => {
                        let slot = &mut response.topics[topic].partitions[index];
                        *slot = response_of(slot.partition_index, outcome, call.version);
                    }
                    _ => return call.respond(&response),
                },
                () = clock.wait_until(deadline) => return call.respond(&response),
            }
        }
    }))
}

fn look_up(
    core: &Core,
    topic: Result<AuthorizedTopic<'_>, ErrorCode>,
    requested: &ListOffsetsPartition,
    reader: Reader,
) -> Result<Lookup, ErrorCode> {
    let topic = topic?;
    let timestamp = requested.timestamp;
    check_special(timestamp, reader.version)?;
    let partition = core.partition(topic, requested.partition_index)?;
    let epoch_start = partition.epoch_start();
    if is_search(timestamp) {
        partition.peek_log(|log| log.cold_search((timestamp >= 0).then_some(timestamp))).warm();
    }
    let look = |log: &mut Log| {
        let is_behind = !reader.is_replica && epoch_start.is_some_and(|start| start > log.high_watermark());
        let end = if reader.is_replica { log.log_end_offset() } else { reader.isolation.limit_in(log) };
        let is_remote = match timestamp {
            _ if timestamp == LATEST_TIERED.0 || timestamp == EARLIEST_PENDING_UPLOAD.0 => log.is_tiered(),
            _ if is_search(timestamp) => log.log_start_offset() < log.local_log_start_offset(),
            _ => false,
        };
        let local = if is_remote { None } else { Some(offset_for(&partition, log, timestamp, end)?) };
        Ok((local, end, is_behind))
    };
    let found = if reader.is_debugger {
        partition.with_log(requested.current_leader_epoch, look)
    } else {
        partition.with_leader_log(requested.current_leader_epoch, look)
    };
    let (local, end, is_behind) =
        found.inspect_err(|error| core.note_failure(&partition, error)).map_err(|error| error.code())?;
    // A newly elected leader's high watermark may still be behind.
    let unless_behind = move |found: OffsetLookup| {
        let depends_on_end = timestamp == LATEST || (timestamp != EARLIEST && found.is_none());
        match is_behind && depends_on_end {
            false => Ok(found),
            true if reader.version < OFFSET_NOT_AVAILABLE_FROM => Err(ErrorCode::LeaderNotAvailable),
            true => Err(ErrorCode::OffsetNotAvailable),
        }
    };
    let remote = Arc::clone(&core.remote);
    Ok(match local {
        Some(found) => Lookup::Done(unless_behind(found)?),
        None => Lookup::Remote(Box::pin(async move {
            unless_behind(
                remote_offset_for(&remote, &partition, timestamp, end).await.map_err(|error| error.code)?,
            )
        })),
    })
}

fn check_special(timestamp: i64, version: i16) -> Result<(), ErrorCode> {
    let special = [MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD, FIRST_LOST];
    let known = match timestamp {
        EARLIEST.. => true,
        other => special.iter().any(|(time, since)| *time == other && version >= *since),
    };
    if known { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}

fn offset_for(
    partition: &Partition,
    log: &Log,
    timestamp: i64,
    end: Offset,
) -> Result<OffsetLookup, PartitionError> {
    Ok(match timestamp {
        LATEST => Some((NO_TIMESTAMP, end, partition.leader_epoch())),
        EARLIEST => with_epoch(log, log.log_start_offset()),
        time if time == EARLIEST_LOCAL.0 => with_epoch(log, log.local_log_start_offset()),
        time if time == LATEST_TIERED.0 || time == EARLIEST_PENDING_UPLOAD.0 => None,
        time if time == FIRST_LOST.0 => log.first_lost_offset().and_then(|lost| with_epoch(log, lost)),
        time if time == MAX_TIMESTAMP.0 => below(end, log.max_timestamp()?),
        time => below(end, log.offset_for_timestamp(time)?),
    })
}

async fn remote_offset_for(
    remote: &Arc<RemoteLogs>,
    partition: &Arc<Partition>,
    timestamp: i64,
    end: Offset,
) -> Result<OffsetLookup, ApiError> {
    if timestamp >= MAX_TIMESTAMP.0 {
        return Ok(below(end, remote.find_by_time(partition, Some(timestamp).filter(|it| *it >= 0)).await?));
    }
    let tier_end = remote.end_offset(partition).await?;
    Ok(partition.peek_log(|log| {
        if timestamp == LATEST_TIERED.0 {
            return with_epoch(log, tier_end?.previous());
        }
        let pending = tier_end.unwrap_or_default().max(log.log_start_offset());
        with_epoch(log, pending).filter(|_| pending < end)
    }))
}

fn with_epoch(log: &Log, offset: Offset) -> OffsetLookup {
    Some((NO_TIMESTAMP, offset, log.leader_epochs().epoch_of(offset).unwrap_or(LeaderEpoch::UNKNOWN)))
}

/// The record that was found, unless it is not yet visible to the reader.
fn below(end: Offset, found: Option<TimestampOffset>) -> OffsetLookup {
    let found = found.filter(|found| found.offset < end)?;
    Some((found.timestamp_ms, found.offset, found.leader_epoch))
}

fn response_of(
    partition_index: i32,
    outcome: Result<OffsetLookup, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let mut response = ListOffsetsPartitionResponse {
        partition_index,
        timestamp: -1,
        offset: -1,
        leader_epoch: -1,
        ..ListOffsetsPartitionResponse::default()
    };
    match outcome {
        Err(code) => response.error_code = code.code(),
        Ok(None) => {}
        Ok(Some((timestamp_ms, offset, epoch))) => {
            response.timestamp = timestamp_ms;
            response.offset = offset.0;
            if version >= LEADER_EPOCH_FROM {
                response.leader_epoch = epoch.0;
            }
        }
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_times_are_known_from_their_version_on() {
        assert!(check_special(-1, 1).is_ok() && check_special(-2, 1).is_ok() && check_special(0, 1).is_ok());
        for (time, since) in [MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD] {
            assert!(check_special(time, since).is_ok());
            assert_eq!(check_special(time, since - 1), Err(ErrorCode::UnsupportedVersion));
        }
        assert_eq!(check_special(-7, 11), Err(ErrorCode::UnsupportedVersion));
    }
}
