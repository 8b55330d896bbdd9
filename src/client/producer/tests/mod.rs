//! A producer against a model broker that checks sequence numbers as Kafka does and injects broker and network faults.
//! Acknowledged records must be in the log once and in order, and every record must be reported once.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
};
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::messages::produce_response::{
    PartitionProduceResponse, ProduceResponse, TopicProduceResponse,
};
use klamm_protocol::{ApiKey, ErrorCode, Records};
use klamm_record::{BatchRef, RecordRef, advance_sequence};
use klamm_types::{Backoff, Uuid};
use parking_lot::Mutex;

use super::*;
use crate::ClientOptions;
use crate::fake::{Fake, MockRequest, MockResponse};

mod backlog;
mod batching;
mod claims;
mod topics;

const TOPIC_ID: Uuid = Uuid([7; 16]);

/// The partition and the outcome of each tag.
type Reported = BTreeMap<u64, (i32, Result<Option<i64>, DeliveryError>)>;

/// One partition's log and producer state.
#[derive(Default)]
struct Log {
    /// The tags, which the records carry as values, in order.
    tags: Vec<u64>,
    producers: HashMap<i64, VecDeque<(i32, i32, i64)>>,
}

impl Log {
    /// A producer snapshot has only the last batch of each producer.
    fn load_snapshot(&mut self) {
        for known in self.producers.values_mut() {
            known.drain(..known.len().saturating_sub(1));
        }
    }

    /// Kafka's sequence check, then the append.
    fn append(&mut self, bytes: &[u8]) -> (ErrorCode, i64) {
        let batch = BatchRef::first(bytes).unwrap();
        batch.check_crc().unwrap();
        let header = batch.header;
        assert_eq!(bytes.len(), header.size());
        let first = header.base_sequence;
        let last = header.last_sequence();
        if header.has_producer() {
            let known = self.producers.entry(header.producer_id.0).or_default();
            if let Some((_, _, offset)) = known.iter().find(|(f, l, _)| (*f, *l) == (first, last)) {
                return (ErrorCode::None, *offset);
            }
            if known.back().is_some_and(|(_, last, _)| advance_sequence(*last, 1) != first) {
                return (ErrorCode::OutOfOrderSequenceNumber, -1);
            }
            known.push_back((first, last, self.tags.len() as i64));
            if known.len() > 5 {
                known.pop_front();
            }
        }
        let offset = self.tags.len() as i64;
        self.tags.extend(tags_of(bytes));
        (ErrorCode::None, offset)
    }
}

fn tags_of(batch: &[u8]) -> Vec<u64> {
    let mut tags = Vec::new();
    let batch = BatchRef::first(batch).unwrap();
    let each = |record: &RecordRef<'_>| {
        tags.push(u64::from_le_bytes(record.value.unwrap()[..8].try_into().unwrap()));
    };
    queue::for_each_record(&batch, each).unwrap();
    tags
}

/// xorshift64*.
struct Dice(u64);

impl Dice {
    fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    fn roll(&mut self, sides: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) % sides
    }
}

struct Model {
    logs: BTreeMap<i32, Log>,
    dice: Dice,
    /// Faults per thousand Produce requests.
    faults: u64,
    next_producer: i64,
    largest_batch: usize,
    /// The `socket.request.max.bytes` that it reports.
    largest_request: usize,
    throttle_time_ms: i32,
    acks: Vec<i16>,
    /// Loses the next response, and if it is true, also the state of the producers.
    outage: Option<bool>,
    /// Loses its leadership after appending, and restarts from producer snapshots.
    restarts: bool,
}

impl Model {
    fn new(seed: u64, faults: u64, partitions: i32) -> Arc<Mutex<Self>> {
        let logs = (0..partitions).map(|partition| (partition, Log::default())).collect();
        Arc::new(Mutex::new(Self {
            logs,
            dice: Dice::new(seed),
            faults,
            next_producer: 100,
            largest_batch: 8_000,
            largest_request: 1 << 20,
            throttle_time_ms: 0,
            acks: Vec::new(),
            outage: None,
            restarts: false,
        }))
    }

    fn respond(&mut self, mut request: MockRequest) -> MockResponse {
        match request.key() {
            ApiKey::ApiVersions => request.respond_api_versions(),
            ApiKey::Metadata => request.respond(&self.metadata()),
            ApiKey::InitProducerId => {
                let _: InitProducerIdRequest = request.read();
                self.next_producer += 1;
                request.respond(&InitProducerIdResponse {
                    producer_id: self.next_producer,
                    ..Default::default()
                })
            }
            ApiKey::Produce => self.produce(request),
            ApiKey::DescribeConfigs => {
                let config = DescribeConfigsResourceResult {
                    name: "socket.request.max.bytes".into(),
                    value: Some(self.largest_request.to_string().as_str().into()),
                    ..Default::default()
                };
                let results = vec![DescribeConfigsResult { configs: vec![config], ..Default::default() }];
                request.respond(&DescribeConfigsResponse { results, ..Default::default() })
            }
            other => panic!("{other}"),
        }
    }

    fn metadata(&self) -> MetadataResponse {
        let partitions = self.logs.keys().map(|&partition| MetadataResponsePartition {
            partition_index: partition,
            leader_id: 1,
            ..Default::default()
        });
        MetadataResponse {
            brokers: vec![MetadataResponseBroker { node_id: 1, ..Default::default() }],
            controller_id: 1,
            topics: vec![MetadataResponseTopic {
                name: Some("t".into()),
                topic_id: TOPIC_ID,
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn produce(&mut self, mut requested: MockRequest) -> MockResponse {
        let request: ProduceRequest = requested.read();
        self.acks.push(request.acks);
        let fault = if self.dice.roll(1000) < self.faults { self.dice.roll(6) } else { 99 };
        if fault == 0 {
            return MockResponse::Close;
        }
        let mut outcomes = Vec::new();
        for topic in &request.topic_data {
            assert_eq!(topic.topic_id, TOPIC_ID);
            for partition in &topic.partition_data {
                let Some(Records::Inline(bytes)) = &partition.records else { panic!("no records") };
                let code = match fault {
                    1 => Some(ErrorCode::NotLeaderOrFollower),
                    2 => Some(ErrorCode::NotEnoughReplicas),
                    3 => Some(ErrorCode::InvalidRecord),
                    _ if bytes.len() > self.largest_batch => Some(ErrorCode::MessageTooLarge),
                    _ => None,
                };
                let log = self.logs.get_mut(&partition.index).unwrap();
                let (code, base_offset) = code.map_or_else(|| log.append(bytes), |code| (code, -1));
                // The batch is appended, but the response is an error.
                let late_error =
                    if self.restarts { ErrorCode::NotLeaderOrFollower } else { ErrorCode::RequestTimedOut };
                let code = if fault == 4 && code == ErrorCode::None { late_error } else { code };
                if self.restarts {
                    log.load_snapshot();
                }
                outcomes.push(PartitionProduceResponse {
                    index: partition.index,
                    error_code: code.code(),
                    base_offset,
                    ..Default::default()
                });
            }
        }
        if let Some(forgets) = self.outage.take() {
            if forgets {
                self.logs.values_mut().for_each(|log| log.producers.clear());
            }
            return MockResponse::Close;
        }
        if fault == 5 || request.acks == 0 {
            return if fault == 5 { MockResponse::Close } else { MockResponse::Nothing };
        }
        let topic =
            TopicProduceResponse { topic_id: TOPIC_ID, partition_responses: outcomes, ..Default::default() };
        let throttle_time_ms = self.throttle_time_ms;
        requested.respond(&ProduceResponse { responses: vec![topic], throttle_time_ms, ..Default::default() })
    }
}

async fn connect(model: &Arc<Mutex<Model>>) -> Cluster {
    connect_with(model, ClientOptions::default()).await
}

async fn connect_with(model: &Arc<Mutex<Model>>, options: ClientOptions) -> Cluster {
    let model = Arc::clone(model);
    let bootstrap = Fake::bootstrap(move |request| model.lock().respond(request));
    let backoff = Backoff { first: Duration::from_micros(100), max: Duration::from_millis(1) };
    Cluster::connect(bootstrap, ClientOptions { backoff, ..options }).await.unwrap()
}

fn options() -> ProducerOptions {
    ProducerOptions { batch_bytes: Some(400), ..Default::default() }
}

/// Appends `count` records, each with its tag as value, partitioned by key. Returns the delivery reports by tag.
async fn produce(model: &Arc<Mutex<Model>>, options: ProducerOptions, count: u64) -> Reported {
    produce_to(connect(model).await, options, count).await
}

async fn produce_to(cluster: Cluster, options: ProducerOptions, count: u64) -> Reported {
    let timestamp_ms = cluster.clock().now_ms();
    let (mut producer, deliveries) = Producer::start(cluster, options).unwrap();
    producer.halt_on_fatal_error();
    let topic = producer.open_topic("t").await.unwrap();
    for tag in 0..count {
        let key = (tag % 7).to_le_bytes();
        let value = tag.to_le_bytes();
        let record = NewRecord { partition: None, timestamp_ms, key: Some(&key), value: Some(&value) };
        producer.append(topic, record, &[], tag).unwrap();
        if tag % 50 == 0 {
            producer.send_open();
            tokio::task::yield_now().await;
        }
        producer.wait_for_capacity().await;
    }
    producer.flush().await;
    drop(producer);
    reports(deliveries).await
}

async fn reports(mut deliveries: mpsc::UnboundedReceiver<Delivery>) -> Reported {
    let mut reported = BTreeMap::new();
    while let Some(delivery) = deliveries.recv().await {
        for (position, tag) in delivery.tags.iter().enumerate() {
            let end = delivery.outcome.clone().map(|d| d.base_offset.map(|base| base + position as i64));
            let old = reported.insert(tag, (delivery.partition, end));
            assert!(old.is_none(), "record {tag} is reported twice");
        }
    }
    reported
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn batches_of_a_partition_are_reported_in_the_order_of_their_offsets() {
    let model = Model::new(1, 0, 1);
    let (mut producer, mut deliveries) = Producer::start(connect(&model).await, options()).unwrap();
    let topic = producer.open_topic("t").await.unwrap();
    for tag in 0..3_000_u64 {
        let value = tag.to_le_bytes();
        let record = NewRecord { partition: Some(0), timestamp_ms: 1_000, key: None, value: Some(&value) };
        producer.append(topic, record, &[], tag).unwrap();
        producer.send_open();
        producer.wait_for_capacity().await;
    }
    producer.flush().await;
    drop(producer);
    let mut due = 0;
    while let Some(delivery) = deliveries.recv().await {
        assert_eq!(delivery.outcome.unwrap().base_offset, Some(due));
        assert_eq!(delivery.tags.iter().next(), Some(due.unsigned_abs()));
        due += delivery.tags.len() as i64;
    }
    assert_eq!(due, 3_000);
}

/// Jepsen's checks for one producer: no record is lost, duplicated, reordered, or present although it failed.
fn check(seed: u64, model: &Model, reported: &Reported, count: u64) {
    assert_eq!(reported.len() as u64, count, "seed {seed}: every record is reported");
    for (partition, log) in &model.logs {
        assert!(log.tags.is_sorted(), "seed {seed}: nonmonotonic-send in {partition}: {:?}", log.tags);
        let doubled = log.tags.windows(2).find(|pair| pair[0] == pair[1]);
        assert_eq!(doubled, None, "seed {seed}: duplicate in {partition}");
    }
    for (tag, (partition, end)) in reported {
        let log = &model.logs[partition].tags;
        match end {
            Ok(None) => assert!(log.contains(tag), "seed {seed}: lost-write"),
            Ok(offset) => {
                let offset = usize::try_from(offset.unwrap()).unwrap();
                assert_eq!(log.get(offset), Some(tag), "seed {seed}: lost-write or inconsistent-offsets");
            }
            Err(error) if !error.maybe_written => {
                assert!(!log.contains(tag), "seed {seed}: G1a: {tag} failed ({error}) and is there");
            }
            Err(_) => {}
        }
    }
}

#[tokio::test]
async fn jepsen_an_idempotent_producer_loses_doubles_and_reorders_nothing_whatever_fails() {
    for seed in 1..=40 {
        let model = Model::new(seed, 10 * (seed % 20), 3);
        let reported = produce(&model, options(), 2_000).await;
        check(seed, &model.lock(), &reported, 2_000);
    }
}

#[tokio::test]
async fn nothing_is_doubled_if_the_broker_remembers_only_the_last_batch() {
    for seed in 1..=40 {
        let model = Model::new(seed, 20 * seed.min(30), 1);
        model.lock().restarts = true;
        let reported = produce(&model, options(), 1_000).await;
        check(seed, &model.lock(), &reported, 1_000);
    }
}

#[tokio::test]
async fn batches_whose_responses_a_restart_has_lost_are_acknowledged_once() {
    for keeps_them in [true, false] {
        let model = Model::new(1, 0, 1);
        let broker = Arc::clone(&model);
        let bootstrap = Fake::bootstrap(move |request| {
            let mut model = broker.lock();
            let is_produce = request.key() == ApiKey::Produce;
            let response = model.respond(request);
            match model.acks.len() {
                3 | 4 if is_produce => MockResponse::Nothing,
                5 if is_produce => {
                    let log = model.logs.get_mut(&0).unwrap();
                    if !keeps_them {
                        // A power failure also takes the second batch, which was acknowledged.
                        let known = log.producers.values_mut().next().unwrap();
                        log.tags.truncate(known[1].2 as usize);
                        known.truncate(1);
                    }
                    log.load_snapshot();
                    MockResponse::Close
                }
                _ => response,
            }
        });
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let reported = produce_to(cluster, ProducerOptions { batch_bytes: Some(1), ..options() }, 10).await;
        let model = model.lock();
        assert!(reported.values().all(|(_, end)| end.is_ok()), "{reported:?}");
        if keeps_them {
            check(1, &model, &reported, 10);
        } else {
            assert_eq!(model.logs[&0].tags, [0, 2, 3, 4, 5, 6, 7, 8, 9]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_are_compressed_in_parallel_are_neither_lost_doubled_nor_reordered() {
    for (seed, codec) in (1..=20).zip(klamm_record::Codec::ALL.into_iter().cycle()) {
        let model = Model::new(seed, 10 * seed, 3);
        let reported = produce(&model, ProducerOptions { codec, ..options() }, 1_000).await;
        check(seed, &model.lock(), &reported, 1_000);
    }
}

#[tokio::test]
async fn a_throttled_producer_takes_less_than_its_buffer() {
    let model = Model::new(5, 0, 1);
    model.lock().throttle_time_ms = 3_600_000;
    let (mut producer, mut deliveries) = Producer::start(connect(&model).await, options()).unwrap();
    let topic = producer.open_topic("t").await.unwrap();
    let record = NewRecord { value: Some(&[0; 1_000]), ..Default::default() };
    producer.append(topic, record, &[], 0).unwrap();
    producer.flush().await;
    assert!(deliveries.recv().await.unwrap().outcome.is_ok());
    let mut tag = 0;
    while producer.has_capacity() {
        tag += 1;
        producer.append(topic, record, &[], tag).unwrap();
        tokio::task::yield_now().await;
    }
    assert!((900..1_100).contains(&tag), "{tag}");
    assert_eq!(model.lock().acks.len(), 1, "nothing is sent during the throttle time");
}

#[tokio::test]
async fn without_faults_everything_is_delivered_with_its_offset() {
    let model = Model::new(1, 0, 3);
    let reported = produce(&model, options(), 3_000).await;
    assert!(reported.values().all(|(_, end)| end.is_ok()));
    check(1, &model.lock(), &reported, 3_000);
}

#[tokio::test]
async fn a_batch_that_is_too_large_for_the_topic_is_split_and_delivered() {
    let model = Model::new(1, 0, 1);
    model.lock().largest_batch = 300;
    for codec in [klamm_record::Codec::None, klamm_record::Codec::Zstd] {
        let options = ProducerOptions { batch_bytes: Some(60_000), codec, ..Default::default() };
        let reported = produce(&model, options, 1_000).await;
        assert!(reported.values().all(|(_, end)| end.is_ok()), "{codec}");
    }
    let model = model.lock();
    assert_eq!(model.logs[&0].tags.len(), 2_000);
    assert!(model.logs[&0].tags[..1_000].is_sorted());
}

#[tokio::test]
async fn a_batch_that_is_split_after_a_lost_response_is_never_doubled() {
    for seed in 1..=20 {
        let model = Model::new(seed, 500, 1);
        model.lock().largest_request = 1_200;
        let reported = produce(&model, options(), 500).await;
        check(seed, &model.lock(), &reported, 500);
    }
}

#[tokio::test]
async fn closed_connections_are_retried_while_requesting_metadata_and_a_producer_id() {
    let model = Model::new(1, 0, 2);
    let requested_of = Arc::clone(&model);
    let requests = Mutex::new(HashMap::<ApiKey, u32>::new());
    let bootstrap = Fake::bootstrap(move |request| {
        let count = *requests.lock().entry(request.key()).and_modify(|count| *count += 1).or_default();
        if count % 3 == 0 { MockResponse::Close } else { requested_of.lock().respond(request) }
    });
    let backoff = Backoff { first: Duration::from_micros(100), max: Duration::from_millis(1) };
    let cluster = Cluster::connect(bootstrap, ClientOptions { backoff, ..Default::default() }).await.unwrap();
    let reported = produce_to(cluster, options(), 500).await;
    assert!(reported.values().all(|(_, end)| end.is_ok()));
    check(1, &model.lock(), &reported, 500);
}

#[tokio::test]
async fn acks_1_repeats_in_order_without_sequences() {
    let model = Model::new(3, 0, 2);
    let options = ProducerOptions { acks: Acks::Leader, ..options() };
    let reported = produce(&model, options, 1_000).await;
    check(3, &model.lock(), &reported, 1_000);
    assert!(model.lock().acks.iter().all(|&acks| acks == 1));
    assert!(model.lock().logs.values().all(|log| log.producers.is_empty()));
}

#[tokio::test]
async fn acks_0_reports_records_once_they_are_written_to_the_socket() {
    let model = Model::new(3, 0, 1);
    let options = ProducerOptions { acks: Acks::None, ..options() };
    let reported = produce(&model, options, 500).await;
    assert!(reported.values().all(|(_, end)| matches!(end, Ok(None))));
}

#[tokio::test]
async fn a_broker_that_never_takes_anything_costs_the_delivery_timeout_and_every_record_is_reported() {
    let model = Model::new(5, 0, 1);
    let (mut producer, mut deliveries) = {
        let model = Arc::clone(&model);
        let bootstrap = Fake::bootstrap(move |request| match request.key() {
            ApiKey::Produce => MockResponse::Close,
            _ => model.lock().respond(request),
        });
        let backoff = Backoff { first: Duration::from_millis(1), max: Duration::from_millis(2) };
        let client = ClientOptions { backoff, ..Default::default() };
        let cluster = Cluster::connect(bootstrap, client).await.unwrap();
        let options = ProducerOptions { delivery_timeout: Duration::from_millis(60), ..options() };
        Producer::start(cluster, options).unwrap()
    };
    let topic = producer.open_topic("t").await.unwrap();
    for tag in 0..100 {
        let record = NewRecord { value: Some(b"12345678"), ..Default::default() };
        producer.append(topic, record, &[], tag).unwrap();
    }
    producer.flush().await;
    drop(producer);
    let mut count = 0;
    while let Some(delivery) = deliveries.recv().await {
        count += delivery.tags.len();
        let error = delivery.outcome.unwrap_err();
        assert!(matches!(error.cause, DeliveryCause::TimedOut { .. }), "{error}");
    }
    assert_eq!(count, 100);
}

#[tokio::test]
async fn records_that_cannot_be_sent_are_rejected_before_anything_is_kept() {
    let model = Model::new(5, 0, 2);
    let (mut producer, _deliveries) = Producer::start(connect(&model).await, options()).unwrap();
    let topic = producer.open_topic("t").await.unwrap();
    let large = vec![0; 2 << 20];
    let error = producer.append(topic, NewRecord { value: Some(&large), ..Default::default() }, &[], 0);
    assert!(matches!(error, Err(AppendError::TooLarge { .. })), "{error:?}");
    let error = producer.append(topic, NewRecord { partition: Some(2), ..Default::default() }, &[], 0);
    assert!(matches!(error, Err(AppendError::NoSuchPartition { partition: 2, count: 2, .. })), "{error:?}");
}

#[tokio::test]
async fn buffer_memory_blocks_the_caller_until_batches_are_acknowledged() {
    let model = Model::new(5, 0, 1);
    let options = ProducerOptions { buffer_bytes: 1_000, ..options() };
    let (mut producer, mut deliveries) = Producer::start(connect(&model).await, options).unwrap();
    let topic = producer.open_topic("t").await.unwrap();
    let mut tag = 0;
    while producer.has_capacity() {
        let record = NewRecord { value: Some(b"12345678"), ..Default::default() };
        producer.append(topic, record, &[], tag).unwrap();
        tag += 1;
    }
    assert!(tag < 100, "{tag}");
    producer.wait_for_capacity().await;
    assert!(deliveries.recv().await.is_some_and(|delivery| delivery.outcome.is_ok()));
}

#[tokio::test]
async fn partitions_that_are_added_while_it_runs_are_written_to() {
    let model = Model::new(5, 0, 1);
    let client = ClientOptions { metadata_age_max: Duration::from_millis(2), ..Default::default() };
    let cluster = connect_with(&model, client).await;
    let (mut producer, mut deliveries) = Producer::start(cluster, options()).unwrap();
    let topic = producer.open_topic("t").await.unwrap();
    let mut tag = 0;
    let mut send = async |producer: &mut Producer, partition: Option<i32>| {
        let key = u64::to_le_bytes(tag);
        let record = NewRecord { partition, key: Some(&key), value: Some(&key), ..Default::default() };
        let appended = producer.append(topic, record, &[], tag);
        tag += 1;
        producer.flush().await;
        appended.map(|()| deliveries.try_recv().unwrap().partition)
    };
    assert_eq!(send(&mut producer, None).await, Ok(0));
    for count in 2..=3 {
        model.lock().logs.insert(count - 1, Log::default());
        let deadline = std::time::Instant::now() + Duration::from_secs(60);
        while send(&mut producer, None).await != Ok(count - 1) {
            assert!(std::time::Instant::now() < deadline, "partition {} stays unknown", count - 1);
        }
        assert_eq!(producer.partition_count(topic), usize::try_from(count).unwrap());
    }
    model.lock().logs.insert(3, Log::default());
    let deadline = std::time::Instant::now() + Duration::from_secs(60);
    // An explicitly requested partition is accepted as soon as the metadata has it.
    while send(&mut producer, Some(3)).await.is_err() {
        assert!(std::time::Instant::now() < deadline, "partition 3 stays unknown");
    }
    let logs = &model.lock().logs;
    assert_eq!(logs.values().map(|log| log.tags.len()).filter(|&count| count > 0).count(), 4);
}

#[tokio::test]
async fn a_repeated_batch_is_reported_if_the_offsets_leave_room_for_a_duplicate() {
    let model = Model::new(5, 0, 1);
    let (mut producer, _deliveries) = Producer::start(connect(&model).await, options()).unwrap();
    let mut notices = producer.notices();
    let topic = producer.open_topic("t").await.unwrap();
    for (tag, outage) in (0_u64..).zip([None, Some(false), Some(true), None, Some(false)]) {
        model.lock().outage = outage;
        let value = tag.to_le_bytes();
        producer.append(topic, NewRecord { value: Some(&value), ..Default::default() }, &[], tag).unwrap();
        producer.flush().await;
    }
    let mut reported = Vec::new();
    while let Ok(notice) = notices.try_recv() {
        if let ProducerNotice::MaybeDuplicated { tags, .. } = notice {
            reported.extend(tags.iter());
        }
    }
    assert_eq!(model.lock().logs[&0].tags, [0, 1, 2, 2, 3, 4]);
    assert_eq!(reported, [2]);
}
