//! What answers leave out: nobody hears of what they may not describe.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::list_groups_request::ListGroupsRequest;
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use klamm_security::authorization::Operation::{Create, Describe, Read, Write};
use klamm_security::authorization::ResourceType::{Cluster, Group, Topic, TransactionalId};
use klamm_types::Uuid;

use super::{allow, connect, find, guarded, transactional};
use crate::coordinators::share_groups;
use crate::support::eventually;
use crate::support::in_process::{Client, TestBroker, batch, name_of, produce_request};

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;
/// What answers have for operations that nobody asked for.
const NOT_REQUESTED: i32 = i32::MIN;

async fn with_topics(settings: &[(&str, &str)]) -> TestBroker {
    let few = [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];
    let broker = guarded(&[&few, settings].concat()).await;
    for name in ["open", "secret"] {
        connect(&broker, "root").create_topic(name, 1, &[]).await;
    }
    broker
}

#[tokio::test]
async fn all_topics_are_those_that_the_client_may_describe() {
    let broker = with_topics(&[]).await;
    allow(&broker, [("anna".to_owned(), (Topic, "open", Write))]).await;
    let mut anna = connect(&broker, "anna");
    let request = MetadataRequest {
        topics: None,
        include_topic_authorized_operations: true,
        include_cluster_authorized_operations: true,
        ..MetadataRequest::default()
    };
    let response = anna.call(9, &request).await;
    let names: Vec<_> = response.topics.iter().map(|topic| topic.name.as_deref().unwrap()).collect();
    assert_eq!(names, ["open"]);
    assert_eq!(
        response.topics[0].topic_authorized_operations,
        1 << 4 | 1 << 8,
        "to write, and so to describe"
    );
    assert_eq!(response.cluster_authorized_operations, 0);
    let page = DescribeTopicPartitionsRequest { response_partition_limit: 9, ..Default::default() };
    let response = anna.call(0, &page).await;
    assert_eq!(response.topics.len(), 1);
    assert_eq!(response.topics[0].topic_authorized_operations, 1 << 4 | 1 << 8);
    let request =
        DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() };
    assert_eq!(anna.call(0, &request).await.cluster_authorized_operations, 0);
    let all = connect(&broker, "root").call(0, &request).await.cluster_authorized_operations;
    assert_eq!(all, 0b1_1111_1010_0000);
    let quiet = DescribeClusterRequest::default();
    assert_eq!(anna.call(0, &quiet).await.cluster_authorized_operations, NOT_REQUESTED);
}

#[tokio::test]
async fn a_topic_that_is_requested_by_its_id_keeps_its_name() {
    let broker = with_topics(&[]).await;
    let by_id = |topic_id| MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { topic_id, name: None, ..Default::default() }]),
        ..MetadataRequest::default()
    };
    let named = vec![MetadataRequestTopic { name: Some("secret".into()), ..Default::default() }];
    let known = MetadataRequest { topics: Some(named.clone()), ..MetadataRequest::default() };
    let id = connect(&broker, "root").call(12, &known).await.topics[0].topic_id;
    let mut anna = connect(&broker, "anna");
    let response = anna.call(12, &by_id(id)).await;
    let topic = &response.topics[0];
    assert_eq!((topic.error_code, topic.name.as_deref(), topic.topic_id), (DENIED.code(), None, id));
    let response = anna.call(12, &by_id(Uuid([9; 16]))).await;
    assert_eq!(response.topics[0].error_code, ErrorCode::UnknownTopicId.code());
    let response = anna.call(12, &known).await;
    assert_eq!((response.topics[0].error_code, response.topics[0].topic_id), (DENIED.code(), Uuid::ZERO));

    let partitions = vec![FetchPartition { partition_max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { topic_id: id, partitions, ..Default::default() }];
    let response = anna.call(13, &FetchRequest { topics, ..Default::default() }).await;
    assert_eq!(response.responses[0].partitions[0].error_code, DENIED.code());
    let mut request = produce_request("", 0, -1, batch([b"x".as_slice()]));
    request.topic_data[0].topic_id = id;
    let response = anna.call(13, &request).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, DENIED.code());
}

#[tokio::test]
async fn a_missing_topic_is_made_for_whoever_may_make_it() {
    let broker = with_topics(&[]).await;
    let rights = [
        ("anna", (Topic, "new", Describe)),
        ("bob", (Topic, "new", Describe)),
        ("bob", (Topic, "new", Create)),
    ];
    allow(&broker, rights.map(|(user, right)| (user.to_owned(), right))).await;
    let topics = vec![MetadataRequestTopic { name: Some("new".into()), ..Default::default() }];
    let request =
        MetadataRequest { topics: Some(topics), allow_auto_topic_creation: true, ..Default::default() };
    let code = async |user: &str| connect(&broker, user).call(9, &request).await.topics[0].error_code;
    assert_eq!(code("nobody").await, DENIED.code());
    assert_eq!(code("anna").await, DENIED.code(), "to know that there is none is not to make one");
    assert_eq!(code("bob").await, 0);
    assert_eq!(code("anna").await, 0);
}

async fn commit(client: &mut Client, group: &str, topics: &[&str]) -> Vec<i16> {
    let topic = |name: &&str| OffsetCommitRequestTopic {
        name: (*name).into(),
        partitions: vec![OffsetCommitRequestPartition { committed_offset: 1, ..Default::default() }],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: topics.iter().map(topic).collect(),
        ..Default::default()
    };
    let response = client.call(8, &request).await;
    response.topics.iter().map(|topic| topic.partitions[0].error_code).collect()
}

#[tokio::test]
async fn groups_and_their_topics_are_listed_to_whoever_may_describe_them() {
    let broker = with_topics(&[]).await;
    let mut root = connect(&broker, "root");
    find(&mut root, 0, "mine").await;
    for group in ["mine", "other"] {
        assert_eq!(commit(&mut root, group, &["open", "secret"]).await, [0, 0]);
    }
    let rights = [
        ("anna", (Group, "mine", Read)),
        ("anna", (Topic, "open", Read)),
        ("carl", (Cluster, "kafka-cluster", Describe)),
    ];
    allow(&broker, rights.map(|(user, right)| (user.to_owned(), right))).await;
    let groups = async |user: &str| -> Vec<String> {
        let listed = connect(&broker, user).call(4, &ListGroupsRequest::default()).await.groups;
        listed.iter().map(|group| group.group_id.to_string()).collect()
    };
    assert_eq!(groups("anna").await, ["mine"]);
    assert_eq!(groups("carl").await, ["mine", "other"], "the cluster has all of them");
    assert!(groups("nobody").await.is_empty());
    let mut anna = connect(&broker, "anna");
    assert_eq!(commit(&mut anna, "mine", &["open", "secret"]).await, [0, DENIED.code()]);
    let all = OffsetFetchRequestGroup { group_id: "mine".into(), topics: None, ..Default::default() };
    let response = anna.call(8, &OffsetFetchRequest { groups: vec![all], ..Default::default() }).await;
    let names: Vec<_> = response.groups[0].topics.iter().map(|topic| &*topic.name).collect();
    assert_eq!(names, ["open"]);
}

#[tokio::test]
async fn a_pattern_finds_what_its_member_may_describe_and_a_group_with_a_hidden_topic_is_hidden() {
    let broker = with_topics(&[]).await;
    find(&mut connect(&broker, "root"), 0, "g").await;
    let rights =
        [("anna", (Group, "g", Read)), ("anna", (Topic, "open", Describe)), ("bob", (Group, "g", Describe))];
    allow(&broker, rights.map(|(user, right)| (user.to_owned(), right))).await;
    let mut anna = connect(&broker, "anna");
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some("open|secret".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    // The pattern is looked up behind the first heartbeat.
    let assignment = eventually("the member has partitions", async || {
        let response = anna.call(1, &request).await;
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);

        request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            member_epoch: response.member_epoch,
            rebalance_timeout_ms: -1,
            ..Default::default()
        };
        response.assignment.filter(|assignment| !assignment.topic_partitions.is_empty())
    })
    .await;
    assert_eq!(assignment.topic_partitions.len(), 1);
    let describe = ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let reported = async |user: &str| {
        let group = connect(&broker, user).call(1, &describe).await.groups.remove(0);
        (group.error_code, group.members.len())
    };
    assert_eq!(reported("anna").await, (0, 1));
    assert_eq!(reported("bob").await, (DENIED.code(), 0));
}

#[tokio::test]
async fn transactions_are_listed_to_whoever_may_describe_them_and_nobody_else_has_their_topic_made() {
    let broker = with_topics(&[]).await;
    let rights = [("anna", (TransactionalId, "mine", Write)), ("anna", (Group, "g", Read))];
    allow(&broker, rights.map(|(user, right)| (user.to_owned(), right))).await;
    let requested =
        FindCoordinatorRequest { key_type: 1, coordinator_keys: vec!["mine".into()], ..Default::default() };
    let response = connect(&broker, "nobody").call(4, &requested).await;
    assert_eq!(response.coordinators[0].error_code, ErrorCode::TransactionalIdAuthorizationFailed.code());
    let all = MetadataRequest { topics: None, ..Default::default() };
    let mut root = connect(&broker, "root");
    assert_eq!(root.call(9, &all).await.topics.len(), 2, "a stranger makes nothing");
    for (user, id) in [("anna", "mine"), ("root", "other")] {
        let mut client = connect(&broker, user);
        find(&mut client, 1, id).await;
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let response = client.call(4, &request).await;
        assert_eq!(response.error_code, 0);
        let request = AddOffsetsToTxnRequest {
            transactional_id: id.into(),
            producer_id: response.producer_id,
            producer_epoch: response.producer_epoch,
            group_id: "g".into(),
            ..Default::default()
        };
        assert_eq!(client.call(3, &request).await.error_code, 0);
    }
    let ids = async |user: &str| -> Vec<String> {
        let listed = connect(&broker, user).call(1, &ListTransactionsRequest::default()).await;
        listed.transaction_states.iter().map(|state| state.transactional_id.to_string()).collect()
    };
    assert_eq!(ids("anna").await, ["mine"]);
    assert_eq!(ids("root").await, ["mine", "other"]);
}

/// Each batch says whether it belongs to a transaction; what the request says is not enough.
#[tokio::test]
async fn cve_2018_17196_transactional_batches_need_the_right_to_their_transaction() {
    let broker = with_topics(&[]).await;
    let rights = [("anna", (Topic, "open", Write)), ("anna", (TransactionalId, "mine", Write))];
    allow(&broker, rights.map(|(user, right)| (user.to_owned(), right))).await;
    let mut anna = connect(&broker, "anna");
    for (id, batch, expected) in [
        (None, transactional(), ErrorCode::TransactionalIdAuthorizationFailed),
        (Some("other"), transactional(), ErrorCode::TransactionalIdAuthorizationFailed),
        (Some("other"), batch([b"x".as_slice()]), ErrorCode::None),
    ] {
        let mut request = produce_request("open", 0, -1, batch);
        request.transactional_id = id.map(Into::into);
        let response = anna.call(12, &request).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, expected.code(), "{id:?}");
    }
    let written = connect(&broker, "root").read_all("open", 0).await;
    assert_eq!(written.len(), 1, "nothing of a transaction");
}

/// What a follower may is a right of its own, whoever reads topics.
#[tokio::test]
async fn cve_2018_1288_a_consumer_cannot_fetch_as_a_replica() {
    let broker = with_topics(&[]).await;
    allow(&broker, [("anna".to_owned(), (Topic, "open", Read))]).await;
    let mut anna = connect(&broker, "anna");
    let partitions = vec![FetchPartition { partition_max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "open".into(), partitions, ..Default::default() }];
    let as_consumer = FetchRequest { topics, ..Default::default() };
    let as_replica = FetchRequest { replica_id: 1, ..as_consumer.clone() };
    assert_eq!(anna.call(12, &as_consumer).await.responses[0].partitions[0].error_code, 0);
    assert_eq!(anna.call(12, &as_replica).await.responses[0].partitions[0].error_code, DENIED.code());
}

#[tokio::test]
async fn a_share_group_shows_no_topic_that_the_client_may_not_describe() {
    let broker = guarded(&[("offsets.topic.num.partitions", "1")]).await;
    let mut root = connect(&broker, "root");
    root.create_topic("secret", 1, &[]).await;
    find(&mut root, 0, "g").await;
    share_groups::assigned(|| connect(&broker, "root"), "g", "secret").await;
    allow(&broker, [("anna".to_owned(), (Group, "g", Describe))]).await;
    let mut anna = connect(&broker, "anna");
    let group = anna.call(1, &share_groups::describe("g")).await.groups.remove(0);
    assert_eq!((name_of(group.error_code), group.members.len()), ("TOPIC_AUTHORIZATION_FAILED", 0));
    let all = share_groups::offsets("g", None);
    assert_eq!(root.call(1, &all).await.groups[0].topics.len(), 1);
    assert_eq!(share_groups::starts_and_lags(&anna.call(1, &all).await), []);
}
