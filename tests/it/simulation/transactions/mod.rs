//! Exactly-once in a simulated world: coordinators of transactions and groups, partitions with their producers, and
//! programs that copy in transactions, through late, lost and repeated messages, crashes, processes that take themselves
//! for the only one, failed appends and elections; a seed is a run.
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

use flaw::Flaw;
use klamm_test_support::simulation::{Simulation, assert_detected, steps};
use world::World;
pub use world::image;

/// How much happens in a seed before it comes to rest.
const EVENTS: u64 = 3_000;
/// How many seeds a mistake that is put back may take to be found.
const SEEDS_TO_FIND: u64 = 5_000;

const FAULTS: [&str; 9] = [
    "elections that lose records",
    "kills",
    "second instances",
    "lost messages",
    "lost requests",
    "repeated requests",
    "late verifications",
    "failed appends",
    "repeated markers",
];

#[test]
fn jepsen_torn_transactions_and_lost_or_double_copies_are_not_there() {
    Simulation::with_seeds(30, 1_000)
        .requiring(&FAULTS)
        .requiring(&["fenced producers", "abandoned transactions", "send skips", "write cycles"])
        .requiring_often(&["commits", "aborts", "elections"])
        .run(|seed| World::new(seed, None).run(steps(EVENTS)));
}

macro_rules! found {
    ($($name:ident: $flaw:expr, $invariant:literal;)*) => {
        $(#[test] fn $name() { assert_detected($flaw, &[$invariant], SEEDS_TO_FIND, |seed| World::new(seed, Some($flaw)).run(EVENTS)); })*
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
