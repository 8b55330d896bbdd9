//! `klamm serve --audit-log`: who was denied what, as JSON in a file or in a topic.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::support::nodes::Nodes;
use crate::support::{Server, eventually_blocking, klamm, run};

const USERS: [&str; 2] = ["--user", "anna"];

/// Adds a user without ACLs, whose files lie beside anna's.
fn add_carl(directory: &Path) {
    let mut command = klamm();
    command.args(["users", "add", "carl", "--generate", "--client-files"]).arg(directory);
    run(command.arg("-F").arg(directory.join("client.properties"))).succeeded();
}

fn entries(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_file_has_a_line_for_each_request_that_was_denied() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let log = root.path().join("audit.json");
    let arguments = [&USERS[..], &["--listen", "127.0.0.1:0", "--audit-log", log.to_str().unwrap()]].concat();
    let broker = Server::at(&dir, &arguments);
    add_carl(&dir);
    let create = |user: &str| {
        let file = dir.join(format!("client{user}.properties"));
        run(klamm().args(["topics", "create", "orders", "-F"]).arg(file))
    };
    create("").succeeded();
    create("-carl").failed(1);
    broker.stop();
    let found = entries(&fs::read_to_string(&log).unwrap());
    assert!(found.iter().all(|entry| entry["allowed"] == false), "{found:?}");
    let entry = found.iter().find(|entry| entry["request"] == "CreateTopics").unwrap();
    assert_eq!((&entry["principal"], &entry["host"]), (&"User:carl".into(), &"127.0.0.1".into()));
    assert_eq!((&entry["operation"], &entry["rule"]), (&"CREATE".into(), &"DefaultDeny".into()));
    let rejected =
        run(klamm().args(["serve", "--audit-log", "/nowhere/audit.json", "-d"]).arg(&dir).args(USERS))
            .failed(1);
    assert!(rejected.contains("/nowhere/audit.json"), "{rejected}");
    let rejected =
        run(klamm().args(["serve", "--audit-log", "topic:a b", "-d"]).arg(&dir).args(USERS)).failed(2);
    assert!(rejected.contains("a b"), "{rejected}");
}

#[test]
fn a_topic_has_the_decisions_of_every_node_and_none_about_its_own_records() {
    let dir = tempfile::tempdir().unwrap();
    let tls = format!("--tls={}", dir.path().display());
    let own = [&tls, "--audit-log", "topic:audit", "--audit-allowed"];
    let nodes = Nodes::start_with(&[&USERS[..], &own].concat());
    add_carl(dir.path());
    let file = |name: &str| dir.path().join(name).display().to_string();
    for node in &nodes.nodes {
        let address = format!("127.0.0.1:{}", node.client);
        let carl = file("client-carl.properties");
        let list = || run(klamm().args(["users", "list", "-b", &address, "-F", &carl])).failed(1);
        // The node may not know carl yet.
        eventually_blocking("the node knows carl", || !list().contains("authentication failed"));
    }
    let found = eventually_blocking("each node has logged its denial", || {
        let read = nodes.klamm(&["consume", "audit", "-e", "-F", &file("client.properties")], "");
        let found = entries(&read.out);
        let denied = found.iter().filter(|it| it["allowed"] == false && it["principal"] == "User:carl");
        (denied.filter(|it| it["request"] == "DescribeUserScramCredentials").count() >= 3).then_some(found)
    });
    assert!(found.iter().any(|it| it["allowed"] == true));
    assert!(!found.iter().any(|it| it["request"] == "Produce"), "{found:?}");
}
