//! `klamm restore`, verbatim and by producing. Apache Kafka as the target is in the interop suites.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::in_process::now_ms;
use crate::support::{CommandOutput, Process, Server, eventually_blocking, klamm, run};

const BOTH_WAYS: [&[&str]; 2] = [&[], &["--produce"]];
const DAY_MS: i64 = 86_400_000;
const AUTHORIZER: [&str; 4] = [
    "--set",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "--set",
    "super.users=User:ANONYMOUS",
];

fn produce(broker: &Server, arguments: &[&str], lines: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, lines).unwrap();
    broker.run(&[&["produce"], arguments, &[file.path().to_str().unwrap()]].concat()).succeeded();
}

/// One batch of one record, whose value has its timestamp.
fn produce_at(broker: &Server, topic: &str, timestamp_ms: i64) {
    produce(broker, &[topic, "--timestamp-field", ".ts"], &format!("{}\n", json!({"ts": timestamp_ms})));
}

fn back_up(broker: &Server, dir: &Path) {
    broker.run(&["backup", dir.to_str().unwrap()]).succeeded();
}

fn backup(broker: &Server) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    back_up(broker, dir.path());
    dir
}

fn plan(dir: &Path, target: &Server, more: &[&str]) -> CommandOutput {
    target.run(&[&["restore", dir.to_str().unwrap()], more].concat())
}

fn restore(dir: &Path, target: &Server, way: &[&str], more: &[&str]) -> CommandOutput {
    plan(dir, target, &[way, more, &["--execute"]].concat())
}

fn consume(broker: &Server, topic: &str, format: &str) -> Vec<String> {
    let text = broker.run(&["consume", topic, "-e", "-f", &format!("{format}\\n")]).succeeded();
    text.lines().map(str::to_owned).collect()
}

fn reset(broker: &Server, group: &str, topic: &str, offset: &str) {
    broker.run(&["groups", "reset", group, topic, "--to", offset, "--execute"]).succeeded();
}

fn committed(broker: &Server, group: &str) -> Vec<Value> {
    broker.run(&["groups", "lag", group, "--json"]).json().iter().map(|row| row["current"].clone()).collect()
}

fn described(broker: &Server, topic: &str) -> Value {
    broker.run(&["topics", "describe", topic, "--json"]).json().remove(0)
}

/// Offsets 2 to 5 of `t`, in a batch that begins at 0, and a group at 4.
fn trimmed_source() -> Server {
    let source = Server::start(&[]);
    source
        .run(&["topics", "create", "t", "-c", "segment.ms=123456789", "-c", "min.insync.replicas=1"])
        .succeeded();
    produce(&source, &["t"], "a\nb\nc\nd\ne\nf\n");
    source.run(&["offsets", "trim", "t:0=2", "--execute"]).succeeded();
    reset(&source, "g", "t", "4");
    source
}

#[test]
fn records_settings_and_groups_come_back_and_a_second_run_changes_nothing() {
    let source = trimmed_source();
    let copy = backup(&source);
    for (way, first) in BOTH_WAYS.into_iter().zip([2, 0]) {
        let target = Server::start(&[]);
        let shown = plan(copy.path(), &target, &[way, &["--json"]].concat()).json().remove(0);
        assert_eq!(
            (&shown["offsets_kept"], &shown["topics"][0]["action"]),
            (&json!(way.is_empty()), &json!("create"))
        );
        assert_eq!(target.run(&["topics", "list"]).succeeded(), "");

        restore(copy.path(), &target, way, &[]).succeeded();
        assert_eq!(consume(&target, "t", "%T %s"), consume(&source, "t", "%T %s"));
        assert_eq!(consume(&target, "t", "%o")[0], first.to_string());
        assert_eq!(committed(&target, "g"), [first + 2]);
        let topic = described(&target, "t");
        assert_eq!(topic["configs"], json!({"retention.ms": "-1", "segment.ms": "123456789"}));
        assert_eq!(topic["id"] == described(&source, "t")["id"], way.is_empty());
        assert_eq!(target.run(&["groups", "list", "--json"]).json().len(), 1);

        produce(&target, &["t"], "new\n");
        reset(&target, "g", "t", &(first + 1).to_string());
        assert!(restore(copy.path(), &target, way, &[]).succeeded().contains("already restored"));
        assert_eq!(consume(&target, "t", "%s"), ["c", "d", "e", "f", "new"]);
        assert_eq!(committed(&target, "g"), [first + 1]);
    }
}

#[test]
fn other_records_or_another_partition_count_reject_the_whole_restore() {
    let source = trimmed_source();
    produce(&source, &["u"], "a\n");
    let copy = backup(&source);
    for way in BOTH_WAYS {
        let target = Server::start(&[]);
        produce(&target, &["t"], "c\nd\ne\nf\n");
        assert!(restore(copy.path(), &target, way, &[]).failed(1).contains("holds other records"));
        assert!(!target.run(&["topics", "list"]).succeeded().contains('u'));

        target.run(&["topics", "create", "two", "-p", "2"]).succeeded();
        let message = restore(copy.path(), &target, way, &["u", "--as", "two"]).failed(1);
        assert!(message.contains("it has 2 partitions in the target, but 1 in the backup"), "{message}");

        target.run(&["topics", "create", "u", "-c", "segment.ms=99999999"]).succeeded();
        restore(copy.path(), &target, way, &["--exclude", "t"]).succeeded();
        assert_eq!(consume(&target, "u", "%o %s"), ["0 a"]);
        assert_eq!(
            described(&target, "u")["configs"],
            json!({"retention.ms": "-1", "segment.ms": "99999999"})
        );
        restore(copy.path(), &source, way, &["t"]).failed(1);
        let message =
            restore(copy.path(), &target, way, &["u", "--as", "w", "-c", "retention.ms=x"]).failed(1);
        assert!(message.contains("topic w cannot be restored"), "{message}");
        assert!(restore(copy.path(), &target, way, &["v"]).failed(1).contains("has no topic v"));
    }
}

#[test]
fn a_time_truncates_before_the_first_later_batch_and_the_copy_gets_a_new_id() {
    let source = Server::start(&[]);
    let now = now_ms();
    for age_ms in [5_000, 4_000, 1_000, 3_000] {
        produce_at(&source, "t", now - age_ms);
    }
    reset(&source, "g", "t", "4");
    let copy = backup(&source);
    let until = (now - 2_000).to_string();
    for (way, name) in BOTH_WAYS.into_iter().zip(["kept", "produced"]) {
        restore(copy.path(), &source, way, &["t", "--until", &until, "--as", name]).succeeded();
        assert_eq!(consume(&source, name, "%T"), [now - 5_000, now - 4_000].map(|ms| ms.to_string()));
        assert_ne!(described(&source, name)["id"], described(&source, "t")["id"]);
        let earlier = (now - 4_500).to_string();
        restore(copy.path(), &source, way, &["t", "--until", &earlier, "--as", name]).failed(1);
    }
    assert_eq!(committed(&source, "g"), [2, 2, 4]);
}

#[test]
fn a_run_or_a_time_selects_the_superseded_log_of_a_recreated_topic() {
    let source = Server::start(&[]);
    let now = now_ms();
    produce_at(&source, "t", now - 9_000);
    reset(&source, "g", "t", "1");
    let copy = backup(&source);
    source.run(&["topics", "delete", "t", "--execute"]).succeeded();
    produce_at(&source, "t", now - 1_000);
    back_up(&source, copy.path());

    let target = Server::start(&[]);
    let until = (now - 5_000).to_string();
    assert!(restore(copy.path(), &target, &[], &[]).failed(0).contains("old.1.t has records"));
    assert_eq!(target.run(&["topics", "list", "--json"]).json().len(), 1);
    assert_eq!(consume(&target, "t", "%T"), [(now - 1_000).to_string()]);
    let choices: [&[&str]; 3] = [&["t", "--run", "1"], &["t", "--until", &until], &["old.1.t"]];
    for (choice, name) in choices.into_iter().zip(["a", "b", "c"]) {
        restore(copy.path(), &target, choice, &["--as", name]).succeeded();
        assert_eq!(consume(&target, name, "%T"), [(now - 9_000).to_string()], "{choice:?}");
    }
    assert_eq!(committed(&target, "g"), [1, 1, 1]);
}

fn start_slowly(dir: &Path, target: &Server, way: &[&str]) -> Process {
    let mut command = klamm();
    command.arg("restore").arg(dir).args(["-b", target.address(), "--execute", "--throttle", "200KiB"]);
    Process::start(command.args(way))
}

fn await_records_beyond(target: &Server, end: i64, restoring: &mut Process) -> i64 {
    eventually_blocking("more records are restored", || {
        let output = target.run(&["topics", "describe", "t", "--json"]);
        let topic: Value = serde_json::from_str(&output.out).unwrap_or_default();
        let grown = topic["partitions"][0]["end_offset"].as_i64().filter(|now| *now > end);
        assert!(grown.is_some() || restoring.is_running());
        grown
    })
}

/// A process that is stopped and continued later stands for a request that arrives long after its sender was killed.
#[test]
fn a_killed_restore_resumes_and_late_requests_add_no_duplicates() {
    let source = Server::start(&[]);
    let lines: Vec<String> = (0..40_000).map(|number| format!("{number:0100}")).collect();
    produce(
        &source,
        &["t", "-X", "batch.size=8192", "-X", "compression.type=none"],
        &(lines.join("\n") + "\n"),
    );
    reset(&source, "g", "t", "7");
    let copy = backup(&source);
    for way in BOTH_WAYS {
        let target = Server::start(&[]);
        let mut killed = start_slowly(copy.path(), &target, way);
        let end = await_records_beyond(&target, 0, &mut killed);
        drop(killed);
        let shown = plan(copy.path(), &target, &[way, &["--json"]].concat()).json().remove(0);
        assert_eq!(shown["topics"][0]["action"], "resume");
        if way.is_empty() {
            assert!(
                restore(copy.path(), &target, &["--produce"], &[]).failed(1).contains("without '--produce'")
            );
        }

        let mut late = start_slowly(copy.path(), &target, way);
        await_records_beyond(&target, end + 2_000, &mut late);
        late.signal(Signal::SIGSTOP);
        restore(copy.path(), &target, way, &[]).succeeded();
        late.signal(Signal::SIGCONT);
        late.wait();
        assert!(consume(&target, "t", "%s") == lines, "{way:?}");
        assert_eq!(
            (committed(&target, "g"), &described(&target, "t")["configs"]),
            (vec![json!(7)], &json!({"retention.ms": "-1"}))
        );
    }
}

#[test]
fn old_and_large_records_survive_the_settings_of_the_target() {
    let source = Server::start(&[
        "--set",
        "log.retention.hours=168",
        "--set",
        "log.retention.check.interval.ms=3600000",
    ]);
    let old = now_ms() - 30 * DAY_MS;
    let line = json!({"ts": old, "padding": "x".repeat(20_000)});
    produce(&source, &["t", "--timestamp-field", ".ts", "-X", "compression.type=none"], &format!("{line}\n"));
    let copy = backup(&source);
    for way in BOTH_WAYS {
        let strict = ["--set", "log.message.timestamp.type=LogAppendTime", "--set", "message.max.bytes=5000"];
        let target = Server::start(&strict);
        let output = restore(copy.path(), &target, way, &[]);
        assert!(output.code == Some(0) && output.err.contains("so it gets retention.ms=-1"), "{output:?}");
        assert_eq!(consume(&target, "t", "%T %s"), [format!("{old} {line}")]);
        assert_eq!(
            described(&target, "t")["configs"],
            json!({"max.message.bytes": "1048588", "message.timestamp.type": "CreateTime", "retention.ms": "-1"})
        );
        let shown = plan(copy.path(), &target, &["t", "--as", "u", "-c", "retention.ms=1000"]);
        assert!(shown.err.contains("which the target will delete"), "{shown:?}");
    }
}

#[test]
fn one_topic_brings_no_acls_unless_requested_and_revoked_acls_stay_revoked() {
    let source = Server::start(&AUTHORIZER);
    produce(&source, &["orders"], "a\n");
    source.run(&["acls", "allow", "anna", "read", "topic:*"]).succeeded();
    source.run(&["acls", "allow", "bert", "read", "group:billing"]).succeeded();
    source.run(&["quotas", "set", "user:bert", "consumer_byte_rate=20MiB"]).succeeded();
    let copy = backup(&source);
    let target = Server::start(&AUTHORIZER);
    let list = |broker: &Server, what: &str| broker.run(&[what, "list", "--json"]).json();

    let output = restore(copy.path(), &target, &[], &["orders", "--as", "other"]);
    assert!(output.code == Some(0) && output.err.contains("only '--acls' restores them"), "{output:?}");
    assert_eq!((list(&target, "acls").len(), list(&target, "quotas").len()), (0, 0));
    restore(copy.path(), &target, &[], &["orders", "--as", "other", "--acls"]).succeeded();
    assert_eq!(list(&target, "acls").len(), 1);
    target.run(&["acls", "can", "anna", "read", "topic:other"]).succeeded();
    target.run(&["acls", "can", "anna", "read", "topic:orders"]).failed(4);

    let target = Server::start(&AUTHORIZER);
    restore(copy.path(), &target, &[], &[]).succeeded();
    assert_eq!(
        (list(&target, "acls"), list(&target, "quotas")),
        (list(&source, "acls"), list(&source, "quotas"))
    );
    target.run(&["acls", "revoke", "anna", "--execute"]).succeeded();
    restore(copy.path(), &target, &[], &[]).succeeded();
    assert_eq!(list(&target, "acls").len(), 1);
}

#[test]
fn damage_is_exit_3_and_leaves_the_topic_unfinished() {
    let source = Server::start(&[]);
    for line in ["a\n", "b\n", "c\n"] {
        produce(&source, &["t"], line);
    }
    let copy = backup(&source);
    let segment = copy.path().join("t-0/00000000000000000000.log");
    let whole = fs::read(&segment).unwrap();
    for way in BOTH_WAYS {
        let target = Server::start(&[]);
        fs::write(&segment, &whole[..whole.len() / 3 * 2]).unwrap();
        assert!(plan(copy.path(), &target, way).failed(3).contains("offset 2 is missing"));

        let mut flipped = whole.clone();
        flipped[whole.len() / 3 + 66] ^= 1;
        fs::write(&segment, &flipped).unwrap();
        let message = restore(copy.path(), &target, way, &["-c", "retention.ms=-1"]).failed(3);
        assert!(message.contains("offset 1 is unreadable"), "{message}");
        assert_eq!(fs::read(&segment).unwrap(), flipped);

        fs::write(&segment, &whole).unwrap();
        restore(copy.path(), &target, way, &[]).succeeded();
        assert_eq!(consume(&target, "t", "%o %s"), ["0 a", "1 b", "2 c"]);
    }
}

#[test]
fn the_directory_of_a_running_broker_is_a_source_too() {
    let source = trimmed_source();
    let target = Server::start(&[]);
    restore(source.dir(), &target, &[], &[]).succeeded();
    assert_eq!(consume(&target, "t", "%o %s"), ["2 c", "3 d", "4 e", "5 f"]);
    assert_eq!(committed(&target, "g"), [4]);
}

#[test]
fn schemas_come_along_whole_unless_the_target_has_its_own() {
    let source = Server::start(&[]);
    let now = now_ms();
    produce_at(&source, "t", now - 9_000);
    // Created automatically, it would be compacted, and need keys.
    source.run(&["topics", "create", "_schemas"]).succeeded();
    produce_at(&source, "_schemas", now);
    let copy = backup(&source);
    let until = (now - 5_000).to_string();
    let target = Server::start(&[]);
    restore(copy.path(), &target, &[], &["t", "--until", &until]).succeeded();
    assert_eq!(consume(&target, "_schemas", "%T"), [now.to_string()]);

    let target = Server::start(&[]);
    target.run(&["topics", "create", "_schemas"]).succeeded();
    produce(&target, &["_schemas"], "own\n");
    assert!(restore(copy.path(), &target, &[], &[]).failed(1).contains("--exclude _schemas"));
    assert!(restore(copy.path(), &target, &[], &["t"]).succeeded().contains("skip"));
    assert_eq!(
        (consume(&target, "_schemas", "%s"), consume(&target, "t", "%o").len()),
        (vec!["own".into()], 1)
    );
}

/// Everything is allowed until an ACL names the resource.
fn lenient_target() -> Server {
    Server::start(&[&AUTHORIZER[..3], &["allow.everyone.if.no.acl.found=true"]].concat())
}

#[test]
fn a_group_with_members_rejects_the_restore() {
    let copy = backup(&trimmed_source());
    let target = Server::start(&["--topic", "other:1", "--set", "group.initial.rebalance.delay.ms=0"]);
    let mut member =
        Process::start(klamm().args(["consume", "other", "-g", "g", "-c", "1", "-b", target.address()]));
    eventually_blocking("the member has joined", || {
        assert!(member.is_running());
        target.run(&["groups", "list"]).succeeded().contains("Stable")
    });
    let rejections = BOTH_WAYS.map(|way| restore(copy.path(), &target, way, &[]));
    let without_groups = plan(copy.path(), &target, &["--no-groups"]);
    drop(member);
    for output in rejections {
        assert!(output.failed(1).contains("group g has members"));
    }
    assert!(without_groups.succeeded().contains("create"));
}

#[test]
fn a_topic_stays_unfinished_until_its_groups_are_stored() {
    let copy = backup(&trimmed_source());
    for (way, offset) in BOTH_WAYS.into_iter().zip([4, 2]) {
        let target = lenient_target();
        target.run(&["acls", "deny", "ANONYMOUS", "read", "group:g"]).succeeded();
        assert!(restore(copy.path(), &target, way, &[]).failed(1).contains("1 topic unfinished"));
        target.run(&["acls", "revoke", "ANONYMOUS", "read", "group:g", "--denials"]).succeeded();
        reset(&target, "g", "t", &(offset + 1).to_string());
        let shown = plan(copy.path(), &target, way);
        assert_eq!(shown.err.contains("group g stays at offset 5"), way.is_empty(), "{shown:?}");
        assert!(shown.succeeded().contains("resume"));
        reset(&target, "g", "t", "earliest");
        restore(copy.path(), &target, way, &[]).succeeded();
        assert_eq!(committed(&target, "g"), [offset]);
    }
}

#[test]
fn the_plan_rejects_acls_and_quotas_that_the_user_may_not_store() {
    let source = Server::start(&AUTHORIZER);
    produce(&source, &["t"], "a\n");
    source.run(&["acls", "allow", "anna", "read", "topic:other"]).succeeded();
    source.run(&["quotas", "set", "user:anna", "consumer_byte_rate=20MiB"]).succeeded();
    let copy = backup(&source);
    let target = lenient_target();
    plan(copy.path(), &target, &[]).succeeded();
    target.run(&["acls", "allow", "ANONYMOUS", "all", "cluster"]).succeeded();
    target.run(&["acls", "deny", "ANONYMOUS", "alter,alter-configs", "cluster"]).succeeded();
    let message = restore(copy.path(), &target, &[], &[]).failed(1);
    assert!(
        message.contains("'alter' on cluster") && message.contains("a quota cannot be restored"),
        "{message}"
    );
    assert!(!restore(copy.path(), &target, &[], &["--no-acls"]).succeeded().contains("already"));
    assert!(plan(copy.path(), &target, &[]).err.contains("stored only with '--acls'"));
}

#[test]
fn what_no_run_has_finished_is_restored_only_on_request() {
    let source = trimmed_source();
    let target = Server::start(&[]);
    let copy = backup(&source);
    produce(&source, &["u"], "a\n");
    back_up(&source, copy.path());
    // A run that is killed leaves no list.
    let forget = |run| fs::remove_file(copy.path().join(format!("backup-run-{run:010}.json"))).unwrap();
    forget(2);
    assert!(plan(copy.path(), &target, &[]).failed(1).contains("has copied topic u to its end"));
    plan(copy.path(), &target, &["t"]).succeeded();
    forget(1);
    assert!(restore(copy.path(), &target, &[], &["t"]).failed(1).contains("--partial"));
    restore(copy.path(), &target, &[], &["t", "--partial"]).failed(3);
    assert_eq!(consume(&target, "t", "%s"), ["c", "d", "e", "f"]);
    let opened = run(klamm().args(["topics", "create", "v", "-d"]).arg(copy.path()));
    assert!(opened.err.contains("may lack records and group offsets"), "{opened:?}");
}

#[test]
fn new_partitions_and_deleted_topics_that_no_run_has_finished_are_pointed_out() {
    let source = trimmed_source();
    let target = Server::start(&[]);
    let copy = backup(&source);
    produce(&source, &["u"], "a\n");
    source.run(&["topics", "alter", "t", "-p", "2"]).succeeded();
    back_up(&source, copy.path());
    fs::remove_file(copy.path().join("backup-run-0000000002.json")).unwrap();
    assert!(plan(copy.path(), &target, &["t"]).failed(1).contains("has copied topic t to its end"));
    source.run(&["topics", "delete", "t", "u", "--execute"]).succeeded();
    produce(&source, &["t"], "new\n");
    back_up(&source, copy.path());
    for topic in ["u", "old.1.t"] {
        let message = plan(copy.path(), &target, &[topic]).failed(0);
        assert!(message.contains(&format!("has copied topic {topic} to its end")), "{message}");
    }
    assert!(!plan(copy.path(), &target, &["t"]).failed(0).contains("to its end"));
}

#[test]
fn a_time_before_all_records_is_pointed_out() {
    let source = trimmed_source();
    let shown = plan(backup(&source).path(), &source, &["t", "--as", "u", "--until", "2020-01-01"]);
    assert!(shown.err.contains("topic t is restored empty"), "{shown:?}");
}

#[test]
fn a_killed_backup_of_a_restored_topic_is_not_damaged() {
    let source = Server::start(&[]);
    let target = Server::start(&[]);
    produce(&source, &["t"], "a\nb\n");
    restore(backup(&source).path(), &target, &[], &[]).succeeded();
    // The first producer of each cluster has ID 0.
    produce(&target, &["t"], "c\n");
    let copy = backup(&target);
    // These are written by the first sync.
    for file in [".kafka_cleanshutdown", "t-0/leader-epoch-checkpoint", "t-0/00000000000000000003.snapshot"] {
        fs::remove_file(copy.path().join(file)).unwrap();
    }
    for file in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        fs::write(copy.path().join(file), "0\n0\n").unwrap();
    }
    run(klamm().arg("verify").arg(copy.path())).succeeded();
}
