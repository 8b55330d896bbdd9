//! One mistake gets one message, with its remedy.

use super::{LogDir, suggested};
use crate::security::acl_commands::{as_anna, start};
use crate::support::nodes::Nodes;
use crate::support::{Server, klamm, run, run_with_input};

#[test]
fn json_lines_that_are_no_records_get_one_hint_and_no_topic() {
    let dir = LogDir::new();
    let own = "{\"user\":\"anna\"}\n".repeat(30);
    let message = dir.klamm(&["produce", "t", "--json"], own.as_bytes()).failed(1);
    assert!(
        message.contains("without --json each line is a value") && message.contains("30 of 30"),
        "{message}"
    );
    assert_eq!(message.lines().count(), 2, "{message}");
    dir.produce(&["empty", "--json"], b"");
    assert_eq!(dir.klamm(&["topics", "list"], b"").succeeded(), "empty\n");
    // Among records, each such line has a fault of its own.
    let message = dir.klamm(&["produce", "t", "--json"], b"{}\n{}\n{\"value\":\"a\"}\n{}\n").failed(1);
    assert!(["stdin:1: ", "stdin:2: ", "stdin:4: "].iter().all(|line| message.contains(line)), "{message}");
    assert_eq!(dir.consume("t", "%v"), "a");
}

#[test]
fn records_that_the_topic_rejects_for_one_reason_get_one_error() {
    let dir = LogDir::new();
    dir.klamm(&["topics", "create", "keyed", "--config", "cleanup.policy=compact"], b"").succeeded();
    for (arguments, input, words) in [
        (&["produce", "keyed"][..], "a\n", "without a key"),
        (&["produce", "keyed"], "a\nb\nc\n", "3 records, stdin:1 to stdin:3"),
        (&["produce", "keyed", "-K", ":", "-Z"], ":b\n", "stdin:1 to keyed-0"),
        (&["produce", "t", "--timestamp", "+2d"], "a\nb\n", "at most one hour ahead"),
    ] {
        let message = dir.klamm(arguments, input.as_bytes()).failed(1);
        assert!(message.contains(words) && message.lines().count() == 1, "{message}");
    }
}

#[test]
fn durations_and_sizes_of_topics_may_have_units() {
    let dir = LogDir::new();
    let created = dir.klamm(&["topics", "create", "t", "--config", "retention.ms=7d"], b"");
    assert_eq!(created.err, "topic t created: 1 partition, replication factor 1\n");
    let changed = dir.klamm(&["configs", "set", "topic:t", "retention.bytes=1GiB"], b"");
    assert_eq!(changed.err, "topic:t: applied 1 change\n");
    let configs =
        dir.klamm(&["configs", "get", "topic:t", "retention.bytes", "retention.ms", "--json"], b"").json();
    assert_eq!([&configs[0]["value"], &configs[1]["value"]], ["1073741824", "604800000"]);
}

#[test]
fn a_denial_names_the_user_the_right_and_the_line_that_grants_it() {
    let (broker, guarded) = start();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "a\n").unwrap();
    let path = file.path().to_str().unwrap();
    broker.run(&["topics", "create", "read-only", "hidden"]).succeeded();
    broker.run(&["acls", "allow", "anna", "read", "topic:read-only"]).succeeded();
    for (arguments, rights) in [
        (&["produce", "new", path][..], &["write", "create"][..]),
        (&["produce", "read-only", path], &["write"]),
        (&["produce", "new", path, "--transactional-id", "import"], &["write"]),
        (&["topics", "describe", "hidden"], &["describe"]),
        (&["topics", "create", "other"], &["create"]),
        (&["topics", "alter", "new", "-p", "2"], &["alter"]),
        (&["configs", "get", "topic:new"], &["describe-configs"]),
        (&["configs", "set", "topic:new", "retention.ms=1d"], &["alter-configs"]),
        (&["topics", "delete", "new", "--execute"], &["delete"]),
    ] {
        for right in rights {
            let output = as_anna(&guarded, arguments).failed(1);
            assert!(
                output.contains(&format!("user anna is not authorized for operation '{right}'")),
                "{arguments:?}: {output}"
            );
            // An administrator runs it with a login of their own.
            let allow = suggested(&output, "acls allow");
            broker.run(allow.split(|word| *word == "-b").next().unwrap()).succeeded();
        }
        let output = as_anna(&guarded, arguments);
        assert!(!output.err.contains("is not authorized for operation"), "{arguments:?}: {output:?}");
    }
}

#[test]
fn a_wrong_plan_exits_2_without_the_usage_line() {
    let dir = tempfile::tempdir().unwrap();
    let plan = dir.path().join("plan.json");
    std::fs::write(&plan, "{\"version\":1}x").unwrap();
    let message = run(klamm().args(["reassign", "run", "-b", "unix:nowhere"]).arg(plan)).failed(2);
    assert!(message.contains("plan.json") && !message.contains("Usage"), "{message}");
}

#[test]
fn a_topic_that_gets_one_replica_by_default_on_three_brokers_is_warned_of() {
    let nodes = Nodes::start_with(&["--set", "default.replication.factor=1"]);
    let message = |arguments: &[&str]| {
        let ended = nodes.klamm(arguments, "a\n");
        assert!(ended.code == Some(0), "{ended:?}");
        ended.err
    };
    nodes.output_of(&["topics", "create", "all-have-joined", "-r", "3"], "");
    for arguments in [&["produce", "t"][..], &["topics", "create", "u"]] {
        let warning = message(arguments);
        assert!(
            warning.contains("only one replica") && warning.contains("--replication-factor 3"),
            "{warning}"
        );
    }
    assert!(!message(&["topics", "create", "meant", "-r", "1"]).contains("warning"));
    assert_eq!(message(&["produce", "t"]), "");
}

#[test]
fn a_timeout_ends_the_wait_for_a_transaction_coordinator() {
    let server = Server::start(&["--set", "transaction.state.log.replication.factor=3"]);
    let arguments = ["produce", "t", "--transactional-id", "x", "--timeout", "3s", "-b", server.address()];
    let message = run_with_input(klamm().args(arguments), "a\n").failed(1);
    assert!(message.contains("has not begun a transaction within 3s"), "{message}");
}
