//! Commit and abort markers, their retries, and the completion of transactions.

use klamm_protocol::ErrorCode;

use super::fixture::{BY_BROKER, BY_CLIENT, END_TXN_V1, END_TXN_V2, Fixture};
use crate::transactions::{MarkerResponse, MarkerResult, Status};

#[test]
fn a_transaction_completes_when_every_partition_has_its_marker() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_BROKER, producer, &[("a", 0), ("a", 1), ("b", 0)]);
    fixture.end(END_TXN_V2, producer, true).unwrap();
    let marker = fixture.markers.pop().unwrap();
    assert!(marker.commits);
    assert_eq!((marker.coordinator_epoch, marker.transaction_version), (7, 2));
    assert_eq!(marker.producer_epoch.0, producer.1 + 1);
    for (partition, status) in
        marker.partitions.iter().zip([Status::PrepareCommit, Status::PrepareCommit, Status::CompleteCommit])
    {
        let results = vec![(partition.clone(), MarkerResult::Written)];
        let marked =
            MarkerResponse { id: marker.id, transactional_id: marker.transactional_id.clone(), results };
        for _ in 0..2 {
            fixture.call(|shard, context| shard.on_marker_responses(context, std::slice::from_ref(&marked)));
        }
        assert_eq!(fixture.known().status, status);
    }
}

#[test]
fn markers_are_retried_until_written_or_the_partition_is_deleted() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_BROKER, producer, &[("a", 0), ("b", 0), ("b", 1)]);
    fixture.end(END_TXN_V2, producer, false).unwrap();
    let first = fixture.markers[0].clone();
    for _ in 0..3 {
        fixture.mark(MarkerResult::Retry);
        assert!(fixture.markers.is_empty(), "after a pause");
        fixture.pass(100);
        assert_eq!(fixture.markers, std::slice::from_ref(&first));
    }
    fixture.delete_topic("b");
    assert_eq!(fixture.known().status, Status::PrepareAbort);
    fixture.mark(MarkerResult::Obsolete);
    assert_eq!(fixture.known().status, Status::CompleteAbort);
    assert_eq!(fixture.shard.next_deadline_ms(), None);
}

#[test]
fn the_leaders_error_code_determines_the_marker_result() {
    use ErrorCode::{
        InvalidProducerEpoch, KafkaStorageError, NotEnoughReplicas, NotEnoughReplicasAfterAppend,
        NotLeaderOrFollower, RequestTimedOut, TransactionCoordinatorFenced, UnknownTopicOrPartition,
    };
    assert_eq!(MarkerResult::of(ErrorCode::None), MarkerResult::Written);
    for code in [
        UnknownTopicOrPartition,
        NotLeaderOrFollower,
        NotEnoughReplicas,
        NotEnoughReplicasAfterAppend,
        RequestTimedOut,
        KafkaStorageError,
    ] {
        assert_eq!(MarkerResult::of(code), MarkerResult::Retry, "{code:?}");
    }
    for code in [InvalidProducerEpoch, TransactionCoordinatorFenced] {
        assert_eq!(MarkerResult::of(code), MarkerResult::Obsolete, "{code:?}");
    }
}

#[test]
fn kafka_9777_a_late_result_does_not_count_for_the_next_transaction() {
    let mut fixture = Fixture::new(1);
    let producer = fixture.init(None).unwrap();
    let mut late = None;
    for _ in 0..2 {
        fixture.add(BY_CLIENT, producer, &[("a", 0)]);
        fixture.end(END_TXN_V1, producer, true).unwrap();
        let marker = fixture.markers[0].clone();
        let results = vec![(("a".into(), 0), MarkerResult::Written)];
        let marked = MarkerResponse { id: marker.id, transactional_id: marker.transactional_id, results };
        if let Some(late) = late.replace(marked) {
            fixture.call(|shard, context| shard.on_marker_responses(context, &[late]));
            assert_eq!(fixture.known().status, Status::PrepareCommit);
        }
        fixture.mark(MarkerResult::Written);
        assert_eq!(fixture.known().status, Status::CompleteCommit);
    }
}

#[test]
fn redpanda_6018_an_open_transaction_survives_an_election() {
    for version in [1, 2] {
        let mut fixture = Fixture::new(version);
        let producer = fixture.init(None).unwrap();
        fixture.add(BY_CLIENT, producer, &[("a", 0)]);
        fixture.elect();
        assert!(fixture.markers.is_empty(), "nothing is decided");
        assert_eq!(fixture.add(BY_CLIENT, producer, &[("b", 0)]), [ErrorCode::None]);
        fixture.end(END_TXN_V1, producer, true).unwrap();
        assert_eq!(fixture.markers[0].partitions.len(), 2);
    }
}

#[test]
fn the_next_coordinator_completes_prepared_transactions() {
    for commits in [true, false] {
        let mut fixture = Fixture::new(2);
        let producer = fixture.init(None).unwrap();
        fixture.add(BY_BROKER, producer, &[("a", 0), ("b", 0)]);
        let next = fixture.end(END_TXN_V2, producer, commits).unwrap();
        let before = fixture.markers[0].clone();
        fixture.elect();
        let after = fixture.markers[0].clone();
        assert_eq!((after.commits, after.coordinator_epoch), (commits, before.coordinator_epoch + 1));
        assert_eq!((after.producer_epoch, &after.partitions), (before.producer_epoch, &before.partitions));
        assert_ne!(after.id, before.id);
        fixture.mark(MarkerResult::Written);
        assert_eq!(fixture.end(END_TXN_V2, producer, commits), Ok(next), "asked again");
        fixture.transact(next, true);
    }
}

#[test]
fn a_transaction_whose_topics_are_deleted_completes_immediately() {
    let mut fixture = Fixture::new(2);
    let producer = fixture.init(None).unwrap();
    fixture.add(BY_BROKER, producer, &[("a", 0)]);
    fixture.delete_topic("a");
    assert_eq!(fixture.known().status, Status::Ongoing);
    fixture.end(END_TXN_V2, producer, true).unwrap();
    assert_eq!((fixture.known().status, fixture.markers.len()), (Status::CompleteCommit, 0));
}
