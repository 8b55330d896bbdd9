//! `klamm verify --against --records`, on copies that clients have made.

use std::collections::BTreeMap;
use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::random::{Random, sampled};
use crate::support::{CommandOutput, Process, Server, eventually_blocking, klamm, run, run_with_input};

const COMPACT: &str = "--config cleanup.policy=compact";

/// The working directory of commands, whose words have no spaces.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(klamm().args(line.split_whitespace()).current_dir(self.0.path()))
    }

    #[track_caller]
    fn feed(&self, line: &str, input: &str) {
        run_with_input(klamm().args(line.split_whitespace()).current_dir(self.0.path()), input).succeeded();
    }

    /// Topic `t` gets a partition for each log.
    fn write(&self, dir: &str, settings: &str, flags: &str, logs: &[Vec<Value>]) {
        self.run(&format!("topics create t -p {} -d {dir} --config retention.ms=-1 {settings}", logs.len()))
            .succeeded();
        let mut lines = String::new();
        for (partition, log) in logs.iter().enumerate() {
            for mut record in log.iter().cloned() {
                record["partition"] = partition.into();
                lines += &format!("{record}\n");
            }
        }
        self.feed(&format!("produce t --json --keep-partition -d {dir} {flags}"), &lines);
    }

    /// The findings of each partition that has any.
    fn findings(&self, line: &str) -> BTreeMap<usize, Vec<Value>> {
        let output = self.run(&format!("verify t --records --json --quiet {line}"));
        let mut found: BTreeMap<usize, Vec<Value>> = BTreeMap::new();
        for finding in output.out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()) {
            found.entry(finding["partition"].as_u64().unwrap() as usize).or_default().push(finding);
        }
        assert_eq!(output.code == Some(0), found.is_empty(), "{output:?}");
        found
    }
}

fn record(key: &str, value: Option<&str>, time_ms: usize) -> Value {
    json!({"key": key, "value": value, "timestamp": 1_700_000_000_000 + time_ms, "headers": []})
}

#[test]
fn a_copy_with_other_batches_and_offsets_is_equal_between_any_two_sides() {
    let home = Home::new();
    // Several chunks, compressed on one side.
    let lines: String = (0..3_000).map(|number| format!("{}:{number:0200}\n", number % 7)).collect();
    home.feed("produce t -K : -H h=1 -d one --transactional-id x -z zstd", &lines);
    home.feed("produce t -d two", "deleted\n");
    home.run("offsets trim t:0=1 --execute -d two").succeeded();
    home.feed(
        "produce t --json -d two -X batch.size=5000",
        &home.run("consume t -e --json -d one").succeeded(),
    );
    assert!(home.run("verify t -d one --against two").failed(3).contains("'--records'"));

    let servers =
        ["one", "two"].map(|dir| Server::at(&home.0.path().join(dir), &["--listen", "127.0.0.1:0"]));
    for first in ["-d one".to_owned(), format!("-b {}", servers[0].address())] {
        for second in ["two", servers[1].address()] {
            let rows = home.run(&format!("verify t {first} --against {second} --records --json")).json();
            assert_eq!((&rows[0]["records"], &rows[0]["equal"]), (&3_000.into(), &true.into()), "{rows:?}");
        }
    }
    home.feed(&format!("produce t --timestamp 1700000000000 -b {}", servers[0].address()), "left\n");
    home.feed(&format!("produce t --timestamp 1700000000000 -b {}", servers[1].address()), "right\n");
    let output = home.run("verify t -d two --against one --records");
    assert!(!output.failed(3).contains("'--records'"));
    let line = output.out.lines().next().unwrap();
    assert!(
        line.starts_with("difference: t-0: offset 3001: the value differs (two: offset 3001 has 5 bytes"),
        "{line}"
    );
    assert!(line.contains("| one: offset 3001 has 4 bytes"), "{line}");
}

#[test]
fn the_first_field_that_differs_is_named_with_both_offsets() {
    const CHANGES: [&str; 7] = ["key", "value", "headers", "timestamp", "shorter", "later", "nothing"];
    let mut random = Random::new();
    let (mut originals, mut copies, mut cases) = (Vec::new(), Vec::new(), Vec::new());
    for change in CHANGES.into_iter().cycle().take(sampled(21, 350)) {
        // Records that are equal in every field make it hard to find where a copy begins.
        let step = usize::from(change != "later");
        let original = Vec::from_iter(
            (0..2 + random.below(9))
                .map(|index| record("k", Some(["x", "y"][random.below(2)]), index * step)),
        );
        let at = random.below(original.len() - 1) + 1 - step;
        let mut copy = original.clone();
        match change {
            "key" | "value" => copy[at][change] = if random.one_in(2) { Value::Null } else { "".into() },
            "headers" => copy[at][change] = json!([{"key": "h", "value": null}]),
            "timestamp" => copy[at][change] = 1_600_000_000_000_u64.into(),
            "shorter" => copy.truncate(at),
            "later" => drop(copy.drain(..at)),
            _ => {}
        }
        let shift = 1 + random.below(3);
        copies.push([vec![record("trimmed", None, 0); shift], copy].concat());
        originals.push(original);
        cases.push((change, at, shift));
    }
    let home = Home::new();
    home.write("one", "", "", &originals);
    home.write("two", "", "-z lz4 -X batch.size=100", &copies);
    let trims: String =
        cases.iter().enumerate().map(|(at, (.., shift))| format!(" t:{at}={shift}")).collect();
    home.run(&format!("offsets trim --execute -d two {trims}")).succeeded();

    let [forward, backward, overlap] =
        ["-d one --against two", "-d two --against one", "-d one --against two --overlap"]
            .map(|it| home.findings(it));
    for (partition, &(change, at, shift)) in cases.iter().enumerate() {
        let case = format!("{change} at {at} in {:?}", originals[partition]);
        let only = |found: &BTreeMap<usize, Vec<Value>>| match found.get(&partition).map(Vec::as_slice) {
            Some([only]) => only.clone(),
            other => panic!("{case}: {other:?}"),
        };
        match change {
            "nothing" => {
                assert!(!forward.contains_key(&partition) && !backward.contains_key(&partition), "{case}");
            }
            "shorter" | "later" => {
                let last = originals[partition].len() - 1;
                let lacking = if change == "later" { json!([0, at - 1]) } else { json!([at, last]) };
                for found in [only(&forward), only(&backward)] {
                    assert_eq!(json!([found["offset"], found["last_offset"]]), lacking, "{case}");
                    assert_eq!(found["held"][0], json!({"sides": ["one"], "what": "has them"}), "{case}");
                }
            }
            field => {
                let named = |found: Value| json!([found["field"], found["offsets"]]);
                assert_eq!(named(only(&forward)), json!([field, [at, at + shift]]), "{case}");
                assert_eq!(named(only(&backward)), json!([field, [at + shift, at]]), "{case}");
                assert_eq!(only(&overlap), only(&forward), "{case}");
            }
        }
        if matches!(change, "nothing" | "shorter") {
            assert!(!overlap.contains_key(&partition), "{case}: {overlap:?}");
        }
    }
}

/// What a cleaner leaves that has come as far as `point`.
fn cleaned(log: &[Value], point: usize, drops_tombstones: bool) -> Vec<Value> {
    let is_removed = |at: usize| {
        let is_replaced = log[at + 1..point].iter().any(|later| later["key"] == log[at]["key"]);
        is_replaced || (drops_tombstones && log[at]["value"].is_null())
    };
    (0..log.len()).filter(|at| *at >= point || !is_removed(*at)).map(|at| log[at].clone()).collect()
}

/// The last record of each key that is not deleted.
fn table(log: &[Value]) -> BTreeMap<&str, &Value> {
    let mut table: BTreeMap<_, _> =
        log.iter().map(|record| (record["key"].as_str().unwrap(), record)).collect();
    table.retain(|_, record| !record["value"].is_null());
    table
}

#[test]
fn compacted_copies_must_have_the_same_last_record_of_each_key() {
    const CHANGES: [&str; 4] = ["nothing", "behind", "lost", "altered"];
    let mut random = Random::new();
    let (mut originals, mut copies) = (Vec::new(), Vec::new());
    for change in CHANGES.into_iter().cycle().take(sampled(24, 400)) {
        let per_ms = 1 + random.below(4);
        // Both sides keep the first record, so they always have one in common.
        let mut log = vec![record("first", Some("kept"), 0)];
        for index in 1..3 + random.below(12) {
            let value = if random.one_in(4) { None } else { Some(index.to_string()) };
            log.push(record(["a", "b", "c", "d"][random.below(4)], value.as_deref(), index / per_ms));
        }
        let mut copied = log.clone();
        let key = log.last().unwrap()["key"].clone();
        match change {
            "behind" => copied.truncate(1 + random.below(log.len())),
            "lost" => drop(copied.pop()),
            "altered" => copied.iter_mut().rfind(|it| it["key"] == key).unwrap()["value"] = "other".into(),
            _ => {}
        }
        let drops_tombstones = change == "nothing" && random.one_in(2);
        originals.push(cleaned(&log, random.below(log.len() + 1), drops_tombstones));
        copies.push(cleaned(&copied, random.below(copied.len() + 1), drops_tombstones));
    }
    let home = Home::new();
    // As a cleaner would, the markers leave offsets without a record.
    home.write("one", COMPACT, "--transactional-id x", &originals);
    home.write("two", COMPACT, "--transactional-id x", &copies);
    for sides in ["-d one --against two", "-d two --against one"] {
        let [whole, overlap] = [home.findings(sides), home.findings(&format!("{sides} --overlap"))];
        for (partition, (original, copy)) in originals.iter().zip(&copies).enumerate() {
            let case = format!("{sides}: {} | {}", json!(original), json!(copy));
            let change = CHANGES[partition % CHANGES.len()];
            if table(original) != table(copy) {
                assert!(whole.contains_key(&partition), "{case}");
            }
            if change == "nothing" {
                assert_eq!(whole.get(&partition), None, "{case}");
            }
            // If both end in the same millisecond, nothing may tell which side has replaced the other's last record.
            let is_ambiguous = original.last().unwrap()["timestamp"] == copy.last().unwrap()["timestamp"]
                && !original.starts_with(copy);
            if change == "nothing" || (change != "altered" && !is_ambiguous) {
                assert_eq!(overlap.get(&partition), None, "{case}");
            }
        }
    }
}

#[test]
fn in_a_compacted_topic_a_missed_tombstone_a_lost_key_and_an_altered_history_are_named() {
    let [old, other, tombstone, new] =
        [("k", Some("old"), 0), ("other", Some("x"), 1), ("k", None, 2), ("k", Some("new"), 3)]
            .map(|(key, value, time_ms)| record(key, value, time_ms));
    let last = record("last", Some("x"), 4);
    let altered = record("k", Some("altered"), 0);
    let logs = |logs: [&[&Value]; 3]| logs.map(|log| Vec::from_iter(log.iter().copied().cloned()));
    let home = Home::new();
    home.write(
        "one",
        COMPACT,
        "",
        &logs([&[&old, &other, &tombstone, &last], &[&old, &other, &new], &[&old, &new]]),
    );
    home.write("two", COMPACT, "", &logs([&[&old, &other, &last], &[&new], &[&altered, &new]]));
    for flags in ["", "--overlap"] {
        let found = home.findings(&format!("-d one --against two {flags}"));
        let summary = |partition| json!([found[&partition][0]["what"], found[&partition][0]["offset"]]);
        assert_eq!(summary(0), json!(["the value differs in the last record of a key", 2]));
        assert_eq!(summary(1), json!(["the last record of its key is not in every copy", 1]));
        assert_eq!(summary(2), json!(["the value differs", 0]));
    }
}

#[test]
fn other_timestamps_do_not_hide_another_value() {
    let home = Home::new();
    home.feed("produce t -d one --timestamp 1700000000000", "a\nb\nc\n");
    home.feed("produce t -d two", "a\nb\nx\n");
    let found = &home.findings("-d one --against two")[&0];
    let what = Vec::from_iter(found.iter().map(|finding| finding["what"].as_str().unwrap()));
    assert_eq!(what, ["only the timestamp differs in 2 records", "the value differs"]);
}

#[test]
fn other_numbers_of_partitions_and_corrupt_batches_are_not_equal() {
    let home = Home::new();
    let log = vec![record("k", Some("a long enough value"), 0)];
    home.write("one", "", "", std::slice::from_ref(&log));
    home.write("two", "", "", &[log, Vec::new()]);
    let refused = home.run("verify t -d one --against two --records --overlap");
    assert!(
        refused.code == Some(3) && refused.out.contains("so its records were not compared"),
        "{refused:?}"
    );
    home.run("verify t:0 -d one --against two --records").succeeded();

    let segment = home.0.path().join("two/t-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[75] ^= 1;
    fs::write(segment, bytes).unwrap();
    let damaged = home.run("verify t:0 -d one --against two --records");
    assert!(damaged.code != Some(0) && damaged.out.contains("t-0: "), "{damaged:?}");
}

#[test]
fn an_open_transaction_leaves_the_comparison_unfinished() {
    let home = Home::new();
    let source = Server::start(&[]);
    let at = format!("-b {}", source.address());
    home.feed(&format!("produce t {at}"), "a\n");
    home.feed("produce t --json -d copy", &home.run(&format!("consume t -e --json {at}")).succeeded());
    let line = format!("produce t --transactional-id x {at}");
    let _producer = Process::with_input(klamm().args(line.split(' ')), "open\n");
    eventually_blocking("the record is in the log", || {
        home.run(&format!("consume t -e --uncommitted {at}")).out.contains("open")
    });
    let output = home.run(&format!("verify t {at} --against copy --records"));
    assert!(
        output.code == Some(1) && output.out.contains("offset 1: a transaction is still open"),
        "{output:?}"
    );
    let warning = home.run(&format!("verify t {at} --against copy --records --overlap")).failed(0);
    assert!(warning.contains("a transaction is still open"), "{warning}");
}

#[test]
fn groups_are_equal_if_they_stand_before_the_same_record() {
    let home = Home::new();
    home.feed("produce t -d one", "a\nb\nc\n");
    home.feed("produce t -d two", "deleted\n");
    home.run("offsets trim t:0=1 --execute -d two").succeeded();
    home.feed("produce t --json -d two", &home.run("consume t -e --json -d one").succeeded());
    for (dir, group, count) in
        [("one", "same", 1), ("two", "same", 1), ("one", "other", 2), ("two", "other", 1)]
    {
        home.run(&format!("consume t -g {group} -c {count} -d {dir}")).succeeded();
    }
    let output = home.run("verify t -d one --against two --records --all --quiet");
    output.failed(3);
    let differences = Vec::from_iter(output.out.lines().filter(|line| line.starts_with("difference")));
    assert_eq!(
        differences,
        ["difference: group other: the record at the offset in t-0 differs (one: 2 | two: 2)"]
    );
}
