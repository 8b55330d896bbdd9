//! `--csv`, `--json-array` and `--record-start`.

use super::LogDir;
use crate::support::{Process, Server, klamm, run_with_input};

const CLEAN: &str = "id,name,sum\n007,\"Kö\nln\",12.50\n8,\"=\"\"x\"\"\",-3\n";
const RECORDS: &str =
    "{\"id\":\"007\",\"name\":\"Kö\\nln\",\"sum\":12.50}\n{\"id\":8,\"name\":\"=\\\"x\\\"\",\"sum\":-3}\n";

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn files_as_spreadsheets_save_them_give_the_same_records() {
    let dir = LogDir::new();
    let with_crlf = CLEAN.replace('\n', "\r\n").replace("Kö\r", "Kö");
    let saved: [Vec<u8>; 7] = [
        CLEAN.into(),
        CLEAN.trim_end().into(),
        format!("\u{feff}{with_crlf}").into(),
        format!("sep=;\n{};;\n\n", CLEAN.replace(',', ";")).into(),
        format!("Sales,,\n,,\n{CLEAN}").into(),
        utf16(&with_crlf.replace(',', "\t")),
        CLEAN.replace('\n', "\r").replace("Kö\r", "Kö\n").into(),
    ];
    for (index, file) in saved.iter().enumerate() {
        let topic = format!("t{index}");
        dir.produce(&[&topic, "--csv"], file);
        assert_eq!(dir.consume(&topic, "%s\\n"), RECORDS, "{}", String::from_utf8_lossy(file));
    }
    let exported = dir.klamm(&["consume", "t0", "-e", "--csv"], b"").succeeded();
    assert_eq!(exported, CLEAN.replace("\"=", "\"'="));
    dir.produce(&["again", "--csv", "--key-field", ".id"], exported.as_bytes());
    assert_eq!(dir.consume("again", "%s\\n"), RECORDS);
    assert_eq!(dir.consume("again", "%k "), "007 8 ");
}

#[test]
fn rows_and_elements_are_whole_across_the_blocks_of_a_large_input() {
    let dir = LogDir::new();
    let numbers = 0..40_000;
    let records: String =
        numbers.clone().map(|n| format!("{{\"n\":{n},\"s\":\"😀\\r\\n\\\"\"}}\n")).collect();
    let rows: String = numbers.map(|n| format!("{n},\"😀\r\n\"\"\"\r\n")).collect();
    let rows = format!("n,s\r\n{rows}");
    dir.produce(&["rows", "--csv"], rows.as_bytes());
    dir.produce(&["wide", "--csv"], &utf16(&rows));
    let array = format!("[\n  {}\n]", records.trim_end().replace('\n', " ,\n  ").replace(':', ": "));
    dir.produce(&["array", "--json-array"], array.as_bytes());
    for topic in ["rows", "wide", "array"] {
        assert!(dir.consume(topic, "%s\\n") == records, "{topic}");
    }
}

#[test]
fn bad_input_is_named_with_its_place_and_cause() {
    let dir = LogDir::new();
    for (flags, input, words) in [
        (&["--csv"][..], &b"a,b\r\n\"1\r\n\",2\r\n\r\n3,4,5\r\n"[..], "stdin:5: the row has 3 cells"),
        (
            &["--csv"],
            b"id,name\n1,\"Anna\n2,Bert\n3,\"Carl\"\n",
            "stdin:2: text follows a closing quote in this row of 3",
        ),
        (&["--csv"], b"a,b\n1,2\n3,\"4\n5,6\n", "stdin:3: a quote is never closed"),
        (&["--csv"], b"a,b\n1,K\xf6ln\n", "line 2 is not UTF-8"),
        (&["--csv"], b"PK\x03\x04....", "save a workbook as CSV"),
        (&["--json-array"], b"[1, {\"a\": tru}]", "after element 1"),
        (&["--json-array"], b"[1, 2", "ends before its array"),
        (&["--json-array"], b"{\"rows\": []}", "array is expected"),
        (&["--json"], b"[\n  {\"value\": 1}\n]\n", "--json-array"),
        (&["--key-field", ".a"], b"[\n  {\n    \"a\": 1\n  }\n]\n", "--json-array"),
    ] {
        let said = dir.klamm(&[&["produce", "t"], flags].concat(), input).failed(1);
        assert!(said.contains(words), "{said}");
    }
    assert!(dir.produce(&["text", "--csv"], b"a;b\n2,5;1\n").contains("--decimal-comma"));
    dir.produce(&["text", "--csv", "--decimal-comma"], b"a;b\n2,5;1.200\n");
    assert_eq!(dir.consume("text", "%s "), r#"{"a":"2,5","b":1} {"a":2.5,"b":"1.200"} "#);
}

#[test]
fn a_schema_decides_the_types_of_cells() {
    let server = Server::start(&["--registry", "127.0.0.1:0"]);
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"zip","type":"string"},{"name":"n","type":"int"},
        {"name":"ok","type":["null","boolean"]}]}"#;
    let json = r##"{"type":"object","$defs":{"n":{"type":"integer"}},"properties":{"zip":{"type":"string"},
        "n":{"$ref":"#/$defs/n"},"ok":{"type":["boolean","null"]}}}"##;
    let protobuf = "syntax = \"proto3\"; message R { string zip = 1; int32 n = 2; optional bool ok = 3; }";
    let home = tempfile::tempdir().unwrap();
    for (name, schema) in [("r.avsc", avro), ("r.json", json), ("r.proto", protobuf)] {
        let file = home.path().join(name);
        std::fs::write(&file, schema).unwrap();
        let run = |arguments: &[&str], input: &str| {
            let target = ["-b", server.address(), "--schemas", server.registry_url()];
            run_with_input(klamm().args(arguments).args(target), input).succeeded()
        };
        run(&["schemas", "register", name, file.to_str().unwrap()], "");
        run(&["produce", name, "--csv", "--schema", name], "zip,n,ok\n53111,007,TRUE\n1,2,\n");
        let records = run(&["consume", name, "-e", "--jq", "[.zip, .n, .ok]"], "");
        assert_eq!(records, "[\"53111\",7,true]\n[\"1\",2,null]\n", "{name}");
    }
}

#[test]
fn lines_are_joined_and_the_last_record_ends_when_the_input_is_idle() {
    let dir = LogDir::new();
    let trace = "E one\n  at a\n\n  at b\nI two\nE three\n  at c\n";
    dir.produce(&["t", "--record-start", "^[EI] "], trace.as_bytes());
    assert_eq!(dir.consume("t", "%s|"), "E one\n  at a\n\n  at b|I two|E three\n  at c|");
    let mut command = klamm();
    command.args(["produce", "piped", "--record-start", "^[EI] ", "--report", "-d"]).arg(dir.0.path());
    assert_eq!(Process::with_input(&mut command, trace).lines(3)[2], "piped\t0\t2");
}

#[test]
fn a_single_column_comes_back_with_its_semicolons_and_blank_cells() {
    let dir = LogDir::new();
    let records = ["a;b", "c;d", " ", "", "e;f"].map(|text| format!("{{\"tags\":\"{text}\"}}\n")).concat();
    dir.produce(&["t"], records.as_bytes());
    let exported = dir.klamm(&["consume", "t", "-e", "--csv"], b"").succeeded();
    dir.produce(&["again", "--csv"], exported.as_bytes());
    assert_eq!(dir.consume("again", "%s\\n"), records);
}

#[test]
fn a_pattern_that_fits_no_line_is_an_error_but_a_banner_is_not() {
    let dir = LogDir::new();
    let lines = |count: usize| String::from_iter((0..count).map(|number| format!("{number}\n")));
    let arguments = ["produce", "t", "--record-start", "^E "];
    for count in [2, 300] {
        let said = dir.klamm(&arguments, lines(count).as_bytes()).failed(1);
        assert_eq!(said.matches("fits no line").count(), 1, "{said}");
    }
    for input in
        [lines(300) + "E one\n", format!("E one\n{}", lines(300)), "  at a\n  at b\n".to_owned(), lines(1)]
    {
        assert_eq!(dir.produce(&arguments[1..], input.as_bytes()), "");
    }
    let log = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&log, lines(300)).unwrap();
    let shipping = [&arguments[..], &["--resume", "--flush=0", log.path().to_str().unwrap()]].concat();
    assert!(dir.klamm(&shipping, b"").failed(1).contains("fits no line"));
    std::fs::write(&log, lines(302)).unwrap();
    assert!(dir.klamm(&shipping, b"").failed(1).contains("fits no line"));
    for rest in ["E one\n", "E one\nthe late rest\nof its trace\n"] {
        std::fs::write(&log, lines(302) + rest).unwrap();
        dir.klamm(&shipping, b"").succeeded();
    }
}

const INDENTED: &str = "{\n  \"a\": 1\n}\n";

#[test]
fn indented_json_is_refused_once_unless_a_flag_says_how_to_read_it() {
    let dir = LogDir::new();
    for flags in [&[][..], &["--key-field", ".a"]] {
        let said = dir.klamm(&[&["produce", "t"], flags].concat(), INDENTED.as_bytes()).failed(1);
        assert!(said.contains("jq -c .") && said.contains("-D ''") && said.lines().count() == 1, "{said}");
    }
    assert_eq!(dir.consume("t", "%o"), "");
    for flags in [["-D", ""], ["--record-start", "^[{]"], ["-f", "%v\\n"]] {
        dir.produce(&[&["t"][..], &flags].concat(), INDENTED.as_bytes());
    }
    assert_eq!(dir.consume("t", "%o"), "01234");
}

#[test]
fn a_running_program_that_begins_with_indented_json_loses_no_line() {
    let dir = LogDir::new();
    let mut producer = Process::with_input(&mut dir.command(&["produce", "t"]), INDENTED);
    producer.wait_for_log("jq -c .");
    producer.write("later\n");
    producer.finish().failed(1);
    assert_eq!(dir.consume("t", "%v\\n"), format!("{INDENTED}later\n"));
}
