//! What `produce` says and does while its broker is away.

use std::io::Write as _;

use klamm_config::STANDARD_AUTHORIZER;
use nix::sys::signal::Signal::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM};

use super::{LogDir, words};
use crate::support::ports::free_port;
use crate::support::{Process, Server, eventually_blocking, klamm};

fn produce(address: &str, flags: &str) -> Process {
    Process::with_input(
        klamm().args(["produce", "t", "--report", "-b", address]).args(words(flags)),
        "first\n",
    )
}

#[test]
fn every_outage_reports_its_wait_its_dropped_lines_and_its_end() {
    let (dir, address) = (LogDir::new(), format!("127.0.0.1:{}", free_port()));
    let serve = || Server::at(dir.0.path(), &["--listen", &address]);
    let mut broker = serve();
    let mut producer = produce(&address, "-X delivery.timeout.ms=5000 -X batch.num.messages=1");
    for lines in ["stdin:2 to stdin:31", "stdin:33 to stdin:62"] {
        producer.line();
        broker.stop_with(SIGKILL);
        producer.write(&"lost\n".repeat(30));
        producer.wait_for_log("waiting for the broker for up to 5s");
        producer.wait_for_log(&format!("dropped 30 lines, {lines}"));
        broker = serve();
        producer.write("kept\n");
        assert!(producer.wait_for_log("continuing after").ends_with("30 lines"));
    }
    assert!(producer.finish().failed(1).contains("60 of 63 records"));
    assert_eq!(dir.consume("t", "%v|"), "first|kept|kept|");
}

#[test]
fn an_open_pipe_waits_without_a_limit_and_only_for_its_own_cluster() {
    let (dir, other, address) = (LogDir::new(), LogDir::new(), format!("127.0.0.1:{}", free_port()));
    let mut broker = Server::at(dir.0.path(), &["--listen", &address]);
    let mut producer = produce(&address, "-X buffer.memory=1000");
    producer.line();
    broker.stop_with(SIGKILL);
    let mut stranger = Server::at(other.0.path(), &["--listen", &address]);
    producer.write(&"line\n".repeat(500));
    producer.wait_for_log("now leads to another cluster");
    producer.wait_for_log("waiting for the broker without a limit");
    assert_eq!(stranger.run(&["topics", "list"]).succeeded(), "");
    stranger.stop_with(SIGKILL);
    let _broker = Server::at(dir.0.path(), &["--listen", &address]);
    producer.lines(500);
    producer.finish().succeeded();
    assert_eq!(dir.klamm(&["count", "t"], b"").succeeded(), "501\n");
}

#[test]
fn a_topic_that_an_open_pipe_names_in_an_outage_is_waited_for() {
    let (dir, address) = (LogDir::new(), format!("127.0.0.1:{}", free_port()));
    let mut broker = Server::at(dir.0.path(), &["--listen", &address]);
    let line = format!("produce -f %t:%v\\n --report -X default.api.timeout.ms=1000 -b {address}");
    let mut producer = Process::with_input(klamm().args(words(&line)), "a:1\n");
    producer.line();
    broker.stop_with(SIGKILL);
    producer.write("t:2\n");
    producer.wait_for_log("without a limit");
    let _broker = Server::at(dir.0.path(), &["--listen", &address]);
    producer.line();
    producer.finish().succeeded();
    assert_eq!(dir.consume("t", "%v"), "2");
}

#[test]
fn an_open_pipe_waits_for_a_permission_that_it_has_had() {
    let dir = tempfile::tempdir().unwrap();
    let authorizer = format!("authorizer.class.name={STANDARD_AUTHORIZER}");
    let broker = Server::on(dir, &["--set", &authorizer, "--set", "allow.everyone.if.no.acl.found=true"]);
    let acls = |line: &str| broker.run(&words(&format!("acls {line}"))).succeeded();
    broker.run(&words("topics create t")).succeeded();
    acls("allow ANONYMOUS describe topic:t");
    assert!(produce(broker.address(), "").wait().failed(1).contains("acls allow ANONYMOUS write topic:t"));
    let mut patient = produce(broker.address(), "--wait");
    patient.wait_for_log("without a limit");
    acls("allow ANONYMOUS write topic:t");
    patient.finish().succeeded();
    let mut producer = produce(broker.address(), "-X metadata.max.age.ms=100");
    producer.line();
    // Now it may not even describe the topic.
    acls("allow anna write topic:t");
    acls("revoke ANONYMOUS --execute");
    producer.write("second\n");
    assert!(producer.wait_for_log("without a limit").contains("acls allow ANONYMOUS write topic:t"));
    acls("allow ANONYMOUS read write topic:t");
    producer.line();
    acls("revoke ANONYMOUS write topic:t");
    producer.write("third\n");
    assert!(producer.finish().failed(1).contains("1 of 3 records"));
    assert_eq!(broker.run(&words("consume t -e")).succeeded(), "first\nfirst\nsecond\n");
}

#[test]
fn a_timeout_or_the_end_of_the_drain_ends_the_wait_and_names_the_unsent_lines() {
    for (flags, code) in [("--timeout 4s", 1), ("--drain 100ms", 130)] {
        let broker = Server::start(&[]);
        let mut producer = produce(broker.address(), flags);
        producer.line();
        broker.signal(if code == 1 { SIGKILL } else { SIGSTOP });
        producer.write("second\nthird\n");
        if code == 130 {
            producer.wait_for_log("without a limit");
            producer.signal(SIGTERM);
        }
        producer.wait_for_log("dropped 2 lines, stdin:2 to stdin:3");
        producer.finish().failed(code);
    }
}

#[test]
fn wait_outlasts_a_late_broker_and_the_delivery_timeout_until_a_signal() {
    let (dir, address) = (LogDir::new(), format!("127.0.0.1:{}", free_port()));
    let mut producer =
        produce(&address, "--wait --timeout 1s -X delivery.timeout.ms=500 -X buffer.memory=1000");
    for count in [1, 500] {
        producer.wait_for_log("without a limit");
        let mut broker = Server::at(dir.0.path(), &["--listen", &address]);
        producer.lines(count);
        broker.stop_with(SIGKILL);
        producer.write(&"line\n".repeat(500));
    }
    producer.wait_for_log("without a limit");
    assert!(!producer.log().contains("dropped"));
    assert!(producer.stop_with(SIGTERM).failed(130).contains("500 of 1001 records"));
}

#[test]
fn wait_comes_before_an_audit_and_outlasts_a_suspended_holder() {
    let dir = LogDir::new();
    let holder = Process::with_input(&mut dir.command(&words("produce t --report")), "first\n");
    holder.line();
    holder.suspend(SIGSTOP);
    let mut producer =
        Process::with_input(&mut dir.command(&words("produce t --wait --timeout 1s --audit a")), "second\n");
    producer.wait_for_log("without a limit");
    holder.signal(SIGCONT);
    producer.finish().succeeded();
    assert_eq!(dir.consume("t", "%v|"), "first|second|");
}

#[test]
fn a_commit_that_waits_for_its_broker_does_not_use_up_the_drain() {
    let (dir, address) = (LogDir::new(), format!("127.0.0.1:{}", free_port()));
    let mut broker = Server::at(dir.0.path(), &["--listen", &address]);
    let mut producer = produce(&address, "--transactional-id x --commit-every 1 --drain 2500ms");
    producer.line();
    broker.stop_with(SIGKILL);
    producer.write("second\n");
    producer.signal(SIGTERM);
    producer.wait_for_log("waiting for the broker");
    producer.write("last\n");
    let _broker = Server::at(dir.0.path(), &["--listen", &address]);
    assert!(producer.wait().err.contains("3 lines written"));
}

#[test]
fn a_shipper_reports_an_outage_also_if_it_has_only_a_position_to_send() {
    let (dir, address) = (LogDir::new(), format!("127.0.0.1:{}", free_port()));
    let mut broker = Server::at(dir.0.path(), &["--listen", &address]);
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(b"first\n").unwrap();
    let mut shipper = produce(&address, &format!("--follow {}", file.path().display()));
    shipper.line();
    broker.stop_with(SIGKILL);
    file.write_all(b"unfinished").unwrap();
    shipper.wait_for_log("waiting for the broker");
    let _broker = Server::at(dir.0.path(), &["--listen", &address]);
    shipper.wait_for_log("continuing after");
    shipper.stop_with(SIGTERM).succeeded();
}

#[test]
fn a_commit_without_a_response_is_not_called_aborted() {
    let broker = Server::start(&[]);
    let flags = "--transactional-id x -X request.timeout.ms=2000 -X delivery.timeout.ms=3000";
    let mut producer = produce(broker.address(), flags);
    eventually_blocking("the record", || broker.run(&["count", "t", "--uncommitted"]).out == "1\n");
    broker.signal(SIGSTOP);
    let message = producer.finish().failed(1);
    broker.signal(SIGCONT);
    assert!(message.contains("may still be committed") && !message.contains("aborted"), "{message}");
}

#[test]
fn errors_that_were_held_back_are_counted_and_later_ones_are_named() {
    let dir = LogDir::new();
    let mut producer =
        Process::with_input(&mut dir.command(&words("produce t -K :")), &"no key\n".repeat(25));
    producer.wait_for_log("and 5 more errors");
    producer.write("no key\n");
    producer.wait_for_log("stdin:26");
}

#[test]
fn wait_outlasts_a_restore_and_a_shipper_continues_from_the_restored_position() {
    let (source, backup, target) = (LogDir::new(), LogDir::new(), LogDir::new());
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all("line\n".repeat(20_000).as_bytes()).unwrap();
    let ship = format!("produce t --wait -X batch.size=2000 --resume {}", file.path().display());
    source.klamm(&words(&ship), b"").succeeded();
    let backup = backup.0.path().to_str().unwrap();
    source.klamm(&["backup", backup], b"").succeeded();
    let slow = Process::start(&mut target.command(&["restore", backup, "--execute", "--throttle", "1KiB"]));
    eventually_blocking("the topic", || target.0.path().join("t-0").exists());
    file.write_all(b"shipped\n").unwrap();
    let mut writers = [ship.as_str(), "produce t --wait"]
        .map(|line| Process::with_input(&mut target.command(&words(line)), "piped\n"));
    for writer in &writers {
        writer.wait_for_log("is being restored");
    }
    drop(slow);
    target.klamm(&["restore", backup, "--execute"], b"").succeeded();
    for writer in &mut writers {
        writer.finish().succeeded();
    }
    assert_eq!(target.klamm(&["count", "t"], b"").succeeded(), "20002\n");
}

#[test]
fn a_generated_time_that_the_topic_no_longer_accepts_is_renewed() {
    let dir = LogDir::new();
    dir.klamm(&words("topics create t --config message.timestamp.before.max.ms=1000"), b"").succeeded();
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(b"line\n").unwrap();
    let follow = format!("--commit-every 1100ms --follow {}", file.path().display());
    let writers = ["", "-z zstd -H a=b", &follow].map(|flags| {
        let line = format!("produce t --wait --report -X linger.ms=1100 {flags}");
        Process::with_input(&mut dir.command(&words(&line)), "line\n")
    });
    for writer in &writers {
        writer.line();
        writer.wait_for_log("get the current time");
    }
    assert_eq!(dir.consume("t", "%v|"), "line|line|line|");
}
