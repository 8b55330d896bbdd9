//! A partition's folder as a crash or a stranger left it: pieces of the input are its files. `klamm verify` looks
//! through it; a broker opens it, reads it to the end, cuts it and closes it, on a disk in memory. Whatever recovery
//! accepts is read again, and no batch with a wrong CRC is among it; but an only copy keeps those of its sealed segments.
#![no_main]

use std::path::Path;
use std::sync::Arc;

use klamm_record::{BatchRef, FRAME_SIZE};
use klamm_storage::DirKind;
use klamm_storage::{Disk, Log, LogDirContext, LogOptions, OpenHints};
use klamm_test_support::faulty_disk::FaultyDisk;
use klamm_types::{Assignment, Offset, TopicPartition};
use klamm_verify::{LogCheck, ScanBuffers};
use libfuzzer_sys::fuzz_target;

/// The files of a folder, in the order of the pieces.
const FILES: [&str; 12] = [
    "00000000000000000000.log",
    "00000000000000000000.index",
    "00000000000000000000.timeindex",
    "00000000000000000000.txnindex",
    "00000000000000000000.snapshot",
    "00000000000000000016.snapshot",
    "leader-epoch-checkpoint",
    "partition.metadata",
    "00000000000000000016.log",
    "00000000000000000016.index",
    "00000000000000000000.log.swap",
    "00000000000000000016.log.cleaned",
];

fuzz_target!(init: klamm_fuzz::write_dir_seeds("log_dir", &FILES), |data: &[u8]| {
    let Some((kind, data)) = data.split_first() else { return };
    let disk = FaultyDisk::new() as Arc<dyn Disk>;
    let dir = Path::new("/d/t-0");
    klamm_fuzz::write_dir(&*disk, dir, &FILES, data);
    let Some(partition) = TopicPartition::from_dir_name("t-0") else { return };
    verify(&disk, dir, &partition);
    let hints = OpenHints { clean: kind & 1 == 1, ..OpenHints::default() };
    let is_replicated = kind & 0x80 == 0;
    let assignment = if is_replicated { Assignment::Replicated } else { Assignment::Unknown };
    let options = LogOptions { segment_index_bytes: 1_024, assignment, ..LogOptions::default() };
    let home = LogDirContext::new(Arc::clone(&disk));
    let Ok((mut log, _)) = Log::open(&home, dir, partition.clone(), options, hints, 0) else { return };
    let sound_from = if is_replicated { Some(Offset::ZERO) } else { log.segment_base_offsets().last() };
    let sound_from = sound_from.filter(|_| !hints.clean);
    read(&log, sound_from);
    let _ = log.aborted_transactions(Offset::ZERO, log.log_end_offset());
    let _ = (log.offset_for_timestamp(0), log.max_timestamp());
    let _ = log.truncate_to(Offset(i64::from((kind & 0x7f) >> 1)), 0);
    read(&log, sound_from.filter(|_| is_replicated));
    let _ = log.close_clean();
    drop(log);
    verify(&disk, dir, &partition);
});

fn verify(disk: &Arc<dyn Disk>, dir: &Path, partition: &TopicPartition) {
    let plan = LogCheck::plan(Arc::clone(disk), dir, Some(partition.clone()), DirKind::Current, None, None);
    let check = plan.expect("a disk that does not fail");
    for unit in 0..check.unit_count() {
        check.read(unit, &mut ScanBuffers::default(), &|_| {}).expect("a disk that does not fail");
    }
    let _ = check.finish();
}

/// Reads to the end; in what is read from `sound_from` on, every CRC is right.
fn read(log: &Log, sound_from: Option<Offset>) {
    let mut next = log.log_start_offset();
    while next < log.log_end_offset() {
        let Ok(slice) = log.read(next, log.log_end_offset(), 1 << 16, true) else { return };
        let Ok(bytes) = slice.region.read() else { return };
        let mut rest = &bytes[..];
        let before = next;
        while rest.len() > FRAME_SIZE {
            let Ok(batch) = BatchRef::first(rest) else { break };
            assert!(
                sound_from.is_none_or(|from| before < from) || batch.check_crc().is_ok(),
                "a wrong batch at {next}"
            );
            rest = &rest[batch.bytes.len()..];
            next = next.max(batch.header.next_offset());
        }
        if next <= before {
            return;
        }
    }
}
