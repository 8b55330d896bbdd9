//! After a failed sync, Linux keeps the unwritten pages in the cache and marks them clean.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_storage::{Disk, FileKind, Log, OpenHints};
use klamm_test_support::faulty_disk::{Failure, FaultyDisk, Survival};
use klamm_types::Offset;

use super::world::{World, append, batch, sized, values};

fn world_on(disk: &Arc<FaultyDisk>) -> World {
    let world = World::on(Arc::clone(disk) as Arc<dyn Disk>);
    klamm_storage::disk::create_dir_durably(&**disk, world.log_dir.path()).unwrap();
    world
}

fn log_bytes_written(world: &World) -> u64 {
    world.home.disk.stats().of(FileKind::Log).bytes_written.load(Ordering::Relaxed)
}

fn fail_sync(disk: &FaultyDisk, log: &mut Log) {
    let ticket = log.flush_ticket().unwrap().unwrap();
    disk.fail_call(1, Failure::EIO);
    assert!(ticket.sync().is_err());
    disk.announce_failure("as the disk of a log directory does");
}

#[test]
fn what_recovery_accepts_after_a_failed_sync_survives_a_power_failure() {
    let disk = FaultyDisk::new();
    let mut world = world_on(&disk);
    let mut log = world.create();
    append(&mut log, &batch(&["synced"]));
    log.flush().unwrap();
    append(&mut log, &sized(30_000));
    fail_sync(&disk, &mut log);
    // Its last page is dirty again.
    append(&mut log, &batch(&["meanwhile"]));
    drop(log);
    let (mut log, _) = world.reopen_unclean(Offset(1));
    append(&mut log, &batch(&["later"]));
    log.flush().unwrap();
    let acknowledged = values(&log);
    assert_eq!(acknowledged.len(), 4);
    world.home.disk = disk.restart(Survival::Nothing);
    assert_eq!(values(&world.reopen_unclean(Offset(4)).0), acknowledged);
}

#[test]
fn recovery_writes_only_the_batches_after_the_recovery_point_again() {
    let world = World::new();
    let mut log = world.create();
    let size = append(&mut log, &sized(100)).size as u64;
    append(&mut log, &sized(100));
    log.close_clean().unwrap();
    for (clean, recovery_point, rewritten) in [(true, 2, 0), (false, 2, 0), (false, 1, size)] {
        let syncs = || world.home.disk.stats().of(FileKind::Log).syncs.load(Ordering::Relaxed);
        let (before, syncs_before) = (log_bytes_written(&world), syncs());
        world.open(OpenHints { clean, recovery_point: Offset(recovery_point), ..OpenHints::default() });
        assert_eq!(log_bytes_written(&world) - before, rewritten, "{clean} {recovery_point}");
        assert_eq!(syncs(), syncs_before, "only a recorded failure costs a sync");
    }
}
