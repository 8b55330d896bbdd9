//! The dump that `produce --json` takes has every intact, committed record once, and no other.

use super::{WorkingDir, batch, marker, segment, values};
use crate::support::CommandOutput;

fn flipped(mut batch: Vec<u8>) -> Vec<u8> {
    *batch.last_mut().unwrap() ^= 1;
    batch
}

#[test]
fn records_of_corrupt_batches_are_left_out_and_counted() {
    let cwd = WorkingDir::new();
    let mut changed = batch(1, None, &["pay 100", "pay 100"]);
    let digit = changed.len() - 4;
    changed[digit] = b'9';
    cwd.save(&segment("p-0", 0), [batch(0, None, &["a"]), changed, batch(3, None, &["b"])].concat());
    let output = cwd.restore(&["p-0"]);
    assert_eq!(values(&output), ["a", "b"]);
    cwd.save("dumped.json", &output.out);
    assert!(output.failed(3).contains("skipped 2 records of corrupt batches"));
    cwd.klamm(&["produce", "p", "--json", "dumped.json", "-d", "new"]).succeeded();
    assert_eq!(cwd.klamm(&["consume", "p", "-e", "-d", "new"]).succeeded(), "a\nb\n");
    // With its metadata a record says itself that it is not valid.
    let whole = cwd.klamm(&["dump-segment", "p-0", "--print-data-log", "--json"]);
    assert_eq!(whole.out.matches(r#""valid":false"#).count(), 2, "{whole:?}");
}

/// Two segments. Producer 1 aborts across them and then commits, 2 commits across them, 3 never ends.
fn transactions() -> [Vec<u8>; 2] {
    let first =
        [batch(0, Some(1), &["aborted", "aborted"]), batch(2, Some(2), &["two"]), batch(3, None, &["plain"])];
    let second = [
        marker(4, 1, false),
        batch(5, Some(1), &["one"]),
        batch(6, Some(3), &["open"]),
        marker(7, 2, true),
        marker(8, 1, true),
    ];
    [first.concat(), second.concat()]
}

#[test]
fn aborted_and_open_transactions_are_left_out_wherever_their_markers_are() {
    let cwd = WorkingDir::new();
    let [first, second] = transactions();
    for (name, bytes) in [
        (segment("t-0", 0), &first),
        (segment("t-0", 4), &second),
        ("a".into(), &first),
        ("b".into(), &second),
    ] {
        cwd.save(&name, bytes);
    }
    for paths in [&["t-0"][..], &[&segment("t-0", 0), &segment("t-0", 4)], &["a", "b"]] {
        let output = cwd.restore(paths);
        assert_eq!(values(&output), ["two", "plain", "one"], "{paths:?}");
        assert!(output.err.contains("skipped 2 records of aborted transactions"), "{output:?}");
        assert!(output.err.contains("skipped 1 record of transactions that are still open"), "{output:?}");
        output.succeeded();
    }
    assert_eq!(values(&cwd.restore(&[&segment("t-0", 0)])), ["two", "plain"], "the folder has the markers");
    assert_eq!(values(&cwd.restore(&["t-0", "--to", "3"])), ["two"]);
    assert_eq!(values(&cwd.restore(&["a"])), ["plain"]);
}

#[test]
fn markers_of_another_partition_end_no_transaction() {
    let cwd = WorkingDir::new();
    cwd.save("a", batch(0, Some(1), &["open"]));
    cwd.save("b", [batch(7, Some(1), &["other"]), marker(8, 1, true)].concat());
    assert_eq!(values(&cwd.restore(&["a", "b"])), ["other"]);
}

#[test]
fn a_later_commit_does_not_stand_in_for_a_marker_that_is_lost() {
    let aborted = batch(0, Some(1), &["aborted"]);
    let later = [batch(2, Some(1), &["later"]), marker(3, 1, true)].concat();
    for lost in [flipped(marker(1, 1, false)), vec![0; 78], Vec::new()] {
        let cwd = WorkingDir::new();
        cwd.save(&segment("t-0", 0), [&aborted[..], &lost].concat());
        cwd.save(&segment("t-0", 2), &later);
        let output = cwd.restore(&["t-0"]);
        assert_eq!(values(&output), ["later"]);
        assert!(output.failed(3).contains("skipped 1 record of transactions whose commit or abort marker"));
    }
}

#[test]
fn a_corrupt_batch_that_is_no_marker_costs_no_transaction_around_it() {
    let cwd = WorkingDir::new();
    let log = [batch(0, Some(1), &["kept"]), flipped(batch(1, None, &["x"])), marker(2, 1, true)];
    cwd.save(&segment("t-0", 0), log.concat());
    assert_eq!(values(&cwd.restore(&["t-0"])), ["kept"]);
}

#[test]
fn kafkas_transactions_are_restored_as_a_consumer_reads_them() {
    let cwd = WorkingDir::new();
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/kafka/clean");
    let offsets = |output: CommandOutput| {
        let mut offsets: Vec<_> =
            output.json().iter().map(|it| (it["partition"].as_i64(), it["offset"].as_i64())).collect();
        offsets.sort_unstable();
        offsets
    };
    let arguments =
        ["consume", "transactions", "-e", "--json", "-X", "isolation.level=read_committed", "-d", directory];
    let read = offsets(cwd.klamm(&arguments));
    let restored = cwd.restore(&["-d", directory, "transactions"]);
    assert!(restored.err.contains("of aborted transactions") && !read.is_empty(), "{restored:?}");
    assert_eq!(offsets(restored), read);
}

#[test]
fn every_batch_that_damage_has_not_touched_is_found() {
    let text = "v".repeat(40);
    let batches: Vec<Vec<u8>> =
        (0..8).map(|offset| batch(offset, None, &[&format!("{offset}{text}")])).collect();
    let size = batches[0].len();
    let length = |length: usize| u32::try_from(length).unwrap().to_be_bytes().to_vec();
    // Where the bytes are changed, to what, and the batches that this touches.
    for (at, bytes, touched) in [
        (0, vec![0; 20], 0..1),
        (2 * size, vec![0; 3 * size], 2..5),
        (2 * size + 70, vec![0; 2 * size], 2..5),
        (2 * size + 30, vec![0xff; size], 2..4),
        (size + 8, length(1 << 30), 1..2),
        (size + 8, length(3 * size), 1..2),
        (size + 8, length(60), 1..2),
        (size + 16, vec![7], 1..2),
        (7 * size + 8, length(0), 7..8),
    ] {
        let cwd = WorkingDir::new();
        let mut log = batches.concat();
        log[at..at + bytes.len()].copy_from_slice(&bytes);
        cwd.save(&segment("n-0", 0), log);
        let output = cwd.restore(&["n-0"]);
        let intact = (0..8).filter(|index| !touched.contains(index)).map(|index| format!("{index}{text}"));
        assert_eq!(values(&output), intact.collect::<Vec<_>>(), "{at}: {output:?}");
        assert!(output.failed(3).contains(&format!("position {}", touched.start * size)), "{at}");
    }
}

#[test]
fn a_torn_tail_is_reported_and_is_no_line_among_the_records() {
    let cwd = WorkingDir::new();
    let mut log = [batch(0, None, &["a"]), batch(1, None, &["b"])].concat();
    log.truncate(log.len() - 3);
    cwd.save(&segment("n-0", 0), log);
    let output = cwd.restore(&["n-0"]);
    assert_eq!(values(&output), ["a"]);
    assert!(output.failed(3).contains("bytes are not a complete batch"));
}

#[test]
fn a_directory_has_only_records_among_its_json_records() {
    let cwd = WorkingDir::new();
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/kafka/clean/segments-0");
    let dump = |more: &[&str]| cwd.klamm(&[&["dump-segment", "--print-data-log", "--json"], more].concat());
    assert_eq!(values(&dump(&[directory])).len(), 121);
    assert_eq!(values(&dump(&[directory, "--from", "5", "--to", "7"])).len(), 2);
    let entries = dump(&[&format!("{directory}/00000000000000000000.timeindex")]).json();
    assert!(entries[0]["timestamp"].is_number());
}
