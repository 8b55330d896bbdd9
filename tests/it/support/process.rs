//! Running a command: to its end, or in the background.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, ExitStatus, Output, Stdio};
use std::sync::{Arc, Once};

use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde_json::Value;
use tempfile::NamedTempFile;

use super::suggestions::assert_valid;
use super::wait::{Deadline, eventually_blocking};

/// The binary under test.
pub const KLAMM: &str = env!("CARGO_BIN_EXE_klamm");

/// Lifts the client's own limits beyond the tests' patience, so that only `--timeout` can end a wait.
pub const NO_CLIENT_TIMEOUTS: [&str; 2] = ["-Xdefault.api.timeout.ms=3600000", "-Xrequest.timeout.ms=600000"];

/// The binary, without the settings and the stdin of the developer's shell.
pub fn klamm() -> Command {
    give_children_default_signals();
    let mut command = Command::new(KLAMM);
    let is_setting = |name: &str| ["KLAMM_", "KAFKA_"].iter().any(|prefix| name.starts_with(prefix));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_setting)) {
        command.env_remove(name);
    }
    command.env_remove("RUST_BACKTRACE").env("NO_COLOR", "1").stdin(Stdio::null());
    command
}

/// The zone that `.cargo/runner` has set, for a command that inherits no other variable.
pub fn time_zone() -> Option<(&'static str, String)> {
    Some(("TZ", std::env::var("TZ").ok()?))
}

/// `nohup` and the `&` of a script start a process with signals ignored, and its children inherit that. They do not inherit a
/// handler, and this one does nothing.
pub fn give_children_default_signals() {
    static DONE: Once = Once::new();
    DONE.call_once(|| {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).unwrap();
        let ignored = u64::from_str_radix(mask.trim(), 16).unwrap();
        let signals = [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM].map(|it| it as i32);
        for signal in signals.into_iter().filter(|signal| ignored >> (signal - 1) & 1 == 1) {
            signal_hook::flag::register(signal, Arc::default()).unwrap();
        }
    });
}

/// How a command ended, and what it printed.
#[derive(Debug)]
pub struct CommandOutput {
    pub code: Option<i32>,
    pub signal: Option<i32>,
    pub out: String,
    pub err: String,
}

impl CommandOutput {
    fn new(status: ExitStatus, out: String, err: String) -> Self {
        assert_valid(&err);
        // `check` and `verify` print their remedies as data. Manual pages and scripts have escapes of their own.
        if !status.success() && !out.starts_with('{') {
            assert_valid(&out);
        }
        Self { code: status.code(), signal: status.signal(), out, err }
    }

    /// Asserts exit code 0, and returns stdout.
    #[track_caller]
    pub fn succeeded(&self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out.clone()
    }

    /// Asserts exit code 0, and returns the JSON value of each line of stdout.
    #[track_caller]
    pub fn json(&self) -> Vec<Value> {
        self.succeeded().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Asserts this exit code, and returns stderr.
    #[track_caller]
    pub fn failed(&self, code: i32) -> String {
        assert_eq!(self.code, Some(code), "{self:?}");
        self.err.clone()
    }
}

impl From<Output> for CommandOutput {
    fn from(Output { status, stdout, stderr }: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Self::new(status, text(stdout), text(stderr))
    }
}

pub fn run(command: &mut Command) -> CommandOutput {
    command.output().unwrap().into()
}

/// Runs a command with `input` in a pipe on its stdin.
pub fn run_with_input(command: &mut Command, input: impl AsRef<[u8]>) -> CommandOutput {
    raw_output(command, input.as_ref()).into()
}

/// [`run_with_input`] for a command whose output is not text.
pub fn raw_output(command: &mut Command, input: &[u8]) -> Output {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    std::thread::scope(|scope| {
        // A command that fails early does not read its input.
        scope.spawn(move || drop(stdin.write_all(input)));
        child.wait_with_output().unwrap()
    })
}

/// A command in the background. It is killed when it is dropped, and shows its stderr if the test is failing.
///
/// Its stdout is a pipe that is read only on demand, so a test can let it fill. Its stderr is a file, so it never blocks, and
/// [`Process::log`] has everything that was written before the call.
pub struct Process {
    child: Child,
    arguments: String,
    stdout: Mutex<BufReader<ChildStdout>>,
    log: NamedTempFile,
    log_lines_seen: Mutex<usize>,
}

impl Process {
    pub fn start(command: &mut Command) -> Self {
        give_children_default_signals();
        let log = NamedTempFile::new().unwrap();
        let mut child = command.stdout(Stdio::piped()).stderr(log.reopen().unwrap()).spawn().unwrap();
        let stdout = Mutex::new(BufReader::new(child.stdout.take().unwrap()));
        let arguments = format!("{:?}", Vec::from_iter(command.get_args()));
        Self { child, arguments, stdout, log, log_lines_seen: Mutex::new(0) }
    }

    /// Starts a command with a pipe on its stdin, which gets `input` and stays open.
    pub fn with_input(command: &mut Command, input: &str) -> Self {
        let mut process = Self::start(command.stdin(Stdio::piped()));
        process.write(input);
        process
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Returns whether it still takes input.
    pub fn write(&mut self, text: &str) -> bool {
        self.child.stdin.as_mut().unwrap().write_all(text.as_bytes()).is_ok()
    }

    /// Whether a read of stdout would not block, at the latest after `wait_ms`.
    fn is_readable(&self, wait_ms: u8) -> bool {
        let stdout = self.stdout.lock();
        !stdout.buffer().is_empty()
            || poll(&mut [PollFd::new(stdout.get_ref().as_fd(), PollFlags::POLLIN)], wait_ms) == Ok(1)
    }

    /// The next line of stdout, or `None` at its end.
    #[track_caller]
    pub fn try_line(&self) -> Option<String> {
        let deadline = Deadline::new("a line on stdout");
        while !self.is_readable(u8::MAX) {
            deadline.check();
        }
        (&mut *self.stdout.lock()).lines().next().map(Result::unwrap)
    }

    #[track_caller]
    pub fn line(&self) -> String {
        self.try_line().expect("another line on stdout")
    }

    #[track_caller]
    pub fn lines(&self, count: usize) -> Vec<String> {
        (0..count).map(|_| self.line()).collect()
    }

    /// All of stderr so far.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log_path()).unwrap()).into_owned()
    }

    pub fn log_path(&self) -> &Path {
        self.log.path()
    }

    /// The next line of stderr.
    #[track_caller]
    pub fn log_line(&self) -> String {
        self.wait_for_log("")
    }

    /// Skips to the next line of stderr that contains `words`.
    #[track_caller]
    pub fn wait_for_log(&self, words: &str) -> String {
        let mut seen = self.log_lines_seen.lock();
        eventually_blocking(&format!("a line with {words:?} on stderr"), || {
            let log = self.log();
            let lines = log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
            let (index, line) = lines.enumerate().skip(*seen).find(|(_, line)| line.contains(words))?;
            *seen = index + 1;
            assert_valid(line);
            Some(line.to_owned())
        })
    }

    pub fn signal(&self, signal: Signal) {
        send_signal(self.pid(), signal);
    }

    /// Sends a signal that suspends it, and waits until all of its threads have stopped.
    pub fn suspend(&self, signal: Signal) {
        let pid = Pid::from_raw(self.pid().cast_signed());
        kill(pid, signal).unwrap();
        assert_eq!(waitpid(pid, Some(WaitPidFlag::WUNTRACED)), Ok(WaitStatus::Stopped(pid, signal)));
    }

    /// Closes its input and waits for it.
    pub fn finish(&mut self) -> CommandOutput {
        drop(self.child.stdin.take());
        self.wait()
    }

    /// Sends a signal, then closes its input and waits for it.
    pub fn stop_with(&mut self, signal: Signal) -> CommandOutput {
        self.signal(signal);
        self.finish()
    }

    /// Waits for it with its input open, and returns the rest of stdout and all of stderr. A process that hangs is killed.
    pub fn wait(&mut self) -> CommandOutput {
        let deadline = Deadline::new("the end of the process");
        let mut out = Vec::new();
        loop {
            if deadline.has_passed() {
                self.child.kill().unwrap();
            }
            // Its children may hold stdout open after it has exited.
            let has_exited = !self.is_running();
            if self.is_readable(if has_exited { 0 } else { 50 }) {
                let stdout = self.stdout.get_mut();
                let before = out.len();
                out.extend_from_slice(stdout.fill_buf().unwrap());
                stdout.consume(out.len() - before);
                if out.len() == before {
                    break;
                }
            } else if has_exited {
                break;
            }
        }
        // `Child::wait` would close the input.
        let input = self.child.stdin.take();
        let status = self.child.wait().unwrap();
        drop(input);
        let out = String::from_utf8_lossy(&out).into_owned();
        CommandOutput::new(status, out, self.log())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("stderr of {}:\n{}", self.arguments, self.log());
        }
    }
}

/// Sends a signal to a child process. SIGSTOP is waited for: threads go on for a moment after it was sent.
pub fn send_signal(child: u32, signal: Signal) {
    let child = Pid::from_raw(child.cast_signed());
    kill(child, signal).unwrap();
    if signal == Signal::SIGSTOP {
        waitpid(child, Some(WaitPidFlag::WUNTRACED)).unwrap();
    }
}
