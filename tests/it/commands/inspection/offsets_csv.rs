//! `groups export --csv` and `groups reset --from-file`: names come back as they were, and none is a formula.

use klamm_cli_admin::groups::read_offsets;

use super::WorkingDir;
use crate::support::Server;

/// Groups, and their cells.
const NAMES: [(&str, &str); 18] = [
    ("plain", "plain"),
    ("two words;more", "two words;more"),
    ("billing,eu", r#""billing,eu""#),
    ("\"plain\"", r#""""plain""""#),
    ("\"open", r#""""open""#),
    (" plain ", r#"" plain ""#),
    ("=1+1", r#""'=1+1""#),
    ("'=1+1", r#""''=1+1""#),
    ("''=1,2", r#""'''=1,2""#),
    ("'tis", "'tis"),
    ("+a", r#""'+a""#),
    ("-a", r#""'-a""#),
    ("@a", r#""'@a""#),
    ("\ta", "\"'\ta\""),
    ("\ra", "\"'\ra\""),
    ("a\nb,t,0,1\r\n", "\"a\nb,t,0,1\r\n\""),
    ("a;=1", r#""a;=1""#),
    ("{a}", r#""{a}""#),
];

/// The one offset that `file` has for `group`, under that very name.
#[track_caller]
fn offset_of(file: &str, group: &str) -> i64 {
    let read = read_offsets(file, group).unwrap_or_else(|error| panic!("{group:?}: {error}"));
    assert_eq!((read.offsets.len(), read.of), (1, None), "{group:?}");
    read.offsets.values().next().unwrap().offset
}

#[test]
fn names_are_quoted_are_no_formulas_and_come_back_exactly() {
    let broker = Server::start(&[]);
    let cwd = WorkingDir::new();
    let invoke = |arguments: &[&str]| {
        cwd.klamm(&[&arguments[..2], &["-b", broker.address()], &arguments[2..]].concat())
    };
    cwd.save("lines", "x\n".repeat(NAMES.len()));
    invoke(&["produce", "t", "lines"]).succeeded();
    for (offset, (name, _)) in NAMES.iter().enumerate() {
        invoke(&["groups", "reset", "--to", &offset.to_string(), "--execute", "--", name, "t"]).succeeded();
    }
    let file = invoke(&["groups", "export", "--all", "--csv"]).succeeded();
    cwd.save("offsets.csv", &file);
    for (offset, (name, cell)) in NAMES.iter().enumerate() {
        assert!(format!("\n{file}").contains(&format!("\n{cell},t,0,{offset}\n")), "{cell}: {file}");
        let shown =
            invoke(&["groups", "reset", "--from-file", "offsets.csv", "--csv", "--", name]).succeeded();
        assert_eq!(shown, format!("t,0,{offset}\n"), "{name:?}");
    }
}

#[test]
fn a_topic_that_begins_with_a_hyphen_is_no_formula_either() {
    let cwd = WorkingDir::new();
    cwd.klamm(&["topics", "create", "-d", "d", "--", "-t"]).succeeded();
    for file in ["-t,0,0\n", "\"'-t\",0,0\n", "'-t,0,0\n"] {
        cwd.save("offsets.csv", file);
        let shown = cwd.klamm(&["groups", "reset", "g", "--from-file", "offsets.csv", "--csv", "-d", "d"]);
        assert_eq!(shown.succeeded(), "\"'-t\",0,0\n");
    }
}

#[test]
fn what_a_spreadsheet_saves_is_read() {
    for (file, group) in [
        ("sep=,\r\ng,t,0,5\r\n", "g"),
        ("sep=;\ngroup;topic;partition;offset\na,b;t;0;5\n", "a,b"),
        ("\"sep=|\"\ng|t|0|5\n", "g"),
        ("\"\"\"a,b\"\",t,0,5\"\n", "a,b"),
        ("\"g,t,0,5\"\n", "g"),
        (" \"g\" , \"t\" , 0 , \"5\" \n", "g"),
        ("'=1+1,t,0,5\r\nother,t,0,6\r\n", "=1+1"),
    ] {
        assert_eq!(offset_of(file, group), 5, "{file:?}");
    }
}

#[test]
fn a_wrong_file_is_rejected_with_its_line_and_the_cause_and_without_the_usage() {
    let cwd = WorkingDir::new();
    for (file, cause) in [
        ("t,0,\"1,200\"\n", "line 1: \"1,200\" is not a plain number"),
        ("\"a\nb\",t,0,1\ng,t,0,\"1,200,000\"\n", "line 3: \"1,200,000\" is not a plain number"),
        ("t,0,1.2E+07\n", "is not a plain number"),
        ("sep=;\r\n\r\ng;t;0;1\r\ng;t;1;x\r\n", "line 4: \"x\" is not a number"),
        ("billing,eu,t,0,5\n", "line 1: topic,partition,offset"),
        ("\"g,t,0,5\ng,t,1,5\n", "line 1: topic,partition,offset"),
        ("t,0\n", "line 1: topic,partition,offset"),
    ] {
        cwd.save("offsets.csv", file);
        let message = cwd.klamm(&["groups", "reset", "g", "--from-file", "offsets.csv", "-d", "d"]).failed(2);
        assert!(
            message.contains("offsets.csv: ") && message.contains(cause) && !message.contains("Usage"),
            "{message}"
        );
    }
}
