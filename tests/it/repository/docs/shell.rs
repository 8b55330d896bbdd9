//! A bash session in a temporary directory, with the built `klamm` on its `PATH`, or the one that `KLAMM_IN_EXAMPLES` names.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use std::{env, thread};

use nix::pty::{OpenptyResult, Winsize, openpty};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::support::KLAMM;

/// Printed after each command, followed by its exit status.
const STATUS_MARKER: &str = "@@ exit status ";

/// Only turns a hang into a failure: no test waits for it to pass.
const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone, Copy)]
pub enum Stdout {
    Pipe,
    /// With 80 columns.
    Terminal,
}

impl Stdout {
    /// The end that is read, and the end that is written.
    fn open(self) -> (OwnedFd, OwnedFd) {
        match self {
            Self::Pipe => {
                let (reader, writer) = std::io::pipe().unwrap();
                (reader.into(), writer.into())
            }
            Self::Terminal => {
                let size = Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
                let OpenptyResult { master, slave } = openpty(&size, None).unwrap();
                (master, slave)
            }
        }
    }
}

pub struct Shell {
    bash: Child,
    stdout: Receiver<String>,
    directory: TempDir,
}

impl Shell {
    /// Commands without `-b` connect to `bootstrap` instead of the default port.
    pub fn start(bootstrap: &str, stdout: Stdout) -> Self {
        let (reader, writer) = stdout.open();
        let directory = tempfile::tempdir().unwrap();
        let binary = env::var("KLAMM_IN_EXAMPLES").unwrap_or_else(|_| KLAMM.to_owned());
        let binaries = Path::new(&binary).parent().unwrap();
        let bash = Command::new("bash")
            .args(["-o", "pipefail"])
            .current_dir(directory.path())
            .env_clear()
            .envs(crate::support::time_zone())
            .env("PATH", format!("{}:{}", binaries.display(), env::var("PATH").unwrap()))
            .env("KLAMM_BOOTSTRAP", bootstrap)
            .env("NO_COLOR", "1")
            .stdin(Stdio::piped())
            .stdout(writer)
            .stderr(File::create(directory.path().join("stderr.log")).unwrap())
            .process_group(0)
            .spawn()
            .unwrap();
        let lines = BufReader::new(File::from(reader)).lines();
        let (sender, stdout) = channel();
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut shell = Self { bash, stdout, directory };
        // If the test process is killed, bash reaches the end of its input and takes its background jobs with it.
        shell.run("trap 'kill -KILL 0' EXIT", 0).unwrap();
        shell
    }

    /// Runs a command that must succeed, and returns its standard output. After the command has returned, this waits until
    /// there are at least `lines_min` lines, which background jobs may still have to print.
    pub fn run(&mut self, command: &str, lines_min: usize) -> Result<Vec<String>, String> {
        let stdin = self.bash.stdin.as_mut().unwrap();
        writeln!(stdin, "{{ {command}\n}} < /dev/null; echo \"{STATUS_MARKER}$?\"")
            .map_err(|error| format!("bash has exited: {error}"))?;
        let mut lines = Vec::new();
        let mut has_returned = false;
        while !has_returned || lines.len() < lines_min {
            let line = self.stdout.recv_timeout(TIMEOUT);
            let line = line.map_err(|error| format!("{error}; output so far: {lines:#?}"))?;
            match line.split_once(STATUS_MARKER) {
                None => lines.push(line),
                Some((unterminated, "0")) => {
                    lines.extend((!unterminated.is_empty()).then(|| unterminated.to_owned()));
                    has_returned = true;
                }
                Some((_, status)) => return Err(format!("exit status {status}; output: {lines:#?}")),
            }
        }
        Ok(lines)
    }

    /// The last lines of the session's standard error and of each server's log.
    pub fn logs(&self) -> String {
        let mut report = String::new();
        for entry in fs::read_dir(self.directory.path()).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "log") {
                let text = fs::read_to_string(&path).unwrap_or_default();
                let lines: Vec<&str> = text.lines().collect();
                let tail = lines[lines.len().saturating_sub(20)..].join("\n");
                report += &format!("--- {}\n{tail}\n", path.display());
            }
        }
        report
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let _ = killpg(Pid::from_raw(self.bash.id().try_into().unwrap()), Signal::SIGKILL);
        let _ = self.bash.wait();
    }
}
