//! What was acknowledged stays, whoever of three is killed, stopped or comes back with an empty disk, and the logs of
//! all replicas are the same bytes.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::support::in_process::{idempotent, name_of, produce_request};
use crate::support::nodes::Nodes;

const PARTITIONS: i32 = 3;

fn lines(numbers: std::ops::Range<u32>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

/// The numbers in the topic, each once.
fn consumed(nodes: &Nodes, topic: &str) -> BTreeSet<u32> {
    let printed = nodes.output_of(&["consume", topic, "-e"], "");
    let numbers: Vec<u32> = printed.lines().map(|line| line.parse().unwrap()).collect();
    let distinct: BTreeSet<u32> = numbers.iter().copied().collect();
    assert_eq!(distinct.len(), numbers.len(), "a record stands there twice");
    distinct
}

/// Compares what the stopped nodes have of a topic.
fn assert_same_bytes(nodes: &Nodes, topic: &str) {
    let log = |dir: &Path, partition: i32| {
        fs::read(dir.join(format!("{topic}-{partition}/00000000000000000000.log"))).unwrap()
    };
    for partition in 0..PARTITIONS {
        let first = log(&nodes.dir(0), partition);
        assert!(!first.is_empty());
        for index in 1..3 {
            assert!(first == log(&nodes.dir(index), partition), "{topic}-{partition} differs");
        }
    }
}

#[tokio::test]
async fn records_survive_a_killed_leader_and_the_logs_of_all_replicas_are_the_same_bytes() {
    let mut nodes = Nodes::start();
    let made = ["topics", "create", "kept", "-p", "3", "-r", "3", "--config", "min.insync.replicas=2"];
    nodes.output_of(&made, "");
    let produce = ["produce", "kept", "--partitioner", "round-robin"];
    nodes.output_of(&produce, &lines(0..300));
    for (round, from) in [300, 600, 900].into_iter().enumerate() {
        let via = (round + 1) % 3;
        let partitions = nodes.partitions(via, "kept", "has leaders", |it| it.leader_id > 0).await;
        let leader = nodes.index_of(partitions[round].leader_id);
        nodes.kill(leader);
        nodes.output_of(&produce, &lines(from..from + 300));
        nodes.start_all();
        nodes.all_in_sync("kept", 3).await;
    }
    assert_eq!(consumed(&nodes, "kept"), (0..1_200).collect());
    // A node of several knows its own directory again.
    assert!((0..3).all(|index| !nodes.log(index).contains("Apache Kafka served this directory")));
    for index in 0..3 {
        nodes.stop(index).succeeded();
    }
    assert_same_bytes(&nodes, "kept");
}

#[tokio::test]
async fn a_committed_batch_is_acknowledged_while_the_one_sent_with_it_waits_for_a_follower() {
    let nodes = Nodes::start();
    nodes
        .output_of(&["topics", "create", "t", "-p", "1", "-r", "3", "--config", "min.insync.replicas=3"], "");
    nodes.output_of(&["produce", "t"], "the leader takes records\n");
    let leader = nodes.index_of(nodes.all_in_sync("t", 3).await[0].leader_id);
    let client = nodes.client(leader).await;
    let send = |sequence| {
        let mut request = produce_request("t", 0, -1, idempotent((77, 0), sequence, &[b"x"]));
        request.timeout_ms = i32::MAX;
        client.start(&request, 12, Duration::from_secs(60)).unwrap()
    };
    send(0).response().await.unwrap();
    nodes.signal((leader + 1) % 3, Signal::SIGSTOP);
    // The client shares this thread, and writes both at once.
    let repeat = send(0);
    let _waiting = send(1);
    let response = repeat.response().await;
    nodes.signal((leader + 1) % 3, Signal::SIGCONT);
    let reply = &response.unwrap().responses[0].partition_responses[0];
    assert_eq!((name_of(reply.error_code), reply.base_offset), ("NONE", 1));
}

#[tokio::test]
async fn a_node_that_stops_hands_over_first_and_one_with_an_emptied_disk_is_filled_again() {
    let mut nodes = Nodes::start();
    nodes.output_of(&["topics", "create", "moved", "-p", "3", "-r", "3"], "");
    let produce = ["produce", "moved", "--partitioner", "round-robin"];
    nodes.output_of(&produce, &lines(0..300));
    nodes.all_in_sync("moved", 3).await;
    let stopped = 0;
    let other = 1;
    let id = nodes.nodes[stopped].id;
    nodes.stop(stopped).succeeded();
    // It has handed over before it went: nobody had to notice.
    let after = nodes.partitions(other, "moved", "led by others", |it| it.leader_id > 0).await;
    assert!(after.iter().all(|it| it.leader_id != id && it.isr_nodes.len() == 2), "{after:?}");
    assert!(nodes.dir(stopped).join(".kafka_cleanshutdown").exists());
    nodes.output_of(&produce, &lines(300..600));
    fs::remove_dir_all(nodes.dir(stopped)).unwrap();
    nodes.start_all();
    nodes.all_in_sync("moved", 3).await;
    // It does not vote any more: with another directory it is another replica of the quorum, until it is added.
    let quorum = nodes.describe(other).await;
    assert_eq!(quorum.observers.iter().map(|it| it.replica_id).collect::<Vec<_>>(), [id]);
    assert_eq!(consumed(&nodes, "moved"), (0..600).collect());
    for index in 0..3 {
        nodes.stop(index).succeeded();
    }
    assert_same_bytes(&nodes, "moved");
}
