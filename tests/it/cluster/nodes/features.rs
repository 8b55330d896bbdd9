//! Features that rise while the nodes run: `kraft.version`, and `metadata.version` with the registrations that it adds.

use std::fs;

use klamm_metadata::MetadataRecord;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use klamm_record::{BatchBuilder, Compression};

use super::adopted::stopped_cluster_of_kafkas;
use crate::support::eventually;
use crate::support::nodes::Nodes;

/// The error message, if it fails.
async fn upgrade(nodes: &Nodes, index: usize, feature: &str, level: i16) -> Option<String> {
    let key = FeatureUpdateKey {
        feature: feature.into(),
        max_version_level: level,
        upgrade_type: 1,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest { feature_updates: vec![key], ..Default::default() };
    let response = nodes.client(index).await.call(&request).await.unwrap();
    (response.error_code != 0).then(|| response.error_message.unwrap_or_default().to_string())
}

async fn upgrade_eventually(nodes: &Nodes, feature: &str, level: i16) {
    eventually(feature, || async { upgrade(nodes, 0, feature, level).await.is_none().then_some(()) }).await;
}

/// Adds a node whose directory is formatted like Apache Kafka's for static voters and this `metadata.version`.
fn add_formatted(nodes: &mut Nodes, id: i32, level: i16) {
    let index = nodes.add(id, &[]);
    let dir = nodes.dir(index);
    fs::create_dir(&dir).unwrap();
    let properties = format!("version=1\ncluster.id=zKQVbZl1R1WKNf1Hfbv4VQ\nnode.id={id}\n");
    fs::write(dir.join("meta.properties"), properties).unwrap();
    let record =
        FeatureLevelRecord { name: "metadata.version".into(), feature_level: level, ..Default::default() };
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.append(0, None, Some(&MetadataRecord::from(record).encode(level).unwrap()), []);
    fs::write(dir.join("bootstrap.checkpoint"), batch.build().unwrap()).unwrap();
}

#[tokio::test]
async fn static_voters_become_dynamic_once_all_of_them_run() {
    let mut nodes = stopped_cluster_of_kafkas();
    (0..2).for_each(|index| nodes.launch_one(index));
    nodes.until_logged(0, "the controller has unfenced this broker").await;
    let why = upgrade(&nodes, 0, "kraft.version", 1).await.unwrap();
    assert!(why.contains("has not reported to the leader"), "{why}");
    nodes.start_all();
    upgrade_eventually(&nodes, "kraft.version", 1).await;
    (0..3).for_each(|index| nodes.kill(index));
    nodes.start_all();
    nodes.output_of(&["cluster", "remove-voter", "3", "--execute"], "");
    let voters = nodes.describe(0).await.current_voters;
    assert_eq!(voters.iter().map(|voter| voter.replica_id).collect::<Vec<_>>(), [1, 2]);
}

#[tokio::test]
async fn a_sole_static_voter_becomes_dynamic_and_takes_a_second_one() {
    let mut nodes = Nodes::none();
    let second = nodes.controllers.split_off(1)[0];
    add_formatted(&mut nodes, 1, 21);
    nodes.start_all();
    assert!(nodes.describe(0).await.current_voters[0].replica_directory_id.is_zero());
    assert_eq!(upgrade(&nodes, 0, "kraft.version", 1).await, None);
    nodes.stop(0).succeeded();
    nodes.start_all();
    nodes.controllers.push(second);
    nodes.add(2, &["--set", "controller.quorum.auto.join.enable=true"]);
    nodes.start_all();
    eventually("two voters", || async { (nodes.describe(0).await.current_voters.len() == 2).then_some(()) })
        .await;
    assert_eq!(nodes.create(1, "on-both", 1, 2).await, 0);
}

#[tokio::test]
async fn nodes_register_their_controllers_and_directories_once_the_metadata_version_has_them() {
    let mut nodes = Nodes::none();
    (1..=3).for_each(|id| add_formatted(&mut nodes, id, 14));
    nodes.start_all();
    assert_eq!(nodes.create(0, "early", 1, 3).await, 0);
    assert_eq!(upgrade(&nodes, 0, "metadata.version", 21).await, None);
    for id in 1..=3 {
        let has_directory = |record: &MetadataRecord| matches!(record, MetadataRecord::RegisterBroker(it) if it.broker_id == id && !it.log_dirs.is_empty());
        nodes.until_recorded(0, "the broker has a directory", has_directory).await;
    }
    let is_assigned = |record: &MetadataRecord| match record {
        MetadataRecord::PartitionChange(change) => {
            change.directories.as_ref().is_some_and(|all| all.iter().all(|it| !it.is_reserved()))
        }
        _ => false,
    };
    nodes.until_recorded(0, "every replica has a directory", is_assigned).await;
    // This needs the registrations of all controllers.
    upgrade_eventually(&nodes, "metadata.version", 22).await;
}
