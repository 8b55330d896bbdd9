//! The settings of the group and transaction coordinators.

use klamm_config::table;
use klamm_config::{Scope, Value};
use klamm_protocol::Request;
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;

use crate::coordinators::{groups, share_groups, streams_groups};
use crate::support::in_process::{Client, GROUP, TestBroker, name_of};
use crate::support::{Server, eventually, klamm, run, run_with_input};

/// Repeats a request until its coordinator is ready.
async fn settled<R: Request>(
    client: &mut Client,
    request: &R,
    code: impl Fn(&R::Response) -> i16,
) -> R::Response {
    eventually("the coordinator is ready", async || {
        Some(client.call_latest(request).await)
            .filter(|response| !name_of(code(response)).contains("COORDINATOR"))
    })
    .await
}

fn consumer(member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "consumer".into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

fn share(member: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest { member_id: member.into(), ..share_groups::heartbeat("share", 0, "t") }
}

/// The bounds of group keys, with the key that each bounds and its own default.
fn bounds() -> impl Iterator<Item = (&'static str, &'static str, i64)> {
    table::keys(Scope::Group).filter(|key| !key.internal).flat_map(|key| {
        let (kind, name) = key.name.split_once('.').unwrap();
        ["min", "max"].into_iter().filter_map(move |side| {
            let bound = table::find(
                Scope::Broker,
                &format!("group.{kind}.{side}.{}", name.trim_start_matches("num.")),
            )?;
            let Some(Value::Integer(default)) = bound.default_value() else { return None };
            Some((bound.name, key.name, default))
        })
    })
}

#[tokio::test]
async fn the_bounds_of_a_broker_decide_what_a_group_may_set() {
    let raised: Vec<(&str, String)> =
        bounds().map(|(bound, _, default)| (bound, (default + 1).to_string())).collect();
    assert!(raised.len() > 20, "{raised:?}");
    let broker =
        TestBroker::with(1, &raised.iter().map(|(key, value)| (*key, value.as_str())).collect::<Vec<_>>())
            .await;
    let mut client = broker.connect();
    for (bound, key, default) in bounds() {
        let outside = if bound.split('.').nth(2) == Some("min") { default } else { default + 2 };
        assert_eq!(client.set(GROUP, bound, key, &(default + 1).to_string()).await, "NONE", "{bound}");
        assert_eq!(client.set(GROUP, bound, key, &outside.to_string()).await, "INVALID_CONFIG", "{bound}");
    }
}

#[tokio::test]
async fn members_receive_the_intervals_of_the_broker_or_of_their_group() {
    let settings = [
        ("group.consumer.heartbeat.interval.ms", "6001"),
        ("group.share.heartbeat.interval.ms", "6002"),
        ("group.streams.heartbeat.interval.ms", "6003"),
        ("group.streams.task.offset.interval.ms", "60004"),
        ("group.streams.acceptable.recovery.lag", "6005"),
    ];
    let broker = TestBroker::with(1, &settings).await;
    let client = &mut groups::ready(&broker).await;
    let told = async |client: &mut Client| {
        let consumer = settled(client, &consumer("m"), |it| it.error_code).await;
        let share = settled(client, &share("m"), |it| it.error_code).await;
        let streams = settled(client, &streams_groups::join("streams"), |it| it.error_code).await;
        let [beat, report] = [streams.heartbeat_interval_ms, streams.task_offset_interval_ms];
        (
            [consumer.heartbeat_interval_ms, share.heartbeat_interval_ms, beat, report],
            streams.acceptable_recovery_lag,
        )
    };
    assert_eq!(told(client).await, ([6001, 6002, 6003, 60004], 6005));
    for (key, value) in settings {
        let key = key.strip_prefix("group.").unwrap();
        let group = key.split('.').next().unwrap();
        assert_eq!(client.set(GROUP, group, key, &value.replacen('6', "7", 1)).await, "NONE");
    }
    eventually("the groups' own values count", async || {
        told(client).await == ([7001, 7002, 7003, 70004], 7005)
    })
    .await;
}

#[tokio::test]
async fn the_limits_of_groups_and_transactions_reject_what_exceeds_them() {
    let settings = [
        ("group.consumer.max.size", "1"),
        ("group.share.max.size", "1"),
        ("group.max.session.timeout.ms", "9999"),
        ("offset.metadata.max.bytes", "3"),
        ("transaction.max.timeout.ms", "1000"),
    ];
    let broker = TestBroker::with(1, &settings).await;
    let client = &mut groups::ready(&broker).await;
    client.create_topic("t", 1, &[]).await;
    for (member, code) in [("first", "NONE"), ("second", "GROUP_MAX_SIZE_REACHED")] {
        assert_eq!(name_of(settled(client, &consumer(member), |it| it.error_code).await.error_code), code);
        assert_eq!(name_of(settled(client, &share(member), |it| it.error_code).await.error_code), code);
    }
    let joined = settled(client, &groups::join("classic", ""), |it| it.error_code).await;
    assert_eq!(name_of(joined.error_code), "INVALID_SESSION_TIMEOUT");

    let mut commit = groups::commit("classic", 0, 0);
    commit.topics[0].partitions[0].committed_metadata = Some("four".into());
    assert_eq!(
        name_of(client.call(9, &commit).await.topics[0].partitions[0].error_code),
        "OFFSET_METADATA_TOO_LARGE"
    );

    client
        .call_latest(&FindCoordinatorRequest {
            key_type: 1,
            coordinator_keys: vec!["x".into()],
            ..Default::default()
        })
        .await;
    for (transaction_timeout_ms, code) in [(1_000, "NONE"), (1_001, "INVALID_TRANSACTION_TIMEOUT")] {
        let request = InitProducerIdRequest {
            transactional_id: Some("x".into()),
            transaction_timeout_ms,
            ..Default::default()
        };
        assert_eq!(name_of(settled(client, &request, |it| it.error_code).await.error_code), code);
    }
}

#[test]
fn the_coordinators_topics_get_their_segment_sizes_and_codecs() {
    let topics = [
        ("offsets.topic", "__consumer_offsets"),
        ("transaction.state.log", "__transaction_state"),
        ("share.coordinator.state.topic", "__share_group_state"),
    ];
    let settings = topics.map(|(prefix, _)| {
        [format!("--set={prefix}.segment.bytes=7654321"), format!("--set={prefix}.num.partitions=1")]
    });
    let codecs = [
        "--set=offsets.topic.compression.codec=1",
        "--set=share.coordinator.state.topic.compression.codec=4",
    ];
    let broker =
        Server::start(&settings.iter().flatten().map(String::as_str).chain(codecs).collect::<Vec<_>>());
    let line = ["produce", "t", "--transactional-id", "x", "-b", broker.address()];
    run_with_input(klamm().args(line), "a\n").succeeded();
    broker.run(&["groups", "reset", "queue", "--share", "t", "--to", "0", "--execute"]).succeeded();
    for (_, topic) in topics {
        let found =
            broker.run(&["configs", "get", &format!("topic:{topic}"), "segment.bytes", "--json"]).json();
        assert_eq!(found[0]["value"], "7654321", "{topic}");
    }
    for (topic, codec) in [("__consumer_offsets", "gzip"), ("__share_group_state", "zstd")] {
        let segment = broker.dir().join(format!("{topic}-0/00000000000000000000.log"));
        assert!(run(klamm().arg("dump-segment").arg(segment)).succeeded().contains(codec), "{topic}");
    }
}
