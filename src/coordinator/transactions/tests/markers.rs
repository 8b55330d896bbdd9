//! What follows a decision (rules 7 to 9 and 12 of the facts).

use klamm_protocol::ErrorCode;

use super::world::{BY_BROKER, BY_CLIENT, FIRST, SECOND, World};
use crate::transactions::{Marked, MarkerResult, Status, append_error};

#[test]
fn a_transaction_is_over_when_every_partition_has_its_marker() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(BY_BROKER, producer, &[("a", 0), ("a", 1), ("b", 0)]);
    world.end(SECOND, producer, true).unwrap();
    let marker = world.markers.pop().unwrap();
    assert!(marker.commits);
    assert_eq!((marker.coordinator_epoch, marker.transaction_version), (7, 2));
    assert_eq!(marker.producer_epoch.0, producer.1 + 1);
    for (partition, status) in
        marker.partitions.iter().zip([Status::PrepareCommit, Status::PrepareCommit, Status::CompleteCommit])
    {
        let results = vec![(partition.clone(), MarkerResult::Written)];
        let marked = Marked { id: marker.id, transactional_id: marker.transactional_id.clone(), results };
        for _ in 0..2 {
            world.call(|shard, around| shard.marked(around, std::slice::from_ref(&marked)));
        }
        assert_eq!(world.known().status, status);
    }
}

#[test]
fn markers_are_tried_again_until_the_partition_takes_them_or_is_gone() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(BY_BROKER, producer, &[("a", 0), ("b", 0), ("b", 1)]);
    world.end(SECOND, producer, false).unwrap();
    let first = world.markers[0].clone();
    for _ in 0..3 {
        world.mark(MarkerResult::Retry);
        assert!(world.markers.is_empty(), "after a pause");
        world.pass(100);
        assert_eq!(world.markers, std::slice::from_ref(&first));
    }
    world.delete_topic("b");
    assert_eq!(world.known().status, Status::PrepareAbort);
    world.mark(MarkerResult::Over);
    assert_eq!(world.known().status, Status::CompleteAbort);
    assert_eq!(world.shard.next_deadline_ms(), None);
}

#[test]
fn what_the_leader_of_a_partition_says_decides_about_its_marker() {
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
        assert_eq!(MarkerResult::of(code), MarkerResult::Over, "{code:?}");
    }
}

#[test]
fn kafka_9777_a_late_result_does_not_count_for_the_next_transaction() {
    let mut world = World::new(1);
    let producer = world.init(None).unwrap();
    let mut late = None;
    for _ in 0..2 {
        world.add(BY_CLIENT, producer, &[("a", 0)]);
        world.end(FIRST, producer, true).unwrap();
        let marker = world.markers[0].clone();
        let results = vec![(("a".into(), 0), MarkerResult::Written)];
        let marked = Marked { id: marker.id, transactional_id: marker.transactional_id, results };
        if let Some(late) = late.replace(marked) {
            world.call(|shard, around| shard.marked(around, &[late]));
            assert_eq!(world.known().status, Status::PrepareCommit);
        }
        world.mark(MarkerResult::Written);
        assert_eq!(world.known().status, Status::CompleteCommit);
    }
}

#[test]
fn redpanda_6018_an_open_transaction_survives_an_election() {
    for version in [1, 2] {
        let mut world = World::new(version);
        let producer = world.init(None).unwrap();
        world.add(BY_CLIENT, producer, &[("a", 0)]);
        world.elect();
        assert!(world.markers.is_empty(), "nothing is decided");
        assert_eq!(world.add(BY_CLIENT, producer, &[("b", 0)]), [ErrorCode::None]);
        world.end(FIRST, producer, true).unwrap();
        assert_eq!(world.markers[0].partitions.len(), 2);
    }
}

#[test]
fn the_next_coordinator_completes_what_was_prepared() {
    for commits in [true, false] {
        let mut world = World::new(2);
        let producer = world.init(None).unwrap();
        world.add(BY_BROKER, producer, &[("a", 0), ("b", 0)]);
        let next = world.end(SECOND, producer, commits).unwrap();
        let before = world.markers[0].clone();
        world.elect();
        let after = world.markers[0].clone();
        assert_eq!((after.commits, after.coordinator_epoch), (commits, before.coordinator_epoch + 1));
        assert_eq!((after.producer_epoch, &after.partitions), (before.producer_epoch, &before.partitions));
        assert_ne!(after.id, before.id);
        world.mark(MarkerResult::Written);
        assert_eq!(world.end(SECOND, producer, commits), Ok(next), "asked again");
        world.transact(next, true);
    }
}

#[test]
fn a_transaction_whose_topics_are_gone_is_over_at_once() {
    let mut world = World::new(2);
    let producer = world.init(None).unwrap();
    world.add(BY_BROKER, producer, &[("a", 0)]);
    world.delete_topic("a");
    assert_eq!(world.known().status, Status::Ongoing);
    world.end(SECOND, producer, true).unwrap();
    assert_eq!((world.known().status, world.markers.len()), (Status::CompleteCommit, 0));
}

#[test]
fn a_failed_append_is_told_in_the_words_of_coordinators() {
    use ErrorCode::{CoordinatorNotAvailable, NotCoordinator, UnknownServerError};
    for (code, told) in [
        (ErrorCode::UnknownTopicOrPartition, CoordinatorNotAvailable),
        (ErrorCode::NotEnoughReplicas, CoordinatorNotAvailable),
        (ErrorCode::NotEnoughReplicasAfterAppend, CoordinatorNotAvailable),
        (ErrorCode::RequestTimedOut, CoordinatorNotAvailable),
        (ErrorCode::NotLeaderOrFollower, NotCoordinator),
        (ErrorCode::KafkaStorageError, NotCoordinator),
        (ErrorCode::MessageTooLarge, UnknownServerError),
        (ErrorCode::RecordListTooLarge, UnknownServerError),
        (ErrorCode::CorruptMessage, ErrorCode::CorruptMessage),
    ] {
        assert_eq!(append_error(code), told, "{code:?}");
    }
}
