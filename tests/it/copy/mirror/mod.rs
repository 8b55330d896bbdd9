//! `klamm mirror` between two brokers, each a process of its own.

mod copying;
mod failover;
mod groups;
mod losses;
mod mistakes;

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::{CommandOutput, Process, Server, klamm, run};

fn broker() -> Server {
    Server::start(&["--set", "group.initial.rebalance.delay.ms=0", "--set", "log.cleaner.backoff.ms=50"])
}

/// Runs a command whose words have no spaces.
fn run_line(broker: &Server, line: &str) -> CommandOutput {
    broker.run(&line.split(' ').collect::<Vec<_>>())
}

fn mirror_command(source: &Server, target: &Server, line: &str) -> Command {
    let mut command = klamm();
    command.arg("mirror").args(line.split(' ')).args(["--from", source.address(), "-b", target.address()]);
    command
}

fn mirror(source: &Server, target: &Server, line: &str) -> CommandOutput {
    run(&mut mirror_command(source, target, line))
}

/// A `klamm produce` that has been given `input`, and waits for more.
fn producer(broker: &Server, line: &str, input: &str) -> Process {
    let mut command = klamm();
    command.arg("produce").args(line.split(' ')).args(["-b", broker.address()]);
    Process::with_input(&mut command, input)
}

/// Sends each word as a record. The error is the command's message.
fn try_produce(broker: &Server, line: &str, words: &str) -> Result<(), String> {
    let ended = producer(broker, line, &format!("{}\n", words.replace(' ', "\n"))).finish();
    if ended.code == Some(0) { Ok(()) } else { Err(ended.err) }
}

#[track_caller]
fn produce(broker: &Server, line: &str, words: &str) {
    try_produce(broker, line, words).unwrap();
}

/// `OFFSET=VALUE` for each committed record.
fn records(broker: &Server, line: &str) -> String {
    run_line(broker, &format!("consume {line} -e -f %o=%v\\n")).out.trim().replace('\n', " ")
}

/// `TOPIC-PARTITION=OFFSET` for each committed offset.
fn committed(broker: &Server, group: &str) -> String {
    let exported = run_line(broker, &format!("groups lag {group} --json")).out;
    let rows = exported.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let row =
        |row: Value| format!("{}-{}={}", row["topic"].as_str().unwrap(), row["partition"], row["current"]);
    rows.map(row).collect::<Vec<_>>().join(" ")
}

/// A `klamm mirror run` that follows its source, once its first round has been committed.
fn follow(source: &Server, target: &Server) -> Process {
    let mirror = Process::start(&mut mirror_command(source, target, "run --interval 200ms"));
    let line = mirror.log_line();
    assert!(line.starts_with("caught up"), "{line}");
    mirror
}

/// The log directory of a broker that is idle or dead, as a crash would leave it.
fn copy_of(broker: &Server) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    run(Command::new("cp").arg("-a").arg(broker.dir().join(".")).arg(copy.path())).succeeded();
    copy
}

/// The only directory that a mirror has saved into below `directory`.
fn saved_directory(directory: &std::path::Path) -> std::path::PathBuf {
    let directories: Vec<_> =
        std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert_eq!(directories.len(), 1, "{directories:?}");
    assert_eq!(directories[0].metadata().unwrap().permissions().mode() & 0o777, 0o700, "it is private");
    directories[0].clone()
}

/// The records that a mirror has saved below `directory` before it cut them.
fn saved(directory: &std::path::Path, topic: &str) -> String {
    let read =
        run(klamm().args(["consume", topic, "-e", "-f", "%o=%v\\n", "-d"]).arg(saved_directory(directory)));
    read.succeeded().trim().replace('\n', " ")
}
