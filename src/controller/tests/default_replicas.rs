//! The replicas of a topic that is created without their number, while some of the cluster's nodes are not there.

use std::collections::BTreeMap;

use klamm_config::ClusterFacts;
use klamm_protocol::messages::controller_registration_request::ControllerRegistrationRequest;

use super::*;
use crate::registrations::register_controller;

/// A new cluster of three voters, whose active controller has these roles. Brokers 1 and 2 have registered.
fn two_of_three(roles: &str, listeners: &str) -> Cluster {
    let settings = [
        ("process.roles", roles),
        ("node.id", "1"),
        ("controller.quorum.voters", "1@a:9093,2@b:9093,3@c:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", listeners),
    ];
    let file = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let (config, _) = BrokerConfig::load(Layers { file, ..Layers::default() }).unwrap();
    let facts = ClusterFacts { is_new: true, ..ClusterFacts::default() };
    let mut cluster = Cluster::with_brokers(2);
    cluster.config = Arc::new(config.in_cluster(facts, &BTreeMap::new(), &BTreeMap::new()));
    cluster.quorum.voters = vec![1, 2, 3];
    cluster
}

fn combined() -> Cluster {
    two_of_three("broker,controller", "PLAINTEXT://a:9092,CONTROLLER://a:9093")
}

fn replicas_of_new(cluster: &mut Cluster, name: &str) -> usize {
    cluster.create(name, &[], &[]);
    cluster.partition(name, 0).replicas.len()
}

#[test]
fn a_voter_that_has_yet_to_register_gets_a_replica_and_keeps_it_as_a_broker() {
    let mut cluster = combined();
    assert_eq!(replicas_of_new(&mut cluster, "t"), 3);
    cluster.start(3);
    let request = ControllerRegistrationRequest { controller_id: 3, ..Default::default() };
    cluster.decide(|context| register_controller(context, &request));
    assert_eq!(cluster.partition("t", 0).replicas.len(), 3);
}

#[test]
fn a_dedicated_controller_does_not_count_and_loses_the_replicas_that_it_was_expected_to_take() {
    assert_eq!(replicas_of_new(&mut two_of_three("controller", "CONTROLLER://a:9093"), "t"), 2);
    let mut cluster = combined();
    assert_eq!(replicas_of_new(&mut cluster, "t"), 3);
    let request = ControllerRegistrationRequest { controller_id: 3, ..Default::default() };
    cluster.decide(|context| register_controller(context, &request));
    assert_eq!(cluster.partition("t", 0).replicas.len(), 2);
    assert_eq!(replicas_of_new(&mut cluster, "later"), 2);
}

#[test]
fn a_broker_that_is_shutting_down_gets_a_replica() {
    let mut cluster = combined();
    cluster.start(3);
    cluster.create("led", &[&[3, 1]], &[]);
    cluster.request_shutdown(3);
    assert_eq!(replicas_of_new(&mut cluster, "t"), 3);
    assert!(!cluster.partition("t", 0).isr.contains(&3));
}
