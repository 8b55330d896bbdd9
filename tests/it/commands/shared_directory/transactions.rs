//! The transaction of a killed writer: what readers say of it, and `klamm transactions -d`.

use serde_json::Value;

use super::*;
use crate::support::{CommandOutput, eventually_blocking};

/// Topic `t` with a committed record at offset 0, its marker, an open transaction of `app` from offset 2, and a record
/// after it.
fn blocked() -> Dir {
    let dir = Dir::new();
    dir.output_of("produce t --transactional-id app", "before\n");
    let mut writer = dir.start("produce t --transactional-id app");
    writer.write("open\n");
    eventually_blocking("the transaction is open", || {
        dir.output_of("consume t -e --uncommitted", "").contains("open")
    });
    dir.output_of("produce t", "after\n");
    writer.stop_with(Signal::SIGKILL);
    dir
}

fn transactions(dir: &Dir, line: &str) -> CommandOutput {
    dir.run(&format!("transactions {line} -d {}", dir.path.display()), "")
}

#[test]
fn the_files_show_what_a_broker_shows_and_stay_unchanged() {
    let dir = blocked();
    let lines =
        ["list --state ongoing --json", "describe app --json", "producers t --json", "terminate app --json"];
    let state =
        || Vec::from_iter(entries(&dir.path).into_iter().map(|(path, it)| (path, it.modified().unwrap())));
    let before = state();
    let of_files = lines.map(|line| transactions(&dir, line).succeeded());
    transactions(&dir, "find-hanging --longer-than 1ms").succeeded();
    assert!(transactions(&dir, "abort t:0=2").failed(1).contains("belongs to app"));
    assert_eq!(state(), before);
    assert_eq!(serde_json::from_str::<Value>(&of_files[0]).unwrap()["id"], "app");
    let (_server, address) = dir.listening();
    assert_eq!(lines.map(|line| dir.output_of(&format!("transactions {line} -b {address}"), "")), of_files);
}

#[test]
fn terminate_and_abort_release_the_later_records() {
    for line in ["terminate app --execute", "abort t:0=2 --force --execute"] {
        let dir = blocked();
        transactions(&dir, line).succeeded();
        assert_eq!(dir.output_of("consume t -e", ""), "before\nafter\n", "{line}");
        assert_eq!(transactions(&dir, "producers t --open --json").succeeded(), "");
    }
}

#[test]
fn an_abort_names_a_missing_topic_or_partition() {
    let dir = blocked();
    let error = transactions(&dir, "abort other:0=2 t:7=2 --execute").failed(1);
    assert!(
        error.contains("topic other does not exist") && error.contains("t has no partition 7"),
        "{error}"
    );
}

#[test]
fn groups_report_which_transaction_they_wait_for() {
    let dir = blocked();
    for line in ["consume t -g g -e", "consume t -g g --idle 2s", "pipe t copy -g p -e -- cat"] {
        let output = dir.run(line, "");
        output.succeeded();
        let message = output.err;
        assert!(
            message.contains("t-0: an open transaction hides the records from offset 2 on"),
            "{line}: {message}"
        );
    }
    assert!(dir.run("consume t -g all -e --uncommitted", "").err.is_empty());
    let lag = dir.run("groups lag g --json", "");
    assert_eq!(serde_json::from_str::<Value>(&lag.succeeded()).unwrap()["transaction"], "app");
    let message = lag.err;
    dir.output_of(message.split('\'').nth(1).unwrap().strip_prefix("klamm ").unwrap(), "");
    let read = dir.run("consume t -g g -e", "");
    assert_eq!((read.succeeded().as_str(), read.err.as_str()), ("after\n", ""));
}

#[test]
fn a_worker_that_should_end_reports_that_it_waits_for_an_open_transaction() {
    let dir = blocked();
    let mut command = klamm();
    command.args(["work", "t", "-g", "w", "-e", "-d"]).arg(&dir.path).args(["--", "cat"]);
    let warning = Process::start(&mut command).log_line();
    assert!(warning.contains("t-0: an open transaction hides the records from offset 2 on"), "{warning}");
}

#[test]
fn a_range_that_an_open_transaction_ends_early_gets_a_warning() {
    let dir = blocked();
    let check = |target: &str| {
        for (range, is_warned) in [("0:2", false), ("0:3", true), (":end", true), ("@-1h:@+2h", true)] {
            let output = dir.run(format!("consume t -o {range} {target}").trim_end(), "");
            assert_eq!(output.succeeded(), "before\n", "{range} {target}");
            assert_eq!(
                output.err.contains("hides the records from offset 2 on"),
                is_warned,
                "{range} {target}"
            );
        }
    };
    check("");
    let (_server, address) = dir.listening();
    check(&format!("-b {address}"));
}
