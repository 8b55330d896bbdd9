//! `--key-field` and `--timestamp-field`.

use super::{LogDir, run_with};
use crate::support::{Server, klamm};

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
