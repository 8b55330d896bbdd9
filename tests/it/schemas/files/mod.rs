//! `--schema FILE`: records that are encoded and decoded without a registry.

mod encoding;
mod loading;
mod records;

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::support::{CommandOutput, klamm, run, run_with_input};

const ORDER: &str = "syntax = \"proto3\"; package shop; message Order { int64 id = 1; string who = 2; }";
const SALE: &str = r#"{"type":"record","name":"Sale","fields":[{"name":"id","type":"long"},{"name":"who","type":"string"}]}"#;
pub(super) const ANNA: &str = "{\"id\":7,\"who\":\"anna\"}\n";
pub(super) const ANNA_PROTOBUF: &[u8] = b"\x08\x07\x12\x04anna";
pub(super) const ANNA_AVRO: &[u8] = b"\x0e\x08anna";

/// A working directory with `order.proto` and `sale.avsc`, whose commands use the log directory `data` in it.
pub(super) struct Project(pub(super) TempDir);

impl Project {
    pub(super) fn new() -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        project.write("order.proto", ORDER);
        project.write("sale.avsc", SALE);
        project
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = klamm();
        command.args(shlex::split(line).unwrap()).current_dir(&self.0).env("KLAMM_DIR", "data");
        command
    }

    pub(super) fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.command(line))
    }

    pub(super) fn pipe(&self, input: impl AsRef<[u8]>, line: &str) -> CommandOutput {
        run_with_input(&mut self.command(line), input)
    }

    /// Appends records with these values; `None` is a tombstone.
    pub(super) fn store(&self, topic: &str, values: &[Option<&[u8]>]) {
        use base64::Engine as _;
        let line = |value: &Option<&[u8]>| match value {
            Some(value) => {
                format!("{{\"value_base64\":\"{}\"}}\n", base64::prelude::BASE64_STANDARD.encode(value))
            }
            None => "{\"value\":null}\n".to_owned(),
        };
        self.pipe(String::from_iter(values.iter().map(line)), &format!("produce {topic} --json")).succeeded();
    }

    pub(super) fn hex(&self, topic: &str) -> String {
        self.run(&format!("consume {topic} -e -f '%s{{hex}} '")).succeeded()
    }
}
