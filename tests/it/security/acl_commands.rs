//! `klamm acls` against a broker that keeps to them, and on a directory.

use std::io::Write as _;
use std::process::Stdio;

use klamm_config::STANDARD_AUTHORIZER;

use crate::support::{CommandOutput, Server, klamm, run};

/// A broker where only nobody in particular may do everything, and a listener where anna logs in.
pub fn start() -> (Server, String) {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("guarded");
    let settings = [
        format!("listeners=PLAINTEXT://127.0.0.1:0,GUARDED://unix:{}", socket.display()),
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,GUARDED:SASL_PLAINTEXT".to_owned(),
        "sasl.enabled.mechanisms=SCRAM-SHA-256".to_owned(),
        format!("authorizer.class.name={STANDARD_AUTHORIZER}"),
        "super.users=User:ANONYMOUS".to_owned(),
    ];
    let flags: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let broker = Server::configured(dir, &flags);
    let mut password = tempfile::NamedTempFile::new().unwrap();
    writeln!(password, "sesame").unwrap();
    broker.run(&["users", "add", "anna", "--password-file", password.path().to_str().unwrap()]).succeeded();
    (broker, format!("unix:{}", socket.display()))
}

/// Runs a command as anna.
pub fn as_anna(guarded: &str, arguments: &[&str]) -> CommandOutput {
    let mut command = klamm();
    command.args(arguments).args(["-b", guarded, "-X", "security.protocol=SASL_PLAINTEXT"]);
    command.args([
        "-X",
        "sasl.mechanism=SCRAM-SHA-256",
        "-X",
        "sasl.username=anna",
        "-X",
        "sasl.password=sesame",
    ]);
    run(command.stdin(Stdio::null()))
}

#[test]
fn the_broker_does_what_acls_can_reports() {
    let (broker, guarded) = start();
    let mut record = tempfile::NamedTempFile::new().unwrap();
    writeln!(record, "one").unwrap();
    for topic in ["orders-1", "secret"] {
        broker.run(&["produce", topic, record.path().to_str().unwrap()]).succeeded();
    }
    let reads = |topic: &str| {
        let can = broker.run(&["acls", "can", "anna", "read", &format!("topic:{topic}")]);
        let does = as_anna(&guarded, &["consume", topic, "-e"]);
        assert_eq!(can.code == Some(0), does.code == Some(0), "{can:?} {does:?}");
        assert!(matches!(can.code, Some(0 | 4)), "{can:?}");
        can.out + &can.err
    };
    assert!(reads("orders-1").contains("the resource has no ACL"));
    broker.run(&["acls", "allow", "anna", "read", "topic:orders-*"]).succeeded();
    assert!(reads("orders-1").contains("allow User:anna read topic:orders-*"));
    reads("secret");
    broker.run(&["acls", "allow", "*", "all", "topic:*"]).succeeded();
    assert!(reads("secret").contains("allow User:* all topic:*"));
    let denied = broker.run(&["acls", "deny", "anna", "consume", "topic:secret"]);
    assert_eq!(denied.err, "added: deny User:anna read topic:secret\n");
    assert!(reads("secret").contains("deny User:anna read topic:secret"));
    // What others still allow or deny is said with the change.
    let given = broker.run(&["acls", "allow", "anna", "read", "topic:secret"]);
    assert!(given.err.contains("is still denied 'read' on topic:secret: deny User:anna"), "{given:?}");
    let taken = broker.run(&["acls", "revoke", "anna", "read", "topic:orders-*"]);
    assert!(
        taken.err.contains("is still allowed 'read' on topic:orders-*: allow User:* all topic:*"),
        "{taken:?}"
    );

    let rights = broker.run(&["acls", "of", "anna"]).succeeded();
    let row = rights.lines().find(|line| line.starts_with("no")).unwrap();
    assert_eq!(row.split_whitespace().take(3).collect::<Vec<_>>(), ["no", "read", "topic:secret"]);
    assert!(rights.contains("deny User:anna read topic:secret") && rights.contains("yes  all"), "{rights}");
    let by_configuration = broker.run(&["acls", "can", "ANONYMOUS", "write", "topic:secret"]).succeeded();
    assert!(
        by_configuration.contains("yes") && by_configuration.contains("super user"),
        "{by_configuration}"
    );
    broker.run(&["acls", "deny", "anna", "describe", "topic:secret"]).succeeded();
    let hidden = as_anna(&guarded, &["topics", "describe", "secret"]).failed(1);
    assert!(hidden.contains("cannot access topic secret"), "{hidden}");
    let message = as_anna(&guarded, &["acls", "list"]).failed(1);
    assert!(message.contains("'describe' permission on the cluster"), "{message}");
}

#[test]
fn what_is_there_is_not_added_twice_and_all_of_somebody_is_shown_first() {
    let (broker, _) = start();
    let allow = |words: &[&str]| broker.run(&[&["acls", "allow"], words].concat());
    allow(&["anna", "consume", "topic:t", "group:g", "--host", "10.0.0.1"]).succeeded();
    let again = allow(&["anna", "read", "topic:t", "--host", "10.0.0.1", "--json"]).json();
    assert_eq!((again.len(), &again[0]["added"], &again[0]["operation"]), (1, &false.into(), &"READ".into()));
    assert!(allow(&["anna", "consume", "topic:t"]).err.contains("group:NAME"));
    broker.run(&["acls", "deny", "anna", "delete", "topic:t"]).succeeded();
    allow(&["bert", "read", "topic:t"]).succeeded();

    let count = |words: &[&str]| broker.run(&[&["acls", "list", "--json"], words].concat()).json().len();
    assert_eq!([count(&[]), count(&["anna"]), count(&["group"]), count(&["anna", "read"])], [7, 6, 1, 3]);
    assert_eq!(broker.read(&["acls", "list", "--json"]).json().len(), 7, "from the directory");
    let shown = broker.run(&["acls", "revoke", "anna"]);
    assert!(shown.err.contains("--execute") && shown.err.contains("--denials"), "{shown:?}");
    assert_eq!((shown.succeeded().lines().count(), count(&[])), (5, 7));
    broker.run(&["acls", "revoke", "anna", "--denials", "--execute"]).succeeded();
    assert_eq!([count(&["anna"]), count(&[])], [0, 1]);
    assert!(broker.run(&["acls", "revoke", "anna", "read", "topic:t"]).err.contains("nothing to do"));
}

#[test]
fn a_directory_takes_acls_and_a_broker_without_an_authorizer_reports_what_it_lacks() {
    let broker = Server::start(&[]);
    for arguments in [&["acls", "list"][..], &["acls", "allow", "anna", "read", "topic:t"]] {
        let message = broker.run(arguments).failed(1);
        assert!(
            message.contains("SECURITY_DISABLED") && message.contains("super.users=User:NAME"),
            "{message}"
        );
    }
    let dir = tempfile::tempdir().unwrap();
    let on_directory = |arguments: &[&str]| run(klamm().args(arguments).arg("-d").arg(dir.path()));
    on_directory(&["topics", "create", "t"]).succeeded();
    on_directory(&["acls", "allow", "anna", "read", "topic:t"]).succeeded();
    assert!(on_directory(&["acls", "can", "anna", "describe", "topic:t"]).succeeded().contains("implies"));
    on_directory(&["acls", "can", "bert", "describe", "topic:t"]).failed(4);
}
