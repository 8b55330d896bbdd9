//! Which records go, and what the command says of them.

use nix::sys::signal::Signal;

use super::{Home, SECRET};
use crate::support::stored::files_in;
use crate::support::{Process, run, run_with_input};

/// The command in the messages of a preview, without `klamm`.
fn fixed_command(messages: &str) -> &str {
    messages.lines().find_map(|line| line.trim().strip_prefix("klamm ")).expect(messages)
}

fn two_partitions() -> Home {
    let home = Home::new();
    home.out("topics create t -p 2");
    home.produce("t -p 0 -K : --timestamp 2026-01-01", "a:1 b:2 a:3");
    home.produce("t -p 1 -K : --timestamp 2026-01-02", "c:4 a:5");
    home.produce("t -p 0 -K : --timestamp 2026-01-03", "d:6");
    home
}

#[test]
fn a_preview_changes_nothing_and_repeats_neither_values_nor_the_selection() {
    let home = Home::new();
    home.produce("t", &format!("a {SECRET} {SECRET} b {SECRET}"));
    let before = files_in(&home.path("d"));
    let preview = home.run(&format!("erase t --grep {SECRET}"));
    assert_eq!(preview.succeeded(), "t-0 offsets 1-2\nt-0 offset 4\n");
    assert!(!preview.err.contains(SECRET));
    assert!(home.out("erase t -o 4: --values").ends_with(&format!("offset 4: {SECRET}\n")));
    let rows = home.run("erase t -o 0:2 --json").json();
    assert_eq!(
        (&rows[0]["last_offset"], &rows[1]["records"], &rows[1]["erased"]),
        (&1.into(), &2.into(), &false.into())
    );
    assert_eq!(files_in(&home.path("d")), before);

    assert!(home.run(fixed_command(&preview.err)).failed(0).contains("erased 3 records"));
    assert_eq!(home.records("t"), "0=a 3=b");
    assert!(home.erase(&format!("t --grep {SECRET}")).err.contains("erased 0 records"));
}

#[test]
fn each_flag_selects_what_consume_prints() {
    let home = two_partitions();
    for flags in [
        "t -o 1:3",
        "t:0 -o 1",
        "t -p 1 -o beginning",
        "t -o -1",
        "t:0@1 -c 2",
        "t --tail 3",
        "t --tail 1 --grep k:a",
        "t --grep k:a --grep !3",
        "t --where .>=4",
        "t -R --where .==\"2\"",
        "t --since 2026-01-02T00:00Z --until 2026-01-03T00:00Z",
        "t -o @2026-01-02",
        "t -o :@2026-01-02",
    ] {
        let mut printed =
            Vec::from_iter(home.out(&format!("consume {flags} -e -f %s\\n")).lines().map(String::from));
        printed.sort();
        let rows = home.run(&format!("erase {flags} --values --json")).json();
        let mut listed = Vec::from_iter(rows.iter().filter_map(|row| row["value"].as_str()));
        listed.sort_unstable();
        assert!(!listed.is_empty() && listed == printed, "{flags}: {listed:?} {printed:?}");
    }
    assert_eq!(home.erase("t --key a").out, "t-0 offset 0\nt-0 offset 2\nt-1 offset 1\n");
    assert_eq!((home.records("t:0"), home.records("t:1")), ("1=2 3=6".into(), "0=4".into()));
}

#[test]
fn a_selection_that_moves_is_executed_only_by_its_fixed_offsets() {
    let home = two_partitions();
    for flags in [
        "--tail 1",
        "-c 1",
        "-o -1",
        "-o +1",
        "-o :end-1",
        "-o @-1h",
        "-o @09:30",
        "--since 15m",
        "--until yesterday",
    ] {
        assert!(
            home.run(&format!("erase t {flags} --execute")).failed(2).contains("fixed offsets"),
            "{flags}"
        );
    }
    home.run("erase t --where $timestamp<now*1000 --execute").failed(2);
    let preview = home.run("erase t --tail 2");
    home.produce("t -p 0", "later");
    home.out(fixed_command(&preview.err));
    assert_eq!((home.records("t:0"), home.records("t:1")), ("0=1 1=2 2=3 4=later".into(), "0=4".into()));
}

#[test]
fn the_printed_command_works_for_a_topic_that_looks_like_a_flag() {
    let home = Home::new();
    run_with_input(&mut home.command("produce -- -x"), "a\nb\n").succeeded();
    home.out(fixed_command(&home.run("erase --grep a -- -x").err));
    assert_eq!(home.out("consume -e -- -x"), "b\n");
}

#[test]
fn mistakes_erase_nothing() {
    let home = two_partitions();
    for (line, code, words) in [
        ("t", 2, "select the records"),
        ("t -p 0", 2, "select the records"),
        ("t --grep=", 2, "is empty"),
        ("t --grep (?i)", 2, "is empty"),
        ("t --grep ^(secret|)", 2, "is empty"),
        ("t --grep .*.*", 2, "is empty"),
        ("t --grep (?i)^(.*)()\\s*$", 2, "is empty"),
        ("t -R --where test(\"\";\"i\")", 2, "is empty"),
        ("t -R --where contains(\"\"|ascii_downcase)", 2, "is empty"),
        ("t --where contains({user:[\"\"]})", 2, "is empty"),
        ("t -R --where \"\"as$x|test($x)", 2, "is empty"),
        ("t --grep h:user=", 2, "is empty"),
        ("t -R --where contains(\"\")", 2, "is empty"),
        ("t --where .id=1", 2, "'=='"),
        ("t:0@1", 2, "--record 0@1"),
        ("t -p 1 --record 0@1", 2, "selected twice"),
        ("t --record 1", 2, "such as 0@41"),
        ("t --record 0@1 -b localhost:1", 2, "klamm backup"),
        ("t --record 0@1 --record 1@2", 1, "offset 2 does not exist"),
        ("t --record 2@0", 1, "no partition 2"),
        ("u --record 0@0", 1, "does not exist"),
        ("t --record 0@0 -d nowhere", 1, "nowhere"),
        ("t --record 0@0 -d d -d d", 1, "not two directories"),
        ("t --record 0@0 -d s3://bucket/prefix", 1, "klamm restore"),
        ("__consumer_offsets --record 0@0", 1, "internal topic"),
        ("_klamm_positions --record 0@0", 1, "internal topic"),
    ] {
        let errors = home.run(&format!("erase {line} --execute")).failed(code);
        assert!(errors.contains(words), "{line}: {errors}");
    }
    assert!(!home.path("nowhere").exists());
    assert_eq!(home.out("count t"), "6\n");
}

#[test]
fn a_record_that_the_condition_cannot_read_is_listed_and_kept() {
    let home = Home::new();
    home.produce("t", &format!(r#"{{"id":1}} {SECRET} {{"id":2}} "{SECRET}""#));
    for flags in ["--tail 9", "--execute"] {
        let output = home.run(&format!("erase t --where .id==2 {flags}"));
        assert!(!output.failed(1).contains(SECRET));
        let kept =
            Vec::from_iter(output.out.lines().filter_map(|line| line.split_once(" (kept")).map(|it| it.0));
        assert_eq!(kept, ["t-0 offset 1", "t-0 offset 3"]);
    }
    assert_eq!(home.out("consume t -e -f %o"), "013");
}

#[test]
fn a_selection_by_bytes_warns_of_records_with_a_schema() {
    let home = Home::new();
    home.produce("t", "\0\0\0\0\x01\x0aalice");
    assert!(home.run("erase t --key alice").failed(0).contains("--schemas"));
    for flags in ["--key alice --no-schemas", "-o 0"] {
        assert!(!home.run(&format!("erase t {flags}")).failed(0).contains("warning"));
    }
}

#[test]
fn a_match_that_only_the_stored_bytes_have_is_listed_and_kept() {
    let home = Home::new();
    let schema = r#"{"type":"record","name":"Request","fields":[{"name":"body","type":"string"}]}"#;
    std::fs::write(home.path("r.avsc"), schema).unwrap();
    home.produce(
        "t --schema ./r.avsc",
        &format!(r#"{{"body":"{{\"password\":\"{SECRET}\"}}"}} {{"body":"a"}}"#),
    );
    let output = home.run(r#"erase t --grep "password": --schema ./r.avsc --execute"#);
    assert!(output.out.starts_with("t-0 offset 0 (kept") && output.failed(1).contains("'--no-schemas'"));
    home.erase(r#"t --grep "password": --no-schemas"#);
    assert_eq!(home.files_with_secret("d"), [""; 0]);
    assert_eq!(home.out("consume t -e -f %o"), "1");
}

#[test]
fn aborted_records_are_selected_and_transactions_keep_their_outcomes() {
    let home = Home::new();
    home.produce("t --transactional-id x", &format!("a {SECRET}"));
    home.begin("t", &format!("k:{SECRET}")).stop_with(Signal::SIGINT);
    home.begin("t", "k:aborted").stop_with(Signal::SIGINT);
    home.produce("t --transactional-id x", SECRET);
    home.produce("t --transactional-id x", "b");
    assert_eq!(home.erase(&format!("t --grep {SECRET}")).out.lines().count(), 3);
    assert_eq!(home.files_with_secret("d"), [""; 0]);
    let committed = home.records("t");
    assert_eq!(home.out("consume t -e"), "a\nb\n");
    assert_eq!(home.out("consume t -e --uncommitted"), "a\naborted\nb\n");
    std::fs::remove_file(home.path("d/.kafka_cleanshutdown")).unwrap();
    let server = home.serve("d");
    assert_eq!(home.records(&format!("t -b {}", server.address())), committed);
    assert!(!server.stop().contains("ERROR"));
}

#[test]
fn the_records_of_an_open_transaction_are_refused_and_the_others_are_not() {
    let home = Home::new();
    home.produce("t", "before");
    home.begin("t", "k:open").stop_with(Signal::SIGKILL);
    home.produce("t", "after");
    let output = home.run("erase t -o 0 --execute");
    assert!(
        output.failed(1).contains("transactions terminate") && output.out.contains("offset 1 (in an open")
    );
    assert_eq!(home.out("consume t -e --uncommitted"), "before\nopen\nafter\n");
    home.erase("t --record 0@2");
    home.out("transactions terminate open --execute -d d");
    home.erase("t --key k");
    assert_eq!(home.records("t --uncommitted"), "0=before");
}

#[test]
fn in_a_compacted_topic_no_earlier_value_comes_back_and_no_current_one_goes() {
    let home = Home::new();
    home.out("topics create t --config cleanup.policy=compact");
    home.produce("t -K : -Z", &format!("a:1 b:1 c:1 d:1 a:{SECRET} c: d:{SECRET} d:2"));
    home.begin("t", &format!("b:{SECRET}")).stop_with(Signal::SIGINT);
    let preview = home.run(&format!("erase t --grep {SECRET}"));
    assert!(preview.succeeded().starts_with("t-0 offset 0 (earlier"), "{preview:?}");
    home.out(fixed_command(&preview.err));
    assert_eq!(home.records("t"), "1=1 2=1 5= 7=2");
    home.erase("t --record 0@5");
    assert_eq!(home.out("get t --table -K ="), "b=1\nd=2\n");
}

#[test]
fn every_erasure_takes_the_trimmed_records_too() {
    let home = Home::new();
    for selection in ["--trimmed", "--grep none"] {
        home.produce("t -z gzip", &format!("{SECRET} kept"));
        let end: i64 = home.run("offsets get t --json").json()[0]["offset"].as_i64().unwrap();
        let trimmed = home.run(&format!("offsets trim t={} --execute", end - 1));
        assert!(trimmed.failed(0).contains("'klamm erase t --trimmed -d d --execute'"));
        assert_eq!(home.files_with_secret("d").len(), 1);
        assert!(home.erase(&format!("t {selection}")).out.contains("(trimmed)"));
        assert_eq!(home.files_with_secret("d"), [""; 0]);
        assert_eq!(home.out("consume t -e"), "kept\n");
    }
    let gone = home.run("offsets trim t=end --execute").failed(0);
    assert_eq!(gone.contains("remain"), !home.out("erase t --trimmed").is_empty(), "{gone}");
}

#[test]
fn a_closed_output_does_not_end_the_erasure() {
    let home = Home::new();
    home.produce("t", &vec![format!("{SECRET} a"); 10_000].join(" "));
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    run(home.command(&format!("erase t --grep {SECRET} --execute")).stdout(writer)).succeeded();
    assert_eq!(home.files_with_secret("d"), [""; 0]);
    assert!(home.run("erase t --grep a").failed(0).contains("add --execute"));
}

#[test]
fn a_directory_in_use_has_only_a_preview() {
    let home = Home::new();
    let mut writer = Process::with_input(&mut home.command("produce t"), "a\n");
    crate::support::eventually_blocking("it is written", || home.run("consume t -e").out == "a\n");
    assert!(home.run("erase t --grep a").failed(0).contains("has to stop first"));
    assert!(home.run("erase t --grep a --execute").failed(1).contains("is in use by another process"));
    writer.stop_with(Signal::SIGKILL);
    home.erase("t --grep a");
    home.produce("t", "b");
    assert_eq!(home.records("t"), "1=b");
}

#[test]
fn a_negated_search_is_pointed_out_and_fixed_strings_take_it_literally() {
    let home = Home::new();
    home.produce("t", "one pw=!Secret a| two");
    let preview = home.run("erase t --grep !Secret");
    assert!(preview.err.contains("do NOT match") && !preview.err.contains("Secret"), "{preview:?}");
    assert!(home.run("erase t --grep= --fixed-strings --execute").failed(2).contains("is empty"));
    assert!(!home.erase("t --grep !Secret --fixed-strings").err.contains("negates"));
    home.erase("t --grep a| --fixed-strings");
    assert_eq!(home.records("t"), "0=one 3=two");
}
