//! The commands that the manual recommends for alerts fail when they cannot get a current answer.

use nix::sys::signal::Signal;

use crate::support::nodes::Nodes;
use crate::support::{CommandOutput, Process, Server, eventually, eventually_blocking, klamm, run};

const CHECKS: [&str; 6] = [
    "cluster nodes --fail-if-fenced",
    "cluster quorum --fail-above 1000",
    "topics describe --under-replicated --fail-if-any",
    "groups lag --fail-above 0",
    "transactions find-hanging",
    "mirror status --fail-above 0",
];

/// Three nodes with a topic, a group and a standby, which pass all checks.
async fn healthy() -> (Nodes, Server) {
    // No session expires while a test runs, so the last known metadata looks healthy.
    let nodes = Nodes::start_with(&[
        "--set",
        "broker.session.timeout.ms=120000",
        "--set",
        "offsets.topic.num.partitions=3",
    ]);
    nodes.output_of(&["topics", "create", "t", "-p", "3", "-r", "3"], "");
    nodes.output_of(&["produce", "t"], "a\n");
    nodes.output_of(&["groups", "reset", "g", "t", "--to", "end", "--execute"], "");
    nodes.all_in_sync("t", 3).await;
    let standby = Server::start(&[]);
    standby.run(&["mirror", "run", "--once", "--from", &nodes.bootstrap()]).succeeded();
    for output in check(&nodes.bootstrap(), &standby, "30s") {
        output.succeeded();
    }
    (nodes, standby)
}

fn check(bootstrap: &str, standby: &Server, timeout: &str) -> [CommandOutput; 6] {
    let start = |line: &str| {
        let mut command = klamm();
        command.args(line.split(' ')).args(["--timeout", timeout]);
        if line.starts_with("mirror") {
            command.args(["-b", standby.address(), "--from", bootstrap]);
        } else {
            command.args(["-b", bootstrap]);
        }
        Process::start(&mut command)
    };
    CHECKS.map(start).map(|mut process| process.wait())
}

fn address(nodes: &Nodes, index: usize) -> String {
    format!("127.0.0.1:{}", nodes.nodes[index].client)
}

#[track_caller]
fn assert_all_fail(outputs: &[CommandOutput]) {
    for (line, output) in CHECKS.iter().zip(outputs) {
        assert!(output.code == Some(1) && !output.err.is_empty(), "{line}: {output:?}");
    }
}

#[tokio::test]
async fn every_check_fails_without_a_quorum_even_at_its_last_leader() {
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        let (nodes, standby) = healthy().await;
        let leader = nodes.index_of(nodes.describe(0).await.leader_id);
        for other in [1, 2] {
            nodes.signal((leader + other) % 3, signal);
        }
        assert_all_fail(&check(&address(&nodes, leader), &standby, "2s"));
    }
}

#[tokio::test]
async fn neither_a_stopped_process_nor_a_dead_leader_passes_for_health() {
    let (nodes, standby) = healthy().await;
    let leader = nodes.index_of(nodes.describe(0).await.leader_id);
    nodes.output_of(&["produce", "t"], "unread\n");
    nodes.signal(leader, Signal::SIGSTOP);
    assert_all_fail(&check(&address(&nodes, leader), &standby, "2s"));

    nodes.signal(leader, Signal::SIGKILL);
    let [of_nodes, _, _, of_groups, _, of_mirror] = check(&address(&nodes, (leader + 1) % 3), &standby, "5s");
    // Whether or not the partitions have new leaders yet, none of these may report health.
    for output in [of_nodes, of_groups, of_mirror] {
        assert!(matches!(output.code, Some(1 | 4)), "{output:?}");
    }
}

#[tokio::test]
async fn a_quorum_leader_that_was_removed_stops_without_a_timeout() {
    let mut nodes = Nodes::start();
    let id = nodes.describe(0).await.leader_id;
    nodes.output_of(&["cluster", "remove-voter", &id.to_string(), "--execute"], "");
    let other = (nodes.index_of(id) + 1) % 3;
    eventually("another voter leads", || async { nodes.describe(other).await.leader_id != id }).await;
    let output = nodes.stop(nodes.index_of(id));
    output.succeeded();
    assert!(!output.err.contains("timed out"), "{}", output.err);
}

#[tokio::test]
async fn a_silent_controller_is_found_and_so_is_a_dead_quorum_by_a_user_without_rights() {
    let mut nodes = Nodes::none();
    for (id, role) in [(1, "controller"), (2, "controller"), (3, "controller"), (4, "broker")] {
        let index = nodes.add_by_file(id, role);
        nodes.set(index, "authorizer.class.name", klamm_config::STANDARD_AUTHORIZER);
        nodes.set(index, "allow.everyone.if.no.acl.found", "true");
    }
    nodes.start_all();
    let broker = address(&nodes, 3);
    let code = |line: &str| run(klamm().args(line.split(' ')).args(["-b", &broker])).code;
    let leader = nodes.index_of(nodes.describe(3).await.leader_id);
    nodes.kill((leader + 1) % 3);
    eventually_blocking("the voter is missed", || code("cluster quorum --fail-above 100000") == Some(4));

    assert_eq!(code("acls allow ANONYMOUS cluster-action cluster"), Some(0));
    eventually_blocking("the quorum is hidden", || code("cluster quorum") == Some(1));
    assert_eq!(code("groups lag --fail-above 0 --timeout 30s"), Some(0));
    nodes.kill(leader);
    assert_eq!(code("groups lag --fail-above 0 --timeout 2s"), Some(1));
}
