//! A reader that keeps its look at a log gets the same records and reports as one that keeps nothing, whatever happens to the
//! files before or after that look.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_bucket::Location;
use klamm_client::admin::{EARLIEST, LATEST};
use klamm_client::{Assignment, ConsumerEvent};
use klamm_directory::{Directory, Findings, PartitionReader};
use klamm_storage::checkpoint::CLEAN_SHUTDOWN_FILE;
use klamm_storage::disk::FileKind;
use klamm_types::{TopicPartition, Uuid};

use crate::support::{klamm, run, run_with_input};

type Change = fn(&Path);

/// Each gets the partition's folder. The `other` log directory is beside its own.
const CHANGES: [(&str, Change); 12] = [
    ("nothing", |_| {}),
    ("the first segment is removed", |dir| fs::remove_file(&segments(dir)[0]).unwrap()),
    ("the second segment is removed", |dir| fs::remove_file(&segments(dir)[1]).unwrap()),
    ("the last segment is removed", |dir| fs::remove_file(&segments(dir)[2]).unwrap()),
    ("the second segment is cut", |dir| edit(dir, 1, |bytes| bytes.truncate(bytes.len() / 2))),
    ("the last batch is lost", |dir| edit(dir, 2, |bytes| bytes.truncate(bytes.len() / 2))),
    ("the last batch is torn", |dir| edit(dir, 2, |bytes| bytes.truncate(bytes.len() - 1))),
    ("the last batch is corrupt", |dir| edit(dir, 2, |bytes| *bytes.last_mut().unwrap() ^= 1)),
    ("bytes follow the last batch", |dir| edit(dir, 2, |bytes| bytes.extend([7; 30]))),
    ("the last segment is another log's", |dir| {
        fs::copy(&segments(&dir.with_file_name("../other/t-0"))[2], &segments(dir)[2]).unwrap();
    }),
    ("the folder is another topic's", |dir| {
        fs::remove_dir_all(dir).unwrap();
        copy(&dir.with_file_name("../other/t-0"), dir);
    }),
    ("records are added", |dir| produce(dir.parent().unwrap(), [1_900_000_201, 1_900_000_300])),
];

fn segments(dir: &Path) -> Vec<PathBuf> {
    let files = dir.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let mut segments = Vec::from_iter(files.filter(|path| path.extension().is_some_and(|it| it == "log")));
    segments.sort();
    segments
}

fn edit(dir: &Path, slot: usize, change: fn(&mut Vec<u8>)) {
    let path = &segments(dir)[slot];
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

fn copy(from: &Path, to: &Path) {
    run(Command::new("cp").arg("-a").args([from, to])).succeeded();
}

fn produce(dir: &Path, seconds: impl IntoIterator<Item = i64>) {
    let lines = String::from_iter(seconds.into_iter().map(|time| format!("{time}\n")));
    let args = ["produce", "t", "--timestamp-field", ".", "-X", "batch.num.messages=1", "-d"];
    run_with_input(klamm().args(args).arg(dir), lines).succeeded();
}

/// Three segments of two batches.
fn create(dir: &Path, first_second: i64) {
    let settings =
        ["segment.ms=10000", "index.interval.bytes=1", "message.timestamp.after.max.ms=9000000000000"];
    let settings = settings.into_iter().flat_map(|setting| ["--config", setting]);
    run(klamm().args(["topics", "create", "t"]).args(settings).arg("-d").arg(dir)).succeeded();
    produce(dir, [0, 1, 100, 101, 200, 201].map(|second| first_second + second));
    assert_eq!(segments(&dir.join("t-0")).len(), 3);
}

fn partition() -> TopicPartition {
    TopicPartition::from_dir_name("t-0").unwrap()
}

fn open(dir: &Path) -> Arc<Directory> {
    Arc::new(Directory::open(&Location::local(dir), &Findings::ignored()).unwrap())
}

/// The whole log, as a command plans its read.
fn plan(directory: &Directory) -> Assignment {
    let offset = |point| directory.position_at(&partition(), point).unwrap().unwrap().0;
    let topic_id = directory.log(&partition()).unwrap().unwrap().topic_id().unwrap().unwrap_or(Uuid::ZERO);
    Assignment {
        partition: partition(),
        topic_id,
        start: offset(EARLIEST),
        start_epoch: None,
        end: Some(offset(LATEST)),
    }
}

/// The records and reports, up to the end or to the first wait. Of a reader that fails, only that it does.
fn events(directory: &Arc<Directory>, assignment: Assignment) -> Vec<String> {
    let mut events = Vec::new();
    let Ok(mut reader) = PartitionReader::open(directory, assignment, 1) else {
        return vec!["failed".into()];
    };
    loop {
        // A reader that has lost its log tells why at the next call.
        match reader.next(true).or_else(|| reader.next(true)) {
            None | Some(ConsumerEvent::Ended(_)) => return events,
            Some(ConsumerEvent::Failed(..)) => return [events, vec!["failed".into()]].concat(),
            Some(event) => events.push(format!("{event:?}")),
        }
    }
}

#[test]
fn a_look_hides_no_record_and_no_damage() {
    let root = tempfile::tempdir().unwrap();
    let (sound, dir) = (root.path().join("sound"), root.path().join("data"));
    create(&sound, 1_900_000_000);
    create(&root.path().join("other"), 1_900_000_005);
    for (name, change) in CHANGES {
        for is_clean in [true, false] {
            copy(&sound, &dir);
            if !is_clean {
                fs::remove_file(dir.join(CLEAN_SHUTDOWN_FILE)).unwrap();
            }
            let pair = || {
                let pair = [open(&dir), open(&dir)];
                pair[0].keep_looks();
                pair.map(|directory| (plan(&directory), directory))
            };
            let (bounded, following) = (pair(), pair());
            change(&dir.join("t-0"));
            let following = following.map(|(plan, directory)| (Assignment { end: None, ..plan }, directory));
            for (when, pair) in [("after", bounded), ("after, following", following), ("before", pair())] {
                let [kept, current] = pair.map(|(plan, directory)| (plan.end, events(&directory, plan)));
                assert_eq!(kept, current, "{name} {when} the look, clean: {is_clean}");
            }
            fs::remove_dir_all(&dir).unwrap();
        }
    }

    let directory = open(&sound);
    directory.keep_looks();
    let disk = directory.location().disk();
    let opens = || disk.stats().of(FileKind::OffsetIndex).opens.load(Ordering::Relaxed);
    let before = opens();
    let last_segment = Assignment { start: 4, ..plan(&directory) };
    assert!(events(&directory, last_segment)[0].starts_with("Data"));
    assert_eq!(opens() - before, 2, "for the end of the last segment, and for that of the one before");
}
