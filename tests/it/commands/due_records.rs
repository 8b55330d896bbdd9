//! A change of settings says how many records it makes due, and then needs `--execute`.

use std::path::Path;

use crate::support::{CommandOutput, Server, klamm, run_with_input};

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn on(dir: &Path, line: &str, input: &str) -> CommandOutput {
    let output = run_with_input(klamm().args(words(line)).arg("-d").arg(dir), input);
    output.succeeded();
    output
}

/// In each topic, 30 records are two days old, and 10 are new.
fn fill(dir: &Path, topics: &[&str]) {
    for topic in topics {
        on(dir, &format!("produce {topic} -K : --timestamp -2d"), &"k:old\n".repeat(30));
        on(dir, &format!("produce {topic} -K :"), &"k:new\n".repeat(10));
    }
}

#[test]
fn a_slip_in_a_retention_is_counted_and_deletes_only_with_execute() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path();
    on(dir, "produce r --timestamp -2d", &"old\n".repeat(500));
    let preview = on(dir, "configs set topic:r retention.ms=30 --validate-only", "");
    assert!(
        preview.err.contains("the retention of 30ms makes 500 records of 500 due. The change would"),
        "{preview:?}"
    );
    assert!(!on(dir, "configs set topic:r retention.ms=30d", "").err.contains("warning"));
    for change in [
        "set topic:r retention.ms=30",
        "set topic:r cleanup.policy=compact --json",
        "set broker log.retention.bytes=1",
    ] {
        let held = run_with_input(klamm().arg("configs").args(words(change)).arg("-d").arg(dir), "");
        assert!(
            held.code == Some(1) && held.err.contains("add --execute") && !held.out.contains("true"),
            "{held:?}"
        );
    }
    assert!(!on(dir, "configs get topic:r", "").out.contains("compact"));
    assert_eq!(on(dir, "count r", "").out, "500\n");
    let slip = on(dir, "configs set topic:r retention.ms=30 --execute", "");
    assert!(
        slip.out.is_empty() && slip.err.contains("500 records of 500 due. They are deleted now"),
        "{slip:?}"
    );
    assert_eq!(on(dir, "count r", "").out, "0\n");
}

#[test]
fn every_layer_and_every_rule_is_counted() {
    let home = tempfile::tempdir().unwrap();
    fill(home.path(), &["plain", "own", "compacted"]);
    on(home.path(), "configs set topic:own retention.ms=-1", "");
    let server = Server::at(
        home.path(),
        &words(
            "--listen 127.0.0.1:0 --set log.retention.hours=24 --set log.initial.task.delay.ms=3600000 \
        --set log.retention.check.interval.ms=3600000 --set log.cleaner.enable=false",
        ),
    );
    for change in [
        "broker log.retention.ms=30d",
        "topic:compacted cleanup.policy=compact retention.ms=1h min.compaction.lag.ms=30d",
    ] {
        server.run(&words(&format!("configs set {change} --execute"))).succeeded();
    }
    for (change, expected) in [
        ("set broker log.retention.ms=1h", "plain: the retention of 1h makes 30 records of 40"),
        ("set broker:1 log.retention.ms=1h", "plain: the retention of 1h makes 30 records of 40"),
        ("unset broker log.retention.ms", "plain: the retention of 1d makes 30 records of 40"),
        ("unset topic:compacted cleanup.policy", "compacted: the retention of 1h makes 30 records of 40"),
        (
            "set topic:compacted cleanup.policy+=delete",
            "compacted: the retention of 1h makes 30 records of 40",
        ),
        ("set topic:own retention.bytes=0", "own: the retention of 0B makes about 40 records of 40"),
        ("set topic:own cleanup.policy=compact", "own: compaction makes up to 39 records of 40"),
        (
            "set topic:compacted min.compaction.lag.ms=1h",
            "compacted: the compaction lag of 1h makes up to 30 records of 40",
        ),
        ("set topic:compacted min.compaction.lag.ms=10d", ""),
        ("set topic:own retention.bytes=1GiB", ""),
        ("unset topic:own retention.ms", ""),
        ("set topic:compacted retention.ms=1", ""),
    ] {
        let preview = server.run(&words(&format!("configs {change} --validate-only")));
        preview.succeeded();
        let warnings = preview.err.matches("warning").count();
        assert!(
            preview.err.contains(expected) && warnings == usize::from(!expected.is_empty()),
            "{change}: {preview:?}"
        );
    }
    server.run(&words("configs unset broker log.retention.ms --execute")).succeeded();
    server.run(&words("configs unset topic:own retention.ms")).failed(1);
    let applied = server.run(&words("configs unset topic:own retention.ms --execute"));
    assert!(
        applied.err.contains("30 records of 40 due. Brokers delete them at their next check"),
        "{applied:?}"
    );
}

#[test]
fn a_refused_unit_lists_the_valid_ones() {
    let server = Server::start(&[]);
    server.run(&words("topics create t")).succeeded();
    for (line, units) in [
        ("configs set topic:t retention.ms=6M", "ms, s, m (minutes), h, d, w, mo"),
        ("configs set broker log.retention.bytes=1d", "KiB, MiB, GiB"),
        ("topics create u --config retention.ms=1q", "ms, s, m (minutes), h, d, w, mo"),
    ] {
        let message = server.run(&words(line)).failed(1);
        assert!(message.contains(units), "{message}");
    }
}

#[test]
fn a_change_whose_records_cannot_be_counted_needs_execute_unless_it_keeps_more() {
    let authorizer = "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let server = Server::start(&[authorizer, "--set=allow.everyone.if.no.acl.found=true", "--topic", "t"]);
    server.run(&words("acls allow User:ANONYMOUS alter-configs topic:t")).succeeded();
    server.run(&words("acls deny User:ANONYMOUS describe topic:t")).succeeded();
    assert!(server.run(&words("configs set topic:t retention.ms=1d")).failed(1).contains("cannot count"));
    server.run(&words("configs set topic:t retention.ms=1d --execute")).succeeded();
    server.run(&words("configs set topic:t retention.ms=-1")).succeeded();
}
