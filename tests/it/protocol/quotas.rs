//! Client quotas at a broker whose time is moved: who is over one is told so, and then waits.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::Str;
use klamm_protocol::messages::alter_client_quotas_request as alter;
use klamm_protocol::messages::alter_client_quotas_request::AlterClientQuotasRequest;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::messages::describe_client_quotas_request::{ComponentData, DescribeClientQuotasRequest};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::fetch_response::FetchResponse;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_types::{Clock as _, ManualClock};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream, UnixStream};

use crate::support::Deadline;
use crate::support::in_process::{Client, TestBroker, batch, name_of, now_ms, produce_request};

/// What [`Client`] calls itself.
const SELF: Parts<'static> = &[("client-id", Some("test"))];

type Parts<'a> = &'a [(&'a str, Option<&'a str>)];

struct Fixture {
    node: RunningNode,
    clock: Arc<ManualClock>,
    dir: TempDir,
}

impl Fixture {
    async fn start() -> Self {
        Self::on(tempfile::tempdir().unwrap()).await
    }

    async fn on(dir: TempDir) -> Self {
        let layers = Layers {
            dirs: vec![dir.path().to_owned()],
            listen: vec!["127.0.0.1:0".to_owned()],
            ..Layers::default()
        };
        let (config, _) = BrokerConfig::load(layers).unwrap();
        let clock = ManualClock::new(now_ms());
        let options = NodeOptions { clock: Arc::<ManualClock>::clone(&clock), ..NodeOptions::new(config) };
        Self { node: RunningNode::start(options).await.unwrap(), clock, dir }
    }

    fn connect(&self) -> Client {
        let (ours, theirs) = UnixStream::pair().unwrap();
        self.node.attach(theirs);
        Client::over(ours)
    }

    /// A connection from an address of this machine, which has asked for something.
    async fn connect_from(&self, address: &str) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(format!("{address}:0").parse().unwrap()).unwrap();
        let listener = self.node.ready().listeners[0].to_string();
        let mut stream = socket.connect(listener.parse().unwrap()).await.unwrap();
        // ApiVersions 0 of nobody.
        stream.write_all(b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\xff\xff").await.unwrap();
        stream
    }

    /// Moves time until `future` resolves: for how long.
    async fn passes_until<T>(&self, future: impl Future<Output = T>) -> (T, Duration) {
        let start = self.clock.elapsed();
        let moving = async {
            let deadline = Deadline::new("the throttled request is served");
            loop {
                deadline.check();
                tokio::task::yield_now().await;
                self.clock.advance(Duration::from_millis(1));
            }
        };
        tokio::select! {
            biased;
            outcome = future => (outcome, self.clock.elapsed().saturating_sub(start)),
            () = moving => unreachable!(),
        }
    }

    /// Moves time until the client is no longer held back: after `hold_ms`, and not before.
    async fn is_held_for(&self, client: &mut Client, hold_ms: i32) {
        client.send(12, &MetadataRequest::default()).await;
        let hold = Duration::from_millis(u64::try_from(hold_ms).unwrap());
        self.clock.advance(hold - Duration::from_millis(1));
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert!(client.stream.try_read(&mut [0]).is_err(), "it is held back for {hold_ms} ms");
        self.clock.advance(Duration::from_millis(1));
        client.receive::<MetadataRequest>().await;
    }
}

fn entry(parts: Parts<'_>, ops: &[(&str, f64)]) -> alter::EntryData {
    let part = |&(kind, name): &(&str, Option<&str>)| alter::EntityData {
        entity_type: kind.into(),
        entity_name: name.map(Into::into),
        ..Default::default()
    };
    let op = |&(key, value): &(&str, f64)| alter::OpData { key: key.into(), value, ..Default::default() };
    alter::EntryData {
        entity: parts.iter().map(part).collect(),
        ops: ops.iter().map(op).collect(),
        ..Default::default()
    }
}

async fn set(client: &mut Client, parts: Parts<'_>, ops: &[(&str, f64)]) {
    let request = AlterClientQuotasRequest { entries: vec![entry(parts, ops)], ..Default::default() };
    let response = client.call_latest(&request).await;
    assert_eq!(name_of(response.entries[0].error_code), "NONE", "{:?}", response.entries[0].error_message);
}

fn fetch(topic: &str, partition_max_bytes: i32) -> FetchRequest {
    let partition = FetchPartition { partition_max_bytes, ..Default::default() };
    let topic = FetchTopic { topic: topic.into(), partitions: vec![partition], ..Default::default() };
    FetchRequest { max_bytes: 50 << 20, topics: vec![topic], ..Default::default() }
}

fn fetched_bytes(response: &FetchResponse) -> usize {
    response.responses[0].partitions[0].records.as_ref().map_or(0, klamm_protocol::Records::len)
}

#[tokio::test]
async fn a_producer_over_its_rate_gets_its_throttle_time() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect();
    client.create_topic("t", 1, &[]).await;
    let value = vec![b'x'; 100_000];
    let request = produce_request("t", 0, -1, batch([&value[..]]));
    assert_eq!(client.call(12, &request).await.throttle_time_ms, 0);
    set(&mut client, SELF, &[("producer_byte_rate", 10_000.0)]).await;
    let first = client.call(12, &request).await;
    assert_eq!(first.responses[0].partition_responses[0].error_code, 0, "its records are taken all the same");
    // A little more than 100,000 bytes at 10,000 a second; ten seconds before it were free.
    assert!((1..100).contains(&first.throttle_time_ms), "{}", first.throttle_time_ms);
    fixture.is_held_for(&mut client, first.throttle_time_ms).await;
    let second = client.call(12, &request).await;
    assert!((9_900..10_100).contains(&second.throttle_time_ms), "{}", second.throttle_time_ms);
    assert_eq!(fixture.connect().call(12, &MetadataRequest::default()).await.throttle_time_ms, 0);
    fixture.is_held_for(&mut client, second.throttle_time_ms).await;
}

#[tokio::test]
async fn a_producer_is_throttled_while_its_responses_wait_for_the_disk() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect();
    client.create_topic("t", 1, &[]).await;
    set(&mut client, SELF, &[("producer_byte_rate", 100.0)]).await;
    let value = vec![b'x'; 2_000];
    for _ in 0..3 {
        client.send(12, &produce_request("t", 0, -1, batch([&value[..]]))).await;
    }
    assert!(client.receive::<ProduceRequest>().await.throttle_time_ms > 0);
    let fetched = fixture.connect().call(12, &fetch("t", 1 << 20)).await;
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, 1);
    assert!(client.stream.try_read(&mut [0]).is_err());
}

#[tokio::test]
async fn a_producer_with_acks_0_is_throttled_too() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect();
    client.create_topic("t", 1, &[]).await;
    set(&mut client, SELF, &[("producer_byte_rate", 100.0)]).await;
    let value = vec![b'x'; 2_000];
    let request = produce_request("t", 0, 0, batch([&value[..]]));
    client.send(12, &request).await;
    client.expect_no_response();
    client.send(12, &MetadataRequest::default()).await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(client.stream.try_read(&mut [0]).is_err());
    fixture.clock.advance(Duration::from_secs(12));
    client.receive::<MetadataRequest>().await;
}

#[tokio::test]
async fn a_consumer_gets_no_more_than_its_rate_allows() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect();
    client.create_topic("t", 1, &[]).await;
    // Small enough that a response is filled up with the front of a batch.
    let value = vec![b'x'; 4_000];
    for _ in 0..50 {
        assert_eq!(client.produce("t", 0, batch([&value[..]])).await.error_code, 0);
    }
    let all = client.call(12, &fetch("t", 1 << 20)).await;
    assert!(fetched_bytes(&all) > 200_000);
    set(&mut client, SELF, &[("consumer_byte_rate", 5_000.0)]).await;
    let some = client.call(12, &fetch("t", 1 << 20)).await;
    assert!(
        (40_000..=50_000).contains(&fetched_bytes(&some)),
        "what ten seconds allow: {}",
        fetched_bytes(&some)
    );
    assert!((1..100).contains(&some.throttle_time_ms), "for what stands around the records");
    fixture.is_held_for(&mut client, some.throttle_time_ms).await;
    let more = client.call(12, &fetch("t", 1 << 20)).await;
    assert!((9_900..10_100).contains(&more.throttle_time_ms), "{}", more.throttle_time_ms);
    let mut follower = fixture.connect();
    let request = FetchRequest { replica_id: 2, ..fetch("t", 1 << 20) };
    assert_eq!(follower.call(12, &request).await.throttle_time_ms, 0, "replication is no client");
    fixture.is_held_for(&mut client, more.throttle_time_ms).await;
}

#[tokio::test]
async fn processor_time_is_limited_for_all_requests() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect();
    set(&mut client, &[("user", None)], &[("request_percentage", 1e-9)]).await;
    // What the quota was set with counts no more than the response to it: both came before.
    client.call_latest(&MetadataRequest::default()).await;
    let response = client.call_latest(&MetadataRequest::default()).await;
    assert_eq!(response.throttle_time_ms, 1_000, "one sample at most");
    fixture.is_held_for(&mut client, 1_000).await;
}

#[tokio::test]
async fn quotas_are_described_by_what_they_are_for_and_are_there_after_a_restart() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect();
    let entities: [Parts<'_>; 5] = [
        SELF,
        &[("client-id", None)],
        &[("client-id", Some("test")), ("user", Some("anna"))],
        &[("user", None)],
        &[("ip", Some("10.0.0.1"))],
    ];
    for parts in entities {
        let key = if parts[0].0 == "ip" { "connection_creation_rate" } else { "producer_byte_rate" };
        set(&mut client, parts, &[(key, 100.0)]).await;
    }
    let exact = 0;
    let default = 1;
    let any = 2;
    type Filter<'a> = &'a [(&'a str, i8, Option<&'a str>)];
    let requested: [(Filter<'_>, bool, &[usize]); 9] = [
        (&[], false, &[0, 1, 2, 3, 4]),
        (&[], true, &[]),
        (&[("client-id", exact, Some("test"))], true, &[0]),
        (&[("client-id", exact, Some("test"))], false, &[0, 2]),
        (&[("client-id", default, None)], false, &[1]),
        (&[("client-id", any, None)], false, &[0, 1, 2]),
        (&[("user", any, None), ("client-id", exact, Some("test"))], true, &[2]),
        (&[("user", exact, Some("bert"))], false, &[]),
        (&[("ip", any, None)], true, &[4]),
    ];
    for version in 0..=1 {
        for (filter, strict, expected) in &requested {
            let response = client.call(version, &describe(filter, *strict)).await;
            let found = response.entries.unwrap();
            let mut found: Vec<Vec<(String, Option<String>)>> = found.iter().map(parts_of).collect();
            let mut expected_entities: Vec<Vec<(String, Option<String>)>> = expected
                .iter()
                .map(|at| {
                    entities[*at].iter().map(|(kind, name)| ((*kind).into(), name.map(Into::into))).collect()
                })
                .collect();
            found.sort();
            expected_entities.sort();
            assert_eq!(found, expected_entities, "{filter:?}");
        }
    }
    let wrong: [(Filter<'_>, &str); 6] = [
        (&[("", any, None)], "INVALID_REQUEST"),
        (&[("group", any, None)], "UNSUPPORTED_VERSION"),
        (&[("user", exact, None)], "INVALID_REQUEST"),
        (&[("user", any, Some("anna"))], "INVALID_REQUEST"),
        (&[("user", any, None), ("user", default, None)], "INVALID_REQUEST"),
        (&[("user", any, None), ("ip", any, None)], "INVALID_REQUEST"),
    ];
    for (filter, code) in wrong {
        let response = client.call_latest(&describe(filter, false)).await;
        assert_eq!((name_of(response.error_code), response.entries), (code, None), "{filter:?}");
    }

    client.create_topic("t", 1, &[]).await;
    drop(client);
    fixture.node.shutdown().await.unwrap();
    let again = Fixture::on(fixture.dir).await;
    let value = vec![b'x'; 10_000];
    let request: ProduceRequest = produce_request("t", 0, -1, batch([&value[..]]));
    let first = again.connect().call(12, &request).await;
    assert!(first.throttle_time_ms > 80_000, "in force from the first answer: {}", first.throttle_time_ms);
}

fn describe(filter: &[(&str, i8, Option<&str>)], strict: bool) -> DescribeClientQuotasRequest {
    let component = |&(kind, match_type, name): &(&str, i8, Option<&str>)| ComponentData {
        entity_type: kind.into(),
        match_type,
        match_: name.map(Into::into),
        ..Default::default()
    };
    DescribeClientQuotasRequest {
        components: filter.iter().map(component).collect(),
        strict,
        ..Default::default()
    }
}

fn parts_of(
    entry: &klamm_protocol::messages::describe_client_quotas_response::EntryData,
) -> Vec<(String, Option<String>)> {
    let name = |name: &Option<Str>| name.as_ref().map(ToString::to_string);
    entry.entity.iter().map(|part| (part.entity_type.to_string(), name(&part.entity_name))).collect()
}

fn topics(names: &[&str], num_partitions: i32) -> CreateTopicsRequest {
    let topic = |name: &&str| CreatableTopic {
        name: (*name).into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    CreateTopicsRequest { topics: names.iter().map(topic).collect(), ..Default::default() }
}

#[tokio::test]
async fn topics_beyond_the_quota_are_put_off_or_their_client_is_held_back() {
    let fixture = Fixture::start().await;
    let mut client = fixture.connect();
    set(&mut client, SELF, &[("controller_mutation_rate", 1.0)]).await;
    let response = client.call(7, &topics(&["a", "b"], 12)).await;
    let codes: Vec<_> = response.topics.iter().map(|topic| name_of(topic.error_code)).collect();
    assert_eq!(codes, ["NONE", "THROTTLING_QUOTA_EXCEEDED"], "eleven at once, and what began within them");
    assert_eq!(response.throttle_time_ms, 1_000);
    fixture.is_held_for(&mut client, 1_000).await;
    let response = client.call(5, &topics(&["b"], 3)).await;
    assert_eq!((name_of(response.topics[0].error_code), response.throttle_time_ms), ("NONE", 3_000));
    fixture.is_held_for(&mut client, 3_000).await;
}

/// Whether the broker answers, or closes the connection.
async fn gets_response(stream: &mut TcpStream) -> bool {
    stream.read_i32().await.is_ok()
}

#[tokio::test]
async fn an_address_that_connects_too_fast_is_rejected_after_a_while_and_nobody_else() {
    let fixture = Fixture::start().await;
    let mut admin = fixture.connect();
    set(&mut admin, &[("ip", Some("127.0.0.1"))], &[("connection_creation_rate", 1.0)]).await;
    for _ in 0..10 {
        assert!(gets_response(&mut fixture.connect_from("127.0.0.1").await).await);
    }
    let mut eleventh = fixture.connect_from("127.0.0.1").await;
    assert!(gets_response(&mut fixture.connect_from("127.0.0.2").await).await);
    let silence = eleventh.try_read(&mut [0]).map_err(|error| error.kind());
    assert_eq!(silence, Err(std::io::ErrorKind::WouldBlock), "it is neither served nor closed");
    let (responded, after) = fixture.passes_until(gets_response(&mut eleventh)).await;
    assert!(!responded && after >= Duration::from_secs(1), "{after:?}");
    set(&mut admin, &[("ip", Some("127.0.0.1"))], &[("connection_creation_rate", 100.0)]).await;
    assert!(gets_response(&mut fixture.connect_from("127.0.0.1").await).await);
}

async fn configure(client: &mut Client, name: &str, value: &str) {
    let config = AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: "1".into(),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = client.call_latest(&request).await.responses.remove(0);
    assert_eq!(name_of(response.error_code), "NONE", "{:?}", response.error_message);
}

#[tokio::test]
async fn a_listener_takes_connections_no_faster_than_it_may_and_no_more() {
    for rate in ["max.connection.creation.rate", "listener.name.plaintext.max.connection.creation.rate"] {
        let fixture = Fixture::start().await;
        configure(&mut fixture.connect(), rate, "1").await;
        for _ in 0..10 {
            assert!(gets_response(&mut fixture.connect_from("127.0.0.1").await).await);
        }
        let mut eleventh = fixture.connect_from("127.0.0.2").await;
        let (responded, after) = fixture.passes_until(gets_response(&mut eleventh)).await;
        assert!(responded && after >= Duration::from_secs(1), "{rate}: {after:?}");
    }
    for max in ["max.connections", "listener.name.plaintext.max.connections"] {
        let fixture = Fixture::start().await;
        configure(&mut fixture.connect(), max, "1").await;
        let mut first = fixture.connect_from("127.0.0.1").await;
        assert!(gets_response(&mut first).await);
        let mut second = fixture.connect_from("127.0.0.1").await;
        for _ in 0..1_000 {
            tokio::task::yield_now().await;
        }
        assert!(second.try_read(&mut [0]).is_err(), "{max}: it waits");
        drop(first);
        assert!(gets_response(&mut second).await);
    }
}

#[tokio::test]
async fn another_users_quota_leaves_pipelined_requests_their_shared_writes() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    // The first batch of a segment is written alone.
    client.produce("t", 0, batch([&b"x"[..]])).await;
    let quotas = [("producer_byte_rate", 1_000.0), ("request_percentage", 1.0)];
    set(&mut client, &[("user", Some("other"))], &quotas).await;
    set(&mut client, &[("client-id", Some("other"))], &quotas).await;
    let writes = || -> u64 {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("syscw: ")).unwrap().parse().unwrap()
    };
    // The broker shares this thread, so it reads the requests together.
    for _ in 0..50 {
        client.send(12, &produce_request("t", 0, 1, batch([&b"x"[..]]))).await;
    }
    let before = writes();
    for offset in 1..=50 {
        let response = client.receive::<ProduceRequest>().await;
        assert_eq!(
            (response.responses[0].partition_responses[0].base_offset, response.throttle_time_ms),
            (offset, 0)
        );
    }
    assert!((1..10).contains(&(writes() - before)), "{} writes", writes() - before);
}
