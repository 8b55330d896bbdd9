//! `klamm verify --against`, on clusters, their backups and plain copies of directories.

use std::fs;
use std::path::Path;

use klamm_record::batches;
use tempfile::TempDir;

use crate::storage::adoption::copy_directory;
use crate::support::{CommandOutput, Server, eventually_blocking, klamm, run, run_with_input};

fn produce(broker: &Server, arguments: &[&str], lines: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, lines).unwrap();
    broker.run(&[&["produce"], arguments, &[file.path().to_str().unwrap()]].concat()).succeeded();
}

fn backup(broker: &Server) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    broker.run(&["backup", dir.path().to_str().unwrap()]).succeeded();
    dir
}

fn against(broker: &Server, other: &Path, more: &[&str]) -> CommandOutput {
    broker.run(&[&["verify", "--timeout", "1s", "--against", other.to_str().unwrap()], more].concat())
}

#[track_caller]
fn difference(output: &CommandOutput) -> String {
    assert_eq!(output.code, Some(3), "{output:?}");
    output.out.lines().next().unwrap().to_owned()
}

#[test]
fn a_backup_is_equal_until_the_source_grows() {
    let source = Server::start(&[]);
    produce(&source, &["t"], "a\nb\n");
    let copy = backup(&source);
    let rows = against(&source, copy.path(), &["--json"]).json();
    assert_eq!((&rows[0]["to"], &rows[0]["equal"]), (&2.into(), &true.into()), "{rows:?}");

    produce(&source, &["t"], "c\n");
    let line = difference(&against(&source, copy.path(), &[]));
    assert!(line.starts_with("difference: t-0: offset 2: records are on one side only"), "{line}");
    let reversed = run(klamm().args(["verify", "--against", source.address(), "-d"]).arg(copy.path()));
    assert!(difference(&reversed).contains(&format!("{}: has them", source.address())));
    against(&source, copy.path(), &["--overlap"]).succeeded();

    produce(&source, &["u"], "a\n");
    assert!(against(&source, copy.path(), &[]).out.contains("difference: topic u: it is only in"));
    assert!(against(&source, copy.path(), &["nowhere"]).failed(1).contains("topic nowhere does not exist"));
}

#[test]
fn a_backup_may_have_what_the_source_has_deleted() {
    let source = Server::start(&[]);
    for (topic, lines) in [("t", "a\nb\n"), ("t", "c\n"), ("gone", "x\n")] {
        produce(&source, &[topic], lines);
    }
    let copy = backup(&source);
    source.run(&["offsets", "trim", "t:0=2", "--execute"]).succeeded();
    source.run(&["topics", "delete", "gone", "--execute"]).succeeded();
    assert!(difference(&against(&source, copy.path(), &[])).contains("topic gone: it is only in"));
    source.run(&["backup", copy.path().to_str().unwrap()]).succeeded();
    let output = against(&source, copy.path(), &[]);
    assert!(output.err.contains("topic t: 2 offsets were not compared"), "{output:?}");
    output.succeeded();

    produce(&source, &["t"], "missed\n");
    source.run(&["offsets", "trim", "t:0=4", "--execute"]).succeeded();
    let line = difference(&against(&source, copy.path(), &[]));
    assert!(line.contains("offset 3: one log ends before the other starts"), "{line}");
}

#[test]
fn a_copy_that_has_lost_its_oldest_records_is_not_equal() {
    let source = Server::start(&[]);
    produce(&source, &["t"], "a\nb\n");
    let copy = backup(&source);
    let served = Server::on(backup(&source), &[]);
    source.run(&["restore", copy.path().to_str().unwrap(), "t", "--as", "again", "--execute"]).succeeded();
    against(&source, copy.path(), &["again=t"]).succeeded();
    assert!(difference(&against(&source, copy.path(), &[])).contains("topic again: it is only in"));
    source.run(&["offsets", "trim", "again:0=2", "--execute"]).succeeded();
    served.run(&["offsets", "trim", "t:0=2", "--execute"]).succeeded();
    for (other, topic) in [(copy.path(), "again=t"), (Path::new(served.address()), "t")] {
        let line = difference(&against(&source, other, &[topic]));
        assert!(line.contains("offsets 0-1: records are on one side only"), "{line}");
    }
    assert!(against(&source, Path::new(source.address()), &[]).failed(2).contains("are the same"));
}

#[test]
fn the_first_batch_that_differs_is_named_and_so_is_damage() {
    let one = Server::start(&[]);
    produce(&one, &["t"], "same\n");
    let other = Server::on(backup(&one), &[]);
    let compare = |more: &[&str]| against(&one, Path::new(other.address()), more);
    compare(&[]).succeeded();
    for (broker, lines) in [(&one, "left\n"), (&other, "right\n"), (&one, "x\n"), (&other, "y\n")] {
        produce(broker, &["t"], lines);
    }
    let output = compare(&["--json", "--quiet"]);
    assert_eq!((output.code, output.out.lines().count()), (Some(3), 1), "{output:?}");
    let finding: serde_json::Value = serde_json::from_str(&output.out).unwrap();
    assert_eq!((&finding["offset"], &finding["held"][1]["sides"][0]), (&1.into(), &other.address().into()));
    other.run(&["topics", "alter", "t", "-p", "2"]).succeeded();
    assert!(difference(&compare(&[])).contains("partition counts differ"));

    let copy = backup(&one);
    let segment = copy.path().join("t-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[68] ^= 1;
    fs::write(segment, bytes).unwrap();
    let output = against(&one, copy.path(), &[]);
    assert!(output.out.contains("t-0: offset 0") && output.code != Some(0), "{output:?}");
}

#[test]
fn a_topic_can_have_another_name_on_the_other_side() {
    let broker = Server::start(&[]);
    produce(&broker, &["t"], "a\n");
    let copy = tempfile::tempdir().unwrap();
    copy_directory(&backup(&broker).path().join("t-0"), &copy.path().join("renamed-0"));
    against(&broker, copy.path(), &["t=renamed"]).succeeded();
    assert!(difference(&against(&broker, copy.path(), &["t"])).contains("topic t: it is only in"));
}

#[test]
fn records_that_compaction_has_replaced_since_are_no_difference() {
    let source = Server::start(&["--set", "log.cleaner.backoff.ms=1"]);
    let settings = ["--config", "internal.segment.bytes=500", "--config", "cleanup.policy=compact"];
    source.run(&[&["topics", "create", "t"], &settings[..]].concat()).succeeded();
    let lines = |count: usize| (0..count).map(|at| format!("key-{}:{at}\n", at % 3)).collect::<String>();
    let keyed = ["t", "-K", ":", "-X", "batch.size=1"];
    produce(&source, &keyed, &lines(3));
    let early = backup(&source);
    produce(&source, &keyed, &lines(60));
    eventually_blocking("the source is compacted", || {
        source.run(&["consume", "t", "-c", "1", "-f", "%o"]).succeeded().parse::<i64>().unwrap() >= 3
    });
    against(&source, early.path(), &["--overlap"]).succeeded();
    source.run(&["backup", early.path().to_str().unwrap()]).succeeded();
    against(&source, early.path(), &[]).succeeded();
}

#[test]
fn a_copy_that_has_missed_a_tombstone_differs() {
    let root = tempfile::tempdir().unwrap();
    let [source, copy] = ["source", "copy"].map(|name| root.path().join(name));
    let on_source = |line: &str, input: &str| {
        run_with_input(klamm().args(line.split(' ')).arg("-d").arg(&source), input).succeeded()
    };
    on_source("topics create t --config cleanup.policy=compact", "");
    on_source("produce t -K : -Z -X batch.size=1", "a:1\na:\nb:1\nb:2\n");
    copy_directory(&source, &copy);
    for (dir, offset) in [(&source, 0), (&copy, 1)] {
        let segment = dir.join("t-0/00000000000000000000.log");
        let bytes = fs::read(&segment).unwrap();
        let others = batches(&bytes).map(Result::unwrap).filter(|it| it.header.base_offset.0 != offset);
        fs::write(&segment, Vec::from_iter(others.flat_map(|batch| batch.bytes).copied())).unwrap();
    }
    let found =
        difference(&run(klamm().args(["verify", "t", "-d"]).arg(&source).arg("--against").arg(&copy)));
    assert!(found.contains("t-0: offsets 0-1: the tombstone of a key is not in every copy"), "{found}");
    assert!(found.ends_with("copy: lacks it, and keeps the value)"), "{found}");
}
