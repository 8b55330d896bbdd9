//! What `produce` makes of its input, and what it and its neighbours say when something stands in the way.

mod compressed;
mod encodings;
mod fast_path;
mod fields;
mod filters;
mod full_disk;
mod invalid_lines;
mod messages;
mod outages;
mod pace;
mod shipping;
mod signals;
mod sizes;
mod table_flags;
mod tables;
mod terminal;
mod zones;

use std::io::{Seek as _, Write as _};
use std::process::Command;

use tempfile::TempDir;

use crate::support::{CommandOutput, klamm, run};

/// Runs a command with `input` on its stdin.
fn run_with(command: &mut Command, input: &[u8]) -> CommandOutput {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(input).unwrap();
    file.rewind().unwrap();
    run(command.stdin(file))
}

/// A log directory, used without a server.
struct LogDir(TempDir);

impl LogDir {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn klamm(&self, arguments: &[&str], input: &[u8]) -> CommandOutput {
        run_with(&mut self.command(arguments), input)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = klamm();
        command.args(arguments).arg("-d").arg(self.0.path());
        command
    }

    /// Produces `input`, which must succeed; returns what was said.
    #[track_caller]
    fn produce(&self, arguments: &[&str], input: &[u8]) -> String {
        let output = self.klamm(&[&["produce"], arguments].concat(), input);
        assert_eq!(output.code, Some(0), "{arguments:?}: {output:?}");
        output.err
    }

    #[track_caller]
    fn consume(&self, topic: &str, format: &str) -> String {
        self.klamm(&["consume", topic, "-e", "-f", format], b"").succeeded()
    }
}

/// The words of the command that `message` suggests behind `klamm`, up to the end of its line or quotes.
#[track_caller]
fn suggested<'a>(message: &'a str, command: &str) -> Vec<&'a str> {
    let start =
        message.find(&format!("klamm {command}")).unwrap_or_else(|| panic!("no {command} in {message}"));
    message[start..].split(['\'', '\n']).next().unwrap().split(' ').skip(1).collect()
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}
