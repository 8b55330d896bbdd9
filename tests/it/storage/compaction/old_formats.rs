//! Compaction of messages in formats 0 and 1, as Kafka wrote them: offsets 0 to 2 plain, 3 to 5 in one gzip message.

use std::path::Path;

use klamm_record::{Codec, DecompressionLimits, ProducerState, Scratch, batches};
use klamm_storage::{AppendOrigin, Log, LogOptions};
use klamm_test_support::faulty_disk::FaultyDisk;
use klamm_types::{LeaderEpoch, Offset};

use super::world::{START_MS, append, batch, clean_with, create, limits, rules};

/// Offset, timestamp and codec of the records below offset 6. Fails on an old message.
fn old_records(log: &Log) -> Vec<(i64, i64, Codec)> {
    let mut found = Vec::new();
    let mut scratch = Scratch::new();
    let bytes =
        log.read(log.log_start_offset(), log.log_end_offset(), 1 << 20, true).unwrap().region.read().unwrap();
    for batch in batches(&bytes).map(Result::unwrap).filter(|batch| batch.header.base_offset < Offset(6)) {
        let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).unwrap();
        while let Some(record) = records.next() {
            let record = record.unwrap();
            found.push((record.offset.0, record.timestamp_ms, batch.header.codec().unwrap()));
        }
    }
    found
}

fn kafkas_log(magic: u8) -> Vec<u8> {
    let path = format!("testdata/kafka/old-magic/magic-{magic}-0/00000000000000000000.log");
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

fn empty_log() -> Log {
    create(&FaultyDisk::new(), LogOptions { compact: true, segment_bytes: 400, ..LogOptions::default() })
}

/// Appends enough tombstones of `key` to close the segment.
fn put_and_clean(log: &mut Log, key: &str, now_ms: i64) -> Vec<(i64, i64, Codec)> {
    for _ in 0..8 {
        let bytes = batch(Codec::None, ProducerState::NONE, now_ms, &[(key.into(), None)]);
        append(log, &bytes, AppendOrigin::Client, now_ms);
    }
    clean_with(log, &rules(), &limits(), now_ms, |_| true).unwrap().unwrap();
    old_records(log)
}

#[test]
fn a_converted_message_does_not_begin_before_its_segment() {
    const COMPRESSED_AT: usize = 110;
    let mut log = empty_log();
    log.truncate_fully_and_start_at(Offset(4), START_MS).unwrap();
    log.append_as_follower(&kafkas_log(1)[COMPRESSED_AT..], LeaderEpoch(0), START_MS).unwrap();
    assert_eq!(put_and_clean(&mut log, "other", START_MS), [(5, 1_700_000_000_002, Codec::Gzip)]);
}

#[test]
fn old_messages_are_converted_and_do_not_outlive_the_tombstones_of_their_keys() {
    for magic in [0, 1] {
        let mut log = empty_log();
        log.append_as_follower(&kafkas_log(magic), LeaderEpoch(0), START_MS).unwrap();
        // Both parts hold k0, a record without a key, and a tombstone of k2.
        let record = |offset| (offset, if magic == 0 { -1 } else { 1_699_999_999_997 + offset }, Codec::Gzip);
        assert_eq!(put_and_clean(&mut log, "other", START_MS), [record(3), record(5)], "magic {magic}");
        assert_eq!(put_and_clean(&mut log, "k0", START_MS), [record(5)], "magic {magic}");
        assert_eq!(
            put_and_clean(&mut log, "other", START_MS + rules().delete_retention_ms),
            [],
            "magic {magic}"
        );
    }
}
