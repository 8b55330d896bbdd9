//! The brokers of commands, each of which continues after the last. After a power cut, what a finished one has written is there,
//! and no producer id is given out twice. Logs that none of them has opened are as they were.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, Opening, RunningNode};
use klamm_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_test_support::faulty_disk::FaultyDisk;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::broker::{connect, exists};
use super::{Count, cuts, seeds};
use crate::support::in_process::{batch, idempotent};

/// The rounds of syncs in all threads. A command waits for fewer: its logs and the metadata log are closed at once, and only on this
/// disk is a new log's folder synced in the background.
const RECORD_ROUNDS: u64 = 4;
const NEW_TOPIC_ROUNDS: u64 = 12;
const NEW_DIRECTORY_ROUNDS: u64 = 22;

/// With the numbers of the disk's changes after which it had its producer id, and had finished.
struct Run {
    producer_id: i64,
    began_at: u64,
    ended_at: u64,
    /// What `t` had before it.
    found: Vec<Vec<u8>>,
}

async fn start(disk: &Arc<FaultyDisk>) -> RunningNode {
    let config = BrokerConfig::load(Layers { dirs: vec!["/data".into()], ..Layers::default() }).unwrap().0;
    let options = NodeOptions::new(config.for_command());
    let (disk, opening) = (Arc::<FaultyDisk>::clone(disk), Opening::AtFirstUse { is_writable: |_| true });
    RunningNode::start(NodeOptions { disk, listens: false, opening, ..options }).await.unwrap()
}

/// Adds `trimmed`, of whose three records the first is deleted, and `empty`, whose files are never synced.
async fn add_bystanders(disk: &Arc<FaultyDisk>, empty_partitions: i32) {
    let broker = start(disk).await;
    let mut client = connect(&broker);
    client.create_topic("trimmed", 1, &[]).await;
    client.produce("trimmed", 0, batch([&b"a"[..], b"b", b"c"])).await;
    let partitions = vec![DeleteRecordsPartition { offset: 1, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "trimmed".into(), partitions, ..Default::default() }];
    client.call_latest(&DeleteRecordsRequest { topics, timeout_ms: 10_000, ..Default::default() }).await;
    client.create_topic("empty", empty_partitions, &[]).await;
    broker.shutdown().await.unwrap();
}

/// Starts a second broker if the first asks for that, as a command does.
async fn are_bystanders_intact(disk: &Arc<FaultyDisk>) -> bool {
    for _ in 0..2 {
        let broker = start(disk).await;
        let mut client = connect(&broker);
        let mut codes = Vec::new();
        for (topic, offset) in [("trimmed", 0), ("trimmed", 1), ("trimmed", 3), ("empty", 0)] {
            codes.push(client.fetch_code(topic, 0, offset).await);
        }
        let has_failed = timeout(Duration::ZERO, broker.failed()).await.is_ok();
        broker.shutdown().await.unwrap();
        if !has_failed {
            return codes == ["OFFSET_OUT_OF_RANGE", "NONE", "NONE", "NONE"];
        }
    }
    false
}

async fn run(disk: &Arc<FaultyDisk>, topics: &[&str], value: &str) -> Run {
    let broker = start(disk).await;
    let mut client = connect(&broker);
    for topic in topics {
        if !exists(&mut client, topic).await {
            client.create_topic(topic, 1, &[]).await;
        }
    }
    let found = client.read_from("t", 0, 0).await.into_iter().map(|(_, value)| value).collect::<Vec<_>>();
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let producer_id = client.call_latest(&request).await.producer_id;
    let began_at = disk.changes();
    let response = client.produce("t", 0, idempotent((producer_id, 0), 0, &[value.as_bytes()])).await;
    assert_eq!((response.error_code, response.base_offset), (0, found.len() as i64));
    broker.shutdown().await.unwrap();
    Run { producer_id, began_at, ended_at: disk.changes(), found }
}

#[test]
fn commands_that_continue_after_each_other_survive_a_power_cut_at_every_call() {
    let (runtime, disk) = (Runtime::new().unwrap(), FaultyDisk::new());
    let mut runs = vec![runtime.block_on(run(&disk, &["t"], "0"))];
    assert!(disk.rounds() <= NEW_DIRECTORY_ROUNDS, "{} rounds", disk.rounds());
    runtime.block_on(add_bystanders(&disk, 1));
    disk.record();
    for (number, topic) in (1..).zip(["t", "t", "u", "t"]) {
        let (syncs, rounds) = (disk.syncs(), disk.rounds());
        runs.push(runtime.block_on(run(&disk, &[topic], &number.to_string())));
        assert!(topic == "u" || disk.syncs() - syncs <= 10, "{} syncs", disk.syncs() - syncs);
        let rounds_max = if topic == "u" { NEW_TOPIC_ROUNDS } else { RECORD_ROUNDS };
        assert!(disk.rounds() - rounds <= rounds_max, "{} rounds for {topic}", disk.rounds() - rounds);
    }
    assert!(runs.iter().map(|it| it.producer_id).eq(0..5));
    let mut count = Count { workloads: 1, ..Count::default() };
    for moment in disk.crash_points() {
        count.moments += 1;
        for (moment, survival) in cuts(&moment, seeds(1)) {
            count.restarts += 1;
            let disk = moment.restart(survival);
            let Run { producer_id, found, .. } = runtime.block_on(run(&disk, &["t"], "later"));
            let is_sampled = seeds(0) > 0 || count.restarts.is_multiple_of(11);
            if is_sampled && !runtime.block_on(are_bystanders_intact(&disk)) {
                count.broken.push(format!("{moment:?}, {survival:?}: a closed log has changed"));
            }
            let is_reused =
                runs.iter().any(|it| it.began_at < moment.change && it.producer_id >= producer_id);
            let finished = runs.iter().filter(|it| it.ended_at < moment.change).count();
            let is_in_order =
                (0..).zip(&found).all(|(number, value)| *value == number.to_string().as_bytes());
            if is_reused || found.len() < finished || !is_in_order {
                count
                    .broken
                    .push(format!("{moment:?}, {survival:?}: producer {producer_id} after {found:?}"));
            }
        }
    }
    count.finish("commands");
}

#[tokio::test]
async fn a_command_makes_no_call_for_a_log_that_it_does_not_use() {
    const PARTITIONS: u64 = 40;
    let mut calls = Vec::new();
    for partitions in [1, PARTITIONS as i32] {
        let disk = FaultyDisk::new();
        add_bystanders(&disk, partitions).await;
        run(&disk, &["t"], "0").await;
        let before = disk.calls();
        run(&disk, &["t"], "1").await;
        calls.push(disk.calls() - before);
    }
    assert!(calls[1] < calls[0] + PARTITIONS / 2, "{calls:?}");
}
