//! `klamm reassign` on a cluster.

use std::os::unix::fs::FileExt as _;

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::nodes::Nodes;
use crate::support::{CommandOutput, eventually, eventually_blocking, run};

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
    run("--throttle 1KiB --give-up-after 1ms").failed(4);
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
    klamm(&nodes, "produce t", "record\n").succeeded();
    nodes.stop(2);
    nodes.nodes.retain(|node| node.id != 3);
    let output = klamm(&nodes, "reassign run t:0=3,2,1 --throttle 1GiB", "");
    assert!(output.err.contains("'klamm configs unset broker:3 leader.replication"), "{}", output.err);
    output.succeeded();
    let plan = klamm(&nodes, "reassign plan t -r 2", "").succeeded();
    klamm(&nodes, "reassign run -", &plan).succeeded();
    nodes.partitions(0, "t", "the move is known", |it| it.replica_nodes == [2, 1]).await;
}

#[test]
fn a_plan_by_bytes_fills_a_broker_one_move_at_a_time_across_interruptions() {
    let mut nodes = Nodes::start();
    klamm(&nodes, "topics create t --replica-assignment 1,1,1,2,2,2,3,3,3", "").succeeded();
    for partition in 0..6 {
        klamm(&nodes, &format!("produce t -p {partition}"), &format!("{:999}\n", "").repeat(100)).succeeded();
    }
    let summary = klamm(&nodes, "reassign plan --balance t", "").err;
    assert!(summary.contains("FREE") && !summary.contains("warning"), "{summary}");
    assert!(summary.contains("BYTES") && summary.contains("'--balance bytes'"), "{summary}");
    let plan = klamm(&nodes, "reassign plan --balance bytes", "").succeeded();
    nodes.stop(2);
    let run = "reassign run - --max-moving 1 --throttle 1GiB";
    for _ in 0..2 {
        let errors = klamm(&nodes, &format!("{run} --give-up-after 1ms"), &plan).failed(4);
        assert!(errors.contains("the same command starts the other 1"), "{errors}");
        assert_eq!(klamm(&nodes, "reassign status --json", "").succeeded().lines().count(), 1);
    }
    nodes.start_one(2);
    assert_eq!(klamm(&nodes, &format!("{run} --json"), &plan).succeeded().lines().count(), 2);
    until_configured(&nodes, "topic:t", "throttled.replicas", false);
    until_configured(&nodes, "broker:1", "throttled.rate", false);
    eventually_blocking("a second plan is empty", || {
        let summary = klamm(&nodes, "reassign plan --balance bytes", "").err;
        summary.contains("no partition has to move") && !summary.contains("uneven")
    });
}

#[tokio::test]
async fn a_move_from_a_corrupt_leader_names_verify_and_an_unregistered_broker_can_be_emptied() {
    let mut nodes = Nodes::start();
    klamm(&nodes, "topics create t --replica-assignment 1:2,2:1", "").succeeded();
    klamm(&nodes, "produce t -p 0", &"record\n".repeat(20)).succeeded();
    let segment = nodes.dir(0).join("t-0/00000000000000000000.log");
    std::fs::File::options().write(true).open(segment).unwrap().write_all_at(b"X", 68).unwrap();
    klamm(&nodes, "reassign run t:0=3,2 --no-wait", "").succeeded();
    eventually_blocking("the advice", || {
        klamm(&nodes, "reassign status", "").err.contains("klamm verify t:0 -b")
    });
    nodes.stop(0);
    nodes.nodes.remove(0);
    assert!(klamm(&nodes, "cluster unregister 1 --execute", "").err.contains("plan --decommission 1"));
    let plan = klamm(&nodes, "reassign plan --decommission 1", "").succeeded();
    klamm(&nodes, "reassign run -", &plan).succeeded();
    nodes.partitions(0, "t", "broker 1 is empty", |it| !it.replica_nodes.contains(&1)).await;
    assert!(klamm(&nodes, "reassign plan --decommission 9", "").failed(1).contains("does not exist"));
}

#[test]
fn paths_in_log_dirs_place_new_replicas_and_are_checked_for_existing_ones() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    let other = nodes.dir(3);
    nodes.add(1, &[]);
    nodes.add(2, &["-d", other.to_str().unwrap()]);
    nodes.start_all();
    klamm(&nodes, "topics create t --replica-assignment 1,1", "").succeeded();
    let plan = |directory: usize| {
        let paths = [nodes.dir(0), nodes.dir(directory)];
        let entry =
            |partition| json!({"topic": "t", "partition": partition, "replicas": [1, 2], "log_dirs": paths});
        json!({"partitions": [entry(0), entry(1)]}).to_string()
    };
    assert!(klamm(&nodes, "reassign run -", &plan(9)).failed(1).contains("broker 2 has no log directory"));
    klamm(&nodes, "reassign run -", &plan(3)).succeeded();
    assert!(other.join("t-0").exists() && other.join("t-1").exists());
    assert_eq!(klamm(&nodes, "reassign status -", &plan(1)).code, Some(4));
    let errors = klamm(&nodes, "reassign run -", &plan(1)).failed(1);
    let (command, _) = errors.split_once("'klamm ").unwrap().1.split_once(" -b ").unwrap();
    klamm(&nodes, command, "").succeeded();
    klamm(&nodes, "reassign status -", &plan(1)).succeeded();
}

#[tokio::test]
async fn a_plan_warns_of_too_few_replicas_and_a_stopped_broker_learns_that_its_replica_has_moved() {
    let mut nodes = Nodes::start_with(&["--set", "offsets.topic.num.partitions=1"]);
    klamm(&nodes, "topics create t --replica-assignment 1:2:3 --config min.insync.replicas=2", "")
        .succeeded();
    klamm(&nodes, "produce t", "record\n").succeeded();
    klamm(&nodes, "consume t -e -g readers", "").succeeded();
    let warnings = |arguments: &str| {
        let summary = klamm(&nodes, &format!("reassign plan {arguments}"), "").err;
        ["than min.insync.replicas=2", "factor of __consumer_offsets"].map(|words| summary.contains(words))
    };
    eventually_blocking("both warnings", || warnings("-r 1") == [true, true]);
    assert_eq!([warnings("t -r 1"), warnings("t -r 2")], [[true, false], [false, false]]);
    nodes.stop(2);
    assert!(klamm(&nodes, "reassign run t:0=1,2", "").failed(1).contains("add --execute"));
    klamm(&nodes, "reassign run t:0=1,2 --execute", "").succeeded();
    nodes.start_one(2);
    nodes.until_logged(2, "the partition has moved to other brokers: stray partition renamed to").await;
}

#[tokio::test]
async fn a_move_from_a_silent_broker_ends_at_an_unclean_election_and_that_broker_keeps_its_records() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    let sessions = ["--set", "broker.session.timeout.ms=2000", "--set", "broker.heartbeat.interval.ms=200"];
    nodes.add(1, &sessions);
    let silent = nodes.add(2, &sessions);
    nodes.start_all();
    klamm(&nodes, "topics create t --replica-assignment 2", "").succeeded();
    klamm(&nodes, "produce t", "acknowledged\n").succeeded();
    nodes.signal(silent, Signal::SIGSTOP);
    nodes.partitions(0, "t", "it has no leader", |it| it.leader_id == -1).await;
    let on_first = |line: &str| {
        let address = nodes.bootstrap().split(',').next().unwrap().to_owned();
        run(crate::support::klamm().args(line.split(' ')).args(["-b", &address]))
    };
    on_first("reassign run t:0=1 --no-wait").succeeded();
    let advice = on_first("reassign status").err;
    assert!(advice.contains("'klamm cluster elect-leaders t:0 --unclean"), "{advice}");
    on_first("cluster elect-leaders t:0 --unclean --execute").succeeded();
    nodes.partitions(0, "t", "the move has ended", |it| it.replica_nodes == [1]).await;
    nodes.signal(silent, Signal::SIGCONT);
    nodes.until_logged(silent, "the partition has moved to other brokers: stray partition renamed to").await;
}

#[tokio::test]
async fn log_dirs_fails_if_it_leaves_out_the_replicas_of_a_stopped_broker() {
    let mut nodes = Nodes::start();
    klamm(&nodes, "topics create t --replica-assignment 1:2,2:3", "").succeeded();
    nodes.stop(2);
    eventually_blocking("broker 3 is missed", || {
        let listed = klamm(&nodes, "log-dirs", "");
        listed.code == Some(1) && listed.err.contains("broker 3 is down") && listed.out.lines().count() == 3
    });
    eventually_blocking("the others are listed", || klamm(&nodes, "log-dirs t:0", "").code == Some(0));
}

#[test]
fn a_log_learns_at_once_that_it_is_no_longer_the_only_replica() {
    let nodes = Nodes::start_with(&["--set", "transaction.state.log.num.partitions=1"]);
    klamm(&nodes, "topics create t --replica-assignment 1 --config flush.messages=1", "").succeeded();
    klamm(&nodes, "produce t --transactional-id a", "record\n").succeeded();
    // Only an only replica has this file.
    let file = nodes.dir(0).join("t-0").join(klamm_storage::log_files::SYNCED_MARKERS_FILE);
    assert!(file.exists());
    klamm(&nodes, "reassign run t:0=1,2", "").succeeded();
    eventually_blocking("the file is removed", || !file.exists());
}
