//! `dump-segment -o`, `--since` and `--until`.

use super::screens::screen;
use super::{WorkingDir, batch, of_kafka, segment};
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

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn a_range_leaves_out_indexes_and_the_logs_that_have_nothing_in_it() {
    let dir = of_kafka("clean/segments-0");
    let dump =
        |flags| WorkingDir::new().klamm(&[vec!["dump-segment", &dir], words(flags)].concat()).succeeded();
    for (flags, lines) in [
        ("-o 70:71", 3),
        ("--from 70 --to 71 --print-data-log", 4),
        ("-o 70:71 --batches", 3),
        ("-o 70:71 --json", 1),
        ("-o 999", 0),
        ("--until 2001-01-01 --batches", 0),
        ("--to @2001-01-01", 0),
    ] {
        let printed = dump(flags);
        assert_eq!(printed.lines().count(), lines, "{flags}: {printed}");
    }
    assert!(dump("-o 70:71 --index-sanity-check").contains(".timeindex passed sanity check"));
}

#[test]
fn damage_outside_the_range_is_reported_on_stderr_alone() {
    let cwd = WorkingDir::new();
    cwd.save(&segment("t-0", 0), [&batch(0, None, &["a"]), &batch(1, None, &["b"])[..30]].concat());
    cwd.save(&segment("t-0", 2), batch(2, None, &["c"]));
    for view in ["--batches", "--print-data-log"] {
        let outside = cwd.klamm(&["dump-segment", "t-0", view, "-o", "2"]);
        assert_eq!(outside.code, Some(3));
        assert!(outside.err.contains(&segment("t-0", 0)), "{}", outside.err);
        assert_eq!(outside.out, cwd.klamm(&["dump-segment", &segment("t-0", 2), view]).out);
        let inside = cwd.klamm(&["dump-segment", "t-0", view, "-o", "1:2"]).out;
        assert!(inside.contains(&segment("t-0", 0)) && inside.to_lowercase().contains("invalid"), "{inside}");
    }
}

#[test]
fn a_terminal_says_that_a_range_is_empty() {
    let cwd = WorkingDir::new();
    cwd.save(&segment("t-0", 0), batch(0, None, &["a"]));
    let shown = screen(&cwd, &words("dump-segment t-0 --batches --since +1h"), 0);
    assert!(shown.contains("is in the future") && shown.contains("no batch is in this range"), "{shown}");
}

#[test]
fn hex_shows_a_terminal_the_header_and_the_selected_records() {
    let cwd = WorkingDir::new();
    let input = String::from_iter((0..50).map(|offset| format!("17000000{offset:02}000,v{offset};")));
    for codec in ["none", "zstd"] {
        let produce = format!("produce {codec} -z {codec} -f %T,%s; -X linger.ms=60000 -d d");
        run_with_input(&mut cwd.command(&words(&produce)), &input).succeeded();
        let hex = |flags: &str| format!("dump-segment {codec} -d d --hex {flags}");
        for (flags, values) in [
            ("-o 0", "|v0|"),
            ("-o 7", "|v7|"),
            ("-o -1", "|v49|"),
            ("-o 7:9", "|v7||v8|"),
            ("--since 1700000030", "|v30|"),
        ] {
            let shown = screen(&cwd, &words(&hex(flags)), 0);
            let texts = shown.split_whitespace().filter(|word| word.starts_with('|'));
            assert_eq!(String::from_iter(texts), values, "{shown}");
            assert!(shown.contains("base offset") && shown.contains("record count"), "{shown}");
        }
        let piped = cwd.klamm(&words(&hex("-o 7"))).succeeded();
        assert!(piped.contains("|v49|") && piped == screen(&cwd, &words(&hex("-o 7 --whole")), 0));
    }
    let name = segment("d/none-0", 0);
    let mut log = std::fs::read(cwd.path(&name)).unwrap();
    *log.iter_mut().rfind(|byte| **byte == b'v').unwrap() = b'X';
    cwd.save(&name, log);
    let shown = screen(&cwd, &words("dump-segment none -d d --hex -o 7"), 3);
    assert!(shown.contains("|v7|") && shown.contains("|X49|") && !shown.contains("|v20|"), "{shown}");
}
