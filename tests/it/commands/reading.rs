//! What readers see when topics, leaders and groups change under them.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_client::{Bootstrap, ClientOptions, Cluster, Committed, ConsumerGroupMetadata, Group};
use klamm_types::{TopicName, TopicPartition};

use crate::support::{Process, Server, eventually_blocking, klamm, run};

fn serving() -> Server {
    let broker = Server::start(&["--set", "group.initial.rebalance.delay.ms=0"]);
    broker.run(&["topics", "create", "t"]).succeeded();
    broker
}

fn produce(broker: &Server, values: &[&str], more: &[&str]) {
    let file = broker.dir().join("lines");
    std::fs::write(&file, values.iter().map(|value| format!("{value}\n")).collect::<String>()).unwrap();
    broker.run(&[&["produce", "t", file.to_str().unwrap()], more].concat()).succeeded();
}

fn follow(broker: &Server, more: &[&str]) -> Process {
    Process::start(klamm().args(["consume", "t", "-u", "-b", broker.address()]).args(more))
}

const GROUPS: [&[&str]; 2] =
    [&["-g", "g", "-X", "group.protocol=classic"], &["-g", "g", "-X", "group.protocol=consumer"]];

/// The new topic has fewer records than were read of the old one, and is there at once.
#[test]
fn a_topic_that_is_made_again_under_its_reader_is_read_from_its_beginning() {
    for reader in [GROUPS[0], GROUPS[1], &[]] {
        let broker = serving();
        produce(&broker, &["1", "2", "3", "4", "5"], &[]);
        let follower = follow(&broker, reader);
        assert_eq!(follower.lines(5), ["1", "2", "3", "4", "5"]);
        broker.run(&["topics", "delete", "t", "--execute"]).succeeded();
        broker.run(&["topics", "create", "t"]).succeeded();
        produce(&broker, &["a", "b", "c"], &[]);
        assert_eq!(follower.lines(3), ["a", "b", "c"], "{reader:?}");
    }
}

#[test]
fn a_groups_member_reads_a_topic_that_comes_back_after_it_was_seen_missing() {
    for reader in GROUPS {
        let broker = serving();
        produce(&broker, &["1", "2"], &[]);
        let follower = follow(&broker, reader);
        assert_eq!(follower.lines(2), ["1", "2"]);
        broker.run(&["topics", "delete", "t", "--execute"]).succeeded();
        let has_partitions = || {
            let described = broker.run(&["groups", "describe", "g", "--json"]).json();
            !described[0]["members"][0]["assignment"].as_object().unwrap().is_empty()
        };
        eventually_blocking("the member has lost its partitions", || !has_partitions());
        broker.run(&["topics", "create", "t"]).succeeded();
        produce(&broker, &["a"], &[]);
        assert_eq!(follower.lines(1), ["a"], "{reader:?}");
    }
}

/// A broker that always listens at the same address.
fn serve_at(dir: &Path) -> Server {
    Server::at(&dir.join("node"), &["--set", "group.initial.rebalance.delay.ms=0", "--listen", &at(dir)])
}

fn at(dir: &Path) -> String {
    format!("unix:{}", dir.join("socket").display())
}

#[test]
fn a_groups_member_reads_on_after_all_brokers_were_gone() {
    let dir = tempfile::tempdir().unwrap();
    let lines = dir.path().join("lines");
    std::fs::write(&lines, "1\n2\n").unwrap();
    let invoke = |arguments: &[&str]| run(klamm().args(arguments).args(["-b", &at(dir.path())])).succeeded();
    let broker = serve_at(dir.path());
    invoke(&["topics", "create", "t"]);
    invoke(&["produce", "t", lines.to_str().unwrap()]);
    let mut command = klamm();
    command.args(["consume", "t", "-g", "g", "-u", "-b", &at(dir.path())]);
    let follower = Process::start(&mut command);
    assert_eq!(follower.lines(2), ["1", "2"]);
    drop(broker);
    follower.wait_for_log("t-0: no broker is available");
    let _broker = serve_at(dir.path());
    invoke(&["produce", "t", lines.to_str().unwrap()]);
    assert_eq!(follower.lines(2), ["1", "2"]);
}

fn commit(broker: &Server, offset: i64) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let outcomes = runtime.block_on(async {
        let bootstrap = Bootstrap::parse(broker.address()).unwrap();
        let cluster = Cluster::connect(bootstrap, ClientOptions::default()).await.unwrap();
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), 0);
        let committed = Committed { offset, leader_epoch: -1, ..Default::default() };
        let offsets = BTreeMap::from([(partition, committed)]);
        Group::new(&cluster, "g")
            .commit(&ConsumerGroupMetadata::default(), &offsets, &BTreeMap::new())
            .await
            .unwrap()
    });
    assert!(outcomes.into_values().eq([klamm_protocol::ErrorCode::None]));
}

#[test]
fn a_commit_beyond_the_logs_end_is_out_of_range_with_and_without_an_end() {
    for protocol in GROUPS {
        let broker = serving();
        produce(&broker, &["1", "2", "3"], &[]);
        commit(&broker, 10);
        let lag = broker.run(&["groups", "lag", "g", "--json"]).json();
        assert_eq!(lag[0]["lag"], serde_json::Value::Null);
        let judged = broker.run(&["groups", "lag", "g", "--total", "--fail-above", "0"]).failed(4);
        assert!(judged.contains("t-0 ends at 3, before the committed offset 10"), "{judged}");
        let output = broker.run(&[&["consume", "t", "-e"], protocol].concat());
        assert!(output.err.contains("t-0: offset 10 is out of range"), "{output:?}");
        assert_eq!((output.code, output.out.as_str()), (Some(3), "1\n2\n3\n"), "{protocol:?}");
        broker.run(&["groups", "lag", "g", "--total", "--fail-above", "0"]).succeeded();
    }
}

#[test]
fn lag_counts_no_records_that_are_gone() {
    let broker = serving();
    produce(&broker, &["x"; 100], &[]);
    commit(&broker, 10);
    broker.run(&["offsets", "trim", "t:0=95", "--execute"]).succeeded();
    assert_eq!(broker.run(&["groups", "lag", "g", "--json"]).json()[0]["lag"], 5);
    broker.run(&["offsets", "trim", "t:0=100", "--execute"]).succeeded();
    broker.run(&["groups", "lag", "g", "--total", "--fail-above", "0"]).succeeded();
}

#[test]
fn a_window_of_time_has_the_records_that_came_late() {
    let broker = serving();
    for (at, stamp) in
        ["12:59:00", "13:01:00", "13:05:30", "13:02:00", "13:06:00", "13:04:00"].iter().enumerate()
    {
        produce(&broker, &[&at.to_string()], &["--timestamp", &format!("2026-04-05T{stamp}Z")]);
    }
    let day = "2026-04-05T";
    for (range, expected) in [
        (format!("@{day}13:00:00Z:@{day}13:05:00Z"), "1\n3\n5\n"),
        (format!(":@{day}13:01:30Z"), "0\n1\n"),
        (format!("@{day}13:05:00Z:@{day}13:05:40Z"), "2\n"),
    ] {
        let requested = ["consume", "t", "-o", &range];
        assert_eq!(broker.run(&requested).succeeded(), expected, "{range}");
        assert_eq!(broker.read(&requested).succeeded(), expected, "{range} of the directory");
    }
}

/// A segment that Kafka wrote before 0.11, as it still stands in a directory of today.
#[test]
fn records_of_old_formats_are_read_from_a_directory() {
    for root in ["magic-0-0", "magic-1-0"] {
        let dir = tempfile::tempdir().unwrap();
        let on_dir = |arguments: &[&str]| run(klamm().args(arguments).arg("-d").arg(dir.path()));
        on_dir(&["topics", "create", "t"]).succeeded();
        let segment = "00000000000000000000.log";
        let old = format!("testdata/kafka/old-magic/{root}/{segment}");
        std::fs::copy(old, dir.path().join("t-0").join(segment)).unwrap();
        let stdout = on_dir(&["consume", "t", "-e", "-f", "%o %k %s\n"]).succeeded();
        assert!(
            stdout.starts_with("0 k0 v0\n1  v1\n2 k2 \n") && stdout.lines().count() > 3,
            "{root}: {stdout}"
        );
    }
}
