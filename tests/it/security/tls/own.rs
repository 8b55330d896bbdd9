//! `klamm serve --tls`: from nothing to an encrypted listener, alone and in a cluster.

use std::collections::BTreeMap;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::{fs, io};

use crate::support::nodes::Nodes;
use crate::support::{KLAMM, Server, klamm, run};

fn serve_tls(dir: &Path, more: &[&str]) -> Server {
    Server::at(dir, &[&["--tls"], more].concat())
}

/// The files that are about TLS: what is in them, and who may read them.
pub fn files(directory: &Path) -> io::Result<BTreeMap<String, (String, u32)>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().into_string().unwrap();
        if name.ends_with(".pem") || name.ends_with("client.properties") || name.starts_with("librdkafka") {
            let mode = entry.metadata()?.permissions().mode() & 0o777;
            files.insert(name, (fs::read_to_string(entry.path())?, mode));
        }
    }
    Ok(files)
}

#[test]
fn one_flag_makes_everything_once_and_a_second_start_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let first = serve_tls(&dir, &["--listen", "127.0.0.1:0"]);
    let made = files(&dir).unwrap();
    let modes: Vec<(&str, u32)> = made.iter().map(|(name, (_, mode))| (name.as_str(), *mode)).collect();
    assert_eq!(
        modes,
        [
            ("authority.pem", 0o600),
            ("ca.pem", 0o644),
            ("client.properties", 0o600),
            ("librdkafka.properties", 0o600),
            ("node.pem", 0o600),
        ]
    );
    for name in ["client.properties", "librdkafka.properties"] {
        let file = dir.join(name).display().to_string();
        run(klamm().args(["topics", "create", &name[..4], "-F", &file])).succeeded();
        assert_eq!(run(klamm().args(["topics", "describe", &name[..4], "-F", &file])).code, Some(0));
    }
    let mode = fs::metadata(&dir).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode, 0o700, "the metadata log has what users log in by");
    let address = first.address().to_owned();
    let log = first.stop();
    assert!(log.contains("--command-config") && !log.contains("PRIVATE KEY"), "{log}");
    serve_tls(&dir, &["--listen", &address]).stop();
    assert_eq!(files(&dir).unwrap(), made);
    // Another name for clients: the authority stays, the certificate has the name from now on.
    let renamed = serve_tls(&dir, &["--listen", &address, "--advertise", "kafka.example.org:9092"]);
    let after = files(&dir).unwrap();
    assert_eq!((&after["ca.pem"], &after["authority.pem"]), (&made["ca.pem"], &made["authority.pem"]));
    assert!(after["node.pem"] != made["node.pem"]);
    assert!(after["client.properties"].0.contains("bootstrap.servers=kafka.example.org:9092\n"));
    renamed.stop();
    let verified = run(klamm().args(["verify", dir.to_str().unwrap()]));
    assert_eq!(verified.code, Some(0), "{verified:?}");
}

#[test]
fn the_files_follow_a_log_directory_from_any_source() {
    let root = tempfile::tempdir().unwrap();
    let has = |path: &str| root.path().join(path).exists();
    let serve = |arguments: &[&str]| {
        let mut command = klamm();
        command.current_dir(root.path()).env("KAFKA_LOG_DIRS", "first");
        Server::of(command.args(["serve", "--listen=127.0.0.1:0"]).args(arguments)).stop();
    };
    serve(&["--environment", "--tls"]);
    assert!(has("first/authority.pem") && has("first/client.properties"));
    // A node.pem beside the authority belongs to another node.
    let old = fs::read(root.path().join("first/node.pem")).unwrap();
    fs::write(root.path().join("file"), "log.dirs=second").unwrap();
    serve(&["--config=file", "--tls=first"]);
    assert!(has("second/node.pem") && !has("second/ca.pem"));
    assert_eq!(fs::read(root.path().join("first/node.pem")).unwrap(), old);
}

#[test]
fn a_read_only_directory_needs_only_the_authority_and_the_secret() {
    let root = tempfile::tempdir().unwrap();
    let [made, secret, data] = ["made", "secret", "data"].map(|name| root.path().join(name));
    let set_mode = |mode| fs::set_permissions(&secret, fs::Permissions::from_mode(mode)).unwrap();
    let arguments =
        ["--listen=127.0.0.1:0", "--user=anna", "--set=listener.name.sasl_ssl.ssl.client.auth=required"];
    let mut command = klamm();
    if nix::unistd::geteuid().is_root() {
        command = Command::new("setpriv");
        command.args(["--bounding-set=-dac_override", "--inh-caps=-dac_override", KLAMM]);
    }
    command.args(["serve", &format!("--tls={}", secret.display()), "-d"]).arg(&data).args(arguments);
    fs::create_dir(&secret).unwrap();
    set_mode(0o555);
    assert!(run(&mut command).failed(1).contains("is read-only and has no authority.pem"));
    set_mode(0o755);
    serve_tls(&made, &arguments).stop();
    for name in ["authority.pem", "cluster.secret"] {
        symlink(made.join(name), secret.join(name)).unwrap();
    }
    set_mode(0o555);
    let server = Server::of(&mut command);
    set_mode(0o755);
    for file in [made.join("client.properties"), data.join("librdkafka.properties")] {
        server.run(&["topics", "list", "-F", file.to_str().unwrap()]).succeeded();
    }
    assert_eq!(fs::read_dir(&secret).unwrap().count(), 2);
}

#[test]
fn the_files_have_a_certificate_where_the_listener_requests_one() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let listen = ["--listen", "127.0.0.1:0"];
    serve_tls(&dir, &listen).stop();
    // Files that are there get it, too.
    let broker = serve_tls(&dir, &[&listen[..], &["--set", "ssl.client.auth=required"]].concat());
    for name in ["client.properties", "librdkafka.properties"] {
        run(klamm().args(["topics", "list", "-F"]).arg(dir.join(name))).succeeded();
    }
    assert_eq!(files(&dir).unwrap()["client.pem"].1, 0o600);
    broker.stop();
}

#[test]
fn nodes_with_authorities_of_their_own_report_that_and_do_not_fill_the_log() {
    let mut nodes = Nodes::none();
    (1..=2).for_each(|id| {
        nodes.add(id, &["--tls"]);
    });
    nodes.launch();
    let last = nodes.add(3, &["--tls"]);
    nodes.nodes[last].stop_soon();
    let log = nodes.fails(last).err;
    assert!(log.contains("is creating its own certificate authority"), "{log}");
    assert!(log.matches("connection closed").count() <= 2, "{log}");
}

#[test]
fn a_public_listener_without_tls_or_authentication_is_reported_at_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let tls = serve_tls(&dir.path().join("tls"), &["--set", "listeners=SSL://0.0.0.0:0"]).stop();
    assert!(!tls.contains("neither TLS nor authentication"), "{tls}");
    let log = Server::at(&dir.path().join("plain"), &["--set", "listeners=PLAINTEXT://0.0.0.0:0"]).stop();
    assert!(log.contains("listener PLAINTEXT (0.0.0.0:0) has neither TLS nor authentication"), "{log}");
}

#[test]
fn three_nodes_speak_tls_on_every_connection() {
    let dir = tempfile::tempdir().unwrap();
    let tls = format!("--tls={}", dir.path().display());
    let mut nodes = Nodes::start_with(&[&tls]);
    let file = dir.path().join("client.properties").display().to_string();
    nodes.output_of(&["topics", "create", "t", "-p", "3", "-r", "3", "-F", &file], "");
    let input: String = (0..1000).map(|n| format!("{n}\n")).collect();
    nodes.output_of(&["produce", "t", "-F", &file], &input);
    // Who leads, and who decides, may be the one that is gone.
    nodes.kill(0);
    nodes.output_of(&["produce", "t", "-F", &file], "last\n");
    let read = nodes.output_of(&["consume", "t", "-e", "-F", &file], "");
    assert_eq!(read.lines().count(), 1001);
    nodes.start_all();
    nodes.output_of(&["verify", "-F", &file], "");
    // The controllers admit nobody who has no certificate of the authority.
    let controller = format!("127.0.0.1:{}", nodes.controllers[1]);
    let rejected = run(klamm().args(["cluster", "nodes", "--timeout", "1s", "-F", &file, "-b", &controller]));
    assert!(rejected.failed(1).contains("client certificate"));
}
