//! `--key-field` and `--timestamp-field`.

use super::{LogDir, run_with};
use crate::support::{Process, Server, klamm};

const FIELDS: [&str; 4] = ["--key-field", ".user", "--timestamp-field", ".ts"];

#[test]
fn keys_and_times_come_from_the_values_in_a_directory_and_on_a_broker() {
    let input =
        "{\"user\":\"an\\u006ea\",\"ts\":1700000000}\n\n{\"ts\":\"2023-11-14T22:13:21.5Z\",\"user\":7}\r\n";
    let expected = "anna 1700000000000|7 1700000001500|";
    let dir = LogDir::new();
    dir.produce(&[&["t"][..], &FIELDS].concat(), input.as_bytes());
    assert_eq!(dir.consume("t", "%k %T|"), expected);
    assert_eq!(dir.consume("t", "%v\\n"), input.replace("\n\n", "\n"));
    let broker = Server::start(&[]);
    run_with(klamm().args(["produce", "t", "-b", broker.address()]).args(FIELDS), input.as_bytes())
        .succeeded();
    assert_eq!(broker.run(&["consume", "t", "-e", "-f", "%k %T|"]).succeeded(), expected);
}

#[test]
fn a_line_without_the_field_is_an_error_unless_there_is_a_default() {
    let dir = LogDir::new();
    let input = b"{\"user\":\"a\",\"ts\":1}\n{\"ts\":2}\nno JSON\n{\"user\":\"d\"}\n{\"user\":\"e\",\"ts\":\"soon\"}\n";
    let message = dir.klamm(&[&["produce", "t"][..], &FIELDS].concat(), input).failed(1);
    for words in [
        "stdin:2: '--key-field .user': the field is missing",
        "stdin:3: '--key-field .user': the value is not JSON",
        "stdin:4: '--timestamp-field .ts': the field is missing",
        "stdin:5: '--timestamp-field .ts': \"soon\" is not a time",
        "4 of 5 records",
    ] {
        assert!(message.contains(words), "{words}: {message}");
    }
    assert_eq!(dir.consume("t", "%k"), "a");
    let defaults = [&["produce", "u", "-k", "none", "--timestamp", "9"][..], &FIELDS].concat();
    assert!(dir.klamm(&defaults, input).failed(1).contains("1 of 5 records"));
    assert_eq!(dir.consume("u", "%k %T|"), "a 1000|none 2000|none 9000|d 9000|");
    dir.produce(&["null", "--key-field", ".user", "-k", "", "-Z"], b"{}\n{\"user\":\"\"}\n");
    assert_eq!(dir.consume("null", "%K|"), "-1|-1|");
}

#[test]
fn copied_records_get_new_keys_and_tombstones_keep_theirs() {
    let dir = LogDir::new();
    let input =
        b"{\"key\":\"old\",\"value\":\"{\\\"user\\\":\\\"new\\\"}\"}\n{\"key\":\"gone\",\"value\":null}\n";
    dir.produce(&["t", "--json", "--key-field", ".user"], input);
    assert_eq!(dir.consume("t", "%k|"), "new|gone|");
}

#[test]
fn a_field_without_its_dot_gets_a_hint() {
    let message = LogDir::new().klamm(&["produce", "t", "--key-field", "user"], b"").failed(2);
    assert!(message.contains("begins with a dot: .user"), "{message}");
}

const FAILING: [&str; 2] = ["--key-field=.u | ascii_downcase", "--timestamp-field=.t | fromdate"];

#[test]
fn a_failed_expression_is_an_error_with_its_reason_and_tips_are_given_once() {
    let dir = LogDir::new();
    let input = "{\"t\":7}\n{}\n".repeat(3);
    let message = dir.klamm(&["produce", "t", FAILING[1]], input.as_bytes()).failed(1);
    let counts = ["failed: cannot use 7 as string", "missing or null", "sets a default", "--parse json"];
    assert_eq!(counts.map(|words| message.matches(words).count()), [3, 3, 1, 1], "{message}");
}

#[test]
fn a_default_replaces_a_failed_expression_with_an_error_and_a_missing_field_without() {
    let dir = LogDir::new();
    let arguments = ["t", FAILING[0], FAILING[1], "-k", "none", "--timestamp", "now"];
    assert_eq!(dir.produce(&arguments, b"{}\n{\"u\":null,\"t\":null}\n"), "");
    let message = dir
        .klamm(&[&["produce"][..], &arguments].concat(), "{\"u\":5,\"t\":7}\n".repeat(2).as_bytes())
        .failed(1);
    let counts = ["cannot use 5", "key of -k", "cannot use 7", "time of --timestamp", "failed for 2 lines"];
    assert_eq!(counts.map(|words| message.matches(words).count()), [1, 1, 1, 1, 2], "{message}");
    assert_eq!(dir.consume("t", "%k|"), "none|".repeat(4));
}

#[test]
fn the_warning_about_a_header_hides_no_failed_expression() {
    let message =
        LogDir::new().produce(&["t", "--parse=json", FAILING[0], FAILING[1]], b"#\n{\"u\":5,\"t\":7}\n");
    assert!(
        ["does not fit", "cannot use 5", "cannot use 7"].iter().all(|words| message.contains(words)),
        "{message}"
    );
}

#[test]
fn every_reader_gives_the_reason_of_a_failed_expression() {
    let dir = LogDir::new();
    dir.produce(&["t", "-k", "k"], "{\"a\":5}\n".repeat(2).as_bytes());
    for line in [
        "consume t -e -f %s{.a.b}",
        "get t k -f %s{.a.b}",
        "dump-segment t -f %s{.a.b}",
        "consume t -e --where .a.b",
        "get t k --jq .a.b",
        "count t --by .a.b",
        "erase t --values --where .a.b",
    ] {
        let output = dir.klamm(&Vec::from_iter(line.split(' ')), b"");
        assert_eq!(output.err.matches("cannot index 5").count(), 1, "{line}: {output:?}");
    }
    let output = dir.klamm(&["consume", "t", "-e", "-f", "%s{.a.b}|"], b"");
    assert_eq!((output.code, &*output.out), (Some(1), "||"));
}

#[test]
fn a_header_gets_the_first_time_that_the_topic_accepts_unless_there_is_a_default() {
    let dir = LogDir::new();
    let input = b"#\n{\"t\":9000000000}\n{\"t\":2}\n";
    let flags = ["--parse=json", "--timestamp-field=.t"];
    assert!(
        dir.klamm(&["produce", "t", flags[0], flags[1]], input)
            .failed(1)
            .contains("with the time of the first dated line")
    );
    assert_eq!(dir.consume("t", "%T|"), "2000|2000|2000|");
    dir.klamm(&["produce", "default", flags[0], flags[1], "--timestamp=1"], input).failed(1);
    assert_eq!(dir.consume("default", "%T|"), "1000|1000|2000|");
}

#[test]
fn a_banner_leaves_an_open_pipe_with_the_current_time() {
    let dir = LogDir::new();
    let mut command = dir.command(&["produce", "t", "--parse=json", "--timestamp-field=.t", "--report"]);
    let producer = Process::with_input(&mut command, "starting\n");
    assert_eq!(producer.line(), "t\t0\t0");
    producer.wait_for_log("with the current time");
}

#[test]
fn a_banner_gets_the_time_of_a_record_that_may_still_get_lines() {
    let dir = LogDir::new();
    let mut command =
        dir.command(&["produce", "t", "--parse=json", "--timestamp-field=.t", "--record-start=t.:"]);
    let mut producer = Process::with_input(command.arg("--report"), "starting\n{\"t\":2}\n");
    producer.line();
    producer.finish().succeeded();
    assert_eq!(dir.consume("t", "%T|"), "2000|2000|");
}
