//! A replica retains the first batch of each leader epoch.

use klamm_record::{BatchBuilder, Codec, ProducerState, batches};
use klamm_storage::{AppendOrigin, Log, LogOptions, OpenHints};
use klamm_test_support::faulty_disk::FaultyDisk;
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::world::{START_MS, batch, clean_with, create, limits, open, read_committed, rules};

fn options() -> LogOptions {
    LogOptions { compact: true, ..LogOptions::default() }
}

/// Writes the log's only key, in a transaction if there is a `producer`.
fn put(log: &mut Log, epoch: i32, producer: Option<(i64, i32)>) {
    let producer = producer.map_or(ProducerState::NONE, |(id, base_sequence)| ProducerState {
        id: ProducerId(id),
        epoch: ProducerEpoch(0),
        base_sequence,
        is_transactional: true,
    });
    let bytes = batch(Codec::None, producer, START_MS, &[(b"key".to_vec(), Some(b"value".to_vec()))]);
    log.append_as_leader(&bytes, LeaderEpoch(epoch), AppendOrigin::Client, START_MS).unwrap();
}

fn end(log: &mut Log, epoch: i32, producer: i64, commits: bool) {
    let bytes =
        BatchBuilder::end_marker(ProducerId(producer), ProducerEpoch(0), START_MS, commits, 1).unwrap();
    let origin = AppendOrigin::TransactionMarker { transaction_version: 1 };
    log.append_as_leader(&bytes, LeaderEpoch(epoch), origin, START_MS).unwrap();
}

/// Four rounds, each past the delete horizons of the one before. Each adds a record.
fn compact(log: &mut Log, epoch: i32) {
    for round in 1..=4 {
        put(log, epoch, None);
        log.roll(START_MS).unwrap();
        log.advance_high_watermark(log.log_end_offset());
        let now_ms = START_MS + round * rules().delete_retention_ms;
        clean_with(log, &rules(), &limits(), now_ms, |_| true).unwrap().unwrap();
    }
}

fn bytes_of(log: &Log) -> bytes::Bytes {
    log.read(Offset(0), log.log_end_offset(), 1 << 20, true).unwrap().region.read().unwrap()
}

/// The offset and the number of records of each batch.
fn batches_of(log: &Log) -> Vec<(i64, i32)> {
    let bytes = bytes_of(log);
    batches(&bytes).map(|it| it.unwrap().header).map(|it| (it.base_offset.0, it.record_count)).collect()
}

#[test]
fn a_follower_of_a_compacted_replica_learns_its_epochs_and_has_no_open_transaction() {
    let mut log = create(&FaultyDisk::new(), options());
    log.start_gap_checkpoint().unwrap();
    put(&mut log, 0, None);
    put(&mut log, 0, None);
    for (epoch, commits) in [(1, true), (2, false)] {
        put(&mut log, epoch, Some((7, epoch - 1)));
        end(&mut log, epoch, 7, commits);
    }
    put(&mut log, 2, Some((7, 2)));
    end(&mut log, 3, 7, true);
    put(&mut log, 3, Some((7, 3)));
    end(&mut log, 3, 7, true);
    compact(&mut log, 3);
    // The epochs start at 0, 2, 4 and 7. The producer's last batch is at 8, and each transaction's batch retains its marker.
    assert_eq!(batches_of(&log), [(0, 0), (2, 0), (3, 1), (4, 0), (5, 1), (7, 0), (8, 0), (9, 1), (13, 1)]);

    let disk = FaultyDisk::new();
    let mut follower = create(&disk, options());
    follower.append_as_follower(&bytes_of(&log), LeaderEpoch(3), START_MS).unwrap();
    drop(follower);
    let mut follower = open(&disk, options(), OpenHints::default(), START_MS);
    follower.advance_high_watermark(log.log_end_offset());
    assert_eq!(follower.leader_epochs(), log.leader_epochs());
    assert_eq!(Vec::from_iter(read_committed(&follower, Offset(0), 1).iter().map(|it| it.offset)), [13]);
}

#[test]
fn a_log_that_never_had_other_replicas_does_not_grow_with_its_epochs() {
    let mut log = create(&FaultyDisk::new(), options());
    (0..10).for_each(|epoch| put(&mut log, epoch, None));
    compact(&mut log, 10);
    assert_eq!(batches_of(&log), [(13, 1)]);
}
