//! While an operation of the topic `slow` waits for the disk, the brokers serve the other topics.

use std::collections::BTreeSet;

use klamm_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::offset_commit_request::OffsetCommitRequest;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_record::{BatchBuilder, Compression};
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::coordinators::groups::commit;
use crate::support::gated_pair::{GatedNode, GatedPair, Held};
use crate::support::in_process::{name_of, now_ms, produce_request};
use crate::support::{PATIENCE, eventually};

const BOTH: &[i32] = &[1, 2];
/// Records of different seconds get different segments.
const ROLLING: (&str, &str) = ("segment.ms", "500");
const NO_TIMEOUT_MS: i32 = i32::MAX;

async fn completes<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, work).await.unwrap_or_else(|_| panic!("waited in vain: {what}"))
}

async fn next(held: &mut UnboundedReceiver<Held>) -> Held {
    completes("an operation reaches the gate", held.recv()).await.unwrap()
}

fn record(topic: &str, partition: i32, second: i64) -> ProduceRequest {
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.append(now_ms() + (second - 100) * 1_000, Some(b"key"), Some(b"value"), []);
    ProduceRequest {
        timeout_ms: NO_TIMEOUT_MS,
        ..produce_request(topic, partition, -1, builder.build().unwrap())
    }
}

/// With acks=all. Returns the offset.
async fn produce(pair: &GatedPair, topic: &str, partition: i32, second: i64) -> i64 {
    let response = pair.leader.connect().call(9, &record(topic, partition, second)).await;
    let response = &response.responses[0].partition_responses[0];
    assert_eq!(name_of(response.error_code), "NONE");
    response.base_offset
}

async fn search(node: &GatedNode) -> i64 {
    let partitions = vec![ListOffsetsPartition { timestamp: 1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "slow".into(), partitions, ..Default::default() }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    node.connect().call(7, &request).await.topics[0].partitions[0].offset
}

/// These nodes share the test process's 1,024 open files, of which the test of rolls needs half.
static OPEN_FILES: tokio::sync::RwLock<()> = tokio::sync::RwLock::const_new(());

async fn start() -> GatedPair {
    let pair = GatedPair::start(&[
        ("replica.fetch.wait.max.ms", "50"),
        ("log.cleaner.backoff.ms", "20"),
        ("log.initial.task.delay.ms", "0"),
        ("log.retention.check.interval.ms", "20"),
        ("log.segment.delete.delay.ms", "0"),
    ]);
    pair.create("__consumer_offsets", 2, BOTH, &[]).await;
    pair.create("t", 1, BOTH, &[]).await;
    use_other_partitions(&pair, "nothing").await;
    pair
}

/// A replicated produce, a fetch and a commit, on connections of their own.
async fn use_other_partitions(pair: &GatedPair, held: &str) {
    let requests = async {
        let offset = produce(pair, "t", 0, 0).await;
        let mut client = pair.leader.connect();
        assert_eq!(client.read_from("t", 0, offset).await[0].0, offset);
        let request = commit("g", 0, offset);
        eventually("a commit", async || {
            client.call(9, &request).await.topics[0].partitions[0].error_code == 0
        })
        .await;
    };
    completes(&format!("other partitions are served beside: {held}"), requests).await;
}

fn has_entry(node: &GatedNode, dir: &str, start: &str) -> bool {
    node.dir
        .path()
        .join(dir)
        .read_dir()
        .unwrap()
        .any(|it| it.unwrap().file_name().to_str().unwrap().starts_with(start))
}

/// Creates, appends, rolls, searches, compacts, reads, trims and deletes.
async fn life_of_a_partition(pair: &GatedPair, node: &GatedNode, replicas: &[i32]) {
    let configs = [ROLLING, ("cleanup.policy", "compact,delete"), ("min.cleanable.dirty.ratio", "0")];
    pair.create("slow", 1, replicas, &configs).await;
    for second in 0..3 {
        produce(pair, "slow", 0, second).await;
    }
    eventually("the leader's compaction", async || search(&pair.leader).await == 1).await;
    eventually("compaction", async || {
        node.connect().read_all("slow", 0).await.first().is_some_and(|it| it.0 == 1)
    })
    .await;
    assert_eq!(pair.delete_records("slow", 0, NO_TIMEOUT_MS).await, 0);
    eventually("retention", async || !has_entry(node, "slow-0", "00000000000000000000.log")).await;
    let request = DeleteTopicsRequest {
        topic_names: vec!["slow".into()],
        timeout_ms: NO_TIMEOUT_MS,
        ..Default::default()
    };
    pair.leader.connect().call(5, &request).await;
    eventually("the removal", async || !has_entry(node, "", "slow")).await;
}

/// Holds each sync on `node` in turn, and each other of the `operations` once for each kind of file.
async fn hold_in_turn(pair: &GatedPair, node: &GatedNode, replicas: &[i32], operations: &'static [&str]) {
    let kinds = Mutex::new(BTreeSet::new());
    let mut gate = node.hold(move |operation, path| {
        let is_new = || kinds.lock().insert(format!("{operation} {path}").replace(char::is_numeric, ""));
        (path.starts_with("slow") || path.starts_with("log-start"))
            && operations.contains(&operation)
            && (operation == "sync" || is_new())
    });
    let mut seen = BTreeSet::new();
    let others = async {
        loop {
            let held = next(&mut gate).await;
            use_other_partitions(pair, &held.what).await;
            seen.insert(held.what.split(' ').next().unwrap().to_owned());
        }
    };
    tokio::select! {
        () = life_of_a_partition(pair, node, replicas) => {}
        () = others => {}
    }
    assert_eq!(Vec::from_iter(seen), operations);
}

#[tokio::test]
async fn no_operation_of_a_partition_delays_other_partitions() {
    let _share = OPEN_FILES.read().await;
    let pair = start().await;
    let all = &["create", "map", "open", "read", "remove", "rename", "stat", "sync", "truncate", "write"];
    hold_in_turn(&pair, &pair.leader, &[1], all).await;
}

/// The follower's fetch needs the reads.
#[tokio::test]
async fn no_change_of_a_leaders_files_delays_the_replication_of_other_partitions() {
    let _share = OPEN_FILES.read().await;
    let pair = start().await;
    hold_in_turn(&pair, &pair.leader, BOTH, &["create", "remove", "rename", "sync", "truncate", "write"])
        .await;
}

#[tokio::test]
async fn no_sync_of_a_follower_delays_its_fetcher() {
    let _share = OPEN_FILES.read().await;
    let pair = start().await;
    hold_in_turn(&pair, &pair.follower, BOTH, &["sync"]).await;
}

#[tokio::test]
async fn rolls_wait_for_no_sync_and_delay_no_required_flush() {
    let _alone = OPEN_FILES.write().await;
    let pair = start().await;
    pair.create("durable", 1, BOTH, &[("flush.messages", "1")]).await;
    // More than there are threads for their flushes.
    pair.create("slow", 17, BOTH, &[ROLLING, ("flush.messages", "1000")]).await;
    let append_to_all = async |second| {
        for partition in 0..17 {
            completes("a roll", produce(&pair, "slow", partition, second)).await;
        }
    };
    // After these, the first segments are durable.
    append_to_all(0).await;
    append_to_all(1).await;
    let mut gates = [&pair.leader, &pair.follower]
        .map(|node| node.hold(|operation, path| operation == "sync" && path.starts_with("slow")));
    append_to_all(2).await;
    append_to_all(3).await;
    let _held = [next(&mut gates[0]).await, next(&mut gates[1]).await];
    assert!(has_entry(&pair.follower, "slow-16", "00000000000000000003.log"));
    completes("a required flush", produce(&pair, "durable", 0, 0)).await;
}

#[tokio::test]
async fn more_writes_may_stall_than_there_are_workers() {
    let _share = OPEN_FILES.read().await;
    let pair = start().await;
    pair.create("slow", 10, BOTH, &[]).await;
    let mut gate = pair.leader.hold(|operation, path| operation == "write" && path.starts_with("slow"));
    let mut producers = Vec::new();
    let mut held = Vec::new();
    for index in 0..20 {
        // Its first append wakes the follower's fetch. The last ten wait for a partition's lock.
        let mut request = record("t", 0, 0);
        request.topic_data.append(&mut record("slow", index % 10, 0).topic_data);
        let mut producer = pair.leader.connect();
        producer.send(9, &request).await;
        producers.push(producer);
        if index < 10 {
            held.push(next(&mut gate).await);
        }
        use_other_partitions(&pair, "many writes").await;
    }
    drop((gate, held));
    for mut producer in producers {
        let response = completes("a stalled write", producer.receive::<ProduceRequest>()).await;
        assert_eq!(response.responses[1].partition_responses[0].error_code, 0);
    }
}

#[tokio::test]
async fn a_stalled_commit_delays_no_group_of_another_partition() {
    let pair = start().await;
    let request = commit("h", 0, 0);
    let mut committers: Vec<_> = (0..6).map(|_| pair.leader.connect()).collect();
    eventually("a commit", async || {
        committers[0].call(9, &request).await.topics[0].partitions[0].error_code == 0
    })
    .await;
    let mut gate =
        pair.leader.hold(|operation, path| operation == "write" && path.starts_with("__consumer_offsets-0"));
    for committer in &mut committers {
        committer.send(9, &request).await;
    }
    let held = next(&mut gate).await;
    completes("a metadata change", pair.leader.connect().set(2, "t", "retention.ms", "-1")).await;
    use_other_partitions(&pair, &held.what).await;
    drop((gate, held));
    assert_eq!(committers[5].receive::<OffsetCommitRequest>().await.topics[0].partitions[0].error_code, 0);
}

#[tokio::test]
async fn a_search_by_time_does_not_delay_the_producers_of_its_partition() {
    let pair = start().await;
    pair.create("slow", 1, &[1], &[]).await;
    produce(&pair, "slow", 0, 0).await;
    let mut gate = pair.leader.hold(|operation, path| operation == "read" && path.starts_with("slow"));
    let producer = async {
        let held = next(&mut gate).await;
        assert_eq!(completes(&held.what, produce(&pair, "slow", 0, 0)).await, 1);
        drop(gate);
    };
    assert_eq!(tokio::join!(search(&pair.leader), producer).0, 0);
}

#[tokio::test]
async fn a_follower_reports_a_log_start_offset_once_it_is_durable() {
    let pair = start().await;
    pair.create("slow", 1, BOTH, &[]).await;
    produce(&pair, "slow", 0, 0).await;
    let mut gate = pair.follower.hold(|operation, path| operation == "sync" && path.starts_with("log-start"));
    pair.delete_records("slow", 0, 0).await;
    let held = next(&mut gate).await;
    use_other_partitions(&pair, &held.what).await;
    assert_eq!(name_of(pair.delete_records("slow", 0, 0).await), "REQUEST_TIMED_OUT");
    drop((gate, held));
    assert_eq!(completes("the deletion", pair.delete_records("slow", 0, NO_TIMEOUT_MS)).await, 0);
}

#[tokio::test]
async fn a_follower_reports_records_that_need_a_flush_once_they_are_flushed() {
    let pair = start().await;
    pair.create("slow", 1, BOTH, &[("flush.messages", "1")]).await;
    produce(&pair, "slow", 0, 0).await;
    let mut gate = pair.follower.hold(|operation, path| operation == "sync" && path.starts_with("slow"));
    // The response shows that the leader has flushed it.
    pair.leader.connect().call(9, &ProduceRequest { acks: 1, ..record("slow", 0, 0) }).await;
    let held = next(&mut gate).await;
    use_other_partitions(&pair, &held.what).await;
    assert_eq!(pair.leader.connect().read_all("slow", 0).await.len(), 1);
    drop((gate, held));
    eventually("the commit", async || pair.leader.connect().read_all("slow", 0).await.len() == 2).await;
}

async fn elect_first_of(pair: &GatedPair, topic: &str, replicas: &[i32]) {
    let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: topic.into(), partitions, ..Default::default() }];
    // This node responds when it has applied the change.
    let mut client = pair.follower.connect();
    client.call_latest(&AlterPartitionReassignmentsRequest { topics, ..Default::default() }).await;
    client.call_latest(&ElectLeadersRequest { topic_partitions: None, ..Default::default() }).await;
}

#[tokio::test]
async fn a_truncation_does_not_delay_the_fetcher() {
    let pair = start().await;
    pair.create("slow", 1, BOTH, &[]).await;
    produce(&pair, "slow", 0, 0).await;
    elect_first_of(&pair, "slow", &[2, 1]).await;
    // Otherwise the node may apply both elections in one step.
    eventually("the follower leads", async || search(&pair.follower).await == 0).await;
    // The follower must remove its own leader epoch, which has no records.
    let mut gate =
        pair.follower.hold(|operation, path| operation == "sync" && path.starts_with("slow-0/leader-epoch"));
    elect_first_of(&pair, "slow", BOTH).await;
    let held = next(&mut gate).await;
    use_other_partitions(&pair, &held.what).await;
    drop((gate, held));
    assert_eq!(completes("replication resumes", produce(&pair, "slow", 0, 0)).await, 1);
}

#[tokio::test]
async fn a_new_fetch_session_does_not_wait_for_a_stalled_partition() {
    let pair = start().await;
    pair.create("slow", 1, BOTH, &[]).await;
    pair.create("moved", 1, &[2, 1], &[]).await;
    produce(&pair, "slow", 0, 0).await;
    let mut gate = pair.leader.hold(|operation, path| operation == "write" && path.starts_with("slow"));
    let others = async {
        let held = next(&mut gate).await;
        // A new leader makes the follower cancel its fetch.
        elect_first_of(&pair, "moved", BOTH).await;
        let is_written = async || {
            pair.leader.connect().call(9, &record("moved", 0, 0)).await.responses[0].partition_responses[0]
                .error_code
                == 0
        };
        completes(&held.what, eventually("the new leader replicates", is_written)).await;
        drop(gate);
    };
    assert_eq!(tokio::join!(produce(&pair, "slow", 0, 0), others).0, 1);
}

#[tokio::test]
async fn the_deletion_of_a_topic_ends_its_flushes() {
    let pair = start().await;
    pair.create("slow", 1, &[1], &[("flush.messages", "1")]).await;
    let mut gate = pair.leader.hold(|operation, path| operation == "sync" && path.starts_with("slow"));
    let (mut producer, mut admin) = (pair.leader.connect(), pair.leader.connect());
    producer.send(9, &record("slow", 0, 0)).await;
    let first = next(&mut gate).await;
    admin
        .send(
            5,
            &DeleteTopicsRequest {
                topic_names: vec!["slow".into()],
                timeout_ms: NO_TIMEOUT_MS,
                ..Default::default()
            },
        )
        .await;
    let response = completes("the producer's error", producer.receive::<ProduceRequest>()).await;
    assert_ne!(response.responses[0].partition_responses[0].error_code, 0);
    drop(first);
    eventually("the removal", async || !has_entry(&pair.leader, "", "slow")).await;
}

#[tokio::test]
async fn a_fetch_without_a_session_does_not_wait_at_the_end_of_a_stalled_partition() {
    let pair = start().await;
    pair.create("slow", 1, &[1], &[]).await;
    produce(&pair, "slow", 0, 0).await;
    let mut gate = pair.leader.hold(|operation, path| operation == "write" && path.starts_with("slow"));
    let consumer = async {
        let held = next(&mut gate).await;
        assert_eq!(completes(&held.what, pair.leader.connect().read_from("slow", 0, 1)).await, []);
        drop(gate);
    };
    assert_eq!(tokio::join!(produce(&pair, "slow", 0, 0), consumer).0, 1);
}
