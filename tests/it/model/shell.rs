//! The bash that runs a history. Every step is a line of shell, so the script of a failure is what was run.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use tempfile::TempDir;

use super::check::Violation;
use crate::support::PATIENCE;

/// Starts a background command: bash would have it ignore SIGINT, and it must not hold the input of a writer open.
pub const BACKGROUND: &str = "env --default-signal 3>&- 4>&-";

const PRELUDE: &str = r#"ulimit -c 0; trap 'kill -9 $(jobs -p) 2> /dev/null' EXIT
await() { until eval "$2"; do kill -0 "$1" 2> /dev/null || { eval "$2"; return; }; sleep 0.03; done; }"#;

#[derive(Clone, Debug)]
pub struct Output {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

pub struct Shell {
    bash: Child,
    /// Kills the process group when its input closes, so that nothing outlives a test that is killed.
    guard: Child,
    codes: Receiver<String>,
    binary: PathBuf,
    script: Vec<String>,
    /// The standard error of recent commands.
    messages: String,
    home: TempDir,
}

impl Shell {
    pub fn start(binary: &Path) -> Self {
        Self::start_as(&["bash"], binary)
    }

    /// A shell whose directory `disk` is a small file system. If this machine allows no mount namespace, it returns `None`, and
    /// tells `.ci/run` what is `skipped`.
    pub fn with_small_disk(binary: &Path, skipped: &str) -> Option<Self> {
        let shell = Self::mount_small_disk(binary);
        if shell.is_none() {
            // Cargo hides what a passing test prints with `eprintln!`.
            let notice = format!("SKIPPED  {skipped}: 'unshare -rm' cannot mount a disk\n");
            std::io::stderr().write_all(notice.as_bytes()).unwrap();
        }
        shell
    }

    fn mount_small_disk(binary: &Path) -> Option<Self> {
        Command::new("unshare").args(["-rm", "true"]).output().ok().filter(|it| it.status.success())?;
        let mut shell = Self::start_as(&["unshare", "-rm", "bash"], binary);
        shell.must("mkdir disk && mount -t tmpfs -o size=32m disk disk # in 'unshare -rm'").ok()?;
        Some(shell)
    }

    fn start_as(bash: &[&str], binary: &Path) -> Self {
        crate::support::give_children_default_signals();
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join("bin")).unwrap();
        std::os::unix::fs::symlink(binary, home.path().join("bin/klamm")).unwrap();
        let guard = Command::new("bash")
            .args(["-c", "read; kill -9 0"])
            .process_group(0)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let mut bash = Command::new(bash[0])
            .args(&bash[1..])
            .current_dir(home.path())
            .env_clear()
            .envs(crate::support::time_zone())
            .env("PATH", format!("{}/bin:{}", home.path().display(), std::env::var("PATH").unwrap()))
            .env("HOME", home.path())
            .process_group(guard.id() as i32)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        writeln!(bash.stdin.as_ref().unwrap(), "{PRELUDE}").unwrap();
        let (sender, codes) = channel();
        let lines = BufReader::new(bash.stdout.take().unwrap()).lines();
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self {
            bash,
            guard,
            codes,
            binary: binary.to_owned(),
            script: Vec::new(),
            messages: String::new(),
            home,
        }
    }

    pub fn path(&self, relative: &str) -> PathBuf {
        self.home.path().join(relative)
    }

    /// The text of a file; empty if there is none.
    pub fn read(&self, relative: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(relative)).unwrap_or_default()).into_owned()
    }

    /// Runs a line, and adds it to the script.
    pub fn run(&mut self, line: &str) -> Result<Output, Violation> {
        self.script.push(line.to_owned());
        writeln!(self.bash.stdin.as_ref().unwrap(), "{{ {line}\n}} < /dev/null > stdout 2> stderr; echo $?")
            .unwrap();
        let code = self.codes.recv_timeout(PATIENCE).ok().map(|code| code.parse().unwrap());
        let output =
            Output { code: code.unwrap_or(-1), stdout: self.read("stdout"), stderr: self.read("stderr") };
        crate::support::suggestions::assert_valid(&output.stderr);
        self.messages += &output.stderr;
        match code {
            Some(_) => Ok(output),
            None => Err(Violation::new("a command does not end", &output)),
        }
    }

    /// Runs a command that has to succeed.
    pub fn must(&mut self, line: &str) -> Result<Output, Violation> {
        let output = self.run(line)?;
        if output.code == 0 {
            Ok(output)
        } else {
            Err(Violation::new("a command fails without a reason", &output))
        }
    }

    /// Starts a broker with the shell variables `NAME` and `NAME_address`, and the log `NAME.log`.
    pub fn start_broker(&mut self, name: &str, directory: &str, flags: &str) -> Result<(), Violation> {
        self.start_broker_at(name, directory, "127.0.0.1:0", flags)
    }

    pub fn start_broker_at(
        &mut self,
        name: &str,
        directory: &str,
        address: &str,
        flags: &str,
    ) -> Result<(), Violation> {
        let command = format!("klamm serve -d {directory} --listen {address} {flags}");
        self.run(&format!("rm -f ready; {BACKGROUND} {command} > ready 2> {name}.log & {name}=$!"))?;
        let ready = format!("await ${name} '[ -s ready ]' && {name}_address=$(sed 's/.*listener=//' ready)");
        let output = self.run(&ready)?;
        if output.code != 0 {
            let stderr = self.read(&format!("{name}.log"));
            return Err(Violation::new("a broker does not start", &Output { stderr, ..output }));
        }
        Ok(())
    }

    /// Runs a line that changes nothing, and keeps it in the script only if it hangs.
    pub fn query(&mut self, line: &str) -> Result<Output, Violation> {
        let output = self.run(line)?;
        self.script.pop();
        Ok(output)
    }

    /// Adds a line to the script without running it.
    pub fn note(&mut self, line: &str) {
        self.script.push(line.to_owned());
    }

    pub fn take_messages(&mut self) -> String {
        std::mem::take(&mut self.messages)
    }

    pub fn script_length(&self) -> usize {
        self.script.len()
    }

    /// Removes the lines of a reader that passed and changed nothing.
    pub fn truncate_script(&mut self, length: usize) {
        self.script.truncate(length);
    }

    pub fn script(&self) -> String {
        let binary = self.binary.display();
        let setup = format!(
            r#"cd "$(mktemp -d)"; mkdir bin; ln -s "${{KLAMM:-{binary}}}" bin/klamm; PATH=$PWD/bin:$PATH"#
        );
        let lines = self.script.join("\n");
        let prelude = if lines.contains(BACKGROUND) { format!("{PRELUDE}\n") } else { String::new() };
        format!("#!/bin/bash\n{setup}\n{prelude}{lines}\n")
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // Waiting closes the input first.
        let _ = self.guard.wait();
        let _ = self.bash.wait();
    }
}
