//! Steps that rename and remove the folders of partitions. A power failure undoes none of them, and none loses its order.

use std::path::PathBuf;
use std::sync::Arc;

use klamm_storage::disk::{DiskSpace, replace_file};
use klamm_storage::{AppendOrigin, Disk, Log, LogDirectories, LogOptions};
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use klamm_types::{LeaderEpoch, Uuid, random};
use nix::libc;

use super::run::partition;
use crate::support::in_process::batch;
use crate::support::power_failures::{after_each_rename, assert_durable, contents};
use crate::support::stored::has_text;

const ID: Uuid = Uuid([7; 16]);

fn claimed(disk: &Arc<FaultyDisk>) -> LogDirectories {
    let disk: Arc<dyn Disk> = disk.clone();
    let directories = LogDirectories::open(&disk, &["/a", "/b"].map(PathBuf::from)).unwrap();
    directories.claim("cluster", 1, random::id).unwrap();
    directories
}

fn append(log: &mut Log) {
    log.append_as_leader(&batch([&b"value"[..]]), LeaderEpoch(0), AppendOrigin::Client, 0).unwrap();
}

/// `/a/t-0` has a record, which is synced.
fn with_log() -> (Arc<FaultyDisk>, LogDirectories, Log) {
    let disk = FaultyDisk::new();
    let directories = claimed(&disk);
    let mut log =
        directories.all()[0].create_log(partition("t-0"), Some(ID), LogOptions::default(), 0).unwrap();
    append(&mut log);
    log.flush().unwrap();
    (disk, directories, log)
}

/// A synced copy of `log` in the directory with this `index`.
fn future_of(log: &Log, directories: &LogDirectories, index: usize) -> Log {
    let options = LogOptions::default();
    let mut future =
        directories.all()[index].create_future_log(partition("t-0"), ID, options, random::id(), 0).unwrap();
    catch_up(&mut future, log);
    future
}

fn catch_up(future: &mut Log, log: &Log) {
    while future.log_end_offset() < log.log_end_offset() {
        future.append_copy_chunk(&log.copy_chunk(future.log_end_offset(), 1 << 20).unwrap(), 0).unwrap();
    }
    future.flush().unwrap();
}

fn has_value(disk: &FaultyDisk, dir: &str) -> bool {
    contents(disk, dir, ".log").values().any(|bytes| has_text(bytes, "value"))
}

#[test]
fn a_stray_log_does_not_return_under_its_old_name() {
    let (disk, directories, _) = with_log();
    directories.plan(0).unwrap().remove(0).rename_as_stray(ID).unwrap();
    assert_durable(&disk, "/a", ".log");
}

#[test]
fn a_folder_that_moves_file_by_file_loses_no_segment_and_its_topic_id_last() {
    let (disk, directories, _) = with_log();
    disk.refuse("rename", "/a/t-0".as_ref(), libc::EXDEV);
    let rename = || drop(directories.plan(0).unwrap().remove(0).rename_as_stray(ID).unwrap());
    after_each_rename(&disk, rename, |disk, when| {
        assert!(has_value(disk, "/a"), "{when}");
        assert!(!has_value(disk, "/a/t-0") || contents(disk, "/a/t-0", ".metadata").len() == 1, "{when}");
        assert_eq!(contents(disk, "/a", "partition.metadata").len().min(1), 1, "{when}");
    });
}

#[test]
fn a_future_log_keeps_the_name_and_the_kept_files_of_the_log_that_it_replaces() {
    for is_move in [true, false] {
        let (disk, directories, mut log) = with_log();
        replace_file(&*disk, &log.dir().join("00000000000000000000.log.0.kept"), b"saved").unwrap();
        let mut future = future_of(&log, &directories, usize::from(is_move));
        if is_move {
            future.adopt_state(&log).unwrap();
            future.become_current().unwrap();
        } else {
            future.replace(&mut log, ID).unwrap();
        }
        assert!(future.dir().ends_with("t-0"));
        assert_eq!(contents(&disk.restart(Survival::Nothing), future.dir(), ".kept").len(), 1);
    }
}

#[test]
fn a_future_log_that_takes_the_place_of_a_lost_one_stays_there() {
    let (disk, directories, log) = with_log();
    drop((future_of(&log, &directories, 1), log, directories));
    disk.remove_dir("/a/t-0".as_ref()).unwrap();
    claimed(&disk).plan_assigned(0, |_| (Some(ID), None), &mut random::id).unwrap();
    assert!(has_value(&disk.restart(Survival::Nothing), "/b/t-0"));
}

#[test]
fn an_unfinished_move_on_a_full_disk_goes_only_when_the_current_log_is_durable() {
    let (disk, directories, mut log) = with_log();
    log.rely_on_flusher();
    log.roll(0).unwrap();
    append(&mut log);
    drop((future_of(&log, &directories, 1), log, directories));
    disk.set_space(DiskSpace { total_bytes: 1 << 40, usable_bytes: 0 });
    drop(claimed(&disk));
    assert!(!has_value(&disk, "/b"));
    assert_durable(&disk, "/a/t-0", ".log");
}

#[test]
fn an_unfinished_move_on_a_full_disk_loses_its_last_segments_first_and_its_name_before_the_rest() {
    let (disk, directories, mut log) = with_log();
    let mut future = future_of(&log, &directories, 1);
    append(&mut log);
    future.roll(0).unwrap();
    catch_up(&mut future, &log);
    let dir = future.dir().to_owned();
    let segments = Vec::from_iter(contents(&disk, &dir, ".log").into_keys());
    assert_eq!(segments.len(), 2);
    drop((future, log, directories));
    disk.set_space(DiskSpace { total_bytes: 1 << 40, usable_bytes: 0 });
    let start = || drop(claimed(&disk));
    after_each_rename(&disk, start, |disk, when| {
        if disk.stat(&dir).unwrap().is_some() {
            assert!(
                segments.starts_with(&Vec::from_iter(contents(disk, &dir, ".log").into_keys())),
                "{when}"
            );
            assert_eq!(contents(disk, &dir, "partition.metadata").len(), 1, "{when}");
        }
    });
    assert!(!has_value(&disk, "/b"));
}
