//! Any number of commands on one log directory, as real processes: takeovers, who may take part, and housekeeping.

mod access;
mod defaults;
mod failures;
mod housekeeping;
mod links;
mod renames;
mod running_writers;
mod stress;
mod suspension;
mod takeover;
mod teams;
mod transactions;

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Output, Stdio};

use klamm_storage::disk::LockFile;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

const KLAMM: &str = env!("CARGO_BIN_EXE_klamm");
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
        let mut command = Command::new(KLAMM);
        command.args(line.split(' ')).env("KLAMM_DIR", &self.path).env_remove("KLAMM_BOOTSTRAP");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn start(&self, line: &str) -> Running {
        Running::start(&mut self.command(line))
    }

    fn run(&self, line: &str, input: &str) -> Output {
        run(&mut self.command(line), input)
    }

    /// What a command prints that succeeds.
    #[track_caller]
    fn well(&self, line: &str, input: &str) -> String {
        succeeded(&self.run(line, input))
    }

    /// A `produce` that has had one line acknowledged, and waits for more. The first one holds the directory.
    fn writer(&self, line: &str) -> Running {
        let mut writer = self.start(&format!("{line} --report"));
        writer.send("first");
        writer
    }

    fn serve(&self, flags: &str) -> Running {
        let mut server = self.start(format!("serve --listen 127.0.0.1:0 {flags}").trim_end());
        assert!(server.line().starts_with("ready "), "{:?}", server.end());
        server
    }

    /// A `serve`, and its address.
    fn listening(&self) -> (Running, String) {
        let mut server = self.start("serve --listen 127.0.0.1:0");
        let address = server.line().trim_end().split_once("listener=").unwrap().1.to_owned();
        (server, address)
    }

    fn holder(&self) -> Option<i32> {
        LockFile::open(&self.path).ok()?.holder_pid()
    }
}

fn run(command: &mut Command, input: &str) -> Output {
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    std::thread::scope(|scope| {
        // A command that refuses reads no input.
        scope.spawn(move || drop(stdin.write_all(input.as_bytes())));
        child.wait_with_output().unwrap()
    })
}

#[track_caller]
fn succeeded(output: &Output) -> String {
    assert!(output.status.success(), "{}: {}", output.status, String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// What a command says that ends with 1.
#[track_caller]
fn failed(output: &Output) -> String {
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{said}");
    said
}

/// A command that is killed with its owner.
struct Running {
    child: Option<Child>,
    stdout: BufReader<ChildStdout>,
    pid: i32,
}

impl Running {
    fn start(command: &mut Command) -> Self {
        let mut child = command.spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        Self { pid: child.id().try_into().unwrap(), child: Some(child), stdout }
    }

    /// The next line that it prints; empty at its end.
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        line
    }

    /// Whether it still takes input.
    fn write(&mut self, text: &str) -> bool {
        self.child.as_mut().unwrap().stdin.as_mut().unwrap().write_all(text.as_bytes()).is_ok()
    }

    /// Has `produce --report` write a line, and waits for the acknowledgement.
    #[track_caller]
    fn send(&mut self, value: &str) {
        assert!(self.write(&format!("{value}\n")) && !self.line().is_empty(), "{:?}", self.end());
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.pid), signal).unwrap();
    }

    /// Suspends it, and waits until all of its threads have stopped.
    fn suspend(&self) {
        self.suspend_by(Signal::SIGSTOP);
    }

    fn suspend_by(&self, signal: Signal) {
        use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
        self.signal(signal);
        let pid = Pid::from_raw(self.pid);
        assert_eq!(waitpid(pid, Some(WaitPidFlag::WUNTRACED)), Ok(WaitStatus::Stopped(pid, signal)));
    }

    /// Ends its input, and waits for it.
    fn end(&mut self) -> Output {
        self.child.take().unwrap().wait_with_output().unwrap()
    }

    fn end_by(&mut self, signal: Signal) -> Output {
        self.signal(signal);
        self.end()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Everything below `folder`.
fn entries(folder: &Path) -> Vec<(PathBuf, fs::Metadata)> {
    let mut found = Vec::new();
    for entry in folder.read_dir().unwrap().map(Result::unwrap) {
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
