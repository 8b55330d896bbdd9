//! `dump-segment -o`, `--since` and `--until`.

use super::{WorkingDir, of_kafka};
use crate::support::run_with_input;

/// Partition 0 has three batches whose times are out of order, and partition 1 has one.
fn unordered() -> WorkingDir {
    let cwd = WorkingDir::new();
    cwd.klamm(&["topics", "create", "t", "-p", "2", "-d", "d"]).succeeded();
    for (partition, seconds) in [("t:0", [1, 5]), ("t:0", [8, 9]), ("t:0", [7, 2]), ("t:1", [3, 4])] {
        let input = seconds.map(|second| format!("170000000{second}000,{second};")).concat();
        let line = ["produce", partition, "-f", "%T,%s;", "-X", "linger.ms=1000", "-d", "d"];
        run_with_input(&mut cwd.command(&line), input.as_str()).succeeded();
    }
    cwd
}

#[test]
fn a_range_selects_the_records_that_consume_selects() {
    let cwd = unordered();
    for range in [
        "-o -1",
        "-o -99",
        "-o +1",
        "-o end",
        "-o 1:end-1",
        "-o 1@1",
        "-o @1700000004",
        "-o @1700000002:@1700000006",
        "--since 1700000004",
        "--until 1700000004",
    ] {
        let records = |command: &str| {
            let line = format!("{command} t -d d -f %s {range}");
            let mut values = cwd.klamm(&Vec::from_iter(line.split(' '))).succeeded().into_bytes();
            values.sort_unstable();
            String::from_utf8(values).unwrap()
        };
        assert_eq!(records("dump-segment"), records("consume -e"), "{range}");
    }
    assert!(cwd.klamm(&["dump-segment", "t", "-d", "d", "-o", "7@0"]).failed(1).contains("partition 7"));
}

#[test]
fn until_hides_the_batches_that_have_no_earlier_record() {
    let cwd = unordered();
    let dump = |view| cwd.klamm(&["dump-segment", "d/t-0", view, "--json", "--until", "1700000004"]);
    let batches = dump("--batches").json();
    assert_eq!(Vec::from_iter(batches.iter().map(|batch| batch["base_offset"].as_i64().unwrap())), [0, 4]);
    assert_eq!(dump("--deep-iteration").err, "");
}

#[test]
fn a_range_reaches_across_segments_and_into_compressed_old_messages() {
    let offsets = |log, range| {
        WorkingDir::new().klamm(&["dump-segment", &of_kafka(log), "-f", "%o,", "-o", range]).succeeded()
    };
    assert_eq!(offsets("clean/segments-0", "-3"), "118,119,120,");
    for log in ["old-magic/magic-0-0", "old-magic/magic-1-0"] {
        assert_eq!(offsets(log, "2:4"), "2,3,");
        assert_eq!(offsets(log, "-2"), "4,5,");
    }
}
