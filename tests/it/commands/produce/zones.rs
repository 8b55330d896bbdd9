//! The zone of times that have none, in lines and in flags.

use super::{LogDir, run_with, words};
use crate::support::CommandOutput;

const TOKYO: &str = "JST-9";
const LINES: &str = "{\"t\":\"2026-01-01 09:30:00\"}\n{\"t\":\"2026-01-01 11:30:00\"}\n";

fn in_zone(dir: &LogDir, zone: &str, line: &str) -> CommandOutput {
    run_with(dir.command(&words(line)).env("TZ", zone), LINES.as_bytes())
}

#[test]
fn the_times_of_lines_are_local_unless_a_zone_is_named() {
    for (zone, flag, time) in [
        (TOKYO, "", "00:30"),
        ("UTC", "", "09:30"),
        (TOKYO, "--time-zone UTC", "09:30"),
        (TOKYO, "--time-zone local", "00:30"),
        (TOKYO, "--time-zone -05:00", "14:30"),
    ] {
        let dir = LogDir::new();
        assert_eq!(in_zone(&dir, zone, &format!("produce t --timestamp-field .t {flag}")).failed(0), "");
        assert!(dir.consume("t", "%T{rfc3339}").starts_with(&format!("2026-01-01T{time}")), "{zone} {flag}");
    }
}

#[test]
fn flags_are_local_unless_a_zone_is_named() {
    let dir = LogDir::new();
    in_zone(&dir, "UTC", "produce t --timestamp-field .t").succeeded();
    for (flags, offsets) in [
        ("--since 2026-01-01T19:00", "1"),
        ("--since 01/Jan/2026:10:00:00 --time-zone UTC", "1"),
        ("-o @2026-01-01T19:00", "1"),
        ("-o @2026-01-01T19:00 --time-zone local", "1"),
        ("-o @2026-01-01T09:00:00Z:@2026-01-01T10:00:00Z", "0"),
    ] {
        let read = in_zone(&dir, TOKYO, &format!("consume t -e -f %o {flags}"));
        assert_eq!((&*read.succeeded(), &*read.err), (offsets, ""), "{flags}");
    }
    assert_eq!(in_zone(&dir, TOKYO, "offsets get t --at 2026-01-01T19:00 --json").json()[0]["offset"], 1);
    assert!(in_zone(&dir, TOKYO, "count t --time-zone Mars/Base").failed(2).contains("unknown time zone"));
}

#[test]
fn an_unknown_zone_is_an_error_where_it_matters_and_changes_nothing() {
    let dir = LogDir::new();
    let run = |line| in_zone(&dir, "Asia/Tokio", line);
    for line in [
        "produce t --timestamp 2026-01-01T12:00Z",
        "count t",
        "count t --since 2h",
        "consume t -e -o @2026-01-01T09:00:00Z:@2026-01-02T10:00:00Z",
    ] {
        assert_eq!(run(line).failed(0), "", "{line}");
    }
    for line in ["count t --per 1d", "produce t --timestamp-field .t"] {
        assert!(run(line).failed(1).contains("TZ=Asia/Tokio"), "{line}");
    }
    for line in [
        "count t --since 2026-01-01",
        "offsets trim t --until 2026-01-02 --execute",
        "erase t --until 2026-01-02 --execute",
        "erase t -o @2026-01-01 --time-zone local --execute",
        "erase t --parse syslog --where .time>\"2026\" --execute",
    ] {
        assert!(run(line).failed(2).contains("TZ=Asia/Tokio"), "{line}");
    }
    assert_eq!(run("count t").succeeded(), "2\n");
    run("offsets trim t --until 2026-01-02T00:00Z --execute").succeeded();
    assert_eq!(run("count t").succeeded(), "0\n");
}
