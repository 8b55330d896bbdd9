//! Answers to whoever lacks the right to the cluster that an API needs, as Kafka gives them.

use super::call::{Call, text};
use crate::controller::quorum::wire::{begin, end, fetch, snapshot, vote};
use crate::coordinator::share::state::{Refusal, StateApi};
use crate::metadata::rights::Denied;
use crate::net::Reply;
use crate::protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use crate::protocol::messages::alter_replica_log_dirs_request::AlterReplicaLogDirsRequest;
use crate::protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use crate::protocol::messages::begin_quorum_epoch_request::BeginQuorumEpochRequest;
use crate::protocol::messages::delete_share_group_state_request::DeleteShareGroupStateRequest;
use crate::protocol::messages::describe_acls_request::DescribeAclsRequest;
use crate::protocol::messages::describe_client_quotas_request::DescribeClientQuotasRequest;
use crate::protocol::messages::describe_cluster_request::DescribeClusterRequest;
use crate::protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use crate::protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use crate::protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use crate::protocol::messages::end_quorum_epoch_request::EndQuorumEpochRequest;
use crate::protocol::messages::envelope_request::EnvelopeRequest;
use crate::protocol::messages::fetch_request::FetchRequest;
use crate::protocol::messages::fetch_snapshot_request::FetchSnapshotRequest;
use crate::protocol::messages::initialize_share_group_state_request::InitializeShareGroupStateRequest;
use crate::protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use crate::protocol::messages::read_share_group_state_request::ReadShareGroupStateRequest;
use crate::protocol::messages::read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest;
use crate::protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use crate::protocol::messages::update_raft_voter_request::UpdateRaftVoterRequest;
use crate::protocol::messages::vote_request::VoteRequest;
use crate::protocol::messages::write_share_group_state_request::WriteShareGroupStateRequest;
use crate::protocol::{DecodeError, ErrorCode, Request};

/// A request that can be refused as a whole.
pub(crate) trait Refusable: Request {
    /// The answer to it.
    fn refused(&self, denied: &Denied) -> Self::Response;
}

/// Answers a request that is refused.
///
/// # Errors
/// The request is malformed.
pub(crate) fn refuse<R: Refusable>(call: &Call, denied: &Denied) -> Result<Reply, DecodeError> {
    Ok(call.reply(&call.decode::<R>()?.refused(denied)))
}

fn code(denied: &Denied) -> ErrorCode {
    denied.clone().into()
}

/// Answers that have a code for the whole.
macro_rules! by_code {
    ($($request:ty,)*) => {$(
        impl Refusable for $request {
            fn refused(&self, denied: &Denied) -> Self::Response {
                let mut response = Self::Response::default();
                response.error_code = code(denied).code();
                response
            }
        }
    )*};
}

/// Answers that have words besides.
macro_rules! by_code_and_message {
    ($($request:ty,)*) => {$(
        impl Refusable for $request {
            fn refused(&self, denied: &Denied) -> Self::Response {
                let mut response = Self::Response::default();
                (response.error_code, response.error_message) = (code(denied).code(), text(denied.to_string()));
                response
            }
        }
    )*};
}

/// Answers of the quorum.
macro_rules! by_quorum {
    ($($request:ty => $module:ident,)*) => {$(
        impl Refusable for $request {
            fn refused(&self, denied: &Denied) -> Self::Response {
                $module::refused(code(denied))
            }
        }
    )*};
}

/// Answers of the share coordinator, which have a code for each partition.
macro_rules! by_share_partition {
    ($($request:ty,)*) => {$(
        impl Refusable for $request {
            fn refused(&self, denied: &Denied) -> Self::Response {
                let refusal = Refusal::Code(code(denied));
                Self::answering(self.asked().into_iter().map(|(place, _)| (place, Err(refusal))).collect())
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

impl Refusable for AlterReplicaLogDirsRequest {
    fn refused(&self, denied: &Denied) -> AlterReplicaLogDirsResponse {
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
