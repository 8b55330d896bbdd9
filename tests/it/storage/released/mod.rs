//! The directories that released versions wrote open whole. `testdata/released/README.md` says what they hold.

mod buckets;
mod crash;
mod defaults;
mod ends;
mod power;
mod rescue;
mod times;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::nodes::Nodes;
use crate::support::ports::closed_port;
use crate::support::{Server, klamm, run, run_with_input};

const KEEP_EVERYTHING: [&str; 4] =
    ["--set", "log.retention.ms=-1", "--set", "offsets.retention.minutes=30000000"];

/// Unpacks these directories of an archive.
fn released(archive: &str, names: &[&str]) -> TempDir {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/released").join(archive);
    let dir = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    tar.args(["-x", "-C"]).arg(dir.path()).args(names).stdin(Stdio::piped());
    let mut tar = tar.spawn().unwrap();
    zstd::stream::copy_decode(fs::File::open(archive).unwrap(), tar.stdin.take().unwrap()).unwrap();
    assert!(tar.wait().unwrap().success());
    dir
}

fn take(root: &TempDir, name: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::rename(root.path().join(name), dir.path()).unwrap();
    dir
}

/// Runs a command that only reads, and has nothing to say of the directory.
fn read(dir: &Path, arguments: &[&str]) -> String {
    let output = run(klamm().args(arguments).arg("-d").arg(dir));
    assert_eq!(output.err, "", "{arguments:?}");
    output.succeeded()
}

#[track_caller]
fn succeed_in(dir: &Path, line: &str) -> String {
    run(klamm().args(line.split(' ')).current_dir(dir)).succeeded()
}

/// The positions belong to a host, and to a path below `logs`.
fn move_positions(dir: &Path, base: &Path) {
    let positions = read(dir, &["consume", "_klamm_positions", "-e", "-f", "%k\\t%s\\n"]);
    let (before, _) = positions.split_once("/logs/").unwrap();
    let (_, earlier_base) = before.rsplit_once('"').unwrap();
    let host = nix::unistd::gethostname().unwrap().into_string().unwrap();
    let positions =
        positions.replace(earlier_base, base.to_str().unwrap()).replace("\"sample\"", &format!("{host:?}"));
    run_with_input(klamm().args(["produce", "_klamm_positions", "-K", "\t", "-d"]).arg(dir), positions)
        .succeeded();
}

/// Every record and setting that was acknowledged is there.
fn has_the_records(name: &str, klamm: impl Fn(&[&str]) -> String) {
    let mut seen = BTreeSet::new();
    for line in klamm(&["consume", "plain", "-e", "-f", "%k %H %s\\n"]).lines() {
        let number: i64 = line.split([' ', '-']).nth(2).unwrap().parse().unwrap();
        assert_eq!(line, format!("k{} 1 {number}-{}", number % 997, number * 7_919), "{name}");
        assert!(seen.insert(number), "{name}: {line} is listed twice");
    }
    assert!(seen.into_iter().eq(1..=60_000), "{name}");
    assert!(numbers(klamm(&["consume", "squeezed", "-e"])).into_iter().eq(1..=20_000), "{name}");
    let newest = klamm(&["consume", "newest", "-e", "-f", "%k %s\\n"]);
    let newest: BTreeMap<&str, &str> = newest.lines().filter_map(|line| line.split_once(' ')).collect();
    assert_eq!(newest.len(), 300, "{name}");
    assert!(newest.iter().all(|(key, value)| value.strip_prefix("4-") == key.strip_prefix('k')), "{name}");
    let trimmed = numbers(klamm(&["consume", "trimmed", "-e"]));
    assert!(trimmed.ends_with(&(124..=500).collect::<Vec<_>>()), "{name}");
    assert!(klamm(&["configs", "get", "topic:newest", "cleanup.policy"]).contains("compact"), "{name}");
}

fn numbers(output: impl AsRef<str>) -> Vec<i64> {
    output.as_ref().lines().map(|line| line.parse().unwrap()).collect()
}

/// So is where groups had come to.
fn is_whole(name: &str, klamm: impl Fn(&[&str]) -> String) {
    has_the_records(name, &klamm);
    // Each group reads what it had not, and nothing twice.
    let half = klamm(&["consume", "plain", "-e", "-g", "half"]);
    let different: BTreeSet<&str> = half.lines().collect();
    assert_eq!((half.lines().count(), different.len()), (30_000, 30_000), "{name}");
    let new = numbers(klamm(&["consume", "squeezed", "-e", "-g", "new", "-X", "group.protocol=consumer"]));
    assert!(new.into_iter().eq(7_001..=20_000), "{name}");
}

#[test]
fn the_cluster_of_the_first_release_opens_whole() {
    let dir = released("2991e4f.tar.zst", &["n1", "n2", "n3"]);
    let mut nodes = Nodes::none();
    // Where their log says that the voters are.
    nodes.controllers = vec![17_931, 17_932, 17_933];
    for id in 1..=3 {
        let index = nodes.add(id, &["--set", "log.retention.ms=-1"]);
        fs::rename(dir.path().join(format!("n{id}")), nodes.dir(index)).unwrap();
    }
    nodes.start_all();
    is_whole("n1 to n3", |arguments| nodes.output_of(arguments, ""));
}

#[test]
fn a_node_of_the_first_release_opens_whole_stopped_or_killed() {
    let directory = released("2991e4f.tar.zst", &["stopped", "killed"]);
    for name in ["stopped", "killed"] {
        let dir = take(&directory, name);
        has_the_records(name, |arguments| read(dir.path(), arguments));
        let serving = Server::on(dir, &["--set", "log.retention.ms=-1"]);
        is_whole(name, |arguments| serving.run(arguments).succeeded());
    }
}

fn lines(numbers: impl Iterator<Item = i64>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

/// What both a reader of the directory and a broker know of the second release's node.
fn has_the_parts(klamm: impl Fn(&[&str]) -> String) {
    let invoke = |line: &str| klamm(&line.split(' ').collect::<Vec<_>>());
    let ledger = || (1..=700).chain(901..=950);
    assert_eq!(invoke("consume ledger -e"), lines(ledger()));
    assert_eq!(invoke("consume ledger -e --uncommitted"), lines(1..=950));
    assert_eq!(invoke("consume doubled -e"), lines(ledger().map(|number| number * 2)));
    assert_eq!(invoke("consume jobs -e"), format!("never\n{}", lines(1..=30)));
    assert_eq!(invoke("topics list"), "_schemas\ndoubled\njobs\nledger\np\ns\n");
    assert_eq!(invoke("users list"), "ünal\n");
    assert_eq!(invoke("acls list --json").lines().count(), 4);
    assert!(
        invoke("quotas list").lines().any(|line| line.starts_with("user:ünal") && line.ends_with("3MiB/s"))
    );
    let lag = |group: &str| {
        serde_json::from_str::<Value>(&invoke(&format!("groups lag {group} --json"))).unwrap()["lag"].clone()
    };
    assert_eq!(lag("w"), 19, "13 to 30, and the one that is not due");
    assert_eq!(lag("doubler"), 0);
}

fn has_the_ids_and_guids(registry: &str) {
    let get = |path: String| -> Value { crate::server::metrics::get(registry, &path).1.parse().unwrap() };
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
    let directory = released("22ff160.tar.zst", &["parts"]);
    let registry = closed_port();
    let serving = Server::on(
        take(&directory, "parts"),
        &["--set", "log.retention.ms=-1", "--set", "super.users=User:ANONYMOUS", "--registry", &registry],
    );
    has_the_ids_and_guids(&registry);
    let registry = format!("http://{registry}");
    let decoded = |topic| serving.run(&["consume", topic, "-e", "--schemas", &registry]).json();
    assert_eq!(decoded("s"), [json!({"n": 5}), json!({"n": 6, "t": "ß"})]);
    assert_eq!(decoded("p"), [json!({"n": 7, "t": ["a", "b"]})]);
    let versions = run(klamm().args(["schemas", "list", "--json", "--schemas", &registry])).json();
    let subjects: Vec<_> = versions.iter().map(|version| version["subject"].as_str().unwrap()).collect();
    assert_eq!(subjects, ["p-value", "s-value", "s-value"]);
}

#[test]
fn the_node_of_the_second_release_opens_whole() {
    let directory = released("22ff160.tar.zst", &["parts"]);
    let dir = take(&directory, "parts");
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
    let serving = Server::configured(dir, &settings.collect::<Vec<_>>());
    has_the_parts(|arguments| serving.run(arguments).succeeded());

    let user = [
        "security.protocol=SASL_PLAINTEXT",
        "sasl.mechanism=SCRAM-SHA-512",
        "sasl.username=ünal",
        "sasl.password=pw of ünal",
    ];
    let user = user.into_iter().flat_map(|setting| ["-X", setting]);
    assert_eq!(run(klamm().args(["topics", "list", "-b", &login]).args(user)).succeeded(), "ledger\n");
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
    assert_eq!(jobs.succeeded(), lines(13..=30));
}

/// A node of the third release.
fn serve_copy(dir: &TempDir, name: &str) -> Server {
    Server::on(take(dir, &format!("copies/{name}")), &KEEP_EVERYTHING)
}

/// The third release's source, with one record that its copies lack.
fn source_that_went_on(dir: &TempDir) -> Server {
    let source = serve_copy(dir, "source");
    run_with_input(klamm().args(["produce", "ledger", "-b", source.address()]), "51\n").succeeded();
    source
}

#[track_caller]
fn assert_is_copy(copy: &Server, source: &Server) {
    for (topic, count) in [("events", 500), ("ledger", 51), ("notes", 1)] {
        let records = |broker: &Server| -> BTreeSet<String> {
            let format = "%p %o %T %k %s\\n";
            broker
                .run(&["consume", topic, "-e", "-f", format])
                .succeeded()
                .lines()
                .map(str::to_owned)
                .collect()
        };
        let copied = records(copy);
        assert_eq!(copied.len(), count, "{topic}");
        assert_eq!(copied, records(source), "{topic}");
    }
    assert_eq!(copy.run(&["groups", "lag", "billing", "--json"]).json()[0]["current"], 20);
}

#[test]
fn the_backup_of_the_third_release_continues_and_restores() {
    let dir = released("1b70e7c9.tar.zst", &["copies"]);
    let source = source_that_went_on(&dir);
    let backup = dir.path().join("copies/backup");
    let continued = source.run(&["backup", backup.to_str().unwrap()]);
    assert!(continued.code == Some(0) && continued.err.contains("copied 1 record "), "{continued:?}");
    assert_eq!(read(&backup, &["consume", "old.1.notes", "-e"]), "first\n");
    let target = Server::start(&KEEP_EVERYTHING);
    target.run(&["restore", backup.to_str().unwrap(), "--execute"]).succeeded();
    assert_is_copy(&target, &source);
}

#[test]
fn the_mirror_of_the_third_release_continues_and_is_promoted() {
    let directory = released("1b70e7c9.tar.zst", &["copies"]);
    let source = source_that_went_on(&directory);
    let standby = serve_copy(&directory, "standby");
    let continued = standby.run(&["mirror", "run", "--once", "--from", source.address()]);
    assert!(continued.code == Some(0) && continued.err.contains("copied 1 record "), "{continued:?}");
    standby.run(&["mirror", "promote", "--execute", "--from", source.address()]).succeeded();
    assert_is_copy(&standby, &source);
    run_with_input(klamm().args(["produce", "ledger", "-b", standby.address()]), "52\n").succeeded();
    assert_eq!(standby.run(&["consume", "ledger", "-e"]).succeeded(), lines(1..=52));
}
