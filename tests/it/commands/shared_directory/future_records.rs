//! Deletion by age names the record with a time in the future at which it stops, and a way out.

use super::*;

const RECORD: &str = "offset 0, whose time is in the future (2100-01-01T00:00:00Z)";
const WAY_OUT: &str = "offsets trim t:0=2 --execute";

/// Topic `t` has two future records, an expired one in the same segment, and a recent one.
fn blocked() -> Dir {
    let dir = Dir::new();
    dir.output_of("topics create t -c retention.ms=7d -c message.timestamp.after.max.ms=9000000000000", "");
    let first = dir.run("produce t --timestamp 2100-01-01T00:00:00Z", "wrong\nwrong\n");
    assert!(first.code == Some(0) && !first.err.contains(RECORD), "nothing is blocked yet: {first:?}");
    dir.output_of("produce t --timestamp -30d", "old\n");
    dir.output_of("produce t", "recent\n");
    dir
}

#[track_caller]
fn assert_named(text: &str) {
    assert!(text.contains("t-0") && text.contains(RECORD) && text.contains(WAY_OUT), "{text}");
}

#[test]
fn commands_name_it_and_retention_continues_after_the_trim() {
    let dir = blocked();
    assert_named(&dir.run("produce other", "x\n").err);
    assert_named(&dir.run("offsets trim t --until 15d", "").err);
    assert_named(&dir.output_of("verify", ""));
    assert!(!dir.run(WAY_OUT, "").err.contains(RECORD));
    assert_eq!(dir.output_of("consume t -e", ""), "recent\n");
    assert!(!dir.output_of("verify", "").contains(RECORD));
}

#[test]
fn a_future_record_that_is_not_trimmed_stays() {
    let dir = blocked();
    assert!(dir.run("offsets trim t:0=1 --execute", "").err.contains("the record at offset 1,"));
    assert_eq!(dir.output_of("consume t -e", ""), "wrong\nold\nrecent\n");
}

#[test]
fn a_broker_names_it_once() {
    let dir = blocked();
    let mut server = dir.serve("--set log.retention.check.interval.ms=10");
    server.wait_for_log(RECORD);
    assert_named(&dir.run(&format!("offsets trim t --until 15d --execute -b {}", server.address()), "").err);
    let log = server.stop_with(Signal::SIGTERM).err;
    assert_named(&log);
    assert_eq!(log.matches(RECORD).count(), 1, "{log}");
}
