//! TxnOffsetCommit, and what a transaction's end does to offsets.

use std::sync::Arc;

use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use klamm_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;

use super::{End, Script, end, script_for, start};
use crate::support::eventually;
use crate::support::in_process::{Client, TestBroker, name_of};

const OFFSETS: (&str, i32) = ("__consumer_offsets", 0);

/// A broker whose groups all live in one partition, and the id of topic `t`.
async fn with_groups() -> (TestBroker, Client, Arc<Script>, Uuid) {
    let (broker, mut client, script) = start(&[("offsets.topic.num.partitions", "1")]).await;
    find(&mut client).await;
    let id = client.create_topic("u", 1, &[]).await;
    (broker, client, script, id)
}

async fn find(client: &mut Client) {
    let keys = vec![Str::from("g")];
    let request = FindCoordinatorRequest { coordinator_keys: keys, ..FindCoordinatorRequest::default() };
    assert_eq!(client.call_latest(&request).await.coordinators[0].error_code, 0);
}

fn request(producer: (i64, i16), topic_id: Uuid, offset: i64) -> TxnOffsetCommitRequest {
    let partition = |partition_index| TxnOffsetCommitRequestPartition {
        partition_index,
        committed_offset: offset,
        committed_metadata: Some(Str::from("note")),
        ..TxnOffsetCommitRequestPartition::default()
    };
    let topic = TxnOffsetCommitRequestTopic {
        name: Str::from("u"),
        topic_id,
        partitions: vec![partition(0), partition(7)],
        ..TxnOffsetCommitRequestTopic::default()
    };
    TxnOffsetCommitRequest {
        transactional_id: Str::from("tx"),
        group_id: Str::from("g"),
        producer_id: producer.0,
        producer_epoch: producer.1,
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..TxnOffsetCommitRequest::default()
    }
}

/// What a commit is told for partition 0; there is no partition 7.
async fn commit(client: &mut Client, version: i16, request: &TxnOffsetCommitRequest) -> &'static str {
    let response = client.call(version, request).await;
    let topic = &response.topics[0];
    assert_eq!(if version >= 6 { topic.topic_id } else { Uuid::ZERO }, topic.topic_id);
    let mut partitions = topic.partitions.clone();
    partitions.sort_by_key(|partition| partition.partition_index);
    assert_eq!(name_of(partitions[1].error_code), "UNKNOWN_TOPIC_OR_PARTITION");
    name_of(partitions[0].error_code)
}

async fn fetch(client: &mut Client, require_stable: bool) -> (i64, &'static str) {
    let topic = OffsetFetchRequestTopics {
        name: Str::from("u"),
        partition_indexes: vec![0],
        ..OffsetFetchRequestTopics::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: Str::from("g"),
        member_epoch: -1,
        topics: Some(vec![topic]),
        ..OffsetFetchRequestGroup::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], require_stable, ..OffsetFetchRequest::default() };
    let response = client.call(9, &request).await;
    let group = &response.groups[0];
    if group.error_code != 0 {
        return (-1, name_of(group.error_code));
    }
    let partition = &group.topics[0].partitions[0];
    (partition.committed_offset, name_of(partition.error_code))
}

#[tokio::test]
async fn kafka_17507_offsets_hold_when_the_marker_is_acknowledged_in_every_version() {
    let (_broker, mut client, script, id) = with_groups().await;
    for version in 0..=6 {
        let producer = (i64::from(version), 0);
        let offset = i64::from(version) * 10 + 1;
        let (before, _) = fetch(&mut client, false).await;
        for _ in 0..2 {
            assert_eq!(commit(&mut client, version, &request(producer, id, offset)).await, "NONE");
        }
        let requests = script.requests();
        assert_eq!(requests.len(), 1, "version {version}");
        assert_eq!((&*requests[0].topics[0].name, requests[0].verify_only), (OFFSETS.0, version < 5));
        assert_eq!(fetch(&mut client, false).await, (before, "NONE"));
        assert_eq!(fetch(&mut client, true).await, (-1, "UNSTABLE_OFFSET_COMMIT"));
        let commits = version != 3;
        assert_eq!(end(&mut client, End::of(producer, commits), OFFSETS).await, "NONE");
        assert_eq!(fetch(&mut client, true).await, (if commits { offset } else { before }, "NONE"));
    }
}

#[tokio::test]
async fn pending_offsets_are_still_pending_after_a_restart() {
    let (mut broker, mut client, _script, id) = with_groups().await;
    assert_eq!(commit(&mut client, 5, &request((7, 0), id, 10)).await, "NONE");
    broker.restart().await;
    let script = script_for(&broker);
    let mut client = broker.connect();
    find(&mut client).await;
    eventually("the coordinator is loaded", async || {
        !fetch(&mut client, true).await.1.contains("COORDINATOR")
    })
    .await;
    assert_eq!(fetch(&mut client, true).await, (-1, "UNSTABLE_OFFSET_COMMIT"));
    assert_eq!(commit(&mut client, 5, &request((7, 0), id, 11)).await, "NONE");
    assert_eq!(script.requests(), [], "the transaction has offsets here already");
    let marker = End { transaction_version: 2, ..End::of((7, 1), true) };
    assert_eq!(end(&mut client, marker, OFFSETS).await, "NONE");
    assert_eq!(fetch(&mut client, true).await, (11, "NONE"));
}

#[tokio::test]
async fn a_commit_whose_transaction_is_over_is_rejected_and_the_group_goes_on() {
    let (broker, mut client, script, id) = with_groups().await;
    let mut coordinator = broker.connect();
    script.close();
    client.send(5, &request((7, 0), id, 10)).await;
    eventually("the verification is requested", async || !script.requests().is_empty()).await;
    assert_eq!(end(&mut coordinator, End::of((7, 1), false), OFFSETS).await, "NONE");
    script.open();
    let response = client.receive::<TxnOffsetCommitRequest>().await;
    let codes: Vec<_> = response.topics[0].partitions.iter().map(|it| name_of(it.error_code)).collect();
    assert!(codes.contains(&"INVALID_PRODUCER_EPOCH"), "{codes:?}");
    assert_eq!(fetch(&mut client, true).await, (-1, "NONE"), "nothing is pending");
    let late = commit(&mut client, 5, &request((7, 0), id, 10)).await;
    assert_eq!(late, "INVALID_PRODUCER_EPOCH");
    assert_eq!(commit(&mut client, 5, &request((7, 1), id, 12)).await, "NONE");
}

#[tokio::test]
async fn a_coordinators_rejection_gets_the_error_code_of_each_version() {
    let (_broker, mut client, script, id) = with_groups().await;
    let cases = [
        (ErrorCode::NetworkException, "COORDINATOR_LOAD_IN_PROGRESS"),
        (ErrorCode::CoordinatorNotAvailable, "COORDINATOR_NOT_AVAILABLE"),
        (ErrorCode::ConcurrentTransactions, "CONCURRENT_TRANSACTIONS"),
        (ErrorCode::ProducerFenced, "INVALID_PRODUCER_EPOCH"),
        (ErrorCode::TransactionAbortable, "TRANSACTION_ABORTABLE"),
    ];
    for (message, expected) in cases {
        script.respond_with(message);
        assert_eq!(commit(&mut client, 4, &request((7, 0), id, 10)).await, expected);
    }
    script.respond_with(ErrorCode::TransactionAbortable);
    assert_eq!(commit(&mut client, 3, &request((7, 0), id, 10)).await, "INVALID_TXN_STATE");
    script.fail(ErrorCode::NetworkException);
    assert_eq!(commit(&mut client, 1, &request((7, 0), id, 10)).await, "COORDINATOR_NOT_AVAILABLE");
    let mut nobodys = request((7, 0), id, 10);
    nobodys.group_id = Str::empty();
    assert_eq!(commit(&mut client, 6, &nobodys).await, "INVALID_GROUP_ID");
    let mut unknown = request((7, 0), Uuid([9; 16]), 10);
    unknown.topics[0].partitions.truncate(1);
    let response = client.call(6, &unknown).await;
    assert_eq!(name_of(response.topics[0].partitions[0].error_code), "UNKNOWN_TOPIC_ID");
}
