//! Responses to clients that are not authorized for the cluster operation that an API requires, in the form that Kafka
//! gives them.

use klamm_controller::quorum::wire::{begin, end, fetch, snapshot, vote};
use klamm_coordinator::share::state::{StateApi, StateError};
use klamm_metadata::authorization::AuthorizationError;
use klamm_net::Reply;
use klamm_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use klamm_protocol::messages::alter_replica_log_dirs_request::AlterReplicaLogDirsRequest;
use klamm_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use klamm_protocol::messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use klamm_protocol::messages::delete_share_group_state_request::DeleteShareGroupStateRequest;
use klamm_protocol::messages::describe_acls_request::DescribeAclsRequest;
use klamm_protocol::messages::describe_client_quotas_request::DescribeClientQuotasRequest;
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use klamm_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use klamm_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use klamm_protocol::messages::end_quorum_epoch_request::EndQuorumEpochRequest;
use klamm_protocol::messages::envelope_request::EnvelopeRequest;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_snapshot_request::FetchSnapshotRequest;
use klamm_protocol::messages::initialize_share_group_state_request::InitializeShareGroupStateRequest;
use klamm_protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use klamm_protocol::messages::read_share_group_state_request::ReadShareGroupStateRequest;
use klamm_protocol::messages::read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest;
use klamm_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use klamm_protocol::messages::update_raft_voter_request::UpdateRaftVoterRequest;
use klamm_protocol::messages::vote_request::VoteRequest;
use klamm_protocol::messages::write_share_group_state_request::WriteShareGroupStateRequest;
use klamm_protocol::{DecodeError, ErrorCode, Request};

use super::call::{Call, text};

/// A request that can be denied as a whole.
pub(crate) trait Rejectable: Request {
    fn rejected(&self, denied: &AuthorizationError) -> Self::Response;
}

pub(crate) fn reject<R: Rejectable>(call: &Call, denied: &AuthorizationError) -> Result<Reply, DecodeError> {
    Ok(call.reply(&call.decode::<R>()?.rejected(denied)))
}

fn code(denied: &AuthorizationError) -> ErrorCode {
    denied.clone().into()
}

/// Responses with a top-level error code.
macro_rules! by_code {
    ($($request:ty,)*) => {$(
        impl Rejectable for $request {
            fn rejected(&self, denied: &AuthorizationError) -> Self::Response {
                let mut response = Self::Response::default();
                response.error_code = code(denied).code();
                response
            }
        }
    )*};
}

/// Responses with a top-level error code and message.
macro_rules! by_code_and_message {
    ($($request:ty,)*) => {$(
        impl Rejectable for $request {
            fn rejected(&self, denied: &AuthorizationError) -> Self::Response {
                let mut response = Self::Response::default();
                response.error_code = code(denied).code();
                response.error_message = text(denied.to_string());
                response
            }
        }
    )*};
}

/// Raft responses.
macro_rules! by_quorum {
    ($($request:ty => $module:ident,)*) => {$(
        impl Rejectable for $request {
            fn rejected(&self, denied: &AuthorizationError) -> Self::Response {
                $module::rejected(code(denied))
            }
        }
    )*};
}

/// Share coordinator responses, which have an error code per partition.
macro_rules! by_share_partition {
    ($($request:ty,)*) => {$(
        impl Rejectable for $request {
            fn rejected(&self, denied: &AuthorizationError) -> Self::Response {
                let rejection = StateError::Code(code(denied));
                Self::build_response(self.request_entries().into_iter().map(|(partition, _)| (partition, Err(rejection))).collect())
            }
        }
    )*};
}

by_share_partition! {
    DeleteShareGroupStateRequest,
    InitializeShareGroupStateRequest,
    ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest,
    WriteShareGroupStateRequest,
}

by_code! {
    DescribeLogDirsRequest,
    EnvelopeRequest,
    ListConfigResourcesRequest,
    UpdateRaftVoterRequest,
}

by_code_and_message! {
    AddRaftVoterRequest,
    DescribeAclsRequest,
    DescribeClientQuotasRequest,
    DescribeClusterRequest,
    DescribeQuorumRequest,
    DescribeUserScramCredentialsRequest,
    RemoveRaftVoterRequest,
}

by_quorum! {
    BeginQuorumEpochRequest => begin,
    EndQuorumEpochRequest => end,
    FetchRequest => fetch,
    FetchSnapshotRequest => snapshot,
    VoteRequest => vote,
}

impl Rejectable for AlterReplicaLogDirsRequest {
    fn rejected(&self, denied: &AuthorizationError) -> AlterReplicaLogDirsResponse {
        let partition = |&partition_index: &i32| AlterReplicaLogDirPartitionResult {
            partition_index,
            error_code: code(denied).code(),
            ..AlterReplicaLogDirPartitionResult::default()
        };
        let results =
            self.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| AlterReplicaLogDirTopicResult {
                topic_name: topic.name.clone(),
                partitions: topic.partitions.iter().map(partition).collect(),
                ..AlterReplicaLogDirTopicResult::default()
            });
        AlterReplicaLogDirsResponse { results: results.collect(), ..AlterReplicaLogDirsResponse::default() }
    }
}
