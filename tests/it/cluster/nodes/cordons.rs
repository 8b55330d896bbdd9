//! Cordoned log directories and brokers (KIP-1066) get no new replicas, and keep those that they have.

use std::path::Path;

use klamm_metadata::MetadataRecord;
use klamm_net::outgoing::Connection;
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use serde_json::Value;

use crate::support::eventually;
use crate::support::in_process::name_of;
use crate::support::nodes::{Nodes, connect};

const KEY: &str = "cordoned.log.dirs";

/// The name of the error code.
pub async fn set_broker_config(to: &Connection, broker: &str, name: &str, value: &str) -> &'static str {
    let config = AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: broker.into(),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    name_of(to.call(&request).await.unwrap().responses[0].error_code)
}

fn stderr_of_failure(nodes: &Nodes, arguments: &[&str]) -> String {
    let output = nodes.klamm(arguments, "");
    assert!(output.code != Some(0), "{arguments:?}");
    output.err
}

#[tokio::test]
async fn a_cordoned_broker_gets_no_replicas_and_is_left_out_of_plans() {
    let nodes = Nodes::start();
    assert_eq!(nodes.create(0, "early", 3, 1).await, 0);
    let third = nodes.client(2).await;
    for (broker, value) in [("3", "/no/such/dir"), ("3", "*,/other"), ("", "*")] {
        assert_eq!(set_broker_config(&third, broker, KEY, value).await, "INVALID_REQUEST", "{value}");
    }
    assert_eq!(set_broker_config(&third, "3", KEY, "*").await, "NONE");
    let cordons = |record: &MetadataRecord| matches!(record, MetadataRecord::BrokerRegistrationChange(it) if it.cordoned_log_dirs.is_some());
    nodes.until_recorded(0, "the heartbeat has reported it", cordons).await;
    assert_eq!(name_of(nodes.create(0, "too-wide", 1, 3).await), "INVALID_REPLICATION_FACTOR");
    assert_eq!(nodes.create(0, "late", 6, 2).await, 0);
    assert!(nodes.all_in_sync("late", 2).await.iter().all(|it| !it.replica_nodes.contains(&3)));
    assert!(nodes.all_in_sync("early", 1).await.iter().any(|it| it.leader_id == 3));
    let message = stderr_of_failure(&nodes, &["reassign", "run", "late:0=1,3"]);
    assert!(message.contains("broker 3") && message.contains("cordoned"), "{message}");
    let plan = nodes.klamm(&["reassign", "plan", "--replication-factor", "2"], "");
    assert!(plan.err.contains("broker 3 gets no replicas"));
    nodes.output_of(&["reassign", "run", "-"], &plan.out);
    nodes
        .partitions(0, "early", "left broker 3", |it| {
            it.isr_nodes.len() == 2 && !it.replica_nodes.contains(&3)
        })
        .await;

    // A controller cannot check paths, so it only lifts cordons.
    let controller = connect(nodes.controllers[nodes.index_of(nodes.describe(0).await.leader_id)]).await;
    assert_eq!(set_broker_config(&controller, "2", KEY, "*").await, "INVALID_CONFIG");
    assert_eq!(set_broker_config(&controller, "3", KEY, "").await, "NONE");
    eventually("the cordon is lifted", || async { (nodes.create(0, "wide", 1, 3).await == 0).then_some(()) })
        .await;
}

#[tokio::test]
async fn a_standalone_node_puts_nothing_into_a_cordoned_directory() {
    let mut nodes = Nodes::none();
    let closed = nodes.dir(8).display().to_string();
    let open = nodes.dir(9).display().to_string();
    let file = nodes.dir(0).with_extension("properties");
    let port = crate::support::ports::free_port();
    let text = format!(
        "node.id=1\nlisteners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={closed},{open}\n{KEY}={closed}\n"
    );
    std::fs::write(&file, text).unwrap();
    let metrics = format!("127.0.0.1:{}", crate::support::ports::free_port());
    nodes.add(1, &["--config", file.to_str().unwrap(), "--metrics", &metrics]);
    nodes.nodes[0].client = port;
    nodes.start_all();
    assert_eq!(nodes.create(0, "t", 4, 1).await, 0);
    assert!((0..4).all(|index| Path::new(&open).join(format!("t-{index}")).exists()));
    let described = nodes.output_of(&["log-dirs", "--json"], "");
    let is_cordoned = |line: &str| serde_json::from_str::<Value>(line).unwrap()["is_cordoned"] == true;
    assert_eq!(described.lines().map(is_cordoned).collect::<Vec<_>>(), [true, false]);
    let page = crate::server::metrics::page(&metrics);
    let gauge = |dir: &str, value: u8| format!("logdirectorycordoned{{logDirectory=\"{dir}\"}} {value}\n");
    for line in ["cordonedlogdirectorycount 1\n".to_owned(), gauge(&closed, 1), gauge(&open, 0)] {
        assert!(page.contains(&format!("\nkafka_log_logmanager_{line}")), "{line}{page}");
    }
    let move_back = ["log-dirs", "move", &format!("t:0={closed}")];
    assert!(stderr_of_failure(&nodes, &move_back).contains("has cordoned it"));

    assert_eq!(set_broker_config(&nodes.client(0).await, "1", KEY, "*").await, "NONE");
    assert_eq!(name_of(nodes.create(0, "more", 1, 1).await), "INVALID_REPLICATION_FACTOR");
    nodes.stop(0).succeeded();
    nodes.start_all();
    assert_eq!(name_of(nodes.create(0, "more", 1, 1).await), "INVALID_REPLICATION_FACTOR");
    assert_eq!(set_broker_config(&nodes.client(0).await, "1", KEY, &open).await, "NONE");
    assert_eq!(nodes.create(0, "more", 1, 1).await, 0);
    nodes.output_of(&move_back, "");
}
