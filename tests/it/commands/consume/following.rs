//! A following reader outlasts its broker and its topic, and ends with its own reader.

use std::io::{BufRead as _, BufReader, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Stdio};

use nix::sys::signal::Signal;

use super::{Broker, Target};
use crate::support::{CommandOutput, Process, eventually_blocking};

const CONSUMER_PROTOCOL: [&str; 2] = ["-X", "group.protocol=consumer"];

/// Reads one line as `head -1` does, and returns the exit code of the writer.
fn after_one_line(mut child: Child, stdout: impl Read) -> Option<i32> {
    BufReader::new(stdout).read_line(&mut String::new()).unwrap();
    eventually_blocking("the writer has exited", || child.try_wait().unwrap());
    let output = CommandOutput::from(child.wait_with_output().unwrap());
    assert_eq!(output.err, "");
    output.code
}

#[test]
fn a_command_that_waits_ends_when_its_reader_does() {
    let broker = Broker::new();
    let dir = tempfile::tempdir().unwrap();
    for target in [&broker.target, &Target::dir(dir.path())] {
        target.produce(&["t"], "1\n");
        for arguments in [
            &["consume", "t"][..],
            &["tail", "t"],
            &["consume", "t", "-g", "g"],
            &["groups", "lag", "--watch", "1h"],
        ] {
            let mut child =
                target.command(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
            let stdout = child.stdout.take().unwrap();
            assert_eq!(after_one_line(child, stdout), Some(0), "{arguments:?} {}", target.0);
        }
        let (ours, theirs) = UnixStream::pair().unwrap();
        let child =
            target.command(&["consume", "t"]).stdout(OwnedFd::from(theirs)).stderr(Stdio::piped()).spawn();
        assert_eq!(after_one_line(child.unwrap(), ours), Some(0), "a socket, {}", target.0);
    }
}

/// Readers of `t` of every kind. The last one reads what a pipe makes of it, and the pipe comes second.
fn readers(target: &Target) -> ([Process; 4], Process) {
    target.run(&["topics", "create", "copy"]).succeeded();
    let readers = [
        target.start(&["consume", "t"]),
        target.start(&["consume", "t", "-g", "classic"]),
        target.start(&[&["consume", "t", "-g", "new"], &CONSUMER_PROTOCOL[..]].concat()),
        target.start(&["consume", "copy"]),
    ];
    (readers, target.start(&["pipe", "t", "copy", "-g", "pipe", "--", "cat"]))
}

#[test]
fn readers_warn_while_their_broker_is_away_and_go_on_when_it_is_back() {
    let mut broker = Broker::new();
    let target = broker.target.clone();
    target.produce(&["t"], "before\n");
    let (readers, mut pipe) = readers(&target);
    let mut impatient = target.start(&["consume", "t", "--timeout", "3s"]);
    for reader in readers.iter().chain([&impatient]) {
        assert_eq!(reader.line(), "before");
    }
    broker.stop(Signal::SIGKILL);
    for reader in readers.iter().chain([&pipe]) {
        reader.wait_for_log("; retrying");
    }
    impatient.wait_for_log("error: t-0: no broker is available");
    assert_eq!(impatient.wait().code, Some(1));
    broker.start();
    target.produce(&["t"], "after\n");
    for reader in &readers {
        assert_eq!(reader.line(), "after");
    }
    assert_eq!(pipe.stop_with(Signal::SIGTERM).code, Some(0));
}

#[test]
fn readers_report_that_their_topic_was_deleted_and_follow_all_partitions_of_the_new_one() {
    let broker = Broker::new();
    let target = &broker.target;
    target.produce(&["t"], "old\nolder\n");
    let (readers, pipe) = readers(target);
    for reader in &readers {
        assert_eq!([reader.line(), reader.line()], ["old", "older"]);
    }
    target.run(&["topics", "delete", "t", "--execute"]).succeeded();
    readers[0].wait_for_log("topic t was deleted");
    target.run(&["topics", "create", "t", "-p", "3"]).succeeded();
    for (partition, value) in [("0", "first"), ("2", "last")] {
        target.produce(&["t", "-p", partition], value);
        for reader in &readers {
            assert_eq!(reader.line(), value);
        }
    }
    for reader in readers[1..3].iter().chain([&pipe]) {
        reader.wait_for_log("was deleted");
    }
}

#[test]
fn a_reader_follows_a_topic_that_is_replaced_at_once_by_one_with_fewer_partitions() {
    let broker = Broker::new();
    let target = &broker.target;
    target.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    target.produce(&["t", "-p", "0"], "old\n");
    target.produce(&["other"], "1\n");
    let reader = target.start(&["consume", "t", "other"]);
    assert_eq!(reader.line().len() + reader.line().len(), "old1".len());
    target.run(&["topics", "delete", "t", "--execute"]).succeeded();
    target.produce(&["t"], "new\n");
    assert_eq!(reader.line(), "new");
    reader.wait_for_log("t-0: the topic was deleted and recreated");
    target.produce(&["other"], "2\n");
    assert_eq!(reader.line(), "2");
}
