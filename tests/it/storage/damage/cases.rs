//! Single faults, with the exact result and message.

use std::fs;
use std::path::Path;

use klamm_storage::{Disk as _, RealDisk};

use super::commands::{rescue, serve};
use super::faults::Fault;
use super::fixture::{CLEAN_MARK, COMMITTED, START, committed, files_of, on, segment, sound};

/// As after a `kill -9` before anything was flushed.
pub fn make_crashed(dir: &Path) {
    fs::remove_file(dir.join(CLEAN_MARK)).unwrap();
    fs::remove_file(dir.join(segment(4, "snapshot"))).unwrap();
    for checkpoint in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        fs::write(dir.join(checkpoint), "0\n1\nt 0 60\n").unwrap();
    }
}

fn kept_files(dir: &Path) -> Vec<Vec<u8>> {
    let kept = files_of(dir).into_iter().filter(|(name, _)| name.extension().is_some_and(|it| it == "kept"));
    kept.map(|(_, bytes)| bytes).collect()
}

#[test]
fn a_torn_tail_after_a_clean_stop_is_damage_and_the_next_writer_truncates_it() {
    let dir = sound();
    Fault::Cut.apply(&dir.path().join(segment(3, "log")), 0);
    let read = on(dir.path(), "consume t -e", "");
    assert_eq!((read.code, read.out), (Some(3), committed(START..78)));
    for part in [&segment(3, "log"), "offsets 78 to 79 are missing", "klamm verify --repair"] {
        assert!(read.err.contains(part), "{part}: {}", read.err);
    }
    let described = on(dir.path(), "topics describe t --json", "");
    assert!(described.code == Some(3) && described.out.contains(r#""end_offset":78"#), "{described:?}");
    assert_eq!(
        on(dir.path(), "consume t -o 20:30", "").succeeded(),
        committed(20..30),
        "it was not asked for"
    );
    let written = on(dir.path(), "produce t", "new\n");
    assert!(written.code == Some(0) && written.err.contains("offsets 78 to 79 are missing"), "{written:?}");
    assert_eq!(rescue(dir.path()), (committed(START..78) + "new\n", true));
}

#[test]
fn a_torn_tail_is_a_warning_after_a_crash_and_nothing_beside_a_writer() {
    let dir = sound();
    make_crashed(dir.path());
    Fault::Cut.apply(&dir.path().join(segment(3, "log")), 0);
    let read = on(dir.path(), "consume t -e", "");
    assert!(read.err.starts_with("warning: ") && read.err.contains("after an unclean shutdown"), "{read:?}");
    assert_eq!(read.succeeded(), committed(START..78));
    let _writer = RealDisk::new().lock(&dir.path().join(".lock")).unwrap();
    assert_eq!(rescue(dir.path()), (committed(START..78), true));
}

#[test]
fn a_segment_that_is_gone_with_all_its_files_is_named_by_readers_and_brokers() {
    for (number, shown) in
        [(0, committed(20..80)), (1, committed((START..20).chain(40..80))), (3, committed(START..60))]
    {
        let dir = sound();
        for ending in ["log", "index", "timeindex", "txnindex", "snapshot"] {
            let _ = fs::remove_file(dir.path().join(segment(number, ending)));
        }
        let missing = format!("offsets {} to {} are missing", START.max(number * 20), number * 20 + 19);
        let read = on(dir.path(), "consume t -e", "");
        assert!(read.code == Some(3) && read.out == shown && read.err.contains(&missing), "{read:?}");
        let served = serve(&[dir.path()]);
        assert!(served.out == shown && served.err.contains(&missing), "{served:?}");
    }
}

#[test]
fn a_group_is_warned_of_a_gap_until_it_has_passed_it() {
    let dir = sound();
    Fault::Missing.apply(&dir.path().join(segment(1, "log")), 0);
    let read = on(dir.path(), "consume t -e -g g", "");
    assert_eq!((read.code, read.out), (Some(3), committed((COMMITTED..20).chain(40..80))));
    on(dir.path(), "produce t", "new\n").succeeded();
    assert_eq!(on(dir.path(), "consume t -e -g g", "").succeeded(), "new\n");
}

#[test]
fn gaps_of_a_compacted_topic_are_no_damage_where_the_cleaner_has_been_and_no_index_is_left() {
    let dir = sound();
    on(
        dir.path(),
        "configs set --execute topic:t cleanup.policy=compact min.compaction.lag.ms=9000000000000",
        "",
    )
    .succeeded();
    Fault::Missing.apply(&dir.path().join(segment(1, "log")), 0);
    assert!(on(dir.path(), "consume t -e", "").failed(3).contains("the segment is missing"));
    Fault::Missing.apply(&dir.path().join(segment(1, "timeindex")), 0);
    assert!(on(dir.path(), "consume t -e", "").failed(3).contains("offsets 20 to 39 are missing"));
    fs::write(dir.path().join("cleaner-offset-checkpoint"), "0\n1\nt 0 40\n").unwrap();
    assert_eq!(rescue(dir.path()), (committed((START..20).chain(40..80)), true));
}

#[test]
fn a_corrupt_batch_is_named_with_the_offset_behind_it_and_no_recovery_drops_what_follows() {
    let dir = sound();
    // In the records of the segment's second batch.
    Fault::Flipped.apply(&dir.path().join(segment(3, "log")), 150 * 8);
    let read = on(dir.path(), "consume t -e", "");
    assert_eq!((read.code, read.out), (Some(3), committed(START..62)));
    for part in [&segment(3, "log"), "offsets 62 to 63 are unreadable", "klamm verify", "-p 0 -o 64"] {
        assert!(read.err.contains(part), "{part}: {}", read.err);
    }
    fs::remove_file(dir.path().join(CLEAN_MARK)).unwrap();
    assert!(on(dir.path(), "produce t", "new\n").err.contains("offsets 62 to 63 are unreadable"));
    let intact = committed((START..62).chain(64..80)) + "new\n";
    assert_eq!(rescue(dir.path()), (intact.clone(), false));
    on(dir.path(), "verify --repair DIR", "");
    assert_eq!(rescue(dir.path()), (intact, true));
}

#[test]
fn intact_batches_that_a_recovery_truncates_are_kept_in_a_file() {
    let dir = sound();
    make_crashed(dir.path());
    let path = dir.path().join(segment(3, "log"));
    Fault::Flipped.apply(&path, 150 * 8);
    let before = fs::read(&path).unwrap();
    assert!(on(dir.path(), "topics create other", "").err.contains(".kept"));
    assert_eq!([vec![fs::read(&path).unwrap()], kept_files(dir.path())].concat().concat(), before);
    assert_eq!(rescue(dir.path()), (committed(START..62), true));
}

#[test]
fn aborted_records_stay_hidden_without_their_index() {
    for fault in [Fault::Missing, Fault::Emptied, Fault::Cut] {
        let dir = sound();
        fault.apply(&dir.path().join(segment(1, "txnindex")), 0);
        assert_eq!(rescue(dir.path()), (committed(START..80), true), "{fault:?}");
        let served = serve(&[dir.path()]);
        assert!(committed(START..80).starts_with(&served.out), "{fault:?}: {served:?}");
        assert!(
            served.out == committed(START..80) || served.err.contains(".txnindex"),
            "{fault:?}: {served:?}"
        );
    }
}

#[test]
fn a_transaction_whose_marker_is_lost_is_left_out_and_named() {
    let dir = sound();
    let path = dir.path().join(segment(1, "log"));
    let bytes = fs::read(&path).unwrap();
    let before_marker = klamm_record::batches(&bytes).take(4).map(|batch| batch.unwrap().bytes.len()).sum();
    fs::write(&path, &bytes[..before_marker]).unwrap();
    // The transaction index proves that it was aborted.
    let read = on(dir.path(), "consume t -e", "");
    assert_eq!((read.code, read.out), (Some(3), committed((START..26).chain(40..80))));
    assert!(!read.err.contains("transaction"), "{}", read.err);
    fs::remove_file(path.with_extension("txnindex")).unwrap();
    let read = on(dir.path(), "consume t -e", "");
    assert_eq!((read.code, read.out), (Some(3), committed((START..26).chain(40..80))));
    assert!(
        read.err.contains("skipping the transaction of producer 5001 that starts at offset 26"),
        "{}",
        read.err
    );
}

#[test]
fn a_writer_gives_a_renamed_segment_its_name_again_and_sets_a_copy_aside() {
    for (fault, number, chance) in
        [(Fault::Renumbered, 1, 1), (Fault::Renumbered, 3, 0), (Fault::Duplicated, 3, 0)]
    {
        let dir = sound();
        fault.apply(&dir.path().join(segment(number, "log")), chance);
        assert!(on(dir.path(), "produce t", "new\n").err.contains("it is renamed to"), "{fault:?} {number}");
        assert_eq!(rescue(dir.path()), (committed(START..80) + "new\n", true), "{fault:?} {number}");
    }
}

#[test]
fn a_partition_directory_is_rejected_with_the_name_of_its_log_directory() {
    let dir = sound();
    let before = files_of(dir.path());
    for line in ["topics list", "produce t", "topics create other"] {
        let message = on(&dir.path().join("t-0"), line, "new\n").failed(1);
        assert!(message.contains(&format!("use '-d {}'", dir.path().display())), "{line}: {message}");
    }
    assert!(files_of(dir.path()) == before);
}

#[test]
fn a_log_that_is_trimmed_to_its_end_needs_no_producer_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let server = crate::support::Server::at(dir.path(), &["--listen", "127.0.0.1:0"]);
    let mut produce = crate::support::klamm();
    crate::support::run_with_input(produce.args(["produce", "t", "-b", server.address()]), "a\n").succeeded();
    server.run(&["offsets", "trim", "t:0=end", "--execute"]).succeeded();
    server.stop();
    on(dir.path(), "verify DIR", "").succeeded();
}
