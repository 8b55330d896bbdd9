//! A disk that fails takes its own partitions along, and nothing else.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_protocol::Str;
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use klamm_protocol::messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_storage::Disk;
use klamm_storage::disk::DiskSpace;
use klamm_test_support::faulty_disk::FaultyDisk as MemoryDisk;

use crate::support::eventually;
use crate::support::hostile_disk::{Faults, FaultyDisk};
use crate::support::in_process::{Client, TestBroker, batch, name_of, produce_request};

/// A broker on directories that `faults` rules over.
async fn broker(dirs: usize) -> (TestBroker, Arc<Faults>) {
    let disk = FaultyDisk::new();
    let faults = Arc::clone(&disk.faults);
    let wrap = move |_| Arc::<FaultyDisk>::clone(&disk) as Arc<dyn Disk>;
    (TestBroker::on(dirs, &[], wrap).await, faults)
}

/// The partition of `t` that lies in the second directory, and the one that does not.
fn lies_in_second(broker: &TestBroker) -> (i32, i32) {
    let is_there = broker.dir_at(1).join("t-0").exists();
    if is_there { (0, 1) } else { (1, 0) }
}

async fn fetch_code(client: &mut Client, partition: i32) -> &'static str {
    let requested = FetchPartition { partition, partition_max_bytes: 1_000, ..FetchPartition::default() };
    let topic = FetchTopic { topic: Str::from("t"), partitions: vec![requested], ..FetchTopic::default() };
    let response = client.call(12, &FetchRequest { topics: vec![topic], ..FetchRequest::default() }).await;
    name_of(response.responses[0].partitions[0].error_code)
}

#[tokio::test]
async fn kafka_10778_a_failed_write_takes_the_directory_offline_and_the_other_serves_on() {
    let (mut broker, faults) = broker(2).await;
    let mut client = broker.connect();
    client.create_topic("t", 2, &[]).await;
    let (sick, well) = lies_in_second(&broker);
    for partition in [sick, well] {
        assert_eq!(client.produce("t", partition, batch([&b"x"[..]])).await.error_code, 0);
    }
    *faults.below.lock() = broker.dir_at(1).to_owned();
    faults.writes.store(true, Ordering::Relaxed);
    let rejected = client.produce("t", sick, batch([&b"y"[..]])).await;
    assert_eq!(name_of(rejected.error_code), "KAFKA_STORAGE_ERROR");
    faults.writes.store(false, Ordering::Relaxed);
    let rejected = client.produce("t", sick, batch([&b"y"[..]])).await;
    assert_eq!(name_of(rejected.error_code), "KAFKA_STORAGE_ERROR", "nobody tries again");
    assert_eq!(fetch_code(&mut client, sick).await, "KAFKA_STORAGE_ERROR");
    assert_eq!(client.produce("t", well, batch([&b"y"[..]])).await.base_offset, 1);
    assert_eq!(fetch_code(&mut client, well).await, "NONE");

    let metadata = client.call_latest(&MetadataRequest { topics: None, ..MetadataRequest::default() }).await;
    let request = DescribeTopicPartitionsRequest {
        response_partition_limit: 10,
        ..DescribeTopicPartitionsRequest::default()
    };
    let described = client.call_latest(&request).await;
    for (partition, reported) in [(sick, ("LEADER_NOT_AVAILABLE", -1, vec![1])), (well, ("NONE", 1, vec![]))]
    {
        let it = metadata.topics[0].partitions.iter().find(|it| it.partition_index == partition).unwrap();
        assert_eq!((name_of(it.error_code), it.leader_id, it.offline_replicas.clone()), reported);
        let it = described.topics[0].partitions.iter().find(|it| it.partition_index == partition).unwrap();
        let reported = ("NONE", reported.1, reported.2);
        assert_eq!((name_of(it.error_code), it.leader_id, it.offline_replicas.clone()), reported);
    }

    let request = DescribeLogDirsRequest { topics: None, ..DescribeLogDirsRequest::default() };
    let codes: Vec<&str> =
        client.call_latest(&request).await.results.iter().map(|dir| name_of(dir.error_code)).collect();
    assert_eq!(codes, ["NONE", "KAFKA_STORAGE_ERROR"]);
    assert!(broker.try_stop().await.is_err(), "a directory that failed is not left clean");
    assert!(broker.dir_at(0).join(".kafka_cleanshutdown").exists());
    assert!(!broker.dir_at(1).join(".kafka_cleanshutdown").exists());
}

#[tokio::test]
async fn a_failed_sync_is_reported_and_never_tried_again() {
    let (broker, faults) = broker(2).await;
    let mut client = broker.connect();
    client.create_topic("t", 2, &[("flush.messages", "1")]).await;
    let (sick, well) = lies_in_second(&broker);
    *faults.below.lock() = broker.dir_at(1).to_owned();
    faults.syncs.store(true, Ordering::Relaxed);
    client.send(9, &produce_request("t", sick, -1, batch([&b"x"[..]]))).await;
    let response = client.receive::<ProduceRequest>().await;
    let reply = &response.responses[0].partition_responses[0];
    assert_eq!(name_of(reply.error_code), "KAFKA_STORAGE_ERROR");
    faults.syncs.store(false, Ordering::Relaxed);
    let again = client.produce("t", sick, batch([&b"x"[..]])).await;
    assert_eq!(name_of(again.error_code), "KAFKA_STORAGE_ERROR");
    assert_eq!(client.produce("t", well, batch([&b"x"[..]])).await.error_code, 0);
}

/// Eligible leaders and in-sync replicas of each partition of `t`.
async fn eligible(client: &mut Client) -> Vec<(i32, Vec<i32>, Vec<i32>)> {
    let request = DescribeTopicPartitionsRequest {
        response_partition_limit: 10,
        ..DescribeTopicPartitionsRequest::default()
    };
    let described = client.call_latest(&request).await;
    let partitions = described.topics[0].partitions.iter();
    partitions
        .map(|it| {
            let eligible = it.eligible_leader_replicas.clone().unwrap_or_default();
            (it.leader_id, it.isr_nodes.clone(), eligible)
        })
        .collect()
}

#[tokio::test]
async fn a_failed_directory_is_recorded_and_leads_again_once_it_is_back() {
    let (mut broker, faults) = broker(2).await;
    let mut client = broker.connect();
    client.create_topic("t", 2, &[]).await;
    let (sick, well) = lies_in_second(&broker);
    client.produce("t", sick, batch([&b"x"[..]])).await;
    *faults.below.lock() = broker.dir_at(1).to_owned();
    faults.writes.store(true, Ordering::Relaxed);
    client.produce("t", sick, batch([&b"y"[..]])).await;
    let lost = (-1, vec![], vec![1]);
    let leads = (1, vec![1], vec![]);
    // The response to the producer does not wait for the record.
    let recorded = eventually("the failure is recorded", async || {
        Some(eligible(&mut client).await).filter(|recorded| recorded[sick as usize] == lost)
    })
    .await;
    assert_eq!(recorded[well as usize], leads);
    let _ = broker.try_stop().await;
    faults.writes.store(false, Ordering::Relaxed);
    broker.restart_stopped().await;
    let mut client = broker.connect();
    assert_eq!(eligible(&mut client).await, [leads.clone(), leads]);
    assert_eq!(client.produce("t", sick, batch([&b"y"[..]])).await.base_offset, 1);
}

#[tokio::test]
async fn a_full_disk_takes_no_records_keeps_those_it_has_and_lets_topics_be_deleted() {
    const MIB: u64 = 1 << 20;
    let disk = MemoryDisk::new();
    let space = |usable_mib: u64| DiskSpace { total_bytes: 1_000 * MIB, usable_bytes: usable_mib * MIB };
    let wrap = {
        let disk = Arc::clone(&disk);
        move |_| Arc::<MemoryDisk>::clone(&disk) as Arc<dyn Disk>
    };
    let mut broker = TestBroker::on(1, &[], wrap).await;
    let mut client = broker.connect();
    client.create_topic("full", 1, &[]).await;
    client.create_topic("other", 1, &[]).await;
    assert_eq!(client.produce("other", 0, batch([&b"kept"[..]])).await.error_code, 0);
    disk.set_space(space(10));
    // Whoever has written a lot is looked at again; a start looks at once.
    broker.restart().await;
    let mut client = broker.connect();
    let rejected = client.produce("full", 0, batch([&b"x"[..]])).await;
    assert_eq!(name_of(rejected.error_code), "KAFKA_STORAGE_ERROR");
    let why = rejected.error_message.as_deref().unwrap_or_default();
    assert!(why.contains("the disk is full") && why.contains("delete topics"), "{why}");
    let topic = DeleteTopicState { name: Some(Str::from("full")), ..DeleteTopicState::default() };
    let request = DeleteTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(client.call_latest(&request).await.responses[0].error_code, 0);
    assert_eq!(client.read_all("other", 0).await, [(0, b"kept".to_vec())]);
    disk.set_space(space(500));
    assert_eq!(client.produce("other", 0, batch([&b"more"[..]])).await.base_offset, 1);
}
