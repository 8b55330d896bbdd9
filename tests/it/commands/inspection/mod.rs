//! What `dump-segment`, `verify` and `consume` make of damaged, renamed and missing files; the CSV of committed offsets;
//! named clusters, and completion.

mod chosen_files;
mod completion;
mod conventions;
mod gaps;
mod internal_topics;
mod missing;
mod named_clusters;
mod named_files;
mod next_steps;
mod offsets_csv;
mod older_kafkas;
mod ranges;
mod restore;
mod salvage;
mod screens;
mod shown_times;
mod tables;
mod topic_arguments;
mod transactions;
mod views;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use klamm_record::{BatchBuilder, Compression, ProducerState, assign_offsets};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{CommandOutput, klamm, run};

/// The options of the manual's pipeline that restores a topic from its segments.
const RESTORE: [&str; 3] = ["--print-data-log", "--skip-record-metadata", "--json"];

/// A directory to run commands in.
struct WorkingDir(TempDir);

impl WorkingDir {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn save(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = klamm();
        command.args(arguments).current_dir(self.0.path());
        command
    }

    fn klamm(&self, arguments: &[&str]) -> CommandOutput {
        run(&mut self.command(arguments))
    }

    fn restore(&self, arguments: &[&str]) -> CommandOutput {
        self.klamm(&[&["dump-segment"], &RESTORE[..], arguments].concat())
    }
}

/// The name of a segment's log in `directory`.
fn segment(directory: &str, base: i64) -> String {
    format!("{directory}/{base:020}.log")
}

/// A batch without keys, within a transaction where it has a producer.
fn batch(offset: i64, producer: Option<i64>, values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(offset), LeaderEpoch(0));
    if let Some(id) = producer.map(ProducerId) {
        builder = builder.by(ProducerState {
            id,
            epoch: ProducerEpoch(0),
            base_sequence: 0,
            is_transactional: true,
        });
    }
    for value in values {
        builder.append(1, None, Some(value.as_bytes()), []);
    }
    builder.build().unwrap().to_vec()
}

fn marker(offset: i64, producer: i64, commits: bool) -> Vec<u8> {
    let mut marker =
        BatchBuilder::end_marker(ProducerId(producer), ProducerEpoch(0), 1, commits, 0).unwrap().to_vec();
    assign_offsets(&mut marker, Offset(offset), LeaderEpoch(0));
    marker
}

/// The values of the records on stdout, which must have nothing else.
#[track_caller]
fn values(output: &CommandOutput) -> Vec<String> {
    let value = |line| serde_json::from_str::<Value>(line).unwrap()["value"].as_str().map(str::to_owned);
    output.out.lines().map(|line| value(line).unwrap_or_else(|| panic!("no record: {line}"))).collect()
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-R").args([from, to]).status().unwrap().success());
}

/// A path among the directories that Apache Kafka wrote.
fn of_kafka(name: &str) -> String {
    format!("{}/testdata/kafka/{name}", env!("CARGO_MANIFEST_DIR"))
}
