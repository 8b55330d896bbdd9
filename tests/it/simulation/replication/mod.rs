//! One partition on three to five brokers in a simulated world: messages late, lost and twice, metadata that arrives
//! late, brokers that stop, crash and forget what was not synced. `KLAMM_SEEDS=100000 cargo test --release --test it
//! replication::` is the long run; `KLAMM_SEED=n` repeats one seed, with its last steps where it breaks something.

mod broker;
mod controller;
mod pair;
mod world;

use world::{Flaw, World};

/// How many seeds a test runs where nothing else is said.
const SEEDS: u64 = 60;

/// How many events a seed has where nothing else is said.
const STEPS: u64 = 2_000;

/// How many seeds a mistake that is put back may take to be found.
const SEEDS_TO_FIND: u64 = 10_000;

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

#[test]
fn kip_101_acknowledged_records_survive_every_change_of_leaders() {
    let steps = number("KLAMM_STEPS", STEPS);
    if let Ok(seed) = std::env::var("KLAMM_SEED") {
        World::new(seed.parse().unwrap(), None, true).run_and_recover(steps);
        return;
    }
    let mut acknowledged = 0;
    for seed in 0..number("KLAMM_SEEDS", SEEDS) {
        let mut world = World::new(seed, None, false);
        world.run_and_recover(steps);
        acknowledged += world.acknowledged();
    }
    assert!(acknowledged > 0, "a simulation in which nothing is acknowledged shows nothing");
    eprintln!("{acknowledged} records acknowledged");
}

macro_rules! found {
    ($($(#[$attribute:meta])* $name:ident: $flaw:expr, $invariant:literal;)*) => {
        $(#[test]
        $(#[$attribute])*
        fn $name() {
            let run = |seed| World::new(seed, Some($flaw), false).run_and_recover(STEPS);
            crate::simulation::planted_bugs::assert_detected($flaw, $invariant, SEEDS_TO_FIND, run);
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
