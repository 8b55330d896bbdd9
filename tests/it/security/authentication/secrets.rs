//! Generated passwords: their secret, their rotation, and those that earlier versions derived from the authority.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use klamm_net::tls::Authority;
use klamm_security::Secret;

use crate::support::in_process::now_ms;
use crate::support::nodes::Nodes;
use crate::support::{Server, klamm, run};

const FLAGS: [&str; 5] = ["--listen", "127.0.0.1:0", "--tls", "--user", "anna"];

fn password_in(directory: &Path) -> String {
    let text = fs::read_to_string(directory.join("librdkafka.properties")).unwrap();
    text.lines().find_map(|line| line.strip_prefix("sasl.password=")).unwrap().to_owned()
}

/// What earlier versions generated.
fn derived_from_authority(directory: &Path, user: &str) -> String {
    let authority: String =
        fs::read_to_string(directory.join("authority.pem")).unwrap().split_whitespace().collect();
    Secret::new(authority).password_for(&format!("user {user}")).reveal().to_owned()
}

fn write_earlier_authority(directory: &Path) {
    fs::write(directory.join("authority.pem"), Authority::generate(now_ms()).unwrap().1).unwrap();
}

/// Whether the password is accepted, at the addresses in the client file.
fn logs_in(directory: &Path, user: &str, password: &str) -> bool {
    let login = [format!("-Xsasl.username={user}"), format!("-Xsasl.password={password}")];
    let output =
        run(klamm().args(["topics", "list", "-F"]).arg(directory.join("librdkafka.properties")).args(login));
    assert!(output.code == Some(0) || output.err.contains("authentication failed"), "{output:?}");
    output.code == Some(0)
}

#[test]
fn directories_with_the_same_authority_have_different_passwords() {
    for is_earlier in [false, true] {
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [first, second] = [directories[0].path(), directories[1].path()];
        if is_earlier {
            write_earlier_authority(first);
        }
        Server::at(first, &FLAGS).stop();
        fs::copy(first.join("authority.pem"), second.join("authority.pem")).unwrap();
        Server::at(second, &FLAGS).stop();
        assert_ne!(password_in(first), password_in(second));
        assert_ne!(password_in(first), derived_from_authority(first, "anna"));
        let mode = fs::metadata(first.join("cluster.secret")).map(|it| it.permissions().mode() & 0o777);
        assert_eq!(mode.ok(), (!is_earlier).then_some(0o600));
    }
}

#[test]
fn a_derived_password_stays_valid_without_its_client_files() {
    let root = tempfile::tempdir().unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let dir = root.path();
    run(klamm().args(["topics", "create", "t", "-d"]).arg(dir)).succeeded();
    write_earlier_authority(dir);
    let password = derived_from_authority(dir, "anna");
    fs::write(file.path(), &password).unwrap();
    run(klamm().args(["users", "add", "anna", "-d"]).arg(dir).arg("--password-file").arg(file.path()))
        .succeeded();
    let server = Server::at(dir, &FLAGS);
    assert!(logs_in(dir, "anna", &password));
    assert!(server.stop().contains("user anna has a different password than the one in"));
}

#[test]
fn a_cluster_keeps_the_derived_password_of_its_nodes_until_it_has_a_secret() {
    let dir = tempfile::tempdir().unwrap();
    let tls = dir.path();
    write_earlier_authority(tls);
    let mut nodes = Nodes::start_with(&[&format!("--tls={}", tls.display()), "--user", "anna"]);
    let derived = derived_from_authority(tls, "klamm-node");
    assert!(logs_in(tls, "klamm-node", &derived) && nodes.log(0).contains("cluster.secret"));

    (0..3).for_each(|node| nodes.kill(node));
    fs::write(tls.join("cluster.secret"), "short\n").unwrap();
    assert!(nodes.fails(0).err.contains("fewer than 32 characters"));
    fs::write(tls.join("cluster.secret"), "0123456789".repeat(4)).unwrap();
    nodes.start_all();
    let file = tls.join("client.properties").display().to_string();
    nodes.output_of(
        &["topics", "create", "t", "-r", "3", "--config", "min.insync.replicas=3", "-F", &file],
        "",
    );
    nodes.output_of(&["produce", "t", "-F", &file], "replicated\n");
    assert!(!logs_in(tls, "klamm-node", &derived));
}

#[test]
fn a_node_that_has_the_authority_without_its_secret_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    Server::at(dir.path(), &FLAGS).stop();
    fs::remove_file(dir.path().join("cluster.secret")).unwrap();
    let mut nodes = Nodes::none();
    let node = nodes.add(1, &[&format!("--tls={}", dir.path().display()), "--user", "anna"]);
    let log = nodes.fails(node).err;
    assert!(log.contains("cluster.secret is missing"), "{log}");
}

#[test]
fn users_add_and_passwd_write_client_files_that_log_in() {
    let root = tempfile::tempdir().unwrap();
    let [dir, berts] = ["data", "bert"].map(|name| root.path().join(name));
    let server = Server::at(&dir, &FLAGS);
    let as_anna = |arguments: &[&str], files: &Path| {
        run(klamm()
            .arg("users")
            .args(arguments)
            .arg("--client-files")
            .arg(files)
            .arg("-F")
            .arg(dir.join("client.properties")))
    };
    as_anna(&["add", "bert", "--generate", "--mechanism", "SCRAM-SHA-256"], &berts).succeeded();
    let first = password_in(&dir);
    for name in ["client-bert.properties", "librdkafka-bert.properties"] {
        let file = berts.join(name);
        run(klamm().args(["topics", "list", "-F"]).arg(&file)).succeeded();
        let denied = run(klamm().args(["topics", "create", "t", "-F"]).arg(&file)).failed(1);
        assert!(denied.contains("user bert is not authorized"), "{denied}");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!fs::read_to_string(&file).unwrap().contains(&first));
    }
    as_anna(&["add", "../carl", "--generate"], &berts).failed(2);
    run(klamm()
        .args(["users", "add", "carl", "--generate", "-d"])
        .arg(&dir)
        .arg("--client-files")
        .arg(&berts))
    .failed(2);

    // The files of the first --user have no name in theirs, and the next start keeps them.
    as_anna(&["passwd", "anna", "--generate"], &dir).succeeded();
    let second = password_in(&dir);
    assert!(!logs_in(&dir, "anna", &first) && logs_in(&dir, "anna", &second));
    server.stop();
    assert!(!Server::at(&dir, &FLAGS).stop().contains("different password"));
    assert_eq!(password_in(&dir), second);
}
