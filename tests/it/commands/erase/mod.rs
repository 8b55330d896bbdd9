//! `klamm erase`.

mod copies;
mod files;
mod readers;
mod selection;

use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::support::stored::{files_in, has_text};
use crate::support::{CommandOutput, Process, Server, eventually_blocking, klamm, run, run_with_input};

const SECRET: &str = "hunter2-hunter2-hunter2";

/// A working directory, whose log directory is `d` unless a command names another.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.0.path().join(relative)
    }

    /// No word has a space.
    fn command(&self, line: &str) -> Command {
        let mut command = klamm();
        command.current_dir(self.0.path()).env("KLAMM_DIR", "d").args(line.split(' '));
        command
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.command(line))
    }

    #[track_caller]
    fn out(&self, line: &str) -> String {
        self.run(line).succeeded()
    }

    /// Each word of `values` is a line, and all are in one batch.
    #[track_caller]
    fn produce(&self, arguments: &str, values: &str) {
        let mut command = self.command(&format!("produce {arguments} -X linger.ms=60000"));
        run_with_input(&mut command, values.replace(' ', "\n") + "\n").succeeded();
    }

    /// Leaves a transaction open, with this line. The end of its input commits it.
    fn begin(&self, topic: &str, line: &str) -> Process {
        let mut command = self.command(&format!("produce {topic} -K : --transactional-id open"));
        let writer = Process::with_input(&mut command, &format!("{line}\n"));
        eventually_blocking("it is written", || {
            self.run(&format!("consume {topic} -e -K : --uncommitted")).out.contains(line)
        });
        writer
    }

    fn serve(&self, dir: &str) -> Server {
        Server::of(&mut self.command(&format!("serve -d {dir} --listen 127.0.0.1:0")))
    }

    /// `OFFSET=VALUE` of each record. The reader must have nothing to say.
    #[track_caller]
    fn records(&self, arguments: &str) -> String {
        let output = self.run(&format!("consume {arguments} -e -f %o=%s,"));
        assert_eq!(output.err, "");
        output.succeeded().trim_end_matches(',').replace(',', " ")
    }

    /// Runs `erase --execute`, and checks the directory.
    #[track_caller]
    fn erase(&self, arguments: &str) -> CommandOutput {
        let output = self.run(&format!("erase {arguments} --execute"));
        output.succeeded();
        let dirs: Vec<&str> = arguments.split(" -d ").skip(1).collect();
        self.out(&format!("verify {}", if dirs.is_empty() { "d".to_owned() } else { dirs.join(" ") }));
        output
    }

    fn files_with_secret(&self, dir: &str) -> Vec<String> {
        let files = files_in(&self.path(dir)).into_iter().filter(|(_, bytes)| has_text(bytes, SECRET));
        files.map(|(path, _)| path.strip_prefix(self.0.path()).unwrap().display().to_string()).collect()
    }
}
