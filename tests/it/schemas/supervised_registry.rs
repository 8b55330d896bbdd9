//! `serve --registry`: the registry as a child process of the broker.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_config::{KeyStore, Password, ServerVerification, Source, TlsSettings, TrustStore};
use klamm_net::http::{HttpRequest, Url};
use klamm_net::tls::{Authority, TlsClient};
use klamm_storage::checkpoint::CLEAN_SHUTDOWN_FILE;
use klamm_types::{Clock as _, SystemClock};
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::support::ports::closed_port;
use crate::support::{
    CommandOutput, KLAMM, Server, eventually, eventually_blocking, klamm, run, run_with_input,
};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const VALIDATED: &str = "t:1,confluent.value.schema.validation=true";

/// A broker with a registry, in a process group of its own. It is not ready yet.
fn launch(mut program: Command, dir: &Path, arguments: &[&str]) -> Server {
    program.args(["serve", "--registry", "127.0.0.1:0", "-d"]).arg(dir).args(arguments);
    Server::launch(program.env("KLAMM_LOG", "info").process_group(0))
}

fn ready(broker: Server) -> Server {
    broker.registry_url();
    broker
}

pub fn with_registry(dir: &Path, arguments: &[&str]) -> Server {
    ready(launch(klamm(), dir, &[&["--listen", "127.0.0.1:0"], arguments].concat()))
}

fn all_pids() -> impl Iterator<Item = i32> {
    fs::read_dir("/proc").unwrap().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}

pub fn child_of(broker: &Server) -> Pid {
    let is_child = |pid: &i32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        status.contains(&format!("\nPPid:\t{}\n", broker.pid()))
    };
    let children: Vec<i32> = all_pids().filter(is_child).collect();
    assert_eq!(children.len(), 1, "{children:?}");
    Pid::from_raw(children[0])
}

fn restart_child(broker: &Server) {
    let child = child_of(broker);
    kill(child, Signal::SIGKILL).unwrap();
    let line = broker.wait_for_log("restarting the schema registry");
    assert!(line.contains(&format!("process {child} ")) && line.contains("SIGKILL"), "{line}");
    broker.wait_for_log("the schema registry has restarted");
}

/// The broker's exit code and log, once the child, which writes to the same log, has exited too.
fn wait_for_both(mut broker: Server) -> (Option<i32>, String) {
    let code = broker.wait().code;
    let log = broker.log_path().canonicalize().unwrap();
    let writes_to_log = |pid| fs::read_link(format!("/proc/{pid}/fd/2")).is_ok_and(|file| file == log);
    eventually_blocking("the child has exited", || !all_pids().any(writes_to_log));
    (code, broker.log())
}

/// Produces a record that names schema `id` to the topic `t`.
fn produce(broker: &Server, id: u8) -> CommandOutput {
    run_with_input(klamm().args(["produce", "t", "-b", broker.address()]), [0, 0, 0, 0, id, 0, b'\n'])
}

pub fn client_of(broker: &Server) -> Client {
    Client::of(broker.registry_url())
}

#[derive(Clone)]
pub struct Client {
    url: Url,
    pub authorization: Option<String>,
    pub tls: Option<Arc<TlsClient>>,
}

impl Client {
    pub fn of(url: &str) -> Self {
        Self { url: url.parse().unwrap(), authorization: None, tls: None }
    }

    pub fn as_user(&self, credentials: &str) -> Self {
        Self { authorization: Some(format!("Basic {}", STANDARD.encode(credentials))), ..self.clone() }
    }

    pub fn with_tls(&self, authority: &Path, identity: Option<String>) -> Self {
        let key_store = identity.map(|pem| Source::Text(Password::new(pem)));
        let key_store = key_store.map(|key| KeyStore {
            certificates: key.clone(),
            key,
            password: None,
            key_password: None,
        });
        let trust_store =
            Some(TrustStore { certificates: Source::File(authority.to_owned()), password: None });
        let settings = TlsSettings {
            key_store,
            trust_store,
            server_check: ServerVerification::Name,
            ..Default::default()
        };
        Self {
            tls: Some(Arc::new(TlsClient::new(&settings, &|path| fs::read(path)).unwrap())),
            ..self.clone()
        }
    }

    pub async fn send(&self, method: &str, path: &str, body: &str) -> Option<(u16, Value)> {
        let fields: Vec<_> =
            self.authorization.iter().map(|value| ("Authorization", value.as_str())).collect();
        let request = HttpRequest { method, path, fields: &fields, body: body.as_bytes() };
        let response =
            self.url.send(&request, self.tls.as_ref(), 1 << 20, &*SystemClock::new()).await.ok()?;
        Some((response.status, serde_json::from_slice(&response.body).unwrap()))
    }

    async fn register(&self, subject: &str, name: &str) -> (u16, Value) {
        let body = json!({ "schema": format!("\"{name}\"") }).to_string();
        let (status, response) =
            self.send("POST", &format!("/subjects/{subject}/versions"), &body).await.unwrap();
        (status, response["id"].clone())
    }

    /// The statuses of a read and of a change.
    pub async fn statuses(&self) -> [u16; 2] {
        [self.send("GET", "/subjects", "").await.unwrap().0, self.register("s", "int").await.0]
    }
}

fn settings<'a>(settings: &[&'a str]) -> Vec<&'a str> {
    settings.iter().flat_map(|setting| ["--set", setting]).collect()
}

fn on_directory(dir: &Path, arguments: &[&str]) {
    run(klamm().args(arguments).arg("-d").arg(dir)).succeeded();
}

fn password_file(password: &str) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), password).unwrap();
    file
}

#[tokio::test]
async fn a_killed_child_is_restarted_on_its_port_and_the_broker_stops_cleanly() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_registry(dir.path(), &[]);
    assert_eq!(fs::read(format!("/proc/{}/cmdline", child_of(&broker))).unwrap(), b"klamm\0registry\0");
    for (id, name) in [(1, "int"), (2, "long"), (3, "string")] {
        assert_eq!(client_of(&broker).register(name, name).await, (200, json!(id)));
        restart_child(&broker);
    }
    assert_eq!(
        client_of(&broker).send("GET", "/subjects", "").await.unwrap().1,
        json!(["int", "long", "string"])
    );
    kill(child_of(&broker), Signal::SIGKILL).unwrap();
    broker.wait_for_log("restarting the schema registry");
    broker.signal(Signal::SIGTERM);
    assert_eq!(wait_for_both(broker).0, Some(0));
    assert!(dir.path().join(CLEAN_SHUTDOWN_FILE).exists());
}

#[tokio::test]
async fn records_are_validated_without_the_child() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_registry(dir.path(), &["--topic", VALIDATED]);
    assert_eq!(client_of(&broker).register("t-value", "int").await, (200, json!(1)));
    kill(child_of(&broker), Signal::SIGSTOP).unwrap();
    produce(&broker, 1).succeeded();
    assert!(produce(&broker, 2).failed(1).contains("which subject t-value does not have"));
    // A child that does not respond cannot prevent a clean shutdown.
    broker.signal(Signal::SIGTERM);
    assert_eq!(wait_for_both(broker).0, Some(0));
    assert!(dir.path().join(CLEAN_SHUTDOWN_FILE).exists());
    produce(&with_registry(dir.path(), &[]), 1).succeeded();
}

#[test]
fn the_child_exits_when_its_parent_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_registry(dir.path(), &[]);
    let address = broker.registry_url().replace("http://", "");
    let child = child_of(&broker);
    let files = fs::read_dir(format!("/proc/{child}/fd"))
        .unwrap()
        .filter_map(|fd| fs::read_link(fd.ok()?.path()).ok());
    assert_eq!(
        files.filter(|file| file.starts_with(dir.path())).count(),
        0,
        "it inherits no log file or lock"
    );
    let connection = TcpStream::connect(&address).unwrap();
    broker.signal(Signal::SIGKILL);
    assert_eq!(wait_for_both(broker).0, None);
    assert!(!matches!(connection.peek(&mut [0]), Ok(1..)));
}

#[test]
fn ctrl_c_stops_both_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_registry(dir.path(), &[]);
    killpg(Pid::from_raw(broker.pid().cast_signed()), Signal::SIGINT).unwrap();
    let (code, log) = wait_for_both(broker);
    assert!(code == Some(130) && !log.contains("restarting") && !log.contains("killing"), "{code:?}: {log}");
    assert!(dir.path().join(CLEAN_SHUTDOWN_FILE).exists());
}

#[tokio::test]
async fn the_child_is_restarted_after_the_binary_was_replaced() {
    let binary = Path::new(KLAMM);
    let dir = tempfile::tempdir().unwrap();
    let bin = tempfile::tempdir_in(binary.parent().unwrap()).unwrap();
    let installed = bin.path().join("klamm");
    fs::hard_link(binary, &installed).unwrap();
    let broker = ready(launch(Command::new(&installed), dir.path(), &["--listen", "127.0.0.1:0"]));
    fs::remove_file(&installed).unwrap();
    fs::write(&installed, "another version").unwrap();
    restart_child(&broker);
    assert_eq!(client_of(&broker).statuses().await, [200, 200]);
}

#[test]
fn a_failed_start_of_the_registry_ends_the_broker_cleanly() {
    let dir = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let serve = |address: &str| {
        let output = run(klamm()
            .args(["serve", "--listen", "127.0.0.1:0", "--registry", address, "-d"])
            .arg(dir.path()));
        assert!(
            dir.path().join(CLEAN_SHUTDOWN_FILE).exists() && !output.out.contains("registry="),
            "{output:?}"
        );
        output.failed(1)
    };
    assert!(
        serve(&taken.local_addr().unwrap().to_string()).contains("choose another address with '--registry'")
    );
    on_directory(dir.path(), &["topics", "create", "_schemas", "-p", "2"]);
    assert!(serve("127.0.0.1:0").contains("topic _schemas has 2 partitions"));
}

#[tokio::test]
async fn the_registry_does_not_depend_on_a_users_password() {
    let dir = tempfile::tempdir().unwrap();
    let first = password_file("first");
    let second = password_file("second");
    let broker = with_registry(dir.path(), &["--user", &format!("anna=file:{}", first.path().display())]);
    assert_eq!(client_of(&broker).statuses().await, [401, 401]);
    assert_eq!(client_of(&broker).as_user("anna:first").statuses().await, [200, 200]);
    on_directory(
        dir.path(),
        &["users", "passwd", "anna", "--password-file", second.path().to_str().unwrap()],
    );
    let client = client_of(&broker).as_user("anna:first");
    eventually("the old password is refused", || async {
        (client.statuses().await == [401, 401]).then_some(())
    })
    .await;
    drop(broker);
    let broker = with_registry(dir.path(), &["--user", "anna"]);
    assert_eq!(client_of(&broker).as_user("anna:first").statuses().await, [401, 401]);
    assert_eq!(client_of(&broker).as_user("anna:second").statuses().await, [200, 200]);
}

#[tokio::test]
async fn sasl_and_acls_of_the_configuration_apply_beside_an_internal_plaintext_listener() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = settings(&[
        "listeners=INTERNAL://127.0.0.1:0,CLIENT://localhost:0",
        "listener.security.protocol.map=INTERNAL:PLAINTEXT,CLIENT:SASL_PLAINTEXT",
        "inter.broker.listener.name=INTERNAL",
        "sasl.enabled.mechanisms=SCRAM-SHA-256,PLAIN",
        "listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
        user_admin=\"a\" user_reader=\"r\" user_other=\"o\";",
        "super.users=User:ANONYMOUS;User:admin",
        AUTHORIZER,
    ]);
    let broker = ready(launch(klamm(), dir.path(), &arguments));
    on_directory(dir.path(), &["acls", "allow", "reader", "read", "topic:_schemas"]);
    let client = client_of(&broker);
    assert_eq!(client.statuses().await, [401, 401]);
    for (user, expected) in [
        ("admin:wrong", [401, 401]),
        ("other:o", [403, 403]),
        ("reader:r", [200, 403]),
        ("admin:a", [200, 200]),
    ] {
        assert_eq!(client.as_user(user).statuses().await, expected, "{user}");
    }
}

#[tokio::test]
async fn credentials_are_checked_although_anonymous_clients_are_admitted() {
    let common = [
        "listeners=OPEN://127.0.0.1:0,GUARDED://localhost:0",
        "listener.security.protocol.map=OPEN:PLAINTEXT,GUARDED:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=admin password=a \
        user_admin=a;",
    ];
    for (more, anonymous) in [
        (&["inter.broker.listener.name=GUARDED", "super.users=User:admin", AUTHORIZER][..], [403, 403]),
        (&[], [200, 200]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let broker = ready(launch(klamm(), dir.path(), &settings(&[&common[..], more].concat())));
        let client = client_of(&broker);
        assert_eq!(client.as_user("admin:a").statuses().await, [200, 200], "{more:?}");
        assert_eq!(client.as_user("admin:wrong").statuses().await, [401, 401], "{more:?}");
        assert_eq!(client.statuses().await, anonymous, "{more:?}");
    }
}

#[tokio::test]
async fn anonymous_clients_have_only_their_own_acls() {
    let dir = tempfile::tempdir().unwrap();
    let broker = with_registry(dir.path(), &settings(&[AUTHORIZER]));
    on_directory(dir.path(), &["acls", "allow", "ANONYMOUS", "read", "topic:_schemas"]);
    assert_eq!(client_of(&broker).statuses().await, [200, 403]);
}

#[tokio::test]
async fn client_certificates_are_principals_and_renewed_certificates_are_served() {
    let dir = tempfile::tempdir().unwrap();
    let files = tempfile::tempdir().unwrap();
    let now_ms = SystemClock::new().now_ms();
    let [old, new] = ["old.pem", "new.pem"].map(|name| {
        let (authority, _) = Authority::generate(now_ms).unwrap();
        fs::write(files.path().join(name), authority.certificate()).unwrap();
        (authority, files.path().join(name))
    });
    let keystore = files.path().join("server.pem");
    let install = |authority: &Authority| {
        fs::write(&keystore, authority.issue("server", &["127.0.0.1".to_owned()], now_ms).unwrap()).unwrap();
    };
    install(&old.0);
    let stores = [
        format!("ssl.keystore.location={}", keystore.display()),
        format!("ssl.truststore.location={}", old.1.display()),
    ];
    let fixed =
        ["listeners=SSL://127.0.0.1:0", "ssl.client.auth=required", "super.users=User:CN=admin", AUTHORIZER];
    let arguments = [settings(&fixed), settings(&[&stores[0], &stores[1]])].concat();
    let broker = ready(launch(klamm(), dir.path(), &arguments));
    let client = client_of(&broker);
    let user = |name, trusted| client.with_tls(trusted, Some(old.0.issue_to_client(name, now_ms).unwrap()));
    assert_eq!(client.with_tls(&old.1, None).send("GET", "/subjects", "").await, None);
    assert_eq!(user("other", &old.1).statuses().await, [403, 403]);
    assert_eq!(user("admin", &old.1).statuses().await, [200, 200]);

    install(&new.0);
    broker.wait_for_log("the schema registry uses the renewed certificates");
    assert_eq!(user("admin", &old.1).send("GET", "/subjects", "").await, None);
    assert_eq!(user("admin", &new.1).statuses().await, [200, 200]);
    // A restarted child gets the certificate that the broker uses, not what the file contains by then.
    fs::write(&keystore, "damaged").unwrap();
    restart_child(&broker);
    assert_eq!(user("admin", &new.1).statuses().await, [200, 200]);
}

#[tokio::test]
async fn the_registries_of_a_secured_cluster_share_their_schemas() {
    let dir = tempfile::tempdir().unwrap();
    let password = password_file("secret");
    let quorum = format!("1@{},2@{}", closed_port(), closed_port());
    let tls = format!("--tls={}", dir.path().join("tls").display());
    let user = format!("anna=file:{}", password.path().display());
    let spawned = ["1", "2"].map(|node| {
        let arguments =
            ["--node", node, "--quorum", &quorum, "--listen", &closed_port(), &tls, "--user", &user];
        launch(klamm(), &dir.path().join(node), &arguments)
    });
    let brokers = spawned.map(ready);
    for (id, broker, name) in [(1, &brokers[0], "int"), (2, &brokers[1], "long")] {
        let client = client_of(broker).with_tls(&dir.path().join("tls/ca.pem"), None);
        assert_eq!(client.statuses().await, [401, 401]);
        let client = client.as_user("anna:secret");
        // The first election may still be in progress.
        let registered =
            || async { Some(client.register(name, name).await).filter(|(status, _)| *status != 500) };
        assert_eq!(eventually("a registration", registered).await, (200, json!(id)));
        assert_eq!(client.send("GET", &format!("/schemas/ids/{id}"), "").await.unwrap().0, 200);
    }
}
