//! `topics`, `configs`, `offsets`, `log-dirs` and `bench` against a running broker, and beside it on its
//! directory.

use crate::support::{Server, klamm, run, run_with_input};

#[test]
fn topics_live_from_creation_to_deletion() {
    let broker = Server::start(&[]);
    let created = broker.run(&["topics", "create", "orders", "returns", "-p", "3", "--json"]).json();
    assert_eq!((&created[0]["created"], &created[0]["partitions"]), (&true.into(), &3.into()));
    assert!(broker.run(&["topics", "create", "orders"]).failed(1).contains("TOPIC_ALREADY_EXISTS"));
    broker.run(&["topics", "create", "orders", "--if-not-exists"]).succeeded();
    assert_eq!(broker.run(&["topics", "list"]).succeeded(), "orders\nreturns\n");
    assert_eq!(broker.run(&["topics", "list", "ret*"]).succeeded(), "returns\n");

    broker.run(&["topics", "alter", "orders", "-p", "5", "--validate-only"]).succeeded();
    broker.run(&["topics", "alter", "orders", "-p", "5"]).succeeded();
    assert!(broker.run(&["topics", "alter", "orders", "-p", "2"]).failed(1).contains("INVALID_PARTITIONS"));
    let described = broker.run(&["topics", "describe", "orders", "--json"]).json();
    assert_eq!(described[0]["partitions"].as_array().unwrap().len(), 5);
    assert_eq!(described[0]["partitions"][4]["leader"], 1);

    assert!(
        broker
            .run(&["topics", "delete", "returns"])
            .succeeded()
            .contains("would delete returns: 3 partitions")
    );
    assert_eq!(broker.run(&["topics", "list"]).succeeded(), "orders\nreturns\n");
    broker.run(&["topics", "delete", "returns", "--execute"]).succeeded();
    assert_eq!(broker.run(&["topics", "list"]).succeeded(), "orders\n");
    assert!(broker.run(&["topics", "describe", "returns"]).failed(1).contains("returns does not exist"));
    broker.run(&["topics", "delete", "returns", "--execute", "--if-exists"]).succeeded();
}

#[test]
fn what_the_broker_rejects_is_reported_and_the_rest_is_done() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "a"]).succeeded();
    let output = broker.run(&["topics", "create", "a", "b"]);
    assert!(output.failed(1).contains("topic a:"));
    assert_eq!(broker.run(&["topics", "list"]).succeeded(), "a\nb\n");
    assert!(
        broker.run(&["topics", "create", "c", "-r", "3"]).failed(1).contains("INVALID_REPLICATION_FACTOR")
    );
    assert!(
        broker
            .run(&["topics", "create", "c", "--config", "retention.ms=x"])
            .failed(1)
            .contains("INVALID_CONFIG")
    );
    broker.run(&["topics", "create", "c", "--validate-only"]).succeeded();
    assert_eq!(broker.run(&["topics", "list"]).succeeded(), "a\nb\n");
}

#[test]
fn configs_show_their_sources() {
    let broker = Server::start(&["--set", "log.segment.bytes=2000000"]);
    broker.run(&["topics", "create", "t", "--config", "max.message.bytes=5000"]).succeeded();
    broker.run(&["configs", "set", "topic:t", "retention.ms=86400000"]).succeeded();
    broker.run(&["configs", "set", "broker", "log.retention.ms=1000000"]).succeeded();
    let all = broker.run(&["configs", "get", "topic:t", "--all", "--json"]).json();
    let source = |key: &str| {
        let row = all.iter().find(|row| row["key"] == key).unwrap();
        (row["value"].as_str().unwrap().to_owned(), row["source"].as_str().unwrap().to_owned())
    };
    assert_eq!(source("max.message.bytes"), ("5000".into(), "DYNAMIC_TOPIC_CONFIG".into()));
    assert_eq!(source("retention.ms"), ("86400000".into(), "DYNAMIC_TOPIC_CONFIG".into()));
    assert_eq!(source("segment.bytes"), ("2000000".into(), "STATIC_BROKER_CONFIG".into()));
    assert_eq!(source("index.interval.bytes"), ("4096".into(), "DEFAULT_CONFIG".into()));

    broker.run(&["configs", "unset", "topic:t", "retention.ms"]).succeeded();
    let row = &broker.run(&["configs", "get", "topic:t", "retention.ms", "--json"]).json()[0];
    assert_eq!((&row["value"], &row["source"]), (&"1000000".into(), &"DYNAMIC_DEFAULT_BROKER_CONFIG".into()));
    assert_eq!(
        &broker.read(&["configs", "get", "topic:t", "retention.ms", "--json"]).json()[0]["value"],
        "1000000"
    );

    assert!(
        broker.run(&["configs", "set", "topic:t", "retention.mss=1"]).failed(1).contains("INVALID_CONFIG")
    );
    assert!(broker.run(&["configs", "set", "topic:no", "retention.ms=1"]).failed(1).contains("topic:no"));
    assert!(broker.run(&["configs", "get", "topic:no"]).failed(1).contains("topic no does not exist"));

    let changed = broker.run(&["configs", "set", "--execute", "topic:t", "retention.ms=5", "--json"]).json();
    let reported = serde_json::json!({
        "entity": "topic:t", "key": "retention.ms", "operation": "set", "value": "5", "applied": true
    });
    assert_eq!(changed, [reported]);
    let changed = broker.run(&["configs", "unset", "topic:t", "retention.ms", "--validate-only", "--json"]);
    assert_eq!(changed.json()[0]["applied"], false);
    assert!(broker.run(&["configs", "set", "broker:1", "num.io.threads=999"]).failed(1).contains("double"));
    assert!(broker.run(&["configs", "set", "broker", "num.io.threads=3"]).failed(1).contains("half"));
    broker.run(&["configs", "set", "broker:1", "num.io.threads=16"]).succeeded();
    let listed = broker.run(&["configs", "get", "broker:1"]).succeeded();
    assert!(!listed.contains("advertised.listeners") && !listed.contains("protocol.map"), "{listed}");
}

#[test]
fn quotas_are_set_listed_and_removed_for_everybody_who_can_have_them() {
    let broker = Server::start(&[]);
    assert_eq!(broker.run(&["quotas", "list"]).succeeded(), "");
    broker
        .run(&["quotas", "set", "user:anna", "producer_byte_rate=10MiB", "request_percentage=50"])
        .succeeded();
    broker
        .run(&["quotas", "set", "user:anna/client", "consumer_byte_rate=1000", "--validate-only"])
        .succeeded();
    broker.run(&["quotas", "set", "user/client:app", "controller_mutation_rate=0.5"]).succeeded();
    broker.run(&["configs", "set", "ip:10.0.0.1", "connection_creation_rate=5"]).succeeded();
    let listed = broker.run(&["quotas", "list"]).succeeded();
    let rows: Vec<Vec<&str>> = listed.lines().skip(1).map(|row| row.split_whitespace().collect()).collect();
    let expected = [
        ["user/client:app", "controller_mutation_rate", "0.5/s"],
        ["ip:10.0.0.1", "connection_creation_rate", "5/s"],
        ["user:anna", "producer_byte_rate", "10MiB/s"],
        ["user:anna", "request_percentage", "50%"],
    ];
    assert_eq!(rows, expected);
    assert_eq!(broker.read(&["quotas", "list"]).succeeded(), listed, "its directory says the same");
    assert_eq!(broker.run(&["quotas", "list", "user:anna", "--json"]).json().len(), 2);
    let own = &broker.run(&["configs", "get", "user:anna", "producer_byte_rate", "--json"]).json()[0];
    assert_eq!((&own["value"], &own["source"]), (&"10485760".into(), &"QUOTA".into()));

    let rejected = broker.run(&["quotas", "set", "ip:10.0.0.1", "producer_byte_rate=5"]);
    assert!(rejected.failed(1).contains("INVALID_REQUEST"));
    broker.run(&["quotas", "unset", "user:anna", "request_percentage"]).succeeded();
    let removed = broker.run(&["quotas", "unset", "user:anna", "--json"]).json();
    assert_eq!((removed.len(), &removed[0]["quota"]), (1, &"producer_byte_rate".into()));
    assert_eq!(broker.run(&["quotas", "list", "user:anna"]).succeeded(), "");
}

#[test]
fn offsets_are_found_and_the_front_is_trimmed() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    broker.run(&["bench", "produce", "t", "-n", "1000", "--batch", "10"]).succeeded();
    let offset =
        |at: &str| broker.run(&["offsets", "get", "t:0", "--at", at, "--json"]).json()[0]["offset"].clone();
    assert_eq!((offset("earliest"), offset("latest")), (0.into(), 1000.into()));
    assert_eq!((offset("-1h"), offset("+1h")), (0.into(), serde_json::Value::Null));

    assert!(
        broker.run(&["offsets", "trim", "t:0=15"]).succeeded().contains("would delete 15 offsets of t-0")
    );
    assert_eq!(offset("earliest"), 0);
    broker.run(&["offsets", "trim", "t:0=15", "--execute"]).succeeded();
    assert_eq!(offset("earliest"), 15);
    broker.run(&["offsets", "trim", "t=end", "--execute"]).succeeded();
    assert_eq!((offset("earliest"), offset("latest")), (1000.into(), 1000.into()));
    let rejected = broker.run(&["offsets", "trim", "t:0=5000", "--execute"]).failed(1);
    assert!(rejected.contains("t-0: 5000 is out of range, 1000 to 1000 (OFFSET_OUT_OF_RANGE)"), "{rejected}");
    assert!(broker.run(&["offsets", "get", "t:0,7"]).failed(1).contains("no partition 7"));
}

#[test]
fn a_broker_in_this_process_is_measured_on_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let on_dir = |arguments: &[&str]| run(klamm().args(arguments).arg("-d").arg(dir.path()));
    assert!(on_dir(&["bench", "produce", "t", "-n", "100"]).failed(1).contains("topic t does not exist"));
    on_dir(&["topics", "create", "t"]).succeeded();
    let report = on_dir(&["bench", "produce", "t", "-n", "1000", "--batch", "10", "--json"]).json();
    assert_eq!(report[0]["records"], 1000);
    let found = on_dir(&["offsets", "get", "t", "--json"]).json();
    assert_eq!(found[0]["offset"], 1000);
}

#[test]
fn the_removal_of_a_mistyped_key_fails() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t", "--config", "retention.ms=1d"]).succeeded();
    for (entity, key, meant) in [
        ("topic:t", "retention", "retention.ms"),
        ("topic:t", "log.retention.ms", "retention.ms"),
        ("broker", "retention.ms", "log.retention.ms"),
    ] {
        let refusal = broker.run(&["configs", "unset", entity, key]).failed(1);
        assert!(refusal.contains(&format!("has no key {key}; did you mean {meant}?")), "{refusal}");
    }
    broker.run(&["configs", "unset", "topic:t", "segment.ms"]).succeeded();
}

#[test]
fn partitions_are_moved_to_another_directory_by_one_command() {
    let other = tempfile::tempdir().unwrap();
    let other_path = other.path().to_str().unwrap();
    let broker = Server::start(&["-d", other_path]);
    broker.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    broker.run(&["bench", "produce", "t", "-n", "20000"]).succeeded();
    let wish = format!("t={other_path}/");
    let moved = broker.run(&["log-dirs", "move", &wish, "--json"]).json();
    assert_eq!(moved.len(), 2);
    assert!(moved.iter().all(|one| one["moved"] == true && one["directory"] == other_path), "{moved:?}");
    let dirs = broker.run(&["log-dirs", "--json"]).json();
    let count = |path: &str| {
        let dir = dirs.iter().find(|dir| dir["directory"] == path).unwrap();
        dir["partitions"].as_array().unwrap().len()
    };
    assert_eq!((count(broker.dir().to_str().unwrap()), count(other_path)), (0, 2));
    let found = broker.run(&["offsets", "get", "t", "--json"]).json();
    let total: i64 = found.iter().map(|one| one["offset"].as_i64().unwrap()).sum();
    assert!(total >= 20_000, "{total}");

    let rejected = broker.run(&["log-dirs", "move", "t:0=/nowhere"]).failed(1);
    assert!(
        rejected.contains("no log directory /nowhere: it has ") && rejected.contains(other_path),
        "{rejected}"
    );
    assert!(broker.run(&["log-dirs", "move", "no=/nowhere"]).failed(1).contains("topic no does not exist"));
    assert!(broker.run(&["log-dirs", "move", "t:0=/x", "--broker", "7"]).failed(1).contains("no replica"));
    assert!(broker.read(&["log-dirs", "move", "t:0=/x"]).failed(2).contains("-b HOST:PORT"));
}

#[test]
fn a_directory_beside_its_broker_gives_the_same_results_as_the_broker() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "a", "b", "-p", "3", "--config", "segment.bytes=1048576"]).succeeded();
    broker.run(&["bench", "produce", "a", "-c", "3", "-n", "60000"]).succeeded();
    for question in [
        &["topics", "list", "--json"][..],
        &["topics", "describe", "--json"],
        &["offsets", "get", "a", "--at", "latest", "--at", "max-timestamp", "--at", "-1h", "--json"],
        &["configs", "get", "topic:a", "--json"],
    ] {
        let by_broker = broker.run(question).succeeded();
        assert_eq!(broker.read(question).succeeded(), by_broker, "{question:?}");
        assert!(!by_broker.is_empty(), "{question:?}");
    }
    let partitions = |message: &serde_json::Value| {
        let mut rows: Vec<String> =
            message["partitions"].as_array().unwrap().iter().map(ToString::to_string).collect();
        rows.sort();
        rows
    };
    let by_broker = &broker.run(&["log-dirs", "--json"]).json()[0];
    let by_directory = &broker.read(&["log-dirs", "--json"]).json()[0];
    assert_eq!(partitions(by_directory), partitions(by_broker));
    assert_eq!(by_directory["broker"], by_broker["broker"]);
}

#[test]
fn bench_counts_what_it_sent_and_reads_it_back_whole() {
    let broker = Server::start(&[]);
    let pid = broker.pid().to_string();
    broker.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    let mut sent = 0;
    for extra in [
        &["--idempotent"][..],
        &["--idempotent", "-z", "lz4", "--depth", "1"],
        &["--acks", "1", "-z", "zstd"],
    ] {
        let arguments =
            ["bench", "produce", "t", "-n", "5000", "--batch", "100", "-c", "2", "--json", "--pid", &pid];
        let report = &broker.run(&[&arguments, extra].concat()).json()[0];
        assert_eq!((&report["records"], &report["requests"]), (&5000.into(), &50.into()), "{extra:?}");
        assert_eq!(report["processes"][0]["pid"], broker.pid());
        sent += 5000;
    }
    let report = &broker.run(&["bench", "consume", "t", "--verify", "--json"]).json()[0];
    assert_eq!(report["records"], sent);
    let latency =
        ["bench", "latency", "t", "--rate", "200", "-c", "2", "-t", "300ms", "--end-to-end", "--json"];
    let report = &broker.run(&latency).json()[0];
    assert_eq!(report["latency_us"]["count"], report["records"]);
    assert_eq!(report["end_to_end_us"]["count"], report["records"]);
    assert!(broker.run(&["bench", "produce", "nothing"]).failed(1).contains("klamm topics create nothing"));
}

#[test]
fn bench_ends_transactions_as_it_reports() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    let committed = || broker.run(&["consume", "t", "-e"]).succeeded().lines().count();
    let arguments = [
        "bench",
        "transactions",
        "t",
        "-c",
        "2",
        "-n",
        "30",
        "--batch",
        "10",
        "--abort-every",
        "3",
        "--json",
    ];
    let report = &broker.run(&arguments).json()[0];
    assert_eq!((&report["requests"], &report["records"]), (&60.into(), &600.into()));
    assert_eq!(committed(), 400);
    // Before version 2 of transactions each of them needs a request more, and all have one epoch.
    let version = ["cluster", "set-feature", "transaction.version=1", "--downgrade", "--execute"];
    broker.run(&version).succeeded();
    broker.run(&arguments).succeeded();
    assert_eq!(committed(), 800);
    // A marker ends each; readers of committed records get what is aborted, too, with its list.
    let report = &broker.run(&["bench", "consume", "t", "--committed", "--verify", "--json"]).json()[0];
    assert_eq!(report["records"], 2 * (600 + 60));
}

#[test]
fn keys_of_compacted_and_internal_topics_stay_in_their_partitions_without_execute() {
    let dir = tempfile::tempdir().unwrap();
    let on_dir = |line: &str, input: &str| {
        run_with_input(klamm().args(line.split(' ')).arg("-d").arg(dir.path()), input)
    };
    let partitions = |topic: &str| {
        on_dir(&format!("topics describe {topic} --json"), "").json()[0]["partitions"]
            .as_array()
            .unwrap()
            .len()
    };
    on_dir("topics create empty keyed _schemas --config cleanup.policy=compact", "").succeeded();
    on_dir("produce keyed -K :", "k:v\n").succeeded();
    on_dir("produce plain -K :", "k:v\n").succeeded();
    on_dir("groups reset g plain --to 1 --execute", "").succeeded();

    let refusal = on_dir("topics alter * -p 2", "").failed(1);
    assert!(refusal.contains("topic keyed is compacted") && !refusal.contains("_schemas"), "{refusal}");
    assert!(on_dir("topics alter __consumer_offsets -p 2", "").failed(1).contains("is internal"));
    assert_eq!(["empty", "plain", "keyed", "__consumer_offsets"].map(partitions), [2, 2, 1, 1]);
    on_dir("topics alter * -p 3 --execute", "").succeeded();
    assert_eq!(["keyed", "_schemas"].map(partitions), [3, 1]);
}

#[test]
fn a_directory_without_a_broker_is_changed_by_one_inside_the_command() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("new");
    let on_dir = |arguments: &[&str]| run(klamm().args(arguments).arg("-d").arg(&dir));
    assert!(on_dir(&["topics", "delete", "t", "--execute"]).failed(1).contains("new"));
    assert!(on_dir(&["configs", "set", "topic:t", "retention.ms=1"]).failed(1).contains("new"));
    assert!(!dir.exists(), "only what may be the first makes a directory");

    on_dir(&["topics", "create", "t", "-p", "2"]).succeeded();
    on_dir(&["configs", "set", "topic:t", "retention.ms=86400000"]).succeeded();
    on_dir(&["topics", "alter", "t", "-p", "3"]).succeeded();
    run(klamm().args(["produce", "t", "-p", "0", "-d"]).arg(&dir).arg("Cargo.toml")).succeeded();
    on_dir(&["offsets", "trim", "t:0=3", "--execute"]).succeeded();
    let described = &on_dir(&["topics", "describe", "t", "--json"]).json()[0];
    assert_eq!(described["configs"]["retention.ms"], "86400000");
    assert_eq!(described["partitions"].as_array().unwrap().len(), 3);
    let first = &described["partitions"][0];
    assert_eq!(first["start_offset"], 3);
    let lines = std::fs::read_to_string("Cargo.toml").unwrap().lines().count();
    assert_eq!(first["end_offset"], lines);
    on_dir(&["topics", "delete", "t", "--execute"]).succeeded();
    assert_eq!(on_dir(&["topics", "list"]).succeeded(), "");
}

#[test]
fn a_directory_in_use_is_shown_and_changed_through_its_broker() {
    let broker = Server::start(&[]);
    broker.run(&["topics", "create", "t"]).succeeded();
    assert!(broker.read(&["topics", "delete", "t"]).succeeded().contains("would delete t: 1 partition,"));
    assert!(broker.read(&["offsets", "trim", "t=end"]).succeeded().contains("would delete 0 offsets of t-0"));
    for change in [
        &["configs", "set", "topic:t", "retention.ms=1000"][..],
        &["topics", "create", "u"],
        &["topics", "delete", "t", "--execute"],
    ] {
        broker.read(change).succeeded();
    }
    assert_eq!(broker.run(&["topics", "list"]).succeeded(), "u\n");
}
