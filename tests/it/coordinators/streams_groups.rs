//! Streams groups over sockets. tests/interop/suites/streams_groups.py compares many more responses with Kafka's.

use klamm_protocol::messages::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_protocol::messages::list_groups_request::ListGroupsRequest;
use klamm_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use klamm_protocol::messages::streams_group_describe_request::StreamsGroupDescribeRequest;
use klamm_protocol::messages::streams_group_describe_response::DescribedGroup;
use klamm_protocol::messages::streams_group_heartbeat_request::{
    Endpoint, KeyValue, StreamsGroupHeartbeatRequest, Subtopology, TopicInfo, Topology,
};
use klamm_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use klamm_protocol::messages::streams_group_topology_description_update_request::StreamsGroupTopologyDescriptionUpdateRequest;
use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use serde_json::json;

use crate::coordinators::groups;
use crate::server::metrics;
use crate::support::in_process::{Client, TestBroker, name_of};
use crate::support::{eventually, klamm, run};

pub const NO_DELAYS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", "1"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
];

/// Member `m` joins with one subtopology, which reads `t` and has the compacted changelog `changelog`.
pub fn join(group: &str) -> StreamsGroupHeartbeatRequest {
    let compacted = KeyValue { key: "cleanup.policy".into(), value: "compact".into(), ..Default::default() };
    let changelog =
        TopicInfo { name: "changelog".into(), topic_configs: vec![compacted], ..Default::default() };
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        state_changelog_topics: vec![changelog],
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies: vec![subtopology], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("p".into()),
        ..heartbeat(group, 0)
    }
}

fn heartbeat(group: &str, member_epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "m".into(),
        member_epoch,
        ..Default::default()
    }
}

pub fn describe(group: &str) -> StreamsGroupDescribeRequest {
    StreamsGroupDescribeRequest { group_ids: vec![group.into()], ..Default::default() }
}

/// Repeats a request until the response has tasks, or a status with these words.
pub async fn until(
    connect: impl Fn() -> Client,
    request: &StreamsGroupHeartbeatRequest,
    words: &str,
) -> StreamsGroupHeartbeatResponse {
    eventually(words, || async {
        let response = connect().call(1, request).await;
        let has_status = response.status.iter().flatten().any(|status| status.status_detail.contains(words));
        (has_status || response.active_tasks.iter().flatten().count() > 0).then_some(response)
    })
    .await
}

async fn described(broker: &TestBroker) -> DescribedGroup {
    eventually("the group is loaded", || async {
        let group = broker.connect().call(1, &describe("g")).await.groups.remove(0);
        (!name_of(group.error_code).contains("COORDINATOR")).then_some(group)
    })
    .await
}

/// A broker whose topic `t` has two partitions.
async fn broker(settings: &[(&str, &str)]) -> (TestBroker, Client) {
    let broker = TestBroker::with(1, &[&NO_DELAYS, settings].concat()).await;
    let mut client = groups::ready(&broker).await;
    client.create_topic("t", 2, &[]).await;
    described(&broker).await;
    (broker, client)
}

#[tokio::test]
async fn a_join_creates_the_internal_topics_and_the_group_outlives_a_restart() {
    let (mut broker, mut client) = broker(&[]).await;
    let first = client.call(1, &join("g")).await;
    assert_eq!(first.status.unwrap()[0].status_detail, "internal topics are missing: changelog");
    let assigned = until(|| broker.connect(), &join("g"), "tasks").await;
    assert_eq!((&assigned.active_tasks.unwrap()[0].partitions[..], assigned.member_epoch), (&[0, 1][..], 3));
    let changelog = DescribeConfigsResource {
        resource_type: 2,
        resource_name: "changelog".into(),
        configuration_keys: Some(vec!["cleanup.policy".into()]),
        ..Default::default()
    };
    let configs =
        client.call(4, &DescribeConfigsRequest { resources: vec![changelog], ..Default::default() }).await;
    assert_eq!(configs.results[0].configs[0].value.as_deref(), Some("compact"));
    let before = described(&broker).await;
    assert_eq!((&*before.group_state, before.members.len()), ("Stable", 1));

    broker.restart().await;
    described(&broker).await;
    let mut client = broker.connect();
    let next = client.call(1, &heartbeat("g", 3)).await;
    assert_eq!((name_of(next.error_code), next.member_epoch, next.active_tasks), ("NONE", 3, None));
    assert_eq!(described(&broker).await, before);
    let delete = DeleteGroupsRequest { groups_names: vec!["g".into()], ..Default::default() };
    assert_eq!(name_of(client.call(2, &delete).await.results[0].error_code), "NON_EMPTY_GROUP");
    client.call(1, &heartbeat("g", -1)).await;
    assert_eq!(name_of(client.call(2, &delete).await.results[0].error_code), "NONE");
    assert_eq!(name_of(described(&broker).await.error_code), "GROUP_ID_NOT_FOUND");
}

#[tokio::test]
async fn every_version_has_its_fields() {
    let (_broker, mut client) = broker(&[("group.streams.rack.aware.assignment.tags", "zone")]).await;
    client.create_topic("changelog", 2, &[]).await;
    for (version, lag, statuses, assignor) in [(0, -1, vec![], None), (1, 10_000, vec![6], Some("sticky"))] {
        let group = format!("g{version}");
        let user_endpoint = Some(Endpoint { host: "h".into(), port: 80, ..Default::default() });
        let joined =
            client.call(version, &StreamsGroupHeartbeatRequest { user_endpoint, ..join(&group) }).await;
        assert_eq!(
            (joined.member_epoch, joined.heartbeat_interval_ms, joined.acceptable_recovery_lag),
            (2, 5_000, lag)
        );
        assert_eq!(joined.status.unwrap().iter().map(|it| it.status_code).collect::<Vec<_>>(), statuses);
        assert_eq!(joined.partitions_by_user_endpoint.unwrap()[0].active_partitions[0].partitions, [0, 1]);
        let request =
            StreamsGroupDescribeRequest { include_topology_description: version == 1, ..describe(&group) };
        let found = client.call(version, &request).await.groups.remove(0);
        assert_eq!(
            (found.assignor_name.as_deref(), i16::from(found.topology_description_status)),
            (assignor, version)
        );
        assert_eq!(found.members[0].assignment, found.members[0].target_assignment);
    }
    let update = StreamsGroupTopologyDescriptionUpdateRequest { group_id: "g1".into(), ..Default::default() };
    assert_eq!(name_of(client.call(0, &update).await.error_code), "UNSUPPORTED_VERSION");
}

#[tokio::test]
async fn a_failed_creation_is_reported_in_the_status_and_the_group_is_listed_as_not_ready() {
    let (broker, mut client) = broker(&[("klamm.metrics.listener", "127.0.0.1:0")]).await;
    let mut request = join("g");
    request.topology.as_mut().unwrap().subtopologies[0].state_changelog_topics[0].replication_factor = 7;
    let response = until(|| broker.connect(), &request, "; creation failed: changelog (").await;
    assert_eq!(response.active_tasks, Some(Vec::new()));
    for state in ["NotReady", "not_ready"] {
        let listed = client
            .call(5, &ListGroupsRequest { states_filter: vec![state.into()], ..Default::default() })
            .await;
        assert_eq!((&*listed.groups[0].group_type, &*listed.groups[0].protocol_type), ("streams", "streams"));
    }
    let address = broker.node().ready().metrics.as_ref().unwrap().to_string();
    let page = tokio::task::spawn_blocking(move || metrics::page(&address)).await.unwrap();
    for line in [
        r#"kafka_consumergroup_members{consumergroup="g"} 1"#,
        r#"kafka_server_group_coordinator_metrics_group_count{protocol="streams"} 1"#,
        r#"kafka_server_group_coordinator_metrics_streams_group_count{state="NotReady"} 1"#,
        r#"kafka_server_group_coordinator_metrics_streams_group_count{state="Stable"} 0"#,
    ] {
        assert!(page.lines().any(|shown| shown == line), "{line}\n{page}");
    }
}

#[tokio::test]
async fn an_empty_group_changes_between_classic_and_streams_and_keeps_its_offsets() {
    let (_broker, mut client) = broker(&[]).await;
    client.call(9, &groups::commit("g", 0, 7)).await;
    assert_eq!(name_of(client.call(1, &join("g")).await.error_code), "NONE");
    assert_eq!(
        name_of(client.call(9, &groups::join("g", "")).await.error_code),
        "INCONSISTENT_GROUP_PROTOCOL"
    );
    client.call(1, &heartbeat("g", -1)).await;
    assert_eq!(name_of(client.call(9, &groups::join("g", "stranger")).await.error_code), "UNKNOWN_MEMBER_ID");
    assert_eq!(client.call(1, &describe("g")).await.groups[0].group_state, "Empty");
    assert_eq!(name_of(client.call(9, &groups::join("g", "")).await.error_code), "MEMBER_ID_REQUIRED");
    assert_eq!(name_of(client.call(1, &describe("g")).await.groups[0].error_code), "GROUP_ID_NOT_FOUND");
    let all = OffsetFetchRequestGroup { group_id: "g".into(), topics: None, ..Default::default() };
    let fetched = client.call(9, &OffsetFetchRequest { groups: vec![all], ..Default::default() }).await;
    assert_eq!(fetched.groups[0].topics[0].partitions[0].committed_offset, 7);
}

/// The codes of a join and a description: by the streams protocol, then by the consumer protocol.
async fn codes_of_both_protocols(client: &mut Client) -> [&'static str; 4] {
    let consumer = ConsumerGroupHeartbeatRequest {
        group_id: "c".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let consumers = ConsumerGroupDescribeRequest { group_ids: vec!["c".into()], ..Default::default() };
    let codes = [
        client.call(1, &join("g")).await.error_code,
        client.call(1, &describe("g")).await.groups[0].error_code,
        client.call(1, &consumer).await.error_code,
        client.call(1, &consumers).await.groups[0].error_code,
    ];
    codes.map(name_of)
}

#[tokio::test]
async fn a_protocol_is_served_only_while_its_feature_and_the_configuration_enable_it() {
    const OFF: &str = "UNSUPPORTED_VERSION";
    let (mut broker, mut client) = broker(&[]).await;
    for (feature, max_version_level, expected) in [
        ("group.version", 0, ["NONE", "NONE", OFF, OFF]),
        ("streams.version", 0, [OFF; 4]),
        ("group.version", 1, [OFF, OFF, "NONE", "NONE"]),
        ("streams.version", 1, ["NONE"; 4]),
    ] {
        let update = FeatureUpdateKey {
            feature: feature.into(),
            max_version_level,
            upgrade_type: 2 - max_version_level as i8,
            ..Default::default()
        };
        client.call(2, &UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() }).await;
        assert_eq!(codes_of_both_protocols(&mut client).await, expected, "{feature}={max_version_level}");
    }
    broker.set(&[("group.coordinator.rebalance.protocols", "classic")]);
    broker.restart().await;
    assert_eq!(codes_of_both_protocols(&mut broker.connect()).await, [OFF; 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_groups_command_shows_the_tasks_from_a_broker_and_from_its_directory() {
    let (broker, mut client) = broker(&[]).await;
    let address = broker.node().ready().listeners[0].to_string();
    let shown = |group: &str| {
        [["-b", &address], ["-d", broker.dir().to_str().unwrap()]].map(|location| {
            run(klamm().args(["groups", "describe", group, "--json"]).args(location)).json().remove(0)
        })
    };
    until(|| broker.connect(), &join("g"), "tasks").await;
    for group in shown("g") {
        assert_eq!((&group["type"], &group["state"]), (&json!("streams"), &json!("Stable")), "{group}");
        assert_eq!(group["members"][0]["active_tasks"], json!({"0": [0, 1]}));
        assert_eq!(group["members"][0]["assignment"], json!({"t": [0, 1]}));
    }
    let mut without_source = join("waiting");
    without_source.topology.as_mut().unwrap().subtopologies[0].source_topics = vec!["missing".into()];
    client.call(1, &without_source).await;
    assert_eq!(shown("waiting").map(|group| group["state"].clone()), ["NotReady"; 2]);
}
