//! Ctrl-Z on one command does not stop the others, and a running command waits for a holder that was stopped by force.

use std::os::unix::process::CommandExt as _;

use super::*;
use crate::support::{Process, eventually_blocking};

/// Starts a command as a shell does. The terminal's stop signals have no effect on an orphaned process group.
fn job(dir: &Dir, line: &str) -> Process {
    Process::start(dir.command(line).process_group(0))
}

#[test]
fn a_holder_releases_the_directory_before_each_stop_and_goes_on_afterwards() {
    let dir = Dir::new();
    let mut holder = job(&dir, "produce a --report");
    send(&mut holder, "0");
    for (round, signal) in (1..).zip([Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTSTP]) {
        let mut other = dir.writer("produce b --timeout 60s");
        assert_eq!(dir.holder(), Some(holder.pid()));
        holder.suspend(signal);
        send(&mut other, "second");
        other.finish().succeeded();
        holder.signal(Signal::SIGCONT);
        send(&mut holder, &round.to_string());
    }
    holder.finish().succeeded();
    assert_eq!(dir.output_of("consume a -e", ""), lines(0..4));
    assert_eq!(dir.output_of("consume b -e", ""), "first\nsecond\n".repeat(3));
}

#[test]
fn a_suspended_consumer_gets_what_was_written_meanwhile_and_commits_it() {
    let dir = Dir::new();
    dir.output_of("produce a", "first\n");
    let mut consumer = job(&dir, "consume a -g g");
    assert_eq!((consumer.line().as_str(), dir.holder()), ("first", Some(consumer.pid())));
    consumer.suspend(Signal::SIGTSTP);
    dir.output_of("produce a", "second\n");
    consumer.signal(Signal::SIGCONT);
    assert_eq!(consumer.line(), "second");
    consumer.stop_with(Signal::SIGTERM).succeeded();
    assert_eq!(dir.output_of("consume a -g g -e", ""), "");
}

#[test]
fn a_transaction_survives_a_suspension() {
    let dir = Dir::new();
    let mut holder = job(&dir, "produce a --transactional-id import");
    holder.write("first\n");
    eventually_blocking("the record is written", || {
        !dir.run("consume a -e --uncommitted", "").out.is_empty()
    });
    holder.suspend(Signal::SIGTSTP);
    dir.output_of("produce b", "x\n");
    holder.signal(Signal::SIGCONT);
    holder.write("second\n");
    holder.finish().succeeded();
    assert_eq!(dir.output_of("consume a -e", ""), "first\nsecond\n");
}

#[test]
fn a_running_writer_waits_for_a_stopped_holder_until_it_is_interrupted() {
    let dir = Dir::new();
    let mut holder = dir.writer("produce a");
    let mut patient = dir.writer("produce b");
    let mut interrupted = dir.writer("produce c");
    holder.suspend(Signal::SIGSTOP);
    for writer in [&mut patient, &mut interrupted] {
        writer.write("second\n");
        let message = writer.wait_for_log("waiting until");
        assert!(
            message.contains(&format!("(pid {})", holder.pid())) && !message.contains("-b "),
            "{message}"
        );
    }
    assert!(interrupted.stop_with(Signal::SIGINT).code != Some(0));
    holder.signal(Signal::SIGCONT);
    patient.finish().succeeded();
    holder.finish().succeeded();
    assert_eq!(dir.output_of("consume b -e", ""), "first\nsecond\n");
}
