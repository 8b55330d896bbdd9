//! A copy has what its source had, or says what it lacks: settings, markers, tombstones and groups, in backups, restores and
//! mirrors alike.

mod defects;
mod emptied;
mod following;
mod groups;
mod lost_metadata;
mod managed;
mod restores;
mod settings;
mod top_ups;
mod watching;

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::support::{CommandOutput, Process, Server, eventually_blocking, klamm, run, run_with_input};

const SHORT_PERIODS: &str = "--set group.initial.rebalance.delay.ms=0 --set log.cleaner.backoff.ms=50 \
    --set log.initial.task.delay.ms=0 --set log.retention.check.interval.ms=50";
const FORGETFUL: &str = "--config cleanup.policy=compact --config delete.retention.ms=1 --config segment.ms=1 --config min.cleanable.dirty.ratio=0";

fn broker(flags: &str) -> Server {
    Server::start(&format!("{SHORT_PERIODS} {flags}").split_whitespace().collect::<Vec<_>>())
}

fn command(line: &str) -> Command {
    let mut command = klamm();
    command.args(line.split_whitespace());
    command
}

/// Runs a command whose words have no spaces.
fn at(broker: &Server, line: &str) -> CommandOutput {
    run(&mut command(&format!("{line} -b {}", broker.address())))
}

fn mirror(source: &Server, target: &Server, line: &str) -> CommandOutput {
    at(target, &format!("mirror {line} --from {}", source.address()))
}

/// Sends each word as a record.
#[track_caller]
fn produce(broker: &Server, line: &str, words: &str) {
    let input = format!("{}\n", words.replace(' ', "\n"));
    run_with_input(&mut command(&format!("produce {line} -b {}", broker.address())), input).succeeded();
}

/// A producer with an open transaction, whose record is in the log.
fn open_transaction(broker: &Server, topic: &str, id: &str, record: &str) -> Process {
    let line = format!("produce {topic} -p 0 -K : --transactional-id {id} -b {}", broker.address());
    let producer = Process::with_input(&mut command(&line), &format!("{record}\n"));
    eventually_blocking("the record is in the log", || {
        at(broker, &format!("consume {topic} -e -K : --uncommitted")).out.contains(record)
    });
    producer
}

/// The committed values, separated by spaces.
#[track_caller]
fn values(broker: &Server, line: &str) -> String {
    at(broker, &format!("consume {line} -e")).succeeded().split_whitespace().collect::<Vec<_>>().join(" ")
}

fn setting(broker: &Server, entity: &str, key: &str) -> String {
    at(broker, &format!("configs get {entity} {key} --json")).json()[0]["value"].as_str().unwrap().to_owned()
}

/// The working directory of commands that name their log directories.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(command(line).current_dir(self.0.path()))
    }

    #[track_caller]
    fn produce(&self, line: &str, words: &str) {
        let input = format!("{}\n", words.replace(' ', "\n"));
        run_with_input(command(&format!("produce {line}")).current_dir(self.0.path()), input).succeeded();
    }

    #[track_caller]
    fn values(&self, line: &str) -> String {
        self.run(&format!("consume {line} -e")).succeeded().split_whitespace().collect::<Vec<_>>().join(" ")
    }
}

struct Backup(TempDir);

impl Backup {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn of(source: &Server) -> Self {
        let backup = Self::new();
        backup.run(source, "").succeeded();
        backup
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn run(&self, source: &Server, flags: &str) -> CommandOutput {
        at(source, &format!("backup {} {flags}", self.path().display()))
    }

    fn restore(&self, target: &Server, flags: &str) -> CommandOutput {
        at(target, &format!("restore {} --execute {flags}", self.path().display()))
    }

    fn compare(&self, other: &Server, flags: &str) -> CommandOutput {
        at(other, &format!("verify --against {} --timeout 1s {flags}", self.path().display()))
    }

    fn status(&self, flags: &str) -> CommandOutput {
        run(&mut command(&format!("backup --status {} {flags}", self.path().display())))
    }

    /// The exit code must be 3 if the reader passes a gap, and else 0.
    #[track_caller]
    fn values(&self, line: &str) -> String {
        let read = run(&mut command(&format!("consume {line} -e -d {}", self.path().display())));
        read.failed(if read.err.contains("are lost: a backup did not get them") { 3 } else { 0 });
        read.out.split_whitespace().collect::<Vec<_>>().join(" ")
    }
}
