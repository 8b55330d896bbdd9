//! The consumer protocol, step by step, as KIP-848 has it and Kafka 4.3 serves it.

use klamm_protocol::messages::consumer_group_describe_response::DescribedGroup;
use klamm_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use klamm_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;

use super::fixture::{Fixture, GROUP};
use crate::{GroupRecord, Request, Response};

pub(super) fn request(member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: GROUP,
        member_id: member.into(),
        member_epoch: epoch,
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

pub(super) fn join(member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(topics.iter().map(|topic| Str::from(*topic)).collect()),
        topic_partitions: Some(Vec::new()),
        ..request(member, 0)
    }
}

fn owning(
    request: ConsumerGroupHeartbeatRequest,
    topic_id: Uuid,
    partitions: &[i32],
) -> ConsumerGroupHeartbeatRequest {
    let topic = TopicPartitions { topic_id, partitions: partitions.to_vec(), ..TopicPartitions::default() };
    let topics = if partitions.is_empty() { Vec::new() } else { vec![topic] };
    ConsumerGroupHeartbeatRequest { topic_partitions: Some(topics), ..request }
}

/// The epoch and partitions of a successful response.
fn assignment(response: &ConsumerGroupHeartbeatResponse) -> (i32, Option<Vec<i32>>) {
    assert_eq!(response.error_code, 0, "{response:?}");
    let assignment = response.assignment.as_ref();
    let partitions = assignment.map(|assignment| {
        assignment.topic_partitions.iter().flat_map(|topic| topic.partitions.clone()).collect()
    });
    (response.member_epoch, partitions)
}

fn code(response: &ConsumerGroupHeartbeatResponse) -> ErrorCode {
    ErrorCode::from_code(response.error_code).unwrap()
}

pub(super) fn describe(fixture: &mut Fixture) -> DescribedGroup {
    match fixture.send(1, Request::ConsumerGroupDescribe(vec![GROUP])).1 {
        Some(Response::ConsumerGroupDescribe(mut groups)) => groups.remove(0),
        other => panic!("{other:?}"),
    }
}

/// Waits out `group.consumer.assignment.interval.ms`.
fn later(fixture: &mut Fixture) {
    fixture.pass(1_001);
}

#[test]
fn a_single_member_gets_all_partitions_with_its_first_heartbeat() {
    let mut fixture = Fixture::new();
    fixture.create_topic("a", 3);
    let joined = fixture.heartbeat(join("m1", &["a"]));
    assert_eq!(assignment(&joined), (2, Some(vec![0, 1, 2])));
    assert_eq!(joined.heartbeat_interval_ms, 5_000);
    assert_eq!(assignment(&fixture.heartbeat(request("m1", 2))), (2, None));
    let names: Vec<&str> = fixture
        .records_since(0)
        .iter()
        .map(|record| match record {
            GroupRecord::ConsumerGroupMemberMetadata(..) => "member",
            GroupRecord::ConsumerGroupMetadata(..) => "epoch",
            GroupRecord::ConsumerGroupTargetAssignmentMember(..) => "target",
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(..) => "target epoch",
            GroupRecord::ConsumerGroupCurrentMemberAssignment(..) => "standing",
            _ => "other",
        })
        .collect();
    assert_eq!(names, ["member", "epoch", "target", "target epoch", "standing"], "Kafka's order");
    let described = describe(&mut fixture);
    assert_eq!(
        (&*described.group_state, described.group_epoch, described.assignment_epoch),
        ("Stable", 2, 2)
    );
    assert_eq!((&*described.assignor_name, described.members[0].member_type), ("uniform", 1));
}

#[test]
fn partitions_move_only_after_they_are_revoked() {
    let mut fixture = Fixture::new();
    let a = fixture.create_topic("a", 4);
    fixture.heartbeat(join("m1", &["a"]));
    later(&mut fixture);
    let joined = fixture.heartbeat(join("m2", &["a"]));
    assert_eq!(assignment(&joined), (3, Some(vec![])), "m1 still has all of them");
    assert_eq!(describe(&mut fixture).group_state, "Reconciling");
    let must_revoke = fixture.heartbeat(request("m1", 2));
    assert_eq!(assignment(&must_revoke), (2, Some(vec![0, 1])), "the epoch stays until they are given back");
    assert_eq!(assignment(&fixture.heartbeat(request("m1", 2))), (2, None), "silence is no giving back");
    assert_eq!(assignment(&fixture.heartbeat(request("m2", 3))), (3, None));
    assert_eq!(assignment(&fixture.heartbeat(owning(request("m1", 2), a, &[0, 1]))), (3, None));
    assert_eq!(assignment(&fixture.heartbeat(request("m2", 3))), (3, Some(vec![2, 3])));
    assert_eq!(describe(&mut fixture).group_state, "Stable");
}

#[test]
fn a_target_is_made_no_sooner_than_its_interval_allows() {
    let mut fixture = Fixture::new();
    fixture.create_topic("a", 2);
    fixture.heartbeat(join("m1", &["a"]));
    assert_eq!(assignment(&fixture.heartbeat(join("m2", &["a"]))), (2, Some(vec![])));
    assert_eq!(describe(&mut fixture).group_state, "Assigning");
    later(&mut fixture);
    assert_eq!(assignment(&fixture.heartbeat(request("m2", 2))), (3, None));
    assert_eq!(describe(&mut fixture).group_state, "Reconciling");
}

#[test]
fn a_group_that_was_just_left_assigns_at_once() {
    let mut fixture = Fixture::new();
    fixture.create_topic("a", 2);
    fixture.heartbeat(join("m1", &["a"]));
    fixture.heartbeat(request("m1", -1));
    assert_eq!(assignment(&fixture.heartbeat(join("m2", &["a"]))).1, Some(vec![0, 1]));
}

#[test]
fn a_lost_response_may_be_retried_and_other_stale_epochs_are_fenced() {
    let mut fixture = Fixture::new();
    let a = fixture.create_topic("a", 2);
    fixture.heartbeat(join("m1", &["a"]));
    later(&mut fixture);
    fixture.heartbeat(join("m2", &["a"]));
    fixture.heartbeat(request("m1", 2));
    assert_eq!(assignment(&fixture.heartbeat(owning(request("m1", 2), a, &[0]))), (3, None));
    let again = fixture.heartbeat(owning(request("m1", 2), a, &[0]));
    assert_eq!(assignment(&again).0, 3, "its answer was lost: the previous epoch is taken once more");
    assert_eq!(
        code(&fixture.heartbeat(request("m1", 2))),
        ErrorCode::FencedMemberEpoch,
        "without saying what it owns"
    );
    let too_much = fixture.heartbeat(owning(request("m1", 2), a, &[0, 1]));
    assert_eq!(code(&too_much), ErrorCode::FencedMemberEpoch, "partition 1 is no longer its own");
    assert_eq!(code(&fixture.heartbeat(request("m1", 9))), ErrorCode::FencedMemberEpoch);
    assert_eq!(code(&fixture.heartbeat(request("nobody", 3))), ErrorCode::UnknownMemberId);
    assert_eq!(assignment(&fixture.heartbeat(join("m1", &["a"]))), (3, Some(vec![0])), "epoch 0 always may");
}

#[test]
fn session_and_rebalance_timeouts_fence_the_member() {
    let mut fixture = Fixture::new();
    let a = fixture.create_topic("a", 2);
    fixture.heartbeat(join("m1", &["a"]));
    later(&mut fixture);
    fixture.heartbeat(join("m2", &["a"]));
    fixture.heartbeat(request("m1", 2));
    fixture.pass(20_000);
    fixture.heartbeat(request("m1", 2));
    fixture.heartbeat(request("m2", 3));
    fixture.pass(10_001);
    assert_eq!(code(&fixture.heartbeat(request("m1", 2))), ErrorCode::UnknownMemberId, "30 s to give back");
    assert_eq!(assignment(&fixture.heartbeat(owning(request("m2", 3), a, &[]))), (4, Some(vec![0, 1])));
    fixture.pass(45_001);
    assert_eq!(describe(&mut fixture).group_state, "Empty");
}

#[test]
fn static_members_keep_their_place_while_they_are_away_also_in_a_full_group() {
    let mut fixture = Fixture::new();
    fixture.settings.consumer_max_size = 1;
    fixture.create_topic("a", 2);
    let with_instance = |request: ConsumerGroupHeartbeatRequest| ConsumerGroupHeartbeatRequest {
        instance_id: Some("i1".into()),
        ..request
    };
    fixture.heartbeat(with_instance(join("m1", &["a"])));
    later(&mut fixture);
    let other = fixture.heartbeat(with_instance(join("m1-again", &["a"])));
    assert_eq!(code(&other), ErrorCode::UnreleasedInstanceId);
    assert_eq!(assignment(&fixture.heartbeat(with_instance(request("m1", -2)))), (-2, None));
    let back = fixture.heartbeat(with_instance(join("m1-again", &["a"])));
    assert_eq!(assignment(&back), (2, Some(vec![0, 1])), "no rebalance");
    fixture.settings.consumer_max_size = 2;
    assert_eq!(code(&fixture.heartbeat(with_instance(request("m1", 2)))), ErrorCode::FencedInstanceId);
    let unknown = ConsumerGroupHeartbeatRequest { instance_id: Some("i9".into()), ..request("m1", 2) };
    assert_eq!(code(&fixture.heartbeat(unknown)), ErrorCode::UnknownMemberId);
    fixture.heartbeat(with_instance(request("m1-again", -2)));
    fixture.pass(45_001);
    assert_eq!(describe(&mut fixture).group_state, "Empty", "but not for ever");
}

#[test]
fn creating_growing_and_deleting_topics_triggers_a_rebalance() {
    let mut fixture = Fixture::new();
    let a = fixture.create_topic("a", 1);
    assert_eq!(assignment(&fixture.heartbeat(join("m1", &["a", "b"]))), (2, Some(vec![0])));
    later(&mut fixture);
    fixture.add_partitions("a", 1);
    assert_eq!(assignment(&fixture.heartbeat(request("m1", 2))), (3, Some(vec![0, 1])));
    later(&mut fixture);
    let b = fixture.create_topic("b", 1);
    assert_eq!(assignment(&fixture.heartbeat(request("m1", 3))), (4, Some(vec![0, 1, 0])));
    later(&mut fixture);
    fixture.delete_topic("a");
    assert_eq!(
        assignment(&fixture.heartbeat(request("m1", 4))),
        (4, Some(vec![0])),
        "a's are to be given back"
    );
    assert_eq!(assignment(&fixture.heartbeat(owning(request("m1", 4), b, &[0]))), (5, None));
    later(&mut fixture);
    fixture.create_topic("other", 1);
    assert_eq!(assignment(&fixture.heartbeat(request("m1", 5))), (5, None), "nobody reads it");
    assert_ne!(a, b);
}

#[test]
fn patterns_are_resolved_after_the_heartbeat_and_when_topics_are_created() {
    let mut fixture = Fixture::new();
    fixture.create_topic("a-1", 1);
    fixture.create_topic("b", 1);
    let by_pattern = |member: &str, pattern: &str| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(pattern.into()),
        ..join(member, &[])
    };
    assert_eq!(assignment(&fixture.heartbeat(by_pattern("m1", "a-.*"))), (1, Some(vec![])));
    fixture.pass(0);
    assert_eq!(assignment(&fixture.heartbeat(request("m1", 1))), (2, Some(vec![0])));
    let invalid = fixture.heartbeat(by_pattern("m2", "a-["));
    assert_eq!(code(&invalid), ErrorCode::InvalidRegularExpression);
    fixture.pass(10_001);
    fixture.create_topic("a-2", 1);
    fixture.heartbeat(request("m1", 2));
    fixture.pass(0);
    assert_eq!(assignment(&fixture.heartbeat(request("m1", 2))), (3, Some(vec![0, 0])));
    let described = describe(&mut fixture);
    assert_eq!(described.members[0].subscribed_topic_regex.as_deref(), Some("a-.*"));
    let start = fixture.log.len();
    fixture.heartbeat(request("m1", -1));
    let forgotten =
        |record: &GroupRecord| matches!(record, GroupRecord::ConsumerGroupRegularExpression(_, None));
    assert!(fixture.records_since(start).iter().any(forgotten));
}

/// The group's subscribed topics are unchanged, but one member no longer subscribes to any of them.
#[test]
fn a_new_pattern_that_matches_nothing_makes_the_group_rebalance() {
    let mut fixture = Fixture::new();
    fixture.create_topic("a", 2);
    let by_pattern = |request: ConsumerGroupHeartbeatRequest, pattern: &str| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(pattern.into()),
        ..request
    };
    fixture.heartbeat(by_pattern(join("m1", &[]), "a.*"));
    fixture.pass(10_001);
    fixture.heartbeat(join("m2", &["a"]));
    let epoch_of = |fixture: &Fixture| fixture.consumer_group().map(|group| group.group_epoch);
    let before = epoch_of(&fixture);
    assert_eq!(fixture.heartbeat(by_pattern(request("m1", 1), "c.*")).error_code, 0);
    fixture.pass(0);
    assert_eq!(epoch_of(&fixture), before.map(|epoch| epoch + 1));
}

#[test]
fn another_preferred_assignor_makes_the_group_rebalance_but_a_first_pattern_without_topics_does_not() {
    let mut fixture = Fixture::new();
    fixture.create_topic("a", 2);
    let epoch_of = |fixture: &Fixture| fixture.consumer_group().map_or(0, |group| group.group_epoch);
    let preferring = |assignor: &str, epoch| ConsumerGroupHeartbeatRequest {
        server_assignor: Some(assignor.into()),
        ..request("m1", epoch)
    };
    fixture.heartbeat(join("m1", &["a"]));
    fixture.heartbeat(preferring("uniform", 2));
    assert_eq!(epoch_of(&fixture), 2);
    fixture.heartbeat(preferring("range", 2));
    assert_eq!(epoch_of(&fixture), 3);

    fixture.heartbeat(ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some("none.*".into()),
        ..join("m2", &[])
    });
    let before = epoch_of(&fixture);
    fixture.pass(0);
    assert_eq!(epoch_of(&fixture), before);
}

#[test]
fn bad_requests_get_kafkas_codes() {
    let mut fixture = Fixture::new();
    let mut check = |request: ConsumerGroupHeartbeatRequest, expected: ErrorCode| {
        assert_eq!(code(&fixture.heartbeat(request.clone())), expected, "{request:?}");
    };
    check(request("m", 1), ErrorCode::GroupIdNotFound);
    check(request("m", -1), ErrorCode::GroupIdNotFound);
    check(request("", 0), ErrorCode::InvalidRequest);
    check(request("m", 0), ErrorCode::InvalidRequest);
    check(request("m", -2), ErrorCode::InvalidRequest);
    check(request("m", -3), ErrorCode::InvalidRequest);
    check(
        ConsumerGroupHeartbeatRequest { group_id: " ".into(), ..join("m", &["a"]) },
        ErrorCode::InvalidRequest,
    );
    let assignor = Some(Str::from("mine"));
    check(
        ConsumerGroupHeartbeatRequest { server_assignor: assignor, ..join("m", &["a"]) },
        ErrorCode::UnsupportedAssignor,
    );
    fixture.settings.consumer_max_size = 1;
    assert_eq!(assignment(&fixture.heartbeat(join("m1", &["a"]))), (2, Some(vec![])));
    assert_eq!(code(&fixture.heartbeat(join("m2", &["a"]))), ErrorCode::GroupMaxSizeReached);
    let (_, response) = fixture.send(0, Request::ConsumerGroupHeartbeat(request("m1", -1)));
    assert!(matches!(response, Some(Response::ConsumerGroupHeartbeat(left)) if left.member_epoch == -1));
    let (_, response) = fixture.send(0, Request::ConsumerGroupHeartbeat(join("", &["a"])));
    let Some(Response::ConsumerGroupHeartbeat(named)) = response else { panic!("{response:?}") };
    assert_eq!(named.member_id.unwrap().len(), 22, "version 0: the coordinator names its members");
}

#[test]
fn offset_commits_are_validated_against_member_epochs() {
    let mut fixture = Fixture::new();
    let a = fixture.create_topic("a", 2);
    fixture.heartbeat(join("m1", &["a"]));
    later(&mut fixture);
    fixture.heartbeat(join("m2", &["a"]));
    fixture.heartbeat(request("m1", 2));
    fixture.heartbeat(owning(request("m1", 2), a, &[0]));
    let mut commit = |member: &str, epoch: i32, partition: i32, version: i16| {
        let partition = OffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: 5,
            ..OffsetCommitRequestPartition::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: "a".into(),
            topic_id: a,
            partitions: vec![partition],
            ..OffsetCommitRequestTopic::default()
        };
        let request = OffsetCommitRequest {
            group_id: GROUP,
            generation_id_or_member_epoch: epoch,
            member_id: member.into(),
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        };
        match fixture.send(version, Request::OffsetCommit(request)).1 {
            Some(Response::OffsetCommit(response)) => {
                ErrorCode::from_code(response.topics[0].partitions[0].error_code).unwrap()
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(commit("m1", 3, 0, 9), ErrorCode::None);
    assert_eq!(commit("m1", 2, 0, 9), ErrorCode::None, "it has had it all the time");
    assert_eq!(commit("m1", 2, 1, 9), ErrorCode::StaleMemberEpoch, "it gave it back");
    assert_eq!(commit("m1", 4, 0, 9), ErrorCode::StaleMemberEpoch);
    assert_eq!(commit("m1", 3, 0, 8), ErrorCode::UnsupportedVersion);
    assert_eq!(commit("m9", 3, 0, 9), ErrorCode::UnknownMemberId);
    assert_eq!(commit("", -1, 0, 9), ErrorCode::UnknownMemberId, "others commit while the group is empty");
}
