//! The brokers of commands, each of which continues after the last. After a power cut, what a finished one has written is there,
//! and no producer id is given out twice.

use std::sync::Arc;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_test_support::faulty_disk::FaultyDisk;
use tokio::runtime::Runtime;

use super::broker::{connect, exists};
use super::{Count, cuts, seeds};
use crate::support::in_process::idempotent;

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

async fn run(disk: &Arc<FaultyDisk>, topics: &[&str], value: &str) -> Run {
    let config = BrokerConfig::load(Layers { dirs: vec!["/data".into()], ..Layers::default() }).unwrap().0;
    let options = NodeOptions::new(config.for_command());
    let options = NodeOptions { disk: Arc::<FaultyDisk>::clone(disk), listens: false, ..options };
    let broker = RunningNode::start(options).await.unwrap();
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
            let Run { producer_id, found, .. } =
                runtime.block_on(run(&moment.restart(survival), &["t"], "later"));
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
