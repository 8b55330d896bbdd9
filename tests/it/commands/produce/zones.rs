//! The zone of times that have none, in lines and in flags.

use super::{LogDir, run_with, words};
use crate::support::CommandOutput;

const TOKYO: &str = "JST-9";
const LINES: &str = "{\"t\":\"2026-01-01 09:30:00\"}\n{\"t\":\"2026-01-01 11:30:00\"}\n";

fn in_zone(dir: &LogDir, zone: &str, line: &str) -> CommandOutput {
    run_with(dir.command(&words(line)).env("TZ", zone), LINES.as_bytes())
}

#[test]
fn the_times_of_lines_are_utc_with_one_warning_unless_a_zone_is_named() {
    for (zone, flag, time, warnings) in [
        (TOKYO, "", "09:30", 1),
        ("UTC", "", "09:30", 0),
        (TOKYO, "--time-zone UTC", "09:30", 0),
        (TOKYO, "--time-zone local", "00:30", 0),
        (TOKYO, "--time-zone -05:00", "14:30", 0),
    ] {
        let dir = LogDir::new();
        let said = in_zone(&dir, zone, &format!("produce t --timestamp-field .t {flag}")).failed(0);
        assert_eq!(
            (said.lines().count(), said.matches("--time-zone local").count()),
            (warnings, warnings),
            "{said}"
        );
        assert!(dir.consume("t", "%T{rfc3339}").starts_with(&format!("2026-01-01T{time}")), "{zone} {flag}");
    }
}

#[test]
fn flags_keep_their_default_zones_and_follow_the_named_one() {
    let dir = LogDir::new();
    in_zone(&dir, "UTC", "produce t --timestamp-field .t").succeeded();
    for (flags, offsets, warns) in [
        ("--since 2026-01-01T19:00", "1", false),
        ("--since 01/Jan/2026:10:00:00 --time-zone UTC", "1", false),
        ("-o @2026-01-01T10:00", "1", true),
        ("-o @2026-01-01T19:00 --time-zone local", "1", false),
        ("-o @2026-01-01T09:00:00Z:@2026-01-01T10:00:00Z", "0", false),
    ] {
        let read = in_zone(&dir, TOKYO, &format!("consume t -e -f %o {flags}"));
        assert_eq!((&*read.succeeded(), read.err.contains("--time-zone")), (offsets, warns), "{flags}");
    }
    assert_eq!(
        in_zone(&dir, TOKYO, "offsets get t --at 2026-01-01T19:00 --json --time-zone local").json()[0]["offset"],
        1
    );
    assert!(in_zone(&dir, TOKYO, "count t --time-zone Mars/Base").failed(2).contains("unknown time zone"));
}

#[test]
fn an_unknown_zone_gets_a_warning_where_it_matters_and_deletes_nothing() {
    let dir = LogDir::new();
    let run = |line| in_zone(&dir, "Asia/Tokio", line);
    for line in ["produce t --timestamp 2026-01-01T12:00Z", "count t", "count t --since 2h"] {
        assert_eq!(run(line).failed(0), "", "{line}");
    }
    for line in ["count t --per 1d", "count t --since 2026-01-01", "offsets trim t --until 2026-01-02"] {
        assert_eq!(run(line).failed(0).matches("TZ=Asia/Tokio").count(), 1, "{line}");
    }
    for line in [
        "offsets trim t --until 2026-01-02 --execute",
        "erase t --until 2026-01-02 --execute",
        "erase t -o @2026-01-01 --time-zone local --execute",
        "erase t --parse syslog --where .time>\"2026\" --execute",
    ] {
        assert!(run(line).failed(2).contains("nothing is deleted"), "{line}");
    }
    assert_eq!(run("count t").succeeded(), "2\n");
    run("offsets trim t --until 2026-01-02T00:00Z --execute").succeeded();
    assert_eq!(run("count t").succeeded(), "0\n");
}
