//! A reader of stdout that leaves early, as `head` does, neither hides a failure nor causes one.

use super::shell::Shell;
use crate::support::Server;
use crate::support::bucket::Bucket;
use crate::support::tree::commands;

const CASES: &str = include_str!("closed_stdout.txt");
/// These have no end, so they stop and say so.
const ENDLESS: [&str; 3] = ["--interval", "klamm serve", "klamm registry"];

#[test]
fn every_command_has_a_case() {
    for (path, _) in commands() {
        assert!(
            CASES.replace('\n', " ").contains(&format!("klamm {path} ")),
            "closed_stdout.txt lacks {path}"
        );
    }
}

#[test]
fn every_command_finishes_its_changes_and_keeps_its_exit_code() {
    let broker = Server::start(&[
        "--registry=127.0.0.1:0",
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=super.users=User:ANONYMOUS",
        "--set=group.initial.rebalance.delay.ms=0",
    ]);
    let standby = Server::start(&[]);
    let bucket = Bucket::start();
    let mut shell = Shell::new();
    shell.variables.extend(bucket.variables());
    shell.variables.push(("KLAMM_BOOTSTRAP", broker.address().to_owned()));
    shell.variables.push(("KLAMM_SCHEMAS", broker.registry_url().to_owned()));
    shell.variables.push(("STANDBY", standby.address().to_owned()));
    let mut wrong = Vec::new();
    for case in CASES.lines().filter(|line| !line.starts_with('#')) {
        let (code, line) = case.split_once(' ').unwrap();
        let output = shell.unread(&format!(r#"is() {{ [ "$1" = "$("${{@:2}}")" ]; }}; {line}"#));
        let is_endless = ENDLESS.iter().any(|words| line.contains(words));
        if output.code != code.parse().ok() || output.err.contains("standard output") != is_endless {
            wrong.push(format!("{case}: {output:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn an_endless_input_stops_at_the_line_that_the_error_names() {
    let shell = Shell::new();
    for (topic, flags) in [("a", "--tee"), ("b", "--report"), ("c", "--tee --rate 50")] {
        let error = shell
            .run(&format!("yes a-line-of-a-log | klamm produce {topic} {flags} -d d | head -1"))
            .failed(1);
        let count = shell.out(&format!("klamm count {topic} -d d"));
        assert!(
            error.contains(&format!("stdin, after line {count}: standard output was closed")),
            "{count}: {error}"
        );
    }
    let error = shell.run("yes | klamm produce x --tee --transactional-id x -d d | head -1").failed(1);
    assert!(error.contains("no records were committed"), "{error}");
}

#[test]
fn a_pipe_stops_only_while_its_writer_has_it_open() {
    let shell = Shell::new();
    shell.unread("mkfifo fifo; exec 3<> fifo; echo one >&3; klamm produce t --tee -d d < fifo").failed(1);
    shell
        .unread("exec 3<> fifo 4< fifo; seq 3 >&3; exec 3>&-; klamm produce t --tee --rate 1000 -d d <&4")
        .succeeded();
    assert_eq!(shell.out("klamm consume t -e -d d"), "one\n1\n2\n3");
}

#[test]
fn a_reader_ends_with_the_verdict_that_it_has_reached() {
    let shell = Shell::new();
    shell.out("echo broken | klamm produce t -d d; seq 100000 | klamm produce t -d d");
    shell.run("klamm consume t -e --jq .+1 -d d | head -1").failed(1);
    shell.out("LC_ALL=C sed -i s/broken/brokem/ d/t-0/*.log");
    shell.run("klamm consume t --skip-damaged -d d | head -1").failed(3);
    shell.run("klamm dump-segment t -f '%s\\n' -d d | head -1").failed(3);
}

#[test]
fn a_position_does_not_pass_records_that_were_not_written() {
    let shell = Shell::new();
    shell.out("seq 3 | klamm produce t -d d");
    for position in ["-g g", "--cursor cursor"] {
        let line = format!("klamm consume t -e {position} -d d");
        shell.unread(&line).succeeded();
        assert_eq!(shell.out(&line), "1\n2\n3", "{position}");
    }
}
