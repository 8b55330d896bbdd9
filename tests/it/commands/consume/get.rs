//! `get` prints the newest value of a key, and exits with 4 if there is none.

use std::os::unix::fs::FileExt as _;

use serde_json::json;

use super::{Broker, Target, on_both};
use crate::support::Process;
use crate::support::random::Random;

#[test]
fn the_newest_value_is_found_however_far_back_it_is() {
    on_both(|target| {
        target.run(&["topics", "create", "t", "-p", "3"]).succeeded();
        let others: String = (0..9_000).map(|number| format!("k{}:{number}\n", number % 100)).collect();
        target.produce(&["t", "-K", ":", "-Z"], format!("old:1\nold:2\ngone:1\ngone:\n-1:minus\n{others}"));
        let get = |arguments: &[&str]| target.run(&[&["get", "t"], arguments].concat());
        assert_eq!(get(&["old"]).succeeded(), "2\n");
        assert_eq!(get(&["-1"]).succeeded(), "minus\n");
        assert_eq!(get(&["k7", "-f", "%k=%s"]).succeeded(), "k7=8907");
        assert_eq!(get(&["6f6c64", "--key-encoding", "hex", "--json"]).json()[0]["value"], "2");
        assert_eq!(get(&["b2xk", "--key-encoding", "base64", "--all"]).succeeded(), "1\n2\n");
        assert_eq!(get(&["k7", "--all", "-A"]).succeeded().lines().count(), 90);
        assert_eq!(get(&["gone", "--all", "-Z"]).succeeded(), "1\nNULL\n");
        let output = get(&["gone"]);
        assert_eq!(output.out, "");
        assert!(output.failed(4).contains("is a tombstone"));
        assert!(get(&["k"]).failed(4).contains("is not in topic t"));
        assert!(get(&["k", "--all", "-A"]).failed(4).contains("is not in topic t"));
        assert!(get(&["xy", "--key-encoding", "hex"]).failed(2).contains("--key-encoding"));
        assert!(target.run(&["get", "u", "k"]).failed(1).contains("topic u does not exist"));
    });
}

#[test]
fn keys_of_other_partitioners_are_found() {
    on_both(|target| {
        target.run(&["topics", "create", "t", "-p", "7"]).succeeded();
        target.produce(&["t", "-k", "a", "--partitioner", "crc32", "--timestamp", "-1h"], "crc");
        assert_eq!(target.run(&["get", "t", "a"]).succeeded(), "crc\n");
        assert_eq!(target.run(&["get", "t", "a", "--partitioner", "crc32"]).succeeded(), "crc\n");
        target.run(&["get", "t", "a", "--partitioner", "murmur2"]).failed(4);
        target.produce(&["t", "-k", "a", "-p", "0", "--timestamp", "-1m"], "newest");
        target.produce(&["t", "-k", "a", "-p", "6", "--timestamp", "-2h"], "oldest");
        assert_eq!(target.run(&["get", "t", "a"]).succeeded(), "newest\n");
        assert_eq!(target.run(&["get", "t:6", "a"]).succeeded(), "oldest\n");
        assert_eq!(target.run(&["get", "t", "a", "-A", "--all"]).succeeded(), "oldest\ncrc\nnewest\n");
    });
}

#[test]
fn each_key_has_the_value_of_the_table_whatever_its_partitions_and_times() {
    let mut random = Random::new();
    // Few different times, so that some are equal, and in no order. Most records only make the partitions long.
    let record = |number: usize| {
        let key = if random.below(40) == 0 { format!("k{}", random.below(12)) } else { "other".to_owned() };
        let value = if random.below(6) == 0 { None } else { Some(format!("v{number}")) };
        let timestamp = 1_700_000_000_000 + random.below(9) + number / 300;
        format!(
            "{}\n",
            json!({ "partition": random.below(4), "key": key, "value": value, "timestamp": timestamp })
        )
    };
    let lines: String = (0..3_000).map(record).collect();
    on_both(|target| {
        target.run(&["topics", "create", "t", "-p", "4"]).succeeded();
        target.produce(&["t", "--json", "--keep-partition", "-X", "batch.size=2000"], &lines);
        let table = target.run(&["get", "t", "--table", "-K", "="]).succeeded();
        for key in (0..12).map(|number| format!("k{number}")) {
            let expected = table.lines().find(|line| line.starts_with(&format!("{key}=")));
            let output = target.run(&["get", "t", &key, "-K", "="]);
            assert_eq!(
                (output.out.lines().next(), output.code),
                (expected, Some(expected.map_or(4, |_| 0))),
                "{key}"
            );
        }
    });
}

#[test]
fn a_recent_key_is_found_without_the_old_records_of_other_partitions() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    target.produce(&["t", "-p", "0", "-k", "b", "--timestamp", "-2h"], "corrupt");
    target.produce(
        &["t", "-p", "0", "-k", "b", "--timestamp", "-1h", "-X", "batch.size=5000"],
        "old\n".repeat(9_000),
    );
    target.produce(&["t", "-p", "1", "-k", "a"], "new");
    let path = dir.path().join("t-0/00000000000000000000.log");
    std::fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(b"x", 70).unwrap();
    let output = target.run(&["get", "t", "a"]);
    assert_eq!((output.succeeded().as_str(), output.err.as_str()), ("new\n", ""));
    target.run(&["get", "t", "c"]).failed(3);
}

#[test]
fn values_of_open_and_aborted_transactions_do_not_count() {
    let broker = Broker::new();
    let targets = [broker.target.clone(), Target::dir(broker.dir.path())];
    targets[0].produce(&["t", "-k", "a"], "committed");
    let watcher = targets[0].start(&["tail", "t", "-n", "+2", "--uncommitted"]);
    let mut command = targets[0].command(&["produce", "t", "-k", "a", "--transactional-id", "x"]);
    let open = Process::with_input(&mut command, &"pending\n".repeat(500));
    (0..500).for_each(|_| assert_eq!(watcher.line(), "pending"));
    for target in &targets {
        assert_eq!(target.run(&["get", "t", "a"]).succeeded(), "committed\n", "{}", target.0);
        assert_eq!(target.run(&["get", "t", "a", "--uncommitted"]).succeeded(), "pending\n");
        assert_eq!(target.run(&["tail", "t", "-e"]).succeeded(), "committed\n", "{}", target.0);
    }
    let tails = targets.each_ref().map(|target| target.start(&["tail", "t"]));
    tails.iter().for_each(|tail| assert_eq!(tail.line(), "committed"));
    drop(open);
    // A new producer with the same id aborts the transaction.
    targets[0].produce(&["t", "-k", "b", "--transactional-id", "x"], "next");
    tails.iter().for_each(|tail| assert_eq!(tail.line(), "next"));
    assert_eq!(targets.map(|target| target.run(&["get", "t", "a"]).succeeded()), ["committed\n"; 2]);
}

#[test]
fn an_open_transaction_hides_all_later_records_however_far_back_it_begins() {
    let broker = Broker::new();
    let targets = [broker.target.clone(), Target::dir(broker.dir.path())];
    targets[0].produce(&["t", "-K", ":"], "a:old");
    let watcher = targets[0].start(&["tail", "t", "-n", "+2", "--uncommitted"]);
    let mut command = targets[0].command(&["produce", "t", "-K", ":", "--transactional-id", "x"]);
    let mut open = Process::with_input(&mut command, "b:open\n");
    assert_eq!(watcher.line(), "open");
    targets[0].produce(&["t", "-K", ":"], "a:new");
    targets[0].produce(&["t", "-K", ":"], "c:later\n".repeat(100));
    for target in &targets {
        let output = target.run(&["get", "t", "a"]);
        assert!(
            output.err.contains("from offset 1 on") && output.err.contains("--uncommitted"),
            "{output:?}"
        );
        assert_eq!(output.succeeded(), "old\n");
        assert!(target.run(&["get", "t", "c"]).failed(4).contains("open transaction"));
        assert!(target.run(&["get", "t", "c", "--all"]).failed(4).contains("open transaction"));
        let output = target.run(&["get", "t", "a", "--uncommitted"]);
        assert_eq!((output.out.as_str(), output.err.as_str()), ("new\n", ""));
        assert_eq!(target.run(&["consume", "t", "--tail", "2", "-e"]).succeeded(), "old\n");
    }
    let tails = targets.each_ref().map(|target| target.start(&["tail", "t", "-n", "2"]));
    tails.iter().for_each(|tail| assert_eq!(tail.line(), "old"));
    open.finish().succeeded();
    tails.iter().for_each(|tail| assert_eq!([tail.line(), tail.line()], ["open", "new"]));
}

#[test]
fn a_corrupt_batch_hides_only_the_values_before_it() {
    let broker = Broker::new();
    for line in ["a:stale", "b:stale", "a:corrupt", "b:newest"] {
        broker.target.produce(&["t", "-K", ":"], line);
    }
    let path = broker.dir.path().join("t-0/00000000000000000000.log");
    let at = std::fs::read(&path).unwrap().windows(7).position(|window| window == b"corrupt").unwrap();
    std::fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(b"x", at as u64).unwrap();
    for target in [broker.target.clone(), Target::dir(broker.dir.path())] {
        let output = target.run(&["get", "t", "a"]);
        assert_eq!((output.code, output.out.as_str()), (Some(3), ""), "{output:?}");
        let output = target.run(&["get", "t", "b"]);
        assert!(output.err.contains("older records are damaged"), "{output:?}");
        assert_eq!(output.succeeded(), "newest\n");
        let output = target.run(&["tail", "t", "-e"]).failed(3);
        assert!(output.contains("'klamm consume t -p 0 -o 3 -"), "{output}");
    }
}
