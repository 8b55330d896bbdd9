//! The records and timers of a streams group, step by step.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, KeyValue, StreamsGroupHeartbeatRequest, Subtopology, Topology,
};

use super::threads::{CHANGELOG, REPARTITION, SOURCE, Thread, topology};
use crate::group::consumer::tests::fixture::{Fixture, GROUP};
use crate::group::streams::tasks::Role;
use crate::records::prefix;
use crate::{GroupRecord, Request, Shard};

/// The status codes of the response.
fn beat(fixture: &mut Fixture, thread: &mut Thread) -> Vec<i8> {
    let (response, _) = fixture.streams_heartbeat(thread.request());
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    thread.hear(&response);
    response.status.unwrap().iter().map(|status| status.status_code).collect()
}

/// Takes the types of the records written so far; negative for tombstones.
fn written(fixture: &mut Fixture) -> Vec<i16> {
    fixture
        .log
        .drain(..)
        .map(|(key, value)| prefix(&key).unwrap() * if value.is_some() { 1 } else { -1 })
        .collect()
}

/// One thread that runs all four tasks.
fn running() -> (Fixture, Thread) {
    let mut fixture = Fixture::new();
    let mut thread = Thread::new("m", "p");
    for topic in [SOURCE, REPARTITION, CHANGELOG] {
        fixture.create_topic(topic, 2);
    }
    beat(&mut fixture, &mut thread);
    fixture.pass(3_000);
    beat(&mut fixture, &mut thread);
    assert_eq!(thread.tasks(Role::Active).len(), 4);
    (fixture, thread)
}

#[test]
fn a_groups_life_writes_kafkas_records_in_kafkas_order() {
    let mut fixture = Fixture::new();
    let mut thread = Thread::new("m", "p");
    fixture.create_topic(SOURCE, 2);
    assert_eq!(beat(&mut fixture, &mut thread), [5, 3]);
    assert_eq!((written(&mut fixture), thread.epoch), (vec![19, 23, 17, 22], 1));
    for topic in fixture.streams_heartbeat(thread.request()).1 {
        assert_eq!((topic.num_partitions, topic.replication_factor), (2, -1));
        fixture.create_topic(&topic.name, 2);
    }
    fixture.pass(5_000);
    assert_eq!(written(&mut fixture), [21, 20]);
    assert!(beat(&mut fixture, &mut thread).is_empty());
    assert_eq!((written(&mut fixture), thread.epoch), (vec![17, 21, 20, 22], 3));
    beat(&mut fixture, &mut thread);
    assert!(fixture.log.is_empty());
    fixture.pass(45_000);
    assert_eq!(written(&mut fixture), [-22, -21, -19, 17, 20], "its session has expired");
    fixture.send(2, Request::DeleteGroup(GROUP));
    assert_eq!(written(&mut fixture), [-20, -17, -23]);
    assert_eq!(fixture.shard.next_deadline_ms(), None);
}

#[test]
fn offsets_of_source_topics_expire_only_when_the_group_is_empty_and_take_it_along() {
    let (mut fixture, thread) = running();
    assert_eq!(fixture.commit_code(thread.commit(&("0".into(), 0))), ErrorCode::None);
    fixture.now.wall_ms += fixture.settings.offsets_retention_ms;
    fixture.act(Shard::expire);
    assert!(fixture.shard.committed(&GROUP, SOURCE, 0).is_some());
    fixture.pass(45_000);
    fixture.act(Shard::expire);
    assert_eq!((fixture.shard.committed(&GROUP, SOURCE, 0), fixture.shard.group_count()), (None, 0));
}

#[test]
fn state_that_kafka_cannot_load_or_the_log_cannot_store_is_rejected_without_a_record() {
    let with = |change: fn(&mut Topology)| {
        let mut topology = topology();
        change(&mut topology);
        StreamsGroupHeartbeatRequest { topology: Some(topology), ..Thread::new("m", "p").request() }
    };
    let beyond = |it: &mut Topology| {
        it.subtopologies[0].copartition_groups =
            vec![CopartitionGroup { source_topics: vec![1], ..Default::default() }];
    };
    let tags = Some(vec![KeyValue::default(); 2]);
    let too_many_tasks = |it: &mut Topology| {
        let reads =
            |id: i32| Subtopology { subtopology_id: id.to_string().into(), ..it.subtopologies[0].clone() };
        it.subtopologies = (0..1000).map(reads).collect();
    };
    let mut fixture = Fixture::new();
    fixture.create_topic(SOURCE, 100);
    for (request, code) in [
        (with(|it| it.epoch = -1), ErrorCode::StreamsInvalidTopology),
        (with(|it| it.subtopologies[1].subtopology_id = "0".into()), ErrorCode::StreamsInvalidTopology),
        (
            with(|it| it.subtopologies[1].repartition_source_topics[0].partitions = -1),
            ErrorCode::StreamsInvalidTopology,
        ),
        (with(too_many_tasks), ErrorCode::UnknownServerError),
        (with(beyond), ErrorCode::StreamsInvalidTopology),
        (
            with(|it| it.subtopologies[0].source_topics = vec![SOURCE.into(); 200_000]),
            ErrorCode::UnknownServerError,
        ),
        (StreamsGroupHeartbeatRequest { client_tags: tags, ..with(|_| ()) }, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(fixture.streams_heartbeat(request).0.error_code, code.code());
    }
    assert!(fixture.log.is_empty() && fixture.group().is_none());
}

#[test]
fn fields_that_only_kafka_writes_are_read_and_kept() {
    let (mut fixture, mut thread) = running();
    let mut records = fixture.records_since(0);
    for record in &mut records {
        match record {
            GroupRecord::StreamsGroupMetadata(_, Some(value)) => value.stored_description_topology_epoch = 0,
            GroupRecord::StreamsGroupCurrentMemberAssignment(_, Some(value)) => {
                value.active_tasks.iter_mut().for_each(|ids| ids.assignment_epochs = None);
            }
            _ => {}
        }
    }
    fixture.log = records.iter().map(|record| record.encode().unwrap()).collect();
    fixture.reload();
    let commit = thread.commit(&("0".into(), 0));
    fixture.set_standbys(1);
    fixture.pass(1_000);
    beat(&mut fixture, &mut thread);
    assert_eq!(thread.epoch, commit.generation_id_or_member_epoch + 1);
    assert_eq!(fixture.commit_code(commit), ErrorCode::None, "a task without an epoch has the member's");
    assert_eq!(fixture.streams_group().unwrap().metadata.stored_description_topology_epoch, 0);
}
