//! What a shard is asked and what it answers. An answer may come much later than its request: the token says
//! which request it belongs to.

use klamm_metadata::Rights;
use klamm_protocol::ErrorCode;
use klamm_protocol::Str;
use klamm_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use klamm_protocol::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use klamm_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::delete_groups_response::DeletableGroupResult;
use klamm_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use klamm_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponse;
use klamm_protocol::messages::describe_groups_response::DescribedGroup;
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::heartbeat_response::HeartbeatResponse;
use klamm_protocol::messages::join_group_request::JoinGroupRequest;
use klamm_protocol::messages::join_group_response::JoinGroupResponse;
use klamm_protocol::messages::leave_group_request::LeaveGroupRequest;
use klamm_protocol::messages::leave_group_response::LeaveGroupResponse;
use klamm_protocol::messages::list_groups_response::ListedGroup;
use klamm_protocol::messages::offset_commit_request::OffsetCommitRequest;
use klamm_protocol::messages::offset_commit_response::OffsetCommitResponse;
use klamm_protocol::messages::offset_delete_request::OffsetDeleteRequest;
use klamm_protocol::messages::offset_delete_response::OffsetDeleteResponse;
use klamm_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use klamm_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use klamm_protocol::messages::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_types::{ProducerEpoch, ProducerId};

use super::assignor::Partitions;
use super::group::StateErrand;
use super::records::GroupRecord;

/// A request that waits for its answer. Never used twice by whoever hands them out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Who asks.
#[derive(Debug, Clone, Default)]
pub struct Client {
    /// `client.id`
    pub id: Str,
    /// The address as Kafka shows it: `/127.0.0.1`.
    pub host: Str,
    /// What it may do: patterns of topics find what it may know of.
    pub rights: Rights,
}

/// A request with what belongs to it.
#[derive(Debug)]
pub struct Asked {
    /// What its answer will be called by.
    pub token: Token,
    /// Who asks.
    pub client: Client,
    /// The version of the API.
    pub version: i16,
    /// What is asked.
    pub request: Request,
}

/// What a shard is asked. Requests for several groups are split by whoever holds the shards.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum Request {
    JoinGroup(JoinGroupRequest),
    SyncGroup(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    LeaveGroup(LeaveGroupRequest),
    OffsetCommit(OffsetCommitRequest),
    /// Answered like an OffsetCommit.
    TxnOffsetCommit(TransactionalCommit),
    /// Of one group; with `require_stable`, offsets of an open transaction are not passed over.
    OffsetFetch {
        group: OffsetFetchRequestGroup,
        require_stable: bool,
    },
    OffsetDelete(OffsetDeleteRequest),
    DescribeGroups(Vec<Str>),
    ListGroups {
        states: Vec<Str>,
        types: Vec<Str>,
    },
    DeleteGroup(Str),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest),
    ConsumerGroupDescribe(Vec<Str>),
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest),
    AlterShareGroupOffsets(AlterShareGroupOffsetsRequest),
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsRequest),
    ShareGroupDescribe(Str),
    /// The partitions that a share group has state for; none, of any other id.
    SharePartitions(Str),
}

/// Offsets that a producer commits with its transaction.
#[derive(Debug, Clone)]
pub struct TransactionalCommit {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The offsets, and who commits them.
    pub request: OffsetCommitRequest,
}

/// What a shard answers, request by request.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum Answer {
    JoinGroup(JoinGroupResponse),
    SyncGroup(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    LeaveGroup(LeaveGroupResponse),
    OffsetCommit(OffsetCommitResponse),
    OffsetFetch(OffsetFetchResponseGroup),
    OffsetDelete(OffsetDeleteResponse),
    DescribeGroups(Vec<DescribedGroup>),
    ListGroups(Vec<ListedGroup>),
    DeleteGroup(DeletableGroupResult),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    ConsumerGroupDescribe(Vec<DescribedConsumerGroup>),
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse),
    AlterShareGroupOffsets(AlterShareGroupOffsetsResponse),
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse),
    ShareGroupDescribe(DescribedShareGroup),
    SharePartitions(Partitions),
}

/// What comes out of a call: records for the log, and answers that may be given once they are committed.
#[derive(Debug, Default)]
pub struct Effects {
    /// In order; they count together or not at all.
    pub records: Vec<GroupRecord>,
    /// Where the records are part of a transaction: its producer.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    /// Of this request, and of others that waited.
    pub answers: Vec<(Token, Answer)>,
    /// To be run once the records are committed; [`crate::Shard::hear`] takes their reports.
    pub errands: Vec<StateErrand>,
}

impl Effects {
    /// Answers the request of `token`.
    pub fn answer(&mut self, token: Token, response: Answer) {
        self.answers.push((token, response));
    }
}

/// A request, or one item of it, that is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// For the user, where the answer has room for it.
    pub message: Option<Str>,
}

impl ApiError {
    /// `code` with a message.
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: Some(Str::from(message.into())) }
    }

    /// ErrorCode and ErrorMessage of an answer.
    #[must_use]
    pub fn fields(self) -> (i16, Option<Str>) {
        (self.code.code(), self.message)
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}
