//! The quorum in a simulated world.

mod beside_kafka;
pub mod log;
pub mod wire;
mod world;

use std::cell::RefCell;
use std::rc::Rc;

use klamm_controller::quorum::{
    BeginEpoch, EndEpoch, Endpoint, EpochEnd, Membership, Output, Quorum, QuorumOptions, QuorumSettings,
    ReplicaKey, Request, Response, Vote, Voter, VoterSet,
};
use klamm_test_support::simulation::{Simulation, assert_detected, steps};
use klamm_types::{LeaderEpoch, Offset, Uuid};
use log::{Directory, Flaw, MemoryLog};
use world::{Weather, World};

use crate::support::random::Random;

/// How many events a seed has where nothing else is said.
const STEPS: u64 = 2_000;

const FAULTS: [&str; 9] = [
    "crashes",
    "crashes after a vote",
    "events missed in a pause",
    "messages on a cut link",
    "lost messages",
    "repeated messages",
    "disk failures",
    "snapshots",
    "clock jumps",
];

fn runs(weather: Weather, required: &[&'static str]) {
    Simulation::with_seeds(20, 1_000).requiring(required).requiring_often(&["agreed batches"]).run(|seed| {
        let mut shape = Random::from_seed(seed ^ 0x5eed);
        let voters = 1 + shape.below(5);
        let observers = shape.below(4);
        let mut world = World::new(seed, voters, observers, weather, None);
        world.run(steps(STEPS));
        world.must_recover();
    });
}

#[test]
fn a_quorum_in_fair_weather_agrees() {
    runs(Weather { loss: 0, faults: 1, changes: false }, &[]);
}

#[test]
fn a_quorum_survives_crashes_network_partitions_and_failing_disks() {
    runs(Weather { loss: 20, faults: 20, changes: false }, &FAULTS);
}

#[test]
fn kip_853_a_quorum_survives_wiped_voters_and_changes_of_its_voters() {
    runs(
        Weather { loss: 20, faults: 30, changes: true },
        &[&FAULTS[..], &["wiped disks", "changes of voters"]].concat(),
    );
}

#[test]
fn planted_bugs_violate_their_invariants() {
    let bugs = [
        (Flaw::AcknowledgesBeforeSync, "MajorityReachedHighWatermark"),
        (Flaw::WipedVoterVotes, "ConsistentCommittedData"),
        (Flaw::SeesNoDivergence, "ConsistentCommittedData"),
    ];
    for (flaw, invariant) in bugs {
        let weather = Weather { loss: 20, faults: 40, changes: flaw == Flaw::WipedVoterVotes };
        let run = |seed| World::new(seed, 3, 1, weather, Some(flaw)).run(4_000);
        assert_detected(flaw, &[invariant], 400, run);
    }
}

/// A leader without a majority behind it resigns, and those it is cut off from have another one: nobody goes on
/// believing what no majority knows.
#[test]
fn kafka_15489_a_leader_that_is_cut_off_from_the_majority_resigns() {
    Simulation::with_seeds(1, 20).run(|seed| {
        let mut world = calm_quorum(seed, 3, 0);
        let leaders = world.leaders();
        assert_eq!(leaders.len(), 1);
        world.isolate(leaders[0]);
        world.run_for(8_000);
        let others = world.leaders();
        assert_eq!(others.len(), 1, "one leads, and it is not the one that is alone");
        assert_ne!(others, leaders);
    });
}

fn calm_quorum(seed: u64, voters: usize, observers: usize) -> World {
    let mut world = World::new(seed, voters, observers, Weather { loss: 0, faults: 1, changes: false }, None);
    world.calm_down();
    world.run_for(20_000);
    world
}

#[test]
fn a_new_cluster_of_one_controller_has_a_leader() {
    Simulation::with_seeds(1, 20).run(|seed| {
        assert_eq!(calm_quorum(seed, 1, 2).leaders(), [0]);
    });
}

#[test]
fn kip_853_a_voter_that_lost_its_directory_becomes_a_voter_again() {
    Simulation::with_seeds(1, 20).run(|seed| {
        let mut world = calm_quorum(seed, 3, 0);
        let wiped = (world.leaders()[0] + 1) % 3;
        assert!(world.votes(wiped, 3));
        world.wipe(wiped);
        assert!(!world.votes(wiped, 3));
        world.run_for(60_000);
        assert!(world.votes(wiped, 3), "it has no vote");
    });
}

#[test]
fn a_controller_is_added_and_the_active_one_removed_under_load() {
    Simulation::with_seeds(1, 20).run(|seed| {
        let mut world = calm_quorum(seed, 3, 1);
        world.change_voters(3);
        world.run_for(10_000);
        assert!(world.votes(3, 4), "the new one has no vote");
        let removed = world.leaders()[0];
        let agreed = world.agreed();
        world.change_voters(removed);
        world.run_for(10_000);
        assert!((0..4).all(|node| world.votes(node, 3) != (node == removed)));
        assert!(!world.leaders().contains(&removed), "it leads on");
        assert!(world.agreed() > agreed + 100, "the others do not go on");
    });
}

#[test]
fn kip_1186_a_controller_joins_the_voters_where_it_is_configured_to() {
    Simulation::with_seeds(1, 20).run(|seed| {
        let mut world = calm_quorum(seed, 1, 2);
        assert!(world.votes(0, 1), "nobody joins who was not told to");
        world.let_join();
        world.run_for(20_000);
        assert!((0..3).all(|node| world.votes(node, 3)));
        world.wipe(1);
        world.run_for(60_000);
        assert!(world.votes(1, 3), "it has no vote");
    });
}

/// While all is well nobody who is no voter brings the quorum into another epoch.
#[test]
fn an_unknown_node_that_claims_to_be_leader_or_candidate_is_ignored() {
    Simulation::with_seeds(1, 20).run(|seed| {
        let mut world = calm_quorum(seed, 3, 0);
        let leaders = world.leaders();
        let epochs = world.epochs();
        let epoch = LeaderEpoch(epochs[0].0 + 100);
        let stranger = ReplicaKey::new(99, Uuid([9; 16]));
        let voter = ReplicaKey::new(-1, Uuid::ZERO);
        let endpoint = Endpoint { name: "CONTROLLER".to_owned(), host: "node".to_owned(), port: 1 };
        let last = EpochEnd { epoch: LeaderEpoch(epoch.0 - 1), end_offset: Offset(1 << 40) };
        let requests = [
            Request::BeginEpoch(BeginEpoch {
                leader_id: 99,
                epoch,
                voter,
                leader_endpoints: vec![endpoint.clone()],
            }),
            Request::EndEpoch(EndEpoch {
                leader_id: 99,
                epoch,
                preferred: Vec::new(),
                leader_endpoints: vec![endpoint],
            }),
            Request::Vote(Vote { candidate: stranger, voter, epoch, last, pre_vote: false }),
        ];
        for node in 0..3 {
            for request in &requests {
                world.deliver(node, request.clone());
            }
        }
        world.run_for(5_000);
        assert_eq!((world.leaders(), world.epochs()), (leaders, epochs));
    });
}

/// One node that two others ask for its vote in the same epoch; it crashes in between.
#[test]
fn a_vote_outlives_a_crash() {
    let directory = Rc::new(RefCell::new(Directory { may_vote: true, ..Directory::default() }));
    let key = |id: i32| ReplicaKey::new(id, Uuid([id as u8; 16]));
    let voter = |id: i32| Voter {
        key: key(id),
        endpoints: vec![Endpoint { name: "CONTROLLER".to_owned(), host: "node".to_owned(), port: 9093 }],
        kraft_versions: (0, 1),
    };
    let voters: VoterSet = (1..=3).map(voter).collect();
    let open = || {
        let options = QuorumOptions {
            listener: "CONTROLLER".to_owned(),
            local: key(1),
            endpoints: Vec::new(),
            bootstrap: Vec::new(),
            membership: Membership::new(voters.clone()),
            state: directory.borrow().state,
            may_vote: true,
            settings: QuorumSettings::default(),
            seed: 1,
        };
        Quorum::open(MemoryLog(Rc::clone(&directory)), options, 0).unwrap()
    };
    let granted = |quorum: &mut Quorum<MemoryLog>, candidate: i32| {
        let last = EpochEnd { epoch: LeaderEpoch(4), end_offset: Offset(9) };
        let vote =
            Vote { candidate: key(candidate), voter: key(1), epoch: LeaderEpoch(5), last, pre_vote: false };
        quorum.take_outputs();
        quorum.request(1, 7, Request::Vote(vote)).unwrap();
        match &quorum.take_outputs()[..] {
            [Output::Respond { response: Response::Vote { granted, .. }, .. }] => *granted,
            other => panic!("{other:?}"),
        }
    };
    let mut quorum = open();
    assert!(granted(&mut quorum, 2) && !granted(&mut quorum, 3) && granted(&mut quorum, 2));
    directory.borrow_mut().crash(0);
    let mut quorum = open();
    assert!(!granted(&mut quorum, 3) && granted(&mut quorum, 2), "one vote an epoch, to the same one");
}
