//! `consume -g` and `groups` against a running broker, and beside it on its directory.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};

use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use nix::sys::signal::Signal;

use crate::support::nodes::connect;
use crate::support::{
    CommandOutput, Process, Server, eventually_blocking, klamm, run, run_with_input, send_signal,
};

const PROTOCOLS: [&str; 2] = ["group.protocol=classic", "group.protocol=consumer"];

/// A broker with topic `t` of two partitions, whose groups do not wait for more members.
fn serving() -> Server {
    let broker = Server::start(&["--set", "group.initial.rebalance.delay.ms=0"]);
    broker.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    broker
}

fn produce(broker: &Server, numbers: std::ops::RangeInclusive<u32>) {
    let file = broker.dir().join("lines");
    let lines: String = numbers.map(|number| format!("{}:{number}\n", number % 7)).collect();
    std::fs::write(&file, lines).unwrap();
    broker.run(&["produce", "t", "-K", ":", file.to_str().unwrap()]).succeeded();
}

fn consume(broker: &Server, more: &[&str]) -> CommandOutput {
    let mut arguments = vec!["consume", "t", "-g", "g"];
    arguments.extend(more);
    broker.run(&arguments)
}

fn count(output: &CommandOutput) -> usize {
    output.succeeded().lines().count()
}

fn total_lag(broker: &Server) -> i64 {
    broker.run(&["groups", "lag", "g", "--total", "--json"]).json()[0]["lag"].as_i64().unwrap()
}

fn member(broker: &Server, more: &[&str]) -> Command {
    let mut command = klamm();
    command.args(["consume", "t", "-g", "g", "-b", broker.address()]).args(more);
    command
}

/// For a test that reads the pipe byte by byte.
fn spawn(broker: &Server, more: &[&str]) -> Child {
    member(broker, more).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

#[test]
fn a_group_goes_on_behind_what_was_printed() {
    for protocol in PROTOCOLS {
        let broker = serving();
        produce(&broker, 1..=100);
        let mut seen = consume(&broker, &["-X", protocol, "-c", "37"]).succeeded();
        // A partition that was not come to yet counts from where it would begin.
        assert_eq!((seen.lines().count(), total_lag(&broker)), (37, 63), "{protocol}");
        seen += &consume(&broker, &["-X", protocol, "-e"]).succeeded();
        let mut numbers: Vec<u32> = seen.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(1..=100), "{protocol}: each once");
        assert_eq!(count(&consume(&broker, &["-X", protocol, "-e"])), 0, "{protocol}");
        // The directory says the same, beside the broker.
        let requested = broker.run(&["groups", "export", "g"]).succeeded();
        assert_eq!(broker.read(&["groups", "export", "g"]).succeeded(), requested, "{protocol}");
    }
}

#[test]
fn commits_come_before_after_or_never() {
    let broker = serving();
    produce(&broker, 1..=10);
    assert_eq!(count(&consume(&broker, &["-e", "--commit", "never"])), 10);
    assert_eq!(total_lag_or_none(&broker), None);
    assert_eq!(count(&consume(&broker, &["-c", "4", "--commit", "before"])), 4);
    assert_eq!(count(&consume(&broker, &["-e"])), 6);
    assert_eq!(count(&consume(&broker, &["-e", "-X", "enable.auto.commit=false"])), 0);
}

fn total_lag_or_none(broker: &Server) -> Option<i64> {
    let output = broker.run(&["groups", "export", "g"]);
    (output.code == Some(0) && !output.out.is_empty()).then(|| total_lag(broker))
}

#[test]
fn what_a_reader_leaves_in_the_pipe_is_read_again() {
    let broker = serving();
    produce(&broker, 1..=500);
    // A reader that goes away without having read anything.
    let mut child = spawn(&broker, &[]);
    let stdout = child.stdout.take().unwrap();
    let mut buffered = BufReader::with_capacity(1, stdout);
    buffered.fill_buf().unwrap();
    drop(buffered);
    assert_eq!(child.wait().unwrap().code(), Some(0), "a closed pipe ends it quietly");
    assert_eq!(count(&consume(&broker, &["-e"])), 500, "one byte is no record");
}

/// A fetch has a hundred thousands of records here: none of them waits for all of them.
#[test]
fn a_reader_that_takes_its_time_keeps_neither_commits_nor_signals_waiting() {
    const RECORDS: u32 = 400_000;
    let broker = serving();
    let file = broker.dir().join("lines");
    let lines: String = (0..RECORDS).map(|number| format!("a record with a number: {number:08}\n")).collect();
    std::fs::write(&file, &lines).unwrap();
    broker
        .run(&["produce", "t", "-p", "0", "-X", "compression.type=zstd", file.to_str().unwrap()])
        .succeeded();
    let mut child = spawn(&broker, &["-X", "auto.commit.interval.ms=100"]);
    let mut stdout = child.stdout.take().unwrap();
    let mut seen = Vec::new();
    while total_lag_or_none(&broker).is_none_or(|lag| lag == i64::from(RECORDS)) {
        assert!(seen.len() < lines.len() / 2, "half is read and nothing committed");
        let mut piece = [0; 4 << 10];
        let size = stdout.read(&mut piece).unwrap();
        seen.extend_from_slice(&piece[..size]);
    }
    send_signal(child.id(), Signal::SIGTERM);
    stdout.read_to_end(&mut seen).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(0));
    assert!(seen.len() < lines.len(), "everything was written first");
    let read = i64::try_from(seen.split(|byte| *byte == b'\n').count() - 1).unwrap();
    assert_eq!((seen.last(), i64::from(RECORDS) - total_lag(&broker)), (Some(&b'\n'), read));
}

#[test]
fn signals_leave_the_group_with_everything_committed() {
    for (signal, code) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 0)] {
        for protocol in PROTOCOLS {
            let broker = serving();
            produce(&broker, 1..=5);
            let mut reader = Process::start(&mut member(&broker, &["-X", protocol]));
            reader.lines(5);
            let described = broker.run(&["groups", "describe", "g", "--json"]).json();
            assert_eq!(described[0]["members"].as_array().unwrap().len(), 1);
            let rejected =
                broker.run(&["groups", "reset", "g", "t", "--to", "earliest", "--execute"]).failed(1);
            assert!(rejected.contains("stop its members first"), "{rejected}");
            assert_eq!(reader.stop_with(signal).code, Some(code), "{signal} {protocol}");
            let described = broker.run(&["groups", "describe", "g", "--json"]).json();
            assert_eq!((&described[0]["state"], total_lag(&broker)), (&"Empty".into(), 0));
        }
    }
}

#[test]
fn a_second_signal_does_not_wait_for_a_broker_that_stands_still() {
    let broker = serving();
    produce(&broker, 1..=5);
    let mut reader = Process::start(&mut member(&broker, &["-X", "auto.commit.interval.ms=600000"]));
    reader.lines(5);
    broker.signal(Signal::SIGSTOP);
    // Of two that are the same, one may be all that comes.
    for signal in [Signal::SIGTERM, Signal::SIGINT] {
        reader.signal(signal);
    }
    let message = reader.wait().failed(130);
    assert!(!message.contains("failed to commit"), "it waited: {message}");
}

#[test]
fn what_comes_after_a_first_look_at_the_end_is_not_passed_over() {
    let broker = serving();
    produce(&broker, 1..=10);
    let latest = ["-e", "-X", "auto.offset.reset=latest"];
    assert_eq!(count(&consume(&broker, &latest)), 0);
    produce(&broker, 11..=15);
    assert_eq!(count(&consume(&broker, &latest)), 5);
}

#[test]
fn two_members_share_and_the_second_takes_over_what_the_first_left() {
    for protocol in PROTOCOLS {
        let broker = serving();
        produce(&broker, 1..=50);
        let mut reader = Process::start(&mut member(&broker, &["-X", protocol]));
        reader.lines(50);
        assert_eq!(reader.stop_with(Signal::SIGTERM).succeeded(), "");
        produce(&broker, 51..=60);
        assert_eq!(count(&consume(&broker, &["-X", protocol, "-e"])), 10, "{protocol}: no more and no less");
    }
}

#[test]
fn patterns_find_the_topics_and_pass_over_kafkas_own() {
    for protocol in PROTOCOLS {
        let broker = serving();
        broker.run(&["topics", "create", "other"]).succeeded();
        produce(&broker, 1..=3);
        let output =
            broker.run(&["consume", "^t", "^__.*", "-g", "g", "-c", "3", "-X", protocol, "-f", "%t\\n"]);
        assert_eq!(output.succeeded(), "t\nt\nt\n", "{protocol}");
    }
}

#[test]
fn a_topic_that_is_deleted_under_a_pattern_is_no_failure() {
    for protocol in PROTOCOLS {
        let broker = serving();
        broker.run(&["topics", "create", "t2"]).succeeded();
        produce(&broker, 1..=3);
        let file = broker.dir().join("lines");
        broker.run(&["produce", "t2", file.to_str().unwrap()]).succeeded();
        let mut command = klamm();
        command.args(["consume", "^t.*", "-g", "g", "-b", broker.address(), "-X", protocol]);
        // Nothing is committed before the topic is gone.
        command.args(["-X", "auto.commit.interval.ms=600000"]);
        let mut reader = Process::start(&mut command);
        reader.lines(6);
        broker.run(&["topics", "delete", "t2", "--execute"]).succeeded();
        let words = reader.log_line();
        assert!(words.starts_with("warning: topic t2 was deleted"), "{protocol}: {words}");
        let ended = reader.stop_with(Signal::SIGTERM);
        assert_eq!((ended.err, ended.code), (words + "\n", Some(0)), "{protocol}");
        assert_eq!(total_lag(&broker), 0, "{protocol}");
    }
}

#[test]
fn lag_that_nobody_knows_is_no_lag_of_zero() {
    let broker = serving();
    produce(&broker, 1..=10);
    assert_eq!(count(&consume(&broker, &["-e", "--commit", "never"])), 10);
    let lag = |more: &[&str]| {
        let mut arguments = vec!["groups", "lag", "g"];
        arguments.extend(more);
        broker.run(&arguments)
    };
    assert!(lag(&["--total", "--json"]).json()[0]["lag"].is_null());
    assert!(lag(&["--total"]).succeeded().ends_with("  -\n"));
    assert!(lag(&["--fail-above", "1000"]).failed(4).contains("no committed offsets"));
    assert!(broker.run(&["groups", "lag", "--topic", "other", "--fail-above", "9"]).succeeded().is_empty());
    assert_eq!(count(&consume(&broker, &["-e"])), 10);
    lag(&["--fail-above", "0"]).succeeded();
    assert!(lag(&["--topic", "other", "--fail-above", "9"]).failed(4).contains("is unknown"));
    let beyond = lag(&["--topic", "t:7", "--fail-above", "9"]).failed(4);
    assert!(beyond.contains("t has no partition 7") && beyond.contains("'--topic' selects none"), "{beyond}");
}

#[test]
fn an_idle_time_that_passes_during_the_join_is_reported() {
    let broker = Server::start(&["--set", "group.initial.rebalance.delay.ms=1000"]);
    produce(&broker, 1..=1);
    let ended = consume(&broker, &["--idle", "10ms"]);
    assert_eq!((ended.out.as_str(), ended.code), ("", Some(1)));
    assert!(ended.err.contains("before group g assigned its partitions"), "{ended:?}");
}

#[test]
fn lag_in_time_is_the_age_of_the_first_unread_record() {
    let broker = serving();
    let lines = broker.dir().join("lines");
    std::fs::write(&lines, "a\nb\n").unwrap();
    let produce = |partition: &str, when: &str| {
        let file = lines.to_str().unwrap();
        broker.run(&["produce", "t", "-p", partition, "--timestamp", when, file]).succeeded();
    };
    produce("0", "-3h");
    assert_eq!(count(&consume(&broker, &["-e"])), 2);
    // The directory says the same, beside the broker.
    let in_all = |more: &[&str]| {
        let mut arguments = vec!["groups", "lag", "g"];
        arguments.extend(more);
        [broker.run(&arguments), broker.read(&arguments)]
    };
    for output in in_all(&["--total", "--json"]) {
        assert_eq!(output.json()[0]["lag_seconds"], 0.0, "all is read");
    }
    // In the first partition the oldest is not the first, in the second one nothing is committed.
    produce("0", "-1h");
    produce("0", "-2h");
    for output in in_all(&["--json"]) {
        let output = output.json();
        let seconds = |partition: usize| output[partition]["lag_seconds"].as_f64().unwrap();
        assert!((3_600.0..3_700.0).contains(&seconds(0)), "{output:?}");
        assert_eq!((&output[0]["lag"], seconds(1)), (&4.into(), 0.0));
    }
    for output in in_all(&["--fail-above", "2h", "--fail-above", "4"]) {
        let output = output.succeeded();
        assert!(output.lines().next().unwrap().ends_with("  HOST  BEHIND"), "{output}");
        assert!(output.lines().last().unwrap().ends_with("  1h"), "{output}");
    }
    for output in in_all(&["--fail-above", "30m"]) {
        assert_eq!(output.failed(4), "error: group g is 1h behind, more than 30m\n");
    }
}

#[test]
fn offsets_move_by_every_means_and_only_with_execute() {
    let broker = serving();
    produce(&broker, 1..=20);
    consume(&broker, &["-e"]).succeeded();
    let reset = |more: &[&str]| {
        let mut arguments = vec!["groups", "reset", "g", "--json"];
        arguments.extend(more);
        broker.run(&arguments)
    };
    assert_eq!(reset(&["t", "--to", "earliest"]).json()[0]["executed"], false);
    assert_eq!(total_lag(&broker), 0);
    assert_eq!(reset(&["t", "--to", "earliest", "--execute"]).json()[0]["executed"], true);
    assert_eq!(total_lag(&broker), 20);
    reset(&["--all-topics", "--to", "latest", "--execute"]).succeeded();
    reset(&["t:0", "--shift-by", "-2", "--execute"]).succeeded();
    assert_eq!(total_lag(&broker), 2);
    assert!(broker.run(&["groups", "lag", "g", "--fail-above", "1"]).failed(4).contains("2 records behind"));
    let saved = broker.dir().join("saved");
    std::fs::write(&saved, broker.run(&["groups", "export", "g"]).succeeded()).unwrap();
    reset(&["t", "--to", "@-1h", "--execute"]).succeeded();
    assert!(reset(&["t", "--to", "2200-01-01", "--execute"]).failed(2).contains("is in the future"));
    assert_eq!(total_lag(&broker), 20);
    reset(&["--from-file", saved.to_str().unwrap(), "--execute"]).succeeded();
    assert_eq!(total_lag(&broker), 2);
    // They may be another group's, too.
    let moved = broker.run(&["groups", "reset", "h", "--from-file", saved.to_str().unwrap(), "--execute"]);
    moved.succeeded();
    let of_h = broker.run(&["groups", "lag", "h", "--total", "--json"]).json();
    assert_eq!(of_h[0]["lag"], 2);
    let kafkas = broker.dir().join("kafkas.csv");
    std::fs::write(&kafkas, "t,0,0\nt,1,0\n").unwrap();
    reset(&["--from-file", kafkas.to_str().unwrap(), "--execute"]).succeeded();
    assert_eq!(total_lag(&broker), 20);
    assert!(reset(&["nothere", "--to", "earliest"]).failed(1).contains("does not exist"));
    broker.run(&["topics", "alter", "t", "-p", "3"]).succeeded();
    assert!(reset(&["t", "--to", "current", "--execute"]).failed(1).contains("t-2: no committed offset"));
}

#[test]
fn groups_and_offsets_are_deleted_only_with_execute() {
    let broker = serving();
    produce(&broker, 1..=20);
    consume(&broker, &["-e"]).succeeded();
    let group = |arguments: &[&str]| {
        let mut all = vec!["groups"];
        all.extend(arguments);
        broker.run(&all)
    };
    assert!(group(&["delete", "g"]).succeeded().contains("would delete group g"));
    assert!(group(&["delete-offsets", "g", "t:0"]).succeeded().contains("would delete offset"));
    assert_eq!(group(&["export", "g"]).succeeded().lines().count(), 2);
    group(&["delete-offsets", "g", "t:0", "--execute"]).succeeded();
    assert_eq!(group(&["export", "g"]).succeeded().lines().count(), 1);
    group(&["delete", "g", "--execute"]).succeeded();
    assert!(group(&["describe", "g"]).failed(1).contains("group g does not exist"));
    assert!(group(&["delete", "g", "--execute"]).failed(1).contains("group g does not exist"));
    assert_eq!(group(&["list"]).succeeded(), "");
}

#[test]
fn a_group_is_moved_in_a_directory_without_a_server() {
    let dir = tempfile::tempdir().unwrap();
    let lines = dir.path().join("lines");
    std::fs::write(&lines, "a\nb\nc\n").unwrap();
    let node = dir.path().join("node");
    let on_node = |arguments: &[&str]| run(klamm().args(arguments).arg("-d").arg(&node));
    on_node(&["produce", "t", lines.to_str().unwrap()]).succeeded();
    on_node(&["groups", "reset", "g", "t", "--to", "2", "--execute"]).succeeded();
    let lag = on_node(&["groups", "lag", "g", "--json"]).json();
    assert_eq!((&lag[0]["current"], &lag[0]["lag"]), (&2.into(), &1.into()));
    let listed = on_node(&["groups", "list", "--type", "simple", "--json"]).json();
    assert_eq!(listed[0]["group"], "g");
}

#[test]
fn a_transaction_marker_behind_the_last_record_is_no_lag() {
    let broker = serving();
    let lines = broker.dir().join("lines");
    std::fs::write(&lines, "a\nb\n").unwrap();
    broker.run(&["produce", "t", "-p", "0", "--transactional-id", "x", lines.to_str().unwrap()]).succeeded();
    assert_eq!(broker.run(&["consume", "t", "-c", "2"]).succeeded(), "a\nb\n");
    for (committed, code) in [("1", 4), ("2", 0)] {
        broker.run(&["groups", "reset", "g", "t:0", "--to", committed, "--execute"]).succeeded();
        let lag = ["groups", "lag", "g", "--fail-above", "0"];
        assert_eq!([broker.run(&lag).code, broker.read(&lag).code], [Some(code); 2], "at {committed}");
    }
}

fn run_line(broker: &Server, line: &str) -> CommandOutput {
    let (command, arguments) = line.split_once(' ').unwrap();
    run_with_input(klamm().args([command, "-b", broker.address()]).args(arguments.split(' ')), "x\n")
}

#[test]
fn a_group_in_the_properties_does_not_override_the_flags_that_select_offsets() {
    let broker = serving();
    for partition in [0, 0, 1] {
        run_line(&broker, &format!("produce t -p {partition}")).succeeded();
    }
    for flags in ["-o 1", "-p 1", "--tail 1"] {
        assert_eq!(count(&run_line(&broker, &format!("consume t -e -X group.id=g {flags}"))), 1, "{flags}");
    }
    assert_eq!(count(&run_line(&broker, "consume t -e -X group.id=g")), 3);
    assert_eq!(total_lag(&broker), 0);
}

#[test]
fn a_run_without_records_renews_the_offsets_unless_it_never_commits() {
    let broker = serving();
    run_line(&broker, "produce quiet").succeeded();
    run_line(&broker, "consume quiet -g g -e").succeeded();
    let commits = || count(&run_line(&broker, "consume __consumer_offsets -e --grep k:quiet -f %o\\n"));
    for protocol in PROTOCOLS {
        for (line, renews) in [
            (format!("consume quiet -g g -e -X {protocol}"), true),
            (format!("pipe quiet out -g g -e -X {protocol} -- cat"), true),
            (format!("consume quiet -g g -e -X {protocol} --commit never"), false),
        ] {
            let before = commits();
            assert_eq!(run_line(&broker, &line).succeeded(), "");
            assert_eq!(commits() > before, renews, "{line}");
        }
    }
}

#[test]
fn a_partition_that_may_have_lost_its_offset_is_named() {
    for first_time in ["-30d", "2200-01-01"] {
        let broker = Server::start(&[
            "--set=group.initial.rebalance.delay.ms=0",
            "--set=offsets.retention.minutes=10080",
        ]);
        broker.run(&["topics", "create", "t", "-p", "2"]).succeeded();
        broker
            .run(&["configs", "set", "topic:t", "message.timestamp.after.max.ms=9000000000000"])
            .succeeded();
        for line in [&format!("produce t -p 1 --timestamp {first_time}"), "produce t -p 1", "produce out"] {
            run_line(&broker, line).succeeded();
        }
        for (group, line) in [("c", "consume t -g c -e"), ("p", "pipe t out -g p -e -- cat")] {
            broker.run(&["groups", "reset", group, "t:0", "--to", "0", "--execute"]).succeeded();
            let message = run_line(&broker, line).err;
            assert!(message.contains("has no offsets in t-1"), "{first_time}: {message}");
        }
    }
}

#[test]
fn a_suspended_member_whose_group_is_deleted_warns_and_starts_anew() {
    let broker = Server::start(&[
        "--set",
        "group.initial.rebalance.delay.ms=0",
        "--set",
        "group.min.session.timeout.ms=1",
    ]);
    run_line(&broker, "produce t").succeeded();
    let flags = ["--commit", "before", "-X", "session.timeout.ms=500", "-X", "heartbeat.interval.ms=20"];
    let member = Process::start(&mut member(&broker, &flags));
    assert_eq!(member.line(), "x");
    member.suspend(Signal::SIGSTOP);
    eventually_blocking("the session has ended", || {
        broker.run(&["groups", "delete", "g", "--execute"]).code == Some(0)
    });
    member.signal(Signal::SIGCONT);
    member.wait_for_log("were deleted or have expired");
    assert_eq!(member.line(), "x");
}

async fn remove_the_only_member(broker: &Server) {
    let described = broker.run(&["groups", "describe", "g", "--json"]).json();
    let member_id = described[0]["members"][0]["member"].as_str().unwrap().into();
    let members = vec![MemberIdentity { member_id, ..Default::default() }];
    let request = LeaveGroupRequest { group_id: "g".into(), members, ..Default::default() };
    let port = broker.address().rsplit_once(':').unwrap().1.parse().unwrap();
    assert_eq!(connect(port).await.call(&request).await.unwrap().members[0].error_code, 0);
}

/// No heartbeat is due during the test, as after a suspension of the machine, which stops the monotonic clock.
#[tokio::test]
async fn a_pipe_whose_commit_is_rejected_rejoins_without_waiting_for_its_next_heartbeat() {
    let settings = [
        "group.initial.rebalance.delay.ms=0",
        "group.consumer.assignment.interval.ms=0",
        "group.consumer.heartbeat.interval.ms=1000000",
        "group.consumer.max.heartbeat.interval.ms=1000000",
        "group.consumer.session.timeout.ms=1800000",
        "group.consumer.max.session.timeout.ms=1800000",
    ];
    let classic = "-Xgroup.protocol=classic -Xheartbeat.interval.ms=1000000 -Xsession.timeout.ms=1800000";
    for flags in [classic, "-Xgroup.protocol=consumer"] {
        let broker = Server::start(&settings.map(|setting| ["--set", setting]).concat());
        for line in ["topics create out", "produce t"] {
            run_line(&broker, line).succeeded();
        }
        let line = format!("pipe t out -g g -b {} {flags} -- cat", broker.address());
        let _pipe = Process::start(klamm().args(line.split(' ')));
        assert_eq!(run_line(&broker, "consume out -c 1").succeeded(), "x\n");
        remove_the_only_member(&broker).await;
        run_line(&broker, "produce t").succeeded();
        assert_eq!(run_line(&broker, "consume out -c 2").succeeded(), "x\nx\n", "{flags}");
    }
}
