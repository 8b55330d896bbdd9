//! `klamm mirror` between two brokers, each a process of its own.

mod copying;
mod failover;
mod groups;
mod losses;
mod mistakes;

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::serving::{Said, Serving, klamm, run, send_signal};

const PATIENCE: Duration = Duration::from_secs(60);

fn broker() -> Serving {
    Serving::start(&["--set", "group.initial.rebalance.delay.ms=0", "--set", "log.cleaner.backoff.ms=50"])
}

/// Runs a command whose words have no spaces.
fn ask(broker: &Serving, line: &str) -> Said {
    broker.ask(&line.split(' ').collect::<Vec<_>>())
}

fn mirror_command(source: &Serving, target: &Serving, line: &str) -> Command {
    let mut command = klamm();
    command.arg("mirror").args(line.split(' ')).args(["--from", source.address(), "-b", target.address()]);
    command
}

fn mirror(source: &Serving, target: &Serving, line: &str) -> Said {
    run(&mut mirror_command(source, target, line))
}

/// A `klamm produce` that has been given `input`, and waits for more.
fn producer(broker: &Serving, line: &str, input: &str) -> Child {
    let mut command = klamm();
    command.arg("produce").args(line.split(' ')).args(["-b", broker.address()]);
    let mut child = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all(input.as_bytes()).unwrap();
    child
}

/// Sends each word as a record. The error is the command's message.
fn try_produce(broker: &Serving, line: &str, words: &str) -> Result<(), String> {
    let ended =
        producer(broker, line, &format!("{}\n", words.replace(' ', "\n"))).wait_with_output().unwrap();
    if ended.status.success() { Ok(()) } else { Err(String::from_utf8(ended.stderr).unwrap()) }
}

#[track_caller]
fn produce(broker: &Serving, line: &str, words: &str) {
    try_produce(broker, line, words).unwrap();
}

/// `OFFSET=VALUE` for each committed record.
fn records(broker: &Serving, line: &str) -> String {
    ask(broker, &format!("consume {line} -e -f %o=%v\\n")).out.trim().replace('\n', " ")
}

/// `TOPIC-PARTITION=OFFSET` for each committed offset.
fn committed(broker: &Serving, group: &str) -> String {
    let exported = ask(broker, &format!("groups lag {group} --json")).out;
    let rows = exported.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let row =
        |row: Value| format!("{}-{}={}", row["topic"].as_str().unwrap(), row["partition"], row["current"]);
    rows.map(row).collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn eventually(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "never: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A `klamm mirror run` that follows its source; killed when it is dropped.
struct Following(Child);

impl Following {
    /// Returns when the first round has been committed.
    fn start(source: &Serving, target: &Serving) -> Self {
        let mut command = mirror_command(source, target, "run --interval 200ms");
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::with_capacity(1, child.stderr.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert!(line.starts_with("caught up"), "{line}");
        Self(child)
    }

    fn stop(self, signal: Signal) -> Said {
        send_signal(self.0.id(), signal);
        self.wait()
    }

    fn wait(mut self) -> Said {
        let (mut out, mut err) = (String::new(), String::new());
        self.0.stderr.take().unwrap().read_to_string(&mut err).unwrap();
        self.0.stdout.take().unwrap().read_to_string(&mut out).unwrap();
        Said { code: self.0.wait().unwrap().code(), out, err }
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The log directory of a broker that is idle or dead, as a crash would leave it.
fn copy_of(broker: &Serving) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    run(Command::new("cp").arg("-a").arg(broker.dir().join(".")).arg(copy.path())).well();
    copy
}

/// The only directory that a mirror has saved into below `folder`.
fn saved_directory(folder: &std::path::Path) -> std::path::PathBuf {
    let directories: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert_eq!(directories.len(), 1, "{directories:?}");
    directories[0].clone()
}

/// The records that a mirror has saved below `folder` before it cut them.
fn saved(folder: &std::path::Path, topic: &str) -> String {
    let read =
        run(klamm().args(["consume", topic, "-e", "-f", "%o=%v\\n", "-d"]).arg(saved_directory(folder)));
    read.well().trim().replace('\n', " ")
}
