//! Classic members in consumer groups, and groups that change their protocol under running members.

use bytes::Bytes;
use klamm_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::join_group_request::JoinGroupRequest;
use klamm_protocol::messages::join_group_response::JoinGroupResponse;
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_protocol::{ErrorCode, Str};

use super::consumers::{assignment_bytes, assignment_of, join_request};
use super::fixture::{Fixture, GROUP};
use super::protocol::{describe, join, request};
use crate::group::Group;
use crate::{ClassicState, Request, Response};

fn joined(fixture: &mut Fixture, request: JoinGroupRequest) -> JoinGroupResponse {
    match fixture.send(9, Request::JoinGroup(request)).1 {
        Some(Response::JoinGroup(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn sync(
    fixture: &mut Fixture,
    member: &str,
    generation: i32,
    assignments: &[(&str, Bytes)],
) -> SyncGroupResponse {
    let request = SyncGroupRequest {
        group_id: GROUP,
        generation_id: generation,
        member_id: member.into(),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments: assignments
            .iter()
            .map(|(member, assignment)| SyncGroupRequestAssignment {
                member_id: Str::from(*member),
                assignment: assignment.clone(),
                ..SyncGroupRequestAssignment::default()
            })
            .collect(),
        ..SyncGroupRequest::default()
    };
    match fixture.send(5, Request::SyncGroup(request)).1 {
        Some(Response::SyncGroup(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn heartbeat(fixture: &mut Fixture, member: &str, generation: i32) -> ErrorCode {
    let request = HeartbeatRequest {
        group_id: GROUP,
        generation_id: generation,
        member_id: member.into(),
        ..HeartbeatRequest::default()
    };
    match fixture.send(4, Request::Heartbeat(request)).1 {
        Some(Response::Heartbeat(response)) => ErrorCode::from_code(response.error_code).unwrap(),
        other => panic!("{other:?}"),
    }
}

/// A classic group with one member that has all of topic `a`'s two partitions. Its member's id.
fn classic_group(fixture: &mut Fixture) -> Str {
    fixture.create_topic("a", 2);
    let named = joined(fixture, join_request("", None, &["a"], &[]));
    assert_eq!(named.error_code, ErrorCode::MemberIdRequired.code());
    let (token, none) =
        fixture.send(9, Request::JoinGroup(join_request(&named.member_id, None, &["a"], &[])));
    assert_eq!(none, None, "it waits for company");
    fixture.pass(3_000);
    let at = fixture.late_responses.iter().position(|(of, _)| *of == token).unwrap();
    let (_, Response::JoinGroup(leader)) = fixture.late_responses.remove(at) else { panic!() };
    assert_eq!((leader.error_code, leader.generation_id), (0, 1));
    let all = assignment_bytes(&[("a", &[0, 1])]);
    let synced = sync(fixture, &leader.member_id, 1, &[(&leader.member_id, all.clone())]);
    assert_eq!(synced.assignment, all);
    leader.member_id
}

#[test]
fn kafka_21303_a_classic_member_keeps_its_session_timeout_across_a_reload() {
    let mut fixture = Fixture::new();
    classic_group(&mut fixture);
    fixture.heartbeat(join("m2", &["a"]));
    fixture.reload();
    fixture.pass(30_001);
    assert_eq!(describe(&mut fixture).members.len(), 1);
}

#[test]
fn a_group_changes_its_protocol_under_its_member_and_back() {
    let mut fixture = Fixture::new();
    let classic = classic_group(&mut fixture);
    let newcomer = fixture.heartbeat(join("m2", &["a"]));
    assert_eq!((newcomer.error_code, newcomer.member_epoch), (0, 2));
    assert!(newcomer.assignment.unwrap().topic_partitions.is_empty(), "the classic member has all");
    let described = describe(&mut fixture);
    let types: Vec<i8> = described.members.iter().map(|member| member.member_type).collect();
    assert_eq!((types.iter().sum::<i8>(), types.len()), (1, 2), "one of each protocol");

    assert_eq!(heartbeat(&mut fixture, &classic, 1), ErrorCode::RebalanceInProgress);
    let again = joined(&mut fixture, join_request(&classic, None, &["a"], &[("a", &[0, 1])]));
    assert_eq!(
        (again.error_code, again.generation_id, &*again.leader),
        (0, 1, ""),
        "it has to give one back"
    );
    let synced = sync(&mut fixture, &classic, 1, &[]);
    assert_eq!(assignment_of(&synced.assignment), [("a".to_owned(), vec![0])]);
    assert_eq!(heartbeat(&mut fixture, &classic, 1), ErrorCode::RebalanceInProgress, "and to say so");
    let again = joined(&mut fixture, join_request(&classic, None, &["a"], &[("a", &[0])]));
    assert_eq!((again.error_code, again.generation_id), (0, 2));
    sync(&mut fixture, &classic, 2, &[]);
    assert_eq!(heartbeat(&mut fixture, &classic, 2), ErrorCode::None);
    let response = fixture.heartbeat(request("m2", 2));
    assert_eq!(response.assignment.unwrap().topic_partitions[0].partitions, [1]);

    let left = fixture.heartbeat(request("m2", -1));
    assert_eq!(left.error_code, 0);
    let Some(Group::Classic(group)) = fixture.group() else { panic!("{:?}", fixture.group()) };
    assert_eq!(group.state, ClassicState::PreparingRebalance);
    let generation = group_generation(&fixture);
    assert_eq!(heartbeat(&mut fixture, &classic, generation), ErrorCode::RebalanceInProgress);
    let leader = joined(&mut fixture, join_request(&classic, None, &["a"], &[("a", &[0])]));
    assert_eq!((leader.error_code, &leader.leader), (0, &classic));
}

/// Whatever the leader assigned, a duplicated partition gets one owner, a missing one gets none, and no member is
/// stuck.
#[test]
fn a_partition_that_a_classic_leader_gave_to_two_has_one_owner_in_the_consumer_group() {
    let mut fixture = Fixture::new();
    let classic = classic_group(&mut fixture);
    let named = joined(&mut fixture, join_request("", None, &["a"], &[])).member_id;
    let (token, _) = fixture.send(9, Request::JoinGroup(join_request(&named, None, &["a"], &[])));
    joined(&mut fixture, join_request(&classic, None, &["a"], &[]));
    fixture.late_responses.retain(|(of, _)| *of != token);
    let generation = group_generation(&fixture);
    let all = assignment_bytes(&[("a", &[0, 1, 7, -1])]);
    sync(&mut fixture, &classic, generation, &[(&classic, all.clone()), (&named, all)]);

    let newcomer = fixture.heartbeat(join("m3", &["a"]));
    assert_eq!(newcomer.error_code, 0);
    let owners = |fixture: &mut Fixture| {
        let members = describe(fixture).members;
        let owned = members.iter().flat_map(|member| &member.assignment.topic_partitions);
        let mut owned: Vec<i32> = owned.flat_map(|topic| topic.partitions.clone()).collect();
        owned.sort_unstable();
        owned
    };
    assert_eq!(owners(&mut fixture), [0, 1]);
    for member in [&classic, &named] {
        assert_eq!(heartbeat(&mut fixture, member, generation), ErrorCode::RebalanceInProgress);
        let again = joined(&mut fixture, join_request(member, None, &["a"], &[]));
        assert_eq!(again.error_code, 0);
        sync(&mut fixture, member, again.generation_id, &[]);
    }
    assert_eq!(fixture.heartbeat(request("m3", newcomer.member_epoch)).error_code, 0);
    assert_eq!(owners(&mut fixture), [0, 1]);
}

fn group_generation(fixture: &Fixture) -> i32 {
    match fixture.group() {
        Some(Group::Classic(group)) => group.generation,
        other => panic!("{other:?}"),
    }
}

#[test]
fn pending_joins_get_rebalance_in_progress_on_upgrade() {
    let mut fixture = Fixture::new();
    let classic = classic_group(&mut fixture);
    let second = joined(&mut fixture, join_request("", None, &["a"], &[])).member_id;
    let (token, none) = fixture.send(9, Request::JoinGroup(join_request(&second, None, &["a"], &[])));
    assert_eq!(none, None, "it waits for the first to join again");
    fixture.heartbeat(join("m3", &["a"]));
    let response = fixture.late_responses.iter().find(|(of, _)| *of == token);
    let Some((_, Response::JoinGroup(rejected))) = response else { panic!("{response:?}") };
    assert_eq!(rejected.error_code, ErrorCode::RebalanceInProgress.code());
    assert_eq!(heartbeat(&mut fixture, &classic, 1), ErrorCode::RebalanceInProgress);
}

#[test]
fn the_policy_decides_about_conversions() {
    let mut fixture = Fixture::new();
    classic_group(&mut fixture);
    fixture.settings.consumer_migration.upgrade = false;
    let rejected = fixture.heartbeat(join("m2", &["a"]));
    assert_eq!(rejected.error_code, ErrorCode::GroupIdNotFound.code());

    let mut fixture = Fixture::new();
    fixture.create_topic("a", 2);
    fixture.heartbeat(join("m1", &["a"]));
    fixture.settings.consumer_migration.upgrade = false;
    fixture.settings.consumer_migration.downgrade = false;
    let rejected = joined(&mut fixture, join_request("", None, &["a"], &[]));
    assert_eq!(rejected.error_code, ErrorCode::InconsistentGroupProtocol.code());
    fixture.settings.consumer_migration.upgrade = true;
    let named = joined(&mut fixture, join_request("", None, &["a"], &[])).member_id;
    let member = joined(&mut fixture, join_request(&named, None, &["a"], &[]));
    assert_eq!(member.error_code, 0);
    fixture.heartbeat(request("m1", -1));
    assert!(matches!(fixture.group(), Some(Group::Consumer(_))), "no downgrade: it goes on as it is");
    fixture.pass(1_001);
    assert_eq!(
        heartbeat(&mut fixture, &member.member_id, member.generation_id),
        ErrorCode::RebalanceInProgress
    );
    let leave = LeaveGroupRequest {
        group_id: GROUP,
        members: vec![MemberIdentity { member_id: member.member_id, ..MemberIdentity::default() }],
        ..LeaveGroupRequest::default()
    };
    let (_, response) = fixture.send(5, Request::LeaveGroup(leave));
    assert!(matches!(response, Some(Response::LeaveGroup(left)) if left.members[0].error_code == 0));
    assert_eq!(describe(&mut fixture).group_state, "Empty");
}

#[test]
fn the_last_consumer_member_may_come_back_as_a_classic_one() {
    let mut fixture = Fixture::new();
    fixture.create_topic("a", 2);
    let instance = |request: ConsumerGroupHeartbeatRequest, id: &str| ConsumerGroupHeartbeatRequest {
        instance_id: Some(id.into()),
        ..request
    };
    fixture.heartbeat(instance(join("m1", &["a"]), "i1"));
    fixture.heartbeat(instance(request("m1", -2), "i1"));
    let back = joined(&mut fixture, join_request("", Some("i1"), &["a"], &[]));
    assert_eq!((back.error_code, back.generation_id), (0, 2));
    let Some(Group::Classic(group)) = fixture.group() else { panic!("{:?}", fixture.group()) };
    assert_eq!((group.state, group.generation), (ClassicState::PreparingRebalance, 2));
    // It rejoins and becomes the leader; a follower would not notice the topic growing.
    let synced = sync(&mut fixture, &back.member_id, 2, &[]);
    assert_eq!(synced.error_code, ErrorCode::RebalanceInProgress.code());
    let again = joined(&mut fixture, join_request(&back.member_id, Some("i1"), &["a"], &[]));
    assert_eq!((again.generation_id, &again.leader), (3, &back.member_id));
}

/// The departed member's partitions are unowned until the others rejoin, and the pending rebalance must survive a
/// reload.
#[test]
fn a_group_that_became_classic_rebalances_when_it_is_loaded_before_its_members_came() {
    let mut fixture = Fixture::new();
    fixture.create_topic("a", 2);
    fixture.heartbeat(join("m1", &["a"]));
    let named = joined(&mut fixture, join_request("", None, &["a"], &[])).member_id;
    let member = joined(&mut fixture, join_request(&named, None, &["a"], &[]));
    fixture.heartbeat(request("m1", -1));
    for _ in 0..2 {
        let Some(Group::Classic(group)) = fixture.group() else { panic!("{:?}", fixture.group()) };
        assert_eq!(group.state, ClassicState::PreparingRebalance);
        fixture.reload();
    }
    let generation = group_generation(&fixture);
    assert_eq!(heartbeat(&mut fixture, &member.member_id, generation), ErrorCode::RebalanceInProgress);
    let leader = joined(&mut fixture, join_request(&named, None, &["a"], &[]));
    assert_eq!((leader.error_code, &leader.leader), (0, &named));
    fixture.reload();
    assert_eq!(heartbeat(&mut fixture, &named, leader.generation_id), ErrorCode::IllegalGeneration);
}
