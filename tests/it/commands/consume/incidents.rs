//! What someone sees who searches a log: groups, highlights, positions, empty periods, and conditions that cannot hold.

use tempfile::TempDir;

use super::terminal::shown_by;
use super::{Target, on_both};
use crate::support::run_with_input;

const NUMBERS: &str = "1\n2\n3\n4\n5\n6\n7\n8\n9\n";

fn filled(flags: &[&str], input: &str) -> (TempDir, Target) {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.produce(&[&["t"], flags].concat(), input);
    (dir, target)
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// With highlights between < and >.
fn screen(target: &Target, line: &str) -> String {
    let mut command = target.command(&words(line));
    command.env("TZ", "UTC").env("TERM", "xterm").env_remove("NO_COLOR");
    String::from_utf8(shown_by(command)).unwrap().replace("\x1b[7m", "<").replace("\x1b[27m", ">")
}

#[test]
fn a_terminal_and_json_tell_matches_from_context() {
    let (_dir, target) = filled(&[], NUMBERS);
    assert_eq!(screen(&target, "consume t -e --grep [248] -B 1"), "  1\n> <2>\n  3\n> <4>\n--\n  7\n> <8>\n");
    assert_eq!(
        screen(&target, "tail t -r --grep [28] -A 1 --align --columns $offset"),
        "  offset\n       8\n>      7\n--\n       2\n>      1\n"
    );
    let json = target.run(&words("consume t -e --where .%4==0 -A 1 --json"));
    let roles = Vec::from_iter(json.json().iter().map(|it| (it["match"] == true, it["group_start"] == true)));
    assert_eq!(roles, [(true, true), (false, false), (true, true), (false, false)]);
    target.produce(&["copy", "--json"], json.out);
    assert_eq!(target.run(&words("consume copy -e")).succeeded(), "4\n5\n8\n9\n");
}

#[test]
fn context_continues_from_old_records_into_new_ones() {
    on_both(|target| {
        target.produce(&["t"], "a\nb\nhit\nc\nd\ne\n");
        let readers = ["tail t -n 1 --grep hit -C 1", "consume t --grep hit --context 1"]
            .map(|it| target.start(&words(it)));
        for (lines, next) in
            [(&["b", "hit", "c"][..], "hit\n"), (&["e", "hit"], "f\ng\nh\nhit\n"), (&["f", "h", "hit"], "")]
        {
            readers.iter().for_each(|reader| assert_eq!(reader.lines(lines.len()), lines));
            target.produce(&["t"], next);
        }
    });
}

#[test]
fn flags_that_cannot_work_name_those_that_do() {
    let (_dir, target) = filled(&[], NUMBERS);
    for (line, message) in [
        ("consume t -e --grep 5 -C 3", "'--context 3'"),
        ("consume t -e --grep 5 -C3", "'--context N'"),
        ("consume t -e -A 1", "'--grep PATTERN'"),
        ("consume t -r -g g", "cannot be used with"),
        ("consume t --grep 5 -B 1 --cursor c", "cannot be used with"),
        ("tail t -e --color alway", "invalid value"),
        ("erase t --grep 5 -v", "unexpected argument"),
        ("tail t:0@1 t:0@2", "is an offset in one partition"),
    ] {
        let error = target.run(&words(line)).failed(2);
        assert!(error.contains(message), "{line}: {error}");
    }
    assert!(target.run(&["count", &format!("{}/t-0", target.1)]).failed(2).contains("'klamm consume'"));
    target.produce(&["3"], "x\n");
    assert_eq!(target.run(&words("consume -C 3 -e")).succeeded(), "x\n");
}

#[test]
fn tail_takes_its_positions_and_consume_has_its_view() {
    on_both(|target| {
        target.produce(&["t"], NUMBERS);
        for line in ["tail t:0@7 -e", "tail t 0@7 -e"] {
            assert_eq!(target.run(&words(line)).succeeded(), "8\n9\n");
        }
        assert!(target.run(&words("tail t:0@70")).failed(1).contains("does not exist yet"));
        let view = target.run(&words("tail t -e --color always")).succeeded();
        assert_eq!(target.run(&words("consume --color t -e")).succeeded(), view);
        assert_eq!(screen(target, "consume t -e --color auto"), screen(target, "tail t -e"));
    });
}

#[test]
fn a_programs_colors_are_shown_on_request() {
    let (_dir, target) = filled(&[], "\x1b[31mred\x1b[2J\n{\"a\":\"red\"}\n");
    assert_eq!(screen(&target, "consume t -c 1"), "\\x1b[31mred\\x1b[2J\n");
    assert_eq!(screen(&target, "consume t -c 1 --ansi"), "\x1b[31mred\\x1b[2J\x1b[0m\n");
    assert_eq!(screen(&target, "tail t -e --ansi -i --grep RED").matches("<red>").count(), 2);
}

#[test]
fn empty_periods_are_shown_and_long_runs_of_them_folded() {
    let lines = ["00", "02", "12"].map(|hour| format!("{{\"ts\":\"2026-01-01T{hour}:30:00Z\"}}\n"));
    let (_dir, target) = filled(&["--timestamp-field", ".ts"], &lines.concat());
    let chart = screen(&target, "count t --per 1h --until 2026-01-01T14:00")
        .replace("2026-01-01 ", "")
        .replace('█', "");
    assert_eq!(
        chart,
        "00:00  1 \n01:00  0\n02:00  1 \n03:00  0 … no records through 11:00\n12:00  1 \n13:00  0\n"
    );
    let counts = |line: &str| -> String {
        target.run(&words(line)).succeeded().lines().map(|row| row.split_once('\t').unwrap().1).collect()
    };
    assert_eq!(counts("count t --per 1h"), "111");
    assert_eq!(counts("count t --per 1h --empty-periods"), "1010000000001");
}

#[test]
fn different_values_are_counted_exactly() {
    let lines = Vec::from_iter(
        (0..30_000).map(|number| format!("{{\"a\":{},\"b\":{}}}\n", number % 7_001, number % 2)),
    );
    let (_dir, target) = filled(&[], &(lines.concat() + "{\"a\":\"1\",\"b\":0}\n{\"b\":0}\n"));
    assert_eq!(
        target.run(&words("count t --distinct .a --json")).succeeded(),
        "{\"count\":30002,\"distinct\":7002}\n"
    );
    let rows = target.run(&words("count t --by .b --sum .b --distinct .b --distinct .a")).succeeded();
    assert_eq!(rows, "0\t15002\t0\t1\t7002\n1\t15000\t15000\t1\t7001\n");
}

#[test]
fn a_condition_that_cannot_hold_is_corrected() {
    let json =
        r#"{"status":404,"PRIORITY":"3","log.level":"info","user":{"name":"it's"},"tags":["a"],"ok":true}"#;
    let (_dir, target) = filled(&[], &format!("{{\"log\":{{\"level\":\"x\"}}}}\n{json}\n"));
    target.produce(&["ids"], "id=7a97c643\nid=41730055\n");
    let count = |topic: &str, condition: &str| {
        target.run(&[&["count", "--where", condition], &words(topic)[..]].concat())
    };
    for (topic, wrong, right) in [
        ("t", r#".status == "404""#, ".status == 404"),
        ("t", r#"3 == .PRIORITY and .ok == "true""#, r#""3" == .PRIORITY and .ok == true"#),
        ("t", ".ok and .PRIORITY < 4", ".ok and (.PRIORITY | tonumber?) < 4"),
        ("t", r#".log.level == "info""#, r#"."log.level" == "info""#),
        ("t", r#".user.nmae == "it's""#, r#".user.name == "it's""#),
        ("t", r#".tags == "a""#, r#".tags[]? == "a""#),
        ("ids --parse logfmt", r#".id == "41730055""#, ".id == 41730055"),
    ] {
        let output = count(topic, wrong);
        // Only a string that is ordered against a number makes the result wrong.
        assert_eq!((output.code, &*output.out), (Some(wrong.contains('<').into()), "0\n"));
        assert!(
            output.err.ends_with(&format!("--where '{}'\n", right.replace('\'', "'\\''"))),
            "{}",
            output.err
        );
        assert_eq!(count(topic, right).succeeded(), "1\n");
    }
    for sound in [
        ".status == 500",
        ".x == null and .status > 999",
        ".user | .name == \"b\"",
        ".x or .ok",
        ".status > 999 and (.x | not)",
    ] {
        assert_eq!(count("t", sound).err, "", "{sound}");
    }
    for line in ["tail t --where .x", "consume t -g g --where .x"] {
        target.start(&words(line)).wait_for_log(".x was missing or null in every record");
    }
    assert!(
        target
            .run(&words("dump-segment t --print-data-log --where .x"))
            .failed(0)
            .contains(".x was missing or null")
    );
}

#[test]
fn a_condition_makes_a_dump_show_records_and_the_options_of_jq_get_advice() {
    let (dir, target) = filled(&[], "{\"a\":1}\n{\"a\":2}\n");
    let index = dir.path().join("t-0/00000000000000000000.index");
    let of_index = target.run(&["dump-segment", index.to_str().unwrap(), "--where", ".a"]);
    assert!(of_index.err.contains("does not apply to indexes"), "{of_index:?}");
    let dump = target.run(&words("dump-segment t --where .a==2")).succeeded();
    assert!(dump.contains("payload: {\"a\":2}") && !dump.contains("{\"a\":1}"), "{dump}");

    for (flags, has_note) in [("-e -r", true), ("-er", true), ("--reverse", false)] {
        let output = target.run(&words(&format!("consume t --jq .a {flags}")));
        assert_eq!(
            (output.succeeded().as_str(), output.err.contains("newest records first")),
            ("2\n1\n", has_note)
        );
    }
    for command in ["consume t", "tail t"] {
        assert!(target.run(&words(&format!("{command} --jq -r .a"))).failed(2).contains("omit jq's options"));
    }
}

#[test]
fn half_a_surrogate_pair_is_stored_unchanged_and_read_as_a_replacement_character() {
    let line = "{\"id\":\"u1\",\"cut\\udc00\":1,\"text\":\"ok \\ud83d\"}\n";
    let (_dir, target) = filled(&["--key-field", ".id", "-k", "none"], line);
    target.produce(&["t", "--json-array", "--key-field", ".id"], format!("[{line}]"));
    for (flags, expected) in [
        ("-K |", format!("u1|{line}")),
        ("--where .id==\"u1\" --parse json", line.to_owned()),
        ("--jq .text", "ok \u{fffd}\n".to_owned()),
        ("--jq [.[]]", "[\"u1\",1,\"ok \u{fffd}\"]\n".to_owned()),
    ] {
        assert_eq!(
            target.run(&words(&format!("consume t -e {flags}"))).succeeded(),
            expected.repeat(2),
            "{flags}"
        );
    }
    let table = target.run(&words("consume t -c 1 --csv")).succeeded();
    assert_eq!(Vec::from_iter(table.lines()), ["id,cut\u{fffd},text", "u1,1,ok \u{fffd}"]);
    // Other programs must be able to read the output, and text is never altered on its way in.
    assert!(target.run(&words("consume t -c 1 --json-values")).succeeded().contains("ok \\\\ud83d"));
    run_with_input(&mut target.command(&words("produce t --json")), "{\"value\":\"\\ud83d\"}\n").failed(1);
}

#[test]
fn a_reverse_read_reports_damage_only_when_it_gets_there() {
    let (dir, target) = filled(&[], "old\n");
    ["bad\n", "new\n"].iter().for_each(|line| target.produce(&["t"], line));
    let path = dir.path().join("t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[138] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    assert_eq!(target.run(&words("consume t -r -c 1")).succeeded(), "new\n");
    let all = target.run(&words("consume t -r"));
    assert_eq!((all.code, &*all.out), (Some(3), "new\nold\n"), "{}", all.err);
}

#[test]
fn a_reverse_read_reports_a_large_damaged_batch_once() {
    let (dir, target) = filled(&[], "old\n");
    target.produce(&["t", "-X", "linger.ms=9000"], NUMBERS.repeat(200));
    target.produce(&["t"], "new\n");
    let path = dir.path().join("t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[9_000] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    for (line, messages) in [("consume t -r", 1), ("consume t -r --skip-damaged", 2)] {
        let read = target.run(&words(line));
        assert_eq!(read.out, "new\nold\n");
        assert_eq!(
            [read.err.lines().count(), read.err.matches(" 1 to 1800").count()],
            [messages; 2],
            "{}",
            read.err
        );
    }
}

#[test]
fn equal_losses_are_reported_for_each_partition() {
    let dir = tempfile::tempdir().unwrap();
    let target = Target::dir(dir.path());
    target.run(&words("topics create t -p 2")).succeeded();
    for (partition, value) in [("0", "lost"), ("1", "lost"), ("0", "kept"), ("1", "kept")] {
        target.produce(&["t", "-p", partition], value);
    }
    for partition in ["t-0", "t-1"] {
        let path = dir.path().join(partition).join("00000000000000000000.log");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[68] ^= 1;
        std::fs::write(&path, bytes).unwrap();
    }
    let read = target.run(&words("consume t --skip-damaged"));
    assert_eq!((read.code, &*read.out), (Some(3), "kept\nkept\n"));
    for summary in ["t-0: lost 1 offset: 0", "t-1: lost 1 offset: 0"] {
        assert_eq!(read.err.matches(summary).count(), 1, "{}", read.err);
    }
}

#[test]
fn a_terminal_gets_an_excerpt_of_a_damaged_batch() {
    let (dir, target) = filled(&["-X", "linger.ms=9000"], &NUMBERS.repeat(200));
    let path = dir.path().join("t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[9_000] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let shown =
        |line| String::from_utf8(super::terminal::shown_with_code(target.command(&words(line)), 3)).unwrap();
    let excerpt = shown("dump-segment t --hex");
    assert!(excerpt.lines().count() < 130, "{excerpt}");
    assert!(
        ["record count", "the CRC matches if this byte", "'--whole'"].iter().all(|it| excerpt.contains(it)),
        "{excerpt}"
    );
    assert_eq!(shown("dump-segment t --hex --whole"), target.run(&words("dump-segment t --hex")).out);
}
