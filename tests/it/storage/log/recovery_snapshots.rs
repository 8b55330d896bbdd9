//! Recovery begins at the recovery snapshot, unless that is in doubt.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_storage::log_files::RECOVERY_SNAPSHOT_FILE;
use klamm_storage::{Disk, FileKind, FlushKind, Log, OpenHints, Recovered};
use klamm_test_support::faulty_disk::{Failure, FaultyDisk, Survival};
use klamm_types::Offset;

use super::world::{
    NOW, World, append, append_at, append_times, batch_of, partition, producer, sized, values,
};

const STEP_BYTES: u64 = 20_000;

fn world_on(disk: Arc<dyn Disk>) -> World {
    let mut world = World::on(disk);
    klamm_storage::disk::create_dir_durably(&*world.home.disk, world.log_dir.path()).unwrap();
    world.options.recovery_step_bytes = STEP_BYTES;
    world.options.recovery_step_ms = 0;
    world
}

/// A log of 30 batches that are flushed, and 2 that are not.
fn log_with_snapshot(world: &World) -> Log {
    let mut log = world.create();
    log.rely_on_flusher();
    append_times(&mut log, 30, &sized(1_000));
    log.flush().unwrap();
    append_times(&mut log, 2, &sized(1_000));
    log
}

fn recover(world: &World) -> (Log, Recovered) {
    world.open(OpenHints { trusts_recovery_snapshot: true, ..OpenHints::default() })
}

#[test]
fn recovery_checks_and_writes_only_what_was_not_synced() {
    let world = world_on(klamm_storage::RealDisk::new());
    let unsynced = log_with_snapshot(&world).size_bytes() / 16;
    let written = || world.home.disk.stats().of(FileKind::Log).bytes_written.load(Ordering::Relaxed);
    for _ in 0..2 {
        let before = written();
        let (log, recovered) = recover(&world);
        assert_eq!((recovered.bytes_checked, written() - before), (unsynced, unsynced));
        assert_eq!((log.flushed_offset(), values(&log).len()), (Offset(30), 32));
    }
    let indexes = || {
        ["index", "timeindex"]
            .map(|ending| fs::read(world.path().join(format!("{:020}.{ending}", 0))).unwrap())
    };
    let resumed = indexes();
    assert!(!world.reopen_unclean(Offset(0)).1.is_from_snapshot);
    assert_eq!(indexes(), resumed);
    assert!(!world.path().join(RECOVERY_SNAPSHOT_FILE).exists(), "a repair may have changed the log");
}

#[test]
fn only_a_step_of_bytes_or_a_long_recovery_asks_for_a_flush() {
    let world = world_on(FaultyDisk::new());
    let mut log = log_with_snapshot(&world);
    assert_eq!(log.take_flush_request(), None);
    append_times(&mut log, 18, &sized(1_000));
    assert_eq!(log.take_flush_request(), Some(FlushKind::Background));
    let (mut log, _) = recover(&world);
    log.rely_on_flusher();
    assert_eq!(log.take_flush_request(), Some(FlushKind::Background));
    log.flush().unwrap();
    let mut log = world.reopen_clean(log);
    log.rely_on_flusher();
    assert_eq!(log.take_flush_request(), None);
    assert_eq!(recover(&world).1.bytes_checked, 0);
}

#[test]
fn a_snapshot_that_the_files_do_not_confirm_is_not_used() {
    let first = |ending: &str| format!("{:020}.{ending}", 0);
    for name in [RECOVERY_SNAPSHOT_FILE.to_owned(), first("index"), first("timeindex"), first("log")] {
        let world = world_on(klamm_storage::RealDisk::new());
        drop(log_with_snapshot(&world));
        let path = world.path().join(&name);
        let mut bytes = fs::read(&path).unwrap();
        let at = if name.ends_with(".log") { bytes.len() / 32 * 30 - 10 } else { 7 };
        bytes[at] ^= 1;
        fs::write(&path, bytes).unwrap();
        assert!(!recover(&world).1.is_from_snapshot, "{name}");
        assert!(!world.path().join(RECOVERY_SNAPSHOT_FILE).exists(), "{name}");
    }
}

/// Appends a step of bytes, and returns whether that asks for a flush.
fn step_is_flushed(log: &mut Log, now_ms: i64) -> bool {
    append_at(log, &sized(STEP_BYTES as usize), now_ms);
    let is_requested = log.take_flush_request() == Some(FlushKind::Background);
    if is_requested {
        log.flush().unwrap();
    }
    is_requested
}

#[test]
fn appends_ask_for_a_flush_at_most_once_a_second() {
    let mut world = world_on(FaultyDisk::new());
    world.options.recovery_step_ms = 1_000;
    let mut log = world.create();
    log.rely_on_flusher();
    assert_eq!([0, 500, 1_000].map(|ms| step_is_flushed(&mut log, NOW + ms)), [true, false, true]);
}

#[test]
fn a_replica_flushes_a_burst_only_afterwards() {
    let mut world = world_on(FaultyDisk::new());
    world.options.burst_bytes = 10 * STEP_BYTES;
    let mut log = world.create();
    log.rely_on_flusher();
    log.start_gap_checkpoint().unwrap();
    assert!((0..3).all(|_| !step_is_flushed(&mut log, NOW)));
    log.request_recovery_snapshot_if_due();
    assert_eq!(log.take_flush_request(), Some(FlushKind::Background));
    log.flush().unwrap();
    assert!(step_is_flushed(&mut log, NOW + 1_000), "the appends have outlasted a checkpoint");
    assert!(!step_is_flushed(&mut log, NOW + 10_000), "a new burst begins after a pause");
}

#[test]
fn the_bursts_of_a_directory_share_one_limit() {
    let mut world = world_on(FaultyDisk::new());
    world.options.burst_bytes = 4 * STEP_BYTES;
    let create = |name: &str| {
        let path = world.log_dir.path().join(name);
        let mut log = Log::create(&world.home, &path, partition(name), None, world.options, NOW).unwrap();
        log.rely_on_flusher();
        log.start_gap_checkpoint().unwrap();
        log
    };
    let [mut first, mut second] = ["t-0", "t-1"].map(create);
    assert!((0..3).all(|_| !step_is_flushed(&mut first, NOW)));
    assert!((0..3).all(|_| step_is_flushed(&mut second, NOW)));
    drop(first);
    assert!(!step_is_flushed(&mut second, NOW + 10_000));
}

#[test]
fn lost_leader_epochs_are_rebuilt_from_the_batches() {
    let world = world_on(klamm_storage::RealDisk::new());
    drop(log_with_snapshot(&world));
    let path = world.path().join("leader-epoch-checkpoint");
    let before = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    assert!(!recover(&world).1.is_from_snapshot);
    assert_eq!(fs::read(&path).unwrap(), before);
}

#[test]
fn less_than_a_step_is_flushed_after_a_recovery() {
    let world = world_on(FaultyDisk::new());
    append_times(&mut world.create(), 5, &sized(1_000));
    let (mut log, _) = recover(&world);
    log.rely_on_flusher();
    assert_eq!(log.take_flush_request(), Some(FlushKind::Background));
    log.flush().unwrap();
    assert_eq!(recover(&world).1.bytes_checked, 0);
}

#[test]
fn a_truncation_ends_the_snapshot_although_the_same_batches_return() {
    let disk = FaultyDisk::new();
    let mut world = world_on(disk.clone());
    let mut log = log_with_snapshot(&world);
    append_times(&mut log, 20, &sized(1_000));
    let ticket = log.flush_ticket().unwrap().unwrap();
    log.truncate_to(Offset(10), NOW).unwrap();
    append_times(&mut log, 42, &sized(1_000));
    let path = world.path().join(RECOVERY_SNAPSHOT_FILE);
    assert!(disk.restart(Survival::Nothing).stat(&path).unwrap().is_none());
    ticket.sync().unwrap();
    world.home.disk = disk.restart(Survival::Everything);
    assert!(!recover(&world).1.is_from_snapshot);
}

#[test]
fn a_failed_sync_does_not_advance_the_snapshot() {
    let disk = FaultyDisk::new();
    let mut world = world_on(disk.clone());
    let mut log = log_with_snapshot(&world);
    append_times(&mut log, 20, &sized(1_000));
    let ticket = log.flush_ticket().unwrap().unwrap();
    disk.fail_call(1, Failure::EIO);
    assert!(ticket.sync().is_err());
    disk.announce_failure("as a log directory does");
    let (mut log, recovered) = recover(&world);
    assert_eq!((recovered.is_from_snapshot, log.flushed_offset()), (true, Offset(30)));
    log.flush().unwrap();
    world.home.disk = disk.restart(Survival::Nothing);
    assert_eq!(values(&recover(&world).0).len(), 52);
}

#[test]
fn all_five_recent_batches_of_a_producer_are_known_without_a_search() {
    let world = world_on(FaultyDisk::new());
    let mut log = world.create();
    log.rely_on_flusher();
    for sequence in 0..5 {
        append(&mut log, &batch_of(producer(7, 0, sequence), 1));
        if sequence == 0 {
            // More than the search for earlier batches covers.
            append_times(&mut log, 17, &sized(1 << 20));
        }
    }
    log.flush().unwrap();
    let (mut log, recovered) = recover(&world);
    assert_eq!(recovered.bytes_checked, 0);
    assert!((0..5).all(|sequence| append(&mut log, &batch_of(producer(7, 0, sequence), 1)).duplicate));
}
