//! A cut reaches every replica exactly once, though leader epochs cannot tell the old batches from the new.

use klamm_client::mirror::{MirrorSource, MirrorState};
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_types::Offset;
use nix::sys::signal::Signal;

use super::{Copy, ID, TOPIC, consumed, leader_of, stop_and_compare, stored};
use crate::storage::moves::move_to;
use crate::support::eventually;
use crate::support::in_process::TestBroker;
use crate::support::nodes::Nodes;

#[tokio::test]
async fn a_replica_that_was_down_applies_the_truncations_that_it_missed_and_no_replica_repeats_one() {
    let mut nodes = Nodes::start();
    let copy = Copy::create(&nodes, &[]).await;
    let batch = |offset, value| stored(offset, 5, &[value]);
    copy.write(0, &[batch(0, "a"), batch(1, "old"), batch(2, "old")]).await;
    let leader = leader_of(&nodes, 0).await;
    nodes.stop((leader + 1) % 3);
    copy.mirrors.cut(&copy.partition(), ID, Offset(1)).await.unwrap();
    assert_eq!(consumed(&nodes), "0:a ");
    copy.write(1, &[batch(1, "b"), batch(2, "c"), stored(3, 5, &["old", "old"])]).await;
    copy.mirrors.cut(&copy.partition(), ID, Offset(4)).await.unwrap();
    assert_eq!(copy.log().await.end, Offset(3));
    copy.write(3, &[batch(3, "d")]).await;
    nodes.start_all();
    nodes.all_in_sync(TOPIC, 3).await;
    (0..3).for_each(|index| nodes.kill(index));
    nodes.start_all();
    nodes.all_in_sync(TOPIC, 3).await;
    assert_eq!(consumed(&nodes), "0:a 1:b 2:c 3:d ");
    stop_and_compare(&mut nodes).await;
}

#[tokio::test]
async fn a_topic_that_was_deleted_and_copied_again_under_its_id_keeps_no_old_record() {
    let mut nodes = Nodes::start();
    let mut copy = Copy::create(&nodes, &[]).await;
    let voter = (nodes.index_of(nodes.describe(0).await.leader_id) + 1) % 3;
    // A node that is paused sees the deletion and the creation at once; one that is stopped sees neither.
    for is_paused in [true, false] {
        let end = copy.log().await.end.0;
        copy.write(end, &[stored(end, 0, &["old"]), stored(end + 1, 0, &["old"])]).await;
        let others = (0..3)
            .filter(|index| *index != voter)
            .map(|index| format!("127.0.0.1:{}", nodes.nodes[index].client));
        let others = others.collect::<Vec<_>>().join(",");
        if is_paused {
            nodes.signal(voter, Signal::SIGSTOP);
        } else {
            // After a controlled shutdown it would get no new replica.
            nodes.kill(voter);
        }
        let topics = vec![DeleteTopicState { topic_id: ID, name: None, ..Default::default() }];
        let request = DeleteTopicsRequest { topics, ..Default::default() };
        assert_eq!(
            nodes.client((voter + 1) % 3).await.call(&request).await.unwrap().responses[0].error_code,
            0
        );
        copy = Copy::connect(&others, 3, &[]).await;
        copy.mirrors.create(&copy.topic, false).await.unwrap();
        if is_paused {
            nodes.signal(voter, Signal::SIGCONT);
        } else {
            copy.write(0, &[stored(0, 0, &["new"]), stored(1, 0, &["new"]), stored(2, 0, &["new"])]).await;
            nodes.start_all();
        }
        nodes.all_in_sync(TOPIC, 3).await;
        assert_eq!(copy.log().await.end.0, if is_paused { 0 } else { 3 });
    }
    assert_eq!(consumed(&nodes), "0:new 1:new 2:new ");
    stop_and_compare(&mut nodes).await;
}

#[tokio::test]
async fn an_ordinary_topic_fails_back_and_is_promoted_again() {
    let mut nodes = Nodes::start();
    let copy = Copy::create(&nodes, &[]).await;
    copy.write(0, &[stored(0, 0, &["a"])]).await;
    copy.mirrors.promote(&copy.topic.name, ID).await.unwrap();
    nodes.output_of(&["produce", TOPIC], "b\n");
    nodes.output_of(&["produce", TOPIC], "never copied\n");
    let west = MirrorSource { cluster_id: "west".to_owned(), ..copy.topic.source.clone() };
    copy.mirrors.demote(TOPIC, ID, MirrorState::Mirror, &west).await.unwrap();
    assert!(nodes.klamm(&["produce", TOPIC], "refused\n").code != Some(0));
    assert_eq!(consumed(&nodes), "0:a 1:b 2:never copied ");
    copy.mirrors.cut(&copy.partition(), ID, Offset(2)).await.unwrap();
    copy.write(2, &[stored(2, 30, &["c"])]).await;
    let topic = copy.mirrors.promote(&copy.topic.name, ID).await.unwrap().topic;
    let promotions = topic.partitions[0].promotions.iter();
    let promotions: Vec<_> =
        promotions.map(|it| (it.source_cluster_id.as_str(), it.offset.0, it.mirrored_epoch.0)).collect();
    assert_eq!(promotions, [("east", 1, 0), ("west", 3, 30)]);
    nodes.output_of(&["produce", TOPIC], "d\n");
    assert_eq!(consumed(&nodes), "0:a 1:b 2:c 3:d ");
    stop_and_compare(&mut nodes).await;
}

#[tokio::test]
async fn a_promoted_replica_without_a_checkpoint_keeps_its_records() {
    let mut broker = TestBroker::start().await;
    let copy = Copy::create_on(&broker, &[]).await;
    copy.write(0, &[stored(0, 0, &["a"])]).await;
    copy.mirrors.promote(&copy.topic.name, ID).await.unwrap();
    for count in 1..=2 {
        broker.stop().await;
        std::fs::remove_file(broker.dir().join("copy-0/mirror-checkpoint")).unwrap();
        broker.restart_stopped().await;
        assert_eq!(broker.connect().read_all(TOPIC, 0).await.len(), count);
        broker.connect().produce(TOPIC, 0, stored(0, 0, &["new"])).await;
    }
}

#[tokio::test]
async fn a_copy_that_has_moved_to_another_log_directory_does_not_repeat_its_truncation() {
    let mut broker = TestBroker::with(2, &[]).await;
    let copy = Copy::create_on(&broker, &[]).await;
    copy.write(0, &[stored(0, 0, &["a"]), stored(1, 0, &["old"])]).await;
    copy.mirrors.cut(&copy.partition(), ID, Offset(1)).await.unwrap();
    copy.write(1, &[stored(1, 0, &["b"])]).await;
    let target = broker.dir_at(usize::from(broker.dir().join("copy-0").exists())).to_owned();
    assert_eq!(move_to(&mut broker.connect(), TOPIC, 0, &target).await, "NONE");
    eventually("the log has moved", || async { target.join("copy-0").exists().then_some(()) }).await;
    broker.restart().await;
    assert_eq!(broker.connect().read_all(TOPIC, 0).await, [(0, b"a".to_vec()), (1, b"b".to_vec())]);
    assert!(target.join("copy-0/mirror-checkpoint").exists());
}
