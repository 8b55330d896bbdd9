//! A time on a terminal means the same instant when it is pasted into `--since`.

use std::collections::BTreeSet;
use std::process::Command;

use klamm_types::{Clock as _, SystemClock};
use regex::Regex;

use super::WorkingDir;
use super::screens::screen_of;
use crate::support::{run, run_with_input};

/// New York's rule, which needs no database of zones.
const ZONE: &str = "EST5EDT,M3.2.0,M11.1.0";
const SHOWN_TIME: &str = r"(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d| E[SD]T)?";

/// The commands that show the time of the only record of `t`, which is also TIME.
const OF_A_RECORD: [&str; 12] = [
    "tail t -e",
    "consume t -e --cut",
    "consume t -e -f %T{rfc3339}",
    "get t k --all",
    "count t --per 1m",
    "count t --per 1s --sum .",
    "count t --per 1m --json",
    "topics list -l",
    "dump-segment t --batches",
    "dump-segment t --summary",
    "dump-segment t --hex",
    "offsets trim t --until TIME",
];

fn command(cwd: &WorkingDir, line: &str) -> Command {
    let mut command = cwd.command(&Vec::from_iter(line.split(' ')));
    command.args(["-d", "d"]).env("TZ", ZONE);
    command
}

#[track_caller]
fn times_shown_by(cwd: &WorkingDir, line: &str) -> Vec<String> {
    // A message may wrap within a time.
    let shown = Vec::from_iter(screen_of(command(cwd, line), 0).split_whitespace()).join(" ");
    let pattern = Regex::new(SHOWN_TIME).unwrap();
    let times = Vec::from_iter(pattern.find_iter(&shown).map(|time| time.as_str().to_owned()));
    assert!(!times.is_empty(), "{line}: {shown}");
    times
}

/// Writes records at these distances from `time_ms`, with the distances as their values.
fn produce_around(cwd: &WorkingDir, topic: &str, time_ms: i64, distances_ms: &[i64]) {
    let input = String::from_iter(distances_ms.iter().map(|it| format!("{},k,{it};", time_ms + it)));
    run_with_input(&mut command(cwd, &format!("produce {topic} -f %T,%k,%s;")), input).succeeded();
}

fn first_since(cwd: &WorkingDir, time: &str) -> String {
    run(command(cwd, "consume around -e -c 1 -f %s").args(["--since", time])).succeeded()
}

#[test]
fn the_time_of_a_record_can_be_pasted_also_in_the_repeated_hour() {
    // The first two are both 01:30 in New York.
    for (utc, time_ms) in [
        ("2024-11-03T05:30Z", 1_730_611_800_000),
        ("2024-11-03T06:30Z", 1_730_615_400_000),
        ("2024-12-30T02:00Z", 1_735_524_000_000),
    ] {
        let cwd = WorkingDir::new();
        produce_around(&cwd, "t", time_ms, &[0]);
        let mut shown = BTreeSet::new();
        for line in OF_A_RECORD {
            shown.extend(times_shown_by(&cwd, &line.replace("TIME", utc)));
        }
        produce_around(&cwd, "around", time_ms, &[-1, 0, 1]);
        for time in shown {
            assert_eq!(first_since(&cwd, &time), "0", "{utc} is shown as {time}");
        }
    }
}

#[test]
fn the_times_in_reports_and_messages_can_be_pasted() {
    // Less than any mistake about the zone.
    const MARGIN_MS: i64 = 1_500_000;
    let cwd = WorkingDir::new();
    produce_around(&cwd, "around", SystemClock::new().now_ms(), &[-MARGIN_MS, MARGIN_MS]);
    run_with_input(&mut command(&cwd, "produce t --audit counts"), "x").succeeded();
    for line in ["consume t -e -g g --audit counts", "backup safe t"] {
        run(&mut command(&cwd, line)).succeeded();
    }
    for line in [
        "count t --since +1d",
        "dump-segment t --since +1d",
        "audit counts --all",
        "backup safe --status",
        "restore safe t --as u --until now",
    ] {
        // The warning about the future also has an example.
        for time in times_shown_by(&cwd, line).iter().filter(|time| *time != "23:30") {
            assert_eq!(first_since(&cwd, time), MARGIN_MS.to_string(), "{line}: {time}");
        }
    }
}
