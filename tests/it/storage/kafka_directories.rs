//! Directories that Apache Kafka wrote: taken over whole, or refused before a byte is touched.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use klamm_metadata::snapshot::{SnapshotHead, SnapshotId, SnapshotWriter};
use klamm_metadata::{ConfigResource, MetadataRecord};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;

use crate::cluster::kafka_metadata::{append_batch, image_of, values};
use crate::storage::adoption::{LOG, copy_of, records, rejected, start, state_of};
use crate::support::{CommandOutput, klamm, run};

const FORMATTED_WITH: &str = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";

/// Runs a command on a directory.
fn on(directory: &Path, arguments: &[&str]) -> CommandOutput {
    run(klamm().args(arguments).arg("-d").arg(directory))
}

/// A setting of a topic.
fn setting(topic: &str, name: &str, value: &str) -> MetadataRecord {
    MetadataRecord::from(ConfigRecord {
        resource_type: 2,
        resource_name: topic.into(),
        name: name.into(),
        value: Some(value.into()),
        ..Default::default()
    })
}

#[tokio::test]
async fn tiered_topics_are_rejected_before_a_byte_is_touched_until_tiering_is_off() {
    let copy = copy_of("tiered");
    let message = rejected(copy.path()).await;
    assert!(message.contains("topic tiered has records in remote storage"), "{message}");
    assert!(message.contains("Serve the directory with Apache Kafka, or"), "{message}");
    let before = state_of(copy.path());
    for writes in [
        &["produce", "plain", "/dev/null"][..],
        &["topics", "create", "new"],
        &["topics", "delete", "plain", "--execute"],
    ] {
        let message = on(copy.path(), writes).failed(1);
        assert!(message.contains("topic tiered has records in remote storage"), "{message}");
        assert!(state_of(copy.path()) == before, "{writes:?} touched something");
    }
    // Turning tiering off in Kafka leaves this in the log.
    let off = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
    let off = off.map(|(name, value)| setting("tiered", name, value));
    append_batch(&copy.path().join(LOG), records(&off));
    start(&[copy.path()]).await.unwrap().shutdown().await.unwrap();
    assert_eq!(on(copy.path(), &["consume", "plain", "-e"]).succeeded(), "v0\nv1\nv2\n");
}

#[tokio::test]
async fn every_tiered_topic_is_named_as_far_as_a_line_holds_them() {
    let copy = copy_of("tiered");
    let tiered: Vec<_> =
        (10..30).map(|n| setting(&format!("t{n}"), "remote.storage.enable", " TRUE ")).collect();
    append_batch(&copy.path().join(LOG), records(&tiered));
    let message = rejected(copy.path()).await;
    assert!(
        message.contains("the topics t10, t11, t12, t13, t14, t15, t16, t17, t18, t19 and 11 more have"),
        "{message}"
    );
}

#[test]
fn a_reader_of_a_tiered_topic_is_warned_that_records_are_in_remote_storage() {
    const WORD: &str = "tiered-0: records before offset 30 are in remote storage";
    let copy = copy_of("tiered");
    let before = state_of(copy.path());
    for (line, code) in [
        ("consume tiered -e", 1),
        ("consume tiered -o 29:30", 1),
        ("consume tiered --skip-damaged", 1),
        ("consume tiered -e -o @2020-01-01", 1),
        ("tail tiered -e", 1),
        ("get tiered key", 1),
        ("dump-segment tiered -f %s", 0),
        ("offsets get tiered", 0),
        ("topics describe tiered", 0),
    ] {
        let reads: &[&str] = &line.split(' ').collect::<Vec<_>>();
        let output = on(copy.path(), reads);
        assert!(output.code == Some(code) && output.err.matches(WORD).count() == 1, "{line}: {output:?}");
    }
    assert_eq!(on(copy.path(), &["consume", "tiered", "-e", "-o", "30"]).err, "");
    let output = on(copy.path(), &["consume", "plain", "-e"]);
    assert_eq!((output.out.as_str(), output.err.as_str()), ("v0\nv1\nv2\n", ""));
    assert!(state_of(copy.path()) == before);
}

#[test]
fn verify_finds_no_damage_in_tiered_partitions_and_repairs_none() {
    let copy = copy_of("tiered");
    let verify = |arguments: &[&str]| run(klamm().arg("verify").args(arguments).arg(copy.path()));
    let stdout = verify(&[]).succeeded();
    assert!(
        stdout.contains("the records before offset 30 are in remote storage; it was not read"),
        "{stdout}"
    );
    // Kafka deletes remote segments whose epochs, or whose start, the directory has forgotten.
    let kept = ["log-start-offset-checkpoint", "tiered-0/leader-epoch-checkpoint"];
    let read = || kept.map(|file| fs::read_to_string(copy.path().join(file)).unwrap());
    let before = read();
    for broken in ["tiered-0/00000000000000000030.snapshot", "plain-0/00000000000000000003.snapshot"] {
        fs::write(copy.path().join(broken), "no snapshot").unwrap();
    }
    fs::write(copy.path().join("replication-offset-checkpoint"), "0\n0\n").unwrap();
    let stdout = verify(&["--repair"]).failed(3);
    assert_eq!(read(), before, "{stdout}");
    let left = verify(&["-q"]).out;
    assert!(left.contains("tiered-0/") && !left.contains("plain-0/"), "{left}");
}

#[tokio::test]
async fn users_that_a_directory_was_formatted_with_are_there_from_its_first_start() {
    let feature =
        FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30, ..Default::default() };
    let password = UserScramCredentialRecord { name: "u".into(), mechanism: 1, ..Default::default() };
    let head =
        SnapshotHead { id: SnapshotId::BOOTSTRAP, last_contained_timestamp_ms: 1, now_ms: 1, voters: None };
    let mut formatted = SnapshotWriter::new(&head, 30).unwrap();
    formatted.append(&feature.into()).unwrap();
    formatted.append(&password.into()).unwrap();
    let formatted = formatted.finish().unwrap();
    // As Kafka 4.4 formats (--add-scram), and as those before it.
    for file in [FORMATTED_WITH, "bootstrap.checkpoint"] {
        let directory = tempfile::tempdir().unwrap();
        let source = copy_of("release-4.4");
        fs::copy(source.path().join("meta.properties"), directory.path().join("meta.properties")).unwrap();
        fs::write(directory.path().join(".lock"), "").unwrap();
        fs::create_dir(directory.path().join("__cluster_metadata-0")).unwrap();
        fs::write(directory.path().join(file), &formatted).unwrap();
        start(&[directory.path()]).await.unwrap().shutdown().await.unwrap();
        assert_eq!(on(directory.path(), &["users", "list"]).succeeded(), "u\n", "{file}");
    }
}

#[tokio::test]
async fn a_directory_that_kafka_4_4_formatted_and_never_started_begins_with_what_it_was_formatted_with() {
    let source = copy_of("release-4.4");
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("__cluster_metadata-0")).unwrap();
    for file in ["meta.properties", FORMATTED_WITH] {
        fs::copy(source.path().join(file), directory.path().join(file)).unwrap();
    }
    let broker = start(&[directory.path()]).await.unwrap();
    broker.shutdown().await.unwrap();
    // The log alone has all of it: nobody reads what a directory was formatted with once there is a log.
    let image = image_of(&values(&directory.path().join(LOG)));
    let levels = [
        ("eligible.leader.replicas.version", 1),
        ("group.version", 1),
        ("metadata.version", 33),
        ("share.version", 2),
        ("streams.version", 1),
        ("transaction.version", 2),
    ];
    assert_eq!(*image.features(), BTreeMap::from(levels.map(|(name, level)| (name.to_owned(), level))));
    assert!(image.facts().is_new && image.configs(&ConfigResource::cluster_default()).is_empty());
}
