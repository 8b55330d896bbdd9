//! Any number of commands on one log directory, as real processes: takeovers, who may take part, and housekeeping.

mod access;
mod backups;
mod continuing;
mod defaults;
mod expiry;
mod failures;
mod first_use;
mod future_records;
mod housekeeping;
mod links;
mod losses;
mod lost_markers;
mod missing_partitions;
mod modes;
mod privacy;
mod renames;
mod running_writers;
mod situations;
mod stress;
mod suspension;
mod syncs;
mod takeover;
mod teams;
mod transactions;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use klamm_storage::disk::LockFile;
use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::support::{CommandOutput, Process, Server, klamm, run_with_input};

const FIRST_SEGMENT: &str = "00000000000000000000.log";

/// A log directory that goes with the test.
struct Dir {
    path: PathBuf,
    above: TempDir,
}

impl Dir {
    fn new() -> Self {
        Self::named("data")
    }

    fn named(name: &str) -> Self {
        let above = tempfile::tempdir().unwrap();
        Self { path: above.path().join(name), above }
    }

    /// The words of `line` as a command on the directory.
    fn command(&self, line: &str) -> Command {
        let mut command = klamm();
        command.args(line.split(' ')).env("KLAMM_DIR", &self.path).stdin(Stdio::piped());
        command
    }

    fn start(&self, line: &str) -> Process {
        Process::start(&mut self.command(line))
    }

    fn run(&self, line: &str, input: &str) -> CommandOutput {
        run_with_input(&mut self.command(line), input)
    }

    /// What a command prints that succeeds.
    #[track_caller]
    fn output_of(&self, line: &str, input: &str) -> String {
        self.run(line, input).succeeded()
    }

    /// A `produce` that has had one line acknowledged, and waits for more. The first one holds the directory.
    fn writer(&self, line: &str) -> Process {
        let mut writer = self.start(&format!("{line} --report"));
        send(&mut writer, "first");
        writer
    }

    fn serve(&self, flags: &str) -> Server {
        Server::of(&mut self.command(format!("serve --listen 127.0.0.1:0 {flags}").trim_end()))
    }

    /// A `serve`, and its address.
    fn listening(&self) -> (Server, String) {
        let server = self.serve("");
        let address = server.address().to_owned();
        (server, address)
    }

    fn holder(&self) -> Option<u32> {
        LockFile::open(&self.path).ok()?.holder_pid().map(i32::cast_unsigned)
    }
}

/// Has `produce --report` write a line, and waits for the acknowledgement.
#[track_caller]
fn send(writer: &mut Process, value: &str) {
    assert!(writer.write(&format!("{value}\n")) && writer.try_line().is_some(), "{:?}", writer.finish());
}

/// Everything below `directory`.
fn entries(directory: &Path) -> Vec<(PathBuf, fs::Metadata)> {
    let mut found = Vec::new();
    for entry in directory.read_dir().unwrap().map(Result::unwrap) {
        found.push((entry.path(), entry.metadata().unwrap()));
        if entry.file_type().unwrap().is_dir() {
            found.extend(entries(&entry.path()));
        }
    }
    found
}

fn lines(numbers: impl IntoIterator<Item = usize>) -> String {
    numbers.into_iter().map(|number| format!("{number}\n")).collect()
}
