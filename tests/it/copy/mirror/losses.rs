//! Sources that have lost records: by retention, by compaction and in an unclean election.

use super::*;
use crate::support::{Server, eventually_blocking};

#[test]
fn records_that_were_deleted_before_they_were_copied_are_a_gap() {
    let source = broker();
    let target = broker();
    produce(&source, "t", "a");
    mirror(&source, &target, "run --once").succeeded();
    produce(&source, "t", "b c");
    produce(&source, "t", "d");
    run_line(&source, "offsets trim t:0=3 --execute").succeeded();
    let message = mirror(&source, &target, "run --once").failed(3);
    assert!(message.contains("t-0 has a gap") && message.contains("offsets 1 to 2"), "{message}");
    assert_eq!(records(&target, "t"), "3=d");
    mirror(&source, &target, "run --once").succeeded();
}

#[test]
fn a_partition_that_has_diverged_stops_until_it_is_saved_and_truncated() {
    // The source's log is longer than the copy, as long, or shorter.
    for (written, expected) in [("x y z", "0=a 1=x 2=y 3=z"), ("x y", "0=a 1=x 2=y"), ("x", "0=a 1=x")] {
        let source = broker();
        let target = broker();
        run_line(&source, "topics create t -p 2").succeeded();
        produce(&source, "t -p 0", "a");
        let behind = copy_of(&source);
        produce(&source, "t -p 0", "b");
        produce(&source, "t -p 0", "c");
        mirror(&source, &target, "run --once").succeeded();
        let source = Server::on(behind, &[]);
        produce(&source, "t -p 0", written);
        produce(&source, "t -p 1", "other");

        if written != "x y" {
            assert!(mirror(&source, &target, "status").failed(1).contains("--cut"), "{written}");
        }
        let message = mirror(&source, &target, "run --once").failed(1);
        for words in ["t-0: stopped", "unclean leader election", "offsets 1 to 2", "--cut"] {
            assert!(message.contains(words), "{words}: {message}");
        }
        assert_eq!([records(&target, "t -p 0"), records(&target, "t -p 1")], ["0=a 1=b 2=c", "0=other"]);
        let dir = tempfile::tempdir().unwrap();
        mirror(&source, &target, &format!("run --once --cut --save-to {}", dir.path().display())).succeeded();
        assert_eq!(records(&target, "t -p 0"), expected);
        assert_eq!(saved(dir.path(), "t"), "1=b 2=c");
    }
}

#[test]
fn a_compacted_partition_whose_tombstones_were_missed_is_copied_again() {
    let source = broker();
    let target = broker();
    let settings =
        ["cleanup.policy=compact", "delete.retention.ms=1", "segment.ms=1", "min.cleanable.dirty.ratio=0"];
    run_line(&source, &format!("topics create t --config {}", settings.join(" --config "))).succeeded();
    produce(&source, "t -K :", "deleted:old kept:old");
    mirror(&source, &target, "run --once").succeeded();
    produce(&source, "t -K : -Z", "deleted:");
    let keys = |broker| run_line(broker, "consume t -e -f %k\\n").succeeded();
    eventually_blocking("the tombstone is removed", || {
        produce(&source, "t -K :", "filler:x");
        !keys(&source).contains("deleted")
    });
    let saved = tempfile::tempdir().unwrap();
    let output = mirror(&source, &target, &format!("run --once --save-to {}", saved.path().display()));
    assert!(output.code == Some(0) && output.err.contains("copied again"), "{output:?}");
    assert!(keys(&target).contains("kept") && !keys(&target).contains("deleted"));
}
