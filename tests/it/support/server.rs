//! `klamm serve` as a process, and commands against it.

use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use super::process::{CommandOutput, Process, klamm, run};

/// A [`Process`] that prints a ready line.
pub struct Server {
    // Before `dir`, so that it is killed before its directory is removed.
    process: Process,
    dir: Option<TempDir>,
    ready_line: OnceLock<Option<String>>,
    registry_url: OnceLock<String>,
}

impl Server {
    /// A broker that is ready, on a new directory and a free port.
    #[track_caller]
    pub fn start(arguments: &[&str]) -> Self {
        Self::on(tempfile::tempdir().unwrap(), arguments)
    }

    /// The same on an existing directory.
    #[track_caller]
    pub fn on(dir: TempDir, arguments: &[&str]) -> Self {
        Self::configured(dir, &[&["--listen", "127.0.0.1:0"], arguments].concat())
    }

    /// The same with the listeners that `arguments` give.
    #[track_caller]
    pub fn configured(dir: TempDir, arguments: &[&str]) -> Self {
        let mut server = Self::at(dir.path(), arguments);
        server.dir = Some(dir);
        server
    }

    /// The same on a directory that outlives it.
    #[track_caller]
    pub fn at(dir: &Path, arguments: &[&str]) -> Self {
        Self::of(klamm().args(["serve", "-d"]).arg(dir).args(arguments))
    }

    /// Starts a whole command line, and waits until it is ready.
    #[track_caller]
    pub fn of(command: &mut Command) -> Self {
        let server = Self::launch(command);
        server.ready_line();
        server
    }

    /// Does not wait: for a node that needs others to become ready, or that is expected to fail.
    pub fn launch(command: &mut Command) -> Self {
        let process = Process::start(command);
        Self { process, dir: None, ready_line: OnceLock::new(), registry_url: OnceLock::new() }
    }

    /// Waits until it is ready or has exited.
    pub fn becomes_ready(&self) -> bool {
        self.ready_line.get_or_init(|| self.try_line()).is_some()
    }

    #[track_caller]
    pub fn ready_line(&self) -> &str {
        assert!(self.becomes_ready(), "the server exited before it was ready");
        let line = self.ready_line.get().and_then(Option::as_deref).unwrap();
        assert!(line.starts_with("ready "), "{line:?}");
        line
    }

    /// The address of its first listener.
    #[track_caller]
    pub fn address(&self) -> &str {
        let line = self.ready_line();
        let address = line.split([' ', ',']).find_map(|word| word.strip_prefix("listener="));
        address.unwrap_or_else(|| panic!("no listener in {line:?}"))
    }

    /// Waits for the second ready line, which `--registry` adds.
    #[track_caller]
    pub fn registry_url(&self) -> &str {
        self.ready_line();
        self.registry_url.get_or_init(|| self.line().strip_prefix("ready registry=").unwrap().to_owned())
    }

    pub fn dir(&self) -> &Path {
        self.dir.as_ref().expect("the server owns its directory").path()
    }

    /// Runs a command against the broker.
    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        run(klamm().args(arguments).args(["-b", self.address()]))
    }

    /// Runs a command on the directory, beside the broker.
    pub fn read(&self, arguments: &[&str]) -> CommandOutput {
        run(klamm().args(arguments).arg("-d").arg(self.dir()))
    }

    /// Asserts a clean shutdown, and returns the log.
    #[track_caller]
    pub fn stop(mut self) -> String {
        let output = self.stop_with(Signal::SIGTERM);
        output.succeeded();
        output.err
    }
}

impl Deref for Server {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}
