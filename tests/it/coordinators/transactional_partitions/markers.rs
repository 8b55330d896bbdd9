//! WriteTxnMarkers and DescribeProducers.

use klamm_protocol::Str;
use klamm_protocol::messages::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use klamm_protocol::messages::describe_producers_response::ProducerState;
use klamm_protocol::messages::write_txn_markers_request::WriteTxnMarkersRequest;
use tokio::net::UnixStream;

use super::{End, code, committed, end, produce, script_for, start, transactional};
use crate::cluster::kafka_metadata::remove_guards;
use crate::storage::adoption::{LOG, copy_of, start as adopt};
use crate::support::eventually;
use crate::support::in_process::{Client, batch, name_of};

async fn producers(client: &mut Client, (name, index): (&str, i32)) -> Vec<ProducerState> {
    let topic =
        TopicRequest { name: Str::from(name), partition_indexes: vec![index], ..TopicRequest::default() };
    let request = DescribeProducersRequest { topics: vec![topic], ..DescribeProducersRequest::default() };
    let mut response = client.call_latest(&request).await;
    let partition = response.topics.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, 0, "{:?}", partition.error_message);
    partition.active_producers
}

#[tokio::test]
async fn a_marker_decides_a_transaction_for_readers_of_committed_records() {
    let (_broker, mut client, _script) = start(&[]).await;
    for (producer, commits) in [((7, 0), true), ((8, 0), false)] {
        for sequence in 0..2 {
            produce(&mut client, 11, 0, transactional(producer, sequence, "x")).await;
        }
        assert_eq!(end(&mut client, End::of(producer, commits), ("t", 0)).await, "NONE");
    }
    client.produce("t", 0, batch([&b"plain"[..]])).await;
    assert_eq!(committed(&mut client, ("t", 0)).await, (7, 7, vec![(8, 3)]));
}

#[tokio::test]
async fn each_partition_of_a_marker_gets_its_own_result_and_each_producer_one() {
    let (_broker, mut client, _script) = start(&[]).await;
    let both = End::of((7, 0), true).at(&[("t", 0), ("t", 9), ("nope", 0)]);
    let again = End::of((7, 0), true).at(&[("t", 1)]);
    let other = End::of((8, 0), false).at(&[("t", 1)]);
    for version in [1, 2] {
        let markers = vec![both.clone(), other.clone(), again.clone()];
        let request = WriteTxnMarkersRequest { markers, ..WriteTxnMarkersRequest::default() };
        let response = client.call(version, &request).await;
        let mut reported = Vec::new();
        for marker in &response.markers {
            for topic in &marker.topics {
                for partition in &topic.partitions {
                    let what = (marker.producer_id, topic.name.to_string(), partition.partition_index);
                    reported.push((what, name_of(partition.error_code)));
                }
            }
        }
        reported.sort();
        let expected = [
            ((7, "nope".to_owned(), 0), "UNKNOWN_TOPIC_OR_PARTITION"),
            ((7, "t".to_owned(), 0), "NONE"),
            ((7, "t".to_owned(), 1), "NONE"),
            ((7, "t".to_owned(), 9), "UNKNOWN_TOPIC_OR_PARTITION"),
            ((8, "t".to_owned(), 1), "NONE"),
        ];
        assert_eq!(reported, expected);
        assert_eq!(response.markers.len(), 2);
    }
    let nothing = client.call(2, &WriteTxnMarkersRequest::default()).await;
    assert_eq!(nothing.markers, []);
}

#[tokio::test]
async fn markers_are_fenced_by_the_epochs_of_producers_and_coordinators() {
    let (_broker, mut client, _script) = start(&[]).await;
    produce(&mut client, 11, 0, transactional((7, 3), 0, "x")).await;
    let by = |epoch, coordinator_epoch, transaction_version| End {
        producer: (7, epoch),
        commits: true,
        coordinator_epoch,
        transaction_version,
    };
    for (marker, expected) in [
        (by(2, 5, 0), "INVALID_PRODUCER_EPOCH"),
        // An epoch for each transaction: one that is not larger ends another.
        (by(3, 5, 2), "INVALID_PRODUCER_EPOCH"),
        (by(4, 5, 2), "NONE"),
        // Told again by a coordinator that was elected since (KAFKA-19999).
        (by(4, 6, 2), "NONE"),
        (by(4, 5, 2), "TRANSACTION_COORDINATOR_FENCED"),
        (by(4, 6, 0), "NONE"),
    ] {
        assert_eq!(end(&mut client, marker, ("t", 0)).await, expected);
    }
    let fenced = produce(&mut client, 11, 0, transactional((7, 3), 1, "x")).await;
    assert_eq!(code(&fenced), "INVALID_PRODUCER_EPOCH");
}

#[tokio::test]
async fn an_open_transaction_is_described_and_survives_a_restart() {
    let (mut broker, mut client, _script) = start(&[]).await;
    client.produce("t", 0, batch([&b"plain"[..]])).await;
    produce(&mut client, 12, 0, transactional((7, 3), 0, "x")).await;
    let open = producers(&mut client, ("t", 0)).await;
    let [state] = &open[..] else { panic!("{open:?}") };
    assert_eq!((state.producer_id, state.producer_epoch, state.last_sequence), (7, 3, 0));
    assert_eq!((state.coordinator_epoch, state.current_txn_start_offset), (-1, 1));

    broker.restart().await;
    let script = script_for(&broker);
    let mut client = broker.connect();
    assert_eq!(producers(&mut client, ("t", 0)).await, open);
    assert_eq!(committed(&mut client, ("t", 0)).await.0, 1);
    let next = produce(&mut client, 12, 0, transactional((7, 3), 1, "x")).await;
    assert_eq!((code(&next), next.base_offset, script.requests().len()), ("NONE", 2, 0), "it is known here");
    let marker = End { coordinator_epoch: 9, transaction_version: 2, ..End::of((7, 4), false) };
    assert_eq!(end(&mut client, marker, ("t", 0)).await, "NONE");
    let state = &producers(&mut client, ("t", 0)).await[0];
    assert_eq!((state.producer_epoch, state.last_sequence), (4, -1));
    assert_eq!((state.coordinator_epoch, state.current_txn_start_offset), (9, -1));
    assert_eq!(committed(&mut client, ("t", 0)).await, (4, 4, vec![(7, 1)]));
}

/// Kafka stopped in the middle of it years ago: its coordinator aborts it as soon as it is loaded.
#[tokio::test]
async fn a_transaction_that_kafka_left_open_is_aborted_where_its_time_is_over() {
    for directory in ["clean", "killed"] {
        let copy = copy_of(directory);
        remove_guards(&copy.path().join(LOG));
        let node = adopt(&[copy.path()]).await.unwrap();
        let (ours, theirs) = UnixStream::pair().unwrap();
        node.attach(theirs);
        let mut client = Client::over(ours);
        let open = ("open-transaction", 0);
        let aborted = eventually(directory, async || {
            let (stable, high_watermark, aborted) = committed(&mut client, open).await;
            assert!(stable == high_watermark || stable == 0, "{directory}: it begins at 0, not {stable}");
            (stable == high_watermark).then_some(aborted)
        })
        .await;
        let [(producer_id, 0)] = &aborted[..] else { panic!("{directory}: {aborted:?}") };
        let left = producers(&mut client, open).await;
        let state = left.iter().find(|state| state.producer_id == *producer_id).unwrap();
        assert_eq!(state.current_txn_start_offset, -1, "{directory}");
        assert!(state.coordinator_epoch >= 0, "{directory}: its marker says who ended it");
        node.shutdown().await.unwrap();
    }
}
