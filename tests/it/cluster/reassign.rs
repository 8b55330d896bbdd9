//! `klamm reassign run` on a cluster.

use crate::support::nodes::Nodes;
use crate::support::{eventually, eventually_blocking};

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
