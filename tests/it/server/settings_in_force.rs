//! Settings as they come, from files, from the wire and from directories of Apache Kafka: what holds then, and what
//! one that cannot be read costs.

use nix::sys::signal::Signal;
use std::fs;

use klamm_config::Layers;
use klamm_metadata::MetadataRecord;
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::incremental_alter_configs_request::IncrementalAlterConfigsRequest;

use crate::cluster::kafka_metadata::{append_batch, remove_guards};
use crate::storage::adoption::{LOG, copy_of, deleted_besides, hasty, records};
use crate::support::in_process::{BROKER, TOPIC, TestBroker, name_of, setting};
use crate::support::ports::free_port;
use crate::support::{Server, klamm, run};

/// A directory that Kafka has left, with records of 2023, and with these settings besides.
fn kafka_directory(settings: &[(i8, &str, &str, &str)]) -> tempfile::TempDir {
    let copy = copy_of("clean");
    let log = copy.path().join(LOG);
    remove_guards(&log);
    let setting = |(kind, resource, name, value): &(i8, &str, &str, &str)| -> MetadataRecord {
        ConfigRecord {
            resource_type: *kind,
            resource_name: (*resource).into(),
            name: (*name).into(),
            value: Some((*value).into()),
            ..Default::default()
        }
        .into()
    };
    append_batch(&log, records(&settings.iter().map(setting).collect::<Vec<_>>()));
    copy
}

/// Its broker's own server.properties: the defaults of Kafka.
fn kafkas_file() -> Layers {
    Layers {
        file: vec![("num.partitions".to_owned(), "1".to_owned())],
        flags: hasty(&[]),
        ..Layers::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_kafka_kept_by_a_topics_settings_is_kept() {
    let copy = kafka_directory(&[
        (TOPIC, "codec-none", "retention.ms", "1"),
        (TOPIC, "codec-gzip", "retention.ms", "-1"),
        (TOPIC, "codec-gzip", "leader.replication.throttled.replicas", "0:1,"),
        (TOPIC, "codec-lz4", "retention.ms", "-\u{661}"),
        (TOPIC, "codec-lz4", "min.cleanable.dirty.ratio", "0.5f"),
        (TOPIC, "codec-snappy", "cleanup.policy", "compact,compact"),
        (TOPIC, "codec-zstd", "retention.ms", "P1000D"),
        (TOPIC, "binary", "retention.ms", "-1"),
        (TOPIC, "binary", "compression.type", "brotli"),
    ]);
    let deleted = deleted_besides(copy.path(), kafkas_file()).await;
    for kept in ["codec-gzip-0", "codec-lz4-0", "codec-snappy-0", "codec-zstd-0", "binary-0"] {
        assert!(!deleted.contains(&kept.to_owned()), "{kept}: {deleted:?}");
    }
    assert!(deleted.contains(&"append-time-0".to_owned()), "a week by default: {deleted:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_kafka_kept_by_the_settings_of_all_brokers_is_kept() {
    let none: [String; 0] = [];
    let sentinel = (TOPIC, "codec-none", "retention.ms", "1");
    for beside in [("log.cleaner.min.cleanable.ratio", "0.5f"), ("message.max.bytes", "1MiB")] {
        let copy = kafka_directory(&[
            sentinel,
            (BROKER, "", "log.retention.ms", "-1"),
            (BROKER, "", beside.0, beside.1),
        ]);
        assert_eq!(deleted_besides(copy.path(), kafkas_file()).await, none, "{beside:?}");
    }
    let copy = kafka_directory(&[sentinel, (BROKER, "", "log.retention.ms", "for ever")]);
    assert_eq!(deleted_besides(copy.path(), kafkas_file()).await, none);
}

/// Serves with these arguments while `act` runs with the broker's address; returns the log lines.
fn log_while(arguments: &[&str], act: impl FnOnce(&str)) -> String {
    let mut server = Server::of(klamm().args(["serve", "--listen", "127.0.0.1:0"]).args(arguments));
    act(server.address());
    server.stop_with(Signal::SIGKILL).err
}

#[test]
fn a_setting_that_cannot_be_read_is_named_once_and_can_be_set_anew() {
    let copy = kafka_directory(&[
        (TOPIC, "codec-zstd", "retention.ms", "P1000D"),
        (TOPIC, "codec-zstd", "compression.type", "brotli"),
        (BROKER, "", "log.cleaner.backoff.ms", "soon"),
    ]);
    let log = log_while(&["-d", copy.path().to_str().unwrap()], |address| {
        let configs = |action: &str, rest: &[&str]| {
            run(klamm().args(["configs", action]).args(rest).args(["-b", address]))
        };
        // Each of these gives all topics their settings anew.
        for bytes in ["message.max.bytes=7000000", "message.max.bytes=8000000"] {
            configs("set", &["broker", bytes]).succeeded();
        }
        configs("set", &["topic:codec-zstd", "max.message.bytes=5000"]).succeeded();
        let shown = configs("get", &["topic:codec-zstd", "retention.ms"]).succeeded();
        assert!(shown.contains("P1000D"), "{shown}");
        configs("set", &["topic:codec-zstd", "retention.ms=5000000", "--execute"]).succeeded();
    });
    let about = |word: &str| log.lines().filter(|line| line.contains(word)).collect::<Vec<_>>();
    let [line] = about("P1000D")[..] else { panic!("not one line: {log}") };
    assert!(line.contains("retention.ms") && line.contains("topic=codec-zstd"), "{line}");
    assert!(line.contains("klamm deletes no records of the topic"), "{line}");
    assert_eq!(about("soon").len(), 1, "{log}");
    assert!(about("soon")[0].contains("log.cleaner.backoff.ms"), "{log}");
}

#[test]
fn a_file_in_the_code_page_of_its_writer_is_served() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.properties");
    let text =
        b"# f\xfcr den Laden\r\nnum.partitions=6\r\nlog.retention.hours=0\r\nlog.retention.minutes=10\r\n";
    fs::write(&file, text).unwrap();
    let data = dir.path().join("data");
    let arguments = ["--config", file.to_str().unwrap(), "-d", data.to_str().unwrap()];
    log_while(&arguments, |address| {
        let get =
            |key: &str| run(klamm().args(["configs", "get", "broker:1", key, "-b", address])).succeeded();
        assert!(get("num.partitions").contains(" 6 "), "{}", get("num.partitions"));
        let topic = ["topics", "create", "t", "-b", address];
        run(klamm().args(topic)).succeeded();
        let shown =
            run(klamm().args(["configs", "get", "topic:t", "retention.ms", "-b", address])).succeeded();
        assert!(shown.contains("600000"), "{shown}");
    });
}

/// Starts a node whose quorum cannot come together, and returns the first line that says for whom it waits.
fn waits_for(arguments: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut command = klamm();
    command.args(["serve", "--listen", "127.0.0.1:0", "-d"]).arg(dir.path()).args(arguments);
    Server::launch(&mut command).wait_for_log("waiting for the quorum")
}

#[test]
fn a_node_names_the_voter_that_it_waits_for() {
    let ports = [free_port(), free_port()];
    let quorum = format!("1@127.0.0.1:{},2@127.0.0.1:{}", ports[0], ports[1]);
    let silent = format!("2@127.0.0.1:{} does not respond", ports[1]);
    let line = waits_for(&["--node", "1", "--quorum", &quorum]);
    assert!(line.contains(&silent) && !line.contains(" 1@"), "{line}");
    let line = waits_for(&["--node", "7", "--quorum", &quorum]);
    assert!(line.contains(&silent) && line.contains(" 1@"), "a broker alone waits for both: {line}");
}

#[tokio::test]
async fn changes_of_brokers_are_judged_as_kafka_judges_them() {
    let broker = TestBroker::start().await;
    let mut client = broker.connect();
    client.create_topic("t", 1, &[]).await;
    let mut codes = async |resources| -> Vec<&'static str> {
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let reply = client.call_latest(&request).await;
        reply.responses.iter().map(|response| name_of(response.error_code)).collect()
    };
    for rate in ["leader.replication.throttled.rate", "follower.replication.throttled.rate"] {
        assert_eq!(codes(vec![setting(BROKER, "", rate, "1000")]).await, ["NONE"], "{rate}, for all brokers");
    }
    for limit in ["max.connections", "max.connections.per.ip"] {
        assert_eq!(codes(vec![setting(BROKER, "", limit, "0")]).await, ["INVALID_REQUEST"], "{limit}");
    }
    let twice = vec![
        setting(TOPIC, "t", "retention.ms", "5"),
        setting(BROKER, "", "message.max.bytes", "5000"),
        setting(TOPIC, "t", "max.message.bytes", "6"),
    ];
    assert_eq!(codes(twice).await, ["INVALID_REQUEST", "NONE", "INVALID_REQUEST"]);
    let configs = run(klamm().args(["configs", "get", "topic:t", "-d"]).arg(broker.dir())).succeeded();
    assert!(!configs.contains("retention.ms"), "nothing of either: {configs}");
}
