//! What a partition owes its disk, whoever appends to it or cuts it: the leader's callers and the follower's alike.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_config::TopicConfig;
use klamm_metadata::PartitionRegistration;
use klamm_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use klamm_record::{BatchBuilder, Compression, assign_offsets};
use klamm_replication::{
    Acks, Durability, FetchPosition, FetchedData, FollowerAppend, LogOffsets, Partition, PartitionError,
    ReplicaContext,
};
use klamm_storage::checkpoint::parse_offsets;
use klamm_storage::{Checkpoint, FlushKind, Log, LogDirContext, LogOptions, RealDisk};
use klamm_types::{BrokerId, ManualClock, Offset, TopicPartition, Uuid};

use crate::support::eventually;
use crate::support::gated_pair::GatedPair;
use crate::support::in_process::{self, name_of};
use crate::support::nodes::Nodes;

const NOW_MS: i64 = 1_800_000_000_000;

/// The replica of node 1, with segments of a few batches.
struct Replica {
    partition: Arc<Partition>,
    surroundings: Arc<ReplicaContext>,
    _dir: tempfile::TempDir,
}

impl Replica {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let id = TopicPartition::from_dir_name("t-0").unwrap();
        let options = LogOptions { segment_bytes: 500, ..LogOptions::default() };
        let home = LogDirContext::new(RealDisk::new());
        let log = Log::create(&home, &dir.path().join("t-0"), id.clone(), None, options, NOW_MS).unwrap();
        let surroundings = Arc::new(ReplicaContext::new(BrokerId(1), ManualClock::new(NOW_MS)));
        // Nobody waits there: the test looks into it.
        surroundings.flushes(FlushKind::Background).close();
        let config = Arc::new(TopicConfig::default());
        let partition = Partition::new(id, Uuid::ONE, Arc::clone(&surroundings), config, log);
        Self { partition, surroundings, _dir: dir }
    }

    fn assume(&self, leader: i32, leader_epoch: i32) {
        let registration = PartitionRegistration {
            replicas: vec![1, 2],
            isr: vec![1, 2],
            leader,
            leader_epoch,
            ..PartitionRegistration::default()
        };
        assert!(self.partition.become_leader_or_follower(&registration));
    }

    fn position(&self) -> FetchPosition {
        self.partition.position().unwrap()
    }

    /// Takes a batch from its leader.
    fn fetch(&self) {
        let position = self.position();
        let mut bytes = batch().to_vec();
        assign_offsets(&mut bytes, position.fetch_offset, position.leader_epoch);
        let sent = FetchedData { bytes: &bytes, high_watermark: Offset(0), log_start_offset: Offset(0) };
        let taken = self.partition.append_fetched(&position, &sent, NOW_MS).unwrap();
        assert!(matches!(taken, FollowerAppend::Done { bytes: 1.., .. }));
    }

    fn segments(&self) -> usize {
        self.partition.with_log_unchecked(|log| log.segment_count())
    }
}

fn batch() -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.append(NOW_MS, None, Some(&[b'x'; 100]), []);
    builder.build().unwrap()
}

#[test]
fn every_closed_segment_is_flushed_soon_whoever_appended() {
    let replica = Replica::new();
    let queue = replica.surroundings.flushes(FlushKind::Background);
    for leader in [1, 2] {
        replica.assume(leader, leader);
        replica.partition.flush_as(FlushKind::Directory).unwrap();
        let before = replica.segments();
        while replica.segments() == before {
            assert!(queue.next().is_none(), "nothing is closed yet");
            match leader {
                1 => drop(replica.partition.append(&batch(), Acks::Leader, -1, NOW_MS).unwrap()),
                _ => replica.fetch(),
            }
        }
        let (requested, kind) = queue.next().expect("it asks for a flush");
        requested.flush_as(kind).unwrap();
        let point = replica.partition.with_log_unchecked(|log| (log.recovery_point(), log.log_end_offset()));
        assert_eq!(point.0, point.1);
        assert!(queue.next().is_none(), "it has asked once");
    }
}

#[test]
fn nothing_counts_as_committed_once_leadership_has_left_and_come_back() {
    let replica = Replica::new();
    replica.assume(1, 1);
    let accepted = replica.partition.append(&batch(), Acks::All, 1, NOW_MS).unwrap();
    assert!(!replica.partition.is_durable(&accepted.durability).unwrap());
    // Another leader has cut it off, and written as many records.
    replica.assume(2, 2);
    let nothing = LogOffsets { start: Offset(0), end: Offset(0), held: Offset(0), high_watermark: Offset(0) };
    replica.partition.resume_within(&replica.position(), &nothing, NOW_MS).unwrap();
    replica.fetch();
    let position = replica.position();
    let committed = FetchedData { bytes: &[], high_watermark: Offset(1), log_start_offset: Offset(0) };
    replica.partition.append_fetched(&position, &committed, NOW_MS).unwrap();
    replica.assume(1, 3);
    let now = Durability { leader_epoch: replica.partition.leader_epoch(), ..accepted.durability };
    assert!(replica.partition.is_durable(&now).unwrap(), "something else is committed there");
    let then = replica.partition.is_durable(&accepted.durability);
    assert!(matches!(then, Err(PartitionError::NotLeader)), "{then:?}");
    let late = replica.partition.append(&batch(), Acks::All, 1, NOW_MS);
    assert!(matches!(late, Err(PartitionError::FencedLeaderEpoch { .. })), "{late:?}");
}

/// Asks for the deletion of what is below `offset`.
fn delete_records(topic: &str, partitions: Range<i32>, offset: i64) -> DeleteRecordsRequest {
    let requested =
        |partition_index| DeleteRecordsPartition { partition_index, offset, ..Default::default() };
    let partitions = partitions.map(requested).collect();
    let topic = DeleteRecordsTopic { name: topic.into(), partitions, ..Default::default() };
    DeleteRecordsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() }
}

/// What a checkpoint of a node says of the partition.
fn checkpointed(directory: &Path, kind: Checkpoint, partition: &str) -> Option<i64> {
    let bytes = fs::read(directory.join(kind.file_name())).ok()?;
    let offsets = parse_offsets(&bytes).unwrap();
    offsets.get(&TopicPartition::from_dir_name(partition).unwrap()).map(|offset| offset.0)
}

/// The base offset of the newest segment.
fn active_segment(directory: &Path) -> i64 {
    let names =
        fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter_map(|name| name.strip_suffix(".log")?.parse().ok()).max().unwrap()
}

#[tokio::test]
async fn the_recovery_points_of_followers_move_with_their_leaders() {
    let nodes = Nodes::start_with(&["--set", "log.flush.offset.checkpoint.interval.ms=50"]);
    let config = ["--config", "segment.bytes=1048576", "--config", "compression.type=uncompressed"];
    nodes.output_of(&[&["topics", "create", "t", "-p", "1", "-r", "3"], &config[..]].concat(), "");
    let lines: String = (0..6_000).map(|number| format!("{number:01000}\n")).collect();
    nodes.output_of(&["produce", "t"], &lines);
    for index in 0..3 {
        eventually("what was closed is below the recovery point", || async {
            let closed = active_segment(&nodes.dir(index).join("t-0"));
            let point = checkpointed(&nodes.dir(index), Checkpoint::RecoveryPoint, "t-0");
            (closed > 3_000 && point.is_some_and(|point| point >= closed)).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn records_deleted_from_many_partitions_cost_one_checkpoint() {
    // Nothing else is written meanwhile.
    let intervals = [
        ("replica.high.watermark.checkpoint.interval.ms", "3600000"),
        ("log.flush.start.offset.checkpoint.interval.ms", "3600000"),
        ("log.flush.offset.checkpoint.interval.ms", "3600000"),
    ];
    let pair = GatedPair::start(&intervals);
    pair.create("t", 30, &[1], &[]).await;
    let mut client = pair.leader.connect();
    for partition in 0..30 {
        assert_eq!(client.produce("t", partition, in_process::batch([&b"a"[..], b"b"])).await.error_code, 0);
    }
    // The journal and the logs' own files may still be synced for the records.
    let syncs = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&syncs);
    let _observer = pair.leader.hold(move |operation, path| {
        if operation == "sync" && path.contains("-offset-checkpoint") {
            counted.fetch_add(1, Ordering::Relaxed);
        }
        false
    });
    let response = client.call_latest(&delete_records("t", 0..30, 1)).await;
    assert!(response.topics[0].partitions.iter().all(|it| (it.error_code, it.low_watermark) == (0, 1)));
    assert_eq!(syncs.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn deleted_records_stay_deleted_on_every_replica_after_kill_9() {
    let mut nodes = Nodes::start();
    nodes.output_of(&["topics", "create", "t", "-p", "1", "-r", "3"], "");
    let lines: String = (0..100).map(|number| format!("{number}\n")).collect();
    nodes.output_of(&["produce", "t"], &lines);
    let partitions = nodes.all_in_sync("t", 3).await;
    let leader = nodes.index_of(partitions[0].leader_id);
    let response = nodes.client(leader).await.call(&delete_records("t", 0..1, 40)).await.unwrap();
    let deleted = &response.topics[0].partitions[0];
    assert_eq!((name_of(deleted.error_code), deleted.low_watermark), ("NONE", 40));
    (0..3).for_each(|index| nodes.kill(index));
    for index in 0..3 {
        let start = checkpointed(&nodes.dir(index), Checkpoint::LogStartOffset, "t-0");
        assert_eq!(start, Some(40), "node {}", nodes.nodes[index].id);
    }
    nodes.start_all();
    let printed = nodes.output_of(&["consume", "t", "-e"], "");
    assert_eq!(printed.lines().next(), Some("40"));
    assert_eq!(printed.lines().count(), 60);
}
