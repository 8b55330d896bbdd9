//! The whole cluster in a simulated world: quorum, controller and replication of three to five nodes with one clock, one
//! network and their disks; a seed is a run.
//!
//! What the nodes decide is klamm's: the quorum's state machine, the controller's decisions on the image in their term,
//! leaders and followers, and the rules and the writer of the tier. What carries it is the simulator's, and so are the
//! partitions' logs, unless a scenario has `files`.
//!
//! `scenario` lists the faults. One node or all lose their unsynced data, and one may return with a new log directory. Its metadata
//! log then stays in place; the simulation of the quorum wipes voters. Reports of log ends are lost, late or withheld, and the
//! controller is killed while it waits for them. With `files`, replicas have klamm's own logs, cleaner and recovery on a faulty disk,
//! with small segments and a compacted partition. Those of a durable topic acknowledge through their journals.
//!
//! - A leader, and a follower that joins the ISR, has every committed record. Only an election from outside the ISR and the ELR may
//!   lose some. The run then continues, and a replica must save those that it truncates.
//! - Such an election chooses the most complete replica, or Kafka's choice if a live broker has not answered. Where Kafka would wait
//!   for an operator, it needs every answer, and the original disk of a replica that was complete.
//! - A durable topic loses no acknowledged record and needs no operator.
//! - At the end, all replicas have the committed records and no others. A compacted one may lack a record whose replacement an
//!   election has lost.

mod agreed;
mod broker;
mod elections;
mod faults;
mod files;
mod flaw;
mod node;
mod outages;
mod queue;
mod replica;
mod run;
mod scenario;
mod tier;
mod truth;
mod world;

use flaw::Flaw;
use klamm_test_support::simulation::{Simulation, assert_detected, steps};
use scenario::Fault::{self, *};
use scenario::{
    DURABLE, ON_FILES, OUTAGES, OUTAGES_ON_FILES, PLAIN, PURSUED, Scenario, TIERED, TIERED_UNCLEAN,
};
use world::World;

use crate::simulation::quorum::log::Flaw as QuorumFlaw;

/// How many seeds a planted bug may take to be found.
const SEEDS_TO_FIND: u64 = 2_000;
const SEEDS_TO_FIND_IN_TIER: u64 = 300;

fn run(simulation: Simulation, scenario: Scenario) {
    let scenario = Scenario { steps: steps(scenario.steps), ..scenario };
    simulation
        .requiring(&scenario.effects())
        .requiring_often(&["acknowledgements"])
        .run(|seed| World::new(seed, scenario).run_and_recover());
}

#[test]
fn a_cluster_loses_nothing_that_it_acknowledged() {
    run(Simulation::with_seeds(40, 2_000).requiring(&["deleted topics"]), PLAIN);
}

#[test]
fn a_cluster_whose_nodes_are_hit_again_before_they_have_everything_loses_nothing_either() {
    run(Simulation::with_seeds(25, 1_000), PURSUED);
}

fn survive(faults: &'static [Fault]) {
    run(Simulation::with_seeds(8, 200), PLAIN.with(faults));
}

#[test]
fn pauses_kills_and_moves_lose_double_and_reorder_nothing() {
    survive(&[Pause, Kill, Move]);
}

#[test]
fn what_one_node_has_not_synced_is_lost_while_others_pause() {
    survive(&[CutPowerAmongPaused]);
}

#[test]
fn bounces_in_order_and_by_force_lose_nothing() {
    survive(&[Stop, Kill]);
}

#[test]
fn replicas_move_while_nodes_are_bounced() {
    survive(&[Move, Move, Stop, Kill]);
}

#[test]
fn network_partitions_pauses_and_latency_lose_nothing() {
    survive(&[CutNetwork, MendNetwork, Pause, Slow]);
}

#[test]
fn stopped_processes_and_failing_disks_lose_nothing() {
    survive(&[Pause, FailDisk]);
}

#[test]
fn power_failures_of_single_nodes_leave_the_same_records_in_all_files() {
    run(
        Simulation::with_seeds(3, 500).requiring(&["holes in compacted logs", "recoveries from a snapshot"]),
        ON_FILES,
    );
}

#[test]
fn power_failures_after_truncations_leave_the_same_records_in_all_files() {
    run(
        Simulation::with_seeds(3, 500),
        Scenario { has_files: true, ..PURSUED.with(&[CutAnyPower, CutPower, Stop]) },
    );
}

#[test]
fn the_most_complete_replica_leads_when_no_safe_one_is_left() {
    let outcomes = ["elections that Kafka leaves to an operator", "elections that needed an operator"];
    run(Simulation::with_seeds(15, 1_000).requiring(&outcomes), OUTAGES);
}

#[test]
fn the_most_complete_replica_leads_a_topic_with_unclean_elections() {
    run(Simulation::with_seeds(5, 500), Scenario { elects_uncleanly: true, ..OUTAGES });
}

#[test]
fn a_kafka_node_keeps_no_partition_offline() {
    run(Simulation::with_seeds(5, 500), Scenario { has_kafka_node: true, ..OUTAGES });
}

#[test]
fn committed_records_that_an_election_loses_are_saved() {
    run(Simulation::with_seeds(3, 500).requiring(&["saved truncations"]), OUTAGES_ON_FILES);
}

#[test]
fn a_durable_cluster_survives_the_loss_of_all_power_and_one_disk() {
    run(
        Simulation::with_seeds(10, 1_000).requiring(&["elections that Kafka leaves to an operator"]),
        DURABLE,
    );
}

#[test]
fn the_journals_of_a_durable_cluster_lose_nothing_and_bring_nothing_back() {
    for scenario in [DURABLE, Scenario { is_durable: true, ..PLAIN.with(&[CutAnyPower, Kill, Stop]) }] {
        run(
            Simulation::with_seeds(2, 300).requiring(&["journals that were written back"]),
            Scenario { has_files: true, ..scenario },
        );
    }
}

/// The tests above show something only if the network does what it is told.
#[test]
fn a_cut_link_carries_nothing_and_a_slow_node_is_late() {
    const MESSAGES: usize = 1_000;
    let mut world = World::new(1, PLAIN);
    world.cut[0] = 1 << 1;
    assert!((0..MESSAGES).all(|_| world.is_lost(0, 1)));
    let lost = (0..MESSAGES).filter(|_| world.is_lost(1, 0)).count();
    assert!((1..MESSAGES / 20).contains(&lost), "{lost} were lost the other way");
    let late = |world: &mut World| (0..MESSAGES).map(|_| world.delay(0, 1)).sum::<i64>();
    let before = late(&mut world);
    world.nodes[1].slowness = 20;
    assert!(late(&mut world) > 5 * before);
}

fn run_tiered(scenario: Scenario) {
    run(
        Simulation::with_seeds(3, 300).requiring_often(&["restarts after the tier", "local deletions"]),
        scenario,
    );
}

#[test]
fn a_tiered_cluster_loses_nothing_and_leaves_no_garbage() {
    run_tiered(TIERED);
}

#[test]
fn unclean_elections_lose_nothing_that_the_tier_has() {
    run_tiered(TIERED_UNCLEAN);
}

fn detect(flaw: Flaw, scenario: Scenario, invariant: &str) {
    let seeds = if scenario.is_tiered { SEEDS_TO_FIND_IN_TIER } else { SEEDS_TO_FIND };
    let scenario = Scenario { flaw: Some(flaw), ..scenario };
    assert_detected(flaw, &[invariant], seeds, |seed| World::new(seed, scenario).run_and_recover());
}

macro_rules! found {
    ($($(#[$attribute:meta])* $name:ident: $flaw:expr, $scenario:expr, $invariant:literal;)*) => {
        $(#[test] $(#[$attribute])* fn $name() { detect($flaw, $scenario, $invariant); })*
    };
}

found! {
    a_hole_that_passes_for_compaction_is_found: Flaw::KeepsHoles, ON_FILES, "its files lack the record";
    an_election_that_ignores_the_logs_is_found: Flaw::ElectsLastLeader, OUTAGES, "not the most complete replica";
    an_election_that_ignores_the_epochs_is_found: Flaw::ElectsLongestLog, PURSUED.with(&[CutSitePower, ElectPreferred]), "not the most complete replica";
    a_truncation_that_saves_too_little_is_found: Flaw::SavesByHighWatermark, ON_FILES.with(&[CutSitePower, ElectUncleanly]), "without saving";
    kafka_1211_kip_101_truncation_to_the_high_watermark_is_found: Flaw::TruncatesToHighWatermark, PLAIN, "were committed";
    kafka_6361_kip_279_a_single_look_for_the_divergence_is_found: Flaw::AsksOnce, PURSUED, "were committed";
    kip_320_a_leader_that_serves_other_epochs_is_found: Flaw::IgnoresLeaderEpochs, PLAIN, "were committed";
    kafka_19522_a_fenced_last_known_leader_is_found: Flaw::ElectsFenced, PLAIN, "the leader is fenced";
    kafka_9835_a_read_above_the_high_watermark_is_found: Flaw::ReadsToTheEnd, PLAIN, "were committed";
    kafka_2143_a_replica_ahead_that_begins_anew_is_found: Flaw::BeginsAnewWhenAhead, PLAIN, "below its high watermark";
    kafka_18723_bytes_that_are_stored_unchecked_are_found: Flaw::StoresWhatComes, PLAIN, "were committed";
    kip_497_a_shrink_that_counts_before_it_is_decided_is_found: Flaw::ShrinksAlone, PLAIN, "were committed";
    a_response_before_the_quorum_has_agreed_is_found: Flaw::AnswersBeforeAgreed, PLAIN, "where the controller decided";
    metadata_acknowledged_before_it_is_synced_is_found: Flaw::Quorum(QuorumFlaw::AcknowledgesBeforeSync), PLAIN, "MajorityReachedHighWatermark";
    kip_101_a_quorum_that_sees_no_divergence_is_found: Flaw::Quorum(QuorumFlaw::SeesNoDivergence), PLAIN, "ConsistentCommittedData";
    kafka_7415_a_leader_without_an_epochs_start_is_found: Flaw::NotesNoEpochStart, PURSUED, "offset in range";
    kafka_14139_kip_903_indistinguishable_broker_incarnations_are_found: Flaw::IgnoresBrokerEpochs, PURSUED.with(&[Stop, Move]), "were committed";
    kafka_15221_eligibility_judged_on_two_states_is_found: Flaw::MixesReplicaStates, PURSUED.with(&[Stop, Move]), "were committed";
    kafka_18106_kafka_18635_kip_966_an_unclean_stop_that_stays_eligible_is_found: Flaw::TrustsUncleanStops, PLAIN.with(&[CutAnyPower]), "were committed";
    kip_966_a_commit_below_min_isr_is_found: Flaw::CommitsBelowMinIsr, PLAIN.with(&[Stop, CutAnyPower]), "were committed";
    kafka_15375_a_failed_start_that_leaves_the_clean_mark_is_found: Flaw::MarksFailedStarts, PURSUED.with(&[CutAnyPower]), "were committed";
    kafka_16541_leader_epochs_lost_in_a_power_cut_are_found: Flaw::LosesEpochs, PURSUED.with(&[CutAnyPower]), "were committed";
    kafka_14616_a_stray_replica_of_a_deleted_topic_is_found: Flaw::KeepsStrays, PLAIN.with(&[Kill, Stop, DeleteTopic]), "were committed";
    kafka_15489_a_controller_that_never_resigns_is_found: Flaw::NeverResigns, PLAIN.with(&[CutNetwork]), "goes on leading";
}

found! {
    a_manifest_that_is_replaced_without_a_condition_is_found: Flaw::ReplacesUnconditionally, TIERED, "the tier has lost records";
    a_key_that_is_used_twice_is_found: Flaw::ReusesKeys, TIERED.with(&[Pause, Move, ElectPreferred]), "which has changed";
    a_manifest_that_does_not_wait_for_its_objects_is_found: Flaw::NamesUnfinishedUpload, TIERED, "which is missing";
    an_upload_that_is_kept_after_an_error_is_found: Flaw::KeepsUploadAfterError, TIERED, "which is missing";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    a_manifest_whose_number_does_not_rise_is_found: Flaw::KeepsManifestNumber, TIERED, "which is missing";
    garbage_that_is_listed_after_the_replacement_is_found: Flaw::ListsAfterReplacing, TIERED, "which is missing";
    a_former_leader_that_claims_the_tier_is_found: Flaw::ClaimsInAnyEpoch, TIERED, "a former leader has replaced the manifest";
    an_upload_of_uncommitted_records_is_found: Flaw::UploadsUncommitted, TIERED, "were not committed";
    a_local_deletion_before_the_upload_is_found: Flaw::DeletesBeforeUpload, TIERED, "that the tier does not have";
    #[ignore = "takes many seeds: .ci/run --whole runs it"]
    a_local_deletion_by_offsets_alone_is_found: Flaw::DeletesByOffsets, TIERED_UNCLEAN, "that the tier does not have";
    an_unclean_leader_that_ignores_the_tier_is_found: Flaw::LeadsWithoutTier, TIERED_UNCLEAN.with(&[CutAnyPower]), "does not fit its tier";
    a_sweep_by_old_metadata_is_found: Flaw::SweepsByOldMetadata, TIERED, "is marked as deleted";
}
