//! `klamm serve --topic` and `--durable`: what is there when the ready line comes.

use crate::support::nodes::Nodes;
use crate::support::{Server, klamm, run};

/// What a broker that does not start says.
fn rejected(arguments: &[&str], code: i32) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut command = klamm();
    command.args(["serve", "--listen", "127.0.0.1:0", "-d"]).arg(dir.path()).args(arguments);
    run(&mut command).failed(code)
}

fn partitions(serving: &Server, topic: &str) -> u64 {
    let reported = serving.run(&["topics", "describe", topic, "--json"]).json();
    reported[0]["partitions"].as_array().map_or(0, |all| all.len() as u64)
}

#[test]
fn topics_of_the_start_are_there_at_the_ready_line_with_their_settings() {
    let requested =
        ["--topic", "orders:3:1,cleanup.policy=compact,delete,retention.ms=60000", "--topic", "returns"];
    let serving = Server::start(&requested);
    assert_eq!(partitions(&serving, "orders"), 3);
    assert_eq!(partitions(&serving, "returns"), 1);
    let settings = serving.run(&["configs", "get", "topic:orders"]).succeeded();
    assert!(settings.contains("compact,delete") && settings.contains("60000"), "{settings}");
}

#[test]
fn a_topic_that_exists_stays_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let make = ["topics", "create", "orders", "-p", "2", "-d", dir.path().to_str().unwrap()];
    run(klamm().args(make)).succeeded();
    let serving = Server::on(dir, &["--topic", "orders:5"]);
    assert_eq!(partitions(&serving, "orders"), 2);
}

#[test]
fn a_topic_that_cannot_be_ends_the_start_with_its_reason() {
    for (arguments, code, why) in [
        (&["--topic", "no/slash"][..], 2, "no/slash"),
        (&["--topic", "a:0"], 2, "not a valid number of partitions"),
        (&["--topic", "a", "--topic", "a:2"], 2, "topic a is given twice"),
        (&["--topic", "a,retention.m=1"], 2, "retention.ms"),
        (&["--topic", "a,retention.ms=soon"], 2, "soon"),
        (&["--topic", "a:1:3"], 1, "3 time(s)"),
        (&["--topic", "a_b", "--topic", "a.b"], 1, "collides"),
        (&["--durable", "--set", "log.flush.interval.messages=7"], 2, "contradict"),
    ] {
        let message = rejected(arguments, code);
        assert!(message.contains(why), "{arguments:?}: {message}");
    }
}

#[test]
fn durable_holds_for_every_topic_that_does_not_override_it() {
    let serving = Server::start(&["--durable", "--topic", "safe", "--topic", "fast,flush.messages=1000"]);
    let flush = |topic: &str| serving.run(&["configs", "get", topic, "flush.messages", "--json"]).json();
    assert_eq!(flush("topic:safe")[0]["value"], "1");
    assert_eq!(flush("topic:fast")[0]["value"], "1000");
}

#[tokio::test]
async fn each_node_of_a_cluster_may_name_the_same_topic_and_it_is_there_when_all_are_ready() {
    let nodes = Nodes::start_with(&["--topic", "orders:4:3"]);
    for index in 0..3 {
        let made = nodes.partitions(index, "orders", "it is known", |it| it.replica_nodes.len() == 3).await;
        assert_eq!(made.len(), 4);
    }
}
