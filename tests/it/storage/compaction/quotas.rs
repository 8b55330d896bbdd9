//! Copies and new logs under a quota that the free space does not show.

use std::path::Path;
use std::sync::Arc;

use klamm_record::{Codec, ProducerState};
use klamm_storage::cleaner::CleanError;
use klamm_storage::{AppendOrigin, Disk, Headroom, HeadroomFor, Log, LogDirectory};
use klamm_test_support::faulty_disk::{FaultyDisk, Quota};
use klamm_types::{Offset, TopicPartition, Uuid};

use super::crash::{options, seen, write};
use super::world::{START_MS, append, batch, clean_with, id, last_values, limits, names, rules};

const TOPIC_ID: Uuid = Uuid([1; 16]);

fn directory_on(disk: &Arc<FaultyDisk>) -> Arc<LogDirectory> {
    let disk: Arc<dyn Disk> = Arc::<FaultyDisk>::clone(disk);
    LogDirectory::open(&disk, Path::new("/logs")).unwrap()
}

fn written() -> (Arc<FaultyDisk>, Arc<LogDirectory>, Log) {
    let disk = FaultyDisk::new();
    let directory = directory_on(&disk);
    let mut log = directory.create_log(id(), Some(TOPIC_ID), options(), START_MS).unwrap();
    write(&mut log);
    log.flush().unwrap();
    (disk, directory, log)
}

#[test]
fn a_round_that_is_refused_at_a_write_or_a_sync_leaves_no_copy_and_loses_nothing() {
    for refuses_at_sync in [false, true] {
        let mut outcomes = Vec::new();
        for room in [0, 300, 600, 900, 5_000] {
            let (disk, directory, mut log) = written();
            let before = seen(&log);
            disk.set_quota(Quota { bytes: Some(disk.used_bytes() + room), inodes: None, refuses_at_sync });
            let ended = clean_with(&mut log, &rules(), &limits(), START_MS, |_| true);
            assert!(matches!(ended, Ok(_) | Err(CleanError::NoSpace(_))), "{room}: {ended:?}");
            outcomes.push(ended.is_ok());
            assert_eq!(directory.health().failure(), None);
            assert!(!names(&disk).iter().any(|name| name.ends_with(".cleaned")), "{:?}", names(&disk));
            assert_eq!(last_values(&seen(&log)), last_values(&before));

            disk.set_quota(Quota::default());
            clean_with(&mut log, &rules(), &limits(), START_MS, |_| true).unwrap();
            assert_eq!(last_values(&seen(&log)), last_values(&before));
        }
        assert_eq!((outcomes.first(), outcomes.last()), (Some(&false), Some(&true)));
    }
}

#[test]
fn an_append_takes_the_room_of_a_copy_which_then_cannot_take_effect() {
    let (disk, directory, mut log) = written();
    let other = TopicPartition::new(id().topic, 1);
    let mut future =
        directory.create_future_log(other, TOPIC_ID, options(), Uuid([2; 16]), START_MS).unwrap();
    future.append_copy_chunk(&log.copy_chunk(Offset::ZERO, 2_000).unwrap(), START_MS).unwrap();
    disk.set_quota(Quota { bytes: Some(disk.used_bytes()), ..Quota::default() });
    let record = batch(Codec::ALL[0], ProducerState::NONE, START_MS, &[(b"key".to_vec(), None)]);
    append(&mut log, &record, AppendOrigin::Client, START_MS);

    disk.set_quota(Quota::default());
    assert!(future.flush().unwrap_err().no_space().is_some());
    assert!(future.become_current().unwrap_err().no_space().is_some());
    assert!(!directory.mark_clean(1, None).unwrap());
    directory.delete_log(&mut future, Uuid([3; 16]), START_MS).unwrap();
    assert!(directory.mark_clean(1, None).unwrap());
}

#[test]
fn new_logs_leave_inodes_for_the_node_and_no_half_of_a_folder() {
    for room in 0..45 {
        let disk = FaultyDisk::new();
        let directory = directory_on(&disk);
        let before = disk.used_inodes();
        disk.set_quota(Quota { inodes: Some(before + room), ..Quota::default() });
        let mut headroom = Headroom::new(HeadroomFor::NewLogs);
        let mut created = 0;
        let error = loop {
            let partition = TopicPartition::new(id().topic, created);
            match headroom.create_log(&directory, &partition, TOPIC_ID, options(), START_MS) {
                Ok(_) => created += 1,
                Err(error) => break error,
            }
        };
        drop(headroom);
        assert!(error.no_space().is_some() && error.to_string().contains("inodes"), "{error}");
        assert_eq!(directory.health().failure(), None);
        // A log has a folder and four files, and leaves room for four more.
        assert_eq!(disk.used_inodes() - before, room.saturating_sub(5) / 9 * 5, "{room}");
    }
}
