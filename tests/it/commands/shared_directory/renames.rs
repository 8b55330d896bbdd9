//! A writer keeps to its own directory when that is renamed, and leaves alone the one that takes its name.

use super::*;
use crate::support::eventually_blocking;

const SMALL_SEGMENTS: &str = "topics create t --config segment.bytes=1048576";

/// Enough for several segments.
fn many() -> String {
    (0..3_000).map(|number| format!("{number:01000}\n")).collect()
}

/// Renames the directory, and makes another at its path. Returns the renamed one.
fn rotate(dir: &Dir) -> Dir {
    let renamed = Dir::new();
    fs::rename(&dir.path, &renamed.path).unwrap();
    dir.output_of("produce t", "successor\n");
    renamed
}

#[track_caller]
fn assert_both_are_whole(renamed: &Dir, records: &str, successor: &Dir) {
    assert!(renamed.output_of("consume t -e", "") == records, "records are missing");
    successor.output_of("produce t", "again\n");
    assert_eq!(successor.output_of("consume t -e", ""), "successor\nagain\n");
    for dir in [renamed, successor] {
        dir.output_of("verify", "");
    }
}

#[test]
fn a_holder_and_an_attached_command_keep_to_their_directory() {
    let dir = Dir::new();
    dir.output_of(SMALL_SEGMENTS, "");
    let mut holder = dir.writer("produce t");
    let mut attached = dir.writer("produce t");
    let renamed = rotate(&dir);
    many().lines().for_each(|line| assert!(attached.write(&format!("{line}\n"))));
    attached.finish().succeeded();
    renamed.output_of("produce t", "by the new name\n");
    send(&mut holder, "last");
    holder.finish().succeeded();
    assert_both_are_whole(&renamed, &format!("first\nfirst\n{}by the new name\nlast\n", many()), &dir);
}

#[test]
fn a_command_takes_over_the_renamed_directory_while_another_holds_its_name() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let dir = Dir::new();
        let mut holder = dir.writer("produce a");
        let mut attached = dir.writer("produce t");
        let renamed = rotate(&dir);
        let mut of_successor = dir.writer("produce a");
        holder.stop_with(signal);
        send(&mut attached, "second");
        assert_eq!(renamed.holder(), Some(attached.pid()));
        attached.finish().succeeded();
        of_successor.finish().succeeded();
        assert_both_are_whole(&renamed, "first\nsecond\n", &dir);
    }
}

#[test]
fn a_removed_directory_is_not_confused_with_a_new_one() {
    let dir = Dir::new();
    let mut holder = dir.writer("produce a");
    let mut attached = dir.writer("produce t");
    holder.stop_with(Signal::SIGKILL);
    fs::remove_dir_all(&dir.path).unwrap();
    dir.output_of("produce t", "successor\n");
    attached.write("second\n");
    attached.finish().failed(1);
    assert_eq!(dir.output_of("consume t -e", ""), "successor\n");
}

#[test]
fn serve_keeps_to_its_directory() {
    let dir = Dir::new();
    let (mut server, address) = dir.listening();
    let renamed = rotate(&dir);
    dir.output_of(&format!("{SMALL_SEGMENTS} -b {address}"), "");
    dir.output_of(&format!("produce t -b {address}"), &many());
    server.stop_with(Signal::SIGTERM).succeeded();
    assert_both_are_whole(&renamed, &many(), &dir);
}

#[test]
fn a_backup_keeps_to_its_directory() {
    let source = Dir::new();
    let dir = Dir::new();
    let (_server, address) = source.listening();
    source.output_of("produce a", "x\n");
    let mut backup =
        source.start(&format!("backup -b {address} {} --follow --interval 100ms", dir.path.display()));
    let mut wait_for = |dir: &Dir, topic: &str| {
        eventually_blocking("the topic is in the backup", || {
            assert!(backup.is_running(), "the backup has ended");
            !dir.run(&format!("consume {topic} -e"), "").out.is_empty()
        });
    };
    wait_for(&dir, "a");
    let renamed = rotate(&dir);
    source.output_of("produce t", "later\n");
    wait_for(&renamed, "t");
    backup.stop_with(Signal::SIGTERM).succeeded();
    assert_both_are_whole(&renamed, "later\n", &dir);
}
