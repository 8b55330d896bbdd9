//! Large records: the limit is on the record, and a refusal is quick and names all that has to be raised.

use super::{LogDir, run_with, suggested};
use crate::support::{Server, klamm};

#[test]
fn json_copies_the_largest_records_whatever_their_encoding_costs() {
    let dir = LogDir::new();
    dir.produce(&["a", "-D", ""], &vec![0xff; 1_040_000]);
    dir.produce(&["a", "-D", ""], &vec![0x01; 1_040_000]);
    let headers = format!("120000 {}v\n", "h=;".repeat(120_000));
    dir.produce(&["a", "-f", "%H %h{%k=%v;}%v\\n"], headers.as_bytes());
    let copy = |topic| dir.klamm(&["consume", topic, "-e", "--json"], b"").succeeded();
    let json = copy("a");
    assert_eq!(dir.produce(&["b", "--json"], json.as_bytes()), "");
    assert!(copy("b") == json.replace("{\"topic\":\"a\"", "{\"topic\":\"b\""));
}

#[test]
fn json_sends_what_the_topic_takes_unless_max_request_size_is_set() {
    let dir = LogDir::new();
    dir.klamm(&["topics", "create", "t", "--config", "max.message.bytes=4MiB"], b"").succeeded();
    let line = format!("{{\"topic\":\"t\",\"value\":\"{}\"}}\n", "\\u0001".repeat(3_000_000));
    dir.produce(&["--json"], line.as_bytes());
    assert_eq!(dir.consume("t", "%V"), "3000000");
    let message =
        dir.klamm(&["produce", "--json", "-X", "max.request.size=100000"], line.as_bytes()).failed(1);
    assert!(message.contains("max.request.size"), "{message}");
}

#[test]
fn a_file_that_is_too_large_is_sent_after_typing_the_suggested_lines() {
    let dir = LogDir::new();
    let file = vec![b'x'; 3_000_000];
    let message = dir.klamm(&["produce", "t", "-D", ""], &file).failed(1);
    assert_eq!(message.matches("error").count(), 1, "{message}");
    run_with(klamm().args(suggested(&message, "configs set")), b"").succeeded();
    let setting = *suggested(&message, "produce").last().unwrap();
    dir.produce(&["t", "-D", "", "-X", setting], &file);
    assert_eq!(dir.consume("t", "%V"), "3000000");
}

#[test]
fn deeply_nested_json_is_an_error_of_its_line() {
    let dir = LogDir::new();
    for opening in ["[", "{\"value\":"] {
        let input = format!("{{\"value\":\"a\"}}\n{}\n{{\"value\":\"b\"}}\n", opening.repeat(100_000));
        let message = dir.klamm(&["produce", "t", "--json"], input.as_bytes()).failed(1);
        assert!(message.contains("stdin:2: ") && message.contains("nested"), "{message}");
    }
    assert_eq!(dir.consume("t", "%v"), "abab");
}

#[test]
fn only_a_record_beyond_the_brokers_request_limit_fails_and_the_limit_is_named() {
    let broker =
        Server::start(&["--set", "socket.request.max.bytes=100kB", "--set", "message.max.bytes=10MB"]);
    let small: String = (0..3_000).map(|number| format!("{number:0100}\n")).collect::<Vec<_>>().concat();
    for size in [500_000, 3_000_000] {
        let topic = format!("t{size}");
        let input = format!("{small}{}\nlast\n", "x".repeat(size));
        let flags = ["-X", "max.request.size=10000000", "-b", broker.address()];
        let message = run_with(klamm().args(["produce", &topic]).args(flags), input.as_bytes()).failed(1);
        assert!(
            message.contains("stdin:3001 ") && message.contains("100000 (socket.request.max.bytes"),
            "{message}"
        );
        assert!(broker.run(&["consume", &topic, "-e"]).succeeded() == format!("{small}last\n"), "{message}");
    }
}
