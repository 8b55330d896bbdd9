//! A power failure has taken the marker of a transaction that its coordinator has completed.

use klamm_storage::fillers::MARKER_BYTES;

use super::*;
use crate::support::suggestions::suggested;
use crate::support::{eventually_blocking, run};

/// Leaves the first `len` bytes of the partition, and nothing that shows that it had more.
fn cut(dir: &Dir, partition: &Path, len: u64) {
    for (path, _) in entries(partition) {
        if path.ends_with(FIRST_SEGMENT) {
            fs::File::options().write(true).open(path).unwrap().set_len(len).unwrap();
        } else if path.extension().is_some_and(|it| it != "metadata") {
            fs::remove_file(path).unwrap();
        }
    }
    drop(fs::remove_file(dir.path.join(".kafka_cleanshutdown")));
    for name in ["recovery-point", "replication"] {
        fs::write(dir.path.join(format!("{name}-offset-checkpoint")), "0\n0\n").unwrap();
    }
}

fn lose_marker(dir: &Dir, partition: &str) {
    let partition = dir.path.join(partition);
    cut(dir, &partition, partition.join(FIRST_SEGMENT).metadata().unwrap().len() - MARKER_BYTES as u64);
}

fn committed() -> Dir {
    let dir = Dir::new();
    dir.output_of("produce t --transactional-id job", "a\n");
    dir
}

#[track_caller]
fn follow_advice(dir: &Dir, message: &str) {
    dir.output_of(suggested(message)[0].strip_prefix("klamm ").unwrap(), "");
}

#[test]
fn the_start_commits_what_the_transaction_log_has_committed() {
    let dir = committed();
    dir.output_of("produce other --transactional-id job", "later\n");
    lose_marker(&dir, "t-0");
    let (server, address) = dir.listening();
    server.wait_for_log("its last records may be missing");
    assert_eq!(dir.output_of(&format!("consume t -e -b {address}"), ""), "a\n");
    dir.output_of("produce t --transactional-id job", "b\n");
    assert_eq!(dir.output_of("consume t -e", ""), "a\nb\n");
}

#[test]
fn the_next_commit_does_not_decide_an_aborted_transaction() {
    let dir = committed();
    let mut writer = dir.start("produce t --transactional-id job");
    writer.write("open\n");
    eventually_blocking("the transaction is open", || {
        dir.output_of("consume t -e --uncommitted", "").contains("open")
    });
    writer.stop_with(Signal::SIGKILL);
    dir.output_of(&format!("transactions terminate job --execute -d {}", dir.path.display()), "");
    lose_marker(&dir, "t-0");
    let output = dir.run("produce t --transactional-id job", "b\n");
    assert!(output.code == Some(0) && output.err.contains("It is aborted"), "{output:?}");
    assert_eq!(dir.output_of("consume t -e", ""), "a\nb\n");
    run(klamm().arg("verify").arg(&dir.path)).succeeded();
}

#[test]
fn the_offsets_of_a_committed_transaction_count() {
    let dir = committed();
    dir.output_of("pipe t copy -g g -e -- cat", "");
    lose_marker(&dir, "__consumer_offsets-0");
    dir.output_of("pipe t copy -g g -e -- cat", "");
    assert_eq!(dir.output_of("consume copy -e", ""), "a\n");
}

#[test]
fn the_advice_of_a_reader_does_not_abort_a_proven_commit() {
    let dir = committed();
    lose_marker(&dir, "t-0");
    follow_advice(&dir, &dir.run("consume t -e", "").err);
    assert_eq!(dir.output_of("consume t -e", ""), "a\n");
}

#[test]
fn without_proof_the_warnings_name_the_command_that_ends_the_transaction() {
    let dir = committed();
    let state = dir.path.join("__transaction_state-0");
    let len = state.join(FIRST_SEGMENT).metadata().unwrap().len();
    dir.output_of("produce t --transactional-id job", "unknown\n");
    cut(&dir, &state, len);
    lose_marker(&dir, "t-0");
    let of_writer = dir.run("produce t", "b\n").err;
    let read = dir.run("consume t -e", "");
    assert!(read.out == "a\n" && read.err.contains("transactions abort t:0=2 --execute"), "{read:?}");
    assert!(of_writer.contains("may have been committed"), "{of_writer}");
    follow_advice(&dir, &of_writer);
    assert_eq!(dir.output_of("consume t -e", ""), "a\nb\n");
}
