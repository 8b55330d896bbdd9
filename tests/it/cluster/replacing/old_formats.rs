//! Logs that hold messages of formats 0 and 1, as Kafka wrote them.

use std::fs;
use std::path::Path;

use klamm_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};

use super::{file_of, nodes_with_files, run_json, wait_until_safe};
use crate::support::nodes::Nodes;

const SEGMENT: &str = "00000000000000000000.log";
const TOPICS: [&str; 2] = ["magic-0", "magic-1"];

/// Starts to move partition 0.
pub(super) async fn reassign(nodes: &Nodes, topic: &str, replicas: &[i32]) {
    let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let response = nodes.client(0).await.call(&request).await.unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
}

#[tokio::test]
async fn followers_copy_old_messages_and_the_check_warns_of_them() {
    let mut nodes = nodes_with_files();
    for topic in TOPICS {
        nodes.output_of(
            &["topics", "create", topic, "--replica-assignment", "1", "--config", "retention.ms=-1"],
            "",
        );
    }
    wait_until_safe(&nodes);
    nodes.kill(0);
    let kafkas = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka/old-magic");
    for directory in TOPICS.map(|topic| format!("{topic}-0")) {
        fs::copy(kafkas.join(&directory).join(SEGMENT), nodes.dir(0).join(&directory).join(SEGMENT)).unwrap();
    }
    nodes.start_all();
    wait_until_safe(&nodes);
    for topic in TOPICS {
        nodes.output_of(&["produce", topic], "new\n");
        reassign(&nodes, topic, &[1, 2, 3]).await;
    }
    wait_until_safe(&nodes);
    let read = |nodes: &Nodes| TOPICS.map(|topic| nodes.output_of(&["consume", topic, "-e"], ""));
    let before = read(&nodes);
    assert_eq!(before[1].lines().count(), 7, "{before:?}");
    for topic in TOPICS {
        let copy = |index| fs::read(nodes.dir(index).join(format!("{topic}-0")).join(SEGMENT)).unwrap();
        assert!(copy(1) == copy(0) && copy(2) == copy(0), "{topic}");
    }

    nodes.output_of(&["configs", "set", "--execute", "topic:magic-0", "cleanup.policy=compact"], "");
    let (code, findings) = run_json(&nodes, &["check", "--replace", &file_of(&nodes, 0)]);
    assert_eq!(code, 0, "{findings:#?}");
    let is_warned = |it: &serde_json::Value| {
        it["warning"] == true && it["found"].to_string().contains("magic-0-0, magic-1-0")
    };
    assert!(findings.iter().any(is_warned), "{findings:#?}");

    nodes.stop(0).succeeded();
    assert_eq!(read(&nodes), before);
}
