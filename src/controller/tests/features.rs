//! UpdateFeatures.

use klamm_metadata::ConfigResource;
use klamm_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};

use super::*;
use crate::features::update;

fn set(cluster: &mut Cluster, updates: &[(&str, i16, i8)], validate_only: bool) -> Vec<ErrorCode> {
    let key = |&(feature, max_version_level, upgrade_type): &(&str, i16, i8)| FeatureUpdateKey {
        feature: feature.into(),
        max_version_level,
        upgrade_type,
        ..Default::default()
    };
    let request = UpdateFeaturesRequest {
        feature_updates: updates.iter().map(key).collect(),
        validate_only,
        ..Default::default()
    };
    let response = cluster.decide(|context| update(context, &request));
    let codes: Vec<_> = response.results.iter().map(|it| ErrorCode::from_wire(it.error_code)).collect();
    assert_eq!(response.error_code == 0, codes.iter().all(|code| *code == ErrorCode::None));
    codes
}

#[test]
fn a_level_is_taken_only_if_every_node_supports_it() {
    let mut cluster = Cluster::at_level(29, true);
    let mut old = cluster.registration(1, -1);
    old.features[0].max_supported_version = 29;
    cluster.start_with(&old);
    assert_eq!(set(&mut cluster, &[("metadata.version", 30, 1)], false), [ErrorCode::InvalidUpdateVersion]);
    cluster.kill(1);
    cluster.start(1);
    assert_eq!(set(&mut cluster, &[("metadata.version", 30, 1)], true), [ErrorCode::None]);
    assert_eq!(cluster.image.feature("metadata.version"), 29, "it was only asked");
    assert_eq!(set(&mut cluster, &[("metadata.version", 30, 1)], false), [ErrorCode::None]);
    assert_eq!(cluster.image.feature("metadata.version"), 30);
}

#[test]
fn levels_go_down_only_on_request_and_never_if_records_would_be_lost() {
    let mut cluster = Cluster::at_level(29, true);
    let rejected = ErrorCode::InvalidUpdateVersion;
    assert_eq!(set(&mut cluster, &[("metadata.version", 28, 1)], false), [rejected]);
    assert_eq!(set(&mut cluster, &[("metadata.version", 22, 2)], false), [rejected]);
    assert_eq!(set(&mut cluster, &[("metadata.version", 22, 3)], false), [rejected]);
    assert_eq!(set(&mut cluster, &[("metadata.version", 23, 2)], false), [ErrorCode::None]);
    assert_eq!(set(&mut cluster, &[("group.version", 1, 2)], false), [ErrorCode::None], "it is there");
    for unknown in [("no.such", 1, 1), ("group.version", -1, 1), ("group.version", 9, 1)] {
        assert_eq!(set(&mut cluster, &[unknown], false), [rejected]);
    }
}

#[test]
fn there_is_no_way_back_from_kafka_4_4_to_4_3() {
    let rejected = ErrorCode::InvalidUpdateVersion;
    for (from, to, expected) in
        [(31, 30, ErrorCode::None), (32, 31, rejected), (33, 32, rejected), (33, 30, rejected)]
    {
        let mut cluster = Cluster::at_level(from, true);
        for kind in [2, 3] {
            assert_eq!(
                set(&mut cluster, &[("metadata.version", to, kind)], true),
                [expected],
                "{from} to {to}"
            );
        }
    }
    let mut cluster = Cluster::at_level(30, true);
    for level in 31..=33 {
        assert_eq!(set(&mut cluster, &[("metadata.version", level, 1)], false), [ErrorCode::None]);
    }
    assert_eq!(set(&mut cluster, &[("metadata.version", 34, 1)], false), [rejected], "not in production");
}

#[test]
fn kraft_version_never_goes_down() {
    let mut cluster = Cluster::new();
    let before = cluster.image.clone();
    let all = [
        ("eligible.leader.replicas.version", 1, 1),
        ("group.version", 1, 1),
        ("kraft.version", 1, 1),
        ("metadata.version", 33, 1),
        ("share.version", 2, 1),
        ("streams.version", 1, 1),
        ("transaction.version", 2, 1),
    ];
    for dry in [true, false] {
        assert_eq!(set(&mut cluster, &all, dry), [ErrorCode::None; 7], "what a release stands for");
    }
    assert_eq!(set(&mut cluster, &[("kraft.version", 1, 2)], false), [ErrorCode::None], "it is there");
    assert_eq!(cluster.image.features(), before.features());
    for other in [("kraft.version", 0, 2), ("kraft.version", 0, 1), ("kraft.version", 2, 1)] {
        assert_eq!(set(&mut cluster, &[other], false), [ErrorCode::InvalidUpdateVersion], "{other:?}");
    }
}

#[test]
fn kraft_version_rises_once_every_voter_has_reported_its_support() {
    let mut cluster = Cluster::new();
    cluster.quorum = QuorumFeatures { voters: vec![100], kraft_version: 0, unready_voter: Some(2) };
    let upgrade = ("kraft.version", 1, 1);
    assert_eq!(set(&mut cluster, &[upgrade], false), [ErrorCode::InvalidUpdateVersion]);
    cluster.quorum.unready_voter = None;
    assert_eq!(set(&mut cluster, &[upgrade], true), [ErrorCode::None]);
    set(&mut cluster, &[upgrade, ("no.such", 1, 1)], false);
    assert_eq!(cluster.quorum.kraft_version, 0, "it was only validated, or failed with the request");
    assert_eq!(set(&mut cluster, &[upgrade], false), [ErrorCode::None]);
    assert_eq!((cluster.quorum.kraft_version, cluster.image.feature("kraft.version")), (1, 0));
}

#[test]
fn eligible_replicas_need_their_metadata_version_and_remove_min_isr_from_single_brokers() {
    let mut cluster = Cluster::at_level(21, false);
    let own = ConfigRecord {
        resource_type: 4,
        resource_name: "1".into(),
        name: "min.insync.replicas".into(),
        value: Some("3".into()),
        ..Default::default()
    };
    cluster.write(vec![own.into()]);
    let elr = ("eligible.leader.replicas.version", 1, 1);
    assert_eq!(set(&mut cluster, &[elr], false), [ErrorCode::InvalidUpdateVersion]);
    assert_eq!(
        set(&mut cluster, &[elr, ("metadata.version", 22, 1)], false)[0],
        ErrorCode::InvalidUpdateVersion
    );
    assert_eq!(set(&mut cluster, &[elr, ("metadata.version", 23, 1)], false), [ErrorCode::None; 2]);
    assert!(cluster.image.configs(&ConfigResource::broker(1)).is_empty());
    assert_eq!(cluster.image.configs(&ConfigResource::cluster_default())["min.insync.replicas"], "1");
}

#[test]
fn no_level_changes_while_a_voter_has_not_registered() {
    for (level, expected) in [(14, ErrorCode::None), (15, ErrorCode::InvalidUpdateVersion)] {
        let mut cluster = Cluster::at_level(level, false);
        cluster.quorum.voters = vec![100, 101];
        assert_eq!(set(&mut cluster, &[("metadata.version", 21, 1)], false), [expected], "at level {level}");
    }
}

#[test]
fn all_of_a_request_is_done_or_nothing() {
    let mut cluster = Cluster::new();
    let codes = set(&mut cluster, &[("group.version", 0, 2), ("no.such", 1, 1)], false);
    assert_eq!(codes, [ErrorCode::None, ErrorCode::InvalidUpdateVersion]);
    assert_eq!(cluster.image.feature("group.version"), 1);
}
