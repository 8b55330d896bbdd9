//! A partition without a leader holds commands up for as long as `--timeout` says, and is named.

use crate::support::nodes::Nodes;
use crate::support::{NO_CLIENT_TIMEOUTS, Process, klamm};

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
