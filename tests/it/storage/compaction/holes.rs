//! Power cuts in a compacted log that nobody has flushed: recovery tells their holes from the cleaner's gaps.

use std::sync::Arc;

use klamm_record::{Codec, ProducerState};
use klamm_storage::disk::{Access, read_small};
use klamm_storage::{AppendOrigin, Disk as _, FlushKind, Log, LogDirContext, LogOptions, OpenHints};
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use klamm_types::{Assignment, Offset, ProducerEpoch, ProducerId, Uuid};

use super::world::{
    Entry, START_MS, append, batch, clean_with, create, id, last_values, limits, marker, names, open,
    partition_dir, read_committed, rules, seeds,
};

/// The cleaner merges no segments of this size, so it leaves gaps between them.
fn options(is_replicated: bool) -> LogOptions {
    let assignment = if is_replicated { Assignment::Replicated } else { Assignment::Unknown };
    LogOptions { assignment, segment_bytes: 120, ..super::crash::options() }
}

fn new_replica() -> (Arc<FaultyDisk>, Log) {
    let disk = FaultyDisk::new();
    let mut log = create(&disk, options(true));
    disk.sync_dir("/logs".as_ref()).unwrap();
    log.rely_on_flusher();
    log.start_gap_checkpoint().unwrap();
    (disk, log)
}

fn write_by(log: &mut Log, producer: ProducerState, key: u8) {
    let value = format!("value-{}", log.log_end_offset()).into_bytes();
    append(
        log,
        &batch(Codec::None, producer, START_MS, &[(vec![key], Some(value))]),
        AppendOrigin::Client,
        START_MS,
    );
}

/// Each letter is a key, and gets a segment.
fn write(log: &mut Log, keys: &str) {
    keys.bytes().for_each(|key| write_by(log, ProducerState::NONE, key));
}

fn clean(log: &mut Log) {
    clean_with(log, &rules(), &limits(), START_MS, |_| true).unwrap().unwrap();
}

fn recover(disk: &Arc<FaultyDisk>, is_replicated: bool) -> Log {
    let mut log = open(disk, options(is_replicated), OpenHints::default(), START_MS);
    log.advance_high_watermark(log.log_end_offset());
    log
}

fn seen(log: &Log) -> Vec<Entry> {
    read_committed(log, log.log_start_offset(), 1 << 20)
}

fn lose_segment(disk: &FaultyDisk, base: i64) {
    for suffix in ["log", "timeindex"] {
        disk.open(&partition_dir().join(format!("{base:020}.{suffix}")), Access::Replace).unwrap();
    }
}

fn has_kept(disk: &Arc<FaultyDisk>, value: &str) -> bool {
    names(disk).iter().filter(|name| name.ends_with(".kept")).any(|name| {
        let bytes = read_small(&**disk, &partition_dir().join(name)).unwrap().unwrap();
        String::from_utf8_lossy(&bytes).contains(value)
    })
}

/// What Apache Kafka and klamm 0.5.0 do when they open a log.
fn remove_deleted_files(disk: &Arc<FaultyDisk>) {
    for name in names(disk).iter().filter(|name| name.ends_with(".deleted")) {
        disk.remove_file(&partition_dir().join(name)).unwrap();
    }
}

#[test]
fn a_replica_has_the_last_values_of_a_prefix_after_a_cut_at_any_call() {
    let (disk, mut log) = new_replica();
    write(&mut log, "ab");
    log.flush().unwrap();
    disk.record();
    write(&mut log, "cabd");
    let written = seen(&log);
    let round_from = disk.changes();
    clean(&mut log);
    assert_eq!(seen(&log).len(), 4);
    for moment in disk.crash_points() {
        let seeded = (0..seeds(2) as u64).map(|seed| Survival::Seeded(moment.change * 1_000 + seed));
        for survival in seeded.chain([Survival::Nothing, Survival::Everything, Survival::LastEntry]) {
            let log = recover(&moment.restart(survival), true);
            let end = log.log_end_offset().0 as usize;
            let is_killed_round = matches!(survival, Survival::Everything) && moment.change > round_from;
            assert!(end >= if is_killed_round { 6 } else { 2 }, "{end}: {survival:?} at {moment:?}");
            assert_eq!(last_values(&seen(&log)), last_values(&written[..end]), "{survival:?} at {moment:?}");
        }
    }
}

#[test]
fn a_synced_value_stays_until_the_commit_of_its_replacement_is_durable() {
    let disk = FaultyDisk::new();
    let mut log = create(&disk, options(false));
    write(&mut log, "a");
    let producer = ProducerState {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
        base_sequence: 0,
        is_transactional: true,
    };
    write_by(&mut log, producer, b'a');
    log.flush().unwrap();
    marker(&mut log, 7, 0, true, START_MS);
    disk.record();
    clean(&mut log);
    assert_eq!(seen(&log).len(), 1);
    for moment in disk.crash_points() {
        assert!(!seen(&recover(&moment.restart(Survival::Nothing), false)).is_empty(), "{moment:?}");
    }
}

#[test]
fn a_replica_saves_what_follows_a_hole_above_its_recovery_point() {
    let (disk, mut log) = new_replica();
    write(&mut log, "abcd");
    lose_segment(&disk, 2);
    let hints = OpenHints { recovery_point: Offset(1), ..OpenHints::default() };
    assert_eq!(open(&disk, options(true), hints, START_MS).log_end_offset(), Offset(2));
    assert!(has_kept(&disk, "value-3"));
}

#[test]
fn the_only_replica_keeps_what_follows_a_hole_even_once_it_has_followers() {
    let (disk, mut log) = new_replica();
    write(&mut log, "abcd");
    lose_segment(&disk, 2);
    assert_eq!(recover(&disk, false).log_end_offset(), Offset(4));
    assert_eq!(recover(&disk.restart(Survival::Nothing), true).log_end_offset(), Offset(4));
}

#[test]
fn the_gaps_of_another_program_stay_and_later_holes_are_found() {
    let (disk, mut log) = new_replica();
    write(&mut log, "abab");
    remove_deleted_files(&disk);
    clean(&mut recover(&disk, true));
    for _ in 0..2 {
        log = recover(&disk, true);
        log.start_gap_checkpoint().unwrap();
        assert_eq!(log.log_end_offset(), Offset(4));
    }
    write(&mut log, "cd");
    lose_segment(&disk, 4);
    assert_eq!(recover(&disk, true).log_end_offset(), Offset(4));
}

#[test]
fn a_hole_is_found_at_offsets_that_were_compacted_before_a_truncation() {
    for is_full in [false, true] {
        let (disk, mut log) = new_replica();
        write(&mut log, "abbbbb");
        // The log also survives an operator who frees space.
        remove_deleted_files(&disk);
        clean(&mut log);
        if is_full {
            log.truncate_fully_and_start_at(Offset(1), START_MS).unwrap();
        } else {
            log.truncate_to(Offset(1), START_MS).unwrap();
        }
        write(&mut log, "cde");
        lose_segment(&disk, 2);
        assert_eq!(recover(&disk, true).log_end_offset(), Offset(2));
    }
}

#[test]
fn a_future_log_ends_at_a_hole() {
    let disk = FaultyDisk::new();
    write(&mut create(&disk, options(false)), "abc");
    lose_segment(&disk, 1);
    let future = partition_dir().with_extension(format!("{}-future", "0".repeat(32)));
    disk.rename(&partition_dir(), &future).unwrap();
    let context = LogDirContext::new(disk);
    let (log, _) =
        Log::open(&context, &future, id(), options(false), OpenHints::default(), START_MS).unwrap();
    assert_eq!(log.log_end_offset(), Offset(1));
}

#[test]
fn the_first_append_has_the_topic_id_of_a_replica_synced() {
    let (disk, mut log) = new_replica();
    log.assign_topic_id(Uuid([1; 16])).unwrap();
    write(&mut log, "a");
    assert_eq!(log.take_flush_request(), Some(FlushKind::Directory));
    log.directory_ticket().unwrap().sync().unwrap();
    assert_eq!(recover(&disk.restart(Survival::Nothing), true).topic_id(), log.topic_id());
}
