//! A `produce` that is stopped by a signal, or whose topic is deleted, while it waits for more input.

use std::os::fd::AsFd as _;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::*;

/// Waits for the process without ending its input.
fn wait(writer: &mut Running) -> Output {
    let _input = writer.child.as_mut().unwrap().stdin.take();
    writer.end()
}

/// Has `--tee` confirm that three lines were read. They stay in the queue.
fn read_three(writer: &mut Running) {
    writer.write(&lines(1..=3));
    (0..3).for_each(|_| assert!(!writer.line().is_empty()));
}

#[test]
fn every_signal_sends_what_was_read_and_aborts_a_transaction() {
    for signal in [Signal::SIGTERM, Signal::SIGHUP, Signal::SIGINT] {
        for (flags, kept) in [("", lines(1..=3)), (" --transactional-id whole", String::new())] {
            let dir = Dir::new();
            let mut writer = dir.start(&format!("produce t --tee -X linger.ms=100000{flags}"));
            read_three(&mut writer);
            writer.signal(signal);
            let ended = wait(&mut writer);
            assert_eq!(ended.status.code(), Some(130), "{signal}: {ended:?}");
            assert_eq!(dir.well("consume t -e", ""), kept, "{signal}");
        }
    }
}

#[test]
fn the_two_signals_of_a_supervisor_are_one_request_to_stop() {
    for flags in ["", " --transactional-id parts --commit-every 100"] {
        let dir = Dir::new();
        let mut writer = dir.start(&format!("produce t --tee -X linger.ms=100000{flags}"));
        read_three(&mut writer);
        // Both are then pending when it continues.
        writer.suspend();
        [Signal::SIGTERM, Signal::SIGHUP, Signal::SIGCONT].into_iter().for_each(|it| writer.signal(it));
        let said = String::from_utf8(wait(&mut writer).stderr).unwrap();
        assert_eq!(said, "interrupted: 3 lines written, up to line 3 of stdin\n");
        assert_eq!(dir.well("consume t -e", ""), lines(1..=3));
    }
}

#[test]
fn a_signal_sends_the_lines_that_wait_for_buffer_memory() {
    let dir = Dir::new();
    let server = dir.serve("");
    let mut writer = dir.writer("produce t -X buffer.memory=1000 -X batch.size=100 --timeout 1m");
    server.suspend();
    // At most PIPE_BUF, so that one read takes all or nothing.
    writer.write(&lines(0..1_000));
    let pipe = fs::File::open(format!("/proc/{}/fd/0", writer.pid)).unwrap();
    while poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO).unwrap() > 0 {
        std::thread::yield_now();
    }
    writer.signal(Signal::SIGTERM);
    server.signal(Signal::SIGCONT);
    assert_eq!(wait(&mut writer).status.code(), Some(130));
    assert_eq!(dir.well("consume t -e", ""), format!("first\n{}", lines(0..1_000)));
}

#[test]
fn an_ignored_hangup_stays_ignored() {
    let dir = Dir::new();
    let mut command = Command::new("nohup");
    command.args([KLAMM, "produce", "t", "--report", "-d"]).arg(&dir.path);
    let mut writer =
        Running::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()));
    writer.send("before");
    writer.signal(Signal::SIGHUP);
    writer.send("after");
    succeeded(&writer.end());
}

#[test]
fn a_deleted_topic_is_created_again() {
    for is_cluster in [false, true] {
        let dir = Dir::new();
        let mut server = is_cluster.then(|| dir.start("serve --listen 127.0.0.1:0"));
        let ready = server.as_mut().map(Running::line);
        let target = ready.map(|line| format!(" -b {}", line.trim_end().rsplit('=').next().unwrap()));
        let mut writer = dir.writer(&format!("produce t{}", target.unwrap_or_default()));
        dir.well("topics delete t --execute", "");
        writer.send("second");
        let ended = writer.end();
        succeeded(&ended);
        assert!(String::from_utf8_lossy(&ended.stderr).contains("topic t was deleted"), "{ended:?}");
        assert_eq!(dir.well("consume t -e", ""), "second\n");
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
        dir.well(&format!("topics create {topic}"), "");
        let mut writer = dir.writer(&format!("produce t --timeout 2s{flags}"));
        dir.well("topics delete t --execute", "");
        writer.write("second\n");
        let said = failed(&wait(&mut writer));
        assert!(said.contains("topic t: it has been deleted"), "{flags}: {said}");
    }
}
