//! How every command behaves in a pipe and at a terminal: closed readers, signals, unreachable brokers.

mod closed_stdout;
mod cluster_previews;
mod durations;
mod previews;
mod shell;
mod suggestions;
mod times;

use std::io::Read;
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;

use nix::sys::signal::Signal;

use crate::support::ports::closed_port;
use crate::support::{NO_CLIENT_TIMEOUTS, Process, Server, klamm, run};

/// A log with records.
const FIRST_SEGMENT: &[u8] =
    include_bytes!("../../../../testdata/kafka/clean/segments-0/00000000000000000000.log");

#[test]
fn a_full_disk_behind_stdout_is_a_failure() {
    let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    let ended = klamm()
        .args(["topics", "list", "-d", "testdata/kafka/clean"])
        .stdout(full)
        .stderr(Stdio::piped())
        .output()
        .unwrap();
    assert_eq!(ended.status.code(), Some(1));
    assert!(String::from_utf8(ended.stderr).unwrap().contains("standard output: No space left"));
}

#[test]
fn a_new_directory_gets_one_warning_if_its_name_is_a_list_or_it_has_other_files() {
    let home = tempfile::tempdir().unwrap();
    for (dir, warning) in [("disk1/data,/disk2/data", "a -d for each"), (".", "has other files")] {
        for (topic, has_warning) in [("first", true), ("second", false)] {
            let created = run(klamm().current_dir(home.path()).args(["topics", "create", topic, "-d", dir]));
            assert_eq!(created.failed(0).contains(warning), has_warning, "{topic} in {dir}");
        }
    }
}

#[test]
fn an_interrupt_is_130() {
    // Accepts in the kernel, and never answers.
    let mute = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = mute.local_addr().unwrap().to_string();
    let mut waiting = Process::start(klamm().args(["topics", "list", "--timeout", "60s", "-b", &address]));
    // The handler is there before the first byte is sent.
    let (mut connection, _) = mute.accept().unwrap();
    connection.read_exact(&mut [0; 4]).unwrap();
    waiting.stop_with(Signal::SIGINT).failed(130);
}

#[test]
fn a_broker_that_cannot_be_reached_is_given_up_after_the_timeout() {
    let gone = closed_port();
    let mut command = klamm();
    command.args(["topics", "list", "--timeout", "300ms", "-b", &gone]).args(NO_CLIENT_TIMEOUTS);
    let message = Process::start(&mut command).wait().failed(1);
    assert!(
        message.contains(&gone) && message.contains("Connection refused") && message.contains("timed out"),
        "{message}"
    );
}

#[test]
fn the_environment_gives_the_target_unless_it_names_two() {
    let list = |variables: &[(&str, &str)]| {
        let mut command = klamm();
        command.args(["topics", "list"]).envs(variables.iter().copied());
        let ended = run(&mut command);
        (ended.code, ended.out)
    };
    let dir = ("KLAMM_DIR", "testdata/kafka/cluster-node");
    let bootstrap = ("KLAMM_BOOTSTRAP", "127.0.0.1:1");
    assert_eq!(list(&[dir]), (Some(0), "elsewhere\nreplicated\n".to_owned()));
    assert_eq!(list(&[dir, bootstrap]), (Some(2), String::new()));
}

#[test]
fn a_format_may_be_named_and_a_number_may_have_the_minus_of_other_tools() {
    let read = |flags: &[&str]| {
        run(klamm().args(["consume", "segments", "-e", "-d", "testdata/kafka/clean"]).args(flags)).succeeded()
    };
    assert!(read(&["-f", "json"]).starts_with("{\"topic\":\"segments\","));
    assert_eq!(read(&["-f", "json"]), read(&["--json"]));
    assert_eq!(read(&["--tail", "-3"]), read(&["--tail", "3"]));
    assert_eq!(read(&["--tail", "-3"]).lines().count(), 3);
}

#[test]
fn a_summary_shows_empty_partitions_only_where_there_are_no_others() {
    let dir = tempfile::tempdir().unwrap();
    let summary = |path: &Path| run(klamm().args(["dump-segment", "--summary"]).arg(path));
    for (directory, content) in [("empty-0", &b""[..]), ("empty-1", b""), ("full-0", FIRST_SEGMENT)] {
        std::fs::create_dir(dir.path().join(directory)).unwrap();
        std::fs::write(dir.path().join(directory).join("00000000000000000000.log"), content).unwrap();
    }
    let all = summary(dir.path());
    assert!(all.err.contains("2 logs of empty partitions"), "{all:?}");
    assert_eq!(all.succeeded().lines().count(), 2);
    assert_eq!(summary(&dir.path().join("empty-0")).succeeded().lines().count(), 2);
}

#[test]
fn verify_takes_topics_from_the_cluster_that_the_environment_names_and_files_from_here() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t"]).succeeded();
    let verify = |name: &str| run(klamm().args(["verify", name]).env("KLAMM_BOOTSTRAP", broker.address()));
    let compared = verify("t");
    assert!(compared.err.contains(broker.address()) && compared.out.contains("COPIES"), "{compared:?}");
    assert!(verify("gone").failed(1).contains("topic gone does not exist"));
    assert!(verify("./gone").failed(1).contains("no such file"));
    verify("testdata/kafka/clean/segments-0").succeeded();
}
