//! Internal topics are the same whoever needs them first, and one that can lose its state gets a warning.

use std::process::Command;

use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};

use crate::support::nodes::{Nodes, connect};
use crate::support::{Server, eventually_blocking, klamm, run};

const TOPICS: [&str; 5] =
    ["__consumer_offsets", "__share_group_state", "__transaction_state", "_klamm_positions", "_schemas"];
const FLAGS: [&str; 5] = [
    "--set=num.partitions=5",
    "--set=log.retention.bytes=1000000",
    "--set=offsets.topic.num.partitions=2",
    "--set=share.coordinator.state.topic.num.partitions=3",
    "--set=transaction.state.log.num.partitions=4",
];

async fn ask_for(port: u16, names: &[&str]) {
    let topics =
        names.iter().map(|name| MetadataRequestTopic { name: Some((*name).into()), ..Default::default() });
    let request = MetadataRequest {
        topics: Some(topics.collect()),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    connect(port).await.call(&request).await.unwrap();
}

/// Runs the command at the end of each warning.
fn follow_advice(warnings: &str) {
    for line in warnings.lines() {
        let script = format!("klamm() {{ \"$0\" \"$@\"; }}; {}", line.rsplit('\'').nth(1).unwrap());
        run(Command::new("bash").args(["-c", &script]).arg(klamm().get_program())).succeeded();
    }
}

#[tokio::test]
async fn a_metadata_request_and_serve_create_them_with_their_own_settings() {
    let asked = Server::start(&FLAGS);
    ask_for(asked.address().rsplit(':').next().unwrap().parse().unwrap(), &TOPICS).await;
    let started = Server::start(&[&FLAGS[..], &TOPICS.map(|name| ["--topic", name]).concat()].concat());
    for server in [asked, started] {
        let described = server.run(&["topics", "describe", "--internal", "--json"]).json();
        let partitions =
            Vec::from_iter(described.iter().map(|topic| topic["partitions"].as_array().unwrap().len()));
        assert_eq!(partitions, [2, 3, 4, 1, 1]);
        assert_eq!(server.run(&["check"]).err, "");
        assert!(!server.stop().contains("configs set"));
    }
}

#[test]
fn the_broker_and_check_name_the_command_that_mends_a_cleanup_policy() {
    let server = Server::start(&FLAGS);
    server.run(&[&["topics", "create"][..], &TOPICS].concat()).succeeded();
    let checked = server.run(&["check"]);
    assert_eq!(
        (checked.code, checked.err.matches(" to retention; run ").count()),
        (Some(0), 5),
        "{checked:?}"
    );
    server.wait_for_log("topic __consumer_offsets can lose committed offsets to retention");
    follow_advice(&checked.err);
    assert_eq!(server.run(&["check"]).err, "");

    server
        .run(&["configs", "set", "--execute", "topic:__share_group_state", "cleanup.policy=compact"])
        .succeeded();
    let log = server.wait_for_log("to compaction");
    assert!(server.run(&["check"]).err.contains("to compaction"));
    follow_advice(log.lines().find(|line| line.contains("to compaction")).unwrap());
    assert_eq!(server.run(&["check"]).err, "");
}

#[tokio::test]
async fn they_get_three_replicas_and_one_with_fewer_is_reported() {
    let nodes = Nodes::start_with(&FLAGS);
    nodes.output_of(&["topics", "create", TOPICS[0], "-p1", "-r1", "--config", "cleanup.policy=compact"], "");
    nodes.until_logged(0, "keeps committed offsets on 1 replica, but should have 3").await;
    ask_for(nodes.nodes[0].client, &TOPICS).await;
    for topic in &TOPICS[1..] {
        nodes.all_in_sync(topic, 3).await;
    }
    let checked = nodes.klamm(&["check"], "");
    assert_eq!((checked.code, checked.err.lines().count()), (Some(0), 1), "{checked:?}");
    follow_advice(&checked.err);
    eventually_blocking("no warning", || nodes.klamm(&["check"], "").err.is_empty().then_some(()));
}
