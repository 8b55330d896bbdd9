//! The number of connections that a broker serves, by address and in all.

use klamm_net::outgoing::{Address, Connection, ConnectionOptions};
use klamm_protocol::messages::metadata_request::MetadataRequest;

use crate::support::nodes::{Nodes, connect};
use crate::support::ports::free_port;
use crate::support::{Server, eventually, klamm, run};

/// Too long for a name in the DNS, so that no server is asked.
fn unresolvable() -> String {
    "x".repeat(300)
}

async fn is_served(connection: &Connection) -> bool {
    connection.call(&MetadataRequest::default()).await.is_ok()
}

/// Waits until exactly `count` of more connections are served.
async fn until_serves(broker: &Server, count: usize) {
    let (host, port) = broker.address().rsplit_once(':').unwrap();
    let address = Address::Tcp { host: host.to_owned(), port: port.parse().unwrap() };
    eventually(&format!("{count} connections are served"), || async {
        let mut open = Vec::new();
        for _ in 0..=count {
            open.extend(Connection::connect(&address, &ConnectionOptions::default()).await);
        }
        (open.len() == count).then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_override_may_name_a_host_and_one_that_does_not_resolve_affects_no_other_limit() {
    let dir = tempfile::tempdir().unwrap();
    let start = || {
        Server::at(
            dir.path(),
            &["--listen", "127.0.0.1:0", "--set", "max.connections.per.ip.overrides=localhost:5"],
        )
    };
    // The limits do not hold for the socket in the directory.
    let set = |setting: &str| {
        run(klamm()
            .args(["configs", "set", "broker", &format!("max.connections.per.ip{setting}"), "-d"])
            .arg(dir.path()))
    };
    let broker = start();
    until_serves(&broker, 5).await;
    set(&format!(".overrides={}:1,localhost:4", unresolvable())).succeeded();
    until_serves(&broker, 4).await;
    broker.wait_for_log("does not resolve");
    set(".overrides=localhost:4,127.0.0.1:2").succeeded();
    until_serves(&broker, 2).await;
    assert!(set(".overrides=a/b:1").failed(1).contains("neither a host name"));
    set(&format!(".overrides={}:1", unresolvable())).succeeded();
    set("=3").succeeded();
    until_serves(&broker, 3).await;
    broker.stop();
    until_serves(&start(), 3).await;
}

#[tokio::test]
async fn the_least_recently_used_clients_make_room_for_brokers() {
    let mut nodes = Nodes::none();
    nodes.controllers.truncate(1);
    nodes.add_by_file(1, "controller");
    let broker = nodes.add_by_file(2, "broker");
    let (brokers, clients) = (nodes.nodes[broker].client, free_port());
    nodes.set(broker, "listeners", &format!("PLAINTEXT://127.0.0.1:{brokers},CLIENTS://127.0.0.1:{clients}"));
    nodes.set(
        broker,
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,CLIENTS:PLAINTEXT,CONTROLLER:PLAINTEXT",
    );
    nodes.set(broker, "max.connections", "3");
    nodes.start_all();
    let first = connect(brokers).await;
    let busy = connect(clients).await;
    let idle = connect(clients).await;
    // Use is recorded in milliseconds.
    let since = std::time::Instant::now();
    eventually("it is used later", || async {
        let is_later = since.elapsed().as_millis() > 1;
        (is_served(&busy).await && is_later).then_some(())
    })
    .await;
    let second = connect(brokers).await;
    nodes.until_logged(broker, "too many connections").await;
    assert!(!is_served(&idle).await);
    for connection in [first, second, busy] {
        assert!(is_served(&connection).await);
    }
}
