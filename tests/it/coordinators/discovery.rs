//! FindCoordinator: what each version of it says; and a coordinator that has just begun.

use klamm_protocol::Str;
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};

use crate::support::in_process::{TestBroker, name_of};
use crate::support::{Deadline, eventually};

#[tokio::test]
async fn coordinators_are_found_in_old_versions() {
    let broker = TestBroker::with(1, &[]).await;
    let mut client = broker.connect();
    let one = |key_type: i8| FindCoordinatorRequest { key: Str::from("g"), key_type, ..Default::default() };
    for version in 1..=3 {
        let found = client.call(version, &one(0)).await;
        assert_eq!((found.error_code, found.error_message.as_deref()), (0, Some("NONE")), "{version}");
        assert_eq!(name_of(client.call(version, &one(2)).await.error_code), "INVALID_REQUEST", "{version}");
    }
    let many = |key_type: i8| FindCoordinatorRequest {
        coordinator_keys: vec![Str::from("g")],
        key_type,
        ..FindCoordinatorRequest::default()
    };
    for version in 4..=6 {
        let found = client.call(version, &many(0)).await.coordinators.remove(0);
        assert_eq!(found.error_message.as_deref(), Some(""), "{version}");
        let found = client.call(version, &many(2)).await.coordinators.remove(0);
        assert_eq!(name_of(found.error_code), "INVALID_REQUEST", "{version}");
        assert_eq!(
            found.error_message.unwrap().contains("GROUP:TOPIC_ID:PARTITION"),
            version == 6,
            "{version}"
        );
    }
}

#[tokio::test]
async fn redpanda_5090_a_new_coordinator_responds_only_once_it_has_read_every_commit() {
    const COMMITS: i64 = 300;
    let mut broker = TestBroker::with(1, &[]).await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    let find = FindCoordinatorRequest { coordinator_keys: vec![Str::from("g")], ..Default::default() };
    eventually("there is a coordinator", async || {
        client.call(4, &find).await.coordinators[0].error_code == 0
    })
    .await;
    let commit = |committed_offset| OffsetCommitRequest {
        group_id: Str::from("g"),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: Str::from("t"),
            partitions: vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }],
            ..Default::default()
        }],
        ..OffsetCommitRequest::default()
    };
    // Without pauses, so that requests arrive while the coordinator loads.
    let deadline = Deadline::new("the coordinator is loaded");
    let mut next = 1;
    while next <= COMMITS {
        deadline.check();
        let code = client.call(9, &commit(next)).await.topics[0].partitions[0].error_code;
        match name_of(code) {
            "NONE" => next += 1,
            code => assert_eq!((code, next), ("COORDINATOR_LOAD_IN_PROGRESS", 1)),
        }
    }
    for _ in 0..3 {
        broker.restart().await;
        client = broker.connect();
        let group = OffsetFetchRequestGroup { group_id: Str::from("g"), topics: None, ..Default::default() };
        let request = OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() };
        let group = loop {
            deadline.check();
            let group = client.call(9, &request).await.groups.remove(0);
            match name_of(group.error_code) {
                "NONE" => break group,
                code => assert_eq!(code, "COORDINATOR_LOAD_IN_PROGRESS"),
            }
        };
        assert_eq!(group.topics[0].partitions[0].committed_offset, COMMITS);
    }
}
