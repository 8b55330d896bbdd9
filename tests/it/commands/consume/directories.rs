//! Groups, pipes and the audit on a directory, without a broker.

use nix::sys::signal::Signal;

use super::Target;
use crate::support::{klamm, run};

#[test]
fn a_group_goes_on_where_its_last_run_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "1\n2\n3\n");
    assert_eq!(target.run(&["consume", "t", "-g", "g", "-c", "2"]).succeeded(), "1\n2\n");
    target.produce(&["t"], "4\n");
    assert_eq!(
        run(klamm().args(["consume", "t", "-g", "g", "-e"]).env("KLAMM_DIR", dir.path())).succeeded(),
        "3\n4\n"
    );
    assert_eq!(target.run(&["consume", "t", "-g", "g", "-e"]).succeeded(), "");
}

#[test]
fn a_pipe_takes_each_record_once_over_several_runs() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    for lines in ["a\nb\n", "c\n"] {
        target.produce(&["t"], lines);
        target.run(&["pipe", "t", "u", "-g", "g", "-e", "--", "false"]).failed(1);
        target.run(&["pipe", "t", "u", "-g", "g", "-e", "--", "tr", "a-z", "A-Z"]).succeeded();
    }
    assert_eq!(target.run(&["consume", "u", "-e"]).succeeded(), "A\nB\nC\n");
}

#[test]
fn a_pipe_stops_if_the_destination_rejects_its_output() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.run(&["topics", "create", "u", "--config", "cleanup.policy=compact"]).succeeded();
    target.produce(&["t"], "no key\n");
    let output = target.run(&["pipe", "t", "u", "-g", "g", "-e", "--", "cat"]);
    assert!(output.failed(1).contains("the destination rejects"), "{output:?}");
}

#[test]
fn a_pipe_warns_once_of_records_that_are_older_than_the_retention() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t", "--timestamp", "-20d"], "a\nb\n");
    target.run(&["topics", "create", "u", "--config", "retention.ms=7d"]).succeeded();
    let output = target.run(&["pipe", "t", "u", "-g", "g", "-e", "--json", "--", "cat"]);
    assert_eq!(output.err.matches("klamm configs set topic:u retention.ms=-1").count(), 1, "{output:?}");
    assert_eq!(target.run(&["consume", "u", "-e"]).succeeded(), "a\nb\n");
}

#[test]
fn readers_do_not_turn_an_ordinary_directory_into_a_log_directory() {
    let dir = tempfile::tempdir().unwrap();
    for arguments in [
        &["consume", "t", "-g", "g"][..],
        &["consume", "t", "--audit", "audit"],
        &["pipe", "t", "u", "-g", "g", "--", "cat"],
        &["audit", "audit"],
    ] {
        Target::dir(dir.path()).run(arguments).failed(1);
        assert_eq!(dir.path().read_dir().unwrap().count(), 0, "{arguments:?}");
    }
}

#[test]
fn both_ends_count_for_the_audit() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t", "--audit", "audit"], "1\n2\n3\n");
    target.run(&["consume", "t", "-g", "g", "-e", "--audit", "audit"]).succeeded();
    let rows = target.run(&["audit", "audit", "--json"]).json();
    let sum = |name| rows.iter().map(|row| row[name].as_u64().unwrap()).sum::<u64>();
    assert_eq!((sum("produced"), sum("consumed")), (3, 3));
}

#[test]
fn a_member_and_a_pipe_outlast_the_commands_that_hold_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "0\n");
    target.run(&["topics", "create", "u"]).succeeded();
    let mut holder = target.start(&["consume", "t", "-g", "holder"]);
    assert_eq!(holder.line(), "0");
    let mut member = target.start(&["consume", "u", "-g", "g"]);
    let mut pipe = target.start(&["pipe", "t", "u", "-g", "pipe", "--", "cat"]);
    assert_eq!(member.line(), "0");
    for (number, signal) in [("1", Signal::SIGKILL), ("2", Signal::SIGKILL), ("3", Signal::SIGTERM)] {
        holder.stop_with(signal);
        target.produce(&["t"], number);
        assert_eq!(member.line(), number);
        // A broker takes the directory over from whoever has it now.
        holder = target.start(&["serve", "--listen", "127.0.0.1:0"]);
        holder.line();
    }
    assert_eq!(
        (member.stop_with(Signal::SIGTERM).code, pipe.stop_with(Signal::SIGTERM).code),
        (Some(0), Some(0))
    );
    assert_eq!(target.run(&["consume", "u", "-e"]).succeeded(), "0\n1\n2\n3\n");
    assert_eq!(target.run(&["consume", "u", "-e", "-g", "g"]).succeeded(), "");
}

#[test]
fn a_reverse_read_fails_if_its_topic_is_recreated() {
    use std::io::Read as _;

    let lines = |letter: &str, count| (letter.repeat(20_000) + "\n").repeat(count);
    for new_count in [1, 600] {
        let dir = tempfile::tempdir().unwrap();
        let target = Target::dir(dir.path());
        target.produce(&["t"], lines("o", 600));
        let piped = std::process::Stdio::piped;
        let mut reader =
            target.command(&["tail", "t", "-r"]).stdout(piped()).stderr(piped()).spawn().unwrap();
        // The full pipe holds the reader back.
        reader.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        target.run(&["topics", "delete", "t", "--execute"]).succeeded();
        target.produce(&["t"], lines("n", new_count));
        let output = reader.wait_with_output().unwrap();
        let messages = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{messages}");
        assert!(!output.stdout.contains(&b'n'), "{messages}");
    }
}
