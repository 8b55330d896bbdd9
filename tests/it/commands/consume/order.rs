//! `consume --json` and `consume --since` merge partitions by time. No reader passes deleted records in silence.

use serde_json::json;

use super::{Target, on_both};
use crate::support::random::Random;

/// Each value is its age in minutes. Partition 0 has one that is out of order.
fn fill(target: &Target) {
    target.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    for (partition, minutes) in [("1", 9), ("0", 8), ("1", 7), ("0", 5), ("0", 6), ("1", 4)] {
        target.produce(&["t", "-p", partition, "--timestamp", &format!("-{minutes}m")], minutes.to_string());
    }
}

fn values(target: &Target, flags: &[&str]) -> String {
    let records = target.run(&[&["consume", "t", "--json"], flags].concat()).json();
    records.iter().map(|record| record["value"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn partitions_are_merged_by_time_and_each_keeps_its_order() {
    on_both(|target| {
        fill(target);
        assert_eq!(values(target, &["-e"]), "987564");
        assert_eq!(values(target, &["-c", "3"]), "987");
        assert_eq!(values(target, &["-o", "1:2"]), "75");
        assert_eq!(values(target, &["-e", "--grep", "[4-7]", "--audit", "audit"]), "7564");
        assert_eq!(target.run(&["consume", "t", "-e", "--since", "510s", "-f", "%s"]).succeeded(), "87564");
        let follower = target.start(&["consume", "t", "--since", "1h"]);
        assert_eq!(String::from_iter((0..6).map(|_| follower.line())), "987564");
        target.produce(&["t", "-p", "0"], "0");
        assert_eq!(follower.line(), "0");
    });
}

#[test]
fn threads_merge_large_partitions_as_one_does() {
    let mut random = Random::new();
    let mut record = |number: usize| {
        // Now and then a time is out of order, or a value is left to the thread that prints.
        let timestamp = 1_700_000_000_000 + number / 3 - if number % 5_000 == 250 { 900 } else { 0 };
        let value =
            if number.is_multiple_of(3_000) { "text".to_owned() } else { json!({ "n": number }).to_string() };
        format!("{}\n", json!({ "partition": random.below(3), "value": value, "timestamp": timestamp }))
    };
    let lines: String = (0..30_000).map(&mut record).collect();
    on_both(|target| {
        target.run(&["topics", "create", "t", "-p", "3"]).succeeded();
        target.produce(&["t", "--json", "--keep-partition", "-X", "batch.size=50000"], &lines);
        for flags in [&["--json"][..], &["--json", "--grep", "77"], &["--since", "2020-01-01", "--jq", ".n"]]
        {
            let consume = [&["consume", "t", "-e"], flags].concat();
            let [threads, one] = [&[][..], &["-u"]].map(|flag| target.run(&[&consume, flag].concat()));
            assert!(
                threads.out.lines().count() > 500 && (&threads.out, threads.code) == (&one.out, one.code),
                "{flags:?}"
            );
        }
    });
}

#[test]
fn a_new_key_gets_its_newest_record_last() {
    on_both(|target| {
        target.run(&["topics", "create", "moves", "-p", "2"]).succeeded();
        target.produce(&["moves", "-p", "1", "--timestamp", "-1m"], r#"{"sku":"a","stock":1}"#);
        target.produce(&["moves", "-p", "0"], r#"{"sku":"a","stock":2}"#);
        let moves = target.run(&["consume", "moves", "-e", "--json"]).succeeded();
        target.produce(&["stock", "--json", "--key-field", ".sku"], moves);
        assert_eq!(target.run(&["get", "stock", "a", "--jq", ".stock"]).succeeded(), "2\n");
    });
}

#[test]
fn records_that_were_deleted_unread_give_exit_code_3_once() {
    on_both(|target| {
        target.produce(&["t"], "0\n");
        let group = ["consume", "t", "-g", "g", "-e"];
        let pipe = ["pipe", "t", "u", "-g", "p", "-e", "--", "cat"];
        target.run(&group).succeeded();
        target.run(&pipe).succeeded();
        target.produce(&["t"], "1\n2\n3\n");
        target.run(&["offsets", "trim", "t:0=3", "--execute"]).succeeded();
        for arguments in [&group[..], &pipe] {
            assert!(target.run(arguments).failed(3).contains("expired or were trimmed unread, from 1 to 2"));
            target.run(arguments).succeeded();
        }
        assert_eq!(target.run(&["consume", "u", "-e"]).succeeded(), "0\n3\n");
        let output = target.run(&["consume", "t", "-e", "-o", "1"]);
        assert_eq!((output.code, output.out.as_str()), (Some(3), "3\n"));
        assert_eq!(target.run(&["consume", "t", "-e", "-o", "0"]).succeeded(), "3\n");
    });
}
