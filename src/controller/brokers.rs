//! Supported features, registration and fencing records, and the leader elections after a standalone node restarts.

use klamm_config::BrokerConfig;
use klamm_metadata::{BrokerEndpoint, Image, KLAMM_FEATURE, MetadataRecord, PartitionRegistration, Promises};
use klamm_protocol::messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::partition_change_record::PartitionChangeRecord;
use klamm_protocol::messages::register_broker_record::{
    BrokerEndpoint as BrokerEndpointRecord, BrokerFeature, RegisterBrokerRecord,
};
use klamm_protocol::messages::register_controller_record::{
    ControllerEndpoint, ControllerFeature, RegisterControllerRecord,
};
use klamm_protocol::{ApiError, ErrorCode, Str};
use klamm_types::Uuid;

use super::decision::{ClusterState, Context};
use super::elections::stop_leading;
use super::placement::is_online;

/// The features of Kafka 4.4, in the order in which Kafka writes them: name, minimum and maximum supported level, and
/// the level of a new cluster.
pub(super) const FEATURES: &[(&str, i16, i16, i16)] = &[
    ("metadata.version", 7, 33, 33),
    ("eligible.leader.replicas.version", 0, 1, 1),
    ("group.version", 0, 1, 1),
    ("share.version", 0, 2, 2),
    ("streams.version", 0, 1, 1),
    ("transaction.version", 0, 2, 2),
];

/// Its level is stored in the quorum's control records, not in a FeatureLevelRecord.
pub(super) const KRAFT_FEATURE: (&str, i16, i16) = ("kraft.version", 0, 1);

/// The registration data of a standalone node.
#[derive(Clone, Debug)]
pub(super) struct NodeIdentity {
    pub node_id: i32,
    pub incarnation_id: Uuid,
    pub endpoints: Vec<BrokerEndpoint>,
    pub controller_endpoint: BrokerEndpoint,
    pub rack: Option<String>,
    /// See [`klamm_metadata::configured_features`].
    pub configured: Vec<(String, i16)>,
    pub promises: Promises,
    /// The ids of its online directories.
    pub log_dirs: Vec<Uuid>,
    /// The broker epoch in `.kafka_cleanshutdown`, if all directories were shut down cleanly.
    pub clean_broker_epoch: Option<i64>,
}

/// The feature levels of a new cluster.
pub(super) fn feature_records() -> impl Iterator<Item = MetadataRecord> {
    FEATURES.iter().map(|&(name, _, _, feature_level)| {
        FeatureLevelRecord { name: name.into(), feature_level, ..FeatureLevelRecord::default() }.into()
    })
}

/// Sets `min.insync.replicas` for the cluster, so that eligible leader replicas (ELR) follow the value that every leader applies.
pub(super) fn min_isr_record(min_insync_replicas: i16) -> MetadataRecord {
    MetadataRecord::from(ConfigRecord {
        resource_type: klamm_metadata::ConfigResourceType::Broker.id(),
        resource_name: Str::empty(),
        name: "min.insync.replicas".into(),
        value: Some(min_insync_replicas.to_string().into()),
        ..ConfigRecord::default()
    })
}

/// The features that this version supports: name, minimum and maximum level.
pub fn supported() -> impl Iterator<Item = (&'static str, i16, i16)> {
    FEATURES.iter().map(|&(name, min, max, _)| (name, min, max)).chain([KRAFT_FEATURE])
}

/// The features in all of this node's registrations: those that it supports, and the one that marks klamm.
pub fn registered_features() -> impl Iterator<Item = (&'static str, i16, i16)> {
    supported().chain([KLAMM_FEATURE])
}

/// The features of a broker's registration, with their minimum and maximum levels.
pub fn broker_features<'a>(
    configured: &'a [(String, i16)],
    promises: &'a Promises,
) -> impl Iterator<Item = (&'a str, i16, i16)> {
    let fixed: Vec<(&str, i16, i16)> = registered_features().collect();
    let configured = configured.iter().map(|(name, level)| (name.as_str(), *level));
    fixed.into_iter().chain(configured.chain(promises.features()).map(|(name, level)| (name, 0, level)))
}

pub(super) fn register_controller(node: &NodeIdentity) -> MetadataRecord {
    let endpoint = &node.controller_endpoint;
    let feature = |(name, min, max): (&'static str, i16, i16)| ControllerFeature {
        name: name.into(),
        min_supported_version: min,
        max_supported_version: max,
        ..ControllerFeature::default()
    };
    MetadataRecord::from(RegisterControllerRecord {
        controller_id: node.node_id,
        incarnation_id: node.incarnation_id,
        end_points: vec![ControllerEndpoint {
            name: endpoint.name.as_str().into(),
            host: endpoint.host.as_str().into(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
            ..ControllerEndpoint::default()
        }],
        features: registered_features().map(feature).collect(),
        ..RegisterControllerRecord::default()
    })
}

/// Registers the broker as fenced. `broker_epoch` is the offset that the record will have.
pub(super) fn register_broker(node: &NodeIdentity, broker_epoch: i64) -> MetadataRecord {
    let endpoint = |endpoint: &BrokerEndpoint| BrokerEndpointRecord {
        name: endpoint.name.as_str().into(),
        host: endpoint.host.as_str().into(),
        port: endpoint.port,
        security_protocol: endpoint.security_protocol,
        ..BrokerEndpointRecord::default()
    };
    let feature = |(name, min, max): (&str, i16, i16)| BrokerFeature {
        name: name.into(),
        min_supported_version: min,
        max_supported_version: max,
        ..BrokerFeature::default()
    };
    MetadataRecord::from(RegisterBrokerRecord {
        broker_id: node.node_id,
        incarnation_id: node.incarnation_id,
        broker_epoch,
        end_points: node.endpoints.iter().map(endpoint).collect(),
        features: broker_features(&node.configured, &node.promises).map(feature).collect(),
        rack: node.rack.as_deref().map(Str::from),
        fenced: true,
        log_dirs: node.log_dirs.clone(),
        ..RegisterBrokerRecord::default()
    })
}

/// Checks that a request carries the broker's current epoch.
pub(super) fn check_epoch(context: &Context<'_>, broker: i32, epoch: i64) -> Result<(), ApiError> {
    let reject = |message| Err(ApiError::new(ErrorCode::StaleBrokerEpoch, message));
    match context.image().broker(broker) {
        None => reject(format!("Broker {broker} is not registered.")),
        Some(found) if found.epoch != epoch => {
            reject(format!("Stale broker epoch {epoch} for broker {broker}, expected {}.", found.epoch))
        }
        Some(_) => Ok(()),
    }
}

pub(super) fn unfence(broker_id: i32, broker_epoch: i64) -> MetadataRecord {
    change_fence(broker_id, broker_epoch, -1)
}

pub(super) fn fence(broker_id: i32, broker_epoch: i64) -> MetadataRecord {
    change_fence(broker_id, broker_epoch, 1)
}

fn change_fence(broker_id: i32, broker_epoch: i64, fenced: i8) -> MetadataRecord {
    MetadataRecord::from(BrokerRegistrationChangeRecord {
        broker_id,
        broker_epoch,
        fenced,
        ..BrokerRegistrationChangeRecord::default()
    })
}

/// Elects a restarted standalone broker for its leaderless partitions. After an unclean shutdown every partition gets a
/// new leader epoch, because unflushed records may be lost. A partition whose directory is offline has no leader.
pub(super) fn elect_after_restart(
    image: &Image,
    config: &BrokerConfig,
    node: &NodeIdentity,
    was_clean: bool,
) -> Vec<MetadataRecord> {
    let broker_id = node.node_id;
    let cluster = ClusterState { image, config, voters_compare_logs: false };
    let mut records = stop_leading(cluster, broker_id, &node.log_dirs);
    for topic in image.topics().iter() {
        for (&partition_id, partition) in &topic.partitions {
            let leads = partition.leader == broker_id && partition.isr == [broker_id];
            let is_there = is_online(partition.directory_of(broker_id), &node.log_dirs);
            if !is_there || (was_clean && leads) || !may_lead(partition, broker_id) {
                continue;
            }
            records.push(MetadataRecord::from(PartitionChangeRecord {
                partition_id,
                topic_id: topic.id,
                ..lead(partition, broker_id)
            }));
        }
    }
    records
}

/// The change that makes `broker_id` the leader and the only ISR member.
fn lead(partition: &PartitionRegistration, broker_id: i32) -> PartitionChangeRecord {
    let clear = |ids: &Vec<i32>| (!ids.is_empty()).then(Vec::new);
    PartitionChangeRecord {
        leader: broker_id,
        isr: (partition.isr != [broker_id]).then(|| vec![broker_id]),
        eligible_leader_replicas: clear(&partition.eligible_leader_replicas),
        last_known_elr: clear(&partition.last_known_elr),
        ..PartitionChangeRecord::default()
    }
}

/// Whether the broker is in the ISR or ELR, or was the last leader, so that no other replica has more committed
/// records.
fn may_lead(partition: &PartitionRegistration, broker_id: i32) -> bool {
    partition.eligible_leader_replicas.contains(&broker_id)
        || partition.leader_candidates().contains(&broker_id)
}
