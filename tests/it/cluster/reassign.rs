//! `klamm reassign run` on a cluster.

use crate::support::nodes::Nodes;
use crate::support::{CommandOutput, eventually, eventually_blocking};

#[tokio::test]
async fn deleting_the_topic_ends_its_reassignment_and_removes_the_throttle() {
    let mut nodes = Nodes::start();
    assert_eq!(nodes.create(0, "t", 1, 1).await, 0);
    let source = nodes.all_in_sync("t", 1).await[0].leader_id;
    // A move to a dead broker never completes.
    let target = source % 3 + 1;
    nodes.kill(nodes.index_of(target));
    nodes.nodes.retain(|node| node.id != target);
    let nodes = &nodes;
    let is_throttled =
        || nodes.output_of(&["configs", "get", &format!("broker:{source}")], "").contains("throttled.rate");
    eventually("the broker is fenced", || async {
        (nodes.metadata(0, "t").await.brokers.len() == 2).then_some(())
    })
    .await;
    let output = std::thread::scope(|scope| {
        let run = scope
            .spawn(|| nodes.klamm(&["reassign", "run", &format!("t:0={target}"), "--throttle", "1KiB"], ""));
        eventually_blocking("the reassignment has begun", || {
            run.is_finished() || !nodes.output_of(&["reassign", "status", "--json"], "").is_empty()
        });
        assert!(is_throttled());
        nodes.output_of(&["topics", "delete", "t", "--execute"], "");
        run.join().unwrap()
    });
    let errors = output.err;
    assert_eq!(output.code, Some(1), "{errors}");
    assert!(
        errors.contains("its topic was deleted") && errors.contains("the throttle is removed"),
        "{errors}"
    );
    eventually("the rate is removed", || async { (!is_throttled()).then_some(()) }).await;
}

fn klamm(nodes: &Nodes, line: &str, input: &str) -> CommandOutput {
    nodes.klamm(&Vec::from_iter(line.split(' ')), input)
}

/// Waits until the configuration of `resource` has `words`, or lacks them.
fn until_configured(nodes: &Nodes, resource: &str, words: &str, has: bool) {
    eventually_blocking(words, || nodes.output_of(&["configs", "get", resource], "").contains(words) == has);
}

#[tokio::test]
async fn the_same_pipeline_can_be_run_during_its_move_and_after_it() {
    let nodes = Nodes::start();
    klamm(&nodes, "topics create t --replica-assignment 1:3,1:3", "").succeeded();
    klamm(&nodes, "produce t -p 0", &format!("{:999}\n", "").repeat(4_000)).succeeded();
    let rollback = nodes.dir(0).with_file_name("rollback.json");
    let run = |flags: &str| {
        let plan = klamm(&nodes, "reassign plan --decommission 3", "").succeeded();
        klamm(&nodes, &format!("reassign run - --rollback {} {flags}", rollback.display()), &plan)
    };
    run("--throttle 1KiB --no-wait").succeeded();
    let saved = std::fs::read(&rollback).unwrap();
    run("--throttle 1KiB --give-up-after 1s").failed(4);
    run("--throttle 1GiB --preserve-throttles").succeeded();
    nodes.partitions(0, "t", "the move is known", |it| it.replica_nodes.len() == 2).await;
    assert!(klamm(&nodes, "reassign status", "").err.contains("throttle remains on topic t"));
    run("--throttle 1KiB").succeeded();
    until_configured(&nodes, "broker:1", "throttled.rate", false);
    until_configured(&nodes, "topic:t", "throttled.replicas", false);
    assert_eq!(std::fs::read(&rollback).unwrap(), saved);
    klamm(&nodes, "topics create other --replica-assignment 3", "").succeeded();
    assert!(run("--no-wait").failed(1).contains("does not cover"));
}

#[tokio::test]
async fn the_operators_own_throttle_survives_a_move() {
    let nodes = Nodes::start();
    klamm(
        &nodes,
        "topics create own --replica-assignment 1 --config leader.replication.throttled.replicas=*",
        "",
    )
    .succeeded();
    klamm(
        &nodes,
        "topics create t --replica-assignment 1 --config leader.replication.throttled.replicas=0:1",
        "",
    )
    .succeeded();
    klamm(&nodes, "configs set broker:1 leader.replication.throttled.rate=7654321", "").succeeded();
    until_configured(&nodes, "broker:1", "7654321", true);
    for topic in ["t", "own"] {
        klamm(&nodes, &format!("reassign run {topic}:0=2 --throttle 1MiB"), "").succeeded();
        until_configured(&nodes, "broker:1", "7654321", true);
        until_configured(&nodes, "broker:2", "throttled.rate", false);
    }
    until_configured(&nodes, "topic:own", "*", true);
    until_configured(&nodes, "topic:t", "0:1", true);
    until_configured(&nodes, "topic:t", "0:2", false);
}

#[tokio::test]
async fn a_dead_replica_blocks_no_new_one_and_is_the_one_that_is_dropped() {
    let mut nodes = Nodes::start();
    klamm(&nodes, "topics create t --replica-assignment 3:2", "").succeeded();
    nodes.all_in_sync("t", 2).await;
    nodes.stop(2);
    nodes.nodes.retain(|node| node.id != 3);
    klamm(&nodes, "reassign run t:0=3,2,1", "").succeeded();
    let plan = klamm(&nodes, "reassign plan t -r 2", "").succeeded();
    klamm(&nodes, "reassign run -", &plan).succeeded();
    nodes.partitions(0, "t", "the move is known", |it| it.replica_nodes == [2, 1]).await;
}
