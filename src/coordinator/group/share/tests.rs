//! Share groups through the shard that serves them, with the test in the place of the share coordinators.

use std::collections::BTreeSet;

use StateChange::{Delete, Initialize};
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_protocol::messages::share_group_heartbeat_response::ShareGroupHeartbeatResponse;

use super::*;
use crate::group::consumer::tests::world::{GROUP, World};
use crate::{Answer, Request, Shard};

fn with_topic(partitions: i32) -> World {
    let mut world = World::new();
    world.create_topic("t", partitions);
    world
}

fn say(
    world: &mut World,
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
    match world.ask(1, Request::ShareGroupHeartbeat(request)).1 {
        Some(Answer::ShareGroupHeartbeat(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn join(world: &mut World, member: &str) -> ShareGroupHeartbeatResponse {
    say(world, member, 0, Some(&["t"]))
}

fn beat(world: &mut World, member: &str) -> ShareGroupHeartbeatResponse {
    let epoch = group(world).members[member].standing.epoch;
    say(world, member, epoch, None)
}

fn group(world: &World) -> &ShareGroup {
    let Some(Group::Share(group)) = world.group() else { panic!("no share group") };
    group
}

fn told(response: ShareGroupHeartbeatResponse) -> Vec<i32> {
    response.assignment.unwrap().topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect()
}

/// Ends the oldest errand, in which these partitions fail. Returns what it asked for.
fn run(world: &mut World, failing: &[i32]) -> Vec<StateChange> {
    let errand = world.errands.remove(0);
    let mut report = errand.report();
    report.failures.retain(|(_, partition), _| failing.contains(partition));
    world.act(|shard, around| shard.hear(around, &report));
    errand.changes.into_values().collect()
}

/// A group whose member "a" has all partitions.
fn at_work(partitions: i32) -> World {
    let mut world = with_topic(partitions);
    join(&mut world, "a");
    run(&mut world, &[]);
    beat(&mut world, "a");
    world
}

fn alter(world: &mut World, start_offset: i64) -> Option<Answer> {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition { start_offset, ..Default::default() }];
    let topics =
        vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions, ..Default::default() }];
    let request = AlterShareGroupOffsetsRequest { group_id: GROUP, topics, ..Default::default() };
    world.ask(0, Request::AlterShareGroupOffsets(request)).1
}

fn code_of(answer: Answer) -> ErrorCode {
    ErrorCode::from_wire(match answer {
        Answer::DeleteGroup(result) => result.error_code,
        Answer::AlterShareGroupOffsets(it) => {
            it.responses.first().map_or(it.error_code, |it| it.partitions[0].error_code)
        }
        other => panic!("{other:?}"),
    })
}

#[test]
fn a_members_life_leaves_the_records_that_kafka_writes() {
    let mut world = at_work(1);
    say(&mut world, "a", -1, None);
    world.ask(2, Request::DeleteGroup(GROUP));
    run(&mut world, &[]);
    // Their types; those of tombstones are negative.
    let types: Vec<i32> =
        world.log.iter().map(|(key, value)| i32::from(key[1]) * value.as_ref().map_or(-1, |_| 1)).collect();
    assert_eq!(
        types,
        [10, 11, 13, 12, 14, 15, 15, 11, 13, 12, 14, -14, -13, -10, 11, 12, 15, 15, -12, -15, -11]
    );
    assert_eq!(world.shard.next_deadline_ms(), None);
}

#[test]
fn members_are_called_back_when_their_partitions_are_about_to_come() {
    let mut world = with_topic(2);
    let joined = join(&mut world, "a");
    assert_eq!((joined.member_epoch, joined.heartbeat_interval_ms, told(joined)), (2, 10, vec![]));
    assert_eq!(run(&mut world, &[]), [Initialize(-1); 2]);
    let served = beat(&mut world, "a");
    assert_eq!((served.member_epoch, served.heartbeat_interval_ms, told(served)), (3, 5000, vec![0, 1]));
    assert_eq!(beat(&mut world, "a").assignment, None);
    world.pass(400);
    let second = join(&mut world, "b");
    assert_eq!((second.heartbeat_interval_ms, told(second)), (600, vec![]), "the assignment interval");
    world.pass(600);
    assert_eq!((told(beat(&mut world, "b")), told(beat(&mut world, "a"))), (vec![1], vec![0]));
    assert_eq!(told(say(&mut world, "a", 3, None)), [0], "its last answer was lost");
    assert_eq!(told(say(&mut world, "a", 4, Some(&["other"]))), [0; 0], "a topic is left at once");
}

#[test]
fn refused_heartbeats_write_nothing() {
    let mut world = with_topic(1);
    assert_eq!(say(&mut world, "a", 1, None).error_code, ErrorCode::GroupIdNotFound.code());
    let mut world = at_work(1);
    let written = world.log.len();
    for (member, epoch, code) in [
        (" ", 3, ErrorCode::InvalidRequest),
        ("b", 0, ErrorCode::InvalidRequest),
        ("a", -2, ErrorCode::InvalidRequest),
        ("a", 1, ErrorCode::FencedMemberEpoch),
        ("a", 4, ErrorCode::FencedMemberEpoch),
        ("b", 3, ErrorCode::UnknownMemberId),
        ("b", -1, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(say(&mut world, member, epoch, None).error_code, code.code(), "{member} {epoch}");
    }
    assert_ne!(say(&mut world, "b", 0, Some(&[&*"t".repeat(200); 5000])).error_code, 0);
    world.settings.share.max_size = 1;
    assert_eq!(join(&mut world, "b").error_code, ErrorCode::GroupMaxSizeReached.code());
    assert_eq!(told(join(&mut world, "a")), [0]);
    assert_eq!(world.log.len(), written);
}

#[test]
fn sessions_end_by_the_groups_own_timeout_and_the_empty_group_never_expires() {
    let mut world = at_work(1);
    let (name, value) = ("share.session.timeout.ms".into(), Some("50000".into()));
    let own = ConfigRecord { resource_type: 32, resource_name: GROUP, name, value, ..Default::default() };
    world.change_metadata(vec![own.into()]);
    world.reload();
    world.pass(49_999);
    assert_eq!(group(&world).state_name(), "Stable");
    world.pass(1);
    assert_eq!(group(&world).state_name(), "Empty");
    world.pass(1 << 40);
    world.act(Shard::expire);
    assert_eq!(told(join(&mut world, "b")), [0]);
}

#[test]
fn new_partitions_start_at_zero_and_a_topic_that_is_made_again_starts_afresh() {
    let mut world = at_work(1);
    world.add_partitions("t", 1);
    world.pass(5000);
    assert_eq!(told(beat(&mut world, "a")), [0]);
    assert_eq!(run(&mut world, &[]), [Initialize(0)]);
    assert_eq!(told(beat(&mut world, "a")), [0, 1]);
    world.delete_topic("t");
    let again = world.create_topic("t", 1);
    beat(&mut world, "a");
    assert_eq!(run(&mut world, &[]), [Initialize(-1)]);
    assert_eq!(told(beat(&mut world, "a")), [0]);
    assert_eq!(group(&world).initialized(), [(again, 0)].into_iter().collect());
}

#[test]
fn state_is_asked_for_again_after_a_failure_a_silence_and_a_fence() {
    let mut world = with_topic(2);
    join(&mut world, "a");
    run(&mut world, &[1]);
    assert_eq!((beat(&mut world, "a").heartbeat_interval_ms, world.errands.len()), (100, 0));
    world.pass(100);
    beat(&mut world, "a");
    world.pass(32_000);
    beat(&mut world, "a");
    run(&mut world, &[]);
    assert!(group(&world).initialized().is_empty(), "that errand had been given up");
    let mut fenced = world.errands.remove(0).report();
    fenced.fencing_epoch = 70;
    world.act(|shard, around| shard.hear(around, &fenced));
    world.pass(400);
    beat(&mut world, "a");
    assert_eq!(world.errands[0].state_epoch, 71);
    assert_eq!(run(&mut world, &[]), [Initialize(-1); 2]);
    assert_eq!(told(beat(&mut world, "a")), [0, 1]);
}

#[test]
fn partitions_that_kafka_has_initialised_and_not_yet_assigned_are_assigned() {
    let mut world = at_work(1);
    world.log.truncate(7);
    world.reload();
    world.pass(5000);
    assert_eq!((told(beat(&mut world, "a")), world.errands.len()), (vec![0], 0));
}

#[test]
fn an_alteration_keeps_others_out_and_its_failure_leaves_the_old_state() {
    let mut world = at_work(1);
    assert_eq!(alter(&mut world, 5).map(code_of), Some(ErrorCode::NonEmptyGroup));
    say(&mut world, "a", -1, None);
    assert_eq!(alter(&mut world, 5), None);
    assert_eq!(alter(&mut world, 6).map(code_of), Some(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(join(&mut world, "a").error_code, ErrorCode::CoordinatorLoadInProgress.code());
    assert_eq!(run(&mut world, &[0]), [Initialize(5)]);
    assert_eq!(code_of(world.late_answers.remove(0).1), ErrorCode::CoordinatorNotAvailable);
    assert_eq!((told(join(&mut world, "a")), world.errands.len()), (vec![0], 0));
}

#[test]
fn a_group_goes_only_with_all_its_state_and_its_namesake_has_higher_epochs() {
    let mut world = at_work(2);
    say(&mut world, "a", -1, None);
    for (failing, code) in [(&[1][..], ErrorCode::CoordinatorNotAvailable), (&[], ErrorCode::None)] {
        world.ask(2, Request::DeleteGroup(GROUP));
        assert_eq!(run(&mut world, failing), [Delete; 2]);
        assert_eq!(code_of(world.late_answers.remove(0).1), code);
        world.reload();
        assert_eq!(world.group().is_none(), failing.is_empty());
    }
    join(&mut world, "a");
    assert_eq!(world.errands[0].state_epoch, 5);
}

/// Everything about the group that is in records.
fn recorded(shard: &Shard) -> Option<String> {
    let Some(Group::Share(it)) = shard.group(&GROUP) else { return None };
    let epochs = (it.group_epoch, it.metadata_hash, it.assignment_epoch, it.assignment_timestamp_ms);
    Some(format!("{:?}", (epochs, &it.members, &it.targets, &it.topics, &it.inventory)))
}

fn happen(world: &mut World, drawn: u64) {
    let member = ["a", "b", "c"][(drawn >> 8) as usize % 3];
    let topics = [&["t"][..], &["u"], &["t", "u"]][(drawn >> 16) as usize % 3];
    match drawn % 16 {
        0..=2 => drop(say(world, member, 0, Some(topics))),
        3 | 4 => drop(say(world, member, -1, None)),
        5..=8 if !world.errands.is_empty() => drop(run(world, &[(drawn >> 24) as i32 & 7])),
        9 => drop(alter(world, 3)),
        10 => drop(world.ask(2, Request::DeleteGroup(GROUP))),
        11 => world.add_partitions("t", 1),
        12 if world.image.topic("u").is_some() => world.delete_topic("u"),
        12 => _ = world.create_topic("u", 2),
        13 => world.reload(),
        _ => world.pass((drawn >> 40) as i64 % 30_000),
    }
}

#[test]
fn whatever_happens_a_compacted_log_says_the_same_and_all_partitions_come_to_be_read() {
    for seed in 0..40 {
        let mut world = with_topic(1);
        for turn in 0..100_u8 {
            happen(&mut world, twox_hash::XxHash3_64::oneshot_with_seed(seed, &[turn]));
            let compacted = world.compacted();
            let kept = compacted.iter().filter(|(_, value)| value.is_some() || turn % 2 == 0);
            let loaded = World::loaded_from(kept.map(|(key, value)| (key, value)));
            assert_eq!(recorded(&loaded), recorded(&world.shard), "seed {seed}, turn {turn}");
        }
        for _ in 0..5 {
            world.pass(20_000);
            join(&mut world, "a");
            join(&mut world, "b");
            while !world.errands.is_empty() {
                run(&mut world, &[]);
            }
        }
        let read: BTreeSet<i32> =
            ["a", "b"].iter().flat_map(|member| told(join(&mut world, member))).collect();
        assert!(read.iter().eq(world.image.topic("t").unwrap().partitions.keys()), "seed {seed}: {read:?}");
    }
}
