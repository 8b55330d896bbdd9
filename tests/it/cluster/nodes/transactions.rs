//! Transactions while brokers go and come back. Who takes the place of a silent one is asked as soon as the cluster has
//! fenced it: a request to another broker may take ten minutes here, so that no deadline helps.

use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::produce_response::ProduceResponse;
use nix::sys::signal::Signal;

use crate::coordinators::transactional_partitions::transactional;
use crate::support::in_process::{name_of, produce_request};
use crate::support::nodes::Nodes;
use crate::support::{Process, eventually, klamm};

const TRANSACTION: i8 = 1;

fn start() -> Nodes {
    let settings =
        ["request.timeout.ms=600000", "broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=300"];
    Nodes::start_with(&settings.map(|setting| ["--set", setting]).concat())
}

/// The place of the transaction's coordinator, by somebody who runs.
async fn coordinator(nodes: &Nodes, via: usize) -> usize {
    let request = FindCoordinatorRequest {
        key_type: TRANSACTION,
        coordinator_keys: vec!["tx".into()],
        ..FindCoordinatorRequest::default()
    };
    eventually("there is a coordinator", || async {
        let response = nodes.client(via).await.call(&request).await.unwrap();
        let found = &response.coordinators[0];
        (found.error_code == 0).then(|| nodes.index_of(found.node_id))
    })
    .await
}

/// The producer of the transaction, new.
async fn producer(nodes: &Nodes, coordinator: usize) -> (i64, i16) {
    producer_within(nodes, coordinator, 60_000).await
}

/// The same with a timeout for its transactions.
async fn producer_within(nodes: &Nodes, coordinator: usize, transaction_timeout_ms: i32) -> (i64, i16) {
    let request = InitProducerIdRequest {
        transactional_id: Some("tx".into()),
        transaction_timeout_ms,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdRequest::default()
    };
    eventually("there is a producer", || async {
        let response = nodes.client(coordinator).await.call(&request).await.unwrap();
        (response.error_code == 0).then_some((response.producer_id, response.producer_epoch))
    })
    .await
}

/// A topic with one partition, which `leader` leads and the others follow.
async fn topic_at(nodes: &Nodes, leader: usize) {
    let mut replicas: Vec<String> = nodes.nodes.iter().map(|node| node.id.to_string()).collect();
    replicas.swap(0, leader);
    nodes.output_of(&["topics", "create", "t", "--replica-assignment", &replicas.join(":")], "");
    nodes.all_in_sync("t", 3).await;
}

/// What the leader says to a record of the transaction.
async fn write(nodes: &Nodes, leader: usize, producer: (i64, i16)) -> &'static str {
    let mut request = produce_request("t", 0, -1, transactional(producer, 0, "kept"));
    request.transactional_id = Some("tx".into());
    request.timeout_ms = 60_000;
    request.topic_data[0].topic_id = nodes.metadata(leader, "t").await.topics[0].topic_id;
    let response: ProduceResponse = nodes.client(leader).await.call(&request).await.unwrap();
    name_of(response.responses[0].partition_responses[0].error_code)
}

async fn commit(nodes: &Nodes, coordinator: usize, producer: (i64, i16)) {
    let request = EndTxnRequest {
        transactional_id: "tx".into(),
        producer_id: producer.0,
        producer_epoch: producer.1,
        committed: true,
        ..EndTxnRequest::default()
    };
    eventually("it is committed", || async {
        let response = nodes.client(coordinator).await.call(&request).await.unwrap();
        (response.error_code == 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_partition_tries_the_next_coordinator_when_the_silent_one_is_fenced() {
    let nodes = start();
    let silent = coordinator(&nodes, 0).await;
    let producer = producer(&nodes, silent).await;
    let leader = (silent + 1) % 3;
    topic_at(&nodes, leader).await;
    nodes.signal(silent, Signal::SIGSTOP);
    eventually("the record is taken", || async {
        let message = write(&nodes, leader, producer).await;
        // The next coordinator may still be loading.
        assert!(["NONE", "NOT_ENOUGH_REPLICAS"].contains(&message), "{message}");
        (message == "NONE").then_some(())
    })
    .await;
    let next = coordinator(&nodes, leader).await;
    assert_ne!(next, silent);
    commit(&nodes, next, producer).await;
    nodes.signal(silent, Signal::SIGCONT);
    assert_eq!(nodes.output_of(&["consume", "t", "-e"], ""), "kept\n");
}

#[tokio::test]
async fn a_marker_goes_to_the_next_leader_when_the_silent_one_is_fenced() {
    let nodes = start();
    let coordinator = coordinator(&nodes, 0).await;
    let producer = producer(&nodes, coordinator).await;
    let silent = (coordinator + 1) % 3;
    topic_at(&nodes, silent).await;
    assert_eq!(write(&nodes, silent, producer).await, "NONE");
    nodes.signal(silent, Signal::SIGSTOP);
    commit(&nodes, coordinator, producer).await;
    // The next one gets the id when every partition has its marker.
    self::producer(&nodes, coordinator).await;
    nodes.signal(silent, Signal::SIGCONT);
    assert_eq!(nodes.output_of(&["consume", "t", "-e"], ""), "kept\n");
}

#[tokio::test]
async fn kafka_20734_a_marker_waits_for_a_partition_without_a_leader() {
    let mut nodes = start();
    let coordinator = coordinator(&nodes, 0).await;
    let producer = producer(&nodes, coordinator).await;
    let leader = (coordinator + 1) % 3;
    let only_replica = nodes.nodes[leader].id.to_string();
    nodes.output_of(&["topics", "create", "t", "--replica-assignment", &only_replica], "");
    nodes.all_in_sync("t", 1).await;
    assert_eq!(write(&nodes, leader, producer).await, "NONE");
    nodes.stop(leader);
    nodes.partitions(coordinator, "t", "it has no leader", |it| it.leader_id < 0).await;
    commit(&nodes, coordinator, producer).await;
    nodes.start_one(leader);
    // The next producer gets the id when every partition has its marker.
    self::producer(&nodes, self::coordinator(&nodes, coordinator).await).await;
    assert_eq!(nodes.output_of(&["consume", "t", "-e"], ""), "kept\n");
}

/// One of those that copy `given` to `copied` in transactions.
fn start_copier(nodes: &Nodes) -> Process {
    let words =
        ["pipe", "given", "copied", "-g", "copiers", "-K", " ", "--on-error", "retry", "--timeout", "60s"];
    let settings = ["-X", "group.protocol=consumer", "-X", "transaction.timeout.ms=3000"];
    Process::start(klamm().args(words).args(settings).args(["-b", &nodes.bootstrap(), "--", "cat"]))
}

/// The committed records of a topic by partition.
fn records(nodes: &Nodes, topic: &str) -> Vec<Vec<String>> {
    let mut partitions = vec![Vec::new(); 4];
    for line in
        nodes.output_of(&["consume", topic, "-e", "-f", "%p %k %s\\n", "--timeout", "60s"], "").lines()
    {
        let (partition, record) = line.split_once(' ').unwrap();
        partitions[partition.parse::<usize>().unwrap()].push(record.to_owned());
    }
    partitions
}

#[tokio::test]
async fn copies_are_whole_single_and_in_order_over_bounces() {
    let short = [
        "broker.session.timeout.ms=3000",
        "broker.heartbeat.interval.ms=500",
        "group.consumer.session.timeout.ms=3000",
        "group.consumer.min.session.timeout.ms=3000",
        "group.consumer.heartbeat.interval.ms=500",
        "group.consumer.min.heartbeat.interval.ms=500",
        "transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
    ];
    let mut nodes = Nodes::start_with(&short.map(|setting| ["--set", setting]).concat());
    for topic in ["given", "copied"] {
        assert_eq!(nodes.create(0, topic, 4, 3).await, 0);
    }
    let mut copiers = vec![start_copier(&nodes), start_copier(&nodes)];
    let mut given = 0;
    // Every node goes twice, once as it likes and once as it must; and with each the copier that is there for longest.
    for bounce in 0..6 {
        let next: String =
            (given..given + 500).map(|number| format!("k{} {number}\n", number % 20)).collect();
        given += 500;
        nodes.output_of(&["produce", "given", "-K", " ", "--timeout", "60s"], &next);
        let index = bounce % 3;
        if bounce < 3 {
            nodes.kill(index);
        } else {
            nodes.stop(index).succeeded();
        }
        copiers.remove(0);
        copiers.push(start_copier(&nodes));
        eventually("the others copy on", || async {
            let count = records(&nodes, "copied").iter().map(Vec::len).sum::<usize>();
            (count > given - 500).then_some(())
        })
        .await;
        nodes.start_one(index);
    }
    let given = records(&nodes, "given");
    assert_eq!(given.iter().map(Vec::len).sum::<usize>(), 3_000);
    eventually("all is copied", || async {
        let count = |partitions: &[Vec<String>]| partitions.iter().map(Vec::len).sum::<usize>();
        (count(&records(&nodes, "copied")) >= count(&given)).then_some(())
    })
    .await;
    drop(copiers);
    assert_eq!(records(&nodes, "copied"), given);
}

#[tokio::test]
async fn a_coordinator_with_too_few_replicas_in_sync_pauses_and_aborts_once_they_are_back() {
    let settings = ["transaction.state.log.min.isr=3", "transaction.state.log.num.partitions=1"];
    let mut nodes = Nodes::start_with(&settings.map(|setting| ["--set", setting]).concat());
    let coordinator = coordinator(&nodes, 0).await;
    topic_at(&nodes, coordinator).await;
    let producer = producer_within(&nodes, coordinator, 5_000).await;
    assert_eq!(write(&nodes, coordinator, producer).await, "NONE");
    nodes.stop((coordinator + 1) % 3).succeeded();
    let has_failed =
        || async { (nodes.log(coordinator).matches("cannot append to its log").count() >= 4).then_some(()) };
    eventually("the abort fails again and again", has_failed).await;
    nodes.start_all();
    nodes.all_in_sync("t", 3).await;
    nodes.output_of(&["produce", "t"], "after\n");
    let is_aborted = || async { (nodes.output_of(&["consume", "t", "-e"], "") == "after\n").then_some(()) };
    eventually("the transaction is aborted", is_aborted).await;
    let log = nodes.log(coordinator);
    assert!(!log.contains("suppressed 100 lines like this: the coordinator for"), "{log}");
}
