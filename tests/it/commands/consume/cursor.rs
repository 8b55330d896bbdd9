//! `consume --cursor`.

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;

use super::{Target, on_both};
use crate::support::{CommandOutput, KLAMM, eventually_blocking, run};

fn with_cursor(test: impl Fn(&Target, &str, &dyn Fn(&[&str]) -> CommandOutput)) {
    on_both(|target| {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("cursor");
        let path = path.to_str().unwrap();
        test(target, path, &|flags| target.run(&[&["consume", "t", "-e", "--cursor", path], flags].concat()));
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    });
}

#[test]
fn each_run_continues_exactly_where_the_last_ended() {
    with_cursor(|target, _, consume| {
        let lines: String = (0..60_000).map(|number| format!("{number}\n")).collect();
        target.produce(&["t", "--transactional-id", "x"], &lines);
        let parts = [&["-c", "3"][..], &["-c", "40000"], &[], &[]].map(|flags| consume(flags).succeeded());
        assert!(parts.concat() == lines && parts[3].is_empty());
        target.run(&["topics", "alter", "t", "-p", "2"]).succeeded();
        target.produce(&["t", "-p", "1"], "new\n");
        assert_eq!(consume(&["-o", "end"]).succeeded(), "new\n");
        assert_eq!(target.run(&["groups", "list"]).succeeded(), "");
    });
}

#[test]
fn expired_records_and_a_recreated_topic_are_noticed() {
    with_cursor(|target, _, consume| {
        target.produce(&["t"], "0\n1\n2\n3\n");
        consume(&["-c", "1"]).succeeded();
        target.run(&["offsets", "trim", "t:0=3", "--execute"]).succeeded();
        let after_trim = consume(&[]);
        assert!(after_trim.failed(3).contains("from 1 to 2") && after_trim.out == "3\n", "{after_trim:?}");
        assert_eq!(consume(&[]).succeeded(), "");
        target.run(&["topics", "delete", "t", "--execute"]).succeeded();
        target.produce(&["t"], "a\nb\nc\nd\ne\n");
        let recreated = consume(&[]);
        assert!(
            recreated.succeeded().starts_with("a\n") && recreated.err.contains("recreated"),
            "{recreated:?}"
        );
    });
}

#[test]
fn another_topic_with_records_from_before_the_last_run_is_not_read_again() {
    with_cursor(|target, path, consume| {
        let other = tempfile::tempdir().unwrap();
        let other = Target::dir(other.path());
        other.produce(&["t", "--timestamp", "1h"], "a\n");
        target.produce(&["t"], "a\nb\n");
        consume(&[]).succeeded();
        let refused = other.run(&["consume", "t", "-e", "--cursor", path]);
        assert!(refused.failed(3).contains("remove its line") && refused.out.is_empty(), "{refused:?}");
        assert_eq!(consume(&[]).succeeded(), "");
        target.run(&["topics", "delete", "t", "--execute"]).succeeded();
        target.produce(&["t", "--timestamp", "1h"], "a\n");
        assert!(consume(&[]).failed(3).contains("remove its line"));
        fs::write(path, "").unwrap();
        assert_eq!(consume(&[]).succeeded(), "a\n");
    });
}

#[test]
fn records_that_nobody_has_read_are_printed_again() {
    with_cursor(|target, path, consume| {
        target.produce(&["t"], "a\n");
        let script = format!("{KLAMM} consume t -e --cursor {path} {} {}", target.0, target.1);
        for unread in ["| true", "> /dev/full"] {
            run(Command::new("sh").args(["-c", &format!("{script} {unread}")]));
        }
        assert_eq!(consume(&[]).succeeded(), "a\n");
    });
}

#[test]
fn a_follower_has_its_cursor_to_itself_and_saves_it() {
    with_cursor(|target, path, consume| {
        target.produce(&["t"], "a\n");
        let mut follower = target.start(&["consume", "t", "--cursor", path]);
        assert_eq!(follower.line(), "a");
        assert!(consume(&[]).failed(1).contains("another command"));
        eventually_blocking("a saved position", || {
            fs::read_to_string(path).unwrap().contains("\"offset\":1")
        });
        target.produce(&["t"], "b\n");
        assert_eq!(follower.line(), "b");
        follower.stop_with(Signal::SIGTERM).succeeded();
        assert_eq!(consume(&[]).succeeded(), "");
        fs::write(path, "my notes\n").unwrap();
        assert!(consume(&[]).failed(2).contains(":1 is not a position"));
        assert_eq!(fs::read_to_string(path).unwrap(), "my notes\n");
    });
}

#[test]
fn only_the_first_run_starts_where_the_flags_say() {
    with_cursor(|target, path, consume| {
        let by_pattern = || target.run(&["consume", "^t", "-e", "-o", "end", "--cursor", path]).succeeded();
        target.produce(&["other"], "unread\n");
        assert_eq!(by_pattern(), "");
        target.produce(&["t"], "1\n");
        assert_eq!(by_pattern(), "1\n");
        target.produce(&["t"], "2\n");
        assert_eq!(consume(&["--since", "2100-01-01"]).succeeded(), "2\n");
    });
}

#[test]
fn a_marker_after_the_last_counted_record_is_no_loss() {
    with_cursor(|target, _, consume| {
        target.produce(&["t", "--transactional-id", "x"], "a\nb\nc\n");
        target.produce(&["t"], "d\n");
        assert_eq!(consume(&["-c", "3"]).succeeded(), "a\nb\nc\n");
        target.run(&["offsets", "trim", "t:0=4", "--execute"]).succeeded();
        assert_eq!(consume(&[]).succeeded(), "d\n");
    });
}
