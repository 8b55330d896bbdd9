//! ShareAcknowledge (79), versions 1 and 2.

use std::sync::Arc;

use klamm_coordinator::share::Acknowledgement;
use klamm_net::Reply;
use klamm_protocol::messages::share_acknowledge_request::ShareAcknowledgeRequest;
use klamm_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeResponse, ShareAcknowledgeTopicResponse,
};
use klamm_protocol::{ApiError, DecodeError, ErrorCode, uncounted};

use super::{Outcomes, PartitionAcknowledgements, code_and_message, hint, identify, settle};
use crate::handlers::leader_hints::LeaderHints;
use crate::request::call::Call;
use crate::share::{CLOSING_EPOCH, OPENING_EPOCH, SessionRequest, SharePartitionManager};

/// Applies acknowledgements, and responds once they are persisted.
pub fn acknowledge(shares: &Arc<SharePartitionManager>, mut call: Call) -> Result<Reply, DecodeError> {
    let request: ShareAcknowledgeRequest = call.decode()?;
    let turn = match begin(shares, &call, &request) {
        Ok(turn) => turn,
        Err(failure) => {
            let (error_code, error_message) = code_and_message(Some(failure));
            return Ok(call.reply(&ShareAcknowledgeResponse {
                error_code,
                error_message,
                ..Default::default()
            }));
        }
    };
    let settled = settle(shares, &call, &turn, request.share_session_epoch, acknowledgements_of(&request));
    call.forget_frame();
    let shares = Arc::clone(shares);
    Ok(Reply::Later(Box::pin(async move {
        let outcomes = settled.await;
        call.respond(&response(&shares, &call, &turn, outcomes))
    })))
}

fn begin(
    shares: &SharePartitionManager,
    call: &Call,
    request: &ShareAcknowledgeRequest,
) -> Result<SessionRequest, ApiError> {
    let (group, member) = identify(shares, call, request.group_id.as_deref(), request.member_id.as_deref())?;
    if request.share_session_epoch == OPENING_EPOCH {
        return Err(ApiError::new(
            ErrorCode::InvalidShareSessionEpoch,
            "only ShareFetch can open a share session",
        ));
    }
    let mut turn = shares.turn(group, member, request.share_session_epoch)?;
    turn.is_uncounted =
        request.share_session_epoch == CLOSING_EPOCH && uncounted::is_in(&request.unknown_tags);
    Ok(turn)
}

fn acknowledgements_of(request: &ShareAcknowledgeRequest) -> Vec<PartitionAcknowledgements> {
    let mut acknowledgements = Vec::new();
    for topic in &request.topics {
        acknowledgements.extend(topic.partitions.iter().map(|partition| {
            let batches = partition.acknowledgement_batches.iter();
            let batches = batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            (
                (topic.topic_id, partition.partition_index),
                Acknowledgement::parse(batches, request.is_renew_ack),
            )
        }));
    }
    acknowledgements
}

fn response(
    shares: &SharePartitionManager,
    call: &Call,
    turn: &SessionRequest,
    outcomes: Outcomes,
) -> ShareAcknowledgeResponse {
    let mut responses: Vec<ShareAcknowledgeTopicResponse> = Vec::new();
    let mut hints = LeaderHints::default();
    for (id @ (topic_id, partition_index), outcome) in outcomes {
        let (error_code, error_message) = code_and_message(outcome.err());
        let hint = hint(shares, &mut hints, id, &[error_code]);
        let current_leader =
            LeaderIdAndEpoch { leader_id: hint.leader, leader_epoch: hint.epoch, ..Default::default() };
        let data = PartitionData {
            partition_index,
            error_code,
            error_message,
            current_leader,
            ..Default::default()
        };
        match responses.last_mut() {
            Some(last) if last.topic_id == topic_id => last.partitions.push(data),
            _ => responses.push(ShareAcknowledgeTopicResponse {
                topic_id,
                partitions: vec![data],
                ..Default::default()
            }),
        }
    }
    let node_endpoints = hints.endpoints(&shares.core, call, |node_id, endpoint, rack| {
        let host = endpoint.host.as_str().into();
        let port = endpoint.port.into();
        NodeEndpoint { node_id, host, port, rack, ..Default::default() }
    });
    let acquisition_lock_timeout_ms = turn.settings.lock_duration_ms;
    let unknown_tags = uncounted::tags(turn.is_uncounted);
    ShareAcknowledgeResponse {
        unknown_tags,
        acquisition_lock_timeout_ms,
        responses,
        node_endpoints,
        ..Default::default()
    }
}
