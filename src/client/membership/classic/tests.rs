//! The classic member state machine against scripted responses, without a clock or socket.

use bytes::Bytes;
use klamm_net::outgoing::ConnectionError;
use klamm_protocol::messages::heartbeat_response::HeartbeatResponse;

use super::*;

fn parts(parts: &[i32]) -> Vec<PartitionKey> {
    parts.iter().map(|&partition| ("t".into(), partition)).collect()
}

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn member(assignors: &[Assignor]) -> Classic {
    let options = GroupOptions { assignors: assignors.to_vec(), ..Default::default() };
    let mut member = Classic::new("g", options, None, Backoff::default());
    subscribe(&mut member, 4);
    member
}

fn subscribe(member: &mut Classic, count: i32) {
    member.subscribed(at(0), &BTreeSet::from(["t".into()]), &PartitionCounts::from([("t".into(), count)]));
}

fn next_call(member: &mut Classic, now: Duration) -> Call {
    match member.next(now) {
        Step::Send(question) => *question,
        other => panic!("a question was expected, not {other:?}"),
    }
}

fn notifications(member: &mut Classic) -> Notification {
    match member.next(at(0)) {
        Step::Notify(notifications) => notifications,
        other => panic!("news were expected, not {other:?}"),
    }
}

fn join_response(code: ErrorCode, id: &str, generation: i32, leader: &str, protocol: Assignor) -> Response {
    Response::Join(JoinGroupResponse {
        error_code: code.code(),
        generation_id: generation,
        protocol_name: Some(protocol.name().into()),
        leader: leader.into(),
        member_id: id.into(),
        ..Default::default()
    })
}

fn sync_response(share: &[i32]) -> Response {
    Response::Sync(SyncGroupResponse { assignment: encode_assignment(&parts(share)), ..Default::default() })
}

fn heartbeat_response(code: ErrorCode) -> Result<Response, ClientError> {
    Ok(Response::Heartbeat(HeartbeatResponse { error_code: code.code(), ..Default::default() }))
}

/// Joins as a follower and is assigned `share`. The notification stays in the queue.
fn settle(member: &mut Classic, now: Duration, generation: i32, share: &[i32]) {
    let assignor = member.options.assignors[0];
    assert!(matches!(next_call(member, now), Call::Join(_)));
    member.on_response(now, Ok(join_response(ErrorCode::None, "m", generation, "leader", assignor)));
    let Call::Sync(sync) = next_call(member, now) else { panic!("a follower syncs") };
    assert_eq!((sync.generation_id, sync.assignments.len()), (generation, 0));
    member.on_response(now, Ok(sync_response(share)));
}

#[test]
fn a_first_join_takes_the_id_it_is_given_and_tries_again_at_once() {
    let mut member = member(&[Assignor::Range]);
    let Call::Join(first) = next_call(&mut member, at(0)) else { panic!() };
    assert!(first.member_id.is_empty());
    assert!(matches!(member.next(at(0)), Step::Wait(None)), "one question at a time");
    member.on_response(at(0), Ok(join_response(ErrorCode::MemberIdRequired, "m-1", -1, "", Assignor::Range)));
    let Call::Join(second) = next_call(&mut member, at(0)) else { panic!() };
    assert_eq!(&*second.member_id, "m-1");
    assert_eq!((second.session_timeout_ms, second.rebalance_timeout_ms), (45_000, 300_000));
}

#[test]
fn the_leader_assigns_the_subscriptions_of_all_members() {
    let mut leader = member(&[Assignor::Range, Assignor::CooperativeSticky]);
    let Call::Join(join) = next_call(&mut leader, at(0)) else { panic!() };
    assert_eq!(join.protocols.iter().map(|p| &*p.name).collect::<Vec<_>>(), ["range", "cooperative-sticky"]);
    let mut response = JoinGroupResponse {
        protocol_name: Some("range".into()),
        generation_id: 3,
        leader: "a".into(),
        member_id: "a".into(),
        ..Default::default()
    };
    for id in ["a", "b"] {
        let metadata = join.protocols[0].metadata.clone();
        let member = JoinGroupResponseMember { member_id: id.into(), metadata, ..Default::default() };
        response.members.push(member);
    }
    // A member with a malformed subscription gets nothing and does not block the others.
    let strange = Bytes::from_static(b"?");
    response.members.push(JoinGroupResponseMember {
        member_id: "c".into(),
        metadata: strange,
        ..Default::default()
    });
    leader.on_response(at(0), Ok(Response::Join(response)));
    assert_eq!(next_call(&mut leader, at(0)), Call::PartitionCounts(vec!["t".into()]));
    leader.on_response(at(0), Ok(Response::PartitionCounts(PartitionCounts::from([("t".into(), 4)]))));
    let Call::Sync(sync) = next_call(&mut leader, at(0)) else { panic!() };
    let shares: Vec<_> =
        sync.assignments.iter().map(|share| read_assignment(share.assignment.clone()).unwrap()).collect();
    assert_eq!(shares, [parts(&[0, 1]), parts(&[2, 3]), parts(&[])]);
    assert_eq!((sync.generation_id, sync.protocol_name.as_deref()), (3, Some("range")));
}

#[test]
fn an_eager_member_lets_everything_go_before_it_joins_again() {
    let mut member = member(&[Assignor::Range]);
    settle(&mut member, at(0), 1, &[0, 1]);
    assert_eq!(notifications(&mut member), Notification::Assigned(parts(&[0, 1])));
    assert!(matches!(next_call(&mut member, at(3)), Call::Heartbeat(_)));
    member.on_response(at(3), heartbeat_response(ErrorCode::RebalanceInProgress));
    assert_eq!(notifications(&mut member), Notification::Revoke(parts(&[0, 1])));
    // Heartbeats continue while the application commits.
    assert!(matches!(next_call(&mut member, at(6)), Call::Heartbeat(_)));
    member.on_response(at(6), heartbeat_response(ErrorCode::RebalanceInProgress));
    member.released(at(7));
    let Call::Join(join) = next_call(&mut member, at(7)) else { panic!("it joins once all is let go") };
    assert_eq!(&*join.member_id, "m");
}

#[test]
fn a_cooperative_member_keeps_its_partitions_and_rejoins_after_revoking_others() {
    let mut member = member(&[Assignor::CooperativeSticky]);
    settle(&mut member, at(0), 1, &[0, 1, 2]);
    assert_eq!(notifications(&mut member), Notification::Assigned(parts(&[0, 1, 2])));
    assert!(matches!(next_call(&mut member, at(3)), Call::Heartbeat(_)));
    member.on_response(at(3), heartbeat_response(ErrorCode::RebalanceInProgress));
    settle(&mut member, at(3), 2, &[0, 1, 3]);
    assert_eq!(notifications(&mut member), Notification::Revoke(parts(&[2])));
    member.released(at(4));
    assert_eq!(notifications(&mut member), Notification::Assigned(parts(&[3])));
    let Call::Join(join) = next_call(&mut member, at(4)) else { panic!("others shall have what it gave") };
    let message =
        read_subscription(Assignor::CooperativeSticky, "m", None, join.protocols[0].metadata.clone());
    let message = message.unwrap();
    assert_eq!((message.owned, message.generation), (parts(&[0, 1, 3]), 2));
}

#[test]
fn a_member_that_the_coordinator_forgot_has_lost_everything() {
    for code in [ErrorCode::UnknownMemberId, ErrorCode::IllegalGeneration] {
        let mut member = member(&[Assignor::Range]);
        settle(&mut member, at(0), 1, &[0]);
        notifications(&mut member);
        assert!(matches!(next_call(&mut member, at(3)), Call::Heartbeat(_)));
        member.on_response(at(3), heartbeat_response(code));
        assert!(!member.identity().is_member());
        assert_eq!(notifications(&mut member), Notification::Lost(parts(&[0])));
        let Call::Join(join) = next_call(&mut member, at(3)) else { panic!() };
        assert_eq!(join.member_id.is_empty(), code == ErrorCode::UnknownMemberId);
    }
}

#[test]
fn a_late_revocation_changes_nothing() {
    let mut member = member(&[Assignor::Range]);
    settle(&mut member, at(0), 1, &[0]);
    notifications(&mut member);
    assert!(matches!(next_call(&mut member, at(3)), Call::Heartbeat(_)));
    member.on_response(at(3), heartbeat_response(ErrorCode::RebalanceInProgress));
    assert_eq!(notifications(&mut member), Notification::Revoke(parts(&[0])));
    assert!(matches!(next_call(&mut member, at(6)), Call::Heartbeat(_)));
    member.on_response(at(6), heartbeat_response(ErrorCode::UnknownMemberId));
    assert_eq!(notifications(&mut member), Notification::Lost(parts(&[0])));
    member.released(at(7));
    settle(&mut member, at(7), 2, &[1]);
    assert_eq!(notifications(&mut member), Notification::Assigned(parts(&[1])));
}

#[test]
fn codes_that_pass_are_tried_again_later_and_others_are_final() {
    let mut member = member(&[Assignor::Range]);
    for attempt in 0..3 {
        let now = at(10 * attempt);
        assert!(matches!(next_call(&mut member, now), Call::Join(_)));
        member.on_response(
            now,
            Ok(join_response(ErrorCode::CoordinatorLoadInProgress, "", -1, "", Assignor::Range)),
        );
        assert!(matches!(member.next(now), Step::Wait(Some(later)) if later > now));
    }
    assert!(matches!(next_call(&mut member, at(60)), Call::Join(_)));
    member.on_response(
        at(60),
        Ok(join_response(ErrorCode::InconsistentGroupProtocol, "", -1, "", Assignor::Range)),
    );
    let Step::Fail(error) = member.next(at(60)) else { panic!("there is no way on") };
    assert!(error.to_string().contains("INCONSISTENT_GROUP_PROTOCOL"), "{error}");
}

#[test]
fn a_coordinator_that_never_comes_back_is_given_up() {
    let mut member = member(&[Assignor::Range]);
    member.common().timeout = Some(at(60));
    let mut now = at(0);
    for _ in 0..=30 {
        match member.next(now) {
            Step::Send(_) => {
                let gone = ClientError::from(ConnectionError::Disconnected {
                    peer: "h:1".into(),
                    why: "reset".into(),
                });
                member.on_response(now, Err(gone));
            }
            other => panic!("{other:?}"),
        }
        now += at(2);
    }
    assert!(matches!(member.next(now), Step::Fail(_)));
}

#[test]
fn new_partitions_make_the_leader_rebalance_even_if_it_has_skipped_the_assignment() {
    for skip_assignment in [false, true] {
        let mut leader = member(&[Assignor::Range]);
        let Call::Join(join) = next_call(&mut leader, at(0)) else { panic!() };
        let metadata = join.protocols[0].metadata.clone();
        let response = JoinGroupResponse {
            leader: "a".into(),
            member_id: "a".into(),
            protocol_name: Some("range".into()),
            generation_id: 1,
            skip_assignment,
            members: vec![JoinGroupResponseMember { member_id: "a".into(), metadata, ..Default::default() }],
            ..Default::default()
        };
        leader.on_response(at(0), Ok(Response::Join(response)));
        next_call(&mut leader, at(0));
        leader.on_response(at(0), Ok(Response::PartitionCounts(PartitionCounts::from([("t".into(), 4)]))));
        let Call::Sync(sync) = next_call(&mut leader, at(0)) else { panic!() };
        assert_eq!(sync.assignments.is_empty(), skip_assignment);
        leader.on_response(at(0), Ok(sync_response(&[0, 1, 2, 3])));
        notifications(&mut leader);
        subscribe(&mut leader, 4);
        assert!(matches!(leader.next(at(1)), Step::Wait(_)), "nothing has changed");
        subscribe(&mut leader, 6);
        assert_eq!(notifications(&mut leader), Notification::Revoke(parts(&[0, 1, 2, 3])));
        leader.released(at(1));
        assert!(matches!(next_call(&mut leader, at(1)), Call::Join(_)));
    }
}

#[test]
fn a_reader_that_stops_polling_leaves_and_rejoins_when_it_polls() {
    let mut member = member(&[Assignor::Range]);
    settle(&mut member, at(0), 1, &[0]);
    notifications(&mut member);
    assert!(matches!(member.pause(), Some(LeaveRequest::Classic(leave)) if &*leave.member_id == "m"));
    assert_eq!(notifications(&mut member), Notification::Lost(parts(&[0])));
    assert!(matches!(member.next(at(400)), Step::Wait(None)));
    member.resume(at(500));
    let Call::Join(join) = next_call(&mut member, at(500)) else { panic!() };
    assert!(join.member_id.is_empty());
}

#[test]
fn a_static_member_leaves_without_a_word() {
    let options = GroupOptions { instance_id: Some("i".into()), ..Default::default() };
    let mut member = Classic::new("g", options, None, Backoff::default());
    subscribe(&mut member, 1);
    settle(&mut member, at(0), 1, &[0]);
    assert!(member.leave_request().is_none());
    assert_eq!(member.identity().instance_id.as_deref(), Some("i"));
}
