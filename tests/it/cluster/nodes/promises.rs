//! What a directory promises to keep is kept by every node that joins it.

use std::fs;
use std::path::Path;

use super::adopted::stopped_cluster_of_kafkas;
use crate::support::nodes::Nodes;
use crate::support::older_cluster::make_older;
use crate::support::{Server, eventually_blocking, klamm, run, run_with_input};

const QUICK: &str = "--set log.retention.check.interval.ms=50 --set log.initial.task.delay.ms=0 \
    --set group.initial.rebalance.delay.ms=0 --set metadata.log.max.record.bytes.between.snapshots=1024";
const FOREVER: [&str; 2] = ["-1", "2147483647"];

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn on_directory(line: &str, dir: &Path, input: &str) -> String {
    run_with_input(klamm().args(words(line)).arg(dir), input).succeeded()
}

/// Three nodes, not started yet. Those that join have files, and so Kafka's defaults in an older cluster.
fn three() -> Nodes {
    let mut nodes = Nodes::none();
    nodes.add(1, &words(QUICK));
    for id in [2, 3] {
        let index = nodes.add_by_file(id, "broker,controller");
        nodes.nodes[index].add_arguments(&words(QUICK));
    }
    nodes
}

/// A standalone node of an earlier release has created the first directory with these flags.
fn serve_as_older(nodes: &Nodes, flags: &str) {
    Server::at(&nodes.dir(0), &words(&format!("--listen 127.0.0.1:0 {flags}"))).stop();
    make_older(&nodes.dir(0));
}

/// Follows the manual, and moves `t` to the new nodes.
fn grow(nodes: &mut Nodes) {
    nodes.start_all();
    for index in 1..3 {
        let line = format!(
            "cluster add-voter {} --listener CONTROLLER=127.0.0.1:{}",
            index + 1,
            nodes.controllers[index]
        );
        eventually_blocking("it is a voter", || nodes.klamm(&words(&line), "").code == Some(0));
    }
    nodes.output_of(&words("reassign run t:0=2,3"), "");
}

/// A broker's `log.retention.ms` and `offsets.retention.minutes`.
fn retentions(nodes: &Nodes, id: i32) -> Vec<String> {
    let line = format!("configs get broker:{id} log.retention.ms offsets.retention.minutes --json");
    let values = nodes.klamm(&words(&line), "").json();
    values.iter().map(|it| it["value"].as_str().unwrap_or_default().to_owned()).collect()
}

fn count(nodes: &Nodes, topic: &str) -> usize {
    nodes.output_of(&["consume", topic, "-e"], "").lines().count()
}

/// Returns when node 2 has applied retention to all of its partitions. A backup that is not released obeys trims.
fn await_retention(nodes: &Nodes) {
    nodes.output_of(
        &words("topics create witness --replica-assignment 2 --config segment.ms=1 --if-not-exists"),
        "",
    );
    for _ in 0..2 {
        let rounds = || {
            nodes.log(1).lines().filter(|it| it.contains("by retention") && it.contains("witness")).count()
        };
        let before = rounds();
        eventually_blocking("retention has run", || {
            nodes.output_of(&words("produce witness"), "one\n");
            nodes.output_of(&words("offsets trim witness=end --execute"), "");
            rounds() > before
        });
    }
}

#[test]
fn a_directory_of_commands_keeps_its_records_on_other_nodes_also_without_the_first() {
    let mut nodes = three();
    on_directory("produce t --timestamp -30d -d", &nodes.dir(0), "one\ntwo\n");
    make_older(&nodes.dir(0));
    grow(&mut nodes);
    await_retention(&nodes);
    assert_eq!((count(&nodes, "t"), retentions(&nodes, 3)), (2, FOREVER.map(String::from).to_vec()));
    assert!(nodes.log(1).contains("because the directory of node 1 may have had older"), "{}", nodes.log(1));

    nodes.stop(0).succeeded();
    nodes.output_of(&words("cluster unregister 1 --execute"), "");
    (1..3).for_each(|index| nodes.kill(index));
    fs::remove_dir_all(nodes.dir(0)).unwrap();
    nodes.start_all();
    await_retention(&nodes);
    assert_eq!(count(&nodes, "t"), 2);
    (1..=3).for_each(|id| assert_eq!(retentions(&nodes, id), FOREVER));

    nodes.stop(2).succeeded();
    nodes.set(2, "log.retention.hours", "1");
    nodes.start_all();
    nodes.output_of(&words("reassign run t:0=3 --execute"), "");
    eventually_blocking("what is set for one broker applies", || count(&nodes, "t") == 0);
}

#[test]
fn an_older_directory_that_serve_created_promises_nothing() {
    let mut nodes = three();
    serve_as_older(&nodes, "");
    nodes.set(0, "log.retention.ms", "-1");
    nodes.start_all();
    assert_eq!(retentions(&nodes, 2), ["", "10080"]);
}

#[test]
fn a_retention_that_the_command_line_omits_is_kept_also_after_growing() {
    let mut nodes = three();
    serve_as_older(&nodes, "--set log.retention.hours=8760");
    on_directory("produce t --timestamp -30d -d", &nodes.dir(0), "one\ntwo\n");
    grow(&mut nodes);
    nodes.stop(0).succeeded();
    nodes.start_all();
    await_retention(&nodes);
    assert_eq!(count(&nodes, "t"), 2);
    assert!(nodes.output_of(&words("configs get broker:1 log.retention.hours"), "").contains("8760"));
    nodes.output_of(&words("configs set --execute broker log.retention.ms=1000"), "");
    eventually_blocking("the cluster's retention applies", || count(&nodes, "t") == 0);
}

#[test]
fn a_replica_that_keeps_less_is_named_before_its_move_and_by_verify() {
    let mut nodes = three();
    serve_as_older(&nodes, "");
    nodes.set(0, "log.retention.hours", "8760");
    nodes.start_all();
    nodes.output_of(&words("topics create t --replica-assignment 1"), "");
    nodes.output_of(&words("produce t --timestamp -30d"), "one\n");
    for line in ["reassign plan t --replication-factor 3", "reassign run t:0=1,2"] {
        let said = nodes.klamm(&words(line), "").failed(0);
        assert!(
            said.contains("broker 2 would delete records of t") && said.contains("ms=31536000000"),
            "{said}"
        );
    }
    eventually_blocking("the new replica is empty", || {
        nodes.klamm(&words("verify t"), "").err.contains("nothing was compared")
    });
}

#[test]
fn a_served_backup_is_held_on_all_nodes_until_any_of_them_is_released() {
    for released in [0, 2] {
        let mut nodes = three();
        let source = Server::start(&["--set", "log.retention.check.interval.ms=3600000"]);
        source.run(&words("topics create t --config retention.ms=1d")).succeeded();
        run_with_input(
            klamm().args(words("produce t --timestamp -30d -b")).arg(source.address()),
            "one\ntwo\n",
        )
        .succeeded();
        run(klamm().args(["backup", "-b", source.address()]).arg(nodes.dir(0))).succeeded();
        drop(source);
        Server::at(&nodes.dir(0), &["--listen", "127.0.0.1:0"]).stop();
        grow(&mut nodes);
        if released != 0 {
            nodes.stop(0).succeeded();
        }
        await_retention(&nodes);
        assert_eq!(count(&nodes, "t"), 2);
        assert!(nodes.log(1).contains("the cluster was started from a backup"), "{}", nodes.log(1));

        on_directory("backup --release", &nodes.dir(released), "");
        eventually_blocking("the topic's retention applies", || count(&nodes, "t") == 0);
        assert_eq!(retentions(&nodes, 2), FOREVER, "the source's server.properties is still unknown");
    }
}

#[test]
fn an_adopted_cluster_keeps_its_records_on_a_new_node_until_it_has_its_files() {
    let mut nodes = stopped_cluster_of_kafkas();
    (0..2).for_each(|index| nodes.launch_one(index));
    eventually_blocking("the node of Kafka is named", || {
        nodes.log(0).contains("broker 3 runs Apache Kafka, and does not know")
    });
    nodes.add_by_file(4, "broker");
    nodes.start_all();
    assert_eq!(retentions(&nodes, 4), FOREVER);

    let mut running = std::mem::take(&mut nodes.nodes);
    let fourth = running.pop().unwrap();
    drop(running);
    (1..=3).for_each(|id| _ = nodes.add_by_file(id, "broker,controller"));
    nodes.nodes.push(fourth);
    nodes.start_all();
    eventually_blocking("Kafka's defaults apply", || retentions(&nodes, 4) == ["", "10080"]);
}
