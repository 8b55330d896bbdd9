//! EndQuorumEpoch (54).

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::{
    end_quorum_epoch_request as end_request, end_quorum_epoch_response as end_response,
};
use klamm_types::LeaderEpoch;

use super::super::message::{EndEpoch, Leadership, Response};
use super::super::voters::{NO_DIRECTORY, ReplicaKey};

pub fn request(end: &EndEpoch, cluster_id: &str) -> end_request::EndQuorumEpochRequest {
    let candidate = |key: &ReplicaKey| end_request::ReplicaInfo {
        candidate_id: key.id,
        candidate_directory_id: key.directory_id,
        ..end_request::ReplicaInfo::default()
    };
    let topics = topics!(end_request {
        leader_id: end.leader_id,
        leader_epoch: end.epoch.0,
        preferred_successors: end.preferred.iter().map(|key| key.id).collect(),
        preferred_candidates: end.preferred.iter().map(candidate).collect(),
    });
    end_request::EndQuorumEpochRequest {
        cluster_id: Some(cluster_id.into()),
        topics,
        leader_endpoints: listeners!(end_request::LeaderEndpoint, end.leader_endpoints),
        ..end_request::EndQuorumEpochRequest::default()
    }
}

/// Parses and validates the request.
pub fn from_request(request: &end_request::EndQuorumEpochRequest) -> Result<EndEpoch, ErrorCode> {
    let partition = partition_of!(request)?;
    if partition.leader_id < 0 || partition.leader_epoch < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let known = partition.preferred_candidates.iter();
    let mut preferred: Vec<ReplicaKey> =
        known.map(|key| ReplicaKey::new(key.candidate_id, key.candidate_directory_id)).collect();
    if preferred.is_empty() {
        preferred =
            partition.preferred_successors.iter().map(|id| ReplicaKey::new(*id, NO_DIRECTORY)).collect();
    }
    Ok(EndEpoch {
        leader_id: partition.leader_id,
        epoch: LeaderEpoch(partition.leader_epoch),
        preferred,
        leader_endpoints: named!(request.leader_endpoints),
    })
}

/// A response with a top-level error.
pub fn rejected(error: ErrorCode) -> end_response::EndQuorumEpochResponse {
    end_response::EndQuorumEpochResponse { error_code: error.code(), ..Default::default() }
}

pub fn response(error: ErrorCode, leadership: &Leadership) -> end_response::EndQuorumEpochResponse {
    response!(end_response::EndQuorumEpochResponse, error, leadership)
}

/// Parses the response.
pub fn from_response(response: &end_response::EndQuorumEpochResponse) -> Response {
    let (error, leadership) = outcome_of!(response);
    Response::EndEpoch { error, leadership }
}
