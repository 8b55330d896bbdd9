//! What a broker and the commands say when security is weaker than the flags and settings suggest.

use std::fs;
use std::path::Path;

use crate::support::{CommandOutput, Server, klamm, run};

const LISTEN: &str = "--listen 127.0.0.1:0";

fn start(dir: &Path, flags: &str) -> Server {
    Server::at(dir, &flags.split_whitespace().collect::<Vec<_>>())
}

fn log_of(flags: &str) -> String {
    start(tempfile::tempdir().unwrap().path(), flags).stop()
}

/// Runs a command in `dir` with its client file.
fn command(dir: &Path, words: &str) -> CommandOutput {
    run(klamm().current_dir(dir).args(words.split(' ')).args(["-F", "client.properties"]))
}

#[test]
fn security_settings_without_effect_are_reported() {
    let reauthentication = "listener.name.sasl_plaintext.scram-sha256.connections.max.reauth.ms=9";
    for (flags, words) in [
        (
            "--tls --user anna --set ssl.client.auth=required",
            "set listener.name.sasl_ssl.ssl.client.auth=required",
        ),
        ("--user anna --set authorizer.class.name=", "turns off the ACLs"),
        ("--set super.users=User:anna", "super.users=User:anna has no effect"),
        ("--set allow.everyone.if.no.acl.found=false", "found=false has no effect"),
        (&format!("--user anna --set {reauthentication}"), "reauth.ms=9 has no effect"),
    ] {
        let log = log_of(&format!("{LISTEN} {flags}"));
        assert!(log.contains(words), "{flags}: {log}");
    }
    let log = log_of(&format!(
        "{LISTEN} --tls --user anna --set listener.name.sasl_ssl.scram-sha-256.connections.max.reauth.ms=9 \
        --set ssl.client.auth=required --set listener.name.sasl_ssl.ssl.client.auth=required"
    ));
    assert!(!log.contains("no effect") && !log.contains("does not apply"), "{log}");
}

#[test]
fn listeners_that_the_flags_do_not_secure_are_named_and_the_password_is_saved() {
    let dir = tempfile::tempdir().unwrap();
    let listeners = "listeners=SASL_PLAINTEXT://127.0.0.1:0,PLAINTEXT://localhost:0";
    let server = start(dir.path(), &format!("--tls --user anna --set {listeners}"));
    command(dir.path(), "topics create t").succeeded();
    let log = server.stop();
    for words in [
        "--tls encrypts nothing",
        "listener SASL_PLAINTEXT (127.0.0.1:0) has no TLS despite --tls",
        "listener PLAINTEXT (localhost:0) has neither TLS nor authentication despite",
    ] {
        assert!(log.contains(words), "{words}: {log}");
    }
    assert!(!log.contains("ssl.keystore"), "{log}");
}

#[test]
fn the_name_of_the_nodes_gets_a_warning_and_a_wrong_password_names_their_secret() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path();
    let server = start(dir, &format!("{LISTEN} --tls --user anna"));
    for (user, is_super_user) in [("klamm-node", true), ("CN=klamm-node", true), ("bert", false)] {
        let output = command(dir, &format!("users add {user} --generate --client-files others"));
        assert_eq!((output.code, output.err.contains("super user")), (Some(0), is_super_user), "{output:?}");
    }
    let login = ["-Xsasl.username=klamm-node", "-Xsasl.password=other"];
    let output =
        run(klamm().args(["topics", "list", "-F"]).arg(dir.join("librdkafka.properties")).args(login));
    assert!(output.failed(1).contains("cluster.secret"));
    assert!(server.stop().contains("the same cluster.secret"));
}

#[test]
fn client_files_that_lack_a_required_certificate_get_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let flags = format!("{LISTEN} --tls --user anna --set listener.name.sasl_ssl.ssl.client.auth=required");
    let server = start(dir.path(), &flags);
    // The log directory has `client.pem`.
    for (user, location, warns) in [("bert", "elsewhere", true), ("carl", ".", false)] {
        let output = command(dir.path(), &format!("users add {user} --generate --client-files {location}"));
        assert_eq!((output.code, output.err.contains("needs a certificate")), (Some(0), warns), "{output:?}");
    }
    server.stop();
}

#[test]
fn a_jaas_file_that_is_not_read_is_named_when_passwords_are_missing() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("jaas.conf"), "").unwrap();
    let mut serve = klamm();
    serve.current_dir(dir.path()).env("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas.conf");
    serve.args(["serve", "-d", "data", "--set", "listeners=SASL_PLAINTEXT://127.0.0.1:0"]);
    let output = run(serve.args(["--set", "sasl.enabled.mechanisms=PLAIN"]));
    assert!(output.code != Some(0) && output.err.contains("KAFKA_OPTS is not read"), "{output:?}");
}
