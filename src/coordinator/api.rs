//! The requests, responses and effects of a group coordinator shard. A response may come from a later call than its
//! request; a token links the two.

use klamm_metadata::Authorization;
use klamm_protocol::Str;
use klamm_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use klamm_protocol::messages::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use klamm_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::create_topics_request::CreatableTopic;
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
use klamm_protocol::messages::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use klamm_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_types::{ProducerEpoch, ProducerId};

use super::assignor::Partitions;
use super::records::GroupRecord;
use super::state_task::StateTask;

/// Identifies a pending request. The caller never reuses one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

#[derive(Debug, Clone, Default)]
pub struct Client {
    /// `client.id`
    pub id: Str,
    /// The address as Kafka shows it: `/127.0.0.1`.
    pub host: Str,
    /// Regex subscriptions match only the topics that this client may describe.
    pub authorization: Authorization,
}

#[derive(Debug)]
pub struct ClientRequest {
    pub token: Token,
    pub client: Client,
    pub version: i16,
    pub request: Request,
}

/// The caller splits a request for several groups by shard.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum Request {
    JoinGroup(JoinGroupRequest),
    SyncGroup(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    LeaveGroup(LeaveGroupRequest),
    OffsetCommit(OffsetCommitRequest),
    /// Its response is an OffsetCommit response.
    TxnOffsetCommit(TransactionalCommit),
    /// For one group. With `require_stable`, an offset pending in a transaction gives UNSTABLE_OFFSET_COMMIT.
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
    /// The initialized partitions of a share group; empty for any other group id.
    SharePartitions(Str),
    StreamsGroupHeartbeat(StreamsGroupHeartbeatRequest),
    StreamsGroupDescribe(Str),
}

/// A TxnOffsetCommit request.
#[derive(Debug, Clone)]
pub struct TransactionalCommit {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub request: OffsetCommitRequest,
}

#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs, reason = "the names are Kafka's")]
pub enum Response {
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
    /// The caller creates the missing internal topics on the client's behalf.
    StreamsGroupHeartbeat {
        response: StreamsGroupHeartbeatResponse,
        missing_topics: Vec<CreatableTopic>,
    },
    StreamsGroupDescribe(DescribedStreamsGroup),
}

/// The result of a call: records to append, and responses to send once the records are committed.
#[derive(Debug, Default)]
pub struct Effects {
    /// Appended in order, atomically.
    pub records: Vec<GroupRecord>,
    /// The producer, if the records are part of a transaction.
    pub producer: Option<(ProducerId, ProducerEpoch)>,
    /// To this request and to earlier ones that were waiting.
    pub responses: Vec<(Token, Response)>,
    /// To run once the records are committed; reports go to [`crate::Shard::on_state_task_report`].
    pub state_tasks: Vec<StateTask>,
}

impl Effects {
    pub fn respond(&mut self, token: Token, response: Response) {
        self.responses.push((token, response));
    }
}
