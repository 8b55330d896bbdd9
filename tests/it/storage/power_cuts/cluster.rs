//! A broker joins a cluster, and takes a replica from the other one.

use std::sync::Arc;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use klamm_storage::Disk as _;
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};

use super::broker::connect;
use crate::support::eventually;
use crate::support::ports::free_port;
use crate::support::power_failures::contents;

const METADATA: &str = "/data/__cluster_metadata-0";
const FIRST_SEGMENT: &str = "00000000000000000000.log";

/// Node 1 is the controller, and keeps little of its metadata log.
async fn start(id: i32, controller_port: u16, disk: &Arc<FaultyDisk>) -> RunningNode {
    let mut listeners = format!("PLAINTEXT://127.0.0.1:{}", free_port());
    if id == 1 {
        listeners += &format!(",CONTROLLER://127.0.0.1:{controller_port}");
    }
    let settings = [
        ("process.roles", if id == 1 { "broker,controller" } else { "broker" }),
        ("node.id", &id.to_string()),
        ("controller.quorum.voters", &format!("1@127.0.0.1:{controller_port}")),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", &listeners),
        ("controlled.shutdown.enable", "false"),
        ("metadata.log.max.record.bytes.between.snapshots", if id == 1 { "600" } else { "1000000" }),
        ("metadata.log.segment.ms", "1"),
        ("metadata.max.retention.bytes", "1"),
        // A checkpoint would sync the directory.
        ("replica.high.watermark.checkpoint.interval.ms", "3600000"),
        ("log.flush.offset.checkpoint.interval.ms", "3600000"),
        ("log.flush.start.offset.checkpoint.interval.ms", "3600000"),
        ("log.initial.task.delay.ms", "3600000"),
    ];
    let flags = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    let config =
        BrokerConfig::load(Layers { flags, dirs: vec!["/data".into()], ..Layers::default() }).unwrap().0;
    RunningNode::start(NodeOptions { disk: disk.clone(), ..NodeOptions::new(config) }).await.unwrap()
}

async fn move_to_second(node: &RunningNode) {
    let partitions = vec![ReassignablePartition { replicas: Some(vec![2]), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: "t0".into(), partitions, ..Default::default() }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    assert_eq!(connect(node).call_latest(&request).await.responses[0].partitions[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetched_snapshot_is_durable_before_it_replaces_the_log_and_a_removed_replica_does_not_return() {
    let (port, first_disk, disk) = (free_port(), FaultyDisk::new(), FaultyDisk::new());
    let first = start(1, port, &first_disk).await;
    let mut client = connect(&first);
    for number in 0.. {
        client.create_topic(&format!("t{number}"), 1, &[]).await;
        if !first_disk.files(METADATA.as_ref()).iter().any(|path| path.ends_with(FIRST_SEGMENT)) {
            break;
        }
    }
    disk.record();
    let second = start(2, port, &disk).await;
    let moments = disk.crash_points();
    let begins_later =
        |call: &str| call.starts_with("create") && call.ends_with(".log") && !call.ends_with(FIRST_SEGMENT);
    let restart = moments.iter().find(|it| it.call.contains(METADATA) && begins_later(&it.call)).unwrap();
    let fetched = contents(&restart.restart(Survival::Everything), METADATA, ".checkpoint");
    assert!(!fetched.is_empty());
    assert!(contents(&restart.restart(Survival::Nothing), METADATA, ".checkpoint") == fetched);

    let has_replica = |disk: &FaultyDisk| disk.stat("/data/t0-0".as_ref()).unwrap().is_some();
    first_disk.sync_dir("/data".as_ref()).unwrap();
    move_to_second(&first).await;
    eventually("the replica has moved", async || !has_replica(&first_disk)).await;
    eventually("it does not return", async || !has_replica(&first_disk.restart(Survival::Nothing))).await;
    second.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
}
