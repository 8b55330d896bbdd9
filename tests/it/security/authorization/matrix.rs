//! A matrix: every API that a broker serves, asked by a stranger, by a user without rights, by users with all but one of the
//! rights that it needs and each other right in its place, by one with all of them, and by a super user.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use klamm_coordinator::share::state::{State, StateApi};
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use klamm_protocol::messages::add_raft_voter_request::AddRaftVoterRequest;
use klamm_protocol::messages::alter_client_quotas_request as quotas;
use klamm_protocol::messages::alter_configs_request as alter;
use klamm_protocol::messages::alter_mirror_topic_request::AlterMirrorTopicRequest as AlterMirror;
use klamm_protocol::messages::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use klamm_protocol::messages::alter_replica_log_dirs_request as replica_dirs;
use klamm_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use klamm_protocol::messages::alter_user_scram_credentials_request as users;
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use klamm_protocol::messages::create_partitions_request as partitions;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use klamm_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use klamm_protocol::messages::delete_records_request as records;
use klamm_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use klamm_protocol::messages::delete_share_group_state_request::DeleteShareGroupStateRequest as DeleteState;
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_protocol::messages::describe_acls_request::DescribeAclsRequest;
use klamm_protocol::messages::describe_client_quotas_request::DescribeClientQuotasRequest;
use klamm_protocol::messages::describe_configs_request as described;
use klamm_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use klamm_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use klamm_protocol::messages::describe_log_ends_request::DescribeLogEndsRequest;
use klamm_protocol::messages::describe_mirror_topics_request::DescribeMirrorTopicsRequest;
use klamm_protocol::messages::describe_producers_request as producers;
use klamm_protocol::messages::describe_quorum_request::DescribeQuorumRequest;
use klamm_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequest;
use klamm_protocol::messages::describe_topic_partitions_request as pages;
use klamm_protocol::messages::describe_transactions_request::DescribeTransactionsRequest;
use klamm_protocol::messages::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::incremental_alter_configs_request as incremental;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::initialize_share_group_state_request::InitializeShareGroupStateRequest as InitializeState;
use klamm_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use klamm_protocol::messages::list_offsets_request as offsets;
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::offset_commit_request as commit;
use klamm_protocol::messages::offset_delete_request as forgotten;
use klamm_protocol::messages::offset_fetch_request as committed;
use klamm_protocol::messages::offset_for_leader_epoch_request as epochs;
use klamm_protocol::messages::produce_request::{ProduceRequest, TopicProduceData};
use klamm_protocol::messages::read_share_group_state_request::ReadShareGroupStateRequest as ReadState;
use klamm_protocol::messages::read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest as SummarizeState;
use klamm_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use klamm_protocol::messages::share_acknowledge_request::ShareAcknowledgeRequest;
use klamm_protocol::messages::share_fetch_request::ShareFetchRequest;
use klamm_protocol::messages::share_group_describe_request::ShareGroupDescribeRequest;
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use klamm_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_topology_description_update_request::StreamsGroupTopologyDescriptionUpdateRequest;
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::messages::txn_offset_commit_request as txn;
use klamm_protocol::messages::unregister_broker_request::UnregisterBrokerRequest;
use klamm_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use klamm_protocol::messages::update_features_request::UpdateFeaturesRequest;
use klamm_protocol::messages::write_mirror_records_request::{
    MirrorPartitionData, WriteMirrorRecordsRequest,
};
use klamm_protocol::messages::write_share_group_state_request::WriteShareGroupStateRequest as WriteState;
use klamm_protocol::messages::write_txn_markers_request as markers;
use klamm_protocol::mirror::MirrorAction;
use klamm_protocol::{ApiKey, ErrorCode, Request};
use klamm_security::authorization::Operation::{
    self, All, Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs,
    IdempotentWrite, Read, Write,
};
use klamm_security::authorization::ResourceType::{self, Cluster, Group, Topic, TransactionalId, User};
use klamm_types::Uuid;

use super::{Right, allow, connect, find, guarded, transactional};
use crate::coordinators::share_groups;
use crate::support::in_process::{Client, batch, name_of, produce_request};

const CLUSTER: &str = "kafka-cluster";
/// The ID of the mirror topic `m`.
const COPY: Uuid = Uuid([8; 16]);

/// Served to everybody; what they leave out is tested by itself.
const OPEN: &[ApiKey] = &[
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::ApiVersions,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
    ApiKey::DescribeCluster,
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
];

type PendingCode<'c> = Pin<Box<dyn Future<Output = i16> + 'c>>;

/// One request.
struct Row {
    key: ApiKey,
    what: &'static str,
    /// Asks, and returns the code that says whether it was allowed.
    call: for<'c> fn(&'c mut Client) -> PendingCode<'c>,
    /// All of these, in the order in which they are asked for …
    needs: &'static [Right],
    /// … or any one of these.
    or: &'static [Right],
    /// What is answered instead of the code of the resource.
    code: Option<ErrorCode>,
}

macro_rules! rows {
    ($($request:ident $version:literal $what:literal {$($field:tt)*} => |$response:ident| $code:expr,
        [$($needs:expr),* $(,)?] $(or [$($or:expr),*])? $(as $denied:ident)?;)*) => {
        vec![$(Row {
            key: <$request as Request>::KEY,
            what: $what,
            call: |client| Box::pin(async move {
                #[allow(clippy::needless_update, reason = "some requests have no other fields")]
                let request = $request { $($field)* ..Default::default() };
                let $response = client.call($version, &request).await;
                $code
            }),
            needs: &[$($needs),*],
            or: rows!(@or $($($or),*)?),
            code: rows!(@code $($denied)?),
        }),*]
    };
    (@or) => { &[] };
    (@or $($or:expr),*) => { &[$($or),*] };
    (@code) => { None };
    (@code $denied:ident) => { Some(ErrorCode::$denied) };
}

type Produce = ProduceRequest;
type Commit = commit::OffsetCommitRequest;
type OffsetFetch = committed::OffsetFetchRequest;
type Epochs = epochs::OffsetForLeaderEpochRequest;
type Offsets = offsets::ListOffsetsRequest;
type Records = records::DeleteRecordsRequest;
type Markers = markers::WriteTxnMarkersRequest;
type TxnCommit = txn::TxnOffsetCommitRequest;
type Describing = described::DescribeConfigsRequest;
type Altering = alter::AlterConfigsRequest;
type Changing = incremental::IncrementalAlterConfigsRequest;
type Moving = replica_dirs::AlterReplicaLogDirsRequest;
type Partitions = partitions::CreatePartitionsRequest;
type Forgetting = forgotten::OffsetDeleteRequest;
type Producers = producers::DescribeProducersRequest;
type Quotas = DescribeClientQuotasRequest;
type AlterQuotas = quotas::AlterClientQuotasRequest;
type ScramUsers = DescribeUserScramCredentialsRequest;
type AlterScramUsers = users::AlterUserScramCredentialsRequest;
type Page = pages::DescribeTopicPartitionsRequest;

fn produced(batch: Bytes) -> Vec<TopicProduceData> {
    produce_request("t", 0, -1, batch).topic_data
}

fn fetched() -> Vec<FetchTopic> {
    let partitions = vec![FetchPartition { partition_max_bytes: 1, ..Default::default() }];
    vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }]
}

fn named(name: &str) -> Vec<MetadataRequestTopic> {
    vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]
}

fn topic(name: &str) -> Vec<CreatableTopic> {
    vec![CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() }]
}

fn share_state<A: StateApi>() -> A {
    A::build_request("g", vec![((Uuid([7; 16]), 0), State::default())])
}

fn txn_topic() -> Vec<AddPartitionsToTxnTopic> {
    vec![AddPartitionsToTxnTopic { name: "t".into(), partitions: vec![0], ..Default::default() }]
}

/// What settings are asked of: Kafka's number of the type, and the name.
fn settings(resource_type: i8, name: &str) -> Vec<described::DescribeConfigsResource> {
    let resource_name = name.into();
    vec![described::DescribeConfigsResource { resource_type, resource_name, ..Default::default() }]
}

fn altered(resource_type: i8, name: &str) -> Vec<alter::AlterConfigsResource> {
    vec![alter::AlterConfigsResource { resource_type, resource_name: name.into(), ..Default::default() }]
}

fn changed(resource_type: i8, name: &str) -> Vec<incremental::AlterConfigsResource> {
    vec![incremental::AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        ..Default::default()
    }]
}

#[rustfmt::skip]
fn rows() -> Vec<Row> {
    rows! {
        Produce 12 "" { acks: -1, topic_data: produced(batch([b"x".as_slice()])), }
            => |it| it.responses[0].partition_responses[0].error_code, [(Topic, "t", Write)];
        Produce 12 "in a transaction" { transactional_id: Some("x".into()), acks: -1, topic_data: produced(transactional()), }
            => |it| it.responses[0].partition_responses[0].error_code, [(TransactionalId, "x", Write), (Topic, "t", Write)];
        FetchRequest 12 "" { topics: fetched(), }
            => |it| it.responses[0].partitions[0].error_code, [(Topic, "t", Read)];
        FetchRequest 12 "as a replica" { replica_id: 5, topics: fetched(), }
            => |it| it.responses[0].partitions[0].error_code, [(Cluster, CLUSTER, ClusterAction)] as TopicAuthorizationFailed;
        ShareFetchRequest 2 "" { group_id: Some("h".into()), member_id: Some("m".into()), }
            => |it| it.error_code, [(Group, "h", Read)];
        ShareAcknowledgeRequest 2 "" { group_id: Some("h".into()), member_id: Some("m".into()), }
            => |it| it.error_code, [(Group, "h", Read)];
        Offsets 7 "" { topics: vec![offsets::ListOffsetsTopic { name: "t".into(),
            partitions: vec![offsets::ListOffsetsPartition { timestamp: -1, ..Default::default() }], ..Default::default() }], }
            => |it| it.topics[0].partitions[0].error_code, [(Topic, "t", Describe)];
        MetadataRequest 9 "" { topics: Some(named("t")), }
            => |it| it.topics[0].error_code, [(Topic, "t", Describe)];
        MetadataRequest 9 "of a missing topic" { topics: Some(named("absent")), allow_auto_topic_creation: false, }
            => |it| it.topics[0].error_code, [(Topic, "absent", Describe)];
        Commit 8 "" { group_id: "g".into(), topics: vec![commit::OffsetCommitRequestTopic { name: "t".into(),
            partitions: vec![Default::default()], ..Default::default() }], }
            => |it| it.topics[0].partitions[0].error_code, [(Group, "g", Read), (Topic, "t", Read)];
        OffsetFetch 8 "" { groups: vec![committed::OffsetFetchRequestGroup { group_id: "g".into(),
            topics: Some(vec![committed::OffsetFetchRequestTopics { name: "t".into(), partition_indexes: vec![0], ..Default::default() }]),
            ..Default::default() }], }
            => |it| match it.groups[0].error_code { 0 => it.groups[0].topics[0].partitions[0].error_code, code => code },
            [(Group, "g", Describe), (Topic, "t", Describe)];
        FindCoordinatorRequest 4 "of a group" { coordinator_keys: vec!["g".into()], }
            => |it| it.coordinators[0].error_code, [(Group, "g", Describe)];
        FindCoordinatorRequest 4 "of a transaction" { key_type: 1, coordinator_keys: vec!["x".into()], }
            => |it| it.coordinators[0].error_code, [(TransactionalId, "x", Describe)];
        FindCoordinatorRequest 6 "of a share partition" { key_type: 2, coordinator_keys: vec!["g".into()], }
            => |it| it.coordinators[0].error_code, [(Cluster, CLUSTER, ClusterAction)];
        InitializeState 0 "" { group_id: "g".into(), topics: share_state::<InitializeState>().topics, }
            => |it| it.results[0].partitions[0].error_code, [(Cluster, CLUSTER, ClusterAction)];
        ReadState 0 "" { group_id: "g".into(), topics: share_state::<ReadState>().topics, }
            => |it| it.results[0].partitions[0].error_code, [(Cluster, CLUSTER, ClusterAction)];
        WriteState 0 "" { group_id: "g".into(), topics: share_state::<WriteState>().topics, }
            => |it| it.results[0].partitions[0].error_code, [(Cluster, CLUSTER, ClusterAction)];
        DeleteState 0 "" { group_id: "g".into(), topics: share_state::<DeleteState>().topics, }
            => |it| it.results[0].partitions[0].error_code, [(Cluster, CLUSTER, ClusterAction)];
        SummarizeState 0 "" { group_id: "g".into(), topics: share_state::<SummarizeState>().topics, }
            => |it| it.results[0].partitions[0].error_code, [(Cluster, CLUSTER, ClusterAction)];
        JoinGroupRequest 9 "" { group_id: "g".into(), session_timeout_ms: 10_000, protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }], }
            => |it| it.error_code, [(Group, "g", Read)];
        HeartbeatRequest 4 "" { group_id: "g".into(), } => |it| it.error_code, [(Group, "g", Read)];
        LeaveGroupRequest 5 "" { group_id: "g".into(), members: vec![MemberIdentity::default()], }
            => |it| it.error_code, [(Group, "g", Read)];
        SyncGroupRequest 5 "" { group_id: "g".into(), protocol_type: Some("consumer".into()), protocol_name: Some("range".into()), }
            => |it| it.error_code, [(Group, "g", Read)];
        DescribeGroupsRequest 5 "" { groups: vec!["g".into()], } => |it| it.groups[0].error_code, [(Group, "g", Describe)];
        CreateTopicsRequest 7 "" { topics: topic("new"), validate_only: true, }
            => |it| it.topics[0].error_code, [(Topic, "new", Create)] or [(Cluster, CLUSTER, Create)];
        DeleteTopicsRequest 6 "" { topics: vec![DeleteTopicState { name: Some("doomed".into()), ..Default::default() }], }
            => |it| it.responses[0].error_code, [(Topic, "doomed", Delete)] or [(Cluster, CLUSTER, Delete)];
        Records 2 "" { topics: vec![records::DeleteRecordsTopic { name: "t".into(),
            partitions: vec![Default::default()], ..Default::default() }], }
            => |it| it.topics[0].partitions[0].error_code, [(Topic, "t", Delete)];
        InitProducerIdRequest 4 "" { transactional_id: None, producer_id: -1, producer_epoch: -1, }
            => |it| it.error_code, [(Cluster, CLUSTER, IdempotentWrite)] or [(Topic, "any", Write)];
        InitProducerIdRequest 4 "of a transaction" { transactional_id: Some("x".into()), transaction_timeout_ms: 1_000, producer_id: -1, producer_epoch: -1, }
            => |it| it.error_code, [(TransactionalId, "x", Write)];
        Epochs 4 "" { topics: vec![epochs::OffsetForLeaderTopic { topic: "t".into(),
            partitions: vec![Default::default()], ..Default::default() }], }
            => |it| it.topics[0].partitions[0].error_code, [(Topic, "t", Describe)] or [(Cluster, CLUSTER, ClusterAction)];
        AddPartitionsToTxnRequest 3 "" { v3_and_below_transactional_id: "x".into(), v3_and_below_topics: txn_topic(), }
            => |it| it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
            [(TransactionalId, "x", Write), (Topic, "t", Write)];
        AddPartitionsToTxnRequest 5 "by a broker" {
            transactions: vec![AddPartitionsToTxnTransaction { transactional_id: "x".into(), topics: txn_topic(), ..Default::default() }], }
            => |it| it.error_code, [(Cluster, CLUSTER, ClusterAction)];
        AddOffsetsToTxnRequest 3 "" { transactional_id: "x".into(), group_id: "g".into(), }
            => |it| it.error_code, [(TransactionalId, "x", Write), (Group, "g", Read)];
        EndTxnRequest 3 "" { transactional_id: "x".into(), } => |it| it.error_code, [(TransactionalId, "x", Write)];
        Markers 1 "" { markers: vec![markers::WritableTxnMarker {
            topics: vec![markers::WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![7], ..Default::default() }],
            ..Default::default() }], }
            => |it| it.markers[0].topics[0].partitions[0].error_code, [(Cluster, CLUSTER, ClusterAction)] or [(Cluster, CLUSTER, Alter)];
        TxnCommit 3 "" { transactional_id: "x".into(), group_id: "g".into(), topics: vec![txn::TxnOffsetCommitRequestTopic {
            name: "t".into(), partitions: vec![Default::default()], ..Default::default() }], }
            => |it| it.topics[0].partitions[0].error_code, [(TransactionalId, "x", Write), (Group, "g", Read), (Topic, "t", Read)];
        DescribeAclsRequest 3 "" { resource_type_filter: 1, pattern_type_filter: 1, operation: 1, permission_type: 2, }
            => |it| it.error_code, [(Cluster, CLUSTER, Describe)];
        CreateAclsRequest 3 "" { creations: vec![AclCreation::default()], } => |it| it.results[0].error_code, [(Cluster, CLUSTER, Alter)];
        DeleteAclsRequest 3 "" { filters: vec![DeleteAclsFilter::default()], }
            => |it| it.filter_results[0].error_code, [(Cluster, CLUSTER, Alter)];
        Describing 4 "of a topic" { resources: settings(2, "t"), } => |it| it.results[0].error_code, [(Topic, "t", DescribeConfigs)];
        Describing 4 "of a broker" { resources: settings(4, "1"), } => |it| it.results[0].error_code, [(Cluster, CLUSTER, DescribeConfigs)];
        Describing 4 "of a group" { resources: settings(32, "g"), } => |it| it.results[0].error_code, [(Group, "g", DescribeConfigs)];
        Altering 2 "of a topic" { resources: altered(2, "t"), validate_only: true, }
            => |it| it.responses[0].error_code, [(Topic, "t", AlterConfigs)];
        Altering 2 "of a broker" { resources: altered(4, "1"), validate_only: true, }
            => |it| it.responses[0].error_code, [(Cluster, CLUSTER, AlterConfigs)];
        Changing 1 "of a topic" { resources: changed(2, "t"), validate_only: true, }
            => |it| it.responses[0].error_code, [(Topic, "t", AlterConfigs)];
        Changing 1 "of a broker" { resources: changed(4, "1"), validate_only: true, }
            => |it| it.responses[0].error_code, [(Cluster, CLUSTER, AlterConfigs)];
        Changing 1 "of a group" { resources: changed(32, "g"), validate_only: true, }
            => |it| it.responses[0].error_code, [(Group, "g", AlterConfigs)];
        Moving 2 "" { dirs: vec![replica_dirs::AlterReplicaLogDir { path: "/nowhere".into(),
            topics: vec![replica_dirs::AlterReplicaLogDirTopic { name: "t".into(), partitions: vec![0], ..Default::default() }],
            ..Default::default() }], }
            => |it| it.results[0].partitions[0].error_code, [(Cluster, CLUSTER, Alter)];
        DescribeLogDirsRequest 4 "" {} => |it| it.error_code, [(Cluster, CLUSTER, Describe)];
        Partitions 3 "" { topics: vec![partitions::CreatePartitionsTopic { name: "t".into(), count: 9, ..Default::default() }], validate_only: true, }
            => |it| it.results[0].error_code, [(Topic, "t", Alter)];
        CreateDelegationTokenRequest 3 "of somebody else" { owner_principal_type: Some("User".into()), owner_principal_name: Some("u".into()), }
            => |it| it.error_code, [(User, "User:u", CreateTokens)];
        DeleteGroupsRequest 2 "" { groups_names: vec!["g".into()], } => |it| it.results[0].error_code, [(Group, "g", Delete)];
        DescribeLogEndsRequest 0 "" { timeout_ms: 0, } => |it| it.error_code, [(Cluster, CLUSTER, Describe)];
        ElectLeadersRequest 2 "" { topic_partitions: Some(vec![]), } => |it| it.error_code, [(Cluster, CLUSTER, Alter)];
        AlterPartitionReassignmentsRequest 0 "" {} => |it| it.error_code, [(Cluster, CLUSTER, Alter)];
        ListPartitionReassignmentsRequest 0 "" {} => |it| it.error_code, [(Cluster, CLUSTER, Describe)];
        Forgetting 0 "" { group_id: "g".into(), topics: vec![forgotten::OffsetDeleteRequestTopic {
            name: "t".into(), partitions: vec![Default::default()] }], }
            => |it| match it.error_code { 0 => it.topics[0].partitions[0].error_code, code => code }, [(Group, "g", Delete)];
        Quotas 1 "" {} => |it| it.error_code, [(Cluster, CLUSTER, DescribeConfigs)];
        AlterQuotas 1 "" { entries: vec![quotas::EntryData::default()], validate_only: true, }
            => |it| it.entries[0].error_code, [(Cluster, CLUSTER, AlterConfigs)];
        ScramUsers 0 "" {} => |it| it.error_code, [(Cluster, CLUSTER, Describe)];
        AlterScramUsers 0 "" { deletions: vec![users::ScramCredentialDeletion { name: "u".into(), mechanism: 1, ..Default::default() }], }
            => |it| it.results[0].error_code, [(Cluster, CLUSTER, Alter)];
        DescribeQuorumRequest 2 "" {} => |it| it.error_code, [(Cluster, CLUSTER, Describe)];
        UpdateFeaturesRequest 1 "" { validate_only: true, } => |it| it.error_code, [(Cluster, CLUSTER, Alter)];
        Producers 0 "" { topics: vec![producers::TopicRequest { name: "t".into(), partition_indexes: vec![0], ..Default::default() }], }
            => |it| it.topics[0].partitions[0].error_code, [(Topic, "t", Read)];
        UnregisterBrokerRequest 0 "" { broker_id: 99, } => |it| it.error_code, [(Cluster, CLUSTER, Alter)];
        DescribeTransactionsRequest 0 "" { transactional_ids: vec!["x".into()], }
            => |it| it.transaction_states[0].error_code, [(TransactionalId, "x", Describe)];
        ConsumerGroupHeartbeatRequest 0 "" { group_id: "h".into(), member_epoch: 5, member_id: "m".into(),
            subscribed_topic_names: Some(vec!["t".into()]), }
            => |it| it.error_code, [(Group, "h", Read), (Topic, "t", Describe)];
        ConsumerGroupDescribeRequest 0 "" { group_ids: vec!["h".into()], } => |it| it.groups[0].error_code, [(Group, "h", Describe)];
        ShareGroupHeartbeatRequest 1 "" { group_id: "s".into(), member_epoch: 5, member_id: "m".into(),
            subscribed_topic_names: Some(vec!["t".into()]), }
            => |it| it.error_code, [(Group, "s", Read), (Topic, "t", Describe)];
        ShareGroupDescribeRequest 1 "" { group_ids: vec!["s".into()], } => |it| it.groups[0].error_code, [(Group, "s", Describe)];
        StreamsGroupHeartbeatRequest 1 "" { group_id: "a".into(), member_id: "m".into(), } => |it| it.error_code, [(Group, "a", Read)];
        StreamsGroupDescribeRequest 1 "" { group_ids: vec!["a".into()], } => |it| it.groups[0].error_code, [(Group, "a", Describe)];
        StreamsGroupTopologyDescriptionUpdateRequest 0 "" { group_id: "a".into(), } => |it| it.error_code, [(Group, "a", Read)];
        DescribeShareGroupOffsetsRequest 1 "" { groups: share_groups::offsets("s", Some("t")).groups, }
            => |it| it.groups[0].topics.first().map_or(it.groups[0].error_code, |topic| topic.partitions[0].error_code),
            [(Group, "s", Describe), (Topic, "t", Describe)];
        AlterShareGroupOffsetsRequest 0 "" { group_id: "s".into(), topics: share_groups::alter("s", "t", &[0]).topics, }
            => |it| it.responses.first().map_or(it.error_code, |topic| topic.partitions[0].error_code),
            [(Group, "s", Read), (Topic, "t", Read)];
        DeleteShareGroupOffsetsRequest 0 "" { group_id: "s".into(), topics: share_groups::delete_offsets("s", "t").topics, }
            => |it| it.responses.first().map_or(it.error_code, |topic| topic.error_code), [(Group, "s", Delete), (Topic, "t", Read)];
        ListConfigResourcesRequest 1 "" {} => |it| it.error_code, [(Cluster, CLUSTER, DescribeConfigs)];
        Page 0 "" { topics: vec![pages::TopicRequest { name: "t".into(), ..Default::default() }], response_partition_limit: 9, }
            => |it| it.topics[0].error_code, [(Topic, "t", Describe)];
        AddRaftVoterRequest 0 "" {} => |it| it.error_code, [(Cluster, CLUSTER, Alter)];
        RemoveRaftVoterRequest 0 "" {} => |it| it.error_code, [(Cluster, CLUSTER, Alter)];
        UnregisterControllerRequest 0 "" { controller_id: 99, } => |it| it.error_code, [(Cluster, CLUSTER, Alter)];
        AlterMirror 0 "create" { action: MirrorAction::Create as i8, name: "n".into(), state: 1, validate_only: true, }
            => |it| it.error_code, [(Cluster, CLUSTER, ClusterAction), (Topic, "n", Write), (Topic, "n", Create)];
        AlterMirror 0 "demote" { action: MirrorAction::Demote as i8, name: "n".into(), state: 1, validate_only: true, }
            => |it| it.error_code, [(Cluster, CLUSTER, ClusterAction), (Topic, "n", Write), (Topic, "n", Delete)];
        AlterMirror 0 "cut" { action: MirrorAction::Cut as i8, name: "n".into(), state: 1, validate_only: true, }
            => |it| it.error_code, [(Cluster, CLUSTER, ClusterAction), (Topic, "n", Write), (Topic, "n", Delete)];
        AlterMirror 0 "stop" { action: MirrorAction::Stop as i8, name: "n".into(), state: 1, validate_only: true, }
            => |it| it.error_code, [(Cluster, CLUSTER, ClusterAction), (Topic, "n", Write)];
        AlterMirror 0 "promote" { action: MirrorAction::Promote as i8, name: "n".into(), state: 1, validate_only: true, }
            => |it| it.error_code, [(Cluster, CLUSTER, ClusterAction), (Topic, "n", Write)];
        AlterMirror 0 "raise" { action: MirrorAction::Raise as i8, } => |it| it.error_code, [(Cluster, CLUSTER, ClusterAction)];
        DescribeMirrorTopicsRequest 0 "" { names: Some(vec!["m".into()]), } => |it| it.topics[0].error_code, [(Topic, "m", Describe)];
        WriteMirrorRecordsRequest 0 "" { partitions: vec![MirrorPartitionData { topic_id: COPY, records: Some(klamm_protocol::Records::Inline(Bytes::new())), ..Default::default() }], }
            => |it| it.partitions[0].error_code, [(Cluster, CLUSTER, ClusterAction), (Topic, "m", Write)];
    }
}

/// Whether a right does for another one, by Kafka's rules.
fn does_for(given: Operation, needed: Operation) -> bool {
    let implied = match needed {
        Describe => matches!(given, Read | Write | Delete | Alter),
        DescribeConfigs => given == AlterConfigs,
        _ => false,
    };
    implied || given == needed || given == All
}

fn code_of(resource_type: ResourceType) -> ErrorCode {
    match resource_type {
        Topic => ErrorCode::TopicAuthorizationFailed,
        Group => ErrorCode::GroupAuthorizationFailed,
        TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        User => ErrorCode::DelegationTokenAuthorizationFailed,
        _ => ErrorCode::ClusterAuthorizationFailed,
    }
}

impl Row {
    /// What somebody with these rights is refused with.
    fn rejection(&self, given: &[Right]) -> Option<ErrorCode> {
        let has = |needed: &Right| {
            given.iter().any(|it| (it.0, it.1) == (needed.0, needed.1) && does_for(it.2, needed.2))
        };
        if self.or.iter().any(has) {
            return None;
        }
        let missing = self.needs.iter().find(|needed| !has(needed))?;
        Some(self.code.unwrap_or(code_of(missing.0)))
    }

    /// All that it needs, nothing, each alternative, and everything with another right in the place of each.
    fn cases(&self) -> Vec<Vec<Right>> {
        let mut cases = vec![self.needs.to_vec(), Vec::new()];
        cases.extend(self.or.iter().map(|right| vec![*right]));
        for (index, needed) in self.needs.iter().enumerate() {
            for operation in needed.0.operations().iter().chain(&[All]) {
                let mut case = self.needs.to_vec();
                case[index].2 = *operation;
                cases.push(case);
            }
        }
        cases
    }
}

const REJECTIONS: [ErrorCode; 5] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
    ErrorCode::DelegationTokenAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
];

#[tokio::test]
async fn every_api_is_served_with_its_permissions_and_denied_without() {
    let settings = [
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        // Clients are asked for their metrics where somebody can see them.
        ("klamm.metrics.listener", "127.0.0.1:0"),
    ];
    let broker = guarded(&settings).await;
    let mut root = connect(&broker, "root");
    root.create_topic("t", 1, &[]).await;
    root.create_topic("doomed", 1, &[]).await;
    root.call(0, &AlterMirror { name: "m".into(), topic_id: COPY, state: 1, ..Default::default() }).await;
    find(&mut root, 0, "g").await;
    find(&mut root, 1, "x").await;
    root.call(0, &share_groups::alter("s", "t", &[0])).await;
    let rows = rows();
    let versions = ApiVersionsRequest {
        client_software_name: "klamm".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let served: BTreeSet<i16> =
        root.call(3, &versions).await.api_keys.iter().map(|api| api.api_key).collect();
    let tested = rows.iter().map(|row| row.key).chain(OPEN.iter().copied());
    let tested: BTreeSet<i16> = tested.map(ApiKey::key).collect();
    assert_eq!(served, tested, "an API without a row: what rights does it need?");

    let mut cases = Vec::new();
    for row in &rows {
        for given in row.cases() {
            cases.push((row, format!("user-{}", cases.len()), given));
        }
    }
    allow(&broker, cases.iter().flat_map(|(_, user, given)| given.iter().map(|it| (user.clone(), *it))))
        .await;
    // Whoever has not logged in hears nothing of tokens: not even which right is missing.
    for row in rows.iter().filter(|row| row.key != ApiKey::CreateDelegationToken) {
        cases.push((row, "ANONYMOUS".to_owned(), Vec::new()));
    }
    // What is allowed may change what others would hear.
    cases.sort_by_key(|(row, _, given)| row.rejection(given).is_none());
    let mut findings = Vec::new();
    for (row, user, given) in &cases {
        let code = ErrorCode::from_wire((row.call)(&mut connect(&broker, user)).await);
        let is_as_expected = match row.rejection(given) {
            Some(rejection) => code == rejection,
            None => !REJECTIONS.contains(&code),
        };
        if !is_as_expected {
            let expected = row.rejection(given).map_or("no refusal", |code| name_of(code.code()));
            findings.push(format!(
                "{} {} with {given:?}: {}, not {expected}",
                row.key,
                row.what,
                code.name()
            ));
        }
    }
    for row in &rows {
        let code = ErrorCode::from_wire((row.call)(&mut root).await);
        if REJECTIONS.contains(&code) {
            findings.push(format!("{} {} by a super user: {}", row.key, row.what, code.name()));
        }
    }
    assert!(findings.is_empty(), "{} of {}:\n{}", findings.len(), cases.len(), findings.join("\n"));
}
