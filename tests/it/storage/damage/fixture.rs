//! A small directory with everything in it, and running commands on copies of it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use bytes::Bytes;
use klamm_record::{BatchBuilder, Compression, ProducerState, assign_offsets};
use klamm_storage::{Log, LogDirContext, LogOptions, OpenHints, RealDisk};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicPartition};
use tempfile::TempDir;

use crate::support::{CommandOutput, Process, klamm};

pub const CLEAN_MARK: &str = ".kafka_cleanshutdown";
/// Topic `t` has four segments of so many offsets. A record's value is its offset.
pub const SEGMENT_OFFSETS: i64 = 20;
/// Where `t` begins, and where the groups `g` and `w` stand.
pub const START: i64 = 2;
pub const COMMITTED: i64 = 4;
/// The timestamp of offset 0; each record is a second younger than the one before.
pub const FIRST_MS: i64 = 1_700_000_000_000;

/// The content of each file by its path in the directory.
pub type Files = BTreeMap<PathBuf, Vec<u8>>;

static SOUND: LazyLock<Files> = LazyLock::new(|| {
    let dir = tempfile::tempdir().unwrap();
    let done = |line: &str| on(dir.path(), line, "").succeeded();
    done("topics create t --config retention.ms=-1 --config index.interval.bytes=100");
    done("topics create out");
    done("topics create __consumer_offsets __transaction_state --config cleanup.policy=compact");
    done("topics create __share_group_state --config retention.ms=-1");
    write_records(&dir.path().join("t-0"));
    fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
    done(&format!("offsets trim t={START} --execute"));
    for offset in START..=COMMITTED {
        done(&format!("groups reset g t --to {offset} --execute"));
    }
    done(&format!("groups reset w t --share --to {COMMITTED} --execute"));
    files_of(dir.path())
});

/// A copy of the directory, stopped in order.
pub fn sound() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    write_files(dir.path(), &SOUND);
    dir
}

/// The committed records of `t` in a range of offsets, as `consume` prints them.
pub fn committed(offsets: impl IntoIterator<Item = i64>) -> String {
    let is_shown = |offset: &i64| !matches!(offset % SEGMENT_OFFSETS, 6..=8 | 11);
    offsets.into_iter().filter(is_shown).map(|offset| format!("{offset}\n")).collect()
}

/// In each segment: three batches, an aborted transaction, a committed one, four batches.
fn write_records(directory: &Path) {
    let options = LogOptions { index_interval_bytes: 100, segment_ms: i64::MAX, ..LogOptions::default() };
    let home = LogDirContext::new(RealDisk::new());
    let partition = TopicPartition::from_dir_name("t-0").unwrap();
    let (mut log, _) =
        Log::open(&home, directory, partition, options, OpenHints::default(), FIRST_MS).unwrap();
    for segment in 0..4 {
        log.roll(FIRST_MS).unwrap();
        let aborting = ProducerId(5_000 + segment);
        let committing = ProducerId(6_000 + segment);
        while log.log_end_offset().0 < (segment + 1) * SEGMENT_OFFSETS {
            let offset = log.log_end_offset().0;
            let marker = |producer, commits| {
                BatchBuilder::end_marker(producer, ProducerEpoch(0), FIRST_MS + offset * 1_000, commits, 0)
                    .unwrap()
            };
            let mut batch = match offset % SEGMENT_OFFSETS {
                6 => two_records(offset, Some(aborting)),
                8 => marker(aborting, false),
                9 => two_records(offset, Some(committing)),
                11 => marker(committing, true),
                _ => two_records(offset, None),
            }
            .to_vec();
            assign_offsets(&mut batch, Offset(offset), LeaderEpoch(0));
            log.append_as_follower(&batch, LeaderEpoch(0), FIRST_MS).unwrap();
        }
    }
    log.close_clean().unwrap();
}

fn two_records(offset: i64, transaction: Option<ProducerId>) -> Bytes {
    let producer = transaction.map_or(ProducerState::NONE, |id| ProducerState {
        id,
        epoch: ProducerEpoch(0),
        base_sequence: 0,
        is_transactional: true,
    });
    let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
    for offset in [offset, offset + 1] {
        builder.append(FIRST_MS + offset * 1_000, None, Some(offset.to_string().as_bytes()), []);
    }
    builder.build().unwrap()
}

/// The file of a segment of `t`, by its number.
pub fn segment(number: i64, ending: &str) -> String {
    format!("t-0/{:020}.{ending}", number * SEGMENT_OFFSETS)
}

/// All regular files below `dir` but the lock's.
pub fn files_of(dir: &Path) -> Files {
    let mut files = Files::new();
    let mut directories = vec![dir.to_owned()];
    while let Some(directory) = directories.pop() {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                directories.push(path);
            } else if path.is_file() && !path.ends_with(".lock") {
                files.insert(path.strip_prefix(dir).unwrap().to_owned(), fs::read(&path).unwrap());
            }
        }
    }
    files
}

pub fn write_files(dir: &Path, files: &Files) {
    for (name, bytes) in files {
        fs::create_dir_all(dir.join(name).parent().unwrap()).unwrap();
        fs::write(dir.join(name), bytes).unwrap();
    }
}

/// Runs a line on a directory, which stands where the line has `DIR`, or else behind `-d`.
pub fn on(dir: &Path, line: &str, input: &str) -> CommandOutput {
    start(dir, line, input).finish()
}

pub fn start(dir: &Path, line: &str, input: &str) -> Process {
    let line = if line.contains("DIR") { line.to_owned() } else { format!("{line} -d DIR") };
    let words = line.split(' ').map(|word| word.replace("DIR", dir.to_str().unwrap()));
    Process::with_input(klamm().args(words), input)
}
