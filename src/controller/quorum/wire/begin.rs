//! BeginQuorumEpoch (53).

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::begin_quorum_epoch_request as begin_request;
use klamm_protocol::messages::begin_quorum_epoch_response as begin_response;
use klamm_types::LeaderEpoch;

use super::super::message::{BeginEpoch, Leadership, Response};
use super::super::voters::ReplicaKey;

pub fn request(begin: &BeginEpoch, cluster_id: &str) -> begin_request::BeginQuorumEpochRequest {
    let topics = topics!(begin_request {
        voter_directory_id: begin.voter.directory_id,
        leader_id: begin.leader_id,
        leader_epoch: begin.epoch.0,
    });
    begin_request::BeginQuorumEpochRequest {
        cluster_id: Some(cluster_id.into()),
        voter_id: begin.voter.id,
        topics,
        leader_endpoints: listeners!(begin_request::LeaderEndpoint, begin.leader_endpoints),
        ..begin_request::BeginQuorumEpochRequest::default()
    }
}

/// Parses and validates the request.
pub fn from_request(request: &begin_request::BeginQuorumEpochRequest) -> Result<BeginEpoch, ErrorCode> {
    let partition = partition_of!(request)?;
    if partition.leader_id < 0 || partition.leader_epoch < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(BeginEpoch {
        leader_id: partition.leader_id,
        epoch: LeaderEpoch(partition.leader_epoch),
        voter: ReplicaKey::new(request.voter_id, partition.voter_directory_id),
        leader_endpoints: named!(request.leader_endpoints),
    })
}

/// A response with a top-level error.
pub fn rejected(error: ErrorCode) -> begin_response::BeginQuorumEpochResponse {
    begin_response::BeginQuorumEpochResponse { error_code: error.code(), ..Default::default() }
}

pub fn response(error: ErrorCode, leadership: &Leadership) -> begin_response::BeginQuorumEpochResponse {
    response!(begin_response::BeginQuorumEpochResponse, error, leadership)
}

/// Parses the response.
pub fn from_response(response: &begin_response::BeginQuorumEpochResponse) -> Response {
    let (error, leadership) = outcome_of!(response);
    Response::BeginEpoch { error, leadership }
}
