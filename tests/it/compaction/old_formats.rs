//! Compaction of messages in formats 0 and 1, as Kafka wrote them: offsets 0 to 2 plain, 3 to 5 in one gzip message.

use std::path::Path;

use klamm_record::{Codec, DecompressionLimits, ProducerState, Scratch, batches};
use klamm_storage::{AppendOrigin, Log, LogOptions};
use klamm_test_support::faulty_disk::FaultyDisk;
use klamm_types::{LeaderEpoch, Offset};

use super::world::{START_MS, append, batch, clean_with, create, limits, rules};

/// Offset, timestamp and codec of the records below offset 6. Fails on an old message.
fn old_records(log: &Log) -> Vec<(i64, i64, Codec)> {
    let (mut found, mut scratch) = (Vec::new(), Scratch::new());
    let bytes = log.read(Offset(0), log.log_end_offset(), 1 << 20, true).unwrap().region.read().unwrap();
    for batch in batches(&bytes).map(Result::unwrap).filter(|batch| batch.header.base_offset < Offset(6)) {
        let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).unwrap();
        while let Some(record) = records.next() {
            let record = record.unwrap();
            found.push((record.offset.0, record.timestamp_ms, batch.header.codec().unwrap()));
        }
    }
    found
}

#[test]
fn old_messages_are_converted_and_do_not_outlive_the_tombstones_of_their_keys() {
    for magic in [0, 1] {
        let path = format!("testdata/kafka/old-magic/magic-{magic}-0/00000000000000000000.log");
        let kafkas = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap();
        let options = LogOptions { compact: true, segment_bytes: 400, ..LogOptions::default() };
        let mut log = create(&FaultyDisk::new(), options);
        log.append_as_follower(&kafkas, LeaderEpoch(0), START_MS).unwrap();
        let mut put_and_clean = |key: &str, now_ms: i64| {
            for _ in 0..8 {
                let bytes = batch(Codec::None, ProducerState::NONE, now_ms, &[(key.into(), None)]);
                append(&mut log, &bytes, AppendOrigin::Client, now_ms);
            }
            clean_with(&mut log, &rules(), &limits(), now_ms, |_| true).unwrap().unwrap();
            old_records(&log)
        };
        // Both parts hold k0, a record without a key, and a tombstone of k2.
        let record = |offset| (offset, if magic == 0 { -1 } else { 1_699_999_999_997 + offset }, Codec::Gzip);
        assert_eq!(put_and_clean("other", START_MS), [record(3), record(5)], "magic {magic}");
        assert_eq!(put_and_clean("k0", START_MS), [record(5)], "magic {magic}");
        assert_eq!(put_and_clean("other", START_MS + rules().delete_retention_ms), [], "magic {magic}");
    }
}
