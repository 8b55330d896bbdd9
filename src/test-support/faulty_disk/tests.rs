//! What the faulty disk keeps, loses and refuses.

use std::collections::BTreeSet;

use klamm_storage::disk::{SyncSet, read_small, replace_file};

use super::*;

const ALL: [Survival; 5] =
    [Survival::Nothing, Survival::Everything, Survival::Names, Survival::Contents, Survival::Torn(7)];

fn write(disk: &FaultyDisk, path: &str, bytes: &[u8]) -> Arc<dyn DiskFile> {
    let file = disk.open(Path::new(path), Access::Create).unwrap();
    file.write_at(&mut [IoSlice::new(bytes)], 0).unwrap();
    file
}

fn read(disk: &FaultyDisk, path: &str) -> Option<Vec<u8>> {
    read_small(disk, Path::new(path)).unwrap()
}

fn dir(disk: &FaultyDisk, path: &str) {
    disk.create_dir(Path::new(path)).unwrap();
    for above in Path::new(path).ancestors() {
        disk.sync_dir(above).unwrap();
    }
}

#[test]
fn a_file_needs_its_own_sync_and_that_of_its_directory() {
    let disk = FaultyDisk::new();
    dir(&disk, "/a");
    let file = write(&disk, "/a/x", b"x");
    let after = |survival| read(&disk.restart(survival), "/a/x");
    assert_eq!(after(Survival::Nothing), None);
    assert_eq!(after(Survival::Contents), None);
    assert_eq!(after(Survival::Names).as_deref(), Some(&b"\0"[..]));
    assert_eq!(after(Survival::Everything).as_deref(), Some(&b"x"[..]));
    file.sync().unwrap();
    assert_eq!(after(Survival::Nothing), None);
    assert_eq!(after(Survival::Names).as_deref(), Some(&b"x"[..]));
    disk.sync_dir(Path::new("/a")).unwrap();
    assert!(ALL.into_iter().all(|survival| after(survival).as_deref() == Some(b"x")));
}

#[test]
fn a_replaced_file_is_old_or_new_at_every_moment() {
    let disk = FaultyDisk::new();
    dir(&disk, "/a");
    replace_file(&*disk, Path::new("/a/x"), b"old").unwrap();
    disk.record();
    replace_file(&*disk, Path::new("/a/x"), b"newer").unwrap();
    let crash_points = disk.crash_points();
    assert_eq!(crash_points.len(), 6, "{crash_points:?}");
    for moment in &crash_points {
        for survival in ALL.into_iter().chain((0..50).map(Survival::Seeded)) {
            let found = read(&moment.restart(survival), "/a/x").unwrap();
            assert!(found == b"old" || found == b"newer", "{moment:?} {survival:?}: {found:?}");
        }
    }
    let last = crash_points.last().unwrap().restart(Survival::Nothing);
    assert_eq!(read(&last, "/a/x").as_deref(), Some(&b"newer"[..]));
}

/// Three files whose names are durable, and a fourth that vouches for them.
fn set_with_witness(disk: &FaultyDisk) -> SyncSet<'_> {
    dir(disk, "/a");
    let files = ["/a/0", "/a/1", "/a/2"].map(|path| write(disk, path, b"x"));
    disk.sync_dir(Path::new("/a")).unwrap();
    let mut set = SyncSet::on(disk).with_files(files);
    set.replace(Path::new("/a/witness"), b"x").unwrap();
    set
}

#[test]
fn a_power_failure_finds_any_subset_of_a_round_complete_and_a_rename_only_after_all() {
    let disk = FaultyDisk::new();
    let set = set_with_witness(&disk);
    disk.record();
    set.sync().unwrap();
    let mut seen = BTreeSet::new();
    for moment in disk.crash_points().iter().flat_map(CrashPoint::in_every_order) {
        let left = moment.restart(Survival::Names);
        let is_whole = |name| read(&left, &format!("/a/{name}")).is_some_and(|bytes| bytes == b"x");
        let whole = ["0", "1", "2"].map(is_whole);
        if read(&left, "/a/witness").is_some() {
            assert!(whole == [true; 3] && is_whole("witness"), "{moment:?}");
        }
        seen.insert((whole, is_whole("witness.tmp") || is_whole("witness")));
    }
    assert_eq!(seen.len(), 16);
}

#[test]
fn a_failed_sync_fails_its_set_and_nothing_is_renamed() {
    for nth in 1..=4 {
        let disk = FaultyDisk::new();
        let set = set_with_witness(&disk);
        disk.fail_sync(nth);
        assert_eq!(set.sync().unwrap_err().raw_os_error(), Some(libc::EIO));
        assert_eq!(read(&disk, "/a/witness"), None);
    }
}

#[test]
fn directories_are_removed_entry_by_entry() {
    let disk = FaultyDisk::new();
    dir(&disk, "/a/b");
    for path in ["/a/b/x", "/a/b/y"] {
        write(&disk, path, b"1").sync().unwrap();
    }
    disk.sync_dir(Path::new("/a/b")).unwrap();
    disk.record();
    disk.remove_dir(Path::new("/a/b")).unwrap();
    disk.remove_dir(Path::new("/a/b")).unwrap();
    let crash_points = disk.crash_points();
    assert_eq!(crash_points.len(), 4);
    let after = crash_points[1].restart(Survival::Everything);
    assert_eq!(after.files(Path::new("/")).len(), 0);
    let lost = crash_points[3].restart(Survival::Nothing);
    assert_eq!(lost.files(Path::new("/")).len(), 2);
}

#[test]
fn a_lock_is_exclusive_until_released() {
    let disk = FaultyDisk::new();
    dir(&disk, "/a");
    let path = Path::new("/a/.lock");
    let held = disk.lock(path).unwrap();
    assert!(matches!(disk.lock(path), Err(LockError::Held { .. })));
    drop(held);
    disk.lock(path).unwrap();
}

#[test]
fn the_nth_call_fails_once() {
    let disk = FaultyDisk::new();
    dir(&disk, "/a");
    let file = write(&disk, "/a/x", b"0123456789");
    disk.fail_call(2, Failure::EIO);
    assert_eq!(file.len().unwrap(), 10);
    assert_eq!(file.sync().unwrap_err().raw_os_error(), Some(libc::EIO));
    assert_eq!(disk.failed_call().unwrap(), "sync /a/x");
    // The next sync succeeds, although the pages are lost.
    file.sync().unwrap();
    disk.sync_dir(Path::new("/a")).unwrap();
    assert_eq!(read(&disk.restart(Survival::Everything), "/a/x").as_deref(), Some(&b"0123456789"[..]));
    assert_eq!(read(&disk.restart(Survival::Nothing), "/a/x"), Some(vec![0; 10]));
    disk.fail_call(1, Failure::ShortRead);
    assert!(file.read_some_at(&mut [0; 10], 0).unwrap() < 10);
    disk.kill(Path::new("/a"), libc::ENOSPC);
    assert_eq!(file.set_len(0).unwrap_err().raw_os_error(), Some(libc::ENOSPC));
    disk.revive();
    file.set_len(0).unwrap();
}
