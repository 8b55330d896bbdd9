//! A share group in a simulated world: its coordinator, the share coordinator, the leaders of its partitions and its
//! consumers, through late, lost and repeated messages, deaths, elections, deposed leaders that go on, retention,
//! compaction and a reset of its offsets; a seed is a run.
//!
//! `KLAMM_SIMULATION_SEEDS=100000 cargo test --release --test it simulation::share_groups::kip_932` is the long run;
//! `KLAMM_SEED=n` repeats one seed.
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
use world::{Tally, World};

use crate::simulation::planted_bugs::{assert_detected, outcome};

/// How many seeds run where nothing else is said.
const SEEDS: u64 = 60;
/// How many seeds a planted mistake may take to be found.
const SEEDS_TO_FIND: u64 = 2_000;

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
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let count = number("KLAMM_SIMULATION_SEEDS").or(number("KLAMM_SEEDS")).unwrap_or(SEEDS);
    let seeds = number("KLAMM_SEED").map_or(0..count, |seed| seed..seed + 1);
    let mut all = Tally::new();
    for seed in seeds.clone() {
        let tally = outcome(|| World::new(seed, None).run());
        for (what, count) in tally.unwrap_or_else(|broken| panic!("KLAMM_SEED={seed}: {broken}")) {
            *all.entry(what).or_default() += count;
        }
    }
    eprintln!("seeds {seeds:?}: {all:?}");
    assert!(seeds.end - seeds.start < SEEDS || all.into_keys().eq(EXPECTED), "too little happened");
}

macro_rules! found {
    ($($name:ident: $flaw:ident, $invariant:literal;)*) => {
        $(#[test] fn $name() { assert_detected(Flaw::$flaw, $invariant, SEEDS_TO_FIND, |seed| World::new(seed, Some(Flaw::$flaw)).run()); })*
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
