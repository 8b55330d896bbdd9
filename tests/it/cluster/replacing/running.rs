//! `klamm check --replace` with a file that is not the one that the node runs with.

use std::fs;

use serde_json::Value;

use super::{assert_lines, file_of, obstacles, run_json, wait_until_safe};
use crate::support::nodes::Nodes;
use crate::support::ports::{closed_port, free_port};
use crate::support::{klamm, run};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n";
const SUPER_USERS: &str = "super.users=User:ANONYMOUS;User:node\n";

/// Three combined nodes with two log directories, a metadata directory, an authorizer, and a login between them.
fn secured_nodes() -> Nodes {
    let mut nodes = Nodes::none();
    for id in 1..=3 {
        let index = nodes.add_by_file(id, "broker,controller");
        let dir = nodes.dir(index).display().to_string();
        let client = nodes.nodes[index].client;
        let controller = nodes.controllers[index];
        let jaas = |password: &str| {
            format!(
                "plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
                username=\"node\" password=\"{password}\" user_node=\"{password}\";"
            )
        };
        let text = format!(
            "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\n\
            listeners=PLAINTEXT://127.0.0.1:{client},INTERNAL://127.0.0.1:{},CONTROLLER://127.0.0.1:{controller}\n\
            controller.listener.names=CONTROLLER\ninter.broker.listener.name=INTERNAL\n\
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
            sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
            sasl.mechanism.controller.protocol=PLAIN\nlistener.name.internal.{}\nlistener.name.controller.{}\n\
            log.dirs={dir}/a,{dir}/b\nmetadata.log.dir={dir}/metadata\nnum.partitions=4\n{AUTHORIZER}{SUPER_USERS}\
            log.retention.minutes=10080\noffsets.retention.minutes=10080\n",
            nodes.quorum(),
            free_port(),
            jaas("for-brokers"),
            jaas("for-controllers"),
        );
        fs::write(file_of(&nodes, index), text).unwrap();
    }
    nodes.start_all();
    wait_until_safe(&nodes);
    nodes
}

/// Checks the file of node 1 with `from` replaced by `to`.
fn check(nodes: &Nodes, (from, to): (&str, &str), successor: &str) -> Vec<Value> {
    let text = fs::read_to_string(file_of(nodes, 0)).unwrap();
    assert!(text.contains(from), "{from}");
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text.replace(from, to)).unwrap();
    let (code, findings) =
        run_json(nodes, &["check", "--replace", file.path().to_str().unwrap(), "--with", successor]);
    assert_eq!(code, if obstacles(&findings).is_empty() { 0 } else { 4 });
    findings
}

#[test]
fn a_file_that_differs_from_the_running_node_is_found_out() {
    let nodes = secured_nodes();
    let unchanged = check(&nodes, ("", ""), "klamm");
    assert!(unchanged.iter().all(|it| it["ok"] == true && it["warning"] != true), "{unchanged:#?}");
    assert_eq!(unchanged.iter().filter(|it| it["step"] == "credentials").count(), 2, "{unchanged:#?}");
    let tuned = check(&nodes, ("num.partitions=4\n", ""), "klamm");
    assert!(obstacles(&tuned).is_empty() && Value::from(tuned).to_string().contains("num.partitions=4"));

    for equivalent in
        [("/metadata\n", "/metadata/\n"), ("num.partitions=4", "allow.everyone.if.no.acl.found=false")]
    {
        assert_lines(&obstacles(&check(&nodes, equivalent, "klamm")), &[]);
    }

    let second = format!(",{}/b", nodes.dir(0).display());
    let [voter, own] = [("2@", 1), ("CONTROLLER://", 0)].map(|(prefix, index)| {
        [nodes.controllers[index], free_port()].map(|port| format!("{prefix}127.0.0.1:{port}"))
    });
    let added =
        Value::from(check(&nodes, ("num.partitions=4\n", "num.partitions=4\nnum.io.threads=3\n"), "klamm"));
    assert!(added.to_string().contains("the file sets num.io.threads"), "{added:#}");
    let cases: [((&str, &str), &[&str]); 11] = [
        (("num.partitions=4", "log.retention.ms=5000\nlog.retention.hours=168"), &["sets log.retention.ms"]),
        (("num.partitions=4", "allow.everyone.if.no.acl.found=true"), &["sets allow.everyone"]),
        (("metadata.log.dir=", "#"), &["runs with metadata.log.dir"]),
        ((&second, ""), &["log.dirs lacks"]),
        ((AUTHORIZER, ""), &["runs with authorizer.class.name"]),
        ((SUPER_USERS, ""), &["runs with super.users"]),
        (("INTERNAL:SASL_PLAINTEXT", "INTERNAL:PLAINTEXT"), &["runs with listener.security.protocol.map"]),
        ((&voter[0], &voter[1]), &["for voter 2"]),
        ((&own[0], &own[1]), &["listener CONTROLLER has port"]),
        (("for-brokers", "wrong"), &["connect to a broker"]),
        (("for-controllers", "wrong"), &["connect to a controller"; 3]),
    ];
    for (number, (change, expected)) in cases.into_iter().enumerate() {
        assert_lines(&obstacles(&check(&nodes, change, ["klamm", "kafka"][number % 2])), expected);
    }
}

#[test]
fn what_kafka_would_reject_or_lose_blocks_a_replacement_but_what_only_klamm_rejects_does_not() {
    let nodes = secured_nodes();
    let found = |change| obstacles(&check(&nodes, change, "kafka")).join("\n");
    let with = |line| ("num.partitions=4\n", line);
    assert_eq!(found(with("create.topic.policy.class.name=org.example.Policy\n")), "");
    let findings = Value::from(check(&nodes, ("", ""), "kafka")).to_string();
    assert!(findings.contains("min.insync.replicas is 2 by default, but 1 in Apache Kafka"), "{findings}");
    assert!(found(with("log.retention.ms=banana\n")).contains("banana"));
    assert!(found(("/b\n", "/b,/missing/c\n")).contains("/missing/c has no meta.properties"));
    assert!(found(("log.dirs=", "#")).contains("log.dirs"));
    assert!(found(("process.roles", "\u{feff}process.roles")).contains("byte-order mark"));
    assert_eq!(found(("process.roles", "\u{feff}# A comment\nprocess.roles")), "");
    fs::create_dir(nodes.dir(0).join("metadata/orders-0")).unwrap();
    assert!(found(("", "")).contains("without their records: orders-0"));
}

#[test]
fn an_unreachable_cluster_is_not_blamed_on_permissions() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("server.properties");
    fs::write(&file, format!("node.id=1\nlog.dirs={}\n", root.path().display())).unwrap();
    let output =
        run(klamm().args(["check", "--timeout", "1s", "-b", &closed_port(), "--replace"]).arg(&file));
    assert!(output.code == Some(4) && output.out.contains("running and reachable"), "{}", output.out);
}
