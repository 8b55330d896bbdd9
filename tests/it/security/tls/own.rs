//! `klamm serve --tls`: from nothing to an encrypted listener, alone and in a cluster.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::{fs, io};

use crate::support::nodes::Nodes;
use crate::support::{Server, klamm, run};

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
    let tls = serve_tls(&dir.path().join("tls"), &["--listen", "0.0.0.0:0"]).stop();
    assert!(!tls.contains("neither TLS nor authentication"), "{tls}");
    let log = Server::at(&dir.path().join("plain"), &["--listen", "0.0.0.0:0"]).stop();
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
