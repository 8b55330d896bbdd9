//! The directories that released versions wrote open whole. The archives lie beside the repository, in
//! `../shared/released/`, whose README says what they hold; without them these tests say that they are skipped.

use std::fs;
use std::io::Write as _;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::kafka_directories::{has_the_records, is_whole, serves_as_a_cluster, unpack};
use crate::ports::closed_port;
use crate::support::{Serving, klamm, run};

/// The directories in an archive; `None` where it is not there.
fn released(archive: &str, names: &[&str]) -> Option<TempDir> {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("../shared/released").join(archive);
    if !archive.exists() {
        // Not by eprintln, whose output is hidden when a test passes.
        let skipped = format!("skipped: {} is not there\n", archive.display());
        std::io::stderr().write_all(skipped.as_bytes()).unwrap();
        return None;
    }
    Some(unpack(&archive, names))
}

fn take(folder: &TempDir, name: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::rename(folder.path().join(name), dir.path()).unwrap();
    dir
}

/// Runs a command that only reads, and has nothing to say of the directory.
fn read(dir: &Path, arguments: &[&str]) -> String {
    let said = run(klamm().args(arguments).arg("-d").arg(dir));
    assert_eq!(said.err, "", "{arguments:?}");
    said.well()
}

#[test]
fn a_node_of_the_first_release_opens_whole_stopped_or_killed() {
    let Some(folder) = released("2991e4f.tar.zst", &["stopped", "killed"]) else { return };
    for name in ["stopped", "killed"] {
        let dir = take(&folder, name);
        has_the_records(name, |arguments| read(dir.path(), arguments));
        let serving = Serving::on(dir, &["--set", "log.retention.ms=-1"]);
        is_whole(name, |arguments| serving.ask(arguments).well());
    }
}

#[test]
fn the_cluster_of_the_first_release_opens_whole() {
    if let Some(folder) = released("2991e4f.tar.zst", &["n1", "n2", "n3"]) {
        serves_as_a_cluster(&folder);
    }
}

fn lines(numbers: impl Iterator<Item = i64>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

/// What both a reader of the directory and a broker know of the second release's node.
fn has_the_parts(klamm: impl Fn(&[&str]) -> String) {
    let ask = |line: &str| klamm(&line.split(' ').collect::<Vec<_>>());
    let ledger = || (1..=700).chain(901..=950);
    assert_eq!(ask("consume ledger -e"), lines(ledger()));
    assert_eq!(ask("consume ledger -e --uncommitted"), lines(1..=950));
    assert_eq!(ask("consume doubled -e"), lines(ledger().map(|number| number * 2)));
    assert_eq!(ask("consume jobs -e"), format!("never\n{}", lines(1..=30)));
    assert_eq!(ask("topics list"), "_schemas\ndoubled\njobs\nledger\np\ns\n");
    assert_eq!(ask("users list"), "ünal\n");
    assert_eq!(ask("acls list --json").lines().count(), 4);
    assert!(ask("quotas list").lines().any(|line| line.starts_with("user:ünal") && line.ends_with("3MiB/s")));
    let lag = |group: &str| {
        serde_json::from_str::<Value>(&ask(&format!("groups lag {group} --json"))).unwrap()["lag"].clone()
    };
    assert_eq!(lag("w"), 19, "13 to 30, and the one that is not due");
    assert_eq!(lag("doubler"), 0);
}

fn has_the_ids_and_guids(registry: &str) {
    let get = |path: String| -> Value { crate::metrics::get(registry, &path).1.parse().unwrap() };
    for (subject, version, id, guid) in [
        ("s-value", 1, 1, "00f3b7df-5da4-a3cd-8b9c-cd58aa49245d"),
        ("s-value", 2, 2, "b2703b97-e145-1e3d-6f87-aee1f0f720fb"),
        ("p-value", 1, 3, "249bb8c3-cd97-1bf3-50b1-892ee48bcca9"),
    ] {
        let found = get(format!("/subjects/{subject}/versions/{version}"));
        assert_eq!((&found["id"], &found["guid"]), (&json!(id), &json!(guid)));
        assert_eq!(get(format!("/schemas/ids/{id}"))["schema"], found["schema"]);
        assert_eq!(get(format!("/schemas/guids/{guid}"))["schema"], found["schema"]);
    }
}

#[test]
fn the_schemas_of_the_second_release_keep_their_ids_versions_and_guids() {
    let Some(folder) = released("22ff160.tar.zst", &["parts"]) else { return };
    let registry = closed_port();
    let serving = Serving::on(
        take(&folder, "parts"),
        &["--set", "log.retention.ms=-1", "--set", "super.users=User:ANONYMOUS", "--registry", &registry],
    );
    has_the_ids_and_guids(&registry);
    let registry = format!("http://{registry}");
    let decoded = |topic| serving.ask(&["consume", topic, "-e", "--schemas", &registry]).json();
    assert_eq!(decoded("s"), [json!({"n": 5}), json!({"n": 6, "t": "ß"})]);
    assert_eq!(decoded("p"), [json!({"n": 7, "t": ["a", "b"]})]);
    let versions = run(klamm().args(["schemas", "list", "--json", "--schemas", &registry])).json();
    let subjects: Vec<_> = versions.iter().map(|version| version["subject"].as_str().unwrap()).collect();
    assert_eq!(subjects, ["p-value", "s-value", "s-value"]);
}

#[test]
fn the_node_of_the_second_release_opens_whole() {
    let Some(folder) = released("22ff160.tar.zst", &["parts"]) else { return };
    let dir = take(&folder, "parts");
    has_the_parts(|arguments| read(dir.path(), arguments));
    let login = closed_port();
    let settings = [
        "log.retention.ms=-1",
        "offsets.retention.minutes=30000000",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        &format!("listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://{login}"),
        "sasl.enabled.mechanisms=SCRAM-SHA-512",
    ];
    let settings = settings.into_iter().flat_map(|setting| ["--set", setting]);
    let serving = Serving::configured(dir, &settings.collect::<Vec<_>>());
    has_the_parts(|arguments| serving.ask(arguments).well());

    let user = [
        "security.protocol=SASL_PLAINTEXT",
        "sasl.mechanism=SCRAM-SHA-512",
        "sasl.username=ünal",
        "sasl.password=pw of ünal",
    ];
    let user = user.into_iter().flat_map(|setting| ["-X", setting]);
    assert_eq!(run(klamm().args(["topics", "list", "-b", &login]).args(user)).well(), "ledger\n");
    let jobs = run(klamm().args([
        "work",
        "jobs",
        "-b",
        serving.address(),
        "-g",
        "w",
        "-e",
        "--batch",
        "100",
        "--",
        "cat",
    ]));
    assert_eq!(jobs.well(), lines(13..=30));
}
