//! What slows `produce` down or stops it: `--rate`, quotas, a terminal, and Ctrl-C.

use std::fs::File;
use std::io::Write as _;

use nix::pty::{OpenptyResult, openpty};
use nix::sys::signal::Signal;

use super::{LogDir, run_with};
use crate::support::{Process, Server, klamm};

#[test]
fn a_rate_spaces_the_records_and_their_timestamps() {
    let dir = LogDir::new();
    // Each line has 10 bytes with its newline.
    for (topic, rate) in [("records", "20"), ("bytes", "200B/s")] {
        dir.produce(&[topic, "--rate", rate], "123456789\n".repeat(6).as_bytes());
        let times: Vec<i64> = dir.consume(topic, "%T\\n").lines().map(|time| time.parse().unwrap()).collect();
        // A busy machine only makes it longer.
        assert!(times.len() == 6 && times[5] - times[0] >= 245, "{times:?}");
    }
}

#[test]
fn ctrl_c_ends_the_wait_for_a_rate_and_reports_how_many_lines_were_written() {
    let dir = LogDir::new();
    let arguments = ["produce", "t", "--rate", "1/h", "--report", "-d"];
    let mut producer = Process::with_input(klamm().args(arguments).arg(dir.0.path()), "a\nb\nc\n");
    assert_eq!(producer.line(), "t\t0\t0");
    assert_eq!(
        producer.stop_with(Signal::SIGINT).failed(130),
        "interrupted: 1 line written, up to line 1 of stdin\n"
    );
    assert_eq!(dir.consume("t", "%v|"), "a|");
}

#[test]
fn a_rare_key_is_sent_although_its_pipe_never_pauses() {
    let dir = LogDir::new();
    dir.klamm(&["topics", "create", "t", "-p", "2"], b"").succeeded();
    let (read, mut write) = std::io::pipe().unwrap();
    // The other lines are dropped, so that the log stays small.
    let arguments = ["produce", "t", "-K", ":", "--grep", "rare", "--report"];
    let producer = Process::start(dir.command(&arguments).stdin(read));
    write.write_all(b"a:rare\n").unwrap();
    let lines = "b:frequent\n".repeat(5_000);
    // It ends with the producer.
    std::thread::spawn(move || while write.write_all(lines.as_bytes()).is_ok() {});
    assert_eq!(producer.line(), "t\t0\t0");
}

#[test]
fn on_a_terminal_it_reports_that_it_waits() {
    let dir = LogDir::new();
    let OpenptyResult { master, slave } = openpty(None, None).unwrap();
    let mut command = klamm();
    command.args(["produce", "t", "-d"]).arg(dir.0.path()).stdin(slave);
    let mut producer = Process::start(&mut command);
    let notice = producer.log_line();
    assert!(notice.contains("waiting for input") && notice.contains("Ctrl-D"), "{notice}");
    let mut keyboard = File::from(master);
    keyboard.write_all(b"typed\n\x04").unwrap();
    producer.wait().succeeded();
    assert_eq!(dir.consume("t", "%v|"), "typed|");
}

/// A broker that lets a client send one second's worth of `rate` at once.
fn with_quota(rate: &str) -> Server {
    let broker = Server::start(&["--set", "quota.window.num=2"]);
    broker.run(&["quotas", "set", "client", &format!("producer_byte_rate={rate}")]).succeeded();
    broker
}

#[test]
fn under_a_quota_it_takes_longer_than_its_timeouts_and_writes_everything() {
    let broker = with_quota("80000");
    let input: String = (0..700).map(|number| format!("{number:0>999}\n")).collect();
    let timeouts = ["-X", "request.timeout.ms=1500", "-X", "delivery.timeout.ms=3000"];
    let output =
        run_with(klamm().args(["produce", "t", "-b", broker.address()]).args(timeouts), input.as_bytes());
    assert!(
        output.code == Some(0) && output.err.contains("quota") && output.err.lines().count() == 1,
        "{output:?}"
    );
    assert!(broker.run(&["consume", "t", "-e"]).succeeded() == input);
}

#[test]
fn a_second_ctrl_c_ends_the_wait_for_a_quota() {
    let broker = with_quota("100");
    let input = "a line that fills a batch of its own\n".repeat(500);
    let arguments = ["produce", "t", "-X", "batch.size=5000", "--drain", "0", "-b", broker.address()];
    let mut producer = Process::with_input(klamm().args(arguments), &input);
    for words in ["quota", "Ctrl-C again"] {
        let line = producer.log_line();
        assert!(line.contains(words), "{line}");
        producer.signal(Signal::SIGINT);
    }
    let rest = producer.wait().failed(130);
    let written = broker.run(&["consume", "t", "-e"]).succeeded().lines().count();
    assert!(rest.contains(&format!("interrupted: {written} lines written\n")), "{rest}");
    assert!(rest.contains(&format!("{} more records were not acknowledged", 500 - written)), "{rest}");
}
