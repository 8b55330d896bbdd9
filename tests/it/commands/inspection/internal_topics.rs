//! `consume --decode`.

use serde_json::Value;

use super::{WorkingDir, of_kafka};
use crate::support::Server;

#[test]
fn kafkas_internal_topics_are_decoded_as_dump_segment_decodes_them() {
    let cwd = WorkingDir::new();
    for (topic, flag) in [
        ("__consumer_offsets", "--offsets-decoder"),
        ("__transaction_state", "--transaction-log-decoder"),
        ("__share_group_state", "--share-group-state-decoder"),
        ("__cluster_metadata", "--cluster-metadata-decoder"),
    ] {
        let dir = of_kafka("release-4.4");
        let line =
            ["consume", topic, "-d", &dir, "-e", "--decode", "--json", "--uncommitted", "--control-records"];
        let consumed = cwd.klamm(&line).json();
        let mut dumped = cwd.klamm(&["dump-segment", "-d", &dir, topic, flag, "--json"]).json();
        dumped.retain(|record| record["file"].as_str().unwrap().ends_with(".log"));
        assert!(!consumed.is_empty() && consumed.len() == dumped.len(), "{topic}");
        for (consumed, dumped) in consumed.iter().zip(&dumped) {
            let value = dumped.get("control").unwrap_or(&dumped["value"]);
            let value = if value == "<DELETE>" { &Value::Null } else { value };
            assert_eq!((&consumed["key"], &consumed["value"]), (&dumped["key"], value), "{topic}");
        }
    }
}

#[test]
fn a_brokers_committed_offsets_can_be_selected_by_their_fields() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t"]).succeeded();
    broker.run(&["groups", "reset", "billing", "t", "--to", "earliest", "--execute"]).succeeded();
    let line = ["--decode", "-e", "--where", ".data.offset == 0", "-f", "%k{.data.group} %k{.data.topic}"];
    assert_eq!(
        broker.run(&[&["consume", "__consumer_offsets"], &line[..]].concat()).succeeded(),
        "billing t"
    );
    assert!(broker.run(&["consume", "t", "--decode", "-e"]).failed(2).contains("__consumer_offsets"));
    assert!(broker.run(&["consume", "__cluster_metadata", "-e"]).failed(1).contains("-d DIR"));
}
