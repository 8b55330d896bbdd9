//! Times and queries: what they select, and what they say of records that they cannot judge.

use std::path::Path;

use super::Target;
use crate::support::{CommandOutput, klamm, run};

/// Runs every command that has `--where` on the topic `t`. Each prints the values, one per line.
fn with_each_command(dir: &Path, group: &str, condition: &str) -> Vec<CommandOutput> {
    let commands: [&[&str]; 5] = [
        &["consume", "t", "-e"],
        &["consume", "t", "-e", "--tail", "99999"],
        &["consume", "t", "-e", "-g", group],
        &["tail", "t", "-e", "-n", "99999"],
        &["tail", "t", "-e", "-n", "+1"],
    ];
    let flags = ["--where", condition, "-f", "%s\\n"];
    let mut all = Vec::from(commands.map(|command| Target::dir(dir).run(&[command, &flags].concat())));
    all.push(run(klamm().arg("dump-segment").arg(dir.join("t-0/00000000000000000000.log")).args(flags)));
    all
}

#[test]
fn any_true_result_of_a_condition_selects() {
    let dir = tempfile::tempdir().unwrap();
    let selected = "{\"tags\":[\"x\",\"y\"]}\n{\"tags\":[\"y\",\"x\",\"x\"]}\n";
    Target::dir(dir.path()).produce(&["t"], format!("{selected}{{\"tags\":[\"y\"]}}\n{{\"tags\":[]}}\n"));
    for (group, condition) in [("named", r#".tags[] == "x""#), ("whole", r#".[][] == "x""#)] {
        for output in with_each_command(dir.path(), group, condition) {
            assert!(!output.err.contains("--where"), "{output:?}");
            assert_eq!(output.succeeded(), selected, "{condition}");
        }
    }
}

#[test]
fn a_needed_string_is_found_in_any_spelling_and_an_unreadable_record_with_it_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    let selected = concat!(r#"{"u":"a/🙂"}"#, "\n", r#"{"u":"\u0061\/\uD83D\ude42"}"#, "\n");
    // Enough for the threads. The last one lacks the string, and so cannot fail.
    let others = "{\"u\":\"b\"}\n".repeat(3_000) + "{\"u\":null}\n";
    target.produce(&["t"], format!("{others}{selected}"));
    let condition = r#".u | contains("a/🙂")"#;
    let program = ["consume", "t", "-e", "--jq", &format!("select({condition}) | .u")];
    for output in with_each_command(dir.path(), "g", condition) {
        assert_eq!(output.succeeded(), selected);
    }
    assert_eq!(target.run(&program).succeeded(), "a/🙂\na/🙂\n");

    target.produce(&["t"], "{\"u\":[\"a/🙂\"]}\n{\"u\":a/🙂}\ntext\n");
    let output = target.run(&["count", "t", "--where", condition]);
    assert_eq!((output.code, output.out.as_str()), (Some(1), "2\n"));
    assert!(output.err.contains("1 record on which") && output.err.contains("2 records whose"), "{output:?}");
    let output = target.run(&program);
    assert_eq!((output.code, output.err.matches("skipped the record").count()), (Some(1), 3), "{output:?}");
}

#[test]
fn the_search_for_a_string_changes_no_output_and_no_advice() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    // Matches are dense at first, and then rare.
    let line = |id: usize| match id {
        _ if id.is_multiple_of(1_100) => "text\n".to_owned(),
        _ if (id < 300 && !id.is_multiple_of(7)) || id % 401 < 2 => {
            format!("{{\"id\":{id},\"n\":77,\"u\":\"\\u0061nna\"}}\n")
        }
        _ => format!("{{\"id\":{id},\"n\":5,\"u\":\"bob\"}}\n"),
    };
    target.produce(&["t"], (1..3_000).map(line).collect::<String>());
    for (flags, query) in [
        ("--where", r#".u == "anna""#),
        ("--context 2 --where", r#".u == "anna""#),
        ("--reverse --where", r#".u == "anna""#),
        ("--where", r#".user == "carl""#),
        ("--where", r#".n == "77""#),
        ("--jq", r#"select(.u == "anna") | .id"#),
        ("-c 900 --jq", r#"select(.u == "anna") | .id"#),
        ("--tail 900 --jq", r#"select(.u == "anna") | .id"#),
    ] {
        // The comma hides the string from the search.
        let [searched, plain] = [query.to_owned(), format!("empty, ({query})")].map(|query| {
            target.run(&Vec::from_iter(
                ["consume", "t", "-e"].into_iter().chain(flags.split(' ')).chain([&*query]),
            ))
        });
        assert_eq!((searched.code, &searched.out), (plain.code, &plain.out), "{flags} {query}");
        assert_eq!(searched.out.is_empty(), searched.err.contains("selected nothing"), "{searched:?}");
        assert_eq!(
            searched.err.matches("not JSON").count(),
            plain.err.matches("not JSON").count(),
            "{searched:?}"
        );
    }
}

#[test]
fn the_warning_of_a_misspelled_field_says_how_to_undo_a_saved_position() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "{\"level\":3}\n");
    let cursor = tempfile::tempdir().unwrap();
    let cursor = cursor.path().join("cursor");
    let warning =
        |flags: &[&str]| target.run(&[&["consume", "t", "-e", "--where", ".levl==3"], flags].concat()).err;
    assert!(warning(&["-g", "g"]).contains("klamm groups reset"));
    assert!(warning(&["--cursor", cursor.to_str().unwrap()]).contains("delete the cursor's file"));
    for flags in [&[][..], &["-g", "h", "--commit", "never"]] {
        assert!(warning(flags).ends_with("try --where '.level==3'\n"), "{flags:?}");
    }
}

#[test]
fn a_string_is_not_sought_in_a_topic_of_lines() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "user=anna\n".to_owned() + &"{\"user\":1}\n".repeat(9_000));
    std::fs::write(dir.path().join("formats.properties"), "topic.t.parse=^user=(?<user>.*)\n").unwrap();
    let output = target.run(&["count", "t", "--where", r#".user == "anna""#]);
    assert!(output.err.contains("9000 lines") || output.err.contains("9,000 lines"), "{output:?}");
    assert_eq!(output.succeeded(), "1\n");
}

#[test]
fn erase_lists_a_damaged_record_that_has_only_one_of_the_needed_strings() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(
        &["t"],
        "{\"user\":\"\\u0061nna\",\"kind\":\"login\"}\n{\"user\":\"anna\",\"cut\":{}\n{\"user\":\"bob\"}\n",
    );
    let output =
        target.run(&["erase", "t", "--where", r#".user == "anna" and .kind == "login""#, "--execute"]);
    assert_eq!(output.code, Some(1), "{output:?}");
    assert_eq!(target.run(&["consume", "t", "-e", "-f", "%o\\n"]).succeeded(), "1\n2\n");
}

#[test]
fn produce_keeps_a_line_that_only_looks_like_an_object() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    let mixed = "{\"user\":\"bob\"}panic: {}\n";
    target.produce(&["t", "--where", r#".user == "anna""#], format!("{{\"user\":\"bob\"}}\n{mixed}"));
    assert_eq!(target.run(&["consume", "t", "-e"]).succeeded(), mixed);
}

#[test]
fn records_on_which_a_condition_fails_are_counted_and_the_first_error_is_shown() {
    let dir = tempfile::tempdir().unwrap();
    let selected = "{\"items\":{\"sku\":\"a\"}}\n";
    // Enough for the threads of `consume`.
    let lists = "{\"items\":[{\"sku\":\"a\"}]}\n{\"items\":null}\n".repeat(3_000);
    Target::dir(dir.path()).produce(&["t"], format!("{selected}{lists}text\n"));
    let mut all = with_each_command(dir.path(), "g", r#".items.sku == "a""#);
    let of_group = all.remove(2);
    assert!(of_group.failed(1).contains("stopped before the record at offset 1") && of_group.out == selected);
    assert!(all[0].err.contains("first at offset 1 of t-0: cannot index"), "{:?}", all[0]);
    for output in all {
        // A command that follows the topic reports the first records early, and the others at its end.
        let reports =
            output.err.lines().filter(|line| line.contains(r#"cannot index [{"sku":"a"}] with "sku""#));
        let counts = reports.filter_map(|line| line.split(' ').find_map(|word| word.parse::<u32>().ok()));
        assert_eq!(counts.sum::<u32>(), 3_000, "{output:?}");
        assert!(output.err.contains("skipped 1 record whose value is not JSON"), "{output:?}");
        assert_eq!((output.code, output.out.as_str()), (Some(1), selected));
    }
    let output = Target::dir(dir.path()).run(&["consume", "t", "-e", "--where", r#"(.items.sku == "a")?"#]);
    assert!(output.code == Some(0) && !output.err.contains("failed"), "{output:?}");
}

#[test]
fn a_follower_reports_a_failing_condition_after_a_value_that_is_not_json() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "text\n");
    let following = target.start(&["consume", "t", "--where", ".a"]);
    following.wait_for_log("not JSON");
    target.produce(&["t"], "5\n");
    following
        .wait_for_log("skipped 1 record on which a condition failed, at offset 1 of t-0: cannot index 5");
}

#[test]
fn a_condition_that_can_never_run_is_rejected_before_anything_is_committed() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    let record = "{\"level\":\"error\"}\n";
    target.produce(&["t"], record);
    for (condition, why) in [
        (r#".level | test("[e")"#, "invalid regular expression"),
        (r#".level | test("e"; "q")"#, "'q' is not a flag"),
        (".level == error", "quotes"),
    ] {
        for output in with_each_command(dir.path(), "g", condition) {
            assert!(output.failed(2).contains(why), "{condition}");
        }
    }
    assert_eq!(
        target
            .run(&["consume", "t", "-e", "-g", "g", "--where", r#".level | test("err(?=or)")"#])
            .succeeded(),
        record
    );
}

#[test]
fn an_assignment_in_place_of_a_comparison_is_a_usage_error() {
    let dir = tempfile::tempdir().unwrap();
    Target::dir(dir.path()).produce(&["t"], "{\"level\":\"info\"}\n");
    for output in with_each_command(dir.path(), "g", r#".level="error""#) {
        assert!(output.failed(2).contains("'==' compares") && output.out.is_empty(), "{output:?}");
    }
}

#[test]
fn a_record_that_is_nested_too_deeply_is_reported_and_the_others_are_printed() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    let nested = |depth| format!("{}1{}", "{\"a\":".repeat(depth), "}".repeat(depth));
    target.produce(&["t"], [nested(1), nested(10_000), "[".repeat(100_000), nested(1_000)].join("\n"));
    let fields = format!("1\n{}\n", nested(999));
    let values = format!("{}\n{}\n", nested(1), nested(1_000));
    let cases: [(&[&str], &str); 4] = [
        (&["-f", "%s{.a}\\n"], &fields),
        (&["--where", ".a"], &values),
        (&["--where", ".a", "--tail", "2"], &values),
        (&["--where", ".a", "-g", "g", "--commit", "before"], &values),
    ];
    for (flags, expected) in cases {
        let output = target.run(&[&["consume", "t", "-e"], flags].concat());
        assert_eq!((output.code, output.out.as_str()), (Some(1), expected), "{flags:?}: {}", output.err);
        for offset in [1, 2] {
            let words =
                format!("t-0: skipped the record at offset {offset}: its JSON is nested more than 5000");
            assert_eq!(output.err.matches(&words).count(), 1, "{flags:?}: {}", output.err);
        }
    }
}

#[test]
fn a_query_that_recurses_without_end_fails_at_the_first_record() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "1\n2\n");
    let message = target.run(&["consume", "t", "-e", "--where", "def f: 1 + f; f"]).failed(1);
    assert!(message.lines().count() == 1 && message.contains("offset 0: the query recurses"), "{message}");
    let message = target.run(&["consume", "t", "-e", "--where", &"[".repeat(100_000)]).failed(2);
    assert!(message.contains("the query is nested more than"));
}

#[test]
fn values_that_are_no_json_are_counted_once_each() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t"], "{\"a\":1}\nplain\n{\"a\":2}\n{cut\ntext\n");
    for flags in [&[][..], &["--tail", "1"], &["-g", "g", "--commit", "before", "-c", "9"]] {
        let output = target.run(&[&["consume", "t", "-e", "--where", ".a == 1"], flags].concat());
        assert!(output.err.contains("skipped 3 records whose values are not JSON"), "{flags:?}: {output:?}");
        assert_eq!(output.succeeded(), "{\"a\":1}\n");
    }
}

#[test]
fn dates_without_separators_are_dates_and_what_is_no_time_is_rejected_with_the_forms() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t", "--timestamp", "2020-06-01"], "old\n");
    target.produce(&["t"], "new\n");
    assert_eq!(target.run(&["consume", "t", "-e", "-o", "@20210101"]).succeeded(), "new\n");
    assert_eq!(target.run(&["consume", "t", "-o", "@20200101:@20210101"]).succeeded(), "old\n");
    // Whatever the time of day is, today began after the old record.
    assert!(target.run(&["consume", "t", "-o", ":@00:00"]).succeeded().starts_with("old\n"));
    for wrong in ["@25:61", "@2021", "@0930"] {
        assert!(target.run(&["consume", "t", "-e", "-o", wrong]).failed(2).contains("a time today (09:30)"));
    }
}

#[test]
fn pipe_stops_before_a_value_that_contains_its_delimiter() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&["t", "-D", ";", "-k", "a:b"], "one;two\nlines;three\nmore;");
    let cases: [(&[&str], &str); 8] = [
        (&["--stdin", "%k %s\\n"], "t-0: offset 1: the record contains the delimiter '\\n'"),
        (&["--stdin", "%k\\n%s{hex}\\n"], ""),
        (&["--stdin", "%S %s\\n"], ""),
        (&["-f", "%s\\0"], ""),
        (&[], "t-0: offset 1: the value contains the delimiter '\\n'"),
        (&["-D", "\\0", "-K", ":"], "t-0: offset 0: the key contains the delimiter ':'"),
        (&["-D", "\\0"], ""),
        (&["--json"], ""),
    ];
    for (number, (flags, error)) in cases.into_iter().enumerate() {
        let name = format!("u{number}");
        let output = target.run(&[&["pipe", "t", &name, "-e", "-g", &name], flags, &["--", "cat"]].concat());
        assert!(output.failed(i32::from(!error.is_empty())).contains(error), "{output:?}");
        assert_eq!(output.err.matches("'--json' keeps them").count(), usize::from(matches!(number, 4 | 6)));
    }
    assert_eq!(target.run(&["consume", "u4", "-e"]).succeeded(), "one\n");
}
