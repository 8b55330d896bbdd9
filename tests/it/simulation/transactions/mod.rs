//! Exactly-once in a simulated world: coordinators of transactions and groups, partitions with their producers, and
//! programs that copy in transactions, through late, lost and repeated messages, crashes, processes that take themselves
//! for the only one, failed appends and elections; a seed is a run.
//!
//! `KLAMM_SIMULATION_SEEDS=100000 cargo test --release --test it simulation::transactions::jepsen_` is the long run, on all
//! cores; `KLAMM_SEED=n` repeats one seed.
//!
//! What decides is klamm's: both coordinators, and the log with what it knows of producers. What carries it is the
//! simulator's.

mod client;
mod coordinators;
mod flaw;
mod judge;
mod leaders;
mod partition;
mod world;

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use flaw::Flaw;
pub use world::image;
use world::{Tally, World};

use crate::simulation::planted_bugs::assert_detected;

/// How many seeds run where nothing else is said, and how much happens in each before it comes to rest.
const SEEDS: u64 = 60;
const EVENTS: u64 = 3_000;
/// How many seeds a mistake that is put back may take to be found.
const SEEDS_TO_FIND: u64 = 5_000;

fn run(seed: u64, flaw: Option<Flaw>) -> Tally {
    let mut world = World::new(seed, flaw);
    world.run(EVENTS);
    world.tally
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

#[test]
fn jepsen_torn_transactions_and_lost_or_double_copies_are_not_there() {
    if let Some(seed) = number("KLAMM_SEED") {
        eprintln!("{:?}", run(seed, None));
        return;
    }
    let seeds = number("KLAMM_SIMULATION_SEEDS").unwrap_or(SEEDS);
    let next = AtomicU64::new(0);
    let all = Mutex::new(Tally::default());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds {
                        return;
                    }
                    let seen = run(seed, None);
                    let mut all = all.lock().unwrap();
                    all.add(&seen);
                }
            });
        }
    });
    let all = all.into_inner().unwrap();
    eprintln!("{seeds} seeds: {all:?}");
    let each = [all.committed, all.aborted, all.elections];
    assert!(each.iter().all(|count| *count >= seeds), "too little happened: {all:?}");
    let some = [all.fenced, all.abandoned, all.repeated_markers, all.send_skips, all.write_cycles];
    assert!(seeds < 50 || some.iter().all(|count| *count > 0), "{all:?}");
}

macro_rules! found {
    ($($name:ident: $flaw:expr, $invariant:literal;)*) => {
        $(#[test] fn $name() { assert_detected($flaw, $invariant, SEEDS_TO_FIND, |seed| run(seed, Some($flaw))); })*
    };
}

found! {
    kafka_14402_a_partition_that_skips_the_verification_is_found: Flaw::AsksNobody, "should be";
    kip_890_a_guard_that_outlives_a_marker_is_found: Flaw::KeepsGuards, "should be";
    kafka_9777_a_marker_that_counts_for_the_next_transaction_is_found: Flaw::MixesMarkers, "something hangs";
    kafka_17507_a_marker_acknowledged_before_the_offsets_are_there_is_found: Flaw::AnswersBeforeOffsets, "should be";
    kafka_18575_a_partition_added_while_a_transaction_completes_is_found: Flaw::AddsWhileCompleting, "something hangs";
    kafka_18464_a_producer_given_its_old_epoch_is_found: Flaw::TellsOldEpoch, "the only producer is fenced";
    jepsen_precommitted_read_of_what_is_open_is_found: Flaw::ReadsWhatIsOpen, "anomalies";
    kafka_19999_a_repeated_marker_that_is_refused_is_found: Flaw::RejectsRepeats, "something hangs";
}
