//! Restores into clusters that hide their brokers' settings, or refuse a change of the cleanup policy or the retention.

use std::io;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use klamm_protocol::ApiKey;

use super::{command, produce};
use crate::support::frames::{read_frame, write_frame};
use crate::support::nodes::Nodes;
use crate::support::ports::free_port;
use crate::support::{Server, run};

/// A broker behind a proxy that spoils each change of settings that has all of `words`.
fn refusing(words: &'static [&str]) -> (Server, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let behind = format!("127.0.0.1:{}", free_port());
    let flags = ["--listen", &behind, "--advertise", &address, "--set", "log.retention.hours=168"];
    let broker = Server::configured(tempfile::tempdir().unwrap(), &flags);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(broker) = TcpStream::connect(&behind) else { return };
            thread::spawn(move || {
                drop(relay(&client, &broker, words));
                drop([client, broker].map(|it| it.shutdown(Shutdown::Both)));
            });
        }
    });
    (broker, address)
}

fn relay(client: &TcpStream, broker: &TcpStream, words: &[&str]) -> io::Result<()> {
    let (mut from, mut to) = (broker.try_clone()?, client.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to));
    loop {
        let mut request = read_frame(client)?;
        let find = |word: &&str| request.windows(word.len()).position(|it| it == word.as_bytes());
        let places: Option<Vec<usize>> = words.iter().map(find).collect();
        if let Some(places) = places
            && request[..2] == ApiKey::IncrementalAlterConfigs.key().to_be_bytes()
        {
            request[places[0]] = b'x';
        }
        write_frame(broker, &request)?;
    }
}

fn source(flags: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let broker = Server::at(dir.path(), &["--listen", "127.0.0.1:0"]);
    super::at(&broker, &format!("topics create t {flags}")).succeeded();
    produce(&broker, "t -K : --timestamp -30d", "a:1 b:2");
    broker.stop();
    dir
}

#[test]
fn a_compacted_topic_never_ends_with_retention_in_place_of_its_policy() {
    let source = source("--config cleanup.policy=compact");
    for (refused, code, policy, retention) in
        [(&["cleanup.policy"][..], 0, "compact", "-1"), (&["cleanup.policy", "compact"], 1, "delete", "-1")]
    {
        let (_broker, address) = refusing(refused);
        let at = |line: &str| run(&mut command(&format!("{line} -b {address}")));
        let said = at(&format!("restore {} --produce --execute", source.path().display())).failed(code);
        assert_eq!(said.contains("retention stays off"), code == 1, "{said}");
        let settings = at("configs get topic:t cleanup.policy retention.ms --json").json();
        assert_eq!([&settings[0]["value"], &settings[1]["value"]], [policy, retention]);
        assert_eq!(at("count t").succeeded(), "2\n");
    }
}

#[test]
fn a_target_that_insists_on_a_shorter_retention_needs_the_users_consent() {
    let source = source("");
    let (_broker, address) = refusing(&["retention.ms"]);
    let restore = format!("restore {} --produce --execute -b {address}", source.path().display());
    let said = run(&mut command(&restore)).failed(1);
    assert!(said.contains("refuses retention.ms=-1 and keeps 604800000"), "{said}");
    run(&mut command(&format!("{restore} --config retention.ms=604800000"))).succeeded();
}

#[test]
fn a_restored_topic_gets_the_default_replicas_of_brokers_whose_settings_are_hidden() {
    let source = source("--config retention.ms=-1");
    let nodes = Nodes::start_with(&[
        "--set=default.replication.factor=3",
        "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "--set=allow.everyone.if.no.acl.found=true",
    ]);
    let output = |line: &str| nodes.output_of(&Vec::from_iter(line.split(' ')), "");
    output("acls allow User:ANONYMOUS all cluster");
    output("acls deny User:ANONYMOUS describe-configs cluster");
    for (name, flags) in [("verbatim", "--execute"), ("produced", "--execute --produce")] {
        output(&format!("restore {} t --as {name} {flags}", source.path().display()));
        let described = output(&format!("topics describe {name} --json"));
        let described: serde_json::Value = serde_json::from_str(described.lines().next().unwrap()).unwrap();
        assert_eq!(described["partitions"][0]["replicas"].as_array().unwrap().len(), 3, "{described}");
    }
}
