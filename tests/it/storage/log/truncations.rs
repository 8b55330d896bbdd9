//! What a replica has cut off its log does not come back in a power failure, and what must be saved is not cut without space.

use std::path::Path;
use std::sync::Arc;

use klamm_record::{BatchBuilder, Compression};
use klamm_storage::disk::DiskSpace;
use klamm_storage::{AppendOrigin, Disk as _, Log, LogDirContext, LogOptions, OpenHints, StorageError};
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use klamm_types::{Assignment, LeaderEpoch, Offset, TopicPartition};

const DIR: &str = "/t-0";
const SEGMENT: &str = "/t-0/00000000000000000000.log";

fn open(disk: &Arc<FaultyDisk>) -> Log {
    try_open(disk).unwrap()
}

fn try_open(disk: &Arc<FaultyDisk>) -> Result<Log, StorageError> {
    let context = LogDirContext::new(Arc::<FaultyDisk>::clone(disk));
    let id = TopicPartition::from_dir_name("t-0").unwrap();
    let options = LogOptions { assignment: Assignment::Replicated, ..LogOptions::default() };
    Log::open(&context, Path::new(DIR), id, options, OpenHints::default(), 0).map(|(log, _)| log)
}

/// A replica with three synced batches, and the size of one.
fn three_batches() -> (Arc<FaultyDisk>, u64) {
    let disk = FaultyDisk::new();
    disk.create_dir(Path::new(DIR)).unwrap();
    let mut log = open(&disk);
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.append(0, None, Some(b"value"), []);
    let batch = builder.build().unwrap();
    for _ in 0..3 {
        log.append_as_leader(&batch, LeaderEpoch(0), AppendOrigin::Client, 0).unwrap();
    }
    log.flush().unwrap();
    (disk, batch.len() as u64)
}

fn durable_bytes(disk: &FaultyDisk) -> u64 {
    disk.restart(Survival::Nothing).stat(Path::new(SEGMENT)).unwrap().unwrap().len
}

#[test]
fn a_followers_truncation_is_durable() {
    let (disk, batch_bytes) = three_batches();
    open(&disk).truncate_to(Offset(1), 0).unwrap();
    assert_eq!(durable_bytes(&disk), batch_bytes);
}

#[test]
fn a_truncation_by_recovery_is_durable() {
    let (disk, batch_bytes) = three_batches();
    assert!(disk.flip_bit(Path::new(SEGMENT), 8 * (2 * batch_bytes - 2)));
    assert_eq!(open(&disk).log_end_offset(), Offset(1));
    assert_eq!(durable_bytes(&disk), batch_bytes);
}

#[test]
fn recovery_cuts_no_batch_that_it_cannot_save() {
    let (disk, batch_bytes) = three_batches();
    assert!(disk.flip_bit(Path::new(SEGMENT), 8 * (2 * batch_bytes - 2)));
    let kept = || {
        disk.files(Path::new(DIR)).iter().filter(|it| it.extension().unwrap_or_default() == "kept").count()
    };
    disk.set_space(DiskSpace { total_bytes: 1 << 40, usable_bytes: (16 << 20) + batch_bytes });
    let lack = try_open(&disk).unwrap_err().no_space().unwrap();
    assert_eq!((lack.needed_bytes, lack.missing_bytes()), (2 * batch_bytes, batch_bytes));
    assert_eq!((disk.stat(Path::new(SEGMENT)).unwrap().unwrap().len, kept()), (3 * batch_bytes, 0));
    disk.set_space(DiskSpace { total_bytes: 1 << 40, usable_bytes: 17 << 20 });
    assert_eq!((open(&disk).log_end_offset(), kept()), (Offset(1), 1));
}
