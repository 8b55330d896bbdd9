//! Steps that add, replace and remove the files of one log. A power failure undoes none of them, and none loses its order.

use std::path::Path;
use std::sync::Arc;

use klamm_storage::disk::{create_dir_durably, replace_file};
use klamm_storage::log_files::RECOVERY_SNAPSHOT_FILE;
use klamm_storage::{
    AppendOrigin, Disk as _, Log, LogDirContext, LogOptions, OpenHints, RemotePart, Tiering,
};
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use klamm_types::{Assignment, LeaderEpoch, Offset, Uuid};

use super::run::partition;
use crate::support::in_process::batch;
use crate::support::power_failures::{after_each_rename, assert_durable, contents};
use crate::support::stored::has_text;

const DIR: &str = "/d/t-0";

fn replica() -> LogOptions {
    LogOptions {
        assignment: Assignment::Replicated,
        index_interval_bytes: 1,
        segment_index_bytes: 240,
        ..LogOptions::default()
    }
}

fn path(base: i64, extension: &str) -> String {
    format!("{DIR}/{base:020}.{extension}")
}

fn open(disk: &Arc<FaultyDisk>, options: LogOptions, hints: OpenHints) -> Log {
    Log::open(&LogDirContext::new(disk.clone()), Path::new(DIR), partition("t-0"), options, hints, 0)
        .unwrap()
        .0
}

fn created(options: LogOptions) -> (Arc<FaultyDisk>, Log) {
    let disk = FaultyDisk::new();
    create_dir_durably(&*disk, Path::new("/d")).unwrap();
    let context = LogDirContext::new(disk.clone());
    let mut log =
        Log::create(&context, Path::new(DIR), partition("t-0"), Some(Uuid::ONE), options, 0).unwrap();
    log.rely_on_flusher();
    (disk, log)
}

/// Each dot is a batch, and each bar a roll.
fn write(log: &mut Log, pattern: &str) {
    for sign in pattern.chars() {
        if sign == '|' {
            log.roll(0).unwrap();
            continue;
        }
        let value = format!("value-{}", log.log_end_offset());
        log.append_as_leader(&batch([value.as_bytes()]), LeaderEpoch(0), AppendOrigin::Client, 0).unwrap();
    }
    log.advance_high_watermark(log.log_end_offset());
}

fn flushed(options: LogOptions, pattern: &str) -> (Arc<FaultyDisk>, Log) {
    let (disk, mut log) = created(options);
    write(&mut log, pattern);
    log.flush().unwrap();
    (disk, log)
}

fn corrupt_first_batch(disk: &FaultyDisk, base: i64) {
    assert!(disk.flip_bit(path(base, "log").as_ref(), 8 * 30));
}

#[test]
fn the_segments_that_a_truncation_removes_do_not_return() {
    let (disk, mut log) = flushed(replica(), "..|.|.");
    log.truncate_to(Offset(1), 0).unwrap();
    assert_durable(&disk, DIR, ".log");
    log.truncate_fully_and_start_at(Offset(9), 0).unwrap();
    assert_durable(&disk, DIR, ".log");
}

#[test]
fn a_truncation_durably_lowers_the_gap_checkpoint_and_removes_the_recovery_snapshot() {
    let (disk, mut log) =
        flushed(LogOptions { recovery_step_bytes: 1, recovery_step_ms: 0, ..replica() }, "...");
    assert_eq!(contents(&disk, DIR, RECOVERY_SNAPSHOT_FILE).len(), 1);
    disk.sync_dir(Path::new(DIR)).unwrap();
    log.truncate_to(Offset(1), 0).unwrap();
    assert_eq!(contents(&disk.restart(Survival::Nothing), DIR, RECOVERY_SNAPSHOT_FILE).len(), 0);

    // Recovery accepts a gap below the checkpoint.
    let (disk, mut log) = flushed(LogOptions { compact: true, ..replica() }, "...");
    log.start_gap_checkpoint().unwrap();
    disk.sync_dir(Path::new(DIR)).unwrap();
    let checkpoints = |disk: &FaultyDisk| Vec::from_iter(contents(disk, DIR, ".deleted").into_keys());
    let before = checkpoints(&disk);
    log.truncate_to(Offset(1), 0).unwrap();
    assert_ne!(checkpoints(&disk), before);
    assert_eq!(checkpoints(&disk.restart(Survival::Nothing)), checkpoints(&disk));
}

#[test]
fn old_segments_do_not_meet_the_leader_epochs_of_a_tier() {
    let (disk, mut log) = flushed(LogOptions { tiering: Tiering::On, ..replica() }, ".|.");
    let leader_epochs = vec![(LeaderEpoch(7), Offset(0))];
    let remote =
        RemotePart { log_start_offset: Offset(0), end_offset: Offset(9), leader_epochs, snapshot: None };
    let restart = || log.restart_after(&remote, 0).unwrap();
    after_each_rename(&disk, restart, |disk, when| {
        let has_new_epoch =
            contents(disk, DIR, "leader-epoch-checkpoint").values().any(|it| it.ends_with(b"7 0\n"));
        assert!(!has_new_epoch || contents(disk, DIR, ".log").values().all(Vec::is_empty), "{when}");
    });
}

#[test]
fn retention_leaves_the_new_first_segment_before_it_removes_the_old_one() {
    let (disk, mut log) = flushed(replica(), ".");
    write(&mut log, "|.|.");
    log.delete_records_before(Offset(1)).unwrap();
    let delete = || assert_eq!(log.delete_expired_segments(0).unwrap().segments, 1);
    after_each_rename(&disk, delete, |disk, when| assert!(!contents(disk, DIR, ".log").is_empty(), "{when}"));
}

#[test]
fn recovery_saves_what_it_cuts_before_it_cuts() {
    let (disk, _) = flushed(replica(), "..|.");
    corrupt_first_batch(&disk, 0);
    disk.record();
    assert_eq!(open(&disk, replica(), OpenHints::default()).log_end_offset(), Offset(0));
    for moment in disk.crash_points() {
        for survival in [Survival::Contents, Survival::LastEntry] {
            let files = contents(&moment.restart(survival), DIR, "");
            let is_kept = |value| files.values().any(|bytes| has_text(bytes, value));
            assert!(is_kept("value-1") && is_kept("value-2"), "{moment:?}, {survival:?}");
        }
    }
}

#[test]
fn the_segments_that_recovery_drops_do_not_return() {
    let (disk, _) = flushed(replica(), "..|");
    corrupt_first_batch(&disk, 0);
    assert_eq!(open(&disk, replica(), OpenHints::default()).log_end_offset(), Offset(0));
    assert_durable(&disk, DIR, ".log");
}

#[test]
fn the_segment_before_a_lost_end_is_durable_before_the_empty_batches() {
    let options = LogOptions { assignment: Assignment::OnlyReplica, ..replica() };
    let (disk, mut log) = flushed(options, ".");
    write(&mut log, "..");
    drop(log);
    let hints = OpenHints { high_watermark: Some(Offset(9)), ..OpenHints::default() };
    assert_eq!(open(&disk, options, hints).log_end_offset(), Offset(9));
    assert_durable(&disk, DIR, &path(0, "log"));
}

#[test]
fn the_topic_id_of_a_log_that_was_killed_before_its_first_flush_is_durable_after_recovery() {
    let (disk, mut log) = created(replica());
    write(&mut log, ".");
    open(&disk, replica(), OpenHints::default()).flush().unwrap();
    assert_eq!(
        open(&disk.restart(Survival::Nothing), replica(), OpenHints::default()).topic_id(),
        Some(Uuid::ONE)
    );
}

#[test]
fn a_rebuilt_index_of_a_sealed_segment_is_complete_when_it_has_its_name() {
    let (disk, mut log) = flushed(replica(), "....|.");
    log.close_clean().unwrap();
    let indexes = |disk: &FaultyDisk| ["index", "timeindex"].map(|it| contents(disk, DIR, &path(0, it)));
    let complete = indexes(&disk);
    for extension in ["index", "timeindex"] {
        disk.remove_file(path(0, extension).as_ref()).unwrap();
    }
    let hints = OpenHints { clean: true, recovery_point: Offset(5), ..OpenHints::default() };
    open(&disk, replica(), hints).read(Offset(3), Offset(5), 1, true).unwrap();
    assert_eq!(indexes(&disk.restart(Survival::Names)), complete);
}

#[test]
fn a_file_is_saved_before_another_takes_its_name() {
    let (disk, _) = flushed(replica(), ".");
    let segment = path(0, "log");
    let replace = || {
        klamm_storage::kept::rename_to_kept(&*disk, segment.as_ref()).unwrap();
        replace_file(&*disk, segment.as_ref(), b"").unwrap();
    };
    after_each_rename(&disk, replace, |disk, when| {
        assert!(contents(disk, DIR, "").values().any(|bytes| has_text(bytes, "value-0")), "{when}");
    });
}
