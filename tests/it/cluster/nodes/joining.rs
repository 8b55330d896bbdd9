//! Nodes with new directories: they learn the cluster's id from the voters, and form a cluster only where there is none.

use std::fs;

use klamm_controller::describe_cluster;
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};

use crate::support::eventually;
use crate::support::nodes::{Nodes, connect};
use crate::support::ports::free_port;

const CLUSTER_ACTION: i8 = 9;
/// Not the id that the list of voters gives.
const ID: &str = "zKQVbZl1R1WKNf1Hfbv4VQ";

fn cluster_id(nodes: &Nodes, index: usize) -> Option<String> {
    let meta = fs::read_to_string(nodes.dir(index).join("meta.properties")).ok()?;
    meta.lines().find_map(|line| line.strip_prefix("cluster.id=")).map(str::to_owned)
}

/// Three voters, of which only the first is given the cluster's id.
fn named_cluster() -> Nodes {
    let mut nodes = Nodes::none();
    nodes.add(1, &["--cluster-id", ID]);
    nodes.add(2, &[]);
    nodes.add(3, &[]);
    nodes.start_all();
    nodes
}

#[tokio::test]
async fn new_nodes_take_the_id_of_the_cluster_whatever_their_list_of_voters_is() {
    let mut nodes = named_cluster();
    nodes.controllers.push(free_port());
    let voter = nodes.add(4, &[]);
    let observer = nodes.add_by_file(5, "broker");
    nodes.set(observer, "controller.quorum.voters", "");
    nodes.set(
        observer,
        "controller.quorum.bootstrap.servers",
        &format!("127.0.0.1:{}", nodes.controllers[1]),
    );
    nodes.start_all();
    assert!((0..5).all(|index| cluster_id(&nodes, index).as_deref() == Some(ID)));
    assert_eq!(nodes.create(voter, "everywhere", 1, 5).await, 0);
}

#[tokio::test]
async fn wiped_nodes_write_no_id_while_a_voter_is_down() {
    let mut nodes = named_cluster();
    (0..3).for_each(|index| nodes.kill(index));
    fs::remove_dir_all(nodes.dir(2)).unwrap();
    fs::rename(nodes.dir(1), nodes.dir(9)).unwrap();
    (1..3).for_each(|index| nodes.launch_one(index));
    for index in 1..3 {
        nodes.until_logged(index, "needs the voters to learn its cluster id").await;
        assert_eq!(cluster_id(&nodes, index), None);
    }
    nodes.kill(1);
    fs::remove_dir_all(nodes.dir(1)).unwrap();
    fs::rename(nodes.dir(9), nodes.dir(1)).unwrap();
    nodes.start_all();
    assert_eq!(cluster_id(&nodes, 2).as_deref(), Some(ID));
}

#[tokio::test]
async fn controllers_that_are_started_one_by_one_form_a_cluster() {
    let mut nodes = Nodes::none();
    for id in 1..=3 {
        let index = nodes.add_by_file(id, "controller");
        nodes.start_one(index);
    }
    let broker = nodes.add_by_file(4, "broker");
    nodes.start_one(broker);
    assert_eq!(nodes.describe(broker).await.current_voters.len(), 3);
}

#[test]
fn a_controller_that_still_waits_for_its_cluster_stops_in_order() {
    let mut nodes = Nodes::none();
    let index = nodes.add_by_file(1, "controller");
    nodes.start_one(index);
    nodes.stop(index).succeeded();
    assert_eq!(cluster_id(&nodes, index), None);
}

#[test]
fn a_wrong_cluster_id_is_rejected_with_the_right_one_and_not_written() {
    let mut nodes = named_cluster();
    let index = nodes.add(4, &["--cluster-id", "NF0d-Nm7LYEi49XGc2fHYQ"]);
    let log = nodes.fails(index).err;
    assert!(log.contains(ID), "{log}");
    assert_eq!(cluster_id(&nodes, index), None);
}

#[tokio::test]
async fn a_node_that_may_not_describe_the_cluster_joins_by_the_id_of_its_list_of_voters() {
    let rights = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    let rights = rights.map(|setting| ["--set", setting]).concat();
    let mut nodes = Nodes::start_with(&rights);
    let allow = AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: "User:ANONYMOUS".into(),
        host: "*".into(),
        operation: CLUSTER_ACTION,
        permission_type: 3,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: vec![allow], ..Default::default() };
    assert_eq!(nodes.client(0).await.call(&request).await.unwrap().results[0].error_code, 0);
    for port in &nodes.controllers {
        let is_denied = || async {
            (describe_cluster(&connect(*port).await).await.unwrap().error_code != 0).then_some(())
        };
        eventually("only what nodes do is allowed", is_denied).await;
    }
    let index = nodes.add(4, &rights);
    nodes.start_one(index);
    assert_eq!(cluster_id(&nodes, index), cluster_id(&nodes, 0));
}

#[tokio::test]
async fn a_member_that_has_lost_its_metadata_comes_back_with_its_records() {
    let mut nodes = Nodes::start();
    nodes.output_of(&["topics", "create", "t", "--replica-assignment", "3"], "");
    nodes.output_of(&["produce", "t"], "kept\n");
    nodes.stop(2).succeeded();
    fs::remove_dir_all(nodes.dir(2).join("__cluster_metadata-0")).unwrap();
    nodes.start_all();
    assert!(nodes.log(2).contains("will not form a new cluster"));
    nodes.all_in_sync("t", 1).await;
    assert_eq!(nodes.output_of(&["consume", "t", "-e"], ""), "kept\n");
}

#[tokio::test]
async fn voters_that_have_all_lost_their_metadata_form_no_empty_cluster() {
    let mut nodes = Nodes::start();
    nodes.output_of(&["topics", "create", "t", "-r", "3"], "");
    nodes.output_of(&["produce", "t"], "kept\n");
    (0..3).for_each(|index| nodes.kill(index));
    (0..3).for_each(|index| fs::remove_dir_all(nodes.dir(index).join("__cluster_metadata-0")).unwrap());
    nodes.nodes[2].stop_soon();
    (0..2).for_each(|index| nodes.launch_one(index));
    let log = nodes.fails(2).err;
    assert!(log.contains("the quorum had no leader"), "{log}");
    assert!((0..3).all(|index| nodes.dir(index).join("t-0").exists()));
}

#[tokio::test]
async fn adding_a_voter_that_does_not_listen_fails_with_its_address_and_blocks_no_other_change() {
    let mut nodes = Nodes::start();
    nodes.add(4, &[]);
    nodes.start_all();
    let address = format!("127.0.0.1:{}", free_port());
    for _ in 0..2 {
        let listener = format!("CONTROLLER={address}");
        let output =
            nodes.klamm(&["cluster", "add-voter", "4", "--listener", &listener, "--timeout", "5s"], "");
        let message = output.err;
        assert!(
            message.contains(&format!("nothing listens at {address}")) && message.contains("--quorum"),
            "{message}"
        );
    }
}

#[tokio::test]
async fn a_node_without_permissions_that_cannot_derive_the_id_reports_what_it_lacks_and_writes_none() {
    let authorizer = format!("authorizer.class.name={}", klamm_config::STANDARD_AUTHORIZER);
    let mut nodes = Nodes::none();
    nodes.add(1, &["--set", &authorizer, "--cluster-id", ID]);
    let new = nodes.add(2, &["--set", &authorizer]);
    nodes.launch();
    nodes.until_logged(new, "add its principal to super.users").await;
    assert_eq!(cluster_id(&nodes, new), None);
}
