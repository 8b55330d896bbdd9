//! A share group in a simulated world: its coordinator, the share coordinator, the leaders of its partitions and its
//! consumers, through late, lost and repeated messages, deaths, elections, deposed leaders that go on, retention,
//! compaction and a reset of its offsets; a seed is a run.
//!
//! What decides is klamm's: both coordinators with their records, and the share partitions. What carries it is the
//! simulator's. `judge` has the promises.

mod consumers;
mod coordinators;
mod flaw;
mod judge;
mod leaders;
mod log;
mod world;

use flaw::Flaw;
use klamm_test_support::simulation::{Simulation, assert_detected};
use world::World;

/// How many seeds a planted mistake may take to be found.
const SEEDS_TO_FIND: u64 = 2_000;

const FAULTS: [&str; 15] = [
    "deposed leaders",
    "failovers of the share coordinator",
    "failovers of the group coordinator",
    "delays turned off",
    "trimmed logs",
    "compacted batches",
    "lost messages",
    "late messages",
    "sessions left open",
    "slow consumers",
    "acknowledgements to the newest leader",
    "failed dead letters",
    "failing reads",
    "slow commits",
    "repeated state requests",
];

/// What a run is worth little without.
const EXPECTED: [&str; 12] = [
    "confirmed acknowledgements",
    "dead letters",
    "deaths",
    "delayed records",
    "expired locks",
    "fenced leaders",
    "last deliveries",
    "leaders that found a delay mark",
    "overtaken writes",
    "pruned logs loaded",
    "renewals",
    "resets",
];

#[test]
fn kip_932_every_record_ends_acknowledged_or_archived_and_none_comes_early_twice_or_after_its_end() {
    Simulation::with_seeds(30, 1_000)
        .requiring(&FAULTS)
        .requiring(&EXPECTED)
        .run(|seed| World::new(seed, None).run());
}

macro_rules! found {
    ($($name:ident: $flaw:ident, $invariant:literal;)*) => {
        $(#[test] fn $name() { assert_detected(Flaw::$flaw, &[$invariant], SEEDS_TO_FIND, |seed| World::new(seed, Some(Flaw::$flaw)).run()); })*
    };
}

found! {
    a_confirmation_before_the_write_is_found: ConfirmsBeforeWriting, "after its end";
    a_response_before_the_commit_is_found: AnswersBeforeCommit, "after its end";
    a_failed_write_that_is_not_repeated_is_found: ForgetsFailedWrites, "after its end";
    a_deposed_leader_that_is_not_fenced_is_found: FencesNoLeader, "after its end";
    a_late_write_under_a_delay_mark_is_found: NumbersNoWrites, "after its end";
    an_initialization_that_counts_twice_is_found: InitializesTwice, "after its end";
    a_pruned_snapshot_that_was_needed_is_found: PrunesTooFar, "hangs";
    a_new_leader_that_counts_from_nothing_is_found: ForgetsCounts, "delivery count";
    a_new_leader_that_forgets_waiting_records_is_found: ForgetsWaiting, "is lost";
    a_record_archived_without_its_dead_letter_is_found: ArchivesWithoutLetter, "no dead letter";
    a_renewal_that_does_nothing_is_found: IgnoresRenewals, "held by two";
    a_record_that_comes_early_is_found: RoundsTimeUp, "before its time";
    a_leader_that_misses_a_reset_is_found: TrustsItsState, "hangs";
}
