//! What clients of earlier releases ask for, and get as Apache Kafka answers them.

use std::time::Duration;

use klamm_config::{BrokerConfig, Layers, ListenAddress};
use klamm_net::outgoing::{Address, Connection, ConnectionOptions};
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::api_versions_response::ApiVersionsResponse;
use klamm_protocol::messages::describe_quorum_request::{self, DescribeQuorumRequest};
use klamm_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_protocol::{Records, Request};
use klamm_record::{Codec, batches};
use tempfile::TempDir;

use crate::support::in_process::{TestBroker, batch, name_of};

fn greeting() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "apache-kafka-java".into(),
        client_software_version: "3.7.2".into(),
        ..ApiVersionsRequest::default()
    }
}

fn supported(response: &ApiVersionsResponse) -> Vec<(&str, i16)> {
    let mut supported: Vec<_> =
        response.supported_features.iter().map(|it| (it.name.as_str(), it.min_version)).collect();
    supported.sort_unstable();
    supported
}

/// A controller without others, and a connection to its door.
async fn with_controller_listener(root: &TempDir) -> (RunningNode, Connection) {
    let flags = [
        ("process.roles", "controller"),
        ("node.id", "1"),
        // Nobody calls it there.
        ("controller.quorum.voters", "1@127.0.0.1:1"),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", "CONTROLLER://127.0.0.1:0"),
    ];
    let layers = Layers {
        flags: flags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
        dirs: vec![root.path().to_owned()],
        ..Layers::default()
    };
    let (config, _) = BrokerConfig::load(layers).unwrap();
    let broker = RunningNode::start(NodeOptions::new(config)).await.unwrap();
    let [ListenAddress::Tcp { host, port }] = broker.ready().controllers.as_slice() else {
        panic!("one door: {:?}", broker.ready());
    };
    let address = Address::Tcp { host: host.clone(), port: *port };
    let sasl_broker = Connection::connect(&address, &ConnectionOptions::default()).await.unwrap();
    (broker, sasl_broker)
}

/// Asks in a version of the test's choice.
async fn call<R: Request>(connection: &Connection, version: i16, request: &R) -> R::Response {
    let pending = connection.start(request, version, Duration::from_secs(10)).unwrap();
    pending.response().await.unwrap()
}

#[tokio::test]
async fn java_clients_3_3_to_3_7_get_no_feature_whose_lowest_level_is_0() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    let old = client.call(3, &greeting()).await;
    assert_eq!(supported(&old), [("metadata.version", 7)]);
    assert!(old.finalized_features.iter().all(|feature| feature.min_version_level > 0));
    let new = client.call(4, &greeting()).await;
    assert!(supported(&new).contains(&("group.version", 0)), "{new:?}");
    assert_eq!(old.finalized_features, new.finalized_features);
}

#[tokio::test]
async fn java_clients_3_3_to_3_7_read_the_features_at_the_controller_listener_too() {
    let dir = tempfile::tempdir().unwrap();
    let (controller, broker) = with_controller_listener(&dir).await;
    assert_eq!(supported(&call(&broker, 3, &greeting()).await), [("metadata.version", 7)]);
    assert!(supported(&call(&broker, 4, &greeting()).await).contains(&("kraft.version", 0)));
    controller.shutdown().await.unwrap();
}

fn quorum_of(topic: &str, partition_index: i32) -> DescribeQuorumRequest {
    let partitions = vec![describe_quorum_request::PartitionData { partition_index, ..Default::default() }];
    let topics = vec![describe_quorum_request::TopicData {
        topic_name: topic.into(),
        partitions,
        ..Default::default()
    }];
    DescribeQuorumRequest { topics, ..Default::default() }
}

#[tokio::test]
async fn java_clients_up_to_3_8_can_describe_the_quorum_though_voters_have_directory_ids() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    for version in 0..=2 {
        let mut response = client.call(version, &quorum_of("__cluster_metadata", 0)).await;
        let partition = response.topics.remove(0).partitions.remove(0);
        assert_eq!((partition.error_code, partition.leader_id), (0, 1), "{version}");
        let [voter] = &*partition.current_voters else { panic!("one voter: {partition:?}") };
        assert_eq!(voter.replica_id, 1, "{version}");
        assert_eq!(voter.replica_directory_id.is_zero(), version < 2, "{version}");
        for (topic, index) in [("__cluster_metadata", 1), ("t", 0)] {
            let response = client.call(version, &quorum_of(topic, index)).await;
            let partition = &response.topics[0].partitions[0];
            assert_eq!((response.error_code, &*response.topics[0].topic_name), (0, topic), "{version}");
            assert_eq!(name_of(partition.error_code), "UNKNOWN_TOPIC_OR_PARTITION", "{version}");
            assert_eq!(partition.partition_index, index, "{version}");
        }
    }
}

#[tokio::test]
async fn a_controller_listener_describes_the_quorum_in_versions_without_voter_endpoints() {
    let dir = tempfile::tempdir().unwrap();
    let (controller, broker) = with_controller_listener(&dir).await;
    for version in 0..=2 {
        let response = call(&broker, version, &quorum_of("__cluster_metadata", 0)).await;
        assert_eq!(
            (response.topics.len(), response.nodes.len()),
            (1, usize::from(version == 2)),
            "{version}"
        );
    }
    controller.shutdown().await.unwrap();
}

#[tokio::test]
async fn fetches_of_every_version_read_topics_that_pack_with_zstd() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    let topic_id = client.create_topic("t", 1, &[("compression.type", "zstd")]).await;
    client.produce("t", 0, batch([&b"one"[..], b"two"])).await;
    for version in FetchRequest::KEY.api().versions() {
        let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
        let topic =
            FetchTopic { topic: "t".into(), topic_id, partitions: vec![partition], ..Default::default() };
        let response =
            client.call(version, &FetchRequest { topics: vec![topic], ..Default::default() }).await;
        let data = &response.responses[0].partitions[0];
        let Some(Records::Inline(bytes)) = &data.records else { panic!("no records field") };
        let first = batches(bytes).next().unwrap().unwrap();
        let codec = first.header.codec();
        assert_eq!((data.error_code, codec), (0, Ok(Codec::Zstd)), "{version}");
    }
}

#[tokio::test]
async fn an_election_that_is_rejected_names_each_partition_in_every_version() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    let requested = TopicPartitions { topic: "t".into(), partitions: vec![0, 1], ..Default::default() };
    for version in 1..=2 {
        let request = ElectLeadersRequest {
            election_type: 7,
            topic_partitions: Some(vec![requested.clone()]),
            ..Default::default()
        };
        let response = client.call(version, &request).await;
        assert_eq!(name_of(response.error_code), "INVALID_REQUEST", "{version}");
        let reported = response.replica_election_results[0].partition_result.iter();
        let reported: Vec<_> = reported.map(|it| (it.partition_id, name_of(it.error_code))).collect();
        assert_eq!(reported, [(0, "INVALID_REQUEST"), (1, "INVALID_REQUEST")], "{version}");
    }
}

#[tokio::test]
async fn clients_that_try_to_authenticate_on_a_plaintext_listener_get_an_error() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    for version in 0..=1 {
        let request = SaslHandshakeRequest { mechanism: "PLAIN".into() };
        assert_eq!(name_of(client.call(version, &request).await.error_code), "ILLEGAL_SASL_STATE");
    }
}
