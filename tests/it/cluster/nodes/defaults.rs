//! A new cluster keeps its records, and up to three copies of them, unless a setting says otherwise.

use std::fs;

use klamm_protocol::messages::metadata_response::MetadataResponsePartition;

use crate::support::nodes::Nodes;
use crate::support::older_cluster::make_older;
use crate::support::{Server, eventually_blocking, klamm, run};

const FEW_OFFSETS: &str = "offsets.topic.num.partitions";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn value_of(nodes: &Nodes, entity: &str, key: &str) -> String {
    let values = nodes.klamm(&["configs", "get", entity, key, "--json"], "").json();
    values[0]["value"].as_str().unwrap().to_owned()
}

fn is_written(nodes: &Nodes, topic: &str) -> bool {
    nodes.klamm(&["produce", topic, "-X", "delivery.timeout.ms=1000"], "line\n").code == Some(0)
}

/// A dedicated controller, and brokers that are not started yet. Each broker has these settings.
fn with_one_controller(brokers: i32, settings: &[(&str, &str)]) -> Nodes {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    nodes.add_by_file(1, "controller");
    for id in 2..=brokers + 1 {
        let index = nodes.add_by_file(id, "broker");
        for (key, value) in
            [(FEW_OFFSETS, "2"), ("group.initial.rebalance.delay.ms", "0")].iter().chain(settings)
        {
            nodes.set(index, key, value);
        }
    }
    nodes.start_one(0);
    nodes
}

async fn until_in_sync(nodes: &Nodes, index: usize, topic: &str, replicas: usize, in_sync: usize) {
    let what = format!("{topic} has {in_sync} of {replicas} replicas in sync");
    let is_so =
        |it: &MetadataResponsePartition| (it.replica_nodes.len(), it.isr_nodes.len()) == (replicas, in_sync);
    nodes.partitions(index, topic, &what, is_so).await;
}

#[test]
fn a_new_node_keeps_records_and_offsets_with_or_without_a_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "num.partitions=2\n").unwrap();
    for flags in [&[][..], &["--config", file.path().to_str().unwrap()]] {
        let server = Server::start(&[flags, &["--topic", "t"]].concat());
        let value =
            |entity, key| server.run(&["configs", "get", entity, key, "--json"]).json()[0]["value"].clone();
        assert_eq!(value("topic:t", "retention.ms"), "-1");
        assert_eq!(value("broker:1", "offsets.retention.minutes"), "2147483647");
        assert_eq!(
            server.run(&words("configs get broker --json")).succeeded(),
            "",
            "nothing overrides a later file"
        );
        let log = server.stop();
        assert!(!log.contains("7 days"), "{log}");
    }
}

#[tokio::test]
async fn three_replicas_need_two_and_fewer_need_one() {
    let mut nodes = with_one_controller(3, &[]);
    nodes.start_all();
    nodes.output_of(&words("produce three"), "line\n");
    nodes.output_of(&words("topics create two --replica-assignment 2:3"), "");
    nodes.output_of(&words("topics create one --replica-assignment 2"), "");
    until_in_sync(&nodes, 1, "three", 3, 3).await;
    let minimum = |nodes: &Nodes, topic| value_of(nodes, &format!("topic:{topic}"), "min.insync.replicas");
    assert_eq!(["three", "two", "one"].map(|topic| minimum(&nodes, topic)), ["2", "1", "1"]);
    let said = run(klamm().args(["check", "-b", &format!("127.0.0.1:{}", nodes.nodes[1].client)])).failed(0);
    assert!(
        said.contains("1 topic with a single replica, whose records one lost disk would take: one;"),
        "{said}"
    );

    nodes.stop(3).succeeded();
    assert!(is_written(&nodes, "three"));
    nodes.output_of(&words("topics create later"), "");
    until_in_sync(&nodes, 1, "later", 3, 2).await;
    nodes.stop(2).succeeded();
    until_in_sync(&nodes, 1, "three", 3, 1).await;
    assert_eq!(["three", "two", "one"].map(|topic| is_written(&nodes, topic)), [false, true, true]);

    nodes.output_of(&words("configs set broker min.insync.replicas=1"), "");
    eventually_blocking("the setting wins", || is_written(&nodes, "three"));
}

#[tokio::test]
async fn the_replica_that_left_last_leads_when_the_only_one_in_sync_has_lost_its_disk() {
    let mut nodes = with_one_controller(3, &[]);
    nodes.start_all();
    nodes.output_of(&words("produce t"), "first\n");
    nodes.stop(3).succeeded();
    nodes.output_of(&words("produce t"), "second\n");
    nodes.stop(2).succeeded();
    nodes.kill(1);
    fs::remove_dir_all(nodes.dir(1)).unwrap();
    nodes.start_all();
    assert_eq!(nodes.output_of(&words("consume t -c 2"), ""), "first\nsecond\n");
}

#[tokio::test]
async fn internal_topics_get_replicas_as_brokers_join_unless_a_broker_sets_their_number() {
    for (settings, offsets) in [(&[][..], 3), (&[("offsets.topic.replication.factor", "1")], 1)] {
        let mut nodes = with_one_controller(3, settings);
        nodes.start_one(1);
        nodes.output_of(&words("produce t"), "line\n");
        nodes.output_of(&words("consume t -g g -e"), "");
        nodes.start_all();
        // The controller has decided when the last broker registered.
        until_in_sync(&nodes, 3, "__consumer_offsets", offsets, offsets).await;
        until_in_sync(&nodes, 3, "t", 1, 1).await;
        assert_eq!(nodes.output_of(&words("consume t -g g -e"), ""), "");
    }
}

#[tokio::test]
async fn a_restart_does_not_undo_a_reassignment_of_an_internal_topic() {
    let mut nodes = with_one_controller(2, &[]);
    nodes.start_all();
    nodes.output_of(&words("topics create __consumer_offsets --replica-assignment 2"), "");
    nodes.stop(2).succeeded();
    nodes.start_all();
    until_in_sync(&nodes, 2, "__consumer_offsets", 1, 1).await;
}

#[test]
fn the_last_broker_that_says_what_the_cluster_keeps_is_not_unregistered() {
    let mut nodes = with_one_controller(1, &[]);
    nodes.start_all();
    nodes.output_of(&words("produce t --timestamp -30d"), "line\n");
    let said = nodes.klamm(&words("cluster unregister 2 --execute"), "").failed(1);
    assert!(said.contains("start another broker first"), "{said}");
}

#[tokio::test]
async fn an_older_cluster_gets_no_replicas_from_a_controller_that_has_forgotten_its_file() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    nodes.add(1, &[]);
    nodes.start_all();
    nodes.output_of(&words("topics create __consumer_offsets -p 1"), "");
    nodes.stop(0).succeeded();
    make_older(&nodes.dir(0));
    nodes.add_by_file(2, "broker");
    nodes.start_all();
    nodes.output_of(&words("topics create t"), "");
    for topic in ["t", "__consumer_offsets"] {
        until_in_sync(&nodes, 1, topic, 1, 1).await;
    }
}

#[tokio::test]
async fn the_settings_of_brokers_win_although_their_controller_lacks_them() {
    let mut nodes =
        with_one_controller(3, &[("default.replication.factor", "2"), ("min.insync.replicas", "2")]);
    nodes.start_all();
    nodes.output_of(&words("topics create t"), "");
    until_in_sync(&nodes, 1, "t", 2, 2).await;
    assert_eq!(value_of(&nodes, "topic:t", "min.insync.replicas"), "2");
}
