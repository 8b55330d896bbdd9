//! `controller_mutation_rate`.

use klamm_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use klamm_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use klamm_protocol::messages::create_topics_response::CreateTopicsResponse;
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;

use super::*;
use crate::client_quotas::alter;
use crate::topic_changes::{create_partitions, delete};

/// A cluster in which anna may create or delete one partition per second, with a burst of eleven.
fn limited() -> Cluster {
    let mut cluster = Cluster::with_brokers(1);
    let anna =
        EntityData { entity_type: "user".into(), entity_name: Some("anna".into()), ..Default::default() };
    let op = OpData { key: "controller_mutation_rate".into(), value: 1.0, ..Default::default() };
    let entry = EntryData { entity: vec![anna], ops: vec![op], ..Default::default() };
    let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    cluster.decide(|context| alter(context, &request));
    cluster
}

/// A request for topics with these partition counts.
fn topics(topics: &[(&str, i32)]) -> CreateTopicsRequest {
    let topic = |&(name, num_partitions): &(&str, i32)| CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    CreateTopicsRequest { topics: topics.iter().map(topic).collect(), ..Default::default() }
}

/// The topics' error codes and the throttle time.
fn outcome(response: &CreateTopicsResponse) -> (Vec<i16>, i32) {
    (response.topics.iter().map(|topic| topic.error_code).collect(), response.throttle_time_ms)
}

const LATER: i16 = ErrorCode::ThrottlingQuotaExceeded as i16;

#[test]
fn mutations_are_rejected_while_the_quota_is_exceeded() {
    let mut cluster = limited();
    let valid = CreateTopicsRequest { validate_only: true, ..topics(&[("v", 1_000)]) };
    assert_eq!(outcome(&cluster.decide_as("anna", 7, create, &valid)), (vec![0], 0), "looking is free");
    let bad = topics(&[("..", 1_000), ("x", 0)]);
    assert_eq!(cluster.decide_as("anna", 7, create, &bad).throttle_time_ms, 0, "and so is a mistake");
    let three = topics(&[("a", 10), ("b", 3), ("c", 1)]);
    assert_eq!(outcome(&cluster.decide_as("anna", 7, create, &three)), (vec![0, 0, LATER], 2_000));
    assert!(cluster.image.topic("c").is_none());
    assert_eq!(outcome(&cluster.decide_as("bert", 7, create, &topics(&[("d", 100)]))), (vec![0], 0));
    cluster.elapsed_ms += 1_999;
    assert_eq!(outcome(&cluster.decide_as("anna", 7, create, &topics(&[("c", 1)]))), (vec![LATER], 1));
    cluster.elapsed_ms += 1;
    assert_eq!(outcome(&cluster.decide_as("anna", 7, create, &topics(&[("c", 1)]))), (vec![0], 0));
}

#[test]
fn old_request_versions_succeed_and_are_throttled() {
    for (version, is_strict) in [(2, false), (5, false), (6, true), (7, true)] {
        let mut cluster = limited();
        assert_eq!(outcome(&cluster.decide_as("anna", version, create, &topics(&[("a", 12)]))).0, [0]);
        let (codes, wait_ms) = outcome(&cluster.decide_as("anna", version, create, &topics(&[("b", 4)])));
        let expected = if is_strict { (vec![LATER], 1_000) } else { (vec![0], 5_000) };
        assert_eq!((codes, wait_ms), expected, "version {version}");
    }
}

#[test]
fn deleted_and_added_partitions_count_as_well() {
    for (version, is_strict) in [(2, false), (3, true)] {
        let mut cluster = limited();
        cluster.create("t", &[&[1], &[1]], &[]);
        let mut grow = |count| {
            let topic =
                CreatePartitionsTopic { name: "t".into(), count, assignments: None, ..Default::default() };
            let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
            let response = cluster.decide_as("anna", version, create_partitions, &request);
            (response.results[0].error_code, response.throttle_time_ms)
        };
        // Twelve more, and then one.
        assert_eq!(grow(14), (0, if is_strict { 0 } else { 1_000 }));
        assert_eq!(grow(15), if is_strict { (LATER, 1_000) } else { (0, 2_000) });
    }
    for (version, is_strict) in [(4, false), (5, true)] {
        let mut cluster = limited();
        for name in ["a", "b"] {
            cluster.create(name, &[&[1][..]; 12], &[]);
        }
        let mut drop = |name: &str| {
            let request = DeleteTopicsRequest { topic_names: vec![name.into()], ..Default::default() };
            let response = cluster.decide_as("anna", version, delete, &request);
            (response.responses[0].error_code, response.throttle_time_ms)
        };
        assert_eq!(drop("a"), (0, if is_strict { 0 } else { 1_000 }));
        assert_eq!(drop("b"), if is_strict { (LATER, 1_000) } else { (0, 13_000) });
    }
}
