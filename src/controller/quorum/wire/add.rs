//! AddRaftVoter (80).

use klamm_protocol::messages::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use klamm_protocol::messages::add_raft_voter_response::AddRaftVoterResponse;

use super::super::change::{KRAFT_VERSIONS, VoterChangeRequest};
use super::super::message::{AddVoter, Response};
use super::super::voters::{ReplicaKey, Voter};
use super::code;

/// The first version in which the leader can respond before the commit. A joining node does not fetch while it waits
/// for the response, and the commit may need it for a majority.
pub const ACK_WHEN_WRITTEN_FROM: i16 = 1;

pub fn request(add: &AddVoter, cluster_id: &str, version: i16) -> AddRaftVoterRequest {
    AddRaftVoterRequest {
        cluster_id: Some(cluster_id.into()),
        timeout_ms: i32::try_from(add.timeout_ms).unwrap_or(i32::MAX),
        voter_id: add.voter.key.id,
        voter_directory_id: add.voter.key.directory_id,
        listeners: listeners!(Listener, add.voter.endpoints),
        ack_when_committed: version < ACK_WHEN_WRITTEN_FROM,
        ..Default::default()
    }
}

/// Parses the request of a joining node or an operator.
pub fn from_request(request: &AddRaftVoterRequest) -> VoterChangeRequest {
    VoterChangeRequest::Add {
        voter: Voter {
            key: ReplicaKey::new(request.voter_id, request.voter_directory_id),
            endpoints: named!(request.listeners),
            kraft_versions: KRAFT_VERSIONS,
        },
        timeout_ms: i64::from(request.timeout_ms),
        ack_when_committed: request.ack_when_committed,
    }
}

/// Parses the response.
pub fn from_response(response: &AddRaftVoterResponse) -> Response {
    Response::VoterChange {
        error: code(response.error_code),
        message: response.error_message.as_ref().map(ToString::to_string),
    }
}
