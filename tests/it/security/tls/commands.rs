//! klamm's own commands over TLS, with properties by the names of Java's clients and of librdkafka.

use klamm_config::{BrokerConfig, Layers};
use klamm_node::{NodeOptions, RunningNode};
use tempfile::TempDir;

use super::authority::{Authority, settings};
use crate::support::{klamm, run};

/// A broker on a TLS listener that asks for certificates, and files for its clients.
struct World {
    directory: TempDir,
    node: RunningNode,
    address: String,
}

impl World {
    async fn new() -> Self {
        let authority = Authority::new("authority");
        let trusted = authority.pem();
        let more = [("ssl.client.auth", "required"), ("ssl.truststore.certificates", trusted.as_str())];
        let flags = settings(&authority.issue("broker", &["127.0.0.1"]), &more);
        let directory = tempfile::tempdir().unwrap();
        let layers = Layers { flags, dirs: vec![directory.path().join("data")], ..Layers::default() };
        let node = RunningNode::start(NodeOptions::new(BrokerConfig::load(layers).unwrap().0)).await.unwrap();
        let address = node.ready().listeners[0].to_string();
        let anna = authority.issue("anna", &[]);
        let world = Self { directory, node, address };
        world.write("ca.pem", &trusted);
        world.write("anna.crt", &anna.certificate);
        world.write("anna.key", &anna.key);
        world.write("anna.pem", &format!("{}{}", anna.key, anna.certificate));
        world
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_take_client_properties_for_tls_from_flags_files_and_the_environment() {
    let world = World::new().await;
    let librdkafka = [
        "-Xsecurity.protocol=ssl".to_owned(),
        format!("-Xssl.ca.location={}", world.path("ca.pem")),
        format!("-Xssl.certificate.location={}", world.path("anna.crt")),
        format!("-Xssl.key.location={}", world.path("anna.key")),
    ];
    let made = run(klamm().args(["topics", "create", "t", "-b", &world.address]).args(&librdkafka));
    made.succeeded();
    let java = format!(
        "bootstrap.servers={}\nsecurity.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
         ssl.keystore.type=PEM\nssl.keystore.location={}\n",
        world.address,
        world.path("ca.pem"),
        world.path("anna.pem"),
    );
    world.write("client.properties", &java);
    let file = world.path("client.properties");
    assert_eq!(run(klamm().args(["topics", "list", "-F", &file])).succeeded(), "t\n");
    assert_eq!(run(klamm().args(["topics", "list"]).env("KLAMM_CLIENT_CONFIG", &file)).succeeded(), "t\n");
    world.node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_keeps_a_client_from_tls_is_reported_at_once_with_the_setting() {
    let world = World::new().await;
    let tls = "security.protocol=SSL";
    let trusting = format!("ssl.ca.location={}", world.path("ca.pem"));
    let own = format!("ssl.truststore.location={}", world.path("anna.pem"));
    for (properties, code, word) in [
        (&[tls, &own][..], 1, "ssl.truststore.location"),
        (&[tls, &trusting], 1, "ssl.keystore.location"),
        (&[tls, "ssl.ca.location=/nowhere.pem"], 2, "cannot read /nowhere.pem"),
        (&["ssl.ca.location=/nowhere.pem", "security.protocol=PLAINTEXT"], 1, "security.protocol=SSL"),
    ] {
        let mut command = klamm();
        command.args(["topics", "list", "--timeout", "300ms", "-b", &world.address]);
        let message =
            run(command.args(properties.iter().map(|property| format!("-X{property}")))).failed(code);
        assert!(message.contains(word), "{properties:?}: {message}");
    }
    // The name that was connected to is none of the certificate's.
    let (_, port) = world.address.rsplit_once(':').unwrap();
    let mut command = klamm();
    command.args(["topics", "list", "-b", &format!("localhost:{port}"), "-X", tls, "-X", &trusting]);
    let message = run(&mut command).failed(1);
    assert!(
        message.contains("localhost") && !message.contains("ssl.endpoint.identification.algorithm"),
        "{message}"
    );
    world.node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_what_is_wrong_with_a_certificate() {
    let authority = Authority::new("authority");
    let directory = tempfile::tempdir().unwrap();
    let trusted = directory.path().join("ca.pem");
    std::fs::write(&trusted, authority.pem()).unwrap();
    let good = authority.issue("broker", &["127.0.0.1"]);
    let expired = authority.issue_expired("broker", &["127.0.0.1"]);
    let elsewhere = authority.issue("broker", &["kafka.example.org"]);
    for (name, certificate, code, word) in [
        ("good", good, 0, "encrypted"),
        ("expired", expired, 4, "expired"),
        ("elsewhere", elsewhere, 4, "kafka.example.org"),
    ] {
        let dirs = vec![directory.path().join(name)];
        let layers = Layers { flags: settings(&certificate, &[]), dirs, ..Layers::default() };
        let node = RunningNode::start(NodeOptions::new(BrokerConfig::load(layers).unwrap().0)).await.unwrap();
        let mut command = klamm();
        command.args(["check", "-b", &node.ready().listeners[0].to_string(), "-X", "security.protocol=SSL"]);
        let output = run(command.args(["-X", &format!("ssl.ca.location={}", trusted.display())]));
        let line = output.out.lines().find(|line| line.split_whitespace().nth(1) == Some("tls")).unwrap();
        assert!(output.code == Some(code) && line.contains(word), "{name}: {output:?}");
        node.shutdown().await.unwrap();
    }
}
