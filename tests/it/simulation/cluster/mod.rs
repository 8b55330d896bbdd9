//! The whole cluster in a simulated world: quorum, controller and replication of three to five nodes with one clock, one
//! network and their disks; a seed is a run.
//!
//! `KLAMM_SEEDS=100000 KLAMM_STEPS=10000 cargo test --release --test it simulation::cluster::a_cluster` is the long run, on
//! all cores; `KLAMM_SEED=n` repeats one seed, with its last `KLAMM_TRACE` steps where it breaks something. A seed that
//! does so in a run of many is repeated by itself.
//!
//! What the nodes decide is klamm's: the quorum's state machine, the controller's decisions on the image in their term,
//! leaders and followers, and the rules and the writer of the tier. What carries it, and the partitions' logs, are the simulator's.

mod agreed;
mod broker;
mod faults;
mod flaw;
mod node;
mod queue;
mod replica;
mod run;
mod tier;
mod truth;
mod world;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use faults::{CUT_NETWORK, CUT_POWER_AMONG_PAUSED, FAIL_DISK, KILL, MEND_NETWORK, MOVE, PAUSE, SLOW, STOP};
use flaw::Flaw;
use klamm_config::{BrokerConfig, Layers};
use tier::Tiering;
use world::World;

use crate::simulation::planted_bugs::{assert_detected, outcome};
use crate::simulation::quorum::log::Flaw as QuorumFlaw;
use crate::support::random::sampled;

/// How many seeds run where nothing else is said.
const SEEDS: u64 = 1_000;

/// How many events a seed has where nothing else is said.
const STEPS: u64 = 1_000;
/// Enough for segments to be uploaded and to expire.
const TIERED_STEPS: u64 = 12_000;

/// How many seeds a mistake that is put back may take to be found, and how many events each has.
const SEEDS_TO_FIND: u64 = 20_000;
const STEPS_TO_FIND: u64 = 4_000;
const SEEDS_TO_FIND_IN_TIER: u64 = 300;

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

fn config() -> Arc<BrokerConfig> {
    let (mut config, _) = BrokerConfig::load(Layers { node: Some(100), ..Layers::default() }).unwrap();
    config.cluster.session_timeout_ms = world::SESSION_MS;
    config.cluster.rebalance_interval_ms = 4_000;
    config.cluster.unclean_election_interval_ms = 4_000;
    config.tier.url = Some(tier::URL.to_owned());
    Arc::new(config)
}

/// What a number of seeds came to.
#[derive(Default)]
struct Sums {
    events: AtomicU64,
    acknowledged: AtomicU64,
    faults: AtomicU64,
    agreed: AtomicU64,
    excused: AtomicU64,
    restarts: AtomicU64,
    local_deletions: AtomicU64,
}

/// How a seed is run.
#[derive(Clone, Copy)]
struct Run {
    steps: u64,
    flaw: Option<Flaw>,
    /// Replicas take long to have everything again, and who has lost something is hit again.
    is_pursued: bool,
    /// The only faults there are, or all of them.
    kinds: &'static [usize],
    tiering: Tiering,
}

fn one(seed: u64, config: &Arc<BrokerConfig>, run: Run, is_traced: bool) -> World {
    let Run { steps, flaw, is_pursued, kinds, tiering } = run;
    let mut world = World::new(seed, config, flaw, is_traced);
    world.is_pursued = is_pursued;
    world.kinds = kinds;
    world.tiering = tiering;
    (0..world.nodes.len()).for_each(|node| world.start_tier_task(node));
    world.run_and_recover(steps);
    world
}

/// Runs seeds on all cores, until one breaks something: then it is run again with its last steps.
fn runs(seeds: std::ops::Range<u64>, how: Run) -> Sums {
    let next = AtomicU64::new(seeds.start);
    let sums = Sums::default();
    let config = config();
    let run = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let Ok(world) = outcome(|| one(seed, &config, how, false)) else {
                next.store(seeds.end, Ordering::Relaxed);
                one(seed, &config, how, true);
                panic!("seed {seed} broke something, and does not when it is repeated");
            };
            sums.events.fetch_add(world.steps, Ordering::Relaxed);
            sums.acknowledged.fetch_add(world.acknowledged, Ordering::Relaxed);
            sums.faults.fetch_add(world.faults, Ordering::Relaxed);
            sums.excused.fetch_add(u64::from(world.is_excused), Ordering::Relaxed);
            sums.restarts.fetch_add(world.restarts, Ordering::Relaxed);
            sums.local_deletions.fetch_add(world.local_deletions, Ordering::Relaxed);
            sums.agreed.fetch_add(world.agreed.len() as u64, Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(run);
        }
    });
    sums
}

#[test]
fn a_cluster_loses_nothing_that_it_acknowledged() {
    run_all(sampled(SEEDS / 4, SEEDS), STEPS, false, &[]);
}

#[test]
fn a_cluster_whose_nodes_are_hit_again_before_they_have_everything_loses_nothing_either() {
    run_all(SEEDS / 5, STEPS, true, &[]);
}

/// Some faults alone, under load: a few long runs have more of them than many short ones with everything.
fn survive(kinds: &'static [usize]) {
    run_all(SEEDS / 50, 4 * STEPS, false, kinds);
}

#[test]
fn pauses_kills_and_moves_lose_double_and_reorder_nothing() {
    survive(&[PAUSE, KILL, MOVE]);
}

#[test]
fn what_one_node_has_not_synced_is_lost_while_others_pause() {
    survive(&[CUT_POWER_AMONG_PAUSED]);
}

#[test]
fn bounces_in_order_and_by_force_lose_nothing() {
    survive(&[STOP, KILL]);
}

#[test]
fn replicas_move_while_nodes_are_bounced() {
    survive(&[MOVE, MOVE, STOP, KILL]);
}

#[test]
fn network_partitions_pauses_and_latency_lose_nothing() {
    survive(&[CUT_NETWORK, MEND_NETWORK, PAUSE, SLOW]);
}

#[test]
fn stopped_processes_and_failing_disks_lose_nothing() {
    survive(&[PAUSE, FAIL_DISK]);
}

/// The tests above show something only if the network does what it is told.
#[test]
fn a_cut_link_carries_nothing_and_a_slow_node_is_late() {
    const MESSAGES: usize = 1_000;
    let mut world = World::new(1, &config(), None, false);
    world.cut[0] = 1 << 1;
    assert!((0..MESSAGES).all(|_| world.is_lost(0, 1)));
    let lost = (0..MESSAGES).filter(|_| world.is_lost(1, 0)).count();
    assert!((1..MESSAGES / 20).contains(&lost), "{lost} were lost the other way");
    let late = |world: &mut World| (0..MESSAGES).map(|_| world.delay(0, 1)).sum::<i64>();
    let before = late(&mut world);
    world.nodes[1].slowness = 20;
    assert!(late(&mut world) > 5 * before);
}

/// Runs the first `seeds`, and returns their number and sums. With `KLAMM_SEED` it traces only that one.
fn run_seeds(seeds: u64, how: Run) -> Option<(u64, Sums)> {
    if let Ok(seed) = std::env::var("KLAMM_SEED") {
        one(seed.parse().unwrap(), &config(), how, true);
        return None;
    }
    let seeds = number("KLAMM_SEEDS", seeds);
    Some((seeds, runs(0..seeds, how)))
}

fn run_all(seeds: u64, steps: u64, is_pursued: bool, kinds: &'static [usize]) {
    let how =
        Run { steps: number("KLAMM_STEPS", steps), flaw: None, is_pursued, kinds, tiering: Tiering::Off };
    let Some((seeds, sums)) = run_seeds(seeds, how) else { return };
    let [events, acknowledged, faults, agreed, excused] =
        [sums.events, sums.acknowledged, sums.faults, sums.agreed, sums.excused].map(AtomicU64::into_inner);
    assert!(acknowledged > seeds, "a simulation in which nothing is acknowledged shows nothing");
    assert!(
        excused <= seeds / if kinds.is_empty() { 100 } else { 4 },
        "{excused} runs ended where as many stopped uncleanly as have to be in sync"
    );
    eprintln!(
        "{seeds} seeds, {events} events, {faults} faults, {agreed} batches of metadata agreed on, {acknowledged} writes \
         acknowledged; {excused} runs ended early: as many replicas stopped uncleanly as have to be in sync"
    );
}

fn detect(flaw: Flaw, invariant: &str) {
    let is_pursued = matches!(
        flaw,
        Flaw::AsksOnce | Flaw::IgnoresBrokerEpochs | Flaw::MarksFailedStarts | Flaw::MixesReplicaStates
    );
    let how = Run {
        steps: number("KLAMM_STEPS", STEPS_TO_FIND),
        flaw: Some(flaw),
        is_pursued,
        kinds: &[],
        tiering: Tiering::Off,
    };
    let config = config();
    assert_detected(flaw, invariant, SEEDS_TO_FIND, |seed| one(seed, &config, how, false));
}

fn run_tiered(tiering: Tiering) {
    let how = Run {
        steps: number("KLAMM_STEPS", TIERED_STEPS),
        flaw: None,
        is_pursued: false,
        kinds: &[],
        tiering,
    };
    let Some((seeds, sums)) = run_seeds(sampled(3, 300), how) else { return };
    let [faults, restarts, deletions, excused] =
        [sums.faults, sums.restarts, sums.local_deletions, sums.excused].map(AtomicU64::into_inner);
    eprintln!(
        "{seeds} seeds, {faults} faults, {deletions} local deletions, {restarts} restarts, {excused} ended early"
    );
    assert!(
        restarts > seeds / 2 && deletions > seeds,
        "a simulation that does not use the tier shows nothing"
    );
}

#[test]
fn a_tiered_cluster_loses_nothing_and_leaves_no_garbage() {
    run_tiered(Tiering::On);
}

#[test]
fn unclean_elections_lose_nothing_that_the_tier_has() {
    run_tiered(Tiering::WithUncleanElections);
}

fn detect_in_tier(flaw: Flaw, invariant: &str) {
    let is_unclean = matches!(flaw, Flaw::DeletesByOffsets | Flaw::LeadsWithoutTier);
    let tiering = if is_unclean { Tiering::WithUncleanElections } else { Tiering::On };
    let how = Run { steps: TIERED_STEPS, flaw: Some(flaw), is_pursued: false, kinds: &[], tiering };
    let config = config();
    assert_detected(flaw, invariant, SEEDS_TO_FIND_IN_TIER, |seed| one(seed, &config, how, false));
}

macro_rules! found {
    ($detect:ident: $($(#[$attribute:meta])* $name:ident: $flaw:expr, $invariant:literal;)*) => {
        $(#[test] $(#[$attribute])* fn $name() { $detect($flaw, $invariant); })*
    };
}

found! {
    detect:
    kafka_1211_kip_101_truncation_to_the_high_watermark_is_found: Flaw::TruncatesToHighWatermark, "were committed";
    kafka_6361_kip_279_a_single_look_for_the_divergence_is_found: Flaw::AsksOnce, "were committed";
    kip_320_a_leader_that_serves_other_epochs_is_found: Flaw::IgnoresLeaderEpochs, "were committed";
    kafka_19522_a_fenced_last_known_leader_is_found: Flaw::ElectsFenced, "the leader is fenced";
    kafka_9835_a_read_above_the_high_watermark_is_found: Flaw::ReadsToTheEnd, "were committed";
    kafka_2143_a_replica_ahead_that_begins_anew_is_found: Flaw::BeginsAnewWhenAhead, "below its high watermark";
    kafka_18723_bytes_that_are_stored_unchecked_are_found: Flaw::StoresWhatComes, "were committed";
    kip_497_a_shrink_that_counts_before_it_is_decided_is_found: Flaw::ShrinksAlone, "were committed";
    a_response_before_the_quorum_has_agreed_is_found: Flaw::AnswersBeforeAgreed, "where the controller decided";
    metadata_acknowledged_before_it_is_synced_is_found: Flaw::Quorum(QuorumFlaw::AcknowledgesBeforeSync), "MajorityReachedHighWatermark";
    kip_101_a_quorum_that_sees_no_divergence_is_found: Flaw::Quorum(QuorumFlaw::SeesNoDivergence), "ConsistentCommittedData";
}

// `cargo test --release --test it simulation::cluster -- --ignored --nocapture` says how many seeds each takes.
found! {
    detect:
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_7415_a_leader_without_an_epochs_start_is_found: Flaw::NotesNoEpochStart, "do not come together";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_14139_kip_903_indistinguishable_broker_incarnations_are_found: Flaw::IgnoresBrokerEpochs, "were committed";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_15221_eligibility_judged_on_two_states_is_found: Flaw::MixesReplicaStates, "were committed";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_18106_kafka_18635_kip_966_an_unclean_stop_that_stays_eligible_is_found: Flaw::TrustsUncleanStops, "were committed";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kip_966_a_commit_below_min_isr_is_found: Flaw::CommitsBelowMinIsr, "were committed";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_15375_a_failed_start_that_leaves_the_clean_mark_is_found: Flaw::MarksFailedStarts, "were committed";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_16541_leader_epochs_lost_in_a_power_cut_are_found: Flaw::LosesEpochs, "were committed";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_14616_a_stray_replica_of_a_deleted_topic_is_found: Flaw::KeepsStrays, "were committed";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    kafka_15489_a_controller_that_never_resigns_is_found: Flaw::NeverResigns, "goes on leading";
}

found! {
    detect_in_tier:
    a_manifest_that_is_replaced_without_a_condition_is_found: Flaw::ReplacesUnconditionally, "the tier has lost records";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    a_key_that_is_used_twice_is_found: Flaw::ReusesKeys, "which has changed";
    a_manifest_that_does_not_wait_for_its_objects_is_found: Flaw::NamesUnfinishedUpload, "which is missing";
    an_upload_that_is_kept_after_an_error_is_found: Flaw::KeepsUploadAfterError, "which is missing";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    a_manifest_whose_number_does_not_rise_is_found: Flaw::KeepsManifestNumber, "which is missing";
    garbage_that_is_listed_after_the_replacement_is_found: Flaw::ListsAfterReplacing, "which is missing";
    a_former_leader_that_claims_the_tier_is_found: Flaw::ClaimsInAnyEpoch, "a former leader has replaced the manifest";
    an_upload_of_uncommitted_records_is_found: Flaw::UploadsUncommitted, "were not committed";
    a_local_deletion_before_the_upload_is_found: Flaw::DeletesBeforeUpload, "that the tier does not have";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    a_local_deletion_by_offsets_alone_is_found: Flaw::DeletesByOffsets, "that the tier does not have";
    an_unclean_leader_that_ignores_the_tier_is_found: Flaw::LeadsWithoutTier, "does not fit its tier";
    a_sweep_by_old_metadata_is_found: Flaw::SweepsByOldMetadata, "is marked as deleted";
}
