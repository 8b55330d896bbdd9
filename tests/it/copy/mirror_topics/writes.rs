//! Verbatim writes keep every byte, and neither double nor lose a batch.

use std::fs;

use bytes::Bytes;
use klamm_client::mirror::MirrorState;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use klamm_record::{BatchBuilder, Compression};
use klamm_types::{LeaderEpoch, Offset};

use super::{Copy, ID, TOPIC, address_of, assert_verified, consumed, leader_of, stop_and_compare, stored};
use crate::support::eventually;
use crate::support::in_process::TestBroker;
use crate::support::nodes::Nodes;
use crate::support::random::Random;

#[tokio::test(flavor = "multi_thread")]
async fn two_copiers_and_killed_leaders_leave_the_bytes_and_epochs_of_the_source_on_every_replica() {
    let mut nodes = Nodes::start();
    let copy = Copy::create(&nodes, &[("max.message.bytes", "1000"), ("min.insync.replicas", "2")]).await;
    let mut random = Random::new();
    let large = "x".repeat(2 << 20);
    let value = |number: i64| if number == 31 { large.as_str() } else { "small" };
    let source: Vec<Bytes> =
        (0..90).map(|n| stored(2 * n, 25 * (n / 15) as i32, &[value(n), "next"])).collect();
    let run = async |until: usize, step: usize| {
        let mut at = usize::try_from(copy.log().await.end.0 / 2).unwrap();
        while at < until {
            let end = match copy.try_write(2 * at as i64, &source[at..until.min(at + step)], None).await {
                Ok(log) => log.end,
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => copy.log().await.end,
                Err(error) => panic!("{error}"),
            };
            at = usize::try_from(end.0 / 2).unwrap();
        }
    };
    for round in 1..=3 {
        let leader = leader_of(&nodes, 0).await;
        let steps = [1 + random.below(4), 1 + random.below(4)];
        let kill = async {
            run(30 * round - 20, 1).await;
            nodes.kill(leader);
        };
        tokio::join!(run(30 * round, steps[0]), run(30 * round, steps[1]), kill);
        nodes.start_all();
        nodes.all_in_sync(TOPIC, 3).await;
    }
    assert_eq!(copy.log().await.last_epoch, LeaderEpoch(125));
    assert!(stop_and_compare(&mut nodes).await == source.concat(), "seed {}", random.seed);
    let epochs = fs::read_to_string(nodes.dir(0).join("copy-0/leader-epoch-checkpoint")).unwrap();
    assert_eq!(epochs, "0\n6\n0 0\n25 30\n50 60\n75 90\n100 120\n125 150\n");
}

#[tokio::test]
async fn the_log_start_follows_the_source_on_every_replica_even_beyond_the_log_end() {
    let mut nodes = Nodes::start();
    let copy = Copy::create(&nodes, &[]).await;
    let offsets = async |from, batches: &[Bytes], start| {
        let log = copy.try_write(from, batches, Some(start)).await.unwrap();
        (log.start.0, log.end.0)
    };
    assert_eq!(offsets(0, &[stored(100, 1, &["a", "b"])], 101).await, (101, 102));
    assert_eq!(consumed(&nodes), "101:b ");
    // The source has deleted what the copy never got. The repetition is that of a lost response.
    for _ in 0..2 {
        assert_eq!(offsets(102, &[], 5_000_000_001).await, (5_000_000_001, 5_000_000_001));
    }
    let last = [stored(5_000_000_000, 2, &["c", "d"])];
    assert_eq!(offsets(5_000_000_001, &last, 5_000_000_001).await, (5_000_000_001, 5_000_000_002));
    nodes.kill(leader_of(&nodes, 0).await);
    assert_eq!(copy.log().await.start, Offset(5_000_000_001));
    assert_eq!(consumed(&nodes), "5000000001:d ");
    nodes.start_all();
    assert!(stop_and_compare(&mut nodes).await == last[0]);
}

#[tokio::test]
async fn a_write_that_is_corrupt_or_not_at_the_log_end_appends_nothing() {
    let mut broker = TestBroker::start().await;
    let copy = Copy::create_on(&broker, &[("cleanup.policy", "compact")]).await;
    let first = stored(0, 0, &["a"]);
    let second = stored(7, 0, &["b"]);
    assert_eq!(copy.write(0, std::slice::from_ref(&first)).await, 1);
    let mut flipped = second.to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    let cases = [
        (1, vec![stored(1, 0, &["good"]), flipped.into()], ErrorCode::CorruptMessage),
        (1, vec![second.slice(..second.len() - 1)], ErrorCode::CorruptMessage),
        (1, vec![second.clone(), stored(3, 0, &["earlier"])], ErrorCode::InvalidRecord),
        (1, vec![first.clone()], ErrorCode::InvalidRecord),
        (1, vec![stored(i64::MAX - 1, 0, &["a", "b"])], ErrorCode::InvalidRecord),
        (1, vec![stored(1, i32::MAX, &["a"])], ErrorCode::InvalidRequest),
        // The write before this one was lost.
        (7, vec![second.clone()], ErrorCode::OffsetOutOfRange),
    ];
    for (from, batches, code) in cases {
        let error = copy.try_write(from, &batches, None).await.unwrap_err();
        assert_eq!((error.code(), copy.log().await.end.0), (Some(code), 1), "{error}");
    }
    // A repeated batch is skipped, and a gap from compaction is kept.
    assert_eq!(copy.write(0, &[first, second]).await, 8);
    broker.restart().await;
    assert_eq!(broker.connect().read_all(TOPIC, 0).await, [(0, b"a".to_vec()), (7, b"b".to_vec())]);
    broker.stop().await;
    assert_verified(broker.dir());
}

#[tokio::test]
async fn a_consumer_can_continue_from_a_commit_with_an_epoch_that_no_copied_batch_has() {
    let broker = TestBroker::start().await;
    let copy = Copy::create_on(&broker, &[]).await;
    copy.write(0, &[stored(0, 3, &["a", "b"])]).await;
    copy.mirrors.raise_epochs(TOPIC, ID, &[(0, LeaderEpoch(40))].into()).await.unwrap();
    assert!(copy.mirrors.describe(None).await.unwrap()[0].partitions[0].leader_epoch >= LeaderEpoch(40));
    let partitions = vec![OffsetForLeaderPartition { leader_epoch: 40, ..Default::default() }];
    let topics = vec![OffsetForLeaderTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
    let request = OffsetForLeaderEpochRequest { topics, ..Default::default() };
    for _ in 0..2 {
        let end = broker.connect().call_latest(&request).await.topics.remove(0).partitions.remove(0);
        assert_eq!((end.error_code, end.leader_epoch, end.end_offset), (0, 3, 2));
        copy.mirrors.promote(&copy.topic.name, ID).await.unwrap();
    }
}

#[tokio::test]
async fn retention_applies_to_a_mirror_but_not_to_a_topic_that_is_being_restored() {
    let broker = TestBroker::with(
        1,
        &[
            ("log.retention.hours", "168"),
            ("log.retention.check.interval.ms", "10"),
            ("log.initial.task.delay.ms", "0"),
        ],
    )
    .await;
    let mut old = BatchBuilder::new(Compression::NONE).at(Offset(0), LeaderEpoch(0));
    old.append(1, None, Some(b"from 1970"), []);
    let old = [old.build().unwrap()];
    let mut restore = Copy::connect(&address_of(&broker), 1, &[]).await;
    restore.topic.state = MirrorState::Restore;
    restore.mirrors.create(&restore.topic, false).await.unwrap();
    restore.write(0, &old).await;
    // When the second of two later topics has lost its record, a whole round of retention has passed.
    for name in ["first", "second"] {
        broker.connect().create_topic(name, 1, &[]).await;
        broker.connect().produce(name, 0, old[0].clone()).await;
        let is_gone = || async { (broker.connect().fetch_code(name, 0, 0).await != "NONE").then_some(()) };
        eventually("retention runs", is_gone).await;
    }
    assert_eq!(restore.log().await.start, Offset(0));
    restore.mirrors.demote(TOPIC, ID, MirrorState::Mirror, &restore.topic.source).await.unwrap();
    eventually("the mirror expires", || async { (restore.log().await.start == Offset(1)).then_some(()) })
        .await;
    assert_eq!(restore.write(1, &[stored(1, 0, &["new"])]).await, 2);
}
