//! `klamm users`, and klamm's commands at a listener that asks for a login.

use std::io::Write as _;

use crate::support::{CommandOutput, Server, klamm, run, run_with_input};

/// A broker with a listener for friends and one with SCRAM; where the second one is.
fn start() -> (Server, String) {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("guarded");
    let listeners = format!("PLAINTEXT://127.0.0.1:0,GUARDED://unix:{}", socket.display());
    let map = "PLAINTEXT:PLAINTEXT,GUARDED:SASL_PLAINTEXT";
    let [listeners, map] =
        [format!("listeners={listeners}"), format!("listener.security.protocol.map={map}")];
    let settings = ["--set", &listeners, "--set", &map, "--set", "sasl.enabled.mechanisms=SCRAM-SHA-512"];
    (Server::configured(dir, &settings), format!("unix:{}", socket.display()))
}

/// Runs a command with this on its standard input.
fn with_input(broker: &Server, arguments: &[&str], input: &str) -> CommandOutput {
    run_with_input(klamm().args(arguments).args(["-b", broker.address()]), input)
}

#[test]
fn users_are_added_changed_and_deleted_and_log_in_meanwhile() {
    let (broker, guarded) = start();
    broker.run(&["topics", "create", "t"]).succeeded();
    with_input(&broker, &["users", "add", "anna"], "open sesame\n").succeeded();
    assert!(
        with_input(&broker, &["users", "add", "anna"], "x\n").failed(1).contains("klamm users passwd anna")
    );
    assert!(with_input(&broker, &["users", "add", "bert"], "\n").failed(1).contains("empty"));
    assert_eq!(broker.run(&["users", "list"]).succeeded(), "anna\n");
    assert_eq!(broker.read(&["users", "list"]).succeeded(), "anna\n", "from the directory");
    let described = broker.run(&["users", "describe", "anna", "--json"]).json();
    assert_eq!(described[0]["mechanisms"][1]["mechanism"], "SCRAM-SHA-512");

    let list = |password: &str| {
        let mut properties = tempfile::NamedTempFile::new().unwrap();
        let line = format!("x.ScramLoginModule required username=\\\"anna\\\" password=\\\"{password}\\\";");
        let line = line.replace("\\\"", "\"");
        write!(
            properties,
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={line}\n"
        )
        .unwrap();
        let mut command = klamm();
        run(command.args(["topics", "list", "-b", &guarded, "--command-config"]).arg(properties.path()))
    };
    assert_eq!(list("open sesame").succeeded(), "t\n");

    let message = list("open barley").failed(1);
    broker.wait_for_log("authentication failed");
    assert_eq!(broker.log().matches("authentication failed").count(), 1, "a wrong password is tried once");
    assert!(
        message.contains("authentication failed at unix:") && message.contains("SASL_AUTHENTICATION_FAILED"),
        "{message}"
    );
    assert!(!message.contains("barley"), "{message}");

    with_input(&broker, &["users", "passwd", "anna"], "open barley\n").succeeded();
    assert_eq!(list("open barley").succeeded(), "t\n");
    assert!(broker.run(&["users", "delete", "anna", "gert"]).failed(1).contains("gert does not exist"));
    broker.run(&["users", "delete", "anna", "--execute"]).succeeded();
    assert_eq!(broker.run(&["users", "list"]).succeeded(), "");
    list("open barley").failed(1);
}
