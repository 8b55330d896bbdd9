//! What `consume`, `tail`, `get` and `pipe` print, and what they outlast: terminals, odd records, damage, and brokers, topics and readers
//! that go away.

mod aged;
mod answers;
mod cursor;
mod damaged;
mod delivery;
mod directories;
mod following;
mod full_pipes;
mod get;
mod incidents;
mod like_grep;
mod lines;
mod order;
mod pauses;
mod progress;
mod selection;
mod slips;
mod statistics;
mod tail;
mod terminal;

use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::support::ports::free_port;
use crate::support::{CommandOutput, Process, Server, klamm, run, run_with_input};

/// Where commands work: the flag and its value.
#[derive(Clone)]
struct Target(&'static str, String);

impl Target {
    fn dir(dir: &Path) -> Self {
        Self("-d", dir.to_str().unwrap().to_owned())
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let (ours, program) =
            arguments.split_at(arguments.iter().position(|word| *word == "--").unwrap_or(arguments.len()));
        let mut command = klamm();
        command.args(ours).args([self.0, &self.1]).args(program);
        command
    }

    fn run(&self, arguments: &[&str]) -> CommandOutput {
        run(&mut self.command(arguments))
    }

    #[track_caller]
    fn produce(&self, arguments: &[&str], input: impl AsRef<[u8]>) {
        run_with_input(&mut self.command(&[&["produce"], arguments].concat()), input).succeeded();
    }

    fn start(&self, arguments: &[&str]) -> Process {
        Process::start(&mut self.command(arguments))
    }
}

/// Runs `test` on a new broker and on an empty directory.
fn on_both(test: impl Fn(&Target)) {
    test(&Broker::new().target);
    test(&Target::dir(tempfile::tempdir().unwrap().path()));
}

/// A broker that keeps its address and its directory when it is stopped.
struct Broker {
    running: Option<Server>,
    dir: TempDir,
    target: Target,
}

impl Broker {
    fn stopped() -> Self {
        let target = Target("-b", format!("127.0.0.1:{}", free_port()));
        Self { running: None, dir: tempfile::tempdir().unwrap(), target }
    }

    fn new() -> Self {
        let mut broker = Self::stopped();
        broker.start();
        broker
    }

    fn start(&mut self) {
        let arguments = ["--listen", &self.target.1, "--set", "group.initial.rebalance.delay.ms=0"];
        self.running = Some(Server::at(self.dir.path(), &arguments));
    }

    fn stop(&mut self, signal: Signal) {
        self.running.take().unwrap().stop_with(signal);
    }
}
