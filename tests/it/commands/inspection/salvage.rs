//! `consume --skip-damaged`, and `consume` on partition directories and segment files.

use std::fs;
use std::os::unix::fs::FileExt as _;

use super::{WorkingDir, batch, copy, marker, of_kafka, segment};
use crate::support::{CommandOutput, Server, run};

/// Ten records from `first` on, whose values are their offsets.
fn ten(first: i64) -> Vec<u8> {
    let values: Vec<String> = (first..first + 10).map(|offset| format!("{offset:03}")).collect();
    batch(first, None, &values.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Three segments of four batches.
fn segments() -> Vec<Vec<u8>> {
    (0..3).map(|index| (0..4).flat_map(|batch| ten(index * 40 + batch * 10)).collect()).collect()
}

fn salvage(segments: &[Vec<u8>]) -> CommandOutput {
    let cwd = WorkingDir::new();
    for (index, bytes) in (0..).zip(segments) {
        cwd.save(&segment("d/t-0", index * 40), bytes);
    }
    cwd.klamm(&["consume", "t", "-d", "d", "--skip-damaged"])
}

fn all_but(lost: std::ops::Range<usize>) -> String {
    (0..120).filter(|offset| !lost.contains(offset)).map(|offset| format!("{offset:03}\n")).collect()
}

#[test]
fn a_wrong_byte_in_any_field_loses_only_its_batch() {
    let size = ten(0).len();
    // The length, magic, CRC, attributes, last offset delta, record count and a record.
    for at in [8, 11, 16, 18, 22, 23, 26, 60, 90] {
        for index in [0, 3, 5, 10, 11] {
            let mut segments = segments();
            segments[index / 4][index % 4 * size + at] ^= 0x14;
            let output = salvage(&segments);
            let first = index * 10;
            assert_eq!(output.out, all_but(first..first + 10), "byte {at} of batch {index}: {}", output.err);
            let err = output.failed(3);
            let is_listed = err.contains(&format!("lost 10 offsets: {first} to {}", first + 9));
            assert!(is_listed || (index == 11 && err.contains("from 110 on")), "{at}, {index}: {err}");
        }
    }
}

#[test]
fn zeros_truncations_and_missing_segments_are_listed() {
    let size = ten(0).len();
    let check = |damage: &dyn Fn(&mut Vec<Vec<u8>>), lost, listed: &str| {
        let mut segments = segments();
        damage(&mut segments);
        let output = salvage(&segments);
        assert_eq!(output.out, all_but(lost), "{}", output.err);
        let err = output.failed(3);
        assert!(err.contains(listed), "{err}");
    };
    check(&|all| all[1][size + 70..size * 2 + 30].fill(0), 50..70, "lost 20 offsets: 50 to 69");
    check(&|all| all[2][..size].fill(0), 80..90, "lost 10 offsets: 80 to 89");
    check(&|all| all[0].truncate(size * 3 - 1), 20..40, "lost 20 offsets: 20 to 39");
    check(&|all| all[2].truncate(size * 4 - 1), 110..120, "lost 10 offsets: 110 to 119");
    check(&|all| all[1].clear(), 40..80, "lost 40 offsets: 40 to 79");
    assert_eq!(salvage(&segments()).succeeded(), all_but(0..0));
}

#[test]
fn damage_to_indexes_checkpoints_and_metadata_hides_no_record() {
    let expected =
        WorkingDir::new().klamm(&["consume", "segments", "-e", "-d", &of_kafka("clean")]).succeeded();
    let mut expected: Vec<&str> = expected.lines().collect();
    expected.sort_unstable();
    let index = "segments-0/00000000000000000000.index";
    let metadata = fs::read_dir(of_kafka("clean/__cluster_metadata-0")).unwrap();
    let metadata =
        metadata.map(|entry| format!("__cluster_metadata-0/{}", entry.unwrap().file_name().display()));
    let others = [index, "meta.properties", "replication-offset-checkpoint", "log-start-offset-checkpoint"];
    for files in others.map(|name| vec![name.to_owned()]).into_iter().chain([metadata.collect()]) {
        let cwd = WorkingDir::new();
        copy(of_kafka("clean").as_ref(), &cwd.path("d"));
        files.iter().for_each(|name| cwd.save(&format!("d/{name}"), [0x91; 96]));
        let output = cwd.klamm(&["consume", "segments", "-d", "d", "--skip-damaged"]);
        let mut printed: Vec<&str> = output.out.lines().collect();
        printed.sort_unstable();
        assert_eq!(printed, expected, "{files:?}: {}", output.err);
        assert!(matches!(output.code, Some(0 | 3)), "{files:?}: {}", output.err);
    }
}

#[test]
fn only_records_that_are_known_to_be_committed_are_printed() {
    let log = [
        batch(0, Some(1), &["aborted"]),
        marker(1, 1, false),
        batch(2, Some(1), &["a"]),
        batch(3, Some(1), &["b"]),
        marker(4, 1, true),
        batch(5, Some(2), &["open"]),
        batch(6, None, &["c"]),
    ];
    for (damaged, at, printed) in
        [(1, 70, "a\nb\nc\n"), (1, 7, "a\nb\nc\n"), (3, 67, "a\nc\n"), (4, 70, "c\n")]
    {
        let mut log = log.clone();
        log[damaged][at] ^= 0x41;
        let output = salvage(&[log.concat()]);
        assert_eq!(output.out, printed, "byte {at} of batch {damaged}: {}", output.err);
        assert!(output.failed(3).contains("lost 1 offset"));
    }
    let output = salvage(&[log.concat()]);
    assert!(output.err.contains("skipped 1 offset of open transactions"), "{output:?}");
    assert_eq!(output.succeeded(), "a\nb\nc\n");
}

#[test]
fn a_partition_directory_or_a_segment_is_read_however_it_is_named() {
    let cwd = WorkingDir::new();
    let name = segment("d/t-0", 40);
    let bytes = &segments()[1];
    for path in [name.as_str(), &segment("copy", 40), "old.bak"] {
        cwd.save(path, bytes);
    }
    let expected: String = (40..80).map(|offset| format!("{offset:03}\n")).collect();
    let lines: [&[&str]; 10] = [
        &["d/t-0"],
        &["d/t-0/", "-e"],
        &[&name],
        &["./old.bak"],
        &["copy/"],
        &["t-0", "-d", "d"],
        &["t", "-d", "d/t-0"],
        &["-d", "d/t-0"],
        &["-d", &name],
        &["any", "-d", "old.bak"],
    ];
    for line in lines {
        assert_eq!(cwd.klamm(&[&["consume"], line].concat()).succeeded(), expected, "{line:?}");
    }
    let piped = run(cwd.command(&["consume", "-"]).stdin(fs::File::open(cwd.path("old.bak")).unwrap()));
    assert_eq!(piped.succeeded(), expected);
    assert_eq!(cwd.klamm(&["consume", &name, "-o", "-1", "-f", "%t %p %o"]).succeeded(), "t 0 79");
    assert_eq!(cwd.klamm(&["consume", "./old.bak", "--tail", "1"]).succeeded(), "079\n");
    assert!(cwd.klamm(&["consume", "./d"]).failed(2).contains("-d ./d"));
    assert!(cwd.klamm(&["consume", "u", "-d", "d/t-0"]).failed(1).contains("belongs to topic t"));
    cwd.save("cut", &bytes[..bytes.len() - 1]);
    assert!(cwd.klamm(&["consume", "./cut"]).failed(3).contains("offsets 70 to 79"));
}

#[test]
fn kafkas_sound_partitions_read_the_same_by_themselves() {
    let cwd = WorkingDir::new();
    for topic in ["compacted", "transactions", "trimmed", "segments", "codec-zstd"] {
        let whole =
            cwd.klamm(&["consume", topic, "-p", "0", "-e", "--json", "-d", &of_kafka("clean")]).succeeded();
        let directory = of_kafka(&format!("clean/{topic}-0"));
        assert_eq!(
            cwd.klamm(&["consume", &directory, "--json", "--skip-damaged"]).succeeded(),
            whole,
            "{topic}"
        );
        copy(directory.as_ref(), &cwd.path(&format!("{topic}-0")));
        // Only the log directory knows which records were deleted from the first segment.
        let alone = cwd.klamm(&["consume", &format!("./{topic}-0"), "--json"]).succeeded();
        assert!(alone == whole || (topic == "trimmed" && alone.ends_with(&whole)), "{topic}");
    }
}

#[test]
fn corrupt_batches_that_a_broker_sends_are_skipped() {
    let broker = Server::start(&[]);
    let cwd = WorkingDir::new();
    let log = broker.dir().join(segment("t-0", 0));
    let mut starts = Vec::new();
    for lines in ["0\n1\n", "2\n3\n4\n", "5\n", "6\n7\n", "8\n"] {
        starts.push(log.metadata().map_or(0, |file| file.len()));
        cwd.save("lines", lines);
        cwd.klamm(&["produce", "t", "lines", "-X", "linger.ms=10000", "-b", broker.address()]).succeeded();
    }
    let file = fs::OpenOptions::new().write(true).open(log).unwrap();
    for damaged in [1, 3] {
        file.write_all_at(b"x", starts[damaged] + 67).unwrap();
    }
    let output = broker.run(&["consume", "t", "--skip-damaged"]);
    assert_eq!(output.out, "0\n1\n5\n8\n", "{output:?}");
    let err = output.failed(3);
    assert!(err.contains("offsets 2 to 4 are") && err.contains("offsets 6 to 7 are"), "{err}");
}
