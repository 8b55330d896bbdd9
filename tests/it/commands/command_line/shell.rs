//! Lines of bash in a directory of their own.

use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::support::{CommandOutput, KLAMM, run, time_zone};

pub(super) struct Shell {
    home: TempDir,
    pub(super) variables: Vec<(&'static str, String)>,
}

impl Shell {
    pub(super) fn new() -> Self {
        let path =
            format!("{}:{}", Path::new(KLAMM).parent().unwrap().display(), std::env::var("PATH").unwrap());
        Self {
            home: tempfile::tempdir().unwrap(),
            variables: time_zone().into_iter().chain([("PATH", path)]).collect(),
        }
    }

    pub(super) fn path(&self) -> &Path {
        self.home.path()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("timeout");
        command
            .args(["120", "bash", "-eo", "pipefail", "-c", line])
            .current_dir(&self.home)
            .stdin(Stdio::null());
        command.env_clear().envs(self.variables.clone());
        command
    }

    pub(super) fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.command(line))
    }

    #[track_caller]
    pub(super) fn out(&self, line: &str) -> String {
        self.run(line).succeeded().trim_end().to_owned()
    }

    /// Runs `line` with a stdout whose reader has left.
    pub(super) fn unread(&self, line: &str) -> CommandOutput {
        let (reader, writer) = std::os::unix::net::UnixStream::pair().unwrap();
        // Closing would not do: a child that another test is starting may have a copy of the reader.
        reader.shutdown(std::net::Shutdown::Both).unwrap();
        run(self.command(line).stdout(std::os::fd::OwnedFd::from(writer)))
    }
}
