//! Losses in a directory that a broker holds, or held until it was killed.

use super::*;

/// Writes four segments to the topic `t`.
fn write_segments(dir: &Dir, policy: &str) {
    let configs = "--config segment.ms=1 --config min.compaction.lag.ms=1d";
    dir.output_of(&format!("topics create t {configs} --config cleanup.policy={policy}"), "");
    for number in 0..4 {
        dir.output_of("produce t -k key", &format!("v{number}\n"));
    }
}

fn remove_segment(dir: &Dir, base: i64) {
    let prefix = format!("{base:020}.");
    for entry in fs::read_dir(dir.path.join("t-0")).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            fs::remove_file(entry.path()).unwrap();
        }
    }
}

#[test]
fn a_gap_that_the_cleaner_has_not_reached_is_reported_beside_a_broker() {
    let dir = Dir::new();
    write_segments(&dir, "compact");
    remove_segment(&dir, 1);
    let _server = dir.serve("--set log.retention.ms=-1");
    let read = dir.run("consume t -e", "");
    assert!(read.err.contains("offset 1 "), "{read:?}");
}

#[test]
fn the_offsets_that_a_command_synced_through_a_killed_broker_are_not_reused() {
    let dir = Dir::new();
    let mut server = dir.serve("--set log.retention.ms=-1");
    write_segments(&dir, "delete");
    server.stop_with(Signal::SIGKILL);
    remove_segment(&dir, 3);
    dir.output_of("produce t", "new\n");
    assert!(dir.run("consume t -e", "").failed(3).contains("offset 3 "));
}
