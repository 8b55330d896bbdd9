//! How long `produce` reads a pipe after a signal. `model::programs` has the program that logs its shutdown.

use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

use nix::sys::signal::Signal::{SIGINT, SIGTERM};

use super::{LogDir, words};
use crate::support::{Process, eventually_blocking};

/// Starts `produce`, and returns once it has handled a signal, which makes it send a line that lingers.
fn signalled(dir: &LogDir, flags: &str) -> Process {
    let line = format!("produce t --tee -X linger.ms=3600000 {flags}");
    let producer = Process::with_input(&mut dir.command(&words(&line)), "before\n");
    producer.line();
    producer.signal(SIGTERM);
    eventually_blocking("the first line", || dir.consume("t", "%v|") == "before|");
    producer
}

#[test]
fn a_pipe_is_read_to_its_end_except_for_a_torn_line() {
    for (flags, code) in [("", 130), ("--transactional-id x --commit-every 1000", 1)] {
        let dir = LogDir::new();
        let mut producer = signalled(&dir, &format!("--drain 1h {flags}"));
        producer.write("after\ntor");
        let said = producer.finish().failed(code);
        assert!(said.contains("unfinished line of 3 bytes") && !said.contains("--drain"), "{said}");
        assert_eq!(dir.consume("t", "%v|"), "before|after|");
    }
}

#[test]
fn a_socket_is_read_like_a_pipe() {
    let dir = LogDir::new();
    let (mut ours, theirs) = UnixStream::pair().unwrap();
    let mut producer =
        Process::start(dir.command(&words("produce t --report --drain 1h")).stdin(OwnedFd::from(theirs)));
    for offset in 0..3 {
        ours.write_all(b"line\n").unwrap();
        assert_eq!(producer.line(), format!("t\t0\t{offset}"));
        if offset == 0 {
            producer.signal(SIGINT);
        }
    }
    drop(ours);
    producer.wait().failed(130);
}

#[test]
fn the_time_or_a_second_signal_ends_the_drain_with_a_warning() {
    let dir = LogDir::new();
    assert!(signalled(&dir, "--drain 100ms").wait().failed(130).contains("--drain"));
    let dir = LogDir::new();
    let mut producer = signalled(&dir, "--drain 1h");
    producer.write("after\n");
    producer.line();
    eventually_blocking("the end of the drain", || {
        producer.signal(SIGINT);
        producer.log().contains("--drain")
    });
    producer.wait().failed(130);
    assert_eq!(dir.consume("t", "%v|"), "before|after|");
}

#[test]
fn a_program_that_keeps_writing_is_read_for_64_mib() {
    let dir = LogDir::new();
    let mut producer = Process::with_input(&mut dir.command(&words("produce t --report --drain 1h")), "a\n");
    producer.line();
    producer.signal(SIGINT);
    let line = "x".repeat(512 << 10) + "\n";
    let written = (0..1_000).take_while(|_| producer.write(&line)).count();
    assert!((127..1_000).contains(&written), "{written}");
    assert!(producer.wait().failed(130).contains("'--drain' takes at most 64MiB"));
}

#[test]
fn without_a_drain_a_signal_stops_the_reading_at_once() {
    for flags in [
        "--drain 0",
        "--drain 1h --rate 1000",
        "--drain 1h --transactional-id x",
        "--drain 1h --transactional-id x --commit-every 9",
    ] {
        let dir = LogDir::new();
        let mut producer =
            Process::with_input(&mut dir.command(&words(&format!("produce t -T {flags}"))), "a\n");
        producer.line();
        producer.signal(SIGINT);
        assert!(!producer.wait().failed(130).contains("--drain"), "{flags}");
    }
}
