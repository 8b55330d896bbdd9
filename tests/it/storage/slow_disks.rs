//! While one partition waits for its disk, the broker serves the others.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::produce_request::ProduceRequest;

use super::log::hostile::FaultyDisk;
use crate::coordinators::groups::{commit, ready};
use crate::support::eventually;
use crate::support::in_process::{Client, TestBroker, batch, produce_request};

/// A produce, a fetch and a commit.
async fn use_other_partitions(client: &mut Client) {
    let offset = client.produce("t", 0, batch([&b"other"[..]])).await.base_offset;
    assert_eq!(client.read_from("t", 0, offset).await, [(offset, b"other".to_vec())]);
    let request = commit("g", 0, offset);
    eventually("a commit", async || client.call(9, &request).await.topics[0].partitions[0].error_code == 0)
        .await;
}

/// With one worker, whatever blocks it stops every connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_search_by_time_delays_only_the_requests_for_its_partition() {
    let disk = FaultyDisk::new();
    let faults = Arc::clone(&disk.faults);
    let mut broker = TestBroker::on(1, &[("offsets.topic.num.partitions", "1")], move |_| disk.clone()).await;
    let mut other = ready(&broker).await;
    other.create_topic("t", 1, &[]).await;
    other.create_topic("cold", 1, &[]).await;
    other.produce("cold", 0, batch([&b"old"[..]])).await;
    use_other_partitions(&mut other).await;

    *faults.below.lock() = broker.dir().join("cold-0");
    faults.holds_reads.store(true, Ordering::Relaxed);
    let (mut searcher, mut producer) = (broker.connect(), broker.connect());
    let partitions = vec![ListOffsetsPartition { timestamp: 1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: "cold".into(), partitions, ..Default::default() }];
    searcher.send(7, &ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }).await;
    eventually("the search reads", async || faults.reads_held.load(Ordering::Relaxed) > 0).await;
    // This one waits for the partition's lock.
    producer.send(9, &produce_request("cold", 0, 1, batch([&b"new"[..]]))).await;
    use_other_partitions(&mut other).await;

    faults.holds_reads.store(false, Ordering::Relaxed);
    assert_eq!(searcher.receive::<ListOffsetsRequest>().await.topics[0].partitions[0].offset, 0);
    assert_eq!(producer.receive::<ProduceRequest>().await.responses[0].partition_responses[0].base_offset, 1);
    broker.stop().await;
}
