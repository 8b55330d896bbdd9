//! The limits of responses, and what the requests for settings accept and describe.

use klamm_protocol::Records;
use klamm_protocol::messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest;
use klamm_protocol::messages::push_telemetry_request::PushTelemetryRequest;

use crate::support::in_process::{TestBroker, batch, name_of};
use crate::support::{Server, eventually_blocking};

#[tokio::test]
async fn responses_stay_within_the_limits_of_the_broker() {
    let limits = [
        ("fetch.max.bytes", "1024"),
        ("max.incremental.fetch.session.cache.slots", "0"),
        ("max.request.partition.size.limit", "2"),
    ];
    for (settings, expected) in [(&[][..], (3, true, 3)), (&limits[..], (1, false, 2))] {
        let broker = TestBroker::with(1, settings).await;
        let mut client = broker.connect();
        client.create_topic("t", 3, &[]).await;
        for _ in 0..3 {
            assert_eq!(client.produce("t", 0, batch([&[0; 2_000][..]])).await.error_code, 0);
        }
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }];
        let fetched = client.call(12, &FetchRequest { topics, session_epoch: 0, ..Default::default() }).await;
        let Some(Records::Inline(bytes)) = &fetched.responses[0].partitions[0].records else {
            panic!("no records")
        };
        let described = client.call_latest(&DescribeTopicPartitionsRequest::default()).await;
        assert_eq!(
            (bytes.len() / 2_000, fetched.session_id != 0, described.topics[0].partitions.len()),
            expected
        );
    }
}

#[test]
fn internal_keys_are_described_once_they_are_set_and_anything_can_be_subtracted() {
    let broker = Server::start(&["--topic", "t:1"]);
    for (entity, key, value) in
        [("topic:t", "internal.segment.bytes", "5000"), ("group:g", "streams.num.warmup.replicas", "3")]
    {
        let described = || broker.run(&["configs", "get", entity, "--all", "--json"]).succeeded();
        assert!(!described().contains(key));
        broker.run(&["configs", "set", entity, &format!("{key}={value}")]).succeeded();
        assert!(described().contains(key));
    }
    broker.run(&["configs", "set", "topic:t", "cleanup.policy-=nosuch"]).succeeded();
    broker.run(&["configs", "set", "topic:t", "cleanup.policy+=nosuch"]).failed(1);
}

#[test]
fn an_address_may_have_a_connection_limit_of_its_own_at_run_time() {
    let broker = Server::start(&[]);
    // The limit does not hold for the socket in the directory.
    broker.read(&["configs", "set", "broker", "max.connections.per.ip.overrides=127.0.0.1:0"]).succeeded();
    eventually_blocking("connections are refused", || {
        broker.run(&["topics", "list", "--timeout", "300ms"]).code == Some(1)
    });
    broker.read(&["configs", "unset", "broker", "max.connections.per.ip.overrides"]).succeeded();
    broker.run(&["topics", "list"]).succeeded();
}

#[tokio::test]
async fn client_metrics_stay_within_the_limit_of_the_broker() {
    const CLIENT_METRICS: i8 = 16;
    let broker =
        TestBroker::with(1, &[("telemetry.max.bytes", "100"), ("klamm.metrics.listener", "127.0.0.1:0")])
            .await;
    let mut client = broker.connect();
    assert_eq!(client.set(CLIENT_METRICS, "all", "metrics", "*").await, "NONE");
    let granted = client.call(0, &GetTelemetrySubscriptionsRequest::default()).await;
    assert_eq!(granted.telemetry_max_bytes, 100);
    let push = PushTelemetryRequest {
        client_instance_id: granted.client_instance_id,
        subscription_id: granted.subscription_id,
        metrics: vec![0; 101].into(),
        ..Default::default()
    };
    assert_eq!(name_of(client.call(0, &push).await.error_code), "TELEMETRY_TOO_LARGE");
}

#[test]
fn a_listener_may_have_a_connection_limit_for_the_whole_cluster() {
    let broker = Server::start(&[]);
    let settings =
        ["listener.name.plaintext.max.connections=1", "listener.name.plaintext.num.network.threads=2"];
    broker.read(&["configs", "set", "broker", settings[0], settings[1]]).succeeded();
    let _only = std::net::TcpStream::connect(broker.address()).unwrap();
    eventually_blocking("further connections wait", || {
        broker.run(&["topics", "list", "--timeout", "2s"]).code == Some(1)
    });
}
