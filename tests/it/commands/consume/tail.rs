//! `tail` prints the last records in order of time, and follows whatever appears later.

use std::collections::BTreeMap;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::json;

use super::terminal::shown_by;
use super::{Broker, Target, on_both};
use crate::support::in_process::now_ms;
use crate::support::run;

/// Writes records of partition, timestamp and value. Their timestamps must not make retention delete them.
fn write(
    target: &Target,
    topic: &str,
    partitions: &str,
    records: impl IntoIterator<Item = (i64, i64, String)>,
) {
    target.run(&["topics", "create", topic, "-p", partitions, "--config", "retention.ms=-1"]);
    let line = |(partition, timestamp, value)| {
        format!("{}\n", json!({"partition": partition, "timestamp": timestamp, "value": value}))
    };
    target.produce(&[topic, "--json", "--keep-partition"], records.into_iter().map(line).collect::<String>());
}

fn words(target: &Target, line: &str) -> String {
    let arguments: Vec<&str> = ["tail", "-e"].into_iter().chain(line.split(' ')).collect();
    target.run(&arguments).succeeded().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn the_last_records_of_topics_and_partitions_are_merged_by_time() {
    on_both(|target| {
        // Partition 0 has only old records, and the others alternate.
        let partition = |number: i64| if number < 500 { 0 } else { 1 + number % 2 };
        write(
            target,
            "a",
            "3",
            (0..1_000).map(|number| (partition(number), 10 * number, number.to_string())),
        );
        write(target, "ab", "1", [(0, 9_985, "x".to_owned())]);
        for (line, expected) in [
            ("a", "990 991 992 993 994 995 996 997 998 999"),
            ("a -n 0", ""),
            ("a ab a -n 3", "998 x 999"),
            ("^a -3", "998 x 999"),
            ("a:0 -n 2", "498 499"),
            ("a:0 a:1 -n -2", "996 998"),
            ("a -p 2 -n 2", "997 999"),
            ("a -n 4 --grep 77$", "677 777 877 977"),
            ("a -n 3 --where .<3", "0 1 2"),
            ("a -n 3 -c 2", "997 998"),
            ("a -n +499", "498 499"),
            ("a -n +1 --grep ^(1|500|501|502)$", "1 500 501 502"),
            ("a --since 1970-01-01T00:00:09.970Z", "997 998 999"),
            ("a --since 1970-01-01T00:00:09.970Z -n 2", "998 999"),
            ("a --since 1970-01-01T00:00:09.970Z -n 20", "997 998 999"),
            ("-f ab", "x"),
            ("-F ab", "x"),
            ("-fn 2 a -f %i:%p:%o\\n", "0:1:249 1:2:249"),
            ("^b", ""),
        ] {
            assert_eq!(words(target, line), expected, "{line} {}", target.0);
        }
        assert_eq!(target.run(&["tail", "ab", "-e", "--json"]).json()[0]["timestamp"], 9_985);
        assert!(target.run(&["tail", "b", "-e"]).failed(1).contains("topic b does not exist"));
        assert!(target.run(&["tail", "a:3"]).failed(1).contains("has no partition 3"));
        assert!(target.run(&["tail", "a", "-f", "text"]).failed(2).contains("no % directive"));
    });
}

#[test]
fn a_partition_stays_in_the_order_of_its_log_whatever_its_timestamps() {
    on_both(|target| {
        write(target, "t", "1", [30, 10, 40, 20].map(|time| (0, time, time.to_string())));
        assert_eq!(words(target, "t -n 3"), "10 40 20");
        assert_eq!(target.run(&["consume", "t", "-e", "--tail", "3"]).succeeded(), "10\n20\n40\n");
    });
}

#[test]
fn history_is_merged_exactly_even_if_one_partition_is_far_ahead_of_another() {
    on_both(|target| {
        // Each partition is larger than the memory at which it is paused, and they overlap only in the middle.
        target.run(&["topics", "create", "t", "-p", "2", "--config", "retention.ms=-1"]).succeeded();
        let value = "x".repeat(100_000);
        let mut expected = Vec::new();
        for (partition, first) in [("0", 0), ("1", 401)] {
            let times: Vec<i64> = (first..).step_by(2).take(250).collect();
            let lines: String = times.iter().map(|time| format!("{time} {value}\n")).collect();
            target.produce(&["t", "-p", partition, "-f", "%T %s\\n"], lines);
            expected.extend(times);
        }
        expected.sort_unstable();
        let printed = words(target, "t -n +1 -f %T\\n");
        assert_eq!(printed.split(' ').map(|time| time.parse().unwrap()).collect::<Vec<i64>>(), expected);
    });
}

#[test]
fn since_is_local_time() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    let now = now_ms();
    // 2026-01-01 at 00:00 and 09:00 UTC.
    let records = [
        (1_767_225_600_000, "midnight"),
        (1_767_258_000_000, "nine"),
        (now - 3_600_000, "old"),
        (now, "new"),
    ];
    write(&target, "t", "1", records.map(|(time, value)| (0, time, value.to_owned())));
    for (zone, since, expected) in [
        ("UTC", "2026-01-01 08:00", "nine\nold\nnew\n"),
        ("JST-9", "2026-01-01 08:00", "midnight\nnine\nold\nnew\n"),
        ("JST-9", "yesterday", "old\nnew\n"),
        ("UTC", "30m", "new\n"),
    ] {
        let output = run(target.command(&["tail", "t", "-e", "--since", since]).env("TZ", zone));
        assert_eq!(output.succeeded(), expected, "{since} in {zone}");
    }
}

#[test]
fn topics_and_partitions_that_appear_later_are_followed_from_their_beginning() {
    on_both(|target| {
        // In a directory, this also waits for it to be formatted.
        let mut named = target.start(&["tail", "-f", "t"]);
        let matched = target.start(&["tail", "^t", "-n", "0"]);
        named.wait_for_log("waiting for it");
        matched.wait_for_log("waiting for");
        let numbers: Vec<String> = (0..20).map(|number| number.to_string()).collect();
        target.produce(&["t"], numbers.join("\n"));
        let both_print =
            |line: &str| assert_eq!([named.line(), matched.line()], [line, line], "{}", target.0);
        numbers.iter().for_each(|number| both_print(number));
        target.produce(&["other"], "unwanted\n");
        target.produce(&["two"], "second topic\n");
        assert_eq!(matched.line(), "second topic");
        target.run(&["topics", "alter", "t", "--partitions", "3"]).succeeded();
        target.produce(&["t", "-p", "2"], "added\n");
        both_print("added");
        for (count, last) in [("1", "0"), ("4", "3")] {
            target.run(&["topics", "delete", "t", "--execute"]).succeeded();
            target.run(&["topics", "create", "t", "-p", count]).succeeded();
            for partition in ["0", last] {
                target.produce(&["t", "-p", partition], format!("{partition} of {count}"));
                both_print(&format!("{partition} of {count}"));
            }
        }
        named.wait_for_log("deleted");
        assert_eq!(named.stop_with(Signal::SIGINT).code, Some(130));
    });
}

#[test]
fn new_records_are_merged_within_the_window() {
    on_both(|target| {
        write(target, "t", "2", [(0, 1, "first".to_owned())]);
        let tail = target.start(&["tail", "t", "--window", "1h"]);
        assert_eq!(tail.line(), "first");
        write(target, "t", "2", [(0, 20, "20".to_owned()), (0, 40, "40".to_owned())]);
        write(target, "t", "2", [(1, 10, "10".to_owned()), (1, 30, "30".to_owned())]);
        let witness = target.start(&["tail", "t", "-n", "+1", "--grep", "0"]);
        assert_eq!([(); 4].map(|()| witness.line()), ["10", "20", "30", "40"]);
        // A new partition ends the window.
        target.run(&["topics", "alter", "t", "--partitions", "3"]).succeeded();
        assert_eq!([(); 4].map(|()| tail.line()), ["10", "20", "30", "40"], "{}", target.0);
    });
}

#[test]
fn tail_outlasts_its_broker() {
    let mut broker = Broker::new();
    let target = broker.target.clone();
    target.produce(&["t"], "before\n");
    let tails = [target.start(&["tail", "^t"]), Target::dir(broker.dir.path()).start(&["tail", "^"])];
    tails.iter().for_each(|tail| assert_eq!(tail.line(), "before"));
    broker.stop(Signal::SIGKILL);
    tails[0].wait_for_log("; retrying");
    broker.start();
    for topic in ["t", "two"] {
        target.produce(&[topic], topic);
        tails.iter().for_each(|tail| assert_eq!(tail.line(), topic));
    }
}

#[test]
fn the_last_records_of_kafkas_transactions_are_the_last_that_consume_prints() {
    let target = Target::dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka/clean"));
    for topic in ["transactions", "open-transaction"] {
        for flags in [&["-f", "%o %a{transactional-bit} %x %s\\n"][..], &["--json", "--uncommitted"]] {
            let all = target.run(&[&["consume", topic, "-e", "-p", "0"], flags].concat()).succeeded();
            let all: Vec<&str> = all.lines().collect();
            for count in [1, 2, 5, 100] {
                let last = target
                    .run(&[&["tail", topic, "-e", "-p", "0", "-n", &count.to_string()], flags].concat())
                    .succeeded();
                assert_eq!(
                    last.lines().collect::<Vec<_>>(),
                    all[all.len().saturating_sub(count)..],
                    "{topic} {count}"
                );
            }
        }
    }
}

#[test]
fn a_terminal_gets_time_position_key_and_colors() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t", "-K", "|", "--timestamp", "2026-01-01T00:00Z"], "k\x1b[2J|{\"a\":1}\n");
    let show = |flags: &[&str], variables: BTreeMap<&str, &str>| {
        let mut command = target.command(&[&["tail", "t", "-e"], flags].concat());
        command.env("TZ", "JST-9").env("TERM", "xterm").env_remove("NO_COLOR").envs(variables);
        String::from_utf8(shown_by(command)).unwrap()
    };
    let plain = "2026-01-01 09:00:00.000 0@0 k\\x1b[2J {\"a\":1}\n";
    assert_eq!(show(&[], [("NO_COLOR", "1")].into()), plain);
    assert_eq!(show(&["--color", "never"], [].into()), plain);
    assert!(show(&[], [].into()).contains("\x1b[38;5;32m\"a\"\x1b[0m"));
    assert_eq!(show(&["-f", "%k"], [].into()), "k\\x1b[2J");
    assert_eq!(target.run(&["tail", "t", "-e"]).succeeded(), "{\"a\":1}\n");
}
