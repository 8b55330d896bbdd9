//! A node that was away while a topic was deleted and created again.

use std::fs;

use klamm_storage::Checkpoint;

use crate::support::nodes::Nodes;
use crate::support::{klamm, run};

#[tokio::test]
async fn the_log_of_a_deleted_topic_is_not_held_against_the_new_one() {
    let mut nodes = Nodes::start_with(&[]);
    let away = (nodes.index_of(nodes.describe(0).await.leader_id) + 1) % 3;
    let create = ["topics", "create", "t", "--replica-assignment", "1:2:3"];
    nodes.output_of(&create, "");
    nodes.output_of(&["produce", "t"], "a\nb\nc\n");
    nodes.stop(away).succeeded();
    let dir = nodes.dir(away);
    let checkpoint = || fs::read_to_string(dir.join(Checkpoint::RecoveryPoint.file_name())).unwrap();
    assert!(checkpoint().contains("t 0 3"), "{}", checkpoint());
    nodes.output_of(&["topics", "delete", "t", "--execute"], "");
    nodes.output_of(&create, "");
    nodes.start_all();
    nodes.until_logged(away, "stray partition renamed to").await;
    nodes.all_in_sync("t", 3).await;
    assert!(!nodes.log(away).contains("are missing"), "{}", nodes.log(away));
    nodes.stop(away).succeeded();
    run(klamm().arg("verify").arg(&dir)).succeeded();
}
