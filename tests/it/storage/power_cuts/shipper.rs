//! The real `produce --resume` or `pipe`, and a broker on the hostile disk: after a power cut, the next run leaves each line there once.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use klamm_test_support::faulty_disk::FaultyDisk;
use tokio::runtime::Runtime;

use super::{Count, cuts, seeds};
use crate::support::{CommandOutput, klamm, run};

/// Three transactions, each of which writes to both partitions.
const SHIP: &str = "produce t --resume app.log -K : --commit-every 4";
const LINES: usize = 12;

fn start(runtime: &Runtime, disk: &Arc<FaultyDisk>) -> RunningNode {
    start_as(runtime, disk, |config| config)
}

fn start_as(
    runtime: &Runtime,
    disk: &Arc<FaultyDisk>,
    role: fn(BrokerConfig) -> BrokerConfig,
) -> RunningNode {
    let flags = [
        ("num.partitions", "2"),
        ("transaction.state.log.num.partitions", "1"),
        ("offsets.topic.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ];
    let layers = Layers {
        dirs: vec!["/data".into()],
        listen: vec!["127.0.0.1:0".to_owned()],
        flags: flags.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec(),
        ..Layers::default()
    };
    let options = NodeOptions::new(role(BrokerConfig::load(layers).unwrap().0));
    runtime
        .block_on(RunningNode::start(NodeOptions { disk: Arc::<FaultyDisk>::clone(disk), ..options }))
        .unwrap()
}

fn command(broker: &RunningNode, home: &Path, arguments: &str) -> CommandOutput {
    let address = broker.ready().listeners[0].to_string();
    run(klamm().args(arguments.split(' ')).env("KLAMM_BOOTSTRAP", address).current_dir(home))
}

#[test]
fn a_shipper_sends_each_line_once_through_a_power_cut_at_every_call() {
    let runtime = Runtime::new().unwrap();
    let home = tempfile::tempdir().unwrap();
    let lines: String = (0..LINES).map(|number| format!("k{number}:{number:02}\n")).collect();
    fs::write(home.path().join("app.log"), lines).unwrap();
    let disk = FaultyDisk::new();
    let broker = start(&runtime, &disk);
    disk.record();
    command(&broker, home.path(), SHIP).succeeded();
    let moments = disk.crash_points();
    runtime.block_on(broker.shutdown()).unwrap();

    let mut count = Count { workloads: 1, ..Count::default() };
    for moment in moments.iter().rev().step_by(if seeds(0) == 0 { 7 } else { 1 }) {
        count.moments += 1;
        for (moment, survival) in cuts(moment, seeds(0)) {
            count.restarts += 1;
            let broker = start(&runtime, &moment.restart(survival));
            let shipped = command(&broker, home.path(), SHIP);
            // The markers of a transaction may follow its commit, but they precede the next use of its ID.
            let again = command(&broker, home.path(), SHIP);
            let read = command(&broker, home.path(), "consume t -e");
            let mut found: Vec<usize> = read.out.lines().map(|line| line.parse().unwrap()).collect();
            found.sort_unstable();
            if shipped.code != Some(0) || again.code != Some(0) || !found.iter().copied().eq(0..LINES) {
                count.broken.push(format!("{moment:?}, {survival:?}: {found:?}, {shipped:?}, {again:?}"));
            }
            runtime.block_on(broker.shutdown()).unwrap();
        }
    }
    count.finish("a shipper");
}

#[test]
fn a_pipe_in_a_directory_is_exactly_once_through_a_power_cut_at_every_call() {
    const PIPE: &str = "pipe in out -g g -X group.instance.id=a --batch 2 -e -- cat";
    let (runtime, home, disk) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap(), FaultyDisk::new());
    let start = |disk: &Arc<FaultyDisk>| start_as(&runtime, disk, |config| config.for_command());
    fs::write(home.path().join("lines"), "0\n1\n2\n3\n").unwrap();
    let broker = start(&disk);
    for line in ["topics create in out -p 1", "produce in lines"] {
        command(&broker, home.path(), line).succeeded();
    }
    runtime.block_on(broker.shutdown()).unwrap();
    let broker = start(&disk);
    disk.record();
    command(&broker, home.path(), PIPE).succeeded();
    let moments = disk.crash_points();
    runtime.block_on(broker.shutdown()).unwrap();

    let mut count = Count { workloads: 1, ..Count::default() };
    for moment in moments.iter().rev().step_by(if seeds(0) == 0 { 11 } else { 1 }) {
        count.moments += 1;
        for (moment, survival) in cuts(moment, seeds(0)) {
            count.restarts += 1;
            let broker = start(&moment.restart(survival));
            let piped = [(); 2].map(|()| command(&broker, home.path(), PIPE));
            let read = command(&broker, home.path(), "consume out -e");
            if piped.iter().any(|it| it.code != Some(0)) || read.out != "0\n1\n2\n3\n" {
                count.broken.push(format!("{moment:?}, {survival:?}: {read:?}, {piped:?}"));
            }
            runtime.block_on(broker.shutdown()).unwrap();
        }
    }
    count.finish("a pipe");
}
