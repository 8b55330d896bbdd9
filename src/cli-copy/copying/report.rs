//! Prints the report of a copy, and gives the exit code that follows from it.

use std::io;

use klamm_cli_base::buckets::WithTraffic;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::{Output, Severity, Table};
use klamm_copier::{Report, SkippedItem};
use klamm_types::{ByteSize, duration_of_ms, plural, print_duration};

/// A copy that follows its source can only be ended by a signal, so it need not be complete.
pub fn exit_of(report: &Report, is_following: bool) -> Exit {
    if report.has_other_failure() {
        Exit::Failed
    } else if report.has_failed() || !report.gaps.is_empty() {
        Exit::Damage
    } else if report.interrupted && (is_following || !report.complete) {
        Exit::Interrupted
    } else {
        Exit::failed_if(!report.complete && !is_following)
    }
}

pub fn severity_of(item: &SkippedItem) -> Severity {
    if item.is_failure { Severity::Failure } else { Severity::Warning }
}

/// Prints one row for each topic. Errors, gaps and skipped items were printed when they were found.
pub fn print_report(report: &Report, json: bool, output: &mut Output) -> io::Result<()> {
    if json {
        return output.json(&WithTraffic::of(report));
    }
    let mut table = Table::new(["TOPIC", ">PARTITIONS", ">COPIED", ">LAG", ">BEHIND", "STATE"]);
    for topic in report.partitions.chunk_by(|one, other| one.topic == other.topic) {
        let name = &topic[0].topic;
        let state = if topic.iter().any(|partition| partition.error.is_some()) {
            "stopped"
        } else if report.gaps.iter().any(|gap| gap.topic == *name) {
            "gap"
        } else if topic.iter().all(|partition| partition.complete) {
            "complete"
        } else {
            "incomplete"
        };
        let lag: Option<i64> = topic.iter().map(|partition| partition.lag).sum();
        table.row([
            name.to_string(),
            topic.len().to_string(),
            topic.iter().map(|partition| partition.records).sum::<u64>().to_string(),
            lag.map(|lag| lag.to_string()).unwrap_or_default(),
            topic.iter().filter_map(|partition| partition.lag_ms).max().map(lag_text).unwrap_or_default(),
            state.to_owned(),
        ]);
    }
    output.table(&table)?;
    output.info(format_args!(
        "copied {} ({}) and the offsets of {} in {}",
        plural(report.records, "record"),
        ByteSize(report.bytes),
        plural(report.groups, "group"),
        print_duration(std::time::Duration::from_millis(report.elapsed_ms)),
    ));
    Ok(())
}

/// A lag in whole seconds, rounded up.
pub fn lag_text(lag_ms: i64) -> String {
    match lag_ms.saturating_add(999) / 1_000 {
        ..=0 => "0s".to_owned(),
        seconds => print_duration(duration_of_ms(seconds * 1_000)),
    }
}
