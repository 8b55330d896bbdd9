//! One node of the quorum, given the messages that Apache Kafka's nodes send.

use std::cell::RefCell;
use std::rc::Rc;

use klamm_controller::quorum::{
    BeginEpoch, CallFailure, Content, Endpoint, Fetch, Fetched, Leadership, Membership, Output, Quorum,
    QuorumOptions, QuorumSettings, ReplicaKey, Request, Response, RoleName, Voter, wire,
};
use klamm_protocol::ErrorCode;
use klamm_types::{LeaderEpoch, Offset, Uuid};

use super::log::{Directory, MemoryLog};

fn key(id: i32) -> ReplicaKey {
    ReplicaKey::new(id, Uuid([id as u8; 16]))
}

/// The listener on which the nodes call each other comes second.
fn endpoints(id: i32) -> Vec<Endpoint> {
    let endpoint = |name: &str, port| Endpoint { name: name.to_owned(), host: format!("node{id}"), port };
    vec![endpoint("OTHER", 1), endpoint("CONTROLLER", 2)]
}

/// Node 1 of so many static voters.
fn open(voters: i32, may_vote: bool) -> Quorum<MemoryLog> {
    let voter =
        |id| Voter { key: ReplicaKey::new(id, Uuid::ZERO), endpoints: endpoints(id), kraft_versions: (0, 1) };
    let options = QuorumOptions {
        local: key(1),
        endpoints: endpoints(1),
        listener: "CONTROLLER".to_owned(),
        bootstrap: Vec::new(),
        membership: Membership::new((1..=voters).map(voter).collect()),
        state: Default::default(),
        may_vote,
        settings: QuorumSettings::default(),
        seed: 1,
    };
    let directory = Rc::new(RefCell::new(Directory { may_vote, ..Directory::default() }));
    Quorum::open(MemoryLog(directory), options, 0).unwrap()
}

/// The requests that it sends, each with its call and endpoint.
fn sent(quorum: &mut Quorum<MemoryLog>) -> Vec<(u64, Endpoint, Request)> {
    let requests = quorum.take_outputs().into_iter().filter_map(|output| match output {
        Output::Send { call, endpoint, request, .. } => Some((call, endpoint, request)),
        Output::Respond { .. } => None,
    });
    requests.collect()
}

/// Node 1 as a follower of node 2, and its first request.
fn follower() -> (Quorum<MemoryLog>, (u64, Endpoint, Request)) {
    let mut quorum = open(3, true);
    let begin =
        BeginEpoch { leader_id: 2, epoch: LeaderEpoch(1), voter: key(1), leader_endpoints: endpoints(2) };
    quorum.request(1, 1, Request::BeginEpoch(begin)).unwrap();
    let first = sent(&mut quorum).remove(0);
    (quorum, first)
}

#[test]
fn voters_without_pre_vote_count_toward_the_majority_for_an_election() {
    let mut quorum = open(5, true);
    quorum.tick(5_000).unwrap();
    let pre_votes = sent(&mut quorum);
    assert!(pre_votes.iter().all(|(_, endpoint, _)| endpoint.name == "CONTROLLER"));
    quorum.response(5_001, pre_votes[0].0, Err(CallFailure::Unsupported)).unwrap();
    assert_eq!(quorum.role(), RoleName::Prospective, "one of them alone cannot elect it");
    quorum.response(5_002, pre_votes[1].0, Err(CallFailure::Unsupported)).unwrap();
    assert_eq!(quorum.role(), RoleName::Candidate);
}

#[test]
fn a_new_voter_finds_the_leader_with_a_fetch_from_voters_without_pre_vote() {
    let mut quorum = open(3, false);
    let (call, ..) = sent(&mut quorum).remove(0);
    quorum.response(1, call, Err(CallFailure::Unsupported)).unwrap();
    assert!(matches!(&sent(&mut quorum)[..], [(_, _, Request::Fetch(_))]));
}

#[test]
fn the_leader_is_called_and_named_on_the_listener_in_use() {
    let (quorum, (_, endpoint, _)) = follower();
    assert_eq!(endpoint, endpoints(2)[1]);
    for (listener, location) in [("OTHER", 0), ("CONTROLLER", 1)] {
        let mut response = Response::BeginEpoch { error: ErrorCode::None, leadership: quorum.leadership() };
        quorum.address_for(listener, &mut response);
        let Response::BeginEpoch { leadership, .. } = response else { unreachable!() };
        assert_eq!(leadership.endpoint.as_ref(), Some(&endpoints(2)[location]));
    }
}

#[test]
fn a_static_voter_describes_itself_until_the_leader_has_taken_note_or_cannot() {
    let leadership = Leadership { leader_id: Some(2), epoch: LeaderEpoch(1), endpoint: None };
    let nothing_new = Fetched {
        error: ErrorCode::None,
        leadership: leadership.clone(),
        high_watermark: Offset::ZERO,
        log_start_offset: Offset::ZERO,
        content: Content::Records(Default::default()),
    };
    let reply = |error| Ok(Response::UpdateVoter { error, leadership: leadership.clone() });
    for last in [reply(ErrorCode::None), reply(ErrorCode::UnsupportedVersion), Err(CallFailure::Unsupported)]
    {
        let (mut quorum, mut next) = follower();
        let mut responses = vec![last, reply(ErrorCode::RequestTimedOut)];
        for now_ms in (500..20_000).step_by(500) {
            let response = match &next.2 {
                Request::UpdateVoter(update) => {
                    assert_eq!(
                        update.voter,
                        Voter { key: key(1), endpoints: endpoints(1), kraft_versions: (0, 1) }
                    );
                    responses.pop().expect("it asks no more")
                }
                _ => Ok(Response::Fetch(nothing_new.clone())),
            };
            quorum.response(now_ms, next.0, response).unwrap();
            next = sent(&mut quorum).remove(0);
        }
        assert!(responses.is_empty());
    }
}

#[test]
fn a_fetch_without_a_limit_for_its_partition_has_that_of_the_request() {
    let (_, (_, _, Request::Fetch(fetch))) = follower() else { panic!("a follower fetches") };
    let mut request = wire::fetch::request(&Fetch { bytes_max: 8 << 20, ..fetch }, "cluster");
    request.topics[0].partitions[0].partition_max_bytes = 0;
    assert_eq!(wire::fetch::from_request(&request, 17).unwrap().bytes_max, 8 << 20);
}
