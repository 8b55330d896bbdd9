//! Lag lookups against a mock broker that serves an in-memory log by Kafka's rules.

use bytes::Bytes;
use klamm_protocol::messages::fetch_request::FetchPartition;
use klamm_protocol::messages::fetch_response::{AbortedTransaction, FetchableTopicResponse};
use klamm_protocol::messages::list_offsets_request::ListOffsetsRequest;
use klamm_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use klamm_protocol::{ApiKey, Records};
use klamm_record::{BatchBuilder, Compression, ProducerState};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicName};

use super::*;
use crate::ClientOptions;
use crate::fake::{CleanupPolicy, Fake, MockRequest, MockResponse};

#[derive(Clone, Default)]
struct Log {
    /// The offset after each batch, and the batch.
    batches: Vec<(i64, Bytes)>,
    /// Producer, first offset.
    aborted: Vec<(i64, i64)>,
    /// The last stable offset, if a transaction is open.
    stable: Option<i64>,
    /// The number of trailing offsets that compaction has removed.
    hole: i64,
    /// Offsets below this are in remote storage and are never delivered.
    local_start: i64,
    error: i16,
}

impl Log {
    /// Adds a batch with records of these timestamps, in a transaction if `producer` is given.
    fn batch(mut self, producer: Option<i64>, timestamps: &[i64], value_bytes: usize) -> Self {
        let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(self.end()), LeaderEpoch(0));
        if let Some(id) = producer {
            let id = ProducerId(id);
            let epoch = ProducerEpoch(0);
            builder = builder.by(ProducerState { id, epoch, base_sequence: 0, is_transactional: true });
        }
        for &timestamp in timestamps {
            builder.append(timestamp, None, Some(&vec![b'x'; value_bytes]), []);
        }
        let end = self.end() + i64::try_from(timestamps.len()).unwrap();
        self.batches.push((end, builder.build().unwrap()));
        self
    }

    fn marker(mut self, producer: i64, commits: bool) -> Self {
        let marker = BatchBuilder::end_marker(ProducerId(producer), ProducerEpoch(0), 1, commits, 0);
        let mut marker = marker.unwrap().to_vec();
        let at = self.end();
        klamm_record::assign_offsets(&mut marker, Offset(at), LeaderEpoch(0));
        self.batches.push((at + 1, marker.into()));
        self
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |(end, _)| *end) + self.hole
    }

    /// Reads as Kafka does: complete batches up to the limit, and the first batch of a response regardless of its size.
    fn read(&self, request: &FetchPartition, is_committed: bool, is_first: bool) -> PartitionData {
        let stable = self.stable.unwrap_or(self.end());
        let shown = if is_committed { stable } else { self.end() };
        let mut records = Vec::new();
        let max = usize::try_from(request.partition_max_bytes).unwrap();
        let requested = |end: i64| end > request.fetch_offset && end <= shown && end > self.local_start;
        for (_, batch) in self.batches.iter().filter(|(end, _)| requested(*end)) {
            if records.len() + batch.len() > max && !(is_first && records.is_empty()) {
                break;
            }
            records.extend_from_slice(batch);
        }
        let aborted = self.aborted.iter().map(|&(producer_id, first_offset)| AbortedTransaction {
            producer_id,
            first_offset,
            ..Default::default()
        });
        PartitionData {
            partition_index: request.partition,
            error_code: self.error,
            high_watermark: self.end(),
            last_stable_offset: stable,
            aborted_transactions: is_committed.then(|| aborted.collect()),
            records: Some(Records::Inline(records.into())),
            ..Default::default()
        }
    }
}

/// A cluster of one broker with these partitions of topic `t`.
async fn cluster(logs: Vec<Log>) -> Cluster {
    let bootstrap = Fake::bootstrap(move |mut requested: MockRequest| -> MockResponse {
        match requested.key() {
            ApiKey::ApiVersions => requested.respond_api_versions(),
            ApiKey::Metadata => requested.respond(&metadata(logs.len())),
            ApiKey::DescribeConfigs => CleanupPolicy::COMPACT.respond(&requested),
            ApiKey::ListOffsets => {
                let offset = logs.iter().map(|log| log.local_start).max().unwrap();
                let partition_index =
                    requested.read::<ListOffsetsRequest>().topics[0].partitions[0].partition_index;
                let partition =
                    ListOffsetsPartitionResponse { partition_index, offset, ..Default::default() };
                let topic = ListOffsetsTopicResponse {
                    name: "t".into(),
                    partitions: vec![partition],
                    ..Default::default()
                };
                requested.respond(&ListOffsetsResponse { topics: vec![topic], ..Default::default() })
            }
            _ => {
                let request: FetchRequest = requested.read();
                let mut is_first = true;
                let mut outcomes = Vec::new();
                for one in &request.topics[0].partitions {
                    let log = &logs[usize::try_from(one.partition).unwrap()];
                    let response = log.read(one, request.isolation_level == 1, is_first);
                    is_first &= response.records.as_ref().unwrap().is_empty();
                    outcomes.push(response);
                }
                let topic =
                    FetchableTopicResponse { topic: "t".into(), partitions: outcomes, ..Default::default() };
                requested.respond(&FetchResponse { responses: vec![topic], ..Default::default() })
            }
        }
    });
    Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap()
}

fn metadata(partitions: usize) -> MetadataResponse {
    let partitions = (0..i32::try_from(partitions).unwrap()).map(|partition_index| {
        MetadataResponsePartition { partition_index, leader_id: 1, ..Default::default() }
    });
    let topic = MetadataResponseTopic {
        name: Some("t".into()),
        partitions: partitions.collect(),
        ..Default::default()
    };
    let brokers = vec![MetadataResponseBroker { node_id: 1, ..Default::default() }];
    MetadataResponse { brokers, controller_id: 1, topics: vec![topic], ..Default::default() }
}

fn position(partition: i32, committed: i64, end: i64) -> Position {
    let partition = TopicPartition::new(TopicName::new("t").unwrap(), partition);
    Position { partition, committed: Some(committed), start: 0, end }
}

#[test]
fn lag_counts_the_readable_records() {
    for (committed, (start, end), expected) in [
        (Some(3), (0, 10), Some(7)),
        (None, (4, 10), Some(6)),
        (Some(10), (0, 10), Some(0)),
        // Records 10 to 99 are gone.
        (Some(10), (100, 100), Some(0)),
        (Some(10), (90, 100), Some(10)),
        // The log was never, or is no longer, that long.
        (Some(10), (0, 3), None),
    ] {
        let position = Position { committed, start, ..position(0, 0, end) };
        assert_eq!(position.lag(), expected, "{committed:?} in {start}..{end}");
    }
}

#[test]
fn an_unknown_time_is_not_zero() {
    assert_eq!(Unread::Unknown("why".into()).age(5_000), Err("why"));
    assert_eq!(Unread::Nothing.age(5_000), Ok(Duration::ZERO));
    assert_eq!(Unread::Since(3_000).age(5_000), Ok(Duration::from_secs(2)));
    assert_eq!(Unread::Since(9_000).age(5_000), Ok(Duration::ZERO), "the producer's clock is ahead");
}

/// Each case has a log, an offset, and the expected first unread timestamp.
#[tokio::test]
async fn the_first_unread_record_is_found_whatever_stands_before_it() {
    let plain = || Log::default().batch(None, &[10, 11, 12], 9).batch(None, &[20], 9);
    let taken_back =
        || Log { aborted: vec![(7, 0)], ..Log::default().batch(Some(7), &[10, 11], 9).marker(7, false) };
    let open = || Log { stable: Some(1), ..Log::default().batch(None, &[5], 9).batch(Some(7), &[10], 9) };
    let mut many_markers = Log::default().batch(None, &[5], 9);
    for _ in 0..500 {
        many_markers = many_markers.marker(7, true);
    }
    let cases = [
        ("a batch", plain(), 0, Unread::Since(10)),
        ("within a batch", plain(), 2, Unread::Since(12)),
        ("the next batch", plain(), 3, Unread::Since(20)),
        ("the end", plain(), 4, Unread::Nothing),
        ("a marker at the end", Log::default().batch(Some(7), &[10], 9).marker(7, true), 1, Unread::Nothing),
        ("many markers", many_markers.clone(), 1, Unread::Nothing),
        ("a record behind them", many_markers.batch(None, &[30], 9), 1, Unread::Since(30)),
        ("a transaction that was taken back", taken_back(), 0, Unread::Nothing),
        ("a record behind it", taken_back().batch(None, &[30], 9), 0, Unread::Since(30)),
        ("an open transaction", open(), 1, Unread::Since(10)),
        ("a record before it", open(), 0, Unread::Since(5)),
        ("a hole up to the end", Log { hole: 5, ..plain() }, 4, Unread::Nothing),
        ("a large batch", Log::default().batch(None, &[10], 100_000), 0, Unread::Since(10)),
        (
            "no timestamp",
            Log::default().batch(None, &[-1], 9),
            0,
            Unread::Unknown("the first unread record has no timestamp".into()),
        ),
    ];
    // Look them up together, as partitions of one leader, and separately.
    let all = cluster(cases.iter().map(|(_, log, ..)| log.clone()).collect()).await;
    let positions = cases.iter().enumerate().map(|(partition, (_, log, offset, _))| {
        position(i32::try_from(partition).unwrap(), *offset, log.end())
    });
    let found = all.unread(&positions.collect::<Vec<_>>()).await;
    for ((what, log, offset, expected), found) in cases.into_iter().zip(found) {
        assert_eq!(found, expected, "{what}, with others");
        let end = log.end();
        let alone = cluster(vec![log]).await.unread(&[position(0, offset, end)]).await;
        assert_eq!(alone, [expected], "{what}");
    }
}

#[tokio::test]
async fn several_readers_of_a_partition_have_each_their_own() {
    let log = Log::default().batch(None, &[10], 9).batch(None, &[20], 9).batch(None, &[30], 9);
    let positions =
        [position(0, 2, 3), position(0, 0, 3), position(0, 0, 3), position(0, 3, 3), position(0, 1, 3)];
    let found = cluster(vec![log]).await.unread(&positions).await;
    let expected = [30, 10, 10, 0, 20].map(|at| if at == 0 { Unread::Nothing } else { Unread::Since(at) });
    assert_eq!(found, expected);
}

#[tokio::test]
async fn lag_stays_unknown_if_the_leader_does_not_report_it() {
    let log = Log::default().batch(None, &[10], 9);
    let rejected = Log { error: ErrorCode::TopicAuthorizationFailed.code(), ..log.clone() };
    let remote = Log { local_start: 5, ..log.clone() };
    for (log, committed, end, why) in [
        (rejected, 0, 1, "TOPIC_AUTHORIZATION_FAILED"),
        (remote, 0, 1, "remote storage"),
        (log.clone(), 1, 3, "shows no more than 1 offsets"),
        (log, 9, 1, "ends before the committed offset"),
    ] {
        let found = cluster(vec![log]).await.unread(&[position(0, committed, end)]).await;
        assert!(matches!(&found[..], [Unread::Unknown(message)] if message.contains(why)), "{found:?}");
    }
}
