//! A partition without a leader, or with a suspended one, holds commands up for as long as `--timeout` says, and is named.

use nix::sys::signal::Signal;

use crate::support::nodes::Nodes;
use crate::support::{NO_CLIENT_TIMEOUTS, Process, Server, eventually_blocking, klamm};

#[tokio::test]
async fn commands_end_in_time_and_name_a_partition_that_nobody_leads() {
    let mut nodes = Nodes::start();
    assert_eq!(nodes.create(0, "t", 3, 1).await, 0);
    nodes.output_of(&["produce", "t", "--partitioner", "round-robin"], "a\nb\nc\n");
    nodes.output_of(&["groups", "reset", "g", "t", "--to", "earliest", "--execute"], "");
    let lost = nodes.partitions(0, "t", "all are led", |it| it.leader_id >= 0).await[1].leader_id;
    let gone = nodes.index_of(lost);
    nodes.kill(gone);
    let rest = (gone + 1) % 3;
    nodes
        .partitions(rest, "t", "one has lost its leader", |it| it.partition_index != 1 || it.leader_id < 0)
        .await;
    for command in [
        &["offsets", "get", "t", "--at", "earliest", "--at", "latest"][..],
        &["offsets", "trim", "t=end"],
        &["groups", "lag", "g"],
        &["groups", "describe", "g"],
        &["groups", "reset", "g", "t", "--to", "latest"],
        &["consume", "t", "-e"],
    ] {
        let mut waiting = klamm();
        waiting.args(command).args(["--timeout", "1s", "-b", &nodes.bootstrap()]).args(NO_CLIENT_TIMEOUTS);
        let errors = Process::start(&mut waiting).wait().failed(1);
        assert!(errors.contains("t-1"), "{command:?}: {errors}");
    }
}

#[tokio::test]
async fn readers_that_end_give_up_on_a_suspended_leader_after_the_timeout() {
    let nodes = Nodes::start_with(&["--set", "broker.session.timeout.ms=900000"]);
    assert_eq!(nodes.create(0, "t", 1, 1).await, 0);
    nodes.output_of(&["produce", "t", "-K", ":"], "key:value\n");
    let leader = nodes.partitions(0, "t", "it is led", |it| it.leader_id >= 0).await[0].leader_id;
    let suspended = nodes.index_of(leader);
    nodes.signal(suspended, Signal::SIGSTOP);
    let [silent, healthy] = [suspended, (suspended + 1) % 3].map(|index| nodes.nodes[index].client);
    let backup = tempfile::tempdir().unwrap();

    for command in [
        &["get", "t", "key"][..],
        &["consume", "t", "-e"],
        &["tail", "t", "-e"],
        &["backup", backup.path().to_str().unwrap()],
    ] {
        let mut waiting = klamm();
        waiting.args(command).args(["--timeout", "1s", "-b", &format!("127.0.0.1:{healthy}")]);
        let errors = Process::start(waiting.args(NO_CLIENT_TIMEOUTS)).wait().failed(1);
        let cause = if command[0] == "backup" { "gave up after 1s".to_owned() } else { format!(":{silent}") };
        assert!(errors.contains(&cause), "{command:?}: {errors}");
    }
}

#[test]
fn a_member_that_ends_gives_up_on_a_coordinator_that_is_suspended_during_the_join() {
    let broker = Server::start(&["--topic", "t:1", "--set", "group.initial.rebalance.delay.ms=900000"]);
    let start = |line: &str| {
        Process::start(klamm().args(line.split(' ')).args(["--timeout", "1s", "-b", broker.address()]))
    };
    let mut member = start("consume t -g g -e");
    eventually_blocking("it joins", || broker.run(&["groups", "list"]).out.contains("PreparingRebalance"));
    broker.signal(Signal::SIGSTOP);
    assert!(member.wait().failed(1).contains("no broker is available"));
    assert!(start("bench produce t").wait().failed(1).contains("did not respond within 1s"));
}
