//! A stale journal changes nothing. The other program is klamm, from which the journal is hidden meanwhile.

use std::fs;

use nix::sys::signal::Signal;

use super::crashed::{Crashed, ROUNDS, all_values, value};
use crate::support::{Server, run_with_input};

/// Runs `other` without the journal, and checks that the journal then changes no record, for readers and for a start.
fn stays_as_left_by(crashed: &Crashed, other: impl FnOnce()) {
    let journal = crashed.journal().unwrap();
    let bytes = fs::read(&journal).unwrap();
    fs::remove_file(&journal).unwrap();
    other();
    let read = r"consume t -e -d data -f %p:%o:%s\n";
    let left = crashed.lines(read);
    assert_eq!(crashed.journal(), None);
    fs::write(&journal, bytes).unwrap();
    assert_eq!(crashed.lines(read), left);
    crashed.run("verify data").succeeded();
    crashed.run("topics create later -d data").succeeded();
    assert_eq!((crashed.lines(read), crashed.journal()), (left, None));
}

/// The segments have everything, as after `kill -9`.
fn killed() -> Crashed {
    let crashed = Crashed::new();
    let journal = crashed.journal().unwrap();
    let bytes = fs::read(&journal).unwrap();
    klamm_storage::journal::write_back(&(klamm_storage::RealDisk::new() as _), &crashed.data()).unwrap();
    fs::write(journal, bytes).unwrap();
    assert_eq!(crashed.lines("consume t -e -d data"), all_values());
    crashed
}

#[test]
fn the_logs_stay_as_another_broker_has_recovered_or_continued_them() {
    for signal in [Signal::SIGKILL, Signal::SIGTERM] {
        let crashed = Crashed::new();
        stays_as_left_by(&crashed, || {
            let mut server = Server::at(&crashed.data(), &["--listen", "127.0.0.1:0", "--no-sync"]);
            run_with_input(crashed.command("produce t -p 0 -b").arg(server.address()), "other\n").succeeded();
            server.stop_with(signal);
        });
        let saved = crashed.files_with(&value(0, ROUNDS - 1));
        assert!(saved.len() == 1 && saved[0].extension().unwrap() == "kept", "{saved:?}");
    }
}

#[test]
fn records_whose_offsets_another_broker_has_reused_and_synced_are_saved() {
    let crashed = Crashed::new();
    stays_as_left_by(&crashed, || {
        // The second start removes the snapshot that shows where the first one's recovery has ended the log.
        for _ in 0..2 {
            let mut server = Server::at(&crashed.data(), &["--listen", "127.0.0.1:0", "--no-sync"]);
            let lines = "other\n".repeat(ROUNDS);
            run_with_input(crashed.command("produce t -p 0 -b").arg(server.address()), &lines).succeeded();
            server.stop_with(Signal::SIGTERM);
        }
    });
    let saved = crashed.files_with(&value(0, ROUNDS - 1));
    assert!(saved.len() == 1 && saved[0].extension().unwrap() == "kept", "{saved:?}");
}

#[test]
fn a_record_that_another_program_has_erased_does_not_return() {
    for round in [0, ROUNDS - 3, ROUNDS - 1] {
        let crashed = killed();
        let secret = value(0, round);
        let erase = format!("erase t --grep {secret} -d data --execute");
        stays_as_left_by(&crashed, || drop(crashed.run(&erase).succeeded()));
        assert!(crashed.files_with(&secret).is_empty());
    }
}

#[test]
fn a_new_topic_gets_nothing_of_the_one_that_had_its_name() {
    let crashed = Crashed::new();
    stays_as_left_by(&crashed, || {
        crashed.run("topics delete t --execute -d data").succeeded();
        run_with_input(&mut crashed.command("produce t -d data"), "new\n").succeeded();
    });
    assert!(crashed.files_with(&value(0, ROUNDS - 1)).is_empty());
}

#[test]
fn nothing_is_saved_of_a_topic_that_another_program_has_deleted() {
    let crashed = Crashed::new();
    let journal = crashed.journal().unwrap();
    let bytes = fs::read(&journal).unwrap();
    fs::remove_file(&journal).unwrap();
    crashed.run("topics delete t --execute -d data").succeeded();
    fs::write(journal, bytes).unwrap();
    crashed.run("verify data").succeeded();
    crashed.run("topics create later -d data").succeeded();
    assert!(crashed.files_with(&value(0, ROUNDS - 1)).is_empty());
}
