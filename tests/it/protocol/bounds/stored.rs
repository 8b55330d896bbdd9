//! What a broker stores for its clients: groups, offsets, transactions, producers and metadata.

use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::create_delegation_token_request::{
    CreatableRenewers, CreateDelegationTokenRequest,
};
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::{Request, Str};

use super::{Broker, call_many};
use crate::security::authentication::sasl_broker::{SaslBroker, plain};
use crate::support::eventually;
use crate::support::in_process::{Client, idempotent, name_of, produce_request};

/// A broker with one shard of each coordinator, and the topic `t` of ten partitions.
async fn coordinator() -> (Broker, Client) {
    coordinator_within("1GiB").await
}

async fn coordinator_within(memory: &str) -> (Broker, Client) {
    let broker = Broker::start(&[
        "--set",
        &format!("klamm.memory.limit.bytes={memory}"),
        "--set",
        "offsets.topic.num.partitions=1",
        "--set",
        "transaction.state.log.num.partitions=1",
    ]);
    let mut client = broker.connect().await;
    client.create_topic("t", 10, &[]).await;
    for key_type in [0, 1] {
        let request =
            FindCoordinatorRequest { key_type, coordinator_keys: vec!["x".into()], ..Default::default() };
        assert_eq!(client.call(4, &request).await.coordinators[0].error_code, 0);
    }
    (broker, client)
}

/// Sends `count` requests, all of which must succeed once the coordinator has loaded.
async fn store<R: Request>(
    client: &mut Client,
    version: i16,
    count: usize,
    request: impl Fn(usize) -> R,
    code: impl Fn(R::Response) -> i16,
) {
    eventually("the coordinator is loaded", async || {
        name_of(code(client.call(version, &request(count)).await)) != "COORDINATOR_LOAD_IN_PROGRESS"
    })
    .await;
    let codes = call_many(client, version, count, request, code).await;
    assert_eq!(codes.into_iter().find(|code| *code != 0).map(name_of), None);
}

#[tokio::test]
async fn ten_thousand_groups_with_a_member_and_ten_offsets_each() {
    let (broker, mut client) = coordinator().await;
    let commit = |group: usize| {
        let partition =
            |partition_index| OffsetCommitRequestPartition { partition_index, ..Default::default() };
        let topic = OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: (0..10).map(partition).collect(),
            ..Default::default()
        };
        OffsetCommitRequest {
            group_id: format!("group-{group}").into(),
            topics: vec![topic],
            ..Default::default()
        }
    };
    store(&mut client, 8, 10_000, commit, |it| it.topics[0].partitions[0].error_code).await;
    let join = |group: usize| ConsumerGroupHeartbeatRequest {
        group_id: format!("group-{group}").into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![Str::from("t")]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    store(&mut client, 1, 10_000, join, |it| it.error_code).await;
    broker.memory.never_grew_by(112);
}

#[tokio::test]
async fn groups_beyond_the_memory_limit_wait_and_the_stored_ones_go_on() {
    let (broker, mut client) = coordinator_within("32MiB").await;
    let commit = |group: usize| {
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_metadata: Some("x".repeat(4_000).into()),
            ..Default::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: (0..10).map(partition).collect(),
            ..Default::default()
        };
        OffsetCommitRequest {
            group_id: format!("group-{group}").into(),
            topics: vec![topic],
            ..Default::default()
        }
    };
    store(&mut client, 8, 250, commit, |it| it.topics[0].partitions[0].error_code).await;
    broker.serving.wait_for_log("mostly groups and their offsets");
    call_many(&mut client, 8, 50, |group| commit(250 + group), drop).await;
    broker.serving.wait_for_log("New IDs and groups must wait");
    for (group, expected) in [(1_000, "COORDINATOR_LOAD_IN_PROGRESS"), (0, "NONE")] {
        assert_eq!(
            name_of(client.call(8, &commit(group)).await.topics[0].partitions[0].error_code),
            expected
        );
    }
    let remedy = "'klamm groups delete GROUP --execute";
    assert!(broker.serving.log().contains(remedy));
    let join = ConsumerGroupHeartbeatRequest {
        group_id: "new".into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![Str::from("t")]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    assert!(client.call(1, &join).await.error_message.unwrap().contains(remedy));
    let produce = produce_request("t", 0, -1, idempotent((7, 0), 0, &[b"a kind that is not the cause"]));
    assert_eq!(client.call(12, &produce).await.responses[0].partition_responses[0].error_code, 0);
}

#[tokio::test]
async fn ten_thousand_transactional_ids() {
    let (broker, mut client) = coordinator().await;
    let init = |id: usize| InitProducerIdRequest {
        transactional_id: Some(format!("application-{id}").into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    store(&mut client, 4, 10_000, init, |it| it.error_code).await;
    broker.memory.never_grew_by(32);
}

#[tokio::test]
async fn fifty_thousand_producer_ids() {
    let (broker, mut client) = coordinator().await;
    let produce = |id: usize| produce_request("t", 0, -1, idempotent((id as i64, 0), 0, &[b"x"]));
    store(&mut client, 12, 50_000, produce, |it| it.responses[0].partition_responses[0].error_code).await;
    broker.memory.never_grew_by(48);
}

#[tokio::test]
async fn two_thousand_partitions_and_twenty_thousand_acls() {
    let authorizer = format!("authorizer.class.name={}", klamm_config::STANDARD_AUTHORIZER);
    let broker = Broker::start(&["--set", &authorizer, "--set", "super.users=User:ANONYMOUS"]);
    let mut client = broker.connect().await;
    for topic in 0..20 {
        client.create_topic(&format!("t{topic}"), 100, &[]).await;
    }
    let acl = |user: usize, topic: usize| AclCreation {
        resource_type: 2,
        resource_name: format!("t{topic}").into(),
        resource_pattern_type: 3,
        principal: format!("User:u{user}").into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let create = |topic| CreateAclsRequest {
        creations: (0..2_000).map(|user| acl(user, topic)).collect(),
        ..Default::default()
    };
    for topic in 0..10 {
        assert!(client.call(3, &create(topic)).await.results.iter().all(|result| result.error_code == 0));
    }
    broker.memory.never_grew_by(80);
}

#[tokio::test]
async fn one_users_delegation_tokens_end_at_their_limit() {
    let broker = SaslBroker::with_passwords(&[("delegation.token.secret.key", "key")]).await;
    let anna = broker.log_in(plain("anna", "annas")).await.unwrap();
    let renewer = CreatableRenewers {
        principal_type: "User".into(),
        principal_name: "x".repeat(30_000).into(),
        ..Default::default()
    };
    let request = CreateDelegationTokenRequest { renewers: vec![renewer; 100], ..Default::default() };
    for code in ["NONE"; 5].into_iter().chain(["POLICY_VIOLATION"]) {
        assert_eq!(name_of(anna.call(&request).await.unwrap().error_code), code);
    }
}
