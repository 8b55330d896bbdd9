//! Directories of Apache Kafka: what klamm may not have stays as it is, byte for byte; and nothing is deleted in
//! what it takes over by settings that nobody gave.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use klamm_config::{BrokerConfig, Layers};
use klamm_metadata::MetadataRecord;
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::encode_to_bytes;
use klamm_protocol::messages::access_control_entry_record::AccessControlEntryRecord;
use klamm_protocol::messages::begin_transaction_record::BeginTransactionRecord;
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_protocol::messages::voters_record::{Voter, VotersRecord};
use klamm_record::{BatchBuilder, Compression, ControlType};
use klamm_security::Principal;
use klamm_security::authorization::acl::{Operation, PatternType, Permission, ResourceType};
use klamm_types::Uuid;
use tempfile::TempDir;
use tokio::net::UnixStream;

use crate::cluster::kafka_metadata::{append_batch, image_of, remove_guards, values};
use crate::support::eventually;
use crate::support::in_process::Client;

pub const LOG: &str = "__cluster_metadata-0/00000000000000000000.log";

/// A copy of a directory of Kafka, all of it, with the lock's file that a broker leaves behind.
pub fn copy_of(name: &str) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka").join(name);
    copy_directory(&from, copy.path());
    fs::write(copy.path().join(".lock"), "").unwrap();
    copy
}

pub fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy_directory(&path, &target);
        } else {
            fs::copy(&path, &target).unwrap();
        }
    }
}

/// Every file and directory below `directory`: bytes, and when it was changed.
pub fn state_of(directory: &Path) -> BTreeMap<PathBuf, (Option<Vec<u8>>, SystemTime)> {
    let mut found = BTreeMap::new();
    let mut directories = vec![directory.to_owned()];
    while let Some(subdirectory) = directories.pop() {
        let changed = |path: &Path| fs::metadata(path).unwrap().modified().unwrap();
        found.insert(subdirectory.clone(), (None, changed(&subdirectory)));
        for entry in fs::read_dir(subdirectory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
            } else {
                found.insert(path.clone(), (Some(fs::read(&path).unwrap()), changed(&path)));
            }
        }
    }
    found
}

pub async fn start(directories: &[&Path]) -> Result<RunningNode, String> {
    start_with(directories, Layers::default()).await
}

async fn start_with(directories: &[&Path], layers: Layers) -> Result<RunningNode, String> {
    let layers = Layers {
        dirs: directories.iter().map(|path| (*path).to_owned()).collect(),
        listen: vec!["127.0.0.1:0".to_owned()],
        ..layers
    };
    let (config, _) = BrokerConfig::load(layers).unwrap();
    RunningNode::start(NodeOptions::new(config)).await.map_err(|error| error.to_string())
}

/// Starts a broker that must not start and must not leave a trace; returns what it says.
pub async fn rejected(directory: &Path) -> String {
    let before = state_of(directory);
    let message = match start(&[directory]).await {
        Ok(_) => panic!("{} was taken over", directory.display()),
        Err(message) => message,
    };
    assert!(state_of(directory) == before, "something was touched: {message}");
    assert!(message.starts_with(&directory.display().to_string()), "the file is named: {message}");
    message
}

pub fn records(records: &[MetadataRecord]) -> BatchBuilder {
    let mut batch = BatchBuilder::new(Compression::NONE);
    for record in records {
        batch.append(1_700_000_000_000, None, Some(&record.encode(30).unwrap()), []);
    }
    batch
}

#[tokio::test]
async fn a_node_of_a_cluster_is_rejected_before_a_byte_is_touched() {
    let message = rejected(copy_of("cluster-node").path()).await;
    assert!(message.contains("voters [1, 2, 3]") && message.contains("--node 2 --quorum"), "{message}");
    assert!(message.contains("klamm cluster remove-voter"), "{message}");
    let copy = copy_of("clean");
    remove_guards(&copy.path().join(LOG));
    let voter = |voter_id| Voter { voter_id, ..Default::default() };
    let voters = VotersRecord { voters: vec![voter(1), voter(2)], ..Default::default() };
    let mut batch = BatchBuilder::new(Compression::NONE).control();
    batch.append_control(1, ControlType::KRaftVoters, &encode_to_bytes(&voters, 0).unwrap());
    append_batch(&copy.path().join(LOG), batch);
    assert!(rejected(copy.path()).await.contains("voters [1, 2]"));
}

#[tokio::test]
async fn acls_are_in_force_from_the_first_request_and_stay_in_the_directory() {
    let copy = copy_of("clean");
    let log = copy.path().join(LOG);
    let entry = AccessControlEntryRecord {
        id: Uuid([7; 16]),
        resource_type: ResourceType::Topic.id(),
        resource_name: "codec-".into(),
        pattern_type: PatternType::Prefixed.id(),
        principal: "User:anna".into(),
        host: "*".into(),
        operation: Operation::Read.id(),
        permission_type: Permission::Allow.id(),
        ..Default::default()
    };
    append_batch(&log, records(&[entry.into()]));
    let kept = |log: &Path| {
        let records = image_of(&values(log)).to_records().into_iter();
        records.filter(|it| matches!(it, MetadataRecord::AccessControlEntry(_))).collect::<Vec<_>>()
    };
    let before = kept(&log);
    assert_eq!(before.len(), 2);

    let broker = start(&[copy.path()]).await.unwrap();
    let topics = async |principal: Principal| {
        let (ours, theirs) = UnixStream::pair().unwrap();
        broker.attach_as(theirs, principal);
        let all = MetadataRequest { topics: None, ..Default::default() };
        Client::over(ours).call(12, &all).await.topics
    };
    let seen = topics(Principal::user("anna")).await;
    assert!(!seen.is_empty() && seen.iter().all(|it| it.name.as_ref().unwrap().starts_with("codec-")));
    assert!(topics(Principal::anonymous()).await.is_empty());
    broker.shutdown().await.unwrap();
    assert!(kept(&log) == before, "as the next Kafka will find them");
}

#[tokio::test]
async fn an_unfinished_transaction_of_the_controller_is_aborted() {
    let copy = copy_of("clean");
    let log = copy.path().join(LOG);
    remove_guards(&log);
    let topic = TopicRecord { name: "half".into(), topic_id: Uuid([5; 16]), ..Default::default() };
    append_batch(&log, records(&[BeginTransactionRecord::default().into(), topic.into()]));
    start(&[copy.path()]).await.unwrap().shutdown().await.unwrap();
    // The start may have rolled the log.
    let files = fs::read_dir(log.parent().unwrap()).unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<_> = files.filter(|file| file.extension().is_some_and(|it| it == "log")).collect();
    segments.sort();
    let image = image_of(&segments.iter().flat_map(|segment| values(segment)).collect::<Vec<_>>());
    assert!(!image.in_transaction());
    assert!(image.topic("half").is_none() && !image.topics().is_empty());
}

#[tokio::test]
async fn what_a_newer_kafka_wrote_is_rejected_before_a_byte_is_touched() {
    let copy = copy_of("clean");
    let log = copy.path().join(LOG);
    remove_guards(&log);
    let good = fs::read(&log).unwrap();
    for (value, word) in [
        // A type that Kafka 4.3 has not, and a version of TopicRecord that it has not.
        (&b"\x01\x70\x00"[..], "type 112"),
        (b"\x01\x02\x09\x00", "TopicRecord version 9"),
    ] {
        let mut batch = BatchBuilder::new(Compression::NONE);
        batch.append(1, None, Some(value), []);
        append_batch(&log, batch);
        let message = rejected(copy.path()).await;
        assert!(message.contains(word) && message.contains("newer klamm"), "{message}");
        fs::write(&log, &good).unwrap();
    }
}

#[tokio::test]
async fn one_directory_of_two_that_is_not_ours_leaves_both_as_they_are() {
    let first = copy_of("clean");
    let second = copy_of("static-voters");
    remove_guards(&first.path().join(LOG));
    let before = (state_of(first.path()), state_of(second.path()));
    let message = start(&[first.path(), second.path()]).await.err().unwrap();
    assert!(message.contains("cluster.id"), "{message}");
    assert!((state_of(first.path()), state_of(second.path())) == before, "{message}");
}

/// `key=value` pairs that make retention run at once, and these besides.
pub fn hasty(others: &[(&str, &str)]) -> Vec<(String, String)> {
    let hasty = [("log.initial.task.delay.ms", "0"), ("log.retention.check.interval.ms", "1")];
    hasty.iter().chain(others).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Serves the directory until retention has deleted from the topic `sentinel`, which has settings of its own;
/// returns the partitions whose first segment is gone as well.
pub async fn deleted_besides(directory: &Path, layers: Layers) -> Vec<String> {
    let before = first_segments(directory);
    let broker = start_with(&[directory], layers).await.unwrap();
    let sentinel = "codec-none-0";
    eventually("retention has run", async || first_segments(directory)[sentinel] != before[sentinel]).await;
    broker.shutdown().await.unwrap();
    let after = first_segments(directory);
    let is_gone = |name: &&String| before[*name] != after[*name] && *name != sentinel;
    before.keys().filter(is_gone).cloned().collect()
}

/// The first segment of each partition.
fn first_segments(directory: &Path) -> BTreeMap<String, String> {
    let directories = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let directories = directories.filter(|path| path.is_dir() && !path.ends_with("__cluster_metadata-0"));
    directories
        .map(|subdirectory| {
            let names = fs::read_dir(&subdirectory).unwrap();
            let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
            let first = names.filter(|name| name.ends_with(".log")).min().unwrap();
            (subdirectory.file_name().unwrap().to_str().unwrap().to_owned(), first)
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_old_is_deleted_after_an_adoption_until_retention_is_configured() {
    // Kafka kept all of it by log.retention.ms=-1 in its server.properties; the records are of 2023.
    let copy = copy_of("clean");
    let log = copy.path().join(LOG);
    remove_guards(&log);
    let setting = ConfigRecord {
        resource_type: 2,
        resource_name: "codec-none".into(),
        name: "retention.ms".into(),
        value: Some("1".into()),
        ..Default::default()
    };
    append_batch(&log, records(&[setting.into()]));
    let none: [String; 0] = [];
    let by_default = || Layers { flags: hasty(&[]), ..Layers::default() };
    assert_eq!(deleted_besides(copy.path(), by_default()).await, none);
    // It is known over a restart, too, although klamm has registered by then. A roll has emptied the sentinel.
    let second = copy_of("clean");
    fs::remove_dir_all(second.path().join("__cluster_metadata-0")).unwrap();
    copy_directory(&copy.path().join("__cluster_metadata-0"), &second.path().join("__cluster_metadata-0"));
    assert_eq!(deleted_besides(second.path(), by_default()).await, none);
    // Somebody says it.
    fs::remove_dir_all(second.path().join("codec-none-0")).unwrap();
    copy_directory(&copy_of("clean").path().join("codec-none-0"), &second.path().join("codec-none-0"));
    let reported = Layers { flags: hasty(&[("log.retention.hours", "168")]), ..Layers::default() };
    let deleted = deleted_besides(second.path(), reported).await;
    assert!(deleted.contains(&"codec-zstd-0".to_owned()), "{deleted:?}");
}
