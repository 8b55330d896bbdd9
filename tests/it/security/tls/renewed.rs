//! New certificates while a broker runs: who connects sees them, who is connected goes on, and none that do not fit are
//! taken.

use std::fs;

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use rustls::version::TLS13;
use tempfile::TempDir;

use super::authority::{Authority, Issued};
use super::listeners::{client, connect, speaking};
use crate::support::in_process::{Client, name_of};

const HOSTS: &[&str] = &["localhost", "127.0.0.1"];

struct World {
    directory: TempDir,
    authority: Authority,
    node: RunningNode,
    address: String,
}

impl World {
    async fn new() -> Self {
        Self::with(&[]).await
    }

    async fn with(more: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::new("authority");
        save(&directory, "node.pem", &authority.issue("node", HOSTS));
        let settings = [
            ("listeners", "SSL://127.0.0.1:0".to_owned()),
            ("ssl.keystore.location", directory.path().join("node.pem").display().to_string()),
        ];
        let mut flags = settings.map(|(key, value)| (key.to_owned(), value)).to_vec();
        flags.extend(more.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())));
        let layers = Layers { flags, dirs: vec![directory.path().join("data")], ..Layers::default() };
        let node = RunningNode::start(NodeOptions::new(BrokerConfig::load(layers).unwrap().0)).await.unwrap();
        let address = node.ready().listeners[0].to_string();
        Self { directory, authority, node, address }
    }

    /// The certificate that somebody new is shown.
    async fn shown(&self) -> Vec<u8> {
        let stream = connect(&client(&self.authority, &[&TLS13], None), &self.address).await.unwrap();
        stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
    }

    async fn client(&self) -> Client {
        speaking(connect(&client(&self.authority, &[&TLS13], None), &self.address).await.unwrap())
    }
}

fn save(directory: &TempDir, name: &str, Issued { certificate, key }: &Issued) {
    fs::write(directory.path().join(name), format!("{key}{certificate}")).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_certificates_are_taken_where_they_fit_and_connections_go_on() {
    let world = World::new().await;
    let mut before = world.client().await;
    before.create_topic("t", 1, &[]).await;
    let first = world.shown().await;
    save(&world.directory, "node.pem", &world.authority.issue("node", HOSTS));
    assert!(world.node.renew_certificates());
    let second = world.shown().await;
    assert!(first != second);
    // None of these may take its place.
    let other = world.authority.issue("other", HOSTS);
    let fewer = world.authority.issue("node", &["localhost"]);
    let one = world.authority.issue("node", HOSTS);
    let two = world.authority.issue("node", HOSTS);
    let mixed = Issued { certificate: one.certificate, key: two.key };
    let nothing = Issued { certificate: String::new(), key: String::new() };
    for (what, issued) in
        [("another name", &other), ("fewer hosts", &fewer), ("another key", &mixed), ("nothing", &nothing)]
    {
        save(&world.directory, "node.pem", issued);
        world.node.renew_certificates();
        assert!(world.shown().await == second, "{what}");
    }
    assert_eq!(before.read_all("t", 0).await, []);
    world.node.shutdown().await.unwrap();
}

/// Sets one key of broker 1; the code, and the words that go with it.
pub async fn alter(client: &mut Client, name: &str, value: &str) -> (&'static str, String) {
    alter_on(client, "1", name, value).await
}

pub async fn alter_on(client: &mut Client, broker: &str, name: &str, value: &str) -> (&'static str, String) {
    let config = AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() };
    let resource = AlterConfigsResource {
        resource_type: 4,
        resource_name: broker.into(),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = client.call_latest(&request).await.responses.remove(0);
    (name_of(response.error_code), response.error_message.map(|words| words.to_string()).unwrap_or_default())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listeners_keystore_changes_by_its_configuration() {
    const KEY: &str = "listener.name.ssl.ssl.keystore.location";
    let world = World::new().await;
    let mut client = world.client().await;
    let first = world.shown().await;
    save(&world.directory, "new.pem", &world.authority.issue("node", HOSTS));
    save(&world.directory, "other.pem", &world.authority.issue("other", HOSTS));
    let path = |name: &str| world.directory.path().join(name).display().to_string();
    for (key, value, word) in [
        (KEY, path("none.pem"), "none.pem"),
        (KEY, path("other.pem"), "ssl.allow.dn.changes"),
        ("ssl.keystore.location", path("new.pem"), "listener prefix"),
        ("listener.name.ssl.ssl.allow.dn.changes", "true".to_owned(), "dynamically"),
        ("listener.name.ssl.message.max.bytes", "5".to_owned(), "single listener"),
    ] {
        let (code, words) = alter(&mut client, key, &value).await;
        assert!(code == "INVALID_REQUEST" && words.contains(word), "{key}={value}: {code} {words}");
    }
    assert!(world.shown().await == first);
    assert_eq!(alter(&mut client, KEY, &path("new.pem")).await, ("NONE", String::new()));
    assert!(world.shown().await != first);
    world.node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn another_name_or_fewer_hosts_are_taken_if_the_settings_allow_it() {
    for (key, name, hosts) in
        [("ssl.allow.dn.changes", "other", HOSTS), ("ssl.allow.san.changes", "node", &HOSTS[..1])]
    {
        let world = World::with(&[(key, "true")]).await;
        let first = world.shown().await;
        save(&world.directory, "node.pem", &world.authority.issue(name, hosts));
        assert!(world.node.renew_certificates(), "{key}");
        assert!(world.shown().await != first, "{key}");
        world.node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listener_offers_only_the_cipher_suites_of_its_settings() {
    let world = World::with(&[("ssl.cipher.suites", "TLS_CHACHA20_POLY1305_SHA256")]).await;
    let stream = connect(&client(&world.authority, &[&TLS13], None), &world.address).await.unwrap();
    let suite = stream.get_ref().1.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(suite, rustls::CipherSuite::TLS13_CHACHA20_POLY1305_SHA256);
    world.node.shutdown().await.unwrap();
}
