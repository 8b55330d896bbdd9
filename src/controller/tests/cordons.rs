//! Cordoned log directories, and the directory ids with a special meaning.

use klamm_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use klamm_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::*;
use crate::placement::is_online;
use crate::{LOST_DIRECTORY, configs, reassignments, topic_changes};

fn cordon(cluster: &mut Cluster, broker: i32, directories: &[Uuid]) {
    cluster.beat_with(&BrokerHeartbeatRequest {
        broker_id: broker,
        broker_epoch: cluster.epoch_of(broker),
        current_metadata_offset: cluster.image.end_offset().0,
        cordoned_log_dirs: Some(directories.to_vec()),
        ..Default::default()
    });
}

/// Adds a partition to topic `t`, on `broker` or wherever the controller places it.
fn add_partition(cluster: &mut Cluster, broker: Option<i32>) -> ErrorCode {
    let count = cluster.image.topic("t").unwrap().partitions.len() as i32 + 1;
    let assignments =
        broker.map(|id| vec![CreatePartitionsAssignment { broker_ids: vec![id], ..Default::default() }]);
    let topic = CreatePartitionsTopic { name: "t".into(), count, assignments, ..Default::default() };
    let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
    let response = cluster.decide(|context| topic_changes::create_partitions(context, &request));
    ErrorCode::from_wire(response.results[0].error_code)
}

fn reassign(cluster: &mut Cluster, replicas: &[i32]) -> ErrorCode {
    let partition = ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() };
    let topic = ReassignableTopic { name: "t".into(), partitions: vec![partition], ..Default::default() };
    let request = AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
    let response = cluster.decide(|context| reassignments::alter(context, &request));
    ErrorCode::from_wire(response.responses[0].partitions[0].error_code)
}

#[test]
fn a_broker_takes_replicas_until_its_last_directory_is_cordoned() {
    let mut cluster = Cluster::with_brokers(1);
    let mut second = cluster.registration(2, -1);
    second.log_dirs.push(directory_of(9));
    cluster.start_with(&second);
    cluster.create("t", &[&[2]], &[]);
    cordon(&mut cluster, 2, &[directory_of(2)]);
    assert_eq!(add_partition(&mut cluster, Some(2)), ErrorCode::None);
    cordon(&mut cluster, 2, &[directory_of(2), directory_of(9)]);
    let end = cluster.image.end_offset();
    cordon(&mut cluster, 2, &[directory_of(9), directory_of(2)]);
    cluster.beat(2);
    assert_eq!(cluster.image.end_offset(), end, "neither another order nor silence is a change");
    assert_eq!(add_partition(&mut cluster, Some(2)), ErrorCode::InvalidReplicaAssignment);
    for index in 2..4 {
        assert_eq!(add_partition(&mut cluster, None), ErrorCode::None);
        assert_eq!(cluster.partition("t", index).replicas, [1]);
    }
    assert_eq!(reassign(&mut cluster, &[1, 2]), ErrorCode::InvalidReplicaAssignment);
    cordon(&mut cluster, 1, &[directory_of(1)]);
    assert_eq!(add_partition(&mut cluster, None), ErrorCode::InvalidReplicationFactor);
    cordon(&mut cluster, 1, &[]);
    assert_eq!(add_partition(&mut cluster, None), ErrorCode::None);
    assert_eq!(reassign(&mut cluster, &[1]), ErrorCode::None);
}

#[test]
fn cordons_need_their_metadata_version() {
    for (level, expected) in [(29, ErrorCode::InvalidConfig), (30, ErrorCode::None)] {
        let mut cluster = Cluster::at_level(level, true);
        cluster.start(1);
        let config = AlterableConfig {
            name: "cordoned.log.dirs".into(),
            value: Some("/a".into()),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type: 4,
            resource_name: "1".into(),
            configs: vec![config],
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = cluster.decide(|context| configs::alter_incrementally(context, &request));
        assert_eq!(ErrorCode::from_wire(response.responses[0].error_code), expected);
        cordon(&mut cluster, 1, &[directory_of(1)]);
        assert_eq!(cluster.image.broker(1).unwrap().cordoned_log_dirs.is_some(), level == 30);
    }
}

#[test]
fn a_replica_that_kafka_has_left_unassigned_is_not_lost() {
    let online = [directory_of(1), directory_of(2)];
    assert!(is_online(Uuid::ONE, &online) && is_online(Uuid::ZERO, &online));
    assert!(!is_online(LOST_DIRECTORY, &online));
    assert_eq!(LOST_DIRECTORY.to_string(), "AAAAAAAAAAAAAAAAAAAAAg");
}
