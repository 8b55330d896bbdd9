//! `klamm check --replace`.

use std::fs;
use std::path::Path;

use klamm_config::{BrokerConfig, Layers};
use serde_json::Value;

use super::{assert_lines, file_of, nodes_with_files, obstacles, run_json, wait_until_safe};
use crate::support::{Server, klamm, run};

/// Checks a file of `settings` for node 1 on `dir`.
fn check(broker: &Server, dir: &Path, settings: &str, more: &[&str]) -> (i32, Vec<Value>) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("node.id=1\nlog.dirs={}\n{settings}", dir.display())).unwrap();
    let path = file.path().to_str().unwrap();
    let mut command = klamm();
    command.args(["check", "--json", "--replace", path, "-b", broker.address()]);
    let output = run(command.args(more));
    (output.code.unwrap(), output.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect())
}

#[test]
fn every_problem_in_a_file_is_listed_with_a_remedy() {
    let broker = Server::start(&[]);
    let settings = "\
        listeners=A://127.0.0.1:0,B://127.0.0.1:0,C://127.0.0.1:0,D://127.0.0.1:0\n\
        listener.security.protocol.map=A:SSL,B:SSL,C:SASL_PLAINTEXT,D:SASL_PLAINTEXT\n\
        inter.broker.listener.name=A\n\
        listener.name.a.ssl.keystore.location=/missing/a.jks\n\
        listener.name.b.ssl.keystore.location=/missing/b.jks\n\
        listener.name.c.sasl.enabled.mechanisms=PLAIN\n\
        listener.name.d.sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-512\n\
        config.providers=vault\nconfig.providers.vault.class=org.example.Vault\n\
        authorizer.class.name=org.example.Authorizer\n\
        create.topic.policy.class.name=org.example.Policy\n\
        remote.log.storage.system.enable=true\n\
        metric.reporters=org.example.Reporter\n\
        delegation.token.master.key=hunter2\n\
        log.message.timestamp.difference.max.ms=5000\n\
        zookeeper.connect=zk.invalid:2181\n\
        num.io.threads=16\n";
    let (code, findings) = check(&broker, broker.dir(), settings, &["--allow-downtime"]);
    assert_eq!(code, 4);
    let expected = [
        "/missing/a.jks",
        "/missing/b.jks",
        "PLAIN is enabled without any passwords",
        "GSSAPI",
        "org.example.Vault",
        "org.example.Authorizer",
        "org.example.Policy",
        "tiered storage",
        "org.example.Reporter",
        "delegation.token.master.key",
        "log.message.timestamp.difference.max.ms",
        "ZooKeeper mode",
    ];
    let mut of_file = obstacles(&findings);
    of_file.retain(|line| !line.starts_with("running:"));
    assert_lines(&of_file, &expected);
    let all = Value::from(findings).to_string();
    assert!(all.contains("num.io.threads") && !all.contains("hunter2"), "{all}");
}

#[test]
fn a_start_names_the_successor_of_an_old_key() {
    let warnings = |names: &[&str]| {
        let file =
            names.iter().map(|name| (format!("delegation.token.{name}.key"), "k".to_owned())).collect();
        BrokerConfig::load(Layers { file, ..Layers::default() }).unwrap().1[0].to_string()
    };
    assert!(warnings(&["master"]).ends_with("give its value to delegation.token.secret.key"));
    assert!(warnings(&["master", "secret"]).starts_with("unknown configurations are ignored"));
}

#[test]
fn directories_of_another_cluster_or_of_none_are_obstacles() {
    let broker = Server::start(&[]);
    let tiered = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka/tiered");
    let (code, findings) = check(&broker, &tiered, "", &[]);
    assert_eq!(code, 4);
    assert_lines(&obstacles(&findings), &["records in remote storage", "the directories belong to cluster"]);

    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("missing");
    let (_, findings) = check(&broker, &missing, "", &["--set", "node.id=7"]);
    assert_lines(&obstacles(&findings), &["has no meta.properties", "the cluster has no node 7"]);
    assert!(!missing.exists());
}

#[test]
fn a_missing_tier_is_reported_by_its_url_alone() {
    let store = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut command = klamm();
    command.args(["serve", "--listen", "127.0.0.1:0", "--tier", "s3://b/p", "-d"]).arg(dir.path());
    command.env("AWS_ENDPOINT_URL", format!("http://{}", store.local_addr().unwrap()));
    command.envs([("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", "test"), ("AWS_REGION", "test")]);
    let broker = Server::of(&mut command);
    let key = "remote.log.storage.system.enable";
    assert_eq!(broker.run(&["configs", "get", "broker:1", key, "--json"]).json()[0]["value"], "true");
    let findings = format!("{:?}", check(&broker, dir.path(), "", &["--allow-downtime"]).1);
    assert!(findings.contains("klamm.tier.url") && !findings.contains(key), "{findings}");
}

#[test]
fn a_single_node_needs_downtime_and_kafka_needs_more_settings() {
    let broker = Server::start(&["--topic", "jobs:1:1,klamm.delivery.delay.enable=true"]);
    let (code, findings) = check(&broker, broker.dir(), "", &[]);
    assert_eq!(code, 4);
    assert_lines(&obstacles(&findings), &["no other replica in sync: jobs-0", "no majority"]);
    let (code, findings) = check(&broker, broker.dir(), "", &["--allow-downtime"]);
    assert!(code == 0 && findings.iter().any(|finding| finding["step"] == "way back"), "{findings:#?}");
    let (_, findings) = check(&broker, broker.dir(), "", &["--allow-downtime", "--with", "kafka"]);
    let expected = [
        "process.roles",
        "controller.listener.names",
        "controller.quorum.voters",
        "not set log.retention.ms",
        "not set offsets.retention.minutes",
        "delay.enable: jobs",
    ];
    assert_lines(&obstacles(&findings), &expected);
}

#[tokio::test]
async fn a_node_can_be_replaced_only_while_the_others_can_do_without_it() {
    let mut nodes = nodes_with_files();
    let file = file_of(&nodes, 0);
    let create = |name, replicas, required: &str| {
        let setting = format!("min.insync.replicas={required}");
        nodes.output_of(
            &["topics", "create", name, "--replica-assignment", replicas, "--config", &setting],
            "",
        );
    };
    create("safe", "1:2:3", "2");
    create("elsewhere", "2", "1");
    wait_until_safe(&nodes);
    let (code, findings) = run_json(&nodes, &["check", "--replace", &file]);
    assert_eq!(code, 0, "{findings:#?}");

    create("alone", "1", "1");
    create("tight", "1:2", "2");
    wait_until_safe(&nodes);
    let (code, findings) = run_json(&nodes, &["check", "--replace", &file]);
    assert_eq!(code, 4);
    assert_lines(&obstacles(&findings), &["in sync: alone-0", "acks=all fail: tight-0"]);

    nodes.stop(2).succeeded();
    nodes.partitions(0, "safe", "the ISR has shrunk", |it| it.isr_nodes.len() == 2).await;
    nodes.describe(0).await;
    let (_, findings) = run_json(&nodes, &["check", "--replace", &file]);
    let expected =
        ["voter 3", "broker 3", "not in sync: safe-0", "alone-0", "safe-0, tight-0", "no majority"];
    assert_lines(&obstacles(&findings), &expected);
}
