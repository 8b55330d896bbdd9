//! Telling klamm's nodes from others, and the topic keys that only klamm has.

use klamm_controller::supported_features;
use klamm_protocol::messages::alter_configs_request::{
    AlterConfigsRequest, AlterConfigsResource, AlterableConfig,
};
use klamm_protocol::messages::broker_registration_request::{BrokerRegistrationRequest, Feature, Listener};
use klamm_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::programs;
use klamm_types::Uuid;

use super::run_json;
use crate::support::in_process::name_of;
use crate::support::nodes::{Nodes, connect};
use crate::support::{Server, eventually};

const DELAY: &str = "klamm.delivery.delay.enable";
/// A random UUID, as Kafka generates them.
const KAFKAS: Uuid = Uuid([0x44; 16]);

/// Registers broker 9 without klamm's feature, and waits until every node lists it as another program.
async fn register_kafka(nodes: &Nodes) {
    let feature = |(name, min_supported_version, max_supported_version): (&str, _, _)| Feature {
        name: name.into(),
        min_supported_version,
        max_supported_version,
        ..Default::default()
    };
    let host = "127.0.0.1".into();
    let listener =
        Listener { name: "PLAINTEXT".into(), host, port: nodes.nodes[0].client, ..Default::default() };
    let request = BrokerRegistrationRequest {
        broker_id: 9,
        cluster_id: nodes.output_of(&["cluster", "id"], "").trim().into(),
        incarnation_id: KAFKAS,
        listeners: vec![listener],
        features: supported_features().map(feature).collect(),
        log_dirs: vec![Uuid([9; 16])],
        ..Default::default()
    };
    eventually("the registration", || async {
        let leader = nodes.index_of(nodes.describe(0).await.leader_id);
        let response = connect(nodes.controllers[leader]).await.call(&request).await.unwrap();
        (response.error_code == 0).then_some(())
    })
    .await;
    others_are(nodes, &[9]).await;
}

async fn others_are(nodes: &Nodes, expected: &[i32]) {
    let request = DescribeClusterRequest { unknown_tags: programs::request_tags(), ..Default::default() };
    for index in 0..3 {
        eventually("the other programs", || async {
            let response = nodes.client(index).await.call(&request).await.unwrap();
            (programs::other_nodes_in(&response.unknown_tags).unwrap() == expected).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn klamms_own_topic_keys_are_rejected_while_kafka_is_registered() {
    let nodes = Nodes::start();
    let on = format!("{DELAY}=true");
    nodes.output_of(&["topics", "create", "before", "--config", &on], "");
    register_kafka(&nodes).await;
    let (_, listed) = run_json(&nodes, &["cluster", "nodes"]);
    let programs: Vec<_> = listed.iter().map(|node| node["program"].as_str()).collect();
    assert_eq!(programs, [Some("klamm"), Some("klamm"), Some("klamm"), None]);

    let topic = |name: &str, value: &str| CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![CreatableTopicConfig {
            name: DELAY.into(),
            value: Some(value.into()),
            ..Default::default()
        }],
        ..Default::default()
    };
    let topics = vec![topic("off", "false"), topic("before", "true"), topic("on", "true")];
    let request = CreateTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() };
    let client = nodes.client(0).await;
    let results = client.call(&request).await.unwrap().topics;
    let codes: Vec<_> = results.iter().map(|result| (result.name.as_str(), result.error_code)).collect();
    assert_eq!(codes, [("off", 0), ("before", 36), ("on", 40)]);
    assert!(results[2].error_message.as_ref().unwrap().contains("Apache Kafka runs on node 9"));

    for (name, expected) in [("off", 40), ("before", 0)] {
        let configs =
            vec![AlterableConfig { name: DELAY.into(), value: Some("true".into()), ..Default::default() }];
        let resource = AlterConfigsResource {
            resource_type: 2,
            resource_name: name.into(),
            configs,
            ..Default::default()
        };
        let response =
            client.call(&AlterConfigsRequest { resources: vec![resource], ..Default::default() }).await;
        assert_eq!(name_of(response.unwrap().responses[0].error_code), name_of(expected), "{name}");
    }
    let validate = ["configs", "set", "topic:off", "confluent.value.schema.validation=true"];
    let rejected = nodes.klamm(&validate, "").err;
    assert!(rejected.contains("would be lost"), "{rejected}");
    nodes.output_of(&["configs", "unset", "topic:before", DELAY], "");

    nodes.output_of(&["cluster", "unregister", "9", "--execute"], "");
    others_are(&nodes, &[]).await;
    nodes.output_of(&["configs", "set", "topic:off", &on], "");
}

#[test]
fn the_program_is_shown_with_the_nodes_and_is_no_feature() {
    let broker = Server::start(&[]);
    let features = broker.run(&["cluster", "features"]).succeeded();
    assert!(!features.contains("klamm"), "{features}");
    let version = env!("CARGO_PKG_VERSION");
    let table = broker.run(&["cluster", "nodes"]).succeeded();
    assert!(table.trim_end().ends_with(&format!("klamm {version}")), "{table}");
    let node = broker.run(&["cluster", "nodes", "--json"]).json().remove(0);
    assert!(node["program"] == "klamm" && node["version"] == version, "{node}");
}
