//! A `produce` that is stopped by a signal, or whose topic is deleted, while it waits for more input.

use std::os::fd::AsFd as _;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::*;
use crate::support::{KLAMM, Process, eventually_blocking};

/// Has `--tee` confirm that three lines were read. They stay in the queue.
fn read_three(writer: &mut Process) {
    writer.write(&lines(1..=3));
    (0..3).for_each(|_| assert!(writer.try_line().is_some()));
}

#[test]
fn every_signal_sends_what_was_read_and_aborts_a_transaction() {
    for signal in [Signal::SIGTERM, Signal::SIGHUP, Signal::SIGINT] {
        for (flags, kept) in [("", lines(1..=3)), (" --transactional-id whole", String::new())] {
            let dir = Dir::new();
            let mut writer = dir.start(&format!("produce t --tee -X linger.ms=100000{flags}"));
            read_three(&mut writer);
            writer.signal(signal);
            let ended = writer.wait();
            assert_eq!(ended.code, Some(130), "{signal}: {ended:?}");
            assert_eq!(dir.output_of("consume t -e", ""), kept, "{signal}");
        }
    }
}

#[test]
fn an_input_that_ends_with_the_signal_commits_no_transaction_and_sends_no_partial_line() {
    for signal in [Signal::SIGTERM, Signal::SIGHUP, Signal::SIGINT] {
        for (flags, kept) in [("", lines(1..=3)), (" --transactional-id whole", String::new())] {
            let dir = Dir::new();
            let mut writer = dir.start(&format!("produce t --tee{flags}"));
            writer.write("1\n2\n3\npart");
            writer.lines(3);
            writer.stop_with(signal).failed(130);
            assert_eq!(dir.output_of("consume t -e", ""), kept, "{signal}");
        }
    }
}

#[test]
fn the_two_signals_of_a_supervisor_are_one_request_to_stop() {
    for flags in ["", " --transactional-id parts --commit-every 100"] {
        let dir = Dir::new();
        let mut writer = dir.start(&format!("produce t --tee -X linger.ms=100000 --drain 0{flags}"));
        read_three(&mut writer);
        // Both are then pending when it continues.
        writer.suspend(Signal::SIGSTOP);
        [Signal::SIGTERM, Signal::SIGHUP, Signal::SIGCONT].into_iter().for_each(|it| writer.signal(it));
        let message = writer.wait().err;
        assert_eq!(message, "interrupted: 3 lines written, up to line 3 of stdin\n");
        assert_eq!(dir.output_of("consume t -e", ""), lines(1..=3));
    }
}

#[test]
fn a_signal_sends_the_lines_that_wait_for_buffer_memory() {
    let dir = Dir::new();
    let server = dir.serve("");
    let mut writer = dir.writer("produce t -X buffer.memory=1000 -X batch.size=100 --timeout 1m");
    server.suspend(Signal::SIGSTOP);
    // At most PIPE_BUF, so that one read takes all or nothing.
    writer.write(&lines(0..1_000));
    let pipe = fs::File::open(format!("/proc/{}/fd/0", writer.pid())).unwrap();
    eventually_blocking("the input is read", || {
        poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO).unwrap() == 0
    });
    writer.signal(Signal::SIGTERM);
    server.signal(Signal::SIGCONT);
    assert_eq!(writer.wait().code, Some(130));
    assert_eq!(dir.output_of("consume t -e", ""), format!("first\n{}", lines(0..1_000)));
}

#[test]
fn an_ignored_hangup_stays_ignored() {
    let dir = Dir::new();
    let mut command = Command::new("nohup");
    command.args([KLAMM, "produce", "t", "--report", "-d"]).arg(&dir.path);
    let mut writer = Process::start(command.stdin(Stdio::piped()));
    send(&mut writer, "before");
    writer.signal(Signal::SIGHUP);
    send(&mut writer, "after");
    writer.finish().succeeded();
}

#[test]
fn a_deleted_topic_is_created_again() {
    for is_cluster in [false, true] {
        let dir = Dir::new();
        let server = is_cluster.then(|| dir.serve(""));
        let target = server.as_ref().map(|server| format!(" -b {}", server.address()));
        let mut writer = dir.writer(&format!("produce t{}", target.unwrap_or_default()));
        dir.output_of("topics delete t --execute", "");
        send(&mut writer, "second");
        let ended = writer.finish();
        ended.succeeded();
        assert!(ended.err.contains("topic t was deleted"), "{ended:?}");
        assert_eq!(dir.output_of("consume t -e", ""), "second\n");
    }
}

#[test]
fn a_writer_that_cannot_continue_in_a_new_topic_exits() {
    for (serve, topic, flags) in [
        ("--set auto.create.topics.enable=false", "t", ""),
        ("", "t", " -X allow.auto.create.topics=false"),
        ("", "t --config klamm.delivery.delay.enable=true", " --delay 1m"),
        ("", "t", " --transactional-id parts --commit-every 1"),
        ("", "t -p 2", " -p 1"),
    ] {
        let dir = Dir::new();
        let _server = dir.serve(serve);
        dir.output_of(&format!("topics create {topic}"), "");
        let mut writer = dir.writer(&format!("produce t --timeout 2s{flags}"));
        dir.output_of("topics delete t --execute", "");
        writer.write("second\n");
        let message = writer.wait().failed(1);
        assert!(message.contains("topic t: it has been deleted"), "{flags}: {message}");
    }
}
