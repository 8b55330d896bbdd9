//! A consumer against a scripted broker: leader changes, deleted offsets, trailing gaps and corruption.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use klamm_net::outgoing::Address;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_response::{FetchResponse, FetchableTopicResponse, PartitionData};
use klamm_protocol::messages::list_offsets_request::ListOffsetsRequest;
use klamm_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use klamm_protocol::{ApiKey, Records};
use klamm_record::{BatchBuilder, Compression};
use klamm_test_support::mock_broker::{SecondBroker, TOPIC_ID, two_brokers};
use klamm_types::{LeaderEpoch, Offset, TopicName, Uuid};
use parking_lot::Mutex;

use super::*;
use crate::fake::{Fake, MockRequest, MockResponse};
use crate::{Bootstrap, ClientOptions, Cluster, OffsetReset};

mod faults;

fn batch(offset: i64, values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(offset), LeaderEpoch(0));
    for value in values {
        builder.append(1, None, Some(value.as_bytes()), []);
    }
    builder.build().unwrap()
}

fn metadata() -> MetadataResponse {
    let partition = MetadataResponsePartition { leader_id: 1, ..Default::default() };
    let topic = MetadataResponseTopic {
        name: Some("t".into()),
        topic_id: TOPIC_ID,
        partitions: vec![partition],
        ..Default::default()
    };
    let brokers = vec![MetadataResponseBroker { node_id: 1, ..Default::default() }];
    MetadataResponse { brokers, controller_id: 1, topics: vec![topic], ..Default::default() }
}

/// The log start offset and the local log start offset.
fn list_offsets(mut requested: MockRequest, start: i64, local_start: i64) -> MockResponse {
    let request: ListOffsetsRequest = requested.read();
    let offset = if request.topics[0].partitions[0].timestamp == -4 { local_start } else { start };
    let partition = ListOffsetsPartitionResponse { offset, ..Default::default() };
    let topic =
        ListOffsetsTopicResponse { name: "t".into(), partitions: vec![partition], ..Default::default() };
    requested.respond(&ListOffsetsResponse { topics: vec![topic], ..Default::default() })
}

/// Reads `t-0` from 0 to `end`. `fetch` maps the fetch offset and the number of earlier fetches to an error code,
/// records and a high watermark.
async fn read(
    end: i64,
    fetch: impl Fn(i64, usize) -> (ErrorCode, Bytes, i64) + Send + Sync + 'static,
) -> (Vec<String>, Vec<String>) {
    let count = AtomicUsize::new(0);
    let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| -> MockResponse {
        match requested.key() {
            ApiKey::ApiVersions => requested.respond_api_versions(),
            ApiKey::Metadata => requested.respond(&metadata()),
            ApiKey::ListOffsets => list_offsets(requested, 3, 0),
            _ => {
                let request: FetchRequest = requested.read();
                let offset = request.topics[0].partitions[0].fetch_offset;
                let nth = count.fetch_add(1, Ordering::SeqCst);
                let (code, records, high_watermark) = fetch(offset, nth);
                let partition = PartitionData {
                    error_code: code.code(),
                    high_watermark,
                    records: Some(Records::Inline(records)),
                    ..Default::default()
                };
                let topic = FetchableTopicResponse {
                    topic_id: TOPIC_ID,
                    partitions: vec![partition],
                    ..Default::default()
                };
                requested.respond(&FetchResponse { responses: vec![topic], ..Default::default() })
            }
        }
    });
    read_from(bootstrap, end).await
}

async fn read_from(bootstrap: Bootstrap, end: i64) -> (Vec<String>, Vec<String>) {
    read_with(bootstrap, &ConsumerOptions::default(), end).await
}

async fn read_with(bootstrap: Bootstrap, options: &ConsumerOptions, end: i64) -> (Vec<String>, Vec<String>) {
    read_assigned(bootstrap, options, &[(0, 0, Some(end))], usize::MAX).await
}

/// Reads partitions of `t` (number, start, end) until they end or enough records have arrived.
async fn read_assigned(
    bootstrap: Bootstrap,
    options: &ConsumerOptions,
    assigned: &[(i32, i64, Option<i64>)],
    count: usize,
) -> (Vec<String>, Vec<String>) {
    let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
    read_in(&cluster, options, assigned, count).await
}

async fn read_in(
    cluster: &Cluster,
    options: &ConsumerOptions,
    assigned: &[(i32, i64, Option<i64>)],
    count: usize,
) -> (Vec<String>, Vec<String>) {
    let assignments = assigned.iter().map(|&(number, start, end)| Assignment {
        partition: TopicPartition::new(TopicName::new("t").unwrap(), number),
        topic_id: Uuid::ZERO,
        start,
        start_epoch: None,
        end,
    });
    let mut consumer = Consumer::start(cluster, options, assignments.collect());
    let mut values = Vec::new();
    let mut events = Vec::new();
    while values.len() < count
        && let Some(pulled) = consumer.next().await
    {
        match pulled {
            ConsumerEvent::Data(fetched) => {
                let read = fetched.read(&mut ReadState::default(), |_, record| {
                    values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
                    Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()))
                });
                let _ = read.unwrap();
            }
            ConsumerEvent::Blocked(_, offset) => events.push(format!("blocked at {offset}")),
            ConsumerEvent::Ended(_) => events.push("ended".to_owned()),
            ConsumerEvent::PositionReset { from, to, .. } => events.push(format!("{from}->{to}")),
            ConsumerEvent::TopicRecreated { topic_id, .. } => {
                events.push(format!("made again: {}", topic_id.0[0]));
            }
            ConsumerEvent::Delayed(_, error) | ConsumerEvent::Failed(_, ConsumeError::Client(error)) => {
                events.push(error.to_string());
            }
            ConsumerEvent::Failed(_, error) => events.push(error.to_string()),
            ConsumerEvent::Warning(_, text) => events.push(text),
            ConsumerEvent::Damage(_, loss) | ConsumerEvent::Failure(_, loss) => events.push(loss.message),
        }
    }
    (values, events)
}

#[tokio::test]
async fn an_end_within_a_batch_is_exact() {
    let (values, events) =
        read(2, |_, _| (ErrorCode::None, [batch(0, &["a"]), batch(1, &["b", "c"])].concat().into(), 9)).await;
    assert_eq!((values, events), (vec!["a".into(), "b".into()], vec!["ended".to_owned()]));
}

#[tokio::test]
async fn a_leader_that_is_none_is_looked_up_again() {
    let (values, events) = read(1, |_, nth| match nth {
        0 => (ErrorCode::NotLeaderOrFollower, Bytes::new(), -1),
        _ => (ErrorCode::None, batch(0, &["a"]), 1),
    })
    .await;
    assert_eq!((values, events), (vec!["a".into()], vec!["ended".to_owned()]));
}

#[tokio::test]
async fn kip_392_the_replica_that_the_leader_names_is_read_from_until_it_lacks_the_offset() {
    let leader = std::sync::OnceLock::new();
    let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| -> MockResponse {
        match requested.key() {
            ApiKey::ApiVersions => requested.respond_api_versions(),
            ApiKey::Metadata => {
                let mut metadata = metadata();
                metadata.brokers.push(MetadataResponseBroker { node_id: 2, ..Default::default() });
                requested.respond(&metadata)
            }
            _ => {
                let request: FetchRequest = requested.read();
                assert_eq!(request.rack_id, "b");
                let is_leader = *leader.get_or_init(|| requested.connection) == requested.connection;
                let mut partition = PartitionData { high_watermark: 2, ..Default::default() };
                match (is_leader, request.topics[0].partitions[0].fetch_offset) {
                    (true, 0) => partition.preferred_read_replica = 2,
                    (false, 0) => partition.records = Some(Records::Inline(batch(0, &["a"]))),
                    (true, _) => partition.records = Some(Records::Inline(batch(1, &["b"]))),
                    (false, _) => partition.error_code = ErrorCode::OffsetOutOfRange.code(),
                }
                let partitions = vec![partition];
                let topic = FetchableTopicResponse { topic_id: TOPIC_ID, partitions, ..Default::default() };
                requested.respond(&FetchResponse { responses: vec![topic], ..Default::default() })
            }
        }
    });
    let options = ConsumerOptions { rack: "b".to_owned(), ..Default::default() };
    let (values, events) = read_with(bootstrap, &options, 2).await;
    assert_eq!((values, events), (vec!["a".into(), "b".into()], vec!["ended".to_owned()]));
}

#[tokio::test]
async fn deleted_offsets_are_reported_and_reading_continues_after_them() {
    let (values, events) = read(4, |offset, _| match offset {
        3 => (ErrorCode::None, batch(3, &["d"]), 4),
        _ => (ErrorCode::OffsetOutOfRange, Bytes::new(), -1),
    })
    .await;
    assert_eq!((values, events), (vec!["d".into()], vec!["0->3".to_owned(), "ended".to_owned()]));
}

#[tokio::test]
async fn a_damaged_batch_is_never_handed_out() {
    let (values, events) = read(1, |_, _| {
        let mut bytes = batch(0, &["a"]).to_vec();
        let at = bytes.len() - 2;
        bytes[at] ^= 1;
        (ErrorCode::None, bytes.into(), 1)
    })
    .await;
    assert!(values.is_empty() && events.len() == 1 && events[0].contains("CRC"), "{events:?}");
}

#[tokio::test]
async fn a_batch_that_is_always_truncated_is_damage_and_not_fetched_forever() {
    let (values, events) = read(1, |_, _| (ErrorCode::None, batch(0, &["a"]).slice(..64), 1)).await;
    assert!(
        values.is_empty() && events.len() == 1 && events[0].contains("offset 0 is corrupt"),
        "{events:?}"
    );
}

#[tokio::test]
async fn kip_320_records_that_were_taken_back_are_noticed_and_reading_goes_on_where_logs_agree() {
    let requested = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&requested);
    let bootstrap = Fake::bootstrap(move |mut received: MockRequest| -> MockResponse {
        let mut requested = log.lock();
        match received.key() {
            ApiKey::ApiVersions => received.respond_api_versions(),
            ApiKey::Metadata => {
                let mut metadata = metadata();
                // The metadata names the new leader once the old epoch has been fenced.
                metadata.topics[0].partitions[0].leader_epoch = i32::from(requested.len() >= 2);
                received.respond(&metadata)
            }
            _ => {
                let request: FetchRequest = received.read();
                let of = &request.topics[0].partitions[0];
                requested.push((of.fetch_offset, of.current_leader_epoch, of.last_fetched_epoch));
                let mut partition = PartitionData { high_watermark: 4, ..Default::default() };
                match requested.len() {
                    1 => partition.records = Some(Records::Inline(batch(0, &["a", "b", "c"]))),
                    2 => partition.error_code = ErrorCode::FencedLeaderEpoch.code(),
                    3 => {
                        partition.diverging_epoch.epoch = 0;
                        partition.diverging_epoch.end_offset = 2;
                    }
                    _ => {
                        let mut records = batch(2, &["x", "y"]).to_vec();
                        klamm_record::assign_offsets(&mut records, Offset(2), LeaderEpoch(1));
                        partition.records = Some(Records::Inline(records.into()));
                    }
                }
                let topic = FetchableTopicResponse {
                    topic_id: TOPIC_ID,
                    partitions: vec![partition],
                    ..Default::default()
                };
                received.respond(&FetchResponse { responses: vec![topic], ..Default::default() })
            }
        }
    });
    let (values, events) = read_from(bootstrap, 4).await;
    assert_eq!(values, ["a", "b", "c", "x", "y"]);
    assert_eq!(events, ["3->2", "ended"]);
    assert_eq!(*requested.lock(), [(0, 0, -1), (3, 0, 0), (3, 1, 0), (2, 1, 0)]);
}

fn one_partition(topic_id: Uuid, partition: PartitionData) -> FetchResponse {
    let name = if topic_id.is_zero() { "t".into() } else { Default::default() };
    let topic =
        FetchableTopicResponse { topic: name, topic_id, partitions: vec![partition], ..Default::default() };
    FetchResponse { responses: vec![topic], ..Default::default() }
}

#[tokio::test]
async fn a_late_remote_read_is_no_gap() {
    let waits = Arc::new(Mutex::new(Vec::new()));
    let waited = Arc::clone(&waits);
    let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| -> MockResponse {
        match requested.key() {
            ApiKey::ApiVersions => requested.respond_api_versions(),
            ApiKey::Metadata => requested.respond(&metadata()),
            ApiKey::ListOffsets => list_offsets(requested, 0, 2),
            _ => {
                let request: FetchRequest = requested.read();
                let mut waited = waited.lock();
                waited.push(request.max_wait_ms > 0);
                let mut partition = PartitionData { high_watermark: 2, ..Default::default() };
                if waited.len() > 4 {
                    partition.records = Some(Records::Inline(batch(0, &["a", "b"])));
                }
                requested.respond(&one_partition(TOPIC_ID, partition))
            }
        }
    });
    let (values, events) = read_from(bootstrap, 2).await;
    assert_eq!((values, events), (vec!["a".into(), "b".into()], vec!["ended".to_owned()]));
    assert_eq!(*waits.lock(), [false, true, true, true, true], "who was silent gets time");
}

/// The first requested partition fills the whole response.
#[tokio::test]
async fn partitions_take_turns() {
    let served = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&served);
    let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| -> MockResponse {
        match requested.key() {
            ApiKey::ApiVersions => requested.respond_api_versions(),
            ApiKey::Metadata => {
                let mut metadata = metadata();
                let partition = |partition_index| MetadataResponsePartition {
                    partition_index,
                    leader_id: 1,
                    ..Default::default()
                };
                metadata.topics[0].partitions = (0..3).map(partition).collect();
                requested.respond(&metadata)
            }
            _ => {
                let request: FetchRequest = requested.read();
                let mut all = request.topics.iter().flat_map(|topic| &topic.partitions);
                let first = all.next().unwrap();
                log.lock().push(first.partition);
                let records = Some(Records::Inline(batch(first.fetch_offset, &["a"])));
                let mut partitions = vec![PartitionData {
                    partition_index: first.partition,
                    high_watermark: 3,
                    records,
                    ..Default::default()
                }];
                partitions.extend(all.map(|other| PartitionData {
                    partition_index: other.partition,
                    high_watermark: 3,
                    ..Default::default()
                }));
                let topic = FetchableTopicResponse { topic_id: TOPIC_ID, partitions, ..Default::default() };
                requested.respond(&FetchResponse { responses: vec![topic], ..Default::default() })
            }
        }
    });
    let all = [(0, 0, Some(3)), (1, 0, Some(3)), (2, 0, Some(3))];
    let (values, _) = read_assigned(bootstrap, &ConsumerOptions::default(), &all, usize::MAX).await;
    assert_eq!((values.len(), &**served.lock()), (9, &[0, 1, 2, 0, 1, 2, 0, 1, 2][..]));
}

/// A broker whose topic is deleted after it is read, is missing for `missing` requests, and is recreated with other
/// records.
fn remade(ids: [Uuid; 2], missing: usize) -> Bootstrap {
    let fetches = AtomicUsize::new(0);
    let looks = AtomicUsize::new(0);
    Fake::bootstrap(move |mut requested: MockRequest| -> MockResponse {
        let has_read = fetches.load(Ordering::SeqCst) > 0;
        match requested.key() {
            ApiKey::ApiVersions => requested.respond_api_versions(),
            ApiKey::Metadata => {
                let request: MetadataRequest = requested.read();
                let mut metadata = metadata();
                let is_requested = request.topics.is_some_and(|topics| !topics.is_empty());
                let is_missing = is_requested && has_read && looks.fetch_add(1, Ordering::SeqCst) < missing;
                metadata.topics[0].topic_id = ids[usize::from(has_read)];
                if is_missing {
                    metadata.topics[0].error_code = ErrorCode::UnknownTopicOrPartition.code();
                    metadata.topics[0].partitions.clear();
                }
                requested.respond(&metadata)
            }
            _ => {
                let request: FetchRequest = requested.read();
                let id = request.topics[0].topic_id;
                let of = &request.topics[0].partitions[0];
                let mut partition = PartitionData { high_watermark: 3, ..Default::default() };
                let nth = fetches.fetch_add(1, Ordering::SeqCst);
                match of.fetch_offset {
                    0 if nth == 0 => partition.records = Some(Records::Inline(batch(0, &["a", "b", "c"]))),
                    0 if id == ids[1] => partition.records = Some(Records::Inline(batch(0, &["x"]))),
                    _ => partition.error_code = ErrorCode::UnknownTopicOrPartition.code(),
                }
                requested.respond(&one_partition(id, partition))
            }
        }
    })
}

#[tokio::test]
async fn a_topic_that_was_made_again_is_read_from_its_beginning() {
    let options = ConsumerOptions { offset_reset: OffsetReset::Latest, ..Default::default() };
    for (ids, events) in [([TOPIC_ID, Uuid([8; 16])], "made again: 8"), ([Uuid::ZERO; 2], "made again: 0")] {
        for missing in [1, 3] {
            let read = read_assigned(remade(ids, missing), &options, &[(0, 0, None)], 4).await;
            assert_eq!(read, (["a", "b", "c", "x"].map(Into::into).to_vec(), vec![events.to_owned()]));
        }
    }
}

#[tokio::test]
async fn a_bounded_read_does_not_continue_in_a_recreated_topic() {
    let remade = remade([TOPIC_ID, Uuid([8; 16])], 0);
    let (values, events) = read_assigned(remade, &ConsumerOptions::default(), &[(0, 0, Some(9))], 9).await;
    assert_eq!((values.len(), events), (3, vec![ConsumeError::TopicRecreated.to_string()]));
}

#[tokio::test]
async fn a_start_beyond_the_end_is_out_of_range_where_the_log_does_not_reach_there() {
    for (code, expected, events) in [
        (ErrorCode::OffsetOutOfRange, 1, vec!["10->3", "ended"]),
        // The high watermark lags.
        (ErrorCode::None, 0, vec!["ended"]),
    ] {
        let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| -> MockResponse {
            match requested.key() {
                ApiKey::ApiVersions => requested.respond_api_versions(),
                ApiKey::Metadata => requested.respond(&metadata()),
                ApiKey::ListOffsets => list_offsets(requested, 3, 3),
                _ => {
                    let request: FetchRequest = requested.read();
                    let mut partition = PartitionData { high_watermark: 4, ..Default::default() };
                    match request.topics[0].partitions[0].fetch_offset {
                        10 => partition.error_code = code.code(),
                        at => partition.records = Some(Records::Inline(batch(at, &["d"]))),
                    }
                    requested.respond(&one_partition(TOPIC_ID, partition))
                }
            }
        });
        let options = ConsumerOptions::default();
        let (values, reported) = read_assigned(bootstrap, &options, &[(0, 10, Some(4))], 9).await;
        assert_eq!((values.len(), reported), (expected, events.into_iter().map(str::to_owned).collect()));
    }
}

#[tokio::test]
async fn a_former_leader_resets_no_position() {
    for (second, first, events) in
        [(SecondBroker::TakesOver, "10", vec!["ended"]), (SecondBroker::Agrees, "3", vec!["10->3"])]
    {
        let directory = tempfile::tempdir().unwrap();
        let socket = two_brokers(directory.path(), second, |broker, mut requested| {
            if requested.key() == ApiKey::ListOffsets {
                return list_offsets(requested, 3, 3);
            }
            let request: FetchRequest = requested.read();
            let mut partition = PartitionData { high_watermark: 11, ..Default::default() };
            match request.topics[0].partitions[0].fetch_offset {
                10 if broker == 1 => partition.error_code = ErrorCode::OffsetOutOfRange.code(),
                at => partition.records = Some(Records::Inline(batch(at, &[&at.to_string()]))),
            }
            requested.respond(&one_partition(TOPIC_ID, partition))
        });
        let bootstrap = Bootstrap::Addresses(vec![Address::Unix(socket)]);
        let (values, reported) =
            read_assigned(bootstrap, &ConsumerOptions::default(), &[(0, 10, Some(11))], 2).await;
        assert_eq!(values[0], first);
        assert_eq!(reported, events);
    }
}
