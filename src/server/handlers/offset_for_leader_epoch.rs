//! OffsetForLeaderEpoch (23), versions 2 to 4, which clients use to detect log truncation (KIP-320).

use klamm_metadata::authorization::AuthorizedTopic;
use klamm_net::Reply;
use klamm_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition,
};
use klamm_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use klamm_protocol::{DecodeError, ErrorCode};
use klamm_security::authorization::Operation;
use klamm_storage::EpochEnd;
use klamm_types::LeaderEpoch;

use crate::core::Core;
use crate::request::call::Call;

/// For each partition, returns the largest epoch at or below the requested one, and its end offset.
pub fn handle(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let request: OffsetForLeaderEpochRequest = call.decode()?;
    let mut response = OffsetForLeaderEpochResponse::default();
    let authorization = call.authorization.widened_by(Operation::ClusterAction);
    for topic in &request.topics {
        let allowed = authorization.topic(Operation::Describe, &topic.topic).map_err(ErrorCode::from);
        let partitions = topic.partitions.iter().map(|requested| look_up(core, allowed, requested));
        response.topics.push(OffsetForLeaderTopicResult {
            topic: topic.topic.clone(),
            partitions: partitions.collect(),
            ..OffsetForLeaderTopicResult::default()
        });
    }
    Ok(call.reply(&response))
}

fn look_up(
    core: &Core,
    topic: Result<AuthorizedTopic<'_>, ErrorCode>,
    requested: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let mut response = EpochEndOffset { partition: requested.partition, ..EpochEndOffset::default() };
    match topic.and_then(|topic| find(core, topic, requested)) {
        Ok(known) => {
            response.leader_epoch = known.epoch.0;
            response.end_offset = known.end_offset.0;
        }
        Err(code) => response.error_code = code.code(),
    }
    response
}

fn find(
    core: &Core,
    topic: AuthorizedTopic<'_>,
    request: &OffsetForLeaderPartition,
) -> Result<EpochEnd, ErrorCode> {
    let partition = core.partition(topic, request.partition)?;
    let requested = LeaderEpoch(request.leader_epoch);
    partition
        .with_leader_log(request.current_leader_epoch, |log| Ok(log.epoch_end_offset(requested)))
        .map_err(|error| error.code())
}
