//! What a slip gets: a hint on a terminal, or a warning. What one command prints, another takes.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use nix::pty::{OpenptyResult, openpty};

use super::{Target, on_both};
use crate::support::ports::free_port;
use crate::support::run;

/// The first line that the command writes to a terminal as its standard error.
fn first_message(target: &Target, arguments: &[&str]) -> String {
    let OpenptyResult { master, slave } = openpty(None, None).unwrap();
    let mut child =
        target.command(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(slave).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(File::from(master)).read_line(&mut line).unwrap();
    if matches!(arguments[0], "consume" | "tail") {
        child.kill().unwrap();
    }
    child.wait().unwrap();
    line
}

#[test]
fn only_a_terminal_gets_hints() {
    on_both(|target| {
        assert_eq!(target.run(&["produce", "web"]).err, "");
        assert!(!target.run(&["count", "wbe"]).failed(1).contains("did you mean"));
        assert!(first_message(target, &["count", "wbe"]).contains("did you mean web?"));
        assert!(first_message(target, &["produce", "wbe"]).contains("created topic wbe; did you mean web?"));
        assert!(first_message(target, &["topics", "describe", "weeb"]).contains("did you mean web?"));
        assert!(first_message(target, &["consume", "web", "-g", "g"]).contains("waiting (-e exits)"));
        assert!(first_message(target, &["consume", "web"]).contains("at the end; waiting (-e exits)"));
        assert!(first_message(target, &["tail", "web"]).contains("at the end; waiting (-e exits)"));
    });
}

#[test]
fn a_file_in_place_of_the_topic_and_a_missing_directory_are_pointed_out() {
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("us.csv"), "a\n1\n").unwrap();
    let produce =
        |arguments: &[&str]| run(Target("-d", "data".to_owned()).command(arguments).current_dir(home.path()));
    let output = produce(&["produce", "--csv", "us.csv"]);
    assert!(output.code == Some(0) && output.err.contains("us.csv is taken as the topic"), "{output:?}");
    for flags in [&["produce", "us.csv", "web"][..], &["produce", "us.csv", "web", "--resume"]] {
        assert!(produce(flags).failed(1).contains("klamm produce TOPIC us.csv"));
    }
    let closed = Target("-b", format!("127.0.0.1:{}", free_port()));
    assert!(closed.run(&["count", "t", "--timeout", "1ms"]).failed(1).contains("'-d DIR'"));
    assert!(!closed.run(&["cluster", "nodes", "--timeout", "1ms"]).failed(1).contains("'-d DIR'"));
}

#[test]
fn positions_and_times_are_taken_as_they_are_printed() {
    on_both(|target| {
        target.run(&["topics", "create", "t", "-p", "2", "--config", "retention.ms=-1"]).succeeded();
        target.produce(&["t", "-p", "0", "--timestamp", "2026-01-01 09:00 UTC"], "a\nb\nc\n");
        target.produce(&["t", "-p", "1", "--timestamp", "@yesterday 18:00"], "x\ny\n");
        let read = |flags: &[&str]| target.run(&[&["consume", "-e"], flags].concat());
        assert_eq!(read(&["t:0@1"]).succeeded(), "b\nc\n");
        assert_eq!(read(&["t", "-o", "1@1"]).succeeded(), "y\n");
        assert_eq!(read(&["t", "-o", "2026-01-02T00:00:00Z"]).succeeded(), "x\ny\n");
        read(&["t:0@1", "t:1@1"]).failed(2);
        assert_eq!(
            target.run(&["offsets", "get", "t:1", "--at", "@3 days ago", "--json"]).json()[0]["offset"],
            0
        );
        target.run(&["offsets", "trim", "t:0@2", "--execute"]).succeeded();
        assert_eq!(read(&["t:0"]).succeeded(), "c\n");
    });
}

#[test]
fn a_damaged_log_has_no_count() {
    let home = tempfile::tempdir().unwrap();
    let target = Target::dir(home.path());
    ["one\n", "two\n", "three\n"].iter().for_each(|line| target.produce(&["t"], line));
    let segment = home.path().join("t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    let at = bytes.windows(3).position(|it| it == b"two").unwrap();
    bytes[at] = b'T';
    std::fs::write(segment, bytes).unwrap();
    let output = target.run(&["count", "t"]);
    assert!(output.out.is_empty() && output.failed(3).contains("the count is incomplete"));
    let verified = target.run(&["verify"]);
    assert!(verified.code == Some(3) && !verified.out.contains("clean"), "{verified:?}");
}

#[test]
fn a_bare_key_leads_to_its_variable() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t", "-k", "a"], "{}\n");
    assert!(target.run(&["count", "t", "--by", "key"]).failed(0).contains("'$key'"));
}
