//! What `consume`, `tail`, `get` and `pipe` print, and what they outlast: terminals, odd records, damage, and brokers, topics and readers
//! that go away.

mod damaged;
mod directories;
mod following;
mod get;
mod selection;
mod tail;
mod terminal;

use std::io::{BufRead, BufReader, Read, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::ports::free_port;
use crate::serving::{Said, klamm, run, send_signal};

/// Only a test that fails waits this long.
const PATIENCE: Duration = Duration::from_secs(90);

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

    fn run(&self, arguments: &[&str]) -> Said {
        run(&mut self.command(arguments))
    }

    #[track_caller]
    fn produce(&self, arguments: &[&str], input: impl AsRef<[u8]>) {
        let mut child =
            self.command(&[&["produce"], arguments].concat()).stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_ref()).unwrap();
        assert!(child.wait().unwrap().success());
    }

    fn start(&self, arguments: &[&str]) -> Running {
        Running::start(&mut self.command(arguments))
    }
}

/// Runs `test` on a new broker and on an empty directory.
fn on_both(test: impl Fn(&Target)) {
    test(&Broker::new().target);
    test(&Target::dir(tempfile::tempdir().unwrap().path()));
}

/// A command in the background; killed when it is dropped.
struct Running {
    child: Child,
    out: Receiver<String>,
    err: Receiver<String>,
}

fn lines_of(stream: impl Read + Send + 'static) -> Receiver<String> {
    let (tell, lines) = mpsc::channel();
    std::thread::spawn(move || {
        BufReader::new(stream).lines().map_while(Result::ok).try_for_each(|line| tell.send(line))
    });
    lines
}

impl Running {
    fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (out, err) = (lines_of(child.stdout.take().unwrap()), lines_of(child.stderr.take().unwrap()));
        Self { child, out, err }
    }

    /// The next line of stdout.
    #[track_caller]
    fn line(&self) -> String {
        self.out
            .recv_timeout(PATIENCE)
            .unwrap_or_else(|_| panic!("no line; stderr: {:?}", Vec::from_iter(self.err.try_iter())))
    }

    /// Waits for a line of stderr with these words.
    #[track_caller]
    fn says(&self, words: &str) {
        let mut said = Vec::new();
        while !said.last().is_some_and(|line: &String| line.contains(words)) {
            said.push(
                self.err.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("{words:?} is not in {said:?}")),
            );
        }
    }

    fn stop(mut self, signal: Signal) -> Option<i32> {
        send_signal(self.child.id(), signal);
        self.child.wait().unwrap().code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A broker that keeps its address and its directory when it is stopped.
struct Broker {
    running: Option<Running>,
    dir: TempDir,
    target: Target,
}

impl Broker {
    fn new() -> Self {
        let target = Target("-b", format!("127.0.0.1:{}", free_port()));
        let mut broker = Self { running: None, dir: tempfile::tempdir().unwrap(), target };
        broker.start();
        broker
    }

    fn start(&mut self) {
        let arguments = ["serve", "--listen", &self.target.1, "--set", "group.initial.rebalance.delay.ms=0"];
        let running = Target::dir(self.dir.path()).start(&arguments);
        assert!(running.line().contains("listener="));
        self.running = Some(running);
    }

    fn stop(&mut self, signal: Signal) {
        self.running.take().unwrap().stop(signal);
    }
}
