//! Controllers that are no brokers, brokers that are no controllers, told so by server.properties; and nodes that are so far
//! behind that they take a snapshot of the metadata.

use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use nix::sys::signal::Signal;

use crate::support::nodes::{Nodes, connect};
use crate::support::{eventually, klamm, run};

const CONTROLLERS: i8 = 2;
const BROKER: i8 = 4;
const UPGRADE: i8 = 1;
const INVALID_REQUEST: i16 = 42;
const INVALID_UPDATE_VERSION: i16 = 95;

#[tokio::test]
async fn three_controllers_alone_and_two_brokers_go_on_when_the_active_one_is_killed() {
    let mut nodes = Nodes::none();
    (1..=3).for_each(|id| {
        nodes.add_by_file(id, "controller");
    });
    let first = nodes.add_by_file(4, "broker");
    let second = nodes.add_by_file(5, "broker");
    nodes.start_all();
    assert_eq!(nodes.create(first, "before", 2, 2).await, 0);
    let quorum = nodes.describe(second).await;
    assert_eq!(quorum.observers.iter().map(|it| it.replica_id).collect::<Vec<_>>(), [4, 5]);
    // The controllers are described at their own doors.
    let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
    eventually("all three are registered", || async {
        let response = connect(nodes.controllers[0]).await.call(&request).await.unwrap();
        assert_eq!(response.error_code, 0);
        let ids: Vec<i32> = response.brokers.iter().map(|controller| controller.broker_id).collect();
        (ids == [1, 2, 3]).then_some(())
    })
    .await;
    controllers_report_features_and_settings(&nodes).await;
    let brokers = nodes.client(first).await.call(&DescribeClusterRequest::default()).await.unwrap();
    assert_eq!(brokers.brokers.iter().map(|broker| broker.broker_id).collect::<Vec<_>>(), [4, 5]);
    let active = nodes.index_of(quorum.leader_id);
    nodes.kill(active);
    assert_eq!(nodes.create(second, "meanwhile", 2, 2).await, 0);
    let made = nodes.partitions(first, "meanwhile", "both are in sync", |it| it.isr_nodes.len() == 2).await;
    assert_eq!(made.len(), 2);
    nodes.start_all();
    for index in [first, second, 0, 1, 2] {
        nodes.stop(index).succeeded();
    }
}

/// What `--bootstrap-controller` of Kafka's tools needs: all features at every controller, its settings, and changes.
async fn controllers_report_features_and_settings(nodes: &Nodes) {
    let known = ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    for port in &nodes.controllers {
        let response = connect(*port).await.call(&known).await.unwrap();
        let mut names: Vec<&str> = response.supported_features.iter().map(|it| it.name.as_str()).collect();
        names.sort_unstable();
        assert_eq!(
            names,
            [
                "eligible.leader.replicas.version",
                "group.version",
                "kraft.version",
                "metadata.version",
                "share.version",
                "streams.version",
                "transaction.version",
            ]
        );
        assert!(response.finalized_features.iter().any(|it| &*it.name == "group.version"));
    }
    let resource = |name: &str| DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: name.into(),
        ..Default::default()
    };
    let requested =
        DescribeConfigsRequest { resources: ["", "1", "4"].map(resource).to_vec(), ..Default::default() };
    let response = connect(nodes.controllers[0]).await.call(&requested).await.unwrap();
    let codes: Vec<i16> = response.results.iter().map(|it| it.error_code).collect();
    assert_eq!(codes, [0, 0, INVALID_REQUEST], "each describes itself");
    assert_eq!(response.results[0].configs, [], "a new cluster has no dynamic default");
    let has_role = response.results[1].configs.iter().find(|it| &*it.name == "process.roles").unwrap();
    assert_eq!(has_role.value.as_deref(), Some("controller"));
    // The level that the quorum is at is no change; to another one it does not go.
    let leader = nodes.index_of(nodes.describe(3).await.leader_id);
    for (level, code) in [(1, 0), (0, INVALID_UPDATE_VERSION)] {
        let key = FeatureUpdateKey {
            feature: "kraft.version".into(),
            max_version_level: level,
            upgrade_type: UPGRADE,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![key], ..Default::default() };
        let response = connect(nodes.controllers[leader]).await.call(&request).await.unwrap();
        assert_eq!(response.error_code, code, "{level}: {:?}", response.error_message);
    }
}

#[test]
fn a_new_node_without_a_cluster_id_does_not_start_and_writes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("n");
    let mut command = klamm();
    command.args(["serve", "--node", "4", "--listen", "127.0.0.1:0", "-d"]).arg(&dir);
    for setting in [
        "process.roles=broker",
        "controller.listener.names=CONTROLLER",
        "controller.quorum.bootstrap.servers=127.0.0.1:1",
        "initial.broker.registration.timeout.ms=1000",
    ] {
        command.args(["--set", setting]);
    }
    let output = run(&mut command);
    assert!(output.code != Some(0) && output.err.contains("--cluster-id"), "{output:?}");
    let left = std::fs::read_dir(&dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let left: Vec<_> = left.filter(|name| name != ".lock").collect();
    assert!(left.is_empty(), "{left:?}");
}

/// Snapshots every few records, and nothing kept behind them.
const FREQUENT_SNAPSHOTS: [&str; 4] = [
    "--set=metadata.log.segment.ms=1",
    "--set=metadata.log.max.record.bytes.between.snapshots=500",
    "--set=metadata.max.retention.bytes=1000",
    "--set=metadata.max.retention.ms=1",
];

/// Creates topics until the leader has deleted all that its metadata log has now.
async fn outgrow_metadata_log(nodes: &Nodes, leader: usize) {
    let files = std::fs::read_dir(nodes.dir(leader).join("__cluster_metadata-0")).unwrap();
    let paths = files.map(|entry| entry.unwrap().path());
    let last = paths.filter(|path| path.extension().is_some_and(|it| it == "log")).max().unwrap();
    for number in 0..500 {
        assert_eq!(nodes.create(leader, &format!("topic-{number}"), 1, 1).await, 0);
        if !last.exists() {
            return;
        }
    }
    panic!("{} is still there", last.display());
}

#[tokio::test]
async fn a_running_broker_keeps_the_logs_that_a_snapshot_only_lacks() {
    let mut nodes = Nodes::start_with(&FREQUENT_SNAPSHOTS);
    let leader = nodes.index_of(nodes.describe(0).await.leader_id);
    let behind = (leader + 1) % 3;
    assert_eq!(nodes.create(leader, "t", 1, 3).await, 0);
    nodes.output_of(&["produce", "t"], "kept\n");
    nodes.signal(behind, Signal::SIGSTOP);
    // A fetch that waits at the leader may still bring the next records.
    nodes.partitions(leader, "t", "has left the ISR", |it| it.isr_nodes.len() == 2).await;
    let request = DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: Some("t".into()), ..Default::default() }],
        timeout_ms: 30_000,
        ..Default::default()
    };
    assert_eq!(nodes.client(leader).await.call(&request).await.unwrap().responses[0].error_code, 0);
    outgrow_metadata_log(&nodes, leader).await;
    nodes.signal(behind, Signal::SIGCONT);
    nodes.until_logged(behind, "belongs to no topic: stray partition renamed to").await;
    let paths = std::fs::read_dir(nodes.dir(behind)).unwrap().map(|entry| entry.unwrap().path());
    let stray = paths.filter(|path| path.to_string_lossy().ends_with("-stray")).last().unwrap();
    let segment = std::fs::read(stray.join("00000000000000000000.log")).unwrap();
    assert!(String::from_utf8_lossy(&segment).contains("kept"));
    (0..3).for_each(|index| nodes.kill(index));
}

#[tokio::test]
async fn who_is_far_behind_takes_a_snapshot_over_the_wire() {
    let mut nodes = Nodes::start_with(&FREQUENT_SNAPSHOTS);
    let leader = nodes.index_of(nodes.describe(0).await.leader_id);
    let behind = (leader + 1) % 3;
    nodes.kill(behind);
    outgrow_metadata_log(&nodes, leader).await;
    let fourth = nodes.add(4, &FREQUENT_SNAPSHOTS);
    nodes.start_all();
    for index in [behind, fourth] {
        assert!(nodes.log(index).contains("metadata snapshot fetched from the leader"));
        // What it knows of the cluster came with it.
        nodes.partitions(index, "topic-0", "is known", |it| it.error_code == 0).await;
    }
    for index in 0..4 {
        nodes.stop(index).succeeded();
    }
}
