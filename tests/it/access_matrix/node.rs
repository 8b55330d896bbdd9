//! A process that is configured by flags, a properties file or environment variables.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use crate::serving::klamm;

pub type Settings = Vec<(String, String)>;

#[derive(Debug, Clone, Copy)]
pub enum Source {
    Flags,
    Properties,
    Environment,
}

pub struct Node {
    process: Child,
    stdout: BufReader<ChildStdout>,
    log: PathBuf,
}

impl Node {
    pub fn serve(dir: &Path, source: Source, settings: &Settings, flags: &[&str]) -> Self {
        let mut command = klamm();
        command.args(["serve", "-d"]).arg(dir).args(flags);
        let lines = settings.iter().map(|(key, value)| format!("{key}={value}"));
        match source {
            Source::Flags => command.args(lines.flat_map(|line| ["--set".to_owned(), line])),
            Source::Properties => {
                let file = dir.with_extension("properties");
                fs::write(&file, lines.collect::<Vec<_>>().join("\n")).unwrap();
                command.arg("--config").arg(file)
            }
            Source::Environment => {
                let name =
                    |key: &str| format!("KAFKA_{}", key.replace('-', "___").replace('.', "_").to_uppercase());
                command.arg("--environment").envs(settings.iter().map(|(key, value)| (name(key), value)))
            }
        };
        Self::spawn(&mut command, dir.with_extension("log"))
    }

    pub fn spawn(command: &mut Command, log: PathBuf) -> Self {
        let mut process = command.stdout(Stdio::piped()).stderr(File::create(&log).unwrap()).spawn().unwrap();
        Self { stdout: BufReader::new(process.stdout.take().unwrap()), process, log }
    }

    /// Waits for the ready line that has `key`, and returns its value.
    pub fn ready(&mut self, key: &str) -> String {
        let value = |line: String| line.split(' ').find_map(|word| word.strip_prefix(key)).map(str::to_owned);
        (&mut self.stdout).lines().map(Result::unwrap).find_map(value).expect("no ready line")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("{}:\n{}", self.log.display(), fs::read_to_string(&self.log).unwrap_or_default());
        }
    }
}
