//! One partition on three to five brokers in a simulated world: messages late, lost and twice, metadata that arrives
//! late, brokers that stop, crash and forget what was not synced.

mod broker;
mod controller;
mod pair;
mod world;

use klamm_test_support::simulation::{Simulation, assert_detected, steps};
use world::{Flaw, World};

/// How many events a seed has where nothing else is said.
const STEPS: u64 = 2_000;

/// How many seeds a mistake that is put back may take to be found.
const SEEDS_TO_FIND: u64 = 10_000;

const FAULTS: [&str; 9] = [
    "restarts of a joining replica",
    "clean stops",
    "crashes that lose records",
    "wiped logs",
    "fenced live brokers",
    "preferred elections",
    "lost messages",
    "repeated messages",
    "corrupt fetches",
];

#[test]
fn kip_101_acknowledged_records_survive_every_change_of_leaders() {
    Simulation::with_seeds(60, 5_000)
        .requiring(&FAULTS)
        .requiring_often(&["acknowledgements"])
        .run(|seed| World::new(seed, None).run_and_recover(steps(STEPS)));
}

macro_rules! found {
    ($($(#[$attribute:meta])* $name:ident: $flaw:expr, $invariant:literal;)*) => {
        $(#[test]
        $(#[$attribute])*
        fn $name() {
            let run = |seed| World::new(seed, Some($flaw)).run_and_recover(STEPS);
            assert_detected($flaw, &[$invariant], SEEDS_TO_FIND, run);
        })*
    };
}

found! {
    kafka_1211_truncation_to_the_high_watermark_is_found: Flaw::TruncatesToHighWatermark, "was committed";
    kafka_6361_kip_279_a_single_look_for_the_divergence_is_found: Flaw::AsksOnce, "committed at";
    kafka_7415_a_leader_without_an_epochs_start_is_found: Flaw::NotesNoEpochStart, "offset in range";
    kafka_14139_kip_903_a_wiped_replica_that_comes_back_by_an_old_fetch_is_found: Flaw::IgnoresBrokerEpochs, "was committed";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_15221_eligibility_judged_on_two_states_is_found: Flaw::MixesReplicaStates, "was committed";
    kafka_18106_kafka_18635_an_unclean_restart_that_stays_eligible_is_found: Flaw::TrustsUncleanRestarts, "was committed";
    kip_966_a_commit_below_min_isr_is_found: Flaw::CommitsBelowMinIsr, "was committed";
    kafka_9835_a_read_above_the_high_watermark_is_found: Flaw::ReadsToTheEnd, "was committed";
    kafka_2143_a_replica_ahead_that_begins_anew_is_found: Flaw::BeginsAnewWhenAhead, "below its high watermark";
    kafka_18723_a_corrupt_batch_that_is_stored_is_found: Flaw::StoresWhatComes, "committed at";
    a_shrink_that_counts_before_it_is_decided_is_found: Flaw::ShrinksAlone, "was committed";
}
