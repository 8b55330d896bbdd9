//! Nodes of a cluster that log in to each other.

use crate::support::nodes::Nodes;

const PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,INSIDE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";

/// Another node whose controllers ask for a login by PLAIN, and whose brokers for one by SCRAM.
fn add(nodes: &mut Nodes, id: i32, role: &str, password: &str) -> usize {
    let index = nodes.add_by_file(id, role);
    let client = nodes.nodes[index].client;
    let mut listeners = format!("PLAINTEXT://127.0.0.1:{client},INSIDE://127.0.0.1:0");
    if role.contains("controller") {
        listeners += &format!(",CONTROLLER://127.0.0.1:{}", nodes.controllers[index]);
    }
    let plain = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=node password={password} \
        user_node=nodes-secret;"
    );
    for (name, value) in [
        ("listeners", listeners.as_str()),
        ("listener.security.protocol.map", PROTOCOLS),
        ("inter.broker.listener.name", "INSIDE"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
        (
            "listener.name.inside.sasl.jaas.config",
            "x.ScramLoginModule required username=b password=brokers-secret;",
        ),
        ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("listener.name.controller.plain.sasl.jaas.config", &plain),
    ] {
        nodes.set(index, name, value);
    }
    index
}

#[tokio::test]
async fn brokers_and_controllers_log_in_to_each_other() {
    let mut nodes = Nodes::none();
    (1..=3).for_each(|id| {
        add(&mut nodes, id, "broker,controller", "nodes-secret");
    });
    nodes.start_all();
    assert_eq!(nodes.create(0, "copied", 1, 3).await, 0);
    // Copies are made from now on: the brokers' user was not there before.
    nodes.output_of(&["users", "add", "b", "--mechanism", "SCRAM-SHA-256"], "brokers-secret\n");
    nodes.output_of(&["produce", "copied"], "one\n");
    nodes.partitions(1, "copied", "all three are in sync", |it| it.isr_nodes.len() == 3).await;

    let stranger = add(&mut nodes, 4, "broker", "guessed-secret");
    nodes.nodes[stranger].stop_soon();
    let log = nodes.fails(stranger).err;
    assert!(log.contains("authentication failed at") && log.contains("as node by PLAIN"), "{log}");

    let kerberos = add(&mut nodes, 5, "broker", "nodes-secret");
    nodes.set(kerberos, "sasl.mechanism.inter.broker.protocol", "GSSAPI");
    let log = nodes.fails(kerberos).err;
    assert!(log.contains("set sasl.mechanism.inter.broker.protocol"), "{log}");
    for index in 0..nodes.nodes.len() {
        assert!(!nodes.log(index).contains("-secret"), "{}", nodes.log(index));
    }
}
