//! Each port of a node, with each way of configuring security, for anonymous, unauthorized and authorized clients.

mod node;
mod security;

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;

use klamm_net::http::{HttpRequest, Url};
use klamm_net::outgoing::{Address, Connection, ConnectionOptions};
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_storage::checkpoint::SOCKET_FILE;
use klamm_types::SystemClock;
use node::{Settings, Source};
use security::{Mechanism, Security, Who};

use crate::support::in_process::name_of;
use crate::support::ports::{closed_port, free_port};
use crate::support::{Server, eventually, klamm, run};

/// What each client gets on a Kafka listener, and for a read and a change in the registry. `None`: it is not let in.
const EXPECTED: [(Who, Option<&str>, [u16; 2]); 4] = [
    (Who::Authorized, Some("NONE"), [200, 200]),
    (Who::Unauthorized, Some("TOPIC_AUTHORIZATION_FAILED"), [403, 403]),
    (Who::Impostor, None, [401, 401]),
    (Who::Anonymous, None, [401, 401]),
];

struct Ports {
    /// The client, inter-broker and controller listeners.
    kafka: Vec<u16>,
    registry: String,
    metrics: Vec<String>,
}

fn settings(pairs: &[(&str, &str)]) -> Settings {
    let quick = [("group.initial.rebalance.delay.ms", "0"), ("offsets.topic.num.partitions", "1")];
    quick.iter().chain(pairs).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Asks whether a topic could be created, which brokers and controllers both answer.
async fn create_topic(port: u16, options: &ConnectionOptions) -> Option<&'static str> {
    let connection =
        Connection::connect(&Address::Tcp { host: "127.0.0.1".to_owned(), port }, options).await.ok()?;
    let topic =
        CreatableTopic { name: "t".into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], validate_only: true, ..Default::default() };
    Some(name_of(connection.call(&request).await.ok()?.topics[0].error_code))
}

/// Adds anna, who has ACLs, and bert, who has none.
fn add_users(security: &Security) {
    let admin = |arguments: &[&str]| {
        run(klamm().args(arguments).arg("-F").arg(security.directory.join("client.properties"))).succeeded()
    };
    if security.mechanism == Mechanism::Scram {
        let file = security.directory.join("password");
        fs::write(&file, "secret").unwrap();
        for user in ["bert", "anna"] {
            admin(&[
                "users",
                "add",
                user,
                "--mechanism",
                "SCRAM-SHA-512",
                "--password-file",
                file.to_str().unwrap(),
            ]);
        }
    }
    admin(&["acls", "allow", "anna", "all", "topic:t", "topic:_schemas"]);
}

async fn check_registry(security: &Security, url: &str) {
    let (_, authorized) = security.clients(Who::Authorized, url);
    eventually("the registry has a leader", || async {
        (authorized.statuses().await == [200, 200]).then_some(())
    })
    .await;
    for (who, on_kafka, statuses) in EXPECTED {
        let (_, http) = security.clients(who, url);
        if security.mechanism == Mechanism::MutualTls && on_kafka.is_none() {
            assert_eq!(http.send("GET", "/subjects", "").await, None, "{who:?} at the registry");
        } else {
            assert_eq!(http.statuses().await, statuses, "{who:?} at the registry");
        }
    }
}

/// The pages are public, and nothing can be changed through them.
async fn check_metrics(address: &str) {
    let url: Url = format!("http://{address}").parse().unwrap();
    for (method, status) in [("GET", 200), ("POST", 405)] {
        let request = HttpRequest { method, path: "/metrics", fields: &[], body: b"" };
        let response = url.send(&request, None, 1 << 20, &*SystemClock::new()).await.unwrap();
        assert_eq!(response.status, status);
        assert!(!String::from_utf8_lossy(&response.body).contains("secret"));
    }
}

/// Only write access to the directory counts, and only on a standalone node.
fn check_socket(dir: &Path, is_standalone: bool) {
    let mut stream = UnixStream::connect(dir.join(SOCKET_FILE)).unwrap();
    let known = fs::metadata(dir).unwrap();
    stream.write_all(format!("klamm 1 connect {}:{}\n", known.dev(), known.ino()).as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert_eq!(response, "refused using the socket requires write access to the directory\n");
    let output = run(klamm().args(["topics", "create", "local", "-d"]).arg(dir));
    assert_eq!(output.code == Some(0), is_standalone, "{output:?}");
}

async fn check(security: &Security, ports: &Ports) {
    add_users(security);
    check_registry(security, &ports.registry).await;
    for (who, expected, _) in EXPECTED {
        let (options, _) = security.clients(who, &ports.registry);
        for (listener, port) in ports.kafka.iter().enumerate() {
            assert_eq!(create_topic(*port, &options).await, expected, "{who:?} at listener {listener}");
        }
    }
    for address in &ports.metrics {
        check_metrics(address).await;
    }
}

/// A standalone node, or a controller and a broker.
async fn check_configured(mechanism: Mechanism, source: Source, is_standalone: bool) {
    let directory = tempfile::tempdir().unwrap();
    let security = Security::new(mechanism, directory.path());
    let [client, internal, controller] = [(); 3].map(|()| free_port());
    let mut ports =
        Ports { kafka: vec![client, internal], registry: String::new(), metrics: vec![closed_port()] };
    let serve = |name: &str, own: &[(&str, &str)], flags: &[&str]| {
        node::launch(
            &directory.path().join(name),
            source,
            &[security.settings(), settings(own)].concat(),
            flags,
        )
    };
    let voters = format!("1@127.0.0.1:{controller}");
    let quorum = [("controller.quorum.voters", voters.as_str()), ("controller.listener.names", "CONTROLLER")];
    let listeners = format!("CLIENT://127.0.0.1:{client},INTERNAL://127.0.0.1:{internal}");
    let mut of_broker = vec![("listeners", listeners.as_str()), ("advertised.listeners", listeners.as_str())];
    let _controller = (!is_standalone).then(|| {
        of_broker.extend(quorum.into_iter().chain([("process.roles", "broker"), ("node.id", "2")]));
        ports.kafka.push(controller);
        ports.metrics.push(closed_port());
        let listener = format!("CONTROLLER://127.0.0.1:{controller}");
        let own = [("process.roles", "controller"), ("node.id", "1"), ("listeners", &listener)];
        let node = serve("controller", &[&quorum[..], &own].concat(), &["--metrics", &ports.metrics[1]]);
        node.ready_line();
        node
    });
    let broker = serve("broker", &of_broker, &["--registry", "127.0.0.1:0", "--metrics", &ports.metrics[0]]);
    ports.registry = broker.registry_url().to_owned();
    security.write_admin_file(&format!("127.0.0.1:{client}"));
    check(&security, &ports).await;
    check_socket(&directory.path().join("broker"), is_standalone);
    if is_standalone
        && matches!(source, Source::Flags)
        && matches!(mechanism, Mechanism::Plain | Mechanism::OAuthBearer)
    {
        check_separate_registry(&security).await;
    }
}

/// `klamm registry --login`
async fn check_separate_registry(security: &Security) {
    let mut command = klamm();
    command.args(["registry", "--login", "--listen", "127.0.0.1:0", "--topic", "t", "-F"]);
    let registry = Server::of(command.arg(security.directory.join("client.properties")));
    check_registry(security, registry.address()).await;
}

macro_rules! cells {
    ($($name:ident: $mechanism:ident $source:ident,)*) => {$(
        #[tokio::test]
        async fn $name() {
            for is_standalone in [true, false] {
                check_configured(Mechanism::$mechanism, Source::$source, is_standalone).await;
            }
        }
    )*};
}

cells! {
    plain_from_flags_secures_every_port: Plain Flags,
    plain_from_properties_secures_every_port: Plain Properties,
    plain_from_the_environment_secures_every_port: Plain Environment,
    scram_from_flags_secures_every_port: Scram Flags,
    scram_from_properties_secures_every_port: Scram Properties,
    scram_from_the_environment_secures_every_port: Scram Environment,
    oauthbearer_from_flags_secures_every_port: OAuthBearer Flags,
    oauthbearer_from_properties_secures_every_port: OAuthBearer Properties,
    oauthbearer_from_the_environment_secures_every_port: OAuthBearer Environment,
    mutual_tls_from_flags_secures_every_port: MutualTls Flags,
    mutual_tls_from_properties_secures_every_port: MutualTls Properties,
    mutual_tls_from_the_environment_secures_every_port: MutualTls Environment,
}

#[tokio::test]
async fn tls_and_user_secure_every_port_although_super_users_is_set() {
    let directory = tempfile::tempdir().unwrap();
    let security = Security::new(Mechanism::Scram, directory.path());
    let [clients, controllers] = [(); 2].map(|()| [free_port(), free_port()]);
    let quorum = format!("1@127.0.0.1:{},2@127.0.0.1:{}", controllers[0], controllers[1]);
    let tls = format!("--tls={}", directory.path().display());
    let metrics = [closed_port(), closed_port()];
    let nodes = [0, 1].map(|at| {
        let id = (at + 1).to_string();
        let listen = format!("127.0.0.1:{}", clients[at]);
        let own = ["--node", &id, "--quorum", &quorum, "--listen", &listen, "--metrics", &metrics[at]];
        let flags = [&own[..], &[&tls, "--user", "root", "--registry", "127.0.0.1:0"]].concat();
        node::launch(
            &directory.path().join(&id),
            Source::Flags,
            &settings(&[("super.users", "User:other")]),
            &flags,
        )
    });
    let [registry, _] = nodes.each_ref().map(|node| node.registry_url().to_owned());
    check(
        &security,
        &Ports { kafka: vec![clients[0]], registry: registry.clone(), metrics: metrics.to_vec() },
    )
    .await;
    check_socket(&directory.path().join("1"), false);

    // Controllers admit certificates, not passwords.
    let authority = fs::read_to_string(directory.path().join("authority.pem")).unwrap();
    let authority = klamm_net::tls::Authority::read(&authority).unwrap();
    let (password, http) = security.clients(Who::Authorized, &registry);
    let with_certificate = |name| {
        let certificate = authority.issue_to_client(name, crate::support::in_process::now_ms()).unwrap();
        let tls = http.with_tls(&directory.path().join("ca.pem"), Some(certificate)).tls;
        ConnectionOptions { tls, login: None, ..password.clone() }
    };
    for port in controllers {
        assert_eq!(create_topic(port, &security.clients(Who::Anonymous, &registry).0).await, None);
        assert_eq!(create_topic(port, &password).await, None);
        let stranger = create_topic(port, &with_certificate("stranger")).await;
        assert!(matches!(stranger, Some("TOPIC_AUTHORIZATION_FAILED" | "NOT_CONTROLLER")), "{stranger:?}");
        let node = create_topic(port, &with_certificate("klamm-node")).await;
        assert!(matches!(node, Some("NONE" | "NOT_CONTROLLER")), "{node:?}");
    }
}
