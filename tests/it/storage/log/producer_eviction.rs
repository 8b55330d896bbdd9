//! Generated histories of short-lived producers on a node that lacks memory, with kills and truncations. Whatever is evicted, a
//! retry within ten minutes is a duplicate, and an open transaction stays open.

use bytes::Bytes;
use klamm_record::ProducerState;
use klamm_storage::Log;
use klamm_test_support::simulation::{Simulation, count_if};
use klamm_types::Offset;

use super::world::{NOW, World, append, batch_of, producer};
use crate::support::random::Random;

const RETRY_MS: i64 = 600_000;
const HOUR_MS: i64 = 3_600_000;

/// Its first record is of a transaction that stays open.
fn create(world: &World) -> Log {
    let mut log = world.create();
    append(&mut log, &batch_of(ProducerState { is_transactional: true, ..producer(0, 0, 0) }, 1));
    log
}

fn run(seed: u64) {
    let mut random = Random::from_seed(seed);
    let world = World::new();
    let mut log = create(&world);
    let mut ids = 1..;
    let mut elapsed_ms = 0;
    let mut sent: Vec<(i64, Offset, Bytes)> = Vec::new();
    for _ in 0..30 {
        for id in ids.by_ref().take(random.below(300)) {
            let batch = batch_of(producer(id, 0, 0), 1);
            sent.push((elapsed_ms, append(&mut log, &batch).base_offset, batch));
        }
        log.note_time(elapsed_ms);
        elapsed_ms += random.below(300_000) as i64;
        // All records look an hour old, which must not count.
        let evicted = log.evict_producers(elapsed_ms, NOW + HOUR_MS, false).unwrap();
        count_if("evictions", evicted > 0);
        match random.below(12) {
            0 => {
                let before = log.producer_count();
                let recovery_point = log.active_segment_base_offset();
                drop(log);
                log = world.reopen_unclean(recovery_point).0;
                assert!(
                    log.producer_count() <= before,
                    "a start needs more memory than the running node did"
                );
                count_if("kills after an eviction", evicted > 0);
            }
            1 => {
                let end = (log.log_end_offset() + -(random.below(1_000) as i64)).max(Offset(1));
                log.truncate_to(end, NOW).unwrap();
                sent.retain(|(_, offset, _)| *offset < end);
                count_if("truncations after an eviction", evicted > 0);
            }
            _ => {}
        }
        sent.retain(|(at_ms, ..)| elapsed_ms - at_ms < RETRY_MS);
        for (_, offset, batch) in &sent {
            assert_eq!(append(&mut log, batch).base_offset, *offset, "a retry is stored again");
        }
        assert_eq!(log.last_stable_offset(), Offset::ZERO);
    }
}

#[test]
fn no_eviction_doubles_a_retry_or_is_undone_by_a_start() {
    let required = ["evictions", "kills after an eviction", "truncations after an eviction"];
    Simulation::with_seeds(2, 300).requiring(&required).run(run);
}

fn with_producers(world: &World, count: i64) -> Log {
    let mut log = create(world);
    for id in 1..=count {
        append(&mut log, &batch_of(producer(id, 0, 0), 1));
    }
    log
}

#[test]
fn a_replica_that_catches_up_evicts_by_timestamps() {
    let world = World::new();
    let mut log = with_producers(&world, 1_000);
    assert_eq!(log.evict_producers(0, NOW + RETRY_MS - 1, true).unwrap(), 0);
    assert_eq!(log.evict_producers(0, NOW + RETRY_MS, true).unwrap(), 1_000 - 256);
}

#[test]
fn a_replay_expires_all_but_the_latest_writers_and_open_transactions() {
    let mut world = World::new();
    drop(with_producers(&world, 3_000));
    world.options.producer_id_expiration_ms = 1_000;
    world.now_ms += HOUR_MS;
    let (mut log, _) = world.reopen_unclean(Offset::ZERO);
    assert!(log.producer_count() < 520, "{}", log.producer_count());
    assert!(append(&mut log, &batch_of(producer(3_000 - 255, 0, 0), 1)).duplicate);
    assert_eq!(log.last_stable_offset(), Offset::ZERO);
}
