//! The real disk: locks, writes, regions and replaced files.

use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::thread;

use super::*;

#[test]
fn a_lock_is_rejected_while_another_holds_it() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(".lock");
    let disk = RealDisk::new();
    let held = disk.lock(&path).unwrap();
    assert!(matches!(disk.lock(&path), Err(LockError::Held { .. })));
    drop(held);
    disk.lock(&path).unwrap();
}

#[test]
fn a_released_lock_is_free_even_while_processes_are_spawned() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(".lock");
    let disk = RealDisk::new();
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                Command::new("true").status().unwrap();
            }
        });
        let rejected = (0..20_000).find_map(|_| disk.lock(&path).err());
        is_done.store(true, Ordering::Relaxed);
        assert!(rejected.is_none(), "{rejected:?}");
    });
}

#[test]
fn pieces_are_written_one_after_another_and_counted_by_kind() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::new();
    let file = disk.open(&dir.path().join("0.log"), Access::Create).unwrap();
    file.write_at(&mut [IoSlice::new(b"ab"), IoSlice::new(b""), IoSlice::new(b"cd")], 3).unwrap();
    let mut buffer = [9; 10];
    assert_eq!(file.read_at(&mut buffer, 0).unwrap(), 7);
    assert_eq!(&buffer[..7], b"\0\0\0abcd");
    let log = disk.stats().of(FileKind::Log);
    assert_eq!(log.bytes_written.load(Ordering::Relaxed), 4);
    assert_eq!(log.bytes_read.load(Ordering::Relaxed), 7);
    assert_eq!(disk.stats().of(FileKind::OffsetIndex).opens.load(Ordering::Relaxed), 0);
}

#[test]
fn a_region_outlives_the_name_of_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::new();
    let path = dir.path().join("0.log");
    let file = disk.open(&path, Access::Create).unwrap();
    file.write_at(&mut [IoSlice::new(b"0123456789")], 0).unwrap();
    let region = file.region(2, 3).unwrap();
    drop(file);
    disk.remove_file(&path).unwrap();
    disk.remove_file(&path).unwrap();
    assert_eq!(&region.read().unwrap()[..], b"234");
}

#[test]
fn a_replaced_file_holds_all_of_the_new_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::new();
    let path = dir.path().join("checkpoint");
    assert_eq!(read_small(&*disk, &path).unwrap(), None);
    replace_file(&*disk, &path, b"a long first version").unwrap();
    replace_file(&*disk, &path, b"short").unwrap();
    assert_eq!(read_small(&*disk, &path).unwrap().as_deref(), Some(&b"short"[..]));
    assert_eq!(disk.list(dir.path()).unwrap().len(), 1);
}
