//! `count` with several fields, statistics, and too little memory.

use std::process::Command;

use super::{Target, on_both};
use crate::support::{KLAMM, raw_output, run};

#[test]
fn groups_and_periods_are_ranked_by_any_column() {
    on_both(|target| {
        let rows = [
            ("often", 10, "1", 0),
            ("often", 10, "1", 0),
            ("often", 9, "1", 1),
            ("large", 9, "9007199254740993", 1),
            ("almost", 100, "9007199254740992", 1),
            ("none", 9, "null", 2),
        ];
        let line = |(k, n, x, hour): (&str, i32, &str, i64)| {
            format!("{{\"k\":\"{k}\",\"n\":{n},\"x\":{x},\"t\":{}}}\n", 1_767_225_600 + hour * 3_600)
        };
        target.produce(&["t", "--timestamp-field", ".t"], rows.map(line).concat());
        let count =
            |flags: &str| target.run(&[&["count", "t"], &flags.split(' ').collect::<Vec<_>>()[..]].concat());
        for (flags, column, expected) in [
            ("--by k --sum x --sort sum", 0, "large almost often none"),
            ("--by k --sum x --sort SUM:asc --top 3", 0, "often almost large"),
            ("--by k --max x --max n --sort max(n) --top 2", 0, "almost often"),
            ("--by k --percentiles 50=n --sort p50:asc", 0, "large none often almost"),
            ("--by k --sort count:asc", 0, "almost large none often"),
            ("--by n --sort n", 0, "9 10 100"),
            ("--by n --by k --sort .k:desc --top 3", 1, "often often none"),
            ("--by k --per 1h --sum x --sort sum --top 1", 1, "often large none"),
            ("--per 1h --sum n --sort sum", 2, "118 20 9"),
            ("--per 1h --sort time:desc --top 2", 1, "1 3"),
        ] {
            let printed = count(flags).succeeded();
            let cells = Vec::from_iter(printed.lines().map(|line| line.split('\t').nth(column).unwrap()));
            assert_eq!(cells.join(" "), expected, "{flags}");
        }
        assert!(count("--by k --max x --sort sum").failed(2).contains("expected one of k, count, max."));
        assert!(count("--sum x --sort sum").failed(2).contains("'--sort' ranks groups"));
    });
}

#[test]
fn every_query_sees_the_size_and_the_producer_of_a_record() {
    on_both(|target| {
        target.produce(&["t", "-K", ":", "-H", "h=12"], "key:{}\n");
        target.produce(&["t", "-X", "enable.idempotence=false"], "not JSON!\n");
        // The second has no ID at a broker. A command's own broker always gives it one.
        let ids = target.run(&["consume", "t", "-e", "-f", "%x\n"]).succeeded().replace("-1", "null");
        let producer = ids.lines().next().unwrap();
        assert_eq!(target.run(&["consume", "t", "-e", "--jq", "$producer"]).succeeded(), ids);
        for (arguments, expected) in [
            (&["consume", "t", "-e", "--jq", "[$size, $type]"][..], "[8,null]\n[9,null]\n"),
            (&["consume", "t", "-e", "--where", "$size > 8"], "not JSON!\n"),
            (&["consume", "t", "-c", "1", "--csv", "--columns", "$size,$producer"], "size,producer\n8,ID\n"),
            (&["consume", "t", "-c", "1", "-f", "%s{.a // $size}"], "8"),
            (&["tail", "t", "-e", "--where", "$size < 9", "--jq", "$producer"], "ID\n"),
            (&["get", "t", "key", "--jq", "$producer"], "ID\n"),
            (
                &["count", "t", "--by", "$producer", "--sum", "$size", "--sort", "sum:asc", "--top", "1"],
                "ID\t1\t8\n",
            ),
        ] {
            assert_eq!(target.run(arguments).succeeded(), expected.replace("ID", producer), "{arguments:?}");
        }
        let unknown = target.run(&["count", "t", "--by", "$bytes"]).failed(2);
        assert!(
            unknown.contains("no variable $bytes; the variables are $key, ") && unknown.contains("$size"),
            "{unknown}"
        );
    });
}

#[test]
fn groups_are_combinations_and_have_statistics() {
    on_both(|target| {
        let rows = [
            ("a", "1", "0.10"),
            ("a", "1", "0.20"),
            ("a", "2", "null"),
            ("b", "1", "\"7\""),
            ("a", "1", "9007199254740993"),
        ];
        target.produce(
            &["t"],
            rows.map(|(k, n, x)| format!("{{\"k\":\"{k}\",\"n\":{n},\"x\":{x}}}\n")).concat(),
        );
        let count =
            |flags: &str| target.run(&[&["count", "t"], &flags.split(' ').collect::<Vec<_>>()[..]].concat());
        let grouped = count("--by .k --by .n --min .x --sum .x --percentiles 50=.x");
        assert!(grouped.failed(1).contains("leave out 1 record, first at offset 3"), "{grouped:?}");
        assert_eq!(
            grouped.out,
            "a\t1\t3\t9007199254740993.30\t0.10\t0.2\na\t2\t1\tnull\tnull\tnull\nb\t1\t1\tnull\tnull\tnull\n"
        );
        assert_eq!(
            count("--by .k --by .n --top 1 --where .k==\"a\" --max .x --max .n --mean .n --json").succeeded(),
            "{\"values\":[\"a\",1],\"count\":3,\"max(.x)\":9007199254740993,\"max(.n)\":1,\"mean\":1}\n"
        );
        assert_eq!(count("--where false --sum .n").succeeded(), "0\tnull\n");
        assert!(count("--by .stauts").err.contains("null for every record"));
        assert!(count("--where .x>1").failed(1).contains("compared a string with a number"));
        assert_eq!(count("--where .x==1").err, "");
        assert_eq!(count("--sum .x|numbers").succeeded(), "5\t9007199254740993.30\n");
        count("--top 3").failed(2);
    });
}

#[test]
fn a_bare_word_is_a_field() {
    let home = tempfile::tempdir().unwrap();
    let target = Target::dir(home.path());
    let record =
        r#"{"level":"info","status-code":200,"end":1,"log.level":"a","user":{"id":7},"ms":2,"type":"x"}"#;
    target.produce(&["t"], format!("{record}\n{record}\n"));
    for (word, value) in [
        ("level", "info"),
        ("status-code", "200"),
        ("end", "1"),
        ("log.level", "a"),
        ("user.id", "7"),
        ("type", "x"),
        ("length", "null"),
    ] {
        let counted = target.run(&["count", "t", "--by", word, "--sum", "ms", "--percentiles", "50=ms"]);
        assert_eq!(counted.succeeded(), format!("{value}\t2\t4\t2\n"));
    }
    assert_eq!(
        target.run(&["count", "t", "-R", "--by", "length"]).succeeded(),
        format!("{}\t2\n", record.len())
    );
    let table = target.run(&["consume", "t", "-c", "1", "--columns", "user.id,log.level"]);
    assert_eq!(table.succeeded(), "user.id,log.level\n7,a\n");
    target.produce(&["t", "-k", "deleted", "-Z"], "\n");
    assert_eq!(target.run(&["count", "t", "--by", "env", "--by", "a.b"]).succeeded(), "null\tnull\t3\n");
    target.run(&["consume", "t", "-e", "--jq", "select(.ms = 2)"]).failed(2);
}

#[test]
fn lines_that_are_not_json_fail_a_statistic_unless_they_are_expected() {
    let home = tempfile::tempdir().unwrap();
    let target = Target::dir(home.path());
    target.produce(&["t"], "{\"ms\":2}\npanic\n");
    assert_eq!(target.run(&["count", "t", "--by", ".ms"]).succeeded().lines().count(), 2);
    assert!(target.run(&["count", "t", "--sum", ".ms"]).failed(1).contains("'--parse json'"));
    assert_eq!(target.run(&["count", "t", "--sum", ".ms", "--parse", "json"]).succeeded(), "2\t2\n");
    assert_eq!(target.run(&["count", "t", "--sum", ".ms", "--where", ".ms"]).succeeded(), "1\t2\n");
}

#[test]
fn threads_add_up_to_the_same_statistics() {
    let home = tempfile::tempdir().unwrap();
    let target = Target::dir(home.path());
    target.produce(&["t"], (1..=40_000).map(|number| format!("{}.5\n", number % 1_000)).collect::<String>());
    let flags =
        ["count", "t", "--sum", ".", "--min", ".", "--max", ".", "--mean", ".", "--percentiles", "50,99.9=."];
    assert_eq!(target.run(&flags).succeeded(), "40000\t20000000.0\t0.5\t999.5\t500\t499.5\t998.5\n");
}

#[test]
fn threads_count_each_element_once_although_a_record_interrupts_them() {
    let home = tempfile::tempdir().unwrap();
    let target = Target::dir(home.path());
    let line = |number: usize| {
        format!("{{\"n\":{}.5,\"items\":[{{\"id\":{1}}},{{\"id\":{1}}}]}}\n", number / 3_000, number % 3_000)
    };
    let [before, after] = [0..7_000, 7_000..12_000].map(|numbers| numbers.map(line).collect::<String>());
    target.produce(&["t"], format!("{before}{}\n{after}", "[".repeat(6_000)));
    let flags =
        "count t --where .n --by .items[].id --sort value --sum n --max n --percentiles 50=n --distinct n";
    let output = target.run(&Vec::from_iter(flags.split(' ')));
    let expected: String = (0..3_000).map(|id| format!("{id}\t8\t16.0\t3.5\t1.5\t4\n")).collect();
    assert!(output.code == Some(1) && output.out == expected, "{}", output.err);
}

#[test]
fn too_many_groups_for_the_memory_are_an_error_with_a_remedy() {
    let home = tempfile::tempdir().unwrap();
    Target::dir(home.path()).produce(&["t"], "1\n".repeat(2_000));
    let script =
        format!(r#"ulimit -d 500000; exec {KLAMM} count t --by '"x" * 1000000 + "\($offset)"' -d ."#);
    let output = run(Command::new("sh").args(["-c", &script]).current_dir(home.path()));
    assert!(output.out.is_empty() && output.failed(1).contains("not enough memory for the groups"));
}

#[test]
fn bytes_that_are_not_utf8_are_told_apart() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    // `a=` and then 0xff, 0xfe or U+FFFD.
    let record = |it| {
        format!(
            r#"{{"key_base64":"{it}","value_base64":"{it}","headers":[{{"key":"h","value_base64":"{it}"}}]}}"#
        ) + "\n"
    };
    target.produce(&["t", "--json"], ["YT3/", "YT3+", "YT3vv70=", "YT3/"].map(record).concat());
    let command = |line: &str| target.command(&Vec::from_iter(line.split(' ')));
    for field in ["$key", "[$key]", "$headers.h", "$headers", ". -R", ".a --parse logfmt", ". --parse logfmt"]
    {
        assert_eq!(
            run(&mut command(&format!("count t --distinct {field}"))).succeeded(),
            "4\t3\n",
            "{field}"
        );
    }
    let bytes = |line| raw_output(&mut command(line), b"").stdout;
    assert_eq!(bytes("count t --by $key"), b"a=\xff\t2\na=\xef\xbf\xbd\t1\na=\xfe\t1\n");
    let rows = run(&mut command("count t --by $key --json")).json();
    assert_eq!(
        Vec::from_iter(rows.iter().map(|row| row["value_base64"].as_str())),
        [Some("YT3/"), None, Some("YT3+")]
    );
    let rows = run(&mut command("count t --by $topic --by $key --json")).json();
    assert_eq!(rows[0]["values_base64"], serde_json::json!([null, "YT3/"]));
    assert_eq!(bytes("consume t -c 1 --jq $key,.a --parse logfmt"), "a=\u{fffd}\n\u{fffd}\n".as_bytes());
}
