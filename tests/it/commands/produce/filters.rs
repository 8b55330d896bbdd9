//! `--grep`, `--where` and `--jq`.

use super::{LogDir, words};
use crate::support::random::Random;

const SECRET: &str = "hunter2";

impl LogDir {
    /// Produces `input`, which must end with `code`. Returns what was said, and checks that it does not have the secret.
    #[track_caller]
    fn filter(&self, arguments: &[&str], input: &str, code: i32) -> String {
        let output = self.klamm(&[&["produce"], arguments].concat(), input.as_bytes());
        assert_eq!(output.code, Some(code), "{arguments:?}: {output:?}");
        assert!(!output.out.contains(SECRET) && !output.err.contains(SECRET), "{arguments:?}: {output:?}");
        output.err
    }
}

#[test]
fn jq_logs_nothing_of_a_line() {
    let program = "stderr | debug | stderr_empty, del(.password)";
    let line = format!("{{\"password\":\"{SECRET}\"}}\n");
    assert_eq!(LogDir::new().filter(&["t", "--jq", program], &line, 0), "");
}

#[test]
fn the_topic_gets_what_consume_prints_with_the_same_flags() {
    let mut random = Random::new();
    // Enough for several blocks and threads.
    let line = |number| {
        let level = ["info", "info", "Error", "debug"][random.below(4)];
        format!("{{\"n\":{number},\"level\":\"{level}\",\"tags\":{:?}}}\n", vec!["a"; random.below(3)])
    };
    let input: String = (0..7_000).map(line).collect();
    let dir = LogDir::new();
    dir.produce(&["all"], input.as_bytes());
    for (number, flags) in [
        &["--grep", "Error", "--grep", "!\"a\""][..],
        &["-i", "--grep", "error|debug", "--where", ".n % 3 == 0", "--jq", "{n, tag: .tags[]}"],
        &["-v", "--fixed-strings", "--grep", "[]", "-R", "--jq", ".[1:9]"],
    ]
    .into_iter()
    .enumerate()
    {
        let expected = dir.klamm(&[&["consume", "all", "-e"], flags].concat(), b"").succeeded();
        assert!(!expected.is_empty());
        // `-c` selects the path that takes one line at a time.
        for (path, more) in [("fast", &[][..]), ("general", &["-c", "1000000"])] {
            let topic = format!("{path}{number}");
            assert_eq!(dir.filter(&[&[&*topic], flags, more].concat(), &input, 0), "");
            assert!(dir.consume(&topic, "%s\n") == expected, "{topic}");
        }
    }
}

#[test]
fn a_line_that_fails_is_named_by_its_number_and_is_nowhere_else() {
    let dir = LogDir::new();
    let good = |count| "{\"user\":\"anna\",\"ts\":1700000000,\"token\":\"hunter2\"}\n".repeat(count);
    let bad = "{\"user\":\"hunter2\",\"ts\":1600000000,\"token\":[\"hunter2\"]}\n";
    let input = format!("{bad}{}panic: hunter2\n\n{bad}{}", good(2_000), good(1));
    let program = ".user, (.token |= sub(\".+\"; \"x\"))";
    let flags = words("t --tee --key-field .user? --timestamp-field .ts --parse json --jq");
    let said = dir.filter(&[&flags[..], &[program]].concat(), &input, 1);
    for expected in ["stdin:1: '--jq' failed", "stdin:2002: '--jq' cannot read", "stdin:2004: '--jq' failed"]
    {
        assert!(said.contains(expected), "{said}");
    }
    let records =
        "1700000000000  anna\n1700000000000 anna {\"user\":\"anna\",\"ts\":1700000000,\"token\":\"x\"}\n";
    assert!(dir.consume("t", "%T %k %s\n") == records.repeat(2_001));

    let said = dir.filter(&["u", "--where", ".token | test(\"a\")"], bad, 1);
    assert!(said.contains("stdin:1: '--where' failed"), "{said}");
    let said = dir.filter(&words("u --transactional-id all --jq error"), &good(3), 1);
    assert!(said.contains("no records were committed"), "{said}");
    assert!(dir.filter(&words("u --jq repeat(.)|empty"), &good(3), 1).contains("does not end"));
    assert_eq!(dir.consume("u", "%s\n"), "");
}

#[test]
fn no_message_of_a_parser_quotes_what_a_program_may_mask() {
    let dir = LogDir::new();
    let table = "id,pin\n1,2\n2,hunter2\n";
    let said = dir.filter(&words("t --csv --tee --jq del(.pin)"), table, 0);
    assert!(said.contains("stdin:3: column 2 has both"), "{said}");
    assert!(dir.filter(&words("t --csv --types pin=number --jq .id"), table, 1).contains("stdin:3: "));
    dir.filter(&words("t --json --jq ."), "{\"value\":\"3\"}\n{\"partition\":\"hunter2\"}\n", 1);
    dir.filter(&["t", "-f", "pin: %v\\n", "--jq", "."], "pin: 4\nhunter2\n", 1);
    assert_eq!(dir.consume("t", "%s "), "{\"id\":1} {\"id\":2} 1 3 4 ");
}

#[test]
fn no_message_quotes_a_row_that_is_taken_for_the_header() {
    let dir = LogDir::new();
    for (flags, table, code, expected) in [
        ("", "anna,hunter2,hunter2\n", 1, "repeats a name in column 3"),
        ("", "anna,,hunter2\n", 1, "no name for column 2"),
        ("--types pin=number", "anna,hunter2\n", 1, "does not have it"),
        ("--separator ;", "anna,hunter2\n", 0, "only one column"),
        ("--types auto", "anna,hunter2\nbo,1\ncy,2\ndi,x\n", 0, "column 2 is sent as text"),
        ("--types number", "hunter2\nx\n1.200\n", 1, "'--types NAME=text'"),
    ] {
        let said = dir.filter(&words(&format!("t --csv --jq length {flags}")), table, code);
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn lines_of_a_record_that_the_program_does_not_get_are_reported() {
    let dir = LogDir::new();
    let json = "{\"n\":1}\n\n{\"n\":2}\npanic: hunter2\n\tmain.go\n";
    let text = "I one\n\nE two\nhunter2\n\tMain.java\n";
    for (flags, input, stored) in [
        ("--parse json --jq .n", json, "12"),
        ("--parse json --jq select(.n<2).n", json, "1"),
        ("--parse json --where .n<2 --jq .n", json, "1"),
        (r"--parse ^(?<level>\w)\x20.*\s*$ --jq .level", text, "IE"),
        (r"--parse (?<level>[IE]) --jq .level", text, "IE"),
        ("--parse logfmt --jq .E", "E=1\n\nE=2\nat hunter2\nat x=y\n", "12"),
    ] {
        let dir = LogDir::new();
        let said = dir.filter(&words(&format!("t --record-start ^[{{IE] {flags}")), input, 1);
        assert!(said.contains("stdin:4: '--jq' does not get 2 lines") && said.lines().count() == 1, "{said}");
        assert_eq!(dir.consume("t", "%s"), stored, "{flags}");
    }
    for (flags, input) in [
        (r"--parse (?<level>[IE])(?s)(?<rest>.*) --jq .rest|length", text),
        (r"--parse (?<level>[IE])(?s).* --jq .level", text),
        (r#"--parse (?<level>[IE]) --jq .level|select(.=="I")"#, text),
        (r#"--parse (?<level>[IE]) --where .level=="X" --where $size>99"#, text),
        ("--parse json --where $size<9", json),
    ] {
        dir.filter(&words(&format!("t --record-start ^[{{IE] {flags}")), input, 0);
    }
    assert_eq!(dir.consume("t", "%s|"), "4|23|I|E|I|{\"n\":1}\n|");
}

#[test]
fn a_panic_outlives_the_json_line_that_it_is_joined_to() {
    let dir = LogDir::new();
    let input = "{\"t\":1767259801}\npanic: two\n\tmain.go\n{\"t\":1767259802}\n\n";
    let flags = words(r"t --record-start ^\{ --parse json --where .keep --timestamp-field .t");
    dir.filter(&flags, input, 0);
    assert_eq!(dir.consume("t", "%T %s|"), "1767259801000 panic: two\n\tmain.go|");
}

#[test]
fn a_query_that_cannot_work_on_any_line_is_refused() {
    let dir = LogDir::new();
    for (flags, remedy) in [
        ("-R --where .level!=1 --jq .", "fromjson.FIELD"),
        ("-R --where .level?", "fromjson.FIELD"),
        ("-R --jq del(.pin)", "fromjson.FIELD"),
        ("--parse json --jq gsub(\"a\";\"b\")", "use '-R'"),
    ] {
        for command in ["produce t", "consume t -e"] {
            assert!(
                dir.klamm(&words(&format!("{command} {flags}")), b"").failed(2).contains(remedy),
                "{flags}"
            );
        }
    }
    let flags = ["t", "-R", "--where", "(try fromjson.level catch null) != 1", "--jq", ".[:5]"];
    dir.filter(&flags, "{\"level\":1}\n{\"level\":2}\npanic: nil\n", 0);
    assert_eq!(dir.consume("t", "%s|"), "{\"lev|panic|");
}

#[test]
fn a_decoded_return_is_no_windows_line_ending() {
    let dir = LogDir::new();
    assert_eq!(dir.filter(&["t", "-f", "%v{hex}\\n"], "610d\n", 0), "");
    assert_eq!(dir.filter(&words("t --jq .log"), "{\"log\":\"a\\r\"}\n", 0), "");
    assert!(dir.filter(&words("t -R --jq ."), "a\r\n", 0).contains("Windows line endings"));
    assert_eq!(dir.consume("t", "%s"), "a\r".repeat(3));
}

#[test]
fn a_time_comes_from_the_line_unless_only_the_result_has_one() {
    let dir = LogDir::new();
    let input = r#"{"log":"{\"time\":35}\n","time":"2026-01-03T00:00:00Z"}
{"log":"{\"time\":1500000000}\n","time":1767398401}
{"log":"{\"time\":1767398402}\n","time":35}
{"log":"{\"time\":1767398403}\n","time":"3.1."}
{"log":"{\"time\":1767398404}\n"}
"#;
    dir.filter(&words("t --timestamp-field .time --jq .log"), input, 0);
    assert_eq!(dir.consume("t", "%T "), String::from_iter((0..5).map(|it| format!("176739840{it}000 "))));
}

#[test]
fn what_is_wrong_with_a_field_is_said_without_its_line() {
    let dir = LogDir::new();
    let (json, text) = ("{\"t\":\"hunter2\"}\n", "2026-01-01 hunter2\n");
    let pattern = r"--parse (?<d>\S+)\s(?<t>\S+) --jq .d";
    for (flags, input, code, expected) in [
        ("--jq del(.t) --timestamp-field .t", json, 1, "is not a time"),
        ("--jq del(.t) --timestamp-field .t|tonumber", json, 1, "failed"),
        ("--jq \"text\" --timestamp-field .u", json, 1, "finds nothing in the line, nor in the result"),
        (&format!("{pattern} --timestamp-field .t"), text, 0, "is not a time"),
        (&format!("{pattern} --key-field .t"), text, 0, "the result of '--jq' does not fit"),
    ] {
        let said = dir.filter(&words(&format!("t {flags}")), input, code);
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn a_condition_keeps_the_lines_that_it_cannot_judge() {
    let dir = LogDir::new();
    let input = "{\"level\":\"debug\"}\npanic: nil map\n\n{\"level\":\"error\"}\n";
    let said = dir.filter(&words("t --where .level==\"error\""), input, 0);
    assert!(said.contains("stdin:2: '--where' cannot judge the line"), "{said}");
    assert_eq!(dir.filter(&words("t --parse json --where .level==\"debug\" --where $size>14"), input, 0), "");
    assert_eq!(dir.consume("t", "%s|"), "panic: nil map||{\"level\":\"error\"}|{\"level\":\"debug\"}|");
    let said = dir.filter(&words("u --parse json --where .levl==\"error\""), "{\"level\":\"error\"}\n", 0);
    assert!(said.contains("'--where' selected nothing") && said.contains(".level"), "{said}");
    assert!(dir.filter(&words("u --where .n>5"), "{\"n\":\"1\"}\n", 1).contains("may be wrong"));
}

#[test]
fn records_keep_their_keys_and_headers_and_tombstones_stay() {
    let dir = LogDir::new();
    let input = r#"{"key":"a","value":"[1,2]","headers":[{"key":"env","value":"prod"}]}
{"key":"b","value":"[3]","headers":[{"key":"env","value":"test"}]}
{"key":"a","value":null,"headers":[{"key":"env","value":"prod"}]}
"#;
    let flags =
        words("t --json -H dc=x --grep h:env=prod --where $headers.dc==\"x\" --jq [$key,.[]]|.[1:][]");
    dir.filter(&flags, input, 0);
    let records = dir.consume("t", "%k %V %s %h{%k=%v,}\n");
    assert_eq!(records, "a 1 1 env=prod,dc=x,\na 1 2 env=prod,dc=x,\na -1  env=prod,dc=x,\n");
}

#[test]
fn a_key_comes_from_the_result_and_a_time_also_from_its_line() {
    let dir = LogDir::new();
    let line =
        "10.0.0.7 - - [01/Jan/2026:09:30:00 +0000] \"GET /?t=hunter2 HTTP/1.1\" 200 5 \"-\" \"curl\"\n";
    let flags = words("t --parse combined --timestamp-field .time --key-field .url --jq {url:.path[:2]}");
    dir.filter(&flags, line, 0);
    let flags = words("t --timestamp-field .time --key-field .user --jq .log");
    dir.filter(&flags, "{\"time\":1767259801,\"user\":\"hunter2\",\"log\":\"{\\\"user\\\":7}\"}\n", 0);
    let said = dir.filter(&flags, "{\"time\":\"hunter2\",\"log\":\"{\\\"user\\\":7}\"}\n", 1);
    assert!(said.contains("'--timestamp-field .time'"), "{said}");
    assert_eq!(dir.consume("t", "%T %k\n"), "1767259800000 /?\n1767259801000 7\n");
}

#[test]
fn a_line_without_a_time_gets_that_of_a_dropped_line_before_it() {
    let dir = LogDir::new();
    let input = "{\"t\":1767259801,\"keep\":true}\n{\"t\":1767259802}\n{\"t\":1767259803}\n{}\npanic\n";
    for more in ["", "-c 9"] {
        dir.filter(&words(&format!("t --parse json --timestamp-field .t --where .keep {more}")), input, 0);
    }
    assert_eq!(dir.consume("t", "%T "), "1767259801000 1767259803000 ".repeat(2));
}

#[test]
fn limits_count_what_is_sent_and_never_divide_a_line() {
    let dir = LogDir::new();
    // If dropped lines took turns, this would last for a day.
    dir.filter(&words("t --rate 1/h -c 1 --grep 7"), &format!("{}7\n77\n", "0\n".repeat(24)), 0);
    let output = dir.klamm(&words("produce t -c 3 --report --jq .[]"), b"[]\n[1,2]\n[3,4]\n[5]\n");
    assert_eq!(output.succeeded().lines().count(), 4);
    let long = format!("[]\n[6,\"{}\",8]\n[9]\n", "x".repeat(2_000));
    let said = dir.filter(&words("t -X max.request.size=1000 --jq .[]"), &long, 1);
    assert!(said.contains("stdin:2: ") && said.contains("1 of 4 records"), "{said}");
    assert_eq!(dir.consume("t", "%s"), "71234689");
}

#[test]
fn compressed_data_among_dropped_lines_is_reported() {
    let output = LogDir::new().klamm(&words("produce t --grep wanted"), b"one\ntwo\n\x1f\x8b\x08\0abc\n");
    assert!(output.failed(1).contains("stdin:3: gzip data follows plain lines"));
}
