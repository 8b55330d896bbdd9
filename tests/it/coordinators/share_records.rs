//! ShareFetch and ShareAcknowledge over sockets: locks, sessions, dead letters and delays.

use bytes::Bytes;
use klamm_protocol::Records;
use klamm_protocol::messages::incremental_alter_configs_request as configs;
use klamm_protocol::messages::initialize_share_group_state_request as state;
use klamm_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ShareFetchRequest,
};
use klamm_protocol::messages::share_fetch_response::ShareFetchResponse;
use klamm_protocol::messages::{find_coordinator_request as find, share_acknowledge_request as acknowledge};
use klamm_record::{
    Batch, BatchBuilder, Codec, Compression, DecompressionLimits, HeaderRef, NOT_BEFORE_HEADER, Record,
    batches,
};
use klamm_types::Uuid;

use crate::coordinators::transactional_partitions as transactions;
use crate::support::eventually;
use crate::support::in_process::{Client, TestBroker, batch, drop_from_page_cache, name_of, now_ms};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

const SMALL: &[(&str, &str)] = &[
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.share.min.record.lock.duration.ms", "1000"),
];

/// A broker with the topic `jobs`, which the group `g` reads from its start.
async fn start(topic: &[(&str, &str)], group: &[(&str, &str)]) -> (TestBroker, Client, Uuid) {
    start_with(&[], topic, group).await
}

async fn start_with(
    broker: &[(&str, &str)],
    topic: &[(&str, &str)],
    group: &[(&str, &str)],
) -> (TestBroker, Client, Uuid) {
    let broker = TestBroker::with(1, &[SMALL, broker].concat()).await;
    let mut client = broker.connect();
    let topic_id = client.create_topic("jobs", 1, topic).await;
    configure(&mut client, 32, "g", group).await;
    move_to(&mut client, topic_id, 1, 0).await;
    (broker, client, topic_id)
}

async fn configure(client: &mut Client, resource_type: i8, name: &str, settings: &[(&str, &str)]) {
    let configs = settings.iter().map(|&(name, value)| configs::AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    });
    let resource = configs::AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: configs.collect(),
        ..Default::default()
    };
    let request = configs::IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    assert_eq!(client.call_latest(&request).await.responses[0].error_code, 0);
}

/// Sets the group's start offset, as its coordinator does.
async fn move_to(client: &mut Client, topic_id: Uuid, state_epoch: i32, start_offset: i64) {
    let coordinator_keys = vec![format!("g:{topic_id}:0").into()];
    let find = find::FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() };
    assert_eq!(client.call_latest(&find).await.coordinators[0].error_code, 0);
    let partitions = vec![state::PartitionData { state_epoch, start_offset, ..Default::default() }];
    let topics = vec![state::InitializeStateData { topic_id, partitions, ..Default::default() }];
    let request =
        state::InitializeShareGroupStateRequest { group_id: "g".into(), topics, ..Default::default() };
    let code = eventually("the share coordinator is loaded", async || {
        let code = name_of(client.call_latest(&request).await.results[0].partitions[0].error_code);
        (code != "COORDINATOR_LOAD_IN_PROGRESS").then_some(code)
    })
    .await;
    assert_eq!(code, "NONE");
}

struct Member {
    client: Client,
    version: i16,
    /// Its next fetch.
    request: ShareFetchRequest,
}

/// What a fetch gave.
struct Got {
    /// First offset, last offset, delivery count.
    acquired: Vec<(i64, i64, i16)>,
    records: Vec<Record>,
}

impl Member {
    fn new(broker: &TestBroker, topic_id: Uuid, id: &str) -> Self {
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(id.into()),
            max_wait_ms: 25_000,
            max_records: 500,
            batch_size: 500,
            topics: vec![FetchTopic {
                topic_id,
                partitions: vec![FetchPartition::default()],
                ..Default::default()
            }],
            ..Default::default()
        };
        Self { client: broker.connect(), version: 2, request }
    }

    fn limited_to(mut self, records: i32) -> Self {
        self.request.share_acquire_mode = 1;
        self.request.max_records = records;
        self
    }

    async fn send(&mut self) {
        self.client.send(self.version, &self.request).await;
        self.request.share_session_epoch += 1;
        self.request.topics[0].partitions[0].acknowledgement_batches.clear();
    }

    async fn receive(&mut self) -> Got {
        let response: ShareFetchResponse = self.client.receive::<ShareFetchRequest>().await;
        assert_eq!(name_of(response.error_code), "NONE");
        let data = &response.responses[0].partitions[0];
        assert_eq!([data.error_code, data.acknowledge_error_code].map(name_of), ["NONE"; 2]);
        let Some(Records::Inline(bytes)) = data.records.clone() else { panic!("no records field") };
        let records = batches(&bytes).flat_map(|batch| {
            let batch = batch.unwrap();
            batch.check_crc().unwrap();
            Batch::first(&bytes.slice_ref(batch.bytes))
                .unwrap()
                .records(&DecompressionLimits::default())
                .unwrap()
        });
        let acquired =
            data.acquired_records.iter().map(|it| (it.first_offset, it.last_offset, it.delivery_count));
        Got { acquired: acquired.collect(), records: records.map(Result::unwrap).collect() }
    }

    async fn fetch(&mut self) -> Got {
        self.send().await;
        self.receive().await
    }

    async fn acknowledge(&mut self, first_offset: i64, types: &[i8]) -> &'static str {
        let last_offset = first_offset + types.len() as i64 - 1;
        let acknowledge_types = types.to_vec();
        let batch = acknowledge::AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types,
            ..Default::default()
        };
        let partitions = vec![acknowledge::AcknowledgePartition {
            acknowledgement_batches: vec![batch],
            ..Default::default()
        }];
        let topic_id = self.request.topics[0].topic_id;
        let request = acknowledge::ShareAcknowledgeRequest {
            group_id: self.request.group_id.clone(),
            member_id: self.request.member_id.clone(),
            share_session_epoch: self.request.share_session_epoch,
            topics: vec![acknowledge::AcknowledgeTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        self.request.share_session_epoch += 1;
        let response = self.client.call(self.version, &request).await;
        name_of(
            response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code),
        )
    }
}

fn jobs(count: usize) -> Bytes {
    batch(vec![&b"job"[..]; count])
}

#[tokio::test]
async fn member_metadata_survives_a_restart_in_each_version() {
    for version in 1..=2 {
        let (mut broker, mut client, topic) = start(&[], &[]).await;
        client.produce("jobs", 0, jobs(5)).await;
        let mut member = Member { version, ..Member::new(&broker, topic, "a") };
        assert_eq!(member.acknowledge(0, &[ACCEPT]).await, "INVALID_SHARE_SESSION_EPOCH");
        assert_eq!(member.acknowledge(0, &[ACCEPT]).await, "SHARE_SESSION_NOT_FOUND");
        member.request.share_session_epoch = 0;
        assert_eq!(member.fetch().await.acquired, [(0, 4, 1)]);
        let acknowledge_types = vec![ACCEPT, RELEASE, REJECT];
        let message =
            AcknowledgementBatch { first_offset: 0, last_offset: 2, acknowledge_types, ..Default::default() };
        member.request.topics[0].partitions[0].acknowledgement_batches.push(message);
        assert_eq!(member.fetch().await.acquired, [(1, 1, 2)]);
        assert_eq!(member.acknowledge(1, &[RELEASE, ACCEPT]).await, "INVALID_RECORD_STATE");
        assert_eq!(member.acknowledge(1, &[RELEASE]).await, "NONE");
        assert_eq!(member.acknowledge(4, &[ACCEPT]).await, "NONE");
        broker.restart().await;
        assert_eq!(Member::new(&broker, topic, "b").fetch().await.acquired, [(1, 1, 3), (3, 3, 1)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_that_only_the_disk_has_comes_whole_and_in_order() {
    let (mut broker, mut client, topic) = start(&[], &[]).await;
    let job = |offset: u8| vec![offset; 50_000];
    for offset in 0..100 {
        client.produce("jobs", 0, batch([&job(offset)[..]])).await;
    }
    broker.restart().await;
    let mut member = Member::new(&broker, topic, "a").limited_to(10);
    let mut values = Vec::new();
    while values.len() < 100 {
        drop_from_page_cache(&broker.dir().join("jobs-0"));
        values.extend(member.fetch().await.records.into_iter().map(|record| record.value.unwrap()));
    }
    assert!(values.into_iter().eq((0..100).map(job)));
}

#[tokio::test]
async fn a_member_that_dies_while_it_waits_gives_its_records_back_at_once() {
    let (broker, mut client, topic) = start(&[], &[]).await;
    let mut dying = Member::new(&broker, topic, "a");
    let mut other = Member::new(&broker, topic, "b");
    dying.send().await;
    client.produce("jobs", 0, jobs(3)).await;
    assert_eq!(dying.receive().await.acquired, [(0, 2, 1)]);
    dying.request.max_wait_ms = i32::MAX;
    dying.send().await;
    other.send().await;
    drop(dying);
    assert_eq!(other.receive().await.acquired, [(0, 2, 2)]);
}

#[tokio::test]
async fn an_expired_lock_wakes_a_member_that_waits() {
    let (broker, mut client, topic) = start(&[], &[("share.record.lock.duration.ms", "1000")]).await;
    client.produce("jobs", 0, jobs(1)).await;
    let mut slow = Member::new(&broker, topic, "a");
    assert_eq!(slow.fetch().await.acquired, [(0, 0, 1)]);
    assert_eq!(Member::new(&broker, topic, "b").fetch().await.acquired, [(0, 0, 2)]);
    assert_eq!(slow.acknowledge(0, &[ACCEPT]).await, "INVALID_RECORD_STATE");
}

#[tokio::test]
async fn new_offsets_count_although_an_old_session_lingers() {
    let (broker, mut client, topic) = start(&[], &[]).await;
    client.produce("jobs", 0, jobs(3)).await;
    let mut frozen = Member::new(&broker, topic, "a");
    frozen.fetch().await;
    assert_eq!(frozen.acknowledge(0, &[ACCEPT; 3]).await, "NONE");
    move_to(&mut client, topic, 2, 1).await;
    assert_eq!(Member::new(&broker, topic, "b").fetch().await.acquired, [(1, 2, 1)]);
}

#[tokio::test]
async fn a_member_that_takes_few_records_of_a_large_batch_is_sent_no_others() {
    for compression in [Compression::NONE, Compression::new(Codec::Lz4)] {
        let (broker, mut client, topic) = start(&[], &[]).await;
        let mut large = BatchBuilder::new(compression);
        for number in 0..10_000 {
            large.append(now_ms(), None, Some(number.to_string().as_bytes()), []);
        }
        client.produce("jobs", 0, large.build().unwrap()).await;
        assert_eq!(Member::new(&broker, topic, "a").limited_to(700).fetch().await.records.len(), 700);
        move_to(&mut client, topic, 2, 7000).await;
        let got = Member::new(&broker, topic, "b").limited_to(2).fetch().await;
        let records: Vec<_> = got.records.into_iter().map(|it| (it.offset.0, it.value.unwrap())).collect();
        assert_eq!(records, [(7000, "7000".into()), (7001, "7001".into())]);
    }
}

#[tokio::test]
async fn the_isolation_level_decides_whether_aborted_and_open_records_are_handed_out() {
    for (level, expected) in [("read_committed", &[2][..]), ("read_uncommitted", &[0, 2, 4])] {
        let (broker, mut client, _) = start(&[], &[("share.isolation.level", level)]).await;
        let topic = client.create_topic("t", 1, &[]).await;
        move_to(&mut client, topic, 1, 0).await;
        client.create_topic("__transaction_state", 1, &[]).await;
        transactions::script_for(&broker);
        for (sequence, commits) in [(0, Some(false)), (1, Some(true)), (2, None)] {
            let request =
                transactions::in_transaction(0, transactions::transactional((7, 0), sequence, "job"));
            assert_eq!(client.call(11, &request).await.responses[0].partition_responses[0].error_code, 0);
            if let Some(commits) = commits {
                assert_eq!(
                    transactions::end(&mut client, transactions::End::of((7, 0), commits), ("t", 0)).await,
                    "NONE"
                );
            }
        }
        let got = Member::new(&broker, topic, "a").fetch().await;
        assert_eq!(got.acquired, expected.iter().map(|&offset| (offset, offset, 1)).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn a_rejected_record_becomes_a_dead_letter_with_kafkas_headers() {
    let group = [
        ("errors.deadletterqueue.topic.name", "dlq.jobs"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let (broker, mut client, topic) = start(&[], &group).await;
    let letters =
        client.create_topic("dlq.jobs", 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
    move_to(&mut client, letters, 1, 0).await;
    client.produce("jobs", 0, batch([&b"good"[..], b"bad"])).await;
    let mut member = Member::new(&broker, topic, "a");
    member.fetch().await;
    assert_eq!(member.acknowledge(0, &[ACCEPT, REJECT]).await, "NONE");
    let [letter] = &Member::new(&broker, letters, "b").fetch().await.records[..] else {
        panic!("not one letter")
    };
    assert_eq!(letter.value.as_ref().unwrap(), "bad");
    let values: Vec<_> = letter.headers.iter().map(|header| header.value.clone().unwrap()).collect();
    assert_eq!(values, ["jobs", "0", "1", "g", "1", "Offset rejected by client."]);
}

#[tokio::test]
async fn a_dead_letter_is_retried_until_its_topic_accepts_it() {
    let (broker, mut client, topic) = start(&[], &[("errors.deadletterqueue.topic.name", "dlq.jobs")]).await;
    let too_small = [("errors.deadletterqueue.group.enable", "true"), ("max.message.bytes", "100")];
    let letters = client.create_topic("dlq.jobs", 1, &too_small).await;
    move_to(&mut client, letters, 1, 0).await;
    client.produce("jobs", 0, jobs(1)).await;
    let mut member = Member::new(&broker, topic, "a");
    member.fetch().await;
    assert_eq!(member.acknowledge(0, &[REJECT]).await, "NONE");
    let mut reader = Member::new(&broker, letters, "b");
    reader.request.max_wait_ms = 300;
    assert_eq!(reader.fetch().await.acquired, []);
    configure(&mut client, 2, "dlq.jobs", &[("max.message.bytes", "1000")]).await;
    reader.request.max_wait_ms = 25_000;
    assert_eq!(reader.fetch().await.acquired, [(0, 0, 1)]);
}

#[tokio::test]
async fn a_fetch_of_no_bytes_acknowledges_and_acquires_nothing() {
    let (broker, mut client, topic) = start(&[], &[]).await;
    client.produce("jobs", 0, jobs(2)).await;
    let mut member = Member::new(&broker, topic, "a").limited_to(1);
    assert_eq!(member.fetch().await.acquired, [(0, 0, 1)]);
    member.request.max_bytes = 0;
    member.request.max_wait_ms = i32::MAX;
    member.send().await;
    let response = member.client.receive::<ShareFetchRequest>().await;
    assert_eq!((response.error_code, response.responses.len()), (0, 0));
    let accepted = AcknowledgementBatch { acknowledge_types: vec![ACCEPT], ..Default::default() };
    member.request.topics[0].partitions[0].acknowledgement_batches.push(accepted);
    assert_eq!(member.fetch().await.acquired, []);
    member.request.max_bytes = 1;
    assert_eq!(member.fetch().await.acquired, [(1, 1, 1)]);
}

fn delayed(times: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::NONE);
    for time in times {
        let header = HeaderRef { key: NOT_BEFORE_HEADER.as_bytes(), value: Some(time.as_bytes()) };
        builder.append(now_ms(), None, Some(b"job"), [header]);
    }
    builder.build().unwrap()
}

#[tokio::test]
async fn a_delayed_record_comes_at_its_time_and_holds_no_other_up_over_a_restart() {
    let (mut broker, mut client, topic) = start(&[("klamm.delivery.delay.enable", "true")], &[]).await;
    let rejected = client.produce("jobs", 0, delayed(&["0", "tomorrow"])).await;
    assert_eq!((name_of(rejected.error_code), rejected.record_errors[0].batch_index), ("INVALID_RECORD", 1));
    client.produce("jobs", 0, delayed(&["2999-01-01T00:00:00Z", "1"])).await;
    let mut member = Member::new(&broker, topic, "a");
    assert_eq!(member.fetch().await.acquired, [(1, 1, 1)]);
    assert_eq!(member.acknowledge(1, &[ACCEPT]).await, "NONE");
    broker.restart().await;
    let due_ms = now_ms() + 300;
    broker.connect().produce("jobs", 0, delayed(&[&due_ms.to_string()])).await;
    assert_eq!(Member::new(&broker, topic, "b").fetch().await.acquired, [(2, 2, 1)]);
    assert!(now_ms() >= due_ms, "never early");
}

#[tokio::test]
async fn records_that_are_released_again_and_again_come_in_ever_smaller_parts() {
    let (broker, mut client, topic) = start(&[], &[]).await;
    client.produce("jobs", 0, jobs(20)).await;
    let mut member = Member::new(&broker, topic, "a");
    for (count, delivery) in [20, 20, 20, 10, 1].into_iter().zip(1..) {
        assert_eq!(member.fetch().await.acquired, [(0, i64::from(count) - 1, delivery)]);
        assert_eq!(member.acknowledge(0, &[RELEASE].repeat(usize::try_from(count).unwrap())).await, "NONE");
    }
}

#[tokio::test]
async fn the_limits_of_the_broker_bound_deliveries_locks_and_sessions() {
    let limits = [
        ("group.share.delivery.count.limit", "2"),
        ("group.share.partition.max.record.locks", "100"),
        ("group.share.max.share.sessions", "1"),
    ];
    let (broker, mut client, topic) = start_with(&limits, &[], &[]).await;
    client.produce("jobs", 0, jobs(1)).await;
    let mut member = Member::new(&broker, topic, "a");
    for delivery in 1..=2 {
        assert_eq!(member.fetch().await.acquired, [(0, 0, delivery)]);
        member.acknowledge(0, &[RELEASE]).await;
    }
    for _ in 0..3 {
        client.produce("jobs", 0, jobs(50)).await;
    }
    assert_eq!(member.fetch().await.acquired, [(1, 100, 1)]);
    let mut other = Member::new(&broker, topic, "b");
    assert_eq!(name_of(other.client.call(2, &other.request).await.error_code), "SHARE_SESSION_LIMIT_REACHED");
}

#[tokio::test]
async fn a_dead_letter_topic_may_have_the_prefix_that_is_set_at_run_time() {
    let (broker, mut client, topic) =
        start(&[], &[("errors.deadletterqueue.topic.name", "failed.jobs")]).await;
    let letters =
        client.create_topic("failed.jobs", 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
    move_to(&mut client, letters, 1, 0).await;
    configure(&mut client, 4, "", &[("errors.deadletterqueue.topic.name.prefix", "failed.")]).await;
    client.produce("jobs", 0, jobs(1)).await;
    let mut member = Member::new(&broker, topic, "a");
    member.fetch().await;
    assert_eq!(member.acknowledge(0, &[REJECT]).await, "NONE");
    assert_eq!(Member::new(&broker, letters, "b").fetch().await.acquired, [(0, 0, 1)]);
}
