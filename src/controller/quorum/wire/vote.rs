//! Vote (52).

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::vote_request;
use klamm_protocol::messages::vote_response;
use klamm_types::{LeaderEpoch, Offset};

use super::super::message::{EpochEnd, Leadership, Response, Vote};
use super::super::voters::ReplicaKey;

pub fn request(vote: &Vote, cluster_id: &str) -> vote_request::VoteRequest {
    let topics = topics!(vote_request {
        replica_epoch: vote.epoch.0,
        replica_id: vote.candidate.id,
        replica_directory_id: vote.candidate.directory_id,
        voter_directory_id: vote.voter.directory_id,
        last_offset_epoch: vote.last.epoch.0,
        last_offset: vote.last.end_offset.0,
        pre_vote: vote.pre_vote,
    });
    vote_request::VoteRequest {
        cluster_id: Some(cluster_id.into()),
        voter_id: vote.voter.id,
        topics,
        ..vote_request::VoteRequest::default()
    }
}

/// Parses and validates the request.
pub fn from_request(request: &vote_request::VoteRequest) -> Result<Vote, ErrorCode> {
    let partition = partition_of!(request)?;
    if partition.last_offset < 0 || partition.last_offset_epoch < 0 || partition.replica_id < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let last = EpochEnd {
        epoch: LeaderEpoch(partition.last_offset_epoch),
        end_offset: Offset(partition.last_offset),
    };
    // A candidate's epoch is above the last epoch of its log; in a pre-vote they may be equal.
    let is_behind = if partition.pre_vote {
        last.epoch.0 > partition.replica_epoch
    } else {
        last.epoch.0 >= partition.replica_epoch
    };
    if is_behind {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(Vote {
        candidate: ReplicaKey::new(partition.replica_id, partition.replica_directory_id),
        voter: ReplicaKey::new(request.voter_id, partition.voter_directory_id),
        epoch: LeaderEpoch(partition.replica_epoch),
        last,
        pre_vote: partition.pre_vote,
    })
}

/// A response with a top-level error.
pub fn rejected(error: ErrorCode) -> vote_response::VoteResponse {
    vote_response::VoteResponse { error_code: error.code(), ..vote_response::VoteResponse::default() }
}

pub fn response(error: ErrorCode, leadership: &Leadership, granted: bool) -> vote_response::VoteResponse {
    response!(vote_response::VoteResponse, error, leadership, vote_granted: granted)
}

/// Parses the response.
pub fn from_response(response: &vote_response::VoteResponse) -> Response {
    let (error, leadership) = outcome_of!(response);
    let granted =
        response.error_code == 0 && partition_of!(response).is_ok_and(|partition| partition.vote_granted);
    Response::Vote { error, leadership, granted }
}
