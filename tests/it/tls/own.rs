//! `klamm serve --tls`: from nothing to an encrypted listener, alone and in a cluster.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Stdio};
use std::{fs, io};

use nix::sys::signal::Signal;

use crate::quorum_nodes::nodes::Nodes;
use crate::serving::{klamm, run, send_signal};

pub struct Server {
    process: Child,
    pub address: String,
}

impl Server {
    fn start(dir: &Path, more: &[&str]) -> Self {
        Self::start_by(dir, &[&["--tls"], more].concat())
    }

    /// `klamm serve -d DIR` with these flags, once it is ready.
    pub fn start_by(dir: &Path, more: &[&str]) -> Self {
        let mut process = klamm()
            .args(["serve", "-d"])
            .arg(dir)
            .args(more)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut ready = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut ready).unwrap();
        let address = ready.split_once("listener=").unwrap_or_else(|| panic!("no ready line: {ready:?}")).1;
        Self { process, address: address.trim().to_owned() }
    }

    /// What it has said on stderr until it ended cleanly.
    pub fn stop(mut self) -> String {
        send_signal(self.process.id(), Signal::SIGTERM);
        let mut said = String::new();
        self.process.stderr.take().unwrap().read_to_string(&mut said).unwrap();
        assert!(self.process.wait().unwrap().success(), "{said}");
        said
    }
}

/// The files that are about TLS: what is in them, and who may read them.
pub fn files(folder: &Path) -> io::Result<BTreeMap<String, (String, u32)>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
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
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("data");
    let first = Server::start(&dir, &["--listen", "127.0.0.1:0"]);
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
        run(klamm().args(["topics", "create", &name[..4], "-F", &file])).well();
        assert_eq!(run(klamm().args(["topics", "describe", &name[..4], "-F", &file])).code, Some(0));
    }
    let mode = fs::metadata(&dir).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode, 0o700, "the metadata log has what users log in by");
    let address = first.address.clone();
    let said = first.stop();
    assert!(said.contains("--command-config") && !said.contains("PRIVATE KEY"), "{said}");
    Server::start(&dir, &["--listen", &address]).stop();
    assert_eq!(files(&dir).unwrap(), made);
    // Another name for clients: the authority stays, the certificate has the name from now on.
    let renamed = Server::start(&dir, &["--listen", &address, "--advertise", "kafka.example.org:9092"]);
    let after = files(&dir).unwrap();
    assert_eq!((&after["ca.pem"], &after["authority.pem"]), (&made["ca.pem"], &made["authority.pem"]));
    assert!(after["node.pem"] != made["node.pem"]);
    assert!(after["client.properties"].0.contains("bootstrap.servers=kafka.example.org:9092\n"));
    renamed.stop();
    let verified = run(klamm().args(["verify", dir.to_str().unwrap()]));
    assert_eq!(verified.code, Some(0), "{verified:?}");
}

#[test]
fn the_files_have_a_certificate_where_the_listener_asks_for_one() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("data");
    let listen = ["--listen", "127.0.0.1:0"];
    Server::start(&dir, &listen).stop();
    // Files that are there get it, too.
    let broker = Server::start(&dir, &[&listen[..], &["--set", "ssl.client.auth=required"]].concat());
    for name in ["client.properties", "librdkafka.properties"] {
        run(klamm().args(["topics", "list", "-F"]).arg(dir.join(name))).well();
    }
    assert_eq!(files(&dir).unwrap()["client.pem"].1, 0o600);
    broker.stop();
}

#[test]
fn nodes_with_authorities_of_their_own_say_so_and_do_not_fill_the_log() {
    let mut nodes = Nodes::none();
    (1..=2).for_each(|id| {
        nodes.add(id, &["--tls"]);
    });
    nodes.launch();
    let last = nodes.add(3, &["--tls"]);
    nodes.nodes[last].stop_soon();
    let (status, said) = nodes.fails(last);
    assert!(!status.success());
    assert!(said.contains("is creating its own certificate authority"), "{said}");
    assert!(said.matches("connection closed").count() <= 2, "{said}");
}

#[test]
fn a_listener_for_other_machines_without_tls_or_login_is_said_at_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let tls = Server::start(&folder.path().join("tls"), &["--listen", "0.0.0.0:0"]).stop();
    assert!(!tls.contains("neither TLS nor authentication"), "{tls}");
    let mut plain = klamm();
    plain.args(["serve", "--listen", "0.0.0.0:0", "-d"]).arg(folder.path().join("plain"));
    let mut plain = plain.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    BufReader::new(plain.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    let said = Server { process: plain, address: String::new() }.stop();
    assert!(said.contains("listener PLAINTEXT (0.0.0.0:0) has neither TLS nor authentication"), "{said}");
}

#[test]
fn three_nodes_speak_tls_on_every_connection() {
    let folder = tempfile::tempdir().unwrap();
    let tls = format!("--tls={}", folder.path().display());
    let mut nodes = Nodes::start_with(&[&tls]);
    let file = folder.path().join("client.properties").display().to_string();
    nodes.done(&["topics", "create", "t", "-p", "3", "-r", "3", "-F", &file], "");
    let input: String = (0..1000).map(|n| format!("{n}\n")).collect();
    nodes.done(&["produce", "t", "-F", &file], &input);
    // Who leads, and who decides, may be the one that is gone.
    nodes.kill(0);
    nodes.done(&["produce", "t", "-F", &file], "last\n");
    let read = nodes.done(&["consume", "t", "-e", "-F", &file], "");
    assert_eq!(read.lines().count(), 1001);
    nodes.start_all();
    nodes.done(&["verify", "-F", &file], "");
    // The controllers admit nobody who has no certificate of the authority.
    let controller = format!("127.0.0.1:{}", nodes.controllers[1]);
    let refused = run(klamm().args(["cluster", "nodes", "--timeout", "1s", "-F", &file, "-b", &controller]));
    assert!(refused.failed(1).contains("client certificate"));
}
