//! A promotion aborts what is open, and no producer of this cluster is mistaken for one of the source's.

use bytes::Bytes;
use klamm_client::mirror::{MirrorState, MirrorTransaction};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_mirror_topic_request::AlterMirrorTopicRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::mirror::MirrorAction;
use klamm_record::{BatchBuilder, BatchHeader};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::{Copy, ID, TOPIC, consumed, leader_of, producer, stop_and_compare, stored_by};
use crate::support::eventually;
use crate::support::in_process::{idempotent, now_ms, produce_request};
use crate::support::nodes::Nodes;

async fn new_producer_id(nodes: &Nodes, index: usize) -> i64 {
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let attempt = || async {
        Some(nodes.client(index).await.call(&request).await.unwrap()).filter(|it| it.error_code == 0)
    };
    eventually("a producer ID", attempt).await.producer_id
}

/// Returns the offset at which the batch was acknowledged.
async fn produce(nodes: &Nodes, batch: Bytes) -> i64 {
    let request = produce_request(TOPIC, 0, -1, batch);
    eventually("the leader takes the batch", || async {
        let connection = nodes.client(leader_of(nodes, 0).await).await;
        let response =
            connection.start(&request, 12, std::time::Duration::from_secs(60)).unwrap().response().await;
        let result = response.unwrap().responses.remove(0).partition_responses.remove(0);
        let code = ErrorCode::from_wire(result.error_code);
        assert!(code == ErrorCode::None || code.is_retriable(), "{result:?}");
        (code == ErrorCode::None).then_some(result.base_offset)
    })
    .await
}

#[tokio::test]
async fn a_producer_whose_id_the_source_also_assigned_loses_nothing_on_any_leader() {
    let mut nodes = Nodes::start();
    let mut early = Vec::new();
    for index in 0..3 {
        early.push(new_producer_id(&nodes, index).await);
    }
    let copy = Copy::create(&nodes, &[]).await;
    // The source's producers have the same IDs, and have sent the sequence numbers that the new ones will.
    let ids = early.iter().copied().chain([70_000]);
    let sent = ids.flat_map(|id| (0..2).map(move |sequence| producer(id, sequence, false)));
    let source: Vec<Bytes> = (0..).zip(sent).map(|(offset, by)| stored_by(by, offset, 4, &["old"])).collect();
    assert_eq!(copy.write(0, &source).await, 8);
    let down = (leader_of(&nodes, 0).await + 1) % 3;
    nodes.kill(down);
    copy.mirrors.promote(&copy.topic.name, ID).await.unwrap();
    nodes.start_all();
    nodes.all_in_sync(TOPIC, 3).await;
    for index in 0..3 {
        assert!(new_producer_id(&nodes, index).await > 70_000, "broker {index} kept its block");
    }
    let mut next = 8;
    for id in early {
        let first = idempotent((id, 0), 0, &[b"new"]);
        assert_eq!(produce(&nodes, first.clone()).await, next);
        // The next leader has the state of a follower, and in later rounds that of a recovery.
        nodes.kill(leader_of(&nodes, 0).await);
        nodes.start_all();
        nodes.all_in_sync(TOPIC, 3).await;
        assert_eq!(produce(&nodes, idempotent((id, 0), 1, &[b"new"])).await, next + 1);
        assert_eq!(produce(&nodes, first).await, next, "a real duplicate");
        next += 2;
    }
    assert_eq!(consumed(&nodes).matches("new").count(), 6);
    stop_and_compare(&mut nodes).await;
}

fn commit_marker(id: i64, offset: i64) -> Bytes {
    let mut marker =
        BatchBuilder::end_marker(ProducerId(id), ProducerEpoch(0), now_ms(), true, 9).unwrap().to_vec();
    let header = BatchHeader {
        base_offset: Offset(offset),
        leader_epoch: LeaderEpoch(2),
        ..BatchHeader::parse(&marker).unwrap()
    };
    let bytes = header.to_bytes();
    marker[..bytes.len()].copy_from_slice(&bytes);
    marker.into()
}

#[tokio::test]
async fn an_interrupted_promotion_is_completed_and_lists_the_transactions_that_it_aborted() {
    let mut nodes = Nodes::start();
    let copy = Copy::create(&nodes, &[]).await;
    let batch = |id, offset, value| stored_by(producer(id, 0, true), offset, 2, &[value]);
    let source = [batch(1, 0, "open"), batch(2, 1, "committed"), commit_marker(2, 2), batch(3, 3, "open")];
    let open = [(1, 0), (3, 3)].map(|(id, first)| MirrorTransaction {
        partition: 0,
        producer_id: ProducerId(id),
        first_offset: Offset(first),
    });
    assert_eq!(copy.try_write(0, &source, None).await.unwrap().open_transactions, open);
    let stop = AlterMirrorTopicRequest {
        action: MirrorAction::Stop as i8,
        name: TOPIC.into(),
        topic_id: ID,
        ..Default::default()
    };
    let leader = leader_of(&nodes, 0).await;
    assert_eq!(nodes.client(leader).await.call(&stop).await.unwrap().error_code, 0);
    nodes.kill(leader);
    nodes.start_all();
    nodes.all_in_sync(TOPIC, 3).await;
    assert_eq!(copy.try_write(4, &[], None).await.unwrap_err().code(), Some(ErrorCode::PolicyViolation));
    let rejected = nodes.klamm(&["produce", TOPIC], "early\n");
    assert!(rejected.err.contains("is being promoted"), "{rejected:?}");

    let promoted = copy.mirrors.promote(&copy.topic.name, ID).await.unwrap();
    assert_eq!((promoted.topic.state, &promoted.aborted[..]), (MirrorState::Promoted, &open[..]));
    let promotion = &promoted.topic.partitions[0].promotions[0];
    assert_eq!((promotion.offset, promotion.mirrored_epoch), (Offset(4), LeaderEpoch(2)));
    nodes.output_of(&["produce", TOPIC], "new\n");
    nodes.kill(leader_of(&nodes, 0).await);
    let again = copy.mirrors.promote(&copy.topic.name, ID).await.unwrap();
    assert_eq!((&again.aborted[..], &again.topic.partitions[0].promotions[0]), (&open[..], promotion));
    assert_eq!(consumed(&nodes), "1:committed 6:new ");
    nodes.start_all();
    stop_and_compare(&mut nodes).await;
}
