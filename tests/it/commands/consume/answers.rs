//! Selecting in one way, and the answers that need no other tool: `--jq`, `--csv`, `count`, `get --table`, `topics list -l`.

use serde_json::json;

use super::{Target, on_both};
use crate::support::{Server, run, run_with_input};

const EVENTS: &str = r#"{"ts":"2026-01-01T00:00:30Z","level":"info","n":1}
{"ts":"2026-01-01T00:01:10Z","level":"error","n":2}
{"ts":"2026-01-01T00:00:40Z","level":"info","n":3}
{"ts":"2026-01-01T15:00:00Z","n":4}
"#;

fn with_events(test: impl Fn(&Target)) {
    on_both(|target| {
        for topic in ["logs-a", "logs-b"] {
            target.run(&["topics", "create", topic, "-p", "2", "--config", "retention.ms=-1"]).succeeded();
        }
        target.produce(&["logs-a", "-p", "0", "--timestamp-field", ".ts"], EVENTS);
        target.produce(&["logs-b", "-p", "1", "--timestamp", "2026-01-01T00:00:50Z"], "{\"n\":5}\n");
        test(target);
    });
}

#[test]
fn consume_tail_and_count_select_the_same_records() {
    with_events(|target| {
        for (selection, expected) in [
            (&["logs-a:0", "logs-b:0"][..], "1234"),
            (&["^logs-", "--since", "2026-01-01 09:00:40", "--until", "2026-01-01T00:01:10Z"], "35"),
            (&["^logs-", "logs-b:1", "--until", "2026-01-02"], "1235"),
            (&["^logs-", "--where", "$partition == 1"], "5"),
        ] {
            let in_tokyo = |command: &[&str]| {
                run(target.command(&[command, selection].concat()).env("TZ", "JST-9")).succeeded()
            };
            for command in [&["consume", "-e", "--jq", ".n"][..], &["tail", "-e", "--jq", ".n"]] {
                let mut numbers: Vec<char> = in_tokyo(command).replace('\n', "").chars().collect();
                numbers.sort_unstable();
                assert_eq!(String::from_iter(numbers), expected, "{command:?} {selection:?}");
            }
            assert_eq!(in_tokyo(&["count"]), format!("{}\n", expected.len()), "{selection:?}");
        }
        for future in
            [&["count", "logs-a", "--since", "2099-01-01"][..], &["consume", "logs-a", "-e", "-o", "@+1h"]]
        {
            assert!(target.run(future).err.contains("in the future"), "{future:?}");
        }
        assert!(
            target.run(&["count", "^logs-", "-p", "7"]).err.contains("has a partition of '--partitions'")
        );
        assert!(target.run(&["count", "logs-a:7"]).failed(1).contains("no partition 7"));
        assert!(target.run(&["consume", "logs-a:0", "-g", "g"]).failed(2).contains("whole topics"));
    });
}

#[test]
fn count_groups_by_value_and_by_local_time() {
    with_events(|target| {
        let count =
            |flags: &[&str]| run(target.command(&[&["count", "logs-a"], flags].concat()).env("TZ", "JST-9"));
        assert_eq!(count(&["--by", ".level"]).succeeded(), "info\t2\nerror\t1\nnull\t1\n");
        assert_eq!(
            count(&["--per", "1d"]).succeeded(),
            "2026-01-01T00:00:00+09:00\t3\n2026-01-02T00:00:00+09:00\t1\n"
        );
        assert_eq!(
            count(&["--per", "1m", "--by", ".n > 1", "--json", "--until", "2026-01-01 09:01"]).json(),
            [false, true]
                .map(|value| json!({"time": "2026-01-01T09:00:00+09:00", "value": value, "count": 1}))
        );
        let failing = count(&["--by", ".level | ascii_upcase"]);
        assert!(failing.out.ends_with("null\t1\n") && failing.failed(1).contains("offset 3"), "{failing:?}");
    });
}

#[test]
fn counts_leave_out_markers_aborted_and_trimmed_records() {
    on_both(|target| {
        let lines: String = (0..30_000).map(|number| format!("k:{{\"rest\":{}}}\n", number % 2)).collect();
        target.produce(&["t", "-K", ":", "--transactional-id", "x", "--commit-every", "9000"], lines);
        let failing = ["produce", "t", "-K", ":", "--transactional-id", "x"];
        run_with_input(&mut target.command(&failing), "k:aborted\nno key\n").failed(1);
        target.run(&["offsets", "trim", "t:0=3", "--execute"]).succeeded();
        assert_eq!(target.run(&["count", "t", "--json"]).json(), [json!({"count": 29_997})]);
        assert_eq!(target.run(&["count", "t", "--by", ".rest"]).succeeded(), "1\t14999\n0\t14998\n");
        let listed = &target.run(&["topics", "list", "-l", "--json"]).json()[0];
        assert_eq!((&listed["records"], &listed["is_exact"]), (&json!(29_997), &json!(true)));
    });
}

#[test]
fn the_long_list_has_the_retention_that_applies() {
    on_both(|target| {
        target.produce(&["plain", "--timestamp", "-1d"], "a\n");
        let settings = ["--config", "cleanup.policy=compact", "--config", "retention.ms=1h"];
        target.run(&[&["topics", "create", "table"][..], &settings].concat()).succeeded();
        let listed = target.run(&["topics", "list", "-l"]).succeeded();
        let last_words: Vec<&str> = listed.lines().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(last_words, ["RETENTION", "forever", "compacted"]);
    });
}

#[test]
fn a_record_without_output_is_named_and_the_others_are_printed() {
    on_both(|target| {
        target.produce(&["t"], "{\"a\":\"=1+1\",\"b\":-2}\ntext\n{\"b\":[1,2],\"c\":3}\n");
        let of_program = target.run(&["consume", "t", "-e", "--jq", "[.a, .c] | @csv"]);
        assert!(of_program.failed(1).contains("offset 1: it is not JSON"));
        assert_eq!(of_program.out, "\"=1+1\",\n,3\n");
        let of_table = target.run(&["consume", "t", "-e", "--csv"]);
        assert!(of_table.failed(1).contains("offset 1"));
        assert_eq!(of_table.out, "a,b,c\n\"'=1+1\",-2,\n,\"[1,2]\",3\n");
        let chosen = target.run(&["consume", "t", "-e", "--grep", "b", "--columns", "$offset,c,typo"]);
        assert_eq!(chosen.succeeded(), "offset,c,typo\n0,,\n2,3,\n");
        assert!(chosen.err.contains("no record has a field typo"), "{chosen:?}");
        let nested = target.run(&["consume", "t", "-e", "--grep", "b", "--columns", ".a,.x.y"]);
        assert_eq!(nested.err, "warning: '--columns': x.y is null for every record\n");
        let numbers = target.run(&["consume", "t", "-c", "1", "--jq", ".b * -1.5e17, .b / 2e9"]);
        assert_eq!(numbers.succeeded(), "3e+17\n-1e-9\n");
        assert_eq!(
            target.run(&["consume", "t", "-e", "--grep", "none", "--columns", "a"]).succeeded(),
            "a\n"
        );
    });
}

#[test]
fn a_table_has_the_fields_of_later_records_or_the_command_fails() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(&dir.path().join("data"));
    target.produce(&["t", "-K", ":"], "j:{\"a\":1}\nk:{\"b\":22,\"a\":3}\n");
    for command in [
        &["consume", "t", "-e"][..],
        &["consume", "t", "-c", "2"],
        &["tail", "t", "-e"],
        &["get", "t", "--table"],
    ] {
        assert_eq!(target.run(&[command, &["--csv"]].concat()).succeeded(), "a,b\n1,\n3,22\n", "{command:?}");
    }
    assert_eq!(target.run(&["consume", "t", "-e", "--align"]).succeeded(), "a   b\n1\n3  22\n");
    assert_eq!(target.run(&["consume", "t", "-e", "--columns", "a"]).succeeded(), "a\n1\n3\n");
    // A stored position must not pass rows that wait.
    for position in [["-g", "g"], ["--cursor", dir.path().join("cursor").to_str().unwrap()]] {
        let output = target.run(&[&["consume", "t", "-e", "--csv"][..], &position].concat());
        assert!(output.failed(1).contains("left out: b;") && output.out == "a\n1\n3\n", "{output:?}");
    }
    let following = target.start(&["consume", "t", "--csv"]);
    assert_eq!(following.line(), "a,b");
    target.produce(&["t"], "{\"c\":4}\n");
    following.wait_for_log("error: fields without a column are left out: c;");
}

#[test]
fn ordering_another_type_against_a_number_fails_in_every_flag() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    for (topic, other) in [("string", "\"5\""), ("array", "[5]"), ("object", "{\"units\":5}")] {
        target.produce(&[topic], format!("{{\"n\":500}}\n{{}}\n{{\"n\":{other}}}\n"));
        for (command, flag, query) in [
            ("count", "--where", ".n > 100"),
            ("count", "--by", ".n > 100"),
            ("count", "--sum", "select(.n < 100) | 1"),
            ("consume", "--jq", "select(.n < 100)"),
            ("consume", "--columns", ".n > 100"),
            ("consume", "-f", "%s{.n > 100}"),
            ("dump-segment", "--where", ".n > 100"),
        ] {
            let end = if command == "consume" { &["-e"][..] } else { &[] };
            let error = target.run(&[&[command, topic, flag, query], end].concat()).failed(1);
            assert!(
                error.contains("offset 2") && error.contains(&format!("{topic} with a number")),
                "{flag}: {error}"
            );
        }
        assert_eq!(target.run(&["count", topic, "--where", "(.n | tonumber?) > 100"]).succeeded(), "1\n");
        target.run(&["count", topic, "--where", "(.n > 100)?"]).succeeded();
        let erased = target.run(&["erase", topic, "--where", ".n > 100"]);
        assert!(erased.code == Some(1) && erased.out.contains("offset 2 (kept"), "{erased:?}");
    }
}

#[test]
fn an_assignment_is_no_group_or_column() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "{}\n");
    for command in [&["count", "t", "--by"][..], &["consume", "t", "-e", "--columns"]] {
        let output = target.run(&[command, &[".level = 1"]].concat());
        assert!(output.failed(2).contains("'==' compares"), "{output:?}");
    }
}

#[test]
fn an_error_in_a_format_counts_only_if_its_record_is_printed() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    // Enough for the threads of `consume`, which run ahead.
    target.produce(&["t"], "{\"a\":{\"b\":1}}\n".to_owned() + &"{\"a\":1234567890}\n".repeat(20_000));
    let print = |count| target.run(&["consume", "t", "-e", "-c", count, "-f", "%s{.a.b};"]);
    assert_eq!(print("1").succeeded(), "1;");
    assert!(print("2").failed(1).contains("offset 1") && print("2").out == "1;;");
}

#[test]
fn the_table_has_the_newest_committed_value_of_each_key() {
    on_both(|target| {
        target.run(&["topics", "create", "t", "-p", "2"]).succeeded();
        target.produce(&["t", "-K:", "-Z", "-p", "1", "--timestamp", "-2h"], "moved:old\nb:1\nb:\n:no key\n");
        target.produce(&["t", "-K:", "-p", "0", "--timestamp", "-1h"], "a:1\nmoved:new\n");
        target.produce(&["t", "-K:", "-p", "0", "--timestamp", "-3h"], "a:2\n");
        let failing = ["produce", "t", "-K:", "-p", "0", "--transactional-id", "x"];
        run_with_input(&mut target.command(&failing), "a:aborted\nno key\n").failed(1);
        let table = target.run(&["get", "t", "--table", "-K", "="]);
        assert_eq!(table.succeeded(), "moved=new\na=2\n");
        assert!(table.err.contains("1 record without a key"), "{table:?}");
        assert_eq!(target.run(&["get", "t:1", "--table"]).succeeded(), "old\n");
    });
}

#[test]
fn the_commands_that_undo_a_reset_and_a_deletion_work() {
    on_both(|target| {
        target.produce(&["t"], "a\nb\nc\n");
        let group = "night shift";
        target.run(&["consume", "t", "-g", group, "-c", "2"]).succeeded();
        for change in
            [&["reset", group, "t", "--to", "0"][..], &["delete", group], &["delete-offsets", group, "t"]]
        {
            let said = target.run(&[&["groups"], change, &["--execute"]].concat()).err;
            let undo = said.lines().find_map(|line| line.strip_prefix("to undo: ")).expect(&said);
            let undo = undo.replace("| klamm", &format!("| {}", crate::support::KLAMM));
            run(std::process::Command::new("sh").args(["-c", &undo])).succeeded();
            assert_eq!(target.run(&["groups", "export", group, "--csv"]).succeeded(), "t,0,2\n", "{undo}");
        }
    });
}

#[test]
fn a_command_to_undo_repeats_the_client_properties() {
    let broker = Server::start(&[]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    broker.run(&["topics", "create", "t"]).succeeded();
    let said = broker.run(&["groups", "reset", "g", "t", "--to", "0", "--execute", "-F", path]).err;
    assert!(said.contains(&format!(" -F {path}\n")), "{said}");
}

#[test]
fn a_trim_by_time_keeps_the_first_record_from_then_on_and_all_after_it() {
    with_events(|target| {
        let trim = ["offsets", "trim", "logs-a", "logs-b", "--until", "2026-01-01T00:01:00Z"];
        assert!(target.run(&trim).succeeded().contains("would delete 1 offsets of logs-a-0"));
        target.run(&[&trim[..], &["--execute"]].concat()).succeeded();
        assert_eq!(target.run(&["consume", "^logs-", "-e", "--jq", ".n"]).succeeded(), "2\n3\n4\n");
        for wrong in [
            &["logs-a"][..],
            &["logs-a=1", "--until", "1d"],
            &["logs-a", "--until", "1M"],
            &["logs-a", "--until", "2099-01-01"],
        ] {
            target.run(&[&["offsets", "trim", "--execute"], wrong].concat()).failed(2);
        }
    });
}
