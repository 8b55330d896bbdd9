//! Settings that act between nodes: on the kind of node where Kafka reads them, and after a change at run time.

use klamm_metadata::MetadataRecord;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};

use crate::support::in_process::{Client, name_of};
use crate::support::nodes::Nodes;
use crate::support::{eventually, eventually_blocking};

fn output(nodes: &Nodes, line: &str) -> String {
    nodes.output_of(&line.split(' ').collect::<Vec<_>>(), "")
}

/// The bytes of a node's replica.
fn size(nodes: &Nodes, index: usize, partition: &str) -> u64 {
    let segment = nodes.dir(index).join(partition).join("00000000000000000000.log");
    segment.metadata().map_or(0, |it| it.len())
}

#[tokio::test]
async fn a_topic_that_a_producer_creates_has_the_size_that_its_broker_says() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    let controller = nodes.add_by_file(1, "controller");
    nodes.set(controller, "num.partitions", "2");
    nodes.set(controller, "default.replication.factor", "1");
    let [plain, configured] = [2, 3].map(|id| nodes.add_by_file(id, "broker"));
    nodes.set(configured, "num.partitions", "6");
    nodes.set(configured, "default.replication.factor", "2");
    nodes.start_all();
    for (index, name, expected) in [(configured, "of-broker", (6, 2)), (plain, "of-controller", (2, 1))] {
        let topic = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        nodes.client(index).await.call(&request).await.unwrap();
        let partitions = nodes.partitions(index, name, "it exists", |_| true).await;
        assert_eq!((partitions.len(), partitions[0].replica_nodes.len()), expected, "{name}");
    }
}

#[tokio::test]
async fn a_broker_warns_while_the_clusters_min_insync_replicas_is_below_its_own() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    let controller = nodes.add_by_file(1, "controller");
    nodes.set(controller, "min.insync.replicas", "1");
    let broker = nodes.add_by_file(2, "broker");
    nodes.set(broker, "min.insync.replicas", "2");
    nodes.start_all();
    let remedy = "configs set broker min.insync.replicas=2";
    nodes.until_logged(broker, remedy).await;
    output(&nodes, remedy);
    nodes.stop(broker).succeeded();
    nodes.start_all();
    nodes.stop(broker).succeeded();
    assert_eq!(nodes.log(broker).matches(remedy).count(), 1, "{}", nodes.log(broker));
}

#[tokio::test]
async fn a_broker_that_has_stopped_cleanly_counts_for_placement() {
    let mut nodes = Nodes::start();
    output(&nodes, "topics create t -p 3 -r 3");
    nodes.all_in_sync("t", 3).await;
    nodes.stop(2).succeeded();
    eventually("a topic gets three replicas", || async {
        (nodes.create(0, "u", 1, 3).await == 0).then_some(())
    })
    .await;
    let partitions = nodes.partitions(0, "u", "it has a leader", |it| it.leader_id > 0).await;
    assert!(partitions[0].replica_nodes.contains(&3) && !partitions[0].isr_nodes.contains(&3));
}

#[tokio::test]
async fn a_follower_throttle_holds_until_it_is_lifted() {
    let mut nodes =
        Nodes::start_with(&["--set", "replica.fetch.backoff.ms=10", "--set", "replica.fetch.max.bytes=1000"]);
    output(
        &nodes,
        "topics create t --replica-assignment 1:2 --config follower.replication.throttled.replicas=*",
    );
    output(&nodes, "topics create other --replica-assignment 1:2");
    output(&nodes, "configs set broker:2 follower.replication.throttled.rate=1000");
    nodes.all_in_sync("t", 2).await;
    nodes.stop(1).succeeded();
    let record = format!("{}\n", "x".repeat(500_000));
    nodes.output_of(&["produce", "t"], &record.repeat(8));
    nodes.start_one(1);

    // Each of these takes the same fetcher through another round.
    for _ in 0..10 {
        nodes.output_of(&["produce", "other"], "a\n");
        eventually_blocking("the other topic is copied", || {
            size(&nodes, 1, "other-0") == size(&nodes, 0, "other-0")
        });
    }
    assert!(size(&nodes, 1, "t-0") < size(&nodes, 0, "t-0") / 2);
    output(&nodes, "configs unset broker:2 follower.replication.throttled.rate");
    eventually_blocking("it catches up", || size(&nodes, 1, "t-0") == size(&nodes, 0, "t-0"));
}

#[tokio::test]
async fn replication_goes_on_when_the_number_of_fetchers_changes() {
    let nodes = Nodes::start();
    output(&nodes, "topics create t -p 6 -r 3 --config min.insync.replicas=3");
    for fetchers in [2, 1] {
        output(&nodes, &format!("configs set broker num.replica.fetchers={fetchers}"));
        for partition in 0..6 {
            nodes.output_of(&["produce", "t", "-p", &partition.to_string()], "a\n");
        }
    }
    assert_eq!(output(&nodes, "consume t -e").lines().count(), 12);
}

#[tokio::test]
async fn metadata_of_version_0_leaves_out_a_replica_that_is_down() {
    let mut nodes = Nodes::start();
    output(&nodes, "topics create t --replica-assignment 1:3");
    nodes.all_in_sync("t", 2).await;
    nodes.stop(2).succeeded();
    nodes.partitions(0, "t", "it is offline", |it| it.offline_replicas == [3]).await;
    let stream = tokio::net::TcpStream::connect(("127.0.0.1", nodes.nodes[0].client)).await.unwrap();
    let (ours, mut theirs) = tokio::net::UnixStream::pair().unwrap();
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut { stream }, &mut theirs).await });
    let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    let partition = Client::over(ours).call(0, &request).await.topics.remove(0).partitions.remove(0);
    assert_eq!((name_of(partition.error_code), partition.replica_nodes), ("REPLICA_NOT_AVAILABLE", vec![1]));
}

#[tokio::test]
async fn a_broker_hands_over_before_it_stops_only_with_controlled_shutdown() {
    for is_enabled in [true, false] {
        let mut nodes = Nodes::none();
        nodes.controllers.truncate(1);
        let controller = nodes.add_by_file(1, "controller");
        let [leader, other] = [2, 3].map(|id| nodes.add_by_file(id, "broker"));
        nodes.set(leader, "controlled.shutdown.enable", &is_enabled.to_string());
        nodes.start_all();
        output(&nodes, "topics create t --replica-assignment 2:3");
        nodes.partitions(other, "t", "both are in sync", |it| it.isr_nodes.len() == 2).await;
        nodes.stop(leader).succeeded();
        let begins_shutdown = |record: &MetadataRecord| matches!(record, MetadataRecord::BrokerRegistrationChange(change) if change.in_controlled_shutdown == 1);
        assert_eq!(nodes.metadata_records(controller).iter().any(begins_shutdown), is_enabled);
    }
}

#[tokio::test]
async fn a_follower_waits_for_as_many_bytes_as_its_settings_say() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    nodes.add_by_file(1, "controller");
    let [leader, eager, patient] = [2, 3, 4].map(|id| nodes.add_by_file(id, "broker"));
    nodes.set(patient, "replica.fetch.min.bytes", "100000");
    for key in ["replica.fetch.wait.max.ms", "replica.socket.timeout.ms", "replica.lag.time.max.ms"] {
        nodes.set(patient, key, "600000");
    }
    nodes.start_all();
    output(&nodes, "topics create t --replica-assignment 2:3:4");
    let append_and_wait = |bytes: usize, follower: usize| {
        nodes.output_of(&["produce", "t", "--acks", "1"], &"x".repeat(bytes));
        eventually_blocking("it is copied", || size(&nodes, follower, "t-0") == size(&nodes, leader, "t-0"));
    };
    // The first fetches may be answered at once, for the high watermark.
    eventually_blocking("the patient follower stays behind", || {
        append_and_wait(1_000, eager);
        size(&nodes, patient, "t-0") + 5_000 < size(&nodes, leader, "t-0")
    });
    append_and_wait(200_000, patient);
}

#[tokio::test]
async fn a_change_is_compared_with_the_file_of_the_broker_and_not_of_the_controller() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    nodes.add_by_file(1, "controller");
    let broker = nodes.add_by_file(2, "broker");
    nodes.set(broker, "num.replica.fetchers", "4");
    nodes.set(broker, "num.io.threads", "2");
    nodes.set(broker, "max.connections.per.ip.overrides", "127.0.0.1:100");
    nodes.start_all();
    let message = nodes.klamm(&["configs", "set", "broker:2", "num.replica.fetchers=9"], "").failed(1);
    assert!(message.contains("double the current value 4"), "{message}");
    for change in [
        "broker:2 num.replica.fetchers=6",
        "broker:2 num.replica.fetchers=12",
        "broker num.io.threads=1",
        "broker max.connections.per.ip=0",
    ] {
        output(&nodes, &format!("configs set {change}"));
    }
}
