//! `--resume` and `--follow`.

mod archives;
mod compressing;
mod contents;
mod files;
mod filters;
mod hosts;
mod runs;
mod times;
mod zones;

use std::fs::File;
use std::io::Write as _;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use crate::support::{CommandOutput, eventually_blocking, klamm, run};

/// A directory of log files, and where they are shipped to.
struct Site {
    home: TempDir,
    target: [String; 2],
}

fn lines(numbers: Range<usize>) -> String {
    numbers.map(|number| format!("line {number}\n")).collect()
}

impl Site {
    fn new() -> Self {
        Self { home: tempfile::tempdir().unwrap(), target: ["-d".to_owned(), "data".to_owned()] }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn append(&self, name: &str, text: &str) {
        File::options()
            .append(true)
            .create(true)
            .open(self.path(name))
            .unwrap()
            .write_all(text.as_bytes())
            .unwrap();
    }

    fn shell(&self, script: &str) {
        run(Command::new("sh").args(["-ec", script]).current_dir(self.home.path())).succeeded();
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = klamm();
        command.args(arguments.split(' ')).args(&self.target).current_dir(self.home.path());
        command
    }

    fn run(&self, arguments: &str) -> CommandOutput {
        run(&mut self.command(arguments))
    }

    /// Ships app.log, which must succeed without a word.
    #[track_caller]
    fn resume(&self) {
        let output = self.run("produce t --resume app.log");
        assert!(output.code == Some(0) && output.err.is_empty(), "{output:?}");
    }

    /// Runs `script` and then the shipper, which must end with `code`. Returns what that has said.
    #[track_caller]
    fn ship_after(&self, script: &str, arguments: &str, code: i32) -> String {
        self.shell(script);
        let output = self.run(&format!("produce t --resume {arguments}"));
        assert_eq!(output.code, Some(code), "{script}: {output:?}");
        output.err
    }

    fn shipped(&self) -> String {
        self.run("consume t -e").out
    }

    fn wait_for(&self, expected: &str) {
        eventually_blocking("the shipped lines", || self.shipped().len() >= expected.len());
        assert!(self.shipped() == expected, "{}", self.shipped());
    }

    /// Rotates app.log as logrotate does with `compress` and `delaycompress`. gzip keeps a file's time.
    fn rotate(&self, copies: bool) {
        self.shell(
            "for n in $(seq 40 -1 2); do [ ! -e app.log.$n.gz ] || mv app.log.$n.gz app.log.$((n + 1)).gz; done
             [ ! -e app.log.1 ] || { mv app.log.1 app.log.2; gzip app.log.2; }",
        );
        self.shell(if copies {
            "cp app.log app.log.1; : > app.log"
        } else {
            "mv app.log app.log.1; : > app.log"
        });
    }
}
