//! A node that is configured as the only voter: standalone until another node joins it at its controller listener.

use std::net::{TcpListener, TcpStream};

use klamm_metadata::MetadataRecord;

use crate::support::eventually;
use crate::support::nodes::Nodes;

fn sole_voter() -> Nodes {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    nodes.add_by_file(1, "broker,controller");
    nodes
}

#[tokio::test]
async fn a_sole_voter_takes_brokers_and_starts_again_beside_them() {
    let mut nodes = sole_voter();
    nodes.set(0, "metadata.max.idle.interval.ms", "20");
    nodes.start_all();
    nodes.output_of(&["topics", "create", "early"], "");
    nodes.output_of(&["produce", "early"], "one\n");
    assert!(!nodes.metadata_records(0).iter().any(|record| matches!(record, MetadataRecord::NoOp(_))));
    let broker = nodes.add(2, &[]);
    nodes.start_all();
    assert_eq!(nodes.create(broker, "shared", 2, 2).await, 0);
    nodes.all_in_sync("shared", 2).await;
    nodes.output_of(&["produce", "shared"], "two\n");
    nodes.stop(0).succeeded();
    nodes.partitions(broker, "shared", "the other broker leads", |it| it.leader_id == 2).await;
    nodes.start_all();
    nodes.kill(0);
    nodes.start_all();
    assert!(!nodes.log(0).contains("previous session"), "it does not wait for its own last run");
    nodes.all_in_sync("shared", 2).await;
    assert_eq!(nodes.output_of(&["consume", "early", "-e"], ""), "one\n");
    assert_eq!(nodes.output_of(&["consume", "shared", "-e"], ""), "two\n");
}

#[tokio::test]
async fn a_sole_voter_whose_controller_port_is_taken_still_serves_clients() {
    let mut nodes = Nodes::none();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    nodes.controllers = vec![taken.local_addr().unwrap().port()];
    nodes.add_by_file(1, "broker,controller");
    nodes.start_all();
    assert!(nodes.log(0).contains("the controller listener stays closed"));
    assert_eq!(nodes.create(0, "alone", 1, 1).await, 0);
}

#[tokio::test]
async fn a_controller_listener_without_client_authentication_opens_only_on_request_or_for_known_nodes() {
    let mut nodes = sole_voter();
    let client = nodes.nodes[0].client;
    let controller = nodes.controllers[0];
    let protocols = "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"a\" password=\"b\" \
            user_a=\"b\";";
    nodes.set(0, "listener.security.protocol.map", protocols);
    nodes.set(0, "inter.broker.listener.name", "PLAINTEXT");
    nodes.set(0, "sasl.enabled.mechanisms", "PLAIN");
    nodes.set(0, "sasl.mechanism.inter.broker.protocol", "PLAIN");
    nodes.set(0, "listener.name.plaintext.plain.sasl.jaas.config", jaas);
    let listens = |port: u16| TcpStream::connect(("127.0.0.1", port)).is_ok();
    nodes.start_all();
    assert!(listens(client) && !listens(controller));
    nodes.until_logged(0, "controller.quorum.auto.join.enable=true").await;
    assert_eq!(nodes.log(0).matches("the controller listener stays closed").count(), 1);

    nodes.stop(0).succeeded();
    nodes.set(0, "controller.quorum.auto.join.enable", "true");
    nodes.start_all();
    let broker = nodes.add(2, &[]);
    nodes.start_all();
    nodes.stop(broker).succeeded();
    nodes.stop(0).succeeded();

    nodes.set(0, "controller.quorum.auto.join.enable", "false");
    nodes.start_one(0);
    assert!(listens(controller));
}

#[tokio::test]
async fn a_controller_listener_on_all_interfaces_stays_closed_beside_a_loopback_listener() {
    let mut nodes = sole_voter();
    let client = nodes.nodes[0].client;
    let controller = nodes.controllers[0];
    nodes.set(0, "listeners", &format!("PLAINTEXT://127.0.0.1:{client},CONTROLLER://:{controller}"));
    nodes.set(0, "controller.quorum.voters", "");
    nodes.set(0, "controller.quorum.bootstrap.servers", &format!("127.0.0.1:{controller}"));
    // A new directory first asks its bootstrap server, and a used one does not.
    for topic in ["new", "used"] {
        nodes.start_all();
        assert!(TcpStream::connect(("127.0.0.1", controller)).is_err());
        assert_eq!(nodes.create(0, topic, 1, 1).await, 0);
        nodes.stop(0).succeeded();
    }
    assert!(nodes.log(0).contains("is reachable from where no client listener is"));
}

/// Each node has its own loopback address, so that all can have the same controller port.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn voters_with_one_bootstrap_server_on_their_own_port_are_one_cluster() {
    let mut nodes = Nodes::none();
    let port = nodes.controllers[0];
    for id in 1..=2 {
        let node_index = nodes.add_by_file(id, "broker,controller");
        let client = nodes.nodes[node_index].client;
        nodes.set(
            node_index,
            "listeners",
            &format!("PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.{id}:{port}"),
        );
        nodes.set(node_index, "controller.quorum.voters", "");
        nodes.set(node_index, "controller.quorum.bootstrap.servers", &format!("127.0.0.1:{port}"));
        nodes.set(node_index, "controller.quorum.auto.join.enable", "true");
        nodes.start_all();
    }
    let has_both = || async { (nodes.describe(0).await.current_voters.len() == 2).then_some(()) };
    eventually("two voters", has_both).await;
    (0..2).for_each(|index| nodes.kill(index));
    nodes.start_all();
    assert_eq!(nodes.create(1, "on-both", 1, 2).await, 0);
}

#[tokio::test]
async fn the_quorum_flag_leaves_a_dedicated_controller_without_a_broker() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    let file = nodes.dir(0).with_extension("properties");
    let text = format!("process.roles=controller\nnode.id=1\nlog.dirs={}\n", nodes.dir(0).display());
    std::fs::write(&file, text).unwrap();
    nodes.add(1, &["--config", file.to_str().unwrap(), "--quorum", &nodes.quorum()]);
    let broker = nodes.add(2, &[]);
    nodes.start_all();
    let brokers = nodes.metadata(broker, "none").await.brokers;
    assert_eq!(brokers.iter().map(|broker| broker.node_id).collect::<Vec<_>>(), [2]);
}
