//! After all nodes have died, the most complete replica leads.

use std::fs;

use nix::sys::signal::Signal;
use serde_json::json;

use crate::support::eventually_blocking;
use crate::support::nodes::Nodes;

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// `t` has three partitions on all nodes, with one record each.
fn start() -> Nodes {
    let nodes = Nodes::start_with(&words(
        "--set broker.session.timeout.ms=3000 --set broker.heartbeat.interval.ms=300",
    ));
    nodes.output_of(&words("topics create t -p 3 -r 3 --config min.insync.replicas=2"), "");
    produce_to_each(&nodes);
    nodes
}

fn produce_to_each(nodes: &Nodes) {
    for partition in ["0", "1", "2"] {
        nodes.output_of(&["produce", "t", "-p", partition], "record\n");
    }
}

/// No node sees another die.
fn cut_power(nodes: &mut Nodes, indexes: &[usize]) {
    indexes.iter().for_each(|index| nodes.signal(*index, Signal::SIGSTOP));
    indexes.iter().for_each(|index| nodes.kill(*index));
}

fn await_records(nodes: &Nodes, count: usize) {
    eventually_blocking("all records are committed again", || {
        nodes.klamm(&words("consume t -e"), "").out.lines().count() == count
    });
}

#[tokio::test]
async fn records_survive_if_one_replica_has_them_and_a_lost_disk_needs_no_command() {
    let mut nodes = start();
    nodes.all_in_sync("t", 3).await;
    cut_power(&mut nodes, &[0, 1, 2]);
    for index in [0, 1] {
        fs::write(nodes.dir(index).join(format!("t-{index}/00000000000000000000.log")), "").unwrap();
    }
    fs::remove_dir_all(nodes.dir(2)).unwrap();
    nodes.start_all();
    nodes.all_in_sync("t", 3).await;
    await_records(&nodes, 3);
}

#[tokio::test]
async fn an_unclean_election_is_suggested_previewed_and_passes_over_a_stale_replica() {
    let mut nodes = start();
    nodes.all_in_sync("t", 3).await;
    nodes.stop(0).succeeded();
    produce_to_each(&nodes);
    cut_power(&mut nodes, &[1, 2]);
    nodes.launch_one(0);
    nodes.start_one(1);
    let command = "klamm cluster elect-leaders --unclean -b";
    eventually_blocking("the controller names the command", || {
        (nodes.log(0) + &nodes.log(1)).contains(command)
    });
    for index in [0, 1] {
        nodes.partitions(index, "t", "no partition has a leader", |it| it.leader_id == -1).await;
    }
    eventually_blocking("the wait names it", || {
        nodes.klamm(&words("cluster wait --timeout 0"), "").err.contains(command)
    });

    let text = nodes.klamm(&words("cluster elect-leaders t:0 --unclean"), "").err;
    for expected in
        ["t-0 would be led by broker 2", "broker 1 ends at offset 1 in leader epoch 0", "broker 3 is down"]
    {
        assert!(text.contains(expected), "{text}");
    }
    let line = nodes.output_of(&words("cluster elect-leaders t:1 --unclean --json"), "");
    let preview: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!((&preview["candidate"], &preview["elected"]), (&json!(2), &json!(false)));
    let stale = json!({ "broker": 1, "state": "online", "last_epoch": 0, "end_offset": 1 });
    assert!(preview["replicas"].as_array().unwrap().contains(&stale), "{preview}");

    assert_eq!(nodes.output_of(&words("cluster elect-leaders --unclean --json"), "").lines().count(), 3);
    nodes.output_of(&words("cluster elect-leaders --unclean --execute"), "");
    await_records(&nodes, 6);
}
