//! `klamm check`: each way in which a client does not come to work has its own line.

use std::net::TcpListener;

use klamm_config::STANDARD_AUTHORIZER;

use crate::support::nodes::Nodes;
use crate::support::ports::closed_port;
use crate::support::{CommandOutput, NO_CLIENT_TIMEOUTS, Process, Server, eventually_blocking, klamm, run};

/// Checks `address` with these client properties, and more.
fn check(address: &str, properties: &[&str], more: &[&str]) -> CommandOutput {
    let mut command = klamm();
    command.args(["check", "--timeout", "2s", "-b", address]).args(more);
    run(command.args(properties.iter().map(|property| format!("-X{property}"))))
}

/// The last step that was reported, which has to be the one that failed.
#[track_caller]
fn failed_step(output: &CommandOutput) -> (String, String) {
    assert_eq!(output.code, Some(4), "{output:?}");
    let at = output.out.lines().position(|line| line.starts_with("failed")).unwrap();
    let lines: Vec<&str> = output.out.lines().collect();
    assert!(lines[..at].iter().all(|line| line.starts_with("ok ")), "{output:?}");
    let step = lines[at].split_whitespace().nth(1).unwrap().to_owned();
    (step, lines[at..].join(" "))
}

#[track_caller]
fn assert_fails_at(output: &CommandOutput, step: &str, word: &str) {
    let (found, why) = failed_step(output);
    assert!(found == step && why.contains(word), "{step} {word}: {found}: {why}");
}

#[test]
fn a_cluster_that_works_is_all_ok() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t"]).succeeded();
    let steps = |more: &[&str]| {
        let found = check(broker.address(), &[], &[&["--json"], more].concat()).json();
        assert!(found.iter().all(|step| step["ok"] == true && step["remedy"].is_null()), "{found:?}");
        found.iter().map(|step| step["step"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(check(broker.address(), &[], &[]).err, "");
    assert_eq!(steps(&[]), ["port", "versions", "metadata", "broker 1"]);
    assert_eq!(steps(&["--topic", "t", "--group", "g"])[4..], ["topic t", "rights", "group g"]);
    assert_fails_at(&check(broker.address(), &[], &["--topic", "no"]), "topic", "klamm topics create no");
}

#[test]
fn a_fenced_broker_and_an_offline_partition_are_named_without_failing() {
    let mut nodes = Nodes::start();
    nodes.output_of(&["topics", "create", "t", "--replica-assignment", "1,3"], "");
    let address = format!("127.0.0.1:{}", nodes.nodes[0].client);
    nodes.stop(2).succeeded();
    eventually_blocking("the outage is named", || {
        let output = check(&address, &[], &[]);
        let is_named =
            output.err.contains("broker 3 is fenced") && output.err.contains("1 offline partition: t:1;");
        (is_named && output.code == Some(0)).then_some(())
    });
    check(&address, &[], &["--topic", "t:0"]).succeeded();
    assert_fails_at(&check(&address, &[], &["--topic", "^t"]), "topic", "without a leader: 1");
}

#[test]
fn a_closed_port_is_distinguished_from_a_silent_one() {
    assert_fails_at(&check(&closed_port(), &[], &[]), "port", "Connection refused");
    let mute = TcpListener::bind("127.0.0.1:0").unwrap();

    let mut command = klamm();
    command.args(["check", "--timeout", "300ms", "-b", &mute.local_addr().unwrap().to_string()]);
    assert_fails_at(&Process::start(command.args(NO_CLIENT_TIMEOUTS)).wait(), "versions", "does not answer");
}

#[test]
fn an_advertised_address_that_leads_nowhere_is_named_with_its_setting() {
    let elsewhere = closed_port();
    let broker = Server::start(&["--advertise", &elsewhere]);
    broker.run(&["topics", "list"]).succeeded();
    let (step, why) = failed_step(&check(broker.address(), &[], &[]));
    assert_eq!(step, "broker");
    assert!(why.contains(&elsewhere) && why.contains("advertised.listeners of broker 1"), "{why}");
    // Another cluster behind the address is as bad.
    let other = Server::start(&[]);
    let broker = Server::start(&["--advertise", other.address()]);
    assert_fails_at(&check(broker.address(), &[], &[]), "broker", "leads to another cluster");
}

#[test]
fn tls_on_one_side_alone_and_a_certificate_that_nobody_trusts_are_named() {
    let plain = Server::start(&[]);
    let tls = Server::start(&["--tls"]);
    let file = tls.dir().join("client.properties").display().to_string();
    let trusting = format!("ssl.ca.location={}", tls.dir().join("ca.pem").display());
    let other =
        format!("ssl.ca.location={}", concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/tls/keytool.pem"));
    let found = check(tls.address(), &[], &["-F", &file]).succeeded();
    assert!(found.lines().any(|line| line.starts_with("ok      tls")), "{found}");
    assert_fails_at(&check(tls.address(), &[], &[]), "versions", "set security.protocol=SSL");
    let guarded = Server::start(&["--tls", "--user", "anna"]);
    let whole = "set security.protocol=SASL_SSL, sasl.mechanism to one of SCRAM";
    assert_fails_at(&check(guarded.address(), &[], &[]), "versions", whole);
    let encrypts = "security.protocol=SSL";
    assert_fails_at(
        &check(plain.address(), &[encrypts, &trusting], &[]),
        "tls",
        "clients with security.protocol=PLAINTEXT",
    );
    assert_fails_at(&check(tls.address(), &[encrypts, &other], &[]), "tls", "ssl.truststore.location");
}

#[test]
fn missing_or_wrong_credentials_and_missing_permissions_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let settings = [
        "listeners=GUARDED://127.0.0.1:0",
        "listener.security.protocol.map=GUARDED:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "listener.name.guarded.plain.sasl.jaas.config=x.PlainLoginModule required user_anna=\"sesame\" user_root=\"x\";",
        &format!("authorizer.class.name={STANDARD_AUTHORIZER}"),
        "super.users=User:root",
        "inter.broker.listener.name=GUARDED",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
    ];
    let flags: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let broker = Server::configured(dir, &flags);
    let login = |mechanism: &'static str, user: &'static str, password: &'static str| {
        [
            "security.protocol=SASL_PLAINTEXT".to_owned(),
            format!("sasl.mechanism={mechanism}"),
            format!("sasl.username={user}"),
            format!("sasl.password={password}"),
        ]
    };
    let check = |login: &[String], more: &[&str]| {
        let login: Vec<&str> = login.iter().map(String::as_str).collect();
        check(broker.address(), &login, more)
    };
    assert_fails_at(&check(&[], &[]), "metadata", "sasl.mechanism to one of PLAIN");
    assert_fails_at(&check(&login("SCRAM-SHA-256", "anna", "sesame"), &[]), "mechanism", "one of PLAIN");
    assert_fails_at(&check(&login("PLAIN", "anna", "barley"), &[]), "login", "SASL_AUTHENTICATION_FAILED");
    let anna = login("PLAIN", "anna", "sesame");
    assert!(check(&anna, &[]).succeeded().contains("as anna by PLAIN"));
    let hidden = check(&anna, &["--topic", "t"]);
    assert_fails_at(&hidden, "topic", "klamm acls allow anna describe topic:t");
    assert_fails_at(&check(&anna, &["--group", "g"]), "group", "klamm acls allow anna read group:g");
}
