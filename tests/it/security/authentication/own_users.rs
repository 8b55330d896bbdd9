//! `klamm serve --user`: from nothing to a broker that lets in who has a login, alone and in a cluster.

use std::fs;
use std::path::Path;

use crate::security::tls::own::files;
use crate::support::nodes::Nodes;
use crate::support::{CommandOutput, Server, klamm, run};

/// Runs a command with a file of client properties.
fn by(file: &Path, arguments: &[&str]) -> CommandOutput {
    run(klamm().args(arguments).arg("-F").arg(file))
}

#[test]
fn a_user_is_made_once_and_the_files_log_in() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let secret = root.path().join("secret");
    fs::write(&secret, "of \"bert\", \u{e4}\n").unwrap();
    let bert = format!("bert=file:{}", secret.display());
    let first = Server::at(&dir, &["--listen", "127.0.0.1:0", "--tls", "--user", "anna", "--user", &bert]);
    let made = files(&dir).unwrap();
    assert_eq!(made["client.properties"].1, 0o600);
    for file in
        ["client.properties", "librdkafka.properties", "client-bert.properties", "librdkafka-bert.properties"]
    {
        by(&dir.join(file), &["topics", "create", &format!("t.{file}")]).succeeded();
    }
    assert!(made["librdkafka.properties"].0.contains("sasl.username=anna\n"));
    let address = first.address().to_owned();
    let password =
        made["librdkafka.properties"].0.lines().find_map(|line| line.strip_prefix("sasl.password="));
    let password = password.unwrap().to_owned();
    assert!(password.len() >= 32);
    // Without a login nobody is heard, and without rights nobody may do anything.
    let trust = made["client.properties"].0.lines().filter(|line| !line.starts_with("sasl."));
    let stranger = root.path().join("stranger");
    fs::write(&stranger, trust.collect::<Vec<_>>().join("\n").replace("SASL_SSL", "SSL")).unwrap();
    let log = by(&stranger, &["topics", "list"]).failed(1);
    assert!(
        log.contains("without credentials: the listener requires SASL and accepts SCRAM-SHA-256"),
        "{log}"
    );
    let admin = dir.join("client.properties");
    let carl = root.path().join("carl");
    fs::write(&carl, "carls").unwrap();
    by(&admin, &["users", "add", "carl", "--password-file", carl.to_str().unwrap()]).succeeded();
    let login = made["librdkafka.properties"].0.replace("=anna\n", "=carl\n").replace(&password, "carls");
    fs::write(&carl, login).unwrap();
    assert_eq!(by(&carl, &["topics", "list"]).succeeded(), "");
    let log = first.stop();
    assert!(log.contains("TLS and credentials") && !log.contains(&password), "{log}");

    // The same line again changes nothing; nor does it need the first password any more.
    let second = Server::at(&dir, &["--listen", &address, "--tls", "--user", "anna", "--user", "bert"]);
    assert_eq!(files(&dir).unwrap(), made);
    by(&dir.join("client-bert.properties"), &["topics", "list"]).succeeded();
    // Somebody else's change stays, and is said.
    fs::write(&carl, "changed").unwrap();
    by(&admin, &["users", "passwd", "bert", "--password-file", carl.to_str().unwrap()]).succeeded();
    second.stop();
    let third = Server::at(&dir, &["--listen", &address, "--tls", "--user", "anna", "--user", "bert"]);
    by(&dir.join("client-bert.properties"), &["topics", "list"]).failed(1);
    assert!(third.stop().contains("user bert has a different password than"));
    // Who gives a password means it.
    let fourth = Server::at(&dir, &["--listen", &address, "--tls", "--user", "anna", "--user", &bert]);
    by(&dir.join("client-bert.properties"), &["topics", "list"]).succeeded();
    fourth.stop();
}

#[test]
fn authentication_is_required_without_tls_too() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data");
    let socket = format!("unix:{}", root.path().join("socket").display());
    let broker = Server::at(&dir, &["--listen", &socket, "--listen", "0.0.0.0:0", "--user", "anna"]);
    let file = dir.join("client.properties");
    by(&file, &["topics", "create", "t"]).succeeded();
    assert_eq!(by(&file, &["topics", "list", "-b", &socket]).succeeded(), "t\n");
    let log = run(klamm().args(["topics", "list", "-b", &socket])).failed(1);
    assert!(log.contains("SASL_PLAINTEXT"), "{log}");
    let log = broker.stop();
    assert!(log.contains("has no TLS") && log.contains("these files configure them"), "{log}");
    // What does not work is not recommended.
    let arguments = ["--listen", &socket, "--user", "anna"];
    let broker = Server::at(&dir, &arguments);
    let changed = root.path().join("changed");
    fs::write(&changed, "changed").unwrap();
    by(&file, &["users", "passwd", "anna", "--password-file", changed.to_str().unwrap()]).succeeded();
    broker.stop();
    let log = Server::at(&dir, &arguments).stop();
    assert!(log.contains("a different password") && !log.contains("these files configure them"), "{log}");
}

#[test]
fn three_nodes_with_one_line_each_log_in_to_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let tls = format!("--tls={}", dir.path().display());
    let mut nodes = Nodes::start_with(&[&tls, "--user", "anna"]);
    let file = dir.path().join("client.properties").display().to_string();
    nodes.output_of(&["topics", "create", "t", "-p", "3", "-r", "3", "-F", &file], "");
    let input: String = (0..1000).map(|n| format!("{n}\n")).collect();
    nodes.output_of(&["produce", "t", "--acks", "all", "-F", &file], &input);
    nodes.kill(0);
    nodes.output_of(&["produce", "t", "-F", &file], "last\n");
    let read = nodes.output_of(&["consume", "t", "-g", "g", "-e", "-F", &file], "");
    assert_eq!(read.lines().count(), 1001);
    nodes.start_all();
    nodes.output_of(&["verify", "-F", &file], "");
    // The nodes' login is nobody's to delete.
    assert_eq!(nodes.output_of(&["users", "list", "-F", &file], ""), "anna\n");
    // The files name all brokers, so that they work while one is down.
    let addresses = nodes.bootstrap();
    assert!(fs::read_to_string(&file).unwrap().contains(&format!("bootstrap.servers={addresses}\n")));
    nodes.kill(1);
    by(Path::new(&file), &["topics", "list"]).succeeded();
    nodes.start_all();
    for index in 0..3 {
        assert!(!nodes.log(index).contains("a different password"), "{}", nodes.log(index));
    }
    let alone = nodes.add(4, &["--user", "anna"]);
    let log = nodes.fails(alone).failed(2);
    assert!(log.contains("needs '--tls=DIR'"), "{log}");
}

#[test]
fn what_cannot_be_meant_is_rejected_at_once() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("data").display().to_string();
    let open = ["--set", "listeners=PLAINTEXT://127.0.0.1:0"];
    for (arguments, word) in
        [(&["--user", "anna=sesame"][..], "file:PATH"), (&["--user", "anna", open[0], open[1]], "--listen")]
    {
        let message = run(klamm().args(["serve", "-d", &dir]).args(arguments)).failed(2);
        assert!(message.contains(word) && !message.contains("sesame"), "{message}");
    }
    assert!(!Path::new(&dir).exists());
}
