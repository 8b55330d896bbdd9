//! `klamm cluster wait`.

use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use nix::sys::signal::Signal;
use serde_json::Value;

use super::{run_json, wait_until_safe};
use crate::support::nodes::Nodes;
use crate::support::ports::closed_port;
use crate::support::{Server, klamm, run};

const SAFE_DOWNGRADE: i8 = 2;

/// What one look at the cluster waits for.
fn waiting_for(nodes: &Nodes) -> Vec<String> {
    let (code, objects) = run_json(nodes, &["cluster", "wait", "--timeout", "0"]);
    assert_eq!((code, &objects[0]["safe"]), (4, &Value::Bool(false)), "{objects:?}");
    let reasons = objects[0]["waiting_for"].as_array().unwrap();
    reasons.iter().map(|reason| reason["subject"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn a_broker_that_is_only_listed_as_in_sync_is_waited_for() {
    let patient = ["--set", "broker.session.timeout.ms=600000", "--set", "replica.lag.time.max.ms=600000"];
    let mut nodes = Nodes::start_with(&patient);
    let silent = nodes.add(4, &patient);
    nodes.start_all();
    assert_eq!(nodes.create(0, "orders", 2, 4).await, 0);
    wait_until_safe(&nodes);
    nodes.signal(silent, Signal::SIGSTOP);
    assert!(waiting_for(&nodes).contains(&"broker 4".to_owned()));
    let listed = nodes.metadata(0, "orders").await;
    assert!(listed.topics[0].partitions.iter().all(|partition| partition.isr_nodes.len() == 4));
    nodes.signal(silent, Signal::SIGCONT);
    wait_until_safe(&nodes);
}

#[tokio::test]
async fn the_highest_min_insync_replicas_of_any_broker_counts() {
    let mut nodes = Nodes::start();
    nodes.output_of(&["topics", "create", "orders", "--replica-assignment", "1:2"], "");
    // With this feature, all brokers have the cluster's value.
    let feature = "eligible.leader.replicas.version".into();
    let upgrade_type = SAFE_DOWNGRADE;
    let feature_updates =
        vec![FeatureUpdateKey { feature, upgrade_type, max_version_level: 0, ..Default::default() }];
    let request = UpdateFeaturesRequest { feature_updates, ..Default::default() };
    assert_eq!(nodes.client(0).await.call(&request).await.unwrap().error_code, 0);
    nodes.output_of(&["configs", "unset", "broker", "min.insync.replicas"], "");
    nodes.stop(0).succeeded();
    nodes.set(0, "min.insync.replicas", "2");
    nodes.start_all();
    wait_until_safe(&nodes);
    for node in &nodes.nodes {
        let output = run(klamm().args(["cluster", "wait", "-b", &format!("127.0.0.1:{}", node.client)]));
        assert!(output.failed(4).contains("below min.insync.replicas"));
    }
}

#[tokio::test]
async fn a_killed_voter_a_stopped_broker_and_a_reassignment_are_waited_for() {
    let mut nodes = Nodes::none();
    for (id, role) in (1..).zip(["broker,controller", "controller", "controller", "broker"]) {
        nodes.add_by_file(id, role);
    }
    nodes.start_all();
    nodes.output_of(&["topics", "create", "orders", "--replica-assignment", "1"], "");
    wait_until_safe(&nodes);
    let (_, listed) = run_json(&nodes, &["cluster", "nodes"]);
    assert!(listed.len() == 4 && listed.iter().all(|node| node["program"] == "klamm"), "{listed:?}");

    let follower = if nodes.describe(0).await.leader_id == 2 { 2 } else { 1 };
    nodes.kill(follower);
    assert!(waiting_for(&nodes).contains(&format!("voter {}", follower + 1)));
    nodes.start_all();
    wait_until_safe(&nodes);

    nodes.stop(3).succeeded();
    assert!(waiting_for(&nodes).contains(&"broker 4".to_owned()));
    super::old_formats::reassign(&nodes, "orders", &[1, 4]).await;
    assert!(waiting_for(&nodes).contains(&"reassignment".to_owned()));
    nodes.start_all();
    wait_until_safe(&nodes);
    assert_eq!(nodes.metadata(0, "orders").await.topics[0].partitions[0].isr_nodes.len(), 2);
}

#[test]
fn what_waiting_cannot_cure_fails_at_once_unless_downtime_is_allowed() {
    let broker = Server::start(&["--topic", "orders"]);
    for (flags, code, field) in [(&[][..], 4, "obstacles"), (&["--allow-downtime"][..], 0, "warnings")] {
        let output = broker.run(&[&["cluster", "wait", "--json", "--timeout", "1h"][..], flags].concat());
        let state: Value = serde_json::from_str(&output.out).unwrap();
        assert_eq!((output.code, &state["safe"]), (Some(code), &Value::Bool(code == 0)), "{state}");
        let named = state[field].to_string();
        assert!(named.contains("orders-0") && named.contains("majority"), "{state}");
    }
}

#[test]
fn it_is_safe_only_with_a_replica_to_spare() {
    let nodes = super::nodes_with_files();
    let create = |name, replicas| {
        nodes.output_of(&["topics", "create", name, "-r", replicas, "--config", "min.insync.replicas=2"], "");
        wait_until_safe(&nodes);
    };
    create("spare", "3");
    nodes.output_of(&["cluster", "wait", "--timeout", "2m"], "");
    create("tight", "2");
    let (code, objects) = run_json(&nodes, &["cluster", "wait", "--timeout", "2m"]);
    assert!(code == 4 && objects[0]["obstacles"].to_string().contains("fail: tight-0"), "{objects:?}");
}

#[test]
fn a_cluster_that_never_responds_is_an_error() {
    let address = closed_port();
    let error = run(klamm().args(["cluster", "wait", "--timeout", "0", "-b", &address])).failed(1);
    assert!(error.contains("no broker is available"), "{error}");
}
