//! Whoever has a position in an erased log goes on, and hears of no loss.

use std::fs;
use std::io::Write as _;

use super::{Home, SECRET};
use crate::support::Process;

#[test]
fn groups_cursors_and_queues_go_on_from_erased_records() {
    let readers = ["consume t -e -g g", "consume t -e --cursor cursor", "work t -g jobs -e -- cat"];
    let home = Home::new();
    home.produce("t", &format!("a {SECRET}"));
    for line in readers {
        assert!(home.out(line).starts_with('a'));
    }
    home.produce("t", &format!("{SECRET} b {SECRET}"));
    home.produce("t", SECRET);
    home.erase(&format!("t --grep {SECRET}"));
    for expected in ["b", "", "c"] {
        if expected == "c" {
            home.produce("t", expected);
        }
        for line in readers {
            let output = home.run(line);
            assert_eq!(output.succeeded().trim(), expected, "{line}");
            assert!(!output.err.contains("warning"), "{line}: {output:?}");
        }
    }
}

#[test]
fn a_shipper_sends_no_erased_line_again() {
    let home = Home::new();
    let mut file = fs::File::create(home.path("app.log")).unwrap();
    let mut ship = |text: &str| {
        file.write_all(text.as_bytes()).unwrap();
        assert_eq!(home.run("produce t --resume app.log").failed(0), "");
    };
    ship(&format!("a\n{SECRET}\n"));
    home.erase("t -o 0");
    ship("");
    ship("b\n");
    assert_eq!(home.out("consume t -e"), "b\n");
    assert_eq!(home.files_with_secret("d"), [""; 0]);
}

#[test]
fn a_following_reader_changes_to_the_new_file() {
    let home = Home::new();
    home.produce("t", &format!("{SECRET} a"));
    let follower = Process::start(&mut home.command("consume t -u"));
    assert_eq!(follower.lines(2), [SECRET, "a"]);
    home.erase("t --record 0@0");
    home.produce("t", "b");
    assert_eq!(follower.line(), "b");
    assert_eq!(follower.log(), "");
}

#[test]
fn kafka_21425_the_largest_timestamp_is_not_that_of_a_trimmed_record() {
    let home = Home::new();
    for time_ms in [1_767_225_603_000_i64, 1_767_225_601_000, 1_767_225_602_000] {
        home.produce(&format!("t --timestamp {time_ms}"), "a");
    }
    home.out("offsets trim t:0@1 --execute -d d");
    let server = home.serve("d");
    for target in ["-d d".to_owned(), format!("-b {}", server.address())] {
        assert_eq!(
            home.run(&format!("offsets get t --at max-timestamp --json {target}")).json()[0]["offset"],
            2
        );
    }
}

#[test]
fn lookups_by_time_find_the_remaining_records() {
    let home = Home::new();
    for (time_ms, value) in
        [(1_767_225_600_000_i64, "a"), (1_767_225_600_500, "b"), (1_767_225_700_000, SECRET)]
    {
        home.produce(&format!("t --timestamp {time_ms}"), value);
    }
    home.erase("t --record 0@2");
    let server = home.serve("d");
    for target in ["-d d".to_owned(), format!("-b {}", server.address())] {
        let offset =
            |at| home.run(&format!("offsets get t --at {at} --json {target}")).json()[0]["offset"].as_i64();
        assert_eq!(["max-timestamp", "1767225600001", "1767225600501"].map(offset), [Some(1), Some(1), None]);
        assert_eq!(home.out(&format!("tail t -n 1 -e {target}")), "b\n");
    }
}

#[test]
fn an_erased_batch_without_a_timestamp_is_no_loss() {
    let home = Home::new();
    home.produce("t --json", r#"{"value":"a","timestamp":-1}"#);
    home.produce("t", "b");
    home.erase("t --record 0@0");
    assert_eq!(home.records("t --cursor cursor"), "1=b");
    assert_eq!(home.records("t --skip-damaged"), "1=b");
}
