//! Fetch sessions, share sessions and pushed client metrics.

use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest;
use klamm_protocol::messages::push_telemetry_request::PushTelemetryRequest;
use klamm_protocol::messages::share_fetch_request as share;
use klamm_types::Uuid;

use super::{Broker, call_many};
use crate::support::in_process::name_of;
use crate::support::ports::closed_port;

fn fetch(topic: &str, partitions: std::ops::Range<i32>) -> FetchRequest {
    let partitions = partitions.map(|partition| FetchPartition { partition, ..Default::default() }).collect();
    let topics = vec![FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
    FetchRequest { topics, session_epoch: 0, ..Default::default() }
}

fn share_fetch(member: usize, topic_id: Uuid, partitions: i32) -> share::ShareFetchRequest {
    let partition = |partition_index| share::FetchPartition { partition_index, ..Default::default() };
    let partitions = (0..partitions).map(partition).collect();
    share::ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some(member.to_string().into()),
        topics: vec![share::FetchTopic { topic_id, partitions, ..Default::default() }],
        ..Default::default()
    }
}

#[tokio::test]
async fn fetch_sessions_end_at_their_slots() {
    let broker = Broker::start(&[]);
    let mut client = broker.connect().await;
    client.create_topic("t", 100, &[]).await;
    let ids = call_many(&mut client, 12, 1_100, |_| fetch("t", 0..100), |response| response.session_id).await;
    assert_eq!(ids.iter().filter(|id| **id != 0).count(), 1_000);
    broker.memory.never_grew_by(64);
}

#[tokio::test]
async fn fetch_sessions_keep_few_unknown_partitions() {
    let broker = Broker::start(&[]);
    let mut client = broker.connect().await;
    for _ in 0..30 {
        assert_eq!(client.call(12, &fetch("unknown", 0..10_000)).await.session_id, 0);
    }
    let session_id = client.call(12, &fetch("unknown", 0..200)).await.session_id;
    assert_ne!(session_id, 0);
    for (session_epoch, code) in [(1, "NONE"), (2, "FETCH_SESSION_ID_NOT_FOUND")] {
        let request = FetchRequest { session_id, session_epoch, ..fetch("unknown", 200..400) };
        assert_eq!(name_of(client.call(12, &request).await.error_code), code);
    }
    broker.memory.never_grew_by(40);
}

#[tokio::test]
async fn a_fetch_that_repeats_a_partition_many_times_does_not_wait() {
    let broker = Broker::start(&[]);
    let mut client = broker.connect().await;
    client.create_topic("t", 1, &[]).await;
    let mut request = FetchRequest { min_bytes: 1, max_wait_ms: i32::MAX, ..fetch("t", 0..1) };
    request.topics[0].partitions = vec![FetchPartition::default(); 10_000];
    assert_eq!(client.call(12, &request).await.error_code, 0);
}

#[tokio::test]
async fn share_sessions_end_at_their_limit() {
    let broker = Broker::start(&[]);
    let mut client = broker.connect().await;
    let topic = client.create_topic("t", 100, &[]).await;
    let codes = call_many(
        &mut client,
        1,
        2_001,
        |member| share_fetch(member, topic, 100),
        |it| name_of(it.error_code),
    )
    .await;
    assert!(
        codes[..2_000].iter().all(|code| *code == "NONE") && codes[2_000] == "SHARE_SESSION_LIMIT_REACHED"
    );
    broker.memory.never_grew_by(48);
}

#[tokio::test]
async fn share_sessions_keep_few_unknown_partitions() {
    let broker = Broker::start(&[]);
    let mut client = broker.connect().await;
    for (member, partitions) in [200].into_iter().chain([10_000; 100]).enumerate() {
        let response = client.call(1, &share_fetch(member, Uuid([7; 16]), partitions)).await;
        let codes = response.responses[0].partitions.iter().map(|partition| name_of(partition.error_code));
        assert!(codes.eq((0..partitions).map(|_| "UNKNOWN_TOPIC_ID")));
    }
    for (member, code) in [(0, "NONE"), (1, "INVALID_SHARE_SESSION_EPOCH")] {
        let next =
            share::ShareFetchRequest { share_session_epoch: 1, ..share_fetch(member, Uuid([7; 16]), 0) };
        assert_eq!(name_of(client.call(1, &next).await.error_code), code);
    }
    broker.memory.never_grew_by(32);
}

/// A length-delimited Protobuf field.
fn field(number: u8, value: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    let mut length = value.len();
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    [&bytes, value].concat()
}

#[tokio::test]
async fn pushed_metrics_displace_older_ones() {
    let broker = Broker::start(&["--metrics", &closed_port()]);
    broker.serving.run(&["configs", "set", "client-metrics:all", "metrics=*"]).succeeded();
    let point = [&[6 << 3 | 1][..], &[0; 8]].concat();
    let gauge = |name: usize| {
        field(2, &[field(1, format!("m{name}").as_bytes()), field(5, &field(1, &point))].concat())
    };
    let metrics = field(1, &field(2, &(0..1_000).flat_map(gauge).collect::<Vec<_>>()));
    let mut client = broker.connect().await;
    let granted =
        call_many(&mut client, 0, 10_000, |_| GetTelemetrySubscriptionsRequest::default(), |it| it).await;
    for granted in &granted[..200] {
        let push = PushTelemetryRequest {
            client_instance_id: granted.client_instance_id,
            subscription_id: granted.subscription_id,
            metrics: metrics.clone().into(),
            ..Default::default()
        };
        assert_eq!(name_of(client.call(0, &push).await.error_code), "NONE");
    }
    broker.memory.never_grew_by(32);
}
