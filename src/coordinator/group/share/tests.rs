//! Tests share groups through the shard, with the test acting as the share coordinators.

use std::collections::BTreeSet;

use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;

use super::*;
use crate::StateChange::{self, Delete, Initialize};
use crate::group::consumer::tests::fixture::{Fixture, GROUP};
use crate::{Request, Response, Shard};

fn with_topic(partitions: i32) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.create_topic("t", partitions);
    fixture
}

fn heartbeat(
    fixture: &mut Fixture,
    member: &str,
    member_epoch: i32,
    topics: Option<&[&str]>,
) -> ShareGroupHeartbeatResponse {
    let request = ShareGroupHeartbeatRequest {
        group_id: GROUP,
        member_id: member.into(),
        member_epoch,
        subscribed_topic_names: topics.map(|topics| topics.iter().copied().map(Str::from).collect()),
        ..Default::default()
    };
    match fixture.send(1, Request::ShareGroupHeartbeat(request)).1 {
        Some(Response::ShareGroupHeartbeat(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn join(fixture: &mut Fixture, member: &str) -> ShareGroupHeartbeatResponse {
    heartbeat(fixture, member, 0, Some(&["t"]))
}

fn beat(fixture: &mut Fixture, member: &str) -> ShareGroupHeartbeatResponse {
    let epoch = group(fixture).members[member].current_assignment.epoch;
    heartbeat(fixture, member, epoch, None)
}

fn group(fixture: &Fixture) -> &ShareGroup {
    let Some(Group::Share(group)) = fixture.group() else { panic!("no share group") };
    group
}

fn assigned(response: ShareGroupHeartbeatResponse) -> Vec<i32> {
    response.assignment.unwrap().topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
}

/// Completes the oldest state task, failing these partitions. Returns its changes.
fn run(fixture: &mut Fixture, failing: &[i32]) -> Vec<StateChange> {
    let task = fixture.state_tasks.remove(0);
    let mut report = task.report();
    report.failures.retain(|(_, partition), _| failing.contains(partition));
    fixture.act(|shard, context| shard.on_state_task_report(context, &report));
    task.changes.into_values().collect()
}

/// A group whose member "a" has all partitions.
fn stable_group(partitions: i32) -> Fixture {
    let mut fixture = with_topic(partitions);
    join(&mut fixture, "a");
    run(&mut fixture, &[]);
    beat(&mut fixture, "a");
    fixture
}

fn alter(fixture: &mut Fixture, start_offset: i64) -> Option<Response> {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition { start_offset, ..Default::default() }];
    let topics =
        vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions, ..Default::default() }];
    let request = AlterShareGroupOffsetsRequest { group_id: GROUP, topics, ..Default::default() };
    fixture.send(0, Request::AlterShareGroupOffsets(request)).1
}

fn code_of(response: Response) -> ErrorCode {
    ErrorCode::from_wire(match response {
        Response::DeleteGroup(result) => result.error_code,
        Response::AlterShareGroupOffsets(it) => {
            it.responses.first().map_or(it.error_code, |it| it.partitions[0].error_code)
        }
        other => panic!("{other:?}"),
    })
}

#[test]
fn a_members_life_leaves_the_records_that_kafka_writes() {
    let mut fixture = stable_group(1);
    heartbeat(&mut fixture, "a", -1, None);
    fixture.send(2, Request::DeleteGroup(GROUP));
    run(&mut fixture, &[]);
    // The record types; negative for tombstones.
    let types: Vec<i32> =
        fixture.log.iter().map(|(key, value)| i32::from(key[1]) * value.as_ref().map_or(-1, |_| 1)).collect();
    assert_eq!(
        types,
        [10, 11, 13, 12, 14, 15, 15, 11, 13, 12, 14, -14, -13, -10, 11, 12, 15, 15, -12, -15, -11]
    );
    assert_eq!(fixture.shard.next_deadline_ms(), None);
}

#[test]
fn the_heartbeat_interval_shrinks_while_an_assignment_is_pending() {
    let mut fixture = with_topic(2);
    let joined = join(&mut fixture, "a");
    assert_eq!((joined.member_epoch, joined.heartbeat_interval_ms, assigned(joined)), (2, 10, vec![]));
    assert_eq!(run(&mut fixture, &[]), [Initialize(-1); 2]);
    let served = beat(&mut fixture, "a");
    assert_eq!((served.member_epoch, served.heartbeat_interval_ms, assigned(served)), (3, 5000, vec![0, 1]));
    assert_eq!(beat(&mut fixture, "a").assignment, None);
    fixture.pass(400);
    let second = join(&mut fixture, "b");
    assert_eq!((second.heartbeat_interval_ms, assigned(second)), (600, vec![]), "the assignment interval");
    fixture.pass(600);
    assert_eq!((assigned(beat(&mut fixture, "b")), assigned(beat(&mut fixture, "a"))), (vec![1], vec![0]));
    assert_eq!(assigned(heartbeat(&mut fixture, "a", 3, None)), [0], "its last answer was lost");
    assert_eq!(
        assigned(heartbeat(&mut fixture, "a", 4, Some(&["other"]))),
        [0; 0],
        "a topic is left at once"
    );
}

#[test]
fn rejected_heartbeats_write_nothing() {
    let mut fixture = with_topic(1);
    assert_eq!(heartbeat(&mut fixture, "a", 1, None).error_code, ErrorCode::GroupIdNotFound.code());
    let mut fixture = stable_group(1);
    let written = fixture.log.len();
    for (member, epoch, code) in [
        (" ", 3, ErrorCode::InvalidRequest),
        ("b", 0, ErrorCode::InvalidRequest),
        ("a", -2, ErrorCode::InvalidRequest),
        ("a", 1, ErrorCode::FencedMemberEpoch),
        ("a", 4, ErrorCode::FencedMemberEpoch),
        ("b", 3, ErrorCode::UnknownMemberId),
        ("b", -1, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(heartbeat(&mut fixture, member, epoch, None).error_code, code.code(), "{member} {epoch}");
    }
    assert_ne!(heartbeat(&mut fixture, "b", 0, Some(&[&*"t".repeat(200); 5000])).error_code, 0);
    fixture.settings.share.max_size = 1;
    assert_eq!(join(&mut fixture, "b").error_code, ErrorCode::GroupMaxSizeReached.code());
    assert_eq!(assigned(join(&mut fixture, "a")), [0]);
    assert_eq!(fixture.log.len(), written);
}

#[test]
fn sessions_end_by_the_groups_own_timeout_and_the_empty_group_never_expires() {
    let mut fixture = stable_group(1);
    let name = "share.session.timeout.ms".into();
    let value = Some("50000".into());
    let own = ConfigRecord { resource_type: 32, resource_name: GROUP, name, value, ..Default::default() };
    fixture.change_metadata(vec![own.into()]);
    fixture.reload();
    fixture.pass(49_999);
    assert_eq!(group(&fixture).state_name(), "Stable");
    fixture.pass(1);
    assert_eq!(group(&fixture).state_name(), "Empty");
    fixture.pass(1 << 40);
    fixture.act(Shard::expire);
    assert_eq!(assigned(join(&mut fixture, "b")), [0]);
}

#[test]
fn new_partitions_start_at_zero_and_a_recreated_topic_is_reinitialized() {
    let mut fixture = stable_group(1);
    fixture.add_partitions("t", 1);
    fixture.pass(5000);
    assert_eq!(assigned(beat(&mut fixture, "a")), [0]);
    assert_eq!(run(&mut fixture, &[]), [Initialize(0)]);
    assert_eq!(assigned(beat(&mut fixture, "a")), [0, 1]);
    fixture.delete_topic("t");
    let again = fixture.create_topic("t", 1);
    beat(&mut fixture, "a");
    assert_eq!(run(&mut fixture, &[]), [Initialize(-1)]);
    assert_eq!(assigned(beat(&mut fixture, "a")), [0]);
    assert_eq!(group(&fixture).initialized(), [(again, 0)].into_iter().collect());
}

#[test]
fn initialization_is_retried_after_a_failure_a_timeout_and_fencing() {
    let mut fixture = with_topic(2);
    join(&mut fixture, "a");
    run(&mut fixture, &[1]);
    assert_eq!((beat(&mut fixture, "a").heartbeat_interval_ms, fixture.state_tasks.len()), (100, 0));
    fixture.pass(100);
    beat(&mut fixture, "a");
    fixture.pass(32_000);
    beat(&mut fixture, "a");
    run(&mut fixture, &[]);
    assert!(group(&fixture).initialized().is_empty(), "that errand had been given up");
    let mut fenced = fixture.state_tasks.remove(0).report();
    fenced.fencing_epoch = 70;
    fixture.act(|shard, context| shard.on_state_task_report(context, &fenced));
    fixture.pass(400);
    beat(&mut fixture, "a");
    assert_eq!(fixture.state_tasks[0].state_epoch, 71);
    assert_eq!(run(&mut fixture, &[]), [Initialize(-1); 2]);
    assert_eq!(assigned(beat(&mut fixture, "a")), [0, 1]);
}

#[test]
fn partitions_that_kafka_initialized_but_did_not_assign_are_assigned() {
    let mut fixture = stable_group(1);
    fixture.log.truncate(7);
    fixture.reload();
    fixture.pass(5000);
    assert_eq!((assigned(beat(&mut fixture, "a")), fixture.state_tasks.len()), (vec![0], 0));
}

#[test]
fn altering_offsets_is_exclusive_and_a_failure_keeps_the_old_state() {
    let mut fixture = stable_group(1);
    assert_eq!(alter(&mut fixture, 5).map(code_of), Some(ErrorCode::NonEmptyGroup));
    heartbeat(&mut fixture, "a", -1, None);
    assert_eq!(alter(&mut fixture, 5), None);
    assert_eq!(alter(&mut fixture, 6).map(code_of), Some(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(join(&mut fixture, "a").error_code, ErrorCode::CoordinatorLoadInProgress.code());
    assert_eq!(run(&mut fixture, &[0]), [Initialize(5)]);
    assert_eq!(code_of(fixture.late_responses.remove(0).1), ErrorCode::CoordinatorNotAvailable);
    assert_eq!((assigned(join(&mut fixture, "a")), fixture.state_tasks.len()), (vec![0], 0));
}

#[test]
fn a_group_is_deleted_after_its_state_and_is_recreated_with_higher_epochs() {
    let mut fixture = stable_group(2);
    heartbeat(&mut fixture, "a", -1, None);
    for (failing, code) in [(&[1][..], ErrorCode::CoordinatorNotAvailable), (&[], ErrorCode::None)] {
        fixture.send(2, Request::DeleteGroup(GROUP));
        assert_eq!(run(&mut fixture, failing), [Delete; 2]);
        assert_eq!(code_of(fixture.late_responses.remove(0).1), code);
        fixture.reload();
        assert_eq!(fixture.group().is_none(), failing.is_empty());
    }
    join(&mut fixture, "a");
    assert_eq!(fixture.state_tasks[0].state_epoch, 5);
}

/// All persistent state of the group.
fn recorded(shard: &Shard) -> Option<String> {
    let Some(Group::Share(it)) = shard.group(&GROUP) else { return None };
    let epochs = (it.group_epoch, it.metadata_hash, it.assignment_epoch, it.assignment_timestamp_ms);
    Some(format!("{:?}", (epochs, &it.members, &it.targets, &it.topics, &it.partition_metadata)))
}

fn random_event(fixture: &mut Fixture, random: u64) {
    let member = ["a", "b", "c"][(random >> 8) as usize % 3];
    let topics = [&["t"][..], &["u"], &["t", "u"]][(random >> 16) as usize % 3];
    match random % 16 {
        0..=2 => drop(heartbeat(fixture, member, 0, Some(topics))),
        3 | 4 => drop(heartbeat(fixture, member, -1, None)),
        5..=8 if !fixture.state_tasks.is_empty() => drop(run(fixture, &[(random >> 24) as i32 & 7])),
        9 => drop(alter(fixture, 3)),
        10 => drop(fixture.send(2, Request::DeleteGroup(GROUP))),
        11 => fixture.add_partitions("t", 1),
        12 if fixture.image.topic("u").is_some() => fixture.delete_topic("u"),
        12 => _ = fixture.create_topic("u", 2),
        13 => fixture.reload(),
        _ => fixture.pass((random >> 40) as i64 % 30_000),
    }
}

#[test]
fn random_events_replay_from_a_compacted_log_and_all_partitions_get_assigned() {
    for seed in 0..40 {
        let mut fixture = with_topic(1);
        for turn in 0..100_u8 {
            random_event(&mut fixture, twox_hash::XxHash3_64::oneshot_with_seed(seed, &[turn]));
            let compacted = fixture.compacted();
            let kept = compacted.iter().filter(|(_, value)| value.is_some() || turn % 2 == 0);
            let loaded = Fixture::loaded_from(kept.map(|(key, value)| (key, value)));
            assert_eq!(recorded(&loaded), recorded(&fixture.shard), "seed {seed}, turn {turn}");
        }
        for _ in 0..5 {
            fixture.pass(20_000);
            join(&mut fixture, "a");
            join(&mut fixture, "b");
            while !fixture.state_tasks.is_empty() {
                run(&mut fixture, &[]);
            }
        }
        let read: BTreeSet<i32> =
            ["a", "b"].iter().flat_map(|member| assigned(join(&mut fixture, member))).collect();
        assert!(read.iter().eq(fixture.image.topic("t").unwrap().partitions.keys()), "seed {seed}: {read:?}");
    }
}
