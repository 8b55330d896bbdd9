//! What counts as a loss: every reader gives the same verdict on gaps, on segments of another log, and on preallocated
//! space.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;

use super::{WorkingDir, copy, of_kafka, segment};
use crate::support::{CommandOutput, KLAMM, Process, run};

impl WorkingDir {
    /// Creates the topic `t`, in which each `produce` starts a segment.
    fn with_topic(settings: &[&str]) -> Self {
        let cwd = Self::new();
        let settings = settings.iter().chain(&["segment.ms=1"]).flat_map(|setting| ["--config", setting]);
        let line = ["topics", "create", "t", "-p", "2", "-d", "d"].into_iter().chain(settings);
        cwd.klamm(&line.collect::<Vec<_>>()).succeeded();
        cwd
    }

    /// Writes one batch with the keys and values `name0`, `name1` and so on.
    fn produce(&self, partition: &str, name: &str, count: usize) {
        self.save(
            "input",
            (0..count).map(|number| format!("{name}{number}:{name}{number}\n")).collect::<String>(),
        );
        run(&mut self.command(&["produce", "t", "input", "-K", ":", "-p", partition, "-d", "d"])).succeeded();
    }

    /// What each reader says about partition 0.
    fn read_all(&self) -> [CommandOutput; 5] {
        [
            &["consume", "t", "-p", "0", "-e", "-d", "d"][..],
            &["consume", "t", "-p", "0", "--skip-damaged", "-d", "d"],
            &["consume", "d/t-0"],
            &["dump-segment", "d/t-0", "-f", "%s\\n"],
            &["verify", "d"],
        ]
        .map(|line| self.klamm(line))
    }

    fn remove_segment(&self, base: i64) {
        for extension in ["log", "index", "timeindex", "snapshot"] {
            let _ = fs::remove_file(self.path(&segment("d/t-0", base)).with_extension(extension));
        }
    }

    /// Copies these files of a segment of partition 1 to partition 0.
    fn copy_in(&self, base: i64, extensions: &[&str]) {
        for extension in extensions {
            let [from, to] =
                ["d/t-1", "d/t-0"].map(|dir| self.path(&segment(dir, base)).with_extension(extension));
            fs::copy(from, to).unwrap();
        }
    }
}

/// Leaves only the first record of the file's only batch, as a cleaner would.
fn keep_first_record(path: &Path) {
    let mut batch = fs::read(path).unwrap();
    batch.truncate(62 + usize::from(batch[61] / 2));
    let length = batch.len() as i32 - 12;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[57..61].copy_from_slice(&1i32.to_be_bytes());
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    fs::write(path, batch).unwrap();
}

#[test]
fn one_batch_with_fewer_records_than_offsets_excuses_no_missing_segment() {
    for settings in [&[][..], &["cleanup.policy=compact", "min.compaction.lag.ms=9000000000000"]] {
        let cwd = WorkingDir::with_topic(settings);
        for name in ["a", "b", "c", "d"] {
            cwd.produce("0", name, 2);
        }
        cwd.remove_segment(2);
        keep_first_record(&cwd.path(&segment("d/t-0", 4)));
        for output in cwd.read_all() {
            assert_eq!(output.code, Some(3), "{output:?}");
            assert!((output.out + &output.err).contains("offsets 2 to 3"), "{settings:?}");
        }
    }
}

#[test]
fn a_copied_partition_has_the_gaps_of_its_cleaner_but_no_others() {
    let cwd = WorkingDir::new();
    fs::create_dir(cwd.path("d")).unwrap();
    copy(of_kafka("clean/compacted-0").as_ref(), &cwd.path("d/t-0"));
    for output in cwd.read_all() {
        assert!(output.code == Some(0) && !output.err.contains("missing"), "{output:?}");
    }
    fs::remove_dir_all(cwd.path("d/t-0")).unwrap();
    copy(of_kafka("clean/segments-0").as_ref(), &cwd.path("d/t-0"));
    cwd.remove_segment(60);
    for output in cwd.read_all() {
        assert_eq!(output.code, Some(3), "{output:?}");
    }
}

#[test]
fn readers_that_start_at_the_end_report_a_lost_end() {
    for transactional in [&[][..], &["--transactional-id", "x"]] {
        let cwd = WorkingDir::with_topic(&[]);
        cwd.save("input", "k:v\n");
        cwd.klamm(&[&["produce", "t", "input", "-K", ":", "-p", "0", "-d", "d"], transactional].concat())
            .succeeded();
        // The only record, or its marker.
        let logs = fs::read_dir(cwd.path("d/t-0")).unwrap().map(|entry| entry.unwrap().path());
        let last = logs.filter(|path| path.extension().is_some_and(|it| it == "log")).max().unwrap();
        fs::write(last, "").unwrap();
        for line in
            [&["tail", "t", "-e"][..], &["consume", "t", "-e", "--tail", "3"], &["get", "t", "k", "-A"]]
        {
            let output = cwd.klamm(&[line, &["-d", "d"]].concat());
            assert!(output.failed(3).contains("missing"), "{line:?} {transactional:?}");
        }
    }
}

#[test]
fn a_damaged_base_offset_costs_its_batch_and_no_other_offsets() {
    for base in [0, 2] {
        let cwd = WorkingDir::with_topic(&[]);
        cwd.produce("0", "a", 2);
        cwd.produce("0", "b", 2);
        let path = cwd.path(&segment("d/t-0", base));
        let mut bytes = fs::read(&path).unwrap();
        bytes[7] = 33;
        fs::write(path, bytes).unwrap();
        let [_, rescued, _, dumped, _] = cwd.read_all();
        assert_eq!((dumped.code, &dumped.out), (Some(3), &rescued.out), "{dumped:?}");
        assert!(!dumped.err.contains("missing") && dumped.out.lines().count() == 2, "{dumped:?}");
    }
}

#[test]
fn a_damaged_base_offset_before_a_missing_segment_gives_no_record_another_offset() {
    let cwd = WorkingDir::with_topic(&[]);
    ["a", "b", "c"].into_iter().for_each(|name| cwd.produce("0", name, 2));
    fs::remove_file(cwd.path(&segment("d/t-0", 2))).unwrap();
    File::options().write(true).open(cwd.path(&segment("d/t-0", 0))).unwrap().write_all_at(&[33], 7).unwrap();
    let [_, rescued, _, dumped, _] = cwd.read_all();
    assert_eq!((dumped.code, &dumped.out), (Some(3), &rescued.out), "{dumped:?}");
    assert_eq!(dumped.out.lines().count(), 2, "{dumped:?}");
}

/// Partition 0 has the segments 0, 3 and 6, and partition 1 has segments of these sizes.
fn two_partitions(counts: [usize; 3]) -> WorkingDir {
    let cwd = WorkingDir::with_topic(&[]);
    for (name, count) in ["a", "b", "c"].into_iter().zip(counts) {
        cwd.produce("0", name, 3);
        cwd.produce("1", "other", count);
    }
    cwd
}

#[test]
fn a_segment_of_another_partition_is_reported_and_not_read() {
    let with_indexes = &["log", "index", "timeindex"][..];
    let cases = [
        ([3, 3, 3], 3, &["log"][..]),
        ([3, 3, 3], 0, &["log"]),
        ([3, 3, 3], 6, &["log"]),
        ([3, 5, 3], 3, with_indexes),
        ([3, 3, 5], 6, with_indexes),
    ];
    for (counts, base, extensions) in cases {
        let cwd = two_partitions(counts);
        cwd.copy_in(base, extensions);
        for output in cwd.read_all() {
            let text = format!("{}{}", output.out, output.err);
            assert!(
                matches!(output.code, Some(1 | 3)) && !output.out.contains("other0"),
                "{counts:?} {base}: {output:?}"
            );
            assert!(
                text.contains(&format!("{base:020}.log")) && text.contains("another partition"),
                "{text}"
            );
        }
        let rescued = cwd.klamm(&["consume", "t", "-p", "0", "--skip-damaged", "-d", "d"]).out;
        assert_eq!(rescued.lines().count(), 6, "{counts:?} {base}: {rescued}");
        cwd.klamm(&["verify", "--repair", "d"]).failed(3);
        cwd.klamm(&["consume", "t", "-p", "0", "-e", "-d", "d"]).failed(3);
    }
}

#[test]
fn a_segment_of_another_partition_hides_no_record_under_a_name_of_its_own() {
    let cwd = two_partitions([4, 4, 1]);
    cwd.copy_in(4, &["log", "index", "timeindex"]);
    let output = cwd.klamm(&["consume", "t", "-p", "0", "-e", "-d", "d"]);
    assert_eq!(output.out, "a0\na1\na2\nb0\nb1\nb2\nc0\nc1\nc2\n");
    assert!(output.err.contains("00000000000000000004.log"), "{output:?}");
    cwd.klamm(&["verify", "d"]).failed(3);
}

#[test]
fn a_damaged_checkpoint_is_rewritten_while_a_segment_is_from_another_partition() {
    let cwd = two_partitions([3, 3, 3]);
    cwd.copy_in(6, &["log"]);
    cwd.save("d/cleaner-offset-checkpoint", "garbage");
    cwd.klamm(&["verify", "--repair", "d"]).failed(3);
    assert!(fs::read_to_string(cwd.path("d/cleaner-offset-checkpoint")).unwrap().starts_with("0\n"));
    cwd.klamm(&["consume", "t", "-p", "0", "-e", "-d", "d"]).failed(3);
}

#[test]
fn a_group_does_not_start_before_a_segment_of_another_partition() {
    let cwd = two_partitions([3, 3, 3]);
    let file = cwd.path("d/t-0/00000000000000000003.log");
    let original = fs::read(&file).unwrap();
    cwd.copy_in(3, &["log"]);
    let consume = ["consume", "t", "-g", "g", "-e", "-d", "d"];
    for line in [&consume[..], &["pipe", "t", "out", "-g", "g", "-e", "-d", "d", "--", "cat"]] {
        let output = cwd.klamm(line);
        assert!(output.code == Some(1) && output.out.is_empty(), "{output:?}");
        assert!(output.err.contains("restore or remove that segment"), "{output:?}");
    }

    fs::write(file, original).unwrap();
    assert_eq!(cwd.klamm(&consume).succeeded().lines().count(), 18);
}

#[test]
fn a_partition_directory_of_another_topic_is_neither_read_nor_replaced() {
    let cwd = two_partitions([1, 1, 1]);
    cwd.klamm(&["produce", "u", "input", "-d", "d"]).succeeded();
    fs::remove_dir_all(cwd.path("d/t-0")).unwrap();
    run(Command::new("cp").arg("-a").arg(cwd.path("d/u-0")).arg(cwd.path("d/t-0"))).succeeded();

    for line in [
        &["consume", "t", "-p", "0", "-e"][..],
        &["tail", "t:0", "-e"],
        &["produce", "t", "input", "-p", "0"],
    ] {
        let output = cwd.klamm(&[line, &["-d", "d"]].concat());
        assert!(output.code == Some(1) && output.out.is_empty(), "{output:?}");
        assert!(output.err.contains("t-0") && output.err.contains(" id "), "{output:?}");
    }
    assert_eq!(cwd.klamm(&["consume", "d/t-0"]).out, "other0:other0\n");
}

#[test]
fn a_marker_that_is_missing_between_concatenated_segments_commits_nothing() {
    let cwd = WorkingDir::with_topic(&[]);
    for value in ["first", "undecided", "last"] {
        cwd.save("input", value);
        cwd.klamm(&["produce", "t", "input", "-p", "0", "--transactional-id", "x", "-d", "d"]).succeeded();
    }
    // Each record starts a segment, and so does its marker unless it follows within a millisecond.
    let bytes = |base: i64| fs::read(cwd.path(&format!("d/t-0/{base:020}.log"))).unwrap_or_default();
    let [first, second, last] = [0, 2, 4].map(|base| [bytes(base), bytes(base + 1)].concat());
    // The second marker, of 78 bytes, is left out.
    cwd.save("joined", [&first, &second[..second.len() - 78], &last].concat());

    let output = run(cwd.command(&["consume", "-"]).stdin(File::open(cwd.path("joined")).unwrap()));
    assert_eq!((output.code, output.out.as_str()), (Some(3), "first\nlast\n"), "{output:?}");
}

#[test]
fn a_last_marker_that_has_lost_its_control_bit_is_damage_and_no_open_transaction() {
    let cwd = WorkingDir::new();
    cwd.save("input", "committed");
    cwd.klamm(&["produce", "t", "input", "--transactional-id", "x", "-d", "d"]).succeeded();
    let file = cwd.path("d/t-0/00000000000000000000.log");
    let mut bytes = fs::read(&file).unwrap();
    // A marker has 78 bytes, and the low byte of its attributes is at 22.
    let attributes = bytes.len() - 78 + 22;
    bytes[attributes] ^= 0x20;
    fs::write(file, bytes).unwrap();

    let output = cwd.klamm(&["consume", "t", "-e", "-d", "d"]);
    assert!(matches!(output.code, Some(1 | 3)) && !output.err.contains("open transaction"), "{output:?}");
}

#[test]
fn an_emptied_segment_is_logged_at_every_start_also_once_the_topic_is_compacted() {
    let cwd = two_partitions([1, 1, 1]);
    cwd.save("d/t-0/00000000000000000003.log", "");
    cwd.klamm(&["configs", "set", "--execute", "topic:t", "cleanup.policy=compact", "-d", "d"]);

    let output = cwd.klamm(&["topics", "create", "other", "-d", "d"]);
    assert!(output.err.contains("00000000000000000003.log") && output.err.contains("empty"), "{output:?}");
}

#[test]
fn the_cleaner_does_not_hide_that_the_only_segment_was_emptied() {
    let cwd = WorkingDir::with_topic(&["min.cleanable.dirty.ratio=0"]);
    cwd.produce("0", "lost", 3);
    cwd.save("d/t-0/00000000000000000000.log", "");
    cwd.klamm(&["configs", "set", "--execute", "topic:t", "cleanup.policy=compact", "-d", "d"]);
    for name in ["a", "b", "c"] {
        cwd.produce("0", name, 1);
    }

    let output = cwd.klamm(&["topics", "create", "other", "-d", "d"]);
    assert!(output.err.contains("00000000000000000000.log") && output.err.contains("empty"), "{output:?}");
    fs::remove_file(cwd.path("d/.kafka_cleanshutdown")).unwrap();
    for output in cwd.read_all() {
        assert_eq!(output.code, Some(3), "{output:?}");
    }
    cwd.klamm(&["verify", "--repair", "d"]);
    cwd.produce("1", "other", 1);
    assert_eq!(cwd.klamm(&["consume", "t", "-p", "0", "-e", "-d", "d"]).succeeded(), "a0\nb0\nc0\n");
}

#[test]
fn a_corrupt_base_offset_at_the_end_of_a_segment_makes_a_group_skip_nothing() {
    let cwd = WorkingDir::new();
    cwd.klamm(&["topics", "create", "t", "-d", "d"]).succeeded();
    cwd.produce("0", "a", 1);
    let file = cwd.path(&segment("d/t-0", 0));
    let second_batch = fs::metadata(&file).unwrap().len();
    cwd.produce("0", "b", 1);
    cwd.klamm(&["configs", "set", "topic:t", "segment.ms=1", "-d", "d"]).succeeded();
    cwd.produce("0", "c", 20);
    File::options().write(true).open(file).unwrap().write_at(&[9], second_batch + 7).unwrap();

    let consume = ["consume", "t", "-g", "g", "-e", "-d", "d"];
    let output = cwd.klamm(&consume);
    assert!(matches!(output.code, Some(1 | 3)) && output.err.contains("offset 1"), "{output:?}");
    assert_eq!(output.out, "a0\n");
    cwd.klamm(&["groups", "reset", "g", "t:0", "--to", "2", "--execute", "-d", "d"]).succeeded();
    assert_eq!(cwd.klamm(&consume).out.lines().count(), 20);
}

#[test]
fn retention_of_the_segment_before_a_lost_one_does_not_hide_the_loss() {
    let cwd = WorkingDir::with_topic(&[]);
    cwd.save("input", "old");
    cwd.klamm(&["produce", "t", "input", "-p", "0", "--timestamp", "-20d", "-d", "d"]).succeeded();
    for name in ["lost", "new"] {
        cwd.produce("0", name, 1);
    }
    let file = cwd.path("d/t-0/00000000000000000001.log");
    fs::rename(&file, cwd.path("saved")).unwrap();
    cwd.klamm(&["configs", "set", "--execute", "topic:t", "retention.ms=7d", "-d", "d"]);
    let consume = ["consume", "t", "-p", "0", "-e", "-d", "d"];
    cwd.klamm(&consume).failed(3);

    fs::rename(cwd.path("saved"), file).unwrap();
    cwd.produce("1", "other", 1);
    assert_eq!(cwd.klamm(&consume).succeeded(), "lost0\nnew0\n");
}

#[test]
fn the_batches_after_a_corrupt_length_are_rescued_beside_a_running_writer() {
    let cwd = WorkingDir::new();
    for value in ["first", "second", "third"] {
        cwd.save("input", value);
        cwd.klamm(&["produce", "t", "input", "-d", "d"]).succeeded();
    }
    let mut command = cwd.command(&["produce", "other", "--report", "-d", "d"]);
    let writer = Process::with_input(&mut command, "holds the directory\n");
    writer.line();
    let file = File::options().write(true).open(cwd.path("d/t-0/00000000000000000000.log")).unwrap();
    file.write_all_at(&[1], 11).unwrap();

    let output = cwd.klamm(&["consume", "t", "--skip-damaged", "-d", "d"]);
    assert_eq!((output.code, output.out.as_str()), (Some(3), "second\nthird\n"), "{output:?}");
}

#[test]
fn a_segment_that_only_a_snapshot_contradicts_gets_a_warning() {
    let cwd = two_partitions([3, 3, 3]);
    cwd.copy_in(3, &["log", "index", "timeindex"]);
    for output in cwd.read_all() {
        assert!(output.code == Some(3) || output.err.contains("may be from another partition"), "{output:?}");
    }
}

/// A compacted topic that is not cleaned until [`start_cleaning`].
fn uncleaned() -> WorkingDir {
    WorkingDir::with_topic(&["cleanup.policy=compact", "min.compaction.lag.ms=30d"])
}

/// Returns the command's warnings.
fn start_cleaning(cwd: &WorkingDir) -> String {
    let line = "configs set --execute topic:t min.compaction.lag.ms=0 min.cleanable.dirty.ratio=0 -d d";
    let output = cwd.klamm(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(output.code, Some(0), "{output:?}");
    output.err
}

#[test]
fn compaction_waits_until_a_missing_segment_is_accepted() {
    let cwd = uncleaned();
    for name in ["a", "b", "a", "c"] {
        cwd.produce("0", name, 1);
    }
    cwd.remove_segment(1);
    assert!(start_cleaning(&cwd).contains("offset 1 is missing"));
    cwd.read_all().into_iter().for_each(|output| assert_eq!(output.code, Some(3), "{output:?}"));
    cwd.klamm(&["verify", "--repair", "d"]).succeeded();
    cwd.produce("0", "d", 1);
    assert_eq!(cwd.klamm(&["consume", "t", "-e", "-d", "d"]).succeeded(), "a0\nc0\nd0\n");
}

#[test]
fn compaction_replaces_no_committed_record_by_one_whose_abort_is_not_indexed() {
    let cwd = uncleaned();
    cwd.produce("0", "a", 1);
    let script = r#"(echo a0:aborted; until "$0" consume t -e --uncommitted -d d | grep -q aborted; do :; done
        echo no key) | "$0" produce t -K : -p 0 --transactional-id x -d d"#;
    let mut shell = Command::new("bash");
    run(shell.args(["-c", script, KLAMM]).current_dir(cwd.path(""))).failed(1);
    cwd.produce("0", "b", 1);
    for entry in fs::read_dir(cwd.path("d/t-0")).unwrap().map(|entry| entry.unwrap().path()) {
        if entry.extension().is_some_and(|extension| extension == "txnindex") {
            fs::remove_file(entry).unwrap();
        }
    }
    assert!(start_cleaning(&cwd).contains("cannot clean"));
    assert_eq!(cwd.klamm(&["get", "t:0", "a0", "-d", "d"]).succeeded(), "a0\n");
}

#[test]
fn the_indexes_of_another_partition_hide_no_record() {
    let cwd = two_partitions([3, 3, 3]);
    cwd.copy_in(3, &["index", "timeindex"]);
    let output = cwd.klamm(&["consume", "t", "-p", "0", "-e", "-d", "d"]);
    assert_eq!((output.code, output.out.lines().count(), output.err.as_str()), (Some(0), 9, ""));
}

/// Two segments, of which the one at `base` ends in zeros.
fn with_zeros(base: i64, is_clean: bool) -> WorkingDir {
    let cwd = WorkingDir::with_topic(&[]);
    cwd.produce("0", "a", 2);
    cwd.produce("0", "b", 2);
    File::options().write(true).open(cwd.path(&segment("d/t-0", base))).unwrap().set_len(1 << 20).unwrap();
    if !is_clean {
        fs::remove_file(cwd.path("d/.kafka_cleanshutdown")).unwrap();
    }
    cwd
}

#[test]
fn the_preallocated_end_of_a_log_that_was_not_shut_down_is_no_loss() {
    let cwd = with_zeros(2, false);
    let files = [0, 2].map(|base| segment("d/t-0", base));
    let [readers @ .., verified] = cwd.read_all();
    for output in readers.into_iter().chain([cwd.klamm(&["consume", &files[0], &files[1]])]) {
        assert_eq!(
            (output.code, output.out.as_str(), output.err.as_str()),
            (Some(0), "a0\na1\nb0\nb1\n", "")
        );
    }
    verified.succeeded();
    for view in ["--summary", "--batches", "--next-intact", "--deep-iteration", "--hex"] {
        cwd.klamm(&["dump-segment", &files[1], view]).succeeded();
    }
}

#[test]
fn zeros_are_damage_after_a_clean_shutdown_and_in_place_of_synced_records() {
    let overwritten = with_zeros(2, false);
    overwritten.save(&segment("d/t-0", 2), vec![0; 1 << 20]);
    for cwd in [with_zeros(2, true), overwritten] {
        for output in cwd.read_all().into_iter().chain([cwd.klamm(&["consume", &segment("d/t-0", 2)])]) {
            assert_eq!(output.code, Some(3), "{output:?}");
        }
    }
}
