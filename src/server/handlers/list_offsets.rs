//! ListOffsets (2), versions 1 to 11: the offset for a timestamp, or for one of Kafka's special timestamps. Only the
//! leader responds, except to a debugging consumer, which gets the local replica's offsets.

use std::collections::HashSet;

use klamm_metadata::authorization::AuthorizedTopic;
use klamm_net::Reply;
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest};
use klamm_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use klamm_protocol::{DecodeError, ErrorCode};
use klamm_replication::{Isolation, Partition, PartitionError};
use klamm_security::authorization::Operation;
use klamm_storage::{Log, TimestampOffset};
use klamm_types::{LeaderEpoch, Offset};

use crate::core::Core;
use crate::inter_broker::end_offsets::LATEST;
use crate::request::call::Call;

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

/// Timestamp, offset and leader epoch; each may be unknown.
type OffsetLookup = Option<(i64, Offset, LeaderEpoch)>;

pub fn handle(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let request: ListOffsetsRequest = call.decode()?;
    let reader = Reader {
        version: call.version,
        isolation: if request.isolation_level == 1 { Isolation::Committed } else { Isolation::Uncommitted },
        is_replica: request.replica_id >= 0 || request.replica_id == DEBUGGER,
        is_debugger: request.replica_id == DEBUGGER,
    };
    let mut seen = HashSet::new();
    let mut response = ListOffsetsResponse::default();
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let allowed = call.authorization.topic(Operation::Describe, &topic.name).map_err(ErrorCode::from);
        for requested in &topic.partitions {
            let outcome = if seen.insert((topic.name.clone(), requested.partition_index)) {
                look_up(core, allowed, requested, reader)
            } else {
                Err(ErrorCode::InvalidRequest)
            };
            partitions.push(response_of(requested.partition_index, outcome, call.version));
        }
        response.topics.push(ListOffsetsTopicResponse {
            name: topic.name.clone(),
            partitions,
            ..ListOffsetsTopicResponse::default()
        });
    }
    Ok(call.reply(&response))
}

fn look_up(
    core: &Core,
    topic: Result<AuthorizedTopic<'_>, ErrorCode>,
    requested: &ListOffsetsPartition,
    reader: Reader,
) -> Result<OffsetLookup, ErrorCode> {
    let topic = topic?;
    check_special(requested.timestamp, reader.version)?;
    let partition = core.partition(topic, requested.partition_index)?;
    let epoch_start = partition.epoch_start();
    let look = |log: &mut Log| {
        let is_behind = !reader.is_replica && epoch_start.is_some_and(|start| start > log.high_watermark());
        Ok((offset_for(&partition, log, requested.timestamp, reader)?, is_behind))
    };
    let found = if reader.is_debugger {
        partition.with_log(requested.current_leader_epoch, look)
    } else {
        partition.with_leader_log(requested.current_leader_epoch, look)
    };
    let (found, is_behind) = found.map_err(|error| error.code())?;
    // A newly elected leader's high watermark may still be behind.
    let depends_on_end =
        requested.timestamp == LATEST || (requested.timestamp != EARLIEST && found.is_none());
    if !(is_behind && depends_on_end) {
        Ok(found)
    } else if reader.version < OFFSET_NOT_AVAILABLE_FROM {
        Err(ErrorCode::LeaderNotAvailable)
    } else {
        Err(ErrorCode::OffsetNotAvailable)
    }
}

fn check_special(timestamp: i64, version: i16) -> Result<(), ErrorCode> {
    let special = [MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD];
    let known = match timestamp {
        EARLIEST.. => true,
        other => special.iter().any(|(time, since)| *time == other && version >= *since),
    };
    if known { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}

fn offset_for(
    partition: &Partition,
    log: &mut Log,
    timestamp: i64,
    reader: Reader,
) -> Result<OffsetLookup, PartitionError> {
    const NO_TIME: i64 = -1;
    let end = match reader.isolation {
        _ if reader.is_replica => log.log_end_offset(),
        Isolation::Uncommitted => log.high_watermark(),
        Isolation::Committed => log.last_stable_offset(),
    };
    let earliest = |offset: Offset, log: &Log| {
        (NO_TIME, offset, log.leader_epochs().epoch_of(offset).unwrap_or(LeaderEpoch::UNKNOWN))
    };
    Ok(match timestamp {
        LATEST => Some((NO_TIME, end, partition.leader_epoch())),
        EARLIEST => Some(earliest(log.log_start_offset(), log)),
        time if time == EARLIEST_LOCAL.0 => Some(earliest(log.local_log_start_offset(), log)),
        // klamm has no tiered storage.
        time if time == LATEST_TIERED.0 || time == EARLIEST_PENDING_UPLOAD.0 => None,
        time if time == MAX_TIMESTAMP.0 => below(end, log.max_timestamp()?),
        time => below(end, log.offset_for_timestamp(time)?),
    })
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
