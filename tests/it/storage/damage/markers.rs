//! Damage that takes a transaction marker with it. No repair or recovery commits an aborted record, and none hides a
//! committed record without naming it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use klamm_record::{BatchBuilder, Compression, ProducerState, assign_offsets};
use klamm_storage::{Log, LogDirContext, LogOptions, OpenHints, RealDisk};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicPartition};
use tempfile::TempDir;

use super::commands::serve;
use super::fixture::{CLEAN_MARK, FIRST_MS, Files, files_of, on, write_files};
use crate::support::{CommandOutput, Server};

const MARKER_BYTES: usize = 78;
const MARKER_TYPE_AT: usize = 69;

/// One word per offset: `1c` and `1a` are records of producer 1 that it commits or aborts, `1C` and `1A` its markers,
/// and `p` is a plain record. `/` starts a segment.
const ONE_PRODUCER: &str = "1c 1C 1a 1A 1c 1C p";
const INTERLEAVED: &str = "p 1c 2a 1c 2A 2c 1C 1a 3c / 2C 1A 3C 1c 2a / 1C 2a 2A 2c 3a p 3A 2C";

/// A directory whose topic `t` has such a history. A record's value is its word and its offset.
struct History {
    files: Files,
    words: Vec<&'static str>,
    /// The file and the bytes of each offset's batch.
    batches: Vec<(PathBuf, Range<usize>)>,
}

impl History {
    fn new(script: &'static str, version: i16) -> Self {
        let dir = tempfile::tempdir().unwrap();
        on(dir.path(), "topics create t --config retention.ms=-1", "").succeeded();
        write_log(&dir.path().join("t-0"), script, version);
        fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
        on(dir.path(), "topics create other", "").succeeded();
        let files = files_of(dir.path());
        let mut batches = Vec::new();
        for (name, bytes) in files.iter().filter(|(name, _)| name.starts_with("t-0") && is(name, "log")) {
            let mut position = 0;
            for size in klamm_record::batches(bytes).map(|batch| batch.unwrap().bytes.len()) {
                batches.push((name.clone(), position..position + size));
                position += size;
            }
        }
        Self { files, words: script.split(' ').filter(|word| *word != "/").collect(), batches }
    }

    /// A copy in which `change` has been applied to the file of `offset`, given the bytes of its batch.
    fn damaged(&self, offset: usize, change: impl Fn(&mut Vec<u8>, Range<usize>)) -> TempDir {
        let mut files = self.files.clone();
        let (name, batch) = &self.batches[offset];
        change(files.get_mut(name).unwrap(), batch.clone());
        let dir = tempfile::tempdir().unwrap();
        write_files(dir.path(), &files);
        dir
    }

    fn zeroed(&self, offsets: &Range<usize>) -> TempDir {
        let end = self.batches[offsets.end - 1].1.end;
        self.damaged(offsets.start, |bytes, batch| bytes[batch.start..end].fill(0))
    }

    /// The committed records, as `consume` prints them.
    fn committed(&self) -> String {
        self.visible().map(|offset| format!("{}{offset}\n", self.words[offset])).collect()
    }

    fn visible(&self) -> impl Iterator<Item = usize> {
        (0..self.words.len()).filter(|offset| self.words[*offset].ends_with(['c', 'p']))
    }

    /// Repairs `dir`, in which `lost` offsets were destroyed, and checks the rule. Returns the offsets that were named.
    #[track_caller]
    fn check_repair(&self, dir: &Path, lost: &Range<usize>, case: &str) -> BTreeSet<usize> {
        let repaired = on(dir, "verify --repair DIR", "");
        let named = named_in(&repaired.out);
        assert_eq!(repaired.code, Some(if named.is_empty() { 0 } else { 3 }), "{case}: {repaired:?}");
        let verified = on(dir, "verify DIR", "");
        assert_eq!(verified.code, Some(0), "{case}: {repaired:?} {verified:?}");
        on(dir, "produce t", "new\n").succeeded();
        let read = on(dir, "consume t -e", "").succeeded();
        assert!(!read.contains('a') && read.ends_with("new\n"), "{case}: {read} {repaired:?}");
        for offset in self.visible().filter(|offset| !lost.contains(offset)) {
            let is_shown = read.lines().any(|line| line == format!("{}{offset}", self.words[offset]));
            assert!(is_shown || named.contains(&offset), "{case}: {offset} is hidden: {repaired:?}");
        }
        named
    }
}

fn is(name: &Path, extension: &str) -> bool {
    name.extension().is_some_and(|it| it == extension)
}

fn write_log(directory: &Path, script: &str, version: i16) {
    let options = LogOptions { segment_ms: i64::MAX, ..LogOptions::default() };
    let context = LogDirContext::new(RealDisk::new());
    let partition = TopicPartition::from_dir_name("t-0").unwrap();
    let (mut log, _) =
        Log::open(&context, directory, partition, options, OpenHints::default(), FIRST_MS).unwrap();
    let mut producers: BTreeMap<i64, ProducerState> = BTreeMap::new();
    for word in script.split(' ') {
        if word == "/" {
            log.roll(FIRST_MS).unwrap();
            continue;
        }
        let offset = log.log_end_offset();
        let mut plain = ProducerState::NONE;
        let producer = match word[..1].parse() {
            Ok(id) => producers.entry(id).or_insert(ProducerState {
                id: ProducerId(5_000 + id),
                epoch: ProducerEpoch(0),
                base_sequence: 0,
                is_transactional: true,
            }),
            Err(_) => &mut plain,
        };
        let batch = if word.ends_with(['C', 'A']) {
            if version == 2 {
                producer.epoch.0 += 1;
                producer.base_sequence = 0;
            }
            BatchBuilder::end_marker(producer.id, producer.epoch, FIRST_MS, word.ends_with('C'), 7)
        } else {
            let mut builder = BatchBuilder::new(Compression::NONE).by(*producer);
            builder.append(FIRST_MS, None, Some(format!("{word}{offset}").as_bytes()), []);
            producer.base_sequence += 1;
            builder.build()
        };
        let mut batch = batch.unwrap().to_vec();
        assign_offsets(&mut batch, offset, LeaderEpoch(0));
        log.append_as_follower(&batch, LeaderEpoch(0), FIRST_MS).unwrap();
    }
    assert!(log.log_end_offset() > Offset::ZERO);
    log.close_clean().unwrap();
}

/// The offsets of the transactions that a message calls undecided.
fn named_in(text: &str) -> BTreeSet<usize> {
    let ranges = text.split("nothing shows whether").skip(1).map(|rest| {
        let offsets = rest.split_once(" at offset").unwrap().1.split_once(" was").unwrap().0;
        let numbers: Vec<usize> = offsets.split(' ').filter_map(|word| word.parse().ok()).collect();
        numbers[0]..=numbers[numbers.len() - 1]
    });
    ranges.flatten().collect()
}

fn remove_transaction_indexes(dir: &Path) {
    for name in files_of(dir).into_keys().filter(|name| is(name, "txnindex")) {
        fs::remove_file(dir.join(name)).unwrap();
    }
}

/// As after a `kill -9` when `t` was synced up to `recovery_point`.
fn make_crashed(dir: &Path, recovery_point: usize) {
    fs::remove_file(dir.join(CLEAN_MARK)).unwrap();
    fs::write(dir.join("recovery-point-offset-checkpoint"), format!("0\n1\nt 0 {recovery_point}\n")).unwrap();
}

fn run_writer(dir: &Path) -> CommandOutput {
    let written = on(dir, "produce other", "x\n");
    assert_eq!(written.code, Some(0), "{written:?}");
    written
}

#[test]
fn a_repair_restores_a_marker_with_any_byte_changed() {
    let histories = [1, 2].map(|version| History::new(ONE_PRODUCER, version));
    for at in 0..MARKER_BYTES {
        let history = &histories[at % 2];
        let marker = if at % 3 == 0 { 1 } else { 3 };
        let dir = history.damaged(marker, |bytes, batch| bytes[batch.start + at] ^= 1);
        remove_transaction_indexes(dir.path());
        on(dir.path(), "verify --repair DIR", "").succeeded();
        let log = &history.batches[0].0;
        assert!(fs::read(dir.path().join(log)).unwrap() == history.files[log], "byte {at}");
        assert_eq!(on(dir.path(), "consume t -e", "").succeeded(), history.committed(), "byte {at}");
    }
}

#[test]
fn an_abort_marker_that_reads_as_a_commit_is_restored_by_a_repair_and_by_recovery() {
    let history = History::new(ONE_PRODUCER, 1);
    for recovery_point in [0, 7] {
        for command in ["verify --repair DIR", "topics create third"] {
            let dir = history.damaged(3, |bytes, batch| bytes[batch.start + MARKER_TYPE_AT] = 1);
            remove_transaction_indexes(dir.path());
            make_crashed(dir.path(), recovery_point);
            on(dir.path(), command, "").succeeded();
            assert_eq!(on(dir.path(), "consume t -e", "").succeeded(), history.committed(), "{command}");
            assert_eq!(serve(&[dir.path()]).out, history.committed(), "{command}");
        }
    }
}

#[test]
fn a_commit_marker_with_a_corrupt_base_offset_commits_no_later_transaction() {
    let history = History::new(ONE_PRODUCER, 1);
    for stored in [0, 2, 3, 4, 5, 6, 100] {
        let dir = history.damaged(1, |bytes, batch| bytes[batch.start + 7] = stored);
        for command in ["consume t --skip-damaged", "dump-segment t -f %s\\n"] {
            let read = on(dir.path(), command, "");
            assert!(read.code == Some(3) && !read.out.contains('a'), "{stored}, {command}: {read:?}");
        }
    }
}

#[test]
fn a_transaction_whose_records_are_deleted_needs_no_entry_in_the_transaction_index() {
    let dir = History::new("1a / 1A p", 1).damaged(0, |_, _| {});
    on(dir.path(), "offsets trim t:0=1 --execute", "").succeeded();
    remove_transaction_indexes(dir.path());
    on(dir.path(), "verify DIR", "").succeeded();
}

#[test]
fn the_transaction_index_proves_an_abort_and_nothing_proves_a_destroyed_commit() {
    for version in [1, 2] {
        let history = History::new(ONE_PRODUCER, version);
        let dir = history.zeroed(&(3..4));
        assert_eq!(history.check_repair(dir.path(), &(3..4), "abort"), BTreeSet::new());
        assert_eq!(serve(&[dir.path()]).out, history.committed() + "new\n");
        let dir = history.zeroed(&(1..2));
        assert_eq!(history.check_repair(dir.path(), &(1..2), "commit"), BTreeSet::from([0]));
        assert!(on(dir.path(), "consume t -e --uncommitted", "").succeeded().starts_with("1c0\n"));
    }
}

#[test]
fn a_transaction_that_provably_continues_after_a_loss_keeps_its_outcome() {
    let cases = [
        ("by sequence numbers", "1c 1c 1c 1C", 1),
        ("by the epoch", "1c p 1c 1C", 2),
        ("by a snapshot", "1c p / 1c 1C", 1),
        ("by the marker of another producer", "2c 2C 2c 1c 2A 2c 2C 1C", 2),
    ];
    for (case, script, version) in cases {
        let history = History::new(script, version);
        let lost = if script.starts_with('2') { 4..5 } else { 1..2 };
        let dir = history.zeroed(&lost);
        on(dir.path(), "verify --repair DIR", "").succeeded();
        let read = on(dir.path(), "consume t -e", "").succeeded();
        assert!(read.lines().any(|line| line == "1c0" || line == "1c3"), "{case}: {read}");
    }
}

#[test]
fn a_repair_keeps_the_rule_for_zeroed_ranges_also_after_a_recovery() {
    for version in [1, 2] {
        let history = History::new(INTERLEAVED, version);
        let count = history.words.len();
        for first in 1..count {
            let turn = first + version as usize;
            let in_file = |end: &usize| history.batches[end - 1].0 == history.batches[first].0;
            let lost = first..(first + 1..=count.min(first + 1 + turn % 3)).rfind(in_file).unwrap();
            let dir = history.zeroed(&lost);
            if turn.is_multiple_of(2) {
                remove_transaction_indexes(dir.path());
            }
            if turn % 4 < 2 {
                // Without its leader epochs, recovery reads the whole log.
                fs::remove_file(dir.path().join("t-0/leader-epoch-checkpoint")).unwrap();
                run_writer(dir.path());
            }
            history.check_repair(dir.path(), &lost, &format!("version {version}, {lost:?}"));
        }
    }
}

#[test]
fn a_repair_keeps_the_rule_for_a_truncated_tail_also_after_a_recovery() {
    let history = History::new(INTERLEAVED, 1);
    for first in 15..history.words.len() {
        for (turn, kept_bytes) in [0, 30, 70].into_iter().enumerate() {
            let dir = history.damaged(first, |bytes, batch| bytes.truncate(batch.start + kept_bytes));
            if (first + turn) % 2 == 0 {
                remove_transaction_indexes(dir.path());
            }
            if (first + turn) % 3 != 0 {
                run_writer(dir.path());
            }
            history.check_repair(dir.path(), &(first..99), &format!("{kept_bytes} bytes of offset {first}"));
        }
    }
}

#[test]
fn a_missing_segment_commits_nothing_on_a_broker_or_in_a_repair() {
    for (version, lost) in [(1, 9..14), (2, 9..14), (1, 14..22), (2, 14..22)] {
        let history = History::new(INTERLEAVED, version);
        for extensions in [&["log"][..], &["log", "index", "timeindex", "txnindex", "snapshot"]] {
            let dir = history.damaged(0, |_, _| {});
            for extension in extensions {
                let _ = fs::remove_file(
                    dir.path().join(&history.batches[lost.start].0).with_extension(extension),
                );
            }
            let case = format!("version {version}, {lost:?}, {extensions:?}");
            run_writer(dir.path());
            let served = serve(&[dir.path()]);
            assert!(!served.out.contains('a') && served.out.starts_with("p0\n1c1\n"), "{case}: {served:?}");
            let named = history.check_repair(dir.path(), &lost, &case);
            let aborted = if lost.start == 9 { 7 } else { 13 };
            let all = on(dir.path(), "consume t -e --uncommitted", "").succeeded();
            assert!(all.contains(&format!("a{aborted}")), "{case}: {all}");
            assert!(extensions.len() == 1 || named.contains(&aborted), "{case}: {named:?}");
        }
    }
}

/// A compacted topic without the segment of `offset`, after a crash. The cleaner may have removed that segment.
fn with_possible_loss(history: &History, offset: usize) -> TempDir {
    let dir = history.damaged(0, |_, _| {});
    let settings = format!("cleanup.policy=compact min.compaction.lag.ms={}", i64::MAX / 2);
    on(dir.path(), &format!("configs set --execute topic:t {settings}"), "").succeeded();
    for extension in ["log", "index", "timeindex", "txnindex", "snapshot"] {
        let _ = fs::remove_file(dir.path().join(&history.batches[offset].0).with_extension(extension));
    }
    make_crashed(dir.path(), history.words.len());
    dir
}

#[test]
fn no_reader_commits_a_transaction_across_a_gap_that_may_be_a_loss() {
    let target = Server::start(&[]);
    let restore = format!("restore DIR t -b {}", target.address());
    let readers = [
        "consume t -e",
        "consume t -e --skip-damaged",
        "consume DIR/t-0",
        "tail t -e",
        "dump-segment -f %s\\n DIR/t-0",
    ];
    for (version, is_served) in [(1, false), (2, false), (1, true), (2, true)] {
        let dir = with_possible_loss(&History::new("p 1a / 1A / 1c 1C", version), 2);
        let _server = is_served.then(|| Server::at(dir.path(), &["--listen", "127.0.0.1:0"]));
        for reader in readers {
            let read = on(dir.path(), reader, "");
            assert_eq!(
                (&*read.out, read.code),
                ("p0\n1c3\n", Some(3)),
                "{reader}, version {version}: {read:?}"
            );
        }
        assert!(on(dir.path(), &restore, "").failed(3).contains("offset 2 is missing"));
    }
    let dir = with_possible_loss(&History::new("1c 1C / p / p", 2), 2);
    assert!(on(dir.path(), &restore, "").failed(0).contains("offset 2 is missing"));
}

#[test]
fn recovery_completes_a_torn_marker() {
    for (script, shown) in [("1c 1C", "1c0\nnew\n"), ("1a 1A", "new\n")] {
        let dir = History::new(script, 2).damaged(1, |bytes, batch| bytes.truncate(batch.end - 12));
        remove_transaction_indexes(dir.path());
        on(dir.path(), "produce t", "new\n").succeeded();
        assert_eq!(on(dir.path(), "consume t -e", "").succeeded(), shown);
        on(dir.path(), "verify DIR", "").succeeded();
        assert_eq!(serve(&[dir.path()]).out, shown);
    }
}

#[test]
fn a_truncation_after_a_crash_does_not_leave_an_ended_transaction_open() {
    for (version, has_index) in [(1, true), (1, false), (2, false)] {
        let dir = History::new(ONE_PRODUCER, version).zeroed(&(3..4));
        make_crashed(dir.path(), 0);
        if !has_index {
            remove_transaction_indexes(dir.path());
        }
        let named = named_in(&run_writer(dir.path()).err);
        assert_eq!(named.contains(&2), !has_index);
        assert_eq!(serve(&[dir.path()]).out, "1c0\n");
        assert_eq!(on(dir.path(), "consume t -e", "").succeeded(), "1c0\nnew\n");
        on(dir.path(), "verify DIR", "").succeeded();
    }
}

#[test]
fn records_are_moved_aside_if_the_lost_offsets_are_too_few_for_their_markers() {
    let history = History::new("1a 2a 1A 2A 1c 2c 1C 2C", 1);
    let dir = history.zeroed(&(2..3));
    remove_transaction_indexes(dir.path());
    assert_eq!(history.check_repair(dir.path(), &(2..3), "two producers"), BTreeSet::from([0, 1]));
    assert_eq!(serve(&[dir.path()]).out, "1c4\n2c5\nnew\n");
}

#[test]
fn the_rule_holds_for_the_offsets_that_a_transaction_commits() {
    for is_destroyed in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        on(dir.path(), "topics create __consumer_offsets --config cleanup.policy=compact", "").succeeded();
        on(dir.path(), "topics create t out", "").succeeded();
        on(dir.path(), "produce t", "a\nb\n").succeeded();
        on(dir.path(), "pipe t out -e -g g -d DIR -- cat", "").succeeded();
        let path = dir.path().join("__consumer_offsets-0/00000000000000000000.log");
        let mut bytes = fs::read(&path).unwrap();
        let sizes =
            klamm_record::batches(&bytes).map(Result::unwrap).take_while(|it| !it.header.is_control());
        let marker: usize = sizes.map(|batch| batch.bytes.len()).sum();
        let damaged = if is_destroyed { 0..MARKER_BYTES } else { MARKER_TYPE_AT..MARKER_TYPE_AT + 1 };
        bytes[marker..][damaged].fill(0);
        fs::write(&path, bytes).unwrap();
        let repaired = on(dir.path(), "verify --repair DIR", "");
        assert_eq!(repaired.code, Some(if is_destroyed { 3 } else { 0 }), "{repaired:?}");
        let read = on(dir.path(), "consume t -e -g g", "").succeeded();
        assert_eq!(read, if is_destroyed { "a\nb\n" } else { "" });
    }
}

#[test]
fn a_copy_that_begins_anywhere_in_a_producers_transactions_has_no_damage() {
    let history = History::new("1c 2a 1C 2A 1C 1a 2c 1A 2C", 1);
    let server = Server::on(history.damaged(0, |_, _| ()), &[]);
    for start in 1..history.words.len() {
        let backup = tempfile::tempdir().unwrap();
        server.run(&["offsets", "trim", &format!("t:0={start}"), "--execute"]).succeeded();
        server.run(&["backup", backup.path().to_str().unwrap(), "t"]).succeeded();
        let verified = on(backup.path(), "verify DIR", "");
        assert_eq!(verified.code, Some(0), "{start}: {verified:?}");
    }
}
