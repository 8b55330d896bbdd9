//! Ctrl-Z on one command does not stop the others, and a running command waits for a holder that was stopped by force.

use std::os::unix::process::CommandExt as _;

use super::*;

/// Starts a command as a shell does. The terminal's stop signals have no effect on an orphaned process group.
fn job(dir: &Dir, line: &str) -> Running {
    Running::start(dir.command(line).process_group(0))
}

#[test]
fn a_holder_releases_the_directory_before_each_stop_and_goes_on_afterwards() {
    let dir = Dir::new();
    let mut holder = job(&dir, "produce a --report");
    holder.send("0");
    for (round, signal) in (1..).zip([Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTSTP]) {
        let mut other = dir.writer("produce b --timeout 60s");
        assert_eq!(dir.holder(), Some(holder.pid));
        holder.suspend_by(signal);
        other.send("second");
        succeeded(&other.end());
        holder.signal(Signal::SIGCONT);
        holder.send(&round.to_string());
    }
    succeeded(&holder.end());
    assert_eq!(dir.well("consume a -e", ""), lines(0..4));
    assert_eq!(dir.well("consume b -e", ""), "first\nsecond\n".repeat(3));
}

#[test]
fn a_suspended_consumer_gets_what_was_written_meanwhile_and_commits_it() {
    let dir = Dir::new();
    dir.well("produce a", "first\n");
    let mut consumer = job(&dir, "consume a -g g");
    assert_eq!((consumer.line().as_str(), dir.holder()), ("first\n", Some(consumer.pid)));
    consumer.suspend_by(Signal::SIGTSTP);
    dir.well("produce a", "second\n");
    consumer.signal(Signal::SIGCONT);
    assert_eq!(consumer.line(), "second\n");
    succeeded(&consumer.end_by(Signal::SIGTERM));
    assert_eq!(dir.well("consume a -g g -e", ""), "");
}

#[test]
fn a_transaction_survives_a_suspension() {
    let dir = Dir::new();
    let mut holder = job(&dir, "produce a --transactional-id import");
    holder.write("first\n");
    while dir.run("consume a -e --uncommitted", "").stdout.is_empty() {}
    holder.suspend_by(Signal::SIGTSTP);
    dir.well("produce b", "x\n");
    holder.signal(Signal::SIGCONT);
    holder.write("second\n");
    succeeded(&holder.end());
    assert_eq!(dir.well("consume a -e", ""), "first\nsecond\n");
}

/// Reads its stderr up to the warning that it waits, which it returns.
fn warning_of(command: &mut Running) -> String {
    let stderr = BufReader::new(command.child.as_mut().unwrap().stderr.as_mut().unwrap());
    stderr.lines().map(Result::unwrap).find(|line| line.contains("waiting until")).unwrap()
}

#[test]
fn a_running_writer_waits_for_a_stopped_holder_until_it_is_told_to_end() {
    let dir = Dir::new();
    let mut holder = dir.writer("produce a");
    let mut patient = dir.writer("produce b");
    let mut interrupted = dir.writer("produce c");
    holder.suspend();
    for writer in [&mut patient, &mut interrupted] {
        writer.write("second\n");
        let said = warning_of(writer);
        assert!(said.contains(&format!("(pid {})", holder.pid)) && !said.contains("-b "), "{said}");
    }
    assert!(!interrupted.end_by(Signal::SIGINT).status.success());
    holder.signal(Signal::SIGCONT);
    succeeded(&patient.end());
    succeeded(&holder.end());
    assert_eq!(dir.well("consume b -e", ""), "first\nsecond\n");
}
