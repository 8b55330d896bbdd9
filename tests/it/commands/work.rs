//! `work`, `produce --delay`, and what the other commands show of share groups, against a running broker.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use klamm_client::{Bootstrap, ClientOptions, Cluster, Group};
use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use serde_json::{Value, json};

use crate::support::{CommandOutput, Process, Server, eventually_blocking, klamm, run};

/// Prints a record with its delivery count, and leaves the record in `$job`.
const PRINT_JOB: &str = r#"read job; echo "$job $KLAMM_DELIVERY_COUNT""#;

/// A broker with these jobs in topic `t`.
fn queue(jobs: &str, flags: &[&str]) -> Server {
    let broker = Server::start(&[
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=allow.everyone.if.no.acl.found=true",
        "--set=offsets.topic.num.partitions=1",
        "--set=share.coordinator.state.topic.num.partitions=1",
        "--set=group.share.min.record.lock.duration.ms=1000",
    ]);
    produce(&broker, jobs, flags).succeeded();
    broker
}

fn produce(broker: &Server, jobs: &str, flags: &[&str]) -> CommandOutput {
    let file = broker.dir().join("jobs");
    fs::write(&file, jobs).unwrap();
    broker.run(&[&["produce", "t", file.to_str().unwrap()], flags].concat())
}

fn worker(broker: &Server, flags: &[&str], words: &[&str]) -> Command {
    let mut command = klamm();
    command.args(["work", "t", "-g", "g", "-b", broker.address()]).args(flags).arg("--").args(words);
    command.current_dir(broker.dir());
    command
}

fn work(broker: &Server, flags: &[&str], script: &str) -> CommandOutput {
    run(&mut worker(broker, flags, &["sh", "-c", script]))
}

fn lag(broker: &Server) -> Value {
    broker.run(&["groups", "lag", "--total", "--json"]).json()[0]["lag"].take()
}

/// A worker whose commands each wait for a line from `gate`.
struct Held {
    process: Process,
    gate: File,
}

impl Held {
    /// Returns when `jobs` commands run.
    fn start(broker: &Server, jobs: usize) -> Self {
        let path = broker.dir().join("gate");
        mkfifo(&path, Mode::S_IRWXU).unwrap();
        let gate = File::options().read(true).write(true).open(path).unwrap();
        let mut command =
            worker(broker, &["-j", &jobs.to_string()], &["sh", "-c", "exec < gate; echo; read line"]);
        let process = Process::start(&mut command);
        process.lines(jobs);
        Self { process, gate }
    }

    /// Returns the message about the first signal.
    fn interrupt(&self) -> String {
        self.process.signal(Signal::SIGINT);
        self.process.log_line()
    }
}

#[test]
fn jobs_that_came_before_the_group_are_done_once_and_none_is_fetched_ahead() {
    // The markers of transactions are gaps between the jobs.
    let broker = queue("a\nb\nc\nd\ne\n", &["--transactional-id", "x", "--commit-every", "2"]);
    assert_eq!(work(&broker, &["-c", "3"], PRINT_JOB).succeeded(), "a 1\nb 1\nc 1\n");
    assert_eq!(work(&broker, &["-e"], PRINT_JOB).succeeded(), "d 1\ne 1\n");
    assert_eq!((work(&broker, &["-e"], PRINT_JOB).succeeded(), lag(&broker)), (String::new(), json!(0)));
}

#[test]
fn exit_codes_confirm_reject_and_give_back() {
    let broker = queue("0\n2\n1\n", &[]);
    let output = work(
        &broker,
        &["-e", "--retry-after=0s", "--dead-letters=dlq.t"],
        &format!("{PRINT_JOB}; exit $job"),
    );
    assert!(output.err.contains("t-0, offset 1, delivery 1: sh exited with code 2; rejected"), "{output:?}");
    assert!(output.err.contains("t-0, offset 2, delivery 5: sh exited with code 1; archived"), "{output:?}");
    assert_eq!(output.code, Some(1));
    assert_eq!(output.out, "0 1\n2 1\n1 1\n1 2\n1 3\n1 4\n1 5\n");
    assert_eq!(broker.run(&["consume", "dlq.t", "-e"]).succeeded(), "2\n1\n");
    assert!(work(&broker, &["--dead-letters=failed"], PRINT_JOB).failed(1).contains("such as dlq.failed"));
}

#[test]
fn a_job_that_exceeds_its_time_limit_is_ended_with_its_children_and_delivered_again() {
    let broker = queue("a\n", &[]);
    // The child ignores SIGTERM and keeps stdout open, and the shell claims success.
    let hang = "(trap '' TERM; exec sleep 1000) & trap 'exit 0' TERM; wait";
    let script = format!("{PRINT_JOB}; if [ $KLAMM_DELIVERY_COUNT = 1 ]; then {hang}; fi");
    let output = work(&broker, &["-e", "--retry-after=0s", "--job-timeout=3s"], &script);
    assert!(
        output.err.contains("offset 0, delivery 1: sh timed out after 3s (--job-timeout); released"),
        "{output:?}"
    );
    assert_eq!(output.succeeded(), "a 1\na 2\n");
    assert!(work(&broker, &["--job-timeout=0"], PRINT_JOB).failed(2).contains("omit it for no limit"));
}

#[test]
fn a_record_that_waits_for_another_try_stays_locked_and_holds_nothing_up() {
    let broker = queue("a\nb\n", &[]);
    broker.run(&["configs", "set", "group:g", "share.record.lock.duration.ms=2000"]).succeeded();
    let script = format!("{PRINT_JOB}; [ $job$KLAMM_DELIVERY_COUNT != a1 ]");
    assert_eq!(work(&broker, &["-e", "--retry-after=3s"], &script).succeeded(), "a 1\nb 1\na 2\n");
}

#[test]
fn keys_and_headers_of_any_kind_let_the_command_start() {
    let plain = json!({"key": "k", "value": "", "headers": [{"key": "trace-id", "value": "7"}]});
    let odd = json!({"key": "\0", "value": "", "headers": [{"key": "a=b", "value": "c"}, {"key": "big", "value": "x".repeat(200_000)}]});
    let broker = queue(&format!("{plain}\n{odd}\n"), &["--json"]);
    let script = "echo $KLAMM_OFFSET $(env | grep -E '^KLAMM_(KEY|HEADER|OMITTED)' | sort)";
    assert_eq!(
        run(worker(&broker, &["-c", "2"], &["sh", "-c", script]).env("KLAMM_KEY", "inherited")).succeeded(),
        "0 KLAMM_HEADER_TRACE_ID=7 KLAMM_KEY=k\n1 KLAMM_HEADER_A_B=c KLAMM_KEY_BASE64=AA== KLAMM_OMITTED=1\n"
    );
}

#[test]
fn a_command_that_cannot_be_started_leaves_the_queue_alone() {
    let broker = queue("a\nb\n", &[]);
    for (text, mode, why) in [
        ("#!/bin/sh\n", 0o644, "chmod +x"),
        ("#!/bin/sh\r\n", 0o755, "is missing or not executable"),
        ("true\n", 0o755, "needs a first line"),
    ] {
        fs::write(broker.dir().join("job"), text).unwrap();
        fs::set_permissions(broker.dir().join("job"), Permissions::from_mode(mode)).unwrap();
        assert!(run(&mut worker(&broker, &[], &["./job"])).failed(1).contains(why), "{why}");
    }
    // What a shell cannot start shows only with a record in hand.
    assert!(work(&broker, &["--retry-after=1h"], "./missing").failed(1).contains("every record would fail"));
    assert_eq!(work(&broker, &["-e"], PRINT_JOB).succeeded(), "a 2\nb 2\n");
}

#[test]
fn one_mistyped_job_does_not_end_the_worker() {
    let broker = queue("./missing\necho done\n", &[]);
    assert_eq!(work(&broker, &["-c", "2", "--retry-after=1h"], "sh").succeeded(), "done\n");
}

#[test]
fn headers_that_come_to_the_same_variable_are_counted_as_omitted() {
    let names = ["trace-id", "trace_id", "名前", "住所", "a", "a"];
    let headers: Vec<_> =
        names.iter().zip(1..).map(|(key, value)| json!({"key": key, "value": format!("{value}")})).collect();
    let broker = queue(&format!("{}\n", json!({"value": "", "headers": headers})), &["--json"]);
    let script = "echo $KLAMM_HEADER_TRACE_ID $KLAMM_HEADER_______ $KLAMM_HEADER_A $KLAMM_OMITTED";
    assert_eq!(work(&broker, &["-e"], script).succeeded(), "2 4 6 3\n");
}

#[test]
fn a_command_that_never_succeeds_loses_no_job_however_often_it_is_run() {
    for (script, flags) in [
        ("exit 2", &["-e"][..]),
        ("exit 2", &["-j", "4"]),
        ("exit 2", &["-c", "1"]),
        ("exit 1", &["-e", "-j", "4"]),
        ("kill -9 $$", &["--batch=4"]),
        ("exit 127", &["-e", "-j", "4"]),
    ] {
        let broker = queue("a\nb\nc\nd\ne\nf\n", &[]);
        broker.run(&["configs", "set", "group:g", "share.delivery.count.limit=2"]).succeeded();
        for _ in 0..3 {
            let output = work(&broker, &[flags, &["--retry-after=0s"]].concat(), script).failed(1);
            assert!(output.contains("'--allow-all-failures'") || script == "exit 127", "{script}: {output}");
        }
        let output = work(&broker, &["-e"], "cat");
        assert_eq!(
            (&*output.out, &*output.err),
            ("a\nb\nc\nd\ne\nf\n", "6 jobs done, 0 rejected, 0 archived\n"),
            "{script}"
        );
    }
}

#[test]
fn a_late_success_lets_the_earlier_verdicts_count() {
    let broker = queue(&format!("{}1\n0\n", "2\n".repeat(30)), &[]);
    let output = work(&broker, &["-e", "--retry-after=0s"], "exit $(cat)");
    assert!(
        output.err.contains("t-0, offset 0, delivery 1: sh exited with code 2; rejected\n"),
        "{output:?}"
    );
    assert!(output.err.ends_with("1 job done, 30 rejected, 1 archived\n"), "{output:?}");
    assert_eq!((output.code, lag(&broker)), (Some(1), json!(0)));
    assert_eq!(broker.run(&["count", "dlq.g"]).succeeded(), "31\n");
}

#[test]
fn jobs_that_succeed_only_on_their_last_delivery_are_done() {
    let broker = queue("a\nb\nc\n", &[]);
    let output = work(&broker, &["-e", "--retry-after=10ms"], "[ $KLAMM_DELIVERY_COUNT = 5 ] && cat");
    assert_eq!(output.succeeded().lines().count(), 3);
}

#[test]
fn a_small_queue_or_a_flag_lets_all_jobs_become_dead_letters() {
    for (jobs, flag) in [
        ("2\n", "-j1"),
        ("1\n2\n", "-j2"),
        ("1\n2\n2\n", "--dead-letters=dlq.g"),
        ("1\n2\n2\n", "--allow-all-failures"),
    ] {
        let broker = queue(jobs, &[]);
        work(&broker, &["-e", "--retry-after=0s", flag], "exit $(cat)").failed(1);
        assert_eq!(lag(&broker), 0, "{flag}");
        assert_eq!(
            broker.run(&["count", "dlq.g"]).succeeded(),
            format!("{}\n", jobs.lines().count()),
            "{flag}"
        );
    }
}

#[test]
fn the_dead_letter_topic_is_created_at_the_first_failure_and_again_after_its_deletion() {
    let broker = queue("0\n", &[]);
    work(&broker, &["-e"], "exit $(cat)").succeeded();
    assert_eq!(broker.run(&["topics", "list"]).succeeded(), "t\n");
    let _worker = Process::start(&mut worker(&broker, &[], &["sh", "-c", "read code rest; exit $code"]));
    let largest = format!("2 {}\n", "x".repeat((1 << 20) - 200));
    for job in ["2 first\n", &largest] {
        produce(&broker, &format!("0\n{job}"), &[]).succeeded();
        eventually_blocking("a dead letter", || broker.run(&["consume", "dlq.g", "-e"]).out == job);
        broker.run(&["topics", "delete", "dlq.g", "--execute"]).succeeded();
    }
}

#[test]
fn a_job_that_can_get_no_dead_letter_stays_in_the_queue_and_blocks_no_other() {
    for obstacle in [
        "acls deny User:ANONYMOUS create topic:dlq.g",
        "acls deny User:ANONYMOUS describe-configs group:g",
        "topics create dlq.g",
        "cluster set-feature share.version=1 --downgrade --execute",
    ] {
        let broker = queue("1\n2\n0\n", &[]);
        broker.run(&["configs", "set", "group:g", "share.delivery.count.limit=2"]).succeeded();
        broker.run(&["acls", "allow", "User:ANONYMOUS", "all", "group:g"]).succeeded();
        broker.run(&Vec::from_iter(obstacle.split(' '))).succeeded();
        for _ in 0..2 {
            let message = work(&broker, &["-e", "--retry-after=0s"], "exit $(cat)").failed(1);
            assert!(message.contains("no dead letter can be written"), "{obstacle}: {message}");
        }
        assert_eq!(work(&broker, &["-e"], "cat").succeeded(), "1\n2\n", "{obstacle}");
    }
}

#[test]
fn a_job_that_kills_its_workers_gets_a_dead_letter() {
    let broker = queue("a\n", &[]);
    broker.run(&["configs", "set", "group:g", "share.delivery.count.limit=2"]).succeeded();
    for _ in 0..2 {
        assert_eq!(work(&broker, &["-e"], "kill -9 $PPID").signal, Some(9));
    }
    eventually_blocking("a dead letter", || broker.run(&["consume", "dlq.g", "-e"]).out == "a\n");
}

#[test]
fn pauses_grow_while_jobs_fail_and_exit_leaves_the_rest_in_the_queue() {
    let broker = queue(&format!("0\n{}", "1\n".repeat(100)), &[]);
    let message = work(&broker, &["-e", "--retry-after=40ms"], "exit $(cat)").failed(1);
    assert!(message.contains("delivery 3: sh exited with code 1; retrying in 160ms"), "{message}");
    assert!(message.contains("11 jobs in a row have failed"), "{message}");
    let waiting = work(&broker, &["-e", "--batch=100"], "cat").succeeded().lines().count();
    let letters = broker.run(&["consume", "dlq.g", "-e"]).succeeded().lines().count();
    assert!(waiting >= 90 && waiting + letters == 100, "{waiting} and {letters}");
}

#[test]
fn a_worker_that_may_only_consume_runs_the_jobs_that_are_waiting() {
    for denied in ["alter-configs", "describe-configs,alter-configs"] {
        let broker = queue("a\nb\n", &[]);
        broker.run(&["acls", "allow", "User:ANONYMOUS", "all", "group:g"]).succeeded();
        broker.run(&["acls", "deny", "User:ANONYMOUS", denied, "group:g"]).succeeded();
        assert_eq!(work(&broker, &["-e"], "cat").succeeded(), "a\nb\n", "{denied}");
        assert_eq!(work(&broker, &["-e"], "cat").succeeded(), "", "{denied}");
    }
}

#[test]
fn a_worker_that_may_only_consume_leaves_the_jobs_of_a_recreated_topic_to_its_next_start() {
    let broker = queue("a\n", &[]);
    broker.run(&["acls", "allow", "User:ANONYMOUS", "all", "group:g"]).succeeded();
    broker.run(&["acls", "deny", "User:ANONYMOUS", "alter-configs", "group:g"]).succeeded();
    let mut running = Process::start(&mut worker(&broker, &[], &["cat"]));
    assert_eq!(running.line(), "a");
    broker.run(&["topics", "delete", "t", "--execute"]).succeeded();
    produce(&broker, "b\n", &[]).succeeded();
    running.wait().failed(1);
    assert_eq!(work(&broker, &["-e"], "cat").succeeded(), "b\n");
}

#[test]
fn a_group_that_a_reset_has_created_runs_no_aborted_job() {
    let broker = queue("a\n", &[]);
    produce(&broker, "{\"value\":\"aborted\"}\nnot JSON\n", &["--json", "--transactional-id", "x"]).failed(1);
    assert_eq!(broker.run(&["consume", "t", "-e", "--uncommitted"]).succeeded(), "a\naborted\n");
    broker.run(&["groups", "reset", "g", "t", "--share", "--to", "earliest", "--execute"]).succeeded();
    assert_eq!(work(&broker, &["-e"], "cat").succeeded(), "a\n");
}

#[test]
fn the_guard_ends_a_worker_whose_queue_is_longer_than_it_may_lock() {
    let broker = queue(&"job\n".repeat(150), &[]);
    broker.run(&["configs", "set", "group:g", "share.partition.max.record.locks=100"]).succeeded();
    assert!(
        work(&broker, &["-e", "--batch=50"], "exit 2").failed(1).contains("100 jobs returned to the queue")
    );
    assert_eq!(lag(&broker), 150);
}

#[test]
fn a_bad_job_in_a_batch_takes_none_of_other_partitions_with_it() {
    let broker = queue("bad\n", &[]);
    broker.run(&["topics", "alter", "t", "-p", "4"]).succeeded();
    for partition in ["1", "2", "3"] {
        produce(&broker, "good\n", &["-p", partition]).succeeded();
    }
    work(&broker, &["-e", "--batch=10", "--retry-after=0s", "--dead-letters=dlq.t"], "! grep -qx bad")
        .failed(1);
    assert_eq!(broker.run(&["consume", "dlq.t", "-e"]).succeeded(), "bad\n");
}

#[test]
fn exit_ends_behind_a_delayed_record_although_jobs_keep_coming() {
    let broker = queue("later\n", &["--delay=1h"]);
    produce(&broker, "now\n", &[]).succeeded();
    let again = format!("echo; '{}' produce t -b {}", klamm().get_program().display(), broker.address());
    let runs = work(&broker, &["-e", "-c", "1000"], &again).succeeded().len();
    assert!((1..1000).contains(&runs), "{runs}");
}

#[test]
fn a_closed_pipe_ends_the_worker_and_costs_no_job() {
    let broker = queue("a\nb\n", &[]);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    run(worker(&broker, &["-e", "--retry-after=0s"], &["cat"]).stdout(writer)).failed(1);
    assert_eq!(work(&broker, &["-e"], PRINT_JOB).succeeded(), "a 2\nb 1\n");
}

#[test]
fn an_interrupt_lets_what_runs_end_and_starts_nothing() {
    let broker = queue("a\nb\nc\n", &[]);
    let mut held = Held::start(&broker, 2);
    assert!(held.interrupt().starts_with("waiting for 2 command"));
    held.gate.write_all(b"\n\n").unwrap();
    assert_eq!(held.process.wait().code, Some(130));
    assert_eq!(work(&broker, &["-e"], PRINT_JOB).succeeded(), "c 1\n");
}

#[test]
fn a_second_interrupt_ends_what_runs_and_gives_it_back() {
    let broker = queue("a\n", &[]);
    let mut held = Held::start(&broker, 1);
    held.interrupt();
    held.process.signal(Signal::SIGINT);
    assert_eq!(held.process.wait().code, Some(130));
    assert_eq!(work(&broker, &["-e"], PRINT_JOB).succeeded(), "a 2\n");
}

#[test]
fn describe_shows_who_has_what_locked_and_what_is_delayed() {
    let broker = queue("", &["--at=now"]);
    broker.run(&["configs", "set", "topic:t", "retention.ms=7d"]).succeeded();
    assert!(
        produce(&broker, "later\n", &["--at=2100-01-01T00:00Z"]).failed(1).contains("retains records for 7d")
    );
    broker.run(&["configs", "set", "topic:t", "retention.ms=-1"]).succeeded();
    produce(&broker, "later\n", &["--at=2100-01-01T00:00Z"]).succeeded();
    produce(&broker, "now\n", &[]).succeeded();
    let _held = Held::start(&broker, 1);
    let group = &broker.run(&["groups", "describe", "g", "--json"]).json()[0];
    let locked = &group["in_flight"][0]["records"][0];
    assert_eq!(
        json!([group["type"], locked["first"], locked["state"], locked["delivery_count"], locked["member"]]),
        json!(["share", 1, "acquired", 1, group["members"][0]["member"]])
    );
    let text = broker.run(&["groups", "describe", "g"]).succeeded();
    assert!(text.ends_with("t-0: 1 delayed, the next until 2100-01-01T00:00:00Z\n"), "{text}");
    assert!(broker.run(&["groups", "reset", "g", "t", "--to=earliest"]).failed(1).contains("is in use"));
}

#[tokio::test]
async fn locks_are_shown_only_to_those_who_may_describe_group_and_topic() {
    for resource in ["group:g", "topic:t"] {
        let broker = queue("a\n", &[]);
        let _held = Held::start(&broker, 1);
        let cluster = Cluster::connect(Bootstrap::parse(broker.address()).unwrap(), ClientOptions::default());
        let group = Group::new(&cluster.await.unwrap(), "g");
        assert_eq!(group.in_flight().await.unwrap().len(), 1);
        broker.run(&["acls", "deny", "User:ANONYMOUS", "describe", resource]).succeeded();
        assert_eq!(group.in_flight().await.unwrap(), [], "{resource}");
    }
}

#[test]
fn delayed_records_come_when_they_are_due_and_only_to_a_topic_that_delays() {
    let broker = queue("later\n", &["--delay", "1h"]);
    produce(&broker, "soon\n", &["--delay", "200ms"]).succeeded();
    assert_eq!(work(&broker, &["-c", "1"], PRINT_JOB).succeeded(), "soon 1\n");
    let output = work(&broker, &["-e"], PRINT_JOB);
    assert_eq!(
        (output.code, &*output.out, &*output.err),
        (Some(0), "", "0 jobs done, 0 rejected, 0 archived\n")
    );
    broker.run(&["configs", "unset", "topic:t", "klamm.delivery.delay.enable"]).succeeded();
    assert!(produce(&broker, "x\n", &["--delay", "1h"]).failed(1).contains("'klamm configs set topic:t"));
}

#[test]
fn every_command_counts_as_lag_only_what_is_not_finished() {
    let broker = queue("1\n0\n0\n0\n", &[]);
    work(&broker, &["-c", "3", "--retry-after=1h"], "exit $(cat)").succeeded();
    assert_eq!(lag(&broker), 2);
    let stored = &broker.read(&["groups", "describe", "g", "--json"]).json()[0];
    let tried = &stored["in_flight"][0]["records"][0]["delivery_count"];
    assert_eq!(json!([stored["type"], stored["offsets"][0]["lag"], tried]), json!(["share", 2, 1]));
    assert_eq!(broker.run(&["top", "--json", "-c", "1"]).json()[0]["groups"][0]["lag"], 2.0);
    let page = broker.run(&["metrics"]).succeeded();
    assert!(page.contains("kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"} 2\n"), "{page}");
}

#[test]
fn a_share_group_is_made_reset_and_deleted() {
    let broker = queue("a\nb\nc\n", &[]);
    broker.run(&["groups", "reset", "g", "t", "--share", "--to=2", "--execute"]).succeeded();
    assert_eq!(work(&broker, &["-e"], PRINT_JOB).succeeded(), "c 1\n");
    broker.run(&["groups", "reset", "g", "--all-topics", "--shift-by=-2", "--execute"]).succeeded();
    assert_eq!(broker.run(&["groups", "export", "g", "--csv"]).succeeded(), "t,0,1\n");
    assert_eq!(work(&broker, &["-e"], PRINT_JOB).succeeded(), "b 1\nc 1\n");
    assert!(broker.run(&["groups", "delete-offsets", "g", "t:0"]).failed(1).contains("whole topics"));
    broker.run(&["groups", "delete-offsets", "g", "t", "--execute"]).succeeded();
    assert_eq!(broker.run(&["groups", "export", "g"]).succeeded(), "");
    broker.run(&["groups", "delete", "g", "--execute"]).succeeded();
    broker.run(&["groups", "reset", "g", "t", "--to=0", "--execute"]).succeeded();
    assert!(work(&broker, &["-e"], PRINT_JOB).failed(1).contains("is a consumer group"));
}

#[test]
fn a_directory_is_worked_off_in_batches_without_a_server() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("jobs"), "a\nb\nc\n").unwrap();
    let there =
        |words: &[&str]| run(klamm().current_dir(&dir).env("KLAMM_DIR", "log").args(words)).succeeded();
    there(&["produce", "t", "jobs"]);
    let line = ["work", "t", "-g", "g", "-e", "--batch=2", "--", "sh", "-c", "echo $KLAMM_RECORDS $(cat)"];
    assert_eq!(there(&line), "2 a b\n1 c\n");
    assert_eq!(there(&line), "");
}

#[test]
fn a_job_runs_once_although_the_holder_of_the_directory_is_killed_meanwhile() {
    let broker = queue("a\nb\nc\n", &[]);
    let script = format!("read job; echo $job; [ $job != b ] || kill -9 {}", broker.pid());
    let mut command = klamm();
    command.args(["work", "t", "-g", "g", "-e", "-d"]).arg(broker.dir()).args(["--", "sh", "-c", &script]);
    assert_eq!(run(&mut command).succeeded(), "a\nb\nc\n");
}

#[test]
fn the_benchmark_accepts_every_record_and_leaves_no_group() {
    let broker = queue(&"job\n".repeat(100), &[]);
    let report =
        broker.run(&["bench", "share", "t", "-c", "2", "--max-records=7", "--record-limit", "--json"]);
    assert_eq!(report.json()[0]["records"], 100);
    assert_eq!(broker.run(&["groups", "list", "--json"]).succeeded(), "");
}

#[test]
fn a_job_that_kills_its_workers_is_not_archived_without_a_dead_letter() {
    let broker = queue("job\n", &[]);
    broker.run(&["configs", "set", "group:g", "share.delivery.count.limit=2"]).succeeded();
    broker.run(&["topics", "create", "dlq.g"]).succeeded();
    assert_eq!(work(&broker, &["-e"], "kill -9 $PPID").signal, Some(9));
    assert!(work(&broker, &["-e"], "kill -9 $PPID").failed(1).contains("one delivery left"));
    assert_eq!(work(&broker, &["-e", "--allow-all-failures"], "cat").succeeded(), "job\n");
}

#[test]
fn sigterm_before_the_end_is_no_success() {
    let broker = queue("1\n2\n", &[]);
    let dir = tempfile::tempdir().unwrap();
    let gate = dir.path().join("gate");
    let job = format!("echo began; until [ -e {} ]; do sleep 0.01; done", gate.display());
    let mut stopped = Process::start(&mut worker(&broker, &["-e"], &["sh", "-c", &job]));
    stopped.line();
    stopped.signal(Signal::SIGTERM);
    stopped.wait_for_log("waiting for 1 command");
    fs::write(gate, "").unwrap();
    stopped.wait().failed(1);
}
