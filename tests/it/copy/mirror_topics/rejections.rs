//! What a copy refuses, and who may make one.

use klamm_client::mirror::{MirrorState, NewMirrorTopic};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::broker_registration_request::{BrokerRegistrationRequest, Feature};
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_types::{TopicName, Uuid};

use super::{Copy, ID, TOPIC, address_of, consumed, stored};
use crate::support::in_process::{TestBroker, batch};
use crate::support::nodes::{Nodes, connect};

#[tokio::test]
async fn the_state_survives_a_restart_and_a_replacement_of_all_configs() {
    let mut broker = TestBroker::with(1, &[("metadata.log.max.record.bytes.between.snapshots", "1")]).await;
    let copy = Copy::create_on(&broker, &[("retention.ms", "-1")]).await;
    let before = copy.mirrors.describe(None).await.unwrap();
    assert_eq!((before[0].state, &before[0].source), (MirrorState::Mirror, &copy.topic.source));
    let resources =
        vec![AlterConfigsResource { resource_type: 2, resource_name: TOPIC.into(), ..Default::default() }];
    let replaced =
        broker.connect().call_latest(&AlterConfigsRequest { resources, ..Default::default() }).await;
    assert_eq!(replaced.responses[0].error_code, 0);
    broker.restart().await;
    let rejected = broker.connect().produce(TOPIC, 0, batch([&b"x"[..]])).await;
    assert!(!ErrorCode::from_wire(rejected.error_code).is_retriable());
    assert!(rejected.error_message.unwrap().contains("klamm mirror promote"));
    let copy = Copy::connect(&address_of(&broker), 1, &[]).await;
    assert_eq!(copy.mirrors.describe(None).await.unwrap()[0].source, before[0].source);
}

#[tokio::test]
async fn only_the_same_copy_can_be_created_again_and_no_other_topic_takes_verbatim_writes() {
    let broker = TestBroker::start().await;
    let copy = Copy::create_on(&broker, &[]).await;
    let create = async |name: &str, id, change: fn(&mut NewMirrorTopic)| {
        let mut topic = NewMirrorTopic { name: TopicName::new(name).unwrap(), id, ..copy.topic.clone() };
        change(&mut topic);
        copy.mirrors.create(&topic, false).await.map_err(|error| error.code().unwrap())
    };
    assert_eq!(create(TOPIC, None, |it| it.partitions = 3).await, Ok(ID));
    assert_eq!(copy.mirrors.describe(Some(&[TOPIC, "absent"])).await.unwrap()[0].partitions.len(), 3);
    assert_eq!(
        broker.connect().produce(TOPIC, 2, batch([&b"x"[..]])).await.error_code,
        ErrorCode::PolicyViolation.code()
    );
    let exists = Err(ErrorCode::TopicAlreadyExists);
    assert_eq!(create(TOPIC, Some(Uuid([8; 16])), |_| {}).await, exists);
    assert_eq!(create(TOPIC, Some(ID), |it| it.source.cluster_id = "west".to_owned()).await, exists);
    assert_eq!(create("renamed", Some(ID), |_| {}).await, exists);
    assert_ne!(create("renamed", None, |_| {}).await.unwrap(), ID);
    assert_eq!(create("__consumer_offsets", None, |_| {}).await, Err(ErrorCode::InvalidTopicException));
    assert_eq!(
        create("other", None, |it| it.state = MirrorState::Promoted).await,
        Err(ErrorCode::InvalidRequest)
    );
    copy.mirrors.promote(&copy.topic.name, ID).await.unwrap();
    let late = copy.try_write(0, &[stored(0, 0, &["late"])], None).await;
    assert_eq!(late.unwrap_err().code(), Some(ErrorCode::PolicyViolation));
    let cut = copy.mirrors.cut(&copy.partition(), ID, klamm_types::Offset(0)).await;
    assert_eq!(cut.unwrap_err().code(), Some(ErrorCode::PolicyViolation));
}

#[tokio::test]
async fn the_apis_are_not_advertised_to_other_clients() {
    let broker = TestBroker::start().await;
    let request = ApiVersionsRequest {
        client_software_name: "kgo".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    for version in [0, 3] {
        assert!(broker.connect().call(version, &request).await.api_keys.iter().all(|api| api.api_key < 100));
    }
}

/// The registration of a broker that supports the features of this cluster, but is not klamm.
async fn register_kafka(nodes: &Nodes) -> ErrorCode {
    let features =
        klamm_controller::supported_features().map(|(name, min_supported_version, max_supported_version)| {
            Feature { name: name.into(), min_supported_version, max_supported_version, ..Default::default() }
        });
    let request = BrokerRegistrationRequest {
        broker_id: 9,
        cluster_id: nodes.client(0).await.call(&DescribeClusterRequest::default()).await.unwrap().cluster_id,
        incarnation_id: Uuid([9; 16]),
        log_dirs: vec![Uuid([9; 16])],
        features: features.collect(),
        ..Default::default()
    };
    let controller = connect(nodes.controllers[nodes.index_of(nodes.describe(0).await.leader_id)]).await;
    ErrorCode::from_wire(controller.call(&request).await.unwrap().error_code)
}

#[tokio::test]
async fn a_copy_rejects_changes_by_others_and_excludes_kafka_nodes() {
    let nodes = Nodes::start();
    let copy = Copy::create(&nodes, &[]).await;
    copy.write(0, &[stored(0, 0, &["a"])]).await;
    let commands: [&[&str]; 4] = [
        &["produce", TOPIC],
        &["produce", TOPIC, "--transactional-id", "app"],
        &["offsets", "trim", "copy:0=1", "--execute"],
        &["topics", "alter", TOPIC, "-p", "2"],
    ];
    for command in commands {
        let output = nodes.klamm(command, if command[0] == "produce" { "x\n" } else { "" });
        let message = output.err;
        assert!(output.code != Some(0) && message.contains("POLICY_VIOLATION"), "{command:?}: {message}");
    }
    // The refused transaction has ended, without a marker in the copy.
    assert_eq!(nodes.create(0, "ordinary", 1, 3).await, 0);
    nodes.output_of(&["produce", "ordinary", "--transactional-id", "app"], "x\n");
    assert_eq!((consumed(&nodes).as_str(), copy.log().await.end.0), ("0:a ", 1));

    assert_eq!(register_kafka(&nodes).await, ErrorCode::UnsupportedVersion);
    copy.mirrors.promote(&copy.topic.name, ID).await.unwrap();
    assert_eq!(register_kafka(&nodes).await, ErrorCode::None);
    assert!(copy.mirrors.unsupported_reason().await.unwrap().unwrap().contains(": 9;"));
    let demoted = copy.mirrors.demote(TOPIC, ID, MirrorState::Mirror, &copy.topic.source).await;
    assert_eq!(demoted.unwrap_err().code(), Some(ErrorCode::UnsupportedVersion));
}
