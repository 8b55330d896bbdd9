//! A cluster changes its certificate authority: the right order works, and a step that would cut a node off is refused.

use std::fs;

use rustls::version::TLS13;
use tempfile::TempDir;

use super::authority::{Authority, Issued};
use super::listeners::{client, connect, speaking};
use super::renewed::{alter, alter_on};
use crate::support::nodes::Nodes;
use crate::support::ports::free_port;
use crate::support::{CommandOutput, eventually};

const HOSTS: &[&str] = &["localhost", "127.0.0.1"];
const BROKERS: [&str; 2] = ["broker:2", "broker:3"];
const KEYS: &str = "keystore";
const TRUST: &str = "truststore";

/// Controller 1 and brokers 2 and 3, with TLS between them. They start with the authority `old`.
struct World {
    nodes: Nodes,
    files: TempDir,
    old: Authority,
    new: Authority,
}

impl World {
    fn start(settings: &[(&str, &str)]) -> Self {
        let [old, new] = ["old", "new"].map(Authority::new);
        let files = tempfile::tempdir().unwrap();
        let pem = |Issued { key, certificate }| key + certificate.as_str();
        for (name, text) in [
            ("keystore", pem(old.issue("node", HOSTS))),
            ("truststore", old.pem()),
            ("new-key", pem(new.issue("node", HOSTS))),
            ("renewed-key", pem(old.issue("node", HOSTS))),
            ("expired-key", pem(old.issue_expired("node", HOSTS))),
            ("elsewhere-key", pem(old.issue("node", &["localhost"]))),
            ("new", new.pem()),
            ("both", old.pem() + &new.pem()),
        ] {
            fs::write(files.path().join(name), text).unwrap();
        }
        let mut nodes = Nodes::none();
        nodes.controllers.truncate(1);
        for (id, role) in [(1, "controller"), (2, "broker"), (3, "broker")] {
            let index = nodes.add_by_file(id, role);
            nodes.set(
                index,
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,INSIDE:SSL,CONTROLLER:SSL",
            );
            for store in [KEYS, TRUST] {
                nodes.set(
                    index,
                    &format!("ssl.{store}.location"),
                    files.path().join(store).to_str().unwrap(),
                );
            }
            for (name, value) in settings {
                nodes.set(index, name, value);
            }
            if role == "broker" {
                let clients = nodes.nodes[index].client;
                let listeners = format!("PLAINTEXT://127.0.0.1:{clients},INSIDE://127.0.0.1:{}", free_port());
                nodes.set(index, "listeners", &listeners);
                nodes.set(index, "inter.broker.listener.name", "INSIDE");
            }
        }
        nodes.start_all();
        Self { nodes, files, old, new }
    }

    fn path(&self, file: &str) -> String {
        self.files.path().join(file).display().to_string()
    }

    fn set(&self, broker: &str, listener: &str, stores: &[(&str, &str)]) -> CommandOutput {
        let setting = |(store, file): &(&str, &str)| {
            format!("listener.name.{listener}.ssl.{store}.location={}", self.path(file))
        };
        let settings: Vec<String> = stores.iter().map(setting).collect();
        let arguments = ["configs", "set", broker].into_iter().chain(settings.iter().map(String::as_str));
        self.nodes.klamm(&arguments.collect::<Vec<_>>(), "")
    }

    /// Asks the controller itself, as a client of `authority`, and returns the name of the error code.
    async fn set_on_controller(&self, authority: &Authority, store: &str, file: &str) -> &'static str {
        let address = format!("127.0.0.1:{}", self.nodes.controllers[0]);
        let connector = client(authority, &[&TLS13], Some(&authority.issue("node", HOSTS)));
        let stream =
            eventually("it has that certificate", || async { connect(&connector, &address).await.ok() });
        let key = format!("listener.name.controller.ssl.{store}.location");
        alter(&mut speaking(stream.await), &key, &self.path(file)).await.0
    }

    /// A new topic needs the controller, and new connections between the brokers.
    async fn replicates(&self, topic: &str) {
        // A broker sends the request again if it learns of a new controller epoch meanwhile.
        self.nodes.output_of(
            &[
                "topics",
                "create",
                topic,
                "--if-not-exists",
                "-p",
                "2",
                "-r",
                "2",
                "--config",
                "min.insync.replicas=2",
            ],
            "",
        );
        for partition in ["0", "1"] {
            self.nodes.output_of(&["produce", topic, "-p", partition], "a\n");
        }
        assert_eq!(self.nodes.describe(1).await.leader_id, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_would_cut_a_node_off_is_refused() {
    for client_auth in ["none", "required"] {
        let world = World::start(&[("ssl.client.auth", client_auth), ("ssl.allow.san.changes", "true")]);
        for listener in ["inside", "controller"] {
            for stores in [
                &[(KEYS, "new-key")][..],
                &[(KEYS, "expired-key")],
                &[(TRUST, "new")],
                &[(KEYS, "new-key"), (TRUST, "new")],
                &[(KEYS, "new-key"), (TRUST, "both")],
            ] {
                let message = world.set(BROKERS[0], listener, stores).failed(1);
                assert!(message.contains("could not connect"), "{listener} {stores:?}: {message}");
            }
            for store in [KEYS, TRUST] {
                assert!(
                    world.set(BROKERS[0], listener, &[(store, "missing")]).failed(1).contains("cannot read")
                );
            }
            world.set(BROKERS[0], listener, &[(KEYS, "renewed-key")]).succeeded();
        }
        assert!(world.set(BROKERS[0], "inside", &[(KEYS, "elsewhere-key")]).failed(1).contains("127.0.0.1"));
        for (store, file) in [(KEYS, "new-key"), (TRUST, "new")] {
            assert_eq!(world.set_on_controller(&world.old, store, file).await, "INVALID_REQUEST", "{store}");
        }
        world.replicates("t").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_authority_is_replaced_in_three_steps_and_restarted_nodes_keep_the_new_one() {
    let mut world = World::start(&[("ssl.client.auth", "required")]);
    for (shown, store, file) in
        [(&world.old, TRUST, "both"), (&world.old, KEYS, "new-key"), (&world.new, TRUST, "new")]
    {
        assert_eq!(world.set_on_controller(shown, store, file).await, "NONE", "{file}");
        for (broker, listener) in BROKERS.into_iter().flat_map(|it| [(it, "inside"), (it, "controller")]) {
            world.set(broker, listener, &[(store, file)]).succeeded();
        }
    }
    for index in [2, 0] {
        world.nodes.stop(index).succeeded();
        world.nodes.start_one(index);
    }
    world.replicates("t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keystore_that_was_stored_past_its_broker_does_not_lock_that_out() {
    let mut world = World::start(&[("ssl.client.auth", "required")]);
    let connector = client(&world.old, &[&TLS13], Some(&world.old.issue("node", HOSTS)));
    let stream = connect(&connector, &format!("127.0.0.1:{}", world.nodes.controllers[0])).await.unwrap();
    let key = "listener.name.controller.ssl.keystore.location";
    assert_eq!(alter_on(&mut speaking(stream), "3", key, &world.path("new-key")).await.0, "NONE");
    world.nodes.until_logged(2, "cannot reload the TLS keystore").await;
    world.nodes.stop(2).succeeded();
    world.nodes.start_one(2);
    world.replicates("t").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_keystore_file_waits_until_the_truststore_has_its_authority() {
    let mut world = World::start(&[]);
    let replace = |store: &str, file: &str| fs::copy(world.path(file), world.path(store)).unwrap();
    replace(KEYS, "new-key");
    world.nodes.until_logged(0, "cannot reload the TLS keystore").await;
    let address = format!("127.0.0.1:{}", world.nodes.controllers[0]);
    connect(&client(&world.old, &[&TLS13], None), &address).await.unwrap();
    assert!(world.set(BROKERS[0], "inside", &[(KEYS, KEYS)]).failed(1).contains("could not connect"));
    world.nodes.until_logged(1, "keeping the old: this node could not connect to the others").await;
    replace(TRUST, "both");
    let connector = client(&world.new, &[&TLS13], None);
    eventually("it has the new certificate", || async { connect(&connector, &address).await.ok() }).await;
    world.nodes.stop(2).succeeded();
    world.nodes.start_one(2);
    world.replicates("t").await;
}
