//! A process that is configured by flags, a properties file or environment variables.

use std::fs;
use std::path::Path;

use crate::support::{Server, klamm};

pub type Settings = Vec<(String, String)>;

#[derive(Debug, Clone, Copy)]
pub enum Source {
    Flags,
    Properties,
    Environment,
}

/// Does not wait until it is ready.
pub fn launch(dir: &Path, source: Source, settings: &Settings, flags: &[&str]) -> Server {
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
    Server::launch(&mut command)
}
