//! Command lines of Kafka's scripts and of kcat. The interop suite `script_names` compares them with the originals.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;

use crate::support::{CommandOutput, klamm, run_with_input};

/// Runs `line`, whose first word is the program's name, in `folder` on its directory `data`.
fn run_as(folder: &Path, line: &str, input: &str) -> CommandOutput {
    let (program, arguments) = line.split_once(' ').unwrap();
    let mut command = klamm();
    command.arg0(program).current_dir(folder).args(arguments.split(' ')).args(["-d", "data"]);
    run_with_input(&mut command, input)
}

#[test]
fn the_console_tools_read_and_print_what_their_properties_say() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str, input| run_as(folder.path(), line, input).succeeded();
    run("kafka-console-producer --topic t --property parse.key=true --property key.separator=%", "k%v\n");
    run("klamm produce t -H a=1 -H b", "w\n");
    let consume =
        "kafka-console-consumer.sh --topic t --from-beginning --max-messages 2 --property print.key=true";
    assert_eq!(run(consume, ""), "k\tv\nnull\tw\n");
    let more =
        "--property print.headers=true --formatter-property print.offset=true --property key.separator={";
    assert_eq!(
        run(&format!("{consume} {more}"), ""),
        "Offset:0{NO_HEADERS{k{v\nOffset:1{a:1,b:null{null{w\n"
    );
}

#[test]
fn records_are_deleted_at_once_only_by_the_script_with_a_valid_file() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| run_as(folder.path(), line, "");
    let write = |entries: &str| {
        fs::write(folder.path().join("f"), format!(r#"{{"partitions":[{entries}]}}"#)).unwrap();
    };
    run_as(folder.path(), "klamm produce t", "a\nb\n").succeeded();
    let delete = "kafka-delete-records --offset-json-file f";
    for (entries, named) in [("", "at least one"), (r#"{"topic":"t","offset":1}"#, "entry 1: \"partition\"")]
    {
        write(entries);
        assert!(run(delete).failed(2).contains(named));
    }
    write(r#"{"topic":"t","partition":0,"offset":1}"#);
    for preview in [
        "kafka-delete-records t=1",
        "klamm offsets trim --offset-json-file f",
        &format!("{delete} --dry-run"),
    ] {
        run(preview).succeeded();
    }
    assert_eq!(run("klamm consume t -e").succeeded(), "a\nb\n");
    run(delete).succeeded();
    assert_eq!(run("klamm consume t -e").succeeded(), "b\n");
}

#[test]
fn another_meaning_gets_one_warning_whose_flag_ends_it() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("f"), "k:v\n").unwrap();
    let warnings = |line: &str| {
        let output = run_as(folder.path(), line, "");
        output.succeeded();
        Vec::from_iter(output.err.lines().filter(|line| line.contains("warning:")).map(str::to_owned))
    };
    for (line, flag) in [
        ("klamm -P -t t f", "-D ''"),
        ("kcat -t t -P -K: -l f", "--partitioner crc32"),
        ("kafka-console-consumer --topic t -e", "--offset latest"),
    ] {
        let found = warnings(line);
        assert!(found.len() == 1 && found[0].contains(flag), "{line}: {found:?}");
        assert_eq!(warnings(&format!("{line} {}", flag.replace("''", ""))), [""; 0], "{line}");
    }
    assert!(warnings("kcat -C -t t -e -J")[0].contains("payload"));
    for line in [
        "klamm produce -t t -K: f",
        "klamm consume --topic t -e",
        "kafka-console-consumer --topic t -e --from-beginning",
    ] {
        assert_eq!(warnings(line), [""; 0], "{line}");
    }
}

#[test]
fn a_habit_that_parses_gets_its_answer_from_the_command() {
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| run_as(folder.path(), line, "a\n");
    run("klamm produce t").succeeded();
    assert!(run("klamm produce t hello").err.contains("values are read from standard input"));
    assert!(run("klamm consume t -e -o json").failed(2).contains("'--json'"));
}

#[test]
fn client_properties_from_a_pipe_outlast_the_translation() {
    let folder = tempfile::tempdir().unwrap();
    let line = "kafka-console-producer --command-config /dev/stdin --topic t /dev/null";
    assert!(run_as(folder.path(), line, "acks=many\n").failed(2).contains("acks"));
}
