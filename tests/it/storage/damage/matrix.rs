//! Every command against every fault in every kind of file, with and without the clean mark; and against disks that are
//! swapped or missing.
//!
//! A quarter of the damaged directories get `consume`, `produce`, and some of the other commands in turn; with
//! `KLAMM_WHOLE=1` each gets all of them. `KLAMM_DAMAGE_SEED=N` takes other directories, bits and turns;
//! `KLAMM_DAMAGE_FILE=TEXT` damages only the files whose path has that text.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use parking_lot::Mutex;

use super::commands::{CONSUME, Command, Expected, Kind, PRODUCE, READERS, WRITERS, judge, serve};
use super::faults::{Fault, targets};
use super::fixture::{CLEAN_MARK, Files, START, committed, files_of, on, sound, write_files};
use crate::support::CommandOutput;
use crate::support::in_process::{TestBroker, batch};
use crate::support::random::{Random, is_whole, sampled};

/// How many of the readers a damaged directory gets, unless it gets all.
const READERS_IN_TURN: usize = 5;

#[derive(Debug)]
struct Cell {
    file: String,
    fault: Fault,
    is_clean: bool,
    chance: u64,
    commands: Vec<Command>,
}

fn cells(seed: u64) -> Vec<Cell> {
    let mut random = Random::from_seed(seed);
    let mut cells = Vec::new();
    for (file_number, file) in targets().into_iter().enumerate() {
        for (fault_number, fault) in Fault::ALL.into_iter().enumerate().filter(|(_, it)| it.applies_to(&file))
        {
            for is_clean in [true, false] {
                let turn = seed as usize + file_number + fault_number + usize::from(is_clean) * 3;
                let (readers, writers) = sampled((READERS_IN_TURN, 1), (READERS.len(), WRITERS.len()));
                let readers =
                    READERS.into_iter().cycle().skip(turn * READERS_IN_TURN % READERS.len()).take(readers);
                let writers = WRITERS.into_iter().cycle().skip(turn % WRITERS.len()).take(writers);
                let commands = [CONSUME].into_iter().chain(readers).chain([PRODUCE]).chain(writers).collect();
                cells.push(Cell { file: file.clone(), fault, is_clean, chance: random.next(), commands });
            }
        }
    }
    cells
}

impl Cell {
    /// How commands break the rule, given what they print of the sound directory.
    fn run(&self, outputs: &BTreeMap<&str, String>) -> Vec<String> {
        let dir = sound();
        self.fault.apply(&dir.path().join(&self.file), self.chance);
        if !self.is_clean {
            fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
        }
        let damaged = files_of(dir.path());
        let consumed = CONSUME.run(dir.path());
        // No checkpoint says how far the metadata log was synced.
        let is_crash =
            !self.is_clean && !self.file.starts_with("t-0/0") && !self.file.starts_with("__consumer");
        let mut broken = Vec::new();
        for command in &self.commands {
            let copy = command.writes().then(|| copy_of(&damaged));
            let out = &outputs[command.line];
            let records = &outputs[CONSUME.line];
            let expected = Expected { out, records, consumed: &consumed, is_crash };
            if let Err(why) = judge(*command, copy.as_ref().unwrap_or(&dir).path(), &expected) {
                let Self { file, fault, is_clean, chance, .. } = self;
                broken.push(format!(
                    "{file} {fault:?} clean={is_clean} chance={chance}: {}: {why}",
                    command.line
                ));
            }
        }
        broken
    }
}

fn copy_of(files: &Files) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path(), files);
    dir
}

/// What each command prints of the sound directory, of which none has anything to say.
fn sound_outputs() -> BTreeMap<&'static str, String> {
    let all = [CONSUME, PRODUCE].into_iter().chain(READERS).chain(WRITERS);
    let outputs = all.map(|command| {
        let output = command.run(sound().path());
        let is_quiet =
            output.err.is_empty() || command.kind == Kind::Change || command.line.starts_with("dump");
        assert!(is_quiet, "{}: {output:?}", command.line);
        (command.line, output.succeeded())
    });
    outputs.collect()
}

#[test]
fn every_command_keeps_the_rule_under_every_fault() {
    let seed = std::env::var("KLAMM_DAMAGE_SEED").map_or(1, |seed| seed.parse().unwrap());
    let outputs = sound_outputs();
    assert_eq!(outputs[CONSUME.line], committed(START..80));
    let only = std::env::var("KLAMM_DAMAGE_FILE").unwrap_or_default();
    let is_tried = |cell: &Cell| cell.file.contains(&only) && (is_whole() || cell.chance < u64::MAX / 8);
    let waiting = Mutex::new(cells(seed).into_iter().filter(is_tried));
    let broken = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        // Writers mostly wait for the disk.
        for _ in 0..4 {
            scope.spawn(|| {
                while let Some(cell) = { waiting.lock().next() } {
                    let found = cell.run(&outputs);
                    broken.lock().extend(found);
                }
            });
        }
    });
    let broken = broken.into_inner();
    assert!(broken.is_empty(), "seed {seed}: {} runs break the rule:\n{}", broken.len(), broken.join("\n"));
}

#[test]
fn each_command_has_its_turn_with_each_fault_and_each_file() {
    let cells = cells(1);
    for command in READERS.into_iter().chain(WRITERS) {
        let own = || cells.iter().filter(|cell| cell.commands.iter().any(|it| it.line == command.line));
        for fault in Fault::ALL {
            assert!(own().any(|cell| cell.fault == fault), "{} never meets {fault:?}", command.line);
        }
        for file in targets().into_iter().filter(|file| file != "t-0") {
            assert!(own().any(|cell| cell.file == file), "{} never meets {file}", command.line);
        }
    }
}

/// The two disks of a node, with a record in each of the four partitions of `t`.
async fn two_disks() -> [Files; 2] {
    let mut broker = TestBroker::with(2, &[]).await;
    let mut client = broker.connect();
    client.create_topic("t", 4, &[]).await;
    client.create_topic("out", 1, &[]).await;
    for partition in 0..4 {
        assert_eq!(client.produce("t", partition, batch([&b"old"[..]])).await.error_code, 0);
    }
    broker.stop().await;
    [0, 1].map(|disk| files_of(broker.dir_at(disk)))
}

#[track_caller]
fn assert_reported(output: &CommandOutput, what: &str) {
    assert!(matches!(output.code, Some(1 | 3)) && !output.err.is_empty(), "{what}: {output:?}");
}

#[tokio::test]
async fn no_command_takes_one_disk_for_the_whole_node() {
    let disks = two_disks().await;
    for (number, is_clean) in [(0, true), (0, false), (1, true), (1, false)] {
        let mut files = disks[number].clone();
        files.retain(|name, _| is_clean || name != Path::new(CLEAN_MARK));
        let dir = copy_of(&files);
        let of_metadata = ["users list", "acls list", "quotas list", "groups list", "configs get topic:t"];
        let lines = ["consume t -e", "offsets get t", "topics describe t"];
        let writers =
            WRITERS.iter().filter(|it| it.kind == Kind::Group).map(|it| it.line).chain([PRODUCE.line]);
        for line in lines.into_iter().chain(of_metadata.into_iter().filter(|_| number == 1)).chain(writers) {
            let what = format!("{line} on disk {number}, clean={is_clean}");
            assert_reported(&on(dir.path(), line, "new\n"), &what);
            assert!(files_of(dir.path()) == files, "{what} changed files");
        }
        let here = (0..4).find(|partition| dir.path().join(format!("t-{partition}")).exists()).unwrap();
        assert_eq!(on(dir.path(), &format!("consume t -e -p {here}"), "").succeeded(), "old\n");
    }
}

#[tokio::test]
async fn a_node_whose_disks_are_swapped_or_missing_serves_everything_or_changes_nothing() {
    let [first, second] = two_disks().await;
    let empty = Files::new();
    for (what, disks) in [("swapped", [&second, &first]), ("first missing", [&empty, &second])] {
        for is_clean in [true, false] {
            let dirs = disks.map(copy_of);
            for dir in dirs.iter().filter(|_| !is_clean) {
                let _ = fs::remove_file(dir.path().join(CLEAN_MARK));
            }
            let state = || dirs.each_ref().map(|dir| files_of(dir.path()));
            let before = state();
            let output = serve(&[dirs[0].path(), dirs[1].path()]);
            if output.code != Some(0) || output.out != "old\n".repeat(4) {
                assert_reported(&output, what);
                assert!(state() == before, "{what}, clean={is_clean}: the refusal changed files");
            }
        }
    }
}
