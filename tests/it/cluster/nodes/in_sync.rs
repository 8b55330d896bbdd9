//! The probe `/in-sync`, and the warning of a listed node that does not vote.

use crate::server::metrics::get;
use crate::support::eventually_blocking;
use crate::support::nodes::Nodes;
use crate::support::ports::free_port;

struct Probes([String; 3]);

impl Probes {
    fn ask(&self, index: usize) -> String {
        let (status, body) = get(&self.0[index], "/in-sync");
        format!("{status} {}", body.trim_end())
    }

    fn until(&self, index: usize, answer: &str) {
        eventually_blocking(answer, || (self.ask(index) == answer).then_some(()));
    }
}

const PASSES: &str = "200 in sync";

fn start() -> (Nodes, Probes) {
    let probes = Probes([(); 3].map(|()| format!("127.0.0.1:{}", free_port())));
    let mut nodes = Nodes::none();
    for (id, address) in (1..).zip(&probes.0) {
        nodes.add(id, &["--metrics", address, "--set=replica.fetch.max.bytes=1"]);
    }
    nodes.start_all();
    (0..3).for_each(|index| probes.until(index, PASSES));
    (nodes, probes)
}

fn run(nodes: &Nodes, line: &str) {
    nodes.output_of(&Vec::from_iter(line.split(' ')), &"a line\n".repeat(20_000));
}

#[tokio::test]
async fn it_waits_for_this_nodes_replicas_and_ignores_other_nodes() {
    let (mut nodes, probes) = start();
    for (topic, replicas) in [("t", "1:3"), ("moved", "1")] {
        run(&nodes, &format!("topics create {topic} --replica-assignment {replicas}"));
        run(&nodes, &format!("produce {topic} -z none -X batch.size=5000"));
    }
    run(&nodes, "reassign run moved:0=1,2,3 --throttle 1KiB --no-wait");
    run(&nodes, "configs set topic:t follower.replication.throttled.replicas=*");
    nodes.kill(2);
    std::fs::remove_dir_all(nodes.dir(2)).unwrap();
    nodes.start_one(2);
    assert_eq!(get(&probes.0[2], "/ready").0, "200");
    assert_ne!(probes.ask(2), PASSES);
    probes.until(2, "503 1 out-of-sync replica: t:0");
    let logs = [0, 1, 2].map(|index| nodes.log(index)).concat();
    assert!(!logs.contains("add-voter") && !logs.contains("not part of the quorum"));
    assert_eq!([probes.ask(0), probes.ask(1)], [PASSES; 2]);

    nodes.stop(0);
    probes.until(2, "503 1 offline partition: t:0");
    probes.until(1, PASSES);
    nodes.start_one(0);
    run(&nodes, "configs set topic:t follower.replication.throttled.replicas=");
    probes.until(2, PASSES);
    (0..2).for_each(|index| nodes.kill(index));
    assert_ne!(nodes.klamm(&["cluster", "quorum", "--fail-above", "0", "--timeout", "1s"], "").code, Some(0));
    eventually_blocking("the silence", || {
        probes.ask(2).starts_with("503 the node has not heard from the quorum")
    });
    assert_eq!(get(&probes.0[2], "/ready").0, "200");
    assert!(get(&probes.0[2], "/metrics").1.contains("\nklamm_quorum_has_leader 0\n"));
}

#[tokio::test]
async fn a_listed_observer_fails_it_and_names_the_command_that_makes_it_a_voter() {
    let (nodes, probes) = start();
    run(&nodes, "cluster remove-voter 3 --execute");
    probes.until(2, "503 the controller is an observer, not a voter");
    let command = format!("cluster add-voter 3 --listener CONTROLLER=127.0.0.1:{}", nodes.controllers[2]);
    nodes.until_logged(2, &format!("'klamm {command} -b ")).await;
    assert!(!nodes.log(0).contains("add-voter"));
    run(&nodes, &command);
    probes.until(2, PASSES);
}
