//! What Apache Kafka's nodes rely on in a cluster that they share with klamm, checked without a JVM.

use bytes::Bytes;
use klamm_controller::describe_cluster;
use klamm_controller::quorum::{Leadership, wire};
use klamm_metadata::MetadataRecord;
use klamm_protocol::frame::{SIZE_PREFIX, encode_any_request, join};
use klamm_protocol::messages::alter_configs_request::{self, AlterConfigsRequest};
use klamm_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::messages::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use klamm_protocol::messages::envelope_request::EnvelopeRequest;
use klamm_protocol::messages::vote_request::VoteRequest;
use klamm_protocol::{ApiKey, ErrorCode, Request};
use klamm_test_support::mock_broker::{MockRequest, MockResponse, listen_tcp};
use nix::sys::signal::Signal;

use super::adopted::stopped_cluster_of_kafkas;
use super::cordons::set_broker_config;
use crate::support::eventually;
use crate::support::in_process::name_of;
use crate::support::nodes::{METADATA_TOPIC, Nodes, connect};
use crate::support::ports::free_port;

fn envelope<R: Request>(request: &R, version: i16) -> EnvelopeRequest {
    let frame = join(&encode_any_request(0, None, R::KEY, version, request).unwrap()).unwrap();
    EnvelopeRequest {
        request_data: frame.slice(SIZE_PREFIX..),
        request_principal: Some(Bytes::from_static(b"\0\0\x05User\x05anna\0\0")),
        client_host_address: Bytes::from_static(&[127, 0, 0, 1]),
        ..Default::default()
    }
}

#[tokio::test]
async fn an_inactive_controller_reports_that_on_the_envelope() {
    let nodes = Nodes::start();
    let topic =
        CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let partitions = vec![PartitionData::default()];
    let topic = TopicData { topic_name: METADATA_TOPIC.into(), partitions, ..Default::default() };
    let describe = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    for request in [envelope(&create, 7), envelope(&describe, 2)] {
        let mut codes = Vec::new();
        for port in &nodes.controllers {
            codes.push(name_of(connect(*port).await.call(&request).await.unwrap().error_code));
        }
        codes.sort_unstable();
        assert_eq!(codes, ["NONE", "NOT_CONTROLLER", "NOT_CONTROLLER"]);
    }
}

/// A voter of Kafka 3.9, which grants every vote.
fn voter_without_pre_vote(mut request: MockRequest) -> MockResponse {
    let api =
        |key: ApiKey, max_version| ApiVersion { api_key: key as i16, max_version, ..Default::default() };
    if request.key() == ApiKey::ApiVersions {
        let api_keys = vec![api(ApiKey::ApiVersions, 4), api(ApiKey::Vote, 1)];
        return request.respond(&ApiVersionsResponse { api_keys, ..Default::default() });
    }
    let vote = wire::vote::from_request(&request.read::<VoteRequest>()).unwrap();
    let leadership = Leadership { epoch: vote.epoch, ..Default::default() };
    request.respond(&wire::vote::response(ErrorCode::None, &leadership, true))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_without_pre_vote_elects_klamm() {
    let mut nodes = stopped_cluster_of_kafkas();
    nodes.controllers[2] = listen_tcp(voter_without_pre_vote).await.port();
    nodes.launch_one(1);
    nodes.until_logged(1, "the quorum has a leader leader=2").await;
}

#[tokio::test]
async fn an_idle_cluster_gets_no_op_records() {
    let nodes = Nodes::start();
    eventually("three no-op records", || async {
        let records = nodes.metadata_records(0);
        (records.iter().filter(|it| matches!(it, MetadataRecord::NoOp(_))).count() >= 3).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_broker_rejects_an_invalid_broker_config_without_contacting_a_controller() {
    let mut nodes = Nodes::start();
    (1..3).for_each(|index| nodes.kill(index));
    let broker = nodes.client(0).await;
    for name in ["", "1"] {
        assert_eq!(set_broker_config(&broker, name, "log.retention.ms", "banana").await, "INVALID_REQUEST");
        let config = alter_configs_request::AlterableConfig {
            name: "log.dirs".into(),
            value: Some("/elsewhere".into()),
            ..Default::default()
        };
        let resource = alter_configs_request::AlterConfigsResource {
            resource_type: 4,
            resource_name: name.into(),
            configs: vec![config],
            ..Default::default()
        };
        let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
        assert_eq!(name_of(broker.call(&request).await.unwrap().responses[0].error_code), "INVALID_REQUEST");
    }
}

/// Three nodes whose first listeners, for clients and for controllers, are advertised where nothing listens. Also returns
/// the port that node 1 binds for the latter.
fn nodes_with_unreachable_first_listeners() -> (Nodes, u16) {
    let mut nodes = Nodes::none();
    let others = [free_port(), free_port(), free_port()];
    for (id, other) in (1..=3).zip(others) {
        let index = nodes.add_by_file(id, "broker,controller");
        let client = nodes.nodes[index].client;
        let controller = nodes.controllers[index];
        let listeners = |outside: u16, other: u16| {
            format!(
                "OUTSIDE://127.0.0.1:{outside},INSIDE://127.0.0.1:{client},OTHER://127.0.0.1:{other},\
                CONTROLLER://127.0.0.1:{controller}"
            )
        };
        let protocols = "OUTSIDE:PLAINTEXT,INSIDE:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT";
        nodes.set(index, "listeners", &listeners(free_port(), other));
        nodes.set(index, "advertised.listeners", &listeners(free_port(), free_port()));
        nodes.set(index, "listener.security.protocol.map", protocols);
        nodes.set(index, "inter.broker.listener.name", "INSIDE");
        nodes.set(index, "controller.listener.names", "CONTROLLER,OTHER");
    }
    nodes.start_all();
    (nodes, others[0])
}

#[tokio::test]
async fn a_new_controller_fences_no_broker_whose_listener_for_clients_it_cannot_reach() {
    let (mut nodes, _) = nodes_with_unreachable_first_listeners();
    let lost = nodes.describe(0).await.leader_id;
    let other = (nodes.index_of(lost) + 1) % 3;
    nodes.kill(nodes.index_of(lost));
    let fences = |record: &MetadataRecord| match record {
        MetadataRecord::BrokerRegistrationChange(change) if change.fenced == 1 => Some(change.broker_id),
        _ => None,
    };
    nodes.until_recorded(other, "the lost node is fenced", |record| fences(record) == Some(lost)).await;
    assert_eq!(nodes.create(other, "later", 1, 2).await, 0);
    for record in nodes.metadata_records(other) {
        assert!(fences(&record).is_none_or(|id| id == lost), "{record:?}");
        if let MetadataRecord::RegisterBroker(broker) = record {
            assert_eq!(broker.end_points[0].name, "INSIDE");
        }
    }
}

#[tokio::test]
async fn a_controller_registers_all_of_its_listeners() {
    let (nodes, other_port) = nodes_with_unreachable_first_listeners();
    let described = async |port: u16| -> Vec<i32> {
        let controllers = describe_cluster(&connect(port).await).await.unwrap().brokers;
        controllers.iter().map(|controller| controller.port).collect()
    };
    let usual: Vec<i32> = nodes.controllers.iter().map(|port| i32::from(*port)).collect();
    eventually("all have registered", || async {
        (described(nodes.controllers[0]).await == usual).then_some(())
    })
    .await;
    assert!(described(other_port).await.iter().all(|port| !usual.contains(port)));
}

#[tokio::test]
async fn a_second_process_with_a_brokers_id_shuts_the_first_one_out() {
    let arguments = ["--set", "broker.session.timeout.ms=3000", "--set", "broker.heartbeat.interval.ms=300"];
    let mut nodes = Nodes::start_with(&arguments);
    let first = nodes.add(4, &arguments);
    nodes.start_all();
    nodes.signal(first, Signal::SIGSTOP);
    let second = nodes.add(4, &arguments);
    nodes.start_one(second);
    nodes.signal(first, Signal::SIGCONT);
    nodes.until_logged(first, "another process has registered as broker 4").await;
    nodes.stop(first).succeeded();
    assert_eq!(
        nodes.create(second, "everywhere", 1, 4).await,
        0,
        "its controlled shutdown was not the second's"
    );
}
